//! Tests that a quota is enforced on every path, is reported, and can be recovered from.

use super::driver::KEY;
use super::site::QUOTA;
use super::{Client, History, Keyspace, Site, rows};
use crate::harness::plain;
use crate::scaling::{id, metadata};
use etcd::{Alarm, AlarmChange, AlarmKind, Command, Compact, KvError, OpResult, Query};
use metadata::keyspace::KeyspaceChange;
use model::Unavailable;
use node::event::{Body, Note, Request, Response, ServiceResponse, ShardStatus};
use node::lane::boot::BootOptions;
use std::time::Duration;

rows!(
    quota_is_enforced_reported_and_recoverable,
    idempotent_write_keeps_its_outcome_when_the_keyspace_is_full,
    full_keyspace_accepts_writes_that_shrink_data_or_release_a_lock,
    burst_does_not_overshoot_the_quota,
    raising_the_quota_allows_writes_again,
);

const VALUE_BYTES: usize = 10_000;

/// Twice as many values as fit in the quota.
const VALUES_MAX: u64 = 2 * QUOTA / VALUE_BYTES as u64;

/// Enough time for a leader to clear an alarm and for all nodes to learn of it.
const MOMENT: Duration = Duration::from_millis(500);

fn key(number: u64) -> String {
    format!("/fill-{number}")
}

fn is_rejection(response: &Response) -> bool {
    match response {
        Response::Service(ServiceResponse::Etcd(it)) => it.result == Err(KvError::NoSpace),
        Response::Service(ServiceResponse::ZooKeeper(it)) => {
            it.outcomes().eq([&zookeeper::Code::QuotaExceeded.into()])
        }
        Response::Service(ServiceResponse::Consul(it)) => {
            it.failures.iter().any(|failure| failure.why == consul::Rejection::NoSpace)
        }
        _ => false,
    }
}

/// Returns true if the keyspace's alarm stays active until it is disarmed, as in etcd.
fn latches(keyspace: Keyspace) -> bool {
    matches!(keyspace, Keyspace::Default | Keyspace::OneShard)
}

/// The first request that a full keyspace rejected, and the number of its key.
struct Rejected {
    request: Request,
    number: u64,
}

impl Client {
    fn large_write(self, site: &mut Site, key: &str) -> Request {
        self.write_request(site, key, &"v".repeat(VALUE_BYTES)).unwrap()
    }

    /// Writes new keys until one is rejected. Each idempotent write uses a new client ID.
    fn fill(self, site: &mut Site, is_idempotent: bool) -> Rejected {
        let mut rejected = self.fill_from(site, 0, is_idempotent);
        // A full shard discards its history, which may free space for more writes. Repeat once per
        // shard.
        let turns = if self.keyspace == Keyspace::ManyShards { self.shards(site).len() } else { 0 };
        for _ in 0..turns {
            site.wait(MOMENT);
            rejected = self.fill_from(site, rejected.number, is_idempotent);
        }
        rejected
    }

    fn fill_from(self, site: &mut Site, first: u64, is_idempotent: bool) -> Rejected {
        for number in first..VALUES_MAX {
            let mut request = self.large_write(site, &key(number));
            request.sequence = is_idempotent.then_some((site.cluster.requests, 1));
            if let Err(response) = self.send(site, request.clone()) {
                assert!(is_rejection(&response), "{self:?}: {response:?}");
                return Rejected { request, number };
            }
        }
        panic!("{self:?} has stored twice its quota");
    }

    fn alarms(self, site: &mut Site) -> Vec<Alarm> {
        match self.send(site, self.request(Body::Read(Query::Alarms.into()))) {
            Ok(ServiceResponse::Etcd(etcd::Response {
                result: Ok(OpResult::Alarms(all)), ..
            })) => all,
            other => panic!("{self:?}: {other:?}"),
        }
    }

    /// Simulates `alarm disarm`.
    fn disarm(self, site: &mut Site) {
        for alarm in self.alarms(site) {
            self.run(site, Command::Alarm(AlarmChange { alarm, raise: false }).into()).unwrap();
        }
    }

