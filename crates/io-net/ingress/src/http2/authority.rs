//! Overwrites invalid `:authority` values before the HTTP/2 library reads them.
//!
//! The library resets a call whose `:authority` is not a valid host. etcd ignores the value, so its
//! clients send all kinds of things: a URL, an endpoint with a trailing slash, or a list of
//! addresses.
//!
//! An invalid value is overwritten in place with filler bytes, so that no length changes and
//! nothing is copied. An empty value has to grow by one byte, and so does its frame, which is why a
//! header frame is held back until it is complete. Valid hosts are preserved, because
//! `--host-whitelist` and the dashboard check them.
//!
//! Every header block is scanned, because a client resends the value once it has been evicted from
//! the dynamic table (RFC 7541 section 2.3).

use bytes::Bytes;
use http::uri::Authority;
use loona_hpack::huffman::HuffmanDecoder;
use std::cell::RefCell;
use tokio::io::ReadBuf;

/// Length of the connection preface (RFC 9113 section 3.4).
const PREFACE_BYTES: usize = 24;

/// The frame header size, and the relevant frame types and flags (RFC 9113 section 4.1).
const HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
const PING: u8 = 6;
const CONTINUATION: u8 = 9;
const ACK: u8 = 0x1;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;

/// The largest frame that a client may send. This is the smallest limit that HTTP/2 allows, so that
/// one large message does not delay the others.
pub const FRAME_BYTES_MAX: u32 = 16 << 10;

/// The header name as a static table index, as plain text, and Huffman-coded (RFC 7541 appendices A
/// and B).
const NUMBER: u8 = 1;
const NAME: &[u8] = b":authority";
const NAME_CODED: &[u8] = b"\xb8\x3b\x53\x39\xec\x32\x7d\x7f";

/// The replacement for each byte of the value. `X` is eight bits long in the Huffman code too. A
/// client only uses Huffman coding where it saves bytes, so the decoded replacement is no longer
/// than the original, and the library's dynamic table can hold everything that the client's table
/// holds.
const FILLER: u8 = b'X';
const FILLER_CODED: u8 = 0xfc;

/// The first entry of the static table is an empty `:authority`. A reference to it is replaced with
/// a non-indexed literal.
const EMPTY_FIELD: u8 = 0x80 | NUMBER;
const FILLED_FIELD: &[u8] = &[NUMBER, 1, FILLER];

/// The replacement for an empty literal value.
///
/// If the client indexes the value, the library's table ends up one byte fuller than the client's
/// and may evict an entry early. A reference to that entry would close the connection. In practice,
/// encoders use [`EMPTY_FIELD`] instead, because it is shorter.
const FILLED_VALUE: &[u8] = &[1, FILLER];

/// The maximum length of a host name with a port (RFC 1035 section 2.3.4).
const HOST_BYTES_MAX: usize = 262;

thread_local! {
    /// Cached per thread, because building a decoder takes microseconds.
    static HUFFMAN: RefCell<HuffmanDecoder> = RefCell::new(HuffmanDecoder::new());
}

/// Scans the bytes of one connection for `:authority` values, and counts its frames.
#[derive(Debug)]
pub struct AuthorityRewriter {
    /// The number of bytes of the preface or the current frame that remain to be skipped.
    unread: usize,
    /// The start of a frame that cannot be scanned yet.
    held: Vec<u8>,
    /// Scanned bytes that the library has not read yet.
    ready: Bytes,
    next: HpackState,
    seen: Seen,
}

/// Counts of received frames.
#[derive(Clone, Copy, Default, Debug)]
pub struct Seen {
    /// The number of frames that start a call.
    pub calls: usize,
    /// The number of all other frames.
    pub others: usize,
    /// The number of pings, excluding acknowledgements.
    pub pings: usize,
}

/// The location of an empty `:authority` value.
struct Empty {
    /// The offset of the frame that contains the value.
    frame: usize,
    /// The offset of the byte to replace.
    at: usize,
    /// The replacement bytes.
    filled: &'static [u8],
}

impl Default for AuthorityRewriter {
    fn default() -> Self {
        Self {
            unread: PREFACE_BYTES,
            held: Vec::new(),
            ready: Bytes::new(),
            next: HpackState::Field,
            seen: Seen::default(),
        }
    }
}

