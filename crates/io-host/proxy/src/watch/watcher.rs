//! Keeps one client watch running across member failures, without missing or duplicating events.

use super::feeds::{FeedKey, Feeds, Subscription};
use super::source::{Source, Update};
use crate::bounds::WATCH_STALL_TIME;
use crate::upstream::cluster::Cluster;
use crate::upstream::head::Head;
use client::driver::{Failure, now};
use client_core::{NO_LEADER, WatchCursor};
use proto::cause::Cause;
use proto::etcdserverpb::WatchCreateRequest;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, OwnedRwLockReadGuard, mpsc};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

/// The delay before a stream is reopened.
pub(crate) const RESUME_PAUSE: Duration = Duration::from_millis(20);

/// The delay between attempts to find a member that has a leader.
const LEADER_PAUSE: Duration = Duration::from_millis(500);

/// The state shared by all watches of one stream.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) feeds: Arc<Feeds>,
    pub(crate) head: Head,
    /// Whether the client asked for an error if the cluster has no leader.
    pub(crate) wants_leader: bool,
}

/// An update for a client's stream.
#[derive(Debug)]
pub(super) struct Notice {
    /// The serial number of the watch. Serial numbers are never reused within a stream.
    pub(super) serial: u64,
    pub(super) update: Update,
    /// Events before this revision have already been delivered, or were not requested.
    pub(super) from: i64,
}

/// The task that drives one client watch.
#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) context: Arc<Context>,
    pub(super) serial: u64,
    /// The create request. Its start revision advances with each delivered update.
    pub(super) request: WatchCreateRequest,
    /// The channel to the stream's task. Sending an error ends the client's stream.
    pub(super) notices: mpsc::Sender<Result<Notice, Status>>,
    pub(super) progress_wanted: Arc<Notify>,
}

enum Input {
    Own(Box<Source>),
    Shared(Subscription),
}

impl Watcher {
    /// Runs until a member cancels the watch. The `creating` guard is held until the watch has been
    /// created.
    pub(super) async fn run(mut self, creating: OwnedRwLockReadGuard<()>) {
        if let Err(status) = self.follow(creating).await {
            let _ = self.notices.send(Err(status)).await;
        }
    }

    async fn follow(&mut self, creating: OwnedRwLockReadGuard<()>) -> Result<(), Status> {
        let context = Arc::clone(&self.context);
        let Context { cluster, head, .. } = &*context;
        let key = FeedKey::new(head, &self.request);
        let (source, created) = Box::pin(self.open()).await?;
        drop(creating);
        if created.is_canceled() {
            return self.deliver(Arc::new(created), &mut None).await;
        }
        cluster.maybe_refresh(head);
        let mut cursor = WatchCursor::new(self.request.start_revision);
        let mut input = Some(Input::Own(Box::new(source)));
        let mut update = Arc::new(created);
        while !update.is_canceled() {
            if update.last().is_some_and(|it| cursor.advance(it)) {
                self.deliver(update, &mut input).await?;
                self.request.start_revision = cursor.next;
            } else {
                // Release the update's memory before waiting for the next one.
                drop(update);
            }
            update = self.next(&key, &mut input).await?;
        }
        self.deliver(update, &mut None).await
    }

    /// Returns the next update. Uses a shared feed if possible, and resumes on another member if
    /// necessary.
    async fn next(&self, key: &FeedKey, input: &mut Option<Input>) -> Result<Arc<Update>, Status> {
        let next = self.request.start_revision;
        loop {
            let mut current = match input.take() {
                // A watch can only be shared if it has caught up and does not start at a future
                // revision.
                Some(Input::Own(source)) if source.is_at(next) => self
                    .context
                    .feeds
                    .join(key, source, next)
                    .map_or_else(Input::Own, Input::Shared),
                Some(current) => current,
                None => {
                    // The cursor filters out the duplicate creation response, and a rejection ends
                    // the watch.
                    let (source, created) = Box::pin(self.resume()).await?;
                    *input = Some(Input::Own(Box::new(source)));
                    return Ok(Arc::new(created));
                }
            };
            let update = loop {
                tokio::select! {
                    update = current.next() => break update?,
                    () = self.progress_wanted.notified() => current.request_progress(),
                }
            };
            if let Some(update) = update {
                *input = Some(current);
                return Ok(update);
            }
        }
    }

    /// Reopens the watch. The returned update may be a rejection, for example if the user has lost
    /// its permission.
    async fn resume(&self) -> Result<(Source, Update), Status> {
        let Context { cluster, wants_leader, .. } = &*self.context;
        if *wants_leader && cluster.members.lock().has_lost_leader(now()) {
            return Err(Cause::NoLeader.unavailable(NO_LEADER));
        }
        cluster.metrics.resumptions.inc();
        sleep(RESUME_PAUSE).await;
        let opened = self.open().await;
        let is_expired = match &opened {
            Err(status) => status.code() == Code::Unauthenticated,
            Ok((_, created)) => created.last().is_some_and(|it| {
                it.canceled && Cause::of_cancel_reason(&it.cancel_reason) == Cause::InvalidToken
            }),
        };
        if is_expired {
            // A watch can outlive its token. This code makes clients resume the watch with a new
            // token.
            let text = "trimaran proxy: the auth token is no longer valid; log in again to resume the watch";
            return Err(Cause::OutcomeUnknown.unavailable(text));
        }
        opened
    }

    /// Creates the watch on a member that has a leader. If there is none, waits for one, unless the
    /// client asked for an error instead.
    async fn open(&self) -> Result<(Source, Update), Status> {
        let Context { cluster, head, wants_leader, .. } = &*self.context;
        loop {
            match Source::open(cluster, head, &self.request).await {
                Err(status) if Cause::of(&status) == Cause::NoLeader && !wants_leader => {
                    sleep(LEADER_PAUSE).await
                }
                result => return result,
            }
        }
    }

    /// Passes an update to the stream. If the client is not reading, the watch releases its input.
    /// The update is charged to the client, so that a slow client cannot exhaust the account shared
    /// by all feeds.
    async fn deliver(&self, shared: Arc<Update>, input: &mut Option<Input>) -> Result<(), Status> {
        let mut permit = std::pin::pin!(self.notices.reserve());
        let in_time = timeout(WATCH_STALL_TIME, &mut permit).await;
        let update = shared.charged_to(&self.context.head.account)?;
        drop(shared);
        let permit = match in_time {
            Ok(permit) => permit,
            Err(_) => {
                *input = None;
                permit.await
            }
        };
        if let Ok(permit) = permit {
            permit.send(Ok(Notice {
                serial: self.serial,
                update,
                from: self.request.start_revision,
            }));
        }
        Ok(())
    }
}

impl Input {
    /// Returns the next update, or `None` if the watch must be reopened.
    async fn next(&mut self) -> Result<Option<Arc<Update>>, Status> {
        match self {
            Self::Shared(subscription) => Ok(subscription.next().await),
            Self::Own(source) => match source.next().await.map_err(Failure::from) {
                Ok(update) => Ok(Some(Arc::new(update))),
                Err(Failure::Final(status)) => Err(status),
                Err(_) => Ok(None),
            },
        }
    }

    fn request_progress(&mut self) {
        match self {
            Self::Own(source) => source.request_progress(),
            Self::Shared(subscription) => subscription.request_progress(),
        }
    }
}
