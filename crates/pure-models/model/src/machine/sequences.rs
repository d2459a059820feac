//! Deduplicates retries by caching each client's last sequence number and response.
//!
//! A client numbers its commands 1, 2, 3 and so on. A command with the next number is applied, a
//! repeat of the last number gets the cached response, and any other number is rejected. Gaps are
//! rejected as well, because a client whose command was lost must not conclude from a later success
//! that all earlier commands took effect.
//!
//! Client IDs are scoped to a user, so one user cannot read another's responses or consume their
//! sequence numbers. The table limits the number of clients, the total size, and the size per user.
//! When it is full, it evicts the least recently active client of the user with the largest share.
//! Activity is measured by log index, so all replicas evict the same clients.
//!
//! These limits apply to each shard. A node with many shards may not have the memory for all of
//! their tables, so a leader can also evict idle clients through the log.
//!
//! An evicted client gets a gap error. It must then start over with a new client ID, and treat the
//! outcome of its in-flight command as unknown. This means that only a client's very first command
//! could ever be applied twice. To rule that out, a client can start with a harmless command that
//! confirms that its ID is unused.

use crate::contract::Response;
use crate::digest::digest;
use crate::request::envelope::{ClientId, WriteNumber};
use crate::request::error::BadRequest;
use crate::tree::{Edit, Item, Tree};
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Index;
use base::codec::{Codec, Read, Reader, Writer};
use base::limits::{
    SEQUENCE_BYTES_MAX, SEQUENCE_BYTES_PER_USER_MAX, SEQUENCE_REPLY_BYTES_MAX, SEQUENCES_MAX,
};

/// The accounted size of a client's entry in bytes, excluding its response.
const CLIENT_COST: u64 = 256;

/// A client's most recent command.
#[derive(Clone, Debug)]
pub(super) struct LastWrite<R> {
    pub(super) client: ClientId,
    pub(super) sequence: u64,
    /// See [`crate::Envelope::user_since`]. This prevents a later user with the same name from
    /// receiving the response.
    pub(super) user_since: u64,
    /// The command's log index. Clients with the lowest index are evicted first.
    pub(super) index: Index,
    /// The response, unless it was too large to cache.
    pub(super) response: Option<Arc<R>>,
    /// The [`stored_bytes`] of the response.
    response_bytes: u64,
}

/// A sort key that orders each user's clients by their last command. It includes the client ID
/// because imported clients can have the same index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
struct Age {
    user: u64,
    index: Index,
    id: u64,
}

impl Age {
    const fn client(self) -> ClientId {
        ClientId { user: self.user, id: self.id }
    }
}

/// One user's share of the table.
#[derive(Clone, Copy, Debug)]
struct Share {
    user: u64,
    clients: u64,
    bytes: u64,
}

impl<R: Clone> Item for LastWrite<R> {
    type Key = ClientId;
    type Fence = ClientId;

    fn key(&self) -> &ClientId {
        &self.client
    }

    fn fence(&self) -> ClientId {
        self.client
    }
}

impl Item for Age {
    type Key = Self;
    type Fence = Self;

    fn key(&self) -> &Self {
        self
    }

    fn fence(&self) -> Self {
        *self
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
}

/// The deduplication table, which holds the last command of each known client (I67).
#[derive(Clone, Debug)]
pub(super) struct Sequences<R: Clone> {
    clients: Tree<LastWrite<R>>,
    recency: Tree<Age>,
    shares: Tree<Share>,
    digest: u64,
    bytes: u64,
}

impl<R: Response> Sequences<R> {
    pub(super) fn new() -> Self {
        Self {
            clients: Default::default(),
            recency: Default::default(),
            shares: Default::default(),
            digest: 0,
            bytes: 0,
        }
    }

