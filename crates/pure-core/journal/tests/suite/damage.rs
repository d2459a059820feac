//! Tests that damage is never mistaken for a torn write. If any bit flips in a record at or below
//! the watermark, recovery must report that record and its location.

use crate::kit::{choose_mutant, drain, entry, model, vote, watermark};
use base::prng::Prng;
use base::{Lsn, Time};
use journal::disk::Disk;
use journal::memory::MemoryDisk;
use journal::record::{DecodedRecord, HEADER_BYTES, Record, Seal, decode};
use journal::recover::{RecoverError, recover};
use journal::segment::{self, HEAD_BYTES};
use journal::wal::Options;
use std::collections::BTreeMap;

fn options() -> Options {
    Options { segment_bytes: 8 << 10, must_exist: true, ..crate::kit::options() }
}

/// Builds a log that spans several segments and ends with a watermark record.
fn idle_log() -> (MemoryDisk, Vec<Record>) {
    let mut disk = MemoryDisk::new();
    let begun = Options { must_exist: false, ..options() };
    let mut wal = recover(&mut disk, &begun, &BTreeMap::new()).unwrap().wal;
    let mut prng = Prng::new(4);
    let mut appended = Vec::new();
    for index in 1..=24 {
        let body: Vec<u8> = (0..prng.below(900)).map(|_| prng.next() as u8).collect();
        let record = if index % 7 == 0 { vote(1, index) } else { entry(1, index, false, &body) };
        appended.push(record.clone());
        wal.append(record);
        if index % 2 == 0 {
            drain(&mut wal, &mut disk, Time(1));
        }
    }
    drain(&mut wal, &mut disk, Time(u64::MAX));
    appended.push(watermark());
    (disk, appended)
}

/// The byte range of a record or a segment header.
#[derive(Debug)]
struct Stretch {
    file: String,
    start: usize,
    end: usize,
    /// The first LSN that is lost if this range is damaged.
    lsn: Lsn,
}

fn stretches(disk: &mut MemoryDisk) -> Vec<Stretch> {
    let mut all = Vec::new();
    let files = disk.list().unwrap();
    for (file, size) in files {
        let content = disk.read(&file, size).unwrap();
        let Ok(head) = segment::decode(&content[..HEAD_BYTES]) else { continue };
        all.push(Stretch { file: file.clone(), start: 0, end: HEAD_BYTES, lsn: head.first });
        let seal = Seal::new(&head.owner, head.lane, head.generation);
        let mut start = HEAD_BYTES;
        while let DecodedRecord::Good { link, stored, .. } = decode(&content.slice(start..), &seal)
        {
            let end = start + stored;
            all.push(Stretch { file: file.clone(), start, end, lsn: link.lsn });
            start = end;
        }
    }
    all
}

#[test]
fn flipped_bit_at_or_below_the_watermark_is_reported_as_corruption() {
    choose_mutant();
    let (mut disk, _) = idle_log();
    let watermark =
        recover(&mut disk.clone(), &options(), &BTreeMap::new()).unwrap().report.watermark;
    let stretches = stretches(&mut disk);
    assert_eq!((watermark, stretches.last().unwrap().lsn), (Lsn(24), Lsn(25)));
    let mut prng = Prng::new(1);
    let mut flips = 0;
    for stretch in stretches.iter().filter(|stretch| stretch.lsn <= watermark) {
        for at in stretch.start..stretch.end {
            // Flip every byte of a record header, but only a sample of the remaining bytes.
            if at - stretch.start >= HEADER_BYTES && !prng.chance(1, 9) {
                continue;
            }
            flips += 1;
            let mut rotten = disk.clone();
            assert!(rotten.rot(&stretch.file, at as u64, 1 << prng.below(8)));
            let before = rotten.clone();
            let error = recover(&mut rotten, &options(), &BTreeMap::new()).unwrap_err();
            let RecoverError::Damage { file, offset, from, to } = error else {
                panic!("{stretch:?} at {at}: {error}")
            };
            let place = (&file, offset as usize, from);
            assert_eq!(place, (&stretch.file, stretch.start, stretch.lsn), "at {at}");
            assert!(
                to >= watermark,
                "{stretch:?}: the reported damage ends at {to}, below the watermark"
            );
            for (file, _) in rotten.list().unwrap() {
                assert_eq!(
                    rotten.content(&file),
                    before.content(&file),
                    "recovery modified {file}"
                );
            }
        }
    }
    println!("flipped {flips} bits in {} records and segment headers", stretches.len());
    assert!(flips > 4000);
}

