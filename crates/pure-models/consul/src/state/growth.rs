//! Estimates how many bytes a command adds. Health updates and lock releases count as zero, so that
//! they still work in a full keyspace.

use super::lookup;
use super::table::{ROW_COST, Table};
use crate::key;
use crate::request::{Action, Command, Op, Target, Verb};
use crate::row::{Pair, Value};
use base::codec::Codec;

/// The estimated overhead of a catalog, session or token row, including its links, topics and
/// timer.
const LINKED_ROW_COST: usize = 4 * LINK_COST;
const LINK_COST: usize = ROW_COST + 96;

pub(crate) fn of_command(table: &Table, Command { action, .. }: &Command) -> usize {
    match action {
        Action::Txn { ops, .. } => ops.iter().map(|op| of_op(table, op, ops)).sum(),
        // Reports are exempt, since the output of each check has its own size limit.
        Action::Reconcile { update, .. } if update.needs_no_space() => 0,
        Action::Reconcile { agent, update, .. } => {
            let ops = update.definitions(&agent.node);
            ops.iter().map(|op| of_op(table, op, &ops)).sum()
        }
        // The boot ID is not counted. There is only one per agent, and a reboot must release locks
        // even in a full keyspace.
        Action::Enroll(it) | Action::Replace(it) | Action::Heartbeat { enrollment: it, .. } => {
            match table.get(&key::node(&it.node.name)).and_then(|row| row.node()) {
                Some(old) => it.node.footprint().saturating_sub(old.footprint()),
                // A new node adds three rows: the node, its check and its agent.
                None => 3 * LINKED_ROW_COST + 2 * it.node.footprint(),
            }
        }
        Action::SetToken { token, is_update: true } => {
            let old = table.get(&key::of(key::TOKENS, token.accessor)).and_then(|row| row.token());
            Codec::footprint(&**token).saturating_sub(old.map_or(0, Codec::footprint))
        }
        Action::SetPolicy { policy, is_update: true } => {
            let old = table.get(&key::of(key::POLICIES, policy.id)).and_then(|row| row.policy());
            Codec::footprint(&**policy).saturating_sub(old.map_or(0, Codec::footprint))
        }
        Action::SetRole { role, is_update: true } => {
            let old = table.get(&key::of(key::ROLES, role.id)).and_then(|row| row.role());
            Codec::footprint(&**role).saturating_sub(old.map_or(0, Codec::footprint))
        }
        Action::CloneToken { original, .. } => {
            let original = table.get(&key::of(key::TOKENS, original)).and_then(|row| row.token());
            LINKED_ROW_COST + action.footprint() + original.map_or(0, Codec::footprint)
        }
        Action::CreateSession(_)
        | Action::Fire(_)
        | Action::Bootstrap { .. }
        | Action::SetRole { is_update: false, .. }
        | Action::SetToken { is_update: false, .. }
        | Action::SetPolicy { is_update: false, .. } => LINKED_ROW_COST + action.footprint(),
        Action::Leave(_)
        | Action::ForceLeave { .. }
        | Action::DestroySession(_)
        | Action::DeleteToken(_)
        | Action::DeletePolicy(_)
        | Action::DeleteRole(_)
        | Action::SetDefaultPolicy(_) => 0,
        // Only nodes send these commands, and the data they store is bounded by the number of
        // members.
        Action::Members(_)
        | Action::MoveAgents(_)
        | Action::Expire { .. }
        | Action::Renew { .. } => 0,
    }
}

fn of_op(table: &Table, op: &Op, all: &[Op]) -> usize {
    if !op.verb.stores() {
        return 0;
    }
    let Target::Pair { key, value, session, .. } = &op.target else {
        return LINKED_ROW_COST + op.footprint() + copied_tags(table, op, all);
    };
    let old = table.get(&key::pair(key)).and_then(|row| row.pair());
    let empty_row = || ROW_COST + key.len() + Value::Pair(Pair::default()).footprint();
    let new_row = if old.is_none() && op.verb != Verb::Unlock { empty_row() } else { 0 };
    let acquires = op.verb == Verb::Lock && old.is_none_or(|it| it.session != *session);
    let link = if acquires { LINK_COST + 2 * key.len() } else { 0 };
    new_row + link + value.len().saturating_sub(old.map_or(0, |it| it.value.len()))
}

/// Returns the size of the service tags that the operation copies into checks. The service may be
/// registered in the same transaction.
fn copied_tags(table: &Table, op: &Op, all: &[Op]) -> usize {
    let tags_in =
        |op: &Op| if let Target::Service(it) = &op.target { it.tags.footprint() } else { 0 };
    match &op.target {
        Target::Service(it) => tags_in(op) * table.count(key::checks_of(&it.node, &it.id)) as usize,
        Target::Check(it) => {
            let stored = lookup::service(table, &it.node, &it.service_id);
            all.iter().map(tags_in).fold(stored.map_or(0, |it| it.tags.footprint()), usize::max)
        }
        Target::Node(_) | Target::Pair { .. } => 0,
    }
}