    /// Checks a sequence number. Returns the cached response if it repeats the client's last
    /// number, `None` if it is the next number, and an error otherwise.
    pub(super) fn check(
        &self,
        WriteNumber { client, sequence }: WriteNumber,
        user_since: u64,
    ) -> Result<Option<&R>, BadRequest> {
        let last = self.clients.get(&client);
        let last_sequence = last.map_or(0, |last| last.sequence);
        if Some(sequence) == last_sequence.checked_add(1) {
            return Ok(None);
        }
        if sequence > last_sequence || sequence == 0 {
            return Err(BadRequest::SequenceGap);
        }
        // 0 means that the user did not exist. Authentication must have been disabled, so the
        // response is not confidential.
        let is_same_user = |since: u64| since == user_since || since.min(user_since) == 0;
        let same = last.filter(|last| last.sequence == sequence && is_same_user(last.user_since));
        same.and_then(|last| last.response.as_deref()).map(Some).ok_or(BadRequest::SequenceOld)
    }

    /// Records a newly applied command and its response. Returns the writes that were evicted to
    /// make space for it.
    pub(super) fn record(
        &mut self,
        WriteNumber { client, sequence }: WriteNumber,
        user_since: u64,
        index: Index,
        response: &R,
    ) -> Vec<LastWrite<R>> {
        let bytes = Some(stored_bytes(response)).filter(|it| *it <= SEQUENCE_REPLY_BYTES_MAX);
        let response = bytes.map(|_| Arc::new(response.clone()));
        let response_bytes = bytes.unwrap_or(0);
        let old = self.remember(LastWrite {
            client,
            sequence,
            user_since,
            index,
            response,
            response_bytes,
        });
        base::invariant!(I67, old.map_or(0, |old| old.sequence) + 1 == sequence);
        self.evict(client.user)
    }

    /// Stores a client's last write, and returns the write that it replaces.
    fn remember(&mut self, last: LastWrite<R>) -> Option<LastWrite<R>> {
        let client = last.client;
        let mut share = self.share(client.user);
        share.clients += 1;
        share.bytes += last.bytes();
        self.bytes += last.bytes();
        self.digest = self.digest.wrapping_add(last.digest());
        let age = last.age();
        let old = self.clients.alter(&client, |old| match old {
            Some(old) => (Edit::Keep, Some(core::mem::replace(old, last))),
            None => (Edit::Set(last), None),
        });
        if let Some(old) = &old {
            self.subtract(old, &mut share);
        }
        self.recency.insert(age);
        self.shares.insert(share);
        old
    }

    /// Removes a write from `recency`, the totals and its user's share, after it has been removed
    /// from `clients`.
    fn subtract(&mut self, old: &LastWrite<R>, share: &mut Share) {
        self.recency.remove(&old.age());
        self.digest = self.digest.wrapping_sub(old.digest());
        self.bytes -= old.bytes();
        share.clients -= 1;
        share.bytes -= old.bytes();
    }

    pub(super) fn last_write(&self, client: ClientId) -> Option<&LastWrite<R>> {
        self.clients.get(&client)
    }

    /// Iterates over each client's last write in client order, starting at `client`.
    pub(super) fn iter_from(&self, client: ClientId) -> impl Iterator<Item = &LastWrite<R>> {
        self.clients.iter_from(&client)
    }

    /// Inserts an item produced by [`Sequences::iter_from`]. Returns false if the item is invalid
    /// or the table exceeds its limits.
    pub(super) fn restore(&mut self, last: LastWrite<R>) -> bool {
        let is_valid = last.bytes() <= CLIENT_COST + SEQUENCE_REPLY_BYTES_MAX
            && last.sequence > 0
            && self.clients.iter_from(&last.client).next().is_none();
        if is_valid {
            self.remember(last);
        }
        is_valid && self.count() <= SEQUENCES_MAX as u64 && self.bytes <= SEQUENCE_BYTES_MAX
    }

