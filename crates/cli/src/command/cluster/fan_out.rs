//! Queries all members concurrently, so that an unresponsive member does not delay the others.

use crate::command::context::ClientContext;
use crate::os::admin_socket::url_of_member;
use crate::os::join_all;
use client::wire::{Member, StatusRequest, StatusResponse};
use client::{Client, MemberStatus};
use diagnosis::address::address_of;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

/// A member that responded to a status request.
pub(in crate::command) struct Reached {
    /// A client that only connects to this member.
    pub(in crate::command) client: Client,
    /// The URL at which the member responded.
    pub(in crate::command) url: String,
    pub(in crate::command) status: StatusResponse,
    /// The member's consensus protocol.
    pub(in crate::command) protocol: Option<String>,
    /// The identity of the member's cluster.
    pub(super) identity: Option<String>,
}

impl Reached {
    fn is(&self, member: &Member) -> bool {
        self.status.header.is_some_and(|header| header.member_id == member.id)
    }
}

/// Runs `query` against every member, and returns the results in member order. Unreachable or
/// unresponsive members yield `None`.
pub(in crate::command) async fn query_members<T>(
    context: &ClientContext,
    members: &[Member],
    query: impl AsyncFn(Reached) -> Option<T>,
) -> Vec<Option<T>> {
    let query = async |member| query(reach(context, member).await.ok()?).await;
    join_all(members.iter().map(query)).await
}

/// Connects to a member through its advertised URLs, falling back to the configured endpoints in
/// case it is only reachable through a tunnel. Returns the same error as [`reach_advertised`].
pub(super) async fn reach(
    context: &ClientContext,
    member: &Member,
) -> Result<Reached, Option<String>> {
    // Require published client URLs even when using a socket. `status --wait` must not return until
    // clients and backups can find the member.
    let advertised = if context.has_socket() && !member.client_urls.is_empty() {
        let reached = query(context, &url_of_member(member.id, &member.client_urls)).await;
        reached.filter(|it| it.is(member)).ok_or(None)
    } else {
        reach_advertised(context, member).await
    };
    if advertised.is_ok() {
        return advertised;
    }
    let mut others = FuturesUnordered::new();
    for endpoint in &context.endpoints {
        if member.client_urls.iter().all(|url| address_of(url) != address_of(endpoint)) {
            others.push(query(context, endpoint));
        }
    }
    while let Some(response) = others.next().await {
        if let Some(reached) = response.filter(|it| it.is(member)) {
            return Ok(reached);
        }
    }
    advertised
}

/// Tries each of a member's advertised URLs, with the dial timeout, and verifies the responder's
/// member ID. This matters because a URL such as `localhost` reaches a different member on each
/// machine.
///
/// On failure, returns the URL at which a different member responded, if any.
pub(super) async fn reach_advertised(
    context: &ClientContext,
    member: &Member,
) -> Result<Reached, Option<String>> {
    let mut misrouted_url = None;
    for url in &member.client_urls {
        match query(context, url).await {
            Some(reached) if reached.is(member) => return Ok(reached),
            Some(other) => misrouted_url = Some(other.url),
            None => {}
        }
    }
    Err(misrouted_url)
}

/// Requests the status of whichever member is listening at `url`.
pub(super) async fn query(context: &ClientContext, url: &str) -> Option<Reached> {
    let client = context.of(url).ok()?;
    let response = context.try_send(&client, StatusRequest {}).await?;
    let MemberStatus { response: status, protocol, identity } = response;
    Some(Reached { client, url: url.to_owned(), status, protocol, identity })
}
