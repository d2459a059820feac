//! The script for the `health` theme, which reads from `status` which failures the cluster can
//! tolerate and then causes them.
//!
//! Each episode may impair the cluster and start a membership change or shard move, and polls
//! `status` in the meantime. It then stops as many nodes as `status` allows. Every store must
//! accept writes before anything is repaired. Afterwards, `status` must report a healthy cluster
//! with full fault tolerance again, so it cannot pass by always reporting a tolerance of 0.

use super::console::{Console, Outcome};
use super::inventory::MemberState;
use super::signals::{self, Probe};
use super::stores::Store;
use super::{procedures, status};
use crate::hardware::disk::DiskFault;
use crate::hardware::host::peer_url;
use crate::hardware::net::{Cut, Links};
use crate::record::{Violation, name};
use crate::workload::generate;
use base::GroupId;
use core::time::Duration;
use diagnosis::health::{ClusterHealth, HealthState};
use metadata::keyspace::KeyspaceChange;
use node::event::{Body, MemberChange, Response};

/// The time allowed for the nodes to detect a fault, which `status` cannot report any earlier. The
/// slowest detectors need five seconds.
const DETECTION_TIME: Duration = Duration::from_secs(12);
/// How long the script polls `status` during a change, looking for a critical moment.
const WATCH_TIME: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// The number of seconds within which a repaired cluster must be healthy.
const RECOVERY_SECONDS_MAX: u32 = 200;
/// A fault duration that outlasts any episode.
const UNTIL_REPAIRED: Duration = Duration::from_secs(3_600);

/// A fault that lasts for a whole episode.
#[derive(Default)]
struct Impairment {
    /// The affected nodes. Stopping one of them would hide the fault, so the script prefers to stop
    /// others.
    nodes: Vec<usize>,
    cut: Option<u64>,
    /// The node that is completely isolated, if any.
    isolated: Option<usize>,
}

/// A change that the script has requested, and will complete after the outage.
enum Change {
    Addition(usize),
    Removal(usize),
    Replicas,
}

pub(super) fn episode(console: &mut Console<'_>) -> Outcome {
    let impairment =
        if console.prng.chance(1, 2) { impair(console)? } else { Impairment::default() };
    if let Some(node) = impairment.isolated {
        check_cut_off_member(console, node)?;
    }
    let may_change = impairment.nodes.is_empty() || console.prng.chance(1, 4);
    let change = if may_change { begin_change(console, &impairment)? } else { None };
    let mut reachable = console.world.up();
    reachable.sort_by_cached_key(|_| console.prng.next());
    if !impairment.nodes.is_empty() && console.prng.chance(1, 3) {
        // In practice, a fault often prevents the command from querying the nodes that could report
        // it.
        reachable.retain(|node| !impairment.nodes.contains(node));
    }
    let health = match change {
        Some(_) => watch(console, &reachable)?,
        None => status::query(console, &reachable)?,
    };
    if let Some(health) = health {
        let victims = choose_victims(console, &health, &impairment, change.is_none());
        // A human operator needs a moment to act on the output, and the change continues in the
        // meantime.
        if change.is_some() && console.prng.chance(1, 2) {
            let delay = console.prng.span(Duration::ZERO, console.world.params.election * 2);
            console.wait(delay)?;
        }
        require_progress_without(console, &health, &victims)?;
    }
    repair(console, &impairment);
    match change {
        Some(Change::Addition(node)) => {
            // Wait for health instead of a vote. The member stays a standby if its vote would let
            // one zone dominate.
            console.await_signal(node, vec![signals::healthy(node, Store::Default)])?;
            console.inventory.members.insert(node, MemberState::Voter);
        }
        Some(Change::Removal(node)) => {
            let id = console.world.hosts.at(node).id;
            procedures::remove_by(console, node, MemberChange::Remove(id))?;
        }
        Some(Change::Replicas) | None => {}
    }
    await_full_tolerance(console)
}

