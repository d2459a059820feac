//! Submits requests from the front ends to the lane. Each request gets an ID and exactly one
//! response, and is discarded if its client disconnects.

pub(crate) mod exposure;
mod keys;

use super::call::{Authenticated, Call};
use super::gate::Gate;
use super::settings::CallSettings;
use crate::auth::audit::PendingAudit;
use crate::auth::status::{failure, pending_status, users_status};
use crate::lane::event_loop::Execution;
use crate::lane::inbox::Inbox;
use crate::lane::item::InboxItem;
use crate::lane::leaders::Leaders;
use crate::lane::node_view::NodeView;
use crate::lane::responses::{LaneResponse, Responder, ResponseQueue, ResponseSlot};
use crate::lane::watch_pacer::WatchPacer;
use crate::lane::watch_queue::WatchQueue;
use crate::metrics::Metrics;
use crate::os::clock;
use crate::transport::certificates::PeerTls;
use agent_runtime::Store;
use api::etcd::error::Status;
use api::etcd::header::Header;
use api::etcd::kv::KvRequest;
use base::{KeyspaceId, RequestId, WatchKey};
use bytes::Bytes;
use config::ServerConfig;
use encryption::KeySource;
use etcd::{LeaseQuery, Query};
use metadata::users::{Need, UsersQuery, UsersResponse};
use model::contract::Response as _;
use model::value::ValueNeeds;
use model::{Unavailable, UnknownOutcome};
use node::event::KeyspaceStatus;
use node::event::{
    Body, Consistency, Event, NO_TERM, RemoteParts, Request, RequestError, Response, Served,
    ServiceResponse, StateQuery, WatchOpen,
};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::{Semaphore, oneshot, watch};

/// Maximum number of lease revocations that may concurrently read or hold a lease's keys for the
/// audit log. Once read, lists of up to `KEY_LIST_FREE` keys do not count towards the limit.
const KEY_LISTS_MAX: usize = 32;
const KEY_LIST_FREE: usize = 64;

/// A handle to the node, shared by all services.
#[derive(Clone)]
pub(crate) struct Dispatcher {
    pub(super) inbox: Arc<Inbox>,
    node_view: Arc<NodeView>,
    /// `None` if the node is not encrypted.
    keys: Option<Arc<NodeKeys>>,
    metrics: Arc<Metrics>,
    next: Arc<AtomicU64>,
    closing: watch::Receiver<bool>,
    /// Limits the number of key lists that are held in memory for the audit log.
    key_lists: Arc<Semaphore>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) leaders: Leaders,
    pub(crate) watch_pacer: Arc<WatchPacer>,
    pub(crate) settings: Arc<CallSettings>,
    pub(crate) exposure: Arc<exposure::OwnExposure>,
    pub(crate) peer_tls: Arc<PeerTls>,
}

// Dispatchers are held by trait objects, so a derived `Debug` would be compiled into the binary,
// along with the `Debug` code of every request type.
impl fmt::Debug for Dispatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Dispatcher")
    }
}

/// The state that key rotation needs outside the lane.
#[derive(Debug)]
struct NodeKeys {
    source: KeySource,
    agent_files: Store,
    /// Held during a rotation.
    turn: Arc<tokio::sync::Mutex<()>>,
}

/// Requests that are submitted together, so that the lane is woken only once.
#[derive(Debug, Default)]
pub(crate) struct Batch(Vec<InboxItem>);

impl Batch {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn extend(&mut self, later: Self) {
        self.0.extend(later.0);
    }
}

