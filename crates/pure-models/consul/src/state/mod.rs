//! The replicated state. The `table` module stores rows and timers, and all other modules access
//! them through its methods.
//!
//! `acl`, `pairs`, `sessions` and `catalog` each manage their own kinds of rows, and `catalog` also
//! ends `sessions`. Commands are dispatched to them by this module and by `txn`, while `read`
//! evaluates queries.

pub(crate) mod acl;

mod catalog;

pub(crate) mod growth;
mod lookup;
mod pairs;
pub(crate) mod read;
mod sessions;
mod snapshot;
mod table;
mod txn;
pub(crate) mod validate;

use crate::acl::Resource;
use crate::catalog::Check;
use crate::key::{self, Topic};
use crate::presence::Liveness;
use crate::request::{Action, Command, Op, RowRange, Target, Verb};
use crate::response::{Failure, Rejection, Response};
use crate::row::{Event, Row, Value};
use acl::{Permit, allow};
use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::{Revision, record};
use bytes::Bytes;

use catalog::{Catalog, ChangedNodes, agents};
use model::history::History;
use model::{Meter, contract};
pub use pairs::LOCKS_PER_SESSION_MAX;
pub(crate) use table::ROW_COST;
use table::Table;

/// The number of recent user events to keep, which is the same as in Consul.
pub const EVENTS_MAX: usize = 256;

/// The replicated state of a Consul keyspace.
#[derive(Clone, Default, Debug)]
pub struct Data {
    pub(crate) table: Table,
    pub(crate) history: History<Change>,
}

/// The [accounted size](base::limits#accounted-sizes) of a [`Change`] without its key, in bytes.
const CHANGE_COST: usize = 40;
base::assert_cost!(Change, CHANGE_COST);

/// A notification that a pair or topic has changed.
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
        (CHANGE_COST + self.key.len()) as u64
    }
}

impl Data {
    /// Returns the lowest cluster version at which every member can decode all rows.
    #[must_use]
    pub fn needed_version(&self) -> model::Version {
        let mut tokens = self.table.scan(crate::key::TOKENS).filter_map(|row| row.token());
        let has_boot_ids = self.table.count(crate::key::BOOT_IDS) > 0;
        if has_boot_ids || tokens.any(|it| it.secret_text.is_some()) {
            model::Version::V3
        } else {
            model::Version::V1
        }
    }

    pub(crate) fn execute(
        &mut self,
        command: &Command,
        log_time: u64,
        meter: &mut Meter,
    ) -> Response {
        self.history.trim();
        self.table.begin(log_time, meter);
        let digest = self.table.digest();
        let mut changed_nodes = ChangedNodes::default();
        let result = match &command.writable {
            Some(writable) => run_confined(&mut self.table, &mut changed_nodes, command, writable),
            None => run(&mut self.table, &mut changed_nodes, command),
        };
        match result {
            Ok(_) => changed_nodes.touch_services(&mut self.table),
            Err(_) => self.table.roll_back(),
        }
        let changed = self.table.commit();
        base::invariant!(I195, result.is_ok() || self.table.digest() == digest, "{result:?}");
        meter.clone_from(self.table.meter_mut());
        let revision = self.table.revision();
        changed.into_iter().for_each(|key| self.history.push(Change { key, revision }));
        let (rows, failures) =
            result.map_or_else(|why| (Vec::new(), why), |rows| (rows, Vec::new()));
        Response { revision, index: revision, rows, is_filtered: false, failures }
    }

    /// Skips ahead by `by` revisions and discards the history.
    pub(crate) fn skip(&mut self, by: u64) {
        self.table.skip(by);
        self.history = History::after(self.table.revision());
    }
}

/// Runs a command, unless it changes a pair outside `writable`, or locks a pair with a session that
/// belongs to such pairs. The session's owner could no longer end it in that case. A command also
/// must not get an agent to end such a session later.
fn run_confined(
    table: &mut Table,
    changed_nodes: &mut ChangedNodes,
    command: &Command,
    writable: &[RowRange],
) -> Result<Vec<Arc<Row>>, Vec<Failure>> {
    let is_writable = |key: &[u8]| writable.iter().any(|it| it.contains(key));
    let ops = match &command.action {
        Action::Txn { ops, .. } => Cow::Borrowed(&ops[..]),
        Action::Reconcile { agent, update, .. } => update.definitions(&agent.node).into(),
        _ => Cow::Borrowed(&[][..]),
    };
    let mut at_risk: BTreeSet<Bytes> = ops.iter().flat_map(|op| reassigned(table, op)).collect();
    if let Action::Enroll(it) | Action::Heartbeat { enrollment: it, .. } = &command.action
        && lookup::presence(table, &it.node.name).is_none_or(|it| it.liveness == Liveness::Left)
    {
        // The node fails as soon as its first agent stops sending heartbeats.
        at_risk.insert(key::sessions_of(&it.node.name, ""));
    }
    let mut meter = table.meter_mut().clone();
    let verdict = sessions::may_end_all(table, at_risk, writable, &mut meter);
    *table.meter_mut() = meter;
    verdict?;
    for op in ops.iter().filter(|it| it.verb == Verb::Lock) {
        // One pair is enough to tell whose session it is, and keeps the cost of a lock constant.
        if let Target::Pair { session: Some(id), .. } = op.target
            && table.follow(key::held_by(id)).next().is_some_and(|it| !is_writable(&it.key))
        {
            return Err(Rejection::Denied.into());
        }
    }
    let rows = run(table, changed_nodes, command)?;
    let mut pairs = table.changed().iter().filter(|it| it.starts_with(key::PAIRS.as_bytes()));
    if pairs.all(|key| is_writable(key)) { Ok(rows) } else { Err(Rejection::Denied.into()) }
}

