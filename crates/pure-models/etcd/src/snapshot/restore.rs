//! Rebuilds the state from untrusted chunks.

use super::version::{self, VersionKey};
use crate::apply::state::Data;
use crate::request::AlarmChange;
use crate::store::restore::StoreRestore;
use alloc::borrow::ToOwned;
use alloc::vec::Vec;
use base::Revision;
use base::codec::{Codec, Reader, read_number};
use base::limits::LEASE_TTL_S_MAX;
use model::Alarm;
use model::chunk::{SnapshotError, refuse_if};
use model::session::SessionTime;
use model::value::ValueHandle;

type Checked = Result<(), SnapshotError>;

/// The state restored so far.
#[derive(Debug, Default)]
pub struct PartialData {
    /// Everything but the store.
    data: Data,
    store: StoreRestore,
    /// The key of the last version that was read.
    key: Vec<u8>,
    /// The large values so far.
    pub(super) values: Vec<ValueHandle>,
    log_time: u64,
    /// The lease of the current key's newest version, or 0.
    lease: i64,
    last_lease: Option<i64>,
}

impl PartialData {
    pub(super) fn new(head: &mut Reader, log_time: u64) -> Result<Self, SnapshotError> {
        let revision = Revision(read_number(head, "revision")?);
        let compacted = read_number(head, "compacted revision")?.checked_sub(1).map(Revision);
        refuse_if(compacted > Some(revision), "a compaction is in the future")?;
        let mut data = Data::default();
        let alarms = Vec::<Alarm>::take(head)?;
        refuse_if(!alarms.is_sorted_by(|one, other| one < other), "alarms are not in order")?;
        for alarm in alarms {
            data.alarms.change(&AlarmChange { alarm, raise: true });
        }
        let store = StoreRestore::new(revision, compacted);
        Ok(Self { data, store, log_time, ..Self::default() })
    }

    pub(super) fn add_lease(&mut self, reader: &mut Reader) -> Checked {
        let lease = SessionTime::take(reader)?;
        refuse_if(lease.since > self.log_time, "a lease is from the future")?;
        refuse_if(lease.ttl_ms > LEASE_TTL_S_MAX * 1_000, "a lease lasts too long")?;
        refuse_if(self.last_lease >= Some(lease.id), "leases are not in order")?;
        self.last_lease = Some(lease.id);
        refuse_if(!self.data.leases.restore(lease), "a lease has no id")
    }

    pub(super) fn add_version(&mut self, reader: &mut Reader, opening: bool) -> Checked {
        let (flags, version_key) = version::read_key(reader)?;
        let is_first = matches!(version_key, VersionKey::New(_));
        match version_key {
            VersionKey::New(key) => key[..].clone_into(&mut self.key),
            VersionKey::Same => refuse_if(opening, "a chunk begins without a key")?,
            VersionKey::Continued(key) => {
                refuse_if(!opening || self.key != key, "a key continues that did not begin")?;
            }
        }
        let version = version::read(reader, flags, &self.key)?;
        self.values.extend(version.large().cloned());
        if is_first {
            self.attach_to_lease()?;
            self.store.begin(version.key())?;
        }
        self.lease = version.lease();
        self.store.add(version)
    }

    /// Attaches the completed key to the lease of its newest version.
    fn attach_to_lease(&mut self) -> Checked {
        let lease = core::mem::take(&mut self.lease);
        let leases = &mut self.data.leases;
        refuse_if(lease != 0 && !leases.holds(lease), "a pair names a lease that does not exist")?;
        let lease = base::mutant!(LeaseKeysNotRestored, lease, 0);
        leases.move_key(self.store.key(), 0, lease);
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Data, SnapshotError> {
        self.attach_to_lease()?;
        self.data.store = self.store.finish()?;
        Ok(self.data)
    }
}
