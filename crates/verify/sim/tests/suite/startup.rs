//! Nodes begin on empty disks, and are emptied, moved and copied. `TRIMARAN_SEEDS=from..to` chooses
//! other seeds.

use crate::size;
use base::Time;
use base::checksum::crc32c;
use base::prng::Prng;
use prost::Message;
use sim::params::{ProtocolKind, Theme};
use sim::{Options, run};
use startup::{
    AclProof, FoundDirectory, ProcessIdentity, QueryResponse, Question, StartConfig, StartRecord,
    Startup,
};
use std::ops::Range;

/// The protocols take turns.
fn assert_pass(seeds: Range<u64>) {
    for seed in seeds {
        let protocol = ProtocolKind::ALL
            .get(seed as usize % ProtocolKind::ALL.len())
            .copied()
            .unwrap_or_default();
        let report =
            run(Options { seed, theme: Some(Theme::Startup), protocol, ..Options::default() });
        assert!(report.passed(), "{report}");
    }
}

#[test]
fn three_nodes_form_a_cluster_and_reject_a_stale_copy() {
    assert_pass(3..4);
}

#[test]
#[ignore = "long"]
fn members_serve_again_wherever_they_return_and_copies_never_do() {
    assert_pass(size::selected_or(0..size::scaled(60)));
}

#[test]
fn arbitrary_questions_answers_and_records_cause_no_panic() {
    let mut prng = Prng::new(1);
    let process = ProcessIdentity { nonce: 1, wall_ms: 1 };
    let mut machine =
        Startup::new(StartConfig::default(), FoundDirectory::default(), process, Time::ZERO);
    let mut records = 0;
    for _ in 0..5_000 {
        // Small numbers are valid tags and lengths, so the decoders get further.
        let bound = 2 << prng.below(8);
        let bytes = Vec::from_iter((0..prng.below(100)).map(|_| prng.below(bound) as u8));
        drop(Question::decode(&bytes[..]));
        drop(QueryResponse::decode(&bytes[..]));

        // The bytes are the claim, which is field 2 of the introduction in field 8.
        let length = bytes.len() as u8;
        let question = [&[0x42, length + 2, 0x12, length], &bytes[..]].concat();
        let question = Question {
            peer_urls: vec!["http://a:1".into()],
            ..Question::decode(&question[..]).unwrap()
        };
        machine.respond(Time::ZERO, &question, &|_| true, AclProof::Missing);

        let mut file = StartRecord::default().encode();
        file.truncate(file.len() - 4);
        let at = prng.below(file.len() as u64) as usize;
        file.splice(at..=at, bytes);
        file.extend(crc32c(&file).to_le_bytes());
        if let Some(record) = StartRecord::decode(&file) {
            assert_eq!(StartRecord::decode(&record.encode()), Some(record));
            records += 1;
        }
    }
    assert!(records > 0, "no input has passed the checksum");
}
