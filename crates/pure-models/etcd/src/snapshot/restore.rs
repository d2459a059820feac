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
use model::chunk::{SnapshotError, reject_if};
use model::session::SessionTime;
use model::value::ValueHandle;

type Checked = Result<(), SnapshotError>;

/// A partially restored state.
#[derive(Debug, Default)]
pub struct PartialData {
    /// The state, without its store.
    data: Data,
    store: StoreRestore,
    /// The key of the last version that was read.
    key: Vec<u8>,
    /// The large values encountered so far.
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
        reject_if(
            compacted > Some(revision),
            "the compacted revision is greater than the current revision",
        )?;
        let mut data = Data::default();
        let alarms = Vec::<Alarm>::take(head)?;
        reject_if(!alarms.is_sorted_by(|one, other| one < other), "alarms are out of order")?;
        for alarm in alarms {
            data.alarms.change(&AlarmChange { alarm, raise: true });
        }
        let store = StoreRestore::new(revision, compacted);
        Ok(Self { data, store, log_time, ..Self::default() })
    }

    pub(super) fn add_lease(&mut self, reader: &mut Reader) -> Checked {
        let lease = SessionTime::take(reader)?;
        reject_if(lease.since > self.log_time, "a lease starts after the snapshot's log time")?;
        reject_if(lease.ttl_ms > LEASE_TTL_S_MAX * 1_000, "a lease TTL exceeds the maximum")?;
        reject_if(self.last_lease >= Some(lease.id), "leases are out of order")?;
        self.last_lease = Some(lease.id);
        reject_if(!self.data.leases.restore(lease), "a lease has ID 0")
    }

    pub(super) fn add_version(&mut self, reader: &mut Reader, opening: bool) -> Checked {
        let (flags, version_key) = version::read_key(reader)?;
        let is_first = matches!(version_key, VersionKey::New(_));
        match version_key {
            VersionKey::New(key) => key[..].clone_into(&mut self.key),
            VersionKey::Same => reject_if(opening, "a chunk starts without a key")?,
            VersionKey::Continued(key) => {
                reject_if(
                    !opening || self.key != key,
                    "a continued key does not match the previous chunk",
                )?;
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
        reject_if(
            lease != 0 && !leases.holds(lease),
            "a key is attached to a lease that does not exist",
        )?;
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
