//! Carries the queries of [`startup`] over the peer port, each on its own connection.
//!
//! ```text
//! querying node    the hello `JOINING` | length u32 | Question
//! responding node  its hello | length u32 | Answer
//! ```

pub(crate) mod newcomer;

use self::newcomer::{TokenProof, reject_plaintext};
use super::admission;
use super::handshake::{HandshakeError, JOINING, read_hello, receive, send};
use super::peers::HELLO_TIMEOUT;
use crate::auth::probe::Probe;
use crate::lane::starter::Starter;
use crate::transport::certificates::PeerTls;
use base::NodeId;
use base::limits::{MEMBERS_MAX, URL_BYTES_MAX, URLS_MAX};
use config::Member;
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use model::servers::Server;
use node::peer::hello::Hello;
use startup::{AclProof, QUERY_TIMEOUT, QueryOutcome, QueryResponse, Question};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{io, iter};
use tls::{Peer, Stream, Target};
use tokio::net::TcpStream;
use tokio::time::timeout;

const URLS_BYTES_MAX: usize = URLS_MAX * (URL_BYTES_MAX + 4);
const QUESTION_BYTES_MAX: usize = 4 * URLS_BYTES_MAX;
const RESPONSE_BYTES_MAX: usize = MEMBERS_MAX * 2 * URLS_BYTES_MAX;

/// Timeout for pinging a member. It is shorter than a typical client deadline.
const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// The outcome of a query, and the certificate of the node that responded.
pub(crate) struct Reply {
    pub(crate) outcome: QueryOutcome,
    pub(crate) certificate: Option<Peer>,
}

/// Sends a query to one address, waiting at most [`QUERY_TIMEOUT`].
pub(crate) async fn query(tls: &PeerTls, target: &Target, question: &Question) -> Reply {
    let mut certificate = None;
    let exchange = async {
        let mut connection = tls::dial_target(tls.for_dialling(), target).await?;
        certificate = connection.peer().cloned();
        admission::check(connection.peer(), tls, iter::once(target))
            .map_err(HandshakeError::Certificate)?;
        send(&mut connection, JOINING.encode(), question).await?;
        let hello = read_hello(&mut connection).await?;
        Ok(QueryOutcome::Responded {
            hello,
            response: receive(&mut connection, RESPONSE_BYTES_MAX).await?,
        })
    };
    let outcome = timeout(QUERY_TIMEOUT, exchange).await;
    let outcome = match outcome.unwrap_or_else(|late| Err(late.into())) {
        Ok(outcome) => outcome,
        Err(HandshakeError::Io(why)) if why.kind() == io::ErrorKind::ConnectionRefused => {
            QueryOutcome::Vacant
        }
        Err(HandshakeError::Io(why))
            if why.get_ref().is_some_and(|it| it.is::<tls::TlsFailure>()) =>
        {
            QueryOutcome::Rejected(why.to_string())
        }
        Err(why @ (HandshakeError::Certificate(_) | HandshakeError::NeedsTls)) => {
            QueryOutcome::Rejected(why.to_string())
        }
        Err(why) => QueryOutcome::Unresponsive(why.to_string()),
    };
    Reply { outcome, certificate }
}

/// Sends a query that has no side effects. Returns `None` if there is no outcome within
/// [`PING_TIMEOUT`].
async fn ping(tls: &PeerTls, url: &str) -> Option<QueryOutcome> {
    let question = Question { is_check: true, requests_cluster: true, ..Question::default() };
    Some(timeout(PING_TIMEOUT, query(tls, &Target::new(url), &question)).await.ok()?.outcome)
}

/// Pings the members, and returns those that respond with the expected ID and are not about to
/// stop. Returns early as soon as `suffice` accepts the set.
pub(crate) async fn ping_members(
    tls: &PeerTls,
    members: &[Member],
    suffice: impl Fn(&BTreeSet<NodeId>) -> bool,
) -> BTreeSet<NodeId> {
    let mut attempts = FuturesUnordered::new();
    for member in members {
        for url in &member.peer_urls {
            attempts.push(async move {
                let outcome = ping(tls, url).await?;
                let QueryOutcome::Responded { hello, response } = outcome else { return None };
                (hello.node == member.id && !response.is_stopping).then_some(member.id)
            });
        }
    }
    let mut responded = BTreeSet::new();
    while !suffice(&responded)
        && let Some(node) = attempts.next().await
    {
        responded.extend(node);
    }
    responded
}

