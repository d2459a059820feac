//! Stores an agent's row, along with its timer and link.

use crate::key::{self, Topic};
use crate::presence::{Liveness, Presence};
use crate::row::Value;
use crate::state::lookup;
use crate::state::table::Table;

/// Returns the prefix of the links used to count the agents in the given state, if any.
pub(in crate::state) const fn index_of(liveness: Liveness) -> Option<&'static str> {
    match liveness {
        Liveness::Alive => Some(key::ALIVE),
        Liveness::Suspect => Some(key::SUSPECT),
        Liveness::Unresponsive | Liveness::Failed | Liveness::Left => None,
    }
}

/// Stores an agent, and starts a timer that ends its current state after `lasts_ms` milliseconds.
pub(in crate::state) fn set(table: &mut Table, new: Presence, lasts_ms: u64) {
    let key = key::agent(&new.agent.node);
    release(table, &new.agent.node);
    let timer = table.start_timer(lasts_ms, &key);
    index_of(new.liveness).into_iter().for_each(|it| table.link(it.as_bytes(), &key));
    table.set(key, Value::Presence(Presence { timer, ..new }.into()));
    table.touch(Topic::Agents);
}

pub(in crate::state) fn remove(table: &mut Table, node: &str) {
    if lookup::presence(table, node).is_some() {
        release(table, node);
        table.remove(&key::agent(node));
        table.remove(&key::boot_id(node));
        table.touch(Topic::Agents);
    }
}

fn release(table: &mut Table, node: &str) {
    let Some(&Presence { timer, liveness, .. }) = lookup::presence(table, node) else { return };
    table.stop_timer(timer);
    index_of(liveness).into_iter().for_each(|it| table.unlink(it.as_bytes(), &key::agent(node)));
}
