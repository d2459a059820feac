//! Ordered client connections, which provide ZooKeeper's ordering guarantees ([`ClientInput`],
//! docs/design/apis.md).
//!
//! A ZooKeeper client pipelines its requests. It relies on them executing in order, and on
//! receiving a watch event before any response that reflects the change. The request pipeline
//! provides no ordering between requests, so this module adds it:
//!
//! ```text
//!   request --> queue --> request pipeline --> feed --> session --> client
//!                              changes ---------^
//! ```
//!
//! - The `queue` runs one attempt at a time per connection (I180).
//! - The `feed` merges responses and watch events in revision order.
//! - The `session` holds back output unless the client's session was recently renewed.
//!
//! If events are lost or the outcome of a write cannot be determined, the connection is closed.
//!
//! Writes continue while a read runs on a snapshot or on another node, so their events could
//! overtake the response. To prevent this, the connection pauses its events until the response
//! arrives. It then sends the events that the response reflects, the response itself, and the later
//! events. Other connections are not delayed.

mod feed;
mod queue;
mod rights;
mod session;
mod validate;

use crate::event::{Action, ClientInput, ClientOutput, CloseReason, Response, Served};
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::pipeline::authorizer::Authorizer;
use crate::pipeline::expensive_reads::discard;
use crate::pipeline::subrequests::{Continuation, Subrequests};
use crate::replica::Replica;
use crate::request::{Body, Request};
use crate::state::budget::WorkKind;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use any_model::connection::{Notice, WatchReport};
use any_model::{Change, ServiceResponse};
use base::time::earliest;
use base::{KeyspaceId, Revision, Time, invariant, mutant, sometimes};
use bytes::Bytes;
use feed::{Feed, Next};
use metadata::users::Caller;
use model::contract::{Change as _, Response as _};
use model::session::ConnectionId;
use model::{BadRequest, KeyRange, RequestError, Unavailable};
use queue::RequestQueue;
use session::SessionKeeper;

/// The flow control window. A connection starts no new requests while it has more than this many
/// unsent bytes.
const WINDOW_BYTES: u64 = 256 << 10;

/// The limit on a connection's unsent bytes, above which it is closed when an event is sent. If all
/// connections together exceed [`feed::buffer_bytes_max`], the limit is only the window.
const UNSENT_BYTES_MAX: u64 = 64 << 20;

/// The number of election timeouts without a leader after which new sessions are rejected
/// immediately. A session that has been waiting this long is abandoned unless the node knows of a
/// leader.
const LEADERLESS_TIMEOUTS: u32 = 2;

/// The parts of the lane that connections need while handling an event.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) host: &'a mut ReplicaHost,
    pub(crate) authorizer: &'a mut Authorizer,
    pub(crate) subrequests: &'a mut Subrequests,
    pub(crate) now: Time,
    pub(crate) out: &'a mut Vec<Action>,
}

/// A lane's ordered connections.
#[derive(Default, Debug)]
pub(crate) struct Clients {
    all: BTreeMap<ConnectionId, Client>,
    feeds: BTreeMap<KeyspaceId, Feed>,
    last_feed: u64,
    /// The `alarm` time of each connection, earliest first.
    alarms: BTreeSet<(Time, ConnectionId)>,
    /// The connections whose session was rejected because there was no leader.
    leaderless: BTreeSet<ConnectionId>,
    /// The connections whose first write is still pending, and the time at which it arrived.
    connecting: BTreeMap<ConnectionId, Time>,
    /// The sum of `unsent` over all connections.
    unsent: u64,
    /// Whether a request was started or events were deferred since the replicas last finished a
    /// turn.
    needs_turn: bool,
}

#[derive(Debug)]
struct Client {
    keyspace: KeyspaceId,
    /// The caller of the connection's most recent request.
    caller: Caller,
    opened: Time,
    queue: RequestQueue,
    session: Option<SessionKeeper>,
    uses_feed: bool,
    /// The revision of the connection's response, while that response is waiting in the feed.
    place: Option<Revision>,
    /// The revision of the last event sent. Later reads must not return an older state.
    notified: Revision,
    pause: Option<EventPause>,
    /// Output that is held back until the session is confirmed.
    held: Vec<ClientOutput>,
    /// The size in bytes of the output that has not been credited yet, plus the changes buffered in
    /// `pause`.
    unsent: u64,
    alarm: Option<Time>,
}

