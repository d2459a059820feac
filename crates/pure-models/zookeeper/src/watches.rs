//! Tracks the watches of a node's client connections. Watches are not replicated, so clients set
//! them again after reconnecting.

use crate::acl::{self, Credentials, permission};
use crate::path::Path;
use crate::request::{Query, Read, WatchKind};
use crate::response::{Change, Code, Event, Outcome, Response};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{Revision, invariant, mutant};
use bytes::Bytes;
use model::Meter;
use model::contract::Response as _;
use model::session::ConnectionId;

/// The highest memory limit for all watches, in bytes. A connection may use at most as much as
/// remains free, so there is always some left for other connections.
const BYTES_MAX: usize = 256 << 20;
const WATCH_COST: usize = 160;

const DATA: u8 = 1;
const CHILDREN: u8 = 2;
const PERSISTENT: u8 = 4;
const RECURSIVE: u8 = 8;

/// The effect of a change on a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Notice {
    /// A watch has fired.
    Event,
    /// A watch may fire, but the connection is paused. The change must be delivered again after
    /// [`Watches::resume`].
    Postponed,
    /// The connection has lost its session.
    Detached,
}

/// A summary of a node's watches, for operators.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct WatchReport {
    /// The number of connections with at least one watch.
    pub connections: usize,
    /// The number of distinct watched paths.
    pub paths: usize,
    /// The number of watched paths, summed over all connections.
    pub total: usize,
    /// The first watches in path order, each with its session ID.
    pub listed: Vec<(Bytes, i64)>,
}

/// The watches on one keyspace.
#[derive(Default, Debug)]
pub struct Watches {
    /// A bitmask of the watch kinds that each connection has on each path.
    by_path: BTreeMap<(Bytes, ConnectionId), u8>,
    watchers: BTreeMap<ConnectionId, Watcher>,
    /// The paused connections, each with the watch kinds that it previously had on the paths being
    /// read.
    paused: BTreeMap<ConnectionId, BTreeMap<Bytes, u8>>,
    /// The connections of each session, and the zxid at which each attached to it.
    sessions: BTreeMap<(i64, ConnectionId), Revision>,
    /// The number of recursive watches in `by_path`. If there are none, a change does not need to
    /// check its ancestors.
    recursive: usize,
    /// The number of distinct paths in `by_path`.
    paths: usize,
    bytes: usize,
    /// The memory that the node can spare for watches, if that has been set.
    bytes_max: Option<usize>,
}

#[derive(Default, Debug)]
struct Watcher {
    session: i64,
    credentials: Credentials,
    paths: BTreeSet<Bytes>,
    bytes: usize,
}

impl Watches {
    /// Returns the number of watched paths, summed over all connections.
    pub fn count(&self) -> usize {
        self.by_path.len()
    }

    /// Returns the accounted size of the watches, in bytes.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Limits the size of the watches. Existing watches are kept, even if they exceed the limit.
    pub const fn limit(&mut self, bytes_max: usize) {
        self.bytes_max = Some(bytes_max);
    }

    /// Counts the watches, and lists them until their accounted memory reaches `bytes_max`.
    pub fn report(&self, bytes_max: usize) -> WatchReport {
        let mut bytes = 0;
        let listed = self.by_path.keys().map_while(|(path, connection)| {
            bytes += WATCH_COST + path.len();
            let session = self.watchers.get(connection).map_or(0, |it| it.session);
            (bytes <= bytes_max).then(|| (path.clone(), session))
        });
        let connections = self.watchers.values().filter(|it| !it.paths.is_empty()).count();
        WatchReport {
            connections,
            paths: self.paths,
            total: self.count(),
            listed: listed.collect(),
        }
    }

    /// Returns true if the connection has any watches.
    pub fn has(&self, connection: ConnectionId) -> bool {
        self.watchers.get(&connection).is_some_and(|it| !it.paths.is_empty())
    }

    /// Handles the response to a command, which may have attached the connection to a session.
    pub fn on_written(&mut self, connection: ConnectionId, response: &Response) {
        if let Some(Outcome::Connected { id, .. }) = response.outcomes().next() {
            self.sessions.insert((*id, connection), response.revision());
            self.watchers.entry(connection).or_default().session = *id;
        }
    }

