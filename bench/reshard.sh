#!/usr/bin/env bash
# Compares resharding a keyspace from 4 to 16 shards with backing it up and restoring it offline, on three nodes. A
# client writes to `default` at 200 puts per second, both before the reshard and during its first few seconds.
#
# Usage: bench/reshard.sh PROGRAM [KEYS [SECONDS]]
set -euo pipefail

program=$(realpath "$1")
keys=${2:-1000000}
seconds=${3:-4}
cd "$(mktemp -d)"
trap '"$program" dev --dir cluster stop > /dev/null; rm -r "$PWD"' EXIT

"$program" dev --dir cluster -d --direct --ports auto > /dev/null
TRIMARAN_ENDPOINTS=$("$program" dev --dir cluster list | awk '/running/ { print $4 }' | paste -sd,)
export TRIMARAN_ENDPOINTS
"$program" keyspace create large --shards 4
"$program" --keyspace large bench get --keys "$keys" --val-size 256 --clients 256 --seconds 1 > /dev/null

TIMEFORMAT='backup: %R s'
time "$program" --endpoints "${TRIMARAN_ENDPOINTS%%,*}" --keyspace large snapshot save backup.snap > /dev/null 2>&1
TIMEFORMAT='offline restore: %R s'
time "$program" recover cluster --bump-revision=0 backup.snap --data-dir restored > /dev/null 2>&1

echo "default, before:"
"$program" bench put --rate 200 --seconds "$seconds" | grep -i latency
"$program" bench put --rate 200 --seconds "$seconds" > during &
"$program" keyspace set large --shards 16 2> /dev/null | tail -n 1
wait $!
echo "default, during:"
grep -i latency during
