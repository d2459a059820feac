//! Tests how a snapshot is split into chunks, and which chunks a restore rejects.

use crate::build::{Keyspace, bytes, one, put};
use crate::shortcuts::{Shortcuts, encode};
use base::limits::{CHUNK_BYTES_MAX, CHUNK_BYTES_TARGET, REQUEST_BYTES_MAX};
use base::prng::Prng;
use base::{KeyspaceId, Revision};
use bytes::Bytes;
use etcd::{
    Alarm, AlarmChange, AlarmKind, Command, Compact, DeleteRange, LeaseGrant, Machine, Put,
};
use model::Envelope;
use model::chunk::{SnapshotError, holds_values};
use model::contract::DataModel;
use model::machine::snapshot::{Frozen, Restore};
use std::collections::BTreeSet;

fn chunks(machine: &Machine) -> Vec<Bytes> {
    let mut frozen = Frozen::of(machine);
    std::iter::from_fn(|| frozen.next_chunk()).collect()
}

fn restore(chunks: &[Bytes]) -> Result<Machine, SnapshotError> {
    let mut restore = Restore::<etcd::Data>::new(KeyspaceId(0));
    chunks.iter().try_for_each(|chunk| restore.add(chunk))?;
    restore.finish()
}

fn apply(machine: &mut Machine, command: &Command, sequence: Option<(u64, u64)>) {
    let body = encode(&Envelope { sequence, ..Envelope::default() }, command);
    machine.run(machine.applied().next().0 * 10, &body).unwrap().result.unwrap();
}

fn write(machine: &mut Machine, key: &str, value: Vec<u8>) {
    let put = Put { value: Some(value.into()), ..put(key, "") };
    apply(machine, &Command::Put(put), None);
}

/// Returns a state with a few thousand keys and values of many sizes. All values are stored inline
/// with their keys.
fn large() -> Machine {
    let mut machine = Machine::new(KeyspaceId(0));
    machine.set_large_value_bytes(usize::MAX);
    let mut prng = Prng::new(7);
    for number in 0..20_000u64 {
        let value = vec![number as u8; prng.below(500) as usize];
        write(&mut machine, &format!("/key/{:05}", number * 7919 % 20_000), value);
    }
    machine
}

fn differ(one: &[Bytes], other: &[Bytes]) -> usize {
    let known: BTreeSet<&Bytes> = one.iter().collect();
    other.iter().filter(|chunk| !known.contains(chunk)).count()
}

#[test]
fn snapshot_can_be_encoded_on_another_thread() {
    fn may<T: Clone + Send + Sync + std::fmt::Debug + 'static>(_: &T) {}
    let machine = large();
    let frozen = Frozen::of(&machine);
    may(&machine);
    may(&frozen);
    fn may_move<T: Send + 'static>(_: &T) {}
    may_move(&Restore::<etcd::Data>::new(KeyspaceId(0)));
    let told = std::thread::spawn(move || {
        let mut frozen = frozen;
        std::iter::from_fn(|| frozen.next_chunk()).count()
    });
    assert_eq!(told.join().unwrap(), chunks(&machine).len());
}

#[test]
fn snapshot_is_unaffected_by_later_writes_and_compaction() {
    let mut machine = large();
    let before = chunks(&machine);
    let mut frozen = Frozen::of(&machine);
    let mut told = vec![frozen.next_chunk().unwrap()];
    write(&mut machine, "/key/00007", vec![1]);
    apply(&mut machine, &Command::DeleteRange(crate::build::delete(one("/key/00009"))), None);
    let revision = machine.revision();
    apply(&mut machine, &Command::Compact(Compact { revision, physical: false }), None);
    while machine.sweep(100) {}
    told.extend(std::iter::from_fn(|| frozen.next_chunk()));
    assert_eq!(told, before);
    assert_eq!((frozen.summary().revision, frozen.summary().keys), (Revision(20_001), 20_000));
    assert!(frozen.summary().bytes > told.iter().map(|chunk| chunk.len() as u64).sum());
}

#[test]
#[ignore = "long"]
fn one_write_changes_few_chunks() {
    let machine = large();
    let before = chunks(&machine);
    assert!((10..40).contains(&before.len()), "{} chunks", before.len());
    let mut changed = 0;
    for number in 0..50u64 {
        let mut other = machine.clone();
        // Overwrite a key in the middle with a shorter or longer value.
        let key = format!("/key/{:05}", number * 399 + 3);
        write(&mut other, &key, vec![1; (number * 300) as usize]);
        changed += differ(&before, &chunks(&other));
    }
    // The head always changes, and usually only one other chunk.
    assert!(changed < 50 * 3, "{changed} chunks");
}

