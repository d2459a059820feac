//! Tests deletes and watches that span all shards of a keyspace, and per-shard load reporting.

use crate::harness::http::page;
use crate::harness::proxy::proxy;
use crate::harness::{Cluster, Output, Running, TIMEOUT, command, run, text, wait_until};
use client::wire::{AuthUserChangePasswordRequest, WatchCreateRequest};
use client::{Client, Code, Error, Event, ShardWatch};
use std::collections::{BTreeMap, BTreeSet};
use tokio::runtime::Runtime;
use tokio::time::timeout;

fn call(endpoints: &[String], line: &str) -> Output {
    let all = endpoints.join(",");
    let first = ["--endpoints", &all, "--command-timeout=60s"];
    run(&Vec::from_iter(first.into_iter().chain(line.split(' '))))
}

fn client(endpoints: &[String], keyspace: &str) -> Client {
    Client::builder(endpoints).keyspace(keyspace).timeout(TIMEOUT).build().expect("a client")
}

/// Writes the keys `k0` to `k39`.
async fn write(client: &Client, value: &str) {
    for number in 0..40 {
        client.put(format!("k{number}"), value).await.expect("put key");
    }
}

/// Returns the values of the next `count` changes by key, with `-` for a deletion. Asserts that the
/// revisions of each shard never decrease.
async fn changes(watch: &mut ShardWatch, count: usize) -> BTreeMap<String, String> {
    let mut all = BTreeMap::<_, String>::new();
    let mut newest = BTreeMap::new();
    let mut seen = 0;
    while seen < count {
        let next = timeout(TIMEOUT, watch.next()).await.expect("a change").expect("no error");
        for event in next.events {
            let entry = event.entry();
            let text = |it: &[u8]| String::from_utf8_lossy(it).into_owned();
            assert!(newest.insert(next.shard, entry.mod_revision) <= Some(entry.mod_revision));
            let value =
                if matches!(event, Event::Put(_)) { text(&entry.value) } else { "-".into() };
            *all.entry(text(&entry.key)).or_default() += &value;
            seen += 1;
        }
    }
    all
}

fn each(values: &str) -> BTreeMap<String, String> {
    (0..40).map(|number| (format!("k{number}"), values.to_owned())).collect()
}

#[test]
#[ignore = "long"]
fn each_shard_watch_resumes_exactly_and_only_in_its_own_keyspace() {
    let runtime = Runtime::new().expect("a runtime");
    let cluster = Cluster::up("each-shard", 3);
    let all = cluster.endpoints();
    call(&all, "keyspace create orders --shards 8").ok();
    call(&all, "keyspace create carts --shards 8").ok();
    let (_proxy, url) = proxy(&[format!("--endpoints={}", all.join(","))]);
    runtime.block_on(async {
        let orders = client(&all, "orders");
        let proxied = client(&[url], "orders");
        let open = |client: &Client| client.watch("k").prefix().each_shard();
        write(&orders, "0").await;
        let mut watch = open(&orders).await.expect("open watch");
        orders.put("other", "x").await.expect("put key");
        write(&orders, "a").await;
        cluster.dev(&["kill", "n1"]).ok();
        write(&orders, "b").await;
        assert_eq!(changes(&mut watch, 80).await, each("ab"));
        let token = || watch.token().to_string().parse().expect("a token");

        write(&orders, "c").await;
        let done = proxied.delete("k").prefix().each_shard().await.expect("delete keys");
        assert_eq!((done.is_complete(), done.deleted(), done.shards.len()), (true, 40, 8));
        assert!(orders.get("other").await.expect("get key").entries.len() == 1);
        for client in [&orders, &proxied] {
            let mut resumed = open(client).resume(token()).await.expect("resume watch");
            assert_eq!(changes(&mut resumed, 80).await, each("c-"));
        }

        cluster.dev(&["start", "n1"]).ok();
        let mut lost = open(&orders).await.expect("open watch");
        call(&all, "keyspace remove orders --yes").ok();
        let end = timeout(TIMEOUT, lost.next()).await.expect("watch should end");
        assert!(matches!(end, Err(Error::Rejected { .. })), "{end:?}");
        wait_until("the name is free", || {
            call(&all, "keyspace create orders --shards 8").code == Some(0)
        });
        for name in ["orders", "carts", "default"] {
            let rejected = open(&client(&all, name)).resume(token()).await;
            assert!(matches!(rejected, Err(Error::BadWatchToken { .. })), "{name}: {rejected:?}");
        }
    });
}

