//! Tests that every valid form of response is handled.

use super::super::frame::{ACK, CANCEL, END_HEADERS, END_STREAM, Kind, number};
use super::fixture::{BEGIN, END, Fixture, begins, data, ends, frame, response};
use crate::load::error::CallError;

const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

#[test]
fn responses_may_be_reordered_and_fragmented() {
    let responses = [response(5, b"c"), response(1, b"a"), response(3, b"b")].concat();
    for length in [1, 2, 9, 10, 1000] {
        let mut fixture = Fixture::new(&[]);
        (0..3).for_each(|_| fixture.begin(b"body"));
        assert_eq!(fixture.receive_in_pieces(&responses, length), Ok(()));
        let wanted = [(2, b"c"), (0, b"a"), (1, b"b")].map(|(key, body)| (key, Ok(body.to_vec())));
        assert_eq!(fixture.ended, wanted);
        assert_eq!(fixture.session.calls(), 0);
    }
}

#[test]
fn unusual_frames_are_accepted() {
    let interim = frame(Kind::Headers, END_HEADERS, 1, b"\x08\x03103");
    // A table size update and an unknown field, split across two frames, with padding and a
    // priority.
    let head = [&[3, 0, 0, 0, 0, 9, 0x20][..], &BEGIN[..1], &[0, 0, 0]].concat();
    let head = frame(Kind::Headers, PADDED | PRIORITY, 1, &head);
    let rest = frame(Kind::Continuation, END_HEADERS, 1, b"\x00\x01x\x01y");
    let unknown =
        [frame(Kind::Unknown, 0xff, 1, b"?"), frame(Kind::Priority, 0, 1, &[0; 5])].concat();
    let body = [frame(Kind::Data, PADDED, 1, b"\x02ab\0\0"), data(1, b""), data(1, b"c")].concat();
    // `grpc-status: 0`, Huffman-coded and with incremental indexing.
    let tail = b"\x40\x88\x9a\xca\xc8\xb2\x12\x34\xda\x8f\x81\x07";
    let mut fixture = Fixture::new(&[]);
    fixture.begin(b"body");
    let all = [interim, unknown, head, rest, body, ends(1, tail)].concat();
    assert_eq!(fixture.receive_in_pieces(&all, 3), Ok(()));
    assert_eq!(fixture.ended, [(0, Ok(b"abc".to_vec()))]);
}

#[test]
fn success_needs_a_message_and_status_0() {
    let status =
        |code: &str| [b"\x00\x0bgrpc-status", &[code.len() as u8][..], code.as_bytes()].concat();
    let only = |code| ends(1, &[BEGIN, &status(code)].concat());
    for (response, error) in [
        (only("14"), CallError::Status(14)),
        (only("0"), CallError::BadResponse),
        (ends(1, BEGIN), CallError::BadResponse),
        (ends(1, END), CallError::BadResponse),
        (ends(1, b"\x08\x03503"), CallError::Http(503)),
        (frame(Kind::Headers, END_HEADERS, 1, b"\x08\x03503"), CallError::Http(503)),
        (data(1, b"a"), CallError::BadResponse),
        ([begins(1), ends(1, &status("8"))].concat(), CallError::Status(8)),
        ([begins(1), ends(1, &status("x"))].concat(), CallError::BadResponse),
        ([begins(1), ends(1, b"\x00\x01x\x01y")].concat(), CallError::BadResponse),
        ([begins(1), frame(Kind::Headers, END_HEADERS, 1, END)].concat(), CallError::BadResponse),
        ([begins(1), frame(Kind::Data, END_STREAM, 1, b"a")].concat(), CallError::BadResponse),
        ([begins(1), frame(Kind::Reset, 0, 1, &[0; 4])].concat(), CallError::Reset),
    ] {
        let mut fixture = Fixture::new(&[]);
        (0..2).for_each(|_| fixture.begin(b"body"));
        assert_eq!(fixture.receive(&response), Ok(()));
        assert_eq!(fixture.ended, [(0, Err(error))], "{response:?}");
        // Later frames on the failed stream are ignored, and the other call is unaffected.
        let late = [data(1, b"late"), super::fixture::response(3, b"b")].concat();
        assert_eq!(fixture.receive(&late), Ok(()));
        assert_eq!(fixture.ended.last(), Some(&(1, Ok(b"b".to_vec()))));
    }
}

#[test]
fn a_call_that_fails_early_is_cancelled() {
    let mut fixture = Fixture::new(&[]);
    fixture.begin(b"body");
    fixture.sent_frames();
    assert_eq!(fixture.receive(&frame(Kind::Headers, END_HEADERS, 1, b"\x08\x03404")), Ok(()));
    let sent_frames = fixture.sent_frames();
    let [(head, payload)] = sent_frames.as_slice() else { panic!("{sent_frames:?}") };
    assert_eq!((head.kind, head.stream, number(payload)), (Kind::Reset, 1, Ok(CANCEL)));
}

#[test]
fn pings_are_acknowledged() {
    let mut fixture = Fixture::new(&[]);
    let pings = [frame(Kind::Ping, 0, 0, b"12345678"), frame(Kind::Ping, ACK, 0, b"abcdefgh")];
    assert_eq!(fixture.receive(&pings.concat()), Ok(()));
    let sent_frames = fixture.sent_frames();
    let [(head, payload)] = sent_frames.as_slice() else { panic!("{sent_frames:?}") };
    assert_eq!((head.kind, head.flags, payload.as_slice()), (Kind::Ping, ACK, &b"12345678"[..]));
}

#[test]
fn accepted_calls_complete_after_goaway() {
    let mut fixture = Fixture::new(&[]);
    (0..3).for_each(|_| fixture.begin(b"body"));
    // The first GOAWAY is only a warning, as in grpc-go.
    let soon = [&0x7fff_ffffu32.to_be_bytes()[..], &[0; 4]].concat();
    assert_eq!(fixture.receive(&frame(Kind::GoAway, 0, 0, &soon)), Ok(()));
    assert!(
        fixture.ended.is_empty() && !fixture.session.ready() && !fixture.session.is_exhausted()
    );
    let last = [&3u32.to_be_bytes()[..], &[0; 4], b"bye"].concat();
    let all = [response(1, b"a"), frame(Kind::GoAway, 0, 0, &last)].concat();
    assert_eq!(fixture.receive(&all), Ok(()));
    assert_eq!(fixture.ended, [(0, Ok(b"a".to_vec())), (2, Err(CallError::Connection))]);
    assert!(!fixture.session.is_exhausted());
    assert_eq!(fixture.receive(&response(3, b"b")), Ok(()));
    assert_eq!(fixture.ended.last(), Some(&(1, Ok(b"b".to_vec()))));
    assert!(fixture.session.is_exhausted());
}

#[test]
fn calls_are_abandoned_once() {
    let mut fixture = Fixture::new(&[]);
    (0..3).for_each(|_| fixture.begin(b"body"));
    assert_eq!(fixture.receive(&response(3, b"b")), Ok(()));
    let mut lost = Vec::new();
    fixture.session.abandon(|info| lost.push(info.key));
    fixture.session.abandon(|info| lost.push(info.key));
    assert_eq!(lost, [0, 2]);
    assert_eq!(fixture.session.calls(), 0);
}