#[test]
fn zeroed_record_at_or_below_the_watermark_is_reported_as_corruption() {
    let (mut disk, _) = idle_log();
    for stretch in stretches(&mut disk).iter().filter(|stretch| stretch.lsn <= Lsn(24)) {
        let mut rotten = disk.clone();
        let mut content = rotten.content(&stretch.file).unwrap().to_vec();
        content[stretch.start..stretch.end].fill(0);
        rotten.put(&stretch.file, &content);
        let error = recover(&mut rotten, &options(), &BTreeMap::new()).unwrap_err();
        let RecoverError::Damage { file, from, .. } = error else { panic!("{error}") };
        assert_eq!((file, from), (stretch.file.clone(), stretch.lsn));
    }
}

/// Documents a known limitation: damage above the watermark is indistinguishable from a torn write,
/// and is erased like one.
#[test]
fn flipped_bit_above_the_watermark_is_treated_as_a_torn_write() {
    let (mut disk, appended) = idle_log();
    let last = stretches(&mut disk).pop().unwrap();
    disk.rot(&last.file, last.start as u64 + 20, 4);
    let found = recover(&mut disk, &options(), &BTreeMap::new()).unwrap();
    assert_eq!(found.wal.last_lsn(), Lsn(24));
    assert_eq!(found.groups, model(&appended[..24]));
    assert!(found.report.cut_bytes > 0);
}

/// The bytes after the last record of a full segment are not part of the log.
#[test]
fn corruption_in_unused_segment_space_is_ignored() {
    let (mut disk, appended) = idle_log();
    let stretches = stretches(&mut disk);
    let second = segment::file_name(0, 2);
    let end = stretches.iter().filter(|stretch| stretch.file == second).map(|s| s.end).max();
    assert!(disk.rot(&second, end.unwrap() as u64 + 3, 64));
    assert_eq!(recover(&mut disk, &options(), &BTreeMap::new()).unwrap().groups, model(&appended));
}

#[test]
fn missing_truncated_or_swapped_segment_is_reported_as_corruption() {
    let (mut disk, _) = idle_log();
    let stretches = stretches(&mut disk);
    let first_of = |file: &str| stretches.iter().find(|s| s.file == file).unwrap().lsn;
    let second = segment::file_name(0, 2);
    let third = segment::file_name(0, 3);
    let files = disk.list().unwrap();
    let content = |file: &str| disk.content(file).unwrap().to_vec();

    let mut shortened = disk.clone();
    shortened.put(&second, &content(&second)[..HEAD_BYTES + 64]);
    let mut exchanged = disk.clone();
    exchanged.put(&second, &content(&third));
    let mut missing = MemoryDisk::new();
    for (file, _) in files.into_iter().filter(|(file, _)| *file != second) {
        missing.put(&file, &content(&file));
    }
    for mut rotten in [shortened, exchanged, missing] {
        let error = recover(&mut rotten, &options(), &BTreeMap::new()).unwrap_err();
        let RecoverError::Damage { from, to, .. } = &error else { panic!("{error}") };
        assert_eq!((*from, *to >= Lsn(24)), (first_of(&second), true), "{error}");
    }
}

/// A segment from another disk can have the same file name and position in the log.
#[test]
fn segment_of_another_incarnation_is_rejected() {
    let (disk, _) = idle_log();
    let mut other = options();
    other.owner.incarnation.0 += 1;
    let error = recover(&mut disk.clone(), &other, &BTreeMap::new()).unwrap_err();
    assert!(error.to_string().contains("its incarnation is 99, expected 100"), "{error}");
}

#[test]
fn newer_segment_format_is_rejected_with_upgrade_advice() {
    let (disk, _) = idle_log();
    let name = segment::file_name(0, 1);
    for (at, what) in [(10, "format"), (16, "feature bits"), (24, "cipher")] {
        let mut content = disk.content(&name).unwrap().to_vec();
        content[at] = 9;
        let crc = base::checksum::crc32c(&content[..HEAD_BYTES - 4]);
        content[HEAD_BYTES - 4..HEAD_BYTES].copy_from_slice(&crc.to_le_bytes());
        let mut newer = MemoryDisk::new();
        newer.put(&name, &content);
        let error = recover(&mut newer, &options(), &BTreeMap::new()).unwrap_err();
        assert!(error.to_string().contains(what), "{error}");
        assert!(error.to_string().contains("start that version or a later one"), "{error}");
    }
}
