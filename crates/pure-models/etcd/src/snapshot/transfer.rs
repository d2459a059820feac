//! Copies leases and the newest version of each key into the shards of a rebuilt keyspace.
//!
//! If a key's lease belongs to another shard or has not been imported yet, a reference to the lease
//! is created (see [`crate::sharding`]).

use crate::apply::end_lease;
use crate::apply::state::Data;
use crate::error::KvError;
use crate::read::range::check_revision;
use crate::store::pair::{Fields, Pair};
use alloc::vec::Vec;
use base::codec::decode;
use base::limits::LEASE_TTL_S_MAX;
use base::{Revision, record};
use bytes::Bytes;
use model::KeyRange;
use model::chunk::{SnapshotError, reject_if};
use model::contract::{DataModel, Transfer};
use model::session::SessionTime;
use model::transfer::{Fingerprint, ItemHome, PageBuilder, TransferCursor, TransferItem};

/// A pair without its key.
struct PairBody {
    create: u64,
    modified: u64,
    version: u64,
    lease: u64,
    extension: Bytes,
    value: Bytes,
}

record!(PairBody { create, modified, version, lease, extension, value });

/// Adds a pair to `page`. Returns false if the page is full.
fn export_pair(pair: &Pair, page: &mut PageBuilder) -> bool {
    let cursor = || TransferCursor::Key(Bytes::copy_from_slice(pair.key()));
    page.add(pair.bytes(), cursor, |needs| {
        let kv = pair.clone().into_key_value(|it| needs.bytes_of(it));
        let body = PairBody {
            create: kv.create.0,
            modified: kv.modified.0,
            version: kv.version,
            lease: kv.lease.cast_unsigned(),
            extension: kv.extension,
            value: kv.value,
        };
        TransferItem::of(ItemHome::Key(kv.key), &body)
    })
}

impl Transfer for Data {
    fn export_sessions(&self, from: i64, page: &mut PageBuilder) -> bool {
        let mut owned = self.leases.times_from(from).filter(|it| it.ttl_ms > 0);
        owned.all(|it| it.export(page))
    }

    fn export_keys(&self, from: &Bytes, page: &mut PageBuilder) {
        let range = KeyRange::From(from.clone());
        self.store.pairs(&range, self.revision()).all(|pair| export_pair(pair, page));
    }

    fn export_changed_key(&self, key: &Bytes, page: &mut PageBuilder) -> bool {
        match self.store.get(key, self.revision()) {
            Some(pair) => export_pair(pair, page),
            None => page.add_deletion(&TransferCursor::Key(key.clone())),
        }
    }

    fn export_changed_session(&self, id: i64, page: &mut PageBuilder) -> bool {
        match self.leases.time(id) {
            Some(lease) if lease.ttl_ms > 0 => lease.export(page),
            // A reference is not copied. The new shards create their own as they import keys.
            Some(_) => true,
            // This may have been a reference too, but a reference only ends after its lease has.
            None => page.add_deletion(&TransferCursor::Session(id)),
        }
    }

    fn remove_imported(&mut self, item: &ItemHome) {
        match item {
            ItemHome::Key(key) => {
                let lease = self.store.remove_adopted(key).map_or(0, |pair| pair.lease());
                self.leases.move_key(key, lease, 0);
                self.leases.remove_unused_reference(lease);
            }
            ItemHome::Session(id) => self.leases.remove_imported(*id),
            ItemHome::EveryShard { .. } => {}
        }
    }

    fn advance_to(&mut self, revision: Revision) {
        self.raise(revision.0 - self.revision().0);
    }

    fn import(&mut self, item: &TransferItem, log_time: u64) -> Result<(), SnapshotError> {
        let ItemHome::Key(key) = &item.home else {
            let lease: SessionTime = decode(&item.body)?;
            let is_valid = lease.id != 0
                && lease.since <= log_time
                && (1..=LEASE_TTL_S_MAX * 1_000).contains(&lease.ttl_ms);
            return reject_if(!is_valid, "a lease is invalid").map(|()| self.leases.import(lease));
        };
        let PairBody { create, modified, version, lease, extension, value } = decode(&item.body)?;
        let create = Revision(create);
        let modified = Revision(modified);
        let lease = lease.cast_signed();
        let fields =
            Fields { key, create, modified, version, lease, value: &value, extension: &extension };
        self.adopt(Pair::for_store(&fields, 0, self.store.large_value_bytes))
    }

    fn fingerprint(&self) -> Fingerprint {
        let pairs = Fingerprint { items: self.store.keys(), sum: self.store.digest_of_pairs() };
        pairs.and(self.leases.fingerprint())
    }

    fn restart_sessions(&mut self, log_time: u64) {
        self.leases.renew_all(log_time);
    }

    /// Ends all leases at once, including references. References cannot be left to expire later,
    /// because a waiter acquires a lock simply by seeing that the preceding key is gone.
    fn end_sessions(&mut self, _: u64) {
        let ids: Vec<i64> = self.leases.times_from(i64::MIN).map(|it| it.id).collect();
        ids.into_iter().for_each(|id| _ = end_lease(self, id));
    }

    fn lock_lifetime_ms(&self) -> u64 {
        self.leases.longest_ttl_ms()
    }
}

impl Data {
    fn adopt(&mut self, pair: Pair) -> Result<(), SnapshotError> {
        let lease = pair.lease();
        if self.store.adopt(pair.clone())? && lease != 0 {
            self.leases.restore(SessionTime::reference(lease));
            self.leases.move_key(pair.key(), 0, lease);
        }
        Ok(())
    }

    /// Returns a state with the keys as of `revision` and the current leases, without any history.
    /// Keys whose lease has since ended are omitted. The new state's revision is greater than the
    /// current revision.
    ///
    /// # Errors
    /// Fails if the revision has been compacted or is in the future.
    pub fn as_of(&self, revision: Revision) -> Result<Self, KvError> {
        check_revision(&self.store, revision)?;
        let mut past = Self::default();
        past.advance_to(self.revision().next());
        self.leases.owned().for_each(|it| past.leases.import(it));
        let all = KeyRange::From(Bytes::new());
        for pair in self
            .store
            .pairs(&all, revision)
            .filter(|it| it.lease() == 0 || self.leases.holds(it.lease()))
        {
            let adopted = past.adopt(pair.clone());
            base::invariant!(I51, adopted.is_ok(), "{pair:?}");
        }
        Ok(past)
    }
}