    /// Deletes the keys up to `last`. If the keyspace is compacted by clients, also compacts their
    /// history.
    fn free(self, site: &mut Site, last: u64) {
        (0..last).for_each(|number| self.delete(site, &key(number)).unwrap());
        if latches(self.keyspace) {
            let revision = self.shards(site).iter().map(|it| it.revision).max().unwrap();
            self.run(site, Command::Compact(Compact { revision, physical: true }).into()).unwrap();
        }
        site.wait(MOMENT);
    }

    /// Returns the status of each of the keyspace's shards, as reported by its leader.
    fn shards(self, site: &mut Site) -> Vec<ShardStatus> {
        let groups = match metadata(&site.cluster).keyspaces().get(self.keyspace.id()) {
            Some(keyspace) => keyspace.shards.iter().map(|it| it.group).collect(),
            None => vec![site.group(self.keyspace)],
        };
        let mut led = Vec::new();
        for at in site.running() {
            let Response::Shards(all) =
                site.cluster.execute(at, plain(Body::Shards { scans_sessions: false }))
            else {
                panic!()
            };
            let me = Some(id(&site.cluster, at));
            led.extend(all.into_iter().filter(|it| it.leader == me && groups.contains(&it.group)));
        }
        assert_eq!(led.len(), groups.len());
        led
    }

    fn assert_within_quota(self, site: &mut Site) {
        let shards = self.shards(site);
        let share = QUOTA / shards.len() as u64;
        // Allow for ZooKeeper sessions, and for overhead that is not included in a write's
        // estimated growth.
        let is_within = |it: &ShardStatus| it.quota == share && it.stored <= share + 4_000;
        assert!(shards.iter().all(is_within), "{self:?}: {shards:?}");
    }

    fn assert_has_space(self, site: &mut Site) {
        assert_eq!(self.alarms(site), [], "{self:?}");
        assert!(!self.shards(site).iter().any(|it| it.read_only), "{self:?}");
        let request = self.large_write(site, KEY);
        assert_eq!(self.send(site, request).map(drop), Ok(()), "{self:?}");
        self.write(site, KEY, "small").unwrap();
    }
}

fn quota_is_enforced_reported_and_recoverable(site: &mut Site) {
    for (client, is_idempotent) in
        site.clients().into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        site.wait(MOMENT);
        site.cluster.notes.clear();
        let rejected = client.fill(site, is_idempotent);
        assert_ne!(client.alarms(site), [], "{client:?} is refused before the alarm");
        site.wait(MOMENT);
        client.assert_within_quota(site);
        assert!(client.shards(site).iter().any(|it| it.read_only), "{client:?}");
        assert!(site.cluster.notes.iter().any(|(_, note)| matches!(note, Note::Alarm { .. })));

        client.free(site, rejected.number);
        assert_eq!(client.alarms(site).is_empty(), !latches(client.keyspace), "{client:?}");
        client.disarm(site);
        client.assert_has_space(site);
    }
}

fn idempotent_write_keeps_its_outcome_when_the_keyspace_is_full(site: &mut Site) {
    for client in site.clients() {
        let mut applied = client.large_write(site, KEY);
        applied.sequence = Some((site.cluster.requests, 1));
        let first = client.send(site, applied.clone());
        assert!(first.is_ok(), "{client:?}: {first:?}");
        client.write(site, KEY, "small").unwrap();
        let rejected = client.fill(site, true);
        assert_eq!(client.send(site, applied), first, "{client:?}");

        client.free(site, rejected.number);
        client.disarm(site);
        let again = client.send(site, rejected.request.clone());
        assert!(
            again.is_err_and(|it| is_rejection(&it)),
            "{client:?}: a delayed copy takes effect"
        );
        let sequence = rejected.request.sequence.map(|(id, number)| (id, number + 1));
        client.send(site, Request { sequence, ..rejected.request }).unwrap();
        client.delete(site, &key(rejected.number)).unwrap();
    }
}

