//! Drives the client core: performs its actions and feeds the results back. All decisions about
//! members, backoff and retries are left to the core.
//!
//! A client with the proxy profile models a proxy together with its caller, which supplies the
//! password and the deadline.

use super::history::HungMembers;
use super::runtime::{Runtime, unless};
use super::transport::{DIAL_TIMEOUT, SlidingToken, Transport, list_members};
use crate::hardware::host::client_url;
use crate::record::history::etcd_result;
use crate::record::name;
use crate::workload::generate;
use api::etcd::kv::{self, KvRequest, RequestLimits};
use client_core::{
    Attempt, Call, CallAction, CallEvent, CallFailure, CallPlan, DEFAULT_KEYSPACE, Discovery,
    DiscoveryAction, DiscoveryEvent, Failure, Interest, Login, LoginAction, MemberKey,
    MemberListing, MemberProbe, Members, Placement, ProbeResponse, Profile, Relogin, Renewal,
    RenewalAction, RenewalEvent, Repeat, ResumingWatch, ShardLayout, WatchAction, WatchInput,
    WriteAction, WriteEvent, Writers, no_op_write,
};
use core::cell::{Cell, RefCell};
use core::future::poll_fn;
use core::ops::ControlFlow;
use core::pin::Pin;
use core::task::Poll;
use core::time::Duration;
use etcd::{Command, KeyRange, LeaseQuery, OpResult, Query};
use metadata::member::Role;
use node::event::{Body, Request, Response};
use proto::cause::Cause;
use proto::etcdserverpb::WatchResponse;
use std::rc::Rc;

/// The client library's default call timeout. It is also the deadline of a proxy's caller.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The client library's profile with default settings.
pub(super) const LIBRARY: Profile = Profile::Library { timeout: CALL_TIMEOUT, dial: DIAL_TIMEOUT };

/// How often an attempt checks whether another attempt's login has finished.
const LOGIN_POLL: Duration = Duration::from_millis(10);

/// A simulated client that runs the production client core.
pub(super) struct CoreDriver<'w> {
    pub(super) name: String,
    pub(super) runtime: Rc<Runtime<'w>>,
    transport: Transport<'w>,
    is_proxy: bool,
    endpoints: Vec<usize>,
    members: RefCell<Members<String>>,
    login: RefCell<Login<Rc<SlidingToken>>>,
    writers: RefCell<Writers<()>>,
    hung: RefCell<HungMembers>,
}

/// The result of a successful call.
struct ServedCall<T> {
    value: T,
    node: usize,
    member: MemberKey,
    attempts: u32,
}

/// A guard that cancels the call in the core when it is dropped.
struct OpenCall<'a, 'w> {
    driver: &'a CoreDriver<'w>,
    call: Call<String, Cause>,
}

impl<'w> CoreDriver<'w> {
    pub(super) fn new(
        name: String,
        transport: &Transport<'w>,
        profile: Profile,
        endpoints: Vec<usize>,
    ) -> Rc<Self> {
        let runtime = Rc::clone(&transport.runtime);
        let seed = runtime.prng().next();
        let urls = endpoints.iter().copied().map(client_url).collect();
        let login = match transport.params.token_ttl {
            Some(_) => Login::with_password(),
            None => Login::without_password(None),
        };
        Rc::new(Self {
            name,
            transport: transport.clone(),
            is_proxy: profile == Profile::Proxy,
            endpoints,
            members: RefCell::new(Members::new(runtime.now(), urls, profile, None, seed)),
            login: RefCell::new(login),
            writers: RefCell::new(Writers::new(seed, false)),
            hung: RefCell::default(),
            runtime,
        })
    }

    /// Ends the run with a violation observed by this client.
    pub(super) fn fail(&self, checker: &'static str, what: &str) {
        self.runtime.fail(checker, &format!("{}: {what}", self.name));
    }

    fn node_at(&self, url: &str) -> usize {
        let mut machines = 0..self.runtime.world().size();
        machines.find(|it| client_url(*it) == url).expect("every URL belongs to a machine")
    }

