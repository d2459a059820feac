//! The replicated state, and the commands that create and end sessions.

mod import;
mod inspect;
mod quota;
mod read;
mod snapshot;
mod sources;
mod validate;
mod work;
mod write;
mod znodes;

use crate::acl::{Acl, permission};
use crate::path::{CONFIG, Path, QUOTAS};
use crate::request::{Attachment, Command};
use crate::response::{Change, Code, Event, Outcome, Reply, Response};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::{Revision, invariant, mutant, record, sometimes};
use bytes::Bytes;
use core::ops::Bound::{Excluded, Unbounded};
use model::digest::digest;
use model::history::{HISTORY_BYTES_MAX, History};
use model::session::Sessions;
use model::tree::{Item, Tree};
use model::{Meter, Summary};
use sources::Sources;
pub use znodes::StoredZnode;
pub(crate) use znodes::ZNODE_COST;
use znodes::{Znode, Znodes};

/// These znodes always exist.
pub(crate) const FIXED: [&str; 4] = ["/", "/zookeeper", CONFIG, QUOTAS];

/// The maximum number of znodes that one log entry deletes automatically. Any remaining ones are
/// deleted by [`Command::Clean`].
pub const EPHEMERALS_PER_ENTRY_MAX: usize = 10_000;

/// The size limit for the changes in one transaction. Once it is exceeded, further operations fail.
/// All of these changes share a zxid, so a node that polls for them receives them in a single
/// response.
const TRANSACTION_BYTES_MAX: u64 = 6 << 20;
const _: () = assert!(
    TRANSACTION_BYTES_MAX < HISTORY_BYTES_MAX,
    "the history must be able to hold a whole transaction"
);

/// The accounted memory of a change in bytes, excluding its path and ACL. It determines when a
/// transaction hits its size limit, so it must not depend on the build.
const CHANGE_COST: usize = 80;

/// The maximum grace period added to a session timeout, to allow for the time it takes a response
/// to reach the client.
const GRACE_MS_MAX: u64 = 1000;

/// The `owner` of a session that no connection is allowed to write with. It never matches a
/// connection, because sessions are always created at a higher zxid.
const NO_OWNER: Revision = Revision::ZERO;

/// The state of a session, other than its timer.
#[derive(Clone, Debug)]
struct Session {
    id: i64,
    /// The zxid at which a connection last attached to the session, or [`NO_OWNER`] if the shard
    /// has been sealed since.
    owner: Revision,
    timeout_ms: u64,
    secret: Bytes,
    /// The source address of the connection that created the session.
    source: u64,
}

record!(Session { id, owner, timeout_ms, secret, source });

/// The replicated state of a ZooKeeper keyspace.
#[derive(Clone, Debug)]
pub struct Data {
    pub(crate) zxid: Revision,
    znodes: Znodes,
    /// The session timers. This has the same IDs as `sessions`.
    pub(crate) timers: Sessions,
    sessions: Tree<Session>,
    sessions_digest: u64,
    sources: Sources,
    /// The sessions that have ended but still have ephemeral znodes.
    ended: BTreeSet<i64>,
    pub(crate) history: History<Change>,
}

impl Item for Session {
    type Key = i64;
    type Fence = i64;

    fn key(&self) -> &i64 {
        &self.id
    }

    fn fence(&self) -> i64 {
        self.id
    }
}

impl Session {
    fn digest(&self) -> u64 {
        let Self { id, owner, timeout_ms, secret, source } = self;
        digest(&[id.cast_unsigned(), owner.0, *timeout_ms, hash64(secret), *source])
    }
}

impl Default for Data {
    fn default() -> Self {
        let mut data = Self::empty(Revision::ZERO);
        for (path, num_children) in FIXED.into_iter().zip([1, 2, 0, 0]) {
            let permissions = if path == CONFIG { permission::READ } else { permission::ALL };
            let mut znode =
                Znode::new(&path.into(), &[Acl::world(permissions)], None).with_data(Some(&[]));
            // ZooKeeper does not count these children as created, and derives `cversion` from the
            // created and current counts.
            znode.stat.num_children = num_children;
            znode.stat.cversion = -num_children;
            data.znodes.insert(znode);
        }
        data
    }
}

impl Data {
    fn empty(zxid: Revision) -> Self {
        Self {
            zxid,
            znodes: Default::default(),
            timers: Default::default(),
            sessions: Default::default(),
            sessions_digest: 0,
            sources: Sources::default(),
            ended: Default::default(),
            history: History::after(zxid),
        }
    }

