//! Maintains outgoing peer connections: dials, performs the handshake, sends frames and reconnects.
//! When the node suspects that a connection is dead, this also dials a standby connection.

use super::frame;
use super::handshake::{self, HandshakeError};
use super::peers::{NewPeers, PeerConnections, PeerOptions, RemoteNode};
use crate::lane::event_loop::Execution;
use crate::metrics::class_name;
use crate::os::{clock, socket};
use crate::transport::certificates::revoked;
use base::prng::Prng;
use futures_util::stream::{FuturesUnordered, StreamExt};
use ingress::task;
use node::event::{Class, Connections};
use node::peer::hello::{Hello, HelloError};
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tls::{Stream, Target};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};

const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// After this many consecutive refused connections, a peer is considered down and is dialled less
/// often. When it restarts, its incoming connection ends the backoff.
const REFUSED_DIALS_MAX: u32 = 20;
const PAUSE_WHEN_DOWN: Duration = Duration::from_secs(1);

/// A connection that lasts this long resets the backoff.
const GOOD_AFTER: Duration = Duration::from_secs(1);

/// Maximum number of parallel connection attempts. The kernel retransmits a SYN with increasing
/// backoff, so staggered attempts ensure that one is sent soon after an outage ends.
const ATTEMPTS_MAX: usize = 4;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(500);

/// Timeout for one connection attempt. It allows for several round trips through full queues.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long an attempt waits for DNS to return a first address. The lookup continues in the
/// background, and a later attempt uses its result.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a node reports its wall clock to each peer, for up to [`CLOCK_PEERS`] peers. With more
/// peers, the interval grows proportionally.
const CLOCK_INTERVAL: Duration = Duration::from_secs(1);
const CLOCK_PEERS: usize = 4;

/// Spawns one connection task per traffic class for every new peer.
pub(crate) async fn dial(peers: Arc<PeerConnections>, mut new_peers: NewPeers, seed: u64) {
    let mut prng = Prng::new(seed);
    while let Some(remote) = new_peers.recv().await {
        for class in Class::ALL {
            let peers = Arc::clone(&peers);
            let remote = Arc::clone(&remote);
            let prng = prng.fork();
            task::spawn(async move {
                tokio::select! {
                    () = maintain_connection(&peers, class, &remote, prng) => {}
                    () = remote.retired() => {}
                }
            });
        }
    }
}

/// Keeps a connection to the peer open, reconnecting with backoff. Runs until it is cancelled.
async fn maintain_connection(
    peers: &PeerConnections,
    class: Class,
    remote: &RemoteNode,
    mut prng: Prng,
) {
    let mut pause = PAUSE_MIN;
    let mut last_failure = String::new();
    let mut refused_dials = 0_u32;
    loop {
        let began = Instant::now();
        let opened = open(peers, class, remote).await;
        if class == Class::Urgent {
            let is_unresolved = remote.urls.iter().any(|url| url.dns_failure().is_some());
            remote.unresolved.set((opened.is_err() && is_unresolved).into());
        }
        let is_refused = matches!(&opened, Err(HandshakeError::Io(why)) if why.kind() == io::ErrorKind::ConnectionRefused);
        refused_dials = if is_refused { refused_dials.saturating_add(1) } else { 0 };
        match opened {
            Ok(connection) => {
                last_failure.clear();
                let mut next = Some(connection);
                while let Some(connection) = next {
                    next = send_loop(connection, peers, class, remote).await;
                }
            }
            Err(why) => {
                report_closed(class, remote);
                log_failure(&mut last_failure, &why, class, remote);
            }
        }
        pause = if began.elapsed() > GOOD_AFTER { PAUSE_MIN } else { PAUSE_MAX.min(pause * 2) };
        if refused_dials >= REFUSED_DIALS_MAX {
            pause = PAUSE_WHEN_DOWN;
        }
        tokio::select! {
            () = sleep(prng.span(pause / 2, pause)) => {}
            () = remote.connection(class).redial.notified() => pause = PAUSE_MIN,
        }
    }
}

