//! Coalesces identical watches from the same caller into a single upstream watch, called a feed.

use super::source::{Source, Update};
use crate::bounds::FEED_UPDATES_MAX;
use crate::budget::Account;
use crate::upstream::head::{Caller, Head};
use ingress::task;
use parking_lot::Mutex;
use prost::Message;
use proto::etcdserverpb::WatchCreateRequest;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};
use tokio::sync::{Notify, broadcast};

type Publisher = broadcast::Sender<Arc<Update>>;

/// Identifies the watches that can share a feed. It covers everything except the watch ID and start
/// revision.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct FeedKey {
    caller: Caller,
    request: Arc<[u8]>,
}

/// All feeds of the proxy.
#[derive(Debug)]
pub(crate) struct Feeds {
    feeds: Mutex<HashMap<FeedKey, (Publisher, Arc<Feed>)>>,
    /// The account that updates are charged to, since they do not belong to any single connection.
    account: Arc<Account>,
}

#[derive(Debug)]
struct Feed {
    /// The first revision that has not been published yet.
    next: AtomicI64,
    progress_wanted: Notify,
}

/// A subscription to the updates that a feed publishes from the moment of joining.
#[derive(Debug)]
pub(super) struct Subscription {
    updates: broadcast::Receiver<Arc<Update>>,
    feed: Arc<Feed>,
}

impl FeedKey {
    pub(super) fn new(head: &Head, request: &WatchCreateRequest) -> Self {
        let request = WatchCreateRequest { start_revision: 0, watch_id: 0, ..request.clone() };
        Self { caller: head.caller(), request: request.encode_to_vec().into() }
    }
}

impl Feeds {
    pub(crate) fn new(account: Arc<Account>) -> Arc<Self> {
        Arc::new(Self { feeds: Mutex::default(), account })
    }

    /// Exchanges `source`, whose next revision is `next`, for a subscription to the matching feed.
    /// If there is no such feed, `source` becomes one. If the feed is already past `next`, returns
    /// `source` as the error, because the events in between would be lost.
    pub(super) fn join(
        self: &Arc<Self>,
        key: &FeedKey,
        mut source: Box<Source>,
        next: i64,
    ) -> Result<Subscription, Box<Source>> {
        let mut feeds = self.feeds.lock();
        if let Some((sender, feed)) = feeds.get(key) {
            // Subscribe before reading `next`. The feed updates `next` before it publishes, so no
            // update can be missed.
            let subscription = Subscription { updates: sender.subscribe(), feed: Arc::clone(feed) };
            return if feed.next.load(SeqCst) <= next { Ok(subscription) } else { Err(source) };
        }
        let (sender, updates) = broadcast::channel(FEED_UPDATES_MAX);
        let feed = Arc::new(Feed { next: next.into(), progress_wanted: Notify::new() });
        feeds.insert(key.clone(), (sender.clone(), Arc::clone(&feed)));
        source.charge_to(&self.account);
        let feeds = Arc::clone(self);
        let key = key.clone();
        let published = Arc::clone(&feed);
        task::spawn(async move {
            published.publish(&mut source, &sender).await;
            feeds.feeds.lock().remove(&key);
        });
        Ok(Subscription { updates, feed })
    }
}

impl Feed {
    /// Publishes updates until the last subscriber leaves, or the member fails or cancels the
    /// watch.
    async fn publish(&self, source: &mut Source, sender: &Publisher) {
        loop {
            tokio::select! {
                () = sender.closed() => return,
                () = self.progress_wanted.notified() => source.request_progress(),
                update = source.next() => {
                    let Some(update) = update.ok().filter(|it| !it.is_canceled()) else { return };
                    self.next.fetch_max(update.revision().saturating_add(1), SeqCst);
                    let _ = sender.send(Arc::new(update));
                }
            }
            // Yield during a burst, so that subscribers are not overrun just because they have not
            // been scheduled yet.
            if sender.len() > FEED_UPDATES_MAX / 8 {
                tokio::task::yield_now().await;
            }
        }
    }
}

impl Subscription {
    /// Returns the next update, or `None` if the feed has ended or this subscriber has fallen too
    /// far behind.
    pub(super) async fn next(&mut self) -> Option<Arc<Update>> {
        self.updates.recv().await.ok()
    }

    pub(super) fn request_progress(&self) {
        self.feed.progress_wanted.notify_one();
    }
}
