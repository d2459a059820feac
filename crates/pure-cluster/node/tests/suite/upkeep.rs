//! Tests compaction, quotas and progress notifications in whole clusters.

use crate::harness;
use etcd::OpResult;

use base::limits::SWEEP_PAUSE;
use base::{Revision, WatchKey};
use bytes::Bytes;
use etcd::{
    Alarm, AlarmChange, AlarmKind, Command, Compact, KeyRange, KvError, Query, WatchFilter,
};
use harness::{Cluster, KEYSPACE, about, options, plain, revision};
use node::event::{
    Body, Caller, Consistency, Event, Filter, Request, Response, ServiceResponse, WatchEvent,
    WatchOpen,
};
use node::lane::boot::BootOptions;
use std::time::Duration;

fn write(command: Command) -> Request {
    about(KEYSPACE, Body::Write(command.into()))
}

fn result(response: &Response) -> Result<(), KvError> {
    match response {
        Response::Service(ServiceResponse::Etcd(reply)) => {
            reply.result.as_ref().map(|_| ()).map_err(|why| *why)
        }
        other => panic!("no reply: {other:?}"),
    }
}

fn open(from: Option<u64>) -> WatchOpen {
    WatchOpen {
        caller: Caller::Anonymous,
        keyspace: KEYSPACE,
        shard: None,
        filter: Filter::Etcd(WatchFilter {
            range: KeyRange::One(Bytes::from_static(b"k")),
            no_put: false,
            no_delete: false,
            want_previous: false,
        }),
        from: from.map(Revision),
        credit: 1,
    }
}

fn compact(revision: u64, physical: bool) -> Request {
    write(Command::Compact(Compact { revision: Revision(revision), physical }))
}

#[test]
fn a_watch_from_a_compacted_revision_gets_the_oldest_retained_revision() {
    let mut cluster = Cluster::new();
    for _ in 0..9 {
        cluster.put(0, "k", "v");
    }
    assert_eq!(result(&cluster.execute(1, compact(5, true))), Ok(()));
    assert!(result(&cluster.execute(1, compact(5, false))).is_err());
    assert_eq!(result(&cluster.execute(1, compact(50, false))), Err(KvError::FutureRevision));
    let key = WatchKey(1);
    cluster.step(1, Event::Watch { key, open: open(Some(2)) });
    let told = cluster.watched.iter().map(|(_, event)| event.clone()).collect::<Vec<_>>();
    assert!(matches!(told[0], WatchEvent::Opened { .. }), "{told:?}");
    assert!(matches!(told[1], WatchEvent::NotRetained { oldest: Revision(5) }), "{told:?}");
}

#[test]
fn a_progress_notification_is_sent_only_after_all_pending_events() {
    let mut cluster = Cluster::new();
    cluster.put(0, "k", "1");
    let key = WatchKey(1);
    cluster.step(0, Event::Watch { key, open: open(Some(2)) });
    cluster.step(0, Event::Progress { all: vec![key] });
    assert!(matches!(
        cluster.watched.last(),
        Some((_, WatchEvent::Progress { revision: Revision(2), .. }))
    ));
    cluster.put(0, "k", "2");
    let told = cluster.watched.len();
    cluster.step(0, Event::Progress { all: vec![key] });
    assert_eq!(cluster.watched.len(), told, "no credit, so an event is still to come");
    cluster.step(0, Event::Credit { keys: vec![key], batches: 1 });
    cluster.step(0, Event::Progress { all: vec![key] });
    assert!(matches!(
        cluster.watched.last(),
        Some((_, WatchEvent::Progress { revision: Revision(3), .. }))
    ));
}

#[test]
fn over_quota_writes_are_rejected_until_compaction_and_alarm_disarm() {
    let cluster = Cluster::started(|name, seed| {
        let mut options = options(name, seed);
        options.quota = Some(20_000);
        options
    });
    make_space(cluster, |_| "k");
}

/// Regression test: automatic compaction had already reached the latest revision, so the recovery
/// procedure in the etcd guide failed at its first step.
#[test]
fn recovery_from_a_no_space_alarm_also_works_with_auto_compaction() {
    let cluster = Cluster::started(|name, seed| {
        let mut options = options(name, seed);
        options.quota = Some(20_000);
        options.keep_history = Some(Duration::from_secs(20));
        options
    });
    make_space(cluster, |number| format!("k{number}").leak());
}

