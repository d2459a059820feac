//! Tests flow control.

use super::super::frame::Kind;
use super::fixture::{Fixture, begins, data, ends, response, settings, window};

const CALLS: u16 = 3;
const WINDOW: u16 = 4;

#[test]
fn large_request_is_split_by_frame_size_and_connection_window() {
    let mut fixture = Fixture::new(&[(WINDOW, 1 << 20)]);
    fixture.begin(&[1; 40_000]);
    assert_eq!(fixture.sent(), [(1, 16_384, false), (1, 16_384, false), (1, 7232, true)]);
    // The connection window has only 25,535 bytes left, regardless of the stream windows.
    fixture.begin(&[1; 30_000]);
    fixture.begin(b"behind");
    assert_eq!(fixture.sent(), [(3, 16_384, false), (3, 9151, false)]);
    assert_eq!(fixture.receive(&window(0, 4465)), Ok(()));
    assert_eq!(fixture.sent(), [(3, 4465, true)]);
    assert_eq!(fixture.receive(&window(0, 100)), Ok(()));
    assert_eq!(fixture.sent(), [(5, 6, true)]);
}

#[test]
fn stream_blocked_by_flow_control_does_not_block_others() {
    let mut fixture = Fixture::new(&[(WINDOW, 5)]);
    fixture.begin(b"1234567");
    fixture.begin(b"abc");
    assert_eq!(fixture.sent(), [(1, 5, false)]);
    fixture.session.resume();
    assert_eq!(fixture.sent(), [(3, 3, true)]);
    assert_eq!(fixture.receive(&window(1, 1)), Ok(()));
    assert_eq!(fixture.sent(), [(1, 1, false)]);
    assert_eq!(fixture.receive(&window(1, 9)), Ok(()));
    assert_eq!(fixture.sent(), [(1, 1, true)]);
}

#[test]
fn settings_change_the_windows_of_open_streams() {
    let mut fixture = Fixture::new(&[(WINDOW, 10)]);
    fixture.begin(&[1; 30]);
    assert_eq!(fixture.sent(), [(1, 10, false)]);
    // The stream window changes to -6, then -3, then 10.
    assert_eq!(fixture.receive(&[settings(&[(WINDOW, 4)]), window(1, 3)].concat()), Ok(()));
    assert_eq!(fixture.sent(), []);
    assert_eq!(fixture.receive(&settings(&[(WINDOW, 17)])), Ok(()));
    assert_eq!(fixture.sent(), [(1, 10, false)]);
    assert_eq!(fixture.receive(&settings(&[(WINDOW, 1000)])), Ok(()));
    assert_eq!(fixture.sent(), [(1, 10, true)]);
}

#[test]
fn early_response_resets_a_partially_sent_request() {
    let mut fixture = Fixture::new(&[(WINDOW, 5)]);
    fixture.begin(b"1234567");
    assert_eq!(fixture.receive(&response(1, b"a")), Ok(()));
    assert_eq!(fixture.ended, [(0, Ok(b"a".to_vec()))]);
    assert!(
        fixture.sent_frames().iter().any(|(head, _)| head.kind == Kind::Reset && head.stream == 1)
    );
    assert_eq!(fixture.receive(&window(1, 9)), Ok(()));
    assert_eq!(fixture.sent(), []);
}

#[test]
fn the_concurrent_stream_limit_is_respected() {
    let mut fixture = Fixture::new(&[(CALLS, 2)]);
    (0..2).for_each(|_| fixture.begin(b"body"));
    assert!(!fixture.session.ready() && !fixture.session.is_exhausted());
    assert_eq!(fixture.receive(&response(3, b"b")), Ok(()));
    fixture.begin(b"body");
    assert_eq!(fixture.receive(&settings(&[(CALLS, 0)])), Ok(()));
    assert_eq!(fixture.receive(&[response(1, b"a"), response(5, b"c")].concat()), Ok(()));
    assert!(!fixture.session.ready());
    assert_eq!(fixture.ended.len(), 3);
}

#[test]
fn the_send_buffer_is_bounded() {
    let mut fixture = Fixture::new(&[(WINDOW, 0x7fff_ffff)]);
    assert_eq!(fixture.receive(&window(0, 0x7000_0000)), Ok(()));
    fixture.begin(&vec![1; 3_000_000]);
    let mut sent = 0;
    while !fixture.session.outbox.pending().is_empty() {
        assert!(fixture.session.outbox.pending().len() < 300_000);
        sent += fixture.sent().iter().map(|(_, length, _)| length).sum::<usize>();
        fixture.session.resume();
    }
    assert_eq!(sent, 3_000_000);
}

#[test]
fn the_receive_window_is_replenished() {
    let mut fixture = Fixture::new(&[]);
    fixture.begin(b"body");
    fixture.sent_frames();
    let piece = [7; 16_384];
    assert_eq!(fixture.receive(&begins(1)), Ok(()));
    for _ in 0..2048 {
        assert_eq!(fixture.sent_frames(), []);
        assert_eq!(fixture.receive(&data(1, &piece)), Ok(()));
    }
    let sent_frames = fixture.sent_frames();
    let [(head, payload)] = sent_frames.as_slice() else { panic!("{sent_frames:?}") };
    assert_eq!((head.kind, head.stream), (Kind::Window, 0));
    assert_eq!(payload.as_slice(), (32u32 << 20).to_be_bytes());
    assert_eq!(fixture.receive(&ends(1, super::fixture::END)), Ok(()));
    assert!(matches!(fixture.ended.as_slice(), [(0, Ok(body))] if body.len() == 32 << 20));
}
