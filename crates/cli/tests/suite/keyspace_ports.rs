//! Tests listeners that serve a single keyspace, using an etcdctl that is unaware of keyspaces.

use crate::harness::proxy::proxy;
use crate::harness::{
    Output, Running, command, directory, etcdctl, output, ports, run, text, wait_until,
};

fn words<'a>(endpoint: &'a str, line: &'a str) -> Vec<&'a str> {
    ["--endpoints", endpoint, "--command-timeout=60s"].into_iter().chain(line.split(' ')).collect()
}

fn ours(endpoint: &str, line: &str) -> Output {
    run(&words(endpoint, line))
}

fn theirs(endpoint: &str, line: &str) -> Output {
    output(etcdctl(), &words(endpoint, line))
}

#[test]
#[ignore = "needs etcdctl"]
fn keyspace_port_confines_etcdctl_to_its_keyspace() {
    let dir = directory("keyspace-ports");
    let [plain1, plain2, peer1, peer2, orders, carts1, carts2] =
        ports().map(|port| format!("http://127.0.0.1:{port}"));
    let start = |name: &str, plain: &str, peer: &str, keyspaces: &[String]| {
        let mut server = command();
        server.args(["server", "--name", name, "--data-dir", text(&dir.join(name))]);
        server.args(["--listen-client-urls", plain, "--listen-peer-urls", peer]);
        server.args(["--initial-cluster", &format!("n1={peer1},n2={peer2}")]);
        server.args(["--segment-bytes=1048576", "--bcrypt-cost=4", "--log-level=error"]);
        server.args(keyspaces.iter().map(|it| format!("--listen-keyspace-urls={it}")));
        Running::start(server)
    };
    let _servers = [
        start("n1", &plain1, &peer1, &[format!("orders={orders}"), format!("carts={carts1}")]),
        start("n2", &plain2, &peer2, &[format!("carts={carts2}")]),
    ];
    wait_until("both members publish their URLs", || {
        let members = ours(&plain1, "ctl member list").out;
        members.contains(&plain1) && members.contains(&plain2)
    });
    let early = theirs(&orders, "put k v");
    assert!(early.err.contains("requested keyspace not found"), "{early:?}");
    ours(&plain1, "keyspace create orders --shards 4 --partition /").ok();
    ours(&plain1, "keyspace create carts --replicas 1").ok();

    theirs(&orders, "put 7/item apple").ok();
    assert_eq!(ours(&plain2, "--keyspace orders get 7/item").ok(), "7/item\napple\n");
    assert_eq!(theirs(&plain1, "get 7/item").ok() + &theirs(&carts1, "get 7/item").ok(), "");
    let mut watch = etcdctl();
    watch.args(words(&orders, "watch --prefix 7/ --rev 1"));
    Running::start(watch).until("apple");
    assert_eq!(theirs(&orders, "lock door echo inside").ok(), "inside\n");
    theirs(&orders, "alarm list").ok();
    for (line, error) in [
        ("del --prefix 7", "(shards 0 to 3)"),
        ("watch --prefix 7", "trimaran watch --each-shard"),
        ("compaction 1", "use a keyspace with a single shard"),
        (&format!("snapshot save {}", text(&dir.join("file"))), "trimaran snapshot save"),
    ] {
        let rejected = theirs(&orders, line);
        assert!(rejected.err.contains(error), "{line}: {rejected:?}");
    }
    for other in ["default", "carts"] {
        let rejected = ours(&orders, &format!("--keyspace {other} get k"));
        assert!(rejected.err.contains("this port serves one keyspace"), "{rejected:?}");
    }

    // `--cluster` gets its endpoints from the member list, like clients with endpoint auto-sync.
    // One of the members has no replica of `carts`.
    for (endpoint, mut expected) in [
        (&plain2, vec![&plain1, &plain2]),
        (&orders, vec![&orders]),
        (&carts1, vec![&carts1, &carts2]),
    ] {
        let table = theirs(endpoint, "endpoint status --cluster").ok();
        let mut listed: Vec<&str> = table.lines().filter_map(|it| it.split(',').next()).collect();
        listed.sort_unstable();
        expected.sort_unstable();
        assert_eq!(listed, expected);
        theirs(endpoint, "endpoint health --cluster").ok();
    }
    let (_proxy, url) = proxy(&[format!("--endpoints={plain1}"), "--keyspace=orders".into()]);
    assert_eq!(theirs(&url, "get 7/item").ok(), "7/item\napple\n");
    assert!(theirs(&url, "member list").err.contains("would bypass this proxy's keyspace"));
    a_permission_is_about_the_keyspace_of_the_port(&plain1, &orders, &carts1);
}

fn a_permission_is_about_the_keyspace_of_the_port(plain1: &str, orders: &str, carts1: &str) {
    for line in [
        "ctl user add root:pw",
        "ctl user add ann:pw",
        "ctl role add clerk",
        "ctl user grant-role ann clerk",
    ] {
        ours(plain1, line).ok();
    }
    theirs(orders, "role grant-permission clerk readwrite 7/ --prefix").ok();
    ours(plain1, "auth enable").ok();
    assert!(theirs(orders, "get 7/item").err.contains("user name is empty"));
    assert!(theirs(carts1, "--user ann:pw get 7/item").err.contains("permission denied"));
    let deleted = ours(orders, "--user ann:pw del --prefix 7/ --each-shard").ok();
    assert_eq!(
        (deleted.lines().count(), deleted.matches("      1\n").count()),
        (5, 1),
        "{deleted}"
    );
}
