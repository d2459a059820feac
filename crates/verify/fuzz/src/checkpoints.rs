//! Fuzzes the checkpoint files and the identity file.
//!
//! The first part of the input is a manifest or an identity file, and the remaining parts are
//! chunks. All parts omit their checksums.

use crate::input::{parts, sealed_chunk, with_crc};
use crate::shard::{self, KEYSPACE};
use any_model::{ServiceKind, State};
use base::checksum::content_id;
use base::codec::Reader;
use base::{GroupId, KeyspaceId};
use bytes::Bytes;
use journal::checkpoint::{self, CHUNK_HEAD_BYTES, Chunk, Contents, Slot};
use journal::memory::MemoryDisk;
use journal::record::Owner;
use metadata::state::Metadata;
use model::contract::DataModel;
use model::machine::Machine;

/// The byte range of the owner, which is the last field in the common file header.
const OWNER: std::ops::Range<usize> = 40..64;

/// Reads the owner from a file header.
pub(crate) fn owner_in(file: &[u8]) -> Option<Owner> {
    let mut reader = Reader::new(Bytes::copy_from_slice(file.get(OWNER)?));
    Some(Owner {
        cluster: base::ClusterId(reader.u64().ok()?),
        node: base::NodeId(reader.u64().ok()?),
        incarnation: base::Incarnation(reader.u64().ok()?),
    })
}

pub(crate) fn run(input: &[u8]) -> Option<()> {
    let mut parts = parts(input);
    let first = parts.next()?;
    let file = with_crc(first);
    if let Ok(identity) = journal::identity::decode(&file) {
        assert_eq!(journal::identity::decode(&journal::identity::encode(&identity)), Ok(identity));
        return Some(());
    }
    let contents = Contents::decode(Bytes::copy_from_slice(first.get(OWNER.end..)?)).ok()?;
    assert_eq!(Contents::decode(contents.encode()).as_ref(), Ok(&contents));
    let owner = owner_in(first)?;
    let mut disk = MemoryDisk::new();
    disk.put(&checkpoint::manifest_name(contents.group, Slot::A), &file);
    checkpoint::find(&mut disk, &owner, &Default::default()).ok()?;
    let chunks = parts.map(|part| open_chunk(&owner, contents.group, part));
    let chunks = chunks.collect::<Option<Vec<_>>>()?;
    let Some(service) = ServiceKind::from_u8(contents.service) else {
        shard::assert_valid_metadata(&Metadata::decode(chunks.first()?).ok()?);
        return Some(());
    };
    // The state hash in the first chunk would reject almost every mutated input in the final step.
    // Restore the data model directly to bypass that check.
    let data = match service {
        ServiceKind::Etcd => restore_data::<etcd::Data>(&chunks),
        ServiceKind::ZooKeeper => restore_data::<zookeeper::Data>(&chunks),
        ServiceKind::Consul => restore_data::<consul::Data>(&chunks),
        ServiceKind::Counter => restore_data::<any_model::counter::Data>(&chunks),
    };
    data.iter().for_each(|state| shard::assert_restorable(state, KEYSPACE));
    let keyspace = KeyspaceId(contents.group.0);
    shard::assert_restorable(&shard::restore(service, keyspace, chunks).ok()?, keyspace);
    data.map(drop)
}

/// Fixes up the length and checksums of a chunk file, then decodes it and returns its payload.
fn open_chunk(owner: &Owner, group: GroupId, file: &[u8]) -> Option<Bytes> {
    let (head, payload) = file.split_at_checked(CHUNK_HEAD_BYTES - 8)?;
    let payload = sealed_chunk(payload);
    let chunk = Chunk { id: content_id(&payload), bytes: payload.len() as u32 };
    let head = with_crc(&[head, &chunk.bytes.to_le_bytes()].concat());
    let files = checkpoint::SlotFiles {
        owner: *owner,
        group,
        slot: Slot::A,
        key: Default::default(),
        installed: None,
    };
    files.open_chunk(&chunk, &[head, payload].concat().into()).ok()
}

/// Restores only the data model's part of a state. See `model::machine::snapshot` for the layout.
fn restore_data<M: DataModel>(chunks: &[Bytes]) -> Option<State>
where
    State: From<Machine<M>>,
{
    let mut chunks = chunks.iter().filter_map(|chunk| {
        let items = chunk.get(8..chunk.len().checked_sub(8)?)?;
        Some((*chunk.get(7)?, Reader::new(chunk.slice_ref(items))))
    });
    let (_, mut head) = chunks.next()?;
    let [_keyspace, _applied, log_time, _fence, _hash] = [(); 5].map(|()| head.u64());
    let mut partial = M::take_head(&mut head, log_time.ok()?).ok()?;
    let mut last = model::chunk::FIRST_KIND;
    for (kind, items) in chunks {
        if kind >= last && items.left() > 0 {
            M::add_chunk(&mut partial, kind, items).ok()?;
            last = kind;
        }
    }
    Some(Machine::with(KEYSPACE, M::finish(partial).ok()?).into())
}