    /// Runs a [`Call`]. `send` makes one attempt at a node.
    async fn call<T, F: Future<Output = Result<T, Failure<Cause>>>>(
        &self,
        plan: CallPlan<'_>,
        send: impl Fn(usize) -> F,
    ) -> Result<ServedCall<T>, CallFailure<Cause>> {
        let runtime = &self.runtime;
        let call = Call::new(runtime.now(), &plan, &mut self.members.borrow_mut());
        let mut open = OpenCall { driver: self, call };
        let mut in_flight = Vec::new();
        let mut attempts = 0;
        let mut action = None;
        loop {
            match action {
                Some(CallAction::Fail(failure)) => return Err(failure),
                Some(CallAction::Send(attempt)) => {
                    attempts += 1;
                    let node = self.on_attempt(&attempt, attempts == 1);
                    let work = Box::pin(send(node));
                    in_flight.push(Box::pin(async move {
                        let result = runtime.before(attempt.until, work).await;
                        (attempt, result.unwrap_or(Err(Failure::Unresponsive)))
                    }));
                }
                None => {}
            }
            let ended = runtime.before(open.call.deadline(), first_of(&mut in_flight)).await;
            let Some((attempt, result)) = ended else {
                action = open.step(CallEvent::Tick);
                continue;
            };
            let node = self.node_at(&attempt.target.link);
            self.on_result(node, result.as_ref().err());
            match result {
                Ok(value) => {
                    open.step(CallEvent::Served(&attempt));
                    return Ok(ServedCall { value, node, member: attempt.target.key, attempts });
                }
                Err(failure) => action = open.step(CallEvent::Failed(&attempt, failure)),
            }
        }
    }

    /// Checks the member that the core chose for an attempt, and returns its node. A proxy is
    /// allowed to try a hung member, because it hedges its requests.
    fn on_attempt(&self, attempt: &Attempt<String>, is_first: bool) -> usize {
        let node = self.node_at(&attempt.target.link);
        let hung_until = self.runtime.world().hosts.at(node).paused;
        let waits = is_first && !self.is_proxy && self.transport.is_hung(node);
        if waits && self.hung.borrow().must_avoid(node, hung_until) {
            let what = format!("started a call at {}, which it knew to be hung", name(node));
            self.fail("clients/hung", &what);
        }
        node
    }

    /// Records the result of an attempt for the checkers and counters.
    fn on_result(&self, node: usize, failure: Option<&Failure<Cause>>) {
        self.hung.borrow_mut().is_served = failure.is_none();
        if let Some(failure) = failure {
            self.runtime.log(&format!(
                "{}: attempt at {} failed: {}",
                self.name,
                name(node),
                describe_failure(failure)
            ));
        }
        let is_hung = self.transport.is_hung(node);
        let mut world = self.runtime.world();
        if is_hung && matches!(failure, Some(Failure::Unresponsive)) {
            self.hung.borrow_mut().on_timeout(node, world.hosts.at(node).paused);
            world.counts.hung_attempts += 1;
        }
        if failure.is_none() && self.endpoints.iter().all(|it| world.hosts.at(*it).wiped) {
            world.counts.calls_beyond_endpoints += 1;
        }
    }

    /// Connects to a node, and logs in if necessary. Returns the generation of the auth token.
    async fn connect(&self, node: usize, is_first_try: bool) -> Result<u64, Failure<Cause>> {
        if !self.transport.dial(node).await {
            return Err(Failure::Unsent("no connection".into()));
        }
        let _turn = loop {
            let may_use_former_token = is_first_try && !self.is_proxy;
            let action =
                self.login.borrow_mut().on_connected(&client_url(node), may_use_former_token);
            match action {
                LoginAction::Send(generation) => return Ok(generation),
                LoginAction::LogIn(turn) => break Some(turn),
                // A proxy hedges its caller's login like any other call.
                LoginAction::Wait if self.is_proxy => break None,
                LoginAction::Wait => self.runtime.sleep(LOGIN_POLL).await,
            }
        };
        match self.transport.log_in(node).await {
            Ok(token) => Ok(self.login.borrow_mut().on_logged_in(Some(token))),
            Err(cause) => {
                self.login.borrow_mut().on_failed();
                Err(Failure::of_login(cause))
            }
        }
    }

    async fn authorize(&self, node: usize) -> Result<(), Cause> {
        let token = self.login.borrow().token().cloned();
        self.transport.authorize(node, token).await
    }

    fn classify(&self, cause: Cause, repeat: Repeat) -> Failure<Cause> {
        if self.is_proxy { cause.into() } else { Failure::of_library(cause, repeat) }
    }

