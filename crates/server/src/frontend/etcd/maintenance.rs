//! The Maintenance service.

use super::snapshot;
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::{mismatch, refusal};
use crate::frontend::grpc::call_of;
use api::etcd::header::Header;
use api::etcd::maintenance::alarm;
use api::etcd::maintenance::alarm::AlarmOperation;
use api::etcd::maintenance::downgrade::downgrade;
use api::etcd::maintenance::{self as etcd_api, HashOfKv, NodeStatus};
use base::{KeyspaceId, Revision};
use etcd::{AlarmChange, AlarmKind, Command, OpResult, Query};
use metadata::users::Need;
use node::event;
use node::event::{Body, Consistency, ServiceResponse, Summary};
use proto::etcdserverpb as wire;
use proto::metadata::PROTOCOL;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};
use tracing::info;

pub(crate) struct MaintenanceService {
    pub(crate) dispatcher: Dispatcher,
}

impl MaintenanceService {
    pub(crate) async fn status(
        &self,
        request: Request<wire::StatusRequest>,
    ) -> Result<Response<wire::StatusResponse>, Status> {
        let call = call_of(&request)?;
        let (mut status, header) = self.dispatcher.status(&call.about(call.listener())).await?;
        if call.listener() != KeyspaceId::DEFAULT {
            // This node may hold none of the keyspace's shards, or only some.
            let health = self.dispatcher.keyspace_status(call.listener()).await;
            status.leader = health.ok().and_then(|it| it.leader);
        }
        let mut response = Response::new(status_to_wire(&self.dispatcher, &status, header));
        let protocol = MetadataValue::from_static(status.protocol.name());
        response.metadata_mut().insert(PROTOCOL, protocol);
        Ok(response)
    }

    pub(crate) async fn alarm(
        &self,
        request: Request<wire::AlarmRequest>,
    ) -> Result<Response<wire::AlarmResponse>, Status> {
        let call = call_of(&request)?;
        match alarm::alarm(request.into_inner()) {
            AlarmOperation::List(kind) => self.alarms(&call, kind).await,
            AlarmOperation::Change(change) => self.change_alarm(&call, change).await,
            AlarmOperation::Nothing => {
                self.dispatcher.permit(&call, Need::User, "Alarm", "").await?;
                Ok(alarm::listed(&[], None, self.dispatcher.header()))
            }
        }
        .map(Response::new)
    }

    pub(crate) async fn defragment(
        &self,
        request: Request<wire::DefragmentRequest>,
    ) -> Result<Response<wire::DefragmentResponse>, Status> {
        self.dispatcher.permit(&call_of(&request)?, Need::Root, "Defragment", "").await?;
        info!("defragment: nothing to do, the storage does not fragment");
        Ok(Response::new(etcd_api::defragment()))
    }

    pub(crate) async fn hash(
        &self,
        request: Request<wire::HashRequest>,
    ) -> Result<Response<wire::HashResponse>, Status> {
        let (of, header) = self.hash_of(&call_of(&request)?, None).await?;
        Ok(Response::new(etcd_api::hash(of.hash, header)))
    }

    pub(crate) async fn hash_kv(
        &self,
        request: Request<wire::HashKvRequest>,
    ) -> Result<Response<wire::HashKvResponse>, Status> {
        let call = call_of(&request)?;
        let (of, header) = self.hash_of(&call, etcd_api::hash_kv(request.into_inner())).await?;
        Ok(Response::new(etcd_api::hashed_kv(of, header)))
    }

    pub(crate) async fn snapshot(
        &self,
        request: Request<wire::SnapshotRequest>,
    ) -> Result<Response<ReceiverStream<Result<wire::SnapshotResponse, Status>>>, Status> {
        snapshot::for_etcd(&self.dispatcher, &call_of(&request)?).await.map(Response::new)
    }

