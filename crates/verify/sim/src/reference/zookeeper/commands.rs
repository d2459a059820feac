//! Executes commands. The operations within a transaction are in `write`.

use super::rules::{self, below, parent_of};
use super::state::{CONFIG, Session, Znode, ZooKeeperModel};
use super::write;
use base::Revision;
use bytes::Bytes;
use zookeeper::{Attachment, Change, Code, Command, Event, Mode, Outcome, Reply, Response, Stat};

impl ZooKeeperModel {
    /// Returns the current zxid.
    #[must_use]
    pub const fn zxid(&self) -> Revision {
        Revision(self.zxid.cast_unsigned())
    }

    /// Returns the changes after `zxid`, in order.
    #[must_use]
    pub fn changes_after(&self, zxid: Revision) -> &[Change] {
        self.changes.split_at(self.changes.partition_point(|it| it.zxid <= zxid)).1
    }

    /// Executes a command at the given log time.
    pub fn apply(&mut self, command: &Command, log_time: u64) -> Response {
        self.log_time = log_time;
        let mut result = Ok(Outcome::Done);
        match command {
            Command::Write { session, credentials, time_ms, transactions }
            | Command::WriteQuotas { session, credentials, time_ms, transactions }
            | Command::WriteQuotasV4 { session, credentials, time_ms, transactions } => {
                let authorizes_quotas = !matches!(command, Command::Write { .. });
                let writer = write::Writer {
                    session: *session,
                    credentials,
                    time_ms: *time_ms,
                    authorizes_quotas,
                    lifts_early_quotas: matches!(command, Command::WriteQuotasV4 { .. }),
                };
                let run = |ops: &Vec<_>| {
                    let outcomes = self.transact(&writer, ops);
                    self.commit(outcomes)
                };
                return Response { replies: transactions.iter().map(run).collect() };
            }
            Command::Connect { id, secret, timeout_ms, seen, .. } => {
                result = self.connect(*id, secret, *timeout_ms, *seen);
            }
            Command::Close { session } => match self.require_session(*session) {
                Ok(()) => self.end_sessions(&[session.id], |_| Event::Other),
                Err(code) => result = Err(code),
            },
            Command::Expire { ids } => {
                let is_over = |id: &i64| self.timers.is_over(*id, log_time);
                let over: Vec<i64> = ids.iter().copied().filter(is_over).collect();
                self.end_sessions(&over, |id| Event::Detached { id });
            }
            Command::Renew { new_leader, ids } => {
                self.timers.on_renewals(*new_leader, ids, log_time)
            }
            Command::Clean => self.clean(),
            Command::Configure { text, after } => self.configure(text, *after),
        }
        let outcome = result.unwrap_or_else(|code| Outcome::Failed { code });
        Response { replies: vec![self.commit(vec![outcome])] }
    }

    fn commit(&mut self, outcomes: Vec<Outcome>) -> Reply {
        self.zxid += i64::from(!self.changes_after(self.zxid()).is_empty());
        Reply { zxid: self.zxid(), outcomes }
    }

    pub(super) fn notify(&mut self, event: Event, path: &str) {
        let is_watched = !matches!(event, Event::Other | Event::Detached { .. });
        let acls = self.znodes.get(path).filter(|_| is_watched).map(|it| it.acls.clone());
        let zxid = self.zxid().next();
        self.changes.push(Change {
            zxid,
            event,
            path: path.to_owned().into(),
            acls: acls.unwrap_or_default(),
        });
    }

    fn connect(
        &mut self,
        id: i64,
        secret: &Bytes,
        timeout_ms: u64,
        seen: i64,
    ) -> Result<Outcome, Code> {
        if id != 0 && self.sessions.get(&id).is_none_or(|it| it.secret != secret) {
            return Err(Code::SessionExpired);
        }
        if seen > self.zxid {
            return Err(Code::DataInconsistency);
        }
        let id = if id == 0 { self.zxid + 1 } else { id };
        let timeout_ms = self.sessions.get(&id).map_or(timeout_ms, |it| it.timeout_ms);
        let owner = self.zxid().next();
        self.sessions.insert(id, Session { secret: secret.clone(), timeout_ms, owner });
        // The leader extends the timeout by an eighth, up to one second
        // (docs/design/apis.md).
        self.timers.start(id, timeout_ms + (timeout_ms / 8).min(1000), self.log_time);
        self.notify(Event::Detached { id }, "/");
        Ok(Outcome::Connected { id, timeout_ms })
    }

