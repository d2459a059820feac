//! Lets a node join with nothing but peer URLs, as etcd's members do after `member add`.
//!
//! ```text
//! new node   the hello `JOINING` | length u32 | JoinRequest
//! member     its hello | length u32 | JoinResponse
//! ```
//!
//! The exchange tells the node the id of the member at its peer URLs. The node proves with its
//! peer certificate that those URLs are its own. If that member has had another disk, the lane has it replaced.
//!
//! Between nodes that run from a `zoo.cfg` it does more: the member adds an unknown node as a learner, and tells a node its own
//! address (docs/decisions/0077-server-list.md).

mod answer;
mod checks;
mod message;

pub(crate) use answer::JoinService;
pub(crate) use checks::{detect_removal, majority_answers};
use message::{ATTEMPT_TIMEOUT, JoinRequest, JoinResponse, exchange};

use super::handshake::HandshakeError;

use crate::config::{
    Joining, ListedServer, Member, ProtocolKind, RESTORED_FROM, ServerConfig, ServerFile,
    Supported, Version, awaits_peers, is_wildcard, origin_in,
};
use crate::error::ServerError;
use crate::os::former_member::FormerMember;
use crate::transport::certificates::{PeerTls, TlsContexts};
use base::{ClusterId, NodeId};
use node::lane::boot::Origin;

use futures_util::stream::{FuturesUnordered, StreamExt};
use std::collections::BTreeMap;
use std::time::Duration;
use tls::Target;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

/// How long a node tries to join, and the pause between rounds.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

const PAUSE: Duration = Duration::from_millis(500);

/// For how long the members may say that the node is unknown, because they have not applied its addition yet.
const UNKNOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a founder without a vote asks for its id. A new cluster has begun before the first time.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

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
    let request = JoinRequest { peer_urls, ..JoinRequest::default() };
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
    if let Some(file) = config.server_file.as_ref().filter(|_| !own.token.contains(RESTORED_FROM)) {
        return ask_listed_servers(config, file, &own).await;
    }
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
    let request = JoinRequest { peer_urls, is_check: true, ..JoinRequest::default() };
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

/// A node on an empty disk founds the cluster of its file only if all founders are new. Until then it asks each listed server
/// whether that belongs to a cluster already, which it then joins.
async fn ask_listed_servers(
    config: &ServerConfig,
    file: &ServerFile,
    own: &Origin,
) -> Option<ServerError> {
    // The last one of each server, so that none is logged twice.
    let mut refusals = BTreeMap::new();
    loop {
        sleep(PAUSE).await;
        if !awaits_peers(&config.data_dir) {
            return None;
        }
        let Ok(TlsContexts { peer: tls, .. }) = TlsContexts::load(config) else { continue };
        let attempt = async |url: String| {
            let request = JoinRequest {
                peer_urls: vec![file.own.peer_url.clone()],
                is_check: true,
                number: Some(file.own.number),
                dialled_url: url.clone(),
                ..JoinRequest::default()
            };
            let outcome =
                timeout(ATTEMPT_TIMEOUT, exchange(&tls, &Target::new(&url), &request)).await;
            Some((url, outcome.ok()?.ok()?))
        };
        let mut attempts: FuturesUnordered<_> =
            file.others.iter().map(|it| attempt(it.peer_url.clone())).collect();
        while let Some(outcome) = attempts.next().await {
            let Some((url, (hello, response))) = outcome else { continue };
            match next_start(config, own, hello.cluster, response) {
                Ok(Some(next)) if awaits_peers(&config.data_dir) => return Some(next),
                Err(why) if !why.is_empty() && refusals.get(&url) != Some(&why) => {
                    warn!(server = url, why, "cannot join the cluster of a listed server; waiting");
                    refusals.insert(url, why);
                }
                _ => {}
            }
        }
    }
}

