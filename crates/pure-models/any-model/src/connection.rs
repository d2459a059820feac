//! Support for services with ordered connections: batching of pipelined writes, sessions tied to a
//! connection, and watches set by reads. Currently, only ZooKeeper needs this.

use crate::request::{Change, Command, Filter, Query, ServiceResponse};
use alloc::vec::Vec;
use core::time::Duration;
use model::Need;
use model::session::ConnectionId;
pub use zookeeper::{Notice, WatchReport};
use zookeeper::{Outcome, Response};

/// A session that is tied to a connection.
#[derive(Clone, Debug)]
pub struct HeldSession {
    /// The session lasts at least this long after each renewal.
    pub timeout: Duration,
    /// The query that renews the session. It returns an error if the session has ended.
    pub renewal: Query,
}

/// The watches that a node's connections have set on one keyspace. See [`zookeeper::Watches`].
#[derive(Default, Debug)]
pub struct Subscriptions(zookeeper::Watches);

impl Command {
    /// Appends the leading commands of `later` that can share a log entry with this one. Returns
    /// the number of commands appended.
    pub fn append<'a>(&mut self, later: impl Iterator<Item = &'a Self>) -> usize {
        match self {
            Self::ZooKeeper(command) => command.append(later.map_while(|it| it.try_into().ok())),
            Self::Etcd(_) | Self::Counter(_) | Self::Consul(_) => 0,
        }
    }

    /// Returns true if the command ends the session of its own connection.
    #[must_use]
    pub fn closes_session(&self) -> bool {
        let command: Option<&zookeeper::Command> = self.try_into().ok();
        matches!(command, Some(zookeeper::Command::Close { .. }))
    }
}

impl Query {
    /// Returns true if the query may set a watch on its connection.
    #[must_use]
    pub fn sets_watches(&self) -> bool {
        matches!(self, Self::ZooKeeper(query) if query.sets_watches())
    }

    /// For a query whose parts can fail independently, fails each part that needs a permission
    /// denied by `allows`. Returns true if any part was denied.
    pub fn deny_reads(&mut self, allows: &mut dyn FnMut(Need) -> bool) -> bool {
        match self {
            Self::ZooKeeper(query) => query.deny_reads(allows),
            Self::Etcd(_) | Self::Consul(_) | Self::Counter(_) => false,
        }
    }
}

impl ServiceResponse {
    /// Splits the response to a batch built by [`Command::append`] into one response per command.
    #[must_use]
    pub fn split(self) -> Vec<Self> {
        match self {
            Self::ZooKeeper(Response { replies }) if replies.len() > 1 => {
                replies.into_iter().map(|it| Response::of(it.zxid, it.outcomes).into()).collect()
            }
            other => Vec::from([other]),
        }
    }

    /// Returns the session that this response establishes for the connection, if any.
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
    /// Returns the filter that selects the changes needed by these watches.
    #[must_use]
    pub fn filter(&self) -> Filter {
        zookeeper::WatchFilter.into()
    }

    /// Handles the response to `query`, or to a command if `query` is `None`.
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

    /// Returns true if the connection has any watches.
    #[must_use]
    pub fn has(&self, id: ConnectionId) -> bool {
        self.0.has(id)
    }

    /// Returns the number of watches.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.count()
    }

    /// Returns the accounted size of the watches, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.0.bytes()
    }

    /// See [`zookeeper::Watches::limit`].
    pub const fn limit(&mut self, bytes_max: usize) {
        self.0.limit(bytes_max);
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

    /// Removes a connection and its watches.
    pub fn remove(&mut self, id: ConnectionId) {
        self.0.remove(id);
    }
}
