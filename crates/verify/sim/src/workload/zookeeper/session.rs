//! Behaves like a ZooKeeper client library. It keeps a session across connections, sends pings,
//! closes an unresponsive connection, and re-registers its watches on the next one. It also records
//! everything that it sends and receives.

use super::link::{Inbound, Link};
use super::wire::{self, Frame, Handshake, Input, WATCH_KINDS};
use crate::check::zookeeper::{Call, ConnectionHistory, Requested, Watch};
use crate::record::Violation;
use crate::world::World;
use base::{Revision, Time};
use bytes::Bytes;
use core::time::Duration;
use std::collections::VecDeque;
use zookeeper::{Attachment, Change, Code, Event, Outcome, Read, Reply, WatchKind};

pub(super) const KEYSPACE: &str = "zookeeper";

/// The successive sessions of one client.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) client: usize,
    pub(super) timeout: Duration,
    /// The session ID, or 0 while there is no session.
    pub(super) id: i64,
    password: Bytes,
    /// The highest zxid in any reply, including replies to pings.
    seen: i64,
    watches: Vec<Watch>,
    pub(super) connection: Option<Connection>,
    /// The histories of the connections that have closed.
    pub(super) past: Vec<ConnectionHistory>,
}

/// An open connection.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) link: Link,
    history: ConnectionHistory,
    /// The number of calls that have received a response.
    responded: usize,
    /// The events received before the reply to a `setWatches` request.
    missed: VecDeque<Outcome>,
    last_received: Time,
    last_sent: Time,
}

/// A decoded frame, as passed to the application.
#[derive(Debug)]
pub(super) enum Received {
    Nothing,
    Event(Change),
    /// A call has received its response. `place` is the call's index on the connection.
    Response {
        place: usize,
        call: Call,
    },
}

impl Session {
    pub(super) fn new(client: usize, timeout: Duration) -> Self {
        Self {
            client,
            timeout,
            id: 0,
            password: Bytes::new(),
            seen: 0,
            watches: Vec::new(),
            connection: None,
            past: Vec::new(),
        }
    }

    /// Returns true if the session can send requests.
    pub(super) fn is_connected(&self) -> bool {
        self.connection.as_ref().is_some_and(|it| it.history.session.is_some())
            && !self.is_closing()
    }

    fn is_closing(&self) -> bool {
        let last = self.connection.as_ref().and_then(|it| it.history.calls.last());
        last.is_some_and(|it| it.requested == Requested::Close)
    }

    /// Returns the number of requests in flight.
    pub(super) fn in_flight(&self) -> usize {
        self.connection.as_ref().map_or(0, |it| it.history.calls.len() - it.responded)
    }

