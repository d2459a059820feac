//! Where services hand in what clients want. Every request gets its id, waits for
//! its one answer, and is forgotten when its client leaves.

use super::about::About;
use super::words::{mismatch, refused};
use crate::audit::{Audit, Record};
use crate::callers::Callers;
use crate::clock;
use crate::event_loop::Hand;
use crate::events::Happened;
use crate::inbox::{Inbox, Waits};
use crate::item::{Item, WatchUpdate};
use crate::logins::Logins;
use crate::metrics::Metrics;
use crate::node_view::NodeView;
use crate::replies::{Addressee, Place, Replies};
use api::etcd::error::Status;
use api::etcd::header::Header;
use base::{RequestId, WatchKey};
use node::event::{Body, Event, Level, Request, RequestError, Response, StateQuery, WatchOpen};
use node::users::{Need, UsersAnswer, UsersQuery};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout_at};

/// etcd's time between progress notices.
const NOTICES: Duration = Duration::from_secs(600);

/// How long etcd's streams do without a leader: three of its elections.
const PATIENCE: Duration = Duration::from_secs(3);

/// Backups that are streamed at one time.
const BACKUPS_MAX: usize = 4;

/// What the services of a node share.
#[derive(Clone, Debug)]
pub(crate) struct Dispatcher {
    inbox: Arc<Inbox>,
    node_view: Arc<NodeView>,
    metrics: Arc<Metrics>,
    next: Arc<AtomicU64>,
    closing: watch::Receiver<bool>,
    /// How often watches that want it hear how far they are.
    notices: Duration,
    /// Since when no leader is known, and how long whoever wants one does without.
    leaderless: watch::Receiver<Option<Instant>>,
    patience: Duration,
    /// For so many more backups there is room.
    backups: Arc<Semaphore>,
    /// Held by whoever looks for a lease in all keyspaces.
    searches: Arc<Semaphore>,
    callers: Arc<Callers>,
    logins: Arc<Logins>,
    audit: Option<Arc<Audit>>,
}

impl Dispatcher {
    pub(crate) fn new(
        inbox: Arc<Inbox>,
        node_view: Arc<NodeView>,
        metrics: Arc<Metrics>,
        closing: watch::Receiver<bool>,
        (callers, logins): (Arc<Callers>, Arc<Logins>),
    ) -> Self {
        // Another start in each life, so that no name of an older one comes again.
        let next = Arc::new(AtomicU64::new(clock::random() >> 2));
        let leaderless = node_view.leaderless();
        let (notices, patience) = (NOTICES, PATIENCE);
        let backups = Arc::new(Semaphore::new(BACKUPS_MAX));
        let searches = Arc::new(Semaphore::new(1));
        Self {
            inbox,
            node_view,
            metrics,
            next,
            closing,
            notices,
            leaderless,
            patience,
            backups,
            searches,
            callers,
            logins,
            audit: None,
        }
    }

    /// The same with another time between progress notices.
    pub(crate) fn noticing(self, notices: Duration) -> Self {
        Self { notices, ..self }
    }

    /// The same with another patience of streams without a leader.
    pub(crate) fn patient(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// The same, and what callers do is written down there.
    pub(crate) fn audited(self, audit: Option<Audit>) -> Self {
        Self { audit: audit.map(Arc::new), ..self }
    }

    /// Where it is written down what callers do.
    pub(crate) fn audit(&self) -> Option<&Audit> {
        self.audit.as_deref()
    }

    /// What came of a request.
    pub(super) fn ended(&self, record: Record, result: Result<(), &str>) {
        if let Some(audit) = self.audit() {
            audit.end(record, result);
        }
    }

    /// Whether a leader is known.
    pub(crate) fn is_led(&self) -> bool {
        self.leaderless.borrow().is_none()
    }

    /// Ends as soon as a leader is known.
    pub(crate) fn led(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut leaderless = self.leaderless.clone();
        // No sender any more is the end of the server, which others tell.
        async move { drop(leaderless.wait_for(Option::is_none).await) }
    }

    /// Ends when no leader has been known for longer than callers do without. Whoever has `begun` to
    /// wait then, as a watch does that is to miss nothing, waits as long as those who were there before.
    pub(crate) fn forsaken(
        &self,
        begun: Option<Instant>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let (mut leaderless, patience) = (self.leaderless.clone(), self.patience);
        async move {
            // No sender any more is the end of the server, which others tell.
            while let Ok(since) = leaderless.wait_for(Option::is_some).await.map(|since| *since) {
                let until = since.max(begun).unwrap_or_else(Instant::now) + patience;
                if timeout_at(until, leaderless.wait_for(Option::is_none)).await.is_err() {
                    return;
                }
            }
            std::future::pending().await
        }
    }

    /// Room for a backup as long as it is held, if there is any.
    pub(crate) fn room_for_backup(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.backups).try_acquire_owned().ok()
    }

