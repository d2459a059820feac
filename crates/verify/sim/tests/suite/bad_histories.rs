//! Tests the checkers with invalid histories. Each test starts from the same handwritten valid
//! history, introduces one error, and asserts that a checker detects it.
//!
//! The checks that run during a simulation (two leaders in one term, diverging states, conflicting
//! entries at one index, and lack of progress) have their own tests in `check/online/agree.rs`,
//! `record/applied_log.rs` and `check/live.rs`.
#![allow(
    clippy::indexing_slicing,
    clippy::expect_used,
    clippy::panic,
    reason = "in a test a panic is the message"
)]

use base::{Ballot, Index, KeyspaceId, NodeId, Revision, Time};
use consensus::entry::{Entry, EntryKind};
use core::time::Duration;
use etcd::LeaseQuery;
use etcd::{
    Command, Compact, Compare, CompareHow, CompareWith, KeyRange, KeyValue, KvError, LeaseGrant,
    LeaseStatus, OpResult, Put, Query, RangeQuery, Txn, TxnOp,
};
use model::Envelope;
use model::Unavailable;
use node::event::{Consistency, RequestError, Response, ServiceResponse};
use sim::check::etcd::evidence::Evidence;
use sim::check::etcd::lease::ExpiryBounds;
use sim::check::etcd::linear::Housekeeping;
use sim::check::etcd::model::EtcdModel;
use sim::check::etcd::replay;
use sim::record::applied_log::AppliedEntry;
use sim::record::history::without_revision;
use sim::record::history::{
    History, Op, Operation, Outcome, SequenceNumber, Timestamp, WatchHistory,
};

fn at(millis: u64) -> Timestamp {
    Timestamp { time: Time(millis * 1_000_000), order: millis }
}

fn put(key: &'static str, value: &'static str) -> Put {
    Put { key: key.into(), value: Some(value.into()), lease: Some(0), want_previous: false }
}

fn range(range: KeyRange, revision: Option<u64>) -> RangeQuery {
    RangeQuery { revision: revision.map(Revision), ..RangeQuery::of(range) }
}

/// Returns a transaction that acquires the lock if it is free, and records its owner.
fn lock(owner: &'static str) -> Command {
    let free = Compare {
        range: KeyRange::One("lock".into()),
        how: CompareHow::Equal,
        with: CompareWith::Create(0),
    };
    let success = vec![TxnOp::Put(put("lock", owner)), TxnOp::Put(put("owner", owner))];
    let failure = vec![TxnOp::Range(range(KeyRange::One("lock".into()), None))];
    Command::Txn(Txn { compare: vec![free], success, failure })
}

const GRANT: Command = Command::LeaseGrant(LeaseGrant { id: 7, ttl_s: 1 });

/// Builds a history, using the reference model to compute the responses.
#[derive(Default)]
struct HistoryBuilder {
    model: EtcdModel,
    log: Vec<AppliedEntry>,
    ops: Vec<Op>,
}

impl HistoryBuilder {
    fn op(&mut self, what: Operation, from: u64, to: u64, response: Response) {
        let complete = Some(at(to));
        let outcome = Outcome::Ok(response);
        let client = 0;
        let node = 0;
        let process = None;
        let applied_then = self.log.len();
        let invoke = at(from);
        self.ops.push(Op { client, node, process, what, invoke, complete, applied_then, outcome });
    }

    fn line(
        &mut self,
        requested: Option<usize>,
        number: SequenceNumber,
        time: u64,
        command: &Command,
    ) {
        let envelope = Envelope {
            keyspace: KeyspaceId(1),
            wall_ms: requested.map_or(0, replay::tag),
            sequence: number,
            ..Envelope::default()
        };
        let entry = Entry {
            index: Index(self.log.len() as u64 + 1),
            ballot: Ballot::new(1, NodeId(1)),
            kind: EntryKind::Command,
            log_time: time,
            body: model::machine::entry::encode::<etcd::Data>(&envelope, command),
        };
        self.log.push(AppliedEntry { entry, at: at(time) });
    }

