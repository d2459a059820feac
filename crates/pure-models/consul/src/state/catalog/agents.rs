//! Tracks agent heartbeats and applies agent updates (docs/design/apis.md).

use super::{Catalog, presences};
use crate::acl::Resource;
use crate::catalog::{MEMBERS, NODE_CHECK, Node};
use crate::key;
use crate::presence::Liveness::{Alive, Failed, Left, Suspect, Unresponsive};
use crate::presence::{AgentRun, Enrollment, HeartbeatContext, Liveness, Presence, Update};
use crate::response::Rejection;
use crate::row::{Row, Value};
use crate::state::acl::{Permit, allow};
use crate::state::table::Table;
use crate::state::{lookup, sessions};
use crate::uuid::Uuid;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use model::{KeyRange, Meter};

/// The durations of the `Alive`, `Suspect` and `Unresponsive` states, in tenths of the heartbeat
/// interval. If several agents stop at the same time, all of them become `Suspect` before the first
/// becomes `Unresponsive`. The total is longer than Consul's gossip protocol takes to detect a
/// failure in a cluster of 5,000 hosts.
const ALIVE_TENTHS: u64 = 22;
const SUSPECT_TENTHS: u64 = 15;
const UNRESPONSIVE_TENTHS: u64 = 163;
/// The duration and maximum number of `Suspect` extensions, which apply while most agents are
/// suspect. They add up to ten minutes.
const EXTENSION_TENTHS: u64 = 50;
const EXTENSIONS_MAX: u64 = 120;
/// The time after which a failed or departed agent is removed. This is three days, as in Consul.
const REAP_MS: u64 = 72 * 3600 * 1000;

/// Applies [`crate::Action::Heartbeat`], and returns the agent's row.
///
/// The boot ID is updated by the same entry that ends the sessions. An agent or server crash can
/// therefore never cause a reboot to be missed or applied twice.
pub(in crate::state) fn heartbeat(
    mut catalog: Catalog,
    permit: &Permit,
    heartbeat: &Enrollment,
    context: &HeartbeatContext,
) -> Result<Vec<Arc<Row>>, Rejection> {
    let node = &heartbeat.node.name;
    allow_enrollment(catalog.table, permit, node)?;
    let boot_key = key::boot_id(node);
    let recorded_boot = catalog.table.get(&boot_key).and_then(|row| row.boot_id()).copied();
    let boots = recorded_boot.zip(context.boot_id);
    let old = lookup::presence(catalog.table, node).cloned();
    if let Some(old) = &old
        && !old.is_replaced_by(heartbeat)
        && !is_same_host_at_any_address(old, heartbeat, boots)
    {
        require_name(old, heartbeat)?;
    }
    let is_delayed = context.seen_revision < revision_to_have_seen(catalog.table, heartbeat);
    if base::mutant!(DelayedHeartbeatEnrolls, is_delayed, false) {
        return Err(Rejection::Stale);
    }

    if let Some(old) = old.filter(|it| it.is_replaced_by(heartbeat)) {
        fail(&mut catalog, &old);
    }
    let has_rebooted = boots.is_some_and(|(recorded, reported)| recorded != reported);
    if base::mutant!(RebootKeepsSessions, has_rebooted, false) {
        base::sometimes!(HostRebooted);
        sessions::end_all_of(catalog.table, node, NODE_CHECK);
    }
    Ok(admit(&mut catalog, heartbeat, context.boot_id))
}

/// Returns true if a heartbeat provably comes from the host that currently owns the node name, in
/// which case its address is allowed to change. `boots` holds the recorded and reported boot IDs,
/// if both are known.
fn is_same_host_at_any_address(
    old: &Presence,
    new: &Enrollment,
    boots: Option<(Uuid, Uuid)>,
) -> bool {
    if old.id != new.node.id || old.agent.node != new.node.name {
        return false;
    }
    let is_same_boot = boots.is_some_and(|(recorded, reported)| recorded == reported);
    match old.liveness {
        Left => false,
        // Containers share a boot ID, so a second process could be a clone. It has to wait until
        // the first process misses a heartbeat.
        Alive => old.is_of(new),
        Suspect | Unresponsive | Failed => old.is_of(new) || is_same_boot,
    }
}

