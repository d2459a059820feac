//! Tests that a heavily loaded keyspace does not starve the others, and that every entry point
//! rejects an overly expensive request.

use super::driver::KEY;
use super::site::{WORK_PER_TURN, site_options};
use super::{Client, EntryPoint, Keyspace, Site, rows};
use crate::harness::options;
use crate::scaling::lane;
use base::limits::{READ_SEARCH_WORK, READ_SNAPSHOTS_MAX, REQUESTS_MAX};
use base::{KeyspaceId, RequestId};
use model::Unavailable;
use model::contract::Response as _;
use node::event::{
    Body, Caller, Consistency, Event, KeyRange, Note, Request, RequestError, Response,
    ServiceResponse,
};
use node::lane::boot::BootOptions;
use std::time::Duration;

rows!(
    a_turn_counts_the_search_of_each_small_read,
    an_expensive_read_sees_its_snapshot_while_writes_continue,
    a_revocation_stops_queued_expensive_reads_everywhere,
    expensive_reads_have_limited_snapshots_and_are_scheduled_fairly,
    an_expensive_read_ends_at_its_deadline_and_a_job_frees_its_response,
    a_request_over_the_work_limit_gets_a_typed_error_everywhere,
    expensive_reads_of_one_keyspace_delay_another_by_one_turn,
    expensive_entries_cause_no_election_and_let_other_keyspaces_write,
    a_leader_rejects_writes_while_its_committed_entries_wait_too_long,
    a_lease_outlives_the_entries_that_its_renewal_waits_for,
    the_commit_of_a_large_entry_reaches_the_followers_before_the_leader_applies_it,
    a_short_turn_applies_only_entries_that_are_cheap_in_any_state,
    expensive_entries_yield_to_every_step_of_a_request_for_another_keyspace,
);

const VALUE_BYTES: usize = 32 << 10;
/// The number of reads of the value that makes a request take a whole turn.
const EXPENSIVE: usize = WORK_PER_TURN as usize / VALUE_BYTES + 1;
const FLOOD: usize = 64;
/// A number of reads that exceeds the event loop's allowance, no matter how small the value is.
const MANY: usize = 500;

fn fill(site: &mut Site, keyspace: Keyspace) -> Client {
    let client = site.client(keyspace, EntryPoint::Leader).unwrap();
    client.write(site, KEY, &"x".repeat(VALUE_BYTES)).unwrap();
    client
}

fn etcd_txn(count: usize) -> etcd::Txn {
    let txn = |success| etcd::Txn { compare: Vec::new(), success, failure: Vec::new() };
    let range = etcd::TxnOp::Range(etcd::RangeQuery::of(KeyRange::One(KEY.into())));
    txn(vec![range; count])
}

fn consul_ops(count: usize) -> Vec<consul::Op> {
    let pair = consul::Target::Pair { key: KEY.into(), value: "".into(), flags: 0, session: None };
    vec![consul::Op::new(consul::Verb::Get, pair); count]
}

/// Returns a query that reads the value `count` times.
fn read(client: Client, count: usize) -> Request {
    client.request(Body::Read(match client.keyspace {
        Keyspace::Default | Keyspace::OneShard | Keyspace::ManyShards => {
            etcd::Query::Txn(etcd_txn(count)).into()
        }
        Keyspace::Consul => consul::Query::from(consul::Read::Txn(consul_ops(count))).into(),
        Keyspace::ZooKeeper => {
            let reads = vec![zookeeper::Read::Data { path: KEY.into(), watch: false }; count];
            zookeeper::Query::Read { session: None, credentials: [].into(), reads }.into()
        }
    }))
}

/// Returns a small write that takes a whole turn to apply.
fn expensive_write(site: &mut Site, client: Client) -> Request {
    client.request(Body::Write(match client.keyspace {
        Keyspace::Default | Keyspace::OneShard | Keyspace::ManyShards => {
            etcd::Command::Txn(etcd_txn(EXPENSIVE)).into()
        }
        Keyspace::Consul => consul::Command::from(consul::Action::Txn {
            ops: consul_ops(EXPENSIVE),
            wants_rows: true,
        })
        .into(),
        Keyspace::ZooKeeper => {
            let acls = [zookeeper::Acl::world(zookeeper::permission::ALL)].into();
            let ops =
                vec![zookeeper::Op::SetAcl { path: KEY.into(), acls, version: -1 }; EXPENSIVE];
            let session = client.connect(site).unwrap();
            zookeeper::Command::Write {
                session,
                credentials: [].into(),
                time_ms: 0,
                transactions: vec![ops],
            }
            .into()
        }
    }))
}

