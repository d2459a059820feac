//! The replicated state. `table` stores rows and timers; each other file has the operations on some of the rows.

mod acl;
mod catalog;
mod checks;
mod growth;
mod pairs;
mod read;
mod sessions;
mod snapshot;
mod table;
mod txn;
mod validate;

use crate::acl::Resource;
use crate::key::{self, Topic};
use crate::request::{Action, Command, Op, Target};
use crate::response::{Failure, Refusal, Response};
use crate::row::{Event, Row, Value};
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
pub use checks::RUNNER_TTL_MS;
use model::history::History;
use model::{Meter, contract, record};
pub use pairs::LOCKS_PER_SESSION_MAX;
pub(crate) use table::ROW_COST;
use table::{Permit, Table, allow};

/// So many of the newest user events are kept, as in Consul.
pub const EVENTS_MAX: usize = 256;

/// The state of a keyspace.
#[derive(Clone, Default, Debug)]
pub struct Data {
    pub(crate) table: Table,
    pub(crate) history: History<Change>,
}

/// A pair or a topic has changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    pub(crate) key: Bytes,
    revision: Revision,
}

record!(Change { key, revision });

impl contract::Change for Change {
    fn key(&self) -> &[u8] {
        &self.key
    }

    fn revision(&self) -> Revision {
        self.revision
    }

    fn bytes(&self) -> u64 {
        (size_of::<Self>() + self.key.len()) as u64
    }
}

impl Data {
    pub(crate) fn execute(
        &mut self,
        command: &Command,
        log_time: u64,
        meter: &mut Meter,
    ) -> Response {
        self.history.trim();
        self.table.log_time = log_time;
        self.table.meter.clone_from(meter);
        // One operation on a pair fails before it writes. It is spared the copy, which makes the tree copy its nodes.
        let is_atomic = command.agent.is_none()
            && matches!(&command.action, Action::Txn { ops, .. } if matches!(ops[..], [Op { target: Target::Pair { .. }, .. }]));
        let before = (!is_atomic).then(|| self.table.clone());
        let digest = self.table.digest();
        let result = self.table.run(command);
        if let (Err(_), Some(before)) = (&result, before) {
            self.table.meter = core::mem::replace(&mut self.table, before).meter;
        }
        self.table.touch_services_of_changed_nodes();
        let changed = self.table.commit();
        base::invariant!(I195, result.is_ok() || self.table.digest() == digest, "{result:?}");
        meter.clone_from(&self.table.meter);
        let revision = self.table.revision;
        changed.into_iter().for_each(|key| self.history.push(Change { key, revision }));
        let (rows, failures) =
            result.map_or_else(|why| (Vec::new(), why), |rows| (rows, Vec::new()));
        Response { revision, index: revision, rows, is_filtered: false, failures }
    }

    /// Skips revisions and forgets the history. Every index rises, since any result may differ from what a client has.
    pub(crate) fn skip(&mut self, by: u64) {
        let revision = self.table.revision.0;
        self.table.revision =
            Revision(revision.saturating_add(by).min(i64::MAX as u64 / 2).max(revision));
        (self.table.floor, self.table.restored) = (self.table.revision, self.table.revision);
        self.history = History::after(self.table.revision);
    }
}

impl Table {
    fn run(
        &mut self,
        Command { token, agent, action }: &Command,
    ) -> Result<Vec<Arc<Row>>, Vec<Failure>> {
        let permit = self.permit(token.filter(|_| !matches!(action, Action::Bootstrap(_))))?;
        if let Some(agent) = agent {
            self.set_agent(agent, permit.rights().writes(Resource::Node, &agent.name));
        }
        match action {
            Action::Txn { ops, wants_rows } => return self.transact(&permit, ops, *wants_rows),
            Action::CreateSession(session) => return Ok(self.create_session(&permit, session)?),
            Action::Bootstrap(token) => return Ok(self.bootstrap(token)?),
            Action::SetToken { token, is_update } => {
                return Ok(self.set_token(&permit, token, *is_update)?);
            }
            Action::SetPolicy { policy, is_update } => {
                return Ok(self.set_policy(&permit, policy, *is_update)?);
            }
            Action::Join(member) => return Ok(self.join(*member)),
            Action::Fire(event) => return Ok(self.fire(&permit, event)?),
            Action::DestroySession(id) => self.destroy_session(&permit, *id)?,
            Action::DeleteToken(accessor) => self.delete_token(&permit, *accessor)?,
            Action::DeletePolicy(id) => self.delete_policy(&permit, *id)?,
            Action::Members(members) => self.set_members(members),
            Action::Reports { member, reports } => self.report(*member, reports),
            Action::Expire { ids } => ids.iter().for_each(|id| self.expire(*id)),
            Action::Renew { new_leader, ids } => {
                if *new_leader {
                    self.meter.charge(self.timers.work_of_scan());
                    self.timers.fix(self.log_time);
                }
                ids.iter().for_each(|id| self.timers.renew(*id, self.log_time));
            }
        }
        Ok(Vec::new())
    }

    fn expire(&mut self, timer: i64) {
        if !self.timers.is_over(timer, self.log_time) {
            return;
        }
        for row in self.stop_timer(timer) {
            match &row.value {
                Value::Session(session) => self.end_session(session),
                Value::Check(check) => self.on_check_timer(check, timer),
                Value::Token(token) => self.remove_token(token),
                Value::Runner { .. } => self.leave(&row.key),
                Value::Delay { timer: own } if *own == timer => self.remove(&row.key),
                _ => {}
            }
        }
    }

    fn fire(&mut self, permit: &Permit, event: &Event) -> Result<Vec<Arc<Row>>, Refusal> {
        allow(permit.rights().writes(Resource::Event, &event.name))?;
        let oldest = self.scan(key::EVENTS).next().map(|row| row.key.clone());
        if let Some(oldest) = oldest.filter(|_| self.count(key::EVENTS) >= EVENTS_MAX as u64) {
            self.remove(&oldest);
        }
        let key = key::of(key::EVENTS, format_args!("{:016x}", self.revision.0));
        self.set(
            key.clone(),
            Value::Event(
                Event { payload: Bytes::copy_from_slice(&event.payload), ..event.clone() }.into(),
            ),
        );
        self.touch(Topic::Events);
        Ok(self.cloned(&key))
    }
}
