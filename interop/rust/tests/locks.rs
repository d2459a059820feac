//! etcd's services Lock and Election, by the crate `etcd-client`: one story, told to etcd and to us.

use etcd_client::{
    Client, Error, GetOptions, LeaderKey, LockOptions, ObserveStream, ProclaimOptions,
    ResignOptions,
};
use interop::etcd::Etcd;
use interop::{Cluster, soon, wait_until};
use std::process::Command;
use tokio::task::JoinHandle;

#[tokio::test]
async fn lock_and_election_scenarios_pass_against_etcd() {
    let etcd = Etcd::up("locks-etcd");
    let client = Client::connect([&etcd.endpoint], None).await.expect("a client");
    wait_until("etcd serves", async || client.clone().get("a", None).await.is_ok()).await;
    locks(client.clone()).await;
    elections(client.clone()).await;
    assert_eq!(differences(client).await, (true, 1, true));
}

#[tokio::test]
async fn lock_and_election_scenarios_pass_against_trimaran() {
    let cluster = Cluster::up("locks", 3);
    let client = Client::connect(cluster.endpoints(), None).await.expect("a client");
    locks(client.clone()).await;
    elections(client.clone()).await;
    assert_eq!(differences(client).await, (false, 2, false));
}

#[tokio::test]
async fn cli_lock_and_lock_service_share_one_queue() {
    let cluster = Cluster::up("locks-queue", 1);
    let endpoints = cluster.endpoints();
    let mut client = Client::connect(&endpoints, None).await.expect("a client");
    let lease = lease(&client).await;
    let first = lock(&client, "job", lease).await.expect("it is free");
    let mut command = Command::new(std::env::var_os("TRIMARAN").expect("a program"));
    command.args(["--endpoints", &endpoints.join(","), "lock", "job", "echo", "mine"]);
    let command = tokio::task::spawn_blocking(move || command.output());
    wait_until("the command waits", async || queued(&client, "job").await == 2).await;
    let second = waiting(&client, 0);
    wait_until("one more waits", async || queued(&client, "job").await == 3).await;
    client.unlock(first).await.expect("unlocked");
    let done = soon("the command", command).await.expect("no panic").expect("it runs");
    assert_eq!(String::from_utf8_lossy(&done.stdout), "mine\n");
    soon("the second", second).await.expect("no panic").expect("it has the lock");
}

async fn lease(client: &Client) -> i64 {
    client.clone().lease_grant(60, None).await.expect("grant").id()
}

async fn lock(client: &Client, name: &str, lease: i64) -> Result<Vec<u8>, Error> {
    let options = LockOptions::new().with_lease(lease);
    Ok(client.clone().lock(name, Some(options)).await?.key().to_vec())
}

/// Somebody who waits for the lock `job`.
fn waiting(client: &Client, lease: i64) -> JoinHandle<Result<Vec<u8>, Error>> {
    let client = client.clone();
    tokio::spawn(async move { lock(&client, "job", lease).await })
}

/// How many stand in a queue.
async fn queued(client: &Client, name: &str) -> i64 {
    let all = GetOptions::new().with_prefix().with_count_only();
    client.clone().get(format!("{name}/"), Some(all)).await.map_or(-1, |answer| answer.count())
}

/// gRPC's code and the server's words.
fn refused<T: std::fmt::Debug>(answer: Result<T, Error>) -> (i32, String) {
    match answer {
        Err(Error::GRpcStatus(status)) => (status.code() as i32, status.message().to_owned()),
        other => panic!("{other:?}"),
    }
}

async fn locks(mut client: Client) {
    let one = lease(&client).await;
    let two = lease(&client).await;
    let three = lease(&client).await;
    let first = lock(&client, "job", one).await.expect("it is free");
    assert_eq!(first, format!("job/{one:x}").into_bytes());
    assert_eq!(lock(&client, "job", one).await.expect("it is his"), first, "asking again");

    // Two more wait; one of them no longer than he wants.
    let second = waiting(&client, two);
    wait_until("the second waits", async || queued(&client, "job").await == 2).await;
    let third = waiting(&client, three);
    wait_until("the third waits", async || queued(&client, "job").await == 3).await;
    second.abort();
    wait_until("the second has left", async || queued(&client, "job").await == 2).await;
    assert!(!third.is_finished());
    client.unlock(first).await.expect("unlocked");
    let third = soon("the third", third).await.expect("no panic").expect("it has the lock");
    assert_eq!(third, format!("job/{three:x}").into_bytes());

    // Who has no lease gets one of a minute.
    client.unlock(third.clone()).await.expect("unlocked");
    client.unlock(third).await.expect("there is nothing to unlock, and nobody minds");
    let short = client.lock("job", None).await.expect("it is free");
    let kv = client.get(short.key(), None).await.expect("get");
    let lent = kv.kvs().first().expect("it is there").lease();
    let told = client.lease_time_to_live(lent, None).await.expect("told");
    assert_eq!(told.granted_ttl(), 60);
    client.unlock(short.key()).await.expect("unlocked");

    let nobodys = refused(lock(&client, "job", 12345).await);
    assert_eq!(nobodys, (2, "etcdserver: requested lease not found".into()));
    assert_eq!(refused(client.unlock("").await).0, 2);

    // Somebody's lease ends while he waits.
    let first = lock(&client, "job", one).await.expect("it is free");
    let second = waiting(&client, two);
    wait_until("the second waits", async || queued(&client, "job").await == 2).await;
    client.lease_revoke(two).await.expect("revoked");
    client.unlock(first).await.expect("unlocked");
    let second = soon("the second", second).await.expect("no panic");
    assert_eq!(refused(second), (2, "mutex: session is expired".into()));
    assert_eq!(queued(&client, "job").await, 0);
}

