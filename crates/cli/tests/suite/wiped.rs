//! Tests members that restart with a wiped disk and unchanged flags, using real processes.

use crate::harness::{
    Cluster, Running, TIMEOUT, command, consul, directory, output, ports, run, text, wait_until,
    zookeeper,
};
use std::path::Path;
use std::process::{Command, Stdio};

const NAMES: [&str; 3] = ["n1", "n2", "n3"];

fn member_id(cluster: &Cluster, name: &str) -> String {
    let endpoint = cluster.node(name).endpoint;
    let list = run(&["--endpoints", &endpoint, "ctl", "member", "list"]).ok();
    let line = list.lines().find(|line| line.contains(&format!(", {name}, "))).expect("a member");
    line.split(',').next().unwrap().to_owned()
}

/// Wipes and restarts a node, and waits until it is ready with a new ID.
fn empty_and_start(cluster: &Cluster, name: &str) {
    let old = member_id(cluster, name);
    cluster.dev(&["kill", name]).ok();
    std::fs::remove_dir_all(cluster.dir.join(name)).unwrap();
    cluster.dev(&["start", name]).ok();
    assert_ne!(member_id(cluster, name), old);
}

/// Writes `value` through every API on one node, and asserts that the previous value was `before`.
fn replace_values(cluster: &Cluster, at: usize, before: Option<&str>, value: &str) {
    let endpoint = cluster.node(NAMES[at]).endpoint;
    let etcd = |words: &[&str]| run(&[&["--endpoints", &endpoint], words].concat());
    for keyspace in ["default", "orders"] {
        wait_until("a leader", || etcd(&["--keyspace", keyspace, "del", "none"]).code == Some(0));
        let found = etcd(&["--keyspace", keyspace, "get", "key", "--print-value-only"]).ok();
        assert_eq!(found.trim(), before.unwrap_or_default(), "{keyspace}");
        etcd(&["--keyspace", keyspace, "put", "key", value]).ok();
    }

    let mut client = zookeeper::Client::connect(cluster.ports("zookeeper")[at], 0, None);
    assert_eq!(client.text("/key").ok().as_deref(), before);
    client.set("/key", value).unwrap();

    let port = cluster.ports("consul")[at];
    let call = |request, body| consul::call(port, request, body, TIMEOUT);
    wait_until("a leader", || call("PUT /v1/kv/other", "").is_some_and(|it| it.status == 200));
    assert_eq!(call("GET /v1/kv/key?raw", "").unwrap().body, before.unwrap_or_default());
    assert_eq!(call("PUT /v1/kv/key", value).unwrap().json(), true);
}

fn filled(name: &str) -> Cluster {
    let cluster = Cluster::up(name, 3);
    let endpoint = cluster.node("n1").endpoint;
    run(&["--endpoints", &endpoint, "keyspace", "create", "orders", "--shards", "2"]).ok();
    replace_values(&cluster, 0, None, "first");
    cluster
}

/// Regression test: the first wiped member never regained its vote, so wiping the second made the
/// cluster permanently unavailable.
#[test]
#[ignore = "long"]
fn every_api_survives_wiping_two_members_in_turn_and_then_losing_the_third() {
    let cluster = filled("emptied-two");
    empty_and_start(&cluster, "n1");
    empty_and_start(&cluster, "n2");
    cluster.dev(&["kill", "n3"]).ok();
    replace_values(&cluster, 0, Some("first"), "second");
    replace_values(&cluster, 1, Some("second"), "third");
}

/// By the end, none of the member IDs derived from the flags is in use anymore.
#[test]
#[ignore = "long"]
fn a_member_can_be_replaced_again_after_every_member_was_replaced() {
    let cluster = filled("emptied-all");
    for name in ["n1", "n2", "n3", "n1"] {
        empty_and_start(&cluster, name);
    }
    replace_values(&cluster, 0, Some("first"), "second");
}