/// Delivers all requests to a node in one turn.
fn flood(site: &mut Site, at: usize, requests: Vec<Request>) -> Vec<RequestId> {
    let ids: Vec<_> =
        (1..=requests.len() as u64).map(|it| RequestId(site.cluster.requests + it)).collect();
    site.cluster.requests += ids.len() as u64;
    let events =
        ids.iter().zip(requests).map(|(id, it)| Event::Request { id: *id, request: it.into() });
    site.cluster.turn(at, events);
    ids
}

fn responded(site: &Site, ids: &[RequestId]) -> usize {
    ids.iter().filter(|id| site.cluster.responses.contains_key(id)).count()
}

fn assert_all_succeed(site: &mut Site, ids: &[RequestId]) {
    site.cluster.run(|it| ids.iter().all(|id| it.responses.contains_key(id)));
    for id in ids {
        let response = site.cluster.responses.remove(id).unwrap();
        assert!(matches!(&response, Response::Service(it) if it.is_ok()), "{response:?}");
    }
}

fn a_request_over_the_work_limit_gets_a_typed_error_everywhere(site: &mut Site) {
    for keyspace in Keyspace::ALL {
        fill(site, keyspace);
    }
    for client in site.clients() {
        let is_rejected = match client.send(site, read(client, 4096)) {
            Err(Response::Service(ServiceResponse::Etcd(it))) => {
                it.result == Err(etcd::KvError::TxnTooExpensive)
            }
            Err(Response::Service(ServiceResponse::Consul(it))) => {
                it.rejection() == Some(&consul::Rejection::TooLarge)
            }
            // The reads that fit within the limit succeed.
            Err(Response::Service(ServiceResponse::ZooKeeper(it))) => {
                it.failure() == Some(zookeeper::Code::MarshallingError) && it.bytes() < 33 << 20
            }
            _ => false,
        };
        assert!(is_rejected, "{client:?}");
        site.cluster.responses.clear();
    }
}

fn expensive_reads_of_one_keyspace_delay_another_by_one_turn(site: &mut Site) {
    for keyspace in Keyspace::ALL {
        let client = fill(site, keyspace);
        let other = Client { keyspace: other_than(keyspace), ..client };
        for level in [Consistency::LINEARIZABLE, Consistency::EVENTUAL] {
            // A quiescent shard uses a different read path.
            for pause in [Duration::ZERO, Duration::from_secs(3)] {
                site.wait(pause);
                let ids = flood(site, client.at, vec![read(client, EXPENSIVE).with(level); FLOOD]);
                assert!(other.read(site, KEY, Consistency::LINEARIZABLE).unwrap().is_some());
                assert!(responded(site, &ids) < FLOOD / 2, "{keyspace:?} {level:?}");
                assert_all_succeed(site, &ids);
            }
        }
    }
}

fn a_turn_counts_the_search_of_each_small_read(site: &mut Site) {
    let per_turn = WORK_PER_TURN.div_ceil(READ_SEARCH_WORK) as usize;
    for keyspace in Keyspace::ALL {
        let client = site.client(keyspace, EntryPoint::Leader).unwrap();
        client.write(site, KEY, "v").unwrap();
        let ids = flood(site, client.at, vec![read(client, 1).with(Consistency::EVENTUAL); MANY]);
        // One turn of deferred work has also run.
        assert!((1..=2 * per_turn).contains(&responded(site, &ids)), "{keyspace:?}");
        assert_all_succeed(site, &ids);
    }
}

fn an_expensive_read_sees_its_snapshot_while_writes_continue(site: &mut Site) {
    site.cluster.queries = Some([].into());
    for client in site.clients() {
        client.write(site, KEY, "earlier").unwrap();
        let id = site.cluster.submit(client.at, read(client, MANY));
        site.cluster.await_queries(1);
        client.write(site, KEY, "later").unwrap();
        assert!(client.read(site, KEY, Consistency::LINEARIZABLE).unwrap().is_some());
        assert_eq!(responded(site, &[id]), 0, "{client:?}");
        site.cluster.finish_query();
        site.cluster.run(|it| it.responses.contains_key(&id));
        let response = format!("{:?}", site.cluster.responses.remove(&id));
        assert_eq!(response.matches("earlier").count(), MANY, "{client:?}");
    }
}