fn full_keyspace_accepts_writes_that_shrink_data_or_release_a_lock(site: &mut Site) {
    for client in site.clients() {
        let release = client.lock(site, "/lock").unwrap();
        let rejected = client.fill(site, false);
        if matches!(client.keyspace, Keyspace::ZooKeeper | Keyspace::Consul) {
            let shorter = "w".repeat(VALUE_BYTES - 1);
            assert_eq!(client.write(site, &key(0), &shorter), Ok(()), "{client:?}");
        }
        for command in release {
            assert_eq!(client.run(site, command).map(drop), Ok(()), "{client:?}");
        }
        client.disarm(site);
        client.free(site, rejected.number);
    }
}

fn burst_does_not_overshoot_the_quota(site: &mut Site) {
    for client in site.clients() {
        let requests: Vec<_> =
            (0..VALUES_MAX).map(|it| client.large_write(site, &key(it))).collect();
        let ids: Vec<_> =
            requests.into_iter().map(|it| site.cluster.submit(client.at, it)).collect();
        site.cluster.run(|it| ids.iter().all(|id| it.responses.contains_key(id)));
        client.assert_within_quota(site);
        for (number, id) in (0..).zip(ids) {
            let response = &site.cluster.responses[&id];
            if !is_rejection(response)
                && *response != Response::Error(Unavailable::TooManyRequests.into())
            {
                client.delete(site, &key(number)).unwrap();
            }
        }
        client.free(site, 0);
        client.disarm(site);
    }
}

fn set_quota(site: &mut Site, keyspace: Keyspace, quota: Option<u64>) {
    let change = KeyspaceChange::SetQuota { keyspace: keyspace.id(), quota };
    let done = site.cluster.execute(0, plain(Body::ChangeKeyspaces(change)));
    assert!(matches!(done, Response::Keyspaces(_)), "{done:?}");
    site.wait(MOMENT);
}

/// `default` is skipped, because its quota is set by a server flag.
fn raising_the_quota_allows_writes_again(site: &mut Site) {
    for client in site.clients().into_iter().filter(|it| it.keyspace != Keyspace::Default) {
        let rejected = client.fill(site, false);
        // Let idle groups quiesce.
        site.wait(Duration::from_secs(3));
        set_quota(site, client.keyspace, Some(2 * QUOTA));
        client.disarm(site);
        client.assert_has_space(site);
        client.free(site, rejected.number);
        set_quota(site, client.keyspace, None);
    }
}

#[test]
fn restored_keyspace_keeps_its_quota_and_alarm_and_can_recover() {
    let site = &mut Site::bootstrapped(1);
    set_quota(site, Keyspace::ManyShards, Some(QUOTA / 2));
    let clients = Keyspace::ALL.map(|keyspace| Client { keyspace, at: 0 });
    let filled = clients.map(|it| it.fill(site, true).number);
    site.restore();
    site.settle();
    let many = metadata(&site.cluster).keyspaces().get(Keyspace::ManyShards.id());
    assert_eq!(many.unwrap().quota, Some(QUOTA / 2));
    for (client, last) in clients.into_iter().zip(filled) {
        assert_ne!(client.alarms(site), [], "{client:?}");
        client.free(site, last);
        client.disarm(site);
        client.assert_has_space(site);
    }
}