    /// Room for a search through all keyspaces as long as it is held, if there is any.
    pub(crate) fn room_for_search(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.searches).try_acquire_owned().ok()
    }

    /// How often watches that want it hear how far they are.
    pub(crate) const fn notice_interval(&self) -> Duration {
        self.notices
    }

    /// Asks the lane and waits. A caller that is dropped meanwhile is forgotten.
    pub(crate) async fn ask(
        &self,
        request: Request,
        bytes: usize,
    ) -> Result<(Response, Header), tonic::Status> {
        self.try_ask(request, bytes).await.map_err(refused)
    }

    /// The same for whoever wants to know why there is no answer.
    pub(crate) async fn try_ask(
        &self,
        request: Request,
        bytes: usize,
    ) -> Result<(Response, Header), RequestError> {
        let record = self.audit().and_then(|audit| audit.record(&request));
        let id = RequestId(self.number());
        let (answer, answered) = oneshot::channel();
        let (request, answer) = (request.into(), Addressee::Caller(answer));
        let item = Item::Request { id, request, bytes, answer };
        self.inbox.push_ask(item).map_err(|_| RequestError::TooManyRequests)?;
        let mut waiting = Waiting { inbox: &self.inbox, id, answered: false };
        // Whoever does not wait for the answer may have what was asked for all the same.
        let mut ending = Ending { dispatcher: self, record };
        let outcome = answered.await;
        waiting.answered = true;
        let outcome = match outcome {
            Ok(said) => match said.answer {
                Response::Error(why) => Err(why),
                answer => Ok((answer, self.node_view.header_in(said.term))),
            },
            Err(_) => Err(RequestError::Stopped),
        };
        if let Some(record) = ending.record.take() {
            let why = outcome.as_ref().err().map(|why| Status::from(*why).text);
            self.ended(*record, why.as_deref().map_or(Ok(()), Err));
        }
        outcome
    }

    /// An ask whose answer goes to `replies`, not handed in yet.
    pub(crate) fn prepare(
        &self,
        request: Request,
        bytes: usize,
        replies: &Arc<Replies>,
    ) -> (RequestId, Item) {
        let id = RequestId(self.number());
        let answer = Addressee::Connection(Place::new(id, replies));
        (id, Item::Request { id, request: request.into(), bytes, answer })
    }

    /// Hands in what was prepared; what finds no room stays.
    pub(crate) fn hand_in(&self, hand: Hand, asks: &mut Vec<Item>) {
        self.inbox.push_asks(hand, asks);
    }

    /// The answer to an ask that was handed in is not wanted any more.
    pub(crate) fn forget(&self, id: RequestId) {
        self.inbox.push(Item::Forget(id));
    }

    /// What waits for the lane.
    pub(crate) fn waits(&self) -> Waits {
        self.inbox.waits()
    }

    /// How callers are known.
    pub(crate) fn callers(&self) -> &Callers {
        &self.callers
    }

    /// Where passwords are checked.
    pub(crate) fn logins(&self) -> &Logins {
        &self.logins
    }

    /// Refuses a caller without this right. For what is done without the lane.
    pub(super) async fn permit(
        &self,
        about: &About,
        right: Need<'static>,
    ) -> Result<(), tonic::Status> {
        let query = StateQuery::Users(UsersQuery::Right(right));
        let asked = about.request(Body::Read(query)).with(Level::Serializable);
        match self.ask(asked, 0).await? {
            (Response::Users(Ok(UsersAnswer::Done)), _) => Ok(()),
            _ => Err(mismatch()),
        }
    }

    /// What is counted.
    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    /// What happened here lately.
    pub(crate) fn events(&self) -> Vec<Happened> {
        self.node_view.events.all()
    }

    /// The header of an answer that needs no lane.
    pub(crate) fn header(&self) -> Header {
        self.node_view.header()
    }

    /// The header of an answer given in this term.
    pub(crate) fn header_in(&self, term: u64) -> Header {
        self.node_view.header_in(term)
    }

    /// A name for a watch.
    pub(crate) fn watch_key(&self) -> WatchKey {
        WatchKey(self.number())
    }

    pub(crate) fn open(
        &self,
        key: WatchKey,
        open: WatchOpen,
        events: mpsc::UnboundedSender<WatchUpdate>,
    ) {
        self.inbox.push(Item::Watch { key, open, events });
    }

    /// Room for one more page, for each of these.
    pub(crate) fn credit(&self, keys: Vec<WatchKey>) {
        if !keys.is_empty() {
            self.inbox.push(Item::Event(Event::Credit { keys, batches: 1 }));
        }
    }

    /// Has the first of these told how far they are, behind their events, if all
    /// of them are up to date.
    pub(crate) fn progress(&self, all: Vec<WatchKey>) {
        if let Some(key) = all.first().copied() {
            self.inbox.push(Item::Event(Event::Progress { key, all }));
        }
    }

    pub(crate) fn close(&self, key: WatchKey) {
        self.inbox.push(Item::Unwatch(key));
    }

    /// Ends when the server stops.
    pub(crate) fn closing(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut closing = self.closing.clone();
        // No sender any more is the end too.
        async move { drop(closing.wait_for(|closing| *closing).await) }
    }

    fn number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }
}

