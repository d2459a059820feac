//! Opens, monitors and pools the HTTP/2 connections to one member.

use super::identity::{Followed, IdentityCell};
use crate::bounds::{DIAL_TIMEOUT, MEMBER_STREAMS_MAX};
use crate::socket::Socket;
use base::ClusterIdentity;
use bytes::Bytes;
use client_core::Link;
use h2::client::SendRequest;
use h2::{Ping, PingPong};
use http::uri::PathAndQuery;
use http::{Request, StatusCode, Uri};
use ingress::task;
use parking_lot::Mutex;
use proto::metadata::IDENTITY;
use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tls::{Security, Target};
use tokio::time::{sleep, timeout};
use tracing::warn;

/// Pings detect a member that is paused or partitioned. Servers allow one ping every 5 seconds, and
/// none on an idle connection.
const PING_INTERVAL: Duration = Duration::from_secs(6);
const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// The connection's flow control window. All streams together cannot fill it, so a stream that is
/// not being read cannot block the others.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

/// The kind of calls that a connection carries. They use separate connections, so that short calls
/// never queue behind a burst of watch events.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Traffic {
    /// Calls whose responses are read immediately, plus the occasional backup.
    Calls,
    /// Blocking queries, and watches and observers, which are read only as fast as their clients
    /// read them.
    Streams,
    /// The agent's own calls. Its heartbeats must not queue behind the request bodies of its
    /// clients.
    Own,
}

/// A member address and its connection pools.
#[derive(Debug)]
pub(crate) struct Member {
    followed: Arc<Followed>,
    uri: Uri,
    target: Target,
    security: Option<Arc<Security>>,
    calls: Pool,
    streams: Pool,
    own: Pool,
}

#[derive(Debug, Default)]
struct Pool {
    connections: Mutex<Vec<Arc<Connection>>>,
    dialing: tokio::sync::Mutex<()>,
}

/// A connection to a member. The pool holds one reference to it, and each call holds another.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) sender: SendRequest<Bytes>,
    pub(crate) is_closed: AtomicBool,
    /// Whether a call has started since the last ping. Such a call may have been waiting on a dead
    /// connection until it was cancelled.
    was_used: AtomicBool,
    /// The cluster identity that the server reported most recently.
    pub(super) identity: IdentityCell,
    /// Whether the connection was dialed while DNS lookups were failing, using a cached address
    /// that may now belong to another machine.
    pub(super) has_outdated_address: bool,
    /// The URI of the page that reports the cluster identity. It requires no authentication.
    version_page: Uri,
}

impl Link for Member {
    fn url(&self) -> &str {
        self.target.url()
    }

    fn sibling(&self, url: &str) -> Option<Self> {
        Self::new(url, self.security.clone(), &self.followed)
    }
}

impl Member {
    /// Creates a member. Returns `None` unless `url` has a scheme, a host and a port.
    pub(crate) fn new(
        url: &str,
        security: Option<Arc<Security>>,
        followed: &Arc<Followed>,
    ) -> Option<Self> {
        let url = url.trim_end_matches('/');
        let uri: Uri = url.parse().ok()?;
        let is_valid = matches!(uri.scheme_str()?, "http" | "https") && uri.port().is_some();
        is_valid.then(|| Self {
            followed: Arc::clone(followed),
            uri,
            target: Target::new(url),
            security,
            calls: Pool::default(),
            streams: Pool::default(),
            own: Pool::default(),
        })
    }

    /// Returns the URI for a call to this member.
    pub(crate) fn uri(&self, path: PathAndQuery) -> Uri {
        let mut parts = self.uri.clone().into_parts();
        parts.path_and_query = Some(path);
        Uri::from_parts(parts).unwrap_or_default()
    }

    /// Returns a connection that has capacity for another call and leads to the followed cluster.
    pub(crate) async fn connection(&self, traffic: Traffic) -> Result<Arc<Connection>, String> {
        let connection = self.pooled(traffic).await?;
        if connection.identity.get() != self.followed.identity.get() {
            Box::pin(self.admit(&connection)).await?;
        }
        Ok(connection)
    }

    /// Decides whether to allow calls on a connection that has not reported the followed identity.
    async fn admit(&self, connection: &Connection) -> Result<(), String> {
        if self.followed.identity.get().is_none() {
            // An unverified address only receives the call that verifies it, and must not determine
            // the identity.
            let cluster = self.followed.cluster.get().and_then(Weak::upgrade);
            if cluster.is_some_and(|it| it.is_trusted(self.url())) {
                self.followed.identity.set(connection.identity.get());
            }
            return Ok(());
        }
        // The server may have learned its identity since the connection was opened.
        if timeout(DIAL_TIMEOUT, connection.query_identity()).await != Ok(true) {
            return Err("timed out waiting for a response".into());
        }
        let is_followed = || connection.identity.get() == self.followed.identity.get();
        if !is_followed() {
            self.followed.reconsider().await;
        }
        if is_followed() {
            return Ok(());
        }
        let Some(identity) = connection.identity.get() else {
            return Err("the server does not report a cluster identity".into());
        };
        // If the address is a DNS name or a load balancer, the next connection may reach the right
        // cluster.
        if !connection.is_closed.swap(true, Relaxed) {
            warn!(url = self.url(), %identity, "ignoring a server that belongs to another cluster");
        }
        Err("the server belongs to another cluster".into())
    }

