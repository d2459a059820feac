//! Exchanges heartbeats with the other nodes, and reacts to links that fail.
//!
//! An open connection loses nothing, however late it delivers. So messages are sent again only after a connection
//! was replaced, never because time has passed (docs/decisions/0034-late-is-not-lost.md).
//!
//! ```text
//!   this node --request--> peer     the driver reports the replacement (`Event::Lost`)
//!   this node <--response-- peer    the peer reports it (`PeerMessage::Lost`)
//! ```
//!
//! In both cases the request is sent again under its old id, so a late response to the first copy still counts.

use crate::event::{Action, Class, Note};
use crate::host::ReplicaHost;
use crate::host::groups::Selection;
use crate::peer::heartbeat::{Activity, DiskHealth, GroupHeartbeat};
use crate::peer::redial::Redial;
use crate::peer::wire::PeerMessage;
use crate::replica::Replica;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use consensus::contract::Timing;
use consensus::coordinator::lately;
use core::time::Duration;

/// A lagging follower that is silent for longer counts as unreachable.
const LAGGING_SILENCE_MAX: Duration = Duration::from_secs(30);

/// Keeps [`ReplicaHost::connectivity`] current, and has silent connections replaced.
#[derive(Debug)]
pub(crate) struct FailureDetector {
    pub(crate) redial: Redial,
}

impl FailureDetector {
    pub(crate) fn new(timing: Timing) -> Self {
        Self { redial: Redial::new(timing.heartbeat, lately(timing)) }
    }

    /// Runs once per heartbeat interval.
    pub(crate) fn tick(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        let silent = host.peers.ids().filter(|peer| !host.connectivity.hears(now, *peer));
        let silent: Vec<NodeId> = silent.collect();
        host.wake_if(now, |replica| {
            !silent.is_empty() && replica.log.participants().iter().any(|id| silent.contains(id))
        });
        report_delays(host, now, out);
        send_heartbeats(host, now, out);
        let heard = host.peers.ids().map(|peer| (peer, !silent.contains(&peer)));
        for (peer, connections) in self.redial.tick(now, heard) {
            out.push(Action::Connect { peer, connections });
        }
    }

    /// Handles another node's heartbeat. `hears`: that node hears this one.
    pub(crate) fn on_heartbeat(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        from: NodeId,
        (hears, disk): (bool, DiskHealth),
        groups: Vec<GroupHeartbeat>,
        out: &mut Vec<Action>,
    ) {
        host.connectivity.on_heartbeat(now, from, hears);
        self.redial.on_heartbeat(now, from, hears);
        host.space.on_heartbeat(from, disk.full);
        host.stall.on_heartbeat(from, disk.stalled);
        for (group, activity, heartbeat) in groups {
            if !host.groups.stays_quiescent(group, activity, &heartbeat) {
                host.with_replica(now, out, group, |replica, turn| {
                    replica.on_heartbeat(turn, from, hears, activity, heartbeat);
                });
            }
        }
    }

    /// A connection to a peer was replaced, so messages on the old one may be lost.
    pub(crate) fn on_lost(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        peer: NodeId,
        class: Class,
        out: &mut Vec<Action>,
    ) {
        if class == Class::Urgent
            && let Some(connections) = self.redial.on_opened(now, peer)
        {
            out.push(Action::Connect { peer, connections });
        }
        host.send(peer, PeerMessage::Lost { class });
        host.wake_if(now, |replica| replica.log.participants().contains(&peer));
        host.for_replicas(Selection::Awake, now, out, |it, turn| {
            it.on_requests_lost(turn, peer, class)
        });
        if class == Class::Bulk {
            // The peer may have restarted. Its next heartbeat names its process.
            host.round_trips.forget(peer);
        }
        on_capacity(host, now, peer, class, true, out);
    }
}

