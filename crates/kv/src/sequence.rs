//! Deduplicates retries by caching each client's last sequence number and reply.
//!
//! A client numbers its commands 1, 2, 3 and so on. The next number is applied, a repeat of the last number gets the
//! cached reply, and any other number is rejected. That includes gaps: a client whose command was lost must not
//! conclude from a later success that all earlier commands took effect.
//!
//! The table is bounded in clients and in bytes. It evicts the least recently active client in log order, so all
//! replicas evict alike. An evicted client gets a gap error that expects 1: it must restart as a new client and treat
//! its in-flight command as having an unknown outcome. Only a client's very first command could thus be applied
//! twice, so a client may start with a harmless one that confirms that its id is free.

use crate::command::{KeyValue, KvError, OpReply, Reply, TxnReply};
use crate::hash::digest;
use crate::tree::{Item, Tree};
use alloc::sync::Arc;
use base::Index;
use base::limits::{SEQUENCE_BYTES_MAX, SEQUENCE_REPLY_BYTES_MAX, SEQUENCES_MAX};

/// The overhead of a client's entry on top of its reply.
const CLIENT_COST: u64 = 256;

/// The last command of a client.
#[derive(Clone, Debug)]
struct ClientEntry {
    client: u64,
    sequence: u64,
    /// The command's log index.
    index: Index,
    /// The reply, unless it was too large to cache.
    reply: Option<Arc<Reply>>,
    bytes: u64,
}

/// An entry of the eviction order: a client, keyed by the index of its last command.
#[derive(Clone, Debug)]
struct Recency {
    index: Index,
    client: u64,
}

impl Item for ClientEntry {
    type Key = u64;
    type Fence = u64;

    fn key(&self) -> &u64 {
        &self.client
    }

    fn fence(&self) -> u64 {
        self.client
    }

    fn weight(&self) -> u64 {
        1
    }
}

impl Item for Recency {
    type Key = Index;
    type Fence = Index;

    fn key(&self) -> &Index {
        &self.index
    }

    fn fence(&self) -> Index {
        self.index
    }

    fn weight(&self) -> u64 {
        1
    }
}

/// The result of checking a command's sequence number.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SequenceCheck {
    /// It is new: apply it.
    New,
    /// It is a duplicate, with this cached reply.
    Duplicate(Reply),
    /// It is too old or leaves a gap.
    Error(KvError),
}

/// A client's last sequence number and cached reply, as snapshots store them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LastWrite {
    pub(crate) client: u64,
    pub(crate) sequence: u64,
    /// The command's log index. The lowest is evicted first.
    pub(crate) index: Index,
    pub(crate) reply: Option<Arc<Reply>>,
}

/// The last command of each client that is remembered (I67).
#[derive(Clone, Debug, Default)]
pub(crate) struct Sequences {
    clients: Tree<ClientEntry>,
    recency: Tree<Recency>,
    digest: u64,
    bytes: u64,
}

impl Sequences {
    pub(crate) fn check_sequence(&self, (client, sequence): (u64, u64)) -> SequenceCheck {
        let last = self.clients.get(&client);
        let last_write = last.map_or(0, |last| last.sequence);
        if Some(sequence) == last_write.checked_add(1) {
            return SequenceCheck::New;
        }
        if sequence > last_write || sequence == 0 {
            return SequenceCheck::Error(KvError::SequenceGap {
                expected: last_write.saturating_add(1),
            });
        }
        match last.filter(|_| sequence == last_write).and_then(|last| last.reply.as_deref()) {
            Some(reply) => SequenceCheck::Duplicate(reply.clone()),
            None => SequenceCheck::Error(KvError::SequenceOld { last: last_write }),
        }
    }

