//! Tests resharding, restoring and recovering a single keyspace with real processes.

use crate::harness::zookeeper::{self, EPHEMERAL};
use crate::harness::{
    Cluster, Output, Running, TIMEOUT, command, consul, directory, ports, run, text, wait_until,
};
use client::{Client, Error};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

fn cli(endpoints: &str, line: &str) -> Output {
    run(&[
        &["--endpoints", endpoints, "--command-timeout=60s"],
        &line.split(' ').collect::<Vec<_>>()[..],
    ]
    .concat())
}

fn fails(output: Output, text: &str) {
    assert!(output.code != Some(0) && output.err.contains(text), "{text}: {output:?}");
}

/// Writes `key` repeatedly until stopped, and checks that the key's version matches the number of
/// writes.
async fn count(client: Client, key: String, stops: Arc<AtomicBool>) -> i64 {
    let mut writes = 0;
    let mut unknown = 0;
    let mut revision = 0;
    while !stops.load(Ordering::Relaxed) {
        match client.put(&key, "v").await {
            Ok(_) => writes += 1,
            // A retry may reach a new shard that does not know the client's last sequence number.
            Err(why) => unknown += i64::from(matches!(why, Error::UnknownOutcome { .. })),
        }
        let Ok(found) = client.get(&key).await else { continue };
        let Some(entry) = found.entry().filter(|_| writes > 0) else {
            assert_eq!(writes, 0, "the key was lost");
            continue;
        };
        assert!(
            (writes..=writes + unknown).contains(&entry.version) && entry.mod_revision >= revision,
            "{entry:?} after {writes} writes and revision {revision}"
        );
        revision = entry.mod_revision;
    }
    writes
}

#[test]
#[ignore = "long"]
fn no_write_is_lost_or_duplicated_across_resharding_protocol_changes_and_kills() {
    let cluster = Cluster::up("reshard", 4);
    let all = cluster.endpoints().join(",");
    cli(&all, "keyspace create orders --shards 2 --protocol raft").ok();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _entered = runtime.enter();
    let client =
        Client::builder(cluster.endpoints()).keyspace("orders").timeout(TIMEOUT).build().unwrap();
    let load =
        (0..1_500).map(|it| client.put(format!("item/{it}"), "x".repeat(1_000)).into_future());
    runtime.block_on(futures_util::StreamExt::for_each(
        futures_util::StreamExt::buffer_unordered(futures_util::stream::iter(load), 32),
        async |it| drop(it.unwrap()),
    ));
    let stops = Arc::new(AtomicBool::new(false));
    let counters: Vec<_> = (0..4)
        .map(|it| runtime.spawn(count(client.clone(), format!("counter/{it}"), Arc::clone(&stops))))
        .collect();

    let mut interrupted = 0;
    let changes = ["--shards=8", "--shards=3", "--protocol=zab", "--protocol=paxos"];
    for (done, change) in changes.repeat(5).into_iter().enumerate() {
        // On a busy machine, every kill in a round may happen after the rebuild has finished.
        if interrupted > 0 && done % changes.len() == 0 {
            break;
        }
        let victim = cluster.leader().name;
        let mut set = command();
        set.args(["--endpoints", &all, "keyspace", "set", "orders", change]);
        let mut set = Running::start(set);
        wait_until("the rebuild starts", || {
            cli(&all, "keyspace list").out.contains("orders+new")
                || set.child.try_wait().unwrap().is_some()
        });
        cluster.dev(&["kill", &victim]).ok();
        interrupted += usize::from(set.child.try_wait().unwrap().is_none());
        assert_eq!(set.wait(), Some(0), "{change}");
        cluster.dev(&["start", &victim]).ok();
        wait_until("all nodes are up", || cli(&all, "status").out.contains("healthy"));
    }
    assert!(interrupted > 0, "no rebuild was interrupted by a kill");
    stops.store(true, Ordering::Relaxed);
    counters.into_iter().for_each(|it| assert!(runtime.block_on(it).unwrap() > 0));
    let listed = cli(&all, "keyspace list").ok();
    let row: Vec<&str> = listed.lines().last().unwrap().split_whitespace().collect();
    assert_eq!((&row[..4], row[6]), (&["orders", "3", "3", "paxos"][..], "1504"), "{listed}");
}

