//! Parses a member's address into a dialer.

use crate::error::Error;
use crate::members::connector::{Connector, Transport};
use crate::timeouts::Timeouts;
use socket2::TcpKeepalive;
use std::sync::Arc;
use std::time::Duration;
use tls::{Options, Security, Target};
use tonic::transport::{self, Channel};

/// Pings detect an unresponsive member on an open connection. etcd servers reject more than one ping in 5 s.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// Servers also reject pings on idle connections. TCP keepalive detects a dead idle connection before a write is sent
/// over it and ends with an unknown outcome.
const PROBES: u32 = 2;

/// Dials one member.
#[derive(Debug)]
pub(crate) struct Dialer {
    endpoint: transport::Endpoint,
    connector: Connector,
    lookup_timeout: Duration,
}

impl Dialer {
    /// Opens a connection. The lookup of its address and the connection have a dial timeout each.
    pub(crate) async fn connect(&self) -> Result<Channel, Box<dyn std::error::Error>> {
        if self.connector.transport.detour.is_none() {
            self.connector.target.resolve(self.lookup_timeout).await?;
        }
        Ok(self.endpoint.connect_with_connector(self.connector.clone()).await?)
    }

    /// Why the member rejected the last connection without processing any request.
    pub(crate) fn rejection(&self) -> Option<String> {
        self.connector.rejection.lock().take()
    }
}

/// Reads `host:port`, `http://host:port`, `https://host:port`, `unix://path` or `unixs://path`. As in Go, an empty
/// host is this machine.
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
        // The connector dials the socket. The library needs some authority for its requests.
        Some(("unix", _)) => ("http", "localhost:0"),
        Some(("unixs", _)) => ("https", "localhost:0"),
        Some(_) => return Err(bad("unknown scheme; use http://, https:// or unix://")),
    };
    let address = address.trim_end_matches('/');
    if !address.contains(':') {
        return Err(bad("it has no port; use host:port"));
    }
    let host = if address.starts_with(':') { "localhost" } else { "" };
    let url = format!("{scheme}://{host}{address}");
    let endpoint =
        transport::Endpoint::from_shared(url.clone()).map_err(|_| bad("use host:port"))?;
    let endpoint = endpoint
        .connect_timeout(timeouts.dial)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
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
        for (text, part) in
            [("ftp://a:1", "use http://"), ("localhost", "no port"), ("a b:1", "use host:port")]
        {
            let error = parse(text, &Timeouts::default(), &Transport::default()).err();
            let error = error.map(|error| error.to_string());
            assert!(error.as_deref().unwrap_or_default().contains(part), "{text}: {error:?}");
        }
    }
}