/// Buffers a connection's events while it waits for the response to a read.
#[derive(Debug)]
struct EventPause {
    /// The feed's position when the pause started.
    since: Revision,
    /// The later changes that match the connection's watches, or any watches that the read may set.
    changes: Vec<Change>,
}

impl Clients {
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(crate) fn on_input(&mut self, cx: &mut Context<'_>, id: ConnectionId, input: ClientInput) {
        if let ClientInput::Open(keyspace) = input {
            self.all.insert(id, Client::new(keyspace, cx.now));
        }
        let Some(client) = self.all.get_mut(&id) else { return };
        if let (Some(session), ClientInput::Request(_) | ClientInput::Ping) =
            (&mut client.session, &input)
        {
            session.on_heard();
        }
        match input {
            ClientInput::Open(_) => {}
            ClientInput::Request(request) => self.on_request(cx, id, request),
            ClientInput::Ping => self.send(cx, id, ClientOutput::Pong),
            ClientInput::Credit(bytes) => {
                let bytes = bytes.min(client.unsent);
                client.unsent -= bytes;
                self.unsent -= bytes;
            }
            ClientInput::Close => self.remove(id),
        }
        self.advance(cx, id);
    }

    fn on_request(&mut self, cx: &mut Context<'_>, id: ConnectionId, request: Box<Request>) {
        let Some(client) = self.all.get_mut(&id) else { return };
        let timeout = cx.host.election_timeout() * LEADERLESS_TIMEOUTS;
        let is_leaderless = |it: &Replica| it.log.is_leaderless_for(cx.now, timeout);
        let is_first_write = client.is_unused() && matches!(request.body, Body::Write(_));
        if is_first_write && replica_of(&cx.host.groups, client.keyspace).is_some_and(is_leaderless)
        {
            self.leaderless.insert(id);
            return self.send(cx, id, ClientOutput::Response(Err(Unavailable::NoLeader.into())));
        }
        self.connecting.extend(is_first_write.then_some((id, cx.now)));
        client.caller.clone_from(&request.caller);
        client.queue.push(request);
    }

    /// Starts any renewal or request that is due on a connection, and updates its alarm.
    fn advance(&mut self, cx: &mut Context<'_>, id: ConnectionId) {
        let Some(client) = self.all.get_mut(&id) else { return };
        if client.session.as_ref().is_some_and(|it| it.end() <= cx.now) {
            return self.close(cx.out, id, CloseReason::Unconfirmed);
        }
        if let Some(renewal) = client.session.as_mut().and_then(|it| it.start_renewal(cx.now)) {
            let request = Request::new(Caller::Node, client.keyspace, Body::Read(renewal.into()));
            cx.subrequests.submit(request, Continuation::Renewal(id));
            self.needs_turn = true;
        }
        // Changes buffered during a pause are never credited, so they must not block the read that
        // ends the pause.
        let may_start = client.unsent <= WINDOW_BYTES || client.pause.is_some();
        if may_start && let Some(request) = client.queue.start(cx.now, &mut cx.host.prng) {
            self.needs_turn |= !request.consistency.is_weak();
            cx.subrequests.submit(request, Continuation::Client(id));
        }
        let retry = client.queue.deadline().filter(|_| may_start);
        let alarm = earliest(client.session.as_ref().map(SessionKeeper::deadline), retry);
        if alarm != client.alarm {
            client.alarm.map(|at| self.alarms.remove(&(at, id)));
            self.alarms.extend(alarm.map(|at| (at, id)));
            client.alarm = alarm;
        }
    }

