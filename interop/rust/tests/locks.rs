//! Tests the Lock and Election services with the `etcd-client` crate. The same scenarios run
//! against both etcd and Trimaran.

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
    let client = Client::connect([&etcd.endpoint], None).await.expect("connect");
    wait_until("etcd is ready", async || client.clone().get("a", None).await.is_ok()).await;
    locks(client.clone()).await;
    elections(client.clone()).await;
    assert_eq!(differences(client).await, (true, 1, true));
}

#[tokio::test]
async fn lock_and_election_scenarios_pass_against_trimaran() {
    let cluster = Cluster::up("locks", 3);
    let client = Client::connect(cluster.endpoints(), None).await.expect("connect");
    locks(client.clone()).await;
    elections(client.clone()).await;
    assert_eq!(differences(client).await, (false, 2, false));
}

#[tokio::test]
async fn cli_lock_and_lock_service_share_one_queue() {
    let cluster = Cluster::up("locks-queue", 1);
    let endpoints = cluster.endpoints();
    let mut client = Client::connect(&endpoints, None).await.expect("connect");
    let lease = lease(&client).await;
    let first = lock(&client, "job", lease).await.expect("lock");
    let mut command = Command::new(std::env::var_os("TRIMARAN").expect("TRIMARAN is not set"));
    command.args(["--endpoints", &endpoints.join(","), "lock", "job", "echo", "mine"]);
    let command = tokio::task::spawn_blocking(move || command.output());
    wait_until("the command is queued", async || queued(&client, "job").await == 2).await;
    let second = waiting(&client, 0);
    wait_until("the second client is queued", async || queued(&client, "job").await == 3).await;
    client.unlock(first).await.expect("unlock");
    let done = soon("the command", command).await.expect("task panicked").expect("run command");
    assert_eq!(String::from_utf8_lossy(&done.stdout), "mine\n");
    soon("the second client", second).await.expect("task panicked").expect("lock");
}

async fn lease(client: &Client) -> i64 {
    client.clone().lease_grant(60, None).await.expect("grant").id()
}

async fn lock(client: &Client, name: &str, lease: i64) -> Result<Vec<u8>, Error> {
    let options = LockOptions::new().with_lease(lease);
    Ok(client.clone().lock(name, Some(options)).await?.key().to_vec())
}

/// Spawns a task that waits for the lock `job`.
fn waiting(client: &Client, lease: i64) -> JoinHandle<Result<Vec<u8>, Error>> {
    let client = client.clone();
    tokio::spawn(async move { lock(&client, "job", lease).await })
}

/// Returns the number of clients in the queue for `name`, including the current holder.
async fn queued(client: &Client, name: &str) -> i64 {
    let all = GetOptions::new().with_prefix().with_count_only();
    client.clone().get(format!("{name}/"), Some(all)).await.map_or(-1, |response| response.count())
}

/// Returns the gRPC status code and message of a failed request.
fn rejected<T: std::fmt::Debug>(response: Result<T, Error>) -> (i32, String) {
    match response {
        Err(Error::GRpcStatus(status)) => (status.code() as i32, status.message().to_owned()),
        other => panic!("{other:?}"),
    }
}

async fn locks(mut client: Client) {
    let one = lease(&client).await;
    let two = lease(&client).await;
    let three = lease(&client).await;
    let first = lock(&client, "job", one).await.expect("lock");
    assert_eq!(first, format!("job/{one:x}").into_bytes());
    assert_eq!(
        lock(&client, "job", one).await.expect("lock again"),
        first,
        "locking is idempotent"
    );

    // Two more clients queue up, and the first of them cancels its request.
    let second = waiting(&client, two);
    wait_until("the second client is queued", async || queued(&client, "job").await == 2).await;
    let third = waiting(&client, three);
    wait_until("the third client is queued", async || queued(&client, "job").await == 3).await;
    second.abort();
    wait_until("the second client has left the queue", async || queued(&client, "job").await == 2)
        .await;
    assert!(!third.is_finished());
    client.unlock(first).await.expect("unlock");
    let third = soon("the third client", third).await.expect("task panicked").expect("lock");
    assert_eq!(third, format!("job/{three:x}").into_bytes());

    // A client that does not provide a lease is given one with a 60-second TTL.
    client.unlock(third.clone()).await.expect("unlock");
    client.unlock(third).await.expect("unlocking twice should succeed");
    let short = client.lock("job", None).await.expect("lock");
    let kv = client.get(short.key(), None).await.expect("get");
    let lent = kv.kvs().first().expect("key should exist").lease();
    let time_to_live = client.lease_time_to_live(lent, None).await.expect("time to live");
    assert_eq!(time_to_live.granted_ttl(), 60);
    client.unlock(short.key()).await.expect("unlock");

    let unknown_lease = rejected(lock(&client, "job", 12345).await);
    assert_eq!(unknown_lease, (2, "etcdserver: requested lease not found".into()));
    assert_eq!(rejected(client.unlock("").await).0, 2);

    // A client's lease is revoked while it is waiting for the lock.
    let first = lock(&client, "job", one).await.expect("lock");
    let second = waiting(&client, two);
    wait_until("the second client is queued", async || queued(&client, "job").await == 2).await;
    client.lease_revoke(two).await.expect("revoke");
    client.unlock(first).await.expect("unlock");
    let second = soon("the second client", second).await.expect("task panicked");
    assert_eq!(rejected(second), (2, "mutex: session is expired".into()));
    assert_eq!(queued(&client, "job").await, 0);
}

