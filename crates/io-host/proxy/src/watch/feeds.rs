//! Shares one watch at a member among the equal watches of one caller.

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

/// What makes watches equal: everything but their id and their start.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct FeedKey {
    caller: Caller,
    request: Arc<[u8]>,
}

/// The shared watches of the proxy.
#[derive(Debug)]
pub(crate) struct Feeds {
    feeds: Mutex<HashMap<FeedKey, (Publisher, Arc<Feed>)>>,
    /// Pays for the updates, which belong to no one connection.
    account: Arc<Account>,
}

#[derive(Debug)]
struct Feed {
    /// No event from this revision on has been published yet.
    next: AtomicI64,
    progress_wanted: Notify,
}

/// The updates of a feed from the moment of joining.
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

    /// Replaces `source`, whose next revision is `next`, by a subscription. Without a feed, it becomes one. It is
    /// returned if the feed is ahead, because the events between would be lost.
    pub(super) fn join(
        self: &Arc<Self>,
        key: &FeedKey,
        mut source: Box<Source>,
        next: i64,
    ) -> Result<Subscription, Box<Source>> {
        let mut feeds = self.feeds.lock();
        if let Some((sender, feed)) = feeds.get(key) {
            // First subscribe, then read `next`; the feed does it the other way round.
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
    /// Runs until the last subscriber has gone, or the member fails or cancels the watch.
    async fn publish(&self, source: &mut Source, sender: &Publisher) {
        loop {
            tokio::select! {
                () = sender.closed() => return,
                () = self.progress_wanted.notified() => source.ask_progress(),
                update = source.next() => {
                    let Some(update) = update.ok().filter(|it| !it.is_canceled()) else { return };
                    self.next.fetch_max(update.revision().saturating_add(1), SeqCst);
                    let _ = sender.send(Arc::new(update));
                }
            }
            // A burst must not overrun subscribers that only lack a turn.
            if sender.len() > FEED_UPDATES_MAX / 8 {
                tokio::task::yield_now().await;
            }
        }
    }
}

impl Subscription {
    /// `None` if the feed has ended, or this subscriber has fallen too far behind.
    pub(super) async fn next(&mut self) -> Option<Arc<Update>> {
        self.updates.recv().await.ok()
    }

    pub(super) fn ask_progress(&self) {
        self.feed.progress_wanted.notify_one();
    }
}