impl AuthorityRewriter {
    /// Returns the frame counts since the last call, and resets them.
    pub fn take_seen(&mut self) -> Seen {
        std::mem::take(&mut self.seen)
    }

    /// Moves bytes that [`Self::rewrite`] held back into `buffer`. Returns false if none are ready.
    /// More bytes may only be rewritten after this has returned false.
    pub fn give(&mut self, buffer: &mut ReadBuf<'_>) -> bool {
        if self.ready.is_empty() {
            return false;
        }
        let count = self.ready.len().min(buffer.remaining());
        buffer.put_slice(&self.ready.split_to(count));
        true
    }

    /// Rewrites newly received bytes. Returns how many are ready in place, and holds back the rest.
    pub fn rewrite(&mut self, bytes: &mut [u8]) -> usize {
        let mut empty = Vec::new();
        let (mut kept, scanned) = if self.held.is_empty() {
            let scanned = self.scan(bytes, &mut empty);
            if empty.is_empty() {
                self.held.extend_from_slice(bytes.get(scanned..).unwrap_or_default());
                return scanned;
            }
            (bytes.to_vec(), scanned)
        } else {
            let mut kept = std::mem::take(&mut self.held);
            kept.extend_from_slice(bytes);
            match self.scan(&mut kept, &mut empty) {
                0 => {
                    self.held = kept;
                    return 0;
                }
                scanned => (kept, scanned),
            }
        };
        self.held = kept.split_off(scanned);
        for Empty { frame, at, filled } in empty.into_iter().rev() {
            kept.splice(at..=at, filled.iter().copied());
            if let Some([_, high, low, ..]) = kept.get_mut(frame..) {
                let length = u16::from_be_bytes([*high, *low]) + filled.len() as u16 - 1;
                [*high, *low] = length.to_be_bytes();
            }
        }
        self.ready = kept.into();
        0
    }

    /// Overwrites invalid values and collects the empty ones in `empty`. Returns the offset of the
    /// first frame that must be held back.
    fn scan(&mut self, bytes: &mut [u8], empty: &mut Vec<Empty>) -> usize {
        let mut frame = 0;
        loop {
            let skipped = self.unread.min(bytes.len() - frame);
            self.unread -= skipped;
            frame += skipped;
            let Some(&[a, b, c, kind, flags, ..]) = bytes.get(frame..frame + HEAD_BYTES) else {
                return frame;
            };
            let length = u32::from_be_bytes([0, a, b, c]) as usize;
            // Skip oversized frames, because the library closes the connection when it sees one.
            if matches!(kind, HEADERS | CONTINUATION) && length <= FRAME_BYTES_MAX as usize {
                let start = frame + HEAD_BYTES;
                let Some(payload) = bytes.get_mut(start..start + length) else { return frame };
                let found = self.scan_block(kind, flags, payload);
                empty.extend(found.map(|(at, filled)| Empty { frame, at: start + at, filled }));
            }
            self.seen.calls += usize::from(kind == HEADERS);
            self.seen.others += usize::from(kind != HEADERS);
            self.seen.pings += usize::from(kind == PING && flags & ACK == 0);
            self.unread = HEAD_BYTES + length;
        }
    }

    /// Scans the payload of one frame, and returns the first empty value. A second one would make
    /// the request malformed anyway.
    fn scan_block(
        &mut self,
        kind: u8,
        flags: u8,
        payload: &mut [u8],
    ) -> Option<(usize, &'static [u8])> {
        let mut skipped = 0;
        // Padding consists of zeros, which parse as fields with an empty name and value.
        if kind == HEADERS {
            self.next = HpackState::Field;
            let padded = usize::from(flags & PADDED != 0);
            skipped = padded + if flags & PRIORITY == 0 { 0 } else { PRIORITY_BYTES };
        }
        let mut found = None;
        let mut is_first = true;
        for at in skipped..payload.len() {
            // Decode at most one value per frame, and only if it starts in this frame.
            if let HpackState::Text { text: Text::Value(true), coded, left } = self.next
                && at > skipped
                && std::mem::take(&mut is_first)
                && payload.get(at..at + left).is_some_and(|value| is_host(value, coded))
            {
                self.next = HpackState::Text { text: Text::Value(false), coded, left };
            }
            let Some(byte) = payload.get_mut(at) else { break };
            is_first &= !matches!(self.next, HpackState::Text { text: Text::Value(true), .. });
            match (self.next, *byte) {
                (HpackState::Field, EMPTY_FIELD) => found = found.or(Some((at, FILLED_FIELD))),
                (HpackState::Length(Text::Value(true)), 0 | 0x80) => {
                    found = found.or(Some((at, FILLED_VALUE)));
                }
                _ => {}
            }
            self.next = self.next.step(byte);
        }
        found
    }
}

