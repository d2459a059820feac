//! Lets a node join with nothing but peer URLs, as etcd's members do after `member add`.
//!
//! ```text
//! new node   the hello `JOINING` | length u32 | JoinRequest
//! member     its hello | length u32 | JoinResponse
//! ```
//!
//! The exchange changes nothing: it tells the node the id under which an operator has added it. The node proves with its
//! peer certificate that those URLs are its own.

use super::admission;
use super::handshake::{HandshakeError, JOINING, read_hello, receive, send};
use super::peers::{HELLO_TIMEOUT, PeerConnections};
use crate::auth::probe::Probe;
use crate::config::{Joining, Member, ProtocolKind, ServerConfig, Supported, Version};
use crate::error::ServerError;
use crate::transport::certificates::{PeerTls, TlsContexts};
use base::NodeId;
use base::limits::{MEMBERS_MAX, URL_BYTES_MAX, URLS_MAX};
use futures_util::stream::{FuturesUnordered, StreamExt};
use prost::Message;
use std::time::Duration;
use std::{io, iter};
use tls::{Stream, Target};
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

/// How long a node tries to join, how long one member may take, and the pause between rounds.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(8);
const PAUSE: Duration = Duration::from_millis(500);

/// For how long the members may say that the node is unknown, because they have not applied its addition yet.
const UNKNOWN_TIMEOUT: Duration = Duration::from_secs(5);

const REQUEST_BYTES_MAX: usize = URLS_MAX * (URL_BYTES_MAX + 4);
const RESPONSE_BYTES_MAX: usize = MEMBERS_MAX * 2 * REQUEST_BYTES_MAX;

