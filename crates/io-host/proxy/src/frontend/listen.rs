//! Accepts client connections, and spawns a task for each call.

use super::pages::Pages;
use crate::agent::HostAgent;
use crate::bounds::{
    CALL_BYTES, CLIENT_STREAMS_MAX, CONNECTION_WINDOW_BYTES, HANDSHAKE_TIMEOUT,
    HEADER_LIST_BYTES_MAX, REQUEST_BYTES_MAX, STALLED_BYTES_MAX, STREAM_WINDOW_BYTES,
    TRANSFER_TIMEOUT,
};
use crate::budget::{self, Account};
use crate::call::context::{Client, Shared};
use crate::call::dispatch;
use crate::config::{Config, ConfigError};
use crate::grpc::message::Frame;
use crate::grpc::output::{Output, Unsent};
use crate::socket::Socket;
use crate::upstream::http::pieces;
use futures_util::future::BoxFuture;
use h2::RecvStream;
use h2::server::SendResponse;
use http::request::Parts;
use http::{Method, Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ingress::authority::FRAME_BYTES_MAX;
use ingress::budget::Budget;
use ingress::gateway::{self, Allowance, Gateway, RequestBody, Reserved, ResponseBody};
use ingress::guard::{Guard, Target};
use ingress::sniff::WireProtocol;
use ingress::task;
use prometheus_client::registry::Registry;
use socket2::{SockRef, TcpKeepalive};
use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tls::{Security, TlsFailure};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

/// How long calls in flight may continue after shutdown starts.
const DRAIN_TIME: Duration = Duration::from_secs(2);

/// The delay after an accept error, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The listen backlog. It is large because all clients with blocking queries reconnect at once
/// after a restart.
const BACKLOG: i32 = 4096;

/// The idle time after which TCP keepalive checks that the client is still connected.
const KEEPALIVE_TIME: Duration = Duration::from_secs(60);

/// A proxy that is ready to serve.
#[derive(Debug)]
pub struct Proxy {
    listener: TcpListener,
    frontend: Arc<Frontend>,
}

#[derive(Debug)]
struct Frontend {
    shared: Arc<Shared>,
    connections: Arc<Budget>,
    pages: Pages,
    security: Option<Arc<Security>>,
    /// If set, the listener serves only the Consul API.
    agent: Option<Arc<HostAgent>>,
}

fn reject_loop(config: &Config, own: SocketAddr) -> Result<(), ConfigError> {
    match config.endpoints.iter().find(|url| is_at(url, own)) {
        Some(url) => Err(ConfigError::Loop(url.clone())),
        None => Ok(()),
    }
}

impl Proxy {
    /// Validates the settings and creates the proxy. The members do not need to be reachable yet.
    pub fn new(config: &Config, listener: TcpListener) -> Result<Self, ConfigError> {
        Self::with(config, listener, Shared::new(config)?, None, Registry::default())
    }

    /// Performs the same validation as [`Self::new`] for a listener at `address`, without opening
    /// any connections.
    pub fn check(config: &Config, address: SocketAddr) -> Result<(), ConfigError> {
        Shared::new(config)?;
        reject_loop(config, address)
    }

    /// Creates a listener for an agent. The given metrics are also exposed on `/metrics`.
    pub fn of_agent(
        config: &Config,
        listener: TcpListener,
        agent: &Arc<HostAgent>,
        metrics: &agent_runtime::Metrics,
        dns: &agent_runtime::dns::Metrics,
    ) -> Result<Self, ConfigError> {
        let mut registry = Registry::default();
        metrics.register(&mut registry);
        dns.register(&mut registry);
        Self::with(config, listener, Arc::clone(&agent.shared), Some(Arc::clone(agent)), registry)
    }

    fn with(
        config: &Config,
        listener: TcpListener,
        shared: Arc<Shared>,
        agent: Option<Arc<HostAgent>>,
        metrics: Registry,
    ) -> Result<Self, ConfigError> {
        if let Ok(own) = listener.local_addr() {
            reject_loop(config, own)?;
        }
        let _ = SockRef::from(&listener).listen(BACKLOG);

        let connections = budget::budget(config.connections_max);
        let pages =
            Pages::new(Arc::clone(&shared), Arc::clone(&connections), agent.clone(), metrics);
        let security = config.client_tls.clone();
        Ok(Self {
            listener,
            frontend: Arc::new(Frontend { shared, connections, pages, security, agent }),
        })
    }

    /// Serves clients until `stop` completes, then gives the calls in flight two seconds to finish.
    pub fn serve(self, stop: BoxFuture<'_, ()>) -> BoxFuture<'_, ()> {
        // Boxed so that the future is compiled and optimized in this crate rather than in the crate
        // that polls it.
        Box::pin(self.accept_until(stop))
    }

    async fn accept_until(self, mut stop: BoxFuture<'_, ()>) {
        let Self { listener, frontend } = self;
        // Dropping the set aborts the task.
        let mut discovery = tokio::task::JoinSet::new();
        if frontend.agent.is_none() {
            discovery.spawn(Arc::clone(&frontend.shared).discover());
        }
        let closing = watch::Sender::new(());
        loop {
            tokio::select! {
                () = &mut stop => break,
                accepted = listener.accept() => match accepted {
                    Ok((socket, from)) => {
                        let frontend = Arc::clone(&frontend);
                        let from = from.ip().to_canonical();
                        task::spawn(frontend.serve(socket, from, closing.subscribe()));
                    }
                    Err(why) => {
                        warn!(%why, "failed to accept a connection");
                        sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
        drop(listener);
        closing.send_replace(());
        let _ = timeout(DRAIN_TIME, closing.closed()).await;
    }
}

/// Returns true if `url` obviously refers to the proxy's own listener. Other loops are detected
/// when a call comes back.
fn is_at(url: &str, own: SocketAddr) -> bool {
    let address = url.split_once("://").map_or(url, |it| it.1).trim_end_matches('/');
    address.parse::<SocketAddr>().is_ok_and(|it| {
        it == own || it.port() == own.port() && own.ip().is_unspecified() && it.ip().is_loopback()
    })
}

impl Frontend {
    async fn serve(
        self: Arc<Self>,
        socket: TcpStream,
        from: IpAddr,
        mut closing: watch::Receiver<()>,
    ) {
        let Ok(_slot) = budget::account(&self.connections, from, 0).try_charge(1) else {
            return warn!(%from, "rejected client connection: too many connections; raise the open file limit");
        };
        let _ = socket.set_nodelay(true);
        let _ = SockRef::from(&socket)
            .set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_TIME));
        let handshake = Socket::accept(self.security.as_deref(), socket);
        let (socket, protocol) = match timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(Ok(socket)) => socket,
            Ok(Err(why)) if TlsFailure::of(&why).is_some() => {
                return warn!(%from, %why, "rejected client connection");
            }
            _ => return,
        };
        let peer = socket.peer().cloned();
        let name = peer.as_ref().and_then(|peer| peer.certificate()?.common_name);
        let client = Arc::new(Client::new(&self.shared, from, name.as_deref()));
        let gateway = self.gateway(&client, closing.clone());
        let revoked = async {
            let Some(peer) = peer else { return pending().await };
            peer.revoked().await;
        };
        let served = async {
            match protocol {
                WireProtocol::Tls => {
                    warn!(%from, "rejected client connection: the client uses TLS, but --cert-file is \
                         not set")
                }
                WireProtocol::Http1 => tokio::select! {
                    () = self.http1(socket, &client, &gateway) => {}
                    _ = closing.changed() => {}
                },
                WireProtocol::Http2 => {
                    let result = self.http2(socket, &client, Some(gateway), closing).await;
                    result.unwrap_or_else(|why| debug!(%from, %why, "client connection failed"));
                }
            }
        };
        tokio::select! {
            biased;
            () = served => {}
            () = revoked => warn!(%from, name, "closed client connection: the certificate has been revoked"),
            () = stalled(&client.account) => {
                warn!(%from, "closed client connection: the client is not reading its responses");
            }
        }
    }

    /// Creates the JSON gateway for a client. Its calls are forwarded in the same way as the
    /// client's gRPC calls.
    fn gateway(
        self: &Arc<Self>,
        client: &Arc<Client>,
        closing: watch::Receiver<()>,
    ) -> Arc<Gateway> {
        let frontend = Arc::clone(self);
        let client = Arc::clone(client);
        Gateway::new(move |stream| {
            let frontend = Arc::clone(&frontend);
            let client = Arc::clone(&client);
            let closing = closing.clone();
            task::spawn(async move {
                frontend.http2(Socket::in_memory(stream), &client, None, closing).await
            });
        })
    }

    async fn http1(&self, socket: Socket, client: &Client, gateway: &Arc<Gateway>) {
        let service = service_fn(|request: Request<Incoming>| async move {
            let (parts, body) = request.into_parts();
            if let Some(rejected) = self.rejection(&parts) {
                return Ok(rejected);
            }
            if let Some(agent) = self.agent_for(&parts) {
                return Ok(agent.serve(client, parts, body.into_data_stream()).await);
            }
            let body = RequestBody::of_http1(body);
            Ok::<_, Infallible>(self.page(client, Some(Arc::clone(gateway)), parts, body).await)
        });
        let mut builder = hyper::server::conn::http1::Builder::new();
        builder.timer(TokioTimer::new()).max_buf_size(16 << 10);
        let _ = builder.serve_connection(TokioIo::new(socket), service).await;
    }

    async fn http2(
        self: &Arc<Self>,
        socket: Socket,
        client: &Arc<Client>,
        gateway: Option<Arc<Gateway>>,
        mut closing: watch::Receiver<()>,
    ) -> Result<(), h2::Error> {
        let mut builder = h2::server::Builder::new();
        builder
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES_MAX)
            .max_concurrent_streams(CLIENT_STREAMS_MAX)
            .max_header_list_size(HEADER_LIST_BYTES_MAX)
            .max_pending_accept_reset_streams(1024)
            .max_concurrent_reset_streams(1024);
        let Ok(connection) = timeout(HANDSHAKE_TIMEOUT, builder.handshake(socket)).await else {
            return Ok(());
        };
        let mut connection = connection?;
        let mut is_closing = false;
        let mut closed = pin!(closing.changed());
        loop {
            let (request, respond) = tokio::select! {
                biased;
                _ = &mut closed, if !is_closing => {
                    connection.graceful_shutdown();
                    is_closing = true;
                    continue;
                }
                call = connection.accept() => match call {
                    Some(call) => call?,
                    None => return Ok(()),
                },
            };
            let client = Arc::clone(client);
            let path = request.uri().path();
            if request.method() == Method::POST
                && self.agent.is_none()
                && !gateway::has_path(path)
                && !path.starts_with(api::consul::PREFIX)
            {
                task::spawn(dispatch::serve(client, request, Output::new(respond)));
            } else {
                task::spawn(Arc::clone(self).send_page(client, gateway.clone(), request, respond));
            }
        }
    }

    fn agent_for(&self, parts: &Parts) -> Option<&HostAgent> {
        self.agent.as_deref().filter(|_| parts.uri.path().starts_with(api::consul::PREFIX))
    }

    /// Returns an error response if the request may have been sent by a web page. The proxy allows
    /// no cross-origin requests.
    fn rejection(&self, parts: &Parts) -> Option<Response<ResponseBody>> {
        Guard::default().check(parts, Target::Api, self.security.is_some()).err().map(|it| *it)
    }

    /// Serves a non-gRPC request.
    async fn page(
        &self,
        client: &Client,
        gateway: Option<Arc<Gateway>>,
        parts: Parts,
        body: RequestBody,
    ) -> Response<ResponseBody> {
        let Some(gateway) =
            gateway.filter(|_| self.agent.is_none() && gateway::has_path(parts.uri.path()))
        else {
            return self.pages.get(parts.uri.path()).await.map(BodyExt::boxed_unsync);
        };
        let account = Arc::clone(&client.account);
        let reserve =
            Arc::new(move |bytes| Some(Box::new(account.try_charge(bytes).ok()?) as Reserved));
        let allowance =
            Allowance { reserve, message_bytes_max: REQUEST_BYTES_MAX, too_large: None };
        gateway.serve(parts, body, allowance).await
    }

    async fn send_page(
        self: Arc<Self>,
        client: Arc<Client>,
        gateway: Option<Arc<Gateway>>,
        request: Request<RecvStream>,
        mut respond: SendResponse<Unsent>,
    ) -> Option<()> {
        let _charge = client.account.try_charge(CALL_BYTES).ok()?;
        let (parts, body) = request.into_parts();
        let is_head = parts.method == Method::HEAD;
        let page = async {
            if let Some(rejected) = self.rejection(&parts) {
                return rejected;
            }
            match self.agent_for(&parts) {
                Some(agent) => agent.serve(&client, parts, pieces(body)).await,
                None => self.page(&client, gateway, parts, RequestBody::of_http2(body)).await,
            }
        };
        let (head, mut body) = tokio::select! {
            page = page => page.into_parts(),
            _ = poll_fn(|context| respond.poll_reset(context)) => return None,
        };
        let mut stream = respond.send_response(Response::from_parts(head, ()), is_head).ok()?;
        if is_head {
            return Some(());
        }
        loop {
            stream.reserve_capacity(1);
            if stream.capacity() == 0 {
                poll_fn(|context| stream.poll_capacity(context)).await?.ok()?;
            }
            let frame = tokio::select! {
                frame = body.frame() => frame,
                _ = poll_fn(|context| stream.poll_reset(context)) => return None,
            };
            let is_end = frame.is_none();
            let bytes = frame.and_then(|Ok(frame)| frame.into_data().ok()).unwrap_or_default();
            let charge = client.account.try_charge(bytes.len()).ok()?;
            stream
                .send_data(Unsent::new(Frame { bytes, charge }), is_end)
                .ok()
                .filter(|()| !is_end)?;
        }
    }
}

/// Completes when a client with a large backlog of responses has read nothing for an entire
/// [`TRANSFER_TIMEOUT`].
async fn stalled(account: &Account) {
    let mut before = None;
    loop {
        sleep(TRANSFER_TIMEOUT).await;
        let is_waiting =
            account.owner.unsent.load(Relaxed) > 0 && account.charged() > STALLED_BYTES_MAX;
        let now = is_waiting.then(|| account.owner.written.load(Relaxed));
        if now.is_some() && now == before {
            return;
        }
        before = now;
    }
}
