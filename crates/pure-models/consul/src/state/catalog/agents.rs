//! Follows the heartbeats of agents, and applies their updates (docs/decisions/0079-agent.md).

use super::{Catalog, presences};
use crate::acl::Resource;
use crate::catalog::{MEMBERS, NODE_CHECK, Node};
use crate::key;
use crate::presence::Liveness::{Alive, Failed, Left, Silent, Suspect};
use crate::presence::{AgentRun, Enrollment, HeartbeatContext, Liveness, Presence, Update};
use crate::response::Refusal;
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

/// How long `Alive`, `Suspect` and `Silent` last, in tenths of the interval of heartbeats. An agent that has stopped
/// together with others is suspect before the first of those is silent. The sum is more than Consul's gossip needs to
/// fail one of 5,000 hosts.
const ALIVE_TENTHS: u64 = 22;
const SUSPECT_TENTHS: u64 = 15;
const SILENT_TENTHS: u64 = 163;
/// While most agents are suspect, each stays so for this long, and at most so many times: ten minutes in all.
const EXTENSION_TENTHS: u64 = 50;
const EXTENSIONS_MAX: u64 = 120;
/// An agent that has failed or left is forgotten after three days, as in Consul.
const REAP_MS: u64 = 72 * 3600 * 1000;

/// See [`crate::Action::Heartbeat`]. Returns the agent's row.
///
/// The boot ID is replaced by the same entry that ends the sessions. A crash of the agent or of a server can therefore
/// neither lose a reboot nor apply it twice.
pub(in crate::state) fn heartbeat(
    mut catalog: Catalog,
    permit: &Permit,
    heartbeat: &Enrollment,
    context: &HeartbeatContext,
) -> Result<Vec<Arc<Row>>, Refusal> {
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
        return Err(Refusal::Stale);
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

/// Whether a heartbeat provably comes from the host that has the name, so that its address may differ. `boots` has the
/// recorded boot ID and the reported one, if both are known.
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
        // Containers share a boot ID, so a second process may be a copy. It waits until the first misses a heartbeat.
        Alive => old.is_of(new),
        Suspect | Silent | Failed => old.is_of(new) || is_same_boot,
    }
}

/// The revision of the change that a heartbeat would undo. An older heartbeat could bring back a node after
/// `force-leave`, restore a former address, or be mistaken for another reboot.
fn revision_to_have_seen(table: &mut Table, heartbeat: &Enrollment) -> Revision {
    let node = &heartbeat.node;
    if let Some(row) = table.get(&key::agent(&node.name)) {
        let continues = |old: &Presence| old.is_of(heartbeat) && old.address == node.address;
        return if row.presence().is_some_and(continues) { Revision::ZERO } else { row.modified };
    }
    if let Some(row) = table.get(&key::node(&node.name)) {
        return row.created;
    }
    // The tombstone of the node's topic says when it was deleted.
    let mut meter = table.meter_mut().clone();
    let deleted = table.index(&KeyRange::One(key::Topic::Node(&node.name).key()), &mut meter);
    *table.meter_mut() = meter;
    deleted
}

/// See [`crate::Action::Enroll`]. Returns the agent's row.
pub(in crate::state) fn enroll(
    mut catalog: Catalog,
    permit: &Permit,
    heartbeat: &Enrollment,
) -> Result<Vec<Arc<Row>>, Refusal> {
    allow_enrollment(catalog.table, permit, &heartbeat.node.name)?;
    let old = lookup::presence(catalog.table, &heartbeat.node.name);
    old.map_or(Ok(()), |old| require_name(old, heartbeat))?;
    Ok(admit(&mut catalog, heartbeat, None))
}

/// Stores the node and marks its agent as alive. Returns the agent's row.
///
/// An unknown boot ID erases the recorded one. The host may have rebooted unnoticed, and a later comparison with the
/// old ID would then end sessions that were created since.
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

/// See [`crate::Action::Replace`].
pub(in crate::state) fn replace(
    mut catalog: Catalog,
    permit: &Permit,
    heartbeat: &Enrollment,
) -> Result<Vec<Arc<Row>>, Refusal> {
    allow_enrollment(catalog.table, permit, &heartbeat.node.name)?;
    let old = lookup::presence(catalog.table, &heartbeat.node.name);
    if let Some(old) = old.filter(|it| it.is_replaced_by(heartbeat)).cloned() {
        fail(&mut catalog, &old);
    }
    enroll(catalog, permit, heartbeat)
}

