//! Fetches an HTTP page from a member's client port.

use crate::server::urls::address_of;
use tls::Security;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// A metrics page has some tens of kilobytes.
const PAGE_BYTES_MAX: u64 = 4 << 20;

/// Uses HTTP/1.0, where the response ends with the connection.
pub(super) async fn page(security: Option<&Security>, url: &str, path: &str) -> Option<String> {
    let address = address_of(url);
    let mut socket = tls::dial(security, url).await.ok()?;
    let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
    socket.write_all(request.as_bytes()).await.ok()?;
    let mut answer = Vec::new();
    // A TLS connection may close without `close_notify`; the response is still complete.
    let _ = socket.take(PAGE_BYTES_MAX).read_to_end(&mut answer).await;
    body(&String::from_utf8_lossy(&answer))
}

fn body(answer: &str) -> Option<String> {
    let (head, body) = answer.split_once("\r\n\r\n")?;
    (head.split(' ').nth(1) == Some("200")).then(|| body.to_owned())
}

#[cfg(test)]
mod tests {
    use super::body;

    #[test]
    fn only_a_page_that_was_found_is_read() {
        let page = "HTTP/1.0 200 OK\r\ncontent-length: 2\r\n\r\na\n";
        assert_eq!(body(page).as_deref(), Some("a\n"));
        for bad in ["", "HTTP/1.0 200 OK\r\n", "HTTP/1.0 404 Not Found\r\n\r\nno", "\r\n\r\n"] {
            assert_eq!(body(bad), None, "{bad:?}");
        }
    }
}