/// Returns the peer URLs of the given voting servers at which a node responds.
pub(crate) async fn running_participants(tls: &PeerTls, servers: &[Server]) -> Vec<String> {
    let attempts = FuturesUnordered::new();
    for Server { peer_url, .. } in servers.iter().filter(|it| !it.is_observer).take(MEMBERS_MAX) {
        attempts.push(async move {
            matches!(ping(tls, peer_url).await?, QueryOutcome::Responded { .. })
                .then(|| peer_url.clone())
        });
    }
    attempts.collect::<Vec<_>>().await.into_iter().flatten().collect()
}

/// Responds to startup queries from other nodes.
#[derive(Debug)]
pub(crate) struct Responder {
    pub(crate) starter: Arc<Starter>,
    pub(crate) tls: PeerTls,
    /// `None` until the lane is running.
    pub(crate) probe: Option<Probe>,
}

impl Responder {
    /// Responds to a node that has sent the [`JOINING`] hello.
    pub(super) async fn respond(
        &self,
        connection: &mut Stream,
        own: Hello,
    ) -> Result<(), HandshakeError> {
        let question = timeout(HELLO_TIMEOUT, receive(connection, QUESTION_BYTES_MAX));
        let question: Question = question.await??;
        let certificate = connection.peer();
        let (mut respond, mut change) = match admission::check_kind(certificate, &self.tls) {
            Ok(()) => {
                let token = match &self.probe {
                    Some(probe) => {
                        let proof = TokenProof::for_question(&question);
                        probe
                            .verify_token_proofs(&question.token_proofs, |token, it| {
                                proof.verify(token, it)
                            })
                            .await
                    }
                    None => AclProof::Missing,
                };
                let credential = |url: &str| admission::covers(certificate, &self.tls, url);
                self.starter.input(|it, now| it.respond(now, &question, &credential, token))
            }
            Err(rejection) => (QueryResponse { rejection, ..QueryResponse::default() }, None),
        };
        if let Some(probe) = &self.probe {
            if question.lacks_key
                && respond.has_begun
                && is_cluster_encrypted(probe, &self.tls).await
            {
                (respond, change) = (reject_plaintext(respond), None);
            }
            // A newcomer must not count as an unencrypted member, or it would admit itself.
            respond.is_encrypted = (!self.starter.lacks_key()).then(|| probe.is_encrypted());
            respond.is_stopping = probe.dispatcher.node_view().is_stopping();
            if let Some(change) = change
                && let Err(problem) = probe.change_for_peer(change).await
            {
                respond.reject(&problem.what, problem.hint);
            }
        }
        // Ignore errors, because the querying node may legitimately have given up.
        _ = timeout(QUERY_TIMEOUT, send(connection, own.encode(), &respond)).await;
        Ok(())
    }

    /// Serves a connection while the lane is not running. The caller must enforce a timeout.
    pub(crate) async fn serve_early(
        &self,
        socket: TcpStream,
        secure: bool,
        from: SocketAddr,
    ) -> Option<()> {
        let mut connection =
            tls::accept(self.tls.security.as_deref().filter(|_| secure), socket).await.ok()?;
        let hello = read_hello(&mut connection).await.ok()?;
        if hello.node == JOINING.node {
            return self.respond(&mut connection, JOINING).await.ok();
        }
        admission::check_kind(connection.peer(), &self.tls).ok()?;
        self.starter.input(|it, now| it.on_hello(now, &hello, &from.ip().to_string())).ok()
    }
}

/// Returns true if this member and all others that respond encrypt their data.
async fn is_cluster_encrypted(probe: &Probe, tls: &PeerTls) -> bool {
    if !probe.is_encrypted() {
        return false;
    }
    let members = probe.members().await.map(|(_, members)| members).unwrap_or_default();
    let me = probe.dispatcher.header().member_id;
    let others = members.iter().filter(|it| it.id != me && it.has_started());
    let pings = others.flat_map(|it| &it.peer_urls).map(|url| ping(tls, url));
    !join_all(pings).await.into_iter().flatten().any(|outcome| {
        matches!(outcome, QueryOutcome::Responded { response, .. } if response.is_encrypted == Some(false))
    })
}
