//! Checks that watchers receive whole revisions, in order, exactly once and without gaps.

use super::model::inside;
use super::replay::Replay;
use crate::record::Violation;
use crate::record::describe;
use crate::record::history::{Batch, WatchHistory};
use base::Revision;
use etcd::Change;
use std::collections::BTreeSet;

/// Checks a watch history against the log.
#[must_use]
pub fn check(watch_history: &WatchHistory, replay: &Replay) -> Option<Violation> {
    let from = watch_history.from?;
    let last = watch_history.batches.last().map_or(Revision::ZERO, |(revision, _)| *revision);
    let wanted = wanted(watch_history, replay, from, last);
    let compacted: BTreeSet<Revision> = replay.compactions().map(|(_, at)| at).collect();
    let fits = |wanted: &Batch, received: &Batch| {
        batch_matches(wanted, received, compacted.contains(&received.0))
    };
    let differs = wanted
        .iter()
        .zip(&watch_history.batches)
        .position(|(wanted, received)| !fits(wanted, received));
    let place = differs.or_else(|| {
        (wanted.len() != watch_history.batches.len())
            .then(|| wanted.len().min(watch_history.batches.len()))
    });
    if let Some(place) = place {
        return wrong(
            watch_history,
            format!(
                "batch {place} was {}, but expected {}",
                describe_batch(watch_history.batches.get(place)),
                describe_batch(wanted.get(place))
            ),
        );
    }
    progress(watch_history, replay, from).or_else(|| check_compacted(watch_history, replay, from))
}

/// Checks that a watcher received every event up to the last revision.
#[must_use]
pub fn whole(watch_history: &WatchHistory, replay: &Replay) -> Option<Violation> {
    let from = watch_history.from.filter(|_| watch_history.compacted.is_none())?;
    let count = wanted(watch_history, replay, from, replay.model.revision()).len();
    let what = || format!("received {} batches, but expected {count}", watch_history.batches.len());
    (count != watch_history.batches.len()).then(|| wrong(watch_history, what())).flatten()
}

fn wrong(watch_history: &WatchHistory, what: String) -> Option<Violation> {
    Some(Violation::new(
        "watch",
        format!(
            "watcher {} (starting at revision {}): {what}",
            watch_history.watcher,
            describe::optional(watch_history.from.map(|it| it.0))
        ),
    ))
}

/// Returns the batches that the watcher must receive for revisions `from..=to`.
fn wanted(
    watch_history: &WatchHistory,
    replay: &Replay,
    from: Revision,
    to: Revision,
) -> Vec<Batch> {
    let inside = |(revision, _): &&Batch| (from..=to).contains(revision);
    replay
        .model
        .history()
        .iter()
        .filter(inside)
        .filter_map(|it| select(watch_history, it))
        .collect()
}

/// Returns true if a received batch matches the expected one. Previous values may be missing at a
/// compacted revision.
fn batch_matches(wanted: &Batch, received: &Batch, compacted: bool) -> bool {
    let same = |(wanted, received): (&Change, &Change)| {
        let known =
            received.previous.is_none() && compacted || received.previous == wanted.previous;
        known && received.kv == wanted.kv && received.deleted == wanted.deleted
    };
    wanted.0 == received.0
        && wanted.1.len() == received.1.len()
        && wanted.1.iter().zip(&received.1).all(same)
}

/// Checks that each progress notification arrives after all events up to its revision.
fn progress(watch_history: &WatchHistory, replay: &Replay, from: Revision) -> Option<Violation> {
    watch_history.progress.iter().find_map(|(revision, batches)| {
        let count = wanted(watch_history, replay, from, *revision).len();
        let exists = *revision <= replay.model.revision();
        let what = || {
            format!(
                "received an early progress notification for revision {revision}, after {batches} \
             of {count} batches"
            )
        };
        (!exists || count > *batches).then(|| wrong(watch_history, what())).flatten()
    })
}

/// Checks that a watch was cancelled as compacted only if its next revision really was compacted.
fn check_compacted(
    watch_history: &WatchHistory,
    replay: &Replay,
    from: Revision,
) -> Option<Violation> {
    let (oldest, applied_then) = watch_history.compacted?;
    let next = watch_history.resume().unwrap_or(from);
    let true_then = replay.compactions().any(|(place, at)| at == oldest && place <= applied_then);
    let what = || {
        format!(
            "was wrongly cancelled as compacted at revision {oldest}; its next revision was {next}"
        )
    };
    (!true_then || next >= oldest).then(|| wrong(watch_history, what())).flatten()
}

fn select(watch_history: &WatchHistory, (revision, changes): &Batch) -> Option<Batch> {
    let wants = |change: &&Change| {
        let unwanted = if change.deleted { watch_history.no_delete } else { watch_history.no_put };
        !unwanted && inside(&watch_history.range, change.kv.key())
    };
    let trim = |change: &Change| {
        let mut change = change.clone();
        change.previous = change.previous.filter(|_| watch_history.want_previous);
        change
    };
    let selected: Vec<Change> = changes.iter().filter(wants).map(trim).collect();
    (!selected.is_empty()).then_some((*revision, selected))
}

