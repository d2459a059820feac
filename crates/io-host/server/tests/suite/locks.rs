//! Tests locks and elections over real sockets, while leaders and lock holders fail.

use crate::world::World;
use proto::client::ElectionClient;
use proto::client::KeyspacesClient;
use proto::client::KvClient;
use proto::client::LeaseClient;
use proto::client::LockClient;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseLeasesRequest, RangeRequest};
use proto::metadata::KEYSPACE;
use proto::trimaranpb::{CreateKeyspaceRequest, Partition};
use proto::v3electionpb::{CampaignRequest, LeaderRequest};
use proto::v3lockpb::{LockRequest, UnlockRequest};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// A keyspace, and the member that receives requests for it.
#[derive(Clone)]
struct At {
    channel: Channel,
    keyspace: &'static str,
}

impl At {
    fn query<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert(KEYSPACE, MetadataValue::from_static(self.keyspace));
        request
    }

    async fn lease(&self) -> i64 {
        let grant = self.query(LeaseGrantRequest { ttl: 60, id: 0 });
        LeaseClient::new(self.channel.clone()).lease_grant(grant).await.unwrap().into_inner().id
    }

    async fn leases(&self) -> usize {
        let all = self.query(LeaseLeasesRequest {});
        let mut client = LeaseClient::new(self.channel.clone());
        client.lease_leases(all).await.unwrap().into_inner().leases.len()
    }

    async fn lock(&self, name: &str, lease: i64, timeout: Duration) -> Result<Vec<u8>, Status> {
        let mut request = self.query(LockRequest { name: name.to_owned().into(), lease });
        request.set_timeout(timeout);
        let mut client = LockClient::new(self.channel.clone());
        Ok(client.lock(request).await?.into_inner().key.into())
    }

    async fn unlock(&self, key: Vec<u8>) {
        let request = self.query(UnlockRequest { key: key.into() });
        LockClient::new(self.channel.clone()).unlock(request).await.unwrap();
    }

    /// Waits until `count` clients are queued for a name.
    async fn queued(&self, name: &str, count: i64) {
        let [key, range_end] = ["/", "0"].map(|end| format!("{name}{end}").into());
        let all = RangeRequest { key, range_end, count_only: true, ..Default::default() };
        loop {
            let response = KvClient::new(self.channel.clone()).range(self.query(all.clone())).await;
            if response.is_ok_and(|response| response.into_inner().count == count) {
                return;
            }
        }
    }
}

impl World {
    fn at(&self, node: usize, keyspace: &'static str) -> At {
        At { channel: self.channel(node), keyspace }
    }
}

/// Returns the node that reports itself as the consensus leader.
fn leader(world: &World) -> usize {
    use proto::client::MaintenanceClient;
    use proto::etcdserverpb::StatusRequest;
    world.run(async {
        loop {
            for node in 0..world.nodes.len() {
                let mut requested = MaintenanceClient::new(world.channel(node));
                let Ok(status) = requested.status(StatusRequest::default()).await else { continue };
                let status = status.into_inner();
                if status.leader == status.header.expect("a header").member_id {
                    return node;
                }
            }
        }
    })
}

#[test]
fn lock_waiter_acquires_the_lock_after_a_leader_crash() {
    let mut world = World::new("lock-leader", 3);
    world.ready();
    let dies = leader(&world);
    let [first, second] = [1, 2].map(|more| world.at((dies + more) % 3, "default"));
    let (key, waits) = world.run(async {
        let key = first.lock("job", first.lease().await, crate::world::LONG).await.unwrap();
        let lease = second.lease().await;
        let waits = tokio::spawn({
            let second = second.clone();
            async move { second.lock("job", lease, crate::world::LONG).await }
        });
        first.queued("job", 2).await;
        (key, waits)
    });
    world.nodes[dies].kill();
    world.run(async {
        first.queued("job", 2).await;
        assert!(!waits.is_finished());
        first.unlock(key).await;
        assert!(waits.await.unwrap().unwrap().starts_with(b"job/"));
    });
}

