//! Queries all members concurrently, so that an unresponsive one does not delay the others.

use crate::command::context::ClientContext;
use client::wire::{Member, StatusRequest, StatusResponse};
use client::{Client, MemberStatus};
use futures_util::future::join_all;
use tokio::time::timeout;

/// A member that has responded with the expected id.
pub(in crate::command) struct Reached {
    /// A client of this member only.
    pub(in crate::command) client: Client,
    /// The address that leads to it from here.
    pub(in crate::command) url: String,
    pub(in crate::command) status: StatusResponse,
    /// Its consensus protocol.
    pub(in crate::command) protocol: Option<String>,
}

/// The responses in member order; `None` for a member that is unreachable or does not respond.
pub(in crate::command) async fn query_members<T, F>(
    context: &ClientContext,
    members: &[Member],
    query: impl FnOnce(Reached) -> F + Clone,
) -> Vec<Option<T>>
where
    F: Future<Output = Option<T>>,
{
    let queries = members.iter().map(|member| {
        let reaching = reach(context, member);
        let query = query.clone();
        async move { query(reaching.await.ok()?).await }
    });
    join_all(queries).await
}

/// Tries a member's URLs in turn, each with the dial timeout, and verifies the member id: `localhost`, for example,
/// leads to a different member on each machine. The error holds a URL at which another member responded, if any.
pub(in crate::command) fn reach(
    context: &ClientContext,
    member: &Member,
) -> impl Future<Output = Result<Reached, Option<String>>> + Send + 'static {
    let id = member.id;
    let time_limit = context.timeouts.dial;
    let client = |url: &String| Some((url.clone(), context.of(url).ok()?));
    let clients: Vec<(String, Client)> = member.client_urls.iter().filter_map(client).collect();
    async move {
        let mut misrouted_url = None;
        for (url, client) in clients {
            let response = timeout(time_limit, client.send(StatusRequest {})).await;
            let Ok(Ok(MemberStatus { response: status, protocol })) = response else { continue };
            if status.header.as_ref().is_some_and(|header| header.member_id == id) {
                return Ok(Reached { client, url, status, protocol });
            }
            misrouted_url = Some(url);
        }
        Err(misrouted_url)
    }
}