/// Returns true if the library accepts this value as an authority. The value may be Huffman-coded.
fn is_host(value: &[u8], coded: bool) -> bool {
    let is_valid = |text: &[u8]| Authority::try_from(text).is_ok();
    let decoded = || HUFFMAN.with_borrow_mut(|it| it.decode(value));
    value.len() <= HOST_BYTES_MAX
        && if coded { decoded().is_ok_and(|text| is_valid(&text)) } else { is_valid(value) }
}

/// Returns the host of a request without its port and brackets, or an empty string if there is
/// none.
pub fn host_of(parts: &http::request::Parts) -> String {
    let header = parts.headers.get(http::header::HOST);
    let named = header.and_then(|it| Authority::try_from(it.as_bytes()).ok());
    let host = parts.uri.authority().or(named.as_ref()).map_or("", Authority::host);
    host.trim_matches(['[', ']']).into()
}

/// The HPACK parser state, which describes the next byte of a header block.
#[derive(Clone, Copy, Debug)]
enum HpackState {
    /// The first byte of a field.
    Field,
    /// A continuation byte of an integer, which is either a whole field or the index of a name.
    Number { name: bool },
    /// The first byte of a string length.
    Length(Text),
    /// A continuation byte of a string length.
    More { text: Text, coded: bool, length: usize, shift: u32 },
    /// A byte of a string.
    Text { text: Text, coded: bool, left: usize },
}

#[derive(Clone, Copy, Debug)]
enum Text {
    /// A header name. The flag is true while it can still match `:authority`.
    Name(bool),
    /// A header value. The flag is true if it must be overwritten.
    Value(bool),
}

impl HpackState {
    /// Consumes a byte, and overwrites it if it belongs to an invalid value. Malformed input is
    /// left for the library to reject.
    fn step(self, byte: &mut u8) -> Self {
        match self {
            Self::Field => Self::field(*byte),
            Self::Number { .. } if *byte & 0x80 != 0 => self,
            Self::Number { name: true } => Self::Length(Text::Value(false)),
            Self::Number { name: false } => Self::Field,
            Self::Length(text) => {
                let coded = *byte & 0x80 != 0;
                let length = usize::from(*byte & 0x7f);
                match length {
                    0x7f => Self::More { text, coded, length, shift: 0 },
                    _ => Self::text(text, coded, length),
                }
            }
            Self::More { text, coded, length, shift } => {
                let length = length + (usize::from(*byte & 0x7f) << shift);
                match *byte & 0x80 {
                    0 => Self::text(text, coded, length),
                    _ => Self::More { text, coded, length, shift: (shift + 7).min(28) },
                }
            }
            Self::Text { text, coded, left } => {
                let text = match text {
                    Text::Name(same) => {
                        let name = if coded { NAME_CODED } else { NAME };
                        let expected = name.len().checked_sub(left).and_then(|at| name.get(at));
                        Text::Name(same && expected == Some(byte))
                    }
                    Text::Value(true) => {
                        *byte = if coded { FILLER_CODED } else { FILLER };
                        text
                    }
                    Text::Value(false) => text,
                };
                Self::rest(text, coded, left - 1)
            }
        }
    }