fn a_revocation_stops_queued_expensive_reads_everywhere(site: &mut Site) {
    for keyspace in Keyspace::ALL {
        // A value this small is never stored on disk, in any history.
        site.client(keyspace, EntryPoint::Leader).unwrap().write(site, KEY, "v").unwrap();
    }
    site.cluster.queries = Some([].into());
    for (revision, client) in (100..).zip(site.clients()) {
        let request = Request { auth_revision: Some(revision), ..read(client, MANY) };
        let running = flood(site, client.at, vec![request.clone(); READ_SNAPSHOTS_MAX]);
        site.cluster.await_queries(READ_SNAPSHOTS_MAX);
        let waiting = site.cluster.submit(client.at, request);
        site.wait(Duration::from_millis(100));
        let shard = KeyspaceId(site.group(client.keyspace).0);
        let fence = Request::new(Caller::Node, shard, Body::Fence(revision + 1));
        let leader = site.client(client.keyspace, EntryPoint::Leader).unwrap().at;
        assert_eq!(site.cluster.execute(leader, fence), Response::Done);
        site.wait(Duration::from_millis(100));
        assert_eq!(responded(site, &[waiting]), 0, "{client:?}");
        for _ in &running {
            site.cluster.finish_query();
        }
        // These reads took their snapshots before the revocation.
        assert_all_succeed(site, &running);
        site.cluster.run(|it| it.responses.contains_key(&waiting));
        let rejected = Response::Error(Unavailable::RightsChanged.into());
        assert_eq!(site.cluster.responses[&waiting], rejected, "{client:?}");
    }
}

/// Returns options with which every read counts as expensive, and none waits for a turn.
fn without_allowance(name: &str, seed: u64) -> BootOptions {
    BootOptions { read_work_inline: 0, work_per_turn: u64::MAX, ..site_options(name, seed) }
}

#[test]
fn the_expensive_reads_of_one_caller_leave_half_of_the_slots_for_others() {
    let site = &mut Site::bootstrapped_with(1, without_allowance);
    site.cluster.queries = Some([].into());
    let request =
        read(Client { keyspace: Keyspace::Default, at: 0 }, 1).with(Consistency::EVENTUAL);
    let from = |host: u8| Request { from: Some([10, 0, 0, host].into()), ..request.clone() };
    let places = READ_SNAPSHOTS_MAX + REQUESTS_MAX / 2;
    let greedy = flood(site, 0, vec![from(1); places]);
    assert_eq!(responded(site, &greedy), 0);
    let rejected = Response::Error(Unavailable::TooManyRequests.into());
    assert_eq!(site.cluster.execute(0, from(1)), rejected);
    flood(site, 0, vec![from(2)]);
    assert_eq!(site.cluster.status(0).queues.expensive_reads, places + 1);
}

#[test]
fn an_expensive_multi_shard_list_uses_one_job_per_shard_on_every_member() {
    const KEYS: usize = 30;
    const SHARDS: usize = 3;
    let site = &mut Site::bootstrapped_with(4, without_allowance);
    let client = Client { keyspace: Keyspace::ManyShards, at: 0 };
    for number in 0..KEYS {
        client.write(site, &format!("k{number}"), "listed").unwrap();
    }
    site.settle();
    site.cluster.queries = Some([].into());
    for at in site.running() {
        let list = etcd::Query::Range(etcd::RangeQuery::of(KeyRange::From("k".into())));
        let id = site.cluster.submit(at, client.request(Body::Read(list.into())));
        site.cluster.await_queries(SHARDS);
        for _ in 0..SHARDS {
            site.cluster.finish_query();
        }
        site.cluster.run(|it| it.responses.contains_key(&id));
        let response = format!("{:?}", site.cluster.responses[&id]);
        assert_eq!(response.matches("listed").count(), KEYS, "{at}");
    }
}

