//! Helpers for the episodes: advance time, stop and isolate machines, and wait for members to
//! become available.

use super::fleet::{EpisodeResult, Fleet, GroundTruth, Timer};
use super::process::Stop;
use super::routes::Reach;
use super::{calls, checks, links, process};
use crate::record::{Violation, name};
use crate::world::Observed;
use base::GroupId;
use core::time::Duration;
use metadata::member::Role;
use model::servers::{Leaving, Reconfiguration};
use node::event::MemberChange;

/// The maximum interval between two checks of the socket and startup timers.
const TICK_MAX: Duration = Duration::from_millis(60);
/// The interval at which the operator polls a condition, in milliseconds. It gives up after
/// `POLLS_MAX` attempts.
const POLL_INTERVAL_MS: u64 = 400;
const POLLS_MAX: u64 = 150;

/// Advances time by a random duration between `min_ms` and `max_ms`.
pub(super) fn wait(fleet: &mut Fleet<'_>, min_ms: u64, max_ms: u64) -> EpisodeResult {
    let end = fleet.world.now() + Duration::from_millis(fleet.prng.between(min_ms, max_ms));
    loop {
        while !fleet.world.observed.is_empty() {
            match fleet.world.observed.remove(0) {
                Observed::Turn { node, actions } => process::on_turn(fleet, node, actions),
                Observed::Response { id, response, .. } => {
                    checks::on_response(fleet, id, &response);
                    calls::finish(fleet, id, Some(response));
                }
                _ => {}
            }
        }
        if !fleet.world.violations.is_empty() {
            return Err(fleet.world.violations.remove(0));
        }
        if !fleet.world.step(end) {
            return Ok(());
        }
        match fleet.world.signals.pop_front().and_then(|it| it.take()) {
            Some(Timer::Tick) => on_tick(fleet),
            Some(Timer::Stored(phase)) if fleet.runs(phase) => {
                process::finish_store(fleet, phase.node);
                process::poll(fleet, phase.node);
            }
            Some(Timer::Dial { from, peer }) => links::on_dial(fleet, from, peer),
            Some(Timer::Frame { connection, frame }) => links::on_frame(fleet, connection, frame),
            Some(Timer::Call { from, call }) => calls::on_call(fleet, from, *call),
            Some(Timer::Stored(_)) | None => {}
        }
    }
}

fn on_tick(fleet: &mut Fleet<'_>) {
    let pause = fleet.prng.span(Duration::ZERO, TICK_MAX);
    fleet.world.set_timer(pause, Timer::Tick);
    links::on_tick(fleet);
    calls::on_tick(fleet);
    for node in 0..fleet.world.size() {
        if process::input(fleet, node, |it, now| it.deadline() <= now) == Some(true) {
            process::poll(fleet, node);
        }
        if !fleet.is_idle && fleet.prng.chance(1, 40) {
            let is_write = fleet.prng.chance(7, 8);
            checks::request(fleet, node, is_write);
        }
    }
}

/// Returns the members' machines in random order.
pub(super) fn shuffled(fleet: &mut Fleet<'_>) -> Vec<usize> {
    let mut homes = fleet.homes.clone();
    homes.sort_by_cached_key(|_| fleet.prng.next());
    homes
}

pub(super) fn any(fleet: &mut Fleet<'_>, nodes: &[usize]) -> usize {
    fleet.prng.pick(nodes).copied().expect("the list of machines is not empty")
}

/// Stops a process gracefully, by killing it, or by cutting its power.
pub(super) fn stop(fleet: &mut Fleet<'_>, node: usize) {
    let how = fleet.prng.pick(&[Stop::Orderly, Stop::Kill, Stop::Power]).copied();
    process::stop(fleet, node, how.unwrap_or(Stop::Kill));
}

pub(super) fn wipe(fleet: &mut Fleet<'_>, node: usize) {
    stop(fleet, node);
    fleet.log(node, "wipe its disk");
    fleet.world.empty(node);
    let machine = fleet.at_mut(node);
    machine.record.clear();
    machine.truth = GroundTruth::default();
    machine.end = None;
    update_file(fleet, node);
}

/// Writes the current addresses to a machine's configuration, which takes effect at its next start.
pub(super) fn update_file(fleet: &mut Fleet<'_>, node: usize) {
    let file: Vec<String> = fleet.homes.iter().map(|it| fleet.at(*it).url.clone()).collect();
    if fleet.at(node).file != file {
        fleet.log(node, "update its configuration");
        fleet.at_mut(node).file = file;
    }
}

/// Gives a stopped machine a new address. Connections to the old address are either refused or time
/// out.
pub(super) fn readdress(fleet: &mut Fleet<'_>, node: usize, url: String) {
    let old = core::mem::replace(&mut fleet.at_mut(node).url, url);
    let reach = if fleet.prng.chance(1, 2) { Reach::Refused } else { Reach::Unresponsive };
    fleet.routes.set(&old, node, reach);
    fleet.world.counts.new_addresses += 1;
}

/// Isolates these machines from all others.
pub(super) fn isolate(fleet: &mut Fleet<'_>, side: &[usize]) {
    let others = Vec::from_iter((0..fleet.world.size()).filter(|it| !side.contains(it)));
    cut(fleet, side, &others);
}

pub(super) fn cut(fleet: &mut Fleet<'_>, side: &[usize], others: &[usize]) {
    fleet.routes.cuts_refuse = fleet.prng.chance(1, 4);
    fleet.world.counts.partitions += 1;
    let how = if fleet.routes.cuts_refuse { "refused" } else { "dropped" };
    for node in side {
        fleet.log(*node, &format!("partition it from {} (connections are {how})", names(others)));
        for other in others {
            fleet.routes.cut(*node, *other);
        }
    }
}

