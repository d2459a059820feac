//! Tests that backups round-trip and that invalid input is rejected.

use super::*;
use any_model::State;
use base::checksum::{Digest, Sha256};
use base::{Ballot, ClusterId, Index, KeyspaceId, NodeId};
use bytes::Bytes;
use consensus::entry::Place;
use etcd::{Command, Machine, Put};
use model::Envelope;
use model::machine::entry::{encode, encode_rebuild};
use model::machine::rebuild::{RebuildAction, RebuildStep, ShardPhase};
use node::request::snapshot::{Snapshot, Source};

const KEYSPACE: KeyspaceId = KeyspaceId(1);

fn snapshot(keys: u64) -> Snapshot {
    let mut machine = Machine::new(KEYSPACE);
    for index in 1..=keys {
        let envelope = Envelope { keyspace: KEYSPACE, ..Envelope::default() };
        let key = Bytes::from(format!("key {index}"));
        let value = Some(Bytes::from(vec![index as u8; 700]));
        let put = Put { key, value, lease: Some(0), want_previous: false };
        machine
            .apply(
                Index(index),
                index,
                &encode::<etcd::Data>(&envelope, &Command::Put(put)),
                &|| true,
            )
            .unwrap()
            .unwrap();
    }
    let place = Place { index: Index(keys), ballot: Ballot::new(4, NodeId(9)) };
    Snapshot {
        place,
        log_time: keys,
        protocol: consensus::kind::ProtocolKind::Zab,
        is_partial: false,
        source: Source::Service(State::from(machine).freeze().into()),
    }
}

fn written(snapshot: Snapshot) -> Vec<u8> {
    let mut writing = Writing::new(ClusterId(7), KEYSPACE, snapshot);
    let size = loop {
        if let Some(size) = writing.measure() {
            break size;
        }
    };
    let mut file = Vec::new();
    let mut sum = Sha256::new();
    while let Some(part) = writing.next_part() {
        sum.update(&part);
        file.extend_from_slice(&part);
    }
    file.extend_from_slice(&sum.finalize());
    assert_eq!(file.len() as u64, size);
    file
}

fn read(file: &[u8]) -> Result<Vec<Found>, BackupError> {
    let mut reading = Reading::new();
    let mut found = Vec::new();
    let mut rest = file;
    while reading.wants() > 0 || !rest.is_empty() {
        // Once the reader is done, pass it any remaining bytes so that it detects trailing data.
        let wants = if reading.wants() > 0 { reading.wants() } else { rest.len() };
        let (now, later) = rest.split_at(wants.min(rest.len()));
        found.extend(reading.take(&Bytes::copy_from_slice(now))?);
        rest = later;
    }
    Ok(found)
}

#[test]
fn a_backup_round_trips_and_ends_with_a_checksum_like_an_etcd_snapshot() {
    for keys in [0, 1, 2000] {
        let mut snapshot = snapshot(keys);
        let file = written(snapshot.clone());
        assert_eq!(file.len() % 512, 32);
        let found = read(&file).unwrap();
        let Some(Found::Head(head)) = found.first() else { panic!("{found:?}") };
        assert_eq!((head.cluster, head.keyspace), (ClusterId(7), KEYSPACE));
        assert_eq!((head.place, head.log_time, head.keys), (snapshot.place, keys, keys));
        assert_eq!(head.revision, snapshot.revision());
        let mut count = 0;
        let mut bytes = 0;
        for chunk in &found[1..found.len() - 1] {
            let Found::Chunk(chunk) = chunk else { panic!("{chunk:?}") };
            assert_eq!(Some(chunk), snapshot.next_chunk().as_ref());
            count += 1;
            bytes += chunk.len() as u64;
        }
        assert_eq!(snapshot.next_chunk(), None);
        let Some(Found::End(totals)) = found.last() else { panic!("{found:?}") };
        assert_eq!((totals.chunks, totals.bytes), (count, bytes));
        assert!(file.ends_with(&totals.sum));
    }
}