    /// Imports a client's last write from another shard, unless this shard already has a later one.
    /// Returns false if the write is invalid.
    ///
    /// Importing never evicts a client, because a shard that is imported later could then
    /// reintroduce it with an older sequence number. Instead, new clients are ignored once the
    /// table is full, and a response is dropped if it would use up space needed for further
    /// clients.
    pub(super) fn import(&mut self, mut last: LastWrite<R>) -> bool {
        let is_valid = last.bytes() <= CLIENT_COST + SEQUENCE_REPLY_BYTES_MAX && last.sequence > 0;
        let client = last.client;
        let is_wanted = match self.clients.get(&client) {
            Some(known) => known.sequence < last.sequence,
            None => self.count() < SEQUENCES_MAX as u64,
        };
        if is_valid && is_wanted {
            self.forget(client);
            let needed = last.response_bytes + CLIENT_COST * (SEQUENCES_MAX as u64 - self.count());
            let share = if client.user == 0 { 0 } else { self.share(client.user).bytes };
            if self.bytes + needed > SEQUENCE_BYTES_MAX
                || share + needed > SEQUENCE_BYTES_PER_USER_MAX
            {
                last.response = None;
                last.response_bytes = 0;
            }
            self.remember(last);
        }
        is_valid
    }

    /// Evicts an arbitrary client if the table is too full to import `client`.
    ///
    /// This is for clients that wrote during an online rebuild. They may be about to retry, so they
    /// matter more than the idle clients that were imported first. The evicted client cannot come
    /// back with an outdated sequence number, because it is copied again whenever it writes.
    pub(super) fn make_space_for(&mut self, client: ClientId) {
        if self.count() >= SEQUENCES_MAX as u64 && self.clients.get(&client).is_none() {
            let neighbour = self.iter_from(client).next().or(self.clients.first());
            if let Some(evicted) = neighbour.map(|it| it.client) {
                self.forget(evicted);
            }
        }
    }

    /// Returns the number of clients in the table.
    fn count(&self) -> u64 {
        self.clients.weight()
    }

    fn share(&self, user: u64) -> Share {
        self.shares.get(&user).copied().unwrap_or(Share { user, clients: 0, bytes: 0 })
    }

    /// Evicts clients until the table is within its limits again, after a write by the user
    /// `writer`. Returns their last writes.
    fn evict(&mut self, writer: u64) -> Vec<LastWrite<R>> {
        let mut evicted = Vec::new();
        while let Some(user) = self.user_over_limit(writer)
            && let Some(client) = self.oldest_client(user)
        {
            evicted.extend(self.last_write(client).cloned());
            self.forget(client);
        }
        evicted
    }

    /// Evicts the clients whose last write is at or before `upto`. Returns their last writes.
    pub(super) fn evict_idle(&mut self, upto: Index) -> Vec<LastWrite<R>> {
        let idle: Vec<_> = self.clients.iter().filter(|it| it.index <= upto).cloned().collect();
        idle.iter().for_each(|it| self.forget(it.client));
        idle
    }

    /// Returns true if any client's last write is at or before `upto`.
    pub(super) fn has_idle(&self, upto: Index) -> bool {
        let oldest = |user| self.recency.iter_from(&Age { user, ..Age::default() }).next();
        self.shares.iter().filter_map(|it| oldest(it.user)).any(|it| it.index <= upto)
    }

    fn user_over_limit(&self, writer: u64) -> Option<u64> {
        let largest = |size: fn(&Share) -> u64| self.shares.iter().max_by_key(|it| size(it));
        // Without authentication, all clients belong to user 0, which may use the entire table.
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
        self.recency.iter_from(&Age { user, ..Age::default() }).next().map(|it| it.client())
    }

    pub(super) fn forget(&mut self, client: ClientId) {
        let Some(last) = self.clients.get(&client).cloned() else { return };
        self.clients.remove(&client);
        let mut share = self.share(client.user);
        self.subtract(&last, &mut share);
        if share.clients == 0 {
            self.shares.remove(&client.user);
        } else {
            self.shares.insert(share);
        }
    }

    pub(super) const fn digest(&self) -> u64 {
        self.digest
    }

    pub(super) const fn bytes_held(&self) -> u64 {
        self.bytes
    }