fn expensive_reads_have_limited_snapshots_and_are_scheduled_fairly(site: &mut Site) {
    let client = site.client(Keyspace::Consul, EntryPoint::Leader).unwrap();
    site.cluster.queries = Some([].into());
    let from = |network: u16, host: u16| Request {
        from: Some([0x2001, 0xdb8, 0, network, 0, 0, 0, host].into()),
        ..read(client, MANY)
    };
    // A single machine can use any address in its /64.
    let greedy = flood(site, client.at, (0..20).map(|host| from(1, host)).collect());
    let other = site.cluster.submit(client.at, from(2, 0));
    site.wait(Duration::from_millis(100));
    assert_eq!(site.cluster.status(client.at).queues.expensive_reads, 21);
    client.write(site, KEY, "later").unwrap();
    while responded(site, &[other]) == 0 {
        assert_eq!(site.cluster.queries.as_ref().unwrap().len(), READ_SNAPSHOTS_MAX);
        site.cluster.finish_query();
    }
    assert_eq!(responded(site, &greedy), READ_SNAPSHOTS_MAX + 1);
    let served = &site.cluster.served;
    assert!(served[&other].index > served[&greedy[0]].index, "it kept no state while it waited");
}

fn an_expensive_read_ends_at_its_deadline_and_a_job_frees_its_response(site: &mut Site) {
    let client = site.client(Keyspace::Default, EntryPoint::Leader).unwrap();
    site.cluster.queries = Some([].into());
    let deadline = site.cluster.now + Duration::from_millis(200);
    let ids = flood(site, client.at, vec![Request { deadline, ..read(client, MANY) }; 10]);
    site.wait(Duration::from_millis(300));
    for id in ids {
        let timed_out = Response::Error(model::UnknownOutcome::TimedOut.into());
        assert_eq!(site.cluster.responses[&id], timed_out);
    }
    // The reads that had not been given a job yet never run.
    for _ in 0..2 * READ_SNAPSHOTS_MAX {
        site.cluster.finish_query();
    }
    assert!(site.cluster.queries.as_ref().unwrap().is_empty());
    assert_eq!(site.cluster.status(client.at).queues.expensive_reads, 0);
}

#[test]
fn the_lookup_that_authorizes_a_renewal_does_not_wait_for_expensive_reads() {
    const KEYS: usize = 5;
    let site = &mut Site::bootstrapped_with(1, without_allowance);
    let client = Client { keyspace: Keyspace::Default, at: 0 };
    let grant = etcd::LeaseGrant { id: 7, ttl_s: 600 };
    client.run(site, etcd::Command::LeaseGrant(grant).into()).unwrap();
    for number in 0..KEYS {
        let key = format!("leased/{number}").into();
        let put = etcd::Put { key, value: Some("v".into()), lease: Some(7), want_previous: false };
        client.run(site, etcd::Command::Put(put).into()).unwrap();
    }
    site.cluster.queries = Some([].into());
    let lookup = etcd::Query::Lease(etcd::LeaseQuery { id: 7, renew: false });
    let lookup = client.request(Body::Read(lookup.into()));
    // The same query counts as expensive if it comes from a client.
    site.cluster.submit(client.at, Request { from: Some([10, 0, 0, 1].into()), ..lookup.clone() });
    site.cluster.await_queries(1);
    let response = client.send(site, Request { from: None, ..lookup }).unwrap();
    assert_eq!(response.session_keys().unwrap().len(), KEYS);
}

/// Lets each node process all pending events in one turn, as the server does.
fn turn_all_nodes(site: &mut Site) {
    let arrived = std::mem::take(&mut site.cluster.outgoing);
    for at in site.running() {
        let events = arrived.iter().filter(|(to, _)| *to == at).map(|(_, event)| event.clone());
        site.cluster.turn(at, events.chain([Event::Timeout]));
    }
}