fn impair(console: &mut Console<'_>) -> Outcome<Impairment> {
    let mut nodes = console.voters();
    nodes.sort_by_cached_key(|_| console.prng.next());
    let [node, other, ..] = nodes[..] else { return Ok(Impairment::default()) };
    let mut impairment = Impairment { nodes: vec![node], ..Impairment::default() };
    match console.prng.below(7) {
        0 => console.stop(node),
        1 => {
            console.log(node, "isolating the node");
            impairment.cut = Some(console.world.faults().cut(Cut::Isolate(node)));
            impairment.isolated = Some(node);
        }
        2 => {
            console.log(node, "hanging its disk");
            console.world.faults().degrade_disk(node, DiskFault::Hung, UNTIL_REPAIRED);
            // A node only notices a hung disk when it uses the disk, so trigger some writes.
            if console.params.is_idle {
                let now = console.world.now();
                console.writers.iter_mut().for_each(|it| it.begin_proof(now));
            }
        }
        3 => {
            console.log(
                node,
                "dropping its incoming messages, so that it appears alive but falls behind",
            );
            let mut links = Links::default();
            for peer in 0..console.world.size() {
                links = links.and(peer, node);
            }
            impairment.cut = Some(console.world.faults().cut(Cut::Links(links)));
        }
        _ => {
            console.log(node, &format!("cutting its link to {}", name(other)));
            let links = Links::default().and(node, other).and(other, node);
            impairment.cut = Some(console.world.faults().cut(Cut::Links(links)));
            impairment.nodes.push(other);
        }
    }
    console.wait(DETECTION_TIME)?;
    Ok(impairment)
}

fn repair(console: &mut Console<'_>, impairment: &Impairment) {
    if let Some(cut) = impairment.cut {
        console.world.faults().heal_one(cut);
    }
    for node in console.inventory.members.keys().copied().collect::<Vec<_>>() {
        let host = console.world.hosts.at(node);
        if host.disk.hangs(console.world.now()) {
            // Hung operations never complete, so the machine needs a restart.
            console.stop(node);
            console.world.hosts.at_mut(node).disk.heal();
        }
        let host = console.world.hosts.at(node);
        if host.lane.is_none() && !host.wiped {
            console.start(node);
        }
    }
}

/// Checks that an isolated member does not declare the cluster down. It cannot know whether the
/// others are available, and with three or more voters they are.
fn check_cut_off_member(console: &mut Console<'_>, node: usize) -> Outcome {
    let Some(health) = status::query(console, &[node])? else { return Ok(()) };
    let voters = console.world.hosts.at(node).lane.as_ref();
    let voters =
        voters.and_then(|it| it.members(GroupId::METADATA)).map_or(0, |it| it.voters().len());
    let default = health.keyspaces.first().map_or(0, |it| it.lost + it.leaderless());
    if voters < 3 || default == 0 && health.state >= HealthState::Unknown {
        return Ok(());
    }
    let what = format!(
        "{} is isolated and cannot know the cluster's state, but reported \"{}\"",
        name(node),
        health.sentence()
    );
    Err(Violation::new("health/cut-off", what))
}

/// Requests a change, and returns once the cluster has accepted it or is about to.
fn begin_change(console: &mut Console<'_>, impairment: &Impairment) -> Outcome<Option<Change>> {
    let voters = console.voters().len();
    let members = console.inventory.members.len();
    // An impaired cluster may be unable to commit a change.
    let everyone = console.world.up();
    let health = status::query(console, &everyone)?;
    if health.is_none_or(|it| it.state > HealthState::Degraded) {
        return Ok(None);
    }
    match console.prng.below(5) {
        0 if console.params.has_shards => {
            let replicas = console.prng.between(2, members as u64) as usize;
            set_replicas(console, replicas)?;
            Ok(Some(Change::Replicas))
        }
        0..=2 if members < console.world.size() => {
            let node = procedures::free_machine(console);
            let addition = MemberChange::Add { peer_urls: vec![peer_url(node)], learner: false };
            procedures::add(console, node, addition)?;
            Ok(Some(Change::Addition(node)))
        }
        _ if voters >= 3 && impairment.nodes.is_empty() => {
            let node = console.any_voter();
            let id = console.world.hosts.at(node).id;
            // A keyspace with a fixed replica count could prevent the removal.
            if console.params.has_shards {
                set_replicas(console, (voters - 1).min(3))?;
            }
            console.log(node, "requesting removal");
            console.inventory.members.insert(node, MemberState::Leaving);
            console.world.invariants.voters.on_removal_requested();
            let via = console.any_voter();
            console.world.request(via, signals::reply(MemberChange::Remove(id)).request);
            for _ in 0..WATCH_TIME.as_millis() / POLL_INTERVAL.as_millis() {
                let members = console.world.hosts.metadata().map(|it| it.members());
                if members.is_some_and(|it| it.is_drained(id) || !it.has(id)) {
                    break;
                }
                console.wait(POLL_INTERVAL)?;
            }
            Ok(Some(Change::Removal(node)))
        }
        _ => Ok(None),
    }
}

fn set_replicas(console: &mut Console<'_>, replicas: usize) -> Outcome {
    console.log(0, &format!("setting the replica count of the sharded keyspace to {replicas}"));
    for shard in console
        .world
        .hosts
        .keyspaces()
        .filter(|it| it.id == Store::Sharded.keyspace())
        .flat_map(|it| &it.shards)
    {
        console.world.invariants.replicas.on_automatic(shard.group, replicas);
    }
    let change = KeyspaceChange::Replicate { keyspace: Store::Sharded.keyspace(), replicas };
    let request = generate::of_cluster(Body::ChangeKeyspaces(change));
    let is_final =
        |it: &Response| matches!(it, Response::Keyspaces(_) | Response::KeyspaceUnchanged(_));
    console.poll(vec![Probe::new("the replica change completes", request, is_final)]).map(drop)
}