/// After a membership change, `dev` starts its nodes with `--join`.
#[test]
#[ignore = "long"]
fn a_joined_member_is_replaced_and_a_node_with_its_old_disk_exits() {
    let cluster = filled("emptied-joined");
    cluster.dev(&["join"]).ok();
    let old = member_id(&cluster, "n4");
    let data = cluster.dir.join("n4");
    let kept = cluster.dir.join("old-disk");
    cluster.dev(&["kill", "n4"]).ok();
    std::fs::rename(&data, &kept).unwrap();
    cluster.dev(&["start", "n4"]).ok();
    assert_ne!(member_id(&cluster, "n4"), old);

    cluster.dev(&["kill", "n4"]).ok();
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&kept, &data).unwrap();
    let started = cluster.dev(&["start", "n4"]);
    assert!(started.err.contains("replaced after it started on another disk"), "{started:?}");
}

/// After a restore, the cluster and member IDs differ from the ones derived from the flags.
#[test]
#[ignore = "long"]
fn a_member_of_a_restored_cluster_is_replaced() {
    let cluster = filled("emptied-restored");
    let endpoint = cluster.node("n1").endpoint;
    let backup = cluster.dir.join("backup");
    run(&["--endpoints", &endpoint, "snapshot", "save", text(&backup)]).ok();
    let urls = cluster.ports("peer").into_iter().map(|port| format!("http://127.0.0.1:{port}"));
    let members: Vec<_> = NAMES.into_iter().zip(urls).collect();
    let initial: Vec<_> = members.iter().map(|(name, url)| format!("{name}={url}")).collect();
    cluster.dev(&["stop"]).ok();
    for (name, url) in &members {
        let data = cluster.dir.join(name);
        std::fs::remove_dir_all(&data).unwrap();
        let source =
            ["recover", "cluster", "--bump-revision=0", text(&backup), "--data-dir", text(&data)];
        let member = ["--name", name, "--initial-advertise-peer-urls", url];
        let all = ["--initial-cluster-token", "dev", "--initial-cluster", &initial.join(",")];
        run(&[&source[..], &member, &all].concat()).ok();
    }
    cluster.dev(&["-d"]).ok();
    empty_and_start(&cluster, "n2");
    replace_values(&cluster, 1, Some("first"), "second");
}

/// Returns the command for a node in a cluster where all nodes share the same flags. The bootstrap
/// signal is `localhost`, which always resolves.
fn with_shared_flags(
    dir: &Path,
    name: &str,
    [client, peer]: [u16; 2],
    join: u16,
    members: &str,
) -> Command {
    let mut server = command();
    server.args(["server", "--name", name, "--data-dir", text(&dir.join(name))]);
    server.arg(format!("--listen-client-urls=http://127.0.0.1:{client}"));
    server.arg(format!("--listen-peer-urls=http://127.0.0.1:{peer}"));
    server.arg(format!("--join=127.0.0.1:{join}")).args(["--initial-cluster", members]);
    server.arg("--bootstrap-signal=localhost").stderr(Stdio::null());
    server
}

#[test]
#[ignore = "long"]
fn only_a_listed_node_bootstraps_on_the_bootstrap_signal() {
    let dir = directory("emptied-signal");
    let initial_member = ports::<2>();
    let later = ports();
    let members = format!("n1=http://127.0.0.1:{}", initial_member[1]);
    let _later = Running::start(with_shared_flags(&dir, "n2", later, initial_member[0], &members));
    let _initial_member =
        Running::start(with_shared_flags(&dir, "n1", initial_member, initial_member[0], &members));
    let list =
        || run(&["--endpoints", &format!("127.0.0.1:{}", later[0]), "ctl", "member", "list"]).out;
    wait_until("both nodes are members", || list().matches("started, n").count() == 2);
}

