//! HTTP/2 frames (RFC 9113, section 4).

use crate::load::error::CallError;

/// The size of a frame header.
pub(crate) const HEAD: usize = 9;
/// The default value of SETTINGS_MAX_FRAME_SIZE, which we never raise.
pub(crate) const LENGTH_MAX: usize = 16_384;
/// The maximum stream ID, which is also the maximum window size.
pub(crate) const HIGHEST: u32 = 0x7fff_ffff;

pub(crate) const END_STREAM: u8 = 0x1;
pub(crate) const END_HEADERS: u8 = 0x4;
pub(crate) const ACK: u8 = 0x1;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

/// The CANCEL error code for RST_STREAM.
pub(crate) const CANCEL: u32 = 0x8;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Data,
    Headers,
    Priority,
    Reset,
    Settings,
    Push,
    Ping,
    GoAway,
    Window,
    Continuation,
    /// An unknown frame type, which must be ignored (section 5.5).
    Unknown,
}

const KINDS: [Kind; 10] = [
    Kind::Data,
    Kind::Headers,
    Kind::Priority,
    Kind::Reset,
    Kind::Settings,
    Kind::Push,
    Kind::Ping,
    Kind::GoAway,
    Kind::Window,
    Kind::Continuation,
];

/// A frame header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Head {
    pub(crate) length: usize,
    pub(crate) kind: Kind,
    pub(crate) flags: u8,
    pub(crate) stream: u32,
}

impl Head {
    /// Parses a frame header. Returns `None` if it is incomplete.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let [a, b, c, kind, flags, s0, s1, s2, s3] = *bytes.first_chunk::<HEAD>()?;
        Some(Self {
            length: u32::from_be_bytes([0, a, b, c]) as usize,
            kind: KINDS.get(usize::from(kind)).copied().unwrap_or(Kind::Unknown),
            flags,
            stream: u32::from_be_bytes([s0, s1, s2, s3]) & HIGHEST,
        })
    }

    pub(crate) fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// Returns the payload of a DATA or HEADERS frame, without the padding and priority fields.
    pub(crate) fn content<'a>(&self, payload: &'a [u8]) -> Result<&'a [u8], CallError> {
        let mut rest = payload;
        if self.has(PADDED) {
            let (padding, behind) = rest.split_first().ok_or(CallError::Connection)?;
            let length = behind.len().checked_sub(usize::from(*padding));
            rest = length.and_then(|length| behind.get(..length)).ok_or(CallError::Connection)?;
        }
        if self.kind == Kind::Headers && self.has(PRIORITY) {
            rest = rest.get(5..).ok_or(CallError::Connection)?;
        }
        Ok(rest)
    }
}

/// Writes a frame header. The caller must append the payload.
pub(crate) fn put_head(out: &mut Vec<u8>, kind: Kind, flags: u8, stream: u32, length: usize) {
    let kind = KINDS.iter().position(|known| *known == kind).unwrap_or(usize::from(u8::MAX));
    let [_, a, b, c] = u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes();
    let [s0, s1, s2, s3] = stream.to_be_bytes();
    out.extend_from_slice(&[a, b, c, kind as u8, flags, s0, s1, s2, s3]);
}

/// Writes a frame with a 32-bit payload, that is, RST_STREAM or WINDOW_UPDATE.
pub(crate) fn put_number(out: &mut Vec<u8>, kind: Kind, stream: u32, number: u32) {
    put_head(out, kind, 0, stream, 4);
    out.extend_from_slice(&number.to_be_bytes());
}

/// Reads a 32-bit integer from the start of a payload.
pub(crate) fn number(payload: &[u8]) -> Result<u32, CallError> {
    payload.first_chunk().map(|bytes| u32::from_be_bytes(*bytes)).ok_or(CallError::Connection)
}