#[test]
fn chunk_exceeds_the_target_size_only_for_a_single_large_item() {
    let mut machine = large();
    // Add one key with a long history, and one with the largest value that a request allows.
    for number in 0..60u8 {
        write(&mut machine, "/key/00100", vec![number; 50_000]);
    }
    write(&mut machine, "/key/00200", vec![1; REQUEST_BYTES_MAX]);
    write(&mut machine, "/key/00200", vec![2; REQUEST_BYTES_MAX]);
    let told = chunks(&machine);
    let larger: Vec<_> = told.iter().filter(|chunk| chunk.len() > CHUNK_BYTES_TARGET).collect();
    assert_eq!(larger.len(), 2, "one for each large value");
    for chunk in larger {
        let rest = chunk.len() - REQUEST_BYTES_MAX;
        assert!(chunk.len() <= CHUNK_BYTES_MAX && rest < 64, "{rest} bytes of others");
    }
    let again = restore(&told).unwrap();
    again.validate();
    assert_eq!(chunks(&again), told);
}

#[test]
#[ignore = "long"]
fn missing_duplicate_reordered_or_truncated_chunks_are_rejected() {
    let mut machine = large();
    for client in 0..3000u64 {
        let delete = DeleteRange { want_previous: true, range: one(&format!("/key/{client:05}")) };
        apply(&mut machine, &Command::DeleteRange(delete), Some((client, 1)));
    }
    for id in 1..6000 {
        apply(&mut machine, &Command::LeaseGrant(LeaseGrant { id, ttl_s: 9_000_000_000 }), None);
    }
    let told = chunks(&machine);
    let kinds: BTreeSet<u8> = told.iter().map(|chunk| chunk[7]).collect();
    assert_eq!(kinds.len(), 4, "all kinds");
    assert!(restore(&told).is_ok());
    for at in 0..told.len() {
        let mut missing = told.clone();
        missing.remove(at);
        assert!(restore(&missing).is_err(), "without {at}");
        let mut twice = told.clone();
        twice.insert(at, told[at].clone());
        assert!(restore(&twice).is_err(), "{at} twice");
        let mut swapped = told.clone();
        swapped.swap(at, (at + 1) % told.len());
        assert!(restore(&swapped).is_err(), "{at} behind the next");
        let mut cut = told.clone();
        cut[at].truncate(told[at].len() - 1);
        assert!(restore(&cut).is_err(), "{at} cut");
    }
    assert!(restore(&[]).is_err());
}

#[test]
fn chunk_of_another_snapshot_is_rejected() {
    let mut machine = large();
    let before = chunks(&machine);
    write(&mut machine, "/key/00500", vec![9; 9]);
    let after = chunks(&machine);
    let mut mixed = after.clone();
    let at = before.iter().zip(&after).rposition(|(one, other)| one != other).unwrap();
    mixed[at] = before[at].clone();
    let rejected = restore(&mixed).unwrap_err();
    assert!(matches!(rejected, SnapshotError::Contradiction { .. }), "{rejected}");
}

#[test]
fn restore_stays_failed_after_a_rejected_chunk() {
    let told = chunks(&large());
    let mut restore = Restore::<etcd::Data>::new(KeyspaceId(0));
    restore.add(&told[0]).unwrap();
    assert_eq!(restore.add(&bytes("no chunk at all")), Err(SnapshotError::NotOurs));
    assert_eq!(restore.add(&told[1]), Err(SnapshotError::NotOurs));
    assert_eq!(restore.finish().unwrap_err(), SnapshotError::NotOurs);
    let other = Restore::<etcd::Data>::new(KeyspaceId(3)).add(&told[0]);
    assert_eq!(other, Err(SnapshotError::Keyspace { got: 0 }));
}

/// Returns a state with one item of every kind.
fn small() -> Machine {
    let mut machine = Machine::new(KeyspaceId(0));
    apply(&mut machine, &Command::LeaseGrant(LeaseGrant { id: -2, ttl_s: 60 }), None);
    for (key, value) in [("a", "gone"), ("b", "old"), ("b", "new")] {
        apply(&mut machine, &Command::Put(put(key, value)), None);
    }
    let leased = Put { lease: Some(-2), ..put("c", "") };
    apply(&mut machine, &Command::Put(leased), Some((7, 1)));
    let both =
        crate::build::txn([crate::build::op_delete(one("a")), crate::build::op_put("d", "x")]);
    apply(&mut machine, &Command::Txn(both), None);
    let compact = Compact { revision: Revision(4), physical: false };
    apply(&mut machine, &Command::Compact(compact), None);
    let alarm = Alarm { member: 300, kind: AlarmKind::NoSpace };
    apply(&mut machine, &Command::Alarm(AlarmChange { alarm, raise: true }), None);
    machine
}