/// Follows a Kubernetes pod through scaling down and up again on the same volume.
#[test]
#[ignore = "long"]
fn a_removed_member_rejoins_on_its_old_directory_only_if_it_is_desired() {
    let dir = directory("emptied-desired");
    let [first, second] = [(); 2].map(|()| ports::<2>());
    let members = format!("n1=http://127.0.0.1:{}", first[1]);
    let server = |name, own, desired| {
        let mut server = with_shared_flags(&dir, name, own, first[0], &members);
        server.args(["--desired-members", desired]);
        server
    };
    let call = |ports: [u16; 2], words: &[&str]| {
        run(&[&["--endpoints", &format!("127.0.0.1:{}", ports[0])], words].concat())
    };
    let _first = Running::start(server("n1", first, "n1,n2"));
    let mut pod = Running::start(server("n2", second, "n1,n2"));
    wait_until("n2 serves", || call(second, &["put", "k", "v"]).code == Some(0));

    let typo = call(first, &["member", "remove", "--keep", "n0"]);
    assert!(typo.code == Some(1) && typo.err.contains("n0 is not a member"), "{}", typo.err);
    assert!(call(first, &["member", "remove", "--keep", "n1"]).ok().contains("removed from"));
    assert_eq!(call(first, &["member", "remove", "--keep", "n1"]).ok(), "");
    assert_eq!(pod.wait(), Some(0));

    let restarted = server("n2", second, "n1").stderr(Stdio::piped()).output().expect("a process");
    let error = String::from_utf8_lossy(&restarted.stderr);
    assert!(error.contains("not listed in --desired-members"), "{error}");
    assert_eq!(call(first, &["ctl", "member", "list"]).ok().lines().count(), 1);

    let _pod = Running::start(server("n2", second, "n1,n2"));
    wait_until("n2 serves again", || call(second, &["get", "k"]).out == "k\nv\n");
}

/// Regression test: the node served a second, empty cluster at its old address.
#[test]
#[ignore = "long"]
fn a_removed_initial_member_does_not_bootstrap_again() {
    let dir = directory("emptied-removed");
    let [first, second] = [(); 2].map(|()| ports::<2>());
    let initial_member = || {
        let mut server = command();
        server.args(["server", "--name=n1", "--data-dir", text(&dir.join("n1"))]);
        server.arg(format!("--listen-client-urls=http://127.0.0.1:{}", first[0]));
        server.arg(format!("--listen-peer-urls=http://127.0.0.1:{}", first[1]));
        server.arg("--desired-members=n1,n2").stderr(Stdio::null());
        server
    };
    let members = format!("n1=http://127.0.0.1:{}", first[1]);
    let endpoint = format!("--endpoints=127.0.0.1:{}", second[0]);
    let mut pod = Running::start(initial_member());
    let _second = Running::start(with_shared_flags(&dir, "n2", second, first[0], &members));
    wait_until("n2 serves", || run(&[&endpoint, "put", "k", "v"]).code == Some(0));
    wait_until("n2 votes", || {
        run(&[&endpoint, "member", "list"]).out.matches("voter").count() == 2
    });
    run(&[&endpoint, "status", "--wait"]).ok();
    // The command must succeed even though it removes its only endpoint.
    run(&[&format!("--endpoints=127.0.0.1:{}", first[0]), "member", "remove", "--keep=n2"]).ok();
    assert_eq!(pod.wait(), Some(0));

    assert_eq!(Running::start(initial_member()).wait(), Some(128));
    let mut joining = initial_member();
    joining.arg(format!("--join=127.0.0.1:{}", second[0]));
    let _pod = Running::start(joining);
    let endpoint = format!("--endpoints=127.0.0.1:{}", first[0]);
    wait_until("n1 serves again", || run(&[&endpoint, "get", "k"]).out == "k\nv\n");
}

/// Regression test: the second member mistook the first, which was waiting for it, for a running
/// cluster.
#[test]
#[ignore = "long"]
fn initial_members_started_one_by_one_form_a_cluster_on_the_bootstrap_signal() {
    let dir = directory("emptied-signal-turns");
    let first = ports::<2>();
    let second = ports::<2>();
    let members = format!("n1=http://127.0.0.1:{},n2=http://127.0.0.1:{}", first[1], second[1]);
    let start = |name, own| Running::start(with_shared_flags(&dir, name, own, first[0], &members));
    let call = |words: &[&str]| {
        run(&[&["--endpoints", &format!("127.0.0.1:{}", first[0])], words].concat())
    };
    let _first = start("n1", first);
    wait_until("the first node is waiting", || {
        call(&["ctl", "member", "list", "--consistency=s"]).code == Some(0)
    });
    let _second = start("n2", second);
    wait_until("the members accept writes", || call(&["put", "k", "v"]).code == Some(0));
}