/// Starts staggered connection attempts, and returns the result of the first one that finishes.
async fn open(
    peers: &PeerConnections,
    class: Class,
    remote: &RemoteNode,
) -> Result<Stream, HandshakeError> {
    let mut attempts = FuturesUnordered::new();
    let mut begun = 0;
    loop {
        if attempts.len() < ATTEMPTS_MAX {
            attempts.push(attempt(peers, class, remote, begun));
            begun += 1;
        }
        tokio::select! {
            Some(outcome) = attempts.next() => return outcome,
            () = sleep(ATTEMPT_PAUSE) => {}
            () = remote.connection(class).redial.notified() => {}
        }
    }
}

/// Tries the peer's addresses until a handshake succeeds. Each attempt starts with a different
/// address.
async fn attempt(
    peers: &PeerConnections,
    class: Class,
    remote: &RemoteNode,
    number: usize,
) -> Result<Stream, HandshakeError> {
    let mut outcome = Err(HandshakeError::NoAddress);
    let count = remote.urls.len();
    for url in remote.urls.iter().cycle().skip(number % count.max(1)).take(count) {
        outcome = resolve_and_call(peers, remote, class, url).await;
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

/// Resolves the URL and connects to it, with a separate timeout for each step. The error mentions
/// DNS if a failed lookup may be the cause.
async fn resolve_and_call(
    peers: &PeerConnections,
    to: &RemoteNode,
    class: Class,
    url: &Target,
) -> Result<Stream, HandshakeError> {
    url.resolve(LOOKUP_TIMEOUT).await?;
    let outcome = timeout(ATTEMPT_TIMEOUT, call(peers, to, class, url)).await;
    outcome.unwrap_or_else(|late| Err(late.into())).map_err(|why| match url.dns_failure() {
        Some(dns) => HandshakeError::StaleAddress { why: Box::new(why), dns },
        None => why,
    })
}

async fn call(
    peers: &PeerConnections,
    to: &RemoteNode,
    class: Class,
    url: &Target,
) -> Result<Stream, HandshakeError> {
    let PeerOptions { silence, tls } = &peers.options;
    let mut connection = handshake::connect(tls, url).await?;
    socket::tune_peer(connection.socket(), *silence)?;
    let registered = *to.registered.borrow();
    let hello =
        Hello { registered: registered.map(Into::into), ..peers.identity.hello(to.id, class) };
    let theirs = handshake::as_caller(&mut connection, hello).await?;
    handshake::introduce(&mut connection, peers.starter.as_deref(), &theirs, true).await?;
    let incarnation = theirs.incarnation;
    if class == Class::Urgent {
        to.incarnation.send_replace(Some(incarnation));
    }
    // The peer's registered disk may have become known during the handshake. Fail, so that the next
    // attempt sends it in the hello.
    if registered.is_none() && to.registered.borrow().is_some_and(|it| it != incarnation) {
        return Err(HandshakeError::OtherDisk);
    }
    Ok(connection)
}

/// Logs a failure only if it differs from the previous one.
fn log_failure(last: &mut String, failure: &HandshakeError, class: Class, remote: &RemoteNode) {
    let why = failure.to_string();
    match failure {
        _ if *last == why => {}
        HandshakeError::Duplicate(_) => {
            error!(peer = remote.name, why, "peer rejected this process as a duplicate")
        }
        // etcd start scripts search the log for this field.
        HandshakeError::Hello(HelloError::Cluster(_)) => warn!(
            peer = remote.name,
            why,
            error = "cluster ID mismatch",
            "failed to connect to peer; retrying"
        ),
        _ => info!(
            peer = remote.name,
            class = class_name(class),
            why,
            "failed to connect to peer; retrying"
        ),
    }
    *last = why;
}

/// Sends frames until the connection breaks or the node replaces it. Returns the replacement, if
/// any.
async fn send_loop(
    connection: Stream,
    peers: &PeerConnections,
    class: Class,
    remote: &RemoteNode,
) -> Option<Stream> {
    let send_queue = &remote.connection(class).send_queue;
    let revoked = revoked(connection.peer());
    let (mut reading, writing) = connection.one_way();
    let writing = Arc::new(writing);
    let orders = remote.orders();
    send_queue.open(&writing);
    if class == Class::Urgent {
        remote.link.outgoing_opened();
    }
    let why = tokio::select! {
        why = send_queue.send_loop(&writing) => why,
        why = reading.end() => why,
        never = report_clock(peers, remote), if class == Class::Urgent => match never {},
        () = revoked => io::Error::other("the peer's certificate was revoked"),
        next = successor(orders, peers, class, remote) => {
            let lost = send_queue.close();
            socket::abort(writing.socket());
            info!(peer = remote.name, class = class_name(class), lost, "replaced unresponsive peer connection");
            return Some(next);
        }
    };
    let lost = send_queue.close();
    report_closed(class, remote);
    info!(peer = remote.name, class = class_name(class), %why, lost, "outgoing peer connection closed");
    None
}

/// Periodically sends this node's wall clock to the peer, which uses it to expire the tokens that
/// this node issued.
async fn report_clock(peers: &PeerConnections, remote: &RemoteNode) -> Infallible {
    loop {
        let frame = frame::of_clock(clock::wall_ms());
        remote.connection(Class::Urgent).send_queue.push(Execution::Deferred, frame);
        sleep(
            CLOCK_INTERVAL * u32::try_from(peers.count().div_ceil(CLOCK_PEERS)).unwrap_or(1).max(1),
        )
        .await;
    }
}

/// Returns a replacement for the open connection. It is only dialled when the node requests it.
async fn successor(
    mut orders: watch::Receiver<Connections>,
    peers: &PeerConnections,
    class: Class,
    remote: &RemoteNode,
) -> Stream {
    let mut kept = orders.clone();
    // Ignore the instruction that applied to the previous connection.
    let _ = orders.changed().await;
    loop {
        let _ = orders.wait_for(|wanted| *wanted != Connections::Keep).await;
        tokio::select! {
            connection = dial_standby(&mut orders, peers, class, remote) => return connection,
            _ = kept.wait_for(|wanted| *wanted == Connections::Keep) => {}
        }
    }
}

/// Keeps a standby connection established, and returns it when the node requests the switch.
async fn dial_standby(
    orders: &mut watch::Receiver<Connections>,
    peers: &PeerConnections,
    class: Class,
    remote: &RemoteNode,
) -> Stream {
    'dial: loop {
        let Ok(mut connection) = open(peers, class, remote).await else {
            sleep(PAUSE_MAX).await;
            continue;
        };
        while *orders.borrow_and_update() != Connections::Replace {
            remote.link.greeted();
            tokio::select! {
                _ = orders.changed() => {}
                _ = end_of(&mut connection) => continue 'dial,
            }
        }
        return connection;
    }
}

fn report_closed(class: Class, remote: &RemoteNode) {
    if class == Class::Urgent {
        remote.incarnation.send_replace(None);
        remote.link.outgoing_closed();
    }
}

/// Waits for the connection to close. The peer sends nothing after the handshake, so any data is an
/// error.
async fn end_of(connection: &mut (impl AsyncRead + Unpin)) -> io::Error {
    match connection.read(&mut [0]).await {
        Ok(0) => io::ErrorKind::UnexpectedEof.into(),
        Ok(_) => {
            io::Error::new(io::ErrorKind::InvalidData, "the peer sent data on a one-way connection")
        }
        Err(why) => why,
    }
}

#[cfg(test)]
mod tests {
    use super::super::peers::LocalIdentity;
    use super::*;
    use crate::lane::inbox::Inbox;
    use crate::lane::item::InboxItem;
    use crate::metrics::LiveMetrics;
    use crate::transport::certificates::PeerTls;
    use base::{ClusterId, Incarnation, NodeId};
    use bytes::Bytes;
    use node::event::Event;
    use node::lane::boot::Peer;
    use node::peer::hello::Hello;
    use std::collections::VecDeque;
    use tokio::net::TcpListener;

    const PEER: NodeId = NodeId(2);

    /// A dialling node, and a listener that acts as its peer.
    struct Pair {
        peers: Arc<PeerConnections>,
        inbox: Arc<Inbox>,
        far: TcpListener,
    }

    impl Pair {
        async fn new() -> Self {
            let far = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let urls = vec![format!("http://{}", far.local_addr().unwrap())];
            let known = vec![Peer::new(PEER, "far".into(), urls)];
            let inbox = Arc::new(Inbox::new());
            let options = PeerOptions { silence: Duration::from_secs(60), tls: PeerTls::default() };
            let (peers, new_peers) = PeerConnections::new(
                identity(NodeId(1)),
                options,
                known,
                &inbox,
                &LiveMetrics::default(),
            );
            let peers = Arc::new(peers);
            tokio::spawn(dial(Arc::clone(&peers), new_peers, 7));
            Self { peers, inbox, far }
        }

        /// Accepts the next connection of the bulk class.
        async fn handshake(&self) -> Stream {
            loop {
                let mut connection = Stream::Plain(self.far.accept().await.unwrap().0);
                let hello =
                    handshake::as_callee(&mut connection, identity(PEER), |_, _| Ok(())).await;
                match hello.map(|hello| hello.class) {
                    Ok(Class::Bulk) => return connection,
                    // Keep the connections of the other classes open.
                    _ => drop(tokio::spawn(async move {
                        tokio::io::copy(&mut connection, &mut tokio::io::sink()).await
                    })),
                }
            }
        }

        /// Waits until the node receives a matching event.
        async fn hears(&self, wanted: impl Fn(&Event) -> bool) {
            let mut batch = VecDeque::new();
            loop {
                self.inbox.take(&mut batch);
                let found = |item| matches!(item, InboxItem::Event(event) if wanted(&event));
                if batch.drain(..).any(found) {
                    return;
                }
                tokio::task::yield_now().await;
            }
        }

        async fn is_open(&self) {
            self.hears(|event| matches!(event, Event::FramesLost { class: Class::Bulk, .. })).await;
        }

        fn send(&self, frame: &'static str) {
            self.peers.send(
                Execution::Inline,
                PEER,
                Class::Bulk,
                Bytes::from_static(frame.as_bytes()),
            );
        }
    }

    fn identity(me: NodeId) -> LocalIdentity {
        LocalIdentity { cluster: ClusterId(7), me, incarnation: Incarnation(1) }
    }

    #[tokio::test]
    async fn second_connection_replaces_the_first_or_is_closed_as_instructed() {
        let pair = Pair::new().await;
        let mut old = pair.handshake().await;
        pair.is_open().await;
        for wanted in [Connections::Keep, Connections::Replace] {
            pair.peers.connect(PEER, Connections::DialSpare);
            let mut new = pair.handshake().await;
            pair.hears(|event| matches!(event, Event::SpareConnected { peer: PEER })).await;
            pair.send("over the old one");
            assert_eq!(frame::read(&mut old, || {}).await.unwrap(), "over the old one");
            pair.peers.connect(PEER, wanted);
            if wanted == Connections::Keep {
                assert_eq!(end_of(&mut new).await.kind(), io::ErrorKind::UnexpectedEof);
            } else {
                pair.is_open().await;
                pair.send("over the new one");
                assert_eq!(frame::read(&mut new, || {}).await.unwrap(), "over the new one");
                end_of(&mut old).await;
            }
        }
    }

    /// A SYN may be lost, and the kernel is slow to retransmit it.
    #[tokio::test]
    async fn unanswered_dial_attempt_does_not_block_the_next_one() {
        let pair = Pair::new().await;
        let mut attempts = Vec::new();
        for _ in 0..=Class::COUNT {
            let (mut connection, _) = pair.far.accept().await.unwrap();
            connection.read_exact(&mut [0; Hello::BYTES]).await.unwrap();
            attempts.push(connection);
        }
        // Two of these attempts are for the same class, and none has been abandoned.
        for connection in attempts {
            assert_eq!(
                connection.try_read(&mut [0]).unwrap_err().kind(),
                io::ErrorKind::WouldBlock
            );
        }
    }
}
