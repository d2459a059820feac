//! Rebuilds a machine from untrusted snapshot chunks.

use super::chunk::{self, HEAD, LEASES, SEQUENCES};
use super::error::SnapshotError;
use super::head::Head;
use super::last_write::{read_last_write, read_lease};
use super::version::{self, Whose};
use crate::check::check;
use crate::command::{AlarmChange, Command, LeaseGrant};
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
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// No chunk has been added.
    Empty,
    /// The head has been read.
    Begun(alloc::boxed::Box<Begun>),
    /// A chunk was rejected.
    Error(SnapshotError),
}

/// The state restored so far.
#[derive(Debug)]
struct Begun {
    head: Head,
    /// The kind of the last chunk: kinds come in order.
    kind: u8,
    /// With everything but the store.
    machine: Machine,
    store: StoreRestore,
    /// The lease of the current key's newest version, or 0.
    lease: i64,
    last_lease: Option<i64>,
    last_client: Option<u64>,
}

impl SnapshotRestore {
    /// Starts restoring `keyspace`.
    #[must_use]
    pub const fn new(keyspace: KeyspaceId) -> Self {
        Self { keyspace, stage: Stage::Empty }
    }

    /// Adds the next chunk, in the order in which [`super::Frozen`] produces them.
    pub fn add(&mut self, chunk: &Bytes) -> Checked {
        let done = self.try_add(chunk);
        if let Err(why) = done {
            self.stage = Stage::Error(why);
        }
        done
    }

    /// Verifies that the snapshot is complete and returns the machine.
    pub fn finish(self) -> Result<Machine, SnapshotError> {
        match self.stage {
            Stage::Begun(begun) => begun.finish(),
            Stage::Empty => Err(SnapshotError::Incomplete { what: "heads", expected: 1, got: 0 }),
            Stage::Error(why) => Err(why),
        }
    }

    fn try_add(&mut self, chunk: &Bytes) -> Checked {
        let (kind, mut reader) = match &self.stage {
            Stage::Error(why) => return Err(*why),
            _ => chunk::open(chunk)?,
        };
        match (&mut self.stage, kind) {
            (stage @ Stage::Empty, HEAD) => {
                let head = Head::read(&mut reader)?;
                reader.finish()?;
                if head.keyspace != self.keyspace.0 {
                    return Err(SnapshotError::Keyspace { got: head.keyspace });
                }
                *stage = Stage::Begun(Begun::new(head, self.keyspace).into());
                Ok(())
            }
            (Stage::Begun(begun), kind) if kind != HEAD && kind >= begun.kind => {
                begun.add(kind, reader)
            }
            _ => Err(SnapshotError::OutOfOrder { kind }),
        }
    }
}

impl Begun {
    fn new(head: Head, keyspace: KeyspaceId) -> Self {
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
        let (flags, whose) = version::read_whose(reader)?;
        match whose {
            Whose::New(key) => {
                self.hang()?;
                self.store.begin(&key)?;
            }
            Whose::Same => refuse_if(opening, "a chunk begins without a key")?,
            Whose::Continued(key) => {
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
    fn hang(&mut self) -> Checked {
        let lease = core::mem::take(&mut self.lease);
        let leases = &mut self.machine.state.leases;
        refuse_if(lease != 0 && !leases.holds(lease), "a pair hangs on no lease")?;
        let lease = base::mutant!(LeaseKeysNotThawed, lease, 0);
        leases.move_key(self.store.key(), 0, lease);
        Ok(())
    }

    fn finish(mut self) -> Result<Machine, SnapshotError> {
        self.hang()?;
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