#[test]
#[ignore = "long"]
fn zookeeper_and_consul_locks_survive_a_protocol_change() {
    let cluster = Cluster::up("reshape-apis", 3);
    let all = cluster.endpoints().join(",");
    let port = cluster.ports("zookeeper")[0];
    let mut holder = zookeeper::Client::connect(port, 0, None);
    holder.create("/lock", "mine", EPHEMERAL).unwrap();
    let http =
        |request: &str| consul::call(cluster.ports("consul")[0], request, "{}", TIMEOUT).unwrap();
    let session = |_| http("PUT /v1/session/create").json()["ID"].as_str().unwrap().to_owned();
    let [first, second] = [0, 1].map(session);
    assert_eq!(http(&format!("PUT /v1/kv/lock?acquire={first}")).body.trim(), "true");

    cli(&all, "keyspace set zookeeper --protocol zab").ok();
    cli(&all, "keyspace set consul --protocol paxos").ok();
    fails(cli(&all, "keyspace set consul --shards 2 --dry-run"), "consul must have a single shard");

    assert_eq!(http(&format!("PUT /v1/kv/lock?acquire={second}")).body.trim(), "false");
    let mut rival = zookeeper::Client::connect(port, 0, None);
    assert!(rival.create("/lock", "theirs", EPHEMERAL).is_err());
    rival.watch("/lock").unwrap();
    let resumed = zookeeper::Client::connect(port, holder.zxid, Some(&holder.session));
    assert_eq!(resumed.session, holder.session);
    resumed.close().unwrap();
    assert!(rival.event().contains("/lock"));
    rival.create("/lock", "theirs", EPHEMERAL).unwrap();
}

#[test]
#[ignore = "long"]
fn one_keyspace_is_restored_into_the_running_cluster() {
    let cluster = Cluster::up("restore-keyspace", 3);
    let at = cluster.endpoints().remove(0);
    let [file, short] = ["backup", "short"].map(|it| cluster.dir.join(it));
    let restore =
        |words: &str| cli(&at, &format!("recover keyspace {words} --from {}", text(&file)));
    for line in [
        "keyspace create orders --shards 2",
        "--keyspace orders put a saved",
        "put k first",
        "put k mistake",
    ] {
        cli(&at, line).ok();
    }
    cli(&at, &format!("snapshot save {}", text(&file))).ok();
    cli(&at, "--keyspace orders put b later").ok();
    fails(cli(&at, "keyspace set default --shards 2"), "always has one shard");
    cli(&at, "keyspace set orders --shards 1").ok();
    fails(cli(&at, "keyspace set orders --shards 3"), "--yes");
    fails(cli(&at, "keyspace set orders --shards 3 --replicas 5 --yes"), "not enough members");
    fails(cli(&at, "keyspace set orders --shards 3 --quota 10 --yes"), "exceeds the quota of");
    assert!(cli(&at, "keyspace set orders --shards 1").ok().contains("already has 1 shard"));
    fails(
        cli(&at, "keyspace set orders --shards 4096 --dry-run"),
        "in addition to the existing ones",
    );

    let bytes = std::fs::read(&file).unwrap();
    std::fs::write(&short, &bytes[..bytes.len() - 1]).unwrap();
    fails(
        cli(&at, &format!("recover keyspace orders --yes --from {}", text(&short))),
        "nothing was changed",
    );
    fails(restore("orders"), "--yes");
    fails(restore("carts"), "it contains: default, orders");
    fails(restore("orders --as consul"), "different APIs");
    fails(restore("default"), "--as NEW");
    fails(restore("default --as past --to-revision 99"), "before revision 99");
    assert_eq!(cli(&at, "--keyspace orders get b").ok(), "b\nlater\n");

    restore("orders --yes").ok();
    assert_eq!(cli(&at, "--keyspace orders get a --from-key").ok(), "a\nsaved\n");
    fails(cli(&at, "--keyspace orders watch a --rev 3"), "compacted");
    let revision = || {
        let put: serde_json::Value =
            serde_json::from_str(&cli(&at, "--keyspace orders put c v -w json").ok()).unwrap();
        put["header"]["revision"].as_i64().unwrap()
    };
    let before = revision();
    cli(&at, "keyspace remove orders --yes").ok();
    wait_until("the name is free", || restore("orders").code == Some(0));
    assert!(revision() > before);
    let before = revision();
    cli(&at, "keyspace remove orders --yes").ok();
    wait_until("the name is free", || {
        restore("default --as orders --bump-revision 100 --lock-delay 3s").code == Some(0)
    });
    assert!(revision() > before);
    // `lock` waits for the lock delay to end, even if its timeout is shorter.
    run(&["--endpoints", &at, "--keyspace=orders", "--command-timeout=1s", "lock", "l", "true"])
        .ok();
    restore("default --as past --to-revision 2").ok();
    assert_eq!(cli(&at, "--keyspace past get k").ok(), "k\nfirst\n");

    cli(&at, &format!("--keyspace past snapshot save {} --format etcd", text(&file))).ok();
    restore("copy --lock-delay 0s").ok();
    assert_eq!(cli(&at, "--keyspace copy get k").ok(), "k\nfirst\n");
}

