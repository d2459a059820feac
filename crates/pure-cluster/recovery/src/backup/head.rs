//! Defines the backup header, which records the backup's origin and log position.

use super::error::BackupError;
use alloc::vec::Vec;
use any_model::ServiceKind;
use base::checksum::crc32c;
use base::codec::{Reader, Writer};
use base::{Ballot, ClusterId, Index, KeyspaceId, NodeId, Revision};
use bytes::Bytes;
use consensus::entry::Place;
use consensus::kind::ProtocolKind;
use journal::reserved::{put_reserved, take_newer};
use node::request::snapshot::Snapshot;

/// The size of the header, in bytes.
pub(super) const HEAD_BYTES: usize = 112;

const MAGIC: &[u8; 8] = b"TRIMSNAP";
const CRC_AT: usize = 108;

/// The header of a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Head {
    /// The ID of the cluster that the backup was taken from.
    pub cluster: ClusterId,
    /// The ID of the keyspace.
    pub keyspace: KeyspaceId,
    /// The keyspace's data model, or `None` for the metadata group.
    pub service: Option<ServiceKind>,
    /// The consensus protocol that replicated the state.
    pub protocol: ProtocolKind,
    /// The log position of the state.
    pub place: Place,
    /// The log time at that position.
    pub log_time: u64,
    /// The latest revision.
    pub revision: Revision,
    /// The number of keys.
    pub keys: u64,
    /// True if no quorum confirmed that the state was current. Writes after `revision` may have
    /// been acknowledged.
    pub partial: bool,
    /// True if the member that created the backup uses encryption at rest. This is encoded in a
    /// separate byte, because release 0.1 rejects unknown flags.
    pub from_encrypted: bool,
}

impl Head {
    /// Returns the header for a snapshot of `keyspace` that was taken in `cluster`.
    #[must_use]
    pub fn of(cluster: ClusterId, keyspace: KeyspaceId, snapshot: &Snapshot) -> Self {
        Self {
            cluster,
            keyspace,
            service: snapshot.service(),
            protocol: snapshot.protocol,
            place: snapshot.place,
            log_time: snapshot.log_time,
            revision: snapshot.revision(),
            keys: snapshot.keys(),
            partial: snapshot.is_partial,
            from_encrypted: false,
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(HEAD_BYTES);
        put_reserved(MAGIC, self.cluster, &mut out);
        let Place { ballot, index } = self.place;
        let place = [self.keyspace.0, index.0, ballot.round, ballot.node.0, self.log_time];
        place.iter().chain(&[self.revision.0, self.keys]).for_each(|number| out.put_u64(*number));
        out.extend([
            self.partial.into(),
            self.service.map_or(0, |it| it as u8),
            self.protocol as u8,
            self.from_encrypted.into(),
        ]);
        out.put_u32(crc32c(&out));
        out.into()
    }

    pub(super) fn decode(bytes: &Bytes) -> Result<Self, BackupError> {
        let mut reader = Reader::new(bytes.clone());
        if reader.take(MAGIC.len())? != MAGIC[..] {
            return Err(BackupError::NotOurs);
        }
        if let Some((what, got)) = take_newer(&mut reader)? {
            return Err(BackupError::OtherVersion { what, got });
        }
        let cluster = ClusterId(reader.u64()?);
        let keyspace = KeyspaceId(reader.u64()?);
        let index = Index(reader.u64()?);
        let place = Place { index, ballot: Ballot::new(reader.u64()?, NodeId(reader.u64()?)) };
        let log_time = reader.u64()?;
        let revision = Revision(reader.u64()?);
        let keys = reader.u64()?;
        let [flags, service, protocol, origin] = reader.u32()?.to_le_bytes();
        // Each key takes at least one byte, which bounds the key count.
        if crc32c(bytes.get(..CRC_AT).unwrap_or_default()) != reader.u32()?
            || keys > base::limits::STATE_BYTES_MAX
        {
            return Err(BackupError::Damaged { what: "header" });
        }
        let unknown = |what, got: u8| BackupError::OtherVersion { what, got: got.into() };
        let partial = (flags <= 1).then_some(flags == 1).ok_or(unknown("flags", flags))?;
        let protocol = ProtocolKind::from_u8(protocol).ok_or(unknown("protocol", protocol))?;
        let known = || ServiceKind::from_u8(service).ok_or(unknown("service", service));
        let service = (service != 0).then(known).transpose()?;
        Ok(Self {
            cluster,
            keyspace,
            service,
            protocol,
            place,
            log_time,
            revision,
            keys,
            partial,
            from_encrypted: origin != 0,
        })
    }
}
