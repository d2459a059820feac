//! Resumes a watch on another member without missing or duplicating events.
//!
//! The new member may be ahead of or behind the previous one, and it may reject a token that
//! expired while the watch was idle. Once a watch has been created, it survives all of these cases.

use crate::login::{Login, Relogin};
use base::{Time, mutant};
use core::time::Duration;
use proto::cause::{Cause, RetryAdvice};
use proto::etcdserverpb::WatchResponse;

/// How long to wait before retrying after every member has failed to open the watch.
const REOPEN_PAUSE: Duration = Duration::from_millis(50);

/// The longer retry delay, used for per-shard watches and while a member is throttling logins.
const LONG_REOPEN_PAUSE: Duration = Duration::from_millis(500);

/// The position of a watch in the revision history.
#[derive(Clone, Copy, Debug)]
pub struct WatchCursor {
    /// The first revision not covered by the responses so far. The watch resumes from this
    /// revision.
    pub next: i64,
    /// The highest revision reported so far. Progress notifications below it are dropped.
    reported: i64,
    is_created: bool,
}

/// An input to a [`ResumingWatch`].
#[derive(Clone, Copy, Debug)]
pub enum WatchInput<'a> {
    /// A response was received.
    Response(&'a WatchResponse),
    /// The stream ended, or a member rejected the request to open it. A stream that ends without an
    /// error is reported as [`Cause::Transport`].
    Ended(Cause),
    /// The stream could not be opened on any member.
    Unreachable,
}

/// An action for the driver of a [`ResumingWatch`] to perform.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchAction {
    /// Deliver the response to the caller.
    Deliver,
    /// Drop the response.
    Skip,
    /// Close the stream, and open a new one at the deadline.
    Reopen,
    /// Close the connection, call [`Members::on_stream_broken`](crate::Members::on_stream_broken),
    /// and then proceed as for `Reopen`.
    Leave,
    /// Return the error to the caller.
    Fail,
}

/// The state machine for one watch in the client library. The driver opens each stream with a call
/// that uses [`Repeat::Stream`](crate::Repeat::Stream).
#[derive(Debug)]
pub struct ResumingWatch {
    /// The position from which the next stream starts.
    pub cursor: WatchCursor,
    relogin: Relogin,
    pause: Duration,
    open_at: Time,
}

impl WatchCursor {
    /// Creates a cursor at the start revision `next`. 0 means "from now on".
    #[must_use]
    pub const fn new(next: i64) -> Self {
        Self { next, reported: 0, is_created: false }
    }

    /// Returns the revision up to which the watch is complete after `response`. If the response has
    /// events, its header may be ahead of this revision.
    #[must_use]
    pub fn revision(response: &WatchResponse) -> i64 {
        match response.events.last() {
            Some(event) => event.kv.as_ref().map_or(0, |kv| kv.mod_revision),
            None => response.header.as_ref().map_or(0, |header| header.revision),
        }
    }

    /// Advances the cursor past `response`, which must not be a cancellation. Returns true if the
    /// response contains anything new.
    pub fn advance(&mut self, response: &WatchResponse) -> bool {
        let revision = Self::revision(response);
        if response.created {
            // Resolve "from now on" to a concrete revision, so that no events are skipped when the
            // watch resumes.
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
        // The next fragment may contain more events for this revision.
        self.next = self.next.max(revision.saturating_add((!response.fragment).into()));
        true
    }
}

impl ResumingWatch {
    /// Creates a watch. Set `is_per_shard` if the client runs one such watch for every shard.
    #[must_use]
    pub fn new(start_revision: i64, is_per_shard: bool) -> Self {
        let pause = if is_per_shard { LONG_REOPEN_PAUSE } else { REOPEN_PAUSE };
        let cursor = WatchCursor::new(start_revision);
        Self { cursor, relogin: Relogin::default(), pause, open_at: Time::ZERO }
    }

    /// Returns the time at which to open a stream, if none is open.
    #[must_use]
    pub const fn deadline(&self) -> Time {
        self.open_at
    }

    /// Processes an input from a stream that was opened with the token of `generation`.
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
                self.on_rejection(cause, generation, login)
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
            WatchInput::Ended(cause) => self.on_rejection(cause, generation, login),
            WatchInput::Unreachable => self.cursor.is_created.then_some(self.pause),
        };
        let Some(pause) = pause else { return WatchAction::Fail };
        self.open_at = now + pause;
        WatchAction::Reopen
    }

    fn on_rejection<T>(
        &mut self,
        cause: Cause,
        generation: u64,
        login: &mut Login<T>,
    ) -> Option<Duration> {
        mutant!(WatchKeepsRejectedToken, self.relogin.on_error(cause, generation, login), None)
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
        assert_eq!(next(response(7, true, &[])), Some(8), "start revision 0 is resolved");
        assert_eq!(next(response(9, false, &[8, 9])), Some(10));
        assert_eq!(next(response(20, true, &[])), None, "the new member is ahead");
        assert_eq!(next(response(20, false, &[12])), Some(13), "the header is ahead of the events");
        assert_eq!(
            next(response(25, false, &[])),
            Some(26),
            "a progress notification advances the cursor"
        );
        assert_eq!(next(response(24, false, &[])), None, "the new member is behind");
        assert_eq!(next(WatchResponse { fragment: true, ..response(27, false, &[27]) }), Some(27));
        assert_eq!(next(response(27, false, &[27])), Some(28));
    }

    #[test]
    fn a_created_watch_survives_outages_and_token_expiry_but_not_compaction() {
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
        assert_eq!(watch.cursor.next, 3, "an explicit start revision is kept");
        assert_eq!(login.generation(), None);
    }
}
