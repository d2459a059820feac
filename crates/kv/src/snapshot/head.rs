//! The first chunk of a snapshot: its log position and the expected totals.

use super::chunk::{ChunkBuilder, HEAD};
use super::error::SnapshotError;
use super::fields::{read_alarm, read_list, read_number, write_alarm, write_list};
use crate::command::Alarm;
use crate::machine::Machine;
use alloc::vec::Vec;
use base::codec::{Reader, Writer};
use base::{Index, Revision, mutant};
use bytes::Bytes;

/// The contents of the head chunk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct SnapshotHead {
    pub(super) keyspace: u64,
    pub(super) applied: Index,
    pub(super) clock: u64,
    pub(super) revision: Revision,
    pub(super) compacted: Option<Revision>,
    pub(super) totals: SnapshotTotals,
    pub(super) alarms: Vec<Alarm>,
    /// Omitted if 0, so that the encoding of a keyspace without users is unchanged.
    pub(super) fence: u64,
}

/// The totals that a restored machine must match. Versions are not counted, because that needs a full scan after a
/// compaction, but the hash covers each of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SnapshotTotals {
    keys: u64,
    leases: u64,
    clients: u64,
    state_hash: u64,
}

impl SnapshotHead {
    pub(super) fn of(machine: &Machine) -> Self {
        Self {
            keyspace: machine.keyspace.0,
            applied: mutant!(CheckpointIndexAhead, machine.applied, machine.applied.next()),
            clock: machine.clock,
            revision: machine.revision(),
            compacted: machine.compacted(),
            totals: SnapshotTotals::of(machine),
            alarms: machine.alarms(),
            fence: machine.fence(),
        }
    }

    pub(super) fn chunk(&self) -> Bytes {
        let mut builder = ChunkBuilder::begin(HEAD);
        let out = &mut builder.bytes;
        let compacted = self.compacted.map_or(0, |revision| revision.next().0);
        let SnapshotTotals { keys, leases, clients, state_hash } = self.totals;
        let place = [self.keyspace, self.applied.0, self.clock, self.revision.0, compacted];
        let totals = [keys, leases, clients, state_hash];
        place.iter().chain(&totals).for_each(|number| out.put_u64(*number));
        write_list(out, self.alarms.iter(), write_alarm);
        if self.fence > 0 {
            out.put_varint(self.fence);
        }
        builder.seal()
    }

    pub(super) fn read(reader: &mut Reader) -> Result<Self, SnapshotError> {
        let head = Self {
            keyspace: reader.u64()?,
            applied: Index(read_number(reader, "applied index")?),
            clock: reader.u64()?,
            revision: Revision(read_number(reader, "revision")?),
            compacted: read_number(reader, "compacted revision")?.checked_sub(1).map(Revision),
            totals: SnapshotTotals {
                keys: reader.u64()?,
                leases: reader.u64()?,
                clients: reader.u64()?,
                state_hash: reader.u64()?,
            },
            alarms: read_list(reader, read_alarm)?,
            fence: if reader.left() > 0 { reader.varint()? } else { 0 },
        };
        head.check()?;
        Ok(head)
    }

    fn check(&self) -> Result<(), SnapshotError> {
        let refuse = |what| Err(SnapshotError::Contradiction { what });
        if self.compacted.is_some_and(|compacted| compacted > self.revision) {
            return refuse("a compaction is in the future");
        }
        if !self.alarms.is_sorted_by(|one, other| one < other) {
            return refuse("alarms are not in order");
        }
        Ok(())
    }
}

impl SnapshotTotals {
    fn of(machine: &Machine) -> Self {
        Self {
            keys: machine.keys(),
            leases: machine.state.leases.count(),
            clients: machine.sequences.count(),
            state_hash: machine.state_hash(),
        }
    }

    /// Compares a restored machine with these totals.
    pub(super) fn check(&self, machine: &Machine) -> Result<(), SnapshotError> {
        let got = Self::of(machine);
        let same = |what, expected, got| {
            let same = expected == got;
            if same { Ok(()) } else { Err(SnapshotError::Incomplete { what, expected, got }) }
        };
        same("keys", self.keys, got.keys)?;
        same("leases", self.leases, got.leases)?;
        same("clients", self.clients, got.clients)?;
        same("hash", self.state_hash, got.state_hash)
    }
}
