//! The episodes in which a member's data directory is cloned. They avoid the cases that
//! docs/design/membership.md lists as undetectable.

use super::episodes::{disturb, pause};
use super::fleet::{EpisodeResult, Fleet, GroundTruth, Provenance};
use super::operator::{
    any, await_service, cut, heal, isolate, readdress, shuffled, stop, until, wait, wipe,
};
use super::process::start;
use crate::hardware::disk::Crash;
use crate::record::name;
use startup::End;

/// Returns the other machine that belongs to the same member.
fn spare_of(fleet: &Fleet<'_>, node: usize) -> usize {
    (node + fleet.params.members) % fleet.world.size()
}

/// Copies a snapshot of a disk to the member's spare machine, gives that machine a new address, and
/// returns it.
fn take_copy(fleet: &mut Fleet<'_>, original: usize) -> usize {
    let copy = spare_of(fleet, original);
    fleet.log(original, &format!("copy its disk to {}", name(copy)));
    let mut disk = fleet.world.hosts.at(original).disk.clone();
    disk.crash(Crash::Power, &mut fleet.prng);
    fleet.world.hosts.at_mut(copy).disk.restore(disk);
    fleet.at_mut(copy).record = fleet.at(original).record.clone();
    fleet.at_mut(copy).file = fleet.at(original).file.clone();
    fleet.at_mut(copy).url = fleet.routes.allocate(copy);
    fleet.at_mut(copy).truth = GroundTruth::default();
    fleet.at_mut(copy).truth.provenance = Provenance::Copy;
    fleet.at_mut(copy).truth.has_bootstrapped = fleet.at(original).truth.has_bootstrapped;
    copy
}

fn is_rejected(fleet: &Fleet<'_>, node: usize) -> bool {
    matches!(fleet.at(node).end, Some(End::Rejected(_)))
}

/// Keeps starting a copy until it exits as rejected, and then wipes it.
fn await_rejection(fleet: &mut Fleet<'_>, copy: usize) -> EpisodeResult {
    until(fleet, &format!("{} is rejected as a copy", name(copy)), |fleet| {
        start(fleet, copy);
        is_rejected(fleet, copy)
    })?;
    wipe(fleet, copy);
    Ok(())
}

/// Starts a stale copy, after all peers have seen the original make further progress.
pub(super) fn start_stale(fleet: &mut Fleet<'_>) -> EpisodeResult {
    let mut others = shuffled(fleet);
    let original = others.remove(0);
    let copy = take_copy(fleet, original);
    if fleet.prng.chance(1, 3) {
        stop(fleet, original);
    }
    await_service(fleet, &fleet.homes.clone())?;
    wait(fleet, 300, 600)?;
    stop(fleet, original);
    let mut disturbed = vec![copy];
    if fleet.prng.chance(2, 3) {
        // The peers persist a member's progress once it becomes unresponsive. From then on they
        // must reject the copy, even if their configuration lists its address.
        wait(fleet, 2_500, 3_000)?;
        disturbed.extend(&others);
        if fleet.prng.chance(1, 2) {
            let position = original % fleet.params.members;
            let url = fleet.at(copy).url.clone();
            for &node in &others {
                stop(fleet, node);
                fleet.at_mut(node).file.splice(position..=position, [url.clone()]);
            }
        }
    }
    for _ in 0..fleet.prng.below(6) {
        disturb(fleet, &disturbed)?;
    }
    heal(fleet);
    others.iter().for_each(|it| start(fleet, *it));
    await_rejection(fleet, copy)
}