async fn campaign(client: &Client, value: &str, lease: i64) -> LeaderKey {
    let answer = client.clone().campaign("boss", value, lease).await.expect("it leads");
    answer.leader().expect("a leader").clone()
}

/// What the next leader says, and the key of it.
async fn seen(stream: &mut ObserveStream) -> (String, String) {
    let answer = soon("a leader", stream.message()).await.expect("no error").expect("it goes on");
    let kv = answer.kv().expect("a pair");
    (kv.key_str().expect("text").into(), kv.value_str().expect("text").into())
}

async fn elections(mut client: Client) {
    assert_eq!(refused(client.leader("boss").await), (2, "election: no leader".into()));
    // etcd does not answer before somebody leads.
    let observing = {
        let mut client = client.clone();
        tokio::spawn(async move { client.observe("boss").await })
    };

    let one = lease(&client).await;
    let two = lease(&client).await;
    let [anna, bert] = [one, two].map(|lease| format!("boss/{lease:x}"));
    let first = campaign(&client, "anna", one).await;
    assert_eq!((first.name(), first.key(), first.lease()), (&b"boss"[..], anna.as_bytes(), one));
    let leader = client.leader("boss").await.expect("one leads");
    let kv = leader.kv().expect("a pair");
    assert_eq!((kv.value(), kv.create_revision()), (&b"anna"[..], first.rev()));
    let mut stream = soon("a stream", observing).await.expect("no panic").expect("observes");
    assert_eq!(seen(&mut stream).await, (anna.clone(), "anna".into()));

    // Whoever leads may say something else, in two ways.
    let says = |key: &LeaderKey| Some(ProclaimOptions::new().with_leader(key.clone()));
    client.proclaim("anna 2", says(&first)).await.expect("proclaimed");
    assert_eq!(campaign(&client, "anna 3", one).await.rev(), first.rev());
    assert_eq!(seen(&mut stream).await, (anna.clone(), "anna 2".into()));
    assert_eq!(seen(&mut stream).await, (anna, "anna 3".into()));

    let second = {
        let client = client.clone();
        tokio::spawn(async move { campaign(&client, "bert", two).await })
    };
    wait_until("the second waits", async || queued(&client, "boss").await == 2).await;
    // Nobody resigns for another: the key is the same, and not when it was made.
    let resigns = |key: &LeaderKey| Some(ResignOptions::new().with_leader(key.clone()));
    let outdated = first.clone().with_rev(first.rev() - 1);
    client.resign(resigns(&outdated)).await.expect("nothing to give up");
    assert_eq!(queued(&client, "boss").await, 2);
    client.resign(resigns(&first)).await.expect("resigned");
    let second = soon("the second", second).await.expect("no panic");
    assert!(second.rev() > first.rev());
    assert_eq!(seen(&mut stream).await, (bert, "bert".into()));

    let past = refused(client.proclaim("anna 4", says(&first)).await);
    assert_eq!(past, (2, "election: not leader".into()));
    let missing = (2, "\"leader\" field must be provided".to_owned());
    assert_eq!(refused(client.proclaim("x", None).await), missing);
    assert_eq!(refused(client.resign(None).await), missing);
    client.resign(resigns(&second)).await.expect("resigned");
    assert_eq!(refused(client.leader("boss").await), (2, "election: no leader".into()));
}

/// What docs/etcd/differences.md names: whether one leads whose lease ended while he waited, how often a leader
/// has said what he said twice, and whether the lease stays of somebody who had none and waits no longer.
async fn differences(mut client: Client) -> (bool, i64, bool) {
    let one = lease(&client).await;
    let two = lease(&client).await;
    campaign(&client, "anna", one).await;
    let first = campaign(&client, "anna", one).await;
    let leader = client.leader("boss").await.expect("one leads");
    let said = leader.kv().expect("a pair").version();

    let second = {
        let mut client = client.clone();
        tokio::spawn(async move { client.campaign("boss", "bert", two).await })
    };
    wait_until("the second waits", async || queued(&client, "boss").await == 2).await;
    client.lease_revoke(two).await.expect("revoked");
    client.resign(Some(ResignOptions::new().with_leader(first))).await.expect("resigned");
    let leads = soon("the second", second).await.expect("no panic").is_ok();

    let held = lock(&client, "job", one).await.expect("it is free");
    let before = client.leases().await.expect("listed").leases().len();
    let third = waiting(&client, 0);
    wait_until("the third waits", async || queued(&client, "job").await == 2).await;
    third.abort();
    wait_until("the third has left", async || queued(&client, "job").await == 1).await;
    let stays = client.leases().await.expect("listed").leases().len() > before;
    client.unlock(held).await.expect("unlocked");
    (leads, said, stays)
}
