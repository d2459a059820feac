//! Estimates how many bytes a command adds. A full keyspace still tells the truth about health, and gives up locks.

use super::table::{ROW_COST, Table};
use crate::key;
use crate::request::{Action, Op, Target, Verb};
use alloc::vec::Vec;
use model::codec::Codec;

/// A row of the catalog, a session or a token comes with links, topics and a timer.
const LINKED_ROW_COST: usize = 4 * ROW_COST;

pub(crate) fn of_action(table: &Table, action: &Action) -> usize {
    match action {
        Action::Txn { ops, .. } => ops.iter().map(|op| of_op(table, op)).sum(),
        Action::SetToken { token, is_update: true } => {
            let old = table.get(&key::of(key::TOKENS, token.accessor)).and_then(|row| row.token());
            length(&**token).saturating_sub(old.map_or(0, length))
        }
        Action::SetPolicy { policy, is_update: true } => {
            let old = table.get(&key::of(key::POLICIES, policy.id)).and_then(|row| row.policy());
            length(&**policy).saturating_sub(old.map_or(0, length))
        }
        Action::CreateSession(_)
        | Action::Fire(_)
        | Action::Bootstrap(_)
        | Action::SetToken { is_update: false, .. }
        | Action::SetPolicy { is_update: false, .. } => LINKED_ROW_COST + length(action),
        Action::DestroySession(_) | Action::DeleteToken(_) | Action::DeletePolicy(_) => 0,
        // Only nodes send these, and the numbers of members and checks bound what they store.
        Action::Members(_)
        | Action::Join(_)
        | Action::Reports { .. }
        | Action::Expire { .. }
        | Action::Renew { .. } => 0,
    }
}

fn of_op(table: &Table, op: &Op) -> usize {
    // The output of a heartbeat has a bound for each check.
    if !op.verb.stores() || op.verb == Verb::Heartbeat {
        return 0;
    }
    let Target::Pair { key, value, session, .. } = &op.target else {
        return LINKED_ROW_COST + length(op);
    };
    let old = table.get(&key::pair(key)).and_then(|row| row.pair());
    let new_row = if old.is_none() && op.verb != Verb::Unlock { ROW_COST + key.len() } else { 0 };
    let acquires = op.verb == Verb::Lock && old.is_none_or(|it| it.session != *session);
    let link = if acquires { ROW_COST + 2 * key.len() } else { 0 };
    new_row + link + value.len().saturating_sub(old.map_or(0, |it| it.value.len()))
}

fn length(value: &impl Codec) -> usize {
    let mut bytes = Vec::new();
    value.put(&mut bytes);
    bytes.len()
}
