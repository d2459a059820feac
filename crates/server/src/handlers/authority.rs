//! Overwrites the `:authority` of every request before the HTTP/2 library reads it.
//!
//! The library resets a call whose `:authority` is not a valid host. etcd ignores the value, so its clients send
//! anything: a URL, an endpoint with a trailing slash, a list of addresses. This server ignores it too. It is
//! overwritten in place with filler bytes, so that no length changes and nothing is copied.
//!
//! Every header block is scanned, because a client resends the value once it has been evicted from the dynamic table
//! (RFC 7541 section 2.3).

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

/// The header name as a static table index, as text and Huffman-coded (RFC 7541 appendices A and B).
const NUMBER: u8 = 1;
const NAME: &[u8] = b":authority";
const NAME_CODED: &[u8] = b"\xb8\x3b\x53\x39\xec\x32\x7d\x7f";

/// The replacement for each byte: `X` also has eight bits in the Huffman code. A client uses that code only where it
/// saves bytes, so the new value is no longer than the old one, and the library's table can hold everything that the
/// client's holds.
const FILLER: u8 = b'X';
const FILLER_CODED: u8 = 0xfc;

/// Scans the bytes of one connection for `:authority` values, and counts pings.
#[derive(Debug)]
pub(super) struct AuthorityRewriter {
    /// Bytes of the preface or a frame still to skip.
    unread: usize,
    /// Bytes of a header block that follow them.
    block: usize,
    /// The partially received header of the next frame.
    head: [u8; HEAD_BYTES],
    filled: usize,
    next: HpackState,
    /// Pings received, excluding acknowledgements.
    pings: u32,
}

impl AuthorityRewriter {
    pub(super) fn new() -> Self {
        Self {
            unread: PREFACE_BYTES,
            block: 0,
            head: [0; HEAD_BYTES],
            filled: 0,
            next: HpackState::Field,
            pings: 0,
        }
    }

    /// The number of pings since the last call.
    pub(super) const fn take_pings(&mut self) -> u32 {
        std::mem::replace(&mut self.pings, 0)
    }

    /// Overwrites the values in the next bytes received.
    pub(super) fn overwrite(&mut self, mut bytes: &mut [u8]) {
        while !bytes.is_empty() {
            let (unread, rest) = bytes.split_at_mut(self.unread.min(bytes.len()));
            self.unread -= unread.len();
            let (block, rest) = rest.split_at_mut(self.block.min(rest.len()));
            self.block -= block.len();
            block.iter_mut().for_each(|byte| self.next = self.next.step(byte));
            let head = HEAD_BYTES.saturating_sub(self.filled).min(rest.len());
            let (head, rest) = rest.split_at_mut(head);
            head.iter().for_each(|byte| self.on_head(*byte));
            bytes = rest;
        }
    }

    fn on_head(&mut self, byte: u8) {
        self.head.rotate_left(1);
        self.head[HEAD_BYTES - 1] = byte;
        self.filled += 1;
        if self.filled < HEAD_BYTES {
            return;
        }
        self.filled = 0;
        let [a, b, c, kind, flags, ..] = self.head;
        self.pings += u32::from(kind == PING && flags & ACK == 0);
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        self.unread = match kind {
            // Padding consists of zeros, which parse as fields with an empty name and value.
            HEADERS => {
                self.next = HpackState::Field;
                let padded = usize::from(flags & PADDED != 0);
                padded + if flags & PRIORITY == 0 { 0 } else { PRIORITY_BYTES }
            }
            CONTINUATION => 0,
            _ => length,
        };
        self.unread = self.unread.min(length);
        self.block = length - self.unread;
    }
}

/// What the next byte of a header block is.
#[derive(Clone, Copy, Debug)]
enum HpackState {
    /// The first byte of a field.
    Field,
    /// A continuation byte of an integer: a whole field, or the index of a name.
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
    /// A name; whether it can still match `:authority`.
    Name(bool),
    /// A value; whether it is to be overwritten.
    Value(bool),
}

impl HpackState {
    /// Consumes a byte and overwrites it if it belongs to the value. The library rejects malformed input.
    fn step(self, byte: &mut u8) -> Self {
        match self {
            Self::Field => Self::field(*byte),
            Self::Number { .. } if *byte & 0x80 != 0 => self,
            Self::Number { name: true } => Self::Length(Text::Value(false)),
            Self::Number { name: false } => Self::Field,
            Self::Length(text) => {
                let (coded, length) = (*byte & 0x80 != 0, usize::from(*byte & 0x7f));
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
        let (number, name) = (byte & number_max, !matches!(byte, 0x80.. | 0x20..=0x3f));
        match number {
            _ if number == number_max => Self::Number { name },
            _ if !name => Self::Field,
            0 => Self::Length(Text::Name(true)),
            _ => Self::Length(Text::Value(number == NUMBER)),
        }
    }

    /// The state at the start of a string.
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

    /// A connection that brings these headers twice, by each kind of frame that can hold some.
    fn connection(headers: &[u8]) -> Vec<u8> {
        let (first, rest) = headers.split_at(7);
        let priority = [b"01234", headers].concat();
        let padded = [b"\x03", headers, b"\0\0\0"].concat();
        [
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
            frame(4, 0, b""),
            frame(HEADERS, 4, headers),
            frame(0, 1, b"\x41\x03a:1"),
            frame(HEADERS, 4 | PRIORITY, &priority),
            frame(HEADERS, 4 | PADDED, &padded),
            frame(HEADERS, 0, first),
            frame(CONTINUATION, 4, rest),
        ]
        .concat()
    }

    #[test]
    fn every_authority_is_overwritten_and_nothing_else_whatever_the_pieces() {
        let long = [b"\x41\x7f\x03", &[b'/'; 130][..]].concat();
        let long_after = [b"\x41\x7f\x03", &[FILLER; 130][..]].concat();
        let table: [(&[u8], &[u8]); 7] = [
            (b"\x41\x03a:1", b"\x41\x03XXX"),
            (b"\x01\x03a:1", b"\x01\x03XXX"),
            (b"\x41\x82\x9d\x7f", b"\x41\x82\xfc\xfc"),
            (b"\x40\x0a:authority\x03a:1", b"\x40\x0a:authority\x03XXX"),
            (
                b"\x10\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f\x01/",
                b"\x10\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f\x01X",
            ),
            (b"\x40\x0a:authoritx\x03a:1\x42\x01/", b"\x40\x0a:authoritx\x03a:1\x42\x01/"),
            (&long, &long_after),
        ];
        for (before, after) in table {
            // A known field, a new size of the table, a long number, and names of all lengths.
            let all = |it: &[u8]| {
                let others = b"\x83\x3f\x01\xff\x07\x04\x01/\x0f\x10\x01a\x00\x01x\x00";
                connection(&[&others[..], it, b"\x41\x00\x86"].concat())
            };
            for piece in [1, 7, 1000] {
                let (mut authority, mut bytes) = (AuthorityRewriter::new(), all(before));
                bytes.chunks_mut(piece).for_each(|read| authority.overwrite(read));
                assert_eq!(bytes, all(after), "{piece}");
            }
        }
    }
}
