#!/usr/bin/env bash
# A client calls the healthy instances of a service, and one of them is killed. See ../10-discovery.md.
#
#   discovery.sh checked|unchecked SVG
set -euo pipefail
source "$(dirname "$0")/timeline.sh"
MODE=$1
dev() { trimaran dev --dir "$EXPERIMENT/cluster" "$@"; }
declare -A pid

call() { curl --silent --output /dev/null "http://127.0.0.1:$1/metrics"; }

# Any web server will do as an instance.
start_instance() {
  local check=()
  trimaran proxy --listen "127.0.0.1:$2" --endpoints "$ETCDCTL_ENDPOINTS" > /dev/null 2>&1 &
  pid[$1]=$!
  until call "$2"; do kill -0 $!; sleep 0.05; done
  [ "$MODE" = unchecked ] || check=(--check-tcp "localhost:$2" --check-interval 1s)
  trimaran service register web --id "$1" --port "$2" "${check[@]}" > /dev/null
}

# The port of each healthy instance, from its SRV record.
healthy() { dig @127.0.0.1 -p "$dns_port" +short web.service.consul SRV | cut -d ' ' -f 3 | sort; }

# Calls each healthy instance once.
round() {
  for port in $(healthy); do
    call "$port" && record "web-${port: -1}" accepted || record "web-${port: -1}" refused
  done
  sleep 0.1
}

finish() {
  kill "${pid[@]}" 2> /dev/null || true
  dev stop > /dev/null && rm -r "$EXPERIMENT"
}
banner=$(dev -d --ports auto)
dns_port=$(sed -n 's/.* dig .* -p \([0-9]*\) .*/\1/p' <<< "$banner")
ETCDCTL_ENDPOINTS=$(sed -n 's/.*ETCDCTL_ENDPOINTS=//p' <<< "$banner")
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
