//! The identity file, `node.id`, which records the cluster and node that own a data directory.
//!
//! The file is written once, after the log has been created and before the node takes part in any
//! group. A directory that has an identity but no log must therefore have lost its log.

use crate::disk::{Disk, DiskError, DiskOp};
use crate::format::REJOIN;
use crate::format::record::Owner;
use crate::format::reserved::{FileError, Needs, open_with, put_owner_with};
use alloc::string::String;
use alloc::vec::Vec;
use base::NodeId;
use base::checksum::crc32c;
use base::codec::{Codec, CodecError, Fixed, Writer};
use base::limits::DISK_OP_BYTES_MAX;
use bytes::Bytes;

/// The name of the identity file.
pub const FILE: &str = "node.id";

/// The name of the marker file that prevents a node from voting. It exists while the data directory
/// is new and the node had, or may have had, an earlier one.
pub const NON_VOTING_FILE: &str = "node.mute";

/// The name of the file that holds the directory's next identity while the identity is being
/// replaced. As long as it exists, all logs and checkpoints are invalid.
pub const NEXT_FILE: &str = "node.next";

const MAGIC: &[u8; 8] = b"TRIMARAN";

/// The largest file that [`salvage`] corrects, since it tries every bit.
const SALVAGED_BYTES_MAX: u64 = 16 << 10;

/// Feature bit: the cluster uses flexible or weighted quorums, which were removed in release 0.3.
const QUORUMS: u64 = 1;

/// Feature bit: the node joined an existing cluster, so the file lists the members at the time it
/// joined rather than the initial members.
const JOINED: u64 = 2;

/// The owner of a data directory and the initial configuration of its cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The cluster, the node, and the incarnation of its data directory.
    pub owner: Owner,
    /// The node's human-readable name.
    pub name: String,
    /// The initial cluster configuration.
    pub bootstrap: Bootstrap,
}

/// The configuration that every initial member starts with. Each of them derives the first era from
/// it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bootstrap {
    /// The cluster token, which distinguishes clusters that have the same members.
    pub token: Bytes,
    /// The consensus protocol of the first era, as numbered by the `consensus` crate.
    pub protocol: u8,
    /// The initial members, sorted by ID.
    pub members: Vec<Member>,
    /// True if the node joined an existing cluster. In that case, `members` lists the members at
    /// the time it joined.
    pub joined: bool,
}

/// An initial member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Member {
    pub node: NodeId,
    pub name: String,
    /// The URLs at which other nodes connect to this member.
    pub peer_urls: Vec<String>,
}

base::record!(Member { node: Fixed, name, peer_urls });

/// An error from loading or storing the identity. The data directory is left unchanged.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum IdentityError {
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The file has the wrong magic number.
    #[error("{FILE} was not written by Trimaran; choose a different data directory")]
    NotOurs,
    /// The file was written by an incompatible older or newer release.
    #[error(
        "{FILE} was written by an incompatible version of Trimaran ({what} {got}); start that \
         version instead"
    )]
    OtherVersion {
        /// The name of the unsupported field.
        what: &'static str,
        /// The value of that field.
        got: u64,
    },
    /// The cluster was created with `--quorums` or `--votes`.
    #[error(
        "this cluster was created with --quorums or --votes, which are no longer supported. The data directory is \
         unchanged: start it with Trimaran 0.2, run `trimaran snapshot save`, and restore that backup with this version"
    )]
    FlexibleQuorums,
    /// The checksum does not match, or a field is invalid.
    #[error(
        "{FILE} is damaged ({0}); restore the file, or {REJOIN}. If this is the only member, \
         `trimaran recover quorum` may be able to keep all its data"
    )]
    Damaged(CodecError),
}

/// Marks the node as non-voting. Must be called before the identity is stored.
pub fn mark_non_voting(disk: &mut dyn Disk, owner: &Owner) -> Result<(), IdentityError> {
    let content = Bytes::from(owner.incarnation.0.to_le_bytes().to_vec());
    Ok(disk.sync(DiskOp::Replace { file: NON_VOTING_FILE.into(), content })?)
}

