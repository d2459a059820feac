//! The Upgrades service: reports and raises the cluster version.

use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::{member_status, mismatch, refusal};
use crate::frontend::grpc::call_of;
use metadata::version::{NodeVersions, Version};
use node::event::{self, Body, MemberChange, MemberError, StateQuery};
use proto::trimaranpb as wire;
use tonic::{Request, Response, Status};

pub(crate) struct UpgradesService {
    pub(crate) dispatcher: Dispatcher,
}

impl UpgradesService {
    pub(crate) async fn status(
        &self,
        request: Request<wire::UpgradeStatusRequest>,
    ) -> Result<Response<wire::UpgradeStatusResponse>, Status> {
        let read = call_of(&request)?.read(StateQuery::Versions);
        let event::Response::Versions(report) = self.dispatcher.request(read).await?.0 else {
            return Err(mismatch());
        };
        Ok(Response::new(wire::UpgradeStatusResponse {
            cluster_version: report.cluster.0.into(),
            members: report.nodes.into_iter().map(to_wire).collect(),
        }))
    }

    pub(crate) async fn finish(
        &self,
        request: Request<wire::FinishUpgradeRequest>,
    ) -> Result<Response<wire::FinishUpgradeResponse>, Status> {
        let call = call_of(&request)?;
        let version = u16::try_from(request.get_ref().cluster_version)
            .map_err(|_| refusal(member_status(MemberError::NotUpgraded)))?;
        let change = Body::ChangeMembers(MemberChange::RaiseVersion(Version(version)));
        match self.dispatcher.request(call.request(change)).await?.0 {
            event::Response::Members(_) => Ok(Response::new(wire::FinishUpgradeResponse {})),
            event::Response::Unchanged(why) => Err(refusal(member_status(why))),
            _ => Err(mismatch()),
        }
    }
}

fn to_wire(NodeVersions { id, name, supported }: NodeVersions) -> wire::MemberVersions {
    let (oldest, newest) = supported.map_or((0, 0), |it| (it.oldest.0, it.newest.0));
    wire::MemberVersions { id: id.0, name, oldest: oldest.into(), newest: newest.into() }
}
