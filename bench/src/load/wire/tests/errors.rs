//! Tests that protocol violations close the connection.

use super::super::frame::{END_HEADERS, END_STREAM, Kind};
use super::fixture::{END, Fixture, begins, data, ends, frame, response, settings, window};
use crate::load::error::CallError;

#[test]
fn invalid_frames_close_the_connection() {
    let block = |bytes: &[u8]| ends(1, bytes);
    let half = |stream| frame(Kind::Headers, 0, stream, b"");
    let on = |stream| frame(Kind::Continuation, 0, stream, &[0; 16_000]);
    for broken in [
        // An oversized frame.
        vec![0, 0x40, 1, 0, 0, 0, 0, 0, 1],
        // Idle streams and invalid stream IDs.
        data(0, b""),
        data(2, b""),
        data(5, b""),
        begins(5),
        window(5, 1),
        frame(Kind::Reset, 0, 5, &[0; 4]),
        frame(Kind::Push, END_HEADERS, 1, &[0, 0, 0, 2]),
        frame(Kind::Ping, 0, 1, &[0; 8]),
        frame(Kind::Settings, 0, 1, b""),
        frame(Kind::GoAway, 0, 1, &[0; 8]),
        // Excess padding and truncated payloads.
        frame(Kind::Data, 0x8, 1, b""),
        frame(Kind::Data, 0x8, 1, b"\x02a"),
        frame(Kind::Headers, 0x20 | END_HEADERS, 1, &[0; 4]),
        frame(Kind::Reset, 0, 1, &[0; 3]),
        frame(Kind::Window, 0, 1, &[0; 3]),
        frame(Kind::GoAway, 0, 0, &[0; 3]),
        frame(Kind::Ping, 0, 0, &[0; 7]),
        frame(Kind::Settings, 0, 0, &[0; 7]),
        // Window increments of zero, and overflows.
        window(0, 0),
        window(1, 0),
        window(0, 0x7fff_ffff),
        window(1, 0x7fff_ffff),
        settings(&[(4, 0x8000_0000)]),
        settings(&[(5, 16_383)]),
        // Interleaved or oversized header blocks.
        frame(Kind::Continuation, END_HEADERS, 1, b""),
        [half(1), begins(1)].concat(),
        [half(1), data(1, b"")].concat(),
        [half(1), frame(Kind::Continuation, END_HEADERS, 3, b"")].concat(),
        [half(1), on(1), on(1), on(1), on(1), on(1)].concat(),
        // Blocks that are truncated, use an unknown index, or need a table.
        block(b"\xff"),
        block(b"\x00\x0bgrpc"),
        block(b"\x80"),
        block(b"\xbe"),
        block(b"\x3f\xe1\x1f\x88"),
        block(b"\x00\x84\xff\xff\xff\xff\x010"),
    ] {
        let mut fixture = Fixture::new(&[]);
        (0..2).for_each(|_| fixture.begin(b"body"));
        assert_eq!(fixture.receive(&broken), Err(CallError::Connection), "{broken:?}");
    }
}

#[test]
fn the_first_frame_must_be_settings() {
    for first in [frame(Kind::Ping, 0, 0, &[0; 8]), frame(Kind::Settings, 1, 0, b"")] {
        let mut session = super::super::session::Session::new("localhost:1", None);
        let head = super::super::frame::Head::read(&first).expect("incomplete frame header");
        let taken = session.take(head, &first[9..], &mut |_, _| {});
        assert_eq!(taken, Err(CallError::Connection));
    }
}

#[test]
fn a_server_that_pings_without_reading_is_disconnected() {
    let mut fixture = Fixture::new(&[]);
    let pings = frame(Kind::Ping, 0, 0, &[0; 8]).repeat(10_000);
    assert_eq!((0..40).try_for_each(|_| fixture.receive(&pings)), Err(CallError::Connection));
}

#[test]
fn an_oversized_response_is_abandoned() {
    let mut fixture = Fixture::new(&[]);
    fixture.begin(b"body");
    assert_eq!(fixture.receive(&begins(1)), Ok(()));
    let piece = data(1, &[0; 16_384]);
    for _ in 0..4097 {
        assert_eq!(fixture.receive(&piece), Ok(()));
    }
    assert_eq!(fixture.ended, [(0, Err(CallError::BadResponse))]);
}

#[test]
fn frames_on_closed_streams_are_ignored() {
    let mut fixture = Fixture::new(&[]);
    (0..2).for_each(|_| fixture.begin(b"body"));
    let late = [
        response(3, b"b"),
        data(3, b"late"),
        frame(Kind::Headers, END_HEADERS | END_STREAM, 3, END),
        frame(Kind::Reset, 0, 3, &[0; 4]),
        window(3, 1),
    ];
    assert_eq!(fixture.receive(&late.concat()), Ok(()));
    assert_eq!(fixture.ended.len(), 1);
}
