//! The Maintenance service.

use super::about::About;
use super::dispatcher::Dispatcher;
use super::snapshot;
use super::words::stub::maintenance_server::Maintenance;
use super::words::{mismatch, refusal};
use api::etcd::alarm::{self, AlarmOperation};
use api::etcd::downgrade::downgrade;
use api::etcd::error;
use api::etcd::header::Header;
use api::etcd::maintenance::{self as words, HashOfKv, NodeStatus};
use api::etcd::wire::{PROTOCOL, etcdserverpb as wire};
use api::own::{GROUP, PARTIAL};
use base::{KeyspaceId, Revision};
use kv::command::{AlarmChange, AlarmKind, Command};
use node::event::{self, Answer, Body, Level, Query, StateQuery, Summary};
use node::users::Need;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};
use tracing::info;

pub(super) struct MaintenanceService {
    pub(super) dispatcher: Dispatcher,
}

#[tonic::async_trait]
impl Maintenance for MaintenanceService {
    async fn status(
        &self,
        request: Request<wire::StatusRequest>,
    ) -> Result<Response<wire::StatusResponse>, Status> {
        let about = About::of_call(&request);
        let (answer, header) = self.dispatcher.ask(about.request(Body::Status), 0).await?;
        let event::Response::Status(status) = answer else { return Err(mismatch()) };
        let header = header.at(status.state.revision);
        let mut response = Response::new(words::status(&to_api(&status), header));
        let protocol = MetadataValue::from_static(status.protocol.name());
        response.metadata_mut().insert(PROTOCOL, protocol);
        Ok(response)
    }

    async fn alarm(
        &self,
        request: Request<wire::AlarmRequest>,
    ) -> Result<Response<wire::AlarmResponse>, Status> {
        let about = About::of_call(&request);
        match alarm::alarm(request.into_inner()) {
            AlarmOperation::List(kind) => self.alarms(&about, kind).await,
            AlarmOperation::Change(change) => self.change_alarm(&about, change).await,
            AlarmOperation::Nothing => {
                self.dispatcher.permit(&about, Need::User).await?;
                Ok(alarm::listed(&[], None, self.dispatcher.header()))
            }
        }
        .map(Response::new)
    }

    async fn defragment(
        &self,
        request: Request<wire::DefragmentRequest>,
    ) -> Result<Response<wire::DefragmentResponse>, Status> {
        self.dispatcher.permit(&About::of_call(&request), Need::Root).await?;
        info!("defragment: nothing to do, the data is kept without gaps");
        Ok(Response::new(words::defragment()))
    }

    async fn hash(
        &self,
        request: Request<wire::HashRequest>,
    ) -> Result<Response<wire::HashResponse>, Status> {
        let (of, header) = self.hash_of(&About::of_call(&request), None).await?;
        Ok(Response::new(words::hash(of.hash, header)))
    }

    async fn hash_kv(
        &self,
        request: Request<wire::HashKvRequest>,
    ) -> Result<Response<wire::HashKvResponse>, Status> {
        let about = About::of_call(&request);
        let (of, header) = self.hash_of(&about, words::hash_kv(request.into_inner())).await?;
        Ok(Response::new(words::hashed_kv(of, header)))
    }

    type SnapshotStream = ReceiverStream<Result<wire::SnapshotResponse, Status>>;

    async fn snapshot(
        &self,
        request: Request<wire::SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let partial = request.metadata().contains_key(PARTIAL);
        let group = request.metadata().get(GROUP).map(|it| it.to_str().unwrap_or_default().parse());
        let mut about = About::of_call(&request);
        about.keyspace = match group {
            Some(group) => KeyspaceId(group.map_err(|_| refusal(error::Status::NOT_CAPABLE))?),
            None if about.keyspace == KeyspaceId::DEFAULT => KeyspaceId::DEFAULT,
            // Its shards are saved one by one.
            None => return Err(refusal(error::Status::NOT_CAPABLE)),
        };
        snapshot::begin(&self.dispatcher, &about, partial).await.map(Response::new)
    }

    async fn move_leader(
        &self,
        request: Request<wire::MoveLeaderRequest>,
    ) -> Result<Response<wire::MoveLeaderResponse>, Status> {
        let about = About::of_call(&request);
        let to = words::move_leader(request.into_inner());
        match self.dispatcher.ask(about.request(Body::MoveLeader(to)), 0).await? {
            (event::Response::Moved, _) => Ok(Response::new(words::moved_leader())),
            _ => Err(mismatch()),
        }
    }

    async fn downgrade(
        &self,
        request: Request<wire::DowngradeRequest>,
    ) -> Result<Response<wire::DowngradeResponse>, Status> {
        self.dispatcher.permit(&About::of_call(&request), Need::Root).await?;
        Err(refusal(downgrade(request.get_ref())))
    }
}

impl MaintenanceService {
    async fn alarms(
        &self,
        about: &About,
        kind: Option<AlarmKind>,
    ) -> Result<wire::AlarmResponse, Status> {
        let alarms = about.request(Body::Read(StateQuery::Service(Query::Alarms)));
        let (event::Response::Service(Answer::Alarms(alarms)), header) =
            self.dispatcher.ask(alarms, 0).await?
        else {
            return Err(mismatch());
        };
        let (event::Response::Status(status), _) =
            self.dispatcher.ask(about.request(Body::Status), 0).await?
        else {
            return Err(mismatch());
        };
        let state = Summary { alarms, ..Summary::default() };
        Ok(alarm::listed(&state.alarms_with_disks(&status.full_disks), kind, header))
    }

    async fn change_alarm(
        &self,
        about: &About,
        change: AlarmChange,
    ) -> Result<wire::AlarmResponse, Status> {
        let change = about.request(Body::Write(Command::Alarm(change).into()));
        match self.dispatcher.ask(change, 0).await? {
            (event::Response::Service(Answer::Kv(reply)), header) => {
                alarm::changed(reply, header).map_err(refusal)
            }
            _ => Err(mismatch()),
        }
    }

    async fn hash_of(
        &self,
        about: &About,
        revision: Option<Revision>,
    ) -> Result<(HashOfKv, Header), Status> {
        let hash = about.request(Body::Read(StateQuery::Service(Query::HashKv(revision))));
        let (answer, header) = self.dispatcher.ask(hash.with(Level::Serializable), 0).await?;
        let event::Response::Service(Answer::HashKv { revision, hash, at, compacted }) = answer
        else {
            return Err(mismatch());
        };
        let hash = hash.map_err(|why| refusal(why.into()))?;
        Ok((HashOfKv { hash: short(hash), compacted, revision: at }, header.at(revision)))
    }
}

/// A hash of half the length, made of all of it.
const fn short(hash: u64) -> u32 {
    (hash >> 32) as u32 ^ hash as u32
}

/// The state is in memory: all of it is in use.
fn to_api(status: &event::Status) -> NodeStatus {
    NodeStatus {
        learner: status.learner,
        leader: status.leader,
        term: status.term,
        commit: status.commit,
        applied: status.applied,
        bytes: status.state.bytes,
        bytes_in_use: status.state.bytes,
        bytes_quota: status.quota.unwrap_or(0),
        alarms: status.state.alarms_with_disks(&status.full_disks),
        no_room: status.no_room,
        disk_stalled: status.disk_stalled,
        healing: status.healing.as_deref().map(String::from),
    }
}