#[test]
#[ignore = "long"]
fn each_shard_delete_reports_the_failed_shards() {
    let runtime = Runtime::new().expect("a runtime");
    let cluster = Cluster::up("each-fails", 3);
    let all = cluster.endpoints();
    call(&all, "keyspace create orders --shards 6 --replicas 1").ok();
    runtime.block_on(async { write(&client(&all, "orders"), "v").await });
    let placed = call(&all, "shard list").ok();
    cluster.dev(&["kill", "n3"]).ok();
    wait_until("the remaining nodes elect a leader", || call(&all[..2], "put k v").code == Some(0));
    let line = "--keyspace orders del --prefix k --each-shard";
    let partial = call(&all[..2], &format!("{line} --command-timeout=3s"));
    assert!(
        partial.code == Some(1) && partial.err.contains("failed in 2 of 6 shards"),
        "{partial:?}"
    );
    cluster.dev(&["start", "n3"]).ok();
    let rest = call(&all, line).ok();
    let column = |table: &str, at| -> Vec<String> {
        let cell = |row: &str| row.split_whitespace().nth(at).unwrap_or_default().to_owned();
        table.lines().skip(1).map(cell).collect()
    };
    let nodes = column(&placed, 4);
    let keys = column(&placed, 6);
    let only = |at_n3: bool| -> Vec<&str> {
        let shards = nodes.iter().zip(&keys);
        shards
            .map(|(node, keys)| if (node == "n3") == at_n3 { keys.as_str() } else { "0" })
            .collect()
    };
    assert_eq!(column(&partial.out, 1), only(false), "{placed}{partial:?}");
    assert_eq!(column(&rest, 1), only(true), "{placed}{rest}");
}

#[test]
#[ignore = "long"]
fn watch_and_delete_over_a_thousand_shards_enforce_permissions() {
    let runtime = Runtime::new().expect("a runtime");
    let cluster = Cluster::up_with("each-thousand", 1, &["--with", "bcrypt-cost=4"]);
    let all = cluster.endpoints();
    call(&all, "keyspace create orders --shards 1000").ok();
    for line in [
        "ctl user add root:pw",
        "ctl user add ann:pw",
        "ctl role add clerk",
        "ctl user grant-role ann clerk",
    ] {
        call(&all, line).ok();
    }
    call(&all, "--keyspace orders ctl role grant-permission clerk readwrite k --prefix").ok();
    call(&all, "ctl role grant-permission clerk readwrite other --prefix").ok();
    call(&all, "auth enable").ok();
    let file = cluster.dir.join("token");
    let watch = || {
        let mut watch = command();
        watch.args([
            "--endpoints",
            &all[0],
            "--user=ann:pw",
            "--keyspace=orders",
            "--command-timeout=60s",
        ]);
        watch.args(["watch", "--prefix", "k", "--each-shard", "--resume-file", text(&file)]);
        Running::start(watch)
    };
    let first = watch();
    wait_until("the watch has a position", || file.exists());
    drop(first);
    runtime.block_on(async {
        let ann = Client::builder(&all).keyspace("orders").user("ann", "pw").timeout(TIMEOUT);
        let ann = ann.build().expect("a client");
        write(&ann, "v").await;
        let done = ann.delete("k").prefix().each_shard().await.expect("delete keys");
        assert_eq!((done.is_complete(), done.deleted(), done.shards.len()), (true, 40, 1_000));
        let is_denied =
            |error: &Error| matches!(error, Error::Rejected { code: Code::PermissionDenied, .. });
        let denied = ann.delete("other").prefix().each_shard().await.expect("delete keys");
        assert!(denied.shards.iter().all(|it| it.as_ref().is_err_and(is_denied)), "{denied:?}");
        let token = std::fs::read_to_string(&file).expect("read file").trim().parse();
        let other = ann.watch("other").prefix().each_shard();
        assert!(other.clone().await.is_err_and(|it| is_denied(&it)));
        let mut resumed = other.resume(token.expect("a token")).await.expect("valid token");
        assert!(resumed.next().await.is_err_and(|it| it.to_string().contains("permission denied")));
    });
    let mut resumed = watch();
    let lines: Vec<String> = (0..40).flat_map(|_| resumed.until("DELETE")).collect();
    assert_eq!(lines.iter().filter(|line| *line == "PUT").count(), 40);

    // A password change invalidates the token of all streams at once. The client must not log in
    // separately for each stream.
    runtime.block_on(async {
        let root = Client::builder(&all).keyspace("orders").user("root", "pw").timeout(TIMEOUT);
        let root = root.build().expect("a client");
        let name = "ann".to_owned();
        let password = "pw".to_owned();
        let change = AuthUserChangePasswordRequest { name, password, ..Default::default() };
        root.send(change).await.expect("change password");
        write(&root, "again").await;
    });
    (0..40).for_each(|_| drop(resumed.until("again")));
    let metrics = page(all[0].trim_start_matches("http://"), "/metrics");
    let logins = metrics.lines().filter(|line| line.contains("\"Authenticate\""));
    let logins: u64 = logins.filter_map(|it| it.rsplit(' ').next()?.parse::<u64>().ok()).sum();
    assert!((2..300).contains(&logins), "{logins}");
}

