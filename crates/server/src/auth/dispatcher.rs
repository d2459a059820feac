//! Submits requests from the services to the lane. Each request gets an id and one response, and is forgotten if its
//! client leaves.

use super::call::CallMetadata;
use super::failure::failure;
use crate::auth::audit::{Audit, PendingAudit};
use crate::auth::authenticator::Authenticator;
use crate::auth::logins::Logins;
use crate::auth::status::{mismatch, refused};
use crate::lane::event_loop::Execution;
use crate::lane::inbox::Inbox;
use crate::lane::item::InboxItem;
use crate::lane::node_view::NodeView;
use crate::lane::responses::{Replies, ReplySlot, Responder};
use crate::lane::watch_queue::WatchQueue;
use crate::metrics::events::RecordedEvent;
use crate::metrics::{InboxDepth, Metrics};
use crate::os::clock;
use api::etcd::error::Status;
use api::etcd::header::Header;
use base::{KeyspaceId, RequestId, WatchKey};
use bytes::Bytes;
use metadata::users::{Need, UsersAnswer, UsersQuery};
use node::event::{
    Answer, Body, Caller, Event, LeaseQuery, Level, Query, Request, RequestError, Response,
    StateQuery, WatchOpen,
};
use proto::trimaranpb::OpenPorts;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio::time::{Instant, timeout_at};

/// etcd's time between progress notices.
const NOTICES: Duration = Duration::from_secs(600);

/// How long etcd's streams survive without a leader: three election timeouts.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(3);

/// Backups that are streamed at one time.
const BACKUPS_MAX: usize = 4;

/// Revocations that read or hold the keys of a lease for the audit log at one time, and how many keys do not count.
const KEY_LISTS_MAX: usize = 32;
const KEY_LIST_FREE: usize = 64;

/// The services' shared handle to the node.
#[derive(Clone, Debug)]
pub(crate) struct Dispatcher {
    inbox: Arc<Inbox>,
    node_view: Arc<NodeView>,
    metrics: Arc<Metrics>,
    next: Arc<AtomicU64>,
    closing: watch::Receiver<bool>,
    /// The interval between watch progress notifications.
    notices: Duration,
    /// Since when no leader has been known, and how long calls that require one tolerate that.
    leaderless: watch::Receiver<Option<Instant>>,
    leaderless_timeout: Duration,
    /// Limits concurrent backups.
    backups: Arc<Semaphore>,
    /// Held during a search for a lease in all keyspaces.
    searches: Arc<Semaphore>,
    /// Limits the lists of keys that are held for the audit log.
    key_lists: Arc<Semaphore>,
    authenticator: Arc<Authenticator>,
    logins: Arc<Logins>,
    audit: Option<Arc<Audit>>,
    open_ports: OpenPorts,
}