    pub(crate) async fn move_leader(
        &self,
        request: Request<wire::MoveLeaderRequest>,
    ) -> Result<Response<wire::MoveLeaderResponse>, Status> {
        let call = call_of(&request)?;
        let to = etcd_api::move_leader(request.into_inner());
        match self.dispatcher.request(call.request(Body::MoveLeader(to))).await? {
            (event::Response::Done, _) => Ok(Response::new(etcd_api::moved_leader())),
            _ => Err(mismatch()),
        }
    }

    pub(crate) async fn downgrade(
        &self,
        request: Request<wire::DowngradeRequest>,
    ) -> Result<Response<wire::DowngradeResponse>, Status> {
        self.dispatcher
            .permit(&call_of(&request)?, Need::Root, "Downgrade", &request.get_ref().version)
            .await?;
        Err(refusal(downgrade(request.get_ref())))
    }

    async fn alarms(
        &self,
        call: &Call,
        kind: Option<AlarmKind>,
    ) -> Result<wire::AlarmResponse, Status> {
        let alarms = call.read(Query::Alarms);
        let (etcd::Response { result: Ok(OpResult::Alarms(alarms)), .. }, header) =
            self.dispatcher.etcd(alarms).await?
        else {
            return Err(mismatch());
        };
        let (status, _) = self.dispatcher.status(call).await?;
        let state = Summary { alarms, ..Summary::default() };
        Ok(alarm::listed(&state.alarms_with_disks(&status.full_disks), kind, header))
    }

    async fn change_alarm(
        &self,
        call: &Call,
        change: AlarmChange,
    ) -> Result<wire::AlarmResponse, Status> {
        let change = call.request(Body::Write(Command::Alarm(change).into()));
        match self.dispatcher.request(change).await? {
            (event::Response::Service(ServiceResponse::Etcd(response)), header) => {
                alarm::changed(response, header).map_err(refusal)
            }
            _ => Err(mismatch()),
        }
    }

    async fn hash_of(
        &self,
        call: &Call,
        revision: Option<Revision>,
    ) -> Result<(HashOfKv, Header), Status> {
        let hash = call.read(Query::HashKv(revision));
        let (response, header) = self.dispatcher.etcd(hash.with(Consistency::EVENTUAL)).await?;
        hash_in(response, header)
    }
}

/// Reads the response to [`Query::HashKv`].
pub(in crate::frontend) fn hash_in(
    response: etcd::Response,
    header: Header,
) -> Result<(HashOfKv, Header), Status> {
    let OpResult::HashKv { hash, at, compacted } =
        response.result.map_err(|why| refusal(why.into()))?
    else {
        return Err(mismatch());
    };
    Ok((HashOfKv { hash: short(hash), compacted, revision: at }, header.at(response.revision)))
}

pub(in crate::frontend) fn status_to_wire(
    dispatcher: &Dispatcher,
    status: &event::Status,
    header: Header,
) -> wire::StatusResponse {
    let mut response = etcd_api::status(&to_api(status), header);
    response.errors.extend(dispatcher.metrics().counted.other_cluster.report());
    response
}

/// Folds a 64-bit hash into 32 bits.
const fn short(hash: u64) -> u32 {
    (hash >> 32) as u32 ^ hash as u32
}

/// The state is in memory: all of it is in use.
fn to_api(status: &event::Status) -> NodeStatus {
    NodeStatus {
        learner: status.learner,
        non_voting: status.non_voting,
        leader: status.leader,
        term: status.term,
        commit: status.commit,
        applied: status.applied,
        bytes: status.state.bytes,
        bytes_in_use: status.state.bytes,
        bytes_quota: status.quota.unwrap_or(0),
        alarms: status.state.alarms_with_disks(&status.full_disks),
        disk_full: status.disk_full,
        disk_stalled: status.disk_stalled,
        healing: status.healing.as_deref().map(String::from),
        diverged: status.diverged.as_deref().map(String::from),
    }
}