    /// Asserts that both trees hold the same clients and that the totals match.
    pub(super) fn validate(&self) {
        self.clients.validate();
        self.recency.validate();
        let mut bytes = 0;
        let mut sum = 0u64;
        for age in self.recency.iter() {
            let last = self.clients.get(&age.client()).filter(|last| last.age() == *age);
            base::invariant!(I67, last.is_some());
            bytes += last.map_or(0, |last| last.bytes());
            sum = sum.wrapping_add(last.map_or(0, LastWrite::digest));
        }
        base::invariant!(I67, self.clients.weight() == self.recency.weight());
        base::invariant!(I67, self.clients.weight() <= SEQUENCES_MAX as u64);
        base::invariant!(I67, (bytes, sum) == (self.bytes, self.digest));
        let shares =
            self.shares.iter().fold((0, 0), |sum, it| (sum.0 + it.clients, sum.1 + it.bytes));
        base::invariant!(I67, shares == (self.count(), self.bytes));
    }
}

/// Returns the size of a response in memory or in a checkpoint, whichever is larger. The encoding
/// is measured as well in case the data model underestimates the size.
fn stored_bytes(response: &impl Response) -> u64 {
    let counted = response.bytes();
    if counted > SEQUENCE_REPLY_BYTES_MAX {
        return counted;
    }
    let mut encoded = Vec::with_capacity(counted as usize);
    response.put(&mut encoded);
    counted.max(encoded.len() as u64)
}

impl<R: Response> LastWrite<R> {
    /// Converts this write for import into a new shard. Inherited writes are evicted before any
    /// writes that the shard has applied itself.
    pub(super) fn into_inherited(self) -> Self {
        Self { index: Index::ZERO, ..self }
    }

    pub(super) fn is_inherited(&self) -> bool {
        self.index == Index::ZERO
    }

    const fn age(&self) -> Age {
        Age { user: self.client.user, index: self.index, id: self.client.id }
    }

    pub(super) const fn bytes(&self) -> u64 {
        CLIENT_COST + self.response_bytes
    }

    fn digest(&self) -> u64 {
        let revision = self.response.as_ref().map_or(0, |response| response.revision().0);
        let client = self.client.id ^ self.client.user;
        digest(&[client, self.sequence, self.user_since, self.index.0, revision, self.bytes()])
    }
}

impl<R: Response> Codec for LastWrite<R> {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.client.user);
        out.put_u64(self.client.id);
        self.sequence.put(out);
        self.user_since.put(out);
        self.index.put(out);
        self.response.put(out);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let mut last = Self {
            client: ClientId { user: reader.u64()?, id: reader.u64()? },
            sequence: reader.varint()?,
            user_since: reader.varint()?,
            index: Index(reader.varint()?),
            response: Codec::take(reader)?,
            response_bytes: 0,
        };
        last.response_bytes = last.response.as_deref().map_or(0, stored_bytes);
        Ok(last)
    }
}

#[cfg(test)]
mod tests {
    use super::BadRequest::{SequenceGap, SequenceOld};
    use super::*;
    use base::Revision;

    /// A stub response that consists of a revision and a size.
    #[derive(Clone, PartialEq, Eq, Debug)]
    struct Stub(u64, u64);

    impl Codec for Stub {
        fn put(&self, _: &mut Vec<u8>) {}

        fn take(_: &mut Reader) -> Read<Self> {
            Ok(Self(0, 0))
        }
    }

    impl Response for Stub {
        fn revision(&self) -> Revision {
            Revision(self.0)
        }

        fn is_ok(&self) -> bool {
            true
        }

        fn bytes(&self) -> u64 {
            self.1
        }
    }

    fn small(revision: u64) -> Stub {
        Stub(revision, 128)
    }

    fn client(id: u64) -> ClientId {
        ClientId { user: 0, id }
    }

    fn number(client: ClientId, sequence: u64) -> WriteNumber {
        WriteNumber { client, sequence }
    }

    #[test]
    fn sequence_numbers_must_start_at_one_and_have_no_gaps() {
        let mut sequences = Sequences::new();
        for wrong in [0, 2, 9, u64::MAX] {
            assert_eq!(sequences.check(number(client(7), wrong), 0), Err(SequenceGap));
        }
        for sequence in 1..=3 {
            assert_eq!(sequences.check(number(client(7), sequence), 0), Ok(None));
            sequences.record(number(client(7), sequence), 0, Index(sequence), &small(sequence));
        }
        assert_eq!(sequences.check(number(client(7), 3), 0), Ok(Some(&small(3))));
        assert_eq!(sequences.check(number(client(7), 2), 0), Err(SequenceOld));
        assert_eq!(sequences.check(number(client(7), 5), 0), Err(SequenceGap));
        assert_eq!(sequences.check(number(client(8), 1), 0), Ok(None), "another client");
        sequences.validate();
    }

