//! Key-value pairs, their locks, and the sessions that hold the locks.

use super::acl::Caller;
use super::state::{CONFLICT, ConsulModel, on_node, require};
use super::table::{Rows, Shown};
use base::Revision;
use consul::{Health, Op, Pair, Rejection, Resource, Row, Session, Uuid, Verb};

/// Returns true if the session ends when this check on its node fails.
pub(super) fn depends_on(session: &Session, check: &str) -> bool {
    [&session.node_checks, &session.service_checks]
        .iter()
        .any(|ids| ids.iter().any(|id| id == check))
}

/// Returns true if the caller may perform `verb` on `key`. `get-tree` needs no permission, because
/// it omits the keys that the caller may not read.
fn may(caller: &Caller, verb: Verb, key: &str) -> bool {
    match verb {
        Verb::GetTree => true,
        Verb::DeleteTree => caller.writes_tree(key),
        Verb::Get
        | Verb::GetOrEmpty
        | Verb::CheckIndex
        | Verb::CheckSession
        | Verb::CheckNotExists => caller.reads(Resource::Key, key),
        _ => caller.writes(Resource::Key, key),
    }
}

impl ConsulModel {
    /// Executes a key-value operation. `sent` contains the value, flags and session from the
    /// request.
    pub(super) fn on_pair(
        &mut self,
        caller: &Caller,
        op: &Op,
        key: &String,
        sent: Pair,
    ) -> Result<Rows, Rejection> {
        require(may(caller, op.verb, key), Rejection::Denied)?;
        if op.verb == Verb::GetTree {
            let keys =
                self.keys_below(key).into_iter().filter(|it| caller.reads(Resource::Key, it));
            return Ok(keys.flat_map(|it| self.pairs.row(&it)).collect());
        }
        let exists = self.pairs.get(key).is_some();
        let old = self.pairs.get(key).cloned().unwrap_or_default();
        let has_index = self.pairs.index(key) == op.index;
        let is_holder = old.session.is_some() && old.session == sent.session;
        let mut new = Pair { value: sent.value, flags: sent.flags, ..old };
        match op.verb {
            Verb::GetOrEmpty if !exists => {
                let zero = Revision::ZERO;
                let row = Row {
                    key: Pair::row_key(key),
                    created: zero,
                    modified: zero,
                    value: Pair::default().show(),
                };
                return Ok(vec![row.into()]);
            }
            Verb::Get | Verb::CheckIndex | Verb::CheckSession if !exists => {
                return Err(Rejection::Missing);
            }
            Verb::Cas | Verb::CheckIndex => require(has_index, Rejection::Stale)?,
            Verb::CheckSession => require(old.session == sent.session, Rejection::NotHolder)?,
            Verb::CheckNotExists => require(!exists, Rejection::Exists)?,
            Verb::Lock if !is_holder => {
                let is_delayed =
                    self.delays.get(key).is_some_and(|it| !self.timers.is_over(*it, self.log_time));
                require(!is_delayed, Rejection::LockDelay)?;
                sent.session
                    .and_then(|id| self.sessions.get(&id))
                    .ok_or(Rejection::UnknownSession)?;
                require(old.session.is_none(), Rejection::Locked)?;
                new.session = sent.session;
                new.lock_index += 1;
            }
            Verb::Unlock => {
                require(is_holder, Rejection::NotHolder)?;
                new.session = None;
            }
            Verb::Delete | Verb::DeleteCas => {
                require(op.verb == Verb::Delete || has_index || !exists, Rejection::Stale)?;
                self.pairs.remove(key, &mut self.clock);
            }
            Verb::DeleteTree => {
                for key in self.keys_below(key) {
                    self.pairs.remove(&key, &mut self.clock);
                }
            }
            _ => {}
        }
        if matches!(op.verb, Verb::Set | Verb::Cas | Verb::Lock | Verb::Unlock) {
            self.pairs.set(key.clone(), new, &mut self.clock);
        }
        Ok(self.pairs.row(key))
    }

    pub(super) fn keys_below(&self, prefix: &str) -> Vec<String> {
        self.pairs.keys(|_| true).into_iter().filter(|it| it.starts_with(prefix)).collect()
    }

    pub(super) fn create_session(
        &mut self,
        caller: &Caller,
        session: &Session,
    ) -> Result<Rows, Rejection> {
        caller.must_write(Resource::Session, &session.node)?;
        require(self.sessions.get(&session.id).is_none(), Rejection::Exists)?;
        self.node(&session.node).ok_or(CONFLICT)?;
        for id in session.node_checks.iter().chain(&session.service_checks) {
            let check = self.checks.get(&on_node(&session.node, id));
            require(check.is_some_and(|it| it.status != Health::Critical), CONFLICT)?;
        }
        let timer = self.start_timer(2 * session.ttl_ms);
        self.sessions.set(session.id, Session { timer, ..session.clone() }, &mut self.clock);
        Ok(self.sessions.row(&session.id))
    }

    pub(super) fn destroy_session(&mut self, caller: &Caller, id: Uuid) -> Result<(), Rejection> {
        if let Some(session) = self.sessions.get(&id) {
            caller.must_write(Resource::Session, &session.node)?;
        }
        self.end_sessions(|it| it.id == id);
        Ok(())
    }

    /// Ends the matching sessions. Each session's keys are released or deleted, and share one lock
    /// delay.
    pub(super) fn end_sessions(&mut self, ends: impl Fn(&Session) -> bool) {
        for id in self.sessions.keys(ends) {
            let Some(session) = self.sessions.remove(&id, &mut self.clock) else { continue };
            let held = self.pairs.keys(|it| it.session == Some(id));
            let delay_ms =
                if held.is_empty() { 0 } else { session.lock_delay_ns.div_ceil(1_000_000) };
            let delay = self.start_timer(delay_ms);
            for key in held {
                if delay != 0
                    && let Some(earlier) = self.delays.insert(key.clone(), delay)
                {
                    // The earlier lock delay had ended when this session acquired the key, even if
                    // a new leader has restarted its timer since.
                    self.delays.retain(|_, it| *it != earlier);
                }
                match self.pairs.get(&key).filter(|_| !session.deletes_keys) {
                    Some(pair) => {
                        self.pairs.set(key, Pair { session: None, ..pair.clone() }, &mut self.clock)
                    }
                    None => drop(self.pairs.remove(&key, &mut self.clock)),
                }
            }
        }
    }
}
