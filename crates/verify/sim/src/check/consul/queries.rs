//! Checks the results and indexes of queries, and when blocking queries end.

use super::history::{History, Poll, Wait};
use super::log::Log;

fn refuse_polls(
    history: &History,
    what: &str,
    is_wrong: impl Fn(&Poll) -> bool,
) -> Result<(), String> {
    history.polls.iter().find(|it| is_wrong(it)).map_or(Ok(()), |it| Err(format!("{what}: {it:?}")))
}

/// A reply shows the state at its index. Unless it may be stale, it has every change from before its request.
pub(super) fn check_reads(history: &History, log: &Log) -> Result<(), String> {
    refuse_polls(history, "not the result at its index", |poll| {
        log.content_at(poll.resource, poll.index) != Some(poll.content)
    })?;
    refuse_polls(history, "an old result", |poll| {
        let newest = log.of(poll.resource).iter().rfind(|it| it.at < poll.sent);
        !poll.is_stale && newest.is_some_and(|it| poll.index < it.revision)
    })
}

/// No index is below the one that its query carried, except that of a stale replica without a leader. That of a
/// linearizable query is below none that anybody had received before.
pub(super) fn check_indexes(history: &History, _: &Log) -> Result<(), String> {
    refuse_polls(history, "the index fell", |poll| {
        if poll.is_stale {
            return poll.index < poll.known;
        }
        let mut earlier = history.polls.iter().take_while(|it| it.answered < poll.sent);
        poll.index < poll.known
            || earlier.any(|it| it.resource == poll.resource && poll.index < it.index)
    })
}

/// A query waits only while its caller has the current result, and the next change of that result wakes it.
pub(crate) fn check_missed(history: &History, log: &Log) -> Result<(), String> {
    for wait @ &Wait { resource, known, after, woken_by } in &history.waits {
        if log.content_at(resource, after.max(known)) != log.content_at(resource, known) {
            return Err(format!("a query waits although its result has changed: {wait:?}"));
        }
        let next = log.of(resource).iter().find(|it| it.revision > after);
        if let Some(next) = next.filter(|next| woken_by.is_none_or(|it| next.revision < it)) {
            return Err(format!("{next:?} did not end {wait:?}"));
        }
    }
    Ok(())
}

/// A query ends before its time only with a higher index and, if its node can tell, another result. A new output of a
/// check wakes no query and raises no index, but ends one that something else has woken.
pub(super) fn check_woken(history: &History, log: &Log) -> Result<(), String> {
    refuse_polls(history, "it ended without a change", |poll| {
        let is_same = log.content_at(poll.resource, poll.known) == Some(poll.content);
        let is_early = poll.answered < poll.sent + poll.wait;
        let shows_new_output = is_same && poll.may_have_new_output;
        is_early && !shows_new_output && (poll.index <= poll.known || poll.could_compare && is_same)
    })
}
