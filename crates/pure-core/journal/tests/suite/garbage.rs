//! Tests that decoding and recovery never panic, whatever bytes the disk returns.

use bytes::Bytes;
use journal::memory::MemoryDisk;
use journal::record::{DecodedRecord, RecordKind, RecordLink, Seal, decode, encode_header};
use journal::recover::recover;
use journal::wal::Options;
use journal::{identity, segment};
use proptest::prelude::*;
use std::collections::BTreeMap;

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn record_decoder_never_panics_on_random_bytes(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
        let seal = Seal::new(&crate::kit::options().owner, 0, 1);
        let _ = decode(&bytes.into(), &seal);
    }

    #[test]
    fn segment_header_decoder_never_panics_on_random_bytes(bytes in proptest::collection::vec(any::<u8>(), 0..5000)) {
        let _ = segment::decode(&bytes);
    }

    #[test]
    fn identity_decoder_never_panics_on_random_bytes(mut bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let _ = identity::decode(&bytes.clone().into());
        let mut whole = b"TRIMARAN\x01\0\x01\0".to_vec();
        whole.resize(40, 0);
        whole.append(&mut bytes);
        whole.extend_from_slice(&base::checksum::crc32c(&whole).to_le_bytes());
        let _ = identity::decode(&whole.into());
    }

    #[test]
    fn recovery_finds_no_records_in_a_segment_of_random_bytes(
        bytes in proptest::collection::vec(any::<u8>(), 0..6000),
        headed in any::<bool>(),
        must_exist in any::<bool>(),
    ) {
        let mut disk = MemoryDisk::new();
        let options = Options { must_exist, ..crate::kit::options() };
        let begun = Options { must_exist: false, ..options.clone() };
        recover(&mut disk, &begun, &BTreeMap::new()).unwrap();
        let name = segment::file_name(0, 1);
        let mut content = if headed { disk.content(&name).unwrap()[..4096].to_vec() } else { vec![] };
        content.extend_from_slice(&bytes);
        disk.put(&name, &content);
        let again = recover(&mut disk, &options, &BTreeMap::new()).map(|found| found.groups.len());
        prop_assert!(!headed || again == Ok(0));
    }

    #[test]
    fn entry_record_round_trips_and_is_rejected_by_another_lane(
        body in proptest::collection::vec(any::<u8>(), 0..300),
        numbers in any::<[u64; 8]>(),
        cut in any::<bool>(),
        entry_kind in any::<u8>(),
    ) {
        let seal = Seal::new(&crate::kit::options().owner, 3, numbers[0]);
        let mut record = crate::kit::entry(numbers[1], numbers[2], cut, &body);
        record.incarnation = base::Incarnation(numbers[3]);
        record.era = base::Era(numbers[4]);
        if let RecordKind::Entry { entry_kind: kind, log_time, ballot, .. } =
            &mut record.kind
        {
            (*kind, *log_time, ballot.round) = (entry_kind, numbers[5], numbers[6]);
        }
        let lsn = base::Lsn(numbers[7].max(1));
        let link = RecordLink { lsn, durable: lsn.prev(), prev_hash: numbers[6] };
        let mut bytes = Vec::new();
        let hash = encode_header(&record, &link, &seal, &mut bytes);
        bytes.extend_from_slice(&body);
        bytes.resize(record.stored_bytes(), 0);
        let found = decode(&Bytes::from(bytes.clone()), &seal);
        let stored = record.stored_bytes();
        prop_assert_eq!(&found, &DecodedRecord::Good { link, record, hash, stored });

        let other = Seal::new(&crate::kit::options().owner, 4, numbers[0]);
        prop_assert_eq!(decode(&bytes.into(), &other), DecodedRecord::BadHeader);
    }

    #[test]
    fn slot_record_round_trips(
        body in proptest::collection::vec(any::<u8>(), 0..300),
        (index, round, behind) in (1..u64::MAX, any::<u64>(), any::<u32>()),
    ) {
        let seal = Seal::new(&crate::kit::options().owner, 3, 1);
        let record = crate::kit::slot(1, index, round, index.saturating_sub(behind.into()), &body);
        let link = RecordLink { lsn: base::Lsn(2), durable: base::Lsn(1), prev_hash: 6 };
        let mut bytes = Vec::new();
        let hash = encode_header(&record, &link, &seal, &mut bytes);
        bytes.extend_from_slice(&record.body);
        bytes.resize(record.stored_bytes(), 0);
        let stored = record.stored_bytes();
        let found = decode(&Bytes::from(bytes), &seal);
        prop_assert_eq!(&found, &DecodedRecord::Good { link, record, hash, stored });
    }
}
