//! Rebuilds a machine from untrusted snapshot chunks.

use super::chunk::{self, HEAD, LEASES, SEQUENCES};
use super::error::SnapshotError;
use super::head::SnapshotHead;
use super::last_write::{read_last_write, read_lease};
use super::version::{self, VersionKey};
use crate::check::check;
use crate::command::{AlarmChange, ClientId, Command, LeaseGrant};
use crate::machine::Machine;
use crate::store::Contradiction;
use crate::store::restore::StoreRestore;
use base::KeyspaceId;
use base::codec::Reader;
use bytes::Bytes;

type Checked = Result<(), SnapshotError>;

/// A restore in progress. It rejects corrupt, missing, duplicate and out-of-order chunks.
///
/// [`SnapshotRestore::finish`] takes about a third of the time and [`SnapshotRestore::add`] the rest. Neither should
/// run on a latency-sensitive thread.
#[derive(Debug)]
pub struct SnapshotRestore {
    keyspace: KeyspaceId,
    stage: RestoreStage,
}

#[derive(Debug)]
enum RestoreStage {
    /// No chunk has been added.
    Empty,
    /// The head has been read.
    Started(alloc::boxed::Box<PartialMachine>),
    /// A chunk was rejected.
    Error(SnapshotError),
}

/// The state restored so far.
#[derive(Debug)]
struct PartialMachine {
    head: SnapshotHead,
    /// The kind of the last chunk: kinds come in order.
    kind: u8,
    /// With everything but the store.
    machine: Machine,
    store: StoreRestore,
    /// The lease of the current key's newest version, or 0.
    lease: i64,
    last_lease: Option<i64>,
    last_client: Option<ClientId>,
}

impl SnapshotRestore {
    /// Starts restoring `keyspace`.
    #[must_use]
    pub const fn new(keyspace: KeyspaceId) -> Self {
        Self { keyspace, stage: RestoreStage::Empty }
    }

    /// Adds the next chunk, in the order in which [`super::Frozen`] produces them.
    pub fn add(&mut self, chunk: &Bytes) -> Checked {
        let done = self.try_add(chunk);
        if let Err(why) = done {
            self.stage = RestoreStage::Error(why);
        }
        done
    }

    /// Verifies that the snapshot is complete and returns the machine.
    pub fn finish(self) -> Result<Machine, SnapshotError> {
        match self.stage {
            RestoreStage::Started(partial) => partial.finish(),
            RestoreStage::Empty => {
                Err(SnapshotError::Incomplete { what: "heads", expected: 1, got: 0 })
            }
            RestoreStage::Error(why) => Err(why),
        }
    }

    fn try_add(&mut self, chunk: &Bytes) -> Checked {
        let (kind, mut reader) = match &self.stage {
            RestoreStage::Error(why) => return Err(*why),
            _ => chunk::open(chunk)?,
        };
        match (&mut self.stage, kind) {
            (stage @ RestoreStage::Empty, HEAD) => {
                let head = SnapshotHead::read(&mut reader)?;
                reader.finish()?;
                if head.keyspace != self.keyspace.0 {
                    return Err(SnapshotError::Keyspace { got: head.keyspace });
                }
                *stage = RestoreStage::Started(PartialMachine::new(head, self.keyspace).into());
                Ok(())
            }
            (RestoreStage::Started(partial), kind) if kind != HEAD && kind >= partial.kind => {
                partial.add(kind, reader)
            }
            _ => Err(SnapshotError::OutOfOrder { kind }),
        }
    }
}

impl PartialMachine {
    fn new(head: SnapshotHead, keyspace: KeyspaceId) -> Self {
        let mut machine = Machine::new(keyspace);
        (machine.applied, machine.clock) = (head.applied, head.clock);
        for alarm in &head.alarms {
            machine.state.alarms.change(&AlarmChange { alarm: *alarm, raise: true });
        }
        machine.state.fence = head.fence;
        let store = StoreRestore::new(head.revision, head.compacted);
        Self { head, kind: HEAD, machine, store, lease: 0, last_lease: None, last_client: None }
    }

    fn add(&mut self, kind: u8, mut reader: Reader) -> Checked {
        self.kind = kind;
        let mut opening = true;
        refuse_if(reader.left() == 0, "a chunk is empty")?;
        while reader.left() > 0 {
            match kind {
                LEASES => self.add_lease(&mut reader)?,
                SEQUENCES => self.add_last_write(&mut reader)?,
                _ => self.add_version(&mut reader, opening)?,
            }
            opening = false;
        }
        Ok(())
    }

    fn add_lease(&mut self, reader: &mut Reader) -> Checked {
        let lease = read_lease(reader)?;
        let grant = LeaseGrant { id: lease.id, ttl_s: lease.ttl_s };
        refuse_if(lease.since > self.head.clock, "a lease is from the future")?;
        refuse_if(check(&Command::LeaseGrant(grant)).is_err(), "a lease cannot be granted")?;
        refuse_if(self.last_lease >= Some(lease.id), "leases are not in order")?;
        self.last_lease = Some(lease.id);
        refuse_if(self.machine.state.leases.restore(lease).is_err(), "a lease is there twice")
    }

    fn add_last_write(&mut self, reader: &mut Reader) -> Checked {
        let last_write = read_last_write(reader)?;
        refuse_if(last_write.index > self.head.applied, "a client speaks in the future")?;
        refuse_if(self.last_client >= Some(last_write.client), "clients are not in order")?;
        self.last_client = Some(last_write.client);
        refuse_if(!self.machine.sequences.restore(last_write), "a client's last word has no place")
    }

    fn add_version(&mut self, reader: &mut Reader, opening: bool) -> Checked {
        let (flags, version_key) = version::read_key(reader)?;
        match version_key {
            VersionKey::New(key) => {
                self.attach_to_lease()?;
                self.store.begin(&key)?;
            }
            VersionKey::Same => refuse_if(opening, "a chunk begins without a key")?,
            VersionKey::Continued(key) => {
                let continues = opening && self.store.key() == &key[..];
                refuse_if(!continues, "a key goes on that did not begin")?;
            }
        }
        let version = version::read(reader, flags)?;
        self.lease = version.kv.as_ref().map_or(0, |kv| kv.lease);
        self.store.add(version)?;
        Ok(())
    }

    /// Attaches the completed key to the lease of its newest version.
    fn attach_to_lease(&mut self) -> Checked {
        let lease = core::mem::take(&mut self.lease);
        let leases = &mut self.machine.state.leases;
        refuse_if(lease != 0 && !leases.holds(lease), "a pair hangs on no lease")?;
        let lease = base::mutant!(LeaseKeysNotRestored, lease, 0);
        leases.move_key(self.store.key(), 0, lease);
        Ok(())
    }

    fn finish(mut self) -> Result<Machine, SnapshotError> {
        self.attach_to_lease()?;
        self.machine.state.store = self.store.finish()?;
        self.head.totals.check(&self.machine)?;
        Ok(self.machine)
    }
}

fn refuse_if(wrong: bool, what: &'static str) -> Checked {
    if wrong { Err(SnapshotError::Contradiction { what }) } else { Ok(()) }
}

impl From<Contradiction> for SnapshotError {
    fn from(Contradiction(what): Contradiction) -> Self {
        Self::Contradiction { what }
    }
}