    pub(crate) fn execute(
        &mut self,
        command: &Command,
        log_time: u64,
        meter: &mut Meter,
    ) -> Response {
        self.history.trim();
        let changes = self.history.count();
        let result = match command {
            Command::Write { session, credentials, time_ms, transactions }
            | Command::WriteQuotas { session, credentials, time_ms, transactions }
            | Command::WriteQuotasV4 { session, credentials, time_ms, transactions } => {
                let authorizes_quotas = !matches!(command, Command::Write { .. });
                let context = write::Context {
                    session: *session,
                    credentials,
                    time_ms: *time_ms,
                    log_time,
                    authorizes_quotas,
                    lifts_early_quotas: matches!(command, Command::WriteQuotasV4 { .. }),
                };
                let reply = |ops: &Vec<_>| {
                    // Give each transaction the full allowance, so that its outcome does not depend
                    // on how it was batched.
                    let allowance = meter.allowance();
                    let outcomes = self.transact(&context, ops, meter);
                    meter.restore(allowance);
                    Reply { zxid: self.commit(), outcomes }
                };
                return Response { replies: transactions.iter().map(reply).collect() };
            }
            Command::Connect { id, secret, timeout_ms, seen, source } => {
                self.connect(*id, secret, *source, *timeout_ms, *seen, log_time)
            }
            Command::Close { session } => self.check_session(*session).map(|()| {
                self.end_session(session.id, Event::Other);
                self.delete_ephemerals(log_time)
            }),
            Command::Expire { ids } => {
                for id in ids {
                    if self.timers.is_over(*id, log_time) {
                        self.end_session(*id, Event::Detached { id: *id });
                    }
                }
                Ok(self.delete_ephemerals(log_time))
            }
            Command::Renew { new_leader, ids } => {
                if *new_leader {
                    meter.charge(self.timers.work_of_scan());
                    self.timers.fix(log_time);
                }
                ids.iter().for_each(|id| self.timers.renew(*id, log_time));
                Ok(Outcome::Done)
            }
            Command::Clean if self.ended.is_empty() => Ok(self.delete_due(log_time)),
            Command::Clean => Ok(self.delete_ephemerals(log_time)),
            Command::Configure { text, after } => Ok(self.configure(text, *after)),
        };
        meter.charge(Meter::WRITE * (self.history.count() - changes) as u64);
        Response::of(self.commit(), Vec::from([result.unwrap_or_else(Outcome::from)]))
    }

    /// Ends a transaction, assigning it the next zxid if it made any changes.
    fn commit(&mut self) -> Revision {
        invariant!(I186, self.history.newest() <= self.zxid.next());
        self.zxid = self.history.newest().max(self.zxid);
        self.zxid
    }

    /// Returns the zxid of the current transaction.
    const fn next_zxid(&self) -> i64 {
        self.zxid.0.cast_signed() + 1
    }

    fn connect(
        &mut self,
        id: i64,
        secret: &Bytes,
        source: u64,
        timeout_ms: u64,
        seen: i64,
        log_time: u64,
    ) -> Result<Outcome, Code> {
        let known = self.sessions.get(&id).filter(|it| it.secret == secret).cloned();
        // Check this first. After a reset, a client with an old session must be told that it has
        // expired, no matter which zxid it has seen.
        if id != 0 && known.is_none() {
            return Err(Code::SessionExpired);
        }
        if seen >= self.next_zxid() {
            return Err(Code::DataInconsistency);
        }
        let owner = self.zxid.next();
        let session = if let Some(known) = known {
            sometimes!(SessionMoved);
            self.timers.renew(id, log_time);
            Session { owner, ..known }
        } else if !self.sources.admits(source) {
            return Err(Code::Throttled);
        } else {
            let ttl_ms = timeout_ms.max(1).saturating_add((timeout_ms / 8).min(GRACE_MS_MAX));
            let is_new = self.timers.grant(self.next_zxid(), ttl_ms, log_time);
            invariant!(I185, is_new, "session {} already exists", self.next_zxid());
            Session {
                id: self.next_zxid(),
                owner,
                timeout_ms,
                secret: Bytes::copy_from_slice(secret),
                source,
            }
        };
        let id = session.id;
        let timeout_ms = session.timeout_ms;
        self.set_session(id, Some(session));
        self.record(Event::Detached { id }, &"/".into());
        Ok(Outcome::Connected { id, timeout_ms })
    }

    /// Lets a new connection use an ownerless session for reads. This does not need to change the
    /// state, since neither this connection nor any earlier one can write.
    pub(crate) fn connect_detached(&self, id: i64, secret: &Bytes, seen: i64) -> Option<Outcome> {
        let session = self.sessions.get(&id)?;
        let is_allowed =
            session.owner == NO_OWNER && session.secret == secret && seen < self.next_zxid();
        is_allowed.then_some(Outcome::Connected { id, timeout_ms: session.timeout_ms })
    }

