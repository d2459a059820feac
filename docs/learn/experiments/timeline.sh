# Records what happens to requests, and draws it. The experiments include this file.

export LC_ALL=C

# The experiment's files, which it deletes at its end. Scripts that it starts use the same ones.
export EXPERIMENT=${EXPERIMENT:-$(mktemp -d -t trimaran-tour.XXXXXX)}
LOG=$EXPERIMENT/requests
touch "$LOG"

# record ROW RESULT: a request has ended as `accepted` or `refused`.
record() { echo "$EPOCHREALTIME|$1|$2" >> "$LOG"; }

# event TEXT: something happens to all rows.
event() { record '' "$1"; echo "$1"; }

# count ROW RESULT: how many requests have ended in this way.
count() { grep -c "|$1|$2\$" "$LOG" || true; }

# await COUNT ROW RESULT: waits until so many have, for at most a minute.
await() {
  local deadline=$((SECONDS + 60))
  until (($(count "$2" "$3") >= $1)); do
    ((SECONDS < deadline)) || { echo "timed out: $2 has no $1 requests that were $3" >&2; exit 1; }
    sleep 0.05
  done
}

# draw TITLE FILE: an SVG with a mark for each request and a vertical line for each event.
draw() {
  sort -n "$LOG" | awk -F '|' -v title="$1" '
    function text(class, x, y, words) { printf "<text class=\"%s\" x=\"%d\" y=\"%d\">%s</text>\n", class, x, y, words }
    function line(class, x, y, to) { printf "<path class=\"%s\" d=\"M%d %d%s\"/>\n", class, x, y, to }
    function mark(x, y, result) {
      if (result == "accepted") printf "<circle cx=\"%d\" cy=\"%d\" r=\"4.5\"/>\n", x, y
      else line("no", x - 4, y - 4, "l8 8m0-8-8 8")
    }
    function x_of(seconds) { return 200 + 670 * seconds / at[NR] }
    NR == 1 { start = $1 }
    { at[NR] = $1 - start; row[NR] = $2; what[NR] = $3 }
    $2 == "" { events++ }
    $2 != "" && !($2 in place) { place[$2] = ++rows; name[rows] = $2 }
    END {
      top = 34 + 18 * events; bottom = top + 44 * rows + 24
      printf "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 900 %d\" role=\"img\">\n", bottom + 30
      print "<title>" title "</title>\n<style>text{font:13px system-ui,sans-serif;fill:#1b1b1b}.b{font-weight:bold}"
      print "rect{fill:#fff}circle{fill:#2a83b5}path{stroke:#8a8a8a}.grid{opacity:.35}.no{stroke:#d55e00;stroke-width:2}"
      print ".event{stroke-dasharray:4 3}"
      print "@media(prefers-color-scheme:dark){text{fill:#ececec}rect{fill:#16181b}}</style>"
      print "<rect width=\"100%\" height=\"100%\"/>"
      text("b", 12, 22, title)
      mark(720, 18, "accepted"); text("", 730, 22, "accepted"); mark(815, 18, "refused"); text("", 825, 22, "refused")
      for (i = 1; i <= rows; i++) { text("b", 12, top + 44 * i + 4, name[i]); line("grid", 200, top + 44 * i, "H870") }
      for (i = 0; i <= at[NR]; i++) text("", x_of(i) - 4, bottom + 18, i " s")
      for (i = 1; i <= NR; i++) {
        x = x_of(at[i])
        if (row[i] != "") { mark(x, top + 44 * place[row[i]], what[i]); continue }
        y = 34 + 18 * ++drawn
        line("event", x, y - 12, "V" bottom); text("", x + 5, y, what[i])
      }
      print "</svg>"
    }' > "$2"
}