/// Returns true if the non-voting marker file exists, regardless of its contents.
pub fn is_non_voting(disk: &mut dyn Disk) -> Result<bool, IdentityError> {
    Ok(disk.list()?.iter().any(|(name, _)| name == NON_VOTING_FILE))
}

/// Reads the identity of the directory. Returns `None` if it does not have one yet.
pub fn load(disk: &mut dyn Disk) -> Result<Option<Identity>, IdentityError> {
    load_file(disk, FILE)
}

/// Like [`load`], but corrects a single flipped bit. The checksum of such a short file identifies it.
pub fn salvage(disk: &mut dyn Disk) -> Result<Option<Identity>, IdentityError> {
    load(disk).or_else(|why| {
        let content = disk.read(FILE, SALVAGED_BYTES_MAX)?;
        let flipped = |bit: usize| {
            let mut bytes = content.to_vec();
            *bytes.get_mut(bit / 8)? ^= 1 << (bit % 8);
            decode(&bytes.into()).ok()
        };
        (0..content.len() * 8).find_map(flipped).map(Some).ok_or(why)
    })
}

/// Reads the identity in [`NEXT_FILE`]. Returns `None` if that file does not exist.
pub fn load_next(disk: &mut dyn Disk) -> Result<Option<Identity>, IdentityError> {
    load_file(disk, NEXT_FILE)
}

fn load_file(disk: &mut dyn Disk, file: &str) -> Result<Option<Identity>, IdentityError> {
    if !disk.list()?.iter().any(|(name, _)| name == file) {
        return Ok(None);
    }
    decode(&disk.read(file, DISK_OP_BYTES_MAX as u64)?).map(Some)
}

/// Writes [`NEXT_FILE`].
pub fn store_next(disk: &mut dyn Disk, identity: &Identity) -> Result<(), IdentityError> {
    Ok(disk.sync(DiskOp::Replace { file: NEXT_FILE.into(), content: encode(identity) })?)
}

/// Renames [`NEXT_FILE`] to the identity file. The log for the new identity must already exist.
pub fn adopt_next(disk: &mut dyn Disk) -> Result<(), IdentityError> {
    Ok(disk.sync(DiskOp::Rename { from: NEXT_FILE.into(), to: FILE.into() })?)
}

/// Writes the identity file.
pub fn store(disk: &mut dyn Disk, identity: &Identity) -> Result<(), IdentityError> {
    let content = encode(identity);
    Ok(disk.sync(DiskOp::Replace { file: FILE.into(), content })?)
}

/// Encodes an identity file.
#[must_use]
pub fn encode(identity: &Identity) -> Bytes {
    let Identity { owner, name, bootstrap } = identity;
    let mut out = Vec::new();
    let features = if bootstrap.joined { JOINED } else { 0 };
    put_owner_with(MAGIC, Needs { features, ..Needs::default() }, owner, &mut out);
    out.put_bytes(name.as_bytes());
    out.put_bytes(&bootstrap.token);
    out.put_u8(bootstrap.protocol);
    bootstrap.members.put(&mut out);
    out.put_u32(crc32c(&out));
    out.into()
}

/// Decodes an identity file. Never panics.
pub fn decode(content: &Bytes) -> Result<Identity, IdentityError> {
    if content.first_chunk().is_some_and(|magic| magic != MAGIC) {
        return Err(IdentityError::NotOurs);
    }
    let head = open_with(MAGIC, QUORUMS | JOINED, content);
    if head.is_ok_and(|(_, needs, _)| needs.features & QUORUMS != 0) {
        return Err(IdentityError::FlexibleQuorums);
    }
    parse(content).map_err(|why| match why {
        FileError::Newer { what, got } => IdentityError::OtherVersion { what, got },
        FileError::Bad(why) => IdentityError::Damaged(why),
    })
}