    /// Records a newly applied command and its reply.
    pub(crate) fn record(&mut self, (client, sequence): (u64, u64), index: Index, reply: &Reply) {
        let last_write = self.clients.get(&client).map_or(0, |last| last.sequence);
        base::invariant!(I67, last_write + 1 == sequence);
        self.forget(client);
        let size = reply_bytes(reply);
        let kept = size <= SEQUENCE_REPLY_BYTES_MAX;
        let reply = kept.then(|| Arc::new(reply.clone()));
        self.remember(client, sequence, index, reply);
        self.evict_oldest();
    }

    fn remember(&mut self, client: u64, sequence: u64, index: Index, reply: Option<Arc<Reply>>) {
        let bytes = CLIENT_COST + reply.as_deref().map_or(0, reply_bytes);
        let last = ClientEntry { client, sequence, index, reply, bytes };
        self.bytes += bytes;
        self.digest = self.digest.wrapping_add(last.digest());
        self.clients.insert(last);
        self.recency.insert(Recency { index, client });
    }

    /// The last write of each client, ascending from `client`.
    pub(crate) fn last_write_from(&self, client: u64) -> impl Iterator<Item = LastWrite> + '_ {
        self.clients.iter_from(&client).map(|last| LastWrite {
            client: last.client,
            sequence: last.sequence,
            index: last.index,
            reply: last.reply.clone(),
        })
    }

    /// Inserts an item from [`Sequences::last_write_from`]. Returns whether it is valid and the table is within its
    /// limits.
    pub(crate) fn restore(&mut self, last_write: LastWrite) -> bool {
        let LastWrite { client, sequence, index, reply } = last_write;
        let kept = reply.as_deref().map_or(0, reply_bytes) <= SEQUENCE_REPLY_BYTES_MAX;
        let free = self.clients.get(&client).is_none() && self.recency.get(&index).is_none();
        let fits = kept && free && sequence > 0;
        if fits {
            self.remember(client, sequence, index, reply);
        }
        fits && self.count() <= SEQUENCES_MAX as u64 && self.bytes <= SEQUENCE_BYTES_MAX
    }

    /// How many clients are remembered.
    pub(crate) fn count(&self) -> u64 {
        self.clients.weight()
    }

    fn evict_oldest(&mut self) {
        while self.clients.weight() > SEQUENCES_MAX as u64 || self.bytes > SEQUENCE_BYTES_MAX {
            let Some(client) = self.recency.first().map(|recency| recency.client) else { return };
            self.forget(client);
        }
    }

    fn forget(&mut self, client: u64) {
        let Some(last) = self.clients.get(&client).cloned() else { return };
        self.clients.remove(&client);
        self.recency.remove(&last.index);
        self.digest = self.digest.wrapping_sub(last.digest());
        self.bytes -= last.bytes;
    }

    pub(crate) const fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) const fn bytes_held(&self) -> u64 {
        self.bytes
    }

    /// Asserts that both trees hold the same clients and that the totals match.
    pub(crate) fn validate(&self) {
        self.clients.validate();
        self.recency.validate();
        let (mut bytes, mut sum) = (0, 0u64);
        for recency in self.recency.iter() {
            let last = self.clients.get(&recency.client).filter(|last| last.index == recency.index);
            base::invariant!(I67, last.is_some());
            bytes += last.map_or(0, |last| last.bytes);
            sum = sum.wrapping_add(last.map_or(0, ClientEntry::digest));
        }
        base::invariant!(I67, self.clients.weight() == self.recency.weight());
        base::invariant!(I67, self.clients.weight() <= SEQUENCES_MAX as u64);
        base::invariant!(I67, (bytes, sum) == (self.bytes, self.digest));
    }
}

impl ClientEntry {
    fn digest(&self) -> u64 {
        let revision = self.reply.as_ref().map_or(0, |reply| reply.revision.0);
        digest(&[self.client, self.sequence, self.index.0, revision, self.bytes])
    }
}

/// The approximate size of a reply in memory.
fn reply_bytes(reply: &Reply) -> u64 {
    reply.result.as_ref().map_or(0, op_bytes)
}

