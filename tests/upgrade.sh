#!/usr/bin/env bash
# Runs mixed-version clusters of real processes under write load, and checks that no acknowledged write is lost.
#
#   tests/upgrade.sh OLD NEW [SCENE]...
#
# OLD is release 0.3.0, which uses cluster version 3, and NEW supports version 4. `cargo xtask upgrade` builds both and
# runs this script. The scenes are the `scene_*` functions at the end, and each uses its own cluster. Logs and data are
# kept on failure.
set -euo pipefail
old=$1 new=$2
shift 2
home=$(mktemp -d)
host=127.0.64 # Node N listens on $host.N, so there is no need to find free ports.
pids=() writer=
peer_ports=() # The peer ports of nodes that have moved.
more_flags=() # Additional flags for individual nodes.
checkpoint_bytes=4096
trap 'kill -9 "${pids[@]}" $writer 2> /dev/null || true; wait' EXIT
export TRIMARAN_ENDPOINTS=$host.1:2379,$host.2:2379,$host.3:2379

fail() {
  tail -n 5 "$dir"/*.log >&2
  echo "upgrade: FAILED in $dir, at lines ${BASH_LINENO[*]}: $*" >&2
  exit 1
}

# expect ok|fails TEXT COMMAND...: runs a command, and checks its exit status and that its output contains TEXT.
expect() {
  local wanted=$1 text=$2 outcome=ok output
  shift 2
  output=$(timeout 60 "$@" 2>&1) || outcome=$([[ $? = 124 ]] && echo hangs || echo fails)
  [[ $outcome = "$wanted" && $output = *"$text"* ]] || fail "$*: expected $wanted with '$text', got $outcome: $output"
}

# eventually TEXT COMMAND...: retries a command until its output contains TEXT.
eventually() {
  local text=$1 deadline=$((SECONDS + 60)) output
  shift
  until output=$("$@" 2>&1) && [[ $output = *"$text"* ]]; do
    ((SECONDS < deadline)) || fail "$*: expected '$text', got: $output"
    sleep 0.2
  done
}

# flags N: prints the arguments for server N.
flags() {
  echo server --name "n$1" --data-dir "$dir/n$1" --segment-bytes 1048576 --checkpoint-bytes "$checkpoint_bytes" \
    --listen-client-urls "http://$host.$1:2379" --listen-peer-urls "$(peer_url "$1")" ${more_flags[$1]:-}
}
peer_url() { echo "http://$host.$1:${peer_ports[$1]:-2380}"; }
members() { echo "n1=$(peer_url 1),n2=$(peer_url 2),n3=$(peer_url 3)"; }
start() { "$2" $(flags "$1") --initial-cluster "$(members)" >> "$dir/n$1.log" 2>&1 & pids[$1]=$!; }
join() { "$2" $(flags "$1") --join "$TRIMARAN_ENDPOINTS" >> "$dir/n$1.log" 2>&1 & pids[$1]=$!; }
stop() { kill "${pids[$1]}"; wait "${pids[$1]}" || fail "n$1 did not stop cleanly"; unset "pids[$1]"; }
destroy() { { kill -9 "${pids[$1]}"; wait "${pids[$1]}"; } 2> /dev/null || true; unset "pids[$1]"; rm -r "$dir/n$1"; }
restart() { stop "$1"; start "$1" "$2"; healthy; }
member_id() { "$old" ctl member list | grep -F "$(peer_url "$1")" | cut -d , -f 1; }

# Waits until all running nodes are ready, and the CLIs of both releases report the cluster as healthy.
healthy() {
  local n
  for n in "${!pids[@]}"; do eventually "is healthy" "$old" --endpoints "$host.$n:2379" ctl endpoint health; done
  expect ok healthy "$old" status --wait
  expect ok healthy "$new" status --wait
}

# lead N: makes node N the leader of both `default` and the metadata group. Metadata leadership only moves from a node
# that leads both, so leadership is first passed through every initial member.
lead() {
  local n
  for n in 1 2 3 "$1"; do eventually "" "$old" ctl move-leader "$(member_id "$n")"; done
  eventually "" leads_metadata "$1"
}
leads_metadata() { grep 'leader changed.*"metadata"' "$dir/n$1.log" | tail -n 1 | grep -F "\"leader\":\"n$1\""; }

# Writes keys sequentially, running the command once per key, until the file `stop` exists. No write may fail, so the
# timeout is long enough for a busy machine.
write() {
  local count=0
  until [ -e "$dir/stop" ]; do
    "$old" --command-timeout 30s put "key/$((++count))" value > /dev/null 2>> "$dir/writes.log" &&
      echo "key/$count" >> "$dir/acknowledged"
    sleep 0.1
  done
}

# Starts a cluster on the old release, and starts the writer.
bootstrap() {
  local n
  for n in 1 2 3; do start $n "$old"; done
  begin_writes
}

# Creates a sharded keyspace, whose shards move on membership changes, and starts the writer.
begin_writes() {
  healthy
  expect ok "" "$old" keyspace create orders --shards 2
  expect ok OK "$old" --keyspace orders put order kept
  write & writer=$!
  eventually key/ cat "$dir/acknowledged"
}

# Stops the writer, and checks that every running node has all acknowledged writes.
check_writes() {
  local n
  touch "$dir/stop"
  [ -z "$writer" ] || wait "$writer" || true
  writer=
  for n in "${!pids[@]}"; do
    "$new" --endpoints "$host.$n:2379" get key/ --prefix --keys-only | sort > "$dir/found"
    [ -z "$(sort "$dir/acknowledged" | comm -23 - "$dir/found")" ] || fail "n$n is missing acknowledged writes"
    expect ok kept "$new" --endpoints "$host.$n:2379" --keyspace orders get order
  done
  [ ! -s "$dir/writes.log" ] || fail "some writes failed"
}

# Writes enough metadata to make every node checkpoint it.
checkpoint_metadata() {
  for _ in $(seq 60); do expect ok created "$new" auth role add "$RANDOM-$RANDOM-$(printf '%0100d' 0)"; done
}

# change_members PROGRAM AT: performs every kind of membership change. New nodes run PROGRAM, and requests are sent to
# node AT.
change_members() {
  local program=$1 cli=("$1" --endpoints "$host.$2:2379") n
  join 4 "$program"
  healthy
  expect ok added "${cli[@]}" member add n5 --learner --peer-urls "http://$host.5:2380"
  join 5 "$program"
  eventually promoted "${cli[@]}" member promote "$(member_id 5)"
  healthy
  for n in 4 5; do
    expect ok removed "${cli[@]}" member remove "n$n"
    destroy $n
    healthy
  done
  expect ok added "${cli[@]}" member add n6 --peer-urls "http://$host.6:2380"
  join 6 "$program"
  healthy
  expect ok drained "${cli[@]}" member maintenance n6 --drain
  expect ok removed "${cli[@]}" member remove n6
  destroy 6
  healthy
  wipe 3 "$program"
}

# wipe N PROGRAM: restarts node N with a wiped disk, and checks that it gets a new member ID.
wipe() {
  local before
  before=$(member_id "$1")
  stop "$1"
  rm -r "$dir/n$1"
  start "$1" "$2"
  healthy
  [ "$(member_id "$1")" != "$before" ] || fail "n$1 was not replaced"
}

# move N PROGRAM: runs `member update`, and restarts node N with its existing data at a new peer URL.
move() {
  local id
  id=$(member_id "$1")
  stop "$1"
  peer_ports[$1]=$((${peer_ports[$1]:-2380} + 1))
  eventually updated "$2" member update "$id" --peer-urls "$(peer_url "$1")"
  start "$1" "$2"
  healthy
  [ "$(member_id "$1")" = "$id" ] || fail "n$1 is not listed at its new peer URL"
}

# roll_back N...: restarts the nodes on the old release, which must be able to read everything the new one wrote.
roll_back() {
  local n
  for n in "$@"; do restart "$n" "$old"; done
  expect ok "cluster version 3; no member supports a newer version" "$old" upgrade status
}

# mixed LEADER FOLLOWER: runs n1 on the old release and n2 on the new one. The follower forwards each membership change
# to a leader that runs the other release.
mixed() {
  local program
  bootstrap
  restart 2 "$new"
  for program in "$old" "$new"; do
    lead "$1"
    change_members "$program" "$2"
  done
  checkpoint_metadata
  roll_back 2 3
}

# restore PROGRAM: replaces the cluster's data directories with ones that PROGRAM restores from the backup.
restore() {
  local n
  for n in "${!pids[@]}"; do destroy "$n"; done
  for n in 1 2 3; do
    expect ok "" "$1" ctl snapshot restore "$dir/backup" --name "n$n" --data-dir "$dir/n$n" --initial-cluster "$(members)" \
      --initial-advertise-peer-urls "http://$host.$n:2380"
  done
}

# Upgrades, rolls back, upgrades again, and finally finishes the upgrade, after which rollback is impossible.
scene_rolling() {
  bootstrap
  restart 1 "$new"
  expect ok "upgrade: cluster version 3; version 4 is not yet supported by n2, n3" "$old" status
  expect fails "try: upgrade or remove n2, n3" "$new" upgrade finish
  for n in 2 3; do restart $n "$new"; done
  expect ok "trimaran upgrade finish" "$new" doctor
  change_members "$new" 1
  checkpoint_metadata
  roll_back 1 2 3

  for n in 1 2; do restart $n "$new"; done
  # Prevent n3 from checkpointing until its next restart, so that the new version only appears in its log.
  checkpoint_bytes=67108864 restart 3 "$new"
  expect ok "cluster version 4" "$new" upgrade finish
  healthy
  expect fails "the cluster version is 4" "$old" $(flags 7) --join "$host.1:2379"

  # The old binary encounters the new version first in the log and then in a checkpoint. It can decode both, so it opens
  # the directory for writing before it stops. The new binary must still be able to start afterwards.
  for _ in log checkpoint; do
    stop 3
    expect fails "the release that the other members are running" "$old" $(flags 3)
    start 3 "$new"
    healthy
    checkpoint_metadata
  done
  change_members "$new" 1
}

scene_old_leads() { mixed 1 2; }
scene_new_leads() { mixed 2 1; }

# A wiped node rejoins when all of its peers run the other release. `mixed` covers peers of both releases.
scene_wiped() {
  bootstrap
  wipe 3 "$new"
  roll_back 3
  for n in 1 2; do restart $n "$new"; done
  wipe 3 "$old"
  wipe 2 "$new"
  roll_back 1 2
}

# A node of each release changes its peer URL, both when all peers run the other release and when they are mixed.
scene_moved() {
  bootstrap
  restart 3 "$new"
  move 3 "$new"
  move 1 "$old"
  restart 2 "$new"
  move 2 "$new"
  move 1 "$old"
  roll_back 2 3
  # The addresses that the new release recorded on n2 and n3 are out of date by the time it runs again.
  move 3 "$old"
  for n in 2 3; do restart $n "$new"; done
}

# The first initial member to report determines the cluster version. Either all members run at version 3, or the old
# ones exit with an explanation.
scene_mixed_bootstrap() {
  start 1 "$new"
  for n in 2 3; do start $n "$old"; done
  eventually "cluster version" bootstrap_outcome
  if [[ $(bootstrap_outcome) = *"cluster version 3"* ]]; then
    echo "upgrade: an old-release member reported first"
    begin_writes
    # Only a member that the new release has bootstrapped has this file. The old release asks to move it.
    rm -f "$dir/n1/member/snap/db/node.initial"
    roll_back 1
  else
    echo "upgrade: the new-release member reported first"
    for n in 2 3; do
      kill "${pids[n]}" 2> /dev/null || true
      wait "${pids[n]}" || true
      start $n "$new"
    done
    begin_writes
    expect ok "cluster version 4" "$new" upgrade status
  fi
}
bootstrap_outcome() {
  grep -h "the cluster version is 4, and" "$dir"/n[23].log || "$new" upgrade status | grep "4 is not yet supported"
}

# Each release restores a backup that the other saved at version 3. This is the only way to go back from version 4.
scene_restore() {
  bootstrap
  for n in 1 2 3; do restart $n "$new"; done
  check_writes
  expect ok "" "$new" --endpoints "$host.1:2379" snapshot save "$dir/backup"
  restore "$old"
  for n in 1 2 3; do start $n "$old"; done
  healthy
  check_writes
  rm "$dir/backup"
  expect ok "" "$old" --endpoints "$host.1:2379" snapshot save "$dir/backup"
  restore "$new"
  for n in 1 2 3; do start $n "$new"; done
  healthy
  expect ok "cluster version 4" "$new" upgrade status
}

# put_values FIRST LAST: writes values that are large enough to be kept on disk, and records them.
put_values() {
  local key
  mkdir -p "$dir/values"
  for key in $(seq -f %03g "$1" "$2"); do
    head -c 60000 /dev/urandom | base64 -w 0 > "$dir/values/$key"
    expect ok OK "$old" put "value/$key" "$(< "$dir/values/$key")"
  done
}

# Checks that every running node has the recorded values in its local replica.
check_values() {
  local n
  for n in "${!pids[@]}"; do eventually "$(cat "$dir"/values/* | cksum)" values_at "$n"; done
}
values_at() { "$old" --endpoints "$host.$1:2379" get value/ --prefix --print-value-only --consistency s | tr -d '\n' | cksum; }

# Each release reads large values written by the other, and repairs its own copies from the other.
scene_values() {
  bootstrap
  put_values 1 30
  for n in 1 2; do restart $n "$new"; done
  put_values 21 40
  eventually .reserve ls -A "$dir/n1/member/snap/db"
  expect ok "" "$new" --endpoints "$host.1:2379" --command-timeout 50s ctl defrag

  # A node of each release catches up from a leader that runs the other release.
  lead 1
  stop 3
  put_values 11 90
  start 3 "$old"
  healthy
  lead 3
  stop 2
  put_values 21 100
  start 2 "$new"
  healthy
  check_values

  # Each release rebuilds a keyspace on a command from the other release's CLI.
  expect ok "" "$new" keyspace set orders --shards 3 --yes
  lead 1
  expect ok "" "$old" keyspace set orders --shards 2 --yes

  restart 2 "$old"
  stop 1
  rm "$dir"/n1/member/snap/db/state-1-values-*
  start 1 "$new"
  healthy
  roll_back 1
  put_values 1 5
  check_values
}

# Checks that no member allows key access or administration without credentials. In both releases, requests through the
# JSON gateway have no credentials.
check_closed() {
  local n
  for n in 1 2 3; do
    expect ok '"code":7' curl -s "http://$host.$n:2379/v3/kv/range" -d '{"key":"YQ=="}'
    expect ok '"code":7' curl -s "http://$host.$n:2379/v3/auth/user/add" -d '{"name":"root","password":"pw"}'
    expect ok '"code":7' curl -s "http://$host.$n:2379/v3/cluster/member/add" -d '{"peerURLs":["http://stranger:2380"]}'
    expect ok "Permission denied" curl -s "http://$host.$n:8500/v1/kv/secret"
    expect ok kept curl -s "http://$host.$n:8500/v1/kv/secret?raw&token=$token"
  done
}

# A cluster that denies anonymous administration must keep doing so at every stage of the upgrade.
scene_closed() {
  local token
  for n in 1 2 3; do more_flags[n]="--listen-consul-urls http://$host.$n:8500"; done
  more_flags[3]+=" --listen-zookeeper-urls tcp://$host.3:2181"
  # Do not start the writer. It has no user, so the cluster would reject its writes.
  touch "$dir/acknowledged"
  for n in 1 2 3; do start $n "$old"; done
  healthy
  eventually true curl -s -X PUT "http://$host.1:8500/v1/kv/secret" -d kept
  token=$(curl -s -X PUT "http://$host.1:8500/v1/acl/bootstrap" | grep -oP '"SecretID": ?"\K[^"]+')
  check_closed
  for n in 1 2 3; do restart $n "$new"; check_closed; done
  checkpoint_metadata
  roll_back 1 2 3
  check_closed

  for n in 1 2 3; do restart $n "$new"; done
  expect ok "cluster version 4" "$new" upgrade finish
  for n in 1 2 3; do restart $n "$new"; done
  check_closed
  for n in 1 2 3; do
    expect fails "is closed" env TRIMARAN_SOCKET=off "$new" --endpoints "$host.$n:2379" snapshot save "$dir/stolen"
  done
  for n in 1 2 3; do stop $n; done
}

(($#)) || set -- rolling old_leads new_leads wiped moved mixed_bootstrap restore values closed
for scene in "$@"; do
  dir=$home/$scene
  peer_ports=() more_flags=()
  mkdir "$dir"
  "scene_$scene"
  check_writes
  for n in "${!pids[@]}"; do destroy "$n"; done
  echo "upgrade: $scene passed; $(wc -l < "$dir/acknowledged") writes, none failed and none lost"
done
rm -r "$home"
