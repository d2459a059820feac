//! Answers a node that wants to join.

use super::message::{ATTEMPT_TIMEOUT, JoinRequest, JoinResponse, REQUEST_BYTES_MAX};
use crate::auth::probe::Probe;
use crate::config::{Member, MemberSpec, RESTORED_FROM, ServerFile, awaits_peers, is_wildcard};
use crate::peer::admission;
use crate::peer::handshake::{HandshakeError, JOINING, receive, send};
use crate::peer::peers::{HELLO_TIMEOUT, PeerConnections};
use crate::transport::certificates::PeerTls;
use api::etcd::error::Status;
use base::NodeId;
use diagnosis::address::is_loopback;
use node::event::MemberChange;
use std::path::PathBuf;
use std::time::Duration;
use std::{io, iter};
use tls::{Peer, Stream, Target};
use tokio::time::timeout;
use tracing::info;

/// A node without a leader may be unable to read its own list of servers.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);

/// What a member needs to answer.
#[derive(Debug)]
pub(crate) struct JoinService {
    pub(crate) probe: Probe,
    /// The token in this node's identity.
    pub(crate) token: String,
    /// Only a member that runs from a `zoo.cfg` adds the nodes that ask.
    pub(crate) file: Option<ServerFile>,
    pub(crate) data_dir: PathBuf,
    /// Whether a removed node may add itself again, as Consul's servers do.
    pub(crate) readmits: bool,
}

/// The node that asks.
struct Caller<'a> {
    certificate: Option<&'a Peer>,
    tls: &'a PeerTls,
}

/// Why a node gets no id.
enum Failure {
    /// It is told this. The text is empty if this node has no cluster yet either.
    Refused(String),
    /// This node cannot tell now.
    Unknown(String),
}

impl Caller<'_> {
    /// Checks that its certificate is that of a node at one of these URLs.
    fn check(&self, urls: &[String]) -> Result<(), Failure> {
        let targets: Vec<_> = urls.iter().map(|url| Target::new(url)).collect();
        admission::check(self.certificate, self.tls, targets.iter()).map_err(Failure::Refused)
    }

    fn owns(&self, url: &str) -> bool {
        admission::check(self.certificate, self.tls, iter::once(&Target::new(url))).is_ok()
    }
}

impl JoinService {
    /// Answers a node that has sent the hello [`JOINING`].
    pub(in crate::peer) async fn answer(
        &self,
        connection: &mut Stream,
        peers: &PeerConnections,
    ) -> Result<(), HandshakeError> {
        let request = timeout(HELLO_TIMEOUT, receive(connection, REQUEST_BYTES_MAX));
        let request: JoinRequest = request.await.map_err(|_| HandshakeError::Slow)??;
        let caller = Caller { certificate: connection.peer(), tls: &peers.options.tls };
        let response = match self.respond(&caller, &request).await {
            Ok(response) => response,
            Err(Failure::Refused(refusal)) => JoinResponse { refusal, ..JoinResponse::default() },
            Err(Failure::Unknown(_)) if request.is_check => return Ok(()),
            Err(Failure::Unknown(why)) => return Err(io::Error::other(why).into()),
        };
        let hello = peers.identity.hello(JOINING.node, JOINING.class).encode();
        let sent = timeout(ATTEMPT_TIMEOUT, send(connection, hello, &response)).await;
        if request.is_check {
            return Ok(());
        }
        sent.map_err(|_| HandshakeError::Slow)??;
        response.refusal.lines().next().map_or(Ok(()), |why| Err(HandshakeError::Join(why.into())))
    }

