//! Defines request types, each with an encoder for its requests and a parser for its responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use xtask::Result;

/// The number of digits in a key number, and in the serial number at the end of each value.
pub(super) const DIGITS: usize = 8;

/// A successful response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Response {
    /// The total size on the wire, in bytes.
    pub(super) len: usize,
    /// The body size in bytes, or the number of DNS answers or JSON objects, depending on the
    /// request type.
    pub(super) size: usize,
    /// The Consul index or the znode version, or 0 if there is neither.
    pub(super) index: u64,
}

/// Parses the response at the start of the input. Returns `None` if the response is incomplete, or
/// an error if the request failed.
pub(super) type Parser = fn(&[u8]) -> Result<Option<Response>>;

#[derive(Clone, Copy)]
pub(super) enum Transport {
    Udp,
    Tcp,
    /// TCP with a session handshake, given as a function that builds the request and a parser for
    /// the response.
    Session(fn() -> Vec<u8>, Parser),
}

/// Appends the encoded request for the given key number to a buffer.
type Encoder = dyn Fn(u64, &mut Vec<u8>) + Send + Sync;

#[derive(Clone)]
pub(crate) struct Call {
    pub(super) transport: Transport,
    pub(super) encode: Arc<Encoder>,
    pub(super) parse: Parser,
    /// The minimum valid [`Response::size`]. Smaller responses are treated as errors.
    pub(super) size_min: usize,
}

impl Call {
    /// Returns a copy of this call that adds `first` to every key number.
    pub(crate) fn shifted(self, first: u64) -> Self {
        let encode = self.encode;
        Self { encode: Arc::new(move |number, out| encode(first + number, out)), ..self }
    }
}

/// Returns a unique serial number. It is included in values because Consul skips writes that do not
/// change anything.
pub(super) fn next_serial() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Overwrites part of `out` with `bytes`, starting at offset `at`.
pub(super) fn patch(out: &mut [u8], at: usize, bytes: &[u8]) {
    if let Some(place) = out.get_mut(at..at + bytes.len()) {
        place.copy_from_slice(bytes);
    }
}

/// Formats the last [`DIGITS`] decimal digits of a number, with zero padding.
pub(super) fn digits(mut number: u64) -> [u8; DIGITS] {
    let mut digits = [b'0'; DIGITS];
    let mut rest = DIGITS;
    while number > 0 && rest > 0 {
        rest -= 1;
        if let Some(digit) = digits.get_mut(rest) {
            *digit += (number % 10) as u8;
        }
        number /= 10;
    }
    digits
}

/// Returns a value of `size` bytes, or a larger one if a serial number would not fit.
pub(super) fn value(size: usize) -> String {
    "v".repeat(size.max(DIGITS))
}

/// Returns the `N` bytes at offset `at`, or `None` if they are out of bounds.
pub(super) fn bytes_at<const N: usize>(input: &[u8], at: usize) -> Option<[u8; N]> {
    input.get(at..)?.first_chunk().copied()
}

#[cfg(test)]
mod tests {
    use super::digits;

    #[test]
    fn digits_are_zero_padded_and_truncated_to_eight() {
        assert_eq!([0, 1203, 987_654_321].map(digits), [*b"00000000", *b"00001203", *b"87654321"]);
    }
}
