#!/usr/bin/env bash
# Runs a command in an isolated network with simulated machines n1 to n4, at the addresses 10.0.0.1 to 10.0.0.4. Each
# machine has its own network namespace, /var/lib and /var/log. Everything is torn down when the command exits, and the
# host is not modified. The command can use these functions:
#
#   on n1 COMMAND            run a command on a machine
#   terminal n1 'COMMANDS'   run commands in a machine's persistent shell, which keeps its variables and jobs
#
# With MACHINE_COUNT=0, no machines are created, and the command only gets its own loopback interface.
#
# Requires `ip`, and either root or user namespaces.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
count=${MACHINE_COUNT:-4}

if [ "${1:-}" != --inside ]; then
  user=()
  [ "$(id -u)" = 0 ] || user=(--user --map-root-user)
  world=(unshare "${user[@]}" --mount --net --pid --fork --kill-child --mount-proc)
  command -v ip > /dev/null || { echo "$0: \`ip\` is missing: install iproute2" >&2; exit 1; }
  probe=(ip link add wire type bridge)
  ((count > 0)) || probe=(ip link set lo up)
  "${world[@]}" "${probe[@]}" ||
    { echo "$0: failed to create a network namespace; this requires user namespaces, or root with permission to create namespaces" >&2; exit 1; }
  files=$(mktemp -d -p /var/tmp machines.XXXXXX)
  trap 'rm -rf "$files"' EXIT
  "${world[@]}" "$0" --inside "$files" "$@"
  exit
fi

export MACHINES=$2
shift 2
ip link set lo up
if ((count > 0)); then
  mount -t tmpfs tmpfs /run
  ip link add wire type bridge
  ip link set wire up
fi
for ((number = 1; number <= count; number++)); do
  name=n$number
  mkdir -p "$MACHINES/$name"/{lib,log}
  ip netns add $name
  ip link add $name type veth peer name eth0 netns $name
  ip link set $name master wire up
  ip -n $name address add 10.0.0.$number/24 dev eth0
  ip -n $name link set eth0 up
  ip -n $name link set lo up
done

on() {
  nsenter --net="/run/netns/$1" unshare --mount --uts bash -c '
    hostname "$1"
    mount --bind "$MACHINES/$1/lib" /var/lib
    mount --bind "$MACHINES/$1/log" /var/log
    shift
    exec "$@"' - "$@"
}

terminal() {
  if [ ! -p "/run/$1" ]; then
    mkfifo "/run/$1" "/run/$1.ended"
    on "$1" bash <> "/run/$1" &
    # Enable job control as in a real terminal, so that `kill %1` kills a whole job.
    echo 'set -m' > "/run/$1"
  fi
  printf '{ %s\n} < /dev/null; echo $? > /run/%s.ended\n' "$2" "$1" > "/run/$1"
  return "$(cat "/run/$1.ended")"
}

export -f on terminal
"$@"
