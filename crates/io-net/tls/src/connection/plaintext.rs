//! Refuses plaintext clients on a port with TLS, with an error in the protocol that they speak.

use crate::error::TlsFailure;
use std::io;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// The record type that begins every TLS connection.
const HANDSHAKE: u8 = 0x16;

/// The record type of a TLS alert.
const ALERT: u8 = 0x15;

/// The response for HTTP/1 clients. It uses Go's wording, which people search for.
const HTTP1: &[u8] = b"HTTP/1.0 400 Bad Request\r\nConnection: close\r\n\r\n\
                       Client sent an HTTP request to an HTTPS server.\n";

/// For clients of HTTP/2: empty settings, then GOAWAY with the code `INADEQUATE_SECURITY`.
const HTTP2: &[u8] = b"\0\0\0\x04\0\0\0\0\0\
                       \0\0\x25\x07\0\0\0\0\0\0\0\0\0\0\0\0\x0cthis port needs TLS: https://";

/// The first frame of [`HTTP2`], which every server of HTTP/2 may send.
const SETTINGS_BYTES: usize = 9;

/// How long a rejected connection stays open for the other side to close it.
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
    Err(io::Error::other(TlsFailure("it speaks without TLS where TLS is needed".into())))
}

/// Closes a rejected connection so that the other side can read the reason. Closing a socket with unread bytes
/// resets the connection, and the other side then sees only that its write has failed.
pub(crate) async fn close_gracefully(socket: &mut TcpStream) {
    let drain = async {
        socket.shutdown().await?;
        tokio::io::copy(socket, &mut tokio::io::sink()).await
    };
    let _ = tokio::time::timeout(DRAIN_MAX, drain).await;
}

/// Whether `answer` is a TLS port's rejection of a plaintext client: the GOAWAY above, or a TLS alert.
#[must_use]
pub fn needs_tls(answer: &[u8]) -> bool {
    answer.starts_with(&[ALERT, 3]) || HTTP2.starts_with(answer) && answer.len() > SETTINGS_BYTES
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