impl Dispatcher {
    pub(crate) fn new(
        inbox: Arc<Inbox>,
        node_view: Arc<NodeView>,
        metrics: Arc<Metrics>,
        closing: watch::Receiver<bool>,
        (authenticator, logins): (Arc<Authenticator>, Arc<Logins>),
    ) -> Self {
        // Start at a random value, so that ids from an earlier incarnation are not reused.
        let next = Arc::new(AtomicU64::new(clock::random() >> 2));
        let leaderless = node_view.leaderless();
        let (notices, leaderless_timeout) = (NOTICES, LEADERLESS_TIMEOUT);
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
            leaderless_timeout,
            backups,
            searches,
            key_lists: Arc::new(Semaphore::new(KEY_LISTS_MAX)),
            authenticator,
            logins,
            audit: None,
            open_ports: OpenPorts::default(),
        }
    }

    /// Sets the interval between watch progress notifications.
    pub(crate) fn with_notice_interval(self, notices: Duration) -> Self {
        Self { notices, ..self }
    }

    /// Sets how long streams survive without a leader.
    pub(crate) fn with_leaderless_timeout(self, leaderless_timeout: Duration) -> Self {
        Self { leaderless_timeout, ..self }
    }

    /// Sets the audit log.
    pub(crate) fn with_audit(self, audit: Option<Audit>) -> Self {
        Self { audit: audit.map(Arc::new), ..self }
    }

    /// Sets how the node listens beyond loopback.
    pub(crate) fn with_open_ports(self, open_ports: OpenPorts) -> Self {
        Self { open_ports, ..self }
    }

    pub(crate) const fn open_ports(&self) -> OpenPorts {
        self.open_ports
    }

    /// The audit log, if enabled.
    pub(crate) fn audit(&self) -> Option<&Arc<Audit>> {
        self.audit.as_ref()
    }

    /// Audits a call that was refused for its token, or for the lack of one, before it became a request.
    pub(crate) fn audit_stranger(&self, path: &str, from: IpAddr, why: &Status) {
        if let Some(audit) = self.audit()
            && [Status::INVALID_TOKEN, Status::USER_EMPTY].contains(why)
        {
            audit.unauthenticated(path, from, &why.text);
        }
    }

    /// Whether a leader is known.
    pub(crate) fn has_leader(&self) -> bool {
        self.leaderless.borrow().is_none()
    }

    /// Completes once a leader is known.
    pub(crate) fn leader_known(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut leaderless = self.leaderless.clone();
        // A closed channel means shutdown, which is reported elsewhere.
        async move { drop(leaderless.wait_for(Option::is_none).await) }
    }

    /// Completes once no leader has been known for the leaderless timeout. With `begun`, the timeout starts no
    /// earlier than that, so that a new watch waits as long as existing ones did.
    pub(crate) fn leader_lost(
        &self,
        begun: Option<Instant>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let (mut leaderless, leaderless_timeout) =
            (self.leaderless.clone(), self.leaderless_timeout);
        async move {
            // A closed channel means shutdown, which is reported elsewhere.
            while let Ok(since) = leaderless.wait_for(Option::is_some).await.map(|since| *since) {
                let until = since.max(begun).unwrap_or_else(Instant::now) + leaderless_timeout;
                if timeout_at(until, leaderless.wait_for(Option::is_none)).await.is_err() {
                    return;
                }
            }
            std::future::pending().await
        }
    }

    /// A permit to stream a backup, if one is free.
    pub(crate) fn try_backup_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.backups).try_acquire_owned().ok()
    }

    /// The permit to search all keyspaces, if it is free.
    pub(crate) fn try_search_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.searches).try_acquire_owned().ok()
    }

    /// The interval between watch progress notifications.
    pub(crate) const fn notice_interval(&self) -> Duration {
        self.notices
    }

    /// Sends a request to the lane and awaits the response. If the future is dropped, the lane forgets the request.
    pub(crate) async fn request(
        &self,
        request: Request,
        bytes: usize,
    ) -> Result<(Response, Header), tonic::Status> {
        self.try_request(request, bytes).await.map_err(refused)
    }

    /// Like [`Self::request`], but returns the node's own error type.
    pub(crate) async fn try_request(
        &self,
        request: Request,
        bytes: usize,
    ) -> Result<(Response, Header), RequestError> {
        let mut record = self.audit().and_then(|audit| audit.record(&request));
        let mut _turn = None;
        if let Some(record) = &mut record
            && let Some(lease) = self.audit().and_then(|audit| audit.revoked_lease(&request))
        {
            let turn = self.key_lists.acquire().await;
            // A revocation whose keys cannot be logged is not submitted.
            let keys = self.keys_of(request.keyspace, lease).await;
            let keys = keys.inspect_err(|why| record.end(Err(&Status::from(*why).text)))?;
            _turn = (keys.len() > KEY_LIST_FREE).then_some(turn);
            record.add_deleted(keys);
        }
        self.exchange(request, bytes, record).await
    }

    /// The keys that are attached to a lease, in all shards.
    async fn keys_of(&self, keyspace: KeyspaceId, id: i64) -> Result<Vec<Bytes>, RequestError> {
        let query = Query::Lease(LeaseQuery { id, renew: false });
        let request = Request::new(Caller::Node, keyspace, Body::Read(query.into()));
        match self.exchange(request, 0, None).await? {
            (Response::Service(Answer::Lease { keys, .. }), _) => Ok(keys),
            _ => Ok(Vec::new()),
        }
    }

    /// Submits a request, awaits its response and logs the result in `record`.
    async fn exchange(
        &self,
        request: Request,
        bytes: usize,
        mut record: Option<PendingAudit>,
    ) -> Result<(Response, Header), RequestError> {
        let id = RequestId(self.number());
        let (answer, answered) = oneshot::channel();
        let (request, answer) = (request.into(), Responder::Caller(answer));
        let item = InboxItem::Request { id, request, bytes, answer };
        if self.inbox.push_request(item).is_err() {
            record.iter_mut().for_each(|it| it.end(Err(&Status::TOO_MANY_REQUESTS.text)));
            return Err(RequestError::TooManyRequests);
        }
        let mut waiting = ForgetGuard { inbox: &self.inbox, id, answered: false };
        let outcome = answered.await;
        waiting.answered = true;
        let stopped = (0, Response::Error(RequestError::Stopped));
        let (term, response) = outcome.map_or(stopped, |it| (it.term, it.answer));
        if let Some(record) = &mut record {
            record.end(failure(&response).as_ref().map_or(Ok(()), |why| Err(&why.text)));
        }
        match response {
            Response::Error(why) => Err(why),
            response => Ok((response, self.node_view.header_in(term))),
        }
    }

    /// Builds a request whose response goes to `replies`, without submitting it.
    pub(crate) fn prepare(
        &self,
        request: Request,
        bytes: usize,
        replies: &Arc<Replies>,
    ) -> (RequestId, InboxItem) {
        let id = RequestId(self.number());
        let answer = Responder::Connection(ReplySlot::new(id, replies));
        (id, InboxItem::Request { id, request: request.into(), bytes, answer })
    }

    /// Submits prepared requests. Those that do not fit remain in `requests`.
    pub(crate) fn submit(&self, execution: Execution, requests: &mut Vec<InboxItem>) {
        self.inbox.push_requests(execution, requests);
    }

    /// Discards the response to a submitted request.
    pub(crate) fn forget(&self, id: RequestId) {
        self.inbox.push(InboxItem::Forget(id));
    }

    /// The depth of the lane's inbox.
    pub(crate) fn waits(&self) -> InboxDepth {
        self.inbox.waits()
    }

    pub(crate) fn authenticator(&self) -> &Authenticator {
        &self.authenticator
    }

    /// The password checker.
    pub(crate) fn logins(&self) -> &Logins {
        &self.logins
    }

    /// Checks that the caller has this right, for operations that the lane does not perform. The audit log names
    /// the operation by `verb` and `target`.
    pub(crate) async fn permit(
        &self,
        metadata: &CallMetadata,
        right: Need<'static>,
        (verb, target): (&str, &str),
    ) -> Result<(), tonic::Status> {
        let query = StateQuery::Users(UsersQuery::Right(right));
        let request = metadata.request(Body::Read(query)).with(Level::Serializable);
        let mut record = self.audit().and_then(|audit| audit.record(&request));
        record.iter_mut().for_each(|it| it.rename(verb, target));
        match self.exchange(request, 0, record).await.map_err(refused)? {
            (Response::Users(Ok(UsersAnswer::Done)), _) => Ok(()),
            _ => Err(mismatch()),
        }
    }

    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    /// Recent events on this node.
    pub(crate) fn events(&self) -> Vec<RecordedEvent> {
        self.node_view.events.all()
    }

    /// The header of a response that does not come from the lane.
    pub(crate) fn header(&self) -> Header {
        self.node_view.header()
    }

    /// The header of a response produced in this term.
    pub(crate) fn header_in(&self, term: u64) -> Header {
        self.node_view.header_in(term)
    }

    /// Allocates a key for a watch.
    pub(crate) fn watch_key(&self) -> WatchKey {
        WatchKey(self.number())
    }

    pub(crate) fn open(&self, key: WatchKey, open: WatchOpen, events: Arc<WatchQueue>) {
        self.inbox.push(InboxItem::Watch { key, open, events });
    }

    /// Grants each of these watches credit for one more batch.
    pub(crate) fn credit(&self, keys: Vec<WatchKey>) {
        if !keys.is_empty() {
            self.inbox.push(InboxItem::Event(Event::Credit { keys, batches: 1 }));
        }
    }

    /// Requests a progress notification for the first of these watches. It is sent after their events, if all of them
    /// are up to date.
    pub(crate) fn progress(&self, all: Vec<WatchKey>) {
        if let Some(key) = all.first().copied() {
            self.inbox.push(InboxItem::Event(Event::Progress { key, all }));
        }
    }

    pub(crate) fn close(&self, key: WatchKey) {
        self.inbox.push(InboxItem::Unwatch(key));
    }

    /// Completes when the server stops.
    pub(crate) fn closing(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut closing = self.closing.clone();
        // A closed channel also means shutdown.
        async move { drop(closing.wait_for(|closing| *closing).await) }
    }

    fn number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }
}