/// Regression test: a single 30-day lease blocked all locks for 30 days. The plan did not mention
/// the duration, and `status` reported "healthy".
#[test]
#[ignore = "long"]
fn a_long_lock_delay_requires_confirmation_affects_health_and_can_be_lifted() {
    let cluster = Cluster::up("lock-delay", 1);
    let at = cluster.endpoints().remove(0);
    let [short, long] = ["short", "long"].map(|it| text(&cluster.dir.join(it)).to_owned());
    let restore = |file: &str, words: &str| {
        cli(&at, &format!("recover keyspace orders --from {file} {words}"))
    };
    let grant = |seconds: u64| {
        let granted = cli(&at, &format!("--keyspace orders ctl lease grant {seconds}")).ok();
        granted.split(' ').nth(1).unwrap().to_owned()
    };
    cli(&at, "keyspace create orders --shards 3").ok();
    grant(600);
    cli(&at, &format!("snapshot save {short}")).ok();
    let plan = restore(&short, "--dry-run");

    // First the long lease exists only in the keyspace, and then only in the backup.
    let lease = grant(30 * 24 * 3_600);
    cli(&at, &format!("snapshot save {long}")).ok();
    fails(restore(&short, "--yes"), "--lock-delay 720h");
    assert!(plan.out.contains("For 10m,") && !plan.err.contains("--lock-delay"), "{plan:?}");
    cli(&at, &format!("--keyspace orders ctl lease revoke {lease}")).ok();
    fails(restore(&long, "--yes"), "--lock-delay 720h");
    assert!(restore(&long, "--dry-run").ok().contains("For 720h,"));

    restore(&long, "--yes --lock-delay 720h").ok();
    let put = format!("--keyspace orders put k v --lease {}", grant(600));
    // The client retries until its timeout, which may also interrupt an attempt.
    let impatient = format!("--endpoints {at} --command-timeout=2s {put}");
    assert_ne!(run(&impatient.split(' ').collect::<Vec<_>>()).code, Some(0));
    let status = cli(&at, "status").ok();
    assert!(
        status.contains("degraded") && status.contains("orders: locks cannot be acquired"),
        "{status}"
    );
    assert!(cli(&at, "doctor").out.contains("trimaran keyspace allow-locks orders"));

    fails(cli(&at, "keyspace allow-locks carts"), "keyspace");
    cli(&at, "keyspace allow-locks orders").ok();
    cli(&at, &put).ok();
    assert!(cli(&at, "status").ok().contains("healthy"));
}

