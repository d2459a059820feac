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

/// First bytes that reveal a TLS client, or the response of a TLS port to plain text.
const TLS_HANDSHAKE: u8 = 0x16;
const HTTP: u8 = b'H';

/// Room for the URLs of a member, of the founders and of some other nodes.
const INTRODUCTION_BYTES_MAX: usize = 32 << 10;

/// The hello of a node that has no cluster yet. No cluster has the id zero.
pub(super) const JOINING: Hello = Hello {
    cluster: ClusterId(0),
    node: NodeId(0),
    incarnation: Incarnation(0),
    to: NodeId(0),
    class: Class::Urgent,
    registered: None,
    introduces: false,
};

/// In place of the receiver in a response: the caller is not the process that answers at its member's peer URL.
const DUPLICATE: NodeId = NodeId(0);

/// Why a peer handshake failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum HandshakeError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Hello(#[from] HelloError),
    #[error("it closed the connection without a response; the log of the other side may say why")]
    ClosedEarly,
    #[error("{0}")]
    Certificate(String),
    #[error("it speaks TLS, but this is an http:// listener")]
    Encrypted,
    #[error("it answers in HTTP: it needs https://, or it is a client port or a member of etcd")]
    NeedsTls,
    #[error("no handshake in time")]
    Slow(#[from] Elapsed),
    #[error("the node {0} is not a member")]
    UnknownNode(NodeId),
    #[error("{0}")]
    Refused(startup::LinkRefusal),
    #[error("it has another disk than the registered one")]
    OtherDisk,
    #[error("too many handshakes at once")]
    Busy,
    #[error("{0}")]
    Dns(#[from] tls::DnsFailure),
    #[error("{why}; its address may be out of date, because {dns}")]
    StaleAddress { why: Box<Self>, dns: tls::DnsFailure },
    #[error(
        "two processes run as the member {0}, and the other one answers at its peer URL; stop one of them"
    )]
    Duplicate(NodeId),
    #[error("no address")]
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

/// Connects to a peer port, and checks that its certificate is that of a node.
pub(super) async fn connect(tls: &PeerTls, url: &Target) -> Result<Stream, HandshakeError> {
    let connection = tls::dial_target(tls.for_dialling(), url).await?;
    admission::check(connection.peer(), tls, std::iter::once(url))
        .map_err(HandshakeError::Certificate)?;
    Ok(connection)
}

/// The dialling side sends first, and gets the hello of the other. The caller applies the timeout.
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

/// The accepting side responds even to a hello that it rejects, so that the other node can log the reason. It does
/// not respond if `admit` rejects the certificate. A hello without a cluster begins a single question,
/// and is returned as it is.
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

/// Exchanges introductions after the hellos, if both sides can, and has the other one judged. The caller applies the timeout.
pub(super) async fn introduce(
    connection: &mut Stream,
    starter: Option<&Starter>,
    theirs: &Hello,
    is_caller: bool,
) -> Result<(), HandshakeError> {
    let Some(starter) = starter.filter(|_| theirs.introduces) else { return Ok(()) };
    let own = starter.machine().introduction();
    send(connection, Vec::new(), &own).await?;
    let other =
        receive(connection, INTRODUCTION_BYTES_MAX).await.map_err(HandshakeError::before_hello)?;
    starter
        .input(|it, now| it.on_link(now, theirs.node, &other, is_caller))
        .map_err(HandshakeError::Refused)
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

/// Sends a hello, and one message behind its length.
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

/// Receives a message that [`send`] has put behind a hello.
pub(super) async fn receive<M: Message + Default>(
    connection: &mut Stream,
    bytes_max: usize,
) -> io::Result<M> {
    let length = connection.read_u32_le().await? as usize;
    if length > bytes_max {
        return Err(io::Error::other("a message is longer than allowed"));
    }
    let mut bytes = vec![0; length];
    connection.read_exact(&mut bytes).await?;
    M::decode(&bytes[..]).map_err(io::Error::other)
}
