//! Tests large numbers of watches. Each watch receives every event, but only a bounded number of
//! watches is served per turn.

use crate::harness::{Cluster, KEYSPACE, plain, put, revision};
use base::limits::WATCH_BACKLOG_BYTES_MAX;
use base::prng::Prng;
use base::{Revision, WatchKey};
use bytes::Bytes;
use etcd::{Command, Compact, KeyRange, WatchFilter};
use node::event::{Body, Caller, Event, Events, Filter, WatchEvent, WatchOpen};
use std::collections::BTreeMap;

/// More watches than one turn can serve.
const MANY: u64 = 2000;
const PLENTY: u32 = 1000;

pub(crate) fn open(range: KeyRange, from: Option<u64>, credit: u32) -> WatchOpen {
    WatchOpen {
        caller: Caller::Anonymous,
        keyspace: KEYSPACE,
        shard: None,
        filter: Filter::Etcd(WatchFilter {
            range,
            no_put: false,
            no_delete: false,
            want_previous: false,
        }),
        from: from.map(Revision),
        credit,
    }
}

fn one(key: &'static str) -> KeyRange {
    KeyRange::One(Bytes::from_static(key.as_bytes()))
}

fn all() -> KeyRange {
    KeyRange::Span { start: Bytes::from_static(b"a"), end: Bytes::from_static(b"z") }
}

/// Returns the revisions that each watch has received, in order.
fn told(cluster: &Cluster) -> BTreeMap<WatchKey, Vec<u64>> {
    let mut told = BTreeMap::<_, Vec<u64>>::new();
    for (key, event) in &cluster.watched {
        if let WatchEvent::Changes { changes: Events::Etcd(batches), .. } = event {
            told.entry(*key).or_default().extend(batches.iter().map(|it| it.revision.0));
        }
    }
    told
}

fn put_at(cluster: &mut Cluster, key: &'static str) -> u64 {
    let response = cluster.put(0, key, "v");
    revision(&response).0
}

/// Returns true if the lane has pending work.
fn is_due(cluster: &Cluster) -> bool {
    let lane = &cluster.nodes[0].as_ref().unwrap().lane;
    lane.deadline().is_some_and(|deadline| deadline <= cluster.now)
}

fn pages(cluster: &Cluster) -> usize {
    let page = |(_, event): &&(_, WatchEvent)| matches!(event, WatchEvent::Changes { .. });
    cluster.watched.iter().filter(page).count()
}

#[test]
fn a_turn_notifies_a_bounded_number_of_watches_and_later_turns_the_rest() {
    let mut cluster = Cluster::new();
    let revision = put_at(&mut cluster, "k");
    for key in 0..MANY {
        let open = open(all(), Some(revision + 1), PLENTY);
        cluster.step(0, Event::Watch { key: WatchKey(key), open });
    }
    cluster.watched.clear();
    let revision = put_at(&mut cluster, "k");
    let first = pages(&cluster);
    assert!(first < MANY as usize, "one turn told {first}");
    let mut before = first;
    while pages(&cluster) < MANY as usize {
        assert!(is_due(&cluster), "somebody was forgotten");
        cluster.step(0, Event::Timeout);
        let now = pages(&cluster);
        assert!(now > before && now - before <= 512, "{before} then {now}");
        before = now;
    }
    assert!(told(&cluster).values().all(|told| *told == [revision]));
    // All watches served in one turn share the same event batch.
    let [
        (_, WatchEvent::Changes { changes: Events::Etcd(a), .. }),
        (_, WatchEvent::Changes { changes: Events::Etcd(b), .. }),
    ] = &cluster.watched[..2]
    else {
        panic!("events")
    };
    assert!(std::ptr::eq(a.as_ptr(), b.as_ptr()));
}

#[test]
fn a_lone_watch_is_not_starved_by_a_large_cohort() {
    let mut cluster = Cluster::new();
    let mut next = put_at(&mut cluster, "k") + 1;
    for key in 0..MANY {
        let open = open(all(), Some(next), PLENTY);
        cluster.step(0, Event::Watch { key: WatchKey(key), open });
    }
    let lonely = WatchKey(MANY);
    cluster.step(0, Event::Watch { key: lonely, open: open(one("rare"), Some(next), PLENTY) });
    // Write in every turn, so that there is never an idle turn.
    for _ in 0..8 {
        put_at(&mut cluster, "k");
    }
    next = put_at(&mut cluster, "rare");
    for _ in 0..4 {
        put_at(&mut cluster, "k");
    }
    assert_eq!(told(&cluster).get(&lonely), Some(&vec![next]));
}

