//! Tests that encoded commands round-trip, and that decoding arbitrary bytes never panics.

use super::strategy;
use crate::shortcuts::encode;
use base::Revision;
use base::codec::CodecError;
use base::limits::TXN_DEPTH_MAX;
use bytes::Bytes;
use etcd::{
    Alarm, AlarmChange, AlarmKind, Command, Compact, KeyRange, LeaseGrant, Put, Txn, TxnOp,
};
use model::Envelope;
use model::machine::entry::{self, Payload};
use proptest::collection::vec;
use proptest::prelude::*;

fn decode(body: Bytes) -> Result<(Envelope, Command), CodecError> {
    match entry::decode::<etcd::Data>(body)? {
        (envelope, Payload::Command(command)) => Ok((envelope, command)),
        (
            _,
            Payload::Rejection(_)
            | Payload::ClearAlarm
            | Payload::EvictClients(_)
            | Payload::Rebuild(_),
        ) => Err(CodecError::Invalid { what: "alarm", got: 0 }),
        (_, Payload::Fence(got)) => Err(CodecError::Invalid { what: "fence", got }),
    }
}

proptest! {
    #[test]
    fn command_round_trips(
        envelope in strategy::envelope(),
        command in strategy::command(),
    ) {
        let body = encode(&envelope, &command);
        prop_assert_eq!(decode(body), Ok((envelope, command)));
    }

    #[test]
    fn truncated_commands_and_trailing_bytes_are_rejected(envelope in strategy::envelope(), command in strategy::command()) {
        let body = encode(&envelope, &command);
        for cut in 0..body.len() {
            prop_assert!(decode(body.slice(..cut)).is_err(), "cut at {}", cut);
        }
        let longer = Bytes::from([&body[..], b"x"].concat());
        prop_assert_eq!(decode(longer), Err(CodecError::Trailing { left: 1 }));
    }

    /// If corrupted bytes decode to a command, that command must encode to exactly those bytes.
    #[test]
    fn corrupted_command_is_rejected_or_round_trips(
        envelope in strategy::envelope(),
        command in strategy::command(),
        changes in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut bytes = encode(&envelope, &command).to_vec();
        for (at, byte) in changes {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        let bytes = Bytes::from(bytes);
        if let Ok((envelope, command)) = decode(bytes.clone())
        {
            prop_assert_eq!(encode(&envelope, &command), bytes);
        }
    }

    #[test]
    fn random_bytes_never_panic(tail in vec(any::<u8>(), 0..200), kind in 0u8..11) {
        let _ = decode(Bytes::from(tail.clone()));
        // Use a valid envelope, to reach deeper into the decoder.
        let mut bytes = vec![2, 0, 0, 0, 0, 0, 1, kind];
        bytes.extend(tail);
        let _ = decode(Bytes::from(bytes));
    }
}

fn nested(depth: usize) -> Command {
    let mut txn = Txn { compare: vec![], success: vec![], failure: vec![] };
    for _ in 1..depth {
        txn = Txn { compare: vec![], success: vec![TxnOp::Txn(txn)], failure: vec![] };
    }
    Command::Txn(txn)
}

#[test]
fn decoder_limits_txn_nesting_depth() {
    let body = |depth| encode(&Envelope::default(), &nested(depth));
    assert!(decode(body(TXN_DEPTH_MAX)).is_ok());
    let rejected = decode(body(TXN_DEPTH_MAX + 1));
    assert!(matches!(rejected, Err(CodecError::Invalid { what: "transaction depth", .. })));
}

#[test]
fn count_larger_than_the_input_is_rejected_before_allocation() {
    let mut bytes = vec![2, 0, 0, 0, 0, 0, 1, 3];
    bytes.extend([0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01]);
    assert!(matches!(decode(bytes.into()), Err(CodecError::Short { wanted: usize::MAX, left: 0 })));
}

#[test]
fn unknown_command_kind_or_format_is_rejected() {
    let body = |format, kind| Bytes::from(vec![format, 0, 0, 0, 0, 0, 1, kind]);
    assert_eq!(decode(body(2, 99)), Err(CodecError::Invalid { what: "kind of Command", got: 99 }));
    assert_eq!(decode(body(1, 1)), Err(CodecError::Invalid { what: "command format", got: 1 }));
}

/// Stored logs depend on these bytes, so any change here is a format change.
#[test]
fn put_matches_its_golden_bytes() {
    let envelope = Envelope { wall_ms: 300, sequence: Some((7, 8)), ..Envelope::default() };
    let put = Put {
        key: Bytes::from_static(b"k"),
        value: Some(Bytes::from_static(b"vv")),
        lease: Some(0),
        want_previous: true,
    };
    let wanted: &[u8] = &[
        2, 0, 0, 0, 0xac, 2, 1, 7, 8, 0, 1, // format, envelope, service
        1, 1, b'k', 7, 2, b'v', b'v', 0, 0, 0, 0, 0, 0, 0, 0,
    ];
    assert_eq!(encode(&envelope, &Command::Put(put)), wanted);
}

/// Golden bytes for the commands that do not write keys.
#[test]
fn compact_lease_and_alarm_commands_match_their_golden_bytes() {
    let alarm = Alarm { member: 3, kind: AlarmKind::Corrupt };
    let table: [(Command, &[u8]); 6] = [
        (Command::Compact(Compact { revision: Revision(300), physical: true }), &[5, 0xac, 2, 1]),
        (
            Command::LeaseGrant(LeaseGrant { id: -2, ttl_s: 5 }),
            &[6, 0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 5],
        ),
        (Command::LeaseRevoke { id: 1 }, &[7, 1, 0, 0, 0, 0, 0, 0, 0]),
        (Command::LeaseExpire { ids: vec![2] }, &[8, 1, 2, 0, 0, 0, 0, 0, 0, 0]),
        (Command::Alarm(AlarmChange { alarm, raise: true }), &[9, 3, 2, 1]),
        (
            Command::LeaseRenew { new_leader: true, ids: vec![2] },
            &[10, 1, 1, 2, 0, 0, 0, 0, 0, 0, 0],
        ),
    ];
    for (command, wanted) in table {
        let body = encode(&Envelope::default(), &command);
        assert_eq!(body[7..], *wanted, "{command:?}");
    }
}

#[test]
fn expiry_of_too_many_leases_is_rejected() {
    let mut bytes = vec![2, 0, 0, 0, 0, 0, 1, 8, 0xf5, 3];
    bytes.extend([0; 8 * 501]);
    let rejected = decode(bytes.into());
    assert!(matches!(rejected, Err(CodecError::Invalid { what: "lease count", got: 501 })));
}

#[test]
fn decoded_keys_share_the_entry_buffer() {
    let range = KeyRange::One(Bytes::from_static(b"a key that is long enough"));
    let delete = etcd::DeleteRange { range, want_previous: false };
    let body = encode(&Envelope::default(), &Command::DeleteRange(delete));
    let (_, command) = decode(body.clone()).unwrap();
    let Command::DeleteRange(delete) = command else { panic!("{command:?}") };
    assert!(body.as_ptr_range().contains(&delete.range.start().as_ptr()));
}
