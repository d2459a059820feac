//! The Cluster service.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::member_status;
use crate::auth::status::{mismatch, refusal};
use crate::frontend::grpc::call_of;
use api::etcd::cluster as etcd_api;
use base::NodeId;
use metadata::member::{Presence, Role};
use node::event::{self, Body, Consistency, MemberChange, StateQuery};
use proto::etcdserverpb as wire;
use proto::server::cluster_server::Cluster;
use tonic::{Request, Response, Status};

pub(crate) struct ClusterService {
    pub(crate) dispatcher: Dispatcher,
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn member_add(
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

    async fn member_remove(
        &self,
        request: Request<wire::MemberRemoveRequest>,
    ) -> Result<Response<wire::MemberRemoveResponse>, Status> {
        let call = call_of(&request)?;
        let change = MemberChange::Remove(NodeId(request.get_ref().id));
        let (_, members, header) = self.change(&call, change).await?;
        Ok(Response::new(wire::MemberRemoveResponse { header, members }))
    }

    async fn member_update(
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

    async fn member_list(
        &self,
        request: Request<wire::MemberListRequest>,
    ) -> Result<Response<wire::MemberListResponse>, Status> {
        let linearizable = request.get_ref().linearizable;
        let level = if linearizable { Consistency::LINEARIZABLE } else { Consistency::EVENTUAL };
        let call = call_of(&request)?;
        let members = call.read(StateQuery::Members).with(level);
        let (response, header) = self.dispatcher.request(members).await?;
        let event::Response::Members(members) = response else { return Err(mismatch()) };
        let members = members.into_iter().map(to_wire).collect();
        Ok(Response::new(wire::MemberListResponse {
            header: Some(etcd_api::header(header)),
            members,
        }))
    }

    async fn member_promote(
        &self,
        request: Request<wire::MemberPromoteRequest>,
    ) -> Result<Response<wire::MemberPromoteResponse>, Status> {
        let call = call_of(&request)?;
        let change = MemberChange::Promote(NodeId(request.get_ref().id));
        let (_, members, header) = self.change(&call, change).await?;
        Ok(Response::new(wire::MemberPromoteResponse { header, members }))
    }
}

impl ClusterService {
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
        Ok((node, members.into_iter().map(to_wire).collect(), Some(etcd_api::header(header))))
    }
}

fn to_wire(member: event::Member) -> wire::Member {
    let event::Member { id, name, peer_urls, client_urls, role, presence, site } = member;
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
