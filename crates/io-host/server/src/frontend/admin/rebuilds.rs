//! The Keyspaces service calls that rebuild a keyspace on new shards.

use super::keyspaces::{KeyspacesResult, apply, new_keyspace};
use super::rebuild_messages::plan_from_wire;
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::acls::close_for_acls;
use api::etcd::error::Status;
use base::{Index, KeyspaceId};
use metadata::keyspace::KeyspaceChange;
use metadata::rebuild::{CancelReason, DataSize, RebuildUpdate, SpaceCheck};
use model::transfer::Fingerprint;
use node::event::Body;
use node::request::export::Upload;
use proto::trimaranpb as wire;

pub(crate) async fn begin_rebuild(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::BeginRebuildRequest,
) -> KeyspacesResult {
    let change = rebuild_change(request, false)?;
    // The upload may contain ACLs, which this node cannot know yet, so close the cluster first.
    if let KeyspaceChange::BeginRebuild(new, plan, _) = &change
        && new.service.has_acls()
        && plan.upload.is_some()
        && dispatcher.gate.requires_users()
    {
        Box::pin(close_for_acls(dispatcher, call)).await?;
    }
    apply(dispatcher, call, change).await
}

pub(crate) async fn check_rebuild(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::CheckRebuildRequest,
) -> KeyspacesResult {
    let wire::CheckRebuildRequest { keyspace, plan, size, largest } = request;
    let request = wire::BeginRebuildRequest { keyspace, plan, size, largest };
    apply(dispatcher, call, rebuild_change(request, true)?).await
}

fn rebuild_change(
    request: wire::BeginRebuildRequest,
    is_dry_run: bool,
) -> Result<KeyspaceChange, Status> {
    let new = new_keyspace(request.keyspace.unwrap_or_default())?;
    let plan = plan_from_wire(request.plan.unwrap_or_default())?;
    let [size, largest] = [request.size, request.largest].map(|it| {
        let wire::DataSize { small, large } = it.unwrap_or_default();
        DataSize { small, large }
    });
    let check = SpaceCheck { size, largest, is_dry_run };
    Ok(KeyspaceChange::BeginRebuild(new, Box::new(plan), check))
}

pub(crate) async fn upload(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::UploadRequest,
) -> Result<wire::UploadResponse, Status> {
    // Authorize before decoding, because a decoded page takes more memory than the request.
    dispatcher.permit(call, model::Need::Root, "Upload", "").await?;
    let page = base::codec::decode(&request.page).map_err(|_| Status::INVALID_ITEM)?;
    let upload = Box::new(Upload { rebuild: Index(request.rebuild), round: 0, page });
    dispatcher.perform(call, Body::Upload(upload)).await?;
    Ok(wire::UploadResponse {})
}

pub(crate) async fn end_upload(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::EndUploadRequest,
) -> KeyspacesResult {
    let wire::EndUploadRequest { rebuild, items, sum } = request;
    let update = RebuildUpdate::Uploaded(Fingerprint { items, sum });
    apply(dispatcher, call, KeyspaceChange::UpdateRebuild(Index(rebuild), update)).await
}

pub(crate) async fn cancel_rebuild(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::CancelRebuildRequest,
) -> KeyspacesResult {
    let update = RebuildUpdate::Cancel(CancelReason::Operator);
    apply(dispatcher, call, KeyspaceChange::UpdateRebuild(Index(request.rebuild), update)).await
}

pub(crate) async fn allow_locks(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::AllowLocksRequest,
) -> Result<wire::AllowLocksResponse, Status> {
    dispatcher.perform(call, Body::AllowLocks(KeyspaceId::named(&request.name))).await?;
    Ok(wire::AllowLocksResponse {})
}