/// The link to a peer is up or down. Returns whether the replicas were notified.
pub(crate) fn on_link(
    host: &mut ReplicaHost,
    now: Time,
    peer: NodeId,
    up: bool,
    out: &mut Vec<Action>,
) -> bool {
    if host.connectivity.is_up(peer) != Some(up) {
        out.push(Action::Note(Note::Link { peer, up }));
    }
    if !host.connectivity.link(peer, up) {
        return false;
    }
    host.wake_if(now, |replica| !up && replica.log.participants().contains(&peer));
    host.for_replicas(Selection::Awake, now, out, |replica, turn| replica.on_link(turn, peer, up));
    if !up {
        host.round_trips.forget(peer);
        host.loads.forget(peer);
    }
    true
}

/// Records whether a connection can take more. If so, entries that wait in the logs leave at the end of the turn.
pub(crate) fn on_capacity(
    host: &mut ReplicaHost,
    now: Time,
    peer: NodeId,
    class: Class,
    free: bool,
    out: &mut Vec<Action>,
) {
    host.connectivity.on_capacity(peer, class, free);
    if free && class == Class::Bulk {
        host.for_replicas(Selection::Awake, now, out, |replica, _| replica.log.dirty = true);
    }
}

/// Ticks the replicas that are awake, and sends one heartbeat for all of them to each peer.
pub(crate) fn send_heartbeats(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    let reminder = |Replica { log, leadership, quiescence, .. }: &Replica| {
        (
            log.sender.group,
            Activity::Quiescent,
            leadership.heartbeat(quiescence.group_time(now), log),
        )
    };
    let mut groups: Vec<GroupHeartbeat> = host.groups.take_unannounced().map(reminder).collect();
    host.for_replicas(Selection::Awake, now, out, |replica, turn| {
        let (activity, heartbeat) = replica.tick(turn);
        groups.push((replica.log.sender.group, activity, heartbeat));
    });
    let Some(sender) = host.groups.get(GroupId::METADATA).map(|it| it.log.sender) else { return };
    let urls = urls_to_advertise(host);
    let disk = DiskHealth { full: host.space.is_short(), stalled: host.stall.is_stalled() };
    for peer in host.peers.ids() {
        let mut send = |message| host.outgoing.send(sender, peer, message);
        let hears = host.connectivity.hears(now, peer);
        if let Some(urls) = urls.as_ref().filter(|_| !hears) {
            send(PeerMessage::MemberAddress { node: host.own.me, urls: urls.clone() });
        }
        send(PeerMessage::Heartbeat { hears, disk, groups: groups.clone() });
        send(PeerMessage::Stamp(host.round_trips.stamp(now, peer)));
    }
}

/// This node's peer URLs, if a silent peer may not know them: the node has joined or moved since the cluster began.
fn urls_to_advertise(host: &ReplicaHost) -> Option<Vec<String>> {
    let (me, bootstrap) = (host.own.me, &host.own.bootstrap);
    let initial = bootstrap.members.iter().find(|it| it.id == me);
    let urls = &host.metadata()?.member(me).or(initial)?.peer_urls;
    let moved = initial.is_none_or(|initial| initial.peer_urls != *urls);
    (bootstrap.joined.is_some() || moved).then(|| urls.clone())
}

/// Reports a disk that has stalled, and followers that have begun to lag.
fn report_delays(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    let ReplicaHost { stall, connectivity, groups, .. } = host;
    let silent_for = stall.on_tick(now, |peer| connectivity.reaches(now, peer));
    out.extend(silent_for.map(|silent_for| Action::Note(Note::DiskStalled { silent_for })));
    let behind = groups.awake().flat_map(|replica| replica.lagging_voters(now));
    // On a congested link heartbeats are late too: that does not end a lag.
    let lagged = |peer| {
        connectivity.lagging.contains(&peer)
            && connectivity.silence(now, peer) < LAGGING_SILENCE_MAX
    };
    let lagging: BTreeSet<_> =
        behind.filter(|peer| connectivity.reaches(now, *peer) || lagged(*peer)).collect();
    let new = lagging.difference(&connectivity.lagging);
    out.extend(new.map(|&peer| Action::Note(Note::Lagging { peer })));
    connectivity.lagging = lagging;
}
