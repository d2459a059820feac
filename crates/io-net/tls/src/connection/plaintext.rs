//! Rejects plaintext clients on a TLS port, sending an error in the client's own protocol.

use crate::error::TlsFailure;
use std::io;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// The record type that begins every TLS connection.
const HANDSHAKE: u8 = 0x16;

/// The record type of a TLS alert.
const ALERT: u8 = 0x15;

/// The response for HTTP/1 clients. It uses the same wording as Go, so that users can search for
/// it.
const HTTP1: &[u8] = b"HTTP/1.0 400 Bad Request\r\nConnection: close\r\n\r\n\
                       Client sent an HTTP request to an HTTPS server.\n";

/// The response for HTTP/2 clients: an empty SETTINGS frame, followed by GOAWAY with the code
/// `INADEQUATE_SECURITY`.
const HTTP2: &[u8] = b"\0\0\0\x04\0\0\0\0\0\
                       \0\0\x25\x07\0\0\0\0\0\0\0\0\0\0\0\0\x0cthis port needs TLS: https://";

/// The size of the SETTINGS frame at the start of [`HTTP2`]. Any HTTP/2 server may send the same
/// frame.
const SETTINGS_BYTES: usize = 9;

/// How long to wait for the remote side to close a rejected connection.
const DRAIN_MAX: Duration = Duration::from_secs(1);

/// Peeks at the first bytes. If they are not TLS, sends an error and closes the connection.
pub(crate) async fn check(socket: &mut TcpStream) -> io::Result<()> {
    let mut first = [0; 3];
    let count = socket.peek(&mut first).await?;
    match first.get(..count).unwrap_or_default() {
        [] => return Err(io::ErrorKind::UnexpectedEof.into()),
        [HANDSHAKE, ..] => return Ok(()),
        [b'P', b'R', ..] => socket.write_all(HTTP2).await?,
        _ => socket.write_all(HTTP1).await?,
    }
    close_gracefully(socket).await;
    Err(io::Error::other(TlsFailure("received a plaintext request on a TLS port".into())))
}

/// Closes a rejected connection in a way that lets the remote side read the error. Closing a socket
/// with unread data resets the connection, and the remote side would then only see a failed write.
pub(crate) async fn close_gracefully(socket: &mut TcpStream) {
    let drain = async {
        socket.shutdown().await?;
        tokio::io::copy(socket, &mut tokio::io::sink()).await
    };
    let _ = tokio::time::timeout(DRAIN_MAX, drain).await;
}

/// Returns true if `response` is how a TLS port rejects a plaintext client: either this module's
/// GOAWAY frame or a TLS alert.
#[must_use]
pub fn needs_tls(response: &[u8]) -> bool {
    response.starts_with(&[ALERT, 3])
        || HTTP2.starts_with(response) && response.len() > SETTINGS_BYTES
}

#[cfg(test)]
mod tests {
    #[test]
    fn plaintext_http2_reply_has_the_right_length_and_signals_tls() {
        assert_eq!(super::HTTP2.len(), 9 + 9 + 0x25);
        assert!(super::needs_tls(super::HTTP2) && super::needs_tls(b"\x15\x03\x01"));
        assert!(!super::needs_tls(&super::HTTP2[..9]) && !super::needs_tls(b"HTTP/1.1 200"));
    }
}
