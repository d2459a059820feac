#!/usr/bin/env bash
# Measures the server CPU time per put and get in microseconds, with and without TLS, for Trimaran and etcd. Reports the
# median of five alternating rounds. Then measures the p99 put latency of 16 clients while another client opens 5,000
# connections, which requires python3.
#
# Usage: bench/tls.sh target/dist/trimaran [ETCD]
set -euo pipefail
ulimit -n "$(ulimit -Hn)" # Raise the open file limit, since not every server does so itself.
trimaran=$(realpath "$1")
etcd=${2:-}
dir=$(mktemp -d)
pids=()
finish() {
  kill "${pids[@]}" 2>/dev/null || true
  wait
  rm -rf "$dir"
}
trap finish EXIT

certs() { "$trimaran" certs --dir "$dir/certs" "$@" >/dev/null; }
certs init
certs node n1 127.0.0.1
certs client app

# start NAME COMMAND…: starts a server and writes its process ID to $dir/NAME.pid.
start() {
  local name=$1
  shift
  "$@" >"$dir/$name.log" 2>&1 &
  pids+=($!)
  echo $! >"$dir/$name.pid"
}

port=21000
names=()
for kind in trimaran ${etcd:+etcd}; do
  for scheme in http https; do
    port=$((port + 10))
    name=$kind-$scheme
    names+=("$name")
    echo "$scheme://127.0.0.1:$port" >"$dir/$name.url"
    urls=(--listen-client-urls "$scheme://127.0.0.1:$port" --advertise-client-urls "$scheme://127.0.0.1:$port"
      --listen-peer-urls "http://127.0.0.1:$((port + 1))")
    secure=()
    if [ "$scheme" = https ]; then
      secure=(--cert-file "$dir/certs/n1.crt" --key-file "$dir/certs/n1.key" --trusted-ca-file "$dir/certs/ca.crt")
      [ "$kind" = trimaran ] || secure+=(--client-cert-auth)
    fi
    if [ "$kind" = trimaran ]; then
      start "$name" "$trimaran" server --data-dir "$dir/$name" "${urls[@]}" "${secure[@]}"
    else
      start "$name" "$etcd" --data-dir "$dir/$name" "${urls[@]}" "${secure[@]}" \
        --initial-advertise-peer-urls "http://127.0.0.1:$((port + 1))" \
        --initial-cluster "default=http://127.0.0.1:$((port + 1))" --log-level error
    fi
  done
done

client() {
  "$trimaran" "$@" --endpoints "$(cat "$dir/$name.url")" --cacert "$dir/certs/ca.crt" \
    --cert "$dir/certs/app.crt" --key "$dir/certs/app.key"
}
for name in "${names[@]}"; do
  until client put k v >/dev/null 2>&1; do sleep 0.1; done
done

ticks() { awk '{print $14 + $15}' "/proc/$(cat "$dir/$name.pid")/stat"; }

# Run long enough that the cost of establishing connections is negligible.
seconds=3

for verb in put get; do
  for round in 1 2 3 4 5; do
    for name in "${names[@]}"; do
      before=$(ticks)
      client bench "$verb" --clients 256 --keys 100 --seconds $seconds -w json >"$dir/result.json" 2>/dev/null
      after=$(ticks)
      count=$(grep -o '"operations":[0-9]*' "$dir/result.json" | awk -F: '{sum += $2} END {print sum}')
      awk -v verb="$verb" -v name="$name" -v ticks=$((after - before)) -v count="$count" -v hz="$(getconf CLK_TCK)" -v seconds=$seconds \
        'BEGIN {printf "%s %s %.1f %d\n", verb, name, ticks / hz * 1e6 / count, count / seconds}' >>"$dir/table"
    done
  done
done

echo "operation server              CPU us per op       ops/s"
for verb in put get; do
  for name in "${names[@]}"; do
    grep "^$verb $name " "$dir/table" | sort -n -k3 | sed -n 3p |
      awk '{printf "%-9s %-17s %15s %11s\n", $1, $2, $3, $4}'
  done
done

for round in 1 2 3 4 5; do
  for name in "${names[@]}"; do
    [[ $name = *-https ]] || continue
    url=$(cat "$dir/$name.url")
    python3 "$(dirname "$0")/burst.py" "${url#https://}" 5000 "$dir/certs/ca.crt" "$dir/certs/app.crt" \
      "$dir/certs/app.key" >>"$dir/$name.bursts" &
    opens=$!
    client bench put --clients 16 --keys 100 --seconds 4 -w json 2>/dev/null |
      grep -o '"p99":[0-9]*' | cut -d: -f2 >>"$dir/$name.slow"
    wait "$opens"
  done
done
echo "p99 put latency in us while another client opens 5,000 connections"
for name in "${names[@]}"; do
  [[ $name = *-https ]] || continue
  printf '%-17s %s   (%s)\n' "$name" "$(sort -n "$dir/$name.slow" | sed -n 3p)" "$(tail -n 1 "$dir/$name.bursts")"
done
