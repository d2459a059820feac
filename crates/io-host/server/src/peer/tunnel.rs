//! Carries a connection from one member's administration socket to another member, which serves it as one of its own socket.
//!
//! ```text
//! asking node  the hello `TUNNEL` | hello and introduction, as for a link |            | the client's bytes
//! member                          | hello and introduction                | `ACCEPTED` | the server's bytes
//! ```
//!
//! A member gains nothing by it: it can already forward requests in the name of any user.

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

/// Says that the handshake which follows opens a tunnel. Release 0.1 takes it for a malformed question, and closes the connection.
pub(super) const TUNNEL: Hello = Hello { class: Class::Bulk, ..JOINING };

const ACCEPTED: u8 = 1;

/// The tunnels that end at one node, and the connections that wait for its front end.
const TUNNELS_MAX: usize = 64;

const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// A member without a link is probably cut off, and the command needs time to try its client port.
const UNLINKED_TIMEOUT: Duration = Duration::from_millis(500);

/// A connection whose caller is an administrator.
#[derive(Debug)]
pub(crate) struct AdminConnection {
    pub(crate) socket: TcpStream,
    pub(crate) from: SocketAddr,
}

/// Both ends of a node's tunnels.
#[derive(Debug)]
pub(crate) struct Tunnels {
    peers: Arc<PeerConnections>,
    pub(crate) probe: Probe,
    front_end: mpsc::Sender<AdminConnection>,
    incoming: Semaphore,
}

impl Tunnels {
    /// Also returns the connections that the front end must serve.
    pub(crate) fn new(
        peers: Arc<PeerConnections>,
        probe: Probe,
    ) -> (Arc<Self>, mpsc::Receiver<AdminConnection>) {
        let (front_end, connections) = mpsc::channel(TUNNELS_MAX);
        let incoming = Semaphore::new(TUNNELS_MAX);
        (Arc::new(Self { peers, probe, front_end, incoming }), connections)
    }

    /// Has this node serve a connection.
    pub(crate) fn hand_over(&self, connection: AdminConnection) -> io::Result<()> {
        self.front_end.try_send(connection).map_err(io::Error::other)
    }

    /// Tries all peer URLs of a member.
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
        // Only a link may change which process counts as the member.
        handshake::introduce(&mut connection, starter.as_deref(), &theirs, false).await?;
        self.check_member(remote, &theirs).await?;
        match connection.read_u8().await? {
            ACCEPTED => Ok(connection),
            _ => Err(HandshakeError::ClosedEarly),
        }
    }

    /// Serves the tunnel of a peer that has passed the handshake of a link, for as long as a link would last.
    pub(super) async fn serve(
        &self,
        mut connection: Stream,
        hello: Hello,
        from: SocketAddr,
    ) -> Result<(), HandshakeError> {
        let _tunnel = self.incoming.try_acquire().map_err(|_| HandshakeError::Busy)?;
        let remote =
            self.peers.member(hello.node).ok_or(HandshakeError::UnknownNode(hello.node))?;
        // The node may have been unknown during the handshake, and then any member's certificate has passed.
        admission::check(connection.peer(), &self.peers.options.tls, remote.urls.iter())
            .map_err(HandshakeError::Certificate)?;
        self.check_member(&remote, &hello).await?;
        // A backup may wait for its reader longer than a link may be silent.
        socket::tune_client(connection.socket())?;
        // The front end moves connections between tasks. Closing this end stops them wherever they are.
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

    /// A link is also open to nodes that are unknown, not admitted or on another disk, because the lane judges their frames.
    async fn check_member(&self, remote: &RemoteNode, hello: &Hello) -> Result<(), HandshakeError> {
        let (_, members) = self.probe.members().await.map_err(io::Error::other)?;
        let is_admitted = members.iter().any(|member| {
            member.id == hello.node
                && member.listing.as_ref().is_none_or(|it| it.state != ListingState::Unconfirmed)
        });
        if !is_admitted || !hello.introduces || remote.urls.is_empty() {
            return Err(HandshakeError::UnknownNode(hello.node));
        }
        let disk: Option<Incarnation> = remote.registered.borrow().or(*remote.incarnation.borrow());
        if disk == Some(hello.incarnation) { Ok(()) } else { Err(HandshakeError::OtherDisk) }
    }
}
