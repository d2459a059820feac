//! Deduplicates retries by caching each client's last sequence number and reply.
//!
//! A client numbers its commands 1, 2, 3 and so on. The next number is applied, a repeat of the last number gets the
//! cached reply, and any other number is rejected. That includes gaps: a client whose command was lost must not
//! conclude from a later success that all earlier commands took effect.
//!
//! Each user has its own clients, so no user can read or use up the numbers of another. The table is bounded in
//! clients and in bytes, and so is each user's share of the bytes. A full table evicts from the user that holds most,
//! the least recently active client in log order first, so all replicas evict alike.
//!
//! An evicted client gets a gap error that expects 1: it must restart as a new client and treat
//! its in-flight command as having an unknown outcome. Only a client's very first command could thus be applied
//! twice, so a client may start with a harmless one that confirms that its id is free.

use crate::command::{ClientId, KeyValue, KvError, OpReply, Reply, TxnReply};
use crate::hash::digest;
use crate::tree::{Item, Tree};
use alloc::sync::Arc;
use base::Index;
use base::limits::{
    SEQUENCE_BYTES_MAX, SEQUENCE_BYTES_PER_USER_MAX, SEQUENCE_REPLY_BYTES_MAX, SEQUENCES_MAX,
};

/// The overhead of a client's entry on top of its reply.
const CLIENT_COST: u64 = 256;

/// The last command of a client.
#[derive(Clone, Debug)]
struct ClientEntry {
    client: ClientId,
    sequence: u64,
    /// The command's log index.
    index: Index,
    /// The reply, unless it was too large to cache.
    reply: Option<Arc<Reply>>,
    bytes: u64,
}

/// An entry of the eviction order.
#[derive(Clone, Debug)]
struct Recency {
    /// The client's user, and the index of its last command.
    position: (u64, Index),
    client: ClientId,
}

/// What the clients of one user hold.
#[derive(Clone, Copy, Debug)]
struct Share {
    user: u64,
    clients: u64,
    bytes: u64,
}

impl Item for ClientEntry {
    type Key = ClientId;
    type Fence = ClientId;

    fn key(&self) -> &ClientId {
        &self.client
    }

    fn fence(&self) -> ClientId {
        self.client
    }

    fn weight(&self) -> u64 {
        1
    }
}

impl Item for Recency {
    type Key = (u64, Index);
    type Fence = (u64, Index);

    fn key(&self) -> &(u64, Index) {
        &self.position
    }

    fn fence(&self) -> (u64, Index) {
        self.position
    }

    fn weight(&self) -> u64 {
        1
    }
}

impl Item for Share {
    type Key = u64;
    type Fence = u64;

    fn key(&self) -> &u64 {
        &self.user
    }

