//! Tests that each checker detects invalid histories.

use super::check::faults;
use super::history::{Event, History, Leased, Outcome, Read, Step, Watched, Write};

fn write(key: &str, value: &str, at: u64, outcome: Outcome) -> Write {
    let value = (!value.is_empty()).then(|| value.to_owned());
    Write { key: key.into(), value, begun: at, ended: at + 5, outcome }
}

fn told(revision: i64, key: &str, value: &str, at: u64) -> Step {
    let value = (!value.is_empty()).then(|| value.to_owned());
    Step::Resolved(Event { revision, key: key.into(), value }, at)
}

fn read(key: &str, revision: i64, held: Option<(&str, i64)>) -> Read {
    let held = held.map(|(value, revision)| (value.to_owned(), revision));
    Read { key: key.into(), linearizable: true, revision, held }
}

/// Returns a valid history with three writes, a deletion, a watch that saw all of them, and one
/// read of each kind.
fn good() -> History {
    let steps = vec![
        Step::From(2),
        told(2, "t/a", "1", 8),
        Step::From(3),
        told(3, "t/b", "2", 18),
        told(4, "t/a", "3", 28),
        told(5, "t/b", "", 38),
    ];
    let serializable = Read { linearizable: false, ..read("t/a", 3, Some(("1", 2))) };
    History {
        writes: vec![
            write("t/a", "1", 0, Outcome::Done(2)),
            write("t/b", "2", 10, Outcome::Unknown),
            write("t/a", "3", 20, Outcome::Done(4)),
            write("t/b", "", 30, Outcome::Done(5)),
            write("t/c", "4", 40, Outcome::Unknown),
        ],
        reads: vec![read("t/a", 5, Some(("3", 4))), read("t/b", 5, None), serializable],
        watches: vec![Watched { prefix: "t/".into(), steps, upto: 5 }],
        leases: Vec::new(),
    }
}

/// Applies `change` to the valid history, and asserts that a violation containing `words` is
/// reported.
fn shows(words: &str, change: impl FnOnce(&mut History)) {
    let mut history = good();
    change(&mut history);
    let faults = faults(&history);
    assert!(faults.iter().any(|fault| fault.contains(words)), "{words:?} is not in {faults:#?}");
}

#[test]
fn checker_accepts_a_valid_history() {
    assert_eq!(faults(&good()), Vec::<String>::new());
}

#[test]
fn checker_detects_a_lost_write() {
    shows("lost: t/c", |history| history.writes[4].outcome = Outcome::Done(6));
    shows("lost: t/a", |history| history.writes[0].outcome = Outcome::Done(3));
    shows("lost: t/b", |history| history.writes[3].outcome = Outcome::Done(6));
}

#[test]
fn checker_detects_a_duplicate_or_phantom_write() {
    shows("happened twice", |history| {
        history.watches[0].steps.push(told(6, "t/b", "2", 48));
    });
    shows("its write came to None", |history| {
        history.watches[0].steps.push(told(6, "t/b", "9", 48));
    });
    shows("came to Some(Nothing)", |history| history.writes[1].outcome = Outcome::Nothing);
    shows("nobody deleted t/a", |history| {
        history.watches[0].steps.push(told(6, "t/a", "", 60));
    });
}

#[test]
fn checker_detects_a_read_that_contradicts_its_revision() {
    shows("shows Some((\"1\", 2))", |history| history.reads[0].held = Some(("1".into(), 2)));
    shows("shows None", |history| history.reads[2].held = None);
}

#[test]
fn checker_detects_a_duplicate_watch_event() {
    shows("told twice", |history| history.watches[0].steps.push(told(5, "t/b", "", 48)));
}

#[test]
fn checker_detects_watch_events_out_of_order() {
    shows("went back", |history| history.watches[0].steps.swap(1, 4));
}

#[test]
fn checker_detects_a_missing_watch_event() {
    let lagging = |steps| Watched { prefix: "t/".into(), steps, upto: 5 };
    shows("never told of t/b at revision 3", |history| {
        let steps = vec![
            Step::From(2),
            told(2, "t/a", "1", 8),
            told(4, "t/a", "3", 28),
            told(5, "t/b", "", 38),
        ];
        history.watches.push(lagging(steps));
    });
    // Events that are missing at the end of a watch also count as a gap.
    shows("never told of t/b at revision 5", |history| {
        let steps = vec![Step::From(4), told(4, "t/a", "3", 28)];
        history.watches.push(lagging(steps));
    });
    // Gaps must also be detected after a resume.
    shows("never told of t/a at revision 4", |history| {
        let steps =
            vec![Step::From(3), told(3, "t/b", "2", 18), Step::From(5), told(5, "t/b", "", 38)];
        history.watches.push(lagging(steps));
    });
}

#[test]
fn checker_allows_a_watch_gap_only_below_the_compacted_revision() {
    let lagging = |steps| Watched { prefix: "t/".into(), steps, upto: 5 };
    let mut history = good();
    let steps = vec![
        Step::From(2),
        Step::Compacted(4),
        Step::From(4),
        told(4, "t/a", "3", 28),
        told(5, "t/b", "", 38),
    ];
    history.watches.push(lagging(steps));
    assert_eq!(faults(&history), Vec::<String>::new());
    shows("never told of t/a at revision 4", |history| {
        let steps = vec![Step::From(2), Step::Compacted(4), Step::From(4), told(5, "t/b", "", 38)];
        history.watches.push(lagging(steps));
    });
}

#[test]
fn checker_detects_watches_that_disagree_on_a_revision() {
    shows("differently", |history| {
        let steps = vec![Step::From(4), told(4, "t/a", "1", 28), told(5, "t/b", "", 38)];
        history.watches.push(Watched { prefix: "t/".into(), steps, upto: 5 });
    });
}

#[test]
fn checker_detects_a_lease_that_expires_early() {
    let lease = |renewals| Leased { key: "t/b".into(), revision: 3, ttl: 30, renewals };
    let mut history = good();
    history.leases.push(lease(vec![(0, 5)]));
    assert_eq!(faults(&history), Vec::<String>::new(), "the lease lasted for its full TTL");
    shows("renewed until 50", |history| history.leases.push(lease(vec![(0, 5), (20, 25)])));
    shows("renewed after that", |history| history.leases.push(lease(vec![(0, 5), (39, 44)])));
}
