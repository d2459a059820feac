//! Sends a process's calls and frames. `calls` and `links` handle their arrival.

use super::fleet::{Call, Connection, Fleet, Phase, Remote, Timer};
use base::NodeId;
use bytes::Bytes;
use core::time::Duration;
use node::event::{Event, Peer};

/// The maximum delay that packet loss adds to a call. Later calls may overtake the delayed one.
const RETRANSMISSION_MAX: Duration = Duration::from_millis(700);

/// Sends a call from the process `from`, or a result back to it.
pub(super) fn send(fleet: &mut Fleet<'_>, from: Phase, call: Call) {
    let mut time = fleet.latency() * 2;
    if fleet.prng.chance(1, 30) {
        time += fleet.prng.span(Duration::ZERO, RETRANSMISSION_MAX);
    }
    send_after(fleet, time, from, call);
}

pub(super) fn send_after(fleet: &mut Fleet<'_>, time: Duration, from: Phase, call: Call) {
    fleet.world.set_timer(time, Timer::Call { from, call: call.into() });
}

pub(super) fn remote<'a>(
    fleet: &'a mut Fleet<'_>,
    at: Phase,
    peer: NodeId,
) -> Option<&'a mut Remote> {
    fleet.process(at.node).filter(|it| it.phase == at)?.remotes.get_mut(&peer)
}

/// Notifies the lane if the state of a link has changed.
pub(super) fn report(fleet: &mut Fleet<'_>, at: Phase, peer: NodeId, up: bool) {
    let Some(remote) = remote(fleet, at, peer) else { return };
    let is_whole = remote.outgoing.is_some() && !remote.incoming.is_empty();
    if up == is_whole && remote.reported.replace(up) != Some(up) {
        fleet.world.deliver(at.node, Event::Link { peer, up });
    }
}

/// Drops the connections to peers that have been removed or have changed their address.
pub(super) fn relocate(fleet: &mut Fleet<'_>, node: usize) {
    let Some(process) = fleet.process(node) else { return };
    let mut before = core::mem::take(&mut process.remotes);
    for Peer { id, urls, registered, .. } in process.startup.locate(&process.peers) {
        let url = urls.into_iter().next();
        let stays = |it: &Remote| {
            let has_other_disk =
                registered.zip(it.responded).is_some_and(|(one, other)| one != other);
            it.url == url && (it.registered == registered || !has_other_disk)
        };
        let kept = if before.get(&id).is_some_and(stays) { before.remove(&id) } else { None };
        process.remotes.insert(id, Remote { url, registered, ..kept.unwrap_or_default() });
    }
    for (peer, _) in before.into_iter().filter(|(_, it)| !it.incoming.is_empty()) {
        fleet.world.deliver(node, Event::Link { peer, up: false });
    }
}

/// Sends a frame. The frame is lost if there is no connection.
pub(super) fn send_frame(fleet: &mut Fleet<'_>, node: usize, to: NodeId, frame: Bytes) {
    fleet.world.counts.frames += 1;
    if let Some(connection) = fleet.process(node).and_then(|it| it.remotes.get(&to)?.outgoing)
        && let Some(Connection { latency, .. }) = fleet.links.0.get(&connection)
    {
        fleet.world.set_timer(*latency, Timer::Frame { connection, frame });
    }
}