/// Returns the revision of the change that this heartbeat would undo. A heartbeat sent before that
/// revision could resurrect a node after `force-leave`, restore an old address, or be mistaken for
/// another reboot.
fn revision_to_have_seen(table: &mut Table, heartbeat: &Enrollment) -> Revision {
    let node = &heartbeat.node;
    if let Some(row) = table.get(&key::agent(&node.name)) {
        let continues = |old: &Presence| old.is_of(heartbeat) && old.address == node.address;
        return if row.presence().is_some_and(continues) { Revision::ZERO } else { row.modified };
    }
    if let Some(row) = table.get(&key::node(&node.name)) {
        return row.created;
    }
    // The tombstone of the node's topic records when the node was deleted.
    let mut meter = table.meter_mut().clone();
    let deleted = table.index(&KeyRange::One(key::Topic::Node(&node.name).key()), &mut meter);
    *table.meter_mut() = meter;
    deleted
}

/// Applies [`crate::Action::Enroll`], and returns the agent's row.
pub(in crate::state) fn enroll(
    mut catalog: Catalog,
    permit: &Permit,
    heartbeat: &Enrollment,
) -> Result<Vec<Arc<Row>>, Rejection> {
    allow_enrollment(catalog.table, permit, &heartbeat.node.name)?;
    let old = lookup::presence(catalog.table, &heartbeat.node.name);
    old.map_or(Ok(()), |old| require_name(old, heartbeat))?;
    Ok(admit(&mut catalog, heartbeat, None))
}

/// Stores the node and marks its agent as alive. Returns the agent's row.
///
/// If the boot ID is unknown, the recorded one is erased. The host may have rebooted unnoticed, and
/// a later comparison with the old ID would then end sessions that were created after the reboot.
fn admit(catalog: &mut Catalog, heartbeat: &Enrollment, boot_id: Option<Uuid>) -> Vec<Arc<Row>> {
    let Enrollment { node, started_ms, interval_ms } = heartbeat;
    let old = lookup::presence(catalog.table, &node.name);
    let new = Presence {
        agent: AgentRun { node: node.name.clone(), started_ms: *started_ms },
        id: node.id.clone(),
        address: node.address.clone(),
        liveness: Alive,
        interval_ms: *interval_ms,
        timer: 0,
        extensions: 0,
        sequence: old.filter(|it| it.is_of(heartbeat)).map_or(0, |it| it.sequence),
    };
    catalog.set_node(node);
    enter(catalog.table, new, Alive);
    catalog.set_node_check(&node.name, true);
    match boot_id {
        Some(id) => _ = catalog.table.set(key::boot_id(&node.name), Value::BootId(id)),
        None => catalog.table.remove(&key::boot_id(&node.name)),
    }
    catalog.table.cloned(&key::agent(&node.name))
}

/// Applies [`crate::Action::Replace`].
pub(in crate::state) fn replace(
    mut catalog: Catalog,
    permit: &Permit,
    heartbeat: &Enrollment,
) -> Result<Vec<Arc<Row>>, Rejection> {
    allow_enrollment(catalog.table, permit, &heartbeat.node.name)?;
    let old = lookup::presence(catalog.table, &heartbeat.node.name);
    if let Some(old) = old.filter(|it| it.is_replaced_by(heartbeat)).cloned() {
        fail(&mut catalog, &old);
    }
    enroll(catalog, permit, heartbeat)
}

fn allow_enrollment(table: &Table, permit: &Permit, name: &str) -> Result<(), Rejection> {
    allow(permit.rights().writes(Resource::Node, name))?;
    // Also check the stored node name, which may differ in case.
    let stored = lookup::require_node(table, name).ok();
    allow(stored.is_none_or(|name| permit.rights().writes(Resource::Node, &name)))
}

