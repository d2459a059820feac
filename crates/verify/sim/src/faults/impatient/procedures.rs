//! The operator's procedures. Each starts and ends with all voters running, and waits only for the
//! signal that allows its next step.

use super::console::{Console, Outcome};
use super::inventory::MemberState;
use super::signals::{self, Probe};
use super::stores::Store;
use crate::hardware::host::peer_url;
use crate::workload::generate;
use base::NodeId;
use base::limits::{REPLICAS_DEFAULT, VOTERS_MAX};
use core::time::Duration;
use model::servers::{Leaving, Reconfiguration, Server};
use node::event::{Body, MemberChange, Response, StateQuery};

type Procedure = fn(&mut Console<'_>) -> Outcome;

/// Performs a random procedure that is possible at the current cluster size.
pub(super) fn any(console: &mut Console<'_>) -> Outcome {
    let voters = console.voters().len();
    let mut possible: Vec<Procedure> = vec![restart_all];
    if voters < VOTERS_MAX.min(console.world.size() - 1) {
        possible.extend([grow as Procedure; 7]);
    }
    if voters >= 2 {
        possible.extend([shrink, shrink, demote] as [Procedure; 3]);
    }
    // A drain is rejected if it would leave a keyspace with fewer than the default number of
    // replicas.
    let has_replicas = console.params.has_consul || console.params.has_shards;
    if voters > if has_replicas { REPLICAS_DEFAULT } else { 1 } {
        possible.extend([drain as Procedure; 2]);
    }
    if voters >= 3 {
        possible.extend([remove_dead, shrink_after_loss, empty, empty] as [Procedure; 4]);
    }
    if voters >= 3 && voters < console.world.size() {
        possible.extend([replace as Procedure; 2]);
    }
    let delay = console.prng.span(Duration::ZERO, console.world.params.election * 2);
    console.restart_at = console.prng.chance(1, 5).then_some(console.world.now() + delay);
    console.prng.pick(&possible).expect("a restart is always possible")(console)?;
    // Usually test the signal now. Otherwise the next procedure tests it by relying on it.
    if console.prng.chance(3, 4) {
        stop_minority(console)?;
    }
    Ok(())
}

/// Stops as many voters as a random store can tolerate, waits for writes to succeed, and restarts
/// the voters.
fn stop_minority(console: &mut Console<'_>) -> Outcome {
    let store = console.prng.pick(&console.writers).map_or(Store::Default, |it| it.store);
    let mut stopped = Vec::new();
    loop {
        let node = console.any_voter();
        let mut up = console.world.up();
        up.retain(|it| *it != node);
        if ![Store::Default, store].iter().all(|it| console.inventory.must_serve(*it, &up)) {
            break;
        }
        console.stop(node);
        stopped.push(node);
    }
    console.await_writes()?;
    stopped.into_iter().for_each(|node| console.start(node));
    Ok(())
}

fn restart_all(console: &mut Console<'_>) -> Outcome {
    let is_rolling = console.prng.chance(1, 2);
    for node in console.voters() {
        console.stop(node);
        console.start(node);
        if is_rolling {
            await_green(console, node)?;
        }
    }
    Ok(())
}

/// Adds a voter in one of five ways.
fn grow(console: &mut Console<'_>) -> Outcome {
    let node = free_machine(console);
    let peer_urls = vec![peer_url(node)];
    let way = console.prng.below(5);
    let addition = match way {
        0 => MemberChange::Add { peer_urls, learner: false },
        1 => MemberChange::Join { peer_urls },
        2 => MemberChange::Add { peer_urls, learner: true },
        _ => put_server(node, node as u64, way == 3),
    };
    add(console, node, addition)?;
    let promotion = match way {
        0 | 1 => None,
        2 => Some(MemberChange::Promote(console.world.hosts.at(node).id)),
        3 => Some(put_server(node, node as u64, false)),
        // With `reconfig`, the response may arrive before the new server has started.
        _ => None,
    };
    if console.prng.chance(1, 2) {
        // The operator knows the store's size and the link's bandwidth, so it knows that the copy
        // cannot be complete yet.
        let span = console.prng.span(Duration::ZERO, console.params.copy_time * 9 / 10);
        let mut probes = vec![signals::listed_as_voter(node, None)];
        probes.extend(promotion.clone().map(signals::reply));
        if let Some(response) = console.poll_for(span, probes)? {
            console.log(node, response.meaning);
            let what =
                "a learner was promoted before it could have finished copying the data".to_owned();
            return Err(crate::record::Violation::new("impatient/change", what));
        }
        console.log(node, "the node is still copying data");
        console.stop(node);
        stop_minority(console)?;
        let up = console.world.up();
        let is_spare = console.writers.iter().all(|it| console.inventory.must_serve(it.store, &up));
        if is_spare && console.prng.chance(1, 3) {
            return remove(console, node);
        }
        console.start(node);
    }
    match promotion {
        Some(change) => promote(console, node, change),
        None => await_vote(console, node, None),
    }
}

fn shrink(console: &mut Console<'_>) -> Outcome {
    let node = console.any_voter();
    remove(console, node)
}

fn remove_dead(console: &mut Console<'_>) -> Outcome {
    let node = console.any_voter();
    console.stop(node);
    remove(console, node)
}

/// Requests the removal of a live voter at the same moment as another voter fails, and then follows
/// the advice to remove the failed voter.
fn shrink_after_loss(console: &mut Console<'_>) -> Outcome {
    let leaving = console.any_voter();
    let change = removal(console, leaving)?;
    let leaving_id = console.world.hosts.at(leaving).id;
    console.inventory.members.insert(leaving, MemberState::Leaving);
    let lost = console.any_voter();
    console.stop(lost);
    console.log(leaving, &format!("requesting {}", describe_change(&change)));
    console.world.invariants.voters.on_removal_requested();
    console.poll_for(console.world.params.election * 3, vec![signals::reply(change)])?;
    console.await_writes()?;
    remove_by(console, lost, MemberChange::Remove(console.world.hosts.at(lost).id))?;
    remove_by(console, leaving, MemberChange::Remove(leaving_id))
}

/// Drains a voter, stops it if the others form a majority, and removes it.
fn drain(console: &mut Console<'_>) -> Outcome {
    let node = console.any_voter();
    let id = console.world.hosts.at(node).id;
    console.log(node, "draining");
    console.await_signal(node, vec![signals::reply(MemberChange::Drain(id))])?;
    console.inventory.members.insert(node, MemberState::Drained);
    if console.voters().len() >= 2 {
        console.stop(node);
    }
    stop_minority(console)?;
    remove(console, node)
}

/// Demotes a voter to an observer and stops it. The member is then either removed or promoted
/// again.
fn demote(console: &mut Console<'_>) -> Outcome {
    let node = console.any_voter();
    let number = server_number(console, node)?;
    console.log(node, "demoting to observer");
    console.world.invariants.voters.on_removal_requested();
    console.await_signal(node, vec![signals::reply(put_server(node, number, true))])?;
    console.inventory.members.insert(node, MemberState::NonVoter);
    console.stop(node);
    stop_minority(console)?;
    console.start(node);
    if console.prng.chance(1, 2) {
        return remove(console, node);
    }
    await_green(console, node)?;
    promote(console, node, put_server(node, number, false))
}

/// Wipes the disk of one voter, or of two in a row.
fn empty(console: &mut Console<'_>) -> Outcome {
    for _ in 0..console.prng.between(1, 2) {
        let node = console.any_voter();
        let former = console.world.hosts.at(node).id;
        let has_initial_members = console.world.counts.losses + console.world.counts.removals == 0;
        console.log(node, "wiping its disk");
        console.world.empty(node);
        console.inventory.members.insert(node, MemberState::Wiped);
        // Once the IDs derived from its flags are outdated, a real node fetches the member list
        // from a peer. The only initial member of a cluster needs `--join`, or it would bootstrap a
        // new cluster.
        if has_initial_members && console.params.initial_members > 1 {
            console.start(node);
        } else {
            start_as_listed(console, node, Vec::new())?;
        }
        await_vote(console, node, Some(former))?;
    }
    Ok(())
}

/// Stops a voter permanently and starts a new member, which must take over its vote.
fn replace(console: &mut Console<'_>) -> Outcome {
    let old = console.any_voter();
    let new = free_machine(console);
    console.stop(old);
    let peer_urls = vec![peer_url(new)];
    let addition = MemberChange::Join { peer_urls };
    add(console, new, addition)?;
    await_vote(console, new, None)?;
    console.inventory.members.insert(old, MemberState::NonVoter);
    stop_minority(console)?;
    remove(console, old)
}

pub(super) fn free_machine(console: &Console<'_>) -> usize {
    let mut machines = 0..console.world.size();
    machines.find(|it| !console.inventory.members.contains_key(it)).expect("a machine is free")
}

pub(super) fn add(console: &mut Console<'_>, node: usize, change: MemberChange) -> Outcome {
    console.log(node, &format!("requesting {}", describe_change(&change)));
    start_as_listed(console, node, vec![signals::reply(change)])?;
    console.inventory.members.insert(node, MemberState::Joining);
    Ok(())
}

/// Starts an empty machine with the ID that a response or the member list assigns to it.
fn start_as_listed(console: &mut Console<'_>, node: usize, mut probes: Vec<Probe>) -> Outcome {
    loop {
        probes.push(signals::listed(node));
        let response = console.poll(core::mem::take(&mut probes))?.response;
        if let Response::Members(members) | Response::Joined { members, .. } = response
            && let Some(member) = signals::member_on(&members, node)
        {
            console.log(node, &format!("starting as member {}", member.id));
            console.world.join(node, member.id, &members);
            return Ok(());
        }
    }
}

fn promote(console: &mut Console<'_>, node: usize, change: MemberChange) -> Outcome {
    console.log(node, &format!("requesting {}", describe_change(&change)));
    let mut probes = vec![signals::reply(change)];
    if console.prng.chance(1, 2) {
        probes.push(signals::listed_as_voter(node, None));
    }
    console.await_signal(node, probes)?;
    console.inventory.members.insert(node, MemberState::Voter);
    Ok(())
}

/// Waits for one of the signals that indicate that a new member is a voter.
fn await_vote(console: &mut Console<'_>, node: usize, former: Option<NodeId>) -> Outcome {
    if console.prng.chance(1, 4) {
        console.await_signal(node, vec![signals::listed_as_voter(node, former)])?;
    } else {
        await_green(console, node)?;
    }
    console.inventory.members.insert(node, MemberState::Voter);
    Ok(())
}

/// Waits for the node itself to report that it is ready or healthy.
fn await_green(console: &mut Console<'_>, node: usize) -> Outcome {
    if console.prng.chance(1, 3) {
        return console.await_ready(node);
    }
    let store = console.prng.pick(&console.writers).map_or(Store::Default, |it| it.store);
    console.await_signal(node, vec![signals::healthy(node, store)])
}

fn remove(console: &mut Console<'_>, node: usize) -> Outcome {
    let change = removal(console, node)?;
    remove_by(console, node, change)
}

/// Returns a random kind of removal request: ZooKeeper `reconfig`, Consul `leave` or
/// `member remove`.
fn removal(console: &mut Console<'_>, node: usize) -> Outcome<MemberChange> {
    let id = console.world.hosts.at(node).id;
    Ok(match console.prng.below(4) {
        0 => {
            let leaving = Leaving::These(vec![server_number(console, node)?]);
            MemberChange::Reconfigure(Reconfiguration {
                version: None,
                joining: Vec::new(),
                leaving,
            })
        }
        1 if console.voters().contains(&node) => MemberChange::Retire { node: id, kept: 1 },
        _ => MemberChange::Remove(id),
    })
}

/// Removes a member, and destroys its machine as soon as the response or the member list allows.
pub(super) fn remove_by(console: &mut Console<'_>, node: usize, change: MemberChange) -> Outcome {
    // The response to `Retire` only confirms that the removal has started, and is not visible to
    // clients.
    let is_retiring = matches!(change, MemberChange::Retire { .. });
    console.log(node, &format!("requesting {}", describe_change(&change)));
    console.world.invariants.voters.on_removal_requested();
    if let Some(standing @ MemberState::Voter) = console.inventory.members.get_mut(&node) {
        *standing = MemberState::Leaving;
    }
    let mut reply = signals::reply(change);
    if console.world.up().contains(&node) && console.prng.chance(1, 3) {
        console.log(node, "sending the request to the member that is being removed");
        reply = reply.at(node);
    }
    let mut probes = vec![reply];
    if is_retiring || console.prng.chance(1, 3) {
        probes.push(signals::unlisted(node));
    }
    console.await_signal(node, probes)?;
    if is_retiring {
        console.await_signal(node, vec![signals::unlisted(node)])?;
    }
    console.inventory.members.remove(&node);
    console.log(node, "destroying the machine");
    if !console.world.hosts.at(node).wiped {
        console.world.wipe(node);
    }
    Ok(())
}

/// Returns a change that adds or updates a machine's server line, like ZooKeeper's `reconfig`
/// command.
fn put_server(node: usize, number: u64, is_observer: bool) -> MemberChange {
    let server = Server { number, peer_url: peer_url(node), is_observer, details: String::new() };
    MemberChange::Reconfigure(Reconfiguration {
        version: None,
        joining: vec![server],
        leaving: Leaving::These(Vec::new()),
    })
}

fn server_number(console: &mut Console<'_>, node: usize) -> Outcome<u64> {
    let number = move |response: &Response| {
        let Response::Servers(list) = response else { return None };
        list.servers.iter().find(|it| it.peer_url == peer_url(node)).map(|it| it.number)
    };
    let request = generate::of_cluster(Body::Read(StateQuery::Servers));
    let probe = Probe::new("the member has a server ID", request, move |it| number(it).is_some());
    Ok(number(&console.poll(vec![probe])?.response).unwrap_or_default())
}

/// Returns the name of the command that requests a change, for the transcript.
const fn describe_change(change: &MemberChange) -> &'static str {
    match change {
        MemberChange::Add { learner: true, .. } => "`member add --learner`",
        MemberChange::Add { .. } => "`member add`",
        MemberChange::Join { .. } => "a join",
        MemberChange::Promote(_) => "`member promote`",
        MemberChange::Remove(_) => "`member remove`",
        MemberChange::Retire { .. } => "a Consul `leave`",
        MemberChange::Reconfigure(_) => "a ZooKeeper `reconfig`",
        _ => "a membership change",
    }
}
