//! The Cluster service.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::{blocked_status, member_status};
use crate::peer::question::ping_members;
use api::etcd::cluster as etcd_api;
use api::etcd::error::Status;
use base::{KeyspaceId, NodeId};
use config::{is_wildcard, urls_of};
use diagnosis::address::is_loopback;
use metadata::member::Role;
use metadata::users::UsersQuery;
use node::event::{self, Body, Consistency, MemberChange, StateQuery};
use placement::tolerance::VoterSet;
use proto::etcdserverpb as wire;
use recovery::messages::member_to_wire;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long to wait for a confirmed move to take effect. This is shorter than a typical client
/// deadline.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(4);

pub(crate) async fn member_add(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::MemberAddRequest,
) -> Result<wire::MemberAddResponse, Status> {
    let wire::MemberAddRequest { peer_urls, is_learner: learner, is_running } = request;
    let peer_urls = etcd_api::peer_urls(peer_urls)?;
    let change = if is_running && !learner {
        MemberChange::Join { peer_urls }
    } else if dispatcher.settings.strict_reconfig_check && !learner {
        MemberChange::AddIfHealthy { peer_urls }
    } else {
        MemberChange::Add { peer_urls, learner }
    };
    let (node, members, header) = apply(dispatcher, call, change).await?;
    let node = node.ok_or(Status::WRONG_RESPONSE)?;
    let member = members.iter().find(|member| member.id == node.0).cloned();
    Ok(wire::MemberAddResponse { header, member, members })
}

pub(crate) async fn member_remove(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::MemberRemoveRequest,
) -> Result<wire::MemberRemoveResponse, Status> {
    let change = MemberChange::Remove(NodeId(request.id));
    let (_, members, header) = apply(dispatcher, call, change).await?;
    Ok(wire::MemberRemoveResponse { header, members })
}

pub(crate) async fn member_update(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::MemberUpdateRequest,
) -> Result<wire::MemberUpdateResponse, Status> {
    let wire::MemberUpdateRequest { id, peer_urls } = request;
    let peer_urls = etcd_api::peer_urls(peer_urls)?;
    let target = format!("{id:x} {}", peer_urls.join(","));
    let starter = &dispatcher.node_view().starter;
    if starter.machine().unrecorded_urls().is_some() {
        let confirm = async { Ok(starter.input(|it, _| it.confirm_move(NodeId(id), &peer_urls))) };
        if dispatcher
            .administer(call, UsersQuery::Administer, "ConfirmMove", &target, confirm)
            .await?
        {
            tracing::warn!(member = target, "an administrator confirmed this member's new address");
            let admitted = async {
                while !starter.machine().runs_at(&peer_urls) {
                    sleep(startup::LaneView::INTERVAL).await;
                }
            };
            if timeout(ADMISSION_TIMEOUT, admitted).await.is_err() {
                let mut status = Status::CHANGE_UNDER_WAY;
                if let Some(problem) = starter.machine().problems().last() {
                    status.text = format!(
                        "the move remains confirmed as long as this member keeps running, \
                             but {problem}"
                    )
                    .into();
                }
                return Err(status);
            }
            // The move is confirmed, even if the members cannot be listed yet.
            let list = member_list(dispatcher, call, wire::MemberListRequest::default()).await;
            let header = Some(etcd_api::header(dispatcher.header()));
            return Ok(wire::MemberUpdateResponse {
                header,
                members: list.unwrap_or_default().members,
            });
        }
    }
    if dispatcher.settings.strict_reconfig_check {
        let check = check_peer_urls(dispatcher, call, NodeId(id), &peer_urls);
        dispatcher
            .administer(call, UsersQuery::Administer, "CheckPeerUrls", &target, check)
            .await?;
    }
    let change = MemberChange::Update { node: NodeId(id), peer_urls };
    let (_, members, header) = apply(dispatcher, call, change).await?;
    Ok(wire::MemberUpdateResponse { header, members })
}