/// Writes until the quota is full, waits until automatic compaction frees nothing more, and then
/// follows the recovery procedure in the etcd guide.
fn make_space(mut cluster: Cluster, key: fn(u64) -> &'static str) {
    let rejected = (0..).find_map(|number| result(&cluster.put(0, key(number), "v")).err());
    assert_eq!(rejected, Some(KvError::NoSpace));
    for number in 0..2 {
        assert_eq!(result(&cluster.execute(0, harness::delete(key(number)))), Ok(()));
    }
    let end = cluster.now + Duration::from_secs(30);
    cluster.run(|cluster| cluster.now >= end);
    let alarms = |cluster: &mut Cluster| match cluster
        .execute(1, about(KEYSPACE, Body::Read(Query::Alarms.into())))
    {
        Response::Service(ServiceResponse::Etcd(etcd::Response {
            result: Ok(OpResult::Alarms(alarms)),
            ..
        })) => alarms,
        other => panic!("no alarms: {other:?}"),
    };
    while alarms(&mut cluster).is_empty() {}
    assert_eq!(result(&cluster.put(2, "other", "v")), Err(KvError::NoSpace));
    let Response::Status(status) = cluster.execute(0, plain(Body::Status)) else {
        panic!("no status")
    };
    assert_eq!(result(&cluster.execute(2, compact(status.state.revision.0, true))), Ok(()));
    for alarm in alarms(&mut cluster) {
        assert_eq!(alarm.kind, AlarmKind::NoSpace);
        let off = AlarmChange { alarm: Alarm { ..alarm }, raise: false };
        assert_eq!(result(&cluster.execute(2, write(Command::Alarm(off)))), Ok(()));
    }
    assert_eq!(result(&cluster.put(2, "other", "v")), Ok(()));
}

#[test]
fn history_older_than_the_retention_period_is_compacted_automatically() {
    let mut cluster = Cluster::started(|name, seed| {
        let mut options = options(name, seed);
        options.keep_history = Some(Duration::from_secs(20));
        options
    });
    for _ in 0..5 {
        cluster.put(0, "k", "v");
    }
    let newest = revision(&cluster.put(0, "k", "v"));
    let compacted = |cluster: &mut Cluster| match cluster.execute(
        1,
        about(KEYSPACE, Body::Read(Query::HashKv(None).into())).with(Consistency::EVENTUAL),
    ) {
        Response::Service(ServiceResponse::Etcd(etcd::Response {
            result: Ok(OpResult::HashKv { compacted, .. }),
            ..
        })) => compacted,
        other => panic!("no hash: {other:?}"),
    };
    let end = cluster.now + Duration::from_secs(25);
    cluster.run(|cluster| cluster.now >= end);
    assert_eq!(compacted(&mut cluster), Some(newest));
}

/// Regression test: ten minutes of full load hit the quota, because the history size was only
/// checked every tenth of the retention period, regardless of the write rate.
#[test]
fn auto_compaction_runs_early_when_history_would_exceed_the_quota() {
    if crate::isolation::ran_in_own_process() {
        return;
    }
    let mut cluster = Cluster::started(|name, seed| {
        let mut options = options(name, seed);
        options.quota = Some(20_000);
        options.keep_history = Some(Duration::from_secs(3_600));
        options.sweep_per_turn = 1;
        options
    });
    let keys = ["a", "b", "c", "d", "e"];
    let before = base::check::Mark::HistoryCompactedForSpace.count();
    for key in keys.iter().cycle().take(500) {
        assert_eq!(result(&cluster.put(0, key, "v")), Ok(()), "nobody runs out of room");
    }
    assert!(cluster.now < base::Time::ZERO + Duration::from_secs(360), "before the first look");
    assert!(base::check::Mark::HistoryCompactedForSpace.count() > before + 5);
    for at in 0..3 {
        let Response::Status(status) = cluster.execute(at, plain(Body::Status)) else {
            panic!("no status")
        };
        assert!(status.state.bytes < 20_000 && status.state.alarms.is_empty(), "{status:?}");
        assert!(status.state.bytes > 2_000, "some history is kept: {status:?}");
    }
}

/// Regression test: only the key was counted, although the value is stored again.
#[test]
fn a_put_that_keeps_its_value_does_not_overshoot_the_quota() {
    let mut cluster = Cluster::started(|name, seed| {
        let mut options = options(name, seed);
        options.quota = Some(20_000);
        options.keep_history = None;
        options
    });
    assert_eq!(result(&cluster.put(0, "k", "v".repeat(12_000).leak())), Ok(()));
    let kept = etcd::Put { value: None, ..harness::pair("k", "") };
    assert_eq!(result(&cluster.execute(0, write(Command::Put(kept)))), Err(KvError::NoSpace));
}

/// Regression test: after a compaction, all replicas swept without pausing, which left little CPU
/// for requests.
#[test]
fn a_sweep_pauses_between_slices_unless_a_client_waits_for_it() {
    let mut cluster =
        Cluster::started(|name, seed| BootOptions { sweep_per_turn: 1, ..options(name, seed) });
    (0..100).for_each(|_| _ = revision(&cluster.put(0, "k", "v")));
    let leader = cluster.leader();
    assert_eq!(result(&cluster.execute(leader, compact(50, false))), Ok(()));
    let begun = cluster.now;
    let next = cluster.nodes[leader].as_ref().unwrap().lane.deadline();
    assert!(next > Some(begun) && next <= Some(begun + SWEEP_PAUSE), "{next:?} at {begun:?}");
    assert_eq!(result(&cluster.execute(leader, compact(100, true))), Ok(()));
    assert!(cluster.now < begun + SWEEP_PAUSE);
}