impl Dispatcher {
    pub(crate) fn new(
        config: &ServerConfig,
        inbox: Arc<Inbox>,
        node_view: Arc<NodeView>,
        metrics: Arc<Metrics>,
        gate: Gate,
        closing: watch::Receiver<bool>,
    ) -> Self {
        Self {
            // Start at a random value, so that IDs from an earlier incarnation are not reused.
            next: Arc::new(AtomicU64::new(clock::random() >> 2)),
            key_lists: Arc::new(Semaphore::new(KEY_LISTS_MAX)),
            gate: Arc::new(gate),
            leaders: Leaders::new(&node_view, config.election),
            watch_pacer: Arc::new(WatchPacer::new(metrics.counted.streams_waiting.clone())),
            settings: Arc::new(CallSettings::new(config)),
            exposure: Arc::default(),
            keys: None,
            peer_tls: Arc::default(),
            inbox,
            node_view,
            metrics,
            closing,
        }
    }

    /// Returns this node's view of a keyspace's health. It contains no keys or users, so no
    /// permission is required.
    pub(crate) async fn keyspace_status(
        &self,
        keyspace: KeyspaceId,
    ) -> Result<KeyspaceStatus, RequestError> {
        match self.try_request(Call::of_node(keyspace).request(Body::KeyspaceStatus), 0).await?.0 {
            Response::KeyspaceStatus(status) => Ok(*status),
            _ => Err(node::event::BadRequest::NoSuchKeyspace.into()),
        }
    }

    /// Sends a request to the lane and waits for the response. If the future is dropped, the lane
    /// discards the request.
    pub(crate) async fn request(
        &self,
        request: Authenticated<Request>,
    ) -> Result<(Response, Header), Status> {
        self.try_request(request, 0).await.map_err(Status::from)
    }

    /// Sends a request from the etcd KV or Lease service.
    pub(crate) async fn kv(
        &self,
        call: &Call,
        request: KvRequest,
    ) -> Result<(etcd::Response, Header), Status> {
        self.etcd(call.kv(request)).await
    }

    /// Sends a command or query to an etcd keyspace.
    pub(crate) async fn etcd(
        &self,
        request: Authenticated<Request>,
    ) -> Result<(etcd::Response, Header), Status> {
        match self.request(request).await? {
            (Response::Service(ServiceResponse::Etcd(response)), header) => Ok((response, header)),
            _ => Err(Status::WRONG_RESPONSE),
        }
    }

    /// Sends a request whose response only indicates success or failure.
    pub(crate) async fn perform(&self, call: &Call, body: Body) -> Result<(), Status> {
        match self.request(call.request(body)).await?.0 {
            Response::Done | Response::Members(_) => Ok(()),
            other => Err(failure(&other).unwrap_or(Status::WRONG_RESPONSE)),
        }
    }

    /// Sends a request that reads or changes users.
    pub(crate) async fn users(
        &self,
        request: Authenticated<Request>,
    ) -> Result<(UsersResponse, Header), Status> {
        match self.request(request).await? {
            (Response::Users(response), header) => Ok((response.map_err(users_status)?, header)),
            (Response::RevocationPending(shards), _) => Err(pending_status(&shards)),
            _ => Err(Status::WRONG_RESPONSE),
        }
    }

    /// Returns the status of this node and of its replica of the call's keyspace.
    pub(crate) async fn status(
        &self,
        call: &Call,
    ) -> Result<(Box<node::event::Status>, Header), Status> {
        let (Response::Status(status), _) = self.request(call.request(Body::Status)).await? else {
            return Err(Status::WRONG_RESPONSE);
        };
        let header = self.header_in(status.term).at(status.state.revision);
        Ok((status, header))
    }

    /// Like [`Self::request`], but returns the node's own error type. The request counts as `bytes`
    /// towards the lane's limit.
    pub(crate) async fn try_request(
        &self,
        request: Authenticated<Request>,
        bytes: usize,
    ) -> Result<(Response, Header), RequestError> {
        let mut record = self.gate.begin_audit(&request);
        let mut _turn = None;
        if let Some(record) = &mut record
            && let Some(lease) = self.gate.audit().and_then(|audit| audit.revoked_lease(&request))
        {
            let turn = self.key_lists.acquire().await;
            // Do not submit a revocation whose keys cannot be logged.
            let keys = self.keys_of(request.keyspace, lease).await;
            let keys = keys.inspect_err(|why| record.end(Err(&Status::from(*why))))?;
            _turn = (keys.len() > KEY_LIST_FREE).then_some(turn);
            record.add_deleted(keys);
        }
        let (response, served) = self.round_trip(request, bytes, record).await?;
        Ok((response, self.header_in(served.map_or(NO_TERM, |it| it.term))))
    }

