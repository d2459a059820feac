#!/usr/bin/env bash
# Takes ann's role away while n3 is cut off, and draws what happens to her requests. ../9-security.md starts the cluster.
#
#   revoke.sh SVG
set -euo pipefail
source "$(dirname "$0")/timeline.sh"
certs=$(dirname "$ETCDCTL_CACERT")
IFS=, read -r n1 _ n3 <<< "$ETCDCTL_ENDPOINTS"
unset ETCDCTL_ENDPOINTS

# Each row's timeout. It starts short, because n3's refusal is retried until it ends, and grows on a busy machine.
declare -A timeouts_ms

# request ROW URL COMMAND…: sends a command to one node as ann. A failure for another reason than rights is not drawn.
request() {
  local output timeout_ms=${timeouts_ms[$1]:-500}
  if output=$(ETCDCTL_CERT=$certs/ann.crt ETCDCTL_KEY=$certs/ann.key \
    trimaran --command-timeout ${timeout_ms}ms --endpoints "${@:2}" 2>&1); then
    record "$1" accepted
  elif [[ $output == *permission* ]]; then
    echo "$1: $output" >> "$EXPERIMENT/refusals"
    record "$1" refused
  else
    timeouts_ms[$1]=$((timeout_ms < 8000 ? 2 * timeout_ms : timeout_ms))
    echo "$1 failed; trying again with a timeout of ${timeouts_ms[$1]} ms" >&2
  fi
}

requests() {
  while [ -e "$EXPERIMENT/running" ]; do
    request 'write at n1' "$n1" put orders/1 open
    request 'eventual read at n1' "$n1" get orders/1 --consistency eventual
    request 'eventual read at n3' "$n3" get orders/1 --consistency eventual
    sleep 0.1
  done
}

touch "$EXPERIMENT/running"
trap 'rm "$EXPERIMENT/running"; wait; rm -r "$EXPERIMENT"' EXIT
requests &
await 2 'eventual read at n3' accepted
event 'n3 is cut off'
trimaran dev partition n3 > /dev/null
await $(($(count 'write at n1' accepted) + 2)) 'write at n1' accepted
trimaran --command-timeout 60s --endpoints "$n1" auth user revoke-role ann orders > /dev/null
event "ann's role is revoked"
await 1 'write at n1' refused
await 1 'eventual read at n3' refused
draw 'A revocation, and a node that cannot hear of it' "$1"
sort -u "$EXPERIMENT/refusals"