    /// Adds a write that is invoked at `from`, applied 5 ms later, and acknowledged after another 5
    /// ms.
    fn write(&mut self, number: SequenceNumber, from: u64, command: Command) {
        let requested = self.ops.len();
        self.line(Some(requested), number, from + 5, &command);
        let reply = self.model.apply(number, from + 5, &command).expect("apply next command");
        self.op(
            Operation::Write(command, number),
            from,
            from + 10,
            Response::Service(ServiceResponse::Etcd(reply)),
        );
    }

    fn read(&mut self, from: u64, query: RangeQuery, level: Consistency) {
        let query = Query::Range(query);
        let reply = self.model.read(self.model.revision(), &self.model.unversioned(), &query);
        self.op(
            Operation::Read(query, level),
            from,
            from + 10,
            Response::Service(ServiceResponse::Etcd(reply)),
        );
    }

    fn lease(&mut self, from: u64, ttl_s: u64) {
        let status = LeaseStatus { ttl_s, remaining_ms: ttl_s * 1_000 };
        let what = Operation::Lease(LeaseQuery { id: 7, renew: true });
        self.op(
            what,
            from,
            from + 10,
            without_revision(OpResult::Lease { status, keys: Vec::new() }),
        );
    }
}

// The indexes of the operations in the valid history.
const WROTE_B: usize = 1;
const READ_B: usize = 2;
const LOCKED: usize = 3;
const LOCKED_OUT: usize = 4;
const RENEWED: usize = 6;
const READ_OLD: usize = 7;
const READ_KEPT: usize = 9;
const FIRST_TRY: usize = 10;
const RETRY: usize = 11;
const READ_ALL: usize = 12;
const LOST: usize = 13;

fn good() -> Evidence {
    let mut scribe = HistoryBuilder::default();
    let k = KeyRange::One("k".into());
    let all = KeyRange::From("\0".into());
    let strict = Consistency::LINEARIZABLE;
    scribe.write(None, 10, Command::Put(put("k", "a")));
    scribe.write(None, 30, Command::Put(put("k", "b")));
    scribe.read(50, range(k.clone(), None), strict);
    scribe.write(None, 70, lock("one"));
    scribe.write(None, 90, lock("two"));
    scribe.write(None, 110, GRANT);
    scribe.lease(500, 1);
    scribe.read(520, range(k.clone(), Some(2)), strict);
    let compact = Compact { revision: Revision(3), physical: false };
    scribe.write(None, 540, Command::Compact(compact));
    scribe.read(560, range(k, Some(3)), strict);
    let numbered = Command::Put(put("k", "c"));
    scribe.write(Some((9, 1)), 580, numbered.clone());
    scribe.write(Some((9, 1)), 600, numbered);
    scribe.read(620, range(all.clone(), None), Consistency::EVENTUAL);
    scribe.write(None, 640, Command::Put(put("k", "lost")));
    let lost = scribe.ops.last_mut().expect("last operation");
    lost.outcome = Outcome::Unknown;
    lost.complete = None;
    scribe.line(None, None, 1_510, &Command::LeaseExpire { ids: vec![7] });
    let mut watch_history = WatchHistory::new(0, all, Some(Revision(2)));
    watch_history.batches = scribe.model.history().to_vec();
    // An event at a compacted revision may omit the previous value. This history includes it.
    watch_history.progress = vec![(Revision(4), 3), (Revision(6), 5)];
    let mut ours = WatchHistory::new(1, KeyRange::One("lock".into()), Some(Revision(2)));
    ours.batches = vec![(Revision(4), vec![watch_history.batches[2].1[0].clone()])];
    Evidence {
        applied_indexes: vec![Index(scribe.log.len() as u64); 3],
        history: History { ops: scribe.ops, watch_histories: vec![watch_history, ours] },
        log: scribe.log,
        complete_watches: vec![0, 1],
        housekeeping: Housekeeping::default(),
        clock_rate_max: 1_000,
        expiry: ExpiryBounds {
            quiet: Time::ZERO,
            late_arrivals: Vec::new(),
            slow: 1_000,
            slack: Duration::from_millis(100),
            failover: None,
        },
        disk_was_full: false,
    }
}