#[test]
fn every_flipped_bit_is_detected() {
    let file = written(snapshot(2));
    for bit in 0..file.len() * 8 {
        let mut bytes = file.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert!(read(&bytes).is_err(), "bit {bit}");
    }
}

#[test]
fn truncation_and_trailing_bytes_are_detected() {
    let file = written(snapshot(2));
    for cut in 0..file.len() {
        assert_eq!(read(&file[..cut]).unwrap_err(), BackupError::Short, "cut at {cut}");
    }
    assert_eq!(read(&[&file[..], &[0]].concat()), Err(BackupError::Long));
}

/// Each chunk still has a valid checksum, so only the totals can reveal the change.
#[test]
fn missing_repeated_or_swapped_chunks_are_detected() {
    let file = written(snapshot(2));
    let length = |at: usize| 36 + u32::from_le_bytes(file[at..at + 4].try_into().unwrap()) as usize;
    let first = 112..112 + length(112);
    let second = first.end..first.end + length(first.end);
    let head = &file[..112];
    let end = &file[second.end..];
    let one = &file[first];
    let two = &file[second];
    assert_eq!([head, one, two, end].concat(), file);
    let damaged = Err(BackupError::Damaged { what: "chunk list" });
    for chunks in [&[one][..], &[two], &[two, one], &[one, two, two], &[]] {
        assert_eq!(read(&[head, &chunks.concat(), end].concat()), damaged);
    }
}

#[test]
fn unsupported_header_fields_and_foreign_files_are_reported() {
    let file = written(snapshot(1));
    for (at, what) in [(10, "format"), (16, "feature bits"), (24, "cipher"), (32, "key id")] {
        let mut bytes = file.clone();
        bytes[at] = 9;
        assert_eq!(read(&bytes), Err(BackupError::OtherVersion { what, got: 9 }));
    }
    assert_eq!(read(&[1; 600]), Err(BackupError::NotOurs));
}

#[test]
fn an_oversized_chunk_length_is_rejected() {
    let mut file = written(snapshot(1))[..116].to_vec();
    file[112..].copy_from_slice(&u32::MAX.to_le_bytes());
    assert_eq!(read(&file), Err(BackupError::Damaged { what: "chunk length" }));
}

/// Regression test: when the new shard opened, it allocated a zxid for the detached sessions, but
/// replicas running release 0.1 did not.
#[test]
fn a_shard_that_is_filled_from_a_sealed_one_opens_as_in_release_0_1() {
    let envelope = Envelope { keyspace: KEYSPACE, ..Envelope::default() };
    let apply = |machine: &mut zookeeper::Machine, entry: Bytes| {
        let index = machine.applied().next();
        machine.apply(index, 0, &entry, &|| true).unwrap().unwrap();
    };
    let step = |action| encode_rebuild(&envelope, &RebuildStep { rebuild: Index(1), action });
    let secret = Bytes::from_static(b"secret");
    let connect =
        zookeeper::Command::Connect { id: 0, secret, timeout_ms: 10_000, seen: 0, source: 0 };
    let mut old = zookeeper::Machine::new(KEYSPACE);
    apply(&mut old, encode::<zookeeper::Data>(&envelope, &connect));
    apply(&mut old, step(RebuildAction::SealAndDetach));

    let upload = ShardUpload::new(old.into());
    let fingerprint = upload.fingerprint();
    let mut new = zookeeper::Machine::new(KEYSPACE);
    for page in upload {
        apply(&mut new, step(RebuildAction::Fill(page)));
    }
    let filled = new.report();
    assert_eq!(filled.fingerprint, fingerprint);
    assert!(filled.lock_lifetime_ms > 0, "the session is kept");
    apply(&mut new, step(RebuildAction::Enter(ShardPhase::Open)));
    assert_eq!(new.report().revision, filled.revision);
    new.validate();
}