struct ForgetGuard<'a> {
    inbox: &'a Inbox,
    id: RequestId,
    answered: bool,
}

impl Drop for ForgetGuard<'_> {
    fn drop(&mut self) {
        if !self.answered {
            self.inbox.push(InboxItem::Forget(self.id));
        }
    }
}

/// Test components with authentication disabled.
#[cfg(test)]
pub(crate) fn auth_disabled() -> (Arc<Authenticator>, Arc<Logins>) {
    let authenticator =
        Authenticator::new(base::ClusterId(7), &crate::config::TokenKind::default());
    let logins = Logins::new(4, tokio::runtime::Handle::current());
    (Arc::new(authenticator.expect("no files")), Arc::new(logins))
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
        (
            Dispatcher::new(Arc::clone(&inbox), node_view, metrics, closing, auth_disabled()),
            inbox,
            open,
        )
    }

    fn status() -> Request {
        CallMetadata::of_node().request(Body::Status)
    }

    fn taken(inbox: &Inbox) -> VecDeque<InboxItem> {
        let mut batch = VecDeque::new();
        inbox.take(&mut batch);
        batch
    }

    #[tokio::test]
    async fn a_caller_that_leaves_is_forgotten() {
        let (dispatcher, inbox, _open) = dispatcher();
        let mut asking = Box::pin(dispatcher.request(status(), 0));
        tokio::select! { biased; _ = &mut asking => panic!("nobody answers"), () = async {} => {} }
        drop(asking);
        let items = taken(&inbox);
        let [InboxItem::Request { id: request, .. }, InboxItem::Forget(forgotten)] =
            items.as_slices().0
        else {
            panic!("{items:?}")
        };
        assert_eq!(request, forgotten);
    }

    /// A user without rights could make the node hold a list of all keys of a lease for each of its requests.
    #[tokio::test]
    async fn few_revocations_read_keys_for_the_audit_log_at_a_time() {
        let (dispatcher, inbox, _open) = dispatcher();
        let policy = crate::config::AuditConfig {
            writes: true,
            prefix: "none".into(),
            ..Default::default()
        };
        let audit = Audit::open(policy, auth_disabled().0, Default::default()).unwrap();
        let dispatcher = dispatcher.with_audit(Some(audit));
        let revoke = Body::Write(kv::command::Command::LeaseRevoke { id: 7 }.into());
        let revoke = Request::new(Caller::Anonymous, KeyspaceId::DEFAULT, revoke);
        let all = (0..2 * KEY_LISTS_MAX).map(|_| Box::pin(dispatcher.request(revoke.clone(), 0)));
        let mut all: Vec<_> = all.collect();
        for asking in &mut all {
            assert!(futures_util::FutureExt::now_or_never(asking).is_none());
        }
        assert_eq!(taken(&inbox).len(), KEY_LISTS_MAX);
    }

    #[tokio::test]
    async fn a_lane_that_is_gone_leaves_the_outcome_open() {
        let (dispatcher, inbox, _open) = dispatcher();
        let asking = tokio::spawn(async move { dispatcher.request(status(), 0).await });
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
        let dispatcher =
            Dispatcher::new(inbox, Arc::clone(&node_view), metrics, closing, auth_disabled())
                .with_leaderless_timeout(LEADERLESS_TIMEOUT);
        node_view.leads(true);
        assert!(dispatcher.has_leader());
        let mut leader_lost = Box::pin(dispatcher.leader_lost(None));
        assert!(timeout(10 * LEADERLESS_TIMEOUT, &mut leader_lost).await.is_err());
        node_view.leads(false);
        assert!(!dispatcher.has_leader());
        assert!(timeout(LEADERLESS_TIMEOUT / 2, &mut leader_lost).await.is_err());
        node_view.leads(true);
        assert!(timeout(10 * LEADERLESS_TIMEOUT, &mut leader_lost).await.is_err());
        node_view.leads(false);
        assert!(timeout(2 * LEADERLESS_TIMEOUT, &mut leader_lost).await.is_ok());
        assert!(
            timeout(LEADERLESS_TIMEOUT / 2, dispatcher.leader_lost(None)).await.is_ok(),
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
