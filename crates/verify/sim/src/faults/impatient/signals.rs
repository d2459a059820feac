//! The responses and public health signals that the operator treats as permission to continue.

use super::stores::Store;
use crate::hardware::host::peer_url;
use crate::workload::generate;
use base::NodeId;
use metadata::member::Role;
use node::event::{Body, Member, MemberChange, MemberError, Request, Response, StateQuery};

/// A request that is retried until it gets the expected response.
pub(crate) struct Probe {
    /// A description of the expected response, for the transcript.
    pub(super) meaning: &'static str,
    /// The node to query. If this is `None` or the machine has been wiped, a random voter is
    /// queried.
    pub(super) node: Option<usize>,
    pub(crate) request: Request,
    pub(crate) accepts: Box<dyn Fn(&Response) -> bool>,
}

impl Probe {
    pub(crate) fn new(
        meaning: &'static str,
        request: Request,
        accepts: impl Fn(&Response) -> bool + 'static,
    ) -> Self {
        Self { meaning, node: None, request, accepts: Box::new(accepts) }
    }

    pub(super) fn at(self, node: usize) -> Self {
        Self { node: Some(node), ..self }
    }
}

/// Returns the listed member that runs on this machine.
pub(crate) fn member_on(members: &[Member], node: usize) -> Option<&Member> {
    members.iter().find(|it| it.peer_urls.contains(&peer_url(node)))
}

/// Returns a probe that waits until the change succeeds, or is rejected because an earlier attempt
/// succeeded.
pub(crate) fn reply(change: MemberChange) -> Probe {
    let repeated = match change {
        MemberChange::Remove(_) => Some(MemberError::Unknown),
        MemberChange::Promote(_) => Some(MemberError::NotLearner),
        MemberChange::Add { .. } | MemberChange::Join { .. } => Some(MemberError::UrlsTaken),
        _ => None,
    };
    let request = generate::of_cluster(Body::ChangeMembers(change));
    Probe::new("the change is acknowledged", request, move |response| match response {
        Response::Members(_) | Response::Joined { .. } => true,
        Response::Unchanged(why) => Some(*why) == repeated,
        _ => false,
    })
}

fn list(meaning: &'static str, shows: impl Fn(&[Member]) -> bool + 'static) -> Probe {
    let request = generate::of_cluster(Body::Read(StateQuery::Members));
    Probe::new(meaning, request, move |it| matches!(it, Response::Members(all) if shows(all)))
}

pub(crate) fn listed(node: usize) -> Probe {
    list("the member is listed", move |all| member_on(all, node).is_some())
}

pub(super) fn unlisted(node: usize) -> Probe {
    list("the member is no longer listed", move |all| member_on(all, node).is_none())
}

/// Returns a probe that waits until the machine is listed as a voter with an ID other than
/// `former`.
pub(crate) fn listed_as_voter(node: usize, former: Option<NodeId>) -> Probe {
    let votes = move |it: &Member| it.role == Role::Voter && Some(it.id) != former;
    list("the member is listed as a voter", move |all| member_on(all, node).is_some_and(votes))
}

/// Returns a probe for the status that backs `/readyz`, the ZooKeeper four-letter words and Consul
/// autopilot health.
pub(super) fn healthy(node: usize, store: Store) -> Probe {
    let request = generate::request(store.keyspace(), Body::KeyspaceStatus);
    let is_green = |response: &Response| matches!(response, Response::KeyspaceStatus(it) if it.leader.is_some() && !it.cannot_vote);
    Probe::new("the health probe passes", request, is_green).at(node)
}
