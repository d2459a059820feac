//! Resumes a watch at another member, without a gap or a duplicate.
//!
//! The next member may be ahead of the last one or behind it, and may refuse a token that expired while the watch was
//! idle. None of that ends a watch that was once created.

use crate::login::{Login, Relogin};
use base::{Time, mutant};
use core::time::Duration;
use proto::cause::{Cause, RetryAdvice};
use proto::etcdserverpb::WatchResponse;

/// The pause after every member has failed to open the watch.
const REOPEN_PAUSE: Duration = Duration::from_millis(50);

/// The same for the watch of one shard among many, and while a member throttles logins.
const LONG_REOPEN_PAUSE: Duration = Duration::from_millis(500);

/// How far a watch has come.
#[derive(Clone, Copy, Debug)]
pub struct WatchCursor {
    /// The first revision that the responses so far do not cover. The watch resumes there.
    pub next: i64,
    /// No progress below this revision may be reported any more.
    reported: i64,
    is_created: bool,
}

/// What happens to a [`ResumingWatch`].
#[derive(Clone, Copy, Debug)]
pub enum WatchInput<'a> {
    /// A response has arrived.
    Response(&'a WatchResponse),
    /// The stream has ended, or a member has refused to open it. An end without an error is [`Cause::Transport`].
    Ended(Cause),
    /// No member has opened the stream.
    Unreachable,
}

/// What the driver of a [`ResumingWatch`] does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchAction {
    /// Give the response to the caller.
    Deliver,
    /// Drop the response.
    Skip,
    /// Close the stream, and open another at the deadline.
    Reopen,
    /// The same, after closing the connection and calling [`Members::on_stream_broken`](crate::Members::on_stream_broken).
    Leave,
    /// Give the error to the caller.
    Fail,
}

/// One watch of a library. Its driver opens each stream by a call with [`Repeat::Stream`](crate::Repeat::Stream).
#[derive(Debug)]
pub struct ResumingWatch {
    /// Where the next stream begins.
    pub cursor: WatchCursor,
    relogin: Relogin,
    pause: Duration,
    open_at: Time,
}

impl WatchCursor {
    /// For a watch with this start revision, where 0 is "from now on".
    #[must_use]
    pub const fn new(next: i64) -> Self {
        Self { next, reported: 0, is_created: false }
    }

    /// The revision up to which a watch is complete with this response. The header of events may be ahead of that.
    #[must_use]
    pub fn revision(response: &WatchResponse) -> i64 {
        match response.events.last() {
            Some(event) => event.kv.as_ref().map_or(0, |kv| kv.mod_revision),
            None => response.header.as_ref().map_or(0, |header| header.revision),
        }
    }

    /// Moves past a response that is no cancellation. Returns whether it has anything new.
    pub fn advance(&mut self, response: &WatchResponse) -> bool {
        let revision = Self::revision(response);
        if response.created {
            // "From now on" becomes a revision, so that resuming skips no events.
            if self.next == 0 {
                self.reported = revision;
                self.next = revision.saturating_add(1);
            }
            return !core::mem::replace(&mut self.is_created, true);
        }
        if revision < if response.events.is_empty() { self.reported } else { self.next } {
            return false;
        }
        self.reported = revision;
        // The next fragment may continue this revision.
        self.next = self.next.max(revision.saturating_add((!response.fragment).into()));
        true
    }
}

impl ResumingWatch {
    /// `is_of_shard` says that the client has such a watch for each shard.
    #[must_use]
    pub fn new(start_revision: i64, is_of_shard: bool) -> Self {
        let pause = if is_of_shard { LONG_REOPEN_PAUSE } else { REOPEN_PAUSE };
        let cursor = WatchCursor::new(start_revision);
        Self { cursor, relogin: Relogin::default(), pause, open_at: Time::ZERO }
    }

    /// When to open a stream, if the watch has none.
    #[must_use]
    pub const fn deadline(&self) -> Time {
        self.open_at
    }

