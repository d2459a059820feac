//! The client side of the HTTP/2 protocol, without any I/O.
//!
//! The server is untrusted, so the size of all input is bounded. A protocol violation is reported
//! as `CallError::Connection`, after which the session must be dropped.

use super::calls::{CallInfo, Calls, Found, Stage};
use super::frame::{
    ACK, CANCEL, END_HEADERS, END_STREAM, HIGHEST, Head, Kind, number, put_head, put_number,
};
use super::outbox::Outbox;
use super::request::{Method, Requests};
use super::response::{HeaderCache, ResponseHeaders};
use super::settings::{Settings, put_preface};
use crate::load::error::CallError;
use bytes::Bytes;

/// The maximum response size, which is also the receive window of each stream.
const RESPONSE_MAX: usize = 64 << 20;
/// The receive window of the connection.
const WINDOW: u32 = 64 << 20;
/// The maximum size of a fragmented header block.
const BLOCK_MAX: usize = 64 << 10;

/// A callback that receives the result of a call.
pub(crate) trait OnEnd: FnMut(CallInfo, Result<&[u8], CallError>) {}
impl<F: FnMut(CallInfo, Result<&[u8], CallError>)> OnEnd for F {}

#[derive(Debug)]
pub(crate) struct Session {
    calls: Calls,
    requests: Requests,
    header_cache: HeaderCache,
    pub(crate) outbox: Outbox,
    server: Settings,
    pub(crate) has_settings: bool,
    going_away: bool,
    /// The number of DATA bytes received since we last sent a WINDOW_UPDATE.
    taken: u32,
    block: Option<Block>,
}

/// A header block that continues in CONTINUATION frames.
#[derive(Debug)]
struct Block {
    stream: u32,
    ends: bool,
    bytes: Vec<u8>,
}

impl Session {
    pub(crate) fn new(authority: &str, keyspace: Option<&str>) -> Self {
        let server = Settings::default();
        let mut outbox = Outbox::new(server.window, server.frame);
        put_preface(&mut outbox.bytes, RESPONSE_MAX as u32, WINDOW);
        Self {
            calls: Calls::new(),
            requests: Requests::new(authority, keyspace),
            header_cache: HeaderCache::default(),
            outbox,
            server,
            has_settings: false,
            going_away: false,
            taken: 0,
            block: None,
        }
    }

    pub(crate) fn calls(&self) -> usize {
        self.calls.len()
    }

    pub(crate) fn ready(&self) -> bool {
        let capacity = u32::try_from(self.calls.len()).is_ok_and(|open| open < self.server.calls);
        capacity && !self.going_away && self.calls.next().is_some()
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.calls.len() == 0 && (self.going_away || self.calls.next().is_none())
    }

    /// Starts a call. The session must be [`Self::ready`].
    pub(crate) fn begin(&mut self, method: Method, body: Bytes, info: CallInfo) {
        let Some(stream) = self.calls.next() else { return };
        let block = self.requests.block(method);
        put_head(&mut self.outbox.bytes, Kind::Headers, END_HEADERS, stream, block.len());
        self.outbox.bytes.extend_from_slice(block);
        let call = self.calls.open(info, body, self.server.window.into());
        self.outbox.send(stream, call);
    }

    /// Returns the part of the oldest call's response that has been received so far.
    pub(crate) fn partial_response(&mut self) -> Option<&[u8]> {
        let stream = self.calls.streams().next()?;
        let Found::Open(call) = self.calls.find(stream) else { return None };
        Some(&call.body)
    }

    pub(crate) fn resume(&mut self) {
        self.outbox.resume(&mut self.calls);
    }

    /// Abandons all calls in flight, invoking `ends` for each one.
    pub(crate) fn abandon(&mut self, mut ends: impl FnMut(CallInfo)) {
        let open: Vec<u32> = self.calls.streams().collect();
        for stream in open {
            if let Some(call) = self.calls.close(stream) {
                ends(call.info);
            }
        }
    }

