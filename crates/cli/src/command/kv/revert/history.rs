//! Reads the history of a key range using a watch.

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

/// How long a watch must be idle before requesting a progress notification. Older etcd versions
/// send history every 100 ms, and would respond to an earlier request before sending it.
const PROGRESS_AFTER: Duration = Duration::from_millis(250);

/// How long to wait for any response before failing. A watch would otherwise wait forever if the
/// cluster is down.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Initial number of revisions to look back when listing changes. Watches only move forward, and
/// reading the entire history could be expensive.
const FIRST_WINDOW: i64 = 4_096;

/// A stream of the changes to a range, up to the range's revision.
struct RangeHistory<'a> {
    range: &'a RangeAt,
    request: WatchCreateRequest,
    watch: WatchStream,
    /// If set, changes up to this revision were skipped because they have been compacted.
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

    /// Returns the next batch of changes, which may be empty, or `None` at the end of the history.
    /// Deletions have version 0.
    async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Failure> {
        let began = Instant::now();
        while self.watch.next_revision() <= self.range.revision {
            // Use the long timeout while the watch is being opened, because cancelling a login or
            // connection attempt restarts it from scratch.
            let max_wait = if self.watch.is_open() { PROGRESS_AFTER } else { IDLE_TIMEOUT };
            match timeout(max_wait, self.watch.next()).await {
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
                Err(_) if began.elapsed() < IDLE_TIMEOUT => self.watch.request_progress(),
                Err(_) => {
                    return Err(Failure::error(
                        "timed out waiting for the key history\n  try: trimaran status",
                    ));
                }
            }
        }
        Ok(None)
    }
}

/// Returns the first revision after `revision` that changed the range, or the latest revision if
/// there is none.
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
            "Warning: this range has not changed since revision {revision}. Check --prefix, and \
             make sure you passed the revision before the mistake."
        );
    }
    Ok(first.unwrap_or(range.revision))
}

/// Records in `mistake` the deletions that happened after it. Returns false if some of that history
/// has been compacted.
pub(super) async fn note_deletions(
    mistake: &mut Mistake,
    range: &RangeAt,
) -> Result<bool, Failure> {
    let mut history = RangeHistory::after(mistake.through, range, Some(FilterType::Noput));
    while let Some(deletions) = history.next().await? {
        if !deletions.iter().all(|it| mistake.maybe_note_deletion(&it.key)) {
            return Err(Failure::error(
                "too many keys in this range were deleted after the mistake\n  \
                 try: recover the range in smaller parts, using the same --through for each",
            ));
        }
    }
    Ok(history.compacted.is_none())
}

/// Returns the revision at which a shard was restored, or `None` if its history does not start with
/// a restore.
///
/// A restore starts the history with a revision that changes no keys. Every other revision changes
/// at least one key, and compaction retains the changes at the compaction revision. Those changes
/// can be to any key, so the whole shard is scanned.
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

/// The most recent revisions that changed a range.
pub(super) struct RecentRevisions {
    /// The revisions, oldest first.
    pub(super) revisions: VecDeque<RevisionSummary>,
    /// The compaction revision, if the search reached it.
    pub(super) compacted: Option<i64>,
}

/// Returns the last `limit` revisions that changed at least `keys_min` keys in the range.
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
                // If a watch resumes between two fragments, it resends the whole revision.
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

/// Adds a hint to the error if a read failed because the history was compacted.
pub(super) fn read_failure(error: Error) -> Failure {
    match error {
        Error::Compacted { .. } | Error::Rejected { code: client::Code::OutOfRange, .. } => {
            Failure::error(format!(
                "{error}\n  \
                 try: recover from a backup instead. First run `trimaran recover keyspace \
                 KEYSPACE --from BACKUP --as before`, adding --to-revision if the backup was \
                 taken after the mistake. Then rerun this command with --from-keyspace before, \
                 either without --to-revision or with both --to-revision and --through"
            ))
        }
        error => error.into(),
    }
}
