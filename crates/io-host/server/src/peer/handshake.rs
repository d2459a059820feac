//! The handshake in which both ends of a peer connection identify themselves.

use super::admission;
use super::peers::{HELLO_TIMEOUT, LocalIdentity};
use crate::lane::starter::Starter;
use crate::transport::certificates::PeerTls;
use base::{ClusterId, Incarnation, NodeId};
use node::event::Class;
use node::peer::hello::{Hello, HelloError};
use prost::Message;
use std::io;
use tls::{Stream, Target};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

/// First bytes that identify a TLS client, or a TLS port's HTTP response to a plaintext connection.
const TLS_HANDSHAKE: u8 = 0x16;
const HTTP: u8 = b'H';

/// Maximum size of an introduction. It has to hold the URLs of a member, of the initial members,
/// and of several other nodes.
const INTRODUCTION_BYTES_MAX: usize = 32 << 10;

/// The hello of a node that has not joined a cluster yet. Zero is never a valid cluster ID.
pub(super) const JOINING: Hello = Hello {
    cluster: ClusterId(0),
    node: NodeId(0),
    incarnation: Incarnation(0),
    to: NodeId(0),
    class: Class::Urgent,
    registered: None,
    introduces: false,
};

/// Sent as the recipient of a hello response, to signal that a different process is listening at
/// the caller's peer URL.
const DUPLICATE: NodeId = NodeId(0);

/// The reason why a peer handshake failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum HandshakeError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Hello(#[from] HelloError),
    #[error("the peer closed the connection without responding; check its log for the reason")]
    ClosedEarly,
    #[error("{0}")]
    Certificate(String),
    #[error("received a TLS handshake on an http:// listener")]
    Encrypted,
    #[error(
        "received an HTTP response: the URL may need https://, or may point to a client port or \
         an etcd member"
    )]
    NeedsTls,
    #[error("the handshake timed out")]
    Slow(#[from] Elapsed),
    #[error("node {0} is not a member of the cluster")]
    UnknownNode(NodeId),
    #[error("{0}")]
    Rejected(startup::LinkRejection),
    #[error("the peer's disk is not the one registered for that member")]
    OtherDisk,
    #[error("too many concurrent handshakes")]
    Busy,
    #[error("{0}")]
    Dns(#[from] tls::DnsFailure),
    #[error("{why}; the peer's address may be out of date, because {dns}")]
    StaleAddress { why: Box<Self>, dns: tls::DnsFailure },
    #[error(
        "two processes are running as member {0}, and the other process is listening at the \
         member's peer URL; stop one of them"
    )]
    Duplicate(NodeId),
    #[error("the peer has no known address")]
    NoAddress,
}

impl HandshakeError {
    /// Classifies an I/O error that occurred before the first byte of the hello.
    pub(super) fn before_hello(why: io::Error) -> Self {
        match why.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => Self::ClosedEarly,
            _ => Self::Io(why),
        }
    }
}

/// Connects to a peer port, and checks that the peer presents a node certificate.
pub(super) async fn connect(tls: &PeerTls, url: &Target) -> Result<Stream, HandshakeError> {
    let connection = tls::dial_target(tls.for_dialling(), url).await?;
    admission::check(connection.peer(), tls, std::iter::once(url))
        .map_err(HandshakeError::Certificate)?;
    Ok(connection)
}

/// Performs the dialling side of the handshake, which sends its hello first, and returns the peer's
/// hello. The caller must apply a timeout.
pub(super) async fn as_caller(
    connection: &mut Stream,
    own: Hello,
) -> Result<Hello, HandshakeError> {
    connection.write_all(&own.encode()).await?;
    let theirs = read_hello(connection).await?;
    if theirs.to == DUPLICATE {
        return Err(HandshakeError::Duplicate(own.node));
    }
    theirs.check(&own)?;
    if theirs.node == own.to { Ok(theirs) } else { Err(HelloError::WrongNode(theirs.node).into()) }
}

/// Performs the accepting side of the handshake.
///
/// This responds even to a hello that it rejects, so that the other node can log the reason. It
/// does not respond if `admit` rejects the certificate. A hello without a cluster ID starts a
/// one-off query, and is returned unchecked.
pub(super) async fn as_callee(
    connection: &mut Stream,
    us: LocalIdentity,
    admit: impl Fn(&Hello, Option<&tls::Peer>) -> Result<(), HandshakeError>,
) -> Result<Hello, HandshakeError> {
    let exchange = async {
        let theirs = read_hello(connection).await?;
        if theirs.cluster == JOINING.cluster {
            return Ok(theirs);
        }
        let admitted = admit(&theirs, connection.peer());
        if matches!(admitted, Err(HandshakeError::Duplicate(_))) {
            connection.write_all(&us.hello(DUPLICATE, theirs.class).encode()).await?;
        }
        admitted?;
        let own = us.hello(theirs.node, theirs.class);
        connection.write_all(&own.encode()).await?;
        theirs.check(&own)?;
        Ok(theirs)
    };
    timeout(HELLO_TIMEOUT, exchange).await?
}

/// Exchanges introductions after the hellos, and passes the peer's introduction to the startup
/// state machine for validation. The caller must apply a timeout.
pub(super) async fn introduce(
    connection: &mut Stream,
    starter: Option<&Starter>,
    theirs: &Hello,
    is_caller: bool,
) -> Result<(), HandshakeError> {
    let Some(starter) = starter else { return Ok(()) };
    if !theirs.introduces {
        return Err(HandshakeError::Rejected(startup::LinkRejection::EarlierRelease));
    }
    let own = starter.machine().introduction();
    send(connection, Vec::new(), &own).await?;
    let other =
        receive(connection, INTRODUCTION_BYTES_MAX).await.map_err(HandshakeError::before_hello)?;
    starter
        .input(|it, now| it.on_link(now, theirs.node, &other, is_caller))
        .map_err(HandshakeError::Rejected)
}

pub(super) async fn read_hello(connection: &mut Stream) -> Result<Hello, HandshakeError> {
    let mut bytes = [0; Hello::BYTES];
    let (first, rest) = bytes.split_at_mut(1);
    if connection.read(first).await.map_err(HandshakeError::before_hello)? == 0 {
        return Err(HandshakeError::ClosedEarly);
    }
    match first {
        [TLS_HANDSHAKE] => return Err(HandshakeError::Encrypted),
        [HTTP] => return Err(HandshakeError::NeedsTls),
        _ => {}
    }
    connection.read_exact(rest).await?;
    Ok(Hello::decode(&bytes)?)
}

/// Sends a hello, followed by one length-prefixed message.
pub(super) async fn send(
    connection: &mut Stream,
    mut hello: Vec<u8>,
    message: &impl Message,
) -> io::Result<()> {
    hello.extend((message.encoded_len() as u32).to_le_bytes());
    message.encode_raw(&mut hello);
    connection.write_all(&hello).await?;
    connection.flush().await
}

/// Receives the length-prefixed message that [`send`] writes after a hello.
pub(super) async fn receive<M: Message + Default>(
    connection: &mut Stream,
    bytes_max: usize,
) -> io::Result<M> {
    let length = connection.read_u32_le().await? as usize;
    if length > bytes_max {
        return Err(io::Error::other("message exceeds the maximum size"));
    }
    let mut bytes = vec![0; length];
    connection.read_exact(&mut bytes).await?;
    M::decode(&bytes[..]).map_err(io::Error::other)
}