    /// Returns a connection that has capacity for another call, without checking which cluster it
    /// leads to.
    pub(super) async fn pooled(&self, traffic: Traffic) -> Result<Arc<Connection>, String> {
        let (pool, window) = match traffic {
            Traffic::Calls => (&self.calls, 4 << 20),
            Traffic::Own => (&self.own, 1 << 20),
            Traffic::Streams => (&self.streams, 128 << 10),
        };
        if let Some(open) = pool.find() {
            return Ok(open);
        }
        let dial = async {
            let _dialing = pool.dialing.lock().await;
            if let Some(open) = pool.find() {
                return Ok(open);
            }
            let new = self.dial(window).await.map_err(|why| why.to_string())?;
            pool.connections.lock().push(Arc::clone(&new));
            self.followed.on_connected();
            Ok(new)
        };
        // Boxed to keep the future of every call small.
        let dialed = Box::pin(timeout(DIAL_TIMEOUT, dial)).await;
        dialed.unwrap_or_else(|_| Err("connection timed out".to_owned()))
    }

    /// Opens a connection and waits for a ping response, so that no write is sent to a member that
    /// is paused or rejects the proxy.
    async fn dial(&self, window: u32) -> Result<Arc<Connection>, Box<dyn Error + Send + Sync>> {
        let stream = tls::dial_target(self.security.as_deref(), &self.target).await?;
        let mut builder = ingress::http2::client();
        builder.initial_window_size(window).initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let (sender, mut driver) = builder.handshake(Socket::dialed(stream)).await?;
        let mut pings =
            driver.ping_pong().ok_or("failed to enable HTTP/2 pings on the connection")?;
        tokio::select! {
            biased;
            closed = &mut driver => return Err(closed.map_or_else(Into::into, |()| "connection closed by the server".into())),
            pong = pings.ping(Ping::opaque()) => pong?,
        };
        let connection = Arc::new(Connection {
            sender,
            is_closed: AtomicBool::new(false),
            was_used: AtomicBool::new(false),
            identity: IdentityCell::default(),
            has_outdated_address: self.target.dns_failure().is_some(),
            version_page: self.uri(PathAndQuery::from_static("/version")),
        });
        let weak = Arc::downgrade(&connection);
        let url = self.url().to_owned();
        task::spawn(async move {
            tokio::select! {
                closed = driver => if let Some(why) = closed.err().filter(h2::Error::is_library) {
                    warn!(url, %why, "closed a connection to a member");
                },
                () = until_unresponsive(pings, &weak) => {
                    warn!(url, "closed a connection to a member: it did not respond to a ping");
                }
            }
            if let Some(connection) = weak.upgrade() {
                connection.is_closed.store(true, Relaxed);
            }
        });
        if connection.query_identity().await {
            Ok(connection)
        } else {
            Err("connection closed by the server".into())
        }
    }
}

impl Connection {
    /// Refreshes [`Self::identity`]. Returns true if the server responded.
    pub(super) async fn query_identity(&self) -> bool {
        self.fetch(self.version_page.clone()).await.is_some()
    }

    /// Fetches a page, records the cluster identity in its headers, and returns its status.
    async fn fetch(&self, page: Uri) -> Option<StatusCode> {
        let mut request = Request::new(());
        *request.uri_mut() = page;
        let Ok((response, _)) = self.sender.clone().send_request(request, true) else {
            self.is_closed.store(true, Relaxed);
            return None;
        };
        let mut response = match response.await {
            Ok(response) => response,
            // A server that only supports gRPC may reset the stream.
            Err(why) => return why.is_reset().then_some(StatusCode::NOT_FOUND),
        };
        if let Some(shown) = response.headers().get(IDENTITY) {
            self.identity.set(ClusterIdentity::parse(shown.as_bytes()));
        }
        // Read the body, because dropping it would reset the stream, and servers limit the number
        // of resets.
        while let Some(Ok(_)) = response.body_mut().data().await {}
        Some(response.status())
    }
}

impl Pool {
    fn find(&self) -> Option<Arc<Connection>> {
        let mut all = self.connections.lock();
        all.retain(|it| !it.is_closed.load(Relaxed));
        let found = all.iter().find(|it| Arc::strong_count(it) <= MEMBER_STREAMS_MAX)?;
        found.was_used.store(true, Relaxed);
        Some(Arc::clone(found))
    }
}

/// Completes when a ping times out.
async fn until_unresponsive(mut pings: PingPong, connection: &Weak<Connection>) {
    loop {
        sleep(PING_INTERVAL).await;
        // A connection that has been removed from its pool may still be carrying a call.
        let is_idle = connection.upgrade().is_none_or(|it| {
            !it.was_used.swap(false, Relaxed)
                && Arc::strong_count(&it) <= 2
                && !it.is_closed.load(Relaxed)
        });
        if !is_idle && !matches!(timeout(PING_TIMEOUT, pings.ping(Ping::opaque())).await, Ok(Ok(_)))
        {
            return;
        }
        // Check for an identity again, because a cluster gains one when its version is raised.
        if let Some(it) = connection.upgrade().filter(|it| !is_idle && it.identity.get().is_none())
        {
            _ = timeout(PING_TIMEOUT, it.query_identity()).await;
        }
    }
}