/// Time advances as if each entry took half a heartbeat interval. Together, the entries take three
/// election timeouts.
fn expensive_entries_cause_no_election_and_let_other_keyspaces_write(site: &mut Site) {
    let entry_time = options("", 0).timing.heartbeat / 2;
    for keyspace in Keyspace::ALL {
        let client = fill(site, keyspace);
        let other = Client { keyspace: other_than(keyspace), ..client };
        let request = expensive_write(site, client);
        let write = other.write_request(site, KEY, "meanwhile").unwrap();
        let group = site.group(keyspace);
        let applied = |site: &Site| lane(&site.cluster, client.at).applied(group).unwrap().0;
        site.cluster.notes.clear();
        let ids = flood(site, client.at, vec![request; FLOOD]);
        let write = site.cluster.submit(client.at, write);
        for _ in 0..2 * FLOOD {
            let before = applied(site);
            turn_all_nodes(site);
            let entries = (applied(site) - before) as u32;
            site.cluster.now += entry_time * entries;
            // The leader may also log the time for its sessions.
            assert!(entries <= 2, "{keyspace:?}: {entries} entries in a turn");
            assert!(
                responded(site, &[write]) == 1 || responded(site, &ids) < FLOOD / 4,
                "{keyspace:?}"
            );
        }
        assert_eq!(responded(site, &ids), FLOOD, "{keyspace:?}");
        assert_all_succeed(site, &ids);
        assert_all_succeed(site, &[write]);
        site.wait(Duration::from_secs(1));
        let change = site.cluster.notes.iter().find(|(_, it)| matches!(it, Note::Lead { .. }));
        assert!(change.is_none(), "{keyspace:?}: {change:?}");
    }
}

fn a_leader_rejects_writes_while_its_committed_entries_wait_too_long(site: &mut Site) {
    for keyspace in Keyspace::ALL {
        let client = fill(site, keyspace);
        let request = expensive_write(site, client);
        let group = site.group(keyspace);
        let ids = flood(site, client.at, vec![request.clone(); 8]);
        site.cluster.run(|it| {
            let lane = lane(it, client.at);
            lane.protocol_status(group).map(|status| status.commit) > lane.applied(group)
        });
        site.cluster.now += options("", 0).timing.election * 11 / 10;
        let late = site.cluster.execute(client.at, request);
        let is_rejected = matches!(
            late,
            Response::Error(RequestError::Unavailable(Unavailable::TooManyRequests))
        );
        assert!(is_rejected, "{keyspace:?}");
        assert_all_succeed(site, &ids);
        site.settle();
        assert_eq!(client.write(site, KEY, "afterwards"), Ok(()));
    }
}

/// Regression test: the lease timer kept running while the renewal was queued behind the entries.
fn a_lease_outlives_the_entries_that_its_renewal_waits_for(site: &mut Site) {
    let timing = options("", 0).timing;
    // The second renewal arrives late, like the second step of a Consul renewal.
    for (keyspace, is_late) in [(Keyspace::Default, false), (Keyspace::OneShard, true)] {
        let client = fill(site, keyspace);
        let ttl_s = (timing.election * 2).as_secs();
        client
            .run(site, etcd::Command::LeaseGrant(etcd::LeaseGrant { id: 7, ttl_s }).into())
            .unwrap();
        let request = expensive_write(site, client);
        let group = site.group(keyspace);
        let applied = |site: &Site| lane(&site.cluster, client.at).applied(group).unwrap().0;
        let ids = flood(site, client.at, vec![request; FLOOD]);
        while responded(site, &ids) < 8 {
            turn_all_nodes(site);
        }
        let renewal = etcd::Query::Lease(etcd::LeaseQuery { id: 7, renew: true });
        let renewal = client.request(Body::Read(renewal.into()));
        let early = (!is_late).then(|| site.cluster.submit(client.at, renewal.clone()));
        while responded(site, &ids) < FLOOD {
            let before = applied(site);
            turn_all_nodes(site);
            site.cluster.now += timing.election / 20 * (applied(site) - before) as u32;
        }
        assert_all_succeed(site, &ids);
        let renewal = early.unwrap_or_else(|| {
            turn_all_nodes(site);
            site.cluster.submit(client.at, renewal)
        });
        site.cluster.run(|it| it.responses.contains_key(&renewal));
        let renewed = site.cluster.responses.remove(&renewal).unwrap();
        let Response::Service(ServiceResponse::Etcd(etcd::Response { result, .. })) = &renewed
        else {
            panic!("{renewed:?}")
        };
        assert!(
            matches!(result, Ok(etcd::OpResult::Lease { status, .. }) if status.ttl_s > 0),
            "{result:?}"
        );
    }
}