async fn campaign(client: &Client, value: &str, lease: i64) -> LeaderKey {
    let response = client.clone().campaign("boss", value, lease).await.expect("campaign");
    response.leader().expect("leader key").clone()
}

/// Returns the key and value of the next leader update on the stream.
async fn seen(stream: &mut ObserveStream) -> (String, String) {
    let response = soon("a leader update", stream.message())
        .await
        .expect("receive")
        .expect("stream should stay open");
    let kv = response.kv().expect("key-value pair");
    (kv.key_str().expect("valid UTF-8").into(), kv.value_str().expect("valid UTF-8").into())
}

async fn elections(mut client: Client) {
    assert_eq!(rejected(client.leader("boss").await), (2, "election: no leader".into()));
    // etcd does not respond to an observe request until there is a leader, so run it in the
    // background.
    let observing = {
        let mut client = client.clone();
        tokio::spawn(async move { client.observe("boss").await })
    };

    let one = lease(&client).await;
    let two = lease(&client).await;
    let [anna, bert] = [one, two].map(|lease| format!("boss/{lease:x}"));
    let first = campaign(&client, "anna", one).await;
    assert_eq!((first.name(), first.key(), first.lease()), (&b"boss"[..], anna.as_bytes(), one));
    let leader = client.leader("boss").await.expect("leader");
    let kv = leader.kv().expect("key-value pair");
    assert_eq!((kv.value(), kv.create_revision()), (&b"anna"[..], first.rev()));
    let mut stream =
        soon("the observe stream", observing).await.expect("task panicked").expect("observe");
    assert_eq!(seen(&mut stream).await, (anna.clone(), "anna".into()));

    // The leader can update its value either by proclaiming or by campaigning again.
    let says = |key: &LeaderKey| Some(ProclaimOptions::new().with_leader(key.clone()));
    client.proclaim("anna 2", says(&first)).await.expect("proclaim");
    assert_eq!(campaign(&client, "anna 3", one).await.rev(), first.rev());
    assert_eq!(seen(&mut stream).await, (anna.clone(), "anna 2".into()));
    assert_eq!(seen(&mut stream).await, (anna, "anna 3".into()));

    let second = {
        let client = client.clone();
        tokio::spawn(async move { campaign(&client, "bert", two).await })
    };
    wait_until("the second client is queued", async || queued(&client, "boss").await == 2).await;
    // Resigning has no effect if the key matches but the creation revision does not.
    let resigns = |key: &LeaderKey| Some(ResignOptions::new().with_leader(key.clone()));
    let outdated = first.clone().with_rev(first.rev() - 1);
    client.resign(resigns(&outdated)).await.expect("resign with a stale key");
    assert_eq!(queued(&client, "boss").await, 2);
    client.resign(resigns(&first)).await.expect("resign");
    let second = soon("the second client", second).await.expect("task panicked");
    assert!(second.rev() > first.rev());
    assert_eq!(seen(&mut stream).await, (bert, "bert".into()));

    let past = rejected(client.proclaim("anna 4", says(&first)).await);
    assert_eq!(past, (2, "election: not leader".into()));
    let missing = (2, "\"leader\" field must be provided".to_owned());
    assert_eq!(rejected(client.proclaim("x", None).await), missing);
    assert_eq!(rejected(client.resign(None).await), missing);
    client.resign(resigns(&second)).await.expect("resign");
    assert_eq!(rejected(client.leader("boss").await), (2, "election: no leader".into()));
}

/// Probes the differences listed in docs/reference/etcd-compatibility.md. Returns:
///
/// - whether a candidate becomes leader even though its lease was revoked while it was waiting,
/// - the version of the leader key after campaigning twice with the same value, and
/// - whether an automatically granted lease remains after its lock request is canceled.
async fn differences(mut client: Client) -> (bool, i64, bool) {
    let one = lease(&client).await;
    let two = lease(&client).await;
    campaign(&client, "anna", one).await;
    let first = campaign(&client, "anna", one).await;
    let leader = client.leader("boss").await.expect("leader");
    let version = leader.kv().expect("key-value pair").version();

    let second = {
        let mut client = client.clone();
        tokio::spawn(async move { client.campaign("boss", "bert", two).await })
    };
    wait_until("the second client is queued", async || queued(&client, "boss").await == 2).await;
    client.lease_revoke(two).await.expect("revoke");
    client.resign(Some(ResignOptions::new().with_leader(first))).await.expect("resign");
    let leads = soon("the second client", second).await.expect("task panicked").is_ok();

    let held = lock(&client, "job", one).await.expect("lock");
    let before = client.leases().await.expect("list").leases().len();
    let third = waiting(&client, 0);
    wait_until("the third client is queued", async || queued(&client, "job").await == 2).await;
    third.abort();
    wait_until("the third client has left the queue", async || queued(&client, "job").await == 1)
        .await;
    let stays = client.leases().await.expect("list").leases().len() > before;
    client.unlock(held).await.expect("unlock");
    (leads, version, stays)
}