    /// Makes a unary call.
    async fn unary(
        &self,
        plan: CallPlan<'_>,
        request: &Request,
    ) -> Result<ServedCall<Response>, Cause> {
        let send = |node| async move {
            let mut relogin = Relogin::default();
            let mut is_first = true;
            loop {
                let generation = self.connect(node, core::mem::take(&mut is_first)).await?;
                let result = match self.authorize(node).await {
                    Ok(()) => self.transport.exchange(node, request.clone()).await,
                    Err(cause) => Err(cause),
                };
                let cause = match result {
                    Ok(response) => return Ok(response),
                    Err(cause) => cause,
                };
                let pause = relogin.on_error(cause, generation, &mut self.login.borrow_mut());
                self.runtime.sleep(pause.ok_or_else(|| self.classify(cause, plan.repeat))?).await;
            }
        };
        let deadline = self.is_proxy.then(|| self.runtime.now() + CALL_TIMEOUT);
        let result = self.runtime.before(deadline, Box::pin(self.call(plan, send))).await;
        let result = result.map_or(Err(Cause::OutcomeUnknown), |it| it.map_err(|why| why.cause()));
        let counts = &mut self.runtime.world().counts;
        match result {
            Ok(_) => counts.ok += 1,
            Err(Cause::OutcomeUnknown) => counts.unknown += 1,
            Err(_) => counts.failed += 1,
        }
        result
    }

