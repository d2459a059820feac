#!/usr/bin/env bash
# Runs real processes of two releases together, under a writer whose acknowledged writes must all survive.
#
#   tests/upgrade.sh OLD NEW [SCENE]...
#
# OLD is release 0.2.0, which has cluster version 2, and NEW supports version 3. `cargo xtask upgrade` builds both and
# runs this. The scenes are the functions at the end; each has a cluster of its own. A failure keeps the logs and data.
set -euo pipefail
old=$1 new=$2
shift 2
home=$(mktemp -d)
host=127.0.64 # Node N listens on $host.N, so it needs no free ports.
pids=() writer=
peer_ports=() # Of the nodes that have moved.
more_flags=() # Of single nodes.
checkpoint_bytes=4096
trap 'kill -9 "${pids[@]}" $writer 2> /dev/null || true; wait' EXIT
export TRIMARAN_ENDPOINTS=$host.1:2379,$host.2:2379,$host.3:2379

fail() {
  tail -n 5 "$dir"/*.log >&2
  echo "upgrade: FAILED in $dir, at the lines ${BASH_LINENO[*]}: $*" >&2
  exit 1
}

# expect ok|fails TEXT COMMAND...: runs a command, which must print the text.
expect() {
  local wanted=$1 text=$2 outcome=ok output
  shift 2
  output=$(timeout 60 "$@" 2>&1) || outcome=$([[ $? = 124 ]] && echo hangs || echo fails)
  [[ $outcome = "$wanted" && $output = *"$text"* ]] || fail "$*: expected $wanted with '$text', got $outcome: $output"
}

# eventually TEXT COMMAND...: repeats a command until it prints the text.
eventually() {
  local text=$1 deadline=$((SECONDS + 60)) output
  shift
  until output=$("$@" 2>&1) && [[ $output = *"$text"* ]]; do
    ((SECONDS < deadline)) || fail "$*: expected '$text', got: $output"
    sleep 0.2
  done
}

# flags N: the arguments of the server N.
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
member_id() { "$old" member list | grep -F "$(peer_url "$1")" | cut -d , -f 1; }

# Waits until all running nodes are ready, and the commands of both releases call the cluster healthy.
healthy() {
  local n
  for n in "${!pids[@]}"; do eventually "is healthy" "$old" --endpoints "$host.$n:2379" endpoint health; done
  expect ok healthy "$old" status --wait
  expect ok healthy "$new" status --wait
}

# lead N: makes the node the leader of `default` and of the metadata. The latter moves only from a node that leads both,
# so the leadership visits every founder.
lead() {
  local n
  for n in 1 2 3 "$1"; do eventually "" "$old" move-leader "$(member_id "$n")"; done
  eventually "$(member_id "$1")" metadata_leader "$1"
}
metadata_leader() { grep "leader changed.*\"g0\"" "$dir/n$1.log" | tail -n 1; }

# Writes one key after the other, each in one attempt of the command, until the file `stop` exists.
write() {
  local count=0
  until [ -e "$dir/stop" ]; do
    "$old" put "key/$((++count))" value > /dev/null 2>> "$dir/writes.log" && echo "key/$count" >> "$dir/acknowledged"
    sleep 0.1
  done
}

# Starts a cluster of the old release, under the writer.
found() {
  local n
  for n in 1 2 3; do start $n "$old"; done
  begin_writes
}

# Creates a keyspace with shards, which move when the members change, and starts the writer.
begin_writes() {
  healthy
  expect ok "" "$old" keyspace create orders --shards 2
  expect ok OK "$old" --keyspace orders put order kept
  write & writer=$!
  eventually key/ cat "$dir/acknowledged"
}

# Stops the writer, and looks for its writes at every running node.
check_writes() {
  local n
  touch "$dir/stop"
  [ -z "$writer" ] || wait "$writer" || true
  writer=
  for n in "${!pids[@]}"; do
    "$new" --endpoints "$host.$n:2379" get key/ --prefix --keys-only | sort > "$dir/found"
    [ -z "$(sort "$dir/acknowledged" | comm -23 - "$dir/found")" ] || fail "n$n lacks acknowledged writes"
    expect ok kept "$new" --endpoints "$host.$n:2379" --keyspace orders get order
  done
  [ ! -s "$dir/writes.log" ] || fail "some writes have failed"
}

# Writes so much metadata that every node makes a checkpoint of it.
checkpoint_metadata() {
  for _ in $(seq 60); do expect ok created "$new" role add "$RANDOM-$RANDOM-$(printf '%0100d' 0)"; done
}

# change_members PROGRAM AT: makes every kind of change, with new nodes of the program and requests to the node AT.
change_members() {
  local program=$1 ask=("$1" --endpoints "$host.$2:2379") n
  join 4 "$program"
  healthy
  expect ok added "${ask[@]}" member add n5 --learner --peer-urls "http://$host.5:2380"
  join 5 "$program"
  eventually promoted "${ask[@]}" member promote "$(member_id 5)"
  healthy
  for n in 4 5; do
    expect ok removed "${ask[@]}" member remove "n$n"
    destroy $n
    healthy
  done
  expect ok added "${ask[@]}" member add n6 --peer-urls "http://$host.6:2380"
  join 6 "$program"
  healthy
  expect ok drained "${ask[@]}" node drain n6
  expect ok removed "${ask[@]}" member remove n6
  destroy 6
  healthy
  empty 3 "$program"
}

# empty N PROGRAM: the node returns on an empty disk, and must get a new id.
empty() {
  local before
  before=$(member_id "$1")
  stop "$1"
  rm -r "$dir/n$1"
  start "$1" "$2"
  healthy
  [ "$(member_id "$1")" != "$before" ] || fail "n$1 was not replaced"
}

# move N PROGRAM: the node returns with its disk at another peer URL, after `member update`.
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

# go_back N...: the old release must read all that the new one has written on these nodes.
go_back() {
  local n
  for n in "$@"; do restart "$n" "$old"; done
  expect ok "cluster version 2; no member supports a newer one" "$old" upgrade status
}

# mixed LEADER FOLLOWER: n1 is old and n2 is new. The follower forwards each change to a leader of the other release.
mixed() {
  local program
  found
  restart 2 "$new"
  for program in "$old" "$new"; do
    lead "$1"
    change_members "$program" "$2"
  done
  checkpoint_metadata
  go_back 2 3
}

# restore PROGRAM: replaces the cluster by directories that the program makes from the backup.
restore() {
  local n
  for n in "${!pids[@]}"; do destroy "$n"; done
  for n in 1 2 3; do
    expect ok "" "$1" ctl snapshot restore "$dir/backup" --name "n$n" --data-dir "$dir/n$n" --initial-cluster "$(members)" \
      --initial-advertise-peer-urls "http://$host.$n:2380"
  done
}

# Forward, back, forward again and beyond the point of return.
scene_rolling() {
  found
  restart 1 "$new"
  expect ok "upgrade: cluster version 2; 3 is not yet supported by n2, n3" "$old" status
  expect fails "try: upgrade or remove n2, n3" "$new" upgrade finish
  for n in 2 3; do restart $n "$new"; done
  expect ok "trimaran upgrade finish" "$new" doctor
  change_members "$new" 1
  checkpoint_metadata
  go_back 1 2 3

  for n in 1 2; do restart $n "$new"; done
  # Until its next start n3 writes no checkpoint, so that only its log has the new version.
  checkpoint_bytes=67108864 restart 3 "$new"
  expect ok "cluster version 3" "$new" upgrade finish
  healthy
  expect fails "the cluster version is 3" "$old" $(flags 7) --join "$host.1:2379"

  # The old program meets the new version in the log, and then in a checkpoint. It can decode both, so it opens the
  # directory for writing before it stops. The new program must be able to continue from there.
  for _ in log checkpoint; do
    stop 3
    expect fails "the cluster version is 3" "$old" $(flags 3)
    start 3 "$new"
    healthy
    checkpoint_metadata
  done
  change_members "$new" 1
}

scene_old_leads() { mixed 1 2; }
scene_new_leads() { mixed 2 1; }

# An emptied node finds only peers of the other release. `mixed` empties one among peers of both.
scene_emptied() {
  found
  empty 3 "$new"
  go_back 3
  for n in 1 2; do restart $n "$new"; done
  empty 3 "$old"
  empty 2 "$new"
  go_back 1 2
}

# A node of each release moves among peers of the other one, and among peers of both.
scene_moved() {
  found
  restart 3 "$new"
  move 3 "$new"
  move 1 "$old"
  restart 2 "$new"
  move 2 "$new"
  move 1 "$old"
  go_back 2 3
  # What the new release has recorded on n2 and n3 is out of date when it returns.
  move 3 "$old"
  for n in 2 3; do restart $n "$new"; done
}

# The first founder that reports decides the version. Either all run at version 2, or the old ones stop and say why.
scene_mixed_founders() {
  start 1 "$new"
  for n in 2 3; do start $n "$old"; done
  eventually "cluster version" founding_outcome
  if [[ $(founding_outcome) = *"cluster version 2"* ]]; then
    echo "upgrade: an old founder has reported first"
    begin_writes
    go_back 1
  else
    echo "upgrade: the new founder has reported first"
    for n in 2 3; do
      kill "${pids[n]}" 2> /dev/null || true
      wait "${pids[n]}" || true
      start $n "$new"
    done
    begin_writes
    expect ok "cluster version 3" "$new" upgrade status
  fi
}
founding_outcome() {
  grep -h "the cluster version is 3, and" "$dir"/n[23].log || "$new" upgrade status | grep "3 is not yet supported"
}

# Each release restores what the other has saved at version 2. That is the only way back from version 3.
scene_restore() {
  found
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
  expect ok "cluster version 3" "$new" upgrade status
}

# put_values FIRST LAST: writes values that stay on disk, and records them.
put_values() {
  local key
  mkdir -p "$dir/values"
  for key in $(seq -f %03g "$1" "$2"); do
    head -c 60000 /dev/urandom | base64 -w 0 > "$dir/values/$key"
    expect ok OK "$old" put "value/$key" "$(< "$dir/values/$key")"
  done
}

# Every running node must have those values in its own replica.
check_values() {
  local n
  for n in "${!pids[@]}"; do eventually "$(cat "$dir"/values/* | cksum)" values_at "$n"; done
}
values_at() { "$old" --endpoints "$host.$1:2379" get value/ --prefix --print-value-only --consistency s | tr -d '\n' | cksum; }

# Each release reads the large values that the other has written, and repairs them from the other.
scene_values() {
  found
  put_values 1 30
  for n in 1 2; do restart $n "$new"; done
  put_values 21 40
  eventually .reserve ls -A "$dir/n1/member/snap/db"
  expect ok "" "$new" --endpoints "$host.1:2379" --command-timeout 50s defrag

  # A node of each release catches up from a leader of the other one.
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

  # Each release rebuilds a keyspace at the other's command.
  expect ok "" "$new" keyspace set orders --shards 3 --yes
  lead 1
  expect ok "" "$old" keyspace set orders --shards 2 --yes

  restart 2 "$old"
  stop 1
  rm "$dir"/n1/member/snap/db/state-1-values-*
  start 1 "$new"
  healthy
  go_back 1
  put_values 1 5
  check_values
}

# No member serves keys or administration to a caller without credentials. In both releases, the JSON gateway's callers have none.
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

# A cluster that is closed to anonymous administration stays closed at every stage.
scene_closed() {
  local token
  for n in 1 2 3; do more_flags[n]="--listen-consul-urls http://$host.$n:8500"; done
  more_flags[3]+=" --listen-zookeeper-urls tcp://$host.3:2181"
  # The writer has no user, so a closed cluster would reject it.
  touch "$dir/acknowledged"
  for n in 1 2 3; do start $n "$old"; done
  healthy
  eventually true curl -s -X PUT "http://$host.1:8500/v1/kv/secret" -d kept
  token=$(curl -s -X PUT "http://$host.1:8500/v1/acl/bootstrap" | grep -oP '"SecretID": ?"\K[^"]+')
  check_closed
  for n in 1 2 3; do restart $n "$new"; check_closed; done
  checkpoint_metadata
  go_back 1 2 3
  check_closed

  for n in 1 2 3; do restart $n "$new"; done
  expect ok "cluster version 3" "$new" upgrade finish
  for n in 1 2 3; do restart $n "$new"; done
  check_closed
  for n in 1 2 3; do
    expect fails "is closed" env TRIMARAN_SOCKET=off "$new" --endpoints "$host.$n:2379" snapshot save "$dir/stolen"
  done
  for n in 1 2 3; do stop $n; done
}

# The number of shards of a keyspace that have keys.
used_shards() { "$new" shard list "$1" -w json | grep -o '"keys":"[1-9]' | wc -l; }

# fill KEYSPACE: writes keys that start with the delimiter, using the old release's client.
fill() { for n in $(seq 24); do expect ok OK "$old" --keyspace "$1" put "/$n/total" kept; done; }

# A keyspace keeps the hashing that it was created with, and the old client works with both rules.
scene_hashing() {
  found
  for n in 1 2 3; do restart $n "$new"; done
  expect ok "" "$new" keyspace create before --shards 2 --partition /
  go_back 1
  fill before
  restart 1 "$new"
  expect ok "cluster version 3" "$new" upgrade finish
  expect ok "" "$old" keyspace create after --shards 2 --partition /
  fill after
  expect ok "" "$new" keyspace set before --shards 3 --partition /
  expect ok "" "$old" keyspace set after --shards 3
  expect ok "" "$new" snapshot save "$dir/backup"
  expect ok "" "$new" recover keyspace before --from "$dir/backup" --as copy
  [ "$(used_shards before) $(used_shards copy) $(used_shards after)" = "1 1 3" ] || fail "the hashing has changed"
  for n in $(seq 24); do expect ok kept "$old" --keyspace after get "/$n/total"; done
  expect fails "" "$old" snapshot save "$dir/unreadable"
}

(($#)) || set -- rolling old_leads new_leads emptied moved mixed_founders restore values closed hashing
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