fn op_bytes(reply: &OpReply) -> u64 {
    let pairs = |kvs: &[KeyValue]| kvs.iter().map(pair_bytes).sum::<u64>();
    let below = match reply {
        OpReply::Range(range) => pairs(&range.kvs),
        OpReply::Put { previous } => previous.as_ref().map_or(0, pair_bytes),
        OpReply::DeleteRange { previous, .. } => pairs(previous),
        OpReply::Txn(TxnReply { replies, .. }) => replies.iter().map(op_bytes).sum(),
        OpReply::LeaseExpire { ended } => 8 * ended.len() as u64,
        OpReply::Alarm(alarms) => 16 * alarms.len() as u64,
        OpReply::Compact
        | OpReply::LeaseGrant { .. }
        | OpReply::LeaseRevoke
        | OpReply::LeaseRenew
        | OpReply::Fence => 0,
    };
    128 + below
}

fn pair_bytes(kv: &KeyValue) -> u64 {
    128 + (kv.key.len() + kv.value.len() + kv.extension.len()) as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Revision;

    fn reply(revision: u64) -> Reply {
        Reply { revision: Revision(revision), result: Ok(OpReply::Put { previous: None }) }
    }

    fn gap(expected: u64) -> SequenceCheck {
        SequenceCheck::Error(KvError::SequenceGap { expected })
    }

    #[test]
    fn a_client_counts_from_one_without_gaps() {
        let mut sequences = Sequences::default();
        for wrong in [0, 2, 9, u64::MAX] {
            assert_eq!(sequences.check_sequence((7, wrong)), gap(1));
        }
        for sequence in 1..=3 {
            assert_eq!(sequences.check_sequence((7, sequence)), SequenceCheck::New);
            sequences.record((7, sequence), Index(sequence), &reply(sequence));
        }
        assert_eq!(sequences.check_sequence((7, 3)), SequenceCheck::Duplicate(reply(3)));
        assert_eq!(
            sequences.check_sequence((7, 2)),
            SequenceCheck::Error(KvError::SequenceOld { last: 3 })
        );
        assert_eq!(sequences.check_sequence((7, 5)), gap(4));
        assert_eq!(sequences.check_sequence((8, 1)), SequenceCheck::New, "another client");
        sequences.validate();
    }

    #[test]
    fn the_client_silent_for_longest_is_forgotten() {
        let mut sequences = Sequences::default();
        let clients = SEQUENCES_MAX as u64;
        (1..=clients).for_each(|it| sequences.record((it, 1), Index(it), &reply(it)));
        sequences.record((1, 2), Index(clients + 1), &reply(1));
        sequences.record((clients + 1, 1), Index(clients + 2), &reply(1));
        sequences.validate();
        assert_eq!(sequences.check_sequence((2, 1)), SequenceCheck::New, "forgotten");
        assert_eq!(sequences.check_sequence((2, 2)), gap(1), "it must not go on as if nothing was");
        assert_eq!(
            sequences.check_sequence((1, 2)),
            SequenceCheck::Duplicate(reply(1)),
            "it spoke again"
        );
        assert_eq!(sequences.check_sequence((3, 1)), SequenceCheck::Duplicate(reply(3)));
    }

    #[test]
    fn a_large_reply_is_not_kept_but_its_effect_is_known() {
        let mut sequences = Sequences::default();
        let ended = vec![0; SEQUENCE_REPLY_BYTES_MAX as usize];
        let large = Reply { result: Ok(OpReply::LeaseExpire { ended }), ..reply(1) };
        sequences.record((1, 1), Index(1), &large);
        assert_eq!(
            sequences.check_sequence((1, 1)),
            SequenceCheck::Error(KvError::SequenceOld { last: 1 })
        );
        assert!(sequences.bytes_held() < 1000);
        sequences.validate();
    }
}