/// Starts a copy where only lagging voters can see it. For example, A and B commit entries, B
/// stops, and the lagging C is contacted by a stale copy of B.
pub(super) fn meet_lagging_voters(fleet: &mut Fleet<'_>) -> EpisodeResult {
    let mut current = shuffled(fleet);
    let mut behind = current.split_off(current.len() / 2 + 1);
    let original = any(fleet, &current);
    behind.push(spare_of(fleet, original));
    if fleet.prng.chance(1, 2) {
        behind.iter().for_each(|it| stop(fleet, *it));
    }
    isolate(fleet, &behind);
    pause(fleet)?;
    let copy = take_copy(fleet, original);
    if fleet.prng.chance(1, 2) {
        start(fleet, copy);
    }
    await_service(fleet, &current)?;
    wait(fleet, 300, 600)?;
    stop(fleet, original);
    current.retain(|it| *it != original);
    heal(fleet);
    isolate(fleet, &current);
    behind.iter().for_each(|it| start(fleet, *it));
    wait(fleet, 3_000, 7_000)?;
    if fleet.prng.chance(1, 2) {
        start(fleet, original);
        pause(fleet)?;
    }
    heal(fleet);
    await_rejection(fleet, copy)
}

/// Starts a fresh copy of one disk, or of all disks, while the originals are still running.
pub(super) fn start_beside_originals(fleet: &mut Fleet<'_>) -> EpisodeResult {
    let homes = fleet.homes.clone();
    let mut copies = Vec::new();
    if homes.len() == 1 || fleet.prng.chance(1, 2) {
        copies.extend(homes.iter().map(|it| take_copy(fleet, *it)));
        let file = Vec::from_iter(copies.iter().map(|it| fleet.at(*it).url.clone()));
        copies.iter().for_each(|it| fleet.at_mut(*it).file.clone_from(&file));
    } else {
        let original = any(fleet, &homes);
        copies.push(take_copy(fleet, original));
        // The copy can still reach either the original or the peers that are in contact with it.
        match fleet.prng.below(3) {
            0 => cut(fleet, &copies, &[original]),
            1 => cut(fleet, &[original], &homes),
            _ => {}
        }
    }
    if fleet.prng.chance(1, 2) {
        pause(fleet)?;
    }
    copies.iter().for_each(|it| start(fleet, *it));
    copies.iter().try_for_each(|it| await_rejection(fleet, *it))?;
    let processes = homes.iter().flat_map(|it| &fleet.at(*it).process);
    let problems = Vec::from_iter(processes.flat_map(|it| it.startup.problems()));
    for copy in copies {
        if !problems
            .iter()
            .any(|it| it.what.starts_with("a copy of") && it.what.contains(&fleet.at(copy).url))
        {
            fleet.fail("startup/copy", copy, "was rejected as a copy, but no member reports that");
        }
    }
    Ok(())
}

/// Starts two identical data directories of a stopped member. Exactly one of them must be admitted.
pub(super) fn race(fleet: &mut Fleet<'_>) -> EpisodeResult {
    let original = any(fleet, &fleet.homes.clone());
    stop(fleet, original);
    let mut rivals = [original, take_copy(fleet, original)];
    fleet.at_mut(original).truth.provenance = Provenance::Rival;
    if fleet.prng.chance(1, 2) {
        let url = fleet.routes.allocate(original);
        readdress(fleet, original, url);
    }
    if fleet.prng.chance(1, 2) {
        rivals.reverse();
    }
    let [first, second] = rivals;
    if fleet.prng.chance(1, 2) {
        cut(fleet, &[first], &[second]);
    }
    for node in rivals {
        fleet.at_mut(node).truth.provenance = Provenance::Rival;
        pause(fleet)?;
        start(fleet, node);
    }
    let began = fleet.world.now();
    let requests_help = |fleet: &Fleet<'_>, node| {
        let problems = fleet.at(node).process.iter().flat_map(|it| it.startup.problems());
        problems.into_iter().any(|it| it.hint.contains("stop one of the two"))
    };
    until(fleet, "one of the two copies is rejected, or both wait for the operator", |fleet| {
        rivals.iter().any(|it| is_rejected(fleet, *it))
            || rivals.iter().all(|it| requests_help(fleet, *it))
    })?;
    if rivals.iter().all(|it| fleet.at(*it).truth.written_at >= began) {
        fleet.fail("startup/copy", first, "and another copy of the same member both served writes");
    }
    let [winner, loser] = if is_rejected(fleet, first) { [second, first] } else { rivals };
    let position = original % fleet.params.members;
    fleet.homes.splice(position..=position, [winner]);
    fleet.at_mut(winner).truth.provenance = Provenance::Original;
    wipe(fleet, loser);
    Ok(())
}
