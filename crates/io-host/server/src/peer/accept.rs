//! Serves incoming peer connections: performs the handshake, checks the peer and reads frames.

use super::admission;
use super::frame;
use super::handshake::{self, HandshakeError, JOINING};
use crate::transport::certificates::revoked;

use super::peers::{HELLO_TIMEOUT, PeerConnections, RemoteNode};
use super::question::Responder;
use super::report::{self, Reporter};
use super::tunnel::{TUNNEL, Tunnels};
use crate::metrics::class_name;
use crate::os::process::files_max;
use crate::os::socket;
use base::NodeId;
use ingress::evict::EvictOldest;
use node::event::Class;
use node::peer::hello::Hello;
use parking_lot::Mutex;
use startup::LinkRejection;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tls::Stream;
use tokio::io::{AsyncRead, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::{debug, info, warn};

/// Maximum number of concurrent handshakes. It is high because an attacker may open thousands of
/// idle connections per second, and a distant peer must be able to finish its handshake before it
/// is evicted as the oldest.
const HANDSHAKES_MAX: usize = 4096;

/// How long a new handshake is protected from eviction. This allows for a few round trips.
const HANDSHAKE_GRACE: Duration = Duration::from_secs(1);

/// Maximum number of connections per peer and traffic class: one in use, and a few standby
/// connections while that one is unresponsive.
const OPEN_MAX: usize = 8;

const READ_BUFFER_BYTES: usize = 64 << 10;

/// Accepts and serves incoming peer connections.
#[derive(Debug)]
pub(crate) struct PeerAcceptor {
    peers: Arc<PeerConnections>,
    /// The handlers for queries from joining nodes, and for report requests from members.
    responses: Option<(Responder, Arc<dyn Reporter>)>,
    /// The admin socket tunnels. Only `None` in connection tests.
    pub(crate) tunnels: Option<Arc<Tunnels>>,
    handshakes: EvictOldest,
    streams: Mutex<BTreeMap<(NodeId, Class), Arc<InboundStream>>>,
}

/// The incoming frames of one peer and traffic class. Frames are accepted from only one connection
/// at a time.
#[derive(Debug)]
struct InboundStream {
    open: EvictOldest,
    /// The number of the newest connection that has delivered a frame. Frames remaining on older
    /// connections are discarded, and the peer resends them.
    used: tokio::sync::Mutex<u64>,
}

impl PeerAcceptor {
    pub(crate) fn new(
        peers: Arc<PeerConnections>,
        responses: Option<(Responder, Arc<dyn Reporter>)>,
    ) -> Self {
        let files = usize::try_from(files_max()).unwrap_or(usize::MAX);
        let max = (files / 16).clamp(64, HANDSHAKES_MAX);
        let handshakes = EvictOldest::new(max).with_grace(HANDSHAKE_GRACE, max);
        Self { peers, responses, tunnels: None, handshakes, streams: Mutex::default() }
    }

    /// Serves one connection until it closes.
    pub(crate) async fn serve(&self, socket: TcpStream, secure: bool, from: SocketAddr) {
        match self.handshake(socket, secure, from).await {
            Ok(Some((connection, hello, remote))) => self.listen(connection, hello, &remote).await,
            Ok(None) => {}
            // A peer that dials in parallel keeps only the first connection that succeeds.
            Err(HandshakeError::ClosedEarly) => {
                debug!(%from, "peer connection closed before the handshake")
            }
            // Connections can wait in the backlog of a starting node until the peer gives up.
            Err(HandshakeError::Io(why)) if why.kind() == std::io::ErrorKind::BrokenPipe => {
                debug!(%from, "peer connection closed during the handshake")
            }
            Err(why) => {
                if let HandshakeError::Rejected(LinkRejection::OtherIdentity) = why {
                    self.peers.counted.other_cluster.record(self.peers.identity.cluster, from.ip());
                }
                warn!(%from, %why, "rejected peer connection");
            }
        }
    }

    /// Performs the handshake. Returns `None` if the connection needs no further service, because
    /// it carried a single query or a tunnel that has now ended.
    async fn handshake(
        &self,
        socket: TcpStream,
        secure: bool,
        from: SocketAddr,
    ) -> Result<Option<(Stream, Hello, Arc<RemoteNode>)>, HandshakeError> {
        let PeerConnections { options, identity, starter, .. } = &*self.peers;
        socket::tune_peer(&socket, options.silence)?;
        let cluster_identity = || starter.as_ref().and_then(|it| it.machine().record().identity);
        let known_before = cluster_identity();
        let mut is_tunnel = false;
        let exchange = async {
            let security = options.tls.security.as_deref().filter(|_| secure);
            let accepted = timeout(HELLO_TIMEOUT, tls::accept(security, socket)).await?;
            let mut connection = accepted.map_err(HandshakeError::before_hello)?;
            let admit = |hello: &Hello, peer: Option<&_>| self.check_caller(hello, peer, from);
            let mut hello = handshake::as_callee(&mut connection, *identity, admit).await?;
            if hello == TUNNEL {
                is_tunnel = true;
                hello = handshake::as_callee(&mut connection, *identity, admit).await?;
            }
            match &self.responses {
                _ if hello.cluster != JOINING.cluster => {
                    let introduced =
                        handshake::introduce(&mut connection, starter.as_deref(), &hello, false);
                    timeout(HELLO_TIMEOUT, introduced).await??;
                    return Ok(Some((connection, hello)));
                }
                Some((joins, _)) if hello.node == JOINING.node => {
                    joins
                        .respond(&mut connection, identity.hello(JOINING.node, JOINING.class))
                        .await?
                }
                Some((_, reporter)) => {
                    report::respond(&mut connection, hello, &self.peers, &**reporter).await?
                }
                None => {}
            }
            Ok::<_, HandshakeError>(None)
        };
        let greeted =
            self.handshakes.run(from.ip(), exchange).await.ok_or(HandshakeError::Busy)??;
        let Some((connection, hello)) = greeted else { return Ok(None) };
        let remote = self.peers.get_or_add_unknown(hello.node);
        // Check again, because the peer can stall the handshake until after it was removed. From
        // here on, a membership change closes the link.
        self.peers.admit(hello.node, connection.peer()).map_err(HandshakeError::Certificate)?;
        if cluster_identity() != known_before {
            // The link was checked before the cluster identity was known. Close it, and the peer
            // will reconnect.
            return Ok(None);
        }
        if let Some(tunnels) = self.tunnels.as_ref().filter(|_| is_tunnel) {
            return tunnels.serve(connection, hello, from).await.map(|()| None);
        }
        Ok(Some((connection, hello, remote.ok_or(HandshakeError::UnknownNode(hello.node))?)))
    }

    fn check_caller(
        &self,
        hello: &Hello,
        peer: Option<&tls::Peer>,
        from: SocketAddr,
    ) -> Result<(), HandshakeError> {
        let PeerConnections { options, identity, starter, .. } = &*self.peers;
        admission::check_kind(peer, &options.tls).map_err(HandshakeError::Certificate)?;
        if let Some(starter) = starter {
            let is_certified = peer.is_some();
            if !is_certified && self.peers.member(hello.node).is_none() {
                starter.machine().check_stranger(hello).map_err(HandshakeError::Rejected)?;
            }
            let from = from.ip().to_string();
            starter
                .input(|it, now| it.on_hello(now, hello, &from))
                .map_err(HandshakeError::Rejected)?;
        }
        self.peers.admit(hello.node, peer).map_err(HandshakeError::Certificate)?;
        // A server that is waiting for admission derives a cluster ID from its configuration file.
        // It only belongs to another cluster if that cluster has registered a disk.
        if hello.cluster != identity.cluster && hello.registered.is_some() {
            self.peers.counted.other_cluster.record(hello.cluster, from.ip());
        }
        let remote = self.peers.get(hello.node).filter(|_| hello.cluster == identity.cluster);
        match remote.is_some_and(|it| it.is_other_than(hello.incarnation)) {
            true => Err(HandshakeError::Duplicate(hello.node)),
            false => Ok(()),
        }
    }

    async fn listen(&self, connection: Stream, hello: Hello, remote: &RemoteNode) {
        let revoked = revoked(connection.peer());
        let stream = self.stream_of(&hello);
        remote.outbound.iter().for_each(|connection| connection.redial.notify_one());
        remote.link.incoming_opened(hello.class);
        let mut connection = BufReader::with_capacity(READ_BUFFER_BYTES, connection);
        let receiving = stream.open.run_idempotent(async |number| {
            self.receive(&mut connection, &hello, remote, &stream, number).await
        });
        let why = tokio::select! {
            why = receiving => why.map_or("replaced by a newer connection".into(), |why| why.to_string()),
            () = revoked => "the peer's certificate was revoked".into(),
            () = remote.replaced(hello.incarnation) => "another process is now listening at the peer's URL".into(),
            () = remote.retired() => "the peer was removed, changed its address, or must repeat the handshake".into(),
        };
        remote.link.incoming_closed(hello.class);
        info!(
            peer = remote.name,
            class = class_name(hello.class),
            why,
            "incoming peer connection closed"
        );
    }

    fn stream_of(&self, hello: &Hello) -> Arc<InboundStream> {
        let mut streams = self.streams.lock();
        // Remove streams without an open connection.
        streams.retain(|_, stream| Arc::strong_count(stream) > 1);
        let stream = streams.entry((hello.node, hello.class)).or_insert_with(|| {
            Arc::new(InboundStream { open: EvictOldest::new(OPEN_MAX), used: Default::default() })
        });
        Arc::clone(stream)
    }

    async fn receive(
        &self,
        connection: &mut (impl AsyncRead + Unpin),
        hello: &Hello,
        remote: &RemoteNode,
        stream: &InboundStream,
        number: u64,
    ) -> std::io::Error {
        // Report progress within a frame, because one frame may contain many chunks and take
        // minutes on a slow link.
        let on_piece = || {
            if hello.class == Class::Checkpoints {
                self.peers.counted.copy_steps.inc();
            }
        };
        loop {
            match frame::read(connection, on_piece).await {
                Ok(frame) => {
                    // Hold the lock until the frame is queued, so that no frame from an older
                    // connection can follow it.
                    let mut used = stream.used.lock().await;
                    if *used < number {
                        *used = number;
                        stream.open.evict_before(number);
                    } else if *used > number {
                        return std::io::ErrorKind::ConnectionAborted.into();
                    }
                    remote.received.inc_by(frame.len() as u64);
                    match frame::clock_in(&frame) {
                        Some(wall_ms) => self.peers.clocks.report(hello.node, wall_ms),
                        None => self.peers.inbox.push_frame(hello.node, hello.class, frame).await,
                    }
                }
                Err(why) => return why,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::frame::FrameQueue;
    use super::super::peers::{LocalIdentity, PeerOptions};
    use super::*;
    use crate::lane::inbox::Inbox;
    use crate::lane::item::InboxItem;
    use crate::metrics::LiveMetrics;
    use crate::transport::certificates::PeerTls;
    use base::{ClusterId, Incarnation};
    use bytes::Bytes;
    use node::event::Event;
    use std::collections::VecDeque;
    use std::time::Duration;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    const CALLER: NodeId = NodeId(2);
    const CALLEE: NodeId = NodeId(1);

    fn identity(me: NodeId) -> LocalIdentity {
        LocalIdentity { cluster: ClusterId(7), me, incarnation: Incarnation(1) }
    }

    async fn serve(peers: PeerConnections) -> SocketAddr {
        let calls = Arc::new(PeerAcceptor::new(Arc::new(peers), None));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((connection, from)) = listener.accept().await {
                let calls = Arc::clone(&calls);
                tokio::spawn(async move { calls.serve(connection, false, from).await });
            }
        });
        address
    }

    async fn call(at: SocketAddr) -> Stream {
        let mut connection = Stream::Plain(TcpStream::connect(at).await.unwrap());
        handshake::as_caller(&mut connection, identity(CALLER).hello(CALLEE, Class::Bulk))
            .await
            .unwrap();
        connection
    }

    async fn send(connection: &Stream, frame: &'static str) {
        let connection = connection.socket();
        let mut queue = FrameQueue::default();
        queue.push(Bytes::from_static(frame.as_bytes()));
        connection.writable().await.unwrap();
        queue.write(|slices| connection.try_write_vectored(slices)).unwrap();
    }

    /// Waits for the next frame that is delivered to the lane.
    async fn next(inbox: &Inbox) -> Bytes {
        let mut batch = VecDeque::new();
        loop {
            inbox.take(&mut batch);
            let frame = |item| match item {
                InboxItem::Event(Event::Frame { from: CALLER, frame }) => Some(frame),
                _ => None,
            };
            if let Some(frame) = batch.drain(..).find_map(frame) {
                return frame;
            }
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn new_peer_connection_closes_the_old_one_only_on_first_use() {
        let inbox = Arc::new(Inbox::new());
        let counted = LiveMetrics::default();
        let options = PeerOptions { silence: Duration::from_secs(60), tls: PeerTls::default() };
        let (peers, _fresh) =
            PeerConnections::new(identity(CALLEE), options, Vec::new(), &inbox, &counted);
        let address = serve(peers).await;
        let mut old = call(address).await;
        send(&old, "first").await;
        assert_eq!(next(&inbox).await, "first");
        let new = call(address).await;
        send(&old, "the old one lives").await;
        assert_eq!(next(&inbox).await, "the old one lives");
        send(&new, "the new one is used").await;
        assert_eq!(next(&inbox).await, "the new one is used");
        assert_eq!(old.read(&mut [0]).await.unwrap_or(0), 0);
    }

    /// Regression test: two processes that had joined as the same member kept replacing each
    /// other's connections, without any error.
    #[tokio::test]
    async fn peer_connection_from_a_different_incarnation_is_rejected() {
        let options = PeerOptions { silence: Duration::from_secs(60), tls: PeerTls::default() };
        let inbox = Arc::new(Inbox::new());
        let counted = LiveMetrics::default();
        let peers = PeerConnections::new(identity(CALLEE), options, Vec::new(), &inbox, &counted).0;
        let remote = peers.get_or_add_unknown(CALLER).unwrap();
        let address = serve(peers).await;
        let mut early = call(address).await;
        remote.incarnation.send_replace(Some(Incarnation(2)));
        assert_eq!(early.read(&mut [0]).await.unwrap(), 0);
        let mut late = Stream::Plain(TcpStream::connect(address).await.unwrap());
        let rejected =
            handshake::as_caller(&mut late, identity(CALLER).hello(CALLEE, Class::Bulk)).await;
        assert!(matches!(rejected, Err(HandshakeError::Duplicate(CALLER))), "{rejected:?}");
        remote.incarnation.send_replace(None);
        call(address).await;
    }
}