#[test]
fn each_watch_gets_every_event_once_while_others_open_and_close() {
    let mut cluster = Cluster::new();
    let mut prng = Prng::new(7);
    let mut open_now = BTreeMap::<u64, (usize, u64, u32)>::new();
    let mut opened = 0;
    let ranges = [one("a"), one("b"), all(), one("never")];
    let names = ["a", "b"];
    let mut written = Vec::new();
    let mut newest = put_at(&mut cluster, "x");
    for _ in 0..600 {
        match prng.below(5) {
            0 => {
                let kind = prng.below(4) as usize;
                let back = prng.below(4);
                let from = newest + 2 - back.min(newest);
                let credit = prng.below(3) as u32;
                let key = WatchKey(opened);
                let open = open(ranges[kind].clone(), Some(from), credit);
                cluster.step(0, Event::Watch { key, open });
                open_now.insert(opened, (kind, from, credit));
                opened += 1;
            }
            1 => {
                let at = prng.below(opened.max(1));
                if prng.chance(1, 4) && open_now.remove(&at).is_some() {
                    cluster.step(0, Event::Unwatch { key: WatchKey(at) });
                    cluster.watched.retain(|(key, _)| key.0 != at);
                } else if open_now.contains_key(&at) {
                    cluster.step(0, Event::Credit { keys: vec![WatchKey(at)], batches: 2 });
                }
            }
            _ => {
                let name = prng.below(2) as usize;
                newest = put_at(&mut cluster, names[name]);
                written.push((newest, name));
            }
        }
    }
    let keys = open_now.keys().copied().map(WatchKey).collect();
    cluster.step(0, Event::Credit { keys, batches: PLENTY });
    while is_due(&cluster) {
        cluster.step(0, Event::Timeout);
    }
    let told = told(&cluster);
    assert!(open_now.len() > 20, "{}", open_now.len());
    for (at, (kind, from, _)) in open_now {
        let wants = |name: usize| kind == 2 || kind == name;
        let wanted = written.iter().filter(|(revision, name)| *revision >= from && wants(*name));
        let wanted: Vec<u64> = wanted.map(|(revision, _)| *revision).collect();
        // Ignore events from before this test's first put.
        let heard = told.get(&WatchKey(at)).cloned().unwrap_or_default();
        let heard: Vec<u64> = heard.into_iter().filter(|it| *it >= written[0].0).collect();
        assert_eq!(heard, wanted, "watch {at} of {kind} from {from}");
    }
}

#[test]
fn watches_served_in_later_turns_share_the_same_event_batch() {
    let mut cluster = Cluster::new();
    let revision = put_at(&mut cluster, "k");
    for key in 0..MANY {
        cluster
            .step(0, Event::Watch { key: WatchKey(key), open: open(all(), Some(revision + 1), 1) });
    }
    cluster.watched.clear();
    while pages(&cluster) < MANY as usize {
        put_at(&mut cluster, "k");
    }
    let page = |(_, event): &(_, WatchEvent)| match event {
        WatchEvent::Changes { changes: Events::Etcd(batches), .. } => batches.as_ptr(),
        other => panic!("{other:?}"),
    };
    let pages: Vec<_> = cluster.watched.iter().map(page).collect();
    assert_eq!(pages.len(), MANY as usize, "nobody had room for more");
    assert!(pages.iter().all(|page| std::ptr::eq(*page, pages[0])), "made once");
}

/// Returns a cluster in which many watches have used up the node's time budget in the middle of a
/// page. The clock is stopped.
fn spent() -> Cluster {
    let mut cluster = Cluster::new();
    let revision = put_at(&mut cluster, "k");
    for key in 0..MANY {
        let open = open(all(), Some(revision + 1), PLENTY);
        cluster.step(0, Event::Watch { key: WatchKey(key), open });
    }
    for _ in 0..10 {
        // The second write arrives while the watches are being served, so their work is not
        // refunded.
        put_at(&mut cluster, "k");
        put_at(&mut cluster, "k");
        while is_due(&cluster) {
            cluster.step(0, Event::Timeout);
        }
    }
    cluster
}