    /// Takes one event of a stream that was opened with the token of this generation.
    pub fn step<T>(
        &mut self,
        now: Time,
        input: WatchInput<'_>,
        generation: u64,
        login: &mut Login<T>,
    ) -> WatchAction {
        let pause = match input {
            WatchInput::Response(response) if response.compact_revision != 0 => None,
            WatchInput::Response(response) if response.canceled => {
                let cause = Cause::of_cancel_reason(&response.cancel_reason);
                self.on_refusal(cause, generation, login)
            }
            WatchInput::Response(response) => {
                self.relogin = Relogin::default();
                let is_new = self.cursor.advance(response);
                return if is_new { WatchAction::Deliver } else { WatchAction::Skip };
            }
            WatchInput::Ended(cause) if cause.retry() == RetryAdvice::Elsewhere => {
                return WatchAction::Leave;
            }
            WatchInput::Ended(Cause::TooManyLogins) if self.cursor.is_created => {
                Some(LONG_REOPEN_PAUSE)
            }
            WatchInput::Ended(cause) => self.on_refusal(cause, generation, login),
            WatchInput::Unreachable => self.cursor.is_created.then_some(self.pause),
        };
        let Some(pause) = pause else { return WatchAction::Fail };
        self.open_at = now + pause;
        WatchAction::Reopen
    }

    fn on_refusal<T>(
        &mut self,
        cause: Cause,
        generation: u64,
        login: &mut Login<T>,
    ) -> Option<Duration> {
        mutant!(WatchKeepsRefusedToken, self.relogin.on_error(cause, generation, login), None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::ResponseHeader;
    use proto::mvccpb::{Event, KeyValue};

    fn response(revision: i64, created: bool, events: &[i64]) -> WatchResponse {
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        let kv = |mod_revision| KeyValue { mod_revision, ..KeyValue::default() };
        let event = |revision: &i64| Event { kv: Some(kv(*revision)), ..Event::default() };
        let events = events.iter().map(event).collect();
        WatchResponse { header, created, events, ..WatchResponse::default() }
    }

    #[test]
    fn a_watch_resumes_after_the_last_delivered_revision() {
        let mut cursor = WatchCursor::new(0);
        let mut next = |response| cursor.advance(&response).then_some(cursor.next);
        assert_eq!(next(response(7, true, &[])), Some(8), "from now on has become a number");
        assert_eq!(next(response(9, false, &[8, 9])), Some(10));
        assert_eq!(next(response(20, true, &[])), None, "the next member is ahead");
        assert_eq!(next(response(20, false, &[12])), Some(13), "so is its header");
        assert_eq!(next(response(25, false, &[])), Some(26), "progress counts");
        assert_eq!(next(response(24, false, &[])), None, "the next member is behind");
        assert_eq!(next(WatchResponse { fragment: true, ..response(27, false, &[27]) }), Some(27));
        assert_eq!(next(response(27, false, &[27])), Some(28));
    }

    #[test]
    fn a_created_watch_outlives_outages_and_tokens_but_not_a_compaction() {
        let mut login = Login::with_password();
        let generation = login.on_logged_in(Some(()));
        let mut watch = ResumingWatch::new(3, false);
        let created = response(20, true, &[]);
        let compacted = WatchResponse { compact_revision: 9, ..WatchResponse::default() };
        for (input, action) in [
            (WatchInput::Unreachable, WatchAction::Fail),
            (WatchInput::Response(&created), WatchAction::Deliver),
            (WatchInput::Ended(Cause::Transport), WatchAction::Leave),
            (WatchInput::Unreachable, WatchAction::Reopen),
            (WatchInput::Ended(Cause::InvalidToken), WatchAction::Reopen),
            (WatchInput::Ended(Cause::PermissionDenied), WatchAction::Fail),
            (WatchInput::Response(&compacted), WatchAction::Fail),
        ] {
            assert_eq!(watch.step(Time::ZERO, input, generation, &mut login), action, "{input:?}");
        }
        assert_eq!(watch.cursor.next, 3, "an explicit start revision stays");
        assert_eq!(login.generation(), None);
    }
}
