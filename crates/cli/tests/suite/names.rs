//! Tests members that are addressed by host name, using the system resolver with unresponsive name
//! servers and addresses.

use crate::harness::program;
use crate::machines::play;

/// Returns a script that sets up the network for a test.
///
/// n1 and n2 get the extra addresses 10.0.0.101 and 10.0.0.102, and 10.0.0.9 drops all packets. The
/// resolver queries the name server if `sources` contains `dns`, and then reads `hosts`. `node N`
/// starts one of two members, which are named `n1.test` and `n2.test`.
fn world(sources: &str, hosts: &str) -> String {
    format!(
        r#"
cd $MACHINES
printf '{hosts}' > hosts
echo 'hosts: {sources}' > nsswitch.conf
printf 'nameserver 10.0.0.9\noptions timeout:6 attempts:1\n' > resolv.conf
for file in hosts nsswitch.conf resolv.conf; do mount --bind $file /etc/$file; done
export RESOLV_MULTI=on
for number in 1 2; do
  on n$number ip address add 10.0.0.10$number/24 dev eth0
  on n$number ip neighbour add 10.0.0.9 lladdr 02:00:00:00:00:09 dev eth0
done
node() {{
  start n$1 "{program} server --name n$1 --insecure --listen-peer-urls http://10.0.0.10$1:2380 \
    --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://10.0.0.$1:2379 \
    --initial-advertise-peer-urls http://n$1.test:2380 \
    --initial-cluster n1=http://n1.test:2380,n2=http://n2.test:2380"
}}
"#,
        program = program()
    )
}

const BOTH: &str = r"10.0.0.101 n1.test\n10.0.0.102 n2.test\n";

/// Regression test: the DNS lookup and the connection shared one timeout, which a single
/// unresponsive name server used up.
#[test]
#[ignore = "needs network namespaces"]
fn a_cluster_forms_despite_an_unresponsive_name_server() {
    let script = "node 1; node 2; serves n1; on n1 cat /var/log/trimaran.log";
    let output = play(&(world("dns files", BOTH) + script));
    assert!(output.contains("the DNS lookup of n2.test has not completed yet"), "{output}");
}

#[test]
#[ignore = "needs network namespaces"]
fn nodes_and_clients_connect_even_if_the_first_address_of_a_name_drops_packets() {
    let hosts = format!(r"10.0.0.9 n1.test n2.test\n{BOTH}");
    let script = "on n1 getent ahosts n2.test | head -1
node 1; node 2; serves n1
on n1 trimaran --endpoints n2.test:2379 --dial-timeout 30s --command-timeout 30s get there";
    let output = play(&(world("files", &hosts) + script));
    assert!(output.starts_with("10.0.0.9 ") && output.ends_with("there\nyes\n"), "{output}");
}

#[test]
#[ignore = "needs network namespaces"]
fn failed_dns_lookup_is_reported_and_the_last_address_is_kept() {
    let script = r#"
node 1
terminal n1 'until trimaran doctor 2>&1 | grep "DNS lookup"; do sleep 0.1; done'
on n1 grep -m 1 -o 'the DNS lookup of n2.test failed' /var/log/trimaran.log
on n1 trimaran --endpoints n2.test:2379 get there 2>&1 || true
echo '10.0.0.102 n2.test' >> hosts
node 2; serves n1; stop n2
echo '10.0.0.101 n1.test' > hosts
terminal n1 'until grep -q "may be out of date" /var/log/trimaran.log; do sleep 0.1; done'
node 2; serves n1
"#;
    let output = play(&(world("files", r"10.0.0.101 n1.test\n") + script));
    assert!(
        output.contains("n1 cannot reach n2 because the DNS lookup of its peer URL failed"),
        "{output}"
    );
    assert_eq!(output.matches("the DNS lookup of n2.test failed").count(), 2, "{output}");
}

/// Shell definitions: `$server` starts a single-node cluster, and `reads NAME` waits until the
/// proxy on n3 reaches that cluster.
const ALONE: &str = r#"
server="trimaran server --name n --insecure --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://localhost:1"
reads() { terminal n3 "until trimaran get cluster 2> /dev/null | grep -x $1; do sleep 0.1; done"; }
"#;

/// Regression test: the proxy mistook the other cluster for a restore of its own and sent writes to
/// it, even after its own cluster came back.
#[test]
#[ignore = "needs network namespaces"]
fn a_proxy_does_not_follow_the_cluster_that_has_the_old_address_of_a_name() {
    let script = r#"
fails() { if on n3 trimaran --command-timeout 3s get cluster; then exit 1; fi; }
start n1 "$server --data-dir $MACHINES/production"; serves n1; on n1 trimaran put cluster production
start n3 "trimaran proxy --listen 127.0.0.1:2379 --endpoints store.test:2379"
reads production
echo > hosts; stop n1; fails
start n1 "$server --data-dir $MACHINES/staging"; serves n1; on n1 trimaran put cluster staging
fails
start n2 "$server --data-dir $MACHINES/production"
echo '10.0.0.102 store.test' > hosts
reads production
"#;
    let output = play(&(world("files", r"10.0.0.101 store.test\n") + ALONE + script));
    assert!(!output.contains("staging"), "{output}");
}

/// Regression test: the proxy stayed with the other cluster as long as that cluster responded.
#[test]
#[ignore = "needs network namespaces"]
fn a_proxy_switches_back_when_most_of_its_names_resolve_to_its_own_cluster() {
    let script = r#"
start n1 "$server --data-dir $MACHINES/production"; serves n1; on n1 trimaran put cluster production
start n3 "trimaran proxy --listen 127.0.0.1:2379 --endpoints a.test:2379,b.test:2379,c.test:2379"
reads production
stop n1
start n1 "$server --data-dir $MACHINES/staging"; serves n1; on n1 trimaran put cluster staging
reads staging
start n2 "$server --data-dir $MACHINES/production"
reads production
"#;
    let hosts = r"10.0.0.101 a.test\n10.0.0.2 b.test\n10.0.0.102 c.test\n";
    play(&(world("files", hosts) + ALONE + script));
}

/// Regression test: an agent sticks to one server, so after a restart it stayed with the other
/// cluster as long as that cluster responded.
#[test]
#[ignore = "needs network namespaces and curl"]
fn a_restarted_agent_switches_back_when_most_of_its_names_resolve_to_its_own_cluster() {
    let script = r#"
server="${server/localhost:1/10.0.0.101:2379} --listen-consul-urls http://127.0.0.1:8500"
agent="trimaran agent --name host --data-dir $MACHINES/agent --join a.test,b.test,c.test"
key=http://127.0.0.1:8500/v1/kv/cluster
found() { start n1 "$server --data-dir $MACHINES/$1"; terminal n1 "until curl -sf -X PUT -d $1 $key; do sleep 0.1; done"; }
reads() { terminal n3 "until curl -s $key?raw | grep -x $1; do sleep 0.1; done"; }
found production; stop n1; found staging
start n3 "$agent"; reads staging
stop n3; start n3 "$agent"; reads staging
start n2 "$server --data-dir $MACHINES/production"
reads production
"#;
    let hosts = r"10.0.0.101 a.test\n10.0.0.2 b.test\n10.0.0.102 c.test\n";
    play(&(world("files", hosts) + ALONE + script));
}
