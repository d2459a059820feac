//! Checks that the history observed by the clients is consistent. Each property has its own
//! function. Linearizability is not among them, because `cargo xtask interop linearizability`
//! checks it with Porcupine.

use super::history::{Event, History, Leased, Moment, Outcome, Read, Step, Watched};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of violations to describe. Any others are only counted.
const REPORTED_MAX: usize = 12;

/// Every change that any watch reported, by revision and key.
type Truth = BTreeMap<(i64, String), Option<String>>;

/// Returns a description of each violation in the history, or an empty list if it is consistent.
pub(crate) fn faults(history: &History) -> Vec<String> {
    let mut faults = Vec::new();
    let truth = truth(&history.watches, &mut faults);
    let by_key = by_key(&truth);
    gaps(&history.watches, &truth, &mut faults);
    lost(history, &truth, &mut faults);
    unexplained(history, &truth, &mut faults);
    history.reads.iter().for_each(|read| wrong(read, &by_key, &mut faults));
    history.leases.iter().for_each(|lease| leased(lease, &history.watches, &by_key, &mut faults));
    let count = faults.len();
    faults.truncate(REPORTED_MAX);
    if count > REPORTED_MAX {
        faults.push(format!("… and {} more", count - REPORTED_MAX));
    }
    faults
}

/// Merges the events of all watches. Two watches must not disagree about a change.
fn truth(watches: &[Watched], faults: &mut Vec<String>) -> Truth {
    let mut truth = Truth::new();
    for event in watches.iter().flat_map(events).map(|(event, _)| event) {
        let old = truth.insert((event.revision, event.key.clone()), event.value.clone());
        if old.is_some_and(|old| old != event.value) {
            faults.push(format!(
                "two watches tell {} of revision {} differently",
                event.key, event.revision
            ));
        }
    }
    truth
}

fn events(watch: &Watched) -> impl Iterator<Item = (&Event, Moment)> {
    watch.steps.iter().filter_map(|step| match step {
        Step::Resolved(event, at) => Some((event, *at)),
        _ => None,
    })
}

fn by_key(truth: &Truth) -> BTreeMap<&str, BTreeMap<i64, Option<&str>>> {
    let mut keys: BTreeMap<&str, BTreeMap<i64, Option<&str>>> = BTreeMap::new();
    for ((revision, key), value) in truth {
        keys.entry(key).or_default().insert(*revision, value.as_deref());
    }
    keys
}

/// Checks that each watch received every event exactly once and in order.
fn gaps(watches: &[Watched], truth: &Truth, faults: &mut Vec<String>) {
    for watch in watches {
        let missing = gaps_of(watch, truth, faults);
        if let Some(((revision, key), _)) = missing {
            faults.push(format!(
                "a watch of {:?} was never told of {key} at revision {revision}",
                watch.prefix
            ));
        }
    }
}

fn gaps_of<'a>(
    watch: &Watched,
    truth: &'a Truth,
    faults: &mut Vec<String>,
) -> Option<(&'a (i64, String), &'a Option<String>)> {
    // The watch must receive all events under its prefix, except those that were compacted.
    let mut due: BTreeSet<(i64, &str)> = BTreeSet::new();
    let mut next = None::<i64>;
    let mut told = BTreeSet::new();
    let mut reached = 0;
    let mut owed = |from: i64, upto: i64| {
        let range = truth.range((from, String::new())..(upto, String::new()));
        due.extend(
            range
                .filter(|((_, key), _)| key.starts_with(&watch.prefix))
                .map(|((r, k), _)| (*r, k.as_str())),
        );
    };
    for step in &watch.steps {
        match step {
            // A resumed watch continues where it left off, so no event is expected twice.
            Step::From(revision) => next = next.or(Some(*revision)),
            Step::Compacted(oldest) => {
                let from = next.unwrap_or(0);
                owed(from, (reached + 1).max(from));
                next = Some((*oldest).max(reached + 1));
            }
            Step::Resolved(event, _) => {
                if event.revision < reached {
                    faults.push(format!(
                        "a watch of {:?} went back from revision {reached} to {}",
                        watch.prefix, event.revision
                    ));
                }
                if event.revision < next.unwrap_or(0).min(reached + 1) {
                    faults.push(format!(
                        "a watch of {:?} was told of {} before its start",
                        watch.prefix, event.revision
                    ));
                }
                if !told.insert((event.revision, event.key.as_str())) {
                    faults.push(format!(
                        "a watch of {:?} was told twice of {} at revision {}",
                        watch.prefix, event.key, event.revision
                    ));
                }
                reached = reached.max(event.revision);
            }
        }
    }
    owed(next.unwrap_or(0), watch.upto.max(reached) + 1);
    truth.iter().find(|((revision, key), _)| {
        due.contains(&(*revision, key.as_str())) && !told.contains(&(*revision, key.as_str()))
    })
}

