//! The Cluster service.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::member_status;
use crate::auth::status::{mismatch, refusal};
use crate::config::urls_of;
use crate::frontend::grpc::call_of;
use api::etcd::cluster as etcd_api;
use base::{KeyspaceId, NodeId};
use metadata::member::{Presence, Role};
use node::event::{self, Body, Consistency, MemberChange, StateQuery};
use proto::etcdserverpb as wire;
use tonic::{Request, Response, Status};

pub(crate) struct ClusterService {
    pub(crate) dispatcher: Dispatcher,
}

impl ClusterService {
    pub(crate) async fn member_add(
        &self,
        request: Request<wire::MemberAddRequest>,
    ) -> Result<Response<wire::MemberAddResponse>, Status> {
        let call = call_of(&request)?;
        let wire::MemberAddRequest { peer_urls, is_learner: learner } = request.into_inner();
        let peer_urls = etcd_api::peer_urls(peer_urls).map_err(refusal)?;
        let (node, members, header) =
            self.change(&call, MemberChange::Add { peer_urls, learner }).await?;
        let node = node.ok_or_else(mismatch)?;
        let member = members.iter().find(|member| member.id == node.0).cloned();
        Ok(Response::new(wire::MemberAddResponse { header, member, members }))
    }

    pub(crate) async fn member_remove(
        &self,
        request: Request<wire::MemberRemoveRequest>,
    ) -> Result<Response<wire::MemberRemoveResponse>, Status> {
        let call = call_of(&request)?;
        let change = MemberChange::Remove(NodeId(request.get_ref().id));
        let (_, members, header) = self.change(&call, change).await?;
        Ok(Response::new(wire::MemberRemoveResponse { header, members }))
    }

    pub(crate) async fn member_update(
        &self,
        request: Request<wire::MemberUpdateRequest>,
    ) -> Result<Response<wire::MemberUpdateResponse>, Status> {
        let call = call_of(&request)?;
        let wire::MemberUpdateRequest { id, peer_urls } = request.into_inner();
        let peer_urls = etcd_api::peer_urls(peer_urls).map_err(refusal)?;
        let change = MemberChange::Update { node: NodeId(id), peer_urls };
        let (_, members, header) = self.change(&call, change).await?;
        Ok(Response::new(wire::MemberUpdateResponse { header, members }))
    }

    pub(crate) async fn member_list(
        &self,
        request: Request<wire::MemberListRequest>,
    ) -> Result<Response<wire::MemberListResponse>, Status> {
        let linearizable = request.get_ref().linearizable;
        let level = if linearizable { Consistency::LINEARIZABLE } else { Consistency::EVENTUAL };
        let call = call_of(&request)?;
        let members = call.read(StateQuery::Members).with(level);
        let (response, header) = self.dispatcher.request(members).await?;
        let event::Response::Members(members) = response else { return Err(mismatch()) };
        let members = self.for_listener(&call, members);
        Ok(Response::new(wire::MemberListResponse {
            header: Some(etcd_api::header(header)),
            members,
        }))
    }

    pub(crate) async fn member_promote(
        &self,
        request: Request<wire::MemberPromoteRequest>,
    ) -> Result<Response<wire::MemberPromoteResponse>, Status> {
        let call = call_of(&request)?;
        let change = MemberChange::Promote(NodeId(request.get_ref().id));
        let (_, members, header) = self.change(&call, change).await?;
        Ok(Response::new(wire::MemberPromoteResponse { header, members }))
    }

    /// Applies a membership change. Returns the added node, if any, and all members.
    async fn change(
        &self,
        call: &Call,
        change: MemberChange,
    ) -> Result<(Option<NodeId>, Vec<wire::Member>, Option<wire::ResponseHeader>), Status> {
        let (response, header) =
            self.dispatcher.request(call.request(Body::ChangeMembers(change))).await?;
        let (node, members) = match response {
            event::Response::Joined { node, members } => (Some(node), members),
            event::Response::Members(members) => (None, members),
            event::Response::Unchanged(why) => return Err(refusal(member_status(why))),
            _ => return Err(mismatch()),
        };
        Ok((node, self.for_listener(call, members), Some(etcd_api::header(header))))
    }

    /// Clients replace their endpoints with these client URLs, so they must lead to the keyspace of the call's
    /// listener. A member without such a listener has none.
    fn for_listener(&self, call: &Call, members: Vec<event::Member>) -> Vec<wire::Member> {
        let keyspace = call.listener();
        let me = self.dispatcher.header().member_id;
        let member = |member: event::Member| {
            // This node may not have published a new listener yet, and a client without any endpoint is lost.
            let is_own = member.id == me && keyspace != KeyspaceId::DEFAULT;
            let published = if is_own {
                &self.dispatcher.settings.published_urls[..]
            } else {
                &member.client_urls[..]
            };
            wire::Member { client_urls: urls_of(keyspace, published), ..to_wire(member) }
        };
        members.into_iter().map(member).collect()
    }
}

pub(in crate::frontend) fn to_wire(member: event::Member) -> wire::Member {
    let event::Member { id, name, peer_urls, client_urls, role, presence, site, .. } = member;
    wire::Member {
        id: id.0,
        name,
        peer_urls,
        client_urls,
        is_learner: role == Role::Learner,
        is_standby: role == Role::Standby,
        is_offline: presence == Presence::Offline,
        is_dead: presence == Presence::Dead,
        zone: site.zone,
        weight: if site.weight == 1 { 0 } else { site.weight },
    }
}
