//! The episodes in which each member has a single data directory. All except the first start with a
//! healthy cluster.

use super::dialects::TOKEN;
use super::fleet::{EpisodeResult, Fleet};
use super::operator::{
    any, await_service, cut, heal, isolate, maybe_confirm, readdress, shuffled, stop, until,
    update_file, wait, wipe,
};
use super::process::start;
use crate::params::Dialect;
use std::collections::BTreeSet;

/// Starts the empty machines in random order, with faults in between.
pub(super) fn bootstrap(fleet: &mut Fleet<'_>) -> EpisodeResult {
    let homes = shuffled(fleet);
    let initial_members = fleet.params.initial_members;
    if fleet.params.dialect == Dialect::Listed && initial_members >= 3 && fleet.prng.chance(1, 2) {
        // With a different token, the member cannot derive the initial voters and needs a new ID.
        let token = if fleet.prng.chance(1, 2) { TOKEN } else { "other" };
        fleet.late_member = Some((initial_members - 1, token));
        fleet.log(
            initial_members - 1,
            &format!("configure cluster state `existing` and token {token}"),
        );
    }
    for &node in &homes {
        start(fleet, node);
        pause(fleet)?;
        for _ in 0..fleet.prng.below(4) {
            disturb(fleet, &homes)?;
        }
        // Nobody else remembers the disk of a sole initial member.
        let is_forgotten =
            initial_members == 1 && fleet.world.hosts.iter().any(|it| it.disk.votes());
        // The others may still bootstrap based on a response from the lost disk, and then need a
        // majority without it.
        let is_spare =
            initial_members != 2 && fleet.world.counts.losses == 0 && fleet.late_member.is_none();
        if fleet.prng.chance(1, 4) && !is_forgotten && is_spare {
            let node = any(fleet, &homes);
            wipe(fleet, node);
        }
    }
    Ok(())
}

/// Waits for a random time on the order of a round trip, a discovery round or a timeout.
pub(super) fn pause(fleet: &mut Fleet<'_>) -> EpisodeResult {
    let max_ms = fleet.prng.pick(&[30, 200, 1_000, 1_000, 4_000]).copied().unwrap_or_default();
    wait(fleet, 0, max_ms)
}

/// Stops, starts, isolates or reconnects one of these machines, and then pauses.
pub(super) fn disturb(fleet: &mut Fleet<'_>, nodes: &[usize]) -> EpisodeResult {
    let node = any(fleet, nodes);
    match fleet.prng.below(10) {
        0 => stop(fleet, node),
        1 => isolate(fleet, &[node]),
        2 => {
            let other = any(fleet, &fleet.homes.clone());
            cut(fleet, &[node], &[other]);
        }
        3 | 4 => heal(fleet),
        5 | 6 => {
            stop(fleet, node);
            start_badly(fleet, node);
        }
        _ => nodes.iter().for_each(|it| start_badly(fleet, *it)),
    }
    pause(fleet)
}

/// Starts a process that may crash while booting or while writing its startup record.
fn start_badly(fleet: &mut Fleet<'_>, node: usize) {
    match fleet.prng.below(8) {
        0 | 1 => fleet.at_mut(node).stores_left = Some(fleet.prng.below(4)),
        2 => fleet.at_mut(node).boot_limit = Some(fleet.prng.below(24)),
        _ => {}
    }
    start(fleet, node);
}

/// Wipes a minority of the members, and restarts them with their usual flags.
pub(super) fn empty(fleet: &mut Fleet<'_>) -> EpisodeResult {
    let mut wiped = if fleet.prng.chance(1, 2) { fleet.homes.clone() } else { shuffled(fleet) };
    let kept = wiped.split_off(fleet.prng.between(1, (wiped.len() as u64 - 1) / 2) as usize);
    for &node in &wiped {
        wipe(fleet, node);
    }
    pause(fleet)?;
    if let [first, second] = wiped[..]
        && fleet.prng.chance(1, 2)
    {
        // The first node may bootstrap a new cluster, and the second can then reach both clusters.
        cut(fleet, &[first], &kept);
        start(fleet, first);
        wait(fleet, 0, 3_000)?;
        start(fleet, second);
        wait(fleet, 1_500, 5_000)?;
    }
    wiped.iter().for_each(|it| start_badly(fleet, *it));
    if fleet.prng.chance(2, 3) {
        // The partition may start before, between or after the first call and the first response.
        wait(fleet, 0, 600)?;
        isolate(fleet, &wiped);
        pause(fleet)?;
        if fleet.prng.chance(1, 2) {
            wiped.iter().for_each(|it| stop(fleet, *it));
        }
        wiped.iter().for_each(|it| start(fleet, *it));
        wait(fleet, 1_500, 5_000)?;
    }
    for _ in 0..fleet.prng.below(5) {
        disturb(fleet, &fleet.homes.clone())?;
    }
    heal(fleet);
    await_service(fleet, &kept)?;
    let member = any(fleet, &kept);
    let cluster = fleet.world.hosts.at(member).cluster;
    until(fleet, "the wiped nodes have rejoined", |fleet| {
        // A second cluster only has to stop on its own if it has the old cluster ID and no other
        // member has joined it. In all other cases, the operator wipes it.
        let is_given_up = |node: &usize| {
            let machine = fleet.at(*node);
            machine.truth.has_bootstrapped
                && (machine.end.is_some()
                    || wiped.len() > fleet.params.initial_members
                    || fleet.world.hosts.at(*node).cluster != cluster)
        };
        if wiped.iter().any(is_given_up) {
            wiped.iter().for_each(|it| wipe(fleet, *it));
        }
        let has_lost_seeds = fleet.params.dialect == Dialect::TwoSeeds
            && fleet.homes.iter().take(2).all(|it| wiped.contains(it));
        if has_lost_seeds && fleet.transcript.contains("add that member to --join") {
            fleet.params.dialect = Dialect::Expected;
            wiped.iter().for_each(|it| stop(fleet, *it));
        }
        wiped.iter().for_each(|it| start(fleet, *it));
        wiped.iter().all(|it| fleet.identity(*it) == fleet.histories.identity)
    })
}

