//! Tests request deadlines, and the log positions that responses report.

use crate::harness::{Cluster, about, get, pair, plain, put};
use base::{GroupId, KeyspaceId};
use core::time::Duration;
use etcd::{Command, KeyRange, Query, RangeQuery};
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use model::{Consistency, UnknownOutcome};
use node::event::{Body, Request, Response, Served};
use std::collections::BTreeMap;

fn served(cluster: &mut Cluster, at: usize, request: Request) -> Served {
    let id = cluster.submit(at, request);
    cluster.run(|cluster| cluster.responses.contains_key(&id));
    cluster.served[&id].clone()
}

#[test]
fn responses_report_the_log_index_of_the_write_or_of_the_state_read() {
    let mut cluster = Cluster::new();
    let first = served(&mut cluster, 0, put("k", "v"));
    // These writes are applied in one batch, on both the leader and the followers.
    let ids: Vec<_> = (0..9).map(|at| cluster.submit(at % 3, put("k", "v"))).collect();
    cluster.run(|cluster| ids.iter().all(|id| cluster.responses.contains_key(id)));
    let position =
        |id| (cluster.served[id].index, crate::harness::revision(&cluster.responses[id]));
    let writes: BTreeMap<_, _> = ids.iter().map(position).collect();
    assert!(writes.len() == 9 && writes.values().is_sorted(), "{writes:?}");
    let last = *writes.keys().last().unwrap();
    assert_eq!((first.group, first.term), (GroupId::DEFAULT, cluster.status(0).term));
    for consistency in [Consistency::LINEARIZABLE, Consistency::EVENTUAL] {
        let read = served(&mut cluster, 1, get("k", consistency));
        assert_eq!(read.freshness.linearizable, !consistency.is_weak());
        assert_eq!(read, Served { index: last, freshness: read.freshness, ..first.clone() });
    }
}

#[test]
fn a_range_over_remote_shards_reports_the_log_index_of_each() {
    let mut cluster = Cluster::new();
    let service = ServiceKind::Etcd;
    let partition = Partition::default();
    let new = NewKeyspace {
        name: "orders".into(),
        service,
        shards: 3,
        replicas: Some(1),
        partition,
        protocol: None,
    };
    cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
    let orders = |body| about(KeyspaceId::named("orders"), body);
    let mut written = BTreeMap::new();
    for number in 0..30 {
        let write = Body::Write(Command::Put(pair(&format!("k{number}"), "v")).into());
        let Served { group, index, .. } = served(&mut cluster, 0, orders(write));
        written.insert(group, index);
    }
    let all = Query::Range(RangeQuery::of(KeyRange::From("k".into())));
    let read = served(&mut cluster, 0, orders(Body::Read(all.into())));
    assert_eq!(written.len(), 3);
    assert_eq!(written, read.other_shards.into_iter().chain([(read.group, read.index)]).collect());
}

#[test]
fn a_request_ends_at_its_deadline_and_is_not_started_after_it() {
    let mut cluster = Cluster::new();
    cluster.put(0, "k", "before");
    let leader = cluster.leader();
    let timed_out = Response::Error(UnknownOutcome::TimedOut.into());
    let late = Request { deadline: cluster.now, ..put("k", "late") };
    assert_eq!(cluster.execute(leader, late), timed_out);
    assert_eq!(cluster.get(leader, "k").unwrap(), "before");
    cluster.cut = Some(leader);
    for request in [put("k", "cut off"), get("k", Consistency::LINEARIZABLE)] {
        let deadline = cluster.now + Duration::from_millis(33);
        assert_eq!(cluster.execute(leader, Request { deadline, ..request }), timed_out);
        assert!(cluster.now.since(deadline) < Duration::from_millis(5), "{:?}", cluster.now);
    }
    assert_eq!(cluster.status(leader).queues.requests, 2, "they count until they are decided");
}