/// Heals all partitions, and cancels all scheduled crashes.
pub(super) fn heal(fleet: &mut Fleet<'_>) {
    fleet.transcript += &format!("\n  {} heal all partitions", fleet.world.now());
    fleet.routes.heal();
    for node in 0..fleet.world.size() {
        fleet.at_mut(node).stores_left = None;
        fleet.at_mut(node).boot_limit = None;
    }
}

fn names(nodes: &[usize]) -> String {
    Vec::from_iter(nodes.iter().copied().map(name)).join(" ")
}

/// Polls `look` until it returns true. A timeout is a violation.
pub(super) fn until(
    fleet: &mut Fleet<'_>,
    what: &str,
    mut look: impl FnMut(&mut Fleet<'_>) -> bool,
) -> EpisodeResult {
    for _ in 0..POLLS_MAX {
        if look(fleet) {
            fleet.transcript += &format!("\n  {} {what}", fleet.world.now());
            return Ok(());
        }
        wait(fleet, POLL_INTERVAL_MS, POLL_INTERVAL_MS)?;
    }
    Err(Violation::new("startup/live", format!("timed out waiting until {what}")))
}

/// Keeps these members running until each has served a write and a read. Address changes are only
/// confirmed while other members are missing.
pub(super) fn await_service(fleet: &mut Fleet<'_>, nodes: &[usize]) -> EpisodeResult {
    let began = fleet.world.now();
    until(fleet, &format!("these nodes serve requests: {}", names(nodes)), |fleet| {
        let mut is_done = true;
        for &node in nodes {
            process::start(fleet, node);
            if nodes.len() < fleet.params.members {
                maybe_confirm(fleet, node);
            }
            let GroundTruth { written_at, read_at, .. } = fleet.at(node).truth;
            if written_at < began || read_at < began {
                checks::request(fleet, node, written_at < began);
                is_done = false;
            }
        }
        is_done
    })
}

/// Runs the `member update` command that a waiting node suggests, if any.
pub(super) fn maybe_confirm(fleet: &mut Fleet<'_>, node: usize) {
    let id = fleet.world.hosts.at(node).id;
    let url = fleet.at(node).url.clone();
    let Some(process) = fleet.process(node) else { return };
    if process.startup.problems().iter().any(|it| advises_update(&it.hint, id.0, &url))
        && process.startup.confirm_move(id, &[url])
    {
        fleet.log(node, "confirm its new address");
        fleet.world.counts.confirmed_moves += 1;
        process::poll(fleet, node);
    }
}

/// Returns true if a hint suggests `member update` for this member and URL. Like the command, it
/// parses the ID as a number.
fn advises_update(hint: &str, id: u64, url: &str) -> bool {
    let Some((_, arguments)) = hint.split_once("member update ") else { return false };
    let Some((member, urls)) = arguments.split_once(" --peer-urls ") else { return false };
    u64::from_str_radix(member, 16) == Ok(id) && urls.starts_with(url)
}

/// Ends all faults, and waits for the original cluster to recover fully without any operator
/// command.
pub(super) fn settle(fleet: &mut Fleet<'_>) -> EpisodeResult {
    heal(fleet);
    let homes = fleet.homes.clone();
    until(fleet, "all members are voters and know each other's addresses", |fleet| {
        for node in &homes {
            process::start(fleet, *node);
            take_own_line(fleet, *node);
        }
        homes.iter().all(|node| knows_all(fleet, *node))
    })?;
    fleet.histories.identity = homes.iter().find_map(|it| fleet.identity(*it));
    await_service(fleet, &homes)
}

/// If the peers have added this server as a learner, requests the vote that its `zoo.cfg` assigns
/// to it.
fn take_own_line(fleet: &mut Fleet<'_>, node: usize) {
    let id = fleet.world.hosts.at(node).id;
    let position = node % fleet.params.members;
    if fleet
        .lane(node)
        .and_then(|it| it.metadata())
        .is_some_and(|it| it.members().has_role(id, Role::Learner))
        && let Some(own) = fleet.process(node).and_then(|it| it.settings.servers.get(position))
    {
        let change = Reconfiguration {
            version: None,
            joining: vec![own.clone()],
            leaving: Leaving::These(Vec::new()),
        };
        calls::request_as_node(fleet, node, MemberChange::Reconfigure(change));
    }
}

fn knows_all(fleet: &Fleet<'_>, node: usize) -> bool {
    let Some(lane) = fleet.lane(node).filter(|it| it.may_vote() && !it.is_under_repair()) else {
        return false;
    };
    let Some(metadata) = lane.metadata() else { return false };
    let members = metadata.members().shown();
    let is_known = |home: &usize| {
        let id = fleet.world.hosts.at(*home).id;
        let votes = |group| {
            lane.members(group).is_some_and(|it| it.votes(id) && it.voters().len() == members.len())
        };
        members.iter().any(|it| {
            it.id == id
                && it.role == Role::Voter
                && it.has_started()
                && it.peer_urls.contains(&fleet.at(*home).url)
        }) && lane.incarnation(id).is_some()
            && votes(GroupId::METADATA)
            && votes(GroupId::DEFAULT)
    };
    metadata.identity().is_some_and(|own| fleet.histories.identity.is_none_or(|it| it == own))
        && members.len() == fleet.homes.len()
        && fleet.homes.iter().all(is_known)
}