#[test]
fn watches_over_their_time_budget_are_delayed_but_miss_no_events() {
    let mut cluster = spent();
    let told = pages(&cluster);
    put_at(&mut cluster, "k");
    assert_eq!(pages(&cluster), told, "a write goes on, and watches wait");
    let lane = &cluster.nodes[0].as_ref().unwrap().lane;
    assert!(lane.deadline().is_some_and(|at| at > cluster.now), "for some time only");
    while pages(&cluster) < 21 * MANY as usize && self::told(&cluster).len() == MANY as usize {
        let at = cluster.nodes[0].as_ref().unwrap().lane.deadline().unwrap();
        cluster.now = cluster.now.max(at);
        cluster.step(0, Event::Timeout);
        if self::told(&cluster).values().all(|told| told.len() == 21) {
            return;
        }
    }
    panic!("somebody was forgotten");
}

#[test]
fn watches_that_are_far_behind_get_large_event_batches() {
    let mut cluster = spent();
    cluster.watched.clear();
    for _ in 0..100 {
        put_at(&mut cluster, "k");
    }
    assert_eq!(pages(&cluster), 0);
    let lane = &cluster.nodes[0].as_ref().unwrap().lane;
    cluster.now = cluster.now.max(lane.deadline().unwrap());
    cluster.now.0 += 10_000_000;
    cluster.step(0, Event::Timeout);
    assert!(pages(&cluster) > 0);
    for (_, event) in &cluster.watched {
        let WatchEvent::Changes { changes: Events::Etcd(batches), .. } = event else {
            panic!("{event:?}")
        };
        assert!(batches.len() >= 64, "{}", batches.len());
    }
}

fn compact(cluster: &mut Cluster, at: usize, revision: u64) {
    let compact = Compact { revision: Revision(revision), physical: true };
    crate::harness::revision(
        &cluster.execute(at, plain(Body::Write(Command::Compact(compact).into()))),
    );
}

fn cancelled(cluster: &Cluster) -> Vec<WatchKey> {
    let is_end = |(_, event): &&(_, WatchEvent)| matches!(event, WatchEvent::NotRetained { .. });
    cluster.watched.iter().filter(is_end).map(|(key, _)| *key).collect()
}

/// Regression test: every revision woke every watch, so an event took 11 seconds with 100,000
/// watches on different keys.
#[test]
fn a_write_costs_nothing_for_the_watches_of_other_keys() {
    let mut cluster = Cluster::new();
    let name = |number: u64| Bytes::from(format!("w/{number:05}"));
    for number in 0..30_000 {
        let range = match number % 2 {
            0 => KeyRange::One(name(number)),
            _ => KeyRange::Span { start: name(number), end: name(number + 1) },
        };
        cluster.step(0, Event::Watch { key: WatchKey(number), open: open(range, None, PLENTY) });
    }
    for number in (0..30_000).step_by(301) {
        cluster.watched.clear();
        let revision = revision(&cluster.execute(0, put(&format!("w/{number:05}"), "v"))).0;
        assert_eq!(told(&cluster), [(WatchKey(number), vec![revision])].into(), "in the same turn");
        assert!(!is_due(&cluster), "no other watch has work");
    }
    assert_eq!(cluster.status(0).queues.watch_backlog_bytes, 0);
}

/// Regression test: a compaction that was applied before the events were sent cancelled a watch
/// that was caught up.
#[test]
fn a_compaction_drops_no_events_of_a_watch_that_was_caught_up() {
    let mut cluster = Cluster::new();
    let busy = WatchKey(1);
    let idle = WatchKey(2);
    let late = WatchKey(3);
    let first = put_at(&mut cluster, "k") + 1;
    cluster.step(0, Event::Watch { key: busy, open: open(one("k"), None, 0) });
    cluster.step(0, Event::Watch { key: idle, open: open(one("rare"), None, 0) });
    let written = [put_at(&mut cluster, "k"), put_at(&mut cluster, "k")];
    let newest = put_at(&mut cluster, "other");
    compact(&mut cluster, 0, newest);
    // The changes are retained for the watches that were waiting for them, but not for a new watch.
    cluster.step(0, Event::Watch { key: late, open: open(one("k"), Some(first), 1) });
    cluster.step(0, Event::Credit { keys: vec![busy, idle], batches: PLENTY });
    let rare = put_at(&mut cluster, "rare");
    assert_eq!(told(&cluster), [(busy, written.into()), (idle, vec![rare])].into());
    assert_eq!(cancelled(&cluster), [late]);
}