    /// Handles a frame from the server.
    pub(crate) fn take(
        &mut self,
        head: Head,
        payload: &[u8],
        ends: &mut impl OnEnd,
    ) -> Result<(), CallError> {
        // Section 3.4: the server's first frame is SETTINGS.
        let first = !self.has_settings && (head.kind != Kind::Settings || head.has(ACK));
        // Section 6.10: the frames of a header block are contiguous.
        let between = self.block.is_some() != (head.kind == Kind::Continuation);
        // Sections 6.5, 6.7, 6.8: these frames belong to stream 0.
        let misplaced =
            matches!(head.kind, Kind::Settings | Kind::Ping | Kind::GoAway) && head.stream != 0;
        if first || between || misplaced || self.outbox.is_overfull() {
            return Err(CallError::Connection);
        }
        match head.kind {
            Kind::Data => self.on_data(head, payload, ends),
            Kind::Headers => self.on_headers(head, payload, ends),
            Kind::Continuation => self.on_continuation(head, payload, ends),
            Kind::Reset => self.on_reset(head, payload, ends),
            Kind::Settings => self.on_settings(head, payload),
            Kind::Ping => self.on_ping(head, payload),
            Kind::GoAway => self.on_go_away(head, payload, ends),
            Kind::Window => self.on_window(head, payload),
            // Our settings disable push.
            Kind::Push => Err(CallError::Connection),
            Kind::Priority | Kind::Unknown => Ok(()),
        }
    }

    fn on_data(
        &mut self,
        head: Head,
        payload: &[u8],
        ends: &mut impl OnEnd,
    ) -> Result<(), CallError> {
        let content = head.content(payload)?;
        self.top_up(payload.len());
        let call = match self.calls.find(head.stream) {
            Found::Open(call) => call,
            Found::Closed => return Ok(()),
            Found::Idle => return Err(CallError::Connection),
        };
        let fits = call.body.len() + content.len() <= RESPONSE_MAX;
        // A response must end with trailers.
        if call.stage == Stage::Head || !fits || head.has(END_STREAM) {
            self.end(head.stream, head.has(END_STREAM), Err(CallError::BadResponse), ends);
            return Ok(());
        }
        call.body.extend_from_slice(content);
        Ok(())
    }

    /// Sends a WINDOW_UPDATE once half of the receive window has been consumed.
    fn top_up(&mut self, length: usize) {
        self.taken += u32::try_from(length).unwrap_or_default();
        if self.taken >= WINDOW / 2 {
            put_number(&mut self.outbox.bytes, Kind::Window, 0, self.taken);
            self.taken = 0;
        }
    }

    fn on_headers(
        &mut self,
        head: Head,
        payload: &[u8],
        ends: &mut impl OnEnd,
    ) -> Result<(), CallError> {
        let content = head.content(payload)?;
        if head.has(END_HEADERS) {
            return self.on_block(head.stream, head.has(END_STREAM), content, ends);
        }
        let bytes = content.to_vec();
        self.block = Some(Block { stream: head.stream, ends: head.has(END_STREAM), bytes });
        Ok(())
    }

    fn on_continuation(
        &mut self,
        head: Head,
        payload: &[u8],
        ends: &mut impl OnEnd,
    ) -> Result<(), CallError> {
        let mut block = self.block.take().ok_or(CallError::Connection)?;
        if block.stream != head.stream || block.bytes.len() + payload.len() > BLOCK_MAX {
            return Err(CallError::Connection);
        }
        block.bytes.extend_from_slice(payload);
        if head.has(END_HEADERS) {
            return self.on_block(block.stream, block.ends, &block.bytes, ends);
        }
        self.block = Some(block);
        Ok(())
    }

    fn on_block(
        &mut self,
        stream: u32,
        last: bool,
        block: &[u8],
        ends: &mut impl OnEnd,
    ) -> Result<(), CallError> {
        let call = match self.calls.find(stream) {
            Found::Open(call) => call,
            // Header blocks do not depend on each other, so this one can be skipped without
            // decoding it.
            Found::Closed => return Ok(()),
            Found::Idle => return Err(CallError::Connection),
        };
        let headers = self.header_cache.read(block)?;
        let result = match call.stage {
            Stage::Body => {
                headers.status().and(if last { Ok(()) } else { Err(CallError::BadResponse) })
            }
            Stage::Head => match begins(&headers, last) {
                FirstHeaders::Later => return Ok(()),
                FirstHeaders::Body => {
                    call.stage = Stage::Body;
                    return Ok(());
                }
                FirstHeaders::Failed(error) => Err(error),
            },
        };
        self.end(stream, last, result, ends);
        Ok(())
    }

