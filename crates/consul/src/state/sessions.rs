//! Begins and ends sessions.

use super::table::{Permit, Table, allow};
use crate::acl::Resource;
use crate::catalog::Health;
use crate::key::{self, Topic};
use crate::response::Refusal;
use crate::row::{Pair, Row, Session, Value};
use crate::uuid::Uuid;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Table {
    pub(super) fn create_session(
        &mut self,
        permit: &Permit,
        session: &Session,
    ) -> Result<Vec<Arc<Row>>, Refusal> {
        allow(permit.rights().writes(Resource::Session, &session.node))?;
        let key = key::of(key::SESSIONS, session.id);
        if self.get(&key).is_some() {
            return Err(Refusal::Exists);
        }
        self.require_node(&session.node)?;
        for id in session.checks() {
            let check = self
                .check(&session.node, id)
                .ok_or_else(|| Refusal::Conflict(format!("Missing check '{id}' registration")))?;
            if check.status == Health::Critical {
                return Err(Refusal::Conflict(format!("Check '{id}' is in critical state")));
            }
        }
        let life_ms =
            base::mutant!(SessionLivesOneTtl, session.ttl_ms.saturating_mul(2), session.ttl_ms);
        let timer = self.start_timer(life_ms, &key);
        session
            .checks()
            .chain([""])
            .for_each(|id| self.link(&key::sessions_of(&session.node, id), &key));
        self.set(key.clone(), Value::Session(Session { timer, ..session.clone() }.into()));
        self.touch(Topic::Sessions);
        Ok(self.cloned(&key))
    }

    pub(super) fn destroy_session(&mut self, permit: &Permit, id: Uuid) -> Result<(), Refusal> {
        if let Some(session) =
            self.get(&key::of(key::SESSIONS, id)).and_then(|row| row.session()).cloned()
        {
            allow(permit.rights().writes(Resource::Session, &session.node))?;
            self.end_session(&session);
        }
        Ok(())
    }

    /// Ends the sessions that depend on a check, or with an empty id on the node.
    pub(super) fn end_sessions_of(&mut self, node: &str, check_id: &str) {
        let rows = self.linked(key::sessions_of(node, check_id));
        let sessions = rows.iter().filter_map(|row| row.session());
        self.unlimited(|table| sessions.for_each(|session| table.end_session(session)));
    }

    /// Removes a session, releases or deletes its pairs, and starts their lock delay.
    pub(super) fn end_session(&mut self, session: &Session) {
        let key = key::of(key::SESSIONS, session.id);
        let held = key::held_by(session.id);
        let mut delay = 0;
        for row in self.linked(&held) {
            base::sometimes!(LockLostWithSession);
            self.unlink(&held, &row.key);
            match row.pair().filter(|_| !session.deletes_keys) {
                Some(pair) => {
                    _ = self
                        .set(row.key.clone(), Value::Pair(Pair { session: None, ..pair.clone() }))
                }
                None => self.bury(&row.key),
            }
            self.delay_lock(row.pair_key(), session.lock_delay_ns.div_ceil(1_000_000), &mut delay);
        }
        self.stop_timer(session.timer);
        session
            .checks()
            .chain([""])
            .for_each(|id| self.unlink(&key::sessions_of(&session.node, id), &key));
        self.remove(&key);
        self.touch(Topic::Sessions);
    }

    /// The keys of one session share a timer, which is started with the first of them.
    fn delay_lock(&mut self, name: &str, ms: u64, timer: &mut i64) {
        if ms == 0 {
            return;
        }
        let key = key::of(key::DELAYS, name);
        // An earlier delay is over, or the key could not have been acquired. Only its expiry may be missing.
        if let Some(&Value::Delay { timer: earlier }) = self.get(&key).map(|row| &row.value) {
            self.stop_timer(earlier).iter().for_each(|row| self.remove(&row.key));
        }
        match *timer {
            0 => *timer = self.start_timer(ms, &key),
            running => self.link(&key::timed_by(running), &key),
        }
        self.set(key, Value::Delay { timer: *timer });
    }
}
