//! Streams backups: of `default` in etcd's format, and of any group in our own. Each part is built on a blocking
//! thread, and only after the client has taken the previous one, so a slow client blocks nothing and holds at most one
//! part in memory.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::offline::backup::DIRECTORY;
use crate::os::clock;
use api::etcd::error::{Code, Status};
use api::etcd::maintenance::snapshot::Blobs;
use base::KeyspaceId;
use ingress::task;
use metadata::state::Metadata;
use model::Unavailable;
use node::event::{RequestError, Response, StateQuery};
use node::request::snapshot::Snapshot;
use proto::etcdserverpb::SnapshotResponse;
use proto::trimaranpb::SaveRequest;
use recovery::backup::{Encoder, Writing};
use recovery::bolt::EtcdExport;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tracing::{info, warn};

/// Blobs that wait for their client.
const BLOBS_WAITING: usize = 16;

/// How long a client may go without reading.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

const NO_LEADER: &str = "etcdserver: no leader: this member cannot confirm that its data is complete. Retry when a majority is \
         available, or run `trimaran snapshot save` to save what it has";
const NO_STATE: &str = "etcdserver: no leader: this member has no data to save, as on a new disk or while its log is \
                        repaired. Use another member, or retry when a majority is available";

type BlobResult = Result<SnapshotResponse, Status>;

pub(crate) async fn save(
    dispatcher: &Dispatcher,
    call: &Call,
    request: SaveRequest,
) -> Result<ReceiverStream<BlobResult>, Status> {
    let SaveRequest { group, partial } = request;
    let call = call.about(KeyspaceId(group));
    if call.listener() != KeyspaceId::DEFAULT {
        return Err(Status::SNAPSHOT_OF_SHARDS);
    }
    let snapshot = take(dispatcher, &call, partial).await?;
    let writing = Writing::new(dispatcher.header().cluster_id, call.keyspace, snapshot);
    Ok(stream(dispatcher, permit(dispatcher)?, &call, Box::new(writing)))
}

/// Starts a snapshot that etcd's tools read.
pub(super) async fn for_etcd(
    dispatcher: &Dispatcher,
    call: &Call,
) -> Result<ReceiverStream<BlobResult>, Status> {
    if call.keyspace != KeyspaceId::DEFAULT {
        return Err(Status::SNAPSHOT_OF_SHARDS);
    }
    let snapshot = take(dispatcher, call, false).await?;
    let permit = permit(dispatcher)?;
    let chunk = take(dispatcher, &call.about(DIRECTORY), false).await?.next_chunk();
    let metadata =
        chunk.and_then(|chunk| Metadata::decode(&chunk).ok()).ok_or(Status::WRONG_RESPONSE)?;
    let others: Vec<_> =
        metadata.keyspaces().all().map(|keyspace| keyspace.name.as_str()).collect();
    if !others.is_empty() {
        warn!(
            left_out = others.join(","),
            "a snapshot in etcd's format has only the keyspace default; `trimaran snapshot save` saves all"
        );
    }
    let export = spawn_blocking(move || EtcdExport::of(snapshot, metadata.users())).await;
    let export = export.ok().and_then(Result::ok).ok_or(Status::WRONG_RESPONSE)?;
    Ok(stream(dispatcher, permit, call, Box::new(export)))
}

/// Freezes the state of the call's group.
async fn take(dispatcher: &Dispatcher, call: &Call, partial: bool) -> Result<Snapshot, Status> {
    let state = call.read(StateQuery::Snapshot { partial });
    let asked = dispatcher.try_request(state, 0).await;
    let (response, _) = asked.map_err(|why| match why {
        // etcd's client would retry `Unavailable` for ever.
        RequestError::Unavailable(Unavailable::NoLeader) if partial => {
            Status { code: Code::FailedPrecondition, text: NO_STATE.into() }
        }
        RequestError::Unavailable(Unavailable::NoLeader) => {
            Status { code: Code::FailedPrecondition, text: NO_LEADER.into() }
        }
        why => why.into(),
    })?;
    let Response::Snapshot(snapshot) = response else { return Err(Status::WRONG_RESPONSE) };
    Ok(snapshot)
}