/// Sends a request and delivers all resulting messages, without letting any node resume deferred
/// work.
fn send_without_resuming(
    site: &mut Site,
    at: usize,
    request: Request,
    is_short: bool,
) -> RequestId {
    site.cluster.requests += 1;
    let id = RequestId(site.cluster.requests);
    site.cluster.outgoing.push_back((at, Event::Request { id, request: request.into() }));
    while let Some((at, event)) = site.cluster.outgoing.pop_front() {
        site.cluster
            .single_turn(at, is_short.then_some(Event::ShortTurn).into_iter().chain([event]));
    }
    id
}

fn nodes_with_postponed_work(site: &Site) -> usize {
    let nodes = site.cluster.nodes.iter().flatten();
    nodes.filter(|it| it.lane.has_postponed_work(site.cluster.now)).count()
}

fn the_commit_of_a_large_entry_reaches_the_followers_before_the_leader_applies_it(site: &mut Site) {
    for keyspace in Keyspace::ALL {
        let client = site.client(keyspace, EntryPoint::Leader).unwrap();
        let request = client.write_request(site, KEY, &"x".repeat(VALUE_BYTES)).unwrap();
        let ids = [send_without_resuming(site, client.at, request, false)];
        assert_eq!(responded(site, &ids), 0, "{keyspace:?}");
        assert!(nodes_with_postponed_work(site) >= 3, "{keyspace:?}");
        assert_all_succeed(site, &ids);
        site.wait(Duration::from_millis(200));
    }
}

/// Returns a small write whose cost depends on the state.
fn unbounded_write(site: &mut Site, client: Client) -> Request {
    match client.keyspace {
        Keyspace::ZooKeeper => expensive_write(site, client),
        Keyspace::Consul => {
            let mut ops = consul_ops(1);
            ops[0].verb = consul::Verb::DeleteTree;
            let command = consul::Command::from(consul::Action::Txn { ops, wants_rows: false });
            client.request(Body::Write(command.into()))
        }
        _ => {
            let delete =
                etcd::DeleteRange { range: KeyRange::From(KEY.into()), want_previous: false };
            client.request(Body::Write(etcd::Command::DeleteRange(delete).into()))
        }
    }
}

/// Regression test: followers applied large entries on their socket threads, because the commit
/// notification itself is small.
fn a_short_turn_applies_only_entries_that_are_cheap_in_any_state(site: &mut Site) {
    for keyspace in [Keyspace::Default, Keyspace::ZooKeeper, Keyspace::Consul] {
        let client = site.client(keyspace, EntryPoint::Leader).unwrap();
        let small = client.write_request(site, KEY, "small").unwrap();
        let ids = [send_without_resuming(site, client.at, small, true)];
        assert_eq!(responded(site, &ids), 1, "{keyspace:?}");
        let large = client.write_request(site, KEY, &"x".repeat(4096)).unwrap();
        for request in [large, unbounded_write(site, client)] {
            let ids = [send_without_resuming(site, client.at, request, true)];
            assert_eq!(responded(site, &ids), 0, "{keyspace:?}");
            assert!(nodes_with_postponed_work(site) >= 3, "{keyspace:?}");
            assert_all_succeed(site, &ids);
            site.wait(Duration::from_millis(200));
        }
    }
}

/// Regression test: each step of the request waited for another expensive entry.
fn expensive_entries_yield_to_every_step_of_a_request_for_another_keyspace(site: &mut Site) {
    for keyspace in [Keyspace::ZooKeeper, Keyspace::Consul] {
        let client = fill(site, keyspace);
        let other = Client { keyspace: Keyspace::Default, ..client };
        let request = expensive_write(site, client);
        let write = other.write_request(site, KEY, "meanwhile").unwrap();
        let ids = flood(site, client.at, vec![request; FLOOD]);
        site.cluster.run(|it| it.responses.contains_key(&ids[8]));
        for request in [write, read(other, 1)] {
            let before = responded(site, &ids);
            let id = site.cluster.submit(client.at, request);
            assert_all_succeed(site, &[id]);
            // One more entry is applied after the turn that sent the response.
            assert!(responded(site, &ids) <= before + 1, "{keyspace:?}");
        }
        assert_all_succeed(site, &ids);
    }
}

fn other_than(keyspace: Keyspace) -> Keyspace {
    if keyspace == Keyspace::Default { Keyspace::Consul } else { Keyspace::Default }
}