#[test]
#[ignore = "long"]
fn shards_without_a_quorum_are_recovered_from_a_survivor_or_a_backup() {
    // Use a low bcrypt cost, because the command logs in to all members concurrently and allows
    // each only the dial timeout.
    let cluster = Cluster::up_with("recover-shards", 5, &["--with", "bcrypt-cost=4"]);
    let at = cluster.node("n1").endpoint;
    let [file, directory] = ["backup", "backups"].map(|it| cluster.dir.join(it));
    cli(&at, "keyspace create orders --shards 10").ok();
    cli(&at, "keyspace create single --shards 5 --replicas 1").ok();
    let each_key = |keyspace: &str, value: &str| {
        (0..20)
            .for_each(|it| drop(cli(&at, &format!("--keyspace {keyspace} put k{it} {value}")).ok()))
    };
    each_key("single", "saved");
    cli(&at, &format!("snapshot save {}", text(&file))).ok();
    each_key("orders", "written");
    for line in ["ctl role add clerk", "ctl user add root:pw", "auth enable"] {
        cli(&at, line).ok();
    }
    let cli = |at: &str, line: &str| cli(at, &format!("--user root:pw {line}"));
    fails(cli(&at, "recover shards orders --yes"), "nothing was changed");
    let shards = cli(&at, "shard list orders").ok();
    let holders = shards
        .lines()
        .skip(1)
        .map(|line| {
            line.split_whitespace().skip(4).take(3).filter(|it| *it != "n1").collect::<Vec<_>>()
        })
        .next()
        .unwrap();
    holders[..2].iter().for_each(|it| drop(cluster.dev(&["kill", it]).ok()));
    let stopped = holders[..2].join(",");

    wait_until("the loss is detected", || {
        cli(&at, "recover shards orders --dry-run").code == Some(0)
    });
    cli(&at, "ctl user add ann:pw").ok();
    fails(cli(&at, "ctl role delete clerk"), "pending in shards without a leader: ");
    fails(cli(&at, &format!("snapshot schedule {}", text(&directory))), "Saved and verified");
    fails(cli(&at, "recover shards orders --yes"), "--remove");
    fails(cli(&at, "recover shards default"), "recover quorum");
    cli(&at, "keyspace set orders --quota 100 --yes").ok();
    fails(
        cli(&at, &format!("recover shards orders --remove {stopped} --yes")),
        "its share of the quota is",
    );
    cli(&at, "keyspace set orders --quota 100000000").ok();
    cli(&at, &format!("recover shards orders --remove {stopped} --yes")).ok();
    assert_eq!(cli(&at, "--keyspace orders get k --prefix").ok().matches("written").count(), 20);

    fails(cli(&at, &format!("recover shards single --remove {stopped} --yes")), "--from BACKUP");
    cli(&at, &format!("recover shards single --remove {stopped} --yes --from {}", text(&file)))
        .ok();
    assert_eq!(cli(&at, "--keyspace single get k --prefix").ok().matches("saved").count(), 20);
    assert_eq!(cli(&at, "ctl member list").ok().lines().count(), 3);
    cli(&at, "ctl user delete ann").ok();
    holders[..2].iter().for_each(|it| drop(cluster.dev(&["start", it])));
    wait_until("the lost majority has stopped again", || {
        holders[..2].iter().all(|it| cluster.node(it).pid.is_none())
    });
    for name in ["orders", "single"] {
        cli(&at, &format!("keyspace allow-locks {name}")).ok();
    }
    wait_until("the cluster is healthy", || cli(&at, "status").out.contains("healthy"));
}

#[test]
#[ignore = "long"]
fn the_largest_value_can_be_restored() {
    let dir = directory("restore-largest");
    let [client, peer] = ports();
    let at = format!("127.0.0.1:{client}");
    let mut server = command();
    server.args(["server", "--data-dir", text(&dir), "--max-request-bytes=10485760"]);
    server.arg(format!("--listen-client-urls=http://{at}"));
    server.arg(format!("--listen-peer-urls=http://127.0.0.1:{peer}"));
    server.stderr(std::process::Stdio::null());
    let _server = Running::start(server);
    wait_until("the server accepts requests", || {
        cli(&at, "keyspace create orders").code == Some(0)
    });
    let value = vec![b'v'; (10 << 20) - 100];
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let client = Client::builder([&at]).timeout(TIMEOUT).build().unwrap();
    runtime.block_on(async { client.in_keyspace("orders")?.put("k", &value).await }).unwrap();
    let file = text(&dir.join("backup")).to_owned();
    cli(&at, &format!("snapshot save {file}")).ok();
    cli(&at, &format!("recover keyspace orders --as copy --from {file}")).ok();
    let restored = cli(&at, "--keyspace copy get k --print-value-only").ok();
    assert!(restored.trim_end().as_bytes() == value);
}
