//! Distinguishes HTTP/1, HTTP/2 and TLS by the first bytes of a connection.

use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

/// The HTTP/2 connection preface (RFC 9113 section 3.4). No HTTP/1 request starts with it.
const PREFACE: [u8; 24] = *b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The record type that starts a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;

/// The protocols detected on the client port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WireProtocol {
    /// HTTP/1, or an unknown protocol, which the HTTP/1 server rejects.
    Http1,
    /// HTTP/2.
    Http2,
    /// An unexpected TLS handshake.
    Tls,
}

/// The bytes that were read to detect the protocol. They are replayed to the protocol's server.
#[derive(Clone, Default, Debug)]
pub struct SniffedPrefix {
    bytes: [u8; PREFACE.len()],
    filled: usize,
    given: usize,
}

impl SniffedPrefix {
    /// Reads until the protocol is known.
    pub async fn read(
        &mut self,
        socket: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<WireProtocol> {
        loop {
            if let Some(protocol) = self.protocol() {
                return Ok(protocol);
            }
            let buffer = self.bytes.get_mut(self.filled..).unwrap_or_default();
            match socket.read(buffer).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => self.filled += count,
            }
        }
    }

    /// Replays remaining bytes into `buffer`. Returns false if there are none.
    pub fn give(&mut self, buffer: &mut ReadBuf<'_>) -> bool {
        let left = self.bytes.get(self.given..self.filled).unwrap_or_default();
        let some = left.get(..buffer.remaining()).unwrap_or(left);
        buffer.put_slice(some);
        self.given += some.len();
        !some.is_empty()
    }

    fn protocol(&self) -> Option<WireProtocol> {
        let read = self.bytes.get(..self.filled).unwrap_or_default();
        match PREFACE.starts_with(read) {
            false if read.first() == Some(&TLS_HANDSHAKE) => Some(WireProtocol::Tls),
            false => Some(WireProtocol::Http1),
            true => (read.len() == PREFACE.len()).then_some(WireProtocol::Http2),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(read: &[u8]) -> SniffedPrefix {
        let mut start = SniffedPrefix { filled: read.len(), ..SniffedPrefix::default() };
        start.bytes[..read.len()].copy_from_slice(read);
        start
    }

    #[test]
    fn protocol_is_detected_at_the_first_distinguishing_byte() {
        let table: [(&[u8], Option<WireProtocol>); 7] = [
            (b"\x16\x03\x01", Some(WireProtocol::Tls)),
            (b"", None),
            (b"P", None),
            (b"PU", Some(WireProtocol::Http1)),
            (b"GET /health HTTP/1.1\r\n", Some(WireProtocol::Http1)),
            (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r", None),
            (&PREFACE, Some(WireProtocol::Http2)),
        ];
        for (read, protocol) in table {
            assert_eq!(start(read).protocol(), protocol, "{read:?}");
        }
    }

    #[test]
    fn sniffed_bytes_are_replayed_once_across_short_reads() {
        let mut start = start(b"GET /");
        let mut buffer = [0; 3];
        let mut buffer = ReadBuf::new(&mut buffer);
        assert!(start.give(&mut buffer));
        assert_eq!(buffer.filled(), b"GET");
        buffer.clear();
        assert!(start.give(&mut buffer));
        assert_eq!(buffer.filled(), b" /");
        assert!(!start.give(&mut buffer));
    }
}