    #[test]
    fn the_least_recently_active_client_is_evicted() {
        let mut sequences = Sequences::new();
        let clients = SEQUENCES_MAX as u64;
        for id in 1..=clients {
            sequences.record(number(client(id), 1), 0, Index(id), &small(id));
        }
        let mut evicted_by = |number, index| -> Vec<ClientId> {
            let evicted = sequences.record(number, 0, Index(index), &small(1));
            evicted.iter().map(|it| it.client).collect()
        };
        assert_eq!(evicted_by(number(client(1), 2), clients + 1), []);
        assert_eq!(evicted_by(number(client(clients + 1), 1), clients + 2), [client(2)]);
        sequences.validate();
        assert_eq!(sequences.check(number(client(2), 1), 0), Ok(None), "the client was evicted");
        assert_eq!(
            sequences.check(number(client(2), 2), 0),
            Err(SequenceGap),
            "an evicted client must not continue"
        );
        assert_eq!(
            sequences.check(number(client(1), 2), 0),
            Ok(Some(&small(1))),
            "a recently active client is kept"
        );
        assert_eq!(sequences.check(number(client(3), 1), 0), Ok(Some(&small(3))));
    }

    /// Regression test: an older sequence number replaced the client's newer one, so a retry of its
    /// last write was executed twice.
    #[test]
    fn import_keeps_the_newest_sequence_number_across_shards() {
        let large = Stub(1, SEQUENCE_REPLY_BYTES_MAX);
        for (user, response) in [(0, small(1)), (0, large.clone()), (1, large)] {
            let mut sequences = Sequences::new();
            let client = |id| ClientId { user, id };
            let mut import = |id, sequence| {
                assert!(sequences.import(LastWrite {
                    client: client(id),
                    sequence,
                    user_since: 0,
                    index: Index(sequence),
                    response: Some(Arc::new(response.clone())),
                    response_bytes: response.1,
                }));
            };
            let last = SEQUENCES_MAX as u64 + 1;
            import(0, 6);
            (1..=last).for_each(|id| import(id, 6));
            [0, last].into_iter().for_each(|id| import(id, 5));
            sequences.validate();
            assert_eq!(sequences.check(number(client(0), 6), 0), Ok(Some(&response)));
            assert_eq!(sequences.check(number(client(last), 6), 0), Err(SequenceGap));
            assert_eq!(sequences.user_over_limit(user), None);
        }
    }

    #[test]
    fn a_large_response_is_not_cached_and_its_retry_is_rejected() {
        let mut sequences = Sequences::new();
        sequences.record(number(client(1), 1), 0, Index(1), &Stub(1, SEQUENCE_REPLY_BYTES_MAX + 1));
        assert_eq!(sequences.check(number(client(1), 1), 0), Err(SequenceOld));
        assert!(sequences.bytes_held() < 1000);
        sequences.validate();
    }

    #[test]
    fn a_user_with_many_clients_evicts_only_its_own() {
        let large = Stub(1, SEQUENCE_REPLY_BYTES_MAX);
        for (count, flood) in [(2 * SEQUENCES_MAX as u64, small(1)), (1_300, large)] {
            let mut sequences = Sequences::new();
            let quiet = ClientId { user: 1, id: 7 };
            sequences.record(number(quiet, 1), 0, Index(1), &small(9));
            for id in 2..count {
                sequences.record(number(ClientId { user: 2, id }, 1), 0, Index(id), &flood);
            }
            sequences.validate();
            assert_eq!(sequences.check(number(quiet, 1), 0), Ok(Some(&small(9))));
            assert_eq!(
                sequences.check(number(ClientId { user: 2, id: 2 }, 2), 0),
                Err(SequenceGap)
            );
            assert!(sequences.share(2).bytes <= SEQUENCE_BYTES_PER_USER_MAX);
        }
    }
}
