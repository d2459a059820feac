//! Tunnels a connection from one member's admin socket to another member, which serves it as if it
//! had arrived on its own admin socket.
//!
//! ```text
//! local node     the hello `TUNNEL` | hello and introduction |            | client bytes
//! remote member                     | hello and introduction | `ACCEPTED` | server bytes
//! ```
//!
//! This gives a member no additional privileges, because it can already forward requests on behalf
//! of any user.

use super::admission;
use super::handshake::{self, HandshakeError, JOINING};
use super::peers::{PeerConnections, RemoteNode};
use crate::auth::probe::Probe;
use crate::os::socket;
use crate::transport::certificates::revoked;
use base::{Incarnation, NodeId};
use futures_util::future::select_ok;
use metadata::member::ListingState;
use node::event::Class;
use node::peer::hello::Hello;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tls::{Stream, Target};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

/// The hello that announces a tunnel handshake. Release 0.1 treats it as a malformed query and
/// closes the connection.
pub(super) const TUNNEL: Hello = Hello { class: Class::Bulk, ..JOINING };

const ACCEPTED: u8 = 1;

/// Maximum number of incoming tunnels, and of connections queued for the front end.
const TUNNELS_MAX: usize = 64;

const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// A shorter timeout for a member that has no link. It is probably unreachable, and the command
/// needs time to try its client port instead.
const UNLINKED_TIMEOUT: Duration = Duration::from_millis(500);

/// A connection from an administrator.
#[derive(Debug)]
pub(crate) struct AdminConnection {
    pub(crate) socket: TcpStream,
    pub(crate) from: SocketAddr,
}

/// Manages a node's incoming and outgoing tunnels.
#[derive(Debug)]
pub(crate) struct Tunnels {
    peers: Arc<PeerConnections>,
    pub(crate) probe: Probe,
    front_end: mpsc::Sender<AdminConnection>,
    incoming: Semaphore,
}

impl Tunnels {
    /// Creates the tunnel manager, and the channel of connections that the front end must serve.
    pub(crate) fn new(
        peers: Arc<PeerConnections>,
        probe: Probe,
    ) -> (Arc<Self>, mpsc::Receiver<AdminConnection>) {
        let (front_end, connections) = mpsc::channel(TUNNELS_MAX);
        let incoming = Semaphore::new(TUNNELS_MAX);
        (Arc::new(Self { peers, probe, front_end, incoming }), connections)
    }

    /// Passes a connection to the local front end.
    pub(crate) fn hand_over(&self, connection: AdminConnection) -> io::Result<()> {
        self.front_end.try_send(connection).map_err(io::Error::other)
    }

    /// Opens a tunnel to a member, trying all of its peer URLs.
    pub(crate) async fn open(&self, member: NodeId) -> Option<Stream> {
        let remote = self.peers.member(member)?;
        let is_linked = remote.incarnation.borrow().is_some();
        let time_limit = if is_linked { OPEN_TIMEOUT } else { UNLINKED_TIMEOUT };
        let attempts =
            Vec::from_iter(remote.urls.iter().map(|it| Box::pin(self.dial(&remote, it))));
        let (connection, _) = timeout(time_limit, select_ok(attempts)).await.ok()?.ok()?;
        Some(connection)
    }

    async fn dial(&self, remote: &RemoteNode, url: &Target) -> Result<Stream, HandshakeError> {
        let PeerConnections { options, identity, starter, .. } = &*self.peers;
        let mut connection = handshake::connect(&options.tls, url).await?;
        socket::tune_client(connection.socket())?;
        connection.write_all(&TUNNEL.encode()).await?;
        let own = identity.hello(remote.id, TUNNEL.class);
        let theirs = handshake::as_caller(&mut connection, own).await?;
        // Do not introduce this node as the caller, because only a link may change which process
        // counts as the member.
        handshake::introduce(&mut connection, starter.as_deref(), &theirs, false).await?;
        self.check_member(remote, &theirs).await?;
        match connection.read_u8().await? {
            ACCEPTED => Ok(connection),
            _ => Err(HandshakeError::ClosedEarly),
        }
    }

    /// Serves a tunnel from a peer that has passed the link handshake. The tunnel closes under the
    /// same conditions as a link.
    pub(super) async fn serve(
        &self,
        mut connection: Stream,
        hello: Hello,
        from: SocketAddr,
    ) -> Result<(), HandshakeError> {
        let _tunnel = self.incoming.try_acquire().map_err(|_| HandshakeError::Busy)?;
        let remote =
            self.peers.member(hello.node).ok_or(HandshakeError::UnknownNode(hello.node))?;
        // Check the certificate again. If the node was unknown during the handshake, any member's
        // certificate was accepted.
        admission::check(connection.peer(), &self.peers.options.tls, remote.urls.iter())
            .map_err(HandshakeError::Certificate)?;
        self.check_member(&remote, &hello).await?;
        // Use the client timeouts, because a backup may wait for its reader for longer than a link
        // may stall.
        socket::tune_client(connection.socket())?;
        // Go through a socket pair, because the front end moves connections between tasks. Closing
        // this end stops the connection wherever it is running.
        let (mut near, far) = UnixStream::pair()?;
        self.hand_over(AdminConnection { socket: tls::unix::as_socket(far)?, from })?;
        connection.write_u8(ACCEPTED).await?;
        connection.flush().await?;
        tokio::select! {
            () = revoked(connection.peer()) => {}
            () = remote.replaced(hello.incarnation) => {}
            () = remote.retired() => {}
            () = remote.distrusted() => {}
            _ = copy_bidirectional(&mut connection, &mut near) => {}
        }
        Ok(())
    }

    /// Checks that the peer is an admitted member running on its registered disk. The link
    /// handshake does not guarantee this, because on a link the lane validates each frame instead.
    async fn check_member(&self, remote: &RemoteNode, hello: &Hello) -> Result<(), HandshakeError> {
        let (_, members) = self.probe.members().await.map_err(io::Error::other)?;
        let is_admitted = members.iter().any(|member| {
            member.id == hello.node
                && member.listing.as_ref().is_none_or(|it| it.state != ListingState::Unconfirmed)
        });
        if !is_admitted || remote.urls.is_empty() {
            return Err(HandshakeError::UnknownNode(hello.node));
        }
        let disk: Option<Incarnation> = remote.registered.borrow().or(*remote.incarnation.borrow());
        if disk == Some(hello.incarnation) { Ok(()) } else { Err(HandshakeError::OtherDisk) }
    }
}
