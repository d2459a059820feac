//! Reads the history of a range through a watch.

use super::scan::RangeAt;
use crate::failure::Failure;
use crate::output::note;
use crate::print::revert::RevisionSummary;
use bytes::Bytes;
use client::mvccpb::KeyValue;
use client::wire::WatchCreateRequest;
use client::wire::watch_create_request::FilterType;
use client::{Client, Error, WatchStream};
use client_core::Mistake;
use std::collections::VecDeque;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// After this silence a watch asks whether it has everything. Older versions of etcd would answer before they send the
/// history, which they do every 100 ms.
const PROGRESS_AFTER: Duration = Duration::from_millis(250);

/// A watch waits for ever for a cluster that is down, and this command must not.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// How far a list looks back at first. A watch only goes forwards, and the whole history may be large.
const FIRST_WINDOW: i64 = 4_096;

/// The changes of a range, up to its revision.
struct RangeHistory<'a> {
    range: &'a RangeAt,
    request: WatchCreateRequest,
    watch: WatchStream,
    /// The changes up to this revision were skipped.
    compacted: Option<i64>,
}

impl<'a> RangeHistory<'a> {
    fn after(revision: i64, range: &'a RangeAt, filter: Option<FilterType>) -> Self {
        let request = WatchCreateRequest {
            key: range.key.clone(),
            range_end: range.end.clone(),
            start_revision: revision + 1,
            filters: filter.into_iter().map(i32::from).collect(),
            fragment: true,
            ..WatchCreateRequest::default()
        };
        Self { range, watch: range.client.send_watch(request.clone()), request, compacted: None }
    }

    /// The next changes, which may be none, or `None` at the end. A deletion has version 0.
    async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Failure> {
        let began = Instant::now();
        while self.watch.next_revision() <= self.range.revision {
            // An interrupted login or connection would start again from its beginning.
            let patience = if self.watch.is_open() { PROGRESS_AFTER } else { SILENCE_MAX };
            match timeout(patience, self.watch.next()).await {
                Ok(Err(Error::Compacted { oldest })) => {
                    self.compacted = Some(oldest);
                    self.request.start_revision = oldest + 1;
                    self.watch = self.range.client.send_watch(self.request.clone());
                }
                Ok(response) => {
                    let changes = response?.events.into_iter().filter_map(|event| event.kv);
                    let end = self.range.revision;
                    return Ok(Some(changes.filter(|it| it.mod_revision <= end).collect()));
                }
                Err(_) if began.elapsed() < SILENCE_MAX => self.watch.ask_progress(),
                Err(_) => {
                    return Err(Failure::error(
                        "no member sends the history\n  try: trimaran status",
                    ));
                }
            }
        }
        Ok(None)
    }
}

/// The first revision after this one that has changed the range, or else the newest.
pub(super) async fn first_change(revision: i64, range: &RangeAt) -> Result<i64, Failure> {
    let mut history = RangeHistory::after(revision, range, None);
    let mut first = None;
    while first.is_none()
        && let Some(changes) = history.next().await?
    {
        first = changes.first().map(|it| it.mod_revision);
    }
    if let Some(oldest) = history.compacted {
        return Err(read_failure(Error::Compacted { oldest }));
    }
    if first.is_none() {
        note!(
            "Warning: nothing has changed this range after revision {revision}. Check --prefix, and give the revision before the mistake."
        );
    }
    Ok(first.unwrap_or(range.revision))
}

/// Tells `mistake` of the deletions after it. Returns whether the history still had all of them.
pub(super) async fn note_deletions(
    mistake: &mut Mistake,
    range: &RangeAt,
) -> Result<bool, Failure> {
    let mut history = RangeHistory::after(mistake.through, range, Some(FilterType::Noput));
    while let Some(deletions) = history.next().await? {
        if !deletions.iter().all(|it| mistake.maybe_note_deletion(&it.key)) {
            return Err(Failure::error(
                "too many keys of this range were deleted after the mistake\n  try: one part of the range at a time, each with the same --through",
            ));
        }
    }
    Ok(history.compacted.is_none())
}

/// The revision at which a shard was restored, or `None` if its history does not begin with a restore.
///
/// A restore begins the history with a revision that changes no key. Every other revision changes at least one, and a
/// compaction keeps the changes of the revision at which it stops. Those may be to any key of the shard.
pub(super) async fn restore_revision(shard: &Client) -> Result<Option<i64>, Failure> {
    let zero = Bytes::from_static(&[0]);
    let all_keys = RangeAt { client: shard.clone(), key: zero.clone(), end: zero, revision: 0 };
    let newest = all_keys.clone().newest().await?;
    let mut whole_history = RangeHistory::after(0, &newest, None);
    while whole_history.compacted.is_none() {
        match whole_history.next().await? {
            Some(changes) if changes.is_empty() => {}
            Some(_) | None => break,
        }
    }
    let Some(oldest) = whole_history.compacted else { return Ok(None) };
    drop(whole_history);

    let at_oldest = RangeAt { revision: oldest, ..all_keys };
    let mut oldest_changes = RangeHistory::after(oldest - 1, &at_oldest, None);
    while let Some(changes) = oldest_changes.next().await? {
        if !changes.is_empty() {
            return Ok(None);
        }
    }
    Ok(oldest_changes.compacted.is_none().then_some(oldest))
}

/// The end of the history of a range.
pub(super) struct RecentRevisions {
    /// The oldest comes first.
    pub(super) revisions: VecDeque<RevisionSummary>,
    /// Set if the search has reached compacted history.
    pub(super) compacted: Option<i64>,
}

/// The last `limit` revisions that have changed at least `keys_min` keys of the range.
pub(super) async fn recent(
    range: &RangeAt,
    limit: usize,
    keys_min: u64,
) -> Result<RecentRevisions, Failure> {
    let mut window = FIRST_WINDOW;
    loop {
        let mut history = RangeHistory::after((range.revision - window).max(0), range, None);
        let mut revisions = VecDeque::new();
        let mut finish = |summary: RevisionSummary| {
            if summary.created + summary.updated + summary.deleted >= keys_min.max(1) {
                revisions.push_back(summary);
            }
            if revisions.len() > limit {
                revisions.pop_front();
            }
        };
        let mut open = RevisionSummary::default();
        while let Some(changes) = history.next().await? {
            for change in changes {
                // A watch that resumes between two fragments sends their revision again.
                if change.mod_revision != open.revision || change.key == open.first_key {
                    let previous = std::mem::take(&mut open);
                    open.revision = change.mod_revision;
                    open.first_key = Bytes::copy_from_slice(&change.key);
                    if previous.revision != open.revision {
                        finish(previous);
                    }
                }
                match change.version {
                    0 => open.deleted += 1,
                    1 => open.created += 1,
                    _ => open.updated += 1,
                }
            }
        }
        finish(open);
        if revisions.len() == limit || history.compacted.is_some() || window >= range.revision {
            return Ok(RecentRevisions { revisions, compacted: history.compacted });
        }
        window = window.saturating_mul(16);
    }
}

/// Adds the remedy to the error of a read in compacted history.
pub(super) fn read_failure(error: Error) -> Failure {
    match error {
        Error::Compacted { .. } | Error::Rejected { code: client::Code::OutOfRange, .. } => {
            Failure::error(format!(
                "{error}\n  try: revert from a copy, with --from-keyspace either in place of --to-revision or together with \
                 --to-revision and --through. To make the copy, run `trimaran recover keyspace KEYSPACE --from BACKUP --as before`, \
                 with --to-revision if the backup was saved after the mistake"
            ))
        }
        error => error.into(),
    }
}
