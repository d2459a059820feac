#!/usr/bin/env bash
# Two jobs write under one lock, and the first is frozen for longer than its lease. See ../6-locks.md.
#
#   fencing.sh fenced|unfenced SVG
set -euo pipefail
source "$(dirname "$0")/timeline.sh"
MODE=$1
dev() { trimaran dev --dir "$EXPERIMENT/cluster" "$@"; }

# Writes the key `report`. With fencing, the write is refused if the key `token` holds a higher token than the job's.
write() {
  local check='' result=refused
  [ "$MODE" = unfenced ] || printf -v check 'value("token") < "%08d"\n' $((TRIMARAN_FENCE + 1))
  printf '%s\nput token "%08d"\nput report "%s"\n\n\n' "$check" "$TRIMARAN_FENCE" "$1" |
    trimaran ctl txn | grep SUCCESS > /dev/null && result=accepted
  record "$1" $result
  sleep 0.1
}

# Freezes itself and the process that renews its lease, as a long pause of its machine would.
job_a() {
  event "A gets the lock, token $TRIMARAN_FENCE"
  for _ in 1 2 3 4; do write 'job A'; done
  echo $$ $PPID > "$EXPERIMENT/frozen"
  event 'A freezes'
  kill -STOP $PPID $$
  event 'A wakes up'
  for _ in 1 2 3 4; do write 'job A'; done
}

job_b() {
  event "B gets the lock, token $TRIMARAN_FENCE"
  until [ -e "$EXPERIMENT/end" ]; do write 'job B'; done
}

# `trimaran lock` runs this script again, as one of the jobs.
case $2 in job_a | job_b) "$2"; exit ;; esac

finish() {
  touch "$EXPERIMENT/end"
  [ -z "${renewer:-}" ] || kill -CONT "$renewer"
  wait
  dev stop > /dev/null && rm -r "$EXPERIMENT"
}
ETCDCTL_ENDPOINTS=$(dev -d --nodes 1 --ports auto | sed -n 's/.*ETCDCTL_ENDPOINTS=//p')
export ETCDCTL_ENDPOINTS
trap finish EXIT
trimaran put token 0 > /dev/null

trimaran lock --ttl 2 writer -- bash "$0" "$MODE" job_a 2> /dev/null &
await 1 'job A' accepted
trimaran lock --ttl 60 writer -- bash "$0" "$MODE" job_b &
await 4 'job B' accepted
read -r job renewer < "$EXPERIMENT/frozen"
kill -CONT "$job"
await 8 'job A' '.*'
touch "$EXPERIMENT/end"
wait $!
draw "A frozen holder of a lock, $MODE" "$2"
echo "late writes of A: $(($(count 'job A' accepted) - 4)) accepted, $(count 'job A' refused) refused"
