//! Makes writes idempotent by assigning sequence numbers, so that a retried write is applied only
//! once (docs/design/requests.md).
//!
//! A *writer* is a client ID with a sequence counter. Each shard remembers the last write and
//! response of every writer. A writer has at most one write in flight, and is reused only if the
//! client knows for certain which of its sequence numbers have been consumed.
//!
//! The cluster evicts the writers that have been idle the longest. After an eviction, only a write
//! with the first sequence number could be applied twice, so that number is spent on a no-op write
//! that registers the writer.

use alloc::collections::BTreeMap;
use alloc::{vec, vec::Vec};
use base::Time;
use base::prng::Prng;
use bytes::Bytes;
use core::time::Duration;
use proto::cause::Cause;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, RequestOp, TxnRequest};
use proto::metadata::Number;

/// The maximum number of idle writers per caller and shard.
const IDLE_WRITERS_MAX: usize = 256;

/// The maximum number of (caller, shard) pairs with idle writers.
const WRITER_POOLS_MAX: usize = 4_096;

/// How long to wait before trying idempotent writes again for a caller that could not use them.
const UNNUMBERED_TIME: Duration = Duration::from_secs(60);

/// The pools of idle writers, keyed by an owner `K` that identifies a caller and a shard.
#[derive(Debug)]
pub struct Writers<K> {
    pools: BTreeMap<K, WriterPool>,
    prng: Prng,
    remembers_denials: bool,
}

#[derive(Debug, Default)]
struct WriterPool {
    /// The idle writers, each represented by the number of its last write.
    idle: Vec<Number>,
    /// Writes are sent without a sequence number until this time, because the user has no read
    /// permission or the server is etcd.
    unnumbered_until: Time,
}

/// The next call for the driver of an [`IdempotentWrite`] to make.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteAction {
    /// Send [`no_op_write`] with this number. If the state machine finishes after this call, the
    /// actual write was never sent.
    Register(Number),
    /// Send the write with this number, as [`Repeat::Numbered`](crate::Repeat::Numbered).
    Send(Number),
    /// Send the write without a number, as [`Repeat::IfDeclined`](crate::Repeat::IfDeclined).
    SendOnce,
}

/// The result of the call requested by a [`WriteAction`].
#[derive(Clone, Copy, Debug)]
pub enum WriteEvent {
    /// The call succeeded.
    Served {
        /// Whether the response echoed the sequence number.
        is_echoed: bool,
        /// The number of attempts that the call made.
        attempts: u32,
    },
    /// The call failed. The cause must be [`Cause::OutcomeUnknown`] if any attempt may have been
    /// applied.
    Failed(Cause),
}

/// The state machine for one idempotent write.
#[derive(Debug)]
pub struct IdempotentWrite<K> {
    owner: K,
    /// The next call to make.
    pub action: WriteAction,
    has_registered: bool,
    /// Whether a sequence number was rejected even though the server supports deduplication.
    was_denied: bool,
}

impl<K: Ord> Writers<K> {
    /// Creates empty pools. Writer IDs are derived from `seed`, so each client needs a different
    /// one.
    ///
    /// A user without read permission on a key cannot register a writer for it. If
    /// `remembers_denials` is set, that user's next writes to the shard skip the registration. This
    /// saves one call per write, but those writes cannot be retried.
    #[must_use]
    pub fn new(seed: u64, remembers_denials: bool) -> Self {
        Self { pools: BTreeMap::new(), prng: Prng::new(seed), remembers_denials }
    }

    /// Starts a write for `owner`.
    pub fn begin(&mut self, now: Time, owner: K) -> IdempotentWrite<K> {
        let pool = self.pools.get_mut(&owner);
        let is_unnumbered = pool.as_ref().is_some_and(|it| now < it.unnumbered_until);
        let action = match pool.and_then(|it| it.idle.pop()) {
            Some(last) => send_after(last),
            None if is_unnumbered => WriteAction::SendOnce,
            None => self.register(),
        };
        IdempotentWrite { owner, action, has_registered: false, was_denied: false }
    }

    fn register(&mut self) -> WriteAction {
        WriteAction::Register(Number { client: self.prng.next(), sequence: 1 })
    }

    fn pool(&mut self, owner: K) -> &mut WriterPool {
        if self.pools.len() >= WRITER_POOLS_MAX && !self.pools.contains_key(&owner) {
            self.pools.clear();
        }
        self.pools.entry(owner).or_default()
    }
}