    pub(super) fn require_session(&self, attachment: Attachment) -> Result<(), Code> {
        match self.sessions.get(&attachment.id) {
            None => Err(Code::SessionExpired),
            Some(session) if session.owner != attachment.owner => Err(Code::SessionMoved),
            Some(_) => Ok(()),
        }
    }

    /// Ends sessions and deletes their ephemeral znodes. ZooKeeper does not specify the order of
    /// the deletions; here they alternate between the sessions.
    fn end_sessions(&mut self, ids: &[i64], event: fn(i64) -> Event) {
        let mut doomed = Vec::new();
        for id in ids {
            if self.sessions.remove(id).is_some() {
                self.notify(event(*id), "/");
                doomed.extend(
                    (0..).zip(self.ephemerals_of(*id)).map(|(turn, path)| (turn, *id, path)),
                );
            }
        }
        self.timers.retain(|id| !ids.contains(&id));
        doomed.sort();
        doomed.iter().for_each(|(_, _, path)| self.remove(path));
    }

    pub(super) fn ephemerals_of(&self, session: i64) -> Vec<String> {
        let is_own = |it: &Znode| it.mode == Mode::Ephemeral && it.stat.ephemeral_owner == session;
        let mut paths: Vec<String> =
            self.znodes.iter().filter(|(_, it)| is_own(it)).map(|(path, _)| path.clone()).collect();
        paths.sort_by_key(|path| rules::listing_order(path));
        paths
    }

    /// Deletes expired container and TTL znodes, in order of expiry.
    fn clean(&mut self) {
        loop {
            let due = self.znodes.iter().filter_map(|(path, it)| Some((it.due?, path)));
            let due =
                due.filter(|(at, path)| *at <= self.log_time && self.children(path).is_empty());
            let Some((_, path)) = due.min_by_key(|(at, path)| (*at, rules::listing_order(path)))
            else {
                return;
            };
            self.remove(&path.clone());
        }
    }

    fn configure(&mut self, text: &Bytes, after: i64) {
        if let Some(znode) = self.znodes.get_mut(CONFIG)
            && znode.stat.mzxid == after
            && znode.data.as_ref() != Some(text)
        {
            znode.data = Some(text.clone());
            znode.stat.mzxid = self.zxid + 1;
            self.notify(Event::Data, CONFIG);
        }
    }

    pub(super) fn remove(&mut self, path: &str) {
        self.notify(Event::Deleted, path);
        self.znodes.remove(path);
        if let Some(parent) = self.znodes.get_mut(parent_of(path)) {
            parent.stat.pzxid = self.zxid + 1;
            if parent.mode == Mode::Container {
                parent.due = Some(self.log_time + 10_000);
            }
        }
        self.notify(Event::Children, parent_of(path));
    }

    /// Returns the descendants of a znode, with paths relative to that znode.
    pub(super) fn descendants(&self, path: &str) -> impl Iterator<Item = (&str, &Znode)> {
        let prefix = below(path);
        let rest = self.znodes.range(prefix.clone()..);
        rest.map_while(move |(path, it)| Some((path.strip_prefix(&prefix)?, it)))
            .filter(|(name, _)| !name.is_empty())
    }

    pub(super) fn children(&self, path: &str) -> Vec<&str> {
        self.descendants(path).map(|(name, _)| name).filter(|name| !name.contains('/')).collect()
    }

    /// Returns the stat of a znode. `cversion` counts both creations and deletions of children, and
    /// every created child that no longer exists must have been deleted.
    pub(super) fn stat(&self, path: &str) -> Stat {
        let Some(znode) = self.znodes.get(path) else { return Stat::default() };
        let num_children = self.children(path).len() as i32;
        let cversion = 2 * znode.children_created - num_children;
        Stat { num_children, cversion, data_length: znode.length() as i32, ..znode.stat }
    }
}
