//! Tests the ZooKeeper API in the simulator. Each checker is tested with invalid histories, and the
//! last test runs full simulations.

use base::check::Mark;
use base::{Revision, Time};
use sim::check::zookeeper::{
    Call, ConnectionHistory, History, LockHold, Log, Requested, SessionEnd, Transaction, check,
};
use sim::params::{ProtocolKind, Theme};
use sim::record::counts::Counts;
use sim::reference::log::Logged;
use sim::{Options, run};
use zookeeper::{
    Acl, Attachment, Change, Code, Command, Event, Mode, Op, Outcome, Read, Reply, Stat, WatchKind,
    permission,
};

const WRITER: Attachment = Attachment { id: 1, owner: Revision(1) };
const READER: Attachment = Attachment { id: 2, owner: Revision(2) };
const MOVED_READER: Attachment = Attachment { id: 2, owner: Revision(8) };
const FIRST: &str = "/q/0000000000";
const SECOND: &str = "/q/0000000001";

fn change(zxid: u64, event: Event, path: &'static str) -> Change {
    Change { zxid: Revision(zxid), event, path: path.into(), acls: [].into() }
}

fn call(requested: Requested, zxid: u64, outcome: Outcome) -> Call {
    let reply = Some(Reply { zxid: Revision(zxid), outcomes: vec![outcome] });
    let sent = Time(zxid);
    let responded = Some(Time(zxid));
    Call { requested, sent, newest: Revision::ZERO, events: Vec::new(), responded, reply }
}

fn create(zxid: u64, path: &'static str, mode: Mode) -> Call {
    let is_sequential = mode == Mode::Ephemeral;
    let stem = if is_sequential { "/q/" } else { path };
    let acls = [Acl::world(permission::ALL)].into();
    let op = Op::Create { path: stem.into(), data: None, acls, mode, is_sequential };
    call(Requested::Write(vec![op]), zxid, Outcome::Created { path: path.into(), stat: stat(zxid) })
}

fn stat(zxid: u64) -> Stat {
    Stat { mzxid: zxid.cast_signed(), ..Stat::default() }
}

fn children(zxid: u64, count: usize) -> Call {
    let names = [FIRST, SECOND].into_iter().take(count).map(|it| it.split_at(3).1).collect();
    let read = Read::Children { path: "/q".into(), watch: true };
    let count = count as i32;
    let stat = Stat {
        czxid: 3,
        pzxid: 3 + i64::from(count),
        cversion: count,
        num_children: count,
        ..stat(3)
    };
    call(Requested::Read(vec![read]), zxid, Outcome::Children { names, stat })
}

fn connection(session: Attachment, calls: Vec<Call>) -> ConnectionHistory {
    let client = session.id as usize;
    let events = Vec::new();
    ConnectionHistory { client, session: Some(session), calls, events, trusted_until: Time(6) }
}

/// Returns the commands for [`good`], which have zxids 1 to 8.
fn commands(writes: &[Call]) -> Vec<Logged<Command>> {
    let connect =
        |id| Command::Connect { id, secret: "".into(), timeout_ms: 1, seen: 0, source: 0 };
    let transactions = writes.iter().filter_map(|it| {
        if let Requested::Write(ops) = &it.requested { Some(ops.clone()) } else { None }
    });
    let write = |ops| Command::Write {
        session: WRITER,
        credentials: [].into(),
        time_ms: 0,
        transactions: vec![ops],
    };
    let rest = [
        Command::Configure { text: "x".into(), after: 0 },
        Command::Expire { ids: vec![1] },
        connect(2),
    ];
    let all = [connect(0), connect(0)].into_iter().chain(transactions.map(write)).chain(rest);
    all.zip(1..)
        .map(|(command, log_time)| Logged { command, log_time, at: Time(log_time), repeats: None })
        .collect()
}