/// Rejects new peer URLs that would leave a majority of voters unreachable, because the mistake
/// could not be corrected without a quorum.
async fn check_peer_urls(
    dispatcher: &Dispatcher,
    call: &Call,
    node: NodeId,
    peer_urls: &[String],
) -> Result<(), Status> {
    let (response, _) = dispatcher.request(call.read(StateQuery::Members)).await?;
    let event::Response::Members(mut voters) = response else { return Err(Status::WRONG_RESPONSE) };
    voters.retain(|it| it.role == Role::Voter);
    // This node may be able to reach itself at an address that other machines cannot reach.
    let is_remote = |it: &event::Member| !it.peer_urls.iter().any(|url| is_loopback(url));
    let has_remote = voters.iter().any(|it| it.id != node && is_remote(it));
    let is_local = |url: &String| is_wildcard(url) || is_loopback(url);
    let Some(moved) = voters.iter_mut().find(|it| it.id == node) else { return Ok(()) };
    moved.peer_urls =
        peer_urls.iter().filter(|url| !(has_remote && is_local(url))).cloned().collect();
    let voter_set = VoterSet::majority(voters.iter().map(|it| it.id));
    let suffice = |responded: &BTreeSet<NodeId>| voter_set.has_quorum(|id| responded.contains(&id));
    if voters.len() == 1 || suffice(&ping_members(&dispatcher.peer_tls, &voters, suffice).await) {
        Ok(())
    } else {
        Err(Status::URLS_WITHOUT_QUORUM)
    }
}

pub(crate) async fn member_list(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::MemberListRequest,
) -> Result<wire::MemberListResponse, Status> {
    let linearizable = request.linearizable;
    let level = if linearizable { Consistency::LINEARIZABLE } else { Consistency::EVENTUAL };
    let members = call.read(StateQuery::Members).with(level);
    let (response, header) = dispatcher.request(members).await?;
    let event::Response::Members(members) = response else { return Err(Status::WRONG_RESPONSE) };
    let members = for_listener(dispatcher, call, members);
    Ok(wire::MemberListResponse { header: Some(etcd_api::header(header)), members })
}

pub(crate) async fn member_promote(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::MemberPromoteRequest,
) -> Result<wire::MemberPromoteResponse, Status> {
    let change = MemberChange::Promote(NodeId(request.id));
    let (_, members, header) = apply(dispatcher, call, change).await?;
    Ok(wire::MemberPromoteResponse { header, members })
}

/// Applies a membership change. Returns the added node, if any, and all members.
async fn apply(
    dispatcher: &Dispatcher,
    call: &Call,
    change: MemberChange,
) -> Result<(Option<NodeId>, Vec<wire::Member>, Option<wire::ResponseHeader>), Status> {
    let (response, header) = dispatcher.request(call.request(Body::ChangeMembers(change))).await?;
    let (node, members) = match response {
        event::Response::Joined { node, members } => (Some(node), members),
        event::Response::Members(members) => (None, members),
        event::Response::Unchanged(why) => return Err(member_status(why)),
        event::Response::Blocked(blocked) => return Err(blocked_status(&blocked)),
        _ => return Err(Status::WRONG_RESPONSE),
    };
    Ok((node, for_listener(dispatcher, call, members), Some(etcd_api::header(header))))
}

/// Converts the member list for the call's listener. Clients replace their endpoints with the
/// returned client URLs, so these must serve the same keyspace as the listener. A member without a
/// listener for that keyspace has no client URLs.
fn for_listener(
    dispatcher: &Dispatcher,
    call: &Call,
    members: Vec<event::Member>,
) -> Vec<wire::Member> {
    let keyspace = call.listener();
    let me = dispatcher.header().member_id;
    let moved_to = dispatcher.node_view().starter.machine().unrecorded_urls().map(<[_]>::to_vec);
    let member = |mut member: event::Member| {
        // Report the new address, because `doctor` and other members that have moved use this list
        // to find this node.
        if let Some(urls) = moved_to.as_ref().filter(|_| member.id == me) {
            member.peer_urls.clone_from(urls);
            member.client_urls = dispatcher.settings.published_urls.to_vec();
        }
        // Use the configured URLs for this node. It may not have published a new listener yet, and
        // a client without any endpoints cannot reconnect.
        let is_own = member.id == me && keyspace != KeyspaceId::DEFAULT;
        let published =
            if is_own { &dispatcher.settings.published_urls[..] } else { &member.client_urls[..] };
        wire::Member { client_urls: urls_of(keyspace, published), ..member_to_wire(member) }
    };
    members.into_iter().map(member).collect()
}