    /// Returns the keys attached to a lease, across all shards.
    async fn keys_of(&self, keyspace: KeyspaceId, id: i64) -> Result<Vec<Bytes>, RequestError> {
        let query = Query::Lease(LeaseQuery { id, renew: false });
        match self.round_trip(Call::of_node(keyspace).read(query), 0, None).await? {
            (Response::Service(response), _) => {
                Ok(response.session_keys().unwrap_or_default().to_vec())
            }
            _ => Ok(Vec::new()),
        }
    }

    /// Submits a request, waits for the response and logs the result in `record`. Also returns the
    /// position of the state that served the request.
    pub(super) async fn round_trip(
        &self,
        request: Authenticated<Request>,
        bytes: usize,
        mut record: Option<PendingAudit>,
    ) -> Result<(Response, Option<Served>), RequestError> {
        let id = RequestId(self.number());
        let (sender, responded) = oneshot::channel();
        let request = request.into_inner().into();
        let responder = Responder::Caller(sender);
        let item = InboxItem::Request { id, request, bytes, responder, queued: clock::now() };
        if self.inbox.push_request(item).is_err() {
            record.iter_mut().for_each(|it| it.end(Err(&Status::TOO_MANY_REQUESTS)));
            return Err(Unavailable::TooManyRequests.into());
        }
        let LaneResponse { served, response } = self.response_to(id, responded).await;
        if let Some(record) = &mut record {
            record.end(failure(&response).as_ref().map_or(Ok(()), Err));
        }
        match response {
            Response::Error(why) => Err(why),
            response => Ok((response, served)),
        }
    }

    /// Loads the values that a scan or snapshot needs from disk. They stay in memory until the
    /// result is dropped.
    pub(crate) async fn load_values(&self, needs: ValueNeeds) -> Result<ValueNeeds, RequestError> {
        if needs.is_met() {
            return Ok(needs);
        }
        let id = RequestId(self.number());
        let (sender, responded) = oneshot::channel();
        let responder = Responder::Caller(sender);
        self.inbox.push(InboxItem::Values { id, needs: Box::new(needs), responder });
        match self.response_to(id, responded).await.response {
            Response::Values(loaded) => Ok(loaded),
            Response::Error(why) => Err(why),
            _ => Err(UnknownOutcome::Stopped.into()),
        }
    }

    /// Fetches the next part of a streamed response from another node.
    pub(crate) async fn next_part(&self, parts: RemoteParts) -> Result<Bytes, RequestError> {
        let id = RequestId(self.number());
        let (sender, responded) = oneshot::channel();
        self.inbox.push(InboxItem::Part { id, parts, responder: Responder::Caller(sender) });
        match self.response_to(id, responded).await.response {
            Response::Part(part) => Ok(part),
            Response::Error(why) => Err(why),
            _ => Err(UnknownOutcome::Stopped.into()),
        }
    }

    /// Waits for the response to a request. If the future is dropped, the lane discards the
    /// request.
    async fn response_to(
        &self,
        id: RequestId,
        responded: oneshot::Receiver<LaneResponse>,
    ) -> LaneResponse {
        let forget = ForgetGuard { inbox: &self.inbox, id };
        let outcome = responded.await;
        std::mem::forget(forget);
        outcome.unwrap_or(LaneResponse::STOPPED)
    }

