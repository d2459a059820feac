//! What only a service with ordered connections needs: batches of pipelined writes, sessions that a connection holds,
//! and watches that a read sets. So far that is ZooKeeper alone.

use crate::request::{Change, Command, Filter, Query, ServiceResponse};
use alloc::vec::Vec;
use core::time::Duration;
use model::Need;
use model::session::ConnectionId;
pub use zookeeper::{Notice, WatchReport};
use zookeeper::{Outcome, Response};

/// The session that a connection holds.
#[derive(Clone, Debug)]
pub struct HeldSession {
    /// It ends no sooner than this after a renewal.
    pub timeout: Duration,
    /// The query that renews it. The response is not ok if the session has ended.
    pub renewal: Query,
}

/// The watches of a node's connections to one keyspace; see [`zookeeper::Watches`].
#[derive(Default, Debug)]
pub struct Subscriptions(zookeeper::Watches);

impl Command {
    /// Appends the leading commands of `later` that can share a log entry with this one. Returns how many.
    pub fn append<'a>(&mut self, later: impl Iterator<Item = &'a Self>) -> usize {
        match self {
            Self::ZooKeeper(command) => command.append(later.map_while(|it| it.try_into().ok())),
            Self::Etcd(_) | Self::Counter(_) | Self::Consul(_) => 0,
        }
    }
}

impl Query {
    /// Whether it may set a watch of its connection.
    #[must_use]
    pub fn sets_watches(&self) -> bool {
        matches!(self, Self::ZooKeeper(query) if query.sets_watches())
    }

    /// If it has parts that fail separately, makes those fail that need something which `allows` refuses. Returns whether
    /// there was one.
    pub fn deny_reads(&mut self, allows: &mut dyn FnMut(Need) -> bool) -> bool {
        match self {
            Self::ZooKeeper(query) => query.deny_reads(allows),
            Self::Etcd(_) | Self::Consul(_) | Self::Counter(_) => false,
        }
    }
}

impl ServiceResponse {
    /// The responses to the commands that [`Command::append`] has joined.
    #[must_use]
    pub fn split(self) -> Vec<Self> {
        match self {
            Self::ZooKeeper(Response { replies }) if replies.len() > 1 => {
                replies.into_iter().map(|it| Response::of(it.zxid, it.outcomes).into()).collect()
            }
            other => Vec::from([other]),
        }
    }

    /// The session that the connection holds after this response.
    #[must_use]
    pub fn held_session(&self) -> Option<HeldSession> {
        let response: &Response = self.try_into().ok()?;
        let Outcome::Connected { id, timeout_ms } = *response.outcomes().next()? else {
            return None;
        };
        let renewal = zookeeper::Query::Renew { id }.into();
        Some(HeldSession { timeout: Duration::from_millis(timeout_ms), renewal })
    }
}

impl Subscriptions {
    /// The filter for the changes that they need.
    #[must_use]
    pub fn filter(&self) -> Filter {
        zookeeper::WatchFilter.into()
    }

    /// Handles the response to a query, or to a command if there is none.
    pub fn on_response(
        &mut self,
        id: ConnectionId,
        query: Option<&Query>,
        response: &mut ServiceResponse,
    ) {
        match (query, response) {
            (Some(Query::ZooKeeper(query)), ServiceResponse::ZooKeeper(it)) => {
                self.0.on_read(id, query, it)
            }
            (None, ServiceResponse::ZooKeeper(it)) => self.0.on_written(id, it),
            _ => {}
        }
    }

    /// See [`zookeeper::Watches::pause`].
    pub fn pause(&mut self, id: ConnectionId, query: &Query) -> bool {
        if let Query::ZooKeeper(query) = query { self.0.pause(id, query) } else { true }
    }

    /// See [`zookeeper::Watches::resume`].
    pub fn resume(&mut self, id: ConnectionId) {
        self.0.resume(id);
    }

    /// See [`zookeeper::Watches::on_change`].
    pub fn on_change(
        &mut self,
        change: &Change,
        only: Option<ConnectionId>,
        notify: &mut dyn FnMut(ConnectionId, Notice),
    ) -> u64 {
        if let Change::ZooKeeper(change) = change {
            self.0.on_change(change, only, notify)
        } else {
            0
        }
    }

    /// Whether a connection has any watch.
    #[must_use]
    pub fn has(&self, id: ConnectionId) -> bool {
        self.0.has(id)
    }

    /// The number of watches.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.count()
    }

    /// See [`zookeeper::Watches::report`].
    #[must_use]
    pub fn report(&self, bytes_max: usize) -> WatchReport {
        self.0.report(bytes_max)
    }

    /// See [`zookeeper::Watches::validate`].
    pub fn validate(&self) {
        self.0.validate();
    }

    /// Forgets a connection.
    pub fn remove(&mut self, id: ConnectionId) {
        self.0.remove(id);
    }
}
