//! Tests leases, and a lock built on leases, with the `etcd-client` crate.

use etcd_client::{
    Client, Compare, CompareOp, EventType, GetOptions, LeaseGrantOptions, LeaseTimeToLiveOptions,
    PutOptions, SortOrder, SortTarget, Txn, TxnOp, WatchOptions,
};
use interop::{Cluster, soon, wait_until};

#[tokio::test]
async fn lease_is_granted_renewed_inspected_revoked_and_expires() {
    let cluster = Cluster::up("leases", 3);
    let mut client = Client::connect(cluster.endpoints(), None).await.expect("connect");
    let granted = client.lease_grant(60, Some(LeaseGrantOptions::new().with_id(77))).await;
    let granted = granted.expect("grant");
    assert_eq!((granted.id(), granted.ttl()), (77, 60));
    let twice = client.lease_grant(60, Some(LeaseGrantOptions::new().with_id(77))).await;
    assert!(twice.is_err_and(|why| why.to_string().contains("lease already exists")));
    for key in ["a", "b"] {
        let options = PutOptions::new().with_lease(77);
        client.put(key, "v", Some(options)).await.expect("put");
    }
    let (mut keeper, mut responses) = client.lease_keep_alive(77).await.expect("keep alive");
    keeper.keep_alive().await.expect("send request");
    let response = soon("a renewal", responses.message()).await.expect("receive").expect("response");
    assert_eq!((response.id(), response.ttl()), (77, 60));
    let time_to_live = client.lease_time_to_live(77, Some(LeaseTimeToLiveOptions::new().with_keys())).await;
    let time_to_live = time_to_live.expect("time to live");
    let mut keys = time_to_live.keys().to_vec();
    keys.sort();
    assert_eq!((time_to_live.granted_ttl(), keys), (60, vec![b"a".to_vec(), b"b".to_vec()]));
    assert!((1..=60).contains(&time_to_live.ttl()));
    let leases = client.leases().await.expect("list");
    assert_eq!(leases.leases().iter().map(|lease| lease.id()).collect::<Vec<_>>(), [77]);
    client.lease_revoke(77).await.expect("revoke");
    let left = client.get("", Some(GetOptions::new().with_all_keys())).await.expect("get");
    assert_eq!(left.count(), 0, "revoking a lease should delete its keys");
    let gone = client.lease_time_to_live(77, None).await.expect("time to live");
    assert_eq!((gone.ttl(), gone.granted_ttl()), (-1, 0));
    let rejected = client.lease_revoke(77).await.expect_err("request should fail");
    assert!(rejected.to_string().contains("requested lease not found"), "{rejected}");

    let short = client.lease_grant(1, None).await.expect("grant").id();
    let options = PutOptions::new().with_lease(short);
    let at = client.put("short", "v", Some(options)).await.expect("put");
    let from = at.header().expect("header").revision() + 1;
    let options = WatchOptions::new().with_start_revision(from);
    let mut watch = client.watch("short", Some(options)).await.expect("watch");
    let end = async {
        loop {
            let response = watch.message().await.expect("receive").expect("stream should stay open");
            if let Some(event) = response.events().first() {
                return event.event_type();
            }
        }
    };
    assert_eq!(soon("the delete event", end).await, EventType::Delete);
    wait_until("the lease has expired", async || {
        client.clone().leases().await.is_ok_and(|all| all.leases().is_empty())
    })
    .await;
}

/// Joins the lock queue and returns the creation revision of the caller's key. This follows the
/// recipe used by the etcd clients, where the key with the lowest creation revision under the
/// prefix owns the lock.
async fn request_lock(client: &mut Client, lease: i64) -> i64 {
    let key = format!("lock/{lease:x}");
    let put = TxnOp::put(key.clone(), "", Some(PutOptions::new().with_lease(lease)));
    let free = Compare::create_revision(key.clone(), CompareOp::Equal, 0);
    let txn = Txn::new().when([free]).and_then([put]).or_else([TxnOp::get(key.clone(), None)]);
    client.txn(txn).await.expect("txn");
    let response = client.get(key, None).await.expect("get");
    response.kvs().first().expect("key should exist").create_revision()
}

async fn owner(client: &mut Client) -> i64 {
    let oldest = GetOptions::new().with_prefix().with_limit(1);
    let oldest = oldest.with_sort(SortTarget::Create, SortOrder::Ascend);
    let response = client.get("lock/", Some(oldest)).await.expect("get");
    response.kvs().first().map_or(0, |kv| kv.create_revision())
}

#[tokio::test]
async fn lock_built_from_leases_passes_on_in_order_across_a_node_crash() {
    let cluster = Cluster::up("lock", 3);
    let endpoints = cluster.endpoints();
    let mut client = Client::connect(&endpoints[1..], None).await.expect("connect");
    let mut tickets = Vec::new();
    for _ in 0..3 {
        let lease = client.lease_grant(60, None).await.expect("grant").id();
        let ticket = request_lock(&mut client, lease).await;
        assert_eq!(
            request_lock(&mut client, lease).await,
            ticket,
            "requesting the lock again should keep the queue position"
        );
        tickets.push((ticket, lease));
    }
    let [first, second, third] = tickets.as_slice() else { panic!("expected three tickets") };
    assert!(first.0 < second.0 && second.0 < third.0);
    assert_eq!(owner(&mut client).await, first.0);
    cluster.dev(&["kill", "n1"]);
    wait_until("a new leader is elected", async || client.clone().get("lock/", None).await.is_ok())
        .await;
    assert_eq!(owner(&mut client).await, first.0, "the lock should survive a node failure");
    client.lease_revoke(first.1).await.expect("revoke");
    assert_eq!(owner(&mut client).await, second.0);
    client.delete(format!("lock/{:x}", second.1), None).await.expect("unlock");
    assert_eq!(owner(&mut client).await, third.0);
}
