//! Makes one attempt of an HTTP, TCP or gRPC check, and decides which addresses it may reach.

use bytes::{Buf, Bytes};
use consul::{Health, Probe, ProbeTarget};
use http::{HeaderMap, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use ipnet::IpNet;
use prost::Message;
use proto::health::health_check_response::ServingStatus;
use proto::health::{HealthCheckRequest, HealthCheckResponse};
use std::collections::BTreeMap;
use std::error::Error;
use std::net::{IpAddr, Ipv6Addr, ToSocketAddrs};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tls::{Options, Role, Security, Stream};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

/// No attempt takes longer, whatever its check says.
pub(super) const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// The limit on the headers of a response.
const HEADER_BYTES_MAX: usize = 64 << 10;

/// Where machines in Amazon's cloud get their credentials. The usual address for that is link-local.
const CLOUD_METADATA: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254);

type Fallible<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The slots of an attempt. A name lookup cannot be cancelled, so it keeps them until it ends.
type Permits = Arc<[OwnedSemaphorePermit]>;

/// Makes attempts.
pub(super) struct Prober {
    networks: Vec<IpNet>,
    /// TLS with and without verification. It presents no certificate: the node's own is not the author's to use.
    tls: [OnceLock<Result<Arc<Security>, String>>; 2],
}

struct Attempt<'a> {
    prober: &'a Prober,
    probe: &'a Probe,
    permits: Permits,
}

impl Prober {
    pub(super) fn new(networks: Vec<IpNet>) -> Self {
        Self { networks, tls: Default::default() }
    }

    /// The status and the output, which is never empty.
    pub(super) async fn attempt(&self, probe: &Probe, permits: Permits) -> (Health, String) {
        let attempt = Attempt { prober: self, probe, permits };
        let limit = Duration::from_millis(probe.timeout_ms).min(TIMEOUT_MAX);
        let (title, result) = match &probe.target {
            ProbeTarget::Http { url, method, headers, body } => {
                let method = if method.is_empty() { "GET" } else { method };
                // A query may hold credentials, and many can read the output.
                let shown = url
                    .parse::<Uri>()
                    .map(|it| format!("{}{}", host_of(&it), it.path()))
                    .unwrap_or_default();
                (
                    format!("HTTP {method} {shown}"),
                    timeout(limit, attempt.http(url, method, headers, body)).await,
                )
            }
            ProbeTarget::Tcp { address, uses_tls } => (
                format!("TCP connect {address}"),
                timeout(limit, attempt.tcp(address, *uses_tls)).await,
            ),
            ProbeTarget::Grpc { address, uses_tls } => (
                format!("gRPC check {address}"),
                timeout(limit, attempt.grpc(address, *uses_tls)).await,
            ),
        };
        let result = result.unwrap_or_else(|_| Err(format!("no answer within {limit:?}").into()));
        let (status, text) = result.unwrap_or_else(|why| (Health::Critical, why.to_string()));
        let mut output = format!("{title}: {text}");
        let end =
            (1..=probe.output_bytes_max as usize).rev().find(|end| output.is_char_boundary(*end));
        output.truncate(end.unwrap_or(1));
        (status, output)
    }

    /// The address to connect to for a target that resolves to `address`.
    fn reach(&self, probe: &Probe, address: IpAddr) -> Result<IpAddr, String> {
        let address = match address.to_canonical() {
            // A cluster on loopback has all its hosts there.
            address if address.is_loopback() && probe.author.is_loopback() => return Ok(address),
            address if address.is_loopback() || address.is_unspecified() => probe.author,
            address => address,
        };
        let is_special = match address {
            IpAddr::V4(it) => {
                it.is_link_local() || it.is_broadcast() || it.is_multicast() || it.octets()[0] == 0
            }
            IpAddr::V6(it) => {
                it.is_unicast_link_local() || it.is_multicast() || it == CLOUD_METADATA
            }
        };
        if is_special {
            Err(format!("no check may reach {address}"))
        } else if address == probe.author
            || probe.is_author_local
            || self.networks.iter().any(|it| it.contains(&address))
        {
            Ok(address)
        } else {
            Err(format!(
                "a check that {} has registered may not reach {address}; see --consul-check-networks",
                probe.author
            ))
        }
    }

