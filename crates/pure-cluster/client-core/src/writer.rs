//! Numbers writes, so that a retried write takes effect once (decision 0031).
//!
//! The cluster remembers the last write and response of each *writer* in each shard. A writer has one write in flight,
//! and is used again only if it is certain which of its numbers are used up.
//!
//! The cluster evicts the longest-idle writers, and after an eviction only the first number could be applied twice. That
//! number therefore goes to a write that changes nothing.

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

/// The most idle writers that one caller keeps for a shard.
const IDLE_WRITERS_MAX: usize = 256;

/// Pairs of caller and shard that have idle writers.
const WRITER_POOLS_MAX: usize = 4_096;

/// How long a caller whose writes cannot be numbered is not tried again.
const UNNUMBERED_TIME: Duration = Duration::from_secs(60);

/// The idle writers. An owner `K` is a caller and a shard.
#[derive(Debug)]
pub struct Writers<K> {
    pools: BTreeMap<K, WriterPool>,
    prng: Prng,
    remembers_denials: bool,
}

#[derive(Debug, Default)]
struct WriterPool {
    /// Each with the number of its last write.
    idle: Vec<Number>,
    /// Writes get no number before this time: their user may not read, or the server is etcd.
    unnumbered_until: Time,
}

/// The call that the driver of a [`NumberedWrite`] makes next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteAction {
    /// Send [`no_op_write`] with this number. If the write ends with this call, it was not sent.
    Register(Number),
    /// Send the write with this number, as [`Repeat::Numbered`](crate::Repeat::Numbered).
    Send(Number),
    /// Send the write without a number, as [`Repeat::IfDeclined`](crate::Repeat::IfDeclined).
    SendOnce,
}

/// The result of that call.
#[derive(Clone, Copy, Debug)]
pub enum WriteEvent {
    /// It has succeeded.
    Served {
        /// Whether the response repeats the number.
        is_echoed: bool,
        /// How many attempts it has made.
        attempts: u32,
    },
    /// It has failed. The cause must be [`Cause::OutcomeUnknown`] if any attempt may have had its effect.
    Failed(Cause),
}

/// One write.
#[derive(Debug)]
pub struct NumberedWrite<K> {
    owner: K,
    /// The call to make.
    pub action: WriteAction,
    has_registered: bool,
    /// A number was refused, although the server deduplicates.
    was_denied: bool,
}

impl<K: Ord> Writers<K> {
    /// The seed gives the ids of writers, so each client needs its own.
    ///
    /// A user who may not read a key cannot register a writer there. With `remembers_denials`, its next writes to the
    /// shard do not try, which saves a call for each and costs their retries.
    #[must_use]
    pub fn new(seed: u64, remembers_denials: bool) -> Self {
        Self { pools: BTreeMap::new(), prng: Prng::new(seed), remembers_denials }
    }

    /// Begins a write.
    pub fn begin(&mut self, now: Time, owner: K) -> NumberedWrite<K> {
        let pool = self.pools.get_mut(&owner);
        let is_unnumbered = pool.as_ref().is_some_and(|it| now < it.unnumbered_until);
        let action = match pool.and_then(|it| it.idle.pop()) {
            Some(last) => send_after(last),
            None if is_unnumbered => WriteAction::SendOnce,
            None => self.register(),
        };
        NumberedWrite { owner, action, has_registered: false, was_denied: false }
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

impl<K: Ord> NumberedWrite<K> {
    /// Takes the result of its call. `None` if that is the result of the write.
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
            // The write was not applied. The writers that were idle for longer have been evicted too.
            (Send(_), Failed(Cause::SequenceGap)) => {
                writers.pools.remove(&self.owner);
                self.was_denied = true;
                if self.has_registered { SendOnce } else { writers.register() }
            }
            // Without an echo it needed no entry in the log, like a transaction of reads. Another attempt may have.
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
            // A writer is dropped: its number may or may not be used up.
            _ => return None,
        };
        Some(self)
    }
}

const fn send_after(last: Number) -> WriteAction {
    WriteAction::Send(Number { sequence: last.sequence + 1, ..last })
}

/// A write to the shard of `key` that changes nothing: no key has a version below 0.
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

    /// The sequence number of each call of one write, or 0 if it has none.
    fn sequences(writers: &mut Writers<()>, events: &[WriteEvent]) -> Vec<u64> {
        let mut next = Some(writers.begin(Time::ZERO, ()));
        let mut sequences = Vec::new();
        for event in events {
            let write = next.expect("the write goes on");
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
    fn a_writer_is_used_again_only_if_its_last_number_is_certain() {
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
