//! Drives the startup logic and the lane of one process, as the server's runtime does.

use super::fleet::{Call, Fleet, Phase, Process, STORE_TIME_MAX, Timer};
use super::routes::Reach;
use super::sockets::{relocate, send, send_frame};
use super::{checks, dialects};
use crate::hardware::disk::{Crash, Moment};
use crate::record::describe;
use base::{GroupId, Time};
use core::time::Duration;
use node::event;
use node::event::{Event, Halt};
use node::lane::boot::Origin;
use startup::{BootPlan, FoundDirectory, LaneView, StartAction, StartRecord, Startup};
use std::collections::BTreeMap;

/// The maximum wall clock skew between two process starts, in milliseconds.
const WALL_SKEW_MS: u64 = 20_000;

/// The way in which a process stops.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stop {
    /// A graceful shutdown, which persists the startup record first.
    Orderly,
    Kill,
    /// A power loss, after which connections to the address time out.
    Power,
}

/// Starts a process, unless one is already running.
pub(super) fn start(fleet: &mut Fleet<'_>, node: usize) {
    if fleet.phase(node).is_some() {
        return;
    }
    let position = node % fleet.params.members;
    let url = fleet.at(node).url.clone();
    let mut file = fleet.at(node).file.clone();
    file.splice(position..=position, [url.clone()]);
    fleet.log(node, &format!("starts at {url}"));
    let is_first = fleet.histories.identity.is_none();
    let mut settings =
        dialects::settings(fleet.params, fleet.world.params.protocol, &file, position, is_first);
    if let Some((_, token)) = fleet.late_member.filter(|it| is_first && it.0 == node) {
        settings.config.policy.permission = startup::BootstrapMode::Never;
        settings.config.token = token.into();
    }
    let host = fleet.world.hosts.at_mut(node);
    host.wiped = false;
    host.disk.reopen();
    host.options.name.clone_from(&settings.config.name);
    host.options.token.clone_from(&settings.config.token);
    host.options.members.clone_from(&settings.config.initial_members);
    host.options.servers.clone_from(&settings.servers);
    host.options.listed_as = None;
    host.options.joining = None;
    let record = StartRecord::decode(&fleet.at(node).record);
    let directory = FoundDirectory { origin: fleet.origin(node), record, is_former: false };
    let wall_ms =
        fleet.world.now().since(Time::ZERO).as_millis() as u64 + fleet.prng.below(WALL_SKEW_MS);
    let own = startup::ProcessIdentity { nonce: fleet.prng.next(), wall_ms };
    fleet.at_mut(node).process = Some(Process {
        phase: Phase { node, number: fleet.world.number() },
        startup: Startup::new(settings.config.clone(), directory, own, fleet.clock(node)),
        settings,
        origin: None,
        peers: Vec::new(),
        remotes: BTreeMap::new(),
        storing: None,
        viewed_at: Time::ZERO,
        viewed_index: None,
    });
    fleet.at_mut(node).end = None;
    fleet.routes.set(&url, node, Reach::Process(node));
    fleet.world.counts.restarts += 1;
    poll(fleet, node);
}

/// Stops the process, if one is running.
pub(super) fn stop(fleet: &mut Fleet<'_>, node: usize, how: Stop) {
    let Some(process) = fleet.at_mut(node).process.take() else { return };
    let event = match how {
        Stop::Orderly => "shuts down",
        Stop::Kill => "is killed",
        Stop::Power => "loses power",
    };
    fleet.log(node, event);
    if how == Stop::Orderly && process.origin.is_some() {
        fleet.at_mut(node).record = process.startup.record().encode();
    } else if let Some(record) = process.storing.filter(|_| fleet.prng.chance(1, 2)) {
        fleet.at_mut(node).record = record.encode();
    }
    let crash = if how == Stop::Power { Crash::Power } else { Crash::Kill };
    fleet.world.faults().crash(node, crash, Moment::Now);
    let url = fleet.at(node).url.clone();
    fleet.routes.set(
        &url,
        node,
        if how == Stop::Power { Reach::Unresponsive } else { Reach::Refused },
    );
    checks::on_stopped(fleet, node);
}