    /// Adds a request to `batch`. The response will be delivered to `responses`.
    pub(crate) fn prepare(
        &self,
        batch: &mut Batch,
        request: Authenticated<Request>,
        bytes: usize,
        responses: &Arc<ResponseQueue>,
    ) -> RequestId {
        let id = RequestId(self.number());
        let responder = Responder::Connection(ResponseSlot::new(id, responses));
        let request = request.into_inner().into();
        batch.0.push(InboxItem::Request { id, request, bytes, responder, queued: clock::now() });
        id
    }

    /// Submits the requests in `batch`. Returns the IDs of those that did not fit in the lane's
    /// inbox.
    pub(crate) fn submit(&self, batch: &mut Batch) -> Vec<RequestId> {
        self.inbox.push_requests(Execution::Inline, &mut batch.0);
        let id = |item| if let InboxItem::Request { id, .. } = item { Some(id) } else { None };
        batch.0.drain(..).filter_map(id).collect()
    }

    /// Discards the response to a submitted request.
    pub(crate) fn forget(&self, id: RequestId) {
        self.inbox.push(InboxItem::Forget(id));
    }

    /// Checks that the caller has a permission, for an operation that is performed outside the
    /// lane. `verb` and `target` name the operation in the audit log.
    pub(crate) async fn permit(
        &self,
        call: &Call,
        right: Need<'static>,
        verb: &str,
        target: &str,
    ) -> Result<(), Status> {
        let (request, record) = self.authorization(call, UsersQuery::Right(right), verb, target);
        self.authorize(request, record).await
    }

    /// Runs the administrative operation `work` outside the lane, if `query` authorizes the caller.
    /// The result is always audited.
    pub(crate) async fn administer<T>(
        &self,
        call: &Call,
        query: UsersQuery,
        verb: &str,
        target: &str,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let (request, mut record) = self.authorization(call, query, verb, target);
        record.iter_mut().for_each(PendingAudit::log_always);
        // Do not consult the lane for an administrator. It may not respond while the node waits for
        // its move to be confirmed.
        let verdict = match call.caller() {
            node::event::Caller::Administrator => Ok(()),
            _ => self.authorize(request, None).await,
        };
        let result = match verdict {
            Ok(()) => work.await,
            Err(why) => Err(why),
        };
        if let Some(record) = &mut record {
            record.end(result.as_ref().map(drop));
        }
        result
    }

    /// Builds the request that checks a permission, and the audit record for the operation.
    fn authorization(
        &self,
        call: &Call,
        query: UsersQuery,
        verb: &str,
        target: &str,
    ) -> (Authenticated<Request>, Option<PendingAudit>) {
        let request = call.read(StateQuery::Users(query)).with(Consistency::EVENTUAL);
        let mut record = self.gate.begin_audit(&request);
        record.iter_mut().for_each(|it| it.rename(verb, target));
        (request, record)
    }

    async fn authorize(
        &self,
        request: Authenticated<Request>,
        record: Option<PendingAudit>,
    ) -> Result<(), Status> {
        match self.round_trip(request, 0, record).await? {
            (Response::Users(Ok(UsersResponse::Done)), _) => Ok(()),
            _ => Err(Status::WRONG_RESPONSE),
        }
    }

    /// Returns this node's protection level and listeners. Returns `None` while the local metadata
    /// cannot be trusted, because reading it would block until there is a leader.
    pub(crate) async fn report_exposure(&self) -> Option<proto::trimaranpb::Exposure> {
        self.gate.known_protection()?;
        let read = Call::of_node(KeyspaceId::DEFAULT).read(StateQuery::Acls);
        match self.try_request(read.with(Consistency::EVENTUAL), 0).await {
            Ok((Response::Acls(memory), _)) => self.exposure.report(&self.gate, memory),
            _ => None,
        }
    }

    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    pub(crate) fn node_view(&self) -> &NodeView {
        &self.node_view
    }