/// Applies `damage` to the valid history, and returns the violations that the checkers report, one
/// per line.
fn says(damage: impl FnOnce(&mut Evidence)) -> String {
    let mut evidence = good();
    damage(&mut evidence);
    evidence.check_all().iter().map(|it| format!("{it}\n")).collect()
}

fn respond(evidence: &mut Evidence, op: usize) -> &mut etcd::Response {
    match &mut evidence.history.ops[op].outcome {
        Outcome::Ok(Response::Service(ServiceResponse::Etcd(reply))) => reply,
        other => panic!("{other:?} is not a keyspace response"),
    }
}

fn pairs(evidence: &mut Evidence, op: usize) -> &mut Vec<KeyValue> {
    match &mut respond(evidence, op).result {
        Ok(OpResult::Range(range)) => &mut range.kvs,
        other => panic!("{other:?} is not a range response"),
    }
}

/// Removes the log entry at position `place`.
fn lose(evidence: &mut Evidence, place: usize) {
    drop(evidence.log.remove(place));
    evidence.applied_indexes = vec![Index(evidence.log.len() as u64); 3];
}

fn pair(evidence: &mut Evidence, batch: usize, with: impl FnOnce(&mut KeyValue)) {
    let change = &mut evidence.history.watch_histories[0].batches[batch].1[0];
    let mut kv = KeyValue::from(change.kv.clone());
    with(&mut kv);
    change.kv = kv.into();
}

#[test]
fn the_good_history_passes() {
    assert_eq!(says(|_| ()), "");
}

#[test]
fn lost_write_is_detected() {
    assert!(
        says(|it| lose(it, WROTE_B)).contains("linear: an acknowledged write is not in the log")
    );
    let seen = says(|it| lose(it, 8));
    assert!(seen.contains("watch: "), "a watch reported a write with an unknown outcome: {seen}");
    let unseen = says(|it| {
        lose(it, 8);
        it.history.watch_histories[0].batches.pop();
        it.history.watch_histories[0].progress.pop();
    });
    assert_eq!(unseen, "", "an unobserved write may never have happened");
}

#[test]
fn write_missing_on_one_node_is_detected() {
    assert!(
        says(|it| it.applied_indexes[1] = Index(3))
            .contains("durable: n2 applied entries up to i3")
    );
}

#[test]
fn stale_read_is_detected() {
    let stale = says(|it| {
        let old = respond(it, READ_OLD).clone();
        let OpResult::Range(old) = old.result.expect("a range") else { panic!("a range") };
        *respond(it, READ_B) =
            etcd::Response { revision: Revision(2), result: Ok(OpResult::Range(old)) };
    });
    assert!(stale.contains("linear") && stale.contains("stale"), "{stale}");
}

#[test]
fn dirty_read_is_detected() {
    let dirty = says(|it| pairs(it, READ_B)[0].value = "never".into());
    assert!(dirty.contains("does not match any state"), "{dirty}");
    let early = says(|it| it.history.ops[READ_B].applied_then = 1);
    assert!(early.contains("does not match any state"), "no node had applied the write: {early}");
}

#[test]
fn write_applied_twice_is_detected() {
    let twice = says(|it| {
        let again = it.log[WROTE_B].clone();
        it.log.insert(2, again);
        it.applied_indexes = vec![Index(it.log.len() as u64); 3];
    });
    assert!(twice.contains("linear") && twice.contains("in the log twice"), "{twice}");
}

#[test]
fn retry_with_a_different_response_is_detected() {
    let twice = says(|it| respond(it, RETRY).revision = Revision(6));
    assert!(
        twice.contains("retries:") && twice.contains("did not get the original response"),
        "{twice}"
    );
    let other = says(|it| respond(it, FIRST_TRY).result = Err(KvError::NoSpace));
    assert!(other.contains("retries:") && other.contains("got different responses"), "{other}");
}

#[test]
fn applied_write_that_was_reported_as_failed_is_detected() {
    let there = says(|it| {
        it.history.ops[LOST].outcome =
            Outcome::Failed(RequestError::Unavailable(Unavailable::NoLeader));
        it.history.ops[LOST].complete = Some(at(650));
    });
    assert!(there.contains("reported as failed"), "{there}");
}

