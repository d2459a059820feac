//! Opens, checks and pools the HTTP/2 connections to one member.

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

/// Pings detect a member that is paused or cut off. Servers accept one in 5 s, and none on an idle connection.
const PING_INTERVAL: Duration = Duration::from_secs(6);
const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// All streams together cannot fill it, so one that is not read holds up no other.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

/// The kind of calls on a connection. A server gives connections with watches a lower priority.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Traffic {
    /// Calls whose responses are read at once, and the few backups.
    Calls,
    /// Watches and observers, which are read as fast as their clients read, and blocking queries.
    Streams,
    /// The agent's own calls. Its heartbeats must not wait behind the bodies of its clients.
    Own,
}

/// One address of the cluster.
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

/// A connection. Its pool holds one reference, and each call another.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) sender: SendRequest<Bytes>,
    pub(crate) is_closed: AtomicBool,
    /// Whether a call has begun since the last ping. One that was cancelled may have waited on a dead connection.
    was_used: AtomicBool,
    /// The identity that the server has shown last.
    pub(super) identity: IdentityCell,
    /// Whether it was dialled while the lookup of its name failed, at an address that any machine may have by now.
    pub(super) has_outdated_address: bool,
    /// The page that shows the identity. It needs no user.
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
    /// `None` unless `url` has a scheme, a host and a port.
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

    /// The URI of a call at this member.
    pub(crate) fn uri(&self, path: PathAndQuery) -> Uri {
        let mut parts = self.uri.clone().into_parts();
        parts.path_and_query = Some(path);
        Uri::from_parts(parts).unwrap_or_default()
    }

    /// A connection to the followed cluster, with room for a call.
    pub(crate) async fn connection(&self, traffic: Traffic) -> Result<Arc<Connection>, String> {
        let connection = self.pooled(traffic).await?;
        if connection.identity.get() != self.followed.identity.get() {
            Box::pin(self.admit(&connection)).await?;
        }
        Ok(connection)
    }

    /// Decides whether a connection that has not shown the followed identity may carry a call.
    async fn admit(&self, connection: &Connection) -> Result<(), String> {
        if self.followed.identity.get().is_none() {
            // An address that is not verified gets only the call that verifies it.
            let cluster = self.followed.cluster.get().and_then(Weak::upgrade);
            if cluster.is_some_and(|it| it.is_trusted(self.url())) {
                self.followed.identity.set(connection.identity.get());
            }
            return Ok(());
        }
        // The server may have learned its identity since the connection began.
        if timeout(DIAL_TIMEOUT, connection.ask_identity()).await != Ok(true) {
            return Err("no response in time".into());
        }
        let is_followed = || connection.identity.get() == self.followed.identity.get();
        if !is_followed() {
            self.followed.reconsider().await;
        }
        if is_followed() {
            return Ok(());
        }
        let Some(identity) = connection.identity.get() else {
            return Err("it does not show the identity of the cluster".into());
        };
        // Behind a name or a load balancer, the next connection may reach the right cluster.
        if !connection.is_closed.swap(true, Relaxed) {
            warn!(url = self.url(), %identity, "a server belongs to another cluster, and gets no calls");
        }
        Err("it belongs to another cluster".into())
    }

    /// A connection with room for a call, to whichever server has the address.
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
        // Boxed, so that the future of every call stays small.
        let dialed = Box::pin(timeout(DIAL_TIMEOUT, dial)).await;
        dialed.unwrap_or_else(|_| Err("no connection in time".to_owned()))
    }

    /// Waits for the response to a ping, so that no write is sent to a member that is paused or rejects the proxy.
    async fn dial(&self, window: u32) -> Result<Arc<Connection>, Box<dyn Error + Send + Sync>> {
        let stream = tls::dial_target(self.security.as_deref(), &self.target).await?;
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(window).initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        // Late responses to cancelled calls must not close a connection that all clients share.
        builder.max_local_error_reset_streams(None).enable_push(false);
        let (sender, mut driver) = builder.handshake(Socket::dialed(stream)).await?;
        let mut pings = driver.ping_pong().ok_or("the connection has no pings")?;
        tokio::select! {
            biased;
            closed = &mut driver => return Err(closed.map_or_else(Into::into, |()| "it hung up".into())),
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
        task::spawn(async move {
            tokio::select! {
                _ = driver => {}
                () = until_silent(pings, &weak) => {}
            }
            if let Some(connection) = weak.upgrade() {
                connection.is_closed.store(true, Relaxed);
            }
        });
        if connection.ask_identity().await { Ok(connection) } else { Err("it hung up".into()) }
    }
}

impl Connection {
    /// Updates [`Self::identity`], and returns whether the server has responded.
    pub(super) async fn ask_identity(&self) -> bool {
        self.fetch(self.version_page.clone()).await.is_some()
    }

    /// Returns the status of a page, and notes the identity that it shows.
    async fn fetch(&self, page: Uri) -> Option<StatusCode> {
        let mut request = Request::new(());
        *request.uri_mut() = page;
        let Ok((response, _)) = self.sender.clone().send_request(request, true) else {
            self.is_closed.store(true, Relaxed);
            return None;
        };
        let mut response = match response.await {
            Ok(response) => response,
            // A server that speaks only gRPC may reset the stream.
            Err(why) => return why.is_reset().then_some(StatusCode::NOT_FOUND),
        };
        if let Some(shown) = response.headers().get(IDENTITY) {
            self.identity.set(ClusterIdentity::parse(shown.as_bytes()));
        }
        // An unread response would reset the stream, and servers limit resets.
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

/// Completes when a ping gets no response in time.
async fn until_silent(mut pings: PingPong, connection: &Weak<Connection>) {
    loop {
        sleep(PING_INTERVAL).await;
        // A connection that has left its pool may still have one call.
        let is_idle = connection.upgrade().is_none_or(|it| {
            !it.was_used.swap(false, Relaxed)
                && Arc::strong_count(&it) <= 2
                && !it.is_closed.load(Relaxed)
        });
        if !is_idle && !matches!(timeout(PING_TIMEOUT, pings.ping(Ping::opaque())).await, Ok(Ok(_)))
        {
            return;
        }
        // A cluster gets its identity when its version is raised.
        if let Some(it) = connection.upgrade().filter(|it| !is_idle && it.identity.get().is_none())
        {
            _ = timeout(PING_TIMEOUT, it.ask_identity()).await;
        }
    }
}