    /// Sets and removes the watches requested by a query, and updates its outcomes if that fails.
    /// [`Watches::on_change`] must already have been called for exactly the changes that the
    /// response reflects.
    pub fn on_read(&mut self, connection: ConnectionId, query: &Query, response: &mut Response) {
        let Query::Read { credentials, reads, .. } = query else { return };
        self.watchers.entry(connection).or_default().credentials.clone_from(credentials);
        for (read, outcome) in
            reads.iter().zip(response.replies.iter_mut().flat_map(|it| &mut it.outcomes))
        {
            let result = match (read, &*outcome) {
                (
                    Read::Exists { path, watch: true },
                    Outcome::Stat { .. } | Outcome::Failed { code: Code::NoNode },
                )
                | (Read::Data { path, watch: true }, Outcome::Data { .. }) => {
                    self.add(connection, path, DATA)
                }
                (Read::Children { path, watch: true }, Outcome::Children { .. }) => {
                    self.add(connection, path, CHILDREN)
                }
                (Read::Watch { path, kind, .. }, Outcome::Done) => {
                    self.add(connection, path, bit(*kind))
                }
                (Read::FindWatch { path, kinds, remove }, Outcome::Done) => {
                    let wanted = kinds.iter().fold(0, |all, kind| all | bit(*kind));
                    let held = self.kinds(connection, path);
                    self.set(connection, path.bytes(), if *remove { held & !wanted } else { held });
                    (held & wanted != 0).then_some(()).ok_or(Code::NoWatcher)
                }
                _ => Ok(()),
            };
            if let Err(code) = result {
                *outcome = code.into();
            }
        }
    }

    /// Prevents a connection's watches from firing while one of its reads is in progress. The
    /// watches that the read may set are registered provisionally, so that no changes are missed.
    /// Returns false and does nothing if they would exceed the memory limit.
    pub fn pause(&mut self, connection: ConnectionId, query: &Query) -> bool {
        self.watchers.entry(connection).or_default();
        let mut before = BTreeMap::new();
        let mut fits = true;
        for (path, kind) in
            query.watches().filter(|_| mutant!(WatchMissesChangesDuringRead, true, false))
        {
            before.entry(path.bytes().clone()).or_insert(self.kinds(connection, path));
            fits = fits && self.add(connection, path, bit(kind)).is_ok();
        }
        let earlier = self.paused.insert(connection, before);
        invariant!(I189, earlier.is_none(), "{connection:?} is already paused");
        if !fits {
            self.resume(connection);
        }
        fits
    }

    /// Resumes a paused connection, restoring the watches that it had before it was paused.
    pub fn resume(&mut self, connection: ConnectionId) {
        for (path, kinds) in self.paused.remove(&connection).unwrap_or_default() {
            self.set(connection, &path, kinds);
        }
    }

    /// Calls `notify` once for each connection affected by a change. Pass `only` to redeliver a
    /// postponed change to a single connection. Returns the work done, in [`Meter`] units.
    pub fn on_change(
        &mut self,
        change: &Change,
        only: Option<ConnectionId>,
        notify: &mut dyn FnMut(ConnectionId, Notice),
    ) -> u64 {
        let kinds = match change.event {
            Event::Created | Event::Data => DATA | PERSISTENT | RECURSIVE,
            Event::Deleted => DATA | CHILDREN | PERSISTENT | RECURSIVE,
            Event::Children => CHILDREN | PERSISTENT,
            Event::Other => return Meter::STEP,
            Event::Detached { id } => {
                let holders =
                    self.sessions.range((id, ConnectionId(0))..=(id, ConnectionId(u64::MAX)));
                let earlier = holders.filter(|(_, since)| **since < change.zxid);
                earlier.for_each(|((_, connection), _)| notify(*connection, Notice::Detached));
                return Meter::VISIT;
            }
        };
        if self.by_path.is_empty() {
            return Meter::VISIT;
        }
        let on_own_path: Vec<_> = self.on_path(&change.path, only).collect();
        let mut fired = Vec::with_capacity(on_own_path.len());
        let mut visits = 1 + on_own_path.len();
        for (connection, held) in on_own_path.into_iter().filter(|(_, held)| held & kinds != 0) {
            let remaining = held & !(kinds & (DATA | CHILDREN));
            if remaining != held && !self.paused.contains_key(&connection) {
                self.set(connection, change.path.bytes(), remaining);
            }
            fired.push(connection);
        }
        if self.recursive > 0 && kinds & RECURSIVE != 0 {
            for path in change.path.ancestors().skip(1) {
                visits += 1;
                for (connection, held) in self.on_path(&path, only) {
                    visits += 1;
                    fired.extend((held & RECURSIVE != 0).then_some(connection));
                }
            }
            // Each path's connections are already sorted, and the stable sort is efficient at
            // merging sorted runs.
            fired.sort();
            fired.dedup();
        }
        visits += fired.len() * change.acls.len();
        // Events reveal paths, so they require read permission (CVE-2024-23944).
        let may_read = |it: &Watcher| acl::allows(&change.acls, &it.credentials, permission::READ);
        for connection in fired {
            if self.paused.contains_key(&connection) {
                notify(connection, Notice::Postponed);
            } else if self.watchers.get(&connection).is_some_and(may_read) {
                notify(connection, Notice::Event);
            }
        }
        visits as u64 * Meter::VISIT
    }