fn describe_batch(batch: Option<&Batch>) -> String {
    describe::optional(batch.map(|(revision, changes)| {
        let events: Vec<String> = changes.iter().map(describe::change).collect();
        format!("revision {} [{}]", revision.0, events.join("; "))
    }))
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{line, replay};
    use super::*;
    use crate::record::applied_log::AppliedEntry;
    use etcd::{Command, Compact, KeyRange, Put, Txn, TxnOp};

    fn put(key: &'static str) -> TxnOp {
        let value = Some("v".into());
        TxnOp::Put(Put { key: key.into(), value, lease: Some(0), want_previous: false })
    }

    /// Builds a log with revisions 2 to 5, optionally followed by a compaction at revision 3.
    fn history(compacted: bool) -> Replay {
        let revisions = [vec!["a"], vec!["a", "b"], vec!["b"], vec!["a"]];
        let txn = |keys: &Vec<&'static str>| {
            let success = keys.iter().map(|key| put(key)).collect();
            Command::Txn(Txn { compare: vec![], success, failure: vec![] })
        };
        let mut lines: Vec<AppliedEntry> =
            revisions.iter().map(|keys| line(None, None, 1, &txn(keys))).collect();
        let compact = Command::Compact(Compact { revision: Revision(3), physical: false });
        lines.extend(compacted.then(|| line(None, None, 2, &compact)));
        replay(&lines)
    }

    fn batch(revision: u64, keys: &[&'static str]) -> Batch {
        let replay = history(false);
        let real = replay.model.history().iter().find(|(at, _)| at.0 == revision.min(5)).unwrap();
        let mut changes: Vec<Change> = real
            .1
            .iter()
            .filter(|it| keys.iter().any(|key| key.as_bytes() == it.kv.key()))
            .cloned()
            .collect();
        changes.iter_mut().for_each(|change| change.previous = None);
        (Revision(revision), changes)
    }

    fn watch_history(batches: Vec<Batch>) -> WatchHistory {
        let watch_history = WatchHistory::new(0, KeyRange::One("a".into()), Some(Revision(2)));
        WatchHistory { want_previous: false, batches, ..watch_history }
    }

    fn check_all(batches: Vec<Batch>) -> bool {
        check(&watch_history(batches), &history(false)).is_none()
    }

    #[test]
    fn correct_watch_history_passes() {
        assert!(check_all(vec![]));
        assert!(check_all(vec![batch(2, &["a"]), batch(3, &["a"])]));
        assert!(check_all(vec![batch(2, &["a"]), batch(3, &["a"]), batch(5, &["a"])]));
    }

    #[test]
    fn missing_event_is_detected() {
        assert!(!check_all(vec![batch(3, &["a"])]));
        assert!(!check_all(vec![batch(2, &["a"]), batch(5, &["a"])]));
    }

    #[test]
    fn duplicate_event_is_detected() {
        assert!(!check_all(vec![batch(2, &["a"]), batch(2, &["a"]), batch(3, &["a"])]));
    }

    #[test]
    fn reordered_events_are_detected() {
        assert!(!check_all(vec![batch(3, &["a"]), batch(2, &["a"])]));
    }

    #[test]
    fn event_of_an_unwatched_key_is_detected() {
        assert!(!check_all(vec![batch(2, &["a"]), batch(3, &["a", "b"])]));
    }

    #[test]
    fn event_that_never_happened_is_detected() {
        assert!(!check_all(vec![batch(2, &["a"]), batch(3, &["a"]), batch(9, &["a"])]));
    }

    #[test]
    fn partially_delivered_revision_is_detected() {
        let range = crate::workload::generate::everything();
        let from = Some(Revision(3));
        let mut watch_history =
            WatchHistory { want_previous: false, ..WatchHistory::new(0, range, from) };
        watch_history.batches = vec![batch(3, &["a"])];
        assert!(check(&watch_history, &history(false)).is_some());
        watch_history.batches = vec![batch(3, &["a", "b"])];
        assert!(check(&watch_history, &history(false)).is_none());
        assert!(whole(&watch_history, &history(false)).is_some());
    }

    #[test]
    fn prev_kv_may_be_missing_only_at_the_compacted_revision() {
        let mut watch_history = watch_history(vec![batch(2, &["a"]), batch(3, &["a"])]);
        watch_history.want_previous = true;
        assert!(check(&watch_history, &history(false)).is_some());
        assert!(check(&watch_history, &history(true)).is_none());
        watch_history.batches.push(batch(5, &["a"]));
        assert!(check(&watch_history, &history(true)).is_some());
    }

    #[test]
    fn progress_notification_ahead_of_events_is_detected() {
        let mut watch_history = watch_history(vec![batch(2, &["a"]), batch(3, &["a"])]);
        watch_history.progress = vec![(Revision(2), 1), (Revision(4), 2)];
        assert!(check(&watch_history, &history(false)).is_none());
        watch_history.progress = vec![(Revision(3), 1)];
        assert!(check(&watch_history, &history(false)).is_some());
        watch_history.progress = vec![(Revision(9), 2)];
        assert!(check(&watch_history, &history(false)).is_some(), "there is no such revision");
    }

    #[test]
    fn false_compaction_error_is_detected() {
        let mut watch_history = watch_history(vec![]);
        watch_history.compacted = Some((Revision(3), 5));
        assert!(check(&watch_history, &history(true)).is_none());
        assert!(check(&watch_history, &history(false)).is_some());
        watch_history.compacted = Some((Revision(3), 4));
        assert!(
            check(&watch_history, &history(true)).is_some(),
            "the compaction had not happened yet"
        );
        watch_history.compacted = Some((Revision(3), 5));
        watch_history.from = Some(Revision(3));
        assert!(
            check(&watch_history, &history(true)).is_some(),
            "the next revision is still available"
        );
    }
}