/// Returns a valid history. A writer creates two ephemeral znodes, and then its session expires. A
/// reader watches the znodes, and is reconnecting when they are deleted.
fn good() -> (History, Log) {
    let writes = vec![
        create(3, "/q", Mode::Persistent),
        create(4, FIRST, Mode::Ephemeral),
        create(5, SECOND, Mode::Ephemeral),
    ];
    let event = change(4, Event::Children, "/q");
    let reads = vec![
        children(3, 0),
        Call { events: vec![event.clone()], ..children(5, 2) },
        call(Requested::Sync, 6, Outcome::Done),
    ];
    let again = Read::Watch { path: "/q".into(), kind: WatchKind::Children, since: 6 };
    let missed = Outcome::Missed { path: "/q".into(), event: Event::Children };
    let transactions =
        writes.iter().filter_map(|it| match (it.requested.clone(), it.reply.clone()?) {
            (Requested::Write(ops), reply) => Some(Transaction { session: WRITER, ops, reply }),
            _ => None,
        });
    let log = Log {
        commands: commands(&writes),
        changes: vec![
            change(3, Event::Created, "/q"),
            change(4, Event::Created, FIRST),
            event,
            change(5, Event::Created, SECOND),
            change(5, Event::Children, "/q"),
            change(7, Event::Deleted, FIRST),
            change(7, Event::Deleted, SECOND),
            change(7, Event::Children, "/q"),
            change(8, Event::Detached { id: 2 }, "/"),
        ],
        transactions: transactions.collect(),
        attachments: vec![WRITER, READER, MOVED_READER],
        ends: [(1, SessionEnd { zxid: Revision(7), expired: Some(Time(7)) })].into(),
        leader_changes: Vec::new(),
    };
    let connections = vec![
        connection(WRITER, writes),
        connection(READER, reads),
        connection(MOVED_READER, vec![call(Requested::SetWatches(vec![again]), 8, missed)]),
    ];
    let hold = |session, from, until| LockHold { session, from: Time(from), until: Time(until) };
    (History { connections, holds: vec![hold(2, 8, 9), hold(1, 4, 6)], disk_was_full: false }, log)
}

#[track_caller]
fn assert_found(checker: &str, damage: impl FnOnce(&mut History, &mut Log)) {
    let (mut history, mut log) = good();
    assert_eq!(check(&history, &log), []);
    damage(&mut history, &mut log);
    let found = check(&history, &log);
    assert!(found.iter().any(|it| it.checker == format!("zookeeper/{checker}")), "{found:?}");
}

#[test]
fn lost_duplicate_reordered_or_rejected_but_applied_write_is_detected() {
    assert_found("writes", |_, log| log.transactions.truncate(2));
    assert_found("writes", |_, log| log.transactions.extend_from_within(2..));
    assert_found("writes", |_, log| log.transactions.swap(1, 2));
    assert_found("writes", |history, _| history.connections[0].calls[2].reply = None);
    // Of several unacknowledged writes, the first is lost but the later ones are applied.
    assert_found("writes", |history, log| {
        history.connections[0]
            .calls
            .iter_mut()
            .for_each(|it| (it.responded, it.reply) = (None, None));
        log.transactions.remove(0);
    });
    // A read observes a write that the client only sends afterwards.
    assert_found("writes", |history, _| history.connections[0].calls.insert(1, children(4, 1)));
}

#[test]
fn response_with_an_out_of_order_zxid_is_detected() {
    assert_found("zxids", |history, _| history.connections[1].calls.push(children(4, 1)));
    assert_found("zxids", |history, _| history.connections[2].calls.insert(0, children(5, 2)));
    assert_found("zxids", |history, _| history.connections[1].calls[2].newest = Revision(7));
    assert_found("zxids", |history, _| history.connections[0].calls[0].newest = Revision(4));
    assert_found("zxids", |history, _| history.connections[2].calls.push(children(9, 0)));
    // A response has a lower zxid than an event that was delivered before it.
    assert_found("zxids", |history, _| {
        history.connections[1].calls[1].reply = children(3, 0).reply;
    });
}

