#!/usr/bin/env bash
# A client calls the healthy instances of a service, and one of them is killed. See ../10-discovery.md.
#
#   discovery.sh checked|unchecked SVG
set -euo pipefail
source "$(dirname "$0")/timeline.sh"
MODE=$1 DIR=target/tour-discovery LOG=target/tour-discovery.log
dev() { trimaran dev --dir $DIR "$@"; }
declare -A pid

# Any program that listens will do as an instance.
start_instance() {
  local check=()
  trimaran proxy --listen "127.0.0.1:$2" --endpoints "$ETCDCTL_ENDPOINTS" > /dev/null 2>&1 &
  pid[$1]=$!
  until (: < "/dev/tcp/127.0.0.1/$2") 2> /dev/null; do kill -0 $!; sleep 0.05; done
  [ "$MODE" = unchecked ] || check=(--check-tcp "localhost:$2" --check-interval 1s)
  trimaran service register web --id "$1" --port "$2" "${check[@]}" > /dev/null
}

# The id and the address of each healthy instance.
healthy() { trimaran service show web | awk '/ passing/ { match($0, /127[0-9.]+:[0-9]+/); print $1, substr($0, RSTART, RLENGTH) }'; }

# Calls each healthy instance once.
round() {
  healthy | while read -r id address; do
    (: < "/dev/tcp/${address/://}") 2> /dev/null && record "$id" accepted || record "$id" refused
  done
  sleep 0.1
}

finish() {
  kill "${pid[@]}" 2> /dev/null || true
  dev stop > /dev/null && dev rm > /dev/null
}
: > $LOG
ETCDCTL_ENDPOINTS=$(dev -d --ports auto | sed -n 's/.*ETCDCTL_ENDPOINTS=//p')
export ETCDCTL_ENDPOINTS
trap finish EXIT
start_instance web-1 18081
start_instance web-2 18082
until (($(healthy | wc -l) == 2)); do ((SECONDS < 60)); sleep 0.1; done

for _ in {1..8}; do round; done
disown "${pid[web-2]}"
kill -9 "${pid[web-2]}"
event 'web-2 is killed'
if [ "$MODE" = checked ]; then
  until (($(healthy | wc -l) == 1)); do ((SECONDS < 120)); round; done
  event 'web-2 is critical'
else
  for _ in {1..8}; do round; done
fi
before=$(count web-2 refused)
for _ in {1..8}; do round; done
draw "Calls to the healthy instances of a service, $MODE" "$2"
echo "failed calls in the last 8 rounds: $(($(count web-2 refused) - before))"
