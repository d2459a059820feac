//! A keyspace at full load leaves the others their turn, and a costly request is refused by every way in.

use super::driver::KEY;
use super::site::WORK_PER_TURN;
use super::{Client, Keyspace, Site, WayIn, rows};
use crate::harness::options;
use crate::scaling::lane;
use base::RequestId;
use model::Unavailable;
use model::contract::Response as _;
use node::event::{
    Body, Consistency, Event, KeyRange, Note, Request, RequestError, Response, ServiceResponse,
};
use std::time::Duration;

rows!(
    a_request_beyond_the_meter_gets_a_typed_error_by_every_way_in,
    costly_reads_of_one_keyspace_delay_another_by_one_turn,
    costly_entries_of_one_keyspace_cost_no_leader_and_let_others_write,
    a_leader_refuses_writes_while_its_committed_entries_wait_too_long,
    a_lease_outlives_the_entries_that_its_renewal_waits_for,
);

const VALUE_BYTES: usize = 32 << 10;
/// A request that reads the value so often takes a whole turn.
const COSTLY: usize = WORK_PER_TURN as usize / VALUE_BYTES + 1;
const FLOOD: usize = 64;

fn fill(site: &mut Site, keyspace: Keyspace) -> Client {
    let client = site.client(keyspace, WayIn::Leader).unwrap();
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

/// A query that reads the value so many times.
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

/// A small entry that takes a whole turn.
fn costly_write(site: &mut Site, client: Client) -> Request {
    client.request(Body::Write(match client.keyspace {
        Keyspace::Default | Keyspace::OneShard | Keyspace::ManyShards => {
            etcd::Command::Txn(etcd_txn(COSTLY)).into()
        }
        Keyspace::Consul => {
            consul::Command::from(consul::Action::Txn { ops: consul_ops(COSTLY), wants_rows: true })
                .into()
        }
        Keyspace::ZooKeeper => {
            let acls = [zookeeper::Acl::world(zookeeper::permission::ALL)].into();
            let ops = vec![zookeeper::Op::SetAcl { path: KEY.into(), acls, version: -1 }; COSTLY];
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

/// Gives a node all requests in one turn.
fn flood(site: &mut Site, at: usize, requests: Vec<Request>) -> Vec<RequestId> {
    let ids: Vec<_> =
        (1..=requests.len() as u64).map(|it| RequestId(site.cluster.asks + it)).collect();
    site.cluster.asks += ids.len() as u64;
    let events =
        ids.iter().zip(requests).map(|(id, it)| Event::Request { id: *id, request: it.into() });
    site.cluster.turn(at, events);
    ids
}

fn answered(site: &Site, ids: &[RequestId]) -> usize {
    ids.iter().filter(|id| site.cluster.responses.contains_key(id)).count()
}

fn assert_all_succeed(site: &mut Site, ids: &[RequestId]) {
    site.cluster.run(|it| ids.iter().all(|id| it.responses.contains_key(id)));
    for id in ids {
        let response = site.cluster.responses.remove(id).unwrap();
        assert!(matches!(&response, Response::Service(it) if it.is_ok()), "{response:?}");
    }
}

fn a_request_beyond_the_meter_gets_a_typed_error_by_every_way_in(site: &mut Site) {
    for keyspace in Keyspace::ALL {
        fill(site, keyspace);
    }
    for client in site.clients() {
        let is_refused = match client.send(site, read(client, 4096)) {
            Err(Response::Service(ServiceResponse::Etcd(it))) => {
                it.result == Err(etcd::KvError::TxnTooCostly)
            }
            Err(Response::Service(ServiceResponse::Consul(it))) => {
                it.refusal() == Some(&consul::Refusal::TooLarge)
            }
            // The reads that fit are answered.
            Err(Response::Service(ServiceResponse::ZooKeeper(it))) => {
                it.failure() == Some(zookeeper::Code::MarshallingError) && it.bytes() < 33 << 20
            }
            _ => false,
        };
        assert!(is_refused, "{client:?}");
        site.cluster.responses.clear();
    }
}

fn costly_reads_of_one_keyspace_delay_another_by_one_turn(site: &mut Site) {
    for keyspace in Keyspace::ALL {
        let client = fill(site, keyspace);
        let other = Client { keyspace: other_than(keyspace), ..client };
        for level in [Consistency::LINEARIZABLE, Consistency::EVENTUAL] {
            // A quiescent shard is read in another way.
            for pause in [Duration::ZERO, Duration::from_secs(3)] {
                site.wait(pause);
                let ids = flood(site, client.at, vec![read(client, COSTLY).with(level); FLOOD]);
                assert!(other.read(site, KEY, Consistency::LINEARIZABLE).unwrap().is_some());
                assert!(answered(site, &ids) < FLOOD / 2, "{keyspace:?} {level:?}");
                assert_all_succeed(site, &ids);
            }
        }
    }
}

/// Each node takes all that has arrived in one turn, as in the server.
fn turn_all_nodes(site: &mut Site) {
    let arrived = std::mem::take(&mut site.cluster.outgoing);
    for at in site.running() {
        let events = arrived.iter().filter(|(to, _)| *to == at).map(|(_, event)| event.clone());
        site.cluster.turn(at, events.chain([Event::Timeout]));
    }
}

/// Time passes as if each entry took half a heartbeat interval. All of them take three election timeouts.
fn costly_entries_of_one_keyspace_cost_no_leader_and_let_others_write(site: &mut Site) {
    let entry_time = options("", 0).timing.heartbeat / 2;
    for keyspace in Keyspace::ALL {
        let client = fill(site, keyspace);
        let other = Client { keyspace: other_than(keyspace), ..client };
        let request = costly_write(site, client);
        let write = other.write_request(site, KEY, "meanwhile").unwrap();
        let group = site.group(keyspace);
        let applied = |site: &Site| lane(&site.cluster, client.at).applied(group).unwrap().0;
        site.cluster.notes.clear();
        let ids = flood(site, client.at, vec![request; FLOOD]);
        let write = site.cluster.ask(client.at, write);
        for _ in 0..2 * FLOOD {
            let before = applied(site);
            turn_all_nodes(site);
            let entries = (applied(site) - before) as u32;
            site.cluster.now += entry_time * entries;
            // The leader may log the time for its sessions too.
            assert!(entries <= 2, "{keyspace:?}: {entries} entries in a turn");
            assert!(
                answered(site, &[write]) == 1 || answered(site, &ids) < FLOOD / 4,
                "{keyspace:?}"
            );
        }
        assert_eq!(answered(site, &ids), FLOOD, "{keyspace:?}");
        assert_all_succeed(site, &ids);
        assert_all_succeed(site, &[write]);
        site.wait(Duration::from_secs(1));
        let change = site.cluster.notes.iter().find(|(_, it)| matches!(it, Note::Lead { .. }));
        assert!(change.is_none(), "{keyspace:?}: {change:?}");
    }
}

fn a_leader_refuses_writes_while_its_committed_entries_wait_too_long(site: &mut Site) {
    for keyspace in Keyspace::ALL {
        let client = fill(site, keyspace);
        let request = costly_write(site, client);
        let group = site.group(keyspace);
        let ids = flood(site, client.at, vec![request.clone(); 8]);
        site.cluster.run(|it| {
            let lane = lane(it, client.at);
            lane.protocol_status(group).map(|status| status.commit) > lane.applied(group)
        });
        site.cluster.now += options("", 0).timing.election * 11 / 10;
        let late = site.cluster.answer(client.at, request);
        let is_refused = matches!(
            late,
            Response::Error(RequestError::Unavailable(Unavailable::TooManyRequests))
        );
        assert!(is_refused, "{keyspace:?}");
        assert_all_succeed(site, &ids);
        site.settle();
        assert_eq!(client.write(site, KEY, "afterwards"), Ok(()));
    }
}

/// The timer went on while the renewal waited behind the entries.
fn a_lease_outlives_the_entries_that_its_renewal_waits_for(site: &mut Site) {
    let timing = options("", 0).timing;
    // The second one comes late, like the second step of Consul's.
    for (keyspace, is_late) in [(Keyspace::Default, false), (Keyspace::OneShard, true)] {
        let client = fill(site, keyspace);
        let ttl_s = (timing.election * 2).as_secs();
        client
            .run(site, etcd::Command::LeaseGrant(etcd::LeaseGrant { id: 7, ttl_s }).into())
            .unwrap();
        let request = costly_write(site, client);
        let group = site.group(keyspace);
        let applied = |site: &Site| lane(&site.cluster, client.at).applied(group).unwrap().0;
        let ids = flood(site, client.at, vec![request; FLOOD]);
        while answered(site, &ids) < 8 {
            turn_all_nodes(site);
        }
        let renewal = etcd::Query::Lease(etcd::LeaseQuery { id: 7, renew: true });
        let renewal = client.request(Body::Read(renewal.into()));
        let early = (!is_late).then(|| site.cluster.ask(client.at, renewal.clone()));
        while answered(site, &ids) < FLOOD {
            let before = applied(site);
            turn_all_nodes(site);
            site.cluster.now += timing.election / 20 * (applied(site) - before) as u32;
        }
        assert_all_succeed(site, &ids);
        let renewal = early.unwrap_or_else(|| {
            turn_all_nodes(site);
            site.cluster.ask(client.at, renewal)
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

fn other_than(keyspace: Keyspace) -> Keyspace {
    if keyspace == Keyspace::Default { Keyspace::Consul } else { Keyspace::Default }
}