#[derive(Clone, PartialEq, Message)]
struct JoinRequest {
    #[prost(string, repeated, tag = "1")]
    peer_urls: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
struct JoinResponse {
    /// Why the node cannot join; the other fields are then empty.
    #[prost(string, tag = "1")]
    refusal: String,
    #[prost(uint64, tag = "2")]
    id: u64,
    #[prost(string, tag = "3")]
    protocol: String,
    #[prost(message, repeated, tag = "4")]
    members: Vec<proto::etcdserverpb::Member>,
    #[prost(uint32, tag = "5")]
    cluster_version: u32,
}

/// Asks the other members of `config.initial_cluster` under which id this node was added.
///
/// # Errors
/// No member answered in a minute, or they know no added member with this node's peer URLs.
pub async fn join_by_peer_urls(config: &ServerConfig) -> Result<Joining, ServerError> {
    let tls = TlsContexts::load(config)?.peer;
    let own_name = config.listed_as.as_ref().unwrap_or(&config.name);
    let (own, others): (Vec<_>, Vec<_>) =
        config.initial_cluster.iter().partition(|(name, _)| name == own_name);
    let request =
        JoinRequest { peer_urls: own.into_iter().flat_map(|(_, urls)| urls.clone()).collect() };
    let targets: Vec<_> =
        others.into_iter().flat_map(|(_, urls)| urls).map(|url| Target::new(url)).collect();
    if targets.is_empty() {
        return Err(ServerError::Join(
            "--initial-cluster names no other member\n  try: the --initial-cluster that `member add` has printed, or \
             --join HOST:PORT with the client address of a member"
                .into(),
        ));
    }
    let began = Instant::now();
    loop {
        let attempt =
            async |target| (target, timeout(ATTEMPT_TIMEOUT, ask(&tls, target, &request)).await);
        let mut attempts: FuturesUnordered<_> = targets.iter().map(attempt).collect();
        let (mut failures, mut limit) = (Vec::new(), JOIN_TIMEOUT);
        while let Some((target, outcome)) = attempts.next().await {
            match outcome.unwrap_or(Err(HandshakeError::Slow)) {
                Ok(joining) => return check_name(&config.name, joining),
                Err(HandshakeError::Join(why)) => {
                    failures.push(format!("{}: {why}", target.url()));
                    limit = UNKNOWN_TIMEOUT;
                }
                Err(why) => failures.push(format!("{}: {why}", target.url())),
            }
        }
        if began.elapsed() >= limit {
            return Err(ServerError::Join(format!("\n  {}", failures.join("\n  "))));
        }
        info!(why = failures.join("; "), "cannot join the cluster yet; retrying");
        sleep(PAUSE).await;
    }
}

fn check_name(name: &str, joining: Joining) -> Result<Joining, ServerError> {
    if joining.members.iter().any(|member| member.name == name) {
        return Err(ServerError::Join(format!(
            "another member is called {name:?}\n  try: another --name"
        )));
    }
    info!(member = %joining.me, cluster = %joining.cluster, "joined the cluster");
    Ok(joining)
}

async fn ask(
    tls: &PeerTls,
    target: &Target,
    request: &JoinRequest,
) -> Result<Joining, HandshakeError> {
    let mut connection = tls::dial_target(tls.for_dialling(), target).await?;
    admission::check(connection.peer(), tls, iter::once(target))
        .map_err(HandshakeError::Certificate)?;
    send(&mut connection, JOINING.encode(), request).await?;
    let cluster = read_hello(&mut connection).await?.cluster;
    let JoinResponse { refusal, id, protocol, members, cluster_version } =
        receive(&mut connection, RESPONSE_BYTES_MAX).await?;
    let protocol = ProtocolKind::named(&protocol).ok_or(HandshakeError::Join(refusal))?;
    let version = Version(u16::try_from(cluster_version).unwrap_or(u16::MAX));
    Supported::BUILD.check(version).map_err(|why| HandshakeError::Join(why.to_string()))?;
    let members = members.into_iter().map(|it| Member::new(NodeId(it.id), it.name, it.peer_urls));
    Ok(Joining { cluster, me: NodeId(id), protocol, members: members.collect() })
}

/// Answers a node that has sent the hello [`JOINING`].
pub(super) async fn answer(
    connection: &mut Stream,
    peers: &PeerConnections,
    probe: &Probe,
) -> Result<(), HandshakeError> {
    let request = timeout(HELLO_TIMEOUT, receive(connection, REQUEST_BYTES_MAX));
    let JoinRequest { peer_urls } = request.await.map_err(|_| HandshakeError::Slow)??;
    // The certificate is checked first, so that a stranger learns nothing about the members.
    let targets: Vec<_> = peer_urls.iter().map(|url| Target::new(url)).collect();
    let is_own = |target| {
        admission::check(connection.peer(), &peers.options.tls, iter::once(target)).is_ok()
    };
    let own_urls: Vec<_> =
        targets.iter().filter(|target| is_own(target)).map(Target::url).collect();
    let outcome = match admission::check(connection.peer(), &peers.options.tls, targets.iter()) {
        Ok(()) => {
            let (protocol, members) = probe.members().await.map_err(io::Error::other)?;
            let version = probe.node_status().await.map_err(io::Error::other)?.version.cluster;
            admit(&own_urls, (protocol, version), members)
        }
        Err(why) => Err(why),
    };
    let refused = |refusal| JoinResponse { refusal, ..JoinResponse::default() };
    let hello = peers.identity.hello(JOINING.node, JOINING.class).encode();
    let response = outcome.clone().unwrap_or_else(refused);
    timeout(ATTEMPT_TIMEOUT, send(connection, hello, &response))
        .await
        .map_err(|_| HandshakeError::Slow)??;
    outcome
        .map(drop)
        .map_err(|why| HandshakeError::Join(why.lines().next().unwrap_or_default().into()))
}

/// A member that has run before has made promises that a node without data does not know.
fn admit(
    urls: &[&str],
    (protocol, version): (ProtocolKind, Version),
    members: Vec<Member>,
) -> Result<JoinResponse, String> {
    let added = members
        .iter()
        .find(|member| member.peer_urls.iter().any(|url| urls.contains(&url.as_str())));
    let Some(Member { id, name, .. }) = added else {
        let urls = urls.join(",");
        return Err(format!(
            "no member has the peer URL {urls}\n  try: trimaran member add NAME --peer-urls {urls}"
        ));
    };
    if !name.is_empty() {
        return Err(format!(
            "member {name:?} has this peer URL and has already been started\n  try: its own data directory; if that is \
             lost, `trimaran member remove {id}` and `member add` again"
        ));
    }
    let id = id.0;
    let to_wire = |Member { id, name, peer_urls, .. }| proto::etcdserverpb::Member {
        id: id.0,
        name,
        peer_urls,
        ..Default::default()
    };
    let members = members.into_iter().map(to_wire).collect();
    let (protocol, cluster_version) = (protocol.name().into(), version.0.into());
    Ok(JoinResponse { refusal: String::new(), id, protocol, members, cluster_version })
}