    /// Returns the header for a response that does not come from the lane.
    pub(crate) fn header(&self) -> Header {
        self.node_view.header()
    }

    /// Returns the header for a response that was produced in `term`.
    pub(crate) fn header_in(&self, term: u64) -> Header {
        self.node_view.header_in(term)
    }

    /// Allocates a key for a watch.
    pub(crate) fn watch_key(&self) -> WatchKey {
        WatchKey(self.number())
    }

    pub(crate) fn open(
        &self,
        key: WatchKey,
        open: Authenticated<WatchOpen>,
        events: Arc<WatchQueue>,
    ) {
        self.inbox.push(InboxItem::Watch { key, open: open.into_inner(), events });
    }

    /// Grants each of these watches credit for one more batch.
    pub(crate) fn credit(&self, keys: Vec<WatchKey>) {
        if !keys.is_empty() {
            self.inbox.push(InboxItem::Event(Event::Credit { keys, batches: 1 }));
        }
    }

    /// Requests a progress notification for each shard of these watches. The notification follows
    /// their events, and is only sent if all of the watches in that shard are up to date.
    pub(crate) fn progress(&self, all: Vec<WatchKey>) {
        self.inbox.push(InboxItem::Event(Event::Progress { all }));
    }

    pub(crate) fn close(&self, key: WatchKey) {
        self.inbox.push(InboxItem::Unwatch(key));
    }

    /// Returns a future that completes when the server shuts down.
    pub(crate) fn closing(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut closing = self.closing.clone();
        // A closed channel also means shutdown.
        async move { drop(closing.wait_for(|closing| *closing).await) }
    }

    pub(super) fn number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }
}

struct ForgetGuard<'a> {
    inbox: &'a Inbox,
    id: RequestId,
}

