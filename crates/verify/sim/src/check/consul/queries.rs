//! Checks the results and indexes of queries, and the times at which blocking queries return.

use super::history::{History, Poll, Wait};
use super::log::Log;

fn reject_polls(
    history: &History,
    what: &str,
    is_wrong: impl Fn(&Poll) -> bool,
) -> Result<(), String> {
    history.polls.iter().find(|it| is_wrong(it)).map_or(Ok(()), |it| Err(format!("{what}: {it}")))
}

/// Checks that each result matches the state at its index. Unless the query allowed stale results,
/// it must also include every change applied before the query was sent.
pub(super) fn check_reads(history: &History, log: &Log) -> Result<(), String> {
    reject_polls(history, "a result does not match the state at its index", |poll| {
        log.content_at(poll.resource, poll.index) != Some(poll.content)
    })?;
    reject_polls(history, "a consistent query returned a stale result", |poll| {
        let newest = log.of(poll.resource).iter().rfind(|it| it.at < poll.sent);
        !poll.is_stale && newest.is_some_and(|it| poll.index < it.revision)
    })
}

/// Checks that a response's index is never lower than the index in its query. A linearizable query
/// must also not return a lower index than any client received before it was sent.
pub(super) fn check_indexes(history: &History, _: &Log) -> Result<(), String> {
    reject_polls(history, "the query index decreased", |poll| {
        if poll.is_stale {
            return poll.index < poll.known;
        }
        let mut earlier = history.polls.iter().take_while(|it| it.responded < poll.sent);
        poll.index < poll.known
            || earlier.any(|it| it.resource == poll.resource && poll.index < it.index)
    })
}

/// Checks that a query blocks only while its client has the current result, and that the next
/// change to that result wakes it.
pub(crate) fn check_missed(history: &History, log: &Log) -> Result<(), String> {
    for wait @ &Wait { resource, known, after, woken_by } in &history.waits {
        if log.content_at(resource, after.max(known)) != log.content_at(resource, known) {
            return Err(format!("a query blocked although its result had already changed: {wait}"));
        }
        let next = log.of(resource).iter().find(|it| it.revision > after);
        if let Some(next) = next.filter(|next| woken_by.is_none_or(|it| next.revision < it)) {
            return Err(format!(
                "the change at revision {} did not wake a blocking query: {wait}",
                next.revision.0
            ));
        }
    }
    Ok(())
}

/// Checks that a query returns early only with a higher index and, if the node can compare results,
/// with a different result.
///
/// A new check output does not wake a query or raise the index. However, it does end a query that
/// was woken by another change.
pub(super) fn check_woken(history: &History, log: &Log) -> Result<(), String> {
    reject_polls(history, "a blocking query returned early without a change", |poll| {
        let is_same = log.content_at(poll.resource, poll.known) == Some(poll.content);
        let is_early = poll.responded < poll.sent + poll.wait;
        let shows_new_output = is_same && poll.may_have_new_output;
        is_early && !shows_new_output && (poll.index <= poll.known || poll.could_compare && is_same)
    })
}
