//! Fuzzes the backup parser and the import of backups into a data directory.
//!
//! Each part of the input is a backup header or a chunk, without checksums. The unmodified input is
//! also parsed, to exercise the framing errors.

use crate::input::{parts, sealed_chunk, with_crc};
use base::GroupId;
use base::checksum::{Digest, Sha256, content_id};
use base::codec::Writer;
use bytes::Bytes;
use consensus::kind::ProtocolKind;
use journal::checkpoint::{Chunk, Contents};
use journal::memory::MemoryDisk;
use metadata::bootstrap::MemberSpec;
use recovery::backup::{self, Found, Reading};
use recovery::bump::RevisionBump;
use recovery::import::{ImportOptions, Importer};

pub(crate) fn run(input: &[u8]) -> Option<()> {
    let whole = Bytes::copy_from_slice(input);
    _ = (backup::read_end(&whole), backup::read_missing(&whole));
    let backups = read(whole).map(|found| vec![found]).or_else(|| assemble_all(input))?;
    // Import both with and without the options that modify the state.
    [0, 1000].into_iter().try_for_each(|bump| import(&backups, bump))
}

/// Parses the backup at the start of `file` into its header, chunks and trailer.
fn read(mut file: Bytes) -> Option<Vec<Found>> {
    let mut reading = Reading::new();
    let mut found = Vec::new();
    while !matches!(found.last(), Some(Found::End(_))) {
        found.extend(reading.take(&file.split_to(reading.wants().min(file.len()))).ok()?);
    }
    Some(found)
}

fn assemble_all(input: &[u8]) -> Option<Vec<Vec<Found>>> {
    let parts: Vec<_> = parts(input).collect();
    let backups = parts.chunk_by(|_, next| !next.starts_with(b"TRIMSNAP"));
    backups.map(|parts| read(assemble(parts)?)).collect()
}

/// Assembles a valid backup from a header and chunks. See docs/internals/formats.md for the layout.
fn assemble(parts: &[&[u8]]) -> Option<Bytes> {
    let (head, payloads) = parts.split_first()?;
    let mut file = with_crc(head).to_vec();
    let Found::Head(head) = Reading::new().take(&file.clone().into()).ok()?? else { return None };
    let mut chunks = Vec::new();
    for payload in payloads.iter().map(|it| sealed_chunk(it)) {
        let chunk = Chunk { id: content_id(&payload), bytes: payload.len() as u32 };
        file.put_u32(chunk.bytes);
        file.extend([&chunk.id.0, &payload[..]].concat());
        chunks.push(chunk);
    }
    let contents = Contents {
        values: Vec::new(),
        group: GroupId(head.keyspace.0),
        index: head.place.index,
        ballot: head.place.ballot,
        log_time: head.log_time,
        chunks,
        service: head.service.map_or(0, |it| it as u8),
        protocol: head.protocol as u8,
        members: Bytes::new(),
    };
    file.put_u32(0);
    file.put_u64(contents.chunks.len() as u64);
    file.put_u64(contents.bytes());
    file.extend(contents.id().0);
    file.resize(file.len().next_multiple_of(512), 0);
    file.extend(Sha256::digest(&file));
    Some(file.into())
}

fn import(backups: &[Vec<Found>], bump: u64) -> Option<()> {
    let options = ImportOptions {
        name: "a".into(),
        token: "new".into(),
        members: vec![MemberSpec { name: "a".into(), peer_urls: vec!["http://a:1".into()] }],
        protocol: ProtocolKind::Raft,
        segment_bytes: 16 << 10,
        incarnation: 1,
        keyspace: None,
        users: bump == 0,
        bump: RevisionBump::By(bump),
        master_keys: None,
    };
    let mut disk = MemoryDisk::new();
    let mut importer = Importer::begin(&mut disk, &options).ok()?;
    for found in backups.iter().flatten() {
        match found {
            Found::Head(head) => importer.open(*head).ok()?,
            Found::Chunk(chunk) => {
                _ = backup::shards(chunk);
                importer.add(&mut disk, chunk).ok()?;
            }
            Found::End(_) => importer.close(&mut disk).ok()?,
        }
    }
    importer.finish(&mut disk).ok().map(drop)
}