    /// Returns the time when the client will close its connection, unless it receives data first.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.connection.as_ref().map(|it| it.last_received + self.timeout * 2 / 3)
    }

    pub(super) fn connect(&mut self, link: Link, newest: Revision, world: &mut World) {
        let history = ConnectionHistory { client: self.client, ..ConnectionHistory::default() };
        self.connection = Some(Connection {
            link,
            history,
            responded: 0,
            missed: VecDeque::new(),
            last_received: world.now(),
            last_sent: world.now(),
        });
        self.send(Requested::Connect(self.id), newest, world);
    }

    /// Closes the connection, and returns the time until which the client trusted it.
    pub(super) fn disconnect(&mut self, world: &mut World) -> Time {
        let trusted_until = self.deadline().map_or(world.now(), |it| it.min(world.now()));
        if self.is_closing() {
            self.forget();
        }
        world.counts.unknown += self.in_flight() as u64;
        if let Some(Connection { link, history, .. }) = self.connection.take() {
            link.send(Inbound::Close, world);
            self.past.push(ConnectionHistory { trusted_until, ..history });
        }
        trusted_until
    }

    /// Forgets the session after it has ended. The next connection creates a new session.
    pub(super) fn forget(&mut self) {
        self.id = 0;
        self.watches.clear();
    }

    /// Sends a request, and returns its index on the connection. For `newest`, see
    /// [`Call::newest`].
    pub(super) fn send(
        &mut self,
        requested: Requested,
        newest: Revision,
        world: &mut World,
    ) -> Option<usize> {
        world.counts.pipelined += u64::from(self.in_flight() > 0);
        let Connection { link, history, last_sent, .. } = self.connection.as_mut()?;
        let place = history.calls.len();
        let frame = if let Requested::Connect(id) = requested {
            let timeout_ms = self.timeout.as_millis() as i32;
            let password = self.password.clone();
            wire::connect(&Handshake { seen: self.seen, timeout_ms, id, password })
        } else if let Some(frame) = wire::request(place as i32, &requested) {
            frame
        } else {
            let what = format!("failed to encode a request\n    request: {requested}");
            world.violations.push(Violation::new("zookeeper/api", what));
            return None;
        };
        link.send(Inbound::Bytes(frame), world);
        *last_sent = world.now();
        history.calls.push(Call {
            requested,
            sent: world.now(),
            newest,
            events: Vec::new(),
            responded: None,
            reply: None,
        });
        Some(place)
    }

    /// Sends a ping if the connection has been idle for a while.
    pub(super) fn maybe_ping(&mut self, world: &mut World) {
        let is_due = |it: &&mut Connection| world.now().since(it.last_sent) >= self.timeout / 4;
        if let Some(connection) = self.connection.as_mut().filter(is_due) {
            connection.last_sent = world.now();
            connection.link.send(Inbound::Bytes(wire::ping()), world);
        }
    }

    /// Handles a frame. Returns `None` if a correct server would not send this frame now. For
    /// `served`, see [`super::link::Outbound`].
    pub(super) fn on_frame(
        &mut self,
        frame: Bytes,
        served: Option<Revision>,
        now: Time,
    ) -> Option<Received> {
        let connection = self.connection.as_mut()?;
        connection.last_received = now;
        if connection.responded == 0 {
            let reply = self.on_handshake(Input(frame).handshake()?, served?)?;
            return self.on_response(Some(reply), now);
        }
        match Input(frame).frame()? {
            Frame::Pong { zxid } => self.seen = self.seen.max(zxid),
            Frame::Missed(missed) => connection.missed.push_back(missed),
            Frame::Event(change) => {
                self.watches.retain(|it| it.survives(&change));
                connection.history.events.push(change.clone());
                return Some(Received::Event(change));
            }
            Frame::Reply { xid, zxid, error, body } => {
                self.seen = self.seen.max(zxid);
                let is_next = usize::try_from(xid) == Ok(connection.responded);
                let call =
                    connection.history.calls.get(connection.responded).filter(|_| is_next)?;
                let outcomes = match (&call.requested, body.outcomes(&call.requested, error)?) {
                    (_, outcomes) if outcomes == [Code::QuotaExceeded.into()] => {
                        return self.on_response(None, now);
                    }
                    (Requested::SetWatches(reads), _) if error == 0 => {
                        reads.iter().map(|it| take_missed(&mut connection.missed, it)).collect()
                    }
                    (_, outcomes) => outcomes,
                };
                let reply = Reply { zxid: served?, outcomes };
                let may_hide = call.precedes_watches(&reply);
                let is_right = zxid == reply.zxid.0.cast_signed() || may_hide && zxid == 0;
                if !is_right || !connection.missed.is_empty() {
                    return None;
                }
                return self.on_response(Some(reply), now);
            }
        }
        Some(Received::Nothing)
    }

    fn on_handshake(&mut self, handshake: Handshake, zxid: Revision) -> Option<Reply> {
        let Handshake { id, timeout_ms, password, .. } = handshake;
        if id == 0 {
            return Some(Reply { zxid, outcomes: vec![Code::SessionExpired.into()] });
        }
        let timeout_ms = u64::try_from(timeout_ms).ok()?;
        if Duration::from_millis(timeout_ms) != self.timeout || ![0, id].contains(&self.id) {
            return None;
        }
        self.id = id;
        self.password = password;
        self.connection.as_mut()?.history.session = Some(Attachment { id, owner: zxid });
        Some(Reply { zxid, outcomes: vec![Outcome::Connected { id, timeout_ms }] })
    }

    /// Records the response to the oldest pending request.
    fn on_response(&mut self, reply: Option<Reply>, now: Time) -> Option<Received> {
        let Connection { history, responded, .. } = self.connection.as_mut()?;
        let place = *responded;
        let call = history.calls.get_mut(place)?;
        *responded += 1;
        call.responded = Some(now);
        call.reply = reply;
        call.events = core::mem::take(&mut history.events);
        call.update(&mut self.watches);
        Some(Received::Response { place, call: call.clone() })
    }

    /// Returns the requests that re-register the watches, with at most `per_request` watches in
    /// each.
    pub(super) fn set_watches(&self, per_request: usize) -> Vec<Requested> {
        let of_kind = |kind| self.watches.iter().filter(move |it| it.kind == kind);
        let again =
            |it: &Watch| Read::Watch { path: it.path.clone(), kind: it.kind, since: self.seen };
        let reads: Vec<Read> = WATCH_KINDS.into_iter().flat_map(of_kind).map(again).collect();
        reads.chunks(per_request).map(|it| Requested::SetWatches(it.into())).collect()
    }
}

/// Returns the outcome for one watch in a `setWatches` request. This is the next missed event, if
/// that event belongs to the watch.
fn take_missed(missed: &mut VecDeque<Outcome>, read: &Read) -> Outcome {
    let is_own = match (read, missed.front()) {
        (Read::Watch { path, kind, .. }, Some(Outcome::Missed { path: changed, event })) => {
            path == changed
                && matches!(
                    (kind, event),
                    (WatchKind::Data, Event::Data | Event::Deleted)
                        | (WatchKind::Exists, Event::Created)
                        | (WatchKind::Children, Event::Children | Event::Deleted)
                )
        }
        _ => false,
    };
    if is_own { missed.pop_front() } else { None }.unwrap_or(Outcome::Done)
}