/// Passes an input to the startup logic. The caller must call [`poll`] afterwards.
pub(super) fn input<T>(
    fleet: &mut Fleet<'_>,
    node: usize,
    input: impl FnOnce(&mut Startup, Time) -> T,
) -> Option<T> {
    let now = fleet.clock(node);
    Some(input(&mut fleet.process(node)?.startup, now))
}

/// Performs the pending startup actions.
pub(super) fn poll(fleet: &mut Fleet<'_>, node: usize) {
    let Some(phase) = fleet.phase(node) else { return };
    for action in input(fleet, node, Startup::poll).unwrap_or_default() {
        perform(fleet, phase, action);
    }
    checks::check_fence(fleet, node);
}

fn perform(fleet: &mut Fleet<'_>, phase: Phase, action: StartAction) {
    if !fleet.runs(phase) {
        return;
    }
    let node = phase.node;
    match action {
        StartAction::Resolve => send(fleet, phase, Call::Resolve),
        StartAction::Query { url, question } => {
            let requested = fleet.clock(node);
            send(fleet, phase, Call::Query { url, requested, question });
        }
        StartAction::List(url) => send(fleet, phase, Call::Seed { url, adds: false }),
        StartAction::Add(url) => send(fleet, phase, Call::Seed { url, adds: true }),
        StartAction::Store(record) => {
            fleet.process(node).expect("the process is running").storing = Some(record);
            let time = fleet.prng.span(Duration::ZERO, STORE_TIME_MAX);
            fleet.world.set_timer(time, Timer::Stored(phase));
        }
        StartAction::UpdateLane(it) => fleet.world.deliver(node, Event::StartStatus(it.into())),
        StartAction::Relink => {
            for remote in fleet.process(node).expect("the process is running").remotes.values_mut()
            {
                remote.url = None;
            }
            relocate(fleet, node);
        }
        StartAction::Redial => relocate(fleet, node),
        StartAction::Log(_, line) => fleet.log(node, &line),
        StartAction::Boot(plan) => boot(fleet, node, plan),
        StartAction::End(end) => {
            fleet.log(node, &format!("exits: {}", checks::describe_end(&end)));
            checks::on_end(fleet, node, &end);
            stop(fleet, node, Stop::Orderly);
            fleet.at_mut(node).end = Some(end);
        }
    }
}

/// Completes the write of the startup record, or crashes the process if a crash is scheduled.
pub(super) fn finish_store(fleet: &mut Fleet<'_>, node: usize) {
    let machine = fleet.at_mut(node);
    let crashes = machine.stores_left == Some(0);
    machine.stores_left = machine.stores_left.and_then(|it| it.checked_sub(1));
    if crashes {
        fleet.world.counts.in_sync += 1;
        fleet.log(node, "crashes while writing its startup record");
        stop(fleet, node, Stop::Power);
    } else if let Some(process) = &mut machine.process
        && let Some(record) = process.storing.take()
    {
        machine.record = record.encode();
        process.startup.on_stored(true);
    }
}

fn boot(fleet: &mut Fleet<'_>, node: usize, plan: BootPlan) {
    let phase = Phase { node, number: fleet.world.number() };
    let machine = fleet.at_mut(node);
    let limit = machine.boot_limit.take();
    let process = machine.process.as_mut().expect("the process is running");
    process.phase = phase;
    process.remotes.clear();
    if process.origin.take().is_some() {
        machine.record = process.startup.record().encode();
    }
    let known_peers = process.startup.known_peers();
    fleet.world.faults().crash(node, Crash::Kill, Moment::Now);
    let options = &mut fleet.world.hosts.at_mut(node).options;
    options.known_peers = known_peers;
    match plan {
        BootPlan::AsConfigured => {}
        BootPlan::At(_) => unreachable!("simulated configurations have no wildcard addresses"),
        BootPlan::Bootstrap { members, listed_as } => {
            options.members = members;
            options.listed_as = Some(listed_as);
        }
        BootPlan::Join { joining, token } => {
            options.joining = Some(joining);
            if let Some(token) = token {
                options.token = token;
            }
        }
    }
    fleet.world.start(node, limit);
    match fleet.origin(node).filter(|_| fleet.lane(node).is_some()) {
        Some(origin) => clear(fleet, phase, origin),
        None => stop(fleet, node, Stop::Kill),
    }
}