    fn security(&self, verify: bool) -> Fallible<&Security> {
        let [verified, unverified] = &self.tls;
        let load = || {
            Security::new(Options { role: Role::Client { verify }, ..Options::default() })
                .map_err(|why| why.to_string())
        };
        Ok(if verify { verified } else { unverified }
            .get_or_init(load)
            .as_ref()
            .map_err(String::clone)?)
    }
}

/// The host and the port, without a user and a password.
fn host_of(uri: &Uri) -> &str {
    uri.authority().and_then(|it| it.as_str().rsplit('@').next()).unwrap_or_default()
}

impl Attempt<'_> {
    /// Connects to an address that was checked after it was resolved, so no name can lead elsewhere. `protocol` is
    /// what to offer with TLS.
    async fn connect(
        &self,
        uri: &Uri,
        default_port: Option<u16>,
        protocol: Option<&str>,
    ) -> Fallible<Stream> {
        let host = uri.host().ok_or("the address has no host")?.trim_matches(['[', ']']).to_owned();
        let port = uri.port_u16().or(default_port).ok_or("the address has no port")?;
        let name = host.clone();
        let permits = Arc::clone(&self.permits);
        let addresses = match host.parse() {
            Ok(address) => vec![address],
            Err(_) => {
                let look_up = move || (name, 0).to_socket_addrs().inspect(|_| drop(permits));
                tokio::task::spawn_blocking(look_up).await??.map(|it| it.ip()).collect()
            }
        };
        let mut connected: Fallible<TcpStream> = Err("the name has no address".into());
        for address in addresses {
            connected = async {
                Ok(TcpStream::connect((self.prober.reach(self.probe, address)?, port)).await?)
            }
            .await;
            if connected.is_ok() {
                break;
            }
        }
        let Some(protocol) = protocol else { return Ok(Stream::Plain(connected?)) };
        let name = if self.probe.server_name.is_empty() { &host } else { &self.probe.server_name };
        let socket = connected?;
        Ok(tls::secure(
            self.prober.security(!self.probe.skips_verification)?,
            socket,
            name,
            Some(protocol),
        )
        .await?)
    }

    async fn tcp(&self, address: &str, uses_tls: bool) -> Fallible<(Health, String)> {
        self.connect(&format!("tcp://{address}").parse()?, None, uses_tls.then_some("")).await?;
        Ok((Health::Passing, "Success".into()))
    }

    /// A redirect is not followed, and fails.
    async fn http(
        &self,
        url: &str,
        method: &str,
        headers: &BTreeMap<String, Vec<String>>,
        body: &str,
    ) -> Fallible<(Health, String)> {
        let uri: Uri = url.parse()?;
        let (port, protocol) = match uri.scheme_str() {
            Some("http") => (80, None),
            Some("https") => (443, Some("http/1.1")),
            _ => return Err("the URL must begin with http:// or https://".into()),
        };
        let mut request = Request::builder()
            .method(method)
            .uri(uri.path_and_query().map_or("/", |it| it.as_str()));
        for (name, value) in
            headers.iter().flat_map(|(name, values)| values.iter().map(move |it| (name, it)))
        {
            request = request.header(name, value);
        }
        let mut request = request.body(Full::new(Bytes::from(body.to_owned())))?;
        let usual = [
            (header::HOST, host_of(&uri)),
            (header::USER_AGENT, "Consul Health Check"),
            (header::CONNECTION, "close"),
        ];
        for (name, value) in usual {
            request.headers_mut().entry(name).or_insert(value.parse()?);
        }
        let stream = TokioIo::new(self.connect(&uri, Some(port), protocol).await?);
        let mut builder = hyper::client::conn::http1::Builder::new();
        let (mut sender, connection) =
            builder.max_buf_size(HEADER_BYTES_MAX).handshake(stream).await?;
        let exchange = async move {
            let (head, mut body) = sender.send_request(request).await?.into_parts();
            let mut text = Vec::new();
            while (text.len() as u64) < self.probe.output_bytes_max
                && let Some(Ok(frame)) = body.frame().await
            {
                text.extend(frame.into_data().unwrap_or_default());
            }
            let status = match head.status {
                StatusCode::TOO_MANY_REQUESTS => Health::Warning,
                code if code.is_success() => Health::Passing,
                _ => Health::Critical,
            };
            Ok((status, format!("{} Output: {}", head.status, String::from_utf8_lossy(&text))))
        };
        beside(connection, exchange).await
    }

    /// gRPC's health protocol, version 1: one call of `Check`.
    async fn grpc(&self, target: &str, uses_tls: bool) -> Fallible<(Health, String)> {
        let (address, service) = target.split_once('/').unwrap_or((target, ""));
        let uri: Uri = format!(
            "{}://{address}/grpc.health.v1.Health/Check",
            if uses_tls { "https" } else { "http" }
        )
        .parse()?;
        let stream = self.connect(&uri, None, uses_tls.then_some("h2")).await?;
        let handshake = h2::client::Builder::new()
            .enable_push(false)
            .max_header_list_size(HEADER_BYTES_MAX as u32)
            .handshake(stream);
        let (sender, connection) = handshake.await?;
        let exchange = async move {
            let request = Request::post(uri)
                .header(header::CONTENT_TYPE, "application/grpc")
                .header(header::TE, "trailers")
                .body(())?;
            let (response, mut output) = sender.ready().await?.send_request(request, false)?;
            let message = HealthCheckRequest { service: service.into() }.encode_to_vec();
            output.send_data(
                Bytes::from([&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()),
                true,
            )?;
            let (head, mut body) = response.await?.into_parts();
            // No credit is given back, so flow control bounds what the target can send.
            let mut frame = Vec::new();
            while let Some(piece) = body.data().await {
                frame.extend(piece?.chunk());
            }
            require_ok(&body.trailers().await?.unwrap_or(head.headers))?;
            Ok(
                match HealthCheckResponse::decode(
                    frame.get(5..).ok_or("the response has no message")?,
                )?
                .status()
                {
                    ServingStatus::Serving => (Health::Passing, "success".into()),
                    other => (Health::Critical, other.as_str_name().into()),
                },
            )
        };
        beside(connection, exchange).await
    }
}