/// If this node was removed and has set its data aside, waits until its cluster has a new member at its peer URL, and
/// records that in `config`. The members decide whether the question is enough for that. The node never founds a cluster.
///
/// # Errors
/// The certificates, or the identity of the former member, cannot be read.
pub async fn await_readmission(config: &mut ServerConfig) -> Result<(), ServerError> {
    let Some(directory) = config.former_member() else { return Ok(()) };
    let FormerMember { origin, mut peer_urls } = FormerMember::read(directory)?;
    warn!(
        directory = %directory.display(),
        "this server was removed, and waits until it is added again; to use it in another cluster, delete this directory"
    );
    let mut request = JoinRequest {
        peer_urls: config.initial_advertise_peer_urls.clone(),
        is_check: true,
        former_id: Some(origin.node.0),
        ..JoinRequest::default()
    };
    if let Some(file) = &config.server_file {
        request.peer_urls = vec![file.own.peer_url.clone()];
        request.number = Some(file.own.number);
        peer_urls.extend(file.others.iter().map(|it| it.peer_url.clone()));
    }
    let tls = TlsContexts::load(config)?.peer;
    // Each member is asked at its own pace, so one that is gone delays nothing.
    let keep_asking = async |url: &String| {
        let mut logged = String::new();
        loop {
            let outcome = timeout(ATTEMPT_TIMEOUT, ask(&tls, &Target::new(url), &request)).await;
            let why = match outcome.unwrap_or(Err(HandshakeError::Slow)) {
                Ok(found) if found.joining.cluster != origin.cluster => {
                    "it is of another cluster".into()
                }
                Ok(found) if found.joining.me == origin.node => {
                    "it still lists the removed member".into()
                }
                Ok(found) => match check_name(config, &found.joining) {
                    Ok(()) => return found,
                    Err(why) => why.to_string(),
                },
                Err(why) => why.to_string(),
            };
            if why != logged {
                info!(server = url, why, "cannot come back yet");
                logged = why;
            }
            sleep(PAUSE).await;
        }
    };
    let found = peer_urls.iter().map(keep_asking).collect::<FuturesUnordered<_>>().next().await;
    let Some(Admission { joining, token }) = found else { return std::future::pending().await };
    info!(member = %joining.me, former = %origin.node, "joined the cluster again");
    config.joining = Some(joining);
    config.token = token;
    Ok(())
}

/// Whether a listed server says that it belongs to another cluster than this one.
pub(crate) async fn has_other_cluster(
    config: &ServerConfig,
    own_url: &str,
    server: &ListedServer,
    own: ClusterId,
) -> bool {
    let Ok(TlsContexts { peer: tls, .. }) = TlsContexts::load(config) else { return false };
    let request = JoinRequest {
        peer_urls: vec![own_url.into()],
        is_check: true,
        asks_for_cluster: true,
        ..JoinRequest::default()
    };
    let target = Target::new(&server.peer_url);
    let outcome = timeout(CHECK_INTERVAL, exchange(&tls, &target, &request)).await;
    matches!(outcome, Ok(Ok((hello, response))) if response.has_begun && hello.cluster != own)
}

/// How the node must start again after this response of a listed server, if at all. The error is that server's refusal.
fn next_start(
    config: &ServerConfig,
    own: &Origin,
    cluster: ClusterId,
    response: JoinResponse,
) -> Result<Option<ServerError>, String> {
    let has_wildcard = config.server_file.as_ref().is_some_and(|it| is_wildcard(&it.own.peer_url));
    if has_wildcard && !response.peer_url.is_empty() {
        return Ok(Some(ServerError::PeerUrlFound(response.peer_url)));
    }
    let Admission { joining, token } = Admission::new(cluster, response)?;
    check_name(config, &joining).map_err(|why| why.to_string())?;
    let differs = joining.cluster != own.cluster || joining.me != own.node;
    Ok(differs.then(|| ServerError::Rejoin { joining: Box::new(joining), token: Some(token) }))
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
    let (mut hello, mut response) = exchange(tls, target, request).await?;
    // The request had a wildcard.
    if !response.peer_url.is_empty() {
        let request = JoinRequest { peer_urls: vec![response.peer_url], ..request.clone() };
        (hello, response) = exchange(tls, target, &request).await?;
    }
    Admission::new(hello.cluster, response).map_err(HandshakeError::Join)
}

impl Admission {
    /// The error says why the node cannot join.
    fn new(cluster: ClusterId, response: JoinResponse) -> Result<Self, String> {
        let JoinResponse { refusal, id, protocol, members, cluster_version, token, .. } = response;
        let protocol = ProtocolKind::named(&protocol).ok_or(refusal)?;
        let version = Version(u16::try_from(cluster_version).unwrap_or(u16::MAX));
        Supported::BUILD.check(version).map_err(|why| why.to_string())?;
        let members =
            members.into_iter().map(|it| Member::new(NodeId(it.id), it.name, it.peer_urls));
        let joining = Joining { cluster, me: NodeId(id), protocol, members: members.collect() };
        Ok(Self { joining, token })
    }
}