/// Polls `status` during a change, and returns the report to act on. It prefers a report whose
/// tolerance has just increased, because that is the most likely to be premature.
fn watch(console: &mut Console<'_>, reachable: &[usize]) -> Outcome<Option<ClusterHealth>> {
    let span = match console.prng.below(3) {
        0 => Duration::ZERO,
        1 => console.prng.span(Duration::ZERO, WATCH_TIME),
        _ => WATCH_TIME,
    };
    let end = console.world.now() + span;
    let mut previous = usize::MAX;
    loop {
        let health = status::query(console, reachable)?;
        let spare = health.as_ref().map_or(0, |it| it.spare);
        if spare > previous || console.world.now() >= end {
            return Ok(health);
        }
        previous = spare;
        console.wait(POLL_INTERVAL)?;
    }
}

/// Chooses the nodes that the report allows to be stopped: a whole zone, or as many nodes as the
/// reported tolerance. Zone tolerance depends on the current placement, so it is only used if
/// `is_stable` is true.
fn choose_victims(
    console: &mut Console<'_>,
    health: &ClusterHealth,
    impairment: &Impairment,
    is_stable: bool,
) -> Vec<usize> {
    let mut nodes = console.world.up();
    nodes.sort_by_cached_key(|_| console.prng.next());
    let id = |node: &usize| console.world.hosts.at(*node).id.0;
    let member =
        |node: &usize| health.nodes.iter().map(|it| &it.member).find(|it| it.id == id(node));
    let zone_of =
        |node: &usize| member(node).map(|it| it.zone.as_str()).filter(|it| !it.is_empty());
    if is_stable && let Some(zone) = nodes.first().and_then(zone_of) {
        let in_zone: Vec<usize> =
            nodes.iter().copied().filter(|it| zone_of(it) == Some(zone)).collect();
        let ids: Vec<u64> = in_zone.iter().map(id).collect();
        if in_zone.len() > health.spare && health.survives(|id| ids.contains(&id)) {
            return in_zone;
        }
    }
    // Losing an established, healthy member is the hardest case.
    nodes.sort_by_key(|node| {
        impairment.nodes.contains(node)
            || console.inventory.members.get(node) != Some(&MemberState::Voter)
    });
    nodes.truncate(health.spare);
    nodes
}

fn require_progress_without(
    console: &mut Console<'_>,
    health: &ClusterHealth,
    victims: &[usize],
) -> Outcome {
    if victims.is_empty() {
        return Ok(());
    }
    for node in victims {
        console.log(*node, &format!("status reported \"{}\"", health.sentence()));
        console.stop(*node);
    }
    let Some(store) = console.find_stuck_store()? else { return Ok(()) };
    let what = format!(
        "{} accepted no writes after a failure that status reported as tolerable",
        store.name()
    );
    Err(Violation::new("health/tolerance", what))
}

/// Waits until `status` reports a healthy cluster with the full fault tolerance that the group
/// sizes allow.
fn await_full_tolerance(console: &mut Console<'_>) -> Outcome {
    if console.params.has_shards {
        set_replicas(console, console.voters().len().min(3))?;
    }
    let mut last = String::new();
    for _ in 0..RECOVERY_SECONDS_MAX {
        console.wait(Duration::from_secs(1))?;
        let everyone = console.world.up();
        let Some(health) = status::query(console, &everyone)? else { continue };
        let is_settled = health.keyspaces.iter().all(|it| it.moving == 0)
            && health.awaiting_vote().is_empty()
            && health.state == HealthState::Healthy;
        if is_settled && health.spare == (smallest_group(console) - 1) / 2 {
            return Ok(());
        }
        last = format!("{}; problems: {}", health.sentence(), health.problems.join("; "));
    }
    Err(Violation::new(
        "health/recovery",
        format!("status did not return to healthy after the repair: {last}"),
    ))
}

/// Returns the number of voters in the smallest group, according to the group leaders.
fn smallest_group(console: &Console<'_>) -> usize {
    let mut smallest = usize::MAX;
    for node in console.world.up() {
        let Some(lane) = &console.world.hosts.at(node).lane else { continue };
        let groups = [GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(lane.local_shards());
        for members in groups.filter(|it| lane.leads(*it)).filter_map(|it| lane.members(it)) {
            smallest = smallest.min(members.voters().len());
        }
    }
    smallest
}