    fn fence(&self) -> u64 {
        self.user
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
    pub(crate) client: ClientId,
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
    shares: Tree<Share>,
    digest: u64,
    bytes: u64,
}

impl Sequences {
    pub(crate) fn check_sequence(&self, (client, sequence): (ClientId, u64)) -> SequenceCheck {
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
    pub(crate) fn record(
        &mut self,
        (client, sequence): (ClientId, u64),
        index: Index,
        reply: &Reply,
    ) {
        let last_write = self.clients.get(&client).map_or(0, |last| last.sequence);
        base::invariant!(I67, last_write + 1 == sequence);
        self.forget(client);
        let size = reply_bytes(reply);
        let kept = size <= SEQUENCE_REPLY_BYTES_MAX;
        let reply = kept.then(|| Arc::new(reply.clone()));
        self.remember(client, sequence, index, reply);
        self.evict(client.user);
    }

    fn remember(
        &mut self,
        client: ClientId,
        sequence: u64,
        index: Index,
        reply: Option<Arc<Reply>>,
    ) {
        let bytes = CLIENT_COST + reply.as_deref().map_or(0, reply_bytes);
        let last = ClientEntry { client, sequence, index, reply, bytes };
        self.bytes += bytes;
        self.digest = self.digest.wrapping_add(last.digest());
        self.clients.insert(last);
        self.recency.insert(Recency { position: (client.user, index), client });
        let share = self.share(client.user);
        self.shares.insert(Share {
            clients: share.clients + 1,
            bytes: share.bytes + bytes,
            ..share
        });
    }

    /// The last write of each client, ascending from `client`.
    pub(crate) fn last_write_from(&self, client: ClientId) -> impl Iterator<Item = LastWrite> + '_ {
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
        let free = self.clients.get(&client).is_none()
            && self.recency.get(&(client.user, index)).is_none();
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

    fn share(&self, user: u64) -> Share {
        self.shares.get(&user).copied().unwrap_or(Share { user, clients: 0, bytes: 0 })
    }

    /// Restores the limits after a write of the user `writer`.
    fn evict(&mut self, writer: u64) {
        while let Some(user) = self.user_over_limit(writer)
            && let Some(client) = self.oldest_client(user)
        {
            self.forget(client);
        }
    }

    fn user_over_limit(&self, writer: u64) -> Option<u64> {
        let largest = |size: fn(&Share) -> u64| self.shares.iter().max_by_key(|it| size(it));
        // Without authentication all clients are user 0, and have the whole table.
        if writer != 0 && self.share(writer).bytes > SEQUENCE_BYTES_PER_USER_MAX {
            Some(writer)
        } else if self.bytes > SEQUENCE_BYTES_MAX {
            largest(|it| it.bytes).map(|it| it.user)
        } else if self.count() > SEQUENCES_MAX as u64 {
            largest(|it| it.clients).map(|it| it.user)
        } else {
            None
        }
    }

    fn oldest_client(&self, user: u64) -> Option<ClientId> {
        self.recency.iter_from(&(user, Index::ZERO)).next().map(|it| it.client)
    }

    fn forget(&mut self, client: ClientId) {
        let Some(last) = self.clients.get(&client).cloned() else { return };
        self.clients.remove(&client);
        self.recency.remove(&(client.user, last.index));
        let share = self.share(client.user);
        let (clients, bytes) = (share.clients - 1, share.bytes - last.bytes);
        if clients == 0 {
            self.shares.remove(&client.user);
        } else {
            self.shares.insert(Share { clients, bytes, ..share });
        }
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
            let last =
                self.clients.get(&recency.client).filter(|last| last.index == recency.position.1);
            base::invariant!(I67, last.is_some());
            bytes += last.map_or(0, |last| last.bytes);
            sum = sum.wrapping_add(last.map_or(0, ClientEntry::digest));
        }
        base::invariant!(I67, self.clients.weight() == self.recency.weight());
        base::invariant!(I67, self.clients.weight() <= SEQUENCES_MAX as u64);
        base::invariant!(I67, (bytes, sum) == (self.bytes, self.digest));
        let shares =
            self.shares.iter().fold((0, 0), |sum, it| (sum.0 + it.clients, sum.1 + it.bytes));
        base::invariant!(I67, shares == (self.count(), self.bytes));
    }
}

impl ClientEntry {
    fn digest(&self) -> u64 {
        let revision = self.reply.as_ref().map_or(0, |reply| reply.revision.0);
        let client = self.client.id ^ self.client.user;
        digest(&[client, self.sequence, self.index.0, revision, self.bytes])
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

    fn client(id: u64) -> ClientId {
        ClientId { user: 0, id }
    }

    fn gap(expected: u64) -> SequenceCheck {
        SequenceCheck::Error(KvError::SequenceGap { expected })
    }

    #[test]
    fn a_client_counts_from_one_without_gaps() {
        let mut sequences = Sequences::default();
        for wrong in [0, 2, 9, u64::MAX] {
            assert_eq!(sequences.check_sequence((client(7), wrong)), gap(1));
        }
        for sequence in 1..=3 {
            assert_eq!(sequences.check_sequence((client(7), sequence)), SequenceCheck::New);
            sequences.record((client(7), sequence), Index(sequence), &reply(sequence));
        }
        assert_eq!(sequences.check_sequence((client(7), 3)), SequenceCheck::Duplicate(reply(3)));
        assert_eq!(
            sequences.check_sequence((client(7), 2)),
            SequenceCheck::Error(KvError::SequenceOld { last: 3 })
        );
        assert_eq!(sequences.check_sequence((client(7), 5)), gap(4));
        assert_eq!(sequences.check_sequence((client(8), 1)), SequenceCheck::New, "another client");
        sequences.validate();
    }

    #[test]
    fn the_client_silent_for_longest_is_forgotten() {
        let mut sequences = Sequences::default();
        let clients = SEQUENCES_MAX as u64;
        (1..=clients).for_each(|it| sequences.record((client(it), 1), Index(it), &reply(it)));
        sequences.record((client(1), 2), Index(clients + 1), &reply(1));
        sequences.record((client(clients + 1), 1), Index(clients + 2), &reply(1));
        sequences.validate();
        assert_eq!(sequences.check_sequence((client(2), 1)), SequenceCheck::New, "forgotten");
        assert_eq!(
            sequences.check_sequence((client(2), 2)),
            gap(1),
            "it must not go on as if nothing was"
        );
        assert_eq!(
            sequences.check_sequence((client(1), 2)),
            SequenceCheck::Duplicate(reply(1)),
            "it spoke again"
        );
        assert_eq!(sequences.check_sequence((client(3), 1)), SequenceCheck::Duplicate(reply(3)));
    }

    #[test]
    fn a_large_reply_is_not_kept_but_its_effect_is_known() {
        let mut sequences = Sequences::default();
        let ended = vec![0; SEQUENCE_REPLY_BYTES_MAX as usize];
        let large = Reply { result: Ok(OpReply::LeaseExpire { ended }), ..reply(1) };
        sequences.record((client(1), 1), Index(1), &large);
        assert_eq!(
            sequences.check_sequence((client(1), 1)),
            SequenceCheck::Error(KvError::SequenceOld { last: 1 })
        );
        assert!(sequences.bytes_held() < 1000);
        sequences.validate();
    }

    #[test]
    fn a_user_with_many_clients_evicts_only_its_own() {
        let ended = vec![0; SEQUENCE_REPLY_BYTES_MAX as usize / 9];
        let large = Reply { result: Ok(OpReply::LeaseExpire { ended }), ..reply(1) };
        for (count, flood) in [(2 * SEQUENCES_MAX as u64, reply(1)), (1_300, large)] {
            let (mut sequences, quiet) = (Sequences::default(), ClientId { user: 1, id: 7 });
            sequences.record((quiet, 1), Index(1), &reply(9));
            for id in 2..count {
                sequences.record((ClientId { user: 2, id }, 1), Index(id), &flood);
            }
            sequences.validate();
            assert_eq!(sequences.check_sequence((quiet, 1)), SequenceCheck::Duplicate(reply(9)));
            assert_eq!(sequences.check_sequence((ClientId { user: 2, id: 2 }, 2)), gap(1));
            assert!(sequences.share(2).bytes <= SEQUENCE_BYTES_PER_USER_MAX);
        }
    }
}