/// Hands a newly booted lane to the startup logic. As in the server, the first startup records are
/// written before the lane's first turn.
fn clear(fleet: &mut Fleet<'_>, phase: Phase, origin: Origin) {
    let node = phase.node;
    let role = if origin.has_joined { "joining member" } else { "initial member" };
    fleet.log(node, &format!("boots as {role} {} of cluster {}", origin.node, origin.cluster));
    let now = fleet.clock(node);
    let mut out = Vec::new();
    let mut process = fleet.at_mut(node).process.take().expect("the process is running");
    let host = fleet.world.hosts.at_mut(node);
    process.peers = origin.members.iter().filter(|it| it.id != origin.node).cloned().collect();
    process.origin = Some(origin.clone());
    process.startup.on_booted(
        now,
        origin,
        host.lane.as_mut().expect("the lane has booted"),
        &mut out,
    );
    fleet.at_mut(node).process = Some(process);
    let mut later = vec![StartAction::Redial];
    while let Some(actions) = input(fleet, node, Startup::poll).filter(|it| !it.is_empty()) {
        for action in actions {
            let Some(lane) = &mut fleet.world.hosts.at_mut(node).lane else { return };
            match action {
                StartAction::Store(record) => {
                    fleet.process(node).expect("the process is running").storing = Some(record);
                    finish_store(fleet, node);
                }
                StartAction::UpdateLane(it) => {
                    lane.step(now, Event::StartStatus(it.into()), &mut out)
                }
                other => later.push(other),
            }
        }
    }
    if fleet.runs(phase) {
        fleet.world.pass_to_script(node, out);
    }
    for action in later {
        perform(fleet, phase, action);
    }
}

/// Performs the actions of a turn that the world has left to the script.
pub(super) fn on_turn(fleet: &mut Fleet<'_>, node: usize, actions: Vec<event::Action>) {
    let now = fleet.clock(node);
    let Some(lane) = fleet.lane(node) else { return };
    let applied = lane.applied(GroupId::METADATA);
    let is_due =
        |it: &Process| now.since(it.viewed_at) >= LaneView::INTERVAL || it.viewed_index != applied;
    let mut has_input = fleet.at(node).process.as_ref().is_some_and(is_due);
    if has_input {
        let view = LaneView::of(lane, now);
        let process = fleet.process(node).expect("the process is running");
        process.viewed_at = now;
        process.viewed_index = applied;
        process.startup.on_view(now, view);
    }
    checks::after_turn(fleet, node);
    for action in actions {
        has_input |= matches!(action, event::Action::Halt(_));
        let process = fleet.process(node).expect("the process is running");
        match action {
            event::Action::Send { to, frame, .. } => send_frame(fleet, node, to, frame),
            event::Action::Peers(peers) => {
                process.peers = peers;
                relocate(fleet, node);
            }
            event::Action::Halt(Halt::Rejoin(joining)) => process.startup.on_replaced(*joining),
            event::Action::Halt(Halt::Removed) => process.startup.on_removed(),
            event::Action::Halt(why) => {
                fleet.fail("halt", node, &format!("halted unexpectedly: {}", describe::halt(&why)))
            }
            event::Action::Note(note) => fleet.world.trace_note(node, &note),
            // Standby connections are not simulated, because a connection resumes as soon as its
            // partition heals.
            _ => {}
        }
    }
    if has_input {
        poll(fleet, node);
    }
}
