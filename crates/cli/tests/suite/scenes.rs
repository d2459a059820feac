//! Client library scenarios that must pass against any server: the examples, the README and the
//! convenience methods. `library` runs them against Trimaran, and `compare` runs them against etcd.

use crate::harness::{Running, TIMEOUT, output, send, with_clean_env};
use client::wire::{CompactionRequest, LeaseRevokeRequest};
use client::{Client, Condition, Entry, Error, Event};
use rustix::process::Signal;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Runs an async test with a timeout.
pub(crate) fn block_on(test: impl Future<Output = Result<(), Error>>) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let outcome = runtime.block_on(async { tokio::time::timeout(TIMEOUT * 2, test).await });
    outcome.expect("test timed out").expect("no call fails");
}

pub(crate) fn connect(endpoints: &str) -> Client {
    Client::builder([endpoints]).timeout(TIMEOUT).build().expect("the endpoints are valid")
}

pub(crate) fn examples(endpoints: &str) {
    let dir = Path::new(env!("CARGO_BIN_EXE_trimaran")).with_file_name("examples");
    assert!(dir.join("tour").exists(), "first run `cargo build --workspace --examples`");
    let example = |name: &str, words: &[&str]| {
        let mut command = with_clean_env(Command::new(dir.join(name)));
        command.env("TRIMARAN_ENDPOINTS", endpoints).args(words);
        command
    };
    let run = |name| output(example(name, &[]), &[]).ok();
    let start = |name, words: &[&str]| Running::start(example(name, words));
    let cli = |words: &[&str]| crate::harness::run(&[words, &["--endpoints", endpoints]].concat());

    run("hello");
    let tour = run("tour");
    assert!(
        tour.contains("jobs/1 is build\njobs/1 is gone\n") && tour.contains("\nwritten\n"),
        "{tour}"
    );

    let fencing = run("fencing");
    let accepted: Vec<_> =
        fencing.lines().filter_map(|line| Some(line.split_once(": ")?.1)).collect();
    let both = |it| format!("store accepts {it}, storage accepts {it}");
    assert_eq!(accepted, [true, true, false].map(both));

    cli(&["put", "config/a", "1"]).ok();
    let mut config = start("config", &[]);
    assert_eq!(config.line(), r#"{"config/a": "1"}"#);
    cli(&["put", "config/b", "2"]).ok();
    cli(&["del", "config/a"]).ok();
    assert_eq!(config.line(), r#"{"config/a": "1", "config/b": "2"}"#);
    assert_eq!(config.line(), r#"{"config/b": "2"}"#);

    let mut alice = start("election", &["alice"]);
    assert_eq!(alice.line(), "alice leads");
    let mut bob = start("election", &["bob"]);
    assert_eq!(bob.line(), "bob waits behind alice");
    send(alice.pid(), Signal::INT);
    assert_eq!((alice.wait(), bob.line().as_str()), (Some(0), "bob leads"));

    let mut first = start("registry", &["a:1"]);
    assert_eq!(first.line(), r#"live: ["a:1"]"#);
    let mut second = start("registry", &["b:2"]);
    first.until(r#"live: ["a:1", "b:2"]"#);
    second.until(r#"live: ["a:1", "b:2"]"#);
    send(first.pid(), Signal::INT);
    second.until(r#"live: ["b:2"]"#);
}

pub(crate) fn calls(endpoints: &str) {
    block_on(async {
        let client = connect(endpoints);
        ranges(&client).await?;
        conditions(&client).await?;
        history(&client).await?;
        leases(&client).await?;
        queues(&client).await
    });
}

async fn ranges(client: &Client) -> Result<(), Error> {
    let keys = |entries: &[Entry]| entries.iter().map(Entry::key_text).collect::<Vec<_>>();
    let first = client.put("r/a", "1").await?.revision;
    for key in ["r/b", "r/c", "r0"] {
        client.put(key, [0xff]).await?;
    }
    let previous = client.put("r/a", "2").return_previous().await?.previous;
    assert_eq!(previous.map(|it| (it.value_text(), it.version)), Some(("1".into(), 1)));
    assert_eq!(client.get("r/a").at_revision(first).await?.value_text(), Some("1".into()));
    assert_eq!(client.get("r/b").await?.value(), Some(vec![0xff].into()));
    assert_eq!(keys(&client.get("r/a").up_to("r/c").await?.entries), ["r/a", "r/b"]);
    let last = client.get("r/").prefix().descending().limit(2).keys_only().await?;
    assert_eq!((keys(&last.entries).join(" "), last.count), ("r/c r/b".into(), 3));
    assert_eq!(last.value_text(), Some(String::new()));
    let all = client.get("").prefix().count_only().await?;
    assert!(all.count >= 4 && all.entries.is_empty(), "{all:?}");
    let deleted = client.delete("r/").prefix().return_previous().await?;
    assert_eq!(keys(&deleted.previous), ["r/a", "r/b", "r/c"]);
    let empty = client.put("", "v").await.expect_err("a key is needed");
    assert!(
        matches!(empty, Error::Rejected { code: client::Code::InvalidArgument, .. }),
        "{empty}"
    );
    Ok(())
}

async fn conditions(client: &Client) -> Result<(), Error> {
    let holds = async |it| client.txn().when(it).await.map(|response| response.succeeded);
    assert!(holds(Condition::absent("c")).await? && !holds(Condition::exists("c")).await?);
    assert!(!holds(Condition::value("c", "")).await?, "a missing key has no value");
    client.put("c", "1").await?;
    assert!(!holds(Condition::absent("c")).await? && holds(Condition::exists("c")).await?);
    let seen = client.get("c").await?.entries.remove(0);
    assert!(client.put("c", "1").when(Condition::unchanged(&seen)).await?.succeeded);
    assert!(!client.put("c", "2").when(Condition::unchanged(&seen)).await?.succeeded);
    assert!(!client.delete("c").when(Condition::value("c", "2")).await?.succeeded);
    assert!(client.delete("c").when(Condition::value("c", "1")).await?.succeeded);
    Ok(())
}

async fn history(client: &Client) -> Result<(), Error> {
    let before = client.put("h/old", "").await?.revision;
    let both = client.txn().then(client.put("h/a", "")).then(client.delete("h/old")).await?;
    let mut watch = client.watch("h/").prefix().after(before).await?;
    assert!(matches!(watch.next().await?, Event::Put(entry) if entry.key == "h/a"));
    let second = watch.next().await?;
    assert!(matches!(&second, Event::Delete(it) if it.mod_revision == both.revision), "{second:?}");
    let revision = client.put("h/b", "").await?.revision;
    client.send(CompactionRequest { revision, physical: true }).await?;
    let late = async { client.watch("h/").prefix().after(before).await?.next().await };
    assert!(matches!(late.await, Err(Error::Compacted { oldest }) if oldest == revision));
    Ok(())
}

/// The TTLs are longer than the test, so only a revocation can delete a key.
async fn leases(client: &Client) -> Result<(), Error> {
    let ttl = TIMEOUT * 10;
    let dropped = client.lease(ttl).await?;
    let detached = client.lease(ttl).await?.detach();
    client.put("l/detached", "").lease(detached).await?;
    client.put("l/dropped", "").lease(dropped.id()).await?;
    let mut watch = client.watch("l/").prefix().await?;
    drop(dropped);
    assert_eq!(watch.next().await?.entry().key, "l/dropped");
    assert_eq!(client.get("l/detached").await?.entries[0].lease, Some(detached));
    let rounded = client.lease(Duration::from_millis(30_001)).await?;
    assert_eq!(rounded.ttl(), Duration::from_secs(31));
    client.send(LeaseRevokeRequest { id: rounded.id() }).await?;
    assert!(matches!(rounded.revoke().await, Err(Error::LeaseLost)));
    Ok(())
}

async fn queues(client: &Client) -> Result<(), Error> {
    let campaign = |name| client.campaign("q", name).ttl(TIMEOUT * 10).into_future();
    let mut leaders = client.leaders("q");
    let first = campaign("first").await?;
    assert_eq!(leaders.next().await?.value, "first");
    let mut queue = client.watch("q/").prefix().await?;
    let quitter = tokio::spawn(campaign("quitter"));
    queue.next().await?;
    let third = tokio::spawn(campaign("third"));
    queue.next().await?;
    quitter.abort();
    assert!(matches!(queue.next().await?, Event::Delete(_)), "a dropped waiter leaves the queue");
    assert!(!third.is_finished());
    client.delete(first.key()).await?;
    first.lost().await;
    let third = third.await.expect("join task")?;
    assert!(third.fence() > first.fence());
    assert_eq!(leaders.next().await?.value, "third");
    third.release().await?;
    assert_eq!(client.leader("q").await?, None);
    Ok(())
}
