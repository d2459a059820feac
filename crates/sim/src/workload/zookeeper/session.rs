//! Does what a ZooKeeper client library does: it keeps a session over connections, pings, gives up a silent connection,
//! and sets its watches again on the next one. It records all that it sends and receives.

use super::link::Link;
use crate::check::zookeeper::{Asked, Call, ConnectionHistory, Watch};
use crate::workload::generate;
use crate::world::World;
use base::{KeyspaceId, Revision, Time};
use core::time::Duration;
use model::Consistency;
use node::event::{Body, ClientInput};
use zookeeper::{Attachment, Change, Code, Command, Outcome, Query, Read, Reply};

pub(super) const KEYSPACE: &str = "zookeeper";

/// The sessions of one client, one after the other.
#[derive(Debug)]
pub(super) struct Session {
    client: usize,
    pub(super) timeout: Duration,
    /// 0 while there is none.
    pub(super) id: i64,
    /// The zxid of the last response.
    seen: Revision,
    watches: Vec<Watch>,
    pub(super) connection: Option<Connection>,
    /// The connections that have ended.
    pub(super) past: Vec<ConnectionHistory>,
}

/// An open connection.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) link: Link,
    history: ConnectionHistory,
    /// How many calls have their response.
    answered: usize,
    last_received: Time,
    last_sent: Time,
}

impl Session {
    pub(super) fn new(client: usize, timeout: Duration) -> Self {
        let (watches, past) = (Vec::new(), Vec::new());
        Self { client, timeout, id: 0, seen: Revision::ZERO, watches, connection: None, past }
    }

    /// Whether it can send requests.
    pub(super) fn is_connected(&self) -> bool {
        self.connection.as_ref().is_some_and(|it| it.history.session.is_some())
            && !self.is_closing()
    }

    fn is_closing(&self) -> bool {
        let last = self.connection.as_ref().and_then(|it| it.history.calls.last());
        last.is_some_and(|it| it.asked == Asked::Close)
    }

    /// The requests without a response.
    pub(super) fn in_flight(&self) -> usize {
        self.connection.as_ref().map_or(0, |it| it.history.calls.len() - it.answered)
    }

