//! Streams backups, either of a single-shard keyspace in the etcd format, or of any group in the
//! Trimaran format.
//!
//! Each part is built on a blocking thread, and only after the client has received the previous
//! part. A slow client therefore blocks nothing and keeps at most one part in memory.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::os::clock;
use api::etcd::error::{Code, Status};
use api::etcd::maintenance::snapshot::Blobs;
use base::KeyspaceId;
use ingress::task;
use metadata::keyspace::{Keyspace, ServiceKind};
use metadata::protection::Protection;
use metadata::state::Metadata;
use metadata::users::Users;
use metadata::users::UsersQuery;
use model::{Need, Unavailable};
use node::event::{RequestError, Response, StateQuery};
use node::request::snapshot::Snapshot;
use proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use proto::trimaranpb::{ConfirmBackupRequest, ConfirmBackupResponse, SaveRequest};
use recovery::backup::DIRECTORY;
use recovery::backup::{Encoder, Writing};
use recovery::bolt::EtcdExport;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;
use tracing::{info, warn};

/// Maximum number of blobs queued for a client.
const BLOBS_WAITING: usize = 16;

/// How long a client may stop reading before the backup is aborted.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

const NO_LEADER: &str = "etcdserver: no leader: this member cannot confirm that its data is complete. Retry when a \
     quorum is available, or run `trimaran snapshot save` to save the data that it has";
const NO_STATE: &str = "etcdserver: no leader: this member has no data to save, for example because its disk is \
     new or its log is being repaired. Use another member, or retry when a quorum is available";

type BlobResult = Result<SnapshotResponse, Status>;

pub(crate) async fn save(
    dispatcher: &Dispatcher,
    call: &Call,
    request: SaveRequest,
) -> Result<mpsc::Receiver<BlobResult>, Status> {
    let SaveRequest { group, partial, etcd_format, .. } = request;
    if etcd_format {
        return export(dispatcher, call, Receipt::Confirmed).await;
    }
    let call = call.about(KeyspaceId(group));
    if call.listener() != KeyspaceId::DEFAULT {
        return Err(Status::SNAPSHOT_OF_SHARDS);
    }
    let snapshot = take(dispatcher, &call, partial).await?;
    let writing = Writing::new(dispatcher.header().cluster_id, call.keyspace, snapshot);
    Ok(stream(dispatcher, permit(dispatcher)?, &call, Box::new(writing), Receipt::Confirmed))
}

pub(crate) async fn confirm(
    dispatcher: &Dispatcher,
    call: &Call,
    _: ConfirmBackupRequest,
) -> Result<ConfirmBackupResponse, Status> {
    let work = async {
        record_backup(dispatcher);
        Ok(ConfirmBackupResponse {})
    };
    dispatcher.administer(call, UsersQuery::Right(Need::Root), "ConfirmBackup", "", work).await
}

fn record_backup(dispatcher: &Dispatcher) {
    dispatcher.metrics().counted.last_backup.set(clock::wall_ms() / 1_000);
}

/// Determines when a backup is recorded as successful.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Receipt {
    /// When the client confirms that it has stored the backup.
    Confirmed,
    /// When the backup has been sent, provided that it contains every keyspace. Used for etcd
    /// clients, which cannot confirm.
    Assumed,
}

/// Starts streaming a snapshot that etcd tools can read.
pub(crate) async fn for_etcd(
    dispatcher: &Dispatcher,
    call: &Call,
    _: SnapshotRequest,
) -> Result<mpsc::Receiver<BlobResult>, Status> {
    export(dispatcher, call, Receipt::Assumed).await
}

async fn export(
    dispatcher: &Dispatcher,
    call: &Call,
    mut receipt: Receipt,
) -> Result<mpsc::Receiver<BlobResult>, Status> {
    let metadata = metadata_in(&mut take(dispatcher, &call.about(DIRECTORY), false).await?)?;
    let keyspaces = metadata.keyspaces();
    let shard = match keyspaces.get(call.keyspace) {
        None if call.keyspace == KeyspaceId::DEFAULT => call.keyspace,
        None => return Err(Status::KEYSPACE_NOT_FOUND),
        Some(Keyspace { service, shards, .. }) => match (service, &shards[..]) {
            (ServiceKind::Etcd, [only]) => KeyspaceId(only.group.0),
            _ => return Err(Status::SNAPSHOT_OF_SHARDS),
        },
    };
    let snapshot = take(dispatcher, &call.about(shard), false).await?;
    let permit = permit(dispatcher)?;
    let others: Vec<_> = keyspaces.all().map(|keyspace| keyspace.name.as_str()).collect();
    if !others.is_empty() {
        receipt = Receipt::Confirmed;
    }
    if !others.is_empty() && shard == KeyspaceId::DEFAULT {
        warn!(
            left_out = others.join(","),
            "this etcd-format snapshot only contains the default keyspace; use `trimaran \
             snapshot save` to save all keyspaces"
        );
    }
    // Export users only with `default`, because the permissions in the etcd format would be those
    // for `default`.
    let users =
        if shard == KeyspaceId::DEFAULT { metadata.users().clone() } else { Users::default() };
    let export = task::blocking(move || EtcdExport::of(snapshot, shard, &users)).await;
    let mut export = export.and_then(Result::ok).ok_or(Status::WRONG_RESPONSE)?;
    if metadata.users().enabled() || metadata.users().protection() > Protection::Open {
        export.mark_closed();
    }
    Ok(stream(dispatcher, permit, call, Box::new(export), receipt))
}