/// Checks that every acknowledged write is present, with the right revision and value.
fn lost(history: &History, truth: &Truth, faults: &mut Vec<String>) {
    for write in &history.writes {
        let Outcome::Done(revision) = write.outcome else { continue };
        let key = (revision, write.key.clone());
        match truth.get(&key) {
            Some(value) if *value == write.value => (),
            other => faults.push(format!(
                "lost: {} = {:?} was acknowledged at revision {revision}; there is {other:?}",
                write.key, write.value
            )),
        }
    }
}

/// Checks that every change was caused by a write, and that no write was applied twice.
fn unexplained(history: &History, truth: &Truth, faults: &mut Vec<String>) {
    let mut values: BTreeMap<(&str, &str), Outcome> = BTreeMap::new();
    let mut deletions = BTreeSet::new();
    let mut unknown = BTreeMap::<&str, usize>::new();
    for write in &history.writes {
        match (&write.value, write.outcome) {
            (Some(value), outcome) => drop(values.insert((&write.key, value), outcome)),
            (None, Outcome::Done(revision)) => {
                deletions.insert((revision, write.key.as_str()));
            }
            (None, Outcome::Unknown) => *unknown.entry(&write.key).or_default() += 1,
            (None, Outcome::Nothing) => (),
        }
    }
    let ended: BTreeSet<&str> = history.leases.iter().map(|lease| lease.key.as_str()).collect();
    let mut seen = BTreeSet::new();
    for ((revision, key), value) in truth {
        let Some(value) = value else {
            let known =
                deletions.contains(&(*revision, key.as_str())) || ended.contains(key.as_str());
            let left = unknown.entry(key).or_default();
            match (known, *left) {
                (true, _) => (),
                (false, 0) => faults.push(format!("nobody deleted {key} at revision {revision}")),
                (false, _) => *left -= 1,
            }
            continue;
        };
        if !seen.insert((key, value)) {
            faults.push(format!("{key} = {value} happened twice, again at revision {revision}"));
        }
        match values.get(&(key.as_str(), value.as_str())) {
            Some(Outcome::Unknown) => (),
            Some(Outcome::Done(right)) if right == revision => (),
            cause => faults.push(format!(
                "{key} = {value} at revision {revision}, but its write came to {cause:?}"
            )),
        }
    }
}

/// Checks that every read, linearizable or serializable, returns the key's value at the revision
/// that it reports.
fn wrong(
    read: &Read,
    keys: &BTreeMap<&str, BTreeMap<i64, Option<&str>>>,
    faults: &mut Vec<String>,
) {
    let newest =
        keys.get(read.key.as_str()).and_then(|all| all.range(..=read.revision).next_back());
    let right = newest.and_then(|(revision, value)| value.map(|value| (value, *revision)));
    let held = read.held.as_ref().map(|(value, revision)| (value.as_str(), *revision));
    if right != held {
        faults.push(format!(
            "a read of {} as of revision {} shows {held:?}; it held {right:?}",
            read.key, read.revision
        ));
    }
}

/// Checks that a key existed as long as its lease was being renewed, and that no renewal succeeded
/// after the lease expired.
fn leased(
    lease: &Leased,
    watches: &[Watched],
    keys: &BTreeMap<&str, BTreeMap<i64, Option<&str>>>,
    faults: &mut Vec<String>,
) {
    let all = keys.get(lease.key.as_str());
    let gone = all.and_then(|all| all.range(lease.revision..).find(|(_, value)| value.is_none()));
    let Some((revision, _)) = gone else { return };
    // The deletion happened no later than its first watch event.
    let told = watches
        .iter()
        .flat_map(events)
        .filter(|(event, _)| event.revision == *revision && event.key == lease.key);
    let Some(at) = told.map(|(_, at)| at).min() else { return };
    for (begun, ended) in &lease.renewals {
        let lives = begun + lease.ttl;
        if at < lives && *ended <= at {
            faults.push(format!(
                "{} went at {at} µs, though its lease was renewed until {lives}",
                lease.key
            ));
        }
        if at < *begun {
            faults.push(format!(
                "{} went at {at} µs, and its lease was renewed after that",
                lease.key
            ));
        }
    }
}
