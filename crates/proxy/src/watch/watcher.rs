//! Follows one watch of a client through failures of members, without a gap or a duplicate.

use super::feeds::{FeedKey, Feeds, Subscription};
use super::source::{Source, Update};
use crate::bounds::WATCH_STALL_TIME;
use crate::upstream::cluster::Cluster;
use crate::upstream::exchange::Failure;
use crate::upstream::head::Head;
use proto::etcdserverpb::WatchCreateRequest;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, OwnedRwLockReadGuard, mpsc};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

/// The pause before a stream is opened again.
pub(crate) const RESUME_PAUSE: Duration = Duration::from_millis(20);

/// What the watches of one stream share.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) feeds: Arc<Feeds>,
    pub(crate) head: Head,
}

/// An update for a client's stream.
#[derive(Debug)]
pub(super) struct Notice {
    /// The watch, by a number that its stream never uses again.
    pub(super) serial: u64,
    pub(super) update: Arc<Update>,
    /// Events before this revision were delivered already, or not asked for.
    pub(super) from: i64,
}

/// One watch of a client.
#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) context: Arc<Context>,
    pub(super) serial: u64,
    /// Its start revision advances with each delivery.
    pub(super) request: WatchCreateRequest,
    /// An error ends the client's stream.
    pub(super) notices: mpsc::Sender<Result<Notice, Status>>,
    pub(super) progress_wanted: Arc<Notify>,
}

enum Input {
    Own(Box<Source>),
    Shared(Subscription),
}

impl Watcher {
    /// Runs until the watch is cancelled by a member. It holds `creating` until the watch is created.
    pub(super) async fn run(mut self, creating: OwnedRwLockReadGuard<()>) {
        if let Err(status) = self.follow(creating).await {
            let _ = self.notices.send(Err(status)).await;
        }
    }

    async fn follow(&mut self, creating: OwnedRwLockReadGuard<()>) -> Result<(), Status> {
        let context = Arc::clone(&self.context);
        let Context { cluster, head, .. } = &*context;
        let key = FeedKey::new(head, &self.request);
        let (source, created) = Box::pin(Source::open(cluster, head, &self.request)).await?;
        drop(creating);
        if created.is_canceled() {
            self.deliver(Arc::new(created), &mut None).await;
            return Ok(());
        }
        cluster.maybe_refresh(head);
        // No progress below this revision may be reported any more.
        let mut seen = 0;
        if self.request.start_revision == 0 {
            (seen, self.request.start_revision) = (source.created_at, source.created_at + 1);
        }
        let mut input = Some(Input::Own(Box::new(source)));
        self.deliver(Arc::new(created), &mut input).await;
        loop {
            let update = self.next(&key, &mut input).await?;
            if update.is_canceled() {
                self.deliver(update, &mut None).await;
                return Ok(());
            }
            let revision = update.revision();
            let has_events = update.last().is_some_and(|it| !it.events.is_empty());
            if revision >= if has_events { self.request.start_revision } else { seen } {
                self.deliver(update, &mut input).await;
                seen = revision;
                self.request.start_revision = self.request.start_revision.max(revision + 1);
            }
        }
    }

    /// The next update, from a feed if possible, and from another member if necessary.
    async fn next(&self, key: &FeedKey, input: &mut Option<Input>) -> Result<Arc<Update>, Status> {
        let next = self.request.start_revision;
        loop {
            let mut current = match input.take() {
                // Only a watch that is up to date, and does not begin in the future, is of use to others.
                Some(Input::Own(source)) if source.is_at(next) => self
                    .context
                    .feeds
                    .join(key, source, next)
                    .map_or_else(Input::Own, Input::Shared),
                Some(current) => current,
                None => match Box::pin(self.resume()).await? {
                    Ok(source) => {
                        *input = Some(Input::Own(Box::new(source)));
                        continue;
                    }
                    Err(refusal) => return Ok(Arc::new(refusal)),
                },
            };
            let update = loop {
                tokio::select! {
                    update = current.next() => break update?,
                    () = self.progress_wanted.notified() => current.ask_progress(),
                }
            };
            if let Some(update) = update {
                *input = Some(current);
                return Ok(update);
            }
        }
    }

    /// Opens the watch again. The inner error is a member's refusal, for example because the user has lost its right.
    async fn resume(&self) -> Result<Result<Source, Update>, Status> {
        let Context { cluster, head, .. } = &*self.context;
        cluster.metrics.resumptions.inc();
        sleep(RESUME_PAUSE).await;
        // A watch outlives its token. Clients resume after this code, and then send a new token.
        let expired =
            || Status::unavailable("trimaran proxy: the watch needs a new auth token to resume");
        match Source::open(cluster, head, &self.request).await {
            Err(status) if status.code() == Code::Unauthenticated => Err(expired()),
            Err(status) => Err(status),
            Ok((source, created)) => match created.last().filter(|it| it.canceled) {
                Some(it) if it.cancel_reason.contains("code = Unauthenticated") => Err(expired()),
                Some(_) => Ok(Err(created)),
                None => Ok(Ok(source)),
            },
        }
    }

    /// Passes an update to the stream. While the client does not read, the watch holds nothing else.
    async fn deliver(&self, update: Arc<Update>, input: &mut Option<Input>) {
        let mut permit = std::pin::pin!(self.notices.reserve());
        let permit = match timeout(WATCH_STALL_TIME, &mut permit).await {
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
    }
}

impl Input {
    /// `None` if the watch must be opened again.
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

    fn ask_progress(&mut self) {
        match self {
            Self::Own(source) => source.ask_progress(),
            Self::Shared(subscription) => subscription.ask_progress(),
        }
    }
}
