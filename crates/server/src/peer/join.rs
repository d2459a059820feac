//! Lets a node join with nothing but peer URLs, as etcd's members do after `member add`.
//!
//! ```text
//! new node   the hello `JOINING` | length u32 | JoinRequest
//! member     its hello | length u32 | JoinResponse
//! ```
//!
//! The exchange changes nothing: it tells the node the id of the member at its peer URLs. The node proves with its
//! peer certificate that those URLs are its own. If that member has had another disk, the lane has it replaced.

use super::admission;
use super::handshake::{HandshakeError, JOINING, read_hello, receive, send};
use super::peers::{HELLO_TIMEOUT, PeerConnections};
use crate::auth::probe::Probe;
use crate::config::{
    Joining, Member, ProtocolKind, RESTORED_FROM, ServerConfig, Supported, Version, awaits_peers,
    origin_in,
};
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

/// How often a founder without a vote asks for its id. A new cluster has begun before the first time.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

const REQUEST_BYTES_MAX: usize = URLS_MAX * (URL_BYTES_MAX + 4) + 2;
const RESPONSE_BYTES_MAX: usize = MEMBERS_MAX * 2 * REQUEST_BYTES_MAX;

#[derive(Clone, PartialEq, Message)]
struct JoinRequest {
    #[prost(string, repeated, tag = "1")]
    peer_urls: Vec<String>,
    /// The node runs already, and a refusal is no fault.
    #[prost(bool, tag = "2")]
    is_check: bool,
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
    /// The token with which the cluster began, if the member knows it.
    #[prost(string, tag = "6")]
    token: String,
}