    /// Returns the plan for a call that has no key.
    const fn keyless_plan(&self) -> CallPlan<'static> {
        if self.is_proxy {
            CallPlan::new(Placement::Leader, Repeat::Read)
        } else {
            CallPlan::new(Placement::Sticky, Repeat::SlowRead)
        }
    }

    fn interest(&self, has_key: bool) -> Interest<'static> {
        let keyspace = (has_key || self.is_proxy).then_some(DEFAULT_KEYSPACE);
        Interest { keyspace, ..Interest::default() }
    }

    /// Starts member discovery if it is due. Called after every successful call.
    fn maybe_discover(self: &Rc<Self>, has_key: bool) {
        if has_key && !self.is_proxy {
            // A library lists the members long before it has made enough calls to fetch a shard
            // map.
            self.maybe_discover(false);
        }
        let interest = self.interest(has_key);
        let due = Discovery::if_due(self.runtime.now(), interest, &mut self.members.borrow_mut());
        if let Some(discovery) = due {
            self.runtime.spawn(Rc::clone(self).discover(discovery));
        }
    }

    /// Runs `work` while keeping the member list up to date in the background.
    async fn following<T>(self: &Rc<Self>, work: impl Future<Output = T>) -> T {
        let discovery = Rc::clone(self).discover(Discovery::follow(self.interest(false)));
        unless(Box::pin(discovery), work)
            .await
            .expect("following the members never ends on its own")
    }

    async fn discover(self: Rc<Self>, mut discovery: Discovery) {
        let runtime = &self.runtime;
        let mut event = DiscoveryEvent::Tick;
        loop {
            let mut actions = Vec::new();
            discovery.step(runtime.now(), event, &mut self.members.borrow_mut(), &mut actions);
            let mut request = None;
            for action in actions {
                match action {
                    DiscoveryAction::List => request = Some(list_members()),
                    DiscoveryAction::Map => {
                        request = Some(generate::of_cluster(Body::KeyspaceStatus))
                    }
                    DiscoveryAction::Probe(probe) => runtime.spawn(Rc::clone(&self).probe(probe)),
                    DiscoveryAction::ExtendToken(_) => {
                        unreachable!("simulated clients never borrow a token")
                    }
                }
            }
            event = DiscoveryEvent::Tick;
            if let Some(request) = request {
                event = runtime
                    .before(discovery.deadline(), self.query(request))
                    .await
                    .unwrap_or(event);
            } else if let Some(at) = discovery.deadline() {
                runtime.sleep_until(at).await;
            } else {
                return;
            }
        }
    }

    /// Sends a request on behalf of a [`Discovery`].
    async fn query(&self, request: Request) -> DiscoveryEvent {
        let mut plan = self.keyless_plan();
        if self.is_proxy {
            plan.placement = Placement::Spread;
        }
        let Ok(served) = self.unary(plan, &request).await else {
            return DiscoveryEvent::Failed;
        };
        match served.value {
            Response::Members(members) => {
                let voters = members.iter().filter(|it| it.role == Role::Voter);
                DiscoveryEvent::Listed(MemberListing {
                    voters: voters.map(|it| (it.id.0, it.client_urls.clone())).collect(),
                    responder: Some(self.runtime.world().hosts.at(served.node).id.0),
                    source: Some(served.member),
                })
            }
            Response::KeyspaceStatus(status) => {
                DiscoveryEvent::Mapped(ShardLayout::Single(status.leader.map_or(0, |it| it.0)))
            }
            other => unreachable!("unexpected response to a discovery request: {other:?}"),
        }
    }

    async fn probe(self: Rc<Self>, probe: MemberProbe<String>) {
        let node = self.node_at(&probe.link);
        let request = async {
            self.transport.dial(node).await.then_some(())?;
            self.transport.exchange(node, list_members()).await.ok()?;
            let id = self.runtime.world().hosts.at(node).id.0;
            if self.authorize(node).await.is_ok() {
                return Some(ProbeResponse::Member(id));
            }
            self.runtime.world().counts.refused_probes += 1;
            Some(ProbeResponse::Rejection(id))
        };
        let response = self.runtime.before(Some(self.runtime.now() + CALL_TIMEOUT), request).await;
        self.members.borrow_mut().on_probed(probe, response.flatten());
    }

    /// Performs a linearizable read.
    pub(super) async fn read(self: &Rc<Self>, query: Query) -> Result<Response, Cause> {
        let request = generate::of_cluster(Body::Read(query.into()));
        let served = self.unary(CallPlan::new(Placement::Strong, Repeat::Read), &request).await?;
        self.maybe_discover(true);
        Ok(served.value)
    }

    /// Performs an idempotent write.
    pub(super) async fn write(self: &Rc<Self>, command: Command) -> Result<Response, Cause> {
        let mut write = self.writers.borrow_mut().begin(self.runtime.now(), ());
        loop {
            let (sent, number) = match write.action {
                WriteAction::Register(number) => (registration(), Some(number)),
                WriteAction::Send(number) => (command.clone(), Some(number)),
                WriteAction::SendOnce => (command.clone(), None),
            };
            let repeat = if number.is_some() { Repeat::Numbered } else { Repeat::IfDeclined };
            let sequence = number.map(|it| (it.client, it.sequence));
            let request = Request { sequence, ..generate::of_cluster(Body::Write(sent.into())) };
            let result = self.unary(CallPlan::new(Placement::Leader, repeat), &request).await;
            let event = match &result {
                Ok(served) => {
                    self.maybe_discover(matches!(command, Command::Put(_)));
                    WriteEvent::Served { is_echoed: number.is_some(), attempts: served.attempts }
                }
                Err(cause) => WriteEvent::Failed(*cause),
            };
            match write.step(self.runtime.now(), event, &mut self.writers.borrow_mut()) {
                Some(next) => write = next,
                None => return result.map(|it| it.value),
            }
        }
    }

    /// Keeps renewing a lease. Returns only if the lease is lost, which is a violation.
    pub(super) async fn keep_alive(self: &Rc<Self>, id: i64, mut renewal: Renewal) {
        let query = Query::Lease(LeaseQuery { id, renew: true });
        let request = generate::of_cluster(Body::Read(query.into()));
        let renew =
            async || match self.unary(self.keyless_plan(), &request).await.map(|it| it.value) {
                Ok(etcd_result!(Ok(OpResult::Lease { status, .. }))) => {
                    self.maybe_discover(false);
                    RenewalEvent::Renewed(status.ttl_s.cast_signed())
                }
                _ => RenewalEvent::Failed,
            };
        self.following(async {
            let mut event = None;
            loop {
                match renewal.step(self.runtime.now(), event.take().unwrap_or(RenewalEvent::Tick)) {
                    RenewalAction::Renew => {
                        event = self.runtime.before(Some(renewal.deadline()), renew()).await
                    }
                    RenewalAction::Wait => self.runtime.sleep_until(renewal.deadline()).await,
                    RenewalAction::Lost => return,
                }
            }
        })
        .await;
        self.fail(
            "clients/lease",
            &format!("lost its lease, which had a TTL of {:?}", renewal.validity.length),
        );
    }

    /// Watches a range until `deliver` breaks. If the watch ends for any other reason, that is a
    /// violation.
    pub(super) async fn watch(
        self: &Rc<Self>,
        range: &KeyRange,
        start_revision: i64,
        mut deliver: impl FnMut(&WatchResponse) -> ControlFlow<()>,
    ) {
        let mut watch = ResumingWatch::new(start_revision, false);
        self.following(async {
            while self.read_stream(range, &mut watch, &mut deliver).await.is_continue() {
                self.runtime.sleep_until(watch.deadline()).await;
            }
        })
        .await;
    }

    /// Opens one stream for a watch, and reads it until it ends.
    async fn read_stream(
        self: &Rc<Self>,
        range: &KeyRange,
        watch: &mut ResumingWatch,
        deliver: &mut impl FnMut(&WatchResponse) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let next = watch.cursor.next;
        let generation = &Cell::new(0);
        let open = |node| async move {
            generation.set(self.connect(node, false).await?);
            let failure = |cause| self.classify(cause, Repeat::Stream);
            self.authorize(node).await.map_err(failure)?;
            self.transport.watch(node, range.clone(), next).await.map_err(failure)
        };
        let plan = if self.is_proxy {
            CallPlan::new(Placement::Spread, Repeat::Read)
        } else {
            CallPlan::new(Placement::Sticky, Repeat::Stream)
        };
        let opened = self.call(plan, open).await;
        if opened.is_ok() {
            self.maybe_discover(false);
        }
        loop {
            let message = match &opened {
                Ok(stream) => stream.value.next().await,
                Err(failure) => Err(failure.cause()),
            };
            let input = match &message {
                Ok(response) => WatchInput::Response(response),
                Err(Cause::Unreachable) => WatchInput::Unreachable,
                Err(cause) => WatchInput::Ended(*cause),
            };
            let now = self.runtime.now();
            let action = watch.step(now, input, generation.get(), &mut self.login.borrow_mut());
            match action {
                WatchAction::Deliver => {
                    deliver(message.as_ref().expect("only responses are delivered"))?
                }
                WatchAction::Skip => {}
                WatchAction::Reopen => {
                    let is_rejected = message == Err(Cause::InvalidToken);
                    self.runtime.world().counts.watch_logins += u64::from(is_rejected);
                    return ControlFlow::Continue(());
                }
                WatchAction::Leave => {
                    if let Ok(stream) = &opened {
                        self.members.borrow_mut().on_stream_broken(stream.member);
                        self.runtime.world().counts.watches_moved += 1;
                    }
                    return ControlFlow::Continue(());
                }
                WatchAction::Fail => {
                    let why = match &message {
                        Ok(response) => {
                            format!("cancelled with reason {:?}", response.cancel_reason)
                        }
                        Err(cause) => cause.name().to_owned(),
                    };
                    self.fail("clients/watch", &format!("its watch ended unexpectedly: {why}"));
                    return ControlFlow::Break(());
                }
            }
        }
    }
}

