//! Describes a kind of request: how it is encoded for a key, and how its response is checked.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use xtask::Result;

/// The digits of a key's number, and of the serial number at the end of a value.
pub(super) const DIGITS: usize = 8;

/// A successful response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Response {
    /// Its bytes on the wire.
    pub(super) len: usize,
    /// The bytes of its body, or the number of its DNS answers or JSON objects.
    pub(super) size: usize,
    /// Consul's index, the version of a znode, or 0.
    pub(super) index: u64,
}

/// Parses the response at the start of the input: `None` if it is incomplete, an error if the request has failed.
pub(super) type Parser = fn(&[u8]) -> Result<Option<Response>>;

#[derive(Clone, Copy)]
pub(super) enum Transport {
    Udp,
    Tcp,
    /// TCP that begins with this request, whose response has its own parser.
    Session(fn() -> Vec<u8>, Parser),
}

/// Appends the request for a key's number.
type Encoder = dyn Fn(u64, &mut Vec<u8>) + Send + Sync;

#[derive(Clone)]
pub(crate) struct Call {
    pub(super) transport: Transport,
    pub(super) encode: Arc<Encoder>,
    pub(super) parse: Parser,
    /// A response with a smaller [`Response::size`] is an error.
    pub(super) size_min: usize,
}

impl Call {
    /// The same call for the numbers from `first` on.
    pub(crate) fn shifted(self, first: u64) -> Self {
        let encode = self.encode;
        Self { encode: Arc::new(move |number, out| encode(first + number, out)), ..self }
    }
}

/// A number that differs for each call. Values contain it, because Consul skips a write that changes nothing.
pub(super) fn next_serial() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Overwrites the bytes from `at` on.
pub(super) fn patch(out: &mut [u8], at: usize, bytes: &[u8]) {
    if let Some(place) = out.get_mut(at..at + bytes.len()) {
        place.copy_from_slice(bytes);
    }
}

/// The last decimal digits of a number.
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

/// A value of `size` bytes, or of as many as a serial number needs.
pub(super) fn value(size: usize) -> String {
    "v".repeat(size.max(DIGITS))
}

/// The `N` bytes from `at` on.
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
