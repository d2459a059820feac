//! The replies and public signals that the operator takes as permission.

use super::stores::Store;
use crate::hardware::host::peer_url;
use crate::workload::generate;
use base::NodeId;
use metadata::member::Role;
use node::event::{Body, Member, MemberChange, MemberError, Request, Response, StateQuery};

/// A request that is repeated until its response is the awaited one.
pub(crate) struct Probe {
    /// What the awaited response says, for the transcript.
    pub(super) meaning: &'static str,
    /// The node that is asked while its machine exists. Otherwise any voter is.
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

/// The member that a list has on this machine.
pub(crate) fn member_on(members: &[Member], node: usize) -> Option<&Member> {
    members.iter().find(|it| it.peer_urls.contains(&peer_url(node)))
}

/// The change succeeds, or is refused because an earlier attempt has.
pub(crate) fn reply(change: MemberChange) -> Probe {
    let repeated = match change {
        MemberChange::Remove(_) => Some(MemberError::Unknown),
        MemberChange::Promote(_) => Some(MemberError::NotLearner),
        MemberChange::Add { .. } | MemberChange::Join { .. } => Some(MemberError::UrlsTaken),
        _ => None,
    };
    let request = generate::of_cluster(Body::ChangeMembers(change));
    Probe::new("the reply says that it is done", request, move |response| match response {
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
    list("it is listed", move |all| member_on(all, node).is_some())
}

pub(super) fn unlisted(node: usize) -> Probe {
    list("it is not listed any more", move |all| member_on(all, node).is_none())
}

/// The machine has a voter, other than the `former` one.
pub(crate) fn listed_as_voter(node: usize, former: Option<NodeId>) -> Probe {
    let votes = move |it: &Member| it.role == Role::Voter && Some(it.id) != former;
    list("it is listed as a voter", move |all| member_on(all, node).is_some_and(votes))
}

/// What `/readyz`, the four-letter words and Consul's autopilot health are made from.
pub(super) fn healthy(node: usize, store: Store) -> Probe {
    let request = generate::request(store.keyspace(), Body::KeyspaceStatus);
    let is_green = |response: &Response| matches!(response, Response::KeyspaceStatus(it) if it.leader.is_some() && !it.lacks_vote);
    Probe::new("its health probe is green", request, is_green).at(node)
}