/// Regression test: the wiped members bootstrapped an empty cluster, and the surviving member
/// forwarded its responses to clients.
#[test]
#[ignore = "long"]
fn wiped_initial_members_ignore_the_bootstrap_signal_while_a_later_member_responds() {
    let dir = directory("emptied-signal-grown");
    let [first, second, later] = [(); 3].map(|()| ports::<2>());
    let members = format!("n1=http://127.0.0.1:{},n2=http://127.0.0.1:{}", first[1], second[1]);
    let server = |name, own, join: [u16; 2]| with_shared_flags(&dir, name, own, join[0], &members);
    let initial_members = [("n1", first), ("n2", second)];
    let initial_members =
        initial_members.map(|(name, own)| Running::start(server(name, own, first)));
    let _later = Running::start(server("n3", later, first));
    let put = || run(&["--endpoints", &format!("127.0.0.1:{}", later[0]), "put", "k", "v"]);
    wait_until("the later member serves", || put().code == Some(0));
    drop(initial_members);

    std::fs::remove_dir_all(dir.join("n1")).expect("a directory");
    let log = dir.join("n1.log");
    let mut wiped = server("n1", first, later);
    wiped.stderr(std::fs::File::create(&log).expect("room for a file"));
    let _wiped = Running::start(wiped);
    let logged = |text| std::fs::read_to_string(&log).expect("a log").contains(text);
    wait_until("the node decides whether to join", || {
        logged("cannot join the cluster yet") || logged("signal is")
    });
    assert!(!logged("starting as an initial member"));
}

/// Regression test: the initial members kept serving an empty store, and the later member forwarded
/// their responses to clients.
#[test]
#[ignore = "long"]
fn rebootstrapped_initial_members_exit_when_a_later_member_connects() {
    let dir = directory("emptied-all-initial");
    let [first, second, later] = [(); 3].map(|()| ports::<2>());
    let members = format!("n1=http://127.0.0.1:{},n2=http://127.0.0.1:{}", first[1], second[1]);
    let server = |name, own| with_shared_flags(&dir, name, own, first[0], &members);
    let start_initial = || [server("n1", first), server("n2", second)].map(Running::start);
    let call = |at: [u16; 2], words: &[&str]| {
        run(&[&["--endpoints", &format!("127.0.0.1:{}", at[0])], words].concat())
    };
    let initial = start_initial();
    let survivor = Running::start(server("n3", later));
    call(later, &["status", "--wait"]).ok();
    for value in ["old", "kept", "kept"] {
        call(later, &["put", "key", value]).ok();
    }
    drop(survivor);
    drop(initial);
    for name in ["n1", "n2"] {
        std::fs::remove_dir_all(dir.join(name)).expect("a directory");
    }
    let initial = start_initial();
    wait_until("the members accept writes", || {
        call(first, &["put", "key", "other"]).code == Some(0)
    });

    let _survivor = Running::start(server("n3", later));
    for mut node in initial {
        assert_eq!(node.wait(), Some(1));
    }
    let read = || call(later, &["get", "key", "--consistency=s"]).out;
    wait_until("the later member serves its own data", || read() == "key\nkept\n");
}

#[test]
fn a_node_that_cannot_start_does_not_join() {
    let dir = directory("emptied-cannot-start");
    let cluster = Cluster::up("emptied-cannot-start-cluster", 1);
    let endpoint = cluster.node("n1").endpoint;
    let [client, peer] = ports().map(|port| format!("127.0.0.1:{port}"));
    std::fs::create_dir_all(&dir).unwrap();
    std::fs::write(dir.join("file"), "").unwrap();
    for (client, data_dir, audit, problem) in [
        (&endpoint, "n2", "audit", "in use"),
        (&client, "file/n2", "audit", "file/n2"),
        (&client, "n2", "file/audit", "file/audit"),
    ] {
        let mut server = command();
        server.args(["server", "--name", "n2", "--data-dir", text(&dir.join(data_dir))]);
        server.arg(format!("--listen-client-urls=http://{client}"));
        server.arg(format!("--listen-peer-urls=http://{peer}"));
        let failed = output(server, &["--join", &endpoint, "--audit-log", text(&dir.join(audit))]);
        assert!(failed.code == Some(1) && failed.err.contains(problem), "{failed:?}");
        assert!(!dir.join("n2").exists());
        assert_eq!(
            run(&["--endpoints", &endpoint, "ctl", "member", "list"]).ok().lines().count(),
            1
        );
    }
}
