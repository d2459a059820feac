//! Tests that a node can host any service. A counter, which `node` knows nothing about, is
//! replicated, watched, checkpointed and restored just like etcd data.

use crate::harness::{Cluster, about, pair, plain};
use any_model::counter::Command::Add;
use base::{GroupId, KeyspaceId, Revision, WatchKey};
use etcd::{Command, Query};
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use model::BadRequest;
use node::event;
use node::event::{
    Body, Caller, Event, Events, Filter, Request, RequestError, Response, ServiceResponse,
    WatchEvent, WatchOpen,
};

const VISITS: &str = "visits";

fn created() -> (Cluster, GroupId) {
    let mut cluster = Cluster::new();
    let new = NewKeyspace {
        name: VISITS.into(),
        service: ServiceKind::Counter,
        shards: 1,
        replicas: Some(3),
        partition: Partition::default(),
        protocol: None,
    };
    let create = plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new)));
    let Response::Keyspaces(all) = cluster.execute(0, create) else { panic!("it is created") };
    assert_eq!(all[0].service, ServiceKind::Counter);
    (cluster, all[0].shards[0].group)
}

fn of_counter(body: Body) -> Request {
    about(KeyspaceId::named(VISITS), body)
}

fn add(cluster: &mut Cluster, at: usize, more: i64) -> i64 {
    let add = Body::Write(event::Command::Counter(Add(more)));
    sum(&cluster.execute(at, of_counter(add)))
}

fn read(cluster: &mut Cluster, at: usize) -> i64 {
    sum(&cluster.execute(at, of_counter(Body::Read(any_model::counter::Query.into()))))
}

fn sum(response: &Response) -> i64 {
    let Response::Service(ServiceResponse::Counter(count)) = response else {
        panic!("{response:?}")
    };
    count.sum
}

#[test]
fn a_counter_is_replicated_and_watched() {
    let (mut cluster, _) = created();
    assert_eq!((add(&mut cluster, 0, 5), add(&mut cluster, 1, -2)), (5, 3));
    let key = WatchKey(1);
    let keyspace = KeyspaceId::named(VISITS);
    let caller = Caller::Anonymous;
    let from = Some(Revision(2));
    let open = WatchOpen {
        caller,
        keyspace,
        shard: None,
        filter: Filter::Counter(any_model::counter::WatchFilter),
        from,
        credit: 9,
    };
    cluster.step(2, Event::Watch { key, open });
    add(&mut cluster, 2, 10);
    let sums = |cluster: &Cluster| {
        let changes = cluster.watched.iter().filter_map(|(_, event)| match event {
            WatchEvent::Changes { changes: Events::Counter(changes), .. } => Some(changes),
            _ => None,
        });
        changes.flat_map(|changes| changes.iter().map(|it| it.sum)).collect::<Vec<_>>()
    };
    cluster.run(|cluster| sums(cluster).len() >= 2);
    assert_eq!(sums(&cluster), [3, 13]);
}

#[test]
#[ignore = "long"]
fn a_counter_is_restored_from_its_log_and_from_a_checkpoint() {
    let (mut cluster, group) = created();
    let mut total = 0;
    for round in 0..3 {
        for _ in 0..2_000 {
            total += 1;
            assert_eq!(add(&mut cluster, round, 1), total);
        }
        cluster.run(|cluster| {
            let lane = &cluster.nodes[round].as_ref().unwrap().lane;
            lane.checkpoint_hash(group).is_some_and(|(index, _)| index.0 > 1_000)
        });
        cluster.kill(round);
        cluster.start(round);
        let report = &cluster.nodes[round].as_ref().unwrap().report;
        assert!(report.contains(&format!("{group} from a checkpoint")), "{report}");
    }
    assert_eq!(read(&mut cluster, 1), total);
}

#[test]
fn etcd_requests_to_a_counter_keyspace_are_rejected() {
    let (mut cluster, _) = created();
    let put = Body::Write(Command::Put(pair("a", "b")).into());
    let rejected = Response::Error(RequestError::Bad(BadRequest::NoSuchKeyspace));
    assert_eq!(cluster.execute(0, of_counter(put)), rejected);
    assert_eq!(cluster.execute(0, of_counter(Body::Read(Query::Leases.into()))), rejected);
    assert_eq!(read(&mut cluster, 2), 0);
}

/// The counter itself implements neither feature.
#[test]
fn a_counter_gets_write_deduplication_and_the_revocation_fence() {
    let (mut cluster, group) = created();
    let add = || of_counter(Body::Write(Add(1).into()));
    for at in 0..3 {
        assert_eq!(sum(&cluster.execute(at, Request { sequence: Some((1, 1)), ..add() })), 1);
    }
    let fence = Request::new(Caller::Node, KeyspaceId(group.0), Body::Fence(9));
    assert_eq!(cluster.execute(0, fence), Response::Done);
    let authorized_at = |revision| Request { auth_revision: Some(revision), ..add() };
    assert_eq!(
        cluster.execute(1, authorized_at(8)),
        Response::Error(model::Unavailable::RightsChanged.into())
    );
    assert_eq!(sum(&cluster.execute(1, authorized_at(9))), 2);
}

#[test]
fn a_data_model_without_routing_is_limited_to_one_shard() {
    let name = VISITS.into();
    let service = ServiceKind::Counter;
    let partition = Partition::default();
    let new = NewKeyspace { name, service, shards: 2, replicas: None, partition, protocol: None };
    let response =
        Cluster::new().execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
    let why = metadata::keyspace::KeyspaceError::Shards { wanted: 2, most: 1 };
    assert_eq!(response, Response::KeyspaceUnchanged(why));
}