/// Decodes a snapshot of the metadata group, which consists of a single chunk.
fn metadata_in(snapshot: &mut Snapshot) -> Result<Metadata, Status> {
    let chunk = snapshot.next_chunk().ok_or(Status::WRONG_RESPONSE)?;
    Metadata::decode(&chunk).map_err(|_| Status::WRONG_RESPONSE)
}

/// Takes a snapshot of the call's group.
async fn take(dispatcher: &Dispatcher, call: &Call, partial: bool) -> Result<Snapshot, Status> {
    let state = call.read(StateQuery::Snapshot { partial });
    let requested = dispatcher.try_request(state, 0).await;
    let (response, _) = requested.map_err(|why| snapshot_error(why, partial))?;
    let Response::Snapshot(snapshot) = response else { return Err(Status::WRONG_RESPONSE) };
    Ok(snapshot)
}

/// Converts a snapshot error. The etcd client retries `Unavailable` forever, so errors that may
/// persist get a different code.
fn snapshot_error(why: RequestError, partial: bool) -> Status {
    let text = match why {
        RequestError::Unavailable(Unavailable::NoLeader) if partial => NO_STATE.into(),
        RequestError::Unavailable(Unavailable::NoLeader) => NO_LEADER.into(),
        RequestError::Unavailable(Unavailable::ValueUnreadable) => Status::from(why).text,
        _ => return why.into(),
    };
    Status::new(Code::FailedPrecondition, text)
}

/// Acquires a backup permit. Concurrent backups are limited, because each pins a state in memory.
/// Call this only after the caller has been authorized.
fn permit(dispatcher: &Dispatcher) -> Result<OwnedSemaphorePermit, Status> {
    dispatcher.settings.backups.clone().try_acquire_owned().map_err(|_| Status::TOO_MANY_REQUESTS)
}

fn stream(
    dispatcher: &Dispatcher,
    permit: OwnedSemaphorePermit,
    call: &Call,
    mut encoder: Box<dyn Encoder>,
    receipt: Receipt,
) -> mpsc::Receiver<BlobResult> {
    info!(group = call.keyspace.0, "streaming backup");
    let (blobs, sent) = mpsc::channel(BLOBS_WAITING);
    if dispatcher.encryption().master_key != 0 {
        encoder.mark_from_encrypted();
    }
    task::spawn(serve(BackupWriter(Some(encoder)), blobs, dispatcher.clone(), receipt, permit));
    sent
}

async fn serve(
    backup: BackupWriter,
    blobs: mpsc::Sender<BlobResult>,
    dispatcher: Dispatcher,
    receipt: Receipt,
    _permit: OwnedSemaphorePermit,
) {
    let end = tokio::select! {
        end = send_blobs(backup, &blobs, &dispatcher) => end,
        () = dispatcher.closing() => Err(Status::STOPPED),
        () = blobs.closed() => return,
    };
    if end.is_ok() && receipt == Receipt::Assumed {
        record_backup(&dispatcher);
    }
    if let Err(status) = end {
        // If the channel is full, the missing checksum still marks the file as incomplete.
        let _ = blobs.try_send(Err(status));
    }
}

/// Sends the backup as a stream of blobs. The first blob carries the total size, so all chunks
/// except those of large values are built twice: once to measure and once to send. This is cheaper
/// than keeping them in memory.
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
        let held = dispatcher.load_values(needs).await.map_err(load_error)?;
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
            timeout(STALL_TIMEOUT, blobs.send(Ok(blob)))
                .await
                .map_err(|_| {
                    Status::new(
                        Code::DeadlineExceeded,
                        "timed out waiting for the client to read the backup",
                    )
                })?
                .map_err(|_| Status::new(Code::Canceled, "the client disconnected"))?;
        }
        cutting = next;
    }
    Ok(())
}

/// Converts an error from loading values into one that the etcd client does not retry forever.
fn load_error(why: RequestError) -> Status {
    let text = if why == Unavailable::Moved.into() {
        "etcdserver: a shard was moved off this member during the snapshot; save the snapshot again"
            .to_owned()
    } else {
        format!(
            "etcdserver: this member could not read values from its disk in time ({}); save the \
             snapshot from another member",
            Status::from(why).text
        )
    };
    Status::new(Code::FailedPrecondition, text)
}

/// A backup encoder that runs on blocking threads. It is also dropped on a blocking thread, because
/// it may hold the last reference to a large, old state.
struct BackupWriter(Option<Box<dyn Encoder>>);

impl BackupWriter {
    async fn run_blocking<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut dyn Encoder) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let mut writing = self.0.take().ok_or(Status::WRONG_RESPONSE)?;
        let done = task::blocking(move || {
            let done = work(&mut *writing);
            (writing, done)
        });
        let (writing, done) = done.await.ok_or(Status::WRONG_RESPONSE)?;
        self.0 = Some(writing);
        Ok(done)
    }
}

impl Drop for BackupWriter {
    fn drop(&mut self) {
        if let Some(writing) = self.0.take()
            && Handle::try_current().is_ok()
        {
            drop(task::blocking(move || drop(writing)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_value_ends_a_backup_with_a_code_that_is_not_retried() {
        let why = Unavailable::ValueUnreadable.into();
        for status in [snapshot_error(why, false), load_error(why)] {
            assert_eq!(status.code, Code::FailedPrecondition);
            assert!(status.text.contains("a value cannot be read"), "{}", status.text);
        }
    }
}