    fn set_session(&mut self, id: i64, new: Option<Session>) {
        let [old, added] =
            [self.sessions.get(&id), new.as_ref()].map(|it| it.map_or(0, Session::digest));
        self.sessions_digest = self.sessions_digest.wrapping_sub(old).wrapping_add(added);
        self.sessions.get(&id).into_iter().for_each(|old| self.sources.remove(old.source));
        new.iter().for_each(|new| self.sources.add(new.source));
        match new {
            Some(session) => self.sessions.insert(session),
            None => _ = self.sessions.remove(&id),
        }
    }

    fn check_session(&self, Attachment { id, owner }: Attachment) -> Result<(), Code> {
        let session = self.sessions.get(&id).ok_or(Code::SessionExpired)?;
        mutant!(MovedSessionAccepted, session.owner == owner, true)
            .then_some(())
            .ok_or(Code::SessionMoved)
    }

    fn end_session(&mut self, id: i64, event: Event) {
        let had_timer = self.timers.end(id).is_some();
        invariant!(
            I185,
            had_timer && self.sessions.get(&id).is_some(),
            "ended session {id} does not exist"
        );
        self.set_session(id, None);
        self.record(event, &"/".into());
        let deletes = mutant!(EphemeralOutlivesSession, true, event == Event::Other);
        if deletes && self.znodes.ephemerals_of(id).next().is_some() {
            sometimes!(EphemeralsDeleted);
            self.ended.insert(id);
        }
    }

    /// Deletes the ephemeral znodes of ended sessions. Sessions are processed round-robin, so one
    /// with many znodes does not delay the others.
    fn delete_ephemerals(&mut self, log_time: u64) -> Outcome {
        let end = self.history.bytes() + TRANSACTION_BYTES_MAX;
        let mut last = i64::MIN;
        for _ in 0..EPHEMERALS_PER_ENTRY_MAX {
            let next = self.ended.range((Excluded(last), Unbounded)).next().or(self.ended.first());
            let Some(&id) = next.filter(|_| self.history.bytes() <= end) else { break };
            let path = self.znodes.ephemerals_of(id).next().cloned();
            path.iter().for_each(|path| self.remove(path, log_time));
            if self.znodes.ephemerals_of(id).next().is_none() {
                self.ended.remove(&id);
            }
            last = id;
        }
        Outcome::Done
    }

    fn delete_due(&mut self, log_time: u64) -> Outcome {
        let end = self.history.bytes() + TRANSACTION_BYTES_MAX;
        for _ in 0..EPHEMERALS_PER_ENTRY_MAX {
            let due = self.znodes.next_due().filter(|(due, _)| *due <= log_time);
            let Some((_, path)) = due.filter(|_| self.history.bytes() <= end) else { break };
            self.remove(&path.clone(), log_time);
        }
        Outcome::Done
    }

    fn configure(&mut self, text: &Bytes, after: i64) -> Outcome {
        let path = Path::from(CONFIG);
        let is_due = |it: &&Znode| it.stat.mzxid == after && it.data.as_ref() != Some(text);
        if let Some(old) = self.znodes.get(&path).filter(is_due) {
            let mut new = old.clone().with_data(Some(text));
            new.stat.mzxid = self.next_zxid();
            self.znodes.insert(new);
            self.record(Event::Data, &path);
        }
        Outcome::Done
    }

    /// Records a change to an existing znode in the current transaction.
    fn record(&mut self, event: Event, path: &Path) {
        if let Some(znode) = self.znodes.get(path) {
            self.history.push(znode.change(self.zxid.next(), event));
        }
    }

    /// Skips ahead by `by` zxids, discards the history and ends all sessions. A client that kept
    /// its session would not notice that writes were lost, and would continue to trust its watches
    /// and locks.
    pub(crate) fn skip(&mut self, by: u64) {
        for id in self.sessions.iter().map(|it| it.id).collect::<Vec<_>>() {
            self.end_session(id, Event::Other);
        }
        self.zxid =
            Revision(self.zxid.0.saturating_add(by).min(i64::MAX as u64 / 2).max(self.zxid.0));
        self.history = History::after(self.zxid);
    }

    /// Returns the log time at which [`Command::Clean`] will have work to do.
    pub(crate) fn cleaning_due(&self) -> Option<u64> {
        self.ended.first().map(|_| 0).or_else(|| Some(self.znodes.next_due()?.0))
    }

    pub(crate) fn statistics(&self) -> Summary {
        let bytes = self.znodes.bytes + self.timers.bytes_held();
        Summary { revision: self.zxid, keys: self.znodes.count(), bytes, ..Summary::default() }
    }

    pub(crate) fn digest(&self) -> u64 {
        digest(&[self.zxid.0, self.znodes.digest, self.timers.digest(), self.sessions_digest])
    }
}

impl Change {
    /// Returns the accounted memory of this change in bytes.
    pub(crate) fn cost(&self) -> usize {
        CHANGE_COST + self.path.bytes().len() + crate::acl::bytes_of(&self.acls)
    }
}
