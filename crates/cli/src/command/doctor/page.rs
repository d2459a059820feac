//! Fetches an HTTP page from a member's client port.

use crate::command::context::ClientContext;
use diagnosis::doctor::facts::Obstacle;
use std::time::Duration;
use tls::{Security, Target, TlsFailure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

/// Maximum response size. A typical metrics page is tens of kilobytes.
const PAGE_BYTES_MAX: u64 = 4 << 20;

/// Sends a request and returns the response body, or `None` on failure. `line` contains the method
/// and path. Uses HTTP/1.0, so the response ends when the connection closes.
pub(in crate::command) async fn page(
    context: &ClientContext,
    endpoint: &str,
    line: &str,
) -> Option<String> {
    let address = context.host(endpoint);
    let mut socket = context.dial(endpoint).await.ok()?;
    let request = format!("{line} HTTP/1.0\r\nHost: {address}\r\n\r\n");
    socket.write_all(request.as_bytes()).await.ok()?;
    let mut response = Vec::new();
    // Ignore read errors, because a TLS connection may close without `close_notify` after a
    // complete response.
    let _ = socket.take(PAGE_BYTES_MAX).read_to_end(&mut response).await;
    body(&String::from_utf8_lossy(&response))
}

/// Diagnoses why a URL is unreachable. Returns `None` unless the cause is DNS or TLS.
pub(super) async fn obstacle(
    security: Option<&Security>,
    url: &str,
    time_limit: Duration,
) -> Option<Obstacle> {
    let target = Target::new(url);
    if let Err(why) = target.resolve(time_limit).await {
        return Some(Obstacle::Dns(why.to_string()));
    }
    let security = security.filter(|_| url.starts_with("https://"))?;
    let exchange = async {
        let mut socket = tls::dial_target(Some(security), &target).await?;
        // With TLS 1.3, a rejected client certificate is only detected on the first read.
        socket.write_all(b"GET /version HTTP/1.0\r\n\r\n").await?;
        socket.read_u8().await
    };
    let why = timeout(time_limit, exchange).await.ok()?.err()?;
    TlsFailure::of(&why).map(|why| Obstacle::Tls(why.to_string()))
}

fn body(response: &str) -> Option<String> {
    let (head, body) = response.split_once("\r\n\r\n")?;
    (head.split(' ').nth(1) == Some("200")).then(|| body.to_owned())
}

#[cfg(test)]
mod tests {
    use super::body;

    #[test]
    fn http_body_is_returned_only_for_a_complete_200_response() {
        let page = "HTTP/1.0 200 OK\r\ncontent-length: 2\r\n\r\na\n";
        assert_eq!(body(page).as_deref(), Some("a\n"));
        for bad in ["", "HTTP/1.0 200 OK\r\n", "HTTP/1.0 404 Not Found\r\n\r\nno", "\r\n\r\n"] {
            assert_eq!(body(bad), None, "{bad:?}");
        }
    }
}
