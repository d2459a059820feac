//! Tests how an agent handles a reboot or an address change of its host.
//!
//! The hosts are network namespaces. A reboot is simulated by restarting the agent with a different
//! file mounted over the kernel's boot ID.

use crate::machines::play;

/// Shell functions for the scripts below. The server runs on n1. The agent runs on n2 and is named
/// h1.
const FUNCTIONS: &str = r#"
fail() { echo "failed: $*"; tail -n 20 "$MACHINES"/n?/log/trimaran.log; exit 1; }
eventually() {
    local deadline=$((SECONDS + 60))
    until "$@"; do ((SECONDS < deadline)) || fail "$@"; sleep 0.1; done
}
get() { on "$1" curl -sf -m 10 "127.0.0.1:8500/$2"; }
put() { on "$1" curl -sf -m 20 -X PUT "127.0.0.1:8500/v1/$2" -d "${3:-}"; }
shows() { get n1 "v1/$1" | grep -q "$2"; }
start_server() {
    start n1 'trimaran server --insecure --name n1 --data-dir server --listen-client-urls http://10.0.0.1:2379 --listen-consul-urls http://127.0.0.1:8500'
}
start_agent() { start n2 "trimaran agent --name h1 --join 10.0.0.1 --data-dir agent $*"; }
crash() { terminal "$1" 'kill -9 $(jobs -p); wait'; }
set_boot_id() {
    terminal "$1" "id=\$(mktemp -p /run); echo $2 > \$id; mount --bind \$id /proc/sys/kernel/random/boot_id"
}
try_lock() {
    session=$(put "$1" session/create '{"LockDelay":"60s"}' | cut -d'"' -f4)
    [ -n "$session" ] && [ "$(put "$1" "kv/$2?acquire=$session")" = true ]
}
lock() { eventually try_lock "$@"; }
holders() {
    for key in "$@"; do
        eventually shows "kv/$key?consistent" '"Key"'
        if shows "kv/$key?consistent" '"Session"'; then printf '%s ' "$key"; fi
    done
    echo
}
register() { eventually put "$1" agent/service/register '{"Name":"web"}'; }
serves_web_at() { shows 'health/service/web?passing' "\"Address\":\"$1\""; }
set_address() { on "$1" sh -c "ip address flush dev eth0; ip address add $2/24 dev eth0"; }
"#;

fn run(script: &str) -> Vec<String> {
    play(&format!("{FUNCTIONS}{script}")).lines().map(|line| line.trim().to_owned()).collect()
}

/// Checks that a reboot releases the host's locks, and that a lock acquired right after each
/// restart survives.
///
/// Regression test: after a reboot of less than 20 s, dead processes kept their locks forever.
fn check_reboots(machine: &str, start: &str) {
    let lines = run(&format!(
        r#"
restart() {{ crash {machine}; set_boot_id {machine} $1; {start}; lock {machine} $2; }}
A=aaaaaaaa-0000-0000-0000-000000000000 B=bbbbbbbb-0000-0000-0000-000000000000
[ {machine} = n1 ] || start_server
set_boot_id {machine} $A; {start}; lock {machine} first
restart $A restarted; holders first restarted
restart $B rebooted; holders first restarted rebooted
try_lock {machine} first || echo delayed
restart $B again; holders rebooted again
restart garbage unreadable; holders rebooted again unreadable
"#
    ));
    let expected =
        ["first restarted", "rebooted", "delayed", "rebooted again", "rebooted again unreadable"];
    assert_eq!(lines, expected);
}

#[test]
#[ignore = "needs network namespaces"]
fn only_a_reboot_ends_the_sessions_of_an_agent() {
    check_reboots("n2", "start_agent");
}

#[test]
#[ignore = "needs network namespaces"]
fn only_a_reboot_ends_the_sessions_of_a_server() {
    check_reboots("n1", "start_server");
}

/// Regression test: DNS kept returning the old address as passing.
#[test]
#[ignore = "needs network namespaces"]
fn a_running_agent_follows_an_address_change_and_keeps_its_lock() {
    let lines = run(r#"
start_server; start_agent; register n2; lock n2 held
eventually serves_web_at 10.0.0.2
set_address n2 10.0.0.22
eventually serves_web_at 10.0.0.22
on n1 curl -sf 127.0.0.1:8500/v1/catalog/node/h1 | grep -c '"10.0.0.2"' || true
holders held
"#);
    assert_eq!(lines, ["0", "held"]);
}

/// Regression test: the agent kept using the address of `docker0`.
#[test]
#[ignore = "needs network namespaces"]
fn an_agent_that_starts_before_its_network_is_up_switches_to_the_real_interface() {
    run(r#"
on n2 sh -c 'ip address flush dev eth0; ip link add docker0 type veth peer name container
    ip address add 172.17.0.1/16 dev docker0; ip link set docker0 up; ip link set container up'
is_up() { on n2 ip link show docker0 | grep -q 'state UP'; }
eventually is_up
start_server; start_agent
has_picked_docker() { grep -q 'at 172.17.0.1' "$MACHINES/n2/log/trimaran.log"; }
eventually has_picked_docker
set_address n2 10.0.0.2
register n2
eventually serves_web_at 10.0.0.2
"#);
}

/// Regression test: the lost address stayed in DNS as passing. The host has a second address, so
/// the agent can reach the server throughout the test.
#[test]
#[ignore = "needs network namespaces"]
fn a_configured_address_is_never_replaced_and_is_critical_while_it_is_missing() {
    let lines = run(r#"
on n2 ip address add 10.9.0.2/32 dev eth0
start_server; start_agent --advertise-address 10.9.0.2; register n2; lock n2 held
eventually serves_web_at 10.9.0.2
on n2 ip address del 10.9.0.2/32 dev eth0
eventually shows health/state/critical _node_address
serves_web_at 10.9.0.2 || echo critical
shows catalog/node/h1 '"Address":"10.9.0.2"' && echo kept
on n2 ip address add 10.9.0.2/32 dev eth0
eventually serves_web_at 10.9.0.2
holders held
"#);
    assert_eq!(lines, ["critical", "kept", "held"]);
}

/// A server's address is part of the cluster membership, so its agent cannot switch to the host's
/// new address.
#[test]
#[ignore = "needs network namespaces"]
fn a_server_that_loses_its_address_turns_critical() {
    run(r#"
server='trimaran server --insecure --name n1 --listen-peer-urls http://10.0.0.1:2380 --listen-client-urls http://10.0.0.1:2379 --listen-consul-urls http://127.0.0.1:8500'
start n1 "sh -c '$server --init && exec $server'"
register n1
eventually serves_web_at 10.0.0.1
set_address n1 10.0.0.11
eventually shows health/state/critical _node_address
if serves_web_at 10.0.0.1; then fail the old address is passing; fi
"#);
}
