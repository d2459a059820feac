//! Streams a backup of a shard. Each chunk is built on a blocking thread, and only after the client has taken the
//! previous one, so a slow client blocks nothing and holds at most one chunk in memory.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::{mismatch, refused};
use api::etcd::maintenance::snapshot::Blobs;
use model::{Unavailable, UnknownOutcome};
use node::event::{RequestError, Response, StateQuery};
use proto::etcdserverpb::SnapshotResponse;
use recovery::backup::Writing;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::info;

/// Blobs that wait for their client.
const BLOBS_WAITING: usize = 16;

/// How long a client may go without reading.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

const NO_LEADER: &str = "etcdserver: no leader: this member cannot confirm that its data is complete. Retry when a majority is \
         available, or run `trimaran snapshot save` to save what it has";
const NO_STATE: &str = "etcdserver: no leader: this member has no data to save, as on a new disk or while its log is \
                        repaired. Use another member, or retry when a majority is available";

type BlobResult = Result<SnapshotResponse, Status>;

/// Starts a backup. Concurrent backups are limited, because each pins a snapshot in memory.
pub(super) async fn begin(
    dispatcher: &Dispatcher,
    call: &Call,
    partial: bool,
) -> Result<ReceiverStream<BlobResult>, Status> {
    let state = call.read(StateQuery::Snapshot { partial });
    let asked = dispatcher.try_request(state, 0).await;
    let (response, header) = asked.map_err(|why| match why {
        // etcd's client would retry `Unavailable` for ever.
        RequestError::Unavailable(Unavailable::NoLeader) if partial => {
            Status::failed_precondition(NO_STATE)
        }
        RequestError::Unavailable(Unavailable::NoLeader) => Status::failed_precondition(NO_LEADER),
        why => refused(why),
    })?;
    let Response::Snapshot(snapshot) = response else { return Err(mismatch()) };
    // Only now is it known that the caller may have a backup.
    let permit = dispatcher
        .try_backup_permit()
        .ok_or_else(|| refused(RequestError::Unavailable(Unavailable::TooManyRequests)))?;
    let (index, revision) = (snapshot.place().index.0, snapshot.revision().0);
    let partial = snapshot.is_partial();
    info!(index, revision, partial, "streaming a backup");
    let writing = Writing::new(header.cluster_id, call.keyspace, snapshot);
    let (blobs, sent) = mpsc::channel(BLOBS_WAITING);
    tokio::spawn(serve(BackupWriter(Some(writing)), blobs, dispatcher.clone(), permit));
    Ok(ReceiverStream::new(sent))
}

async fn serve(
    backup: BackupWriter,
    blobs: mpsc::Sender<BlobResult>,
    dispatcher: Dispatcher,
    _permit: OwnedSemaphorePermit,
) {
    let end = tokio::select! {
        end = send_blobs(backup, &blobs) => end,
        () = dispatcher.closing() => Err(refused(RequestError::Unknown(UnknownOutcome::Stopped))),
        () = blobs.closed() => Ok(()),
    };
    if let Err(status) = end {
        // If the channel is full, the missing checksum still marks the file as incomplete.
        let _ = blobs.try_send(Err(status));
    }
}

/// The first blob carries the total size, so all chunks are built twice. That is cheaper than keeping them.
async fn send_blobs(
    mut backup: BackupWriter,
    blobs: &mpsc::Sender<BlobResult>,
) -> Result<(), Status> {
    let size = loop {
        if let Some(size) = backup.run_blocking(Writing::measure).await? {
            break size;
        }
    };
    let mut cutting = Some(Blobs::new(size));
    while let Some(mut cut) = cutting.take() {
        let (next, encoded) = backup
            .run_blocking(move |writing| match writing.next_part() {
                Some(part) => {
                    let encoded = cut.add(&part);
                    (Some(cut), Some(encoded))
                }
                None => (None, cut.finish()),
            })
            .await?;
        for blob in encoded.ok_or_else(mismatch)? {
            // Do not pin the snapshot for a client that has stopped reading.
            match timeout(STALL_TIMEOUT, blobs.send(Ok(blob))).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Ok(()),
                Err(_) => return Err(Status::deadline_exceeded("the backup was not read in time")),
            }
        }
        cutting = next;
    }
    Ok(())
}

/// A backup that is built on blocking threads. It is dropped there too, because it may hold the last reference to a
/// large old state.
struct BackupWriter(Option<Writing>);

impl BackupWriter {
    async fn run_blocking<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Writing) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let mut writing = self.0.take().ok_or_else(mismatch)?;
        let done = spawn_blocking(move || {
            let done = work(&mut writing);
            (writing, done)
        });
        let (writing, done) = done.await.map_err(|_| mismatch())?;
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