/// The node with little memory does not propose the writes, and does not have to be the leader.
#[test]
fn shards_stop_growing_when_one_of_their_nodes_reaches_its_memory_limit() {
    const SMALL: usize = 2;
    let site = &mut Site::new(History::Bootstrapped);
    let options = |name: &str, seed| {
        let memory = crate::harness::data_limit((name == "c").then_some(QUOTA / 4));
        BootOptions { memory, ..crate::harness::all_in_memory(name, seed) }
    };
    site.cluster.options = options;
    for at in site.running() {
        site.cluster.kill(at);
        site.cluster.start(at);
    }
    site.settle();
    let small = id(&site.cluster, SMALL);
    for keyspace in Keyspace::ALL {
        let client = Client { keyspace, at: 0 };
        if !client.shards(site).iter().any(|it| it.voters.contains(&small)) {
            continue;
        }
        let is_rejected = |number: &u64| {
            site.wait(MOMENT);
            let request = client.large_write(site, &key(*number));
            client.send(site, request).is_err_and(|it| is_rejection(&it))
        };
        let last = (0..VALUES_MAX).find(is_rejected).expect("a refusal");
        site.wait(MOMENT);
        assert_eq!(client.alarms(site), [Alarm { member: small.0, kind: AlarmKind::NoSpace }]);
        assert!(client.shards(site).iter().any(|it| it.out_of_memory == Some(small)));
        client.free(site, last);
        site.wait(MOMENT);
        assert_eq!(client.alarms(site), [], "{client:?}");
        assert_eq!(client.write(site, KEY, "more than before"), Ok(()), "{client:?}");
    }
}

#[test]
fn corrupt_alarm_rejects_writes_until_it_is_disarmed() {
    let site = &mut Site::new(History::Bootstrapped);
    for client in site.clients().into_iter().filter(|it| latches(it.keyspace)) {
        let alarm = Alarm { member: 7, kind: AlarmKind::Corrupt };
        client.run(site, Command::Alarm(AlarmChange { alarm, raise: true }).into()).unwrap();
        assert!(client.write(site, KEY, "refused").is_err(), "{client:?}");
        client.disarm(site);
        client.assert_has_space(site);
    }
}

#[test]
fn write_that_fits_is_accepted_after_a_larger_one_was_rejected() {
    let site = &mut Site::bootstrapped(1);
    let large = "v".repeat(QUOTA as usize * 3 / 5);
    for keyspace in [Keyspace::ZooKeeper, Keyspace::Consul] {
        let client = Client { keyspace, at: 0 };
        client.write(site, &key(0), &large).unwrap();
        assert!(client.write(site, &key(1), &large).is_err_and(|it| is_rejection(&it)));
        assert_eq!(client.write(site, &key(2), "small"), Ok(()), "{keyspace:?}");
    }
}

/// The leaders have plenty of memory, and the data without its history would fit on the small node
/// many times over.
#[test]
fn history_is_compacted_before_it_fills_the_memory_of_any_replica() {
    const LIMIT: u64 = 200_000;
    let site = &mut Site::bootstrapped(3);
    site.cluster.options = |name: &str, seed| {
        let memory = crate::harness::data_limit((name == "c").then_some(LIMIT));
        BootOptions { memory, ..crate::harness::all_in_memory(name, seed) }
    };
    for at in site.running() {
        site.cluster.kill(at);
        site.cluster.start(at);
    }
    site.settle();
    let client = Client { keyspace: Keyspace::ManyShards, at: 0 };
    let value = "v".repeat(2_000);
    for number in 0..3 * LIMIT / value.len() as u64 {
        assert_eq!(client.write(site, &key(number % 10), &value), Ok(()), "write {number}");
        site.wait(Duration::from_millis(20));
    }
}

/// Regression test: the leader cleared the alarm immediately, because it used the free memory
/// measured at its last tick.
#[test]
fn memory_alarm_persists_if_the_limit_is_reached_between_two_ticks() {
    for keyspace in Keyspace::ALL {
        let site = &mut Site::bootstrapped(1);
        site.cluster.options = |name: &str, seed| BootOptions {
            memory: crate::harness::data_limit(Some(QUOTA / 4)),
            ..crate::harness::all_in_memory(name, seed)
        };
        site.cluster.kill(0);
        site.cluster.start(0);
        site.settle();
        let client = Client { keyspace, at: 0 };
        client.write(site, KEY, "awake").unwrap();
        site.wait(MOMENT / 4);
        client.fill_from(site, 0, false);
        site.wait(MOMENT);
        assert_ne!(client.alarms(site), [], "{keyspace:?}");
    }
}
