//! Dials each peer at the address that the startup logic provides, and delivers frames over the
//! connections that both ends have accepted.
//!
//! As in the server, a connection only carries frames from the node that dialled it. A single
//! simulated connection represents all traffic classes.

use super::checks;
use super::fleet::{Connection, Fleet, Phase, Socket, Timer};
use super::process::{input, poll};
use super::routes::Reach;
use super::sockets::{remote, report};
use crate::record::name;
use crate::record::trace::Traced;
use base::{NodeId, Time};
use bytes::Bytes;
use core::time::Duration;
use node::event::{Class, Event};
use node::peer::hello::Hello;

/// The bounds of the exponential backoff between dial attempts.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// The time after which the kernel closes an unresponsive connection.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Detects closed connections and healed partitions, and dials the peers that have no connection.
pub(super) fn on_tick(fleet: &mut Fleet<'_>) {
    for (number, mut connection) in core::mem::take(&mut fleet.links.0) {
        if maintain(fleet, number, &mut connection) {
            fleet.links.0.insert(number, connection);
        }
    }
    let now = fleet.world.now();
    for node in 0..fleet.world.size() {
        let Some(process) = fleet.process(node) else { continue };
        let mut dials = Vec::new();
        for (peer, remote) in &mut process.remotes {
            if remote.outgoing.is_none() && remote.next_dial <= now {
                remote.pause = (remote.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
                remote.next_dial = now + remote.pause;
                dials.push(Timer::Dial { from: process.phase, peer: *peer });
            }
        }
        for dial in dials {
            let time = fleet.latency() * 3;
            fleet.world.set_timer(time, dial);
        }
    }
}

/// Updates the state of a connection. Returns false if it has closed.
fn maintain(fleet: &mut Fleet<'_>, number: u64, connection: &mut Connection) -> bool {
    let now = fleet.world.now();
    let Connection { caller, callee, .. } = &*connection;
    let sends = remote(fleet, caller.phase, callee.hello.node)
        .is_some_and(|it| it.outgoing == Some(number));
    let receives = remote(fleet, callee.phase, caller.hello.node).is_some_and(|it| {
        it.incoming.contains(&number)
            && it.responded.is_none_or(|disk| disk == caller.hello.incarnation)
    });
    if sends && receives && !fleet.routes.is_cut(caller.phase.node, callee.phase.node) {
        connection.alive_at = now;
        flush(fleet, number, connection);
        return true;
    }
    let is_unresponsive = sends
        && fleet.routes.reach(caller.phase.node, &callee.url) == Reach::Unresponsive
        || receives && fleet.routes.reach(callee.phase.node, &caller.url) == Reach::Unresponsive;
    if is_unresponsive && now.since(connection.alive_at) < SILENCE_MAX {
        return true;
    }
    if let Some(remote) = remote(fleet, caller.phase, callee.hello.node).filter(|_| sends) {
        remote.outgoing = None;
        remote.responded = None;
        remote.pause = Duration::ZERO;
        report(fleet, caller.phase, callee.hello.node, false);
    }
    if let Some(remote) =
        remote(fleet, callee.phase, caller.hello.node).filter(|it| it.incoming.contains(&number))
    {
        remote.incoming.retain(|it| *it != number);
        if remote.incoming.is_empty() {
            remote.reported = None;
            report(fleet, callee.phase, caller.hello.node, false);
        }
    }
    false
}

/// Handles an incoming connection attempt.
pub(super) fn on_dial(fleet: &mut Fleet<'_>, from: Phase, peer: NodeId) {
    let remote = remote(fleet, from, peer).filter(|it| it.outgoing.is_none());
    let Some(url) = remote.and_then(|it| it.url.clone()) else { return };
    match fleet.routes.reach(from.node, &url) {
        Reach::Unresponsive => {}
        Reach::Refused => report(fleet, from, peer, false),
        Reach::Process(to) => {
            let is_open = perform_handshake(fleet, from, peer, to).is_some();
            fleet.world.trace(Traced::Startup, &[from.node as u64, to as u64], || {
                format!("dial  {} to {} as {peer}: open {is_open}", name(from.node), name(to))
            });
            report(fleet, from, peer, is_open);
            poll(fleet, to);
            poll(fleet, from.node);
        }
    }
}

/// Performs the peer handshake. Returns `None` if either side rejects the connection.
fn perform_handshake(fleet: &mut Fleet<'_>, from: Phase, peer: NodeId, to: usize) -> Option<()> {
    let registered = remote(fleet, from, peer)?.registered.map(Into::into);
    let hello = Hello { registered, ..fleet.process(from.node)?.hello(peer) };
    let caller = Socket { phase: from, url: fleet.at(from.node).url.clone(), hello };
    let response = fleet.process(to)?.hello(hello.node);
    let callee = Socket { phase: fleet.phase(to)?, url: fleet.at(to).url.clone(), hello: response };
    if registered.is_some() {
        checks::on_cluster_discovered(fleet, to, fleet.identity(from.node), Some(hello.cluster));
    }
    input(fleet, to, |it, now| it.on_hello(now, &hello, &caller.url))?.ok()?;
    let responded = remote(fleet, callee.phase, hello.node).and_then(|it| it.responded);
    if responded.is_some_and(|it| it != hello.incarnation) || hello.check(&response).is_err() {
        return None;
    }
    let of_caller = fleet.process(from.node)?.startup.introduction();
    let of_callee = fleet.process(to)?.startup.introduction();
    let accepted = input(fleet, to, |it, now| it.on_link(now, hello.node, &of_caller, false))?;
    input(fleet, from.node, |it, now| it.on_link(now, peer, &of_callee, true))?
        .and(accepted)
        .ok()?;

    let number = fleet.world.number();
    let outbound = remote(fleet, from, peer)?;
    outbound.outgoing = Some(number);
    outbound.responded = Some(response.incarnation);
    let inbound = fleet.process(to)?.remotes.entry(hello.node).or_default();
    inbound.incoming.push(number);
    inbound.next_dial = Time::ZERO;
    report(fleet, callee.phase, hello.node, true);
    for class in Class::ALL {
        fleet.world.deliver(from.node, Event::FramesLost { peer, class });
    }
    let latency = fleet.latency();
    let alive_at = fleet.world.now();
    fleet
        .links
        .0
        .insert(number, Connection { caller, callee, latency, held: Vec::new(), alive_at });
    Some(())
}

/// Delivers a frame, unless a partition holds it back.
pub(super) fn on_frame(fleet: &mut Fleet<'_>, number: u64, frame: Bytes) {
    let Some(mut connection) = fleet.links.0.remove(&number) else { return };
    connection.held.push(frame);
    if !fleet.routes.is_cut(connection.caller.phase.node, connection.callee.phase.node) {
        flush(fleet, number, &mut connection);
    }
    fleet.links.0.insert(number, connection);
}

fn flush(fleet: &mut Fleet<'_>, number: u64, connection: &mut Connection) {
    let Connection { caller, callee, held, .. } = connection;
    let from = caller.hello.node;
    for frame in held.drain(..) {
        let remote = remote(fleet, callee.phase, from).filter(|it| it.incoming.contains(&number));
        let Some(remote) = remote else { return };
        remote.incoming.retain(|it| *it >= number);
        if fleet.runs(caller.phase) {
            checks::on_frame(fleet, caller.phase.node, callee.phase.node);
        }
        fleet.world.deliver(callee.phase.node, Event::Frame { from, frame });
    }
}