    /// Handles the response to a connection's current attempt.
    pub(crate) fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        id: ConnectionId,
        served: Option<Served>,
        response: Response,
    ) {
        let Some(client) = self.all.get_mut(&id) else { return discard(response, cx.out) };
        let keyspace = client.keyspace;
        match (served, response) {
            (Some(served), Response::Service(response)) => {
                self.on_served(cx, id, &served, response)
            }
            (_, Response::Error(why)) => self.on_error(cx, id, why),
            _ => self.on_error(cx, id, BadRequest::NoSuchKeyspace.into()),
        }
        self.run_feed(cx, keyspace, false);
        self.advance(cx, id);
    }

    fn on_served(
        &mut self,
        cx: &mut Context<'_>,
        id: ConnectionId,
        served: &Served,
        response: ServiceResponse,
    ) {
        let Some(keyspace) = self.all.get(&id).map(|it| it.keyspace) else { return };
        if self.feeds.get(&keyspace).is_some_and(|feed| feed.group != served.group) {
            // The keyspace was rebuilt, or deleted and recreated.
            self.close_if(cx.out, CloseReason::Detached, |_, _, it| {
                it.keyspace == keyspace && it.uses_feed
            });
        }
        let Some(client) = self.all.get_mut(&id) else { return };
        let revision = response.revision();
        let feed = self.feeds.entry(keyspace).or_insert_with(|| {
            self.last_feed += 1;
            Feed::new(self.last_feed, served, revision)
        });
        feed.users += usize::from(!core::mem::replace(&mut client.uses_feed, true));
        // If another node served the read, the feed may already have delivered newer changes.
        let is_too_old = |it: &any_model::Query| it.sets_watches() || revision < client.notified;
        let passed = client.pause.as_ref().map_or(feed.passed, |it| it.since);
        let is_overtaken = mutant!(OvertakenReadNotRepeated, revision < passed, false);
        if is_overtaken && client.queue.query().is_some_and(is_too_old) {
            sometimes!(OvertakenReadRepeated);
            discard(Response::Service(response), cx.out);
            client.queue.observe(served.group, feed.index);
            client.queue.repeat();
            self.pause_events(id);
            if self.all.get(&id).is_some_and(|it| it.pause.is_none()) {
                // The events could not be paused because the read sets too many watches, so every
                // retry could be overtaken too.
                self.close(cx.out, id, CloseReason::EventsLost);
            }
        } else {
            client.place = Some(revision);
            client.queue.observe(served.group, served.index);
            feed.add((revision, id), response);
        }
    }

    /// Pauses a connection's events until its read completes. The response will reflect all changes
    /// delivered so far.
    pub(crate) fn pause_events(&mut self, id: ConnectionId) {
        if let Some(client) = self.all.get_mut(&id).filter(|it| it.uses_feed && it.pause.is_none())
            && let Some(feed) = self.feeds.get_mut(&client.keyspace)
            && client.queue.query().is_some_and(|query| feed.subscriptions.pause(id, query))
        {
            client.pause = Some(EventPause { since: feed.passed, changes: Vec::new() });
        }
    }

    /// Ends a connection's pause, and returns the buffered changes for [`Clients::catch_up`].
    fn resume_events(&mut self, id: ConnectionId) -> Vec<Change> {
        let Some(client) = self.all.get_mut(&id) else { return Vec::new() };
        let Some(EventPause { changes, .. }) = client.pause.take() else { return Vec::new() };
        let bytes = changes.iter().map(Change::bytes).sum::<u64>().min(client.unsent);
        client.unsent -= bytes;
        self.unsent -= bytes;
        if let Some(feed) = self.feeds.get_mut(&client.keyspace) {
            feed.subscriptions.resume(id);
        }
        changes
    }

    fn catch_up(&mut self, cx: &mut Context<'_>, id: ConnectionId, changes: &[Change]) {
        for change in changes {
            let Some(client) = self.all.get(&id) else { return };
            self.notify(cx, client.keyspace, change, Some(id));
        }
    }

    fn on_error(&mut self, cx: &mut Context<'_>, id: ConnectionId, why: RequestError) {
        let postponed = self.resume_events(id);
        self.catch_up(cx, id, &postponed);
        let Some(client) = self.all.get_mut(&id) else { return };
        let feed = self.feeds.get(&client.keyspace);
        let is_local = feed.is_some_and(|feed| cx.host.can_serve(feed.group));
        let oldest = client.queue.oldest_mut();
        if oldest.is_some_and(|it| rights::deny_reads(&cx.host.groups, cx.authorizer, it, why)) {
            return client.queue.repeat();
        }
        match client.queue.fail(cx.now, why, is_local) {
            Ok(true) => self.send(cx, id, ClientOutput::Response(Err(why))),
            Ok(false) => {}
            Err(reason) => self.close(cx.out, id, reason),
        }
    }

    pub(crate) fn on_renewal(
        &mut self,
        cx: &mut Context<'_>,
        id: ConnectionId,
        response: &Response,
    ) {
        let Some(Client { session: Some(session), held, queue, .. }) = self.all.get_mut(&id) else {
            return;
        };
        match response {
            Response::Service(response) if response.is_ok() => session.on_renewed(),
            // The client's own request may have ended the session, and still needs its response.
            Response::Service(_) if queue.is_closing() => session.on_renewal_failed(cx.now),
            Response::Service(_) => return self.close(cx.out, id, CloseReason::Detached),
            _ => session.on_renewal_failed(cx.now),
        }
        if session.may_send(cx.now) {
            cx.out.extend(held.drain(..).map(|output| Action::Client { id, output }));
        } else if !held.is_empty() {
            session.on_heard();
        }
        self.advance(cx, id);
    }

    pub(crate) fn on_polled(
        &mut self,
        cx: &mut Context<'_>,
        keyspace: KeyspaceId,
        number: u64,
        served: Option<Served>,
        response: Response,
    ) {
        let Some(feed) = self.feeds.get_mut(&keyspace).filter(|it| it.number == number) else {
            return;
        };
        if feed.on_polled(served, response).is_err() {
            self.close_watchers(cx.out, keyspace);
        }
        self.run_feed(cx, keyspace, false);
    }

    /// Delivers a keyspace's changes and responses that are ready.
    fn run_feed(&mut self, cx: &mut Context<'_>, keyspace: KeyspaceId, ends_turn: bool) {
        if self
            .feeds
            .get_mut(&keyspace)
            .is_some_and(|it| it.fill(cx.host, cx.subrequests, keyspace).is_err())
        {
            self.close_watchers(cx.out, keyspace);
        }
        let mut is_shedding = false;
        while let Some(feed) = self.feeds.get_mut(&keyspace) {
            let may_notify = is_shedding || cx.host.budget.allows(feed.group, WorkKind::Events);
            match feed.next(ends_turn, may_notify) {
                Some(Next::Change(change)) => self.notify(cx, keyspace, &change, None),
                Some(Next::Response(id, response)) => self.respond(cx, id, response),
                Some(Next::Later) => {
                    is_shedding = ends_turn && feed.on_delayed(cx.now, cx.host);
                    if !is_shedding {
                        self.needs_turn = true;
                        return;
                    }
                    // Shed load by closing the connections with watches. The remaining changes are
                    // then cheap to process, and may still end sessions.
                    self.close_watchers(cx.out, keyspace);
                }
                None => return,
            }
        }
    }

    fn notify(
        &mut self,
        cx: &mut Context<'_>,
        keyspace: KeyspaceId,
        change: &Change,
        only: Option<ConnectionId>,
    ) {
        let Some(feed) = self.feeds.get_mut(&keyspace) else { return };
        let mut notices = Vec::new();
        let work = feed
            .subscriptions
            .on_change(change, only, &mut |id, notice| notices.push((id, notice)));
        cx.host.budget.charge(feed.group, WorkKind::Events, work);
        let mut key = None;
        for (id, notice) in notices {
            let Some(Client { caller, unsent, pause, .. }) = self.all.get_mut(&id) else {
                continue;
            };
            let key =
                key.get_or_insert_with(|| KeyRange::One(Bytes::copy_from_slice(change.key())));
            let most = if self.unsent > feed::buffer_bytes_max(cx.host) {
                WINDOW_BYTES
            } else {
                UNSENT_BYTES_MAX
            };
            let is_sent = match notice {
                Notice::Detached => Err(CloseReason::Detached),
                _ if *unsent > most => Err(CloseReason::EventsLost),
                Notice::Postponed => {
                    sometimes!(EventAwaitedRead);
                    invariant!(
                        I182,
                        pause.is_some(),
                        "connection {id:?} has a postponed event but is not paused"
                    );
                    pause.iter_mut().for_each(|it| it.changes.push(change.clone()));
                    *unsent += change.bytes();
                    self.unsent += change.bytes();
                    Ok(false)
                }
                Notice::Event => {
                    rights::may_see(cx.host, cx.authorizer, cx.now, caller, keyspace, key)
                }
            };
            match is_sent {
                Ok(true) => self.send(cx, id, ClientOutput::Event(change.clone())),
                Ok(false) => {}
                Err(reason) => self.close(cx.out, id, reason),
            }
        }
    }

    fn respond(&mut self, cx: &mut Context<'_>, id: ConnectionId, mut response: ServiceResponse) {
        let postponed = self.resume_events(id);
        let (shown, later) = postponed
            .split_at(postponed.partition_point(|it| it.revision() <= response.revision()));
        self.catch_up(cx, id, shown);
        let Some(client) = self.all.get_mut(&id) else { return };
        if let Some(feed) = self.feeds.get_mut(&client.keyspace) {
            // The watches displace the caches.
            let watch_bytes = cx.host.memory.request_bytes_max();
            feed.subscriptions.limit(watch_bytes);
            feed.subscriptions.on_response(id, client.queue.query(), &mut response);
        }
        if let Some(held) = response.held_session() {
            let session = client.session.insert(SessionKeeper::new(held, client.opened));
            if !session.may_send(cx.now) {
                session.on_heard();
            }
        }
        if client.queue.is_closing() && response.is_ok() {
            // The session lasted until its client closed it, so no output can mislead the client.
            client.session = None;
            cx.out.extend(client.held.drain(..).map(|output| Action::Client { id, output }));
        }
        let place = client.place.take();
        invariant!(
            I182,
            place.is_some(),
            "the response for connection {id:?} did not go through the feed"
        );
        let responses = response.split();
        if client.queue.finish(responses.len()) {
            for response in responses {
                self.send(cx, id, ClientOutput::Response(Ok(response)));
            }
        }
        self.catch_up(cx, id, later);
        self.advance(cx, id);
    }

    fn send(&mut self, cx: &mut Context<'_>, id: ConnectionId, output: ClientOutput) {
        let Some(client) = self.all.get_mut(&id) else { return };
        if let ClientOutput::Event(change) = &output {
            client.notified = change.revision();
        }
        if let ClientOutput::Response(_) = output {
            self.connecting.remove(&id);
        }
        let bytes = output.bytes();
        client.unsent += bytes;
        self.unsent += bytes;
        if client.session.as_ref().is_none_or(|it| it.may_send(cx.now)) {
            cx.out.push(Action::Client { id, output });
        } else {
            sometimes!(OutputHeld);
            client.held.push(output);
        }
    }

    /// Called just before the replicas finish a turn.
    pub(crate) const fn begin_turn_end(&mut self) {
        self.needs_turn = false;
    }

    /// Delivers the changes that no response has reflected yet. All queued responses must have been
    /// delivered first.
    pub(crate) fn end_turn(&mut self, cx: &mut Context<'_>) {
        for keyspace in self.feeds.keys().copied().collect::<Vec<_>>() {
            self.run_feed(cx, keyspace, true);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        earliest(self.alarms.first().map(|(at, _)| *at), self.needs_turn.then_some(Time::ZERO))
    }

    pub(crate) fn on_timeout(&mut self, cx: &mut Context<'_>) {
        let due = self.alarms.iter().take_while(|(at, _)| *at <= cx.now);
        for id in due.map(|(_, id)| *id).collect::<Vec<_>>() {
            self.advance(cx, id);
        }
    }

    /// Retries failed polls, and closes connections that should reconnect. Runs once per heartbeat
    /// interval.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.feeds.values_mut().for_each(|feed| feed.has_failed = false);
        let has_leader = |it: &Client| {
            replica_of(&cx.host.groups, it.keyspace).is_none_or(|it| it.log.leader().is_some())
        };
        let led = self.leaderless.iter().filter(|id| self.all.get(id).is_some_and(has_leader));
        for id in led.copied().collect::<Vec<_>>() {
            self.close(cx.out, id, CloseReason::LeaderFound);
        }
        self.close_stuck_connects(cx);
        let is_gone = |feed: &Feed| cx.host.groups.is_gone(feed.group);
        if self.feeds.values().any(is_gone) {
            // The keyspace was rebuilt or deleted. Clients will reconnect and set their watches on
            // the new shard.
            self.close_if(cx.out, CloseReason::Detached, |all, _, it| {
                it.uses_feed && all.feeds.get(&it.keyspace).is_some_and(is_gone)
            });
        }
    }

    /// Closes connections that cannot establish a session on this node, so that their clients try
    /// another node.
    fn close_stuck_connects(&mut self, cx: &mut Context<'_>) {
        let timeout = cx.host.election_timeout() * LEADERLESS_TIMEOUTS;
        let knows_leader = |it: &Client| {
            let group = cx.host.groups.keyspace(it.keyspace).and_then(|it| it.group(0));
            group.and_then(|group| cx.host.leaders().has_leader(cx.now, group)) == Some(true)
        };
        let late = self.connecting.iter().filter(|(_, at)| cx.now.since(**at) >= timeout);
        let stuck =
            late.map(|(id, _)| *id).filter(|id| !self.all.get(id).is_some_and(knows_leader));
        for id in stuck.collect::<Vec<_>>() {
            self.close(cx.out, id, CloseReason::Unconfirmed);
        }
    }

    /// Returns the total number of watches.
    pub(crate) fn watches(&self) -> usize {
        self.feeds.values().map(|feed| feed.subscriptions.count()).sum()
    }

    /// Returns the memory used by the connections' watches and pending events, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.unsent + self.feeds.values().map(Feed::bytes).sum::<u64>()
    }

    /// Returns the response to [`Body::Watches`].
    pub(crate) fn report(&self, keyspace: KeyspaceId, bytes_max: usize) -> WatchReport {
        self.feeds.get(&keyspace).map(|it| it.subscriptions.report(bytes_max)).unwrap_or_default()
    }

    /// Closes the connections that have a confirmed session when this node has been removed.
    pub(crate) fn on_removed(&mut self, now: Time, out: &mut Vec<Action>) {
        self.close_if(out, CloseReason::Removed, |_, _, client| {
            client.session.as_ref().is_some_and(|it| it.may_send(now))
        });
    }

    /// Closes all connections when the node stops serving.
    pub(crate) fn stop(&mut self, out: &mut Vec<Action>) {
        self.close_if(out, CloseReason::Stopped, |_, _, _| true);
    }

    /// Handles a gap in a keyspace's changes. Closes every connection that has watches in the
    /// keyspace, or whose pending response would set watches from before the gap. The clients will
    /// reconnect and set their watches again.
    fn close_watchers(&mut self, out: &mut Vec<Action>, keyspace: KeyspaceId) {
        let Some(feed) = self.feeds.get_mut(&keyspace) else { return };
        feed.skip_lost_changes();
        self.close_if(out, CloseReason::EventsLost, |all, id, client| {
            let Some(feed) = all.feeds.get(&keyspace).filter(|_| client.keyspace == keyspace)
            else {
                return false;
            };
            let is_before_gap = client.place.is_some_and(|place| feed.has_passed(place));
            feed.subscriptions.has(id)
                || is_before_gap && client.queue.query().is_some_and(any_model::Query::sets_watches)
        });
    }

    fn close_if(
        &mut self,
        out: &mut Vec<Action>,
        reason: CloseReason,
        matches: impl Fn(&Self, ConnectionId, &Client) -> bool,
    ) {
        let matching = self.all.iter().filter(|(id, client)| matches(self, **id, client));
        for id in matching.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.close(out, id, reason);
        }
    }

    fn close(&mut self, out: &mut Vec<Action>, id: ConnectionId, reason: CloseReason) {
        self.remove(id);
        out.push(Action::Client { id, output: ClientOutput::Closed(reason) });
    }

    fn remove(&mut self, id: ConnectionId) {
        let Some(client) = self.all.remove(&id) else { return };
        self.unsent -= client.unsent;
        self.leaderless.remove(&id);
        self.connecting.remove(&id);
        client.alarm.map(|at| self.alarms.remove(&(at, id)));
        if let Some(feed) = self.feeds.get_mut(&client.keyspace).filter(|_| client.uses_feed) {
            feed.subscriptions.remove(id);
            client.place.into_iter().for_each(|place| feed.cancel((place, id)));
            feed.users -= 1;
            if feed.users == 0 {
                self.feeds.remove(&client.keyspace);
            }
        }
    }
}

impl Client {
    fn new(keyspace: KeyspaceId, opened: Time) -> Self {
        Self {
            keyspace,
            caller: Caller::Anonymous,
            opened,
            queue: RequestQueue::default(),
            session: None,
            uses_feed: false,
            place: None,
            notified: Revision::ZERO,
            pause: None,
            held: Vec::new(),
            unsent: 0,
            alarm: None,
        }
    }

    /// Returns true if the connection has no earlier requests that an immediate rejection could
    /// overtake.
    fn is_unused(&self) -> bool {
        !self.uses_feed && self.queue.is_empty()
    }
}

/// Returns this node's replica of a single-shard keyspace.
fn replica_of(groups: &Groups, keyspace: KeyspaceId) -> Option<&Replica> {
    groups.get(groups.keyspace(keyspace)?.group(0)?)
}
