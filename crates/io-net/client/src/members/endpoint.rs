//! Parses a member's address into a dialer.

use crate::error::Error;
use crate::members::connector::{Connector, Transport};
use crate::timeouts::Timeouts;
use socket2::TcpKeepalive;
use std::sync::Arc;
use std::time::Duration;
use tls::{Options, Security, Target};
use tonic::transport::{self, Channel};

/// HTTP/2 pings detect an unresponsive member on an open connection. etcd servers allow at most one
/// ping every 5 seconds.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of TCP keepalive probes. Servers reject pings on idle connections, so TCP keepalive
/// is needed to detect a dead idle connection. Otherwise, the next write sent on it would have an
/// unknown outcome.
const PROBES: u32 = 2;

/// Dials one member.
#[derive(Debug)]
pub(crate) struct Dialer {
    endpoint: transport::Endpoint,
    connector: Connector,
    lookup_timeout: Duration,
}

impl Dialer {
    /// Opens a connection. The dial timeout applies separately to the address lookup and to
    /// connecting.
    pub(crate) async fn connect(&self) -> Result<Channel, Box<dyn std::error::Error>> {
        if self.connector.transport.detour.is_none() {
            self.connector.target.resolve(self.lookup_timeout).await?;
        }
        Ok(self.endpoint.connect_with_connector(self.connector.clone()).await?)
    }

    /// Takes the reason, if any, why the member rejected the last connection without processing a
    /// request.
    pub(crate) fn rejection(&self) -> Option<String> {
        self.connector.rejection.lock().take()
    }
}

/// Parses `host:port`, `http://host:port`, `https://host:port`, `unix://path` or `unixs://path`. As
/// in Go, an empty host means localhost.
pub(crate) fn parse(
    text: &str,
    timeouts: &Timeouts,
    transport: &Transport,
) -> Result<Dialer, Error> {
    let text = text.trim();
    let bad = |why: &str| Error::BadEndpoint { endpoint: text.to_owned(), why: why.to_owned() };
    let (scheme, address) = match text.split_once("://") {
        None if transport.secure => ("https", text),
        None => ("http", text),
        Some((scheme @ ("http" | "https"), address)) => (scheme, address),
        // The connector dials the socket, but the gRPC library still needs a placeholder authority
        // for its requests.
        Some(("unix", _)) => ("http", "localhost:0"),
        Some(("unixs", _)) => ("https", "localhost:0"),
        Some(_) => return Err(bad("unknown scheme; use http://, https:// or unix://")),
    };
    let address = address.trim_end_matches('/');
    if !address.contains(':') {
        return Err(bad("missing port; expected host:port"));
    }
    let host = if address.starts_with(':') { "localhost" } else { "" };
    let url = format!("{scheme}://{host}{address}");
    let endpoint =
        transport::Endpoint::from_shared(url.clone()).map_err(|_| bad("expected host:port"))?;
    let endpoint = endpoint
        .connect_timeout(timeouts.dial)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        // The HTTP/2 library closes a connection whose small unread messages take up more than half
        // of this window. With the largest window, a stream that is not read just stops.
        .initial_connection_window_size(i32::MAX.cast_unsigned())
        // Late responses to cancelled calls must not close the connection either.
        .http2_max_local_error_reset_streams(None);
    let security = match &transport.security {
        None if scheme == "https" && transport.detour.is_none() => {
            Some(Security::new(Options::default()).map_err(|why| bad(&why.to_string()))?)
        }
        given => given.clone(),
    };
    let keepalive = TcpKeepalive::new()
        .with_time(PING_INTERVAL)
        .with_interval(PING_TIMEOUT)
        .with_retries(PROBES);
    let is_socket = text.starts_with("unix") && text.contains("://");
    let target = Arc::new(Target::new(if is_socket { text } else { &url }));
    let transport = Transport { security, ..transport.clone() };
    let connector = Connector { target, transport, keepalive, rejection: Arc::default() };
    Ok(Dialer { endpoint, connector, lookup_timeout: timeouts.dial })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_is_parsed_with_or_without_a_scheme() {
        for text in ["127.0.0.1:2379", "http://127.0.0.1:2379", "http://localhost:1/", "[::1]:2"] {
            assert!(parse(text, &Timeouts::default(), &Transport::default()).is_ok(), "{text}");
        }
    }

    #[test]
    fn malformed_endpoint_is_rejected_with_the_reason() {
        for (text, part) in [
            ("ftp://a:1", "use http://"),
            ("localhost", "missing port"),
            ("a b:1", "expected host:port"),
        ] {
            let error = parse(text, &Timeouts::default(), &Transport::default()).err();
            let error = error.map(|error| error.to_string());
            assert!(error.as_deref().unwrap_or_default().contains(part), "{text}: {error:?}");
        }
    }
}