impl<K: Ord> IdempotentWrite<K> {
    /// Processes the result of the last call. Returns `None` if the write is finished, in which
    /// case that result is final.
    pub fn step(mut self, now: Time, event: WriteEvent, writers: &mut Writers<K>) -> Option<Self> {
        use {
            WriteAction::{Register, Send, SendOnce},
            WriteEvent::{Failed, Served},
        };
        self.has_registered |= matches!(self.action, Register(_));
        self.action = match (self.action, event) {
            (Register(first), Served { is_echoed: true, .. }) => send_after(first),
            (Register(_), Served { .. }) => SendOnce,
            (Register(_), Failed(Cause::PermissionDenied | Cause::Closed)) => {
                self.was_denied = true;
                SendOnce
            }
            // The write was not applied, because its writer was evicted. All writers that were idle
            // for longer have been evicted too.
            (Send(_), Failed(Cause::SequenceGap)) => {
                writers.pools.remove(&self.owner);
                self.was_denied = true;
                if self.has_registered { SendOnce } else { writers.register() }
            }
            // No echo means that the request needed no log entry (a read-only transaction, for
            // example), so the number was not consumed. After a retry this is uncertain, because
            // another attempt may have consumed it.
            (Send(number), Served { is_echoed, attempts }) if is_echoed || attempts == 1 => {
                let idle = &mut writers.pool(self.owner).idle;
                if idle.len() < IDLE_WRITERS_MAX {
                    idle.push(Number {
                        sequence: number.sequence - u64::from(!is_echoed),
                        ..number
                    });
                }
                return None;
            }
            (SendOnce, Served { .. }) if self.has_registered => {
                if writers.remembers_denials || !self.was_denied {
                    writers.pool(self.owner).unnumbered_until = now + UNNUMBERED_TIME;
                }
                return None;
            }
            // Discard the writer, since its sequence number may or may not have been consumed.
            _ => return None,
        };
        Some(self)
    }
}

const fn send_after(last: Number) -> WriteAction {
    WriteAction::Send(Number { sequence: last.sequence + 1, ..last })
}

/// Builds a write to the shard of `key` that has no effect. Its condition is a version below 0,
/// which no key has.
#[must_use]
pub fn no_op_write(key: &[u8]) -> TxnRequest {
    let key = Bytes::copy_from_slice(key);
    let never = Compare {
        result: CompareResult::Less.into(),
        target: CompareTarget::Version.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::Version(0)),
        ..Compare::default()
    };
    let delete = Op::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() });
    let success = vec![RequestOp { request: Some(delete) }];
    TxnRequest { compare: vec![never], success, failure: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ECHO: WriteEvent = WriteEvent::Served { is_echoed: true, attempts: 1 };
    const NO_ECHO: WriteEvent = WriteEvent::Served { is_echoed: false, attempts: 1 };
    const GAP: WriteEvent = WriteEvent::Failed(Cause::SequenceGap);

    /// Returns the sequence number of each call made for one write, or 0 for a call without one.
    fn sequences(writers: &mut Writers<()>, events: &[WriteEvent]) -> Vec<u64> {
        let mut next = Some(writers.begin(Time::ZERO, ()));
        let mut sequences = Vec::new();
        for event in events {
            let write = next.expect("the write is not finished yet");
            sequences.push(match write.action {
                WriteAction::Register(number) | WriteAction::Send(number) => number.sequence,
                WriteAction::SendOnce => 0,
            });
            next = write.step(Time::ZERO, *event, writers);
        }
        assert!(next.is_none());
        sequences
    }

    #[test]
    fn a_writer_is_reused_only_if_its_last_sequence_number_is_known() {
        let writers = &mut Writers::new(1, false);
        assert_eq!(sequences(writers, &[ECHO, ECHO]), [1, 2]);
        assert_eq!(sequences(writers, &[NO_ECHO]), [3]);
        assert_eq!(sequences(writers, &[GAP, ECHO, ECHO]), [3, 1, 2]);
        assert_eq!(sequences(writers, &[WriteEvent::Failed(Cause::OutcomeUnknown)]), [3]);
        let retried = WriteEvent::Served { is_echoed: false, attempts: 2 };
        assert_eq!(sequences(writers, &[ECHO, retried]), [1, 2]);
        assert_eq!(sequences(writers, &[ECHO, GAP, NO_ECHO]), [1, 2, 0]);
    }

    #[test]
    fn a_server_that_does_not_deduplicate_gets_no_numbers() {
        let writers = &mut Writers::new(1, false);
        let denied = WriteEvent::Failed(Cause::PermissionDenied);
        assert_eq!(sequences(writers, &[denied, NO_ECHO]), [1, 0]);
        assert_eq!(sequences(writers, &[NO_ECHO, NO_ECHO]), [1, 0]);
        assert_eq!(sequences(writers, &[NO_ECHO]), [0]);
    }
}