/// Returns the session lists of the checks that an operation moves to another service, or whose
/// service it renames. The node's agent may remove such a service, together with its checks.
fn reassigned(table: &Table, op: &Op) -> Vec<Bytes> {
    let sessions = |it: &Check| key::sessions_of(&it.node, &it.id);
    match &op.target {
        Target::Check(new) if op.verb.stores() => {
            let old = lookup::check(table, &new.node, &new.id);
            old.filter(|it| it.service_id != new.service_id).map(sessions).into_iter().collect()
        }
        Target::Service(new)
            if op.verb.stores()
                && lookup::service(table, &new.node, &new.id)
                    .is_some_and(|it| it.name != new.name) =>
        {
            let rows = table.follow(key::checks_of(&new.node, &new.id));
            rows.filter_map(|row| row.check()).map(sessions).collect()
        }
        _ => Vec::new(),
    }
}

fn run(
    table: &mut Table,
    changed_nodes: &mut ChangedNodes,
    Command { token, action, .. }: &Command,
) -> Result<Vec<Arc<Row>>, Vec<Failure>> {
    let permit = acl::permit(table, token.filter(|_| !matches!(action, Action::Bootstrap { .. })))?;
    table.meter_mut().charge(permit.work());
    match action {
        Action::Txn { ops, wants_rows } => {
            return txn::run(table, changed_nodes, &permit, ops, *wants_rows);
        }
        Action::CreateSession(session) => return Ok(sessions::create(table, &permit, session)?),
        Action::Bootstrap { token, default_policy } => {
            return Ok(acl::bootstrap(table, token, *default_policy)?);
        }
        Action::CloneToken { original, token } => {
            return Ok(acl::clone_token(table, &permit, *original, token)?);
        }
        Action::SetRole { role, is_update } => {
            return Ok(acl::set_role(table, &permit, role, *is_update)?);
        }
        Action::SetToken { token, is_update } => {
            return Ok(acl::set_token(table, &permit, token, *is_update)?);
        }
        Action::SetPolicy { policy, is_update } => {
            return Ok(acl::set_policy(table, &permit, policy, *is_update)?);
        }
        Action::Enroll(it) => {
            return Ok(agents::enroll(Catalog { table, changed_nodes }, &permit, it)?);
        }
        Action::Replace(it) => {
            return Ok(agents::replace(Catalog { table, changed_nodes }, &permit, it)?);
        }
        Action::Heartbeat { enrollment, context } => {
            let catalog = Catalog { table, changed_nodes };
            return Ok(agents::heartbeat(catalog, &permit, enrollment, context)?);
        }
        Action::Reconcile { agent, sequence, update } => {
            let definitions = update.definitions(&agent.node);
            agents::reconcile(Catalog { table, changed_nodes }, &permit, agent, *sequence, update)?;
            return txn::run(table, changed_nodes, &permit, &definitions, false);
        }
        Action::Leave(agent) => agents::leave(Catalog { table, changed_nodes }, &permit, agent)?,
        Action::ForceLeave { node, prunes } => {
            agents::force_leave(Catalog { table, changed_nodes }, &permit, node, *prunes)?;
        }
        Action::Fire(event) => return Ok(fire(table, &permit, event)?),
        Action::DestroySession(id) => sessions::destroy(table, &permit, *id)?,
        Action::DeleteToken(accessor) => acl::delete_token(table, &permit, *accessor)?,
        Action::DeletePolicy(id) => acl::delete_policy(table, &permit, *id)?,
        Action::DeleteRole(id) => acl::delete_role(table, &permit, *id)?,
        Action::SetDefaultPolicy(it) => acl::set_default_policy(table, &permit, *it)?,
        Action::Members(members) => Catalog { table, changed_nodes }.set_members(members),
        Action::MoveAgents(members) => agents::relocate(Catalog { table, changed_nodes }, members),
        Action::Expire { ids } => ids.iter().for_each(|id| expire(table, changed_nodes, *id)),
        Action::Renew { new_leader, ids } => {
            if *new_leader {
                table.fix_timers();
                agents::restart_timers(table);
            }
            ids.iter().for_each(|id| table.renew_timer(*id));
        }
    }
    Ok(Vec::new())
}

fn expire(table: &mut Table, changed_nodes: &mut ChangedNodes, timer: i64) {
    if !table.is_over(timer) {
        return;
    }
    for row in table.stop_timer(timer) {
        match &row.value {
            Value::Session(session) => sessions::end(table, session),
            Value::Presence(it) => agents::on_timer(Catalog { table, changed_nodes }, it),
            Value::Token(token) => acl::remove_token(table, token),

            Value::Delay { timer: own } if *own == timer => table.remove(&row.key),
            _ => {}
        }
    }
}

fn fire(table: &mut Table, permit: &Permit, event: &Event) -> Result<Vec<Arc<Row>>, Rejection> {
    allow(permit.rights().writes(Resource::Event, &event.name))?;
    let oldest = table.scan(key::EVENTS).next().map(|row| row.key.clone());
    if let Some(oldest) = oldest.filter(|_| table.count(key::EVENTS) >= EVENTS_MAX as u64) {
        table.remove(&oldest);
    }
    let key = key::of(key::EVENTS, format_args!("{:016x}", table.revision().0));
    table.set(
        key.clone(),
        Value::Event(
            Event { payload: Bytes::copy_from_slice(&event.payload), ..event.clone() }.into(),
        ),
    );
    table.touch(Topic::Events);
    Ok(table.cloned(&key))
}