/// What a member has answered.
struct Admission {
    joining: Joining,
    token: String,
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
    let peer_urls = own.into_iter().flat_map(|(_, urls)| urls.clone()).collect();
    let request = JoinRequest { peer_urls, is_check: false };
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
        let mut failures = Vec::new();
        let mut limit = JOIN_TIMEOUT;
        while let Some((target, outcome)) = attempts.next().await {
            match outcome.unwrap_or(Err(HandshakeError::Slow)) {
                Ok(Admission { joining, .. }) => {
                    check_name(config, &joining)?;
                    info!(member = %joining.me, cluster = %joining.cluster, "joined the cluster");
                    return Ok(joining);
                }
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

/// A node on an empty disk computes the ids with which its cluster began. If it has been replaced before, or the cluster
/// was restored, no peer may accept those. So it asks by peer URL until it votes, and returns [`ServerError::Rejoin`] if
/// the answer differs.
pub(crate) async fn find_current_id(config: &ServerConfig) -> Option<ServerError> {
    let own = origin_in(&config.data_dir).filter(|it| !it.has_joined)?;
    let restored = format!("{}{RESTORED_FROM}", own.token);
    let differs = |Admission { joining, token }: &Admission| match joining.cluster {
        same if same == own.cluster => joining.me != own.node,
        _ => token.starts_with(&restored),
    };
    let (own_member, others): (Vec<_>, Vec<_>) =
        own.members.iter().partition(|it| it.id == own.node);
    let peer_urls = own_member.first()?.urls.clone();
    let targets: Vec<_> =
        others.iter().flat_map(|it| &it.urls).map(|url| Target::new(url)).collect();
    let request = JoinRequest { peer_urls, is_check: true };
    loop {
        sleep(CHECK_INTERVAL).await;
        if !awaits_peers(&config.data_dir) {
            return None;
        }
        let Ok(TlsContexts { peer: tls, .. }) = TlsContexts::load(config) else { continue };
        let attempt = |target| timeout(ATTEMPT_TIMEOUT, ask(&tls, target, &request));
        let mut attempts: FuturesUnordered<_> = targets.iter().map(attempt).collect();
        while let Some(outcome) = attempts.next().await {
            if let Ok(Ok(found)) = outcome
                && differs(&found)
                && check_name(config, &found.joining).is_ok()
                && awaits_peers(&config.data_dir)
            {
                let joining = Box::new(found.joining);
                return Some(ServerError::Rejoin { joining, token: Some(found.token) });
            }
        }
    }
}

/// A node takes the place of a member that has run before only under that member's name.
fn check_name(config: &ServerConfig, joining: &Joining) -> Result<(), ServerError> {
    for Member { id, name, .. } in &joining.members {
        let is_own = *name == config.name || config.listed_as.as_ref() == Some(name);
        if *id != joining.me && *name == config.name {
            return Err(ServerError::Join(format!(
                "another member is called {name:?}\n  try: another --name"
            )));
        }
        if *id == joining.me && !name.is_empty() && !is_own {
            return Err(ServerError::Join(format!(
                "member {name:?} has this peer URL and has already been started\n  try: --name {name}, if this \
                 node replaces it"
            )));
        }
    }
    Ok(())
}

async fn ask(
    tls: &PeerTls,
    target: &Target,
    request: &JoinRequest,
) -> Result<Admission, HandshakeError> {
    let mut connection = tls::dial_target(tls.for_dialling(), target).await?;
    admission::check(connection.peer(), tls, iter::once(target))
        .map_err(HandshakeError::Certificate)?;
    send(&mut connection, JOINING.encode(), request).await?;
    let cluster = read_hello(&mut connection).await?.cluster;
    let JoinResponse { refusal, id, protocol, members, cluster_version, token } =
        receive(&mut connection, RESPONSE_BYTES_MAX).await?;
    let protocol = ProtocolKind::named(&protocol).ok_or(HandshakeError::Join(refusal))?;
    let version = Version(u16::try_from(cluster_version).unwrap_or(u16::MAX));
    Supported::BUILD.check(version).map_err(|why| HandshakeError::Join(why.to_string()))?;
    let members = members.into_iter().map(|it| Member::new(NodeId(it.id), it.name, it.peer_urls));
    let joining = Joining { cluster, me: NodeId(id), protocol, members: members.collect() };
    Ok(Admission { joining, token })
}

/// Answers a node that has sent the hello [`JOINING`].
pub(super) async fn answer(
    connection: &mut Stream,
    peers: &PeerConnections,
    probe: &Probe,
    token: &str,
) -> Result<(), HandshakeError> {
    let request = timeout(HELLO_TIMEOUT, receive(connection, REQUEST_BYTES_MAX));
    let JoinRequest { peer_urls, is_check } = request.await.map_err(|_| HandshakeError::Slow)??;
    let outcome = respond(connection, peers, probe, token, &peer_urls).await;
    if is_check { Ok(()) } else { outcome }
}

async fn respond(
    connection: &mut Stream,
    peers: &PeerConnections,
    probe: &Probe,
    token: &str,
    peer_urls: &[String],
) -> Result<(), HandshakeError> {
    // The certificate is checked first, so that an unauthenticated caller learns nothing about the members.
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
            admit(&own_urls, protocol, version, members)
                .map(|response| JoinResponse { token: token.into(), ..response })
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

/// Finds the member at these URLs.
fn admit(
    urls: &[&str],
    protocol: ProtocolKind,
    version: Version,
    members: Vec<Member>,
) -> Result<JoinResponse, String> {
    let added = members
        .iter()
        .find(|member| member.peer_urls.iter().any(|url| urls.contains(&url.as_str())));
    let Some(Member { id, .. }) = added else {
        let urls = urls.join(",");
        return Err(format!(
            "no member has the peer URL {urls}\n  try: trimaran member add NAME --peer-urls {urls}"
        ));
    };
    let id = id.0;
    let to_wire = |Member { id, name, peer_urls, .. }| proto::etcdserverpb::Member {
        id: id.0,
        name,
        peer_urls,
        ..Default::default()
    };
    let members = members.into_iter().map(to_wire).collect();
    let protocol = protocol.name().into();
    let cluster_version = version.0.into();
    Ok(JoinResponse { id, protocol, members, cluster_version, ..JoinResponse::default() })
}