    /// When the client gives up its connection, unless it receives something.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.connection.as_ref().map(|it| it.last_received + self.timeout * 2 / 3)
    }

    pub(super) fn connect(&mut self, link: Link, newest: Revision, world: &mut World) {
        let history = ConnectionHistory { client: self.client, ..ConnectionHistory::default() };
        let (last_received, last_sent) = (world.now(), world.now());
        self.connection = Some(Connection { link, history, answered: 0, last_received, last_sent });
        self.send(Asked::Connect(self.id), newest, world);
    }

    /// Closes the connection. Returns until when the client has trusted it.
    pub(super) fn disconnect(&mut self, world: &mut World) -> Time {
        let trusted_until = self.deadline().map_or(world.now(), |it| it.min(world.now()));
        if self.is_closing() {
            self.forget();
        }
        world.counts.unknown += self.in_flight() as u64;
        if let Some(Connection { link, history, .. }) = self.connection.take() {
            link.send(ClientInput::Close, world);
            self.past.push(ConnectionHistory { trusted_until, ..history });
        }
        trusted_until
    }

    /// The session has ended. The next connection begins a new one.
    pub(super) fn forget(&mut self) {
        (self.id, self.watches) = (0, Vec::new());
    }

    /// Sends a request and returns its place among those of the connection. `newest`: see [`Call::newest`].
    pub(super) fn send(
        &mut self,
        asked: Asked,
        newest: Revision,
        world: &mut World,
    ) -> Option<usize> {
        let (body, level) = self.body(&asked)?;
        let request = generate::request(KeyspaceId::named(KEYSPACE), body).with(level);
        world.counts.pipelined += u64::from(self.in_flight() > 0);
        let Connection { link, history, last_sent, .. } = self.connection.as_mut()?;
        link.send(ClientInput::Request(request.into()), world);
        *last_sent = world.now();
        let (sent, events) = (world.now(), Vec::new());
        history.calls.push(Call { asked, sent, newest, events, answered: None, reply: None });
        Some(history.calls.len() - 1)
    }

    /// What the server makes of a request.
    fn body(&self, asked: &Asked) -> Option<(Body, Consistency)> {
        let (session, credentials) = (self.connection.as_ref()?.history.session, [].into());
        let write = |it: Command| (Body::Write(it.into()), Consistency::LINEARIZABLE);
        let read = |it: Query, level| (Body::Read(it.into()), level);
        Some(match asked.clone() {
            Asked::Connect(id) => write(Command::Connect {
                id,
                secret: self.client.to_string().into(),
                timeout_ms: self.timeout.as_millis() as u64,
                seen: self.seen.0.cast_signed(),
                source: self.client as u64,
            }),
            Asked::Close => write(Command::Close { session: session? }),
            Asked::Write(ops) => {
                let (session, transactions) = (session?, vec![ops]);
                write(Command::Write { session, credentials, time_ms: 0, transactions })
            }
            Asked::Read(reads) => {
                read(Query::Read { session, credentials, reads }, Consistency::SESSION)
            }
            Asked::Sync => {
                let reads = Vec::new();
                read(Query::Read { session, credentials, reads }, Consistency::LINEARIZABLE)
            }
        })
    }

    /// Pings if nothing was sent for a while.
    pub(super) fn maybe_ping(&mut self, world: &mut World) {
        let is_due = |it: &&mut Connection| world.now().since(it.last_sent) >= self.timeout / 4;
        if let Some(connection) = self.connection.as_mut().filter(is_due) {
            connection.last_sent = world.now();
            connection.link.send(ClientInput::Ping, world);
        }
    }

    /// Something has come over the connection.
    pub(super) fn on_received(&mut self, now: Time) {
        self.connection.iter_mut().for_each(|it| it.last_received = now);
    }

    pub(super) fn on_event(&mut self, change: &Change) {
        self.watches.retain(|it| it.survives(change));
        self.connection.iter_mut().for_each(|it| it.history.events.push(change.clone()));
    }

    /// Records the response to the oldest request without one. Returns that call and its place.
    pub(super) fn on_response(&mut self, reply: Option<Reply>, now: Time) -> Option<(usize, Call)> {
        let Connection { history, answered, .. } = self.connection.as_mut()?;
        let call = history.calls.get_mut(*answered)?;
        *answered += 1;
        let sets_watches = *answered == 2
            && matches!(&call.asked, Asked::Read(all) if matches!(all.first(), Some(Read::Watch { .. })));
        match reply.as_ref().map(|it| (it.zxid, it.outcomes.first())) {
            // The response to a connect request tells the client no zxid.
            Some((owner, Some(&Outcome::Connected { id, .. }))) => {
                (self.id, history.session) = (id, Some(Attachment { id, owner }));
            }
            // Neither does a refusal of the session.
            Some((
                _,
                Some(Outcome::Failed { code: Code::SessionExpired | Code::SessionMoved }),
            )) => {}
            // Nor does `setWatches`, which a client may send in several requests.
            Some(_) if sets_watches => {}
            Some((zxid, _)) => self.seen = self.seen.max(zxid),
            None => {}
        }
        (call.answered, call.reply) = (Some(now), reply);
        call.events = core::mem::take(&mut history.events);
        call.update(&mut self.watches);
        Some((*answered - 1, call.clone()))
    }

    /// The request that sets the watches again, if there are any.
    pub(super) fn set_watches(&self) -> Option<Asked> {
        let since = self.seen.0.cast_signed();
        let again = |it: &Watch| Read::Watch { path: it.path.clone(), kind: it.kind, since };
        (!self.watches.is_empty()).then(|| Asked::Read(self.watches.iter().map(again).collect()))
    }
}