    async fn respond(
        &self,
        caller: &Caller<'_>,
        request: &JoinRequest,
    ) -> Result<JoinResponse, Failure> {
        let urls = &request.peer_urls;
        if let Some(number) = request.number.filter(|_| urls.iter().all(|url| is_wildcard(url)))
            && let Some(peer_url) = self.url_of(number).await.filter(|url| caller.owns(url))
        {
            return Ok(JoinResponse { peer_url, ..JoinResponse::default() });
        }
        // A node that has applied its removal no longer knows its URLs.
        if let Some(node) = request
            .asks_if_removed
            .filter(|_| admission::is_of_a_node(caller.certificate, caller.tls))
        {
            let status = self.probe.node_status().await.map_err(Failure::Unknown)?;
            let is_removed = status.removed_members.contains(&NodeId(node));
            return Ok(JoinResponse { is_removed, ..JoinResponse::default() });
        }
        // The certificate is checked first, so that an unauthenticated caller learns nothing about the members.
        caller.check(urls)?;
        // Until then this node's members are only those of its own file, which may never found a cluster.
        let has_begun = !awaits_peers(&self.data_dir) || self.token.contains(RESTORED_FROM);
        if request.asks_for_cluster {
            return Ok(JoinResponse { has_begun, ..JoinResponse::default() });
        }
        if (request.number.is_some() || request.former_id.is_some()) && !has_begun {
            return Err(Failure::Refused(String::new()));
        }
        let is_own = |url: &String| urls.contains(url) && caller.owns(url);
        let find = |members: &[Member]| {
            members.iter().find(|it| it.peer_urls.iter().any(is_own)).map(|it| it.id)
        };
        let (protocol, mut members) = self.probe.members().await.map_err(Failure::Unknown)?;
        if let Some(former) = request.former_id.map(NodeId) {
            if self.readmits && find(&members).is_none() && urls.iter().all(is_own) {
                self.probe
                    .readmit(former, urls.clone())
                    .await
                    .map_err(|why| Failure::Refused(why.text.into()))?;
                (_, members) = self.probe.members().await.map_err(Failure::Unknown)?;
            }
        } else if find(&members).is_none()
            && let (Some(file), Some(number), [url]) = (&self.file, request.number, &urls[..])
        {
            check_url(file, number, url)?;
            self.correct_own_url(&members, &request.dialled_url).await?;
            self.add(number, url).await?;
            (_, members) = self.probe.members().await.map_err(Failure::Unknown)?;
        }
        let id = find(&members).ok_or_else(|| {
            let urls = urls.join(",");
            Failure::Refused(format!("no member has the peer URL {urls}\n  try: trimaran member add NAME --peer-urls {urls}"))
        })?;
        let version = self.probe.node_status().await.map_err(Failure::Unknown)?.version.cluster;
        let to_wire = |Member { id, name, peer_urls, .. }| proto::etcdserverpb::Member {
            id: id.0,
            name,
            peer_urls,
            ..Default::default()
        };
        Ok(JoinResponse {
            id: id.0,
            protocol: protocol.name().into(),
            members: members.into_iter().map(to_wire).collect(),
            cluster_version: version.0.into(),
            token: self.token.clone(),
            ..JoinResponse::default()
        })
    }

    /// The URL of a server in the cluster's list, or else in this node's file, unless it is a wildcard.
    async fn url_of(&self, number: u64) -> Option<String> {
        let list = timeout(LIST_TIMEOUT, self.probe.servers()).await.ok().and_then(Result::ok);
        let in_file = self.file.iter().flat_map(|it| it.others.clone());
        let mut known = list.unwrap_or_default().servers.into_iter().chain(in_file);
        known.find(|it| it.number == number && !is_wildcard(&it.peer_url)).map(|it| it.peer_url)
    }

    /// A server that ran alone may have a peer URL at which no other node can reach it.
    async fn correct_own_url(&self, members: &[Member], dialled_url: &str) -> Result<(), Failure> {
        let [own] = members else { return Ok(()) };
        if !own.peer_urls.iter().all(|url| is_loopback(url) || is_wildcard(url)) {
            return Ok(());
        }
        let listed = self.file.as_ref().map(|it| it.own.peer_url.as_str());
        let peer_urls =
            vec![listed.filter(|url| !is_wildcard(url)).unwrap_or(dialled_url).to_owned()];
        check_size(&peer_urls)?;
        if own.peer_urls == peer_urls {
            return Ok(());
        }
        let update = self.probe.change_members(MemberChange::Update { node: own.id, peer_urls });
        update.await.map_err(|why| Failure::Refused(why.text.into()))
    }

    async fn add(&self, number: u64, url: &str) -> Result<(), Failure> {
        match self.probe.change_members(MemberChange::Admit { number, peer_url: url.into() }).await
        {
            Ok(()) => info!(server = number, peer_url = url, "added a new server as a learner"),
            // Another member was faster.
            Err(why) if why == Status::PEER_URLS_TAKEN => {
                return Err(Failure::Refused(String::new()));
            }
            Err(why) if why == Status::MEMBER_ID_TAKEN => {
                return Err(Failure::Refused(format!(
                    "the server at {url} was removed, or server.{number} has another address, and a file changes neither\n  \
                     try: `reconfig -add`, or `trimaran member add` or `member update` with --peer-urls {url}"
                )));
            }
            Err(why) => return Err(Failure::Refused(why.text.into())),
        }
        Ok(())
    }
}

/// Checks that a node can become a member at this URL.
fn check_url(file: &ServerFile, number: u64, url: &String) -> Result<(), Failure> {
    check_size(std::slice::from_ref(url))?;

    // On one machine a wildcard leads to the node, and all files may have it.
    if is_wildcard(url) && file.others.iter().all(|it| it.peer_url != *url) {
        return Err(Failure::Refused(format!(
            "no running server knows the address of server.{number}\n  try: add its line to their files, and restart one"
        )));
    }
    Ok(())
}

fn check_size(peer_urls: &[String]) -> Result<(), Failure> {
    let spec = MemberSpec { name: String::new(), peer_urls: peer_urls.to_vec() };
    spec.check().map_err(|why| Failure::Refused(why.to_string()))
}