#[test]
#[ignore = "long"]
fn the_busiest_shard_is_listed_first_and_each_request_is_counted_once() {
    let runtime = Runtime::new().expect("a runtime");
    let cluster = Cluster::up("busiest", 3);
    let all = cluster.endpoints();
    call(&all, "keyspace create orders --shards 40 --replicas 2").ok();
    let _entered = runtime.enter();
    let clients: Vec<Client> = all.chunks(1).map(|it| client(it, "orders").plain()).collect();
    let sum = |series: &str| -> u64 {
        let pages = all.iter().map(|it| page(it.trim_start_matches("http://"), "/metrics"));
        let of = |page: String| {
            let start = format!("trimaran_keyspace_{series}{{keyspace=\"orders\"}} ");
            page.lines().find_map(|line| line.strip_prefix(&start)?.parse::<u64>().ok())
        };
        pages.map(|page| of(page).expect("the series")).sum()
    };
    let read_hot = || {
        for client in clients.iter().cycle().take(60) {
            runtime.block_on(client.get("k7").into_future()).expect("get key");
        }
    };
    runtime.block_on(write(&clients[0], "value"));
    read_hot();
    assert_eq!((sum("writes_total"), sum("reads_total")), (40, 60));
    assert!(sum("written_bytes_total") > 40 * 5);
    wait_until("the leaders have all keys", || sum("keys") == 40 && sum("bytes") > 0);

    // Reading from all shards makes each of them active.
    wait_until("one shard is hot, and ten have a series", || {
        read_hot();
        runtime.block_on(clients[0].get("").prefix().into_future()).expect("get key");
        let top = call(&all, "shard list --top 3").ok();
        let row: Vec<&str> = top.lines().nth(1).expect("a row").split_whitespace().collect();
        let shard = placement::partition::shard(b"k7", 40).to_string();
        let pages = all.iter().map(|it| page(it.trim_start_matches("http://"), "/metrics"));
        let pages: Vec<String> = pages.collect();
        let hot = "trimaran_hot_shard_requests_per_second{keyspace=\"orders\",shard=\"";
        (top.lines().count(), &row[..2]) == (4, &["orders", &shard][..])
            && pages.iter().any(|page| page.contains(&format!("{hot}{shard}\"")))
            && pages.iter().map(|page| page.matches(hot).count()).max() == Some(10)
    });
}

/// Regression test: the watch was sent to the shard leader instead, and was delayed by 13 s when
/// that leader was paused.
#[test]
fn a_single_key_watch_stays_on_the_given_member() {
    let runtime = Runtime::new().expect("a runtime");
    let cluster = Cluster::up("watch-member", 3);
    let all = cluster.endpoints();
    call(&all, "keyspace create orders").ok();
    let serving = all.iter().map(|endpoint| {
        runtime.block_on(async {
            let orders = client(std::slice::from_ref(endpoint), "orders");
            // After this write, the client knows the leader and considers it responsive.
            write(&orders, "0").await;
            let request = WatchCreateRequest { key: "k0".into(), ..Default::default() };
            let created = orders.send_watch(request).next().await.expect("open watch");
            created.header.expect("a header").member_id
        })
    });
    assert_eq!(serving.collect::<BTreeSet<u64>>().len(), 3);
}