    /// Completes a call, and cancels its stream unless both sides have finished sending. `last` is
    /// true if the server has finished.
    fn end(
        &mut self,
        stream: u32,
        last: bool,
        result: Result<(), CallError>,
        ends: &mut impl OnEnd,
    ) {
        let Some(call) = self.calls.close(stream) else { return };
        if !last || !call.sent {
            put_number(&mut self.outbox.bytes, Kind::Reset, stream, CANCEL);
        }
        ends(call.info, result.map(|()| call.body.as_slice()));
    }

    fn on_reset(
        &mut self,
        head: Head,
        payload: &[u8],
        ends: &mut impl OnEnd,
    ) -> Result<(), CallError> {
        let _code = number(payload)?;
        if let Found::Idle = self.calls.find(head.stream) {
            return Err(CallError::Connection);
        }
        if let Some(call) = self.calls.close(head.stream) {
            ends(call.info, Err(CallError::Reset));
        }
        Ok(())
    }

    fn on_settings(&mut self, head: Head, payload: &[u8]) -> Result<(), CallError> {
        if head.has(ACK) {
            return Ok(());
        }
        let before = self.server.window;
        self.server.take(payload)?;
        self.has_settings = true;
        self.requests.fit(self.server.table);
        self.outbox.frame = self.server.frame;
        self.calls.widen(i64::from(self.server.window) - i64::from(before));
        put_head(&mut self.outbox.bytes, Kind::Settings, ACK, 0, 0);
        Ok(())
    }

    /// Acknowledges a ping. Servers close connections that fail to do so.
    fn on_ping(&mut self, head: Head, payload: &[u8]) -> Result<(), CallError> {
        if payload.len() != 8 {
            return Err(CallError::Connection);
        }
        if !head.has(ACK) {
            put_head(&mut self.outbox.bytes, Kind::Ping, ACK, 0, payload.len());
            self.outbox.bytes.extend_from_slice(payload);
        }
        Ok(())
    }

    /// Fails all calls above the last stream ID, since the server will not respond to them (section
    /// 6.8).
    fn on_go_away(
        &mut self,
        _head: Head,
        payload: &[u8],
        ends: &mut impl OnEnd,
    ) -> Result<(), CallError> {
        let last = number(payload)? & HIGHEST;
        self.going_away = true;
        let lost: Vec<u32> = self.calls.streams().filter(|stream| *stream > last).collect();
        for stream in lost {
            if let Some(call) = self.calls.close(stream) {
                ends(call.info, Err(CallError::Connection));
            }
        }
        Ok(())
    }

    fn on_window(&mut self, head: Head, payload: &[u8]) -> Result<(), CallError> {
        let by = number(payload)? & HIGHEST;
        let valid = match head.stream {
            0 => self.outbox.widen(by),
            stream => match self.calls.find(stream) {
                Found::Open(call) => {
                    call.window += i64::from(by);
                    call.window <= i64::from(HIGHEST)
                }
                Found::Closed => true,
                Found::Idle => false,
            },
        };
        if valid && by > 0 { Ok(()) } else { Err(CallError::Connection) }
    }
}

/// The meaning of the first header block in a response.
enum FirstHeaders {
    /// An informational (1xx) response, so the final headers are still to come.
    Later,
    Body,
    Failed(CallError),
}

fn begins(headers: &ResponseHeaders, last: bool) -> FirstHeaders {
    match (headers.http, headers.grpc) {
        (Some(100..=199), _) if !last => FirstHeaders::Later,
        (Some(200), None) if !last => FirstHeaders::Body,
        // A trailers-only response.
        (Some(200), Some(_)) => {
            FirstHeaders::Failed(headers.status().err().unwrap_or(CallError::BadResponse))
        }
        (Some(100..=200) | None, _) => FirstHeaders::Failed(CallError::BadResponse),
        (Some(status), _) => FirstHeaders::Failed(CallError::Http(status)),
    }
}