#[test]
fn session_served_after_its_end_or_rejected_before_it_is_detected() {
    assert_found("sessions", |history, _| history.connections[0].calls.push(children(7, 0)));
    assert_found("sessions", |history, _| history.connections[1].calls.push(children(8, 0)));
    assert_found("sessions", |_, log| log.transactions[2].reply.zxid = Revision(8));
    assert_found("sessions", |history, _| {
        history.connections[2].calls.push(call(
            Requested::Connect(2),
            8,
            Code::SessionExpired.into(),
        ));
    });
}

#[test]
fn read_that_does_not_match_its_zxid_is_detected() {
    assert_found("reads", |history, _| history.connections[1].calls[1] = children(5, 1));
    for outcome in [Code::NoNode.into(), Outcome::Stat { stat: stat(3) }] {
        let read = Requested::Read(vec![Read::Exists { path: FIRST.into(), watch: false }]);
        assert_found("reads", |history, _| {
            history.connections[1].calls.push(call(read, 6, outcome))
        });
    }
}

#[test]
fn ephemeral_znode_deleted_early_late_or_never_is_detected() {
    assert_found("ephemerals", |_, log| log.changes[5].zxid = Revision(6));
    assert_found("ephemerals", |_, log| drop(log.changes.remove(6)));
    assert_found("ephemerals", |_, log| log.changes[6..].iter_mut().for_each(|it| it.zxid.0 += 1));
    assert_found("ephemerals", |_, log| log.ends.clear());
}

#[test]
fn duplicate_sequence_number_is_detected() {
    assert_found("sequence", |_, log| {
        log.transactions[2].reply.outcomes = log.transactions[1].reply.outcomes.clone();
    });
}

#[test]
fn lost_late_duplicate_or_unwatched_event_is_detected() {
    let event = |zxid| change(zxid, Event::Children, "/q");
    assert_found("watch", |history, _| history.connections[1].calls[1].events.clear());
    assert_found("watch", |history, _| {
        let calls = &mut history.connections[1].calls;
        calls[2].events = std::mem::take(&mut calls[1].events);
    });
    assert_found("watch", |history, _| history.connections[1].calls[1].events.push(event(4)));
    // A one-shot watch fires twice.
    assert_found("watch", |history, _| history.connections[1].calls[1].events.push(event(5)));
    assert_found("watch", |history, _| history.connections[0].events.push(event(7)));
    // A re-registered watch does not report the event that it missed.
    assert_found("watch", |history, _| {
        history.connections[2].calls[0].reply.as_mut().unwrap().outcomes = vec![Outcome::Done];
    });
    // The event is also missed if the client re-registers with a zxid whose events it never
    // received.
    assert_found("watch", |history, _| {
        let again = Read::Watch { path: "/q".into(), kind: WatchKind::Children, since: 7 };
        history.connections[2].calls[0] =
            call(Requested::SetWatches(vec![again]), 8, Outcome::Done);
    });
}

#[test]
fn two_lock_holders_or_early_session_expiry_are_detected() {
    assert_found("lock", |history, _| history.holds[1].until = Time(9));
    assert_found("trust", |history, _| history.connections[0].trusted_until = Time(8));
}

#[test]
#[ignore = "long"]
fn sessions_keep_their_guarantees_while_they_move_expire_and_lose_leaders() {
    let mut sum = Counts::default();
    for protocol in ProtocolKind::ALL.iter().copied() {
        for seed in 0..4 {
            let report = run(Options {
                seed,
                theme: Some(Theme::ZooKeeper),
                protocol,
                ..Options::default()
            });
            assert!(report.passed(), "{report}");
            sum += report.counts;
        }
    }
    let Counts { sessions_expired, sessions_moved, missed_events, .. } = sum;
    let Counts { lock_handovers, failover_writes, .. } = sum;
    let reached =
        [sessions_expired, sessions_moved, missed_events, lock_handovers, failover_writes];
    assert!(!reached.contains(&0), "the seeds did not cover everything:\n{sum}");
    for mark in [Mark::SessionMoved, Mark::EphemeralsDeleted, Mark::MultiUndone, Mark::OutputHeld] {
        assert!(mark.count() > 0, "no seed has reached {mark:?}");
    }
}