/// Stored snapshots depend on these bytes, so any change here is a format change.
#[test]
fn small_snapshot_matches_its_golden_bytes() {
    let number = |number: u64| number.to_le_bytes();
    // Keyspace, applied, log time, fence, hash; revision, compacted.
    let head = [0, 8, 80, 0, 0x54ef_0bb1_4db9_0220, 6, 5].map(number);
    let wanted: [(u8, &[&[u8]]); 4] = [
        (1, &[head.as_flattened(), b"\x01\xac\x02\x01"]),
        // Anonymous client 7 wrote sequence number 1 at index 5, and got a put response at
        // revision 5.
        (2, &[&number(0), &number(7), b"\x01\x00\x05\x01\x05\x01\x02\x00"]),
        (3, &[&number(-2i64 as u64), b"\xe0\xd4\x03\x0a\x00"]),
        (
            4,
            &[
                b"\x00\x01a\x02\x04gone",
                b"\x05\x06",
                b"\x10\x01b\x04\x01\x02\x03new",
                b"\x20\x01c\x05\xfe\xff\xff\xff\xff\xff\xff\xff\x00",
                b"\x08\x01d\x06\x01\x01x",
            ],
        ),
    ];
    let told = chunks(&small());
    assert_eq!(told.len(), wanted.len());
    for (chunk, (kind, items)) in told.iter().zip(wanted) {
        let content = [b"TRIMST\x02", &[kind][..], &items.concat()].concat();
        let check = base::checksum::hash64(&content).to_le_bytes();
        let wanted = Bytes::from([content, check.into()].concat());
        assert_eq!(*chunk, wanted);
    }
}

#[test]
fn unknown_chunk_format_or_kind_is_rejected() {
    let told = chunks(&small());
    let mut newer = told[0].to_vec();
    newer[6] = 3;
    assert_eq!(restore(&[newer.into()]).unwrap_err(), SnapshotError::Format { got: 3 });
    let mut other = told[2].to_vec();
    other[7] = 9;
    let check = base::checksum::hash64(&other[..other.len() - 8]).to_le_bytes();
    let end = other.len() - 8;
    other[end..].copy_from_slice(&check);
    let rejected = restore(&[told[0].clone(), other.into()]).unwrap_err();
    assert_eq!(rejected, SnapshotError::Kind { got: 9 });
}

#[test]
fn empty_keyspace_snapshot_is_a_single_header_chunk() {
    let told = chunks(&Keyspace::new().0);
    assert_eq!(told.len(), 1);
    assert_eq!(chunks(&restore(&told).unwrap()), told);
}

/// Regression test: by reusing a client ID, a user that was deleted and recreated got the cached
/// response of the earlier user.
#[test]
fn cached_responses_stay_bound_to_their_user_after_restore() {
    let write = |machine: &mut Machine, (caller, user_since): (&str, u64)| {
        let envelope = Envelope {
            caller: bytes(caller),
            sequence: Some((7, 1)),
            user_since,
            ..Envelope::default()
        };
        machine.run(0, &encode(&envelope, &Command::Put(put("a", "v")))).map(|it| it.revision.0)
    };
    let callers = [("", 0), ("ann", 3), ("bob", 4), ("ann", 9)];
    let wanted = [Ok(2), Ok(3), Ok(4), Err(model::BadRequest::SequenceOld.into())];
    let mut machine = Machine::new(KeyspaceId(0));
    assert_eq!(callers.map(|it| write(&mut machine, it)), wanted);
    let mut restored = restore(&chunks(&machine)).unwrap();
    restored.validate();
    assert_eq!(callers.map(|it| write(&mut restored, it)), wanted);
}

const OBJECT_BYTES: usize = 15_000;

#[test]
fn foreign_missing_or_duplicate_value_chunks_are_not_restored() {
    let [mut machine, mut other] = [(); 2].map(|()| Machine::new(KeyspaceId(0)));
    for number in 0..200 {
        write(&mut machine, &format!("/{number}"), vec![1; OBJECT_BYTES]);
        write(&mut other, &format!("/{number}"), vec![2; OBJECT_BYTES]);
    }
    let told = chunks(&machine);
    let foreign = chunks(&other);
    assert_eq!(restore(&told).unwrap().hash(), machine.hash());
    let keys = told.iter().position(|it| holds_values(it)).unwrap();
    assert!(restore(&[&told[..keys], &foreign[keys..]].concat()).is_err());
    for at in keys - 1..told.len() {
        assert!(restore(&[&told[..at], &told[at + 1..]].concat()).is_err(), "without {at}");
        assert!(restore(&[&told[..=at], &told[at..]].concat()).is_err(), "{at} twice");
    }
}