#[test]
fn lock_is_mutually_exclusive_across_nodes() {
    let world = World::new("lock-crowd", 3);
    world.ready();
    let held = Arc::new(AtomicBool::new(false));
    let turns = Arc::new(AtomicUsize::new(0));
    world.run(async {
        let mut crowd = JoinSet::new();
        for node in 0..9 {
            let at = world.at(node % 3, "default");
            let held = held.clone();
            let turns = turns.clone();
            crowd.spawn(async move {
                let lease = at.lease().await;
                for round in 0..10 {
                    // Some waiters give up and immediately retry with the same lease.
                    if (node + round) % 3 == 0 {
                        let some = Duration::from_millis(5);
                        if let Ok(key) = at.lock("job", lease, some).await {
                            at.unlock(key).await;
                        }
                    }
                    let key = at.lock("job", lease, crate::world::LONG).await.unwrap();
                    assert!(!held.swap(true, Ordering::SeqCst), "somebody else has it");
                    tokio::task::yield_now().await;
                    turns.fetch_add(1, Ordering::SeqCst);
                    held.store(false, Ordering::SeqCst);
                    at.unlock(key).await;
                }
            });
        }
        crowd.join_all().await;
        world.at(0, "default").queued("job", 0).await;
    });
    assert_eq!(turns.load(Ordering::SeqCst), 90);
}

#[test]
fn lock_waiter_is_dequeued_when_its_member_stops() {
    let mut world = World::new("lock-stop", 3);
    world.ready();
    let [stays, stops] = [0, 1].map(|node| world.at(node, "default"));
    let (key, waits) = world.run(async {
        let key = stays.lock("job", stays.lease().await, crate::world::LONG).await.unwrap();
        let lease = stops.lease().await;
        let waits = tokio::spawn(async move { stops.lock("job", lease, crate::world::LONG).await });
        stays.queued("job", 2).await;
        (key, waits)
    });
    world.nodes[1].stop();
    world.run(async {
        assert_eq!(waits.await.unwrap().unwrap_err().code(), Code::Unavailable);
        stays.queued("job", 1).await;
        stays.unlock(key).await;
    });
}

#[test]
fn timed_out_lock_waiter_leaves_no_key_or_implicit_lease() {
    let world = World::new("lock-patience", 1);
    world.ready();
    let at = world.at(0, "default");
    world.run(async {
        let key = at.lock("job", at.lease().await, crate::world::LONG).await.unwrap();
        for lease in [0, at.lease().await] {
            let late = at.lock("job", lease, Duration::from_millis(100)).await.unwrap_err();
            assert!(matches!(late.code(), Code::DeadlineExceeded | Code::Cancelled), "{late:?}");
            at.queued("job", 1).await;
        }
        while at.leases().await > 2 {}
        at.unlock(key).await;
    });
}

#[test]
fn a_name_that_spans_shards_cannot_be_locked() {
    let world = World::new("lock-shards", 3);
    world.ready();
    let whole = Partition { delimiter: u32::from(b'/'), depth: 1, ..Partition::default() };
    world.run(async {
        for (name, partition) in [("spread", None), ("together", Some(whole))] {
            let name = name.to_owned();
            let create = CreateKeyspaceRequest { name, shards: 4, partition, ..Default::default() };
            KeyspacesClient::new(world.channel(0)).create(create).await.unwrap();
        }
        let spread = world.at(1, "spread");
        for lease in [0, spread.lease().await] {
            let rejected = spread.lock("job", lease, crate::world::LONG).await.unwrap_err();
            assert_eq!(rejected.code(), Code::FailedPrecondition);
            assert!(rejected.message().contains("--partition /"), "{rejected:?}");
        }
        assert_eq!(spread.leases().await, 1, "what was made for the lock is gone");
        let mut elections = ElectionClient::new(spread.channel.clone());
        let leader = elections.leader(spread.query(LeaderRequest { name: "boss".into() })).await;
        assert_eq!(leader.unwrap_err().code(), Code::FailedPrecondition);

        // Locking works through every node, regardless of where the shard is.
        let mut holds = None;
        for node in 0..3 {
            let at = world.at(node, "together");
            let lease = at.lease().await;
            let waits = tokio::spawn({
                let at = at.clone();
                async move { at.lock("job", lease, crate::world::LONG).await }
            });
            if let Some(key) = holds {
                at.queued("job", 2).await;
                at.unlock(key).await;
            }
            holds = Some(waits.await.unwrap().unwrap());
        }
        let at = world.at(0, "together");
        let campaign = CampaignRequest { name: "boss".into(), lease: 0, value: "n1".into() };
        let mut elections = ElectionClient::new(at.channel.clone());
        elections.campaign(at.query(campaign)).await.unwrap();
        let leader = elections.leader(at.query(LeaderRequest { name: "boss".into() })).await;
        assert_eq!(&leader.unwrap().into_inner().kv.unwrap().value[..], b"n1");
    });
}
