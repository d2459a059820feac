//! The Upgrades service: reports and raises the cluster version.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::acls;
use crate::auth::status::member_status;
use api::etcd::error::Status;
use metadata::version::{NodeVersions, Version};
use node::event::{self, Body, MemberChange, MemberError, StateQuery};
use proto::trimaranpb as wire;

const _: () = assert!(diagnosis::upgrade::OLDEST == Version::OLDEST.0 as u32);

pub(crate) async fn status(
    dispatcher: &Dispatcher,
    call: &Call,
    _: wire::UpgradeStatusRequest,
) -> Result<wire::UpgradeStatusResponse, Status> {
    let read = call.read(StateQuery::Versions);
    let event::Response::Versions(report) = dispatcher.request(read).await?.0 else {
        return Err(Status::WRONG_RESPONSE);
    };
    Ok(wire::UpgradeStatusResponse {
        cluster_version: report.cluster.0.into(),
        members: report.nodes.into_iter().map(to_wire).collect(),
    })
}

pub(crate) async fn finish(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::FinishUpgradeRequest,
) -> Result<wire::FinishUpgradeResponse, Status> {
    let version = u16::try_from(request.cluster_version)
        .map_err(|_| member_status(MemberError::NotUpgraded))?;
    let change = Body::ChangeMembers(MemberChange::RaiseVersion(Version(version)));
    dispatcher.perform(call, change).await?;
    acls::remember_stored(dispatcher).await;
    Ok(wire::FinishUpgradeResponse {})
}

fn to_wire(NodeVersions { id, name, supported }: NodeVersions) -> wire::MemberVersions {
    let (oldest, newest) = supported.map_or((0, 0), |it| (it.oldest.0, it.newest.0));
    wire::MemberVersions { id: id.0, name, oldest: oldest.into(), newest: newest.into() }
}