impl Drop for ForgetGuard<'_> {
    fn drop(&mut self) {
        self.inbox.push(InboxItem::Forget(self.id));
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::auth::authenticator::Authenticator;
    use crate::auth::authenticator::logins::Logins;
    use crate::transport::identity::Origin;
    use base::{ClusterId, NodeId, Revision};
    use http::HeaderMap;
    use std::collections::VecDeque;
    use std::time::Duration;
    use tokio::time::timeout;

    /// Returns a dispatcher without a running lane, and the sender that shuts it down.
    pub(crate) fn without_lane(config: &ServerConfig) -> (Dispatcher, watch::Sender<bool>) {
        let starter = crate::lane::starter::Starter::new(&ServerConfig::new("n", "")).unwrap();
        let node_view = Arc::new(NodeView::new(ClusterId(7), NodeId(1), starter.into()));
        let metrics = Arc::new(Metrics::new(NodeId(1), config, Vec::new()));
        let authenticator = Authenticator::new(ClusterId(7), &config.token_kind).expect("no files");
        let logins = Logins::new(4, tokio::runtime::Handle::current());
        let gate = Gate::new(config, Arc::new(authenticator), logins, &metrics).expect("no files");
        let (open, closing) = watch::channel(false);
        (Dispatcher::new(config, Arc::new(Inbox::new()), node_view, metrics, gate, closing), open)
    }

    fn dispatcher() -> (Dispatcher, Arc<Inbox>, watch::Sender<bool>) {
        let (dispatcher, open) = without_lane(&ServerConfig::new("", ""));
        (dispatcher.clone(), dispatcher.inbox, open)
    }

    fn status() -> Authenticated<Request> {
        Call::of_node(KeyspaceId::DEFAULT).request(Body::Status)
    }

    fn taken(inbox: &Inbox) -> VecDeque<InboxItem> {
        let mut batch = VecDeque::new();
        inbox.take(&mut batch);
        batch
    }

    #[tokio::test]
    async fn dropped_request_is_cancelled_in_the_lane() {
        let (dispatcher, inbox, _open) = dispatcher();
        let mut querying = Box::pin(dispatcher.request(status()));
        tokio::select! { biased; _ = &mut querying => panic!("no lane is running"), () = async {} => {} }
        drop(querying);
        let items = taken(&inbox);
        let [InboxItem::Request { id: request, .. }, InboxItem::Forget(forgotten)] =
            items.as_slices().0
        else {
            panic!("{items:?}")
        };
        assert_eq!(request, forgotten);
    }

    /// Regression test: a user without permissions could make the node hold a lease's entire key
    /// list for each of its requests.
    #[tokio::test]
    async fn concurrent_key_lookups_for_audited_revocations_are_bounded() {
        let policy =
            config::AuditConfig { writes: true, prefix: "none".into(), ..Default::default() };
        let (dispatcher, _open) =
            without_lane(&ServerConfig { audit: Some(policy), ..ServerConfig::new("", "") });
        let revoke = Body::Write(etcd::Command::LeaseRevoke { id: 7 }.into());
        let origin = Origin::plain([127, 0, 0, 1].into(), KeyspaceId::DEFAULT);
        let revoke =
            dispatcher.gate.authenticate(&origin, &HeaderMap::new()).unwrap().request(revoke);
        let all = (0..2 * KEY_LISTS_MAX).map(|_| Box::pin(dispatcher.request(revoke.clone())));
        let mut all: Vec<_> = all.collect();
        for querying in &mut all {
            assert!(futures_util::FutureExt::now_or_never(querying).is_none());
        }
        assert_eq!(taken(&dispatcher.inbox).len(), KEY_LISTS_MAX);
    }

    #[tokio::test]
    async fn request_dropped_by_the_lane_fails_with_server_stopped() {
        let (dispatcher, inbox, _open) = dispatcher();
        let querying = tokio::spawn(async move { dispatcher.request(status()).await });
        while taken(&inbox).is_empty() {
            tokio::task::yield_now().await;
        }
        let rejected = querying.await.unwrap().unwrap_err();
        assert_eq!(rejected.text, "etcdserver: server stopped");
    }

    #[tokio::test(start_paused = true)]
    async fn leader_lost_fires_only_after_the_leaderless_timeout() {
        const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(3);
        let (dispatcher, _inbox, _open) = dispatcher();
        let node_view = &dispatcher.node_view;
        node_view.on_leader(KeyspaceId::DEFAULT, true);
        assert!(dispatcher.leaders.has_leader(KeyspaceId::DEFAULT));
        let mut leader_lost = Box::pin(dispatcher.leaders.leader_lost(KeyspaceId::DEFAULT, None));
        assert!(timeout(10 * LEADERLESS_TIMEOUT, &mut leader_lost).await.is_err());
        node_view.on_leader(KeyspaceId::DEFAULT, false);
        assert!(!dispatcher.leaders.has_leader(KeyspaceId::DEFAULT));
        assert!(timeout(LEADERLESS_TIMEOUT / 2, &mut leader_lost).await.is_err());
        node_view.on_leader(KeyspaceId::DEFAULT, true);
        assert!(timeout(10 * LEADERLESS_TIMEOUT, &mut leader_lost).await.is_err());
        node_view.on_leader(KeyspaceId::DEFAULT, false);
        assert!(timeout(2 * LEADERLESS_TIMEOUT, &mut leader_lost).await.is_ok());
        assert!(
            timeout(
                LEADERLESS_TIMEOUT / 2,
                dispatcher.leaders.leader_lost(KeyspaceId::DEFAULT, None)
            )
            .await
            .is_ok(),
            "a later waiter returns immediately"
        );
    }

    #[tokio::test]
    async fn closing_resolves_for_waiters_created_before_and_after_shutdown() {
        let (dispatcher, _inbox, open) = dispatcher();
        let before = dispatcher.closing();
        open.send_replace(true);
        before.await;
        dispatcher.closing().await;
        assert_eq!(dispatcher.header().revision, Revision::ZERO);
    }
}