/// Checks that the enrolling agent may use the node name. A different host can only take over a
/// name after the previous host's sessions have ended. A restarted agent can reclaim its name
/// immediately, and can even do so from a new address while most agents are unresponsive.
fn require_name(old: &Presence, new: &Enrollment) -> Result<(), Rejection> {
    let has_same_data = old.id == new.node.id && old.agent.node == new.node.name;
    let is_same_host = has_same_data && old.address == new.node.address;
    let is_free = match old.liveness {
        // This is a delayed heartbeat from an agent that has since left.
        Left if old.is_of(new) => return Err(Rejection::Conflict("The agent has left".into())),
        Failed | Left => true,
        Alive => is_same_host && old.agent.started_ms <= new.started_ms,
        // If many hosts come back with new addresses at once, they would otherwise all stay suspect
        // for ten minutes.
        Suspect if old.extensions > 0 => has_same_data,
        // Ignore the start time here, since the host's clock may have been set back.
        Suspect | Unresponsive => is_same_host,
    };
    is_free.then_some(()).ok_or_else(|| {
        let Presence { agent, id, address, .. } = old;
        Rejection::Conflict(format!(
            "The node name {} is in use by another agent, which has the ID {id} and the address {address}",
            agent.node
        ))
    })
}

/// Applies [`crate::Action::MoveAgents`]. The agents keep their liveness states and timers.
pub(in crate::state) fn relocate(mut catalog: Catalog, members: &[Node]) {
    for member in members {
        let Some(old) = lookup::presence(catalog.table, &member.name) else { continue };
        if old.id == member.id && old.address != member.address && old.liveness != Left {
            let new = Presence { address: member.address.clone(), ..old.clone() };
            catalog.table.set(key::agent(&member.name), Value::Presence(new.into()));
            catalog.table.touch(key::Topic::Agents);
            catalog.set_member(member);
        }
    }
}

fn enter(table: &mut Table, presence: Presence, liveness: Liveness) {
    let part = |tenths: u64| presence.interval_ms.saturating_mul(tenths).div_ceil(10).max(1);
    let lasts_ms = match liveness {
        Alive => part(ALIVE_TENTHS),
        Suspect if presence.extensions > 0 => part(EXTENSION_TENTHS),
        Suspect => part(SUSPECT_TENTHS),
        Unresponsive => base::mutant!(SilenceEndsSessionsEarly, part(UNRESPONSIVE_TENTHS), 1),
        Failed | Left => REAP_MS,
    };
    presences::set(table, Presence { liveness, ..presence }, lasts_ms);
}

/// Advances an agent to its next liveness state when its timer expires.
pub(in crate::state) fn on_timer(mut catalog: Catalog, old: &Presence) {
    let node = &old.agent.node;
    let table = &mut *catalog.table;
    match old.liveness {
        Alive => enter(table, old.clone(), Suspect),
        // If most agents are suspect, the problem is more likely with the servers than with the
        // hosts.
        Suspect
            if table.count(key::SUSPECT) > table.count(key::ALIVE)
                && old.extensions < EXTENSIONS_MAX =>
        {
            base::sometimes!(MostAgentsUnheard);
            enter(
                table,
                Presence { extensions: old.extensions.saturating_add(1), ..old.clone() },
                Suspect,
            );
        }
        Suspect => {
            enter(table, old.clone(), Unresponsive);
            catalog.set_node_check(node, false);
        }
        Unresponsive => fail(&mut catalog, old),
        Failed => delete_node(&mut catalog, node),
        Left => presences::remove(table, node),
    }
}

fn fail(catalog: &mut Catalog, old: &Presence) {
    base::sometimes!(AgentFailed);
    enter(catalog.table, old.clone(), Failed);
    sessions::end_all_of(catalog.table, &old.agent.node, NODE_CHECK);
    catalog.set_node_check(&old.agent.node, false);
}

/// Restarts every agent's timer, since no heartbeats could be processed while there was no leader.
pub(in crate::state) fn restart_timers(table: &mut Table) {
    let work = Meter::VISIT * table.count(key::AGENTS);
    table.meter_mut().charge(work);
    let all = table.scan(key::AGENTS).filter_map(|row| row.presence());
    let heard = all.filter(|it| !matches!(it.liveness, Failed | Left));
    let timers: Vec<i64> = heard.map(|it| it.timer).collect();
    timers.into_iter().for_each(|timer| table.renew_timer(timer));
}