fn parse(content: &Bytes) -> Result<Identity, FileError> {
    let (owner, needs, mut reader) = open_with(MAGIC, JOINED, content)?;
    needs.require_plain()?;
    let name = String::take(&mut reader)?;
    let token = reader.bytes()?;
    let protocol = reader.u8()?;
    let members = Vec::<Member>::take(&mut reader)?;
    for (member, next) in members.iter().zip(members.iter().skip(1)) {
        if member.node >= next.node {
            return Err(CodecError::Invalid { what: "member order", got: next.node.0 }.into());
        }
    }
    reader.finish()?;
    let joined = needs.features & JOINED != 0;
    let bootstrap = Bootstrap { token, protocol, members, joined };
    Ok(Identity { owner, name, bootstrap })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::MemoryDisk;
    use base::{ClusterId, Incarnation};

    fn identity() -> Identity {
        let member = |node, name: &str| Member {
            node: NodeId(node),
            name: name.into(),
            peer_urls: vec![format!("http://{name}:2380")],
        };
        Identity {
            owner: Owner { cluster: ClusterId(1), node: NodeId(2), incarnation: Incarnation(3) },
            name: "n2".into(),
            bootstrap: Bootstrap {
                token: Bytes::from("etcd-cluster"),
                protocol: 1,
                members: vec![member(1, "n1"), member(2, "n2"), member(3, "n3")],
                joined: false,
            },
        }
    }

    #[test]
    fn stored_identity_is_loaded_unchanged() {
        let mut disk = MemoryDisk::new();
        assert_eq!(load(&mut disk), Ok(None));
        store(&mut disk, &identity()).unwrap();
        assert_eq!(load(&mut disk), Ok(Some(identity())));
    }

    #[test]
    fn joined_flag_round_trips() {
        let mut joined = identity();
        joined.bootstrap.joined = true;
        assert_eq!(decode(&encode(&joined)), Ok(joined));
    }

    #[test]
    fn every_flipped_byte_and_every_truncation_is_rejected() {
        let whole = encode(&identity());
        for at in 0..whole.len() {
            let mut bytes = whole.to_vec();
            bytes[at] ^= 0x10;
            let expected_foreign = at < MAGIC.len();
            match decode(&bytes.into()) {
                Err(IdentityError::NotOurs) => assert!(expected_foreign, "at {at}"),
                Err(IdentityError::Damaged(_)) => assert!(!expected_foreign, "at {at}"),
                other => panic!("at {at}: {other:?}"),
            }
            let cut = decode(&whole.slice(..at));
            assert!(matches!(cut, Err(IdentityError::Damaged(_))), "cut at {at}: {cut:?}");
        }
    }

    #[test]
    fn any_single_flipped_bit_can_be_salvaged() {
        for at in 0..encode(&identity()).len() {
            let mut disk = MemoryDisk::new();
            store(&mut disk, &identity()).unwrap();
            assert!(disk.rot(FILE, at as u64, 1 << (at % 8)));
            assert_eq!(salvage(&mut disk), Ok(Some(identity())), "at {at}");
        }
    }

    #[test]
    fn newer_format_is_rejected_with_upgrade_advice() {
        for (at, what) in [(10, "format"), (16, "feature bits"), (24, "cipher"), (32, "key id")] {
            let mut bytes = encode(&identity()).to_vec();
            bytes[at] = 9;
            let end = bytes.len() - 4;
            let crc = crc32c(&bytes[..end]).to_le_bytes();
            bytes[end..].copy_from_slice(&crc);
            let error = decode(&bytes.into()).unwrap_err();
            assert_eq!(error, IdentityError::OtherVersion { what, got: 9 });
            assert!(error.to_string().contains("start that version"));
        }
    }

    #[test]
    fn duplicate_member_is_rejected() {
        let mut twice = identity();
        twice.bootstrap.members[2].node = NodeId(2);
        let error = decode(&encode(&twice)).unwrap_err();
        let why = CodecError::Invalid { what: "member order", got: 2 };
        assert_eq!(error, IdentityError::Damaged(why));
    }
}
