//! Serves a client's `Watch` stream. It assigns watch IDs, confirms new watches in order, and
//! combines their progress notifications.

use super::watcher::{Context, Notice, Watcher};
use crate::bounds::WATCH_BYTES;
use crate::budget::{Charge, OVER_BUDGET};
use crate::grpc::message::{Frame, Messages};
use crate::grpc::output::Output;
use crate::metrics::Counted;
use api::etcd::error::Status as EtcdStatus;
use http::HeaderMap;
use ingress::frame::encode;
use ingress::task;
use prost::Message;
use proto::cause::Cause;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, RwLock, mpsc};
use tokio::task::AbortHandle;
use tonic::Status;

/// The watch ID used for a rejected create request, and for a progress notification that covers the
/// entire stream.
const NO_WATCH_ID: i64 = -1;

/// The number of updates that can be queued for the stream's task.
const NOTICES_MAX: usize = 2;

/// The minimum delay between progress requests, whose cost grows with the number of watches. As in
/// the server, requests that arrive sooner are ignored.
const PROGRESS_PAUSE: Duration = Duration::from_millis(10);

struct Stream<'a> {
    context: Arc<Context>,
    output: &'a mut Output,
    notices: mpsc::Sender<Result<Notice, Status>>,
    /// The watches, keyed by serial number.
    watches: HashMap<u64, Watch>,
    /// The serial number for each watch ID in use.
    serials: HashMap<i64, u64>,
    next_serial: u64,
    next_id: i64,
    /// The watch that is being created. No further requests are read until it is confirmed, to keep
    /// the responses in order.
    creating: Option<u64>,
    /// The most recent header from a member, used for responses that the proxy generates itself.
    header: Option<ResponseHeader>,
    /// The number of watches that have not yet responded to the client's progress request, and when
    /// that request arrived.
    awaited: usize,
    requested_at: Option<Instant>,
}

struct Watch {
    /// The watch ID. Until the watch is created, this is the ID that the client requested.
    id: i64,
    /// False if the watch was cancelled by a compaction. Its ID stays reserved until the client
    /// also cancels it.
    is_live: bool,
    progress: Progress,
    progress_wanted: Arc<Notify>,
    task: AbortHandle,
    _charge: Charge,
    _counted: Counted,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    NotRequested,
    Requested,
    /// All events up to this revision have been sent.
    At(i64),
}

/// Serves the stream until the client cancels it, or no member can serve one of its watches.
pub(crate) async fn serve(
    context: Context,
    order: &Arc<RwLock<()>>,
    mut requests: Messages,
    output: &mut Output,
) -> Result<(), Status> {
    output.begin(HeaderMap::new());
    let (sender, mut notices) = mpsc::channel(NOTICES_MAX);
    let mut stream = Stream {
        context: Arc::new(context),
        output,
        notices: sender,
        watches: HashMap::new(),
        serials: HashMap::new(),
        next_serial: 0,
        next_id: 0,
        creating: None,
        header: None,
        awaited: 0,
        requested_at: None,
    };
    // A client that has half-closed the stream still receives events.
    let mut is_open = true;
    loop {
        tokio::select! {
            biased;
            status = stream.output.gone() => return Err(status),
            request = requests.next(), if is_open && stream.creating.is_none() => match request? {
                Some(frame) => stream.on_request(frame.decode()?, order).await?,
                None => is_open = false,
            },
            Some(notice) = notices.recv() => stream.on_notice(notice.map_err(resumable)?).await?,
        }
    }
}