struct Waiting<'a> {
    inbox: &'a Inbox,
    id: RequestId,
    answered: bool,
}

/// Writes down a request of which nobody waited for the end.
struct Ending<'a> {
    dispatcher: &'a Dispatcher,
    record: Option<Box<Record>>,
}

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        if let Some(record) = self.record.take() {
            self.dispatcher.ended(*record, Err("unknown: the client did not wait"));
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if !self.answered {
            self.inbox.push(Item::Forget(self.id));
        }
    }
}

/// Callers while authentication is disabled.
#[cfg(test)]
pub(super) fn nobody() -> (Arc<Callers>, Arc<Logins>) {
    let callers = Callers::new(base::ClusterId(7), &crate::config::TokenKind::default());
    let logins = Logins::new(4, tokio::runtime::Handle::current());
    (Arc::new(callers.expect("no files")), Arc::new(logins))
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{ClusterId, NodeId, Revision};
    use std::collections::VecDeque;
    use tokio::time::timeout;

    fn dispatcher() -> (Dispatcher, Arc<Inbox>, watch::Sender<bool>) {
        let inbox = Arc::new(Inbox::new());
        let node_view = Arc::new(NodeView::new(ClusterId(7), NodeId(1)));
        let (open, closing) = watch::channel(false);
        let metrics = Arc::new(Metrics::new(NodeId(1), ".".as_ref(), Vec::new()));
        (Dispatcher::new(Arc::clone(&inbox), node_view, metrics, closing, nobody()), inbox, open)
    }

    fn status() -> Request {
        About::of_node().request(Body::Status)
    }

    fn taken(inbox: &Inbox) -> VecDeque<Item> {
        let mut batch = VecDeque::new();
        inbox.take(&mut batch);
        batch
    }

    #[tokio::test]
    async fn a_caller_that_leaves_is_forgotten() {
        let (dispatcher, inbox, _open) = dispatcher();
        let mut asking = Box::pin(dispatcher.ask(status(), 0));
        tokio::select! { biased; _ = &mut asking => panic!("nobody answers"), () = async {} => {} }
        drop(asking);
        let items = taken(&inbox);
        let [Item::Request { id: asked, .. }, Item::Forget(forgotten)] = items.as_slices().0 else {
            panic!("{items:?}")
        };
        assert_eq!(asked, forgotten);
    }

    #[tokio::test]
    async fn a_lane_that_is_gone_leaves_the_outcome_open() {
        let (dispatcher, inbox, _open) = dispatcher();
        let asking = tokio::spawn(async move { dispatcher.ask(status(), 0).await });
        while taken(&inbox).is_empty() {
            tokio::task::yield_now().await;
        }
        let refused = asking.await.unwrap().unwrap_err();
        assert_eq!(refused.message(), "etcdserver: server stopped");
    }

    #[tokio::test(start_paused = true)]
    async fn streams_do_without_a_leader_for_a_while_only() {
        let inbox = Arc::new(Inbox::new());
        let node_view = Arc::new(NodeView::new(ClusterId(7), NodeId(1)));
        let (_open, closing) = watch::channel(false);
        let metrics = Arc::new(Metrics::new(NodeId(1), ".".as_ref(), Vec::new()));
        let dispatcher = Dispatcher::new(inbox, Arc::clone(&node_view), metrics, closing, nobody())
            .patient(PATIENCE);
        node_view.leads(true);
        assert!(dispatcher.is_led());
        let mut forsaken = Box::pin(dispatcher.forsaken(None));
        assert!(timeout(10 * PATIENCE, &mut forsaken).await.is_err());
        node_view.leads(false);
        assert!(!dispatcher.is_led());
        assert!(timeout(PATIENCE / 2, &mut forsaken).await.is_err());
        node_view.leads(true);
        assert!(timeout(10 * PATIENCE, &mut forsaken).await.is_err());
        node_view.leads(false);
        assert!(timeout(2 * PATIENCE, &mut forsaken).await.is_ok());
        assert!(
            timeout(PATIENCE / 2, dispatcher.forsaken(None)).await.is_ok(),
            "who comes later waits no more"
        );
    }

    #[tokio::test]
    async fn closing_is_seen_whether_it_was_or_will_be_said() {
        let (dispatcher, _inbox, open) = dispatcher();
        let before = dispatcher.closing();
        open.send_replace(true);
        before.await;
        dispatcher.closing().await;
        assert_eq!(dispatcher.header().revision, Revision::ZERO);
    }
}
