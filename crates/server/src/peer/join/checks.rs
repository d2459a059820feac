//! Questions that a running node asks at the peer URLs of members, without a link to them.

use super::message::{JoinRequest, exchange};
use crate::auth::probe::Probe;
use crate::config::{Member, awaits_peers, origin_in};
use crate::error::ServerError;
use crate::transport::certificates::PeerTls;
use base::KeyspaceId;
use futures_util::stream::{FuturesUnordered, StreamExt};
use std::collections::BTreeSet;
use std::future::ready;
use std::path::Path;
use std::time::Duration;
use tls::Target;
use tokio::time::{sleep, timeout};

/// How long a member may take to answer. It is below the usual deadline of a client.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// How often a node without a leader asks whether it was removed.
const REMOVAL_INTERVAL: Duration = Duration::from_secs(2);

/// Whether more than half of these members answer at one of their peer URLs, each under its own id.
pub(crate) async fn majority_answers(tls: &PeerTls, members: &[Member]) -> bool {
    let request = JoinRequest { is_check: true, asks_for_cluster: true, ..JoinRequest::default() };
    let mut attempts = FuturesUnordered::new();
    for member in members {
        for url in &member.peer_urls {
            let request = &request;
            attempts.push(async move {
                let target = Target::new(url);
                let answer = timeout(ANSWER_TIMEOUT, exchange(tls, &target, request)).await;
                let (hello, _) = answer.ok()?.ok()?;
                (hello.node == member.id).then_some(member.id)
            });
        }
    }
    let mut answered = BTreeSet::new();
    while let Some(node) = attempts.next().await {
        answered.extend(node);
        if 2 * answered.len() > members.len() {
            return true;
        }
    }
    false
}

/// Waits until a member says that this node was removed; `None` without TLS.
///
/// With TLS the members refuse the links of a node that is at no member's host, so its event loop cannot learn that.
pub(crate) async fn detect_removal(probe: &Probe, data_dir: &Path) -> Option<ServerError> {
    let tls = &probe.dispatcher.peer_tls;
    tls.for_dialling()?;
    let own = origin_in(data_dir)?;
    loop {
        sleep(REMOVAL_INTERVAL).await;
        // A node on an empty disk may have the id of one that it is to replace.
        if probe.dispatcher.leaders.has_leader(KeyspaceId::METADATA) || awaits_peers(data_dir) {
            continue;
        }
        let Ok((_, members)) = probe.members().await else { continue };
        let others = members.into_iter().filter(|it| it.id != own.node);
        let request = JoinRequest {
            is_check: true,
            asks_if_removed: Some(own.node.0),
            ..JoinRequest::default()
        };
        let attempt = async |url: String| {
            let target = Target::new(&url);
            let answer = timeout(ANSWER_TIMEOUT, exchange(tls, &target, &request)).await;
            matches!(answer, Ok(Ok((hello, it))) if hello.cluster == own.cluster && it.is_removed)
        };
        let attempts: FuturesUnordered<_> =
            others.flat_map(|it| it.peer_urls).map(attempt).collect();
        if attempts.any(ready).await {
            return Some(ServerError::Removed);
        }
    }
}