fn delete_node(catalog: &mut Catalog, node: &str) {
    catalog.table.cloned(&key::node(node)).iter().for_each(|row| catalog.delete_row(row));
}

/// Returns the row for the given agent process, unless it has been replaced or has left.
fn current(table: &Table, agent: &AgentRun) -> Option<Arc<Row>> {
    let is_current = |it: &Presence| it.agent == *agent && it.liveness != Left;
    table
        .get(&key::agent(&agent.node))
        .filter(|row| row.presence().is_some_and(is_current))
        .cloned()
}

/// Validates an agent's update and applies it. Definitions are only validated here, and are applied
/// by the caller.
pub(in crate::state) fn reconcile(
    mut catalog: Catalog,
    permit: &Permit,
    agent: &AgentRun,
    sequence: u64,
    update: &Update,
) -> Result<(), Rejection> {
    let is_definition = matches!(update, Update::Define { .. });
    allow(is_definition || permit.rights().writes(Resource::Node, &agent.node))?;
    let row = current(catalog.table, agent).ok_or(Rejection::Stale)?;
    let old = row.presence().filter(|it| it.sequence < sequence).ok_or(Rejection::Stale)?;
    let mut doomed = Vec::new();
    match update {
        // Do not record the sequence number, so that a service's token cannot be used to exhaust
        // the sequence.
        Update::Define { .. } => return Ok(()),
        Update::Report(reports) => {
            let reports = reports.iter().filter(|it| it.id != NODE_CHECK);
            reports.for_each(|it| catalog.checks().report(&agent.node, it));
        }
        Update::Remove { services, checks } => {
            let services = services.iter().filter(|id| *id != MEMBERS);
            doomed.extend(services.map(|id| key::on_node(key::SERVICES, &agent.node, id)));
            let checks = checks.iter().filter(|id| *id != NODE_CHECK);
            doomed.extend(checks.map(|id| key::on_node(key::CHECKS, &agent.node, id)));
        }
    }
    for key in doomed {
        let rows = catalog.table.cloned(&key);
        catalog.delete_each(&rows);
    }
    catalog.table.amend(&row, Value::Presence(Presence { sequence, ..old.clone() }.into()));
    Ok(())
}

/// Removes an agent at its own request. This is idempotent, and does nothing if another agent has
/// taken over the node name.
pub(in crate::state) fn leave(
    catalog: Catalog,
    permit: &Permit,
    agent: &AgentRun,
) -> Result<(), Rejection> {
    allow(permit.rights().writes(Resource::Node, &agent.node))?;
    if let Some(old) = current(catalog.table, agent).as_ref().and_then(|row| row.presence()) {
        depart(catalog, old, false);
    }
    Ok(())
}

/// Forces an agent to leave. As in Consul, this has no effect on an agent that is alive.
pub(in crate::state) fn force_leave(
    catalog: Catalog,
    permit: &Permit,
    node: &str,
    prunes: bool,
) -> Result<(), Rejection> {
    allow(permit.rights().writes(Resource::Operator, ""))?;
    let old = lookup::presence(catalog.table, node).ok_or(Rejection::Missing)?.clone();
    match old.liveness {
        Alive => {}
        Left if prunes => presences::remove(catalog.table, node),
        Left => {}
        // Clear the start time, so that an agent that was merely partitioned can rejoin once it has
        // seen this revision.
        Suspect | Unresponsive | Failed => {
            let agent = AgentRun { started_ms: 0, ..old.agent };
            depart(catalog, &Presence { agent, ..old }, prunes);
        }
    }
    Ok(())
}

fn depart(mut catalog: Catalog, old: &Presence, prunes: bool) {
    delete_node(&mut catalog, &old.agent.node);
    if !prunes {
        enter(catalog.table, old.clone(), Left);
    }
}