#[test]
fn write_that_no_client_requested_is_detected() {
    let there = says(|it| it.log[0].entry.body = it.log[1].entry.body.clone());
    assert!(there.contains("no client requested"), "{there}");
    let before = says(|it| it.log[0].at = at(5));
    assert!(before.contains("no client requested"), "{before}");
}

#[test]
fn writes_that_violate_real_time_order_are_detected() {
    let turned = says(|it| it.log.swap(0, 1));
    assert!(turned.contains("linear"), "{turned}");
}

#[test]
fn decreasing_revision_is_detected() {
    let back = says(|it| {
        let old = pairs(it, READ_KEPT).clone();
        let kvs = pairs(it, READ_ALL);
        kvs.retain(|kv| kv.key != "k");
        kvs.splice(0..0, old);
        respond(it, READ_ALL).revision = Revision(4);
    });
    assert!(
        back.contains("linear") && back.contains("stale"),
        "a member had already reported a later revision: {back}"
    );
    let zero = says(|it| respond(it, WROTE_B).revision = Revision(2));
    assert!(zero.contains("wrong response"), "{zero}");
}

#[test]
fn two_lock_holders_are_detected() {
    let two = says(|it| respond(it, LOCKED_OUT).result = respond(it, LOCKED).result.clone());
    assert!(two.contains("linear") && two.contains("wrong response"), "{two}");
}

#[test]
fn partially_visible_transaction_is_detected() {
    let read = says(|it| pairs(it, READ_ALL).retain(|kv| kv.key != "owner"));
    assert!(read.contains("does not match any state"), "{read}");
    let watched = says(|it| drop(it.history.watch_histories[0].batches[2].1.pop()));
    assert!(watched.contains("watch"), "{watched}");
}

#[test]
fn wrong_historical_read_is_detected() {
    let wrong = says(|it| pairs(it, READ_OLD)[0].value = "b".into());
    assert!(wrong.contains("does not match any state"), "{wrong}");
}

#[test]
fn retained_revision_reported_as_compacted_is_detected() {
    let taken = |it: &mut Evidence| {
        respond(it, READ_KEPT).result = Err(KvError::Compacted { oldest: Revision(4) });
    };
    assert!(says(taken).contains("does not match any state"));
    let broken = |oldest| {
        says(move |it| {
            let watch_history = &mut it.history.watch_histories[0];
            watch_history.batches.clear();
            watch_history.progress.clear();
            watch_history.compacted = Some((Revision(oldest), usize::MAX));
        })
    };
    assert_eq!(broken(3), "", "a watch on compacted history may fail");
    assert!(broken(4).contains("watch") && broken(4).contains("cancelled as compacted"));
}

type Damage = fn(&mut WatchHistory);

#[test]
fn reordered_duplicate_missing_or_unwatched_events_are_detected() {
    let kinds: [(&str, Damage); 12] = [
        ("out of order", |it| it.batches.swap(0, 1)),
        ("repeated", |it| it.batches.insert(1, it.batches[0].clone())),
        ("missing", |it| drop(it.batches.remove(1))),
        ("missing at the beginning", |it| drop(it.batches.remove(0))),
        ("missing at the end", |it| {
            it.batches.pop();
            it.progress.pop();
        }),
        ("torn over two batches", |it| {
            let rest = it.batches[2].1.pop().expect("two changes");
            it.batches.insert(3, (it.batches[2].0, vec![rest]));
        }),
        ("turned inside a revision", |it| it.batches[2].1.reverse()),
        ("of another key", |it| it.range = KeyRange::One("k".into())),
        ("filtered out", |it| it.no_put = true),
        ("a wrong kind", |it| it.batches[1].1[0].deleted = true),
        ("of another revision", |it| it.batches[1].0 = Revision(7)),
        ("from before the beginning", |it| it.from = Some(Revision(3))),
    ];
    for (name, damage) in kinds {
        let text = says(|it| damage(&mut it.history.watch_histories[0]));
        assert!(text.contains("watch: "), "{name}: {text}");
    }
}