fn allow_enrollment(table: &Table, permit: &Permit, name: &str) -> Result<(), Refusal> {
    allow(permit.rights().writes(Resource::Node, name))?;
    // The name may be stored in another case.
    let stored = lookup::require_node(table, name).ok();
    allow(stored.is_none_or(|name| permit.rights().writes(Resource::Node, &name)))
}

/// Another host gets a name only when the sessions of the one before have ended. A restart gets it at once, and at
/// a new address too while most agents are unheard.
fn require_name(old: &Presence, new: &Enrollment) -> Result<(), Refusal> {
    let has_same_data = old.id == new.node.id && old.agent.node == new.node.name;
    let is_same_host = has_same_data && old.address == new.node.address;
    let is_free = match old.liveness {
        // The heartbeat was delayed.
        Left if old.is_of(new) => return Err(Refusal::Conflict("The agent has left".into())),
        Failed | Left => true,
        Alive => is_same_host && old.agent.started_ms <= new.started_ms,
        // Many hosts that return with new addresses would keep each other suspect for ten minutes.
        Suspect if old.extensions > 0 => has_same_data,
        // Its clock may have been set back.
        Suspect | Silent => is_same_host,
    };
    is_free.then_some(()).ok_or_else(|| {
        let Presence { agent, id, address, .. } = old;
        Refusal::Conflict(format!(
            "The node name {} is in use by another agent, which has the ID {id} and the address {address}",
            agent.node
        ))
    })
}

/// See [`crate::Action::MoveAgents`]. The agents keep their liveness and their timers.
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
        Silent => base::mutant!(SilenceEndsSessionsEarly, part(SILENT_TENTHS), 1),
        Failed | Left => REAP_MS,
    };
    presences::set(table, Presence { liveness, ..presence }, lasts_ms);
}

/// The time of an agent's state is over.
pub(in crate::state) fn on_timer(mut catalog: Catalog, old: &Presence) {
    let node = &old.agent.node;
    let table = &mut *catalog.table;
    match old.liveness {
        Alive => enter(table, old.clone(), Suspect),
        // The fault is more likely at the servers than at most hosts.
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
            enter(table, old.clone(), Silent);
            catalog.set_node_check(node, false);
        }
        Silent => fail(&mut catalog, old),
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

/// Gives every agent its whole time again: no heartbeat has arrived while there was no leader.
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

/// The row of this run of an agent, unless that has left.
fn current(table: &Table, agent: &AgentRun) -> Option<Arc<Row>> {
    let is_current = |it: &Presence| it.agent == *agent && it.liveness != Left;
    table
        .get(&key::agent(&agent.node))
        .filter(|row| row.presence().is_some_and(is_current))
        .cloned()
}

/// Admits an update, and applies it unless it consists of definitions.
pub(in crate::state) fn reconcile(
    mut catalog: Catalog,
    permit: &Permit,
    agent: &AgentRun,
    sequence: u64,
    update: &Update,
) -> Result<(), Refusal> {
    let is_definition = matches!(update, Update::Define { .. });
    allow(is_definition || permit.rights().writes(Resource::Node, &agent.node))?;
    let row = current(catalog.table, agent).ok_or(Refusal::Stale)?;
    let old = row.presence().filter(|it| it.sequence < sequence).ok_or(Refusal::Stale)?;
    let mut doomed = Vec::new();
    match update {
        // The token of a service must not be able to use up the numbers.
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

/// To leave twice succeeds. An agent that has lost its name to another one has nothing to leave.
pub(in crate::state) fn leave(
    catalog: Catalog,
    permit: &Permit,
    agent: &AgentRun,
) -> Result<(), Refusal> {
    allow(permit.rights().writes(Resource::Node, &agent.node))?;
    if let Some(old) = current(catalog.table, agent).as_ref().and_then(|row| row.presence()) {
        depart(catalog, old, false);
    }
    Ok(())
}

/// As in Consul, it does nothing to an agent that is heard.
pub(in crate::state) fn force_leave(
    catalog: Catalog,
    permit: &Permit,
    node: &str,
    prunes: bool,
) -> Result<(), Refusal> {
    allow(permit.rights().writes(Resource::Operator, ""))?;
    let old = lookup::presence(catalog.table, node).ok_or(Refusal::Missing)?.clone();
    match old.liveness {
        Alive => {}
        Left if prunes => presences::remove(catalog.table, node),
        Left => {}
        // A process that was only cut off may come back, with a heartbeat that has seen this revision.
        Suspect | Silent | Failed => {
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