/// Starts a new Consul server at a new address with the name of a lost member, without removing
/// that member first.
pub(super) fn reuse_name(fleet: &mut Fleet<'_>) -> EpisodeResult {
    let homes = fleet.homes.clone();
    let node = any(fleet, &homes);
    wipe(fleet, node);
    let url = fleet.routes.allocate(node);
    readdress(fleet, node, url);
    homes.iter().for_each(|it| update_file(fleet, *it));
    fleet.log(node, "reuse its name");
    start_badly(fleet, node);
    for _ in 0..fleet.prng.below(5) {
        pause(fleet)?;
        disturb(fleet, &homes)?;
    }
    Ok(())
}

/// Gives some or all members new addresses, or swaps their addresses. A minority may be down in the
/// meantime.
pub(super) fn change_addresses(fleet: &mut Fleet<'_>) -> EpisodeResult {
    let mut present = shuffled(fleet);
    let spare = (present.len() as u64 - 1) / 2;
    let gone = present.split_off(present.len() - fleet.prng.between(0, spare) as usize);
    for &node in &gone {
        stop(fleet, node);
        pause(fleet)?;
    }
    let mut moved = present.clone();
    moved.truncate(fleet.prng.between(1, present.len() as u64) as usize);
    let stopped = if fleet.prng.chance(1, 3) { &present } else { &moved };
    let is_at_once = fleet.prng.chance(1, 2);
    for &node in stopped {
        stop(fleet, node);
        if !is_at_once {
            pause(fleet)?;
        }
    }
    // These configurations list only the first members, which may be down.
    let has_no_list = matches!(fleet.params.dialect, Dialect::Invited | Dialect::TwoSeeds)
        && !gone.is_empty()
        && moved == present;
    let swaps = moved.len() > 1 && (has_no_list || fleet.prng.chance(1, 2));
    let mut urls = Vec::from_iter(moved.iter().map(|it| fleet.at(*it).url.clone()));
    urls.rotate_left(1);
    for (&node, url) in moved.iter().zip(urls) {
        let url = if swaps { url } else { fleet.routes.allocate(node) };
        readdress(fleet, node, url);
    }
    if moved == present && !swaps || fleet.prng.chance(1, 2) {
        present.iter().chain(&gone).for_each(|it| update_file(fleet, *it));
    }
    for node in shuffled(fleet).into_iter().filter(|it| stopped.contains(it)) {
        pause(fleet)?;
        start_badly(fleet, node);
    }
    if !gone.is_empty() && fleet.prng.chance(1, 3) {
        confirm_one_by_one(fleet, &moved)?;
    }
    await_service(fleet, &present)
}

/// Confirms each member's address change while the others are down.
fn confirm_one_by_one(fleet: &mut Fleet<'_>, moved: &[usize]) -> EpisodeResult {
    moved.iter().for_each(|it| stop(fleet, *it));
    for &node in moved {
        start(fleet, node);
        wait(fleet, 3_500, 4_000)?;
        maybe_confirm(fleet, node);
        pause(fleet)?;
        stop(fleet, node);
    }
    Ok(())
}

/// Repeatedly changes member addresses during crashes and partitions. Addresses that were released
/// earlier may be reused.
pub(super) fn storm(fleet: &mut Fleet<'_>) -> EpisodeResult {
    let homes = fleet.homes.clone();
    let mut moved = BTreeSet::new();
    let mut free = Vec::new();
    for _ in 0..fleet.prng.between(4, 14) {
        if fleet.prng.chance(2, 3) {
            disturb(fleet, &homes)?;
            continue;
        }
        let node = any(fleet, &homes);
        stop(fleet, node);
        let used = free.pop().filter(|_| fleet.prng.chance(1, 2));
        let url = used.unwrap_or_else(|| fleet.routes.allocate(node));
        free.push(fleet.at(node).url.clone());
        readdress(fleet, node, url);
        moved.insert(node);
        if fleet.prng.chance(1, 2) {
            homes.iter().for_each(|it| update_file(fleet, *it));
        }
        start_badly(fleet, node);
        pause(fleet)?;
    }
    // The members find each other through a member that has not moved. If all have moved, they need
    // updated configuration files.
    if moved.len() == homes.len() {
        for node in homes {
            stop(fleet, node);
            update_file(fleet, node);
        }
    }
    Ok(())
}