#[test]
fn wrong_prev_kv_in_a_watch_event_is_detected() {
    for batch in [0, 1, 3, 4] {
        let text = says(|it| {
            let change = &mut it.history.watch_histories[0].batches[batch].1[0];
            let other = change.kv.clone();
            change.previous = change.previous.is_none().then_some(other);
        });
        let gone = batch == 1;
        assert!(text.contains("watch: ") != gone, "batch {batch}, compacted: {gone}: {text}");
    }
    let unasked = says(|it| it.history.watch_histories[0].want_previous = false);
    assert!(unasked.contains("watch: "), "{unasked}");
}

#[test]
fn wrong_create_revision_or_version_in_a_watch_event_is_detected() {
    let created = says(|it| pair(it, 1, |kv| (kv.create, kv.version) = (kv.modified, 1)));
    assert!(created.contains("watch: "), "{created}");
    let changed = says(|it| pair(it, 2, |kv| (kv.create, kv.version) = (Revision(2), 2)));
    assert!(changed.contains("watch: "), "{changed}");
    let version = says(|it| pair(it, 1, |kv| kv.version += 1));
    assert!(version.contains("watch: "), "{version}");
}

#[test]
fn premature_progress_notification_is_detected() {
    let early = says(|it| it.history.watch_histories[0].progress[0] = (Revision(5), 3));
    assert!(early.contains("watch: ") && early.contains("early progress notification"), "{early}");
    let future = says(|it| it.history.watch_histories[1].progress = vec![(Revision(99), 1)]);
    assert!(future.contains("early progress notification"), "{future}");
}

#[test]
fn early_lease_expiry_is_detected() {
    let last = |it: &mut Evidence, millis| {
        let line = it.log.last_mut().expect("last log entry");
        line.at = at(millis);
        line.entry.log_time = millis;
    };
    assert_eq!(says(|it| last(it, 1_500)), "");
    assert!(says(|it| last(it, 1_499)).contains("but had to last until"));
    let perhaps = says(|it| {
        it.history.ops[RENEWED].outcome = Outcome::Unknown;
        it.expiry.quiet = at(510).time;
    });
    assert_eq!(perhaps, "", "a renewal with an unknown outcome may have succeeded");
}

#[test]
fn late_or_missing_lease_expiry_is_detected() {
    let left = says(|it| lose(it, 9));
    assert!(left.contains("lease: these leases never expired"), "{left}");
    let late = says(|it| {
        let line = it.log.last_mut().expect("last log entry");
        line.at = at(1_620);
        line.entry.log_time = 1_620;
    });
    assert!(late.contains("but had to expire by"), "{late}");
}

#[test]
fn renewal_of_an_expired_lease_is_detected() {
    let renewed = says(|it| {
        let mut late = it.history.ops[RENEWED].clone();
        late.invoke = at(1_600);
        late.complete = Some(at(1_610));
        late.applied_then = it.log.len();
        let mut seen = late.clone();
        seen.invoke = at(1_520);
        seen.complete = Some(at(1_530));
        seen.what = Operation::Leases;
        seen.outcome = Outcome::Ok(without_revision(OpResult::Leases(Vec::new())));
        it.history.ops.extend([seen, late]);
    });
    assert!(renewed.contains("linear: "), "{renewed}");
    assert!(
        renewed.contains("unversioned: the responses about lease 7"),
        "should also be detected without the log: {renewed}"
    );
}

#[test]
fn log_time_that_decreases_or_runs_too_fast_is_detected() {
    assert!(says(|it| it.log[4].entry.log_time = 1).contains("clock: "));
    assert!(says(|it| it.log[0].entry.log_time = 20).contains("clock: "));
}

#[test]
fn unjustified_rejection_is_detected() {
    let rejected = says(|it| {
        let mut op = it.history.ops[LOST].clone();
        op.outcome = Outcome::Failed(RequestError::Unavailable(Unavailable::NoSpace));
        op.complete = Some(at(700));
        it.history.ops.push(op);
    });
    assert!(
        rejected.contains("rejections: a request was rejected for no valid reason"),
        "{rejected}"
    );
}