fn require_ok(trailers: &HeaderMap) -> Fallible<()> {
    let text = |name| trailers.get(name).and_then(|it| it.to_str().ok()).unwrap_or("unknown");
    if text("grpc-status") == "0" {
        Ok(())
    } else {
        Err(format!("status {}: {}", text("grpc-status"), text("grpc-message")).into())
    }
}

/// Drives a connection for as long as its exchange lasts. The exchange learns of its errors.
async fn beside<T>(connection: impl Future, exchange: impl Future<Output = T>) -> T {
    let mut exchange = std::pin::pin!(exchange);
    tokio::select! {
        result = &mut exchange => return result,
        _ = connection => {}
    }
    exchange.await
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in super::super) fn tcp_probe(author: &str) -> Probe {
        Probe {
            target: ProbeTarget::Tcp { address: String::new(), uses_tls: false },
            interval_ms: 1000,
            timeout_ms: 1000,
            skips_verification: false,
            server_name: String::new(),
            successes_before_passing: 0,
            failures_before_warning: 0,
            failures_before_critical: 0,
            output_bytes_max: 100,
            author: author.parse().unwrap(),
            is_author_local: false,
        }
    }

    #[test]
    fn health_check_targets_are_restricted_by_the_registering_address() {
        let prober =
            Prober::new(vec!["10.9.0.0/16".parse().unwrap(), "127.0.0.0/8".parse().unwrap()]);
        let remote = tcp_probe("10.0.0.1");
        let local = Probe { is_author_local: true, ..tcp_probe("10.0.0.2") };
        let reach = |probe, target: &str| {
            prober.reach(probe, target.parse().unwrap()).ok().map(|it| it.to_string())
        };
        for own in
            ["10.0.0.1", "::ffff:10.0.0.1", "127.0.0.1", "::1", "0.0.0.0", "::", "::ffff:127.0.0.1"]
        {
            assert_eq!(reach(&remote, own).as_deref(), Some("10.0.0.1"), "{own}");
        }
        assert_eq!(reach(&remote, "10.9.1.1").as_deref(), Some("10.9.1.1"));
        assert_eq!(
            (reach(&remote, "10.0.0.3"), reach(&local, "10.0.0.3").as_deref()),
            (None, Some("10.0.0.3"))
        );
        for special in [
            "169.254.169.254",
            "::ffff:169.254.169.254",
            "fe80::1",
            "fd00:ec2::254",
            "224.0.0.1",
            "0.0.0.1",
        ] {
            assert_eq!(
                (reach(&remote, special), reach(&local, special)),
                (None, None),
                "{special}"
            );
        }
    }
}