impl OpenCall<'_, '_> {
    fn step(&mut self, event: CallEvent<'_, String, Cause>) -> Option<CallAction<String, Cause>> {
        self.call.step(self.driver.runtime.now(), event, &mut self.driver.members.borrow_mut())
    }
}

impl Drop for OpenCall<'_, '_> {
    fn drop(&mut self) {
        if !self.call.has_ended() && !std::thread::panicking() {
            self.step(CallEvent::Cancelled);
        }
    }
}

/// Returns the no-op write that registers a writer, as translated by the API layer.
fn registration() -> Command {
    match kv::txn(no_op_write(b"any"), RequestLimits::DEFAULT) {
        Ok(KvRequest::Write(command)) => command,
        other => unreachable!("a registration must reach the log: {other:?}"),
    }
}

/// Waits for the first future to complete, removes it, and returns its output.
async fn first_of<F: Future>(futures: &mut Vec<Pin<Box<F>>>) -> F::Output {
    poll_fn(|context| {
        for (position, future) in futures.iter_mut().enumerate() {
            if let Poll::Ready(result) = future.as_mut().poll(context) {
                futures.remove(position);
                return Poll::Ready(result);
            }
        }
        Poll::Pending
    })
    .await
}

fn describe_failure(failure: &Failure<Cause>) -> String {
    match failure {
        Failure::Unsent(why) => format!("not sent: {why}"),
        Failure::Handshake(why) => format!("handshake failed: {why}"),
        Failure::Declined(cause) => format!("declined: {}", cause.name()),
        Failure::Unknown(cause) => format!("outcome unknown: {}", cause.name()),
        Failure::Unresponsive => "the member is unresponsive".to_owned(),
        Failure::Interrupted(cause) => format!("interrupted: {}", cause.name()),
        Failure::Final(cause) => format!("not retryable: {}", cause.name()),
    }
}
