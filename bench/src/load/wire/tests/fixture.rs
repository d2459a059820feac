//! A test fixture that wraps a session and lets the test act as the server.

use super::super::calls::CallInfo;
use super::super::frame::{ACK, END_HEADERS, END_STREAM, Head, Kind, put_head, put_number};
use super::super::input::Input;
use super::super::request::Method;
use super::super::session::Session;
use crate::load::error::CallError;
use crate::load::stats::recorder;
use bytes::Bytes;
use std::time::Instant;

/// The encoded header blocks for `:status: 200` and `grpc-status: 0`.
pub(super) const BEGIN: &[u8] = &[0x88];
pub(super) const END: &[u8] = b"\x00\x0bgrpc-status\x010";

pub(super) struct Fixture {
    pub(super) session: Session,
    input: Input,
    /// The key and result of each call, in order of completion.
    pub(super) ended: Vec<(u64, Result<Vec<u8>, CallError>)>,
    began: u64,
}

impl Fixture {
    /// Creates a session that has already received the given server settings.
    pub(super) fn new(settings: &[(u16, u32)]) -> Self {
        let session = Session::new("localhost:2379", None);
        let input = Input::new();
        let mut fixture = Self { session, input, ended: Vec::new(), began: 0 };
        assert_eq!(fixture.receive(&self::settings(settings)), Ok(()));
        let sent_frames = fixture.sent_frames();
        assert!(sent_frames.iter().any(|(head, _)| head.kind == Kind::Settings && head.has(ACK)));
        fixture
    }

    /// Starts a put. Keys are numbered sequentially from 0.
    pub(super) fn begin(&mut self, body: &[u8]) {
        self.call(Method::Put, body);
    }

    pub(super) fn call(&mut self, method: Method, body: &[u8]) {
        assert!(self.session.ready());
        let info = CallInfo { kind: recorder::Kind::Put, key: self.began, due: Instant::now() };
        self.began += 1;
        self.session.begin(method, Bytes::copy_from_slice(body), info);
    }

    pub(super) fn receive(&mut self, bytes: &[u8]) -> Result<(), CallError> {
        self.receive_in_pieces(bytes, bytes.len().max(1))
    }

    pub(super) fn receive_in_pieces(
        &mut self,
        bytes: &[u8],
        length: usize,
    ) -> Result<(), CallError> {
        let Self { session, input, ended, .. } = self;
        let mut ends = |info: CallInfo, result: Result<&[u8], CallError>| {
            ended.push((info.key, result.map(<[u8]>::to_vec)));
        };
        for mut piece in bytes.chunks(length) {
            while !piece.is_empty() {
                let space = input.spare();
                let count = piece.len().min(space.len());
                space[..count].copy_from_slice(&piece[..count]);
                input.advance(count);
                piece = &piece[count..];
                while let Some((head, payload)) = input.next()? {
                    session.take(head, payload, &mut ends)?;
                }
            }
        }
        session.resume();
        Ok(())
    }

    /// Removes and returns the frames that the session has sent.
    pub(super) fn sent_frames(&mut self) -> Vec<(Head, Vec<u8>)> {
        let outbox = &mut self.session.outbox;
        let bytes = outbox.pending().to_vec();
        outbox.wrote(bytes.len());
        let mut rest = bytes.strip_prefix(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap_or(&bytes);
        let mut frames = Vec::new();
        while let Some(head) = Head::read(rest) {
            let (payload, behind) = rest[9..].split_at(head.length);
            frames.push((head, payload.to_vec()));
            rest = behind;
        }
        assert!(rest.is_empty());
        frames
    }

    /// Removes the sent frames, and returns the stream ID, length and END_STREAM flag of each DATA
    /// frame.
    pub(super) fn sent(&mut self) -> Vec<(u32, usize, bool)> {
        let sent_frames =
            self.sent_frames().into_iter().filter(|(head, _)| head.kind == Kind::Data);
        sent_frames.map(|(head, _)| (head.stream, head.length, head.has(END_STREAM))).collect()
    }
}

pub(super) fn frame(kind: Kind, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_head(&mut out, kind, flags, stream, payload.len());
    out.extend_from_slice(payload);
    out
}

pub(super) fn settings(all: &[(u16, u32)]) -> Vec<u8> {
    let bytes = |(name, value): &(u16, u32)| {
        name.to_be_bytes().into_iter().chain(value.to_be_bytes()).collect::<Vec<u8>>()
    };
    frame(Kind::Settings, 0, 0, &all.iter().flat_map(bytes).collect::<Vec<u8>>())
}

pub(super) fn window(stream: u32, by: u32) -> Vec<u8> {
    let mut out = Vec::new();
    put_number(&mut out, Kind::Window, stream, by);
    out
}

pub(super) fn begins(stream: u32) -> Vec<u8> {
    frame(Kind::Headers, END_HEADERS, stream, BEGIN)
}

pub(super) fn data(stream: u32, bytes: &[u8]) -> Vec<u8> {
    frame(Kind::Data, 0, stream, bytes)
}

pub(super) fn ends(stream: u32, block: &[u8]) -> Vec<u8> {
    frame(Kind::Headers, END_HEADERS | END_STREAM, stream, block)
}

/// Encodes a complete, successful response.
pub(super) fn response(stream: u32, body: &[u8]) -> Vec<u8> {
    [begins(stream), data(stream, body), ends(stream, END)].concat()
}