impl Stream<'_> {
    async fn on_request(
        &mut self,
        request: WatchRequest,
        order: &Arc<RwLock<()>>,
    ) -> Result<(), Status> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(create, order).await?,
            Some(RequestUnion::CancelRequest(cancel)) => {
                if let Some(serial) = self.serials.remove(&cancel.watch_id) {
                    self.remove(serial);
                    let response = self.response(cancel.watch_id);
                    self.send(&WatchResponse { canceled: true, ..response }).await?;
                }
            }
            Some(RequestUnion::ProgressRequest(_)) => self.request_progress(),
            None => {}
        }
        Ok(())
    }

    async fn create(
        &mut self,
        request: WatchCreateRequest,
        order: &Arc<RwLock<()>>,
    ) -> Result<(), Status> {
        let id = request.watch_id;
        let serial = self.next_serial;
        if id != 0 && self.serials.contains_key(&id) {
            return self.reject("mvcc: duplicate watch ID provided on the WatchStream").await;
        }
        let charge =
            match self.context.head.account.try_charge(WATCH_BYTES + 3 * request.encoded_len()) {
                Ok(charge) => charge,
                Err(status) => return self.reject(status.message()).await,
            };
        let progress_wanted = Arc::new(Notify::new());
        let watcher = Watcher {
            context: Arc::clone(&self.context),
            serial,
            request: WatchCreateRequest { watch_id: 0, ..request },
            notices: self.notices.clone(),
            progress_wanted: Arc::clone(&progress_wanted),
        };
        let task = task::spawn(watcher.run(Arc::clone(order).read_owned().await)).abort_handle();
        let _counted = Counted::new(&self.context.cluster.metrics.watches);
        let progress = Progress::NotRequested;
        self.watches.insert(
            serial,
            Watch { id, is_live: true, progress, progress_wanted, task, _charge: charge, _counted },
        );
        self.creating = Some(serial);
        self.next_serial = serial + 1;
        Ok(())
    }

    async fn reject(&mut self, reason: &str) -> Result<(), Status> {
        let cancel_reason = reason.to_owned();
        let response = self.response(NO_WATCH_ID);
        self.send(&WatchResponse { created: true, canceled: true, cancel_reason, ..response }).await
    }

    async fn on_notice(
        &mut self,
        Notice { serial, mut update, from }: Notice,
    ) -> Result<(), Status> {
        // The watch may have been cancelled in the meantime.
        let (Some(watch), Some(last)) = (self.watches.get_mut(&serial), update.last()) else {
            return Ok(());
        };
        if last.header.is_some_and(|new| self.header.is_none_or(|it| it.revision <= new.revision)) {
            self.header = last.header;
        }
        if self.creating.take_if(|creating| *creating == serial).is_some() {
            if last.canceled {
                self.remove(serial);
                return self.send(last).await;
            }
            while watch.id == 0 && self.serials.contains_key(&self.next_id) {
                self.next_id += 1;
            }
            if watch.id == 0 {
                watch.id = self.next_id;
                self.next_id += 1;
            }
            let watch_id = watch.id;
            self.serials.insert(watch_id, serial);
            return self.send(&WatchResponse { watch_id, ..last.clone() }).await;
        }
        let watch_id = watch.id;
        // The member has rejected the client's token while the proxy was resuming the watch. Only
        // the client can log in again.
        let needs_login = [EtcdStatus::INVALID_TOKEN, EtcdStatus::USER_EMPTY];
        if last.canceled && needs_login.iter().any(|it| last.cancel_reason.ends_with(&*it.text)) {
            return Err(Status::unavailable(EtcdStatus::LOG_IN_AGAIN.text));
        }
        if last.canceled {
            watch.is_live = false;
            if last.compact_revision == 0 {
                self.serials.remove(&watch_id);
                self.remove(serial);
            }
            self.awaited = 0;
            return self.send(&WatchResponse { watch_id, created: false, ..last.clone() }).await;
        }
        if last.watch_id == NO_WATCH_ID {
            if watch.progress == Progress::Requested && self.awaited > 0 {
                watch.progress = Progress::At(update.revision());
                self.awaited -= 1;
                return self.maybe_report_progress().await;
            }
            return Ok(());
        }
        if !last.events.is_empty()
            && let Progress::At(revision) = &mut watch.progress
        {
            *revision = update.revision();
        }
        for mut part in std::mem::take(&mut update.parts) {
            part.watch_id = watch_id;
            part.events.retain(|event| event.kv.as_ref().is_none_or(|kv| kv.mod_revision >= from));
            if !part.fragment || !part.events.is_empty() {
                self.send(&part).await?;
            }
        }
        Ok(())
    }

    fn request_progress(&mut self) {
        if self.requested_at.is_some_and(|at| at.elapsed() < PROGRESS_PAUSE) {
            return;
        }
        self.requested_at = Some(Instant::now());
        self.awaited = 0;
        for watch in self.watches.values_mut().filter(|it| it.is_live) {
            watch.progress = Progress::Requested;
            watch.progress_wanted.notify_one();
            self.awaited += 1;
        }
    }

    /// Responds to a progress request once all watches have reported their progress.
    ///
    /// The watches may be in different shards, so a single response for the entire stream is only
    /// sent if they have all reached the same revision. Otherwise, each watch gets its own
    /// response.
    async fn maybe_report_progress(&mut self) -> Result<(), Status> {
        if self.awaited > 0 {
            return Ok(());
        }
        let live = self.watches.values().filter(|it| it.is_live);
        let at = |watch: &Watch| match watch.progress {
            Progress::At(revision) => Some((watch.id, revision)),
            Progress::Requested | Progress::NotRequested => None,
        };
        let mut reports: Vec<_> = live.clone().filter_map(at).collect();
        if let Some(&(_, first)) = reports.first()
            && reports.len() == live.count()
            && reports.iter().all(|(_, revision)| *revision == first)
        {
            reports = vec![(NO_WATCH_ID, first)];
        }
        for (id, revision) in reports {
            let header = Some(ResponseHeader { revision, ..self.header.unwrap_or_default() });
            self.send(&WatchResponse { header, ..self.response(id) }).await?;
        }
        Ok(())
    }

    /// Removes a watch. As in the server, a progress request that was waiting for it is dropped.
    fn remove(&mut self, serial: u64) {
        if self.watches.remove(&serial).is_some_and(|it| it.progress == Progress::Requested) {
            self.awaited = 0;
        }
    }

    fn response(&self, watch_id: i64) -> WatchResponse {
        WatchResponse {
            header: Some(self.header.unwrap_or_default()),
            watch_id,
            ..Default::default()
        }
    }

    async fn send(&mut self, response: &WatchResponse) -> Result<(), Status> {
        let bytes = encode(response);
        let charge = self.context.head.account.try_charge(bytes.len()).map_err(resumable)?;
        self.output.send(Frame { bytes, charge }).await.map_err(resumable)
    }
}

/// Converts an over-budget error to `Unavailable`. Clients resume their watches after
/// `Unavailable`, but abandon them after `ResourceExhausted`.
fn resumable(status: Status) -> Status {
    if Cause::of(&status) == Cause::OverBudget {
        Cause::OutcomeUnknown.unavailable(OVER_BUDGET)
    } else {
        status
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}