    /// Removes a connection and all of its watches.
    pub fn remove(&mut self, connection: ConnectionId) {
        self.paused.remove(&connection);
        while let Some(path) =
            self.watchers.get(&connection).and_then(|it| it.paths.first().cloned())
        {
            self.set(connection, &path, 0);
        }
        if let Some(watcher) = self.watchers.remove(&connection) {
            self.sessions.remove(&(watcher.session, connection));
        }
    }

    /// Asserts that the indexes and totals match the watches. Used by tests and the simulator.
    pub fn validate(&self) {
        let mut listed = BTreeSet::new();
        for (connection, watcher) in &self.watchers {
            let bytes: usize = watcher.paths.iter().map(|path| WATCH_COST + path.len()).sum();
            invariant!(I189, watcher.bytes == bytes, "{watcher:?}");
            listed.extend(watcher.paths.iter().map(|path| (path.clone(), *connection)));
        }
        invariant!(I189, self.by_path.keys().eq(&listed));
        invariant!(I189, self.bytes == self.watchers.values().map(|it| it.bytes).sum::<usize>());
        let paths: BTreeSet<&Bytes> = listed.iter().map(|(path, _)| path).collect();
        invariant!(I189, self.paths == paths.len());
        let recursive = self.by_path.values().filter(|kinds| **kinds & RECURSIVE != 0);
        invariant!(I189, self.recursive == recursive.count());
        invariant!(I189, self.sessions.keys().all(|(_, it)| self.watchers.contains_key(it)));
        invariant!(I189, self.paused.keys().all(|it| self.watchers.contains_key(it)));
    }

    fn on_path(
        &self,
        path: &Path,
        only: Option<ConnectionId>,
    ) -> impl Iterator<Item = (ConnectionId, u8)> {
        let [first, last] =
            [0, u64::MAX].map(|id| (path.bytes().clone(), only.unwrap_or(ConnectionId(id))));
        self.by_path.range(first..=last).map(|((_, connection), held)| (*connection, *held))
    }

    fn kinds(&self, connection: ConnectionId, path: &Path) -> u8 {
        self.by_path.get(&(path.bytes().clone(), connection)).copied().unwrap_or(0)
    }

    fn add(&mut self, connection: ConnectionId, path: &Path, kind: u8) -> Result<(), Code> {
        let held = self.kinds(connection, path);
        let own = self.watchers.get(&connection).map_or(0, |it| it.bytes);
        let bytes_max = self.bytes_max.map_or(BYTES_MAX, |it| it.min(BYTES_MAX));
        if held == 0 && own + self.bytes + path.bytes().len() > bytes_max {
            return Err(Code::Throttled);
        }
        self.set(connection, path.bytes(), held | kind);
        Ok(())
    }

    fn set(&mut self, connection: ConnectionId, path: &Bytes, kinds: u8) {
        let Some(watcher) = self.watchers.get_mut(&connection) else { return };
        let key = (path.clone(), connection);
        let cost = WATCH_COST + path.len();
        let before = self.by_path.get(&key).copied().unwrap_or(0);
        self.recursive = self.recursive + usize::from(kinds & RECURSIVE != 0)
            - usize::from(before & RECURSIVE != 0);
        match (before, kinds) {
            (0, 0) => {}
            (0, _) => {
                self.paths += usize::from(!is_watched(&self.by_path, path));
                let path = Bytes::copy_from_slice(path);
                watcher.paths.insert(path.clone());
                self.by_path.insert((path, connection), kinds);
                watcher.bytes += cost;
                self.bytes += cost;
            }
            (_, 0) => {
                watcher.paths.remove(path);
                self.by_path.remove(&key);
                self.paths -= usize::from(!is_watched(&self.by_path, path));
                watcher.bytes -= cost;
                self.bytes -= cost;
            }
            _ => _ = self.by_path.insert(key, kinds),
        }
    }
}

fn is_watched(by_path: &BTreeMap<(Bytes, ConnectionId), u8>, path: &Bytes) -> bool {
    by_path.range((path.clone(), ConnectionId(0))..).next().is_some_and(|((it, _), _)| it == path)
}

const fn bit(kind: WatchKind) -> u8 {
    match kind {
        WatchKind::Data | WatchKind::Exists => DATA,
        WatchKind::Children => CHILDREN,
        WatchKind::Persistent => PERSISTENT,
        WatchKind::Recursive => RECURSIVE,
    }
}
