#!/usr/bin/env bash
# Upgrades three real processes under writes, goes back, upgrades again, finishes, and tries the old program once more.
#
#   tests/upgrade.sh OLD NEW
#
# NEW is built with the feature `next-release`: it writes `node offline` as a kind of entry, and from cluster version 2
# on its metadata in a format of checkpoints, that OLD cannot decode. `cargo xtask upgrade` builds both and runs this.
set -euo pipefail
old=$1 new=$2
dir=$(mktemp -d)
host=127.0.64 # Node N listens on $host.N, so it needs no free ports.
pids=()
checkpoint_bytes=4096
trap 'kill "${pids[@]}" 2> /dev/null || true; wait; rm -rf "$dir"' EXIT
export TRIMARAN_ENDPOINTS=$host.1:2379,$host.2:2379,$host.3:2379
founders=(--initial-cluster "n1=http://$host.1:2380,n2=http://$host.2:2380,n3=http://$host.3:2380")

fail() { echo "upgrade: FAILED: $*" >&2; tail -n 5 "$dir"/*.log >&2; exit 1; }

# flags N: the arguments of the server N.
flags() {
  echo server --name "n$1" --data-dir "$dir/n$1" --segment-bytes 1048576 --checkpoint-bytes "$checkpoint_bytes" \
    --listen-client-urls "http://$host.$1:2379" --listen-peer-urls "http://$host.$1:2380"
}
start() { "$2" $(flags "$1") "${founders[@]}" >> "$dir/n$1.log" 2>&1 & pids[$1]=$!; }
stop() { kill "${pids[$1]}"; wait "${pids[$1]}" || fail "n$1 did not stop cleanly"; }
healthy() { timeout 60 "$old" status --wait > /dev/null 2>&1 || fail "the cluster is not healthy"; }
restart() { stop "$1"; start "$1" "$2"; healthy; }

# expect ok|fails TEXT COMMAND...: runs a command, which must print the text.
expect() {
  local wanted=$1 text=$2 outcome=ok output
  shift 2
  output=$(timeout 60 "$@" 2>&1) || outcome=fails
  [[ $outcome = "$wanted" && $output = *"$text"* ]] || fail "$*: expected $wanted with '$text', got $outcome: $output"
  echo "upgrade: $outcome: $(grep -F -- "$text" <<< "$output" | tail -n 1)"
}

# Writes one key after the other, each in one attempt of the command, until the file `stop` exists.
write() {
  local count=0
  until [ -e "$dir/stop" ]; do
    "$old" put "key/$((++count))" value > /dev/null 2>> "$dir/writes.log" && echo "key/$count" >> "$dir/acknowledged"
    sleep 0.02
  done
}

# The names and contents of the files of a node.
checksum() { (cd "$dir/n$1" && find . -type f -print0 | sort -z | xargs -0 cksum); }

for n in 1 2 3; do start $n "$old"; done
healthy
expect ok "cluster version 1; no member supports a newer one" "$old" upgrade status
write & pids[0]=$!

restart 1 "$new"
expect ok "upgrade: cluster version 1; 2 is not yet supported by n2, n3" "$old" status
expect fails "try: upgrade or remove n2, n3" "$new" upgrade finish
expect fails "needs a higher cluster version" "$new" --endpoints "$host.1:2379" node offline n3
for n in 2 3; do restart $n "$new"; done
expect ok "trimaran upgrade finish" "$new" doctor
expect fails "needs a higher cluster version" "$new" node offline n3

for n in 1 2 3; do restart $n "$old"; done
expect ok "no member supports a newer one" "$old" upgrade status
expect ok "keeps its vote" "$old" node offline n3
expect ok "is replaced again" "$old" node online n3

for n in 1 2; do restart $n "$new"; done
# Until its next start n3 writes no checkpoint, so that only its log has the new version.
checkpoint_bytes=67108864 restart 3 "$new"
expect ok "cluster version 2" "$new" upgrade finish
healthy
expect ok "keeps its vote" "$new" node offline n3
expect ok "is replaced again" "$new" node online n3
expect fails "the cluster version is 2" "$old" $(flags 4) --join "$host.1:2379"

# The old program meets the new version in the log, and then in a checkpoint.
for text in "the cluster version is 2" "a checkpoint is intact"; do
  stop 3
  before=$(checksum 3)
  expect fails "$text" "$old" $(flags 3)
  [ "$(checksum 3)" = "$before" ] || fail "the old program has changed the directory"
  start 3 "$new"
  healthy
  for role in $(seq 60); do "$new" role add "$role-$RANDOM-$(printf '%0100d' 0)" > /dev/null; done
done

touch "$dir/stop"
wait "${pids[0]}" || true
for n in 1 2 3; do
  "$new" --endpoints "$host.$n:2379" get key/ --prefix --keys-only | sort > "$dir/found"
  [ -z "$(sort "$dir/acknowledged" | comm -23 - "$dir/found")" ] || fail "n$n lacks acknowledged writes"
done
[ ! -s "$dir/writes.log" ] || fail "some writes have failed"
echo "upgrade: passed; $(wc -l < "$dir/acknowledged") writes, none failed and none lost"