#[test]
#[ignore = "long"]
fn watches_that_do_not_read_keep_a_bounded_backlog_and_then_read_history() {
    let mut cluster = Cluster::new();
    let slow = WatchKey(1);
    let gone = WatchKey(2);
    let fast = WatchKey(3);
    cluster.step(0, Event::Watch { key: slow, open: open(one("k"), None, 0) });
    cluster.step(0, Event::Watch { key: gone, open: open(all(), None, 0) });
    cluster.step(0, Event::Watch { key: fast, open: open(one("k"), None, PLENTY) });
    // The cursor of `slow` is now in compacted history, but the watch has missed no events there.
    let newest = (0..3).map(|_| put_at(&mut cluster, "0")).max().unwrap();
    compact(&mut cluster, 0, newest);
    let value = "v".repeat(1 << 20);
    let mut written = Vec::new();
    for _ in 0..36 {
        written.push(revision(&cluster.execute(0, put("k", &value))).0);
        let kept = cluster.status(0).queues.watch_backlog_bytes;
        assert!(kept <= WATCH_BACKLOG_BYTES_MAX, "{kept}");
    }
    assert_eq!(cluster.status(0).queues.watch_backlog_bytes, 0, "both slow ones were given up");
    cluster.step(0, Event::Credit { keys: vec![slow], batches: PLENTY });
    compact(&mut cluster, 0, written[35]);
    cluster.step(0, Event::Credit { keys: vec![gone], batches: PLENTY });
    assert_eq!(told(&cluster), [(slow, written.clone()), (fast, written)].into());
    assert_eq!(cancelled(&cluster), [gone]);
}

/// Regression test: the closed watch stayed in the queue, so the lane kept requesting turns.
#[test]
fn a_watch_that_is_closed_before_its_events_leaves_no_timer() {
    let mut cluster = Cluster::new();
    let key = WatchKey(1);
    let from = put_at(&mut cluster, "k");
    let now = cluster.now;
    let lane = &mut cluster.nodes[0].as_mut().unwrap().lane;
    let watch = Event::Watch { key, open: open(all(), Some(from), PLENTY) };
    for event in [watch, Event::Unwatch { key }, Event::TurnEnd, Event::Timeout, Event::TurnEnd] {
        lane.step(now, event, &mut Vec::new());
    }
    assert!(!is_due(&cluster));
}

/// Regression test: the watch started at the revision in the restarted replica's log, and received
/// the changes that it had missed as if they were new.
#[test]
fn a_new_watch_on_a_restarted_member_starts_at_the_current_revision() {
    // With a stalled disk, the replica cannot catch up, so the watch has to be relayed.
    for is_stalled in [false, true] {
        let mut cluster = Cluster::started(crate::harness::options);
        cluster.run(Cluster::led);
        put_at(&mut cluster, "k");
        cluster.kill(2);
        let until = cluster.now + std::time::Duration::from_secs(3);
        cluster.run(|it| it.now >= until);
        let current = put_at(&mut cluster, "k");

        cluster.start(2);
        cluster.stalled.extend(is_stalled.then_some(2));
        let watch = |key| Event::Watch { key: WatchKey(key), open: open(one("k"), None, PLENTY) };
        cluster.turn(2, [watch(1), watch(2), Event::Unwatch { key: WatchKey(2) }]);
        // This is before the node notices the stall, which would also make it poll a peer.
        let until = cluster.now + std::time::Duration::from_secs(1);
        cluster.run(|it| it.now >= until);
        let opened = WatchEvent::Opened { revision: Revision(current) };
        assert_eq!(cluster.watched, [(WatchKey(1), opened)]);
    }
}
