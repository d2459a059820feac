//! Asking all members at the same time: a silent one must not keep the others waiting.

use crate::caller::ClientContext;
use client::Client;
use client::wire::{Member, StatusResponse};
use tokio::time::timeout;

/// A member that was reached, and proved by its id that it is the one that was asked.
pub(super) struct Reached {
    /// Of this member alone.
    pub(super) client: Client,
    /// The address that leads to it from here.
    pub(super) url: String,
    pub(super) status: StatusResponse,
    /// What its groups speak.
    pub(super) protocol: Option<String>,
}

/// What each member answers, in their order; nothing of one that is not reached or does not answer.
pub(super) async fn query_members<T, F>(
    caller: &ClientContext,
    members: &[Member],
    query: impl FnOnce(Reached) -> F + Clone + Send + 'static,
) -> Vec<Option<T>>
where
    F: Future<Output = Option<T>> + Send + 'static,
    T: Send + 'static,
{
    let queries = members.iter().map(|member| {
        let (reaching, query) = (reach(caller, member), query.clone());
        async move { query(reaching.await.ok()?).await }
    });
    join_all(queries).await.into_iter().map(Option::flatten).collect()
}

/// Reaches a member at one of its addresses, each of which has the time of a connection. Whoever else
/// answers there is not taken for it: `localhost`, for one, leads to another member on each machine.
/// An error is such an address; nothing if nobody answers.
pub(super) fn reach(
    caller: &ClientContext,
    member: &Member,
) -> impl Future<Output = Result<Reached, Option<String>>> + Send + 'static {
    let (id, time_limit) = (member.id, caller.timeouts.dial);
    let client = |url: &String| Some((url.clone(), caller.of(url).ok()?));
    let clients: Vec<(String, Client)> = member.client_urls.iter().filter_map(client).collect();
    async move {
        let mut misrouted_url = None;
        for (url, client) in clients {
            let answer = timeout(time_limit, client.status_and_protocol()).await;
            let Ok(Ok((status, protocol))) = answer else { continue };
            if status.header.as_ref().is_some_and(|header| header.member_id == id) {
                return Ok(Reached { client, url, status, protocol });
            }
            misrouted_url = Some(url);
        }
        Err(misrouted_url)
    }
}

/// All of these at the same time; the answers come in their order.
pub(super) async fn join_all<T, F>(queries: impl Iterator<Item = F>) -> Vec<Option<T>>
where
    F: Future<Output = T> + Send + 'static,
    T: Send + 'static,
{
    let asked: Vec<_> = queries.map(tokio::spawn).collect();
    let mut answers = Vec::with_capacity(asked.len());
    for asked in asked {
        answers.push(asked.await.ok());
    }
    answers
}