/// Concurrent backups are limited, because each pins a state in memory. Call it once the caller's right is checked.
fn permit(dispatcher: &Dispatcher) -> Result<OwnedSemaphorePermit, Status> {
    dispatcher.settings.try_backup_permit().ok_or(Status::TOO_MANY_REQUESTS)
}

fn stream(
    dispatcher: &Dispatcher,
    permit: OwnedSemaphorePermit,
    call: &Call,
    encoder: Box<dyn Encoder>,
) -> ReceiverStream<BlobResult> {
    info!(group = call.keyspace.0, "streaming a backup");
    let (blobs, sent) = mpsc::channel(BLOBS_WAITING);
    let is_default = call.keyspace == KeyspaceId::DEFAULT;
    task::spawn(serve(BackupWriter(Some(encoder)), blobs, dispatcher.clone(), is_default, permit));
    ReceiverStream::new(sent)
}

async fn serve(
    backup: BackupWriter,
    blobs: mpsc::Sender<BlobResult>,
    dispatcher: Dispatcher,
    is_default: bool,
    _permit: OwnedSemaphorePermit,
) {
    let end = tokio::select! {
        end = send_blobs(backup, &blobs, &dispatcher) => end,
        () = dispatcher.closing() => Err(Status::STOPPED),
        () = blobs.closed() => return,
    };
    if end.is_ok() && is_default {
        dispatcher.metrics().counted.last_backup.set(clock::wall_ms() / 1_000);
    }
    if let Err(status) = end {
        // If the channel is full, the missing checksum still marks the file as incomplete.
        let _ = blobs.try_send(Err(status));
    }
}

/// The first blob carries the total size, so all chunks but those of large values are built twice. That is cheaper than keeping
/// them.
async fn send_blobs(
    mut backup: BackupWriter,
    blobs: &mpsc::Sender<BlobResult>,
    dispatcher: &Dispatcher,
) -> Result<(), Status> {
    let size = loop {
        if let Some(size) = backup.run_blocking(|encoder| encoder.measure()).await? {
            break size;
        }
    };
    let mut cutting = Some(Blobs::new(size));
    while let Some(mut cut) = cutting.take() {
        let needs = backup.0.as_mut().map(|it| it.needs()).unwrap_or_default();
        let held = dispatcher.load_values(needs).await.map_err(unreadable)?;
        let (next, encoded) = backup
            .run_blocking(move |writing| match writing.next_part() {
                Some(part) => {
                    let encoded = cut.add(&part);
                    (Some(cut), Some(encoded))
                }
                None => (None, cut.finish()),
            })
            .await?;
        drop(held);
        for blob in encoded.ok_or(Status::WRONG_RESPONSE)? {
            // Do not pin the snapshot for a client that has stopped reading.
            match timeout(STALL_TIMEOUT, blobs.send(Ok(blob))).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => {
                    return Err(Status {
                        code: Code::Canceled,
                        text: "the client has gone".into(),
                    });
                }
                Err(_) => {
                    return Err(Status {
                        code: Code::DeadlineExceeded,
                        text: "the backup was not read in time".into(),
                    });
                }
            }
        }
        cutting = next;
    }
    Ok(())
}

/// etcd's client would retry some errors for ever.
fn unreadable(why: RequestError) -> Status {
    let text = format!(
        "etcdserver: this member could not read values from its disk in time ({}); save the snapshot from another one",
        Status::from(why).text
    );
    Status { code: Code::FailedPrecondition, text: text.into() }
}

/// A backup that is built on blocking threads. It is dropped there too, because it may hold the last reference to a
/// large old state.
struct BackupWriter(Option<Box<dyn Encoder>>);

impl BackupWriter {
    async fn run_blocking<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut dyn Encoder) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let mut writing = self.0.take().ok_or(Status::WRONG_RESPONSE)?;
        let done = spawn_blocking(move || {
            let done = work(&mut *writing);
            (writing, done)
        });
        let (writing, done) = done.await.map_err(|_| Status::WRONG_RESPONSE)?;
        self.0 = Some(writing);
        Ok(done)
    }
}

impl Drop for BackupWriter {
    fn drop(&mut self) {
        if let (Some(writing), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn_blocking(move || drop(writing));
        }
    }
}