    /// Parses the first byte of a field: an indexed field, a table size update or a literal.
    fn field(byte: u8) -> Self {
        let number_max = match byte {
            0x80.. => 0x7f,
            0x20..=0x3f => 0x1f,
            0x40..=0x7f => 0x3f,
            _ => 0x0f,
        };
        let number = byte & number_max;
        let name = !matches!(byte, 0x80.. | 0x20..=0x3f);
        match number {
            _ if number == number_max => Self::Number { name },
            _ if !name => Self::Field,
            0 => Self::Length(Text::Name(true)),
            _ => Self::Length(Text::Value(number == NUMBER)),
        }
    }

    /// Returns the state at the start of a string.
    fn text(text: Text, coded: bool, length: usize) -> Self {
        let name = if coded { NAME_CODED } else { NAME };
        let text = match text {
            Text::Name(_) => Text::Name(length == name.len()),
            Text::Value(_) => text,
        };
        Self::rest(text, coded, length)
    }

    fn rest(text: Text, coded: bool, left: usize) -> Self {
        match text {
            _ if left > 0 => Self::Text { text, coded, left },
            Text::Name(same) => Self::Length(Text::Value(same)),
            Text::Value(_) => Self::Field,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, flags: u8, body: &[u8]) -> Vec<u8> {
        [&[0, 0, u8::try_from(body.len()).unwrap(), kind, flags, 0, 0, 0, 1], body].concat()
    }

    /// Builds a connection that repeats these headers in every kind of frame that can carry
    /// headers.
    fn connection(headers: &[u8]) -> Vec<u8> {
        let (first, rest) = headers.split_at(7);
        let priority = [b"01234", headers].concat();
        let padded = [b"\x03", headers, b"\0\0\0"].concat();
        [
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
            frame(4, 0, b""),
            frame(HEADERS, 4, headers),
            frame(0, 1, b"\x41\x03a/1"),
            frame(HEADERS, 4 | PRIORITY, &priority),
            frame(HEADERS, 4 | PADDED, &padded),
            frame(HEADERS, 0, first),
            frame(CONTINUATION, 4, rest),
        ]
        .concat()
    }

    #[test]
    fn only_an_invalid_authority_is_rewritten_for_any_read_size() {
        let long = [b"\x41\x7f\x03", &[b'/'; 130][..]].concat();
        let long_after = [b"\x41\x7f\x03", &[FILLER; 130][..]].concat();
        let table: [(&[u8], &[u8]); 12] = [
            (b"\x81", b"\x01\x01X"),
            (b"\x41\x00", b"\x41\x01X"),
            (b"\x00\x0a:authority\x80", b"\x00\x0a:authority\x01X"),
            (b"\x41\x03a/1", b"\x41\x03XXX"),
            (b"\x01\x03a/1", b"\x01\x03XXX"),
            (b"\x41\x82\x9d\x8f", b"\x41\x82\xfc\xfc"),
            (b"\x41\x82\x9d\x7f", b"\x41\x82\x9d\x7f"),
            (b"\x41\x03a:1", b"\x41\x03a:1"),
            (b"\x40\x0a:authority\x03a/1", b"\x40\x0a:authority\x03XXX"),
            (
                b"\x10\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f\x01/",
                b"\x10\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f\x01X",
            ),
            (b"\x40\x0a:authoritx\x03a/1\x42\x01/", b"\x40\x0a:authoritx\x03a/1\x42\x01/"),
            (&long, &long_after),
        ];
        for (before, after) in table {
            // Surround the value with an indexed field, a table size update, a multi-byte integer,
            // and names of various lengths.
            let all = |it: &[u8]| {
                let others = b"\x83\x3f\x01\xff\x07\x04\x01/\x0f\x10\x01a\x00\x01x\x00";
                connection(&[&others[..], it, b"\x42\x00\x86"].concat())
            };
            for piece in [1, 7, 1000] {
                let mut authority = AuthorityRewriter::default();
                let mut bytes = all(before);
                let mut space = [0; 2000];
                let mut rewritten = ReadBuf::new(&mut space);
                for read in bytes.chunks_mut(piece) {
                    let ready = authority.rewrite(read);
                    rewritten.put_slice(&read[..ready]);
                    authority.give(&mut rewritten);
                }
                assert_eq!(rewritten.filled(), all(after), "{piece}");
                assert_eq!(authority.take_seen().calls, 4);
            }
        }
    }
}
