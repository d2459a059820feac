//! Exchanges heartbeats with the other nodes, and reacts to links that fail.
//!
//! A node monitors the replicas of its groups, so its heartbeats follow what it holds and not the size of the cluster.
//! In the metadata group, which has all members, only the leader monitors everybody.
//!
//! A follower gives up its leader when their link closes, or when [`crate::peer::suspicion`] suspects the leader's node.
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
use crate::host::groups::{Groups, Selection};
use crate::host::network::Network;
use crate::peer::connectivity::MONITOR_TICKS;
use crate::peer::heartbeat::{Activity, GroupHeartbeat, NodeHeartbeat};
use crate::peer::redial::Redial;
use crate::peer::round_trip::Stamp;
use crate::peer::suspicion::Suspicions;
use crate::peer::wire::PeerMessage;
use crate::replica::Replica;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use consensus::contract::{Input, Timing};
use consensus::coordinator::lately;
use core::time::Duration;

/// A lagging follower that is silent for longer counts as unreachable.
const LAGGING_SILENCE_MAX: Duration = Duration::from_secs(30);

/// The metadata leader asks the other voters about silent members once in so many ticks.
const PROBE_TICKS: u32 = 4;

/// Keeps [`Network::links`] current, suspects silent peers, and has silent connections replaced.
#[derive(Debug)]
pub(crate) struct FailureDetector {
    pub(crate) redial: Redial,
    pub(crate) suspicions: Suspicions,
    ticks: u32,
}

impl FailureDetector {
    pub(crate) fn new(timing: Timing) -> Self {
        let redial = Redial::new(timing.heartbeat, lately(timing));
        Self { redial, suspicions: Suspicions::new(timing), ticks: 0 }
    }

    /// Runs once per heartbeat interval.
    pub(crate) fn tick(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        // Quiescent groups keep their members, so it is enough to look at them before their monitors expire.
        monitor_peers(host, now, self.ticks.is_multiple_of(MONITOR_TICKS / 5));
        if self.ticks.is_multiple_of(PROBE_TICKS) {
            probe_indirectly(&host.groups, &mut host.net, now);
        }
        self.ticks = self.ticks.wrapping_add(1);
        let silent = host
            .net
            .links
            .monitored()
            .filter(|peer| host.net.peers.has(*peer) && !host.net.links.hears(now, *peer));
        let silent: Vec<NodeId> = silent.collect();
        host.wake_if(now, |replica| {
            !silent.is_empty() && replica.log.participants().iter().any(|id| silent.contains(id))
        });
        self.suspicions.retain(|peer| host.net.links.monitors(peer));
        // Until the first sync is measured, the disk is assumed to be slow.
        self.suspicions.on_sync(host.disk.stall.latency(now, host.election_timeout()));
        self.suspect_silent_peers(host, now, out);
        report_delays(host, now, out);
        send_heartbeats(host, now, out);
        let heard = host.net.links.neighbours().map(|peer| (peer, host.net.links.hears(now, peer)));
        for (peer, connections) in self.redial.tick(now, heard) {
            out.push(Action::Connect { peer, connections });
        }
    }

    /// Runs at every timeout of the lane, before the tick if one is due.
    pub(crate) fn on_timeout(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        self.suspicions.check_own_pause(now, host.net.links.deadline());
        let leads_others =
            |Replica { log, .. }: &Replica| log.leads() && !log.members().is_alone(log.me);
        if host.net.links.is_tick_late(now) && host.groups.awake().any(leads_others) {
            host.delays.late_heartbeats += 1;
        }
        if self.suspicions.deadline().is_some_and(|due| due <= now) {
            self.suspect_silent_peers(host, now, out);
        }
    }

    /// Treats a leader that is suspected like one whose connection has closed. Only voters do: the others could not
    /// replace it.
    fn suspect_silent_peers(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        for (peer, silent_for) in self.suspicions.take_suspects(now) {
            out.push(Action::Note(Note::Suspected { peer, silent_for }));
            let may_replace = |Replica { log, .. }: &Replica| {
                log.leader() == Some(peer) && log.members().votes(log.me)
            };
            host.wake_if(now, may_replace);
            host.for_replicas(Selection::Awake, now, out, |replica, turn| {
                if may_replace(replica) {
                    replica.step(turn, Input::Link { peer, up: false });
                }
            });
        }
    }

    /// A frame of any kind shows that its sender is alive.
    pub(crate) fn on_frame(&mut self, now: Time, peer: NodeId, out: &mut Vec<Action>) {
        if let Some(silent_for) = self.suspicions.on_frame(now, peer) {
            out.push(Action::Note(Note::FalseAlarm { peer, silent_for }));
        }
    }

    /// Handles the timestamps that precede a heartbeat.
    pub(crate) fn on_stamp(&mut self, net: &mut Network, now: Time, from: NodeId, stamp: Stamp) {
        let round_trip = net.round_trips.on_stamp(now, from, stamp);
        if net.links.monitors(from) {
            self.suspicions.check_own_pause(now, net.links.deadline());
            self.suspicions.on_stamp(now, from, stamp, round_trip);
        }
    }

    /// Handles another node's heartbeat.
    pub(crate) fn on_heartbeat(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        from: NodeId,
        node: NodeHeartbeat,
        groups: Vec<GroupHeartbeat>,
        out: &mut Vec<Action>,
    ) {
        let NodeHeartbeat { hears, disk, .. } = node;
        host.net.links.on_heartbeat(now, from, hears);
        if host.net.links.on_node_state(now, from, node) {
            host.send_heartbeat(now, from, Vec::new());
        }
        self.redial.on_heartbeat(now, from, hears);
        host.disk.space.on_heartbeat(from, disk.full);
        host.quotas.on_heartbeat(from, node.memory);
        host.disk.stall.on_heartbeat(from, disk.stalled);
        for (group, activity, heartbeat) in groups {
            if group == GroupId::METADATA
                && !heartbeat.leads
                && heartbeat.silence.is_none_or(|it| it > host.election_timeout())
            {
                send_leader_address(&host.groups, &mut host.net, from);
            }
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
        host.net.send(peer, PeerMessage::Lost { class });
        host.wake_if(now, |replica| replica.log.participants().contains(&peer));
        host.for_replicas(Selection::Awake, now, out, |it, turn| {
            it.on_requests_lost(turn, peer, class)
        });
        if class == Class::Bulk {
            // The peer may have restarted. Its next heartbeat names its process.
            host.net.round_trips.forget(peer);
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
    if host.net.links.is_up(peer) != Some(up) {
        out.push(Action::Note(Note::Link { peer, up }));
    }
    if !host.net.links.link(peer, up) {
        return false;
    }
    host.wake_if(now, |replica| !up && replica.log.participants().contains(&peer));
    host.for_replicas(Selection::Awake, now, out, |replica, turn| replica.on_link(turn, peer, up));
    if !up {
        host.net.round_trips.forget(peer);
        host.disk.loads.forget(peer);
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
    host.net.links.on_capacity(peer, class, free);
    if free && class == Class::Bulk {
        host.for_replicas(Selection::Awake, now, out, |replica, _| replica.log.dirty = true);
    }
}

/// As the metadata leader, asks the other voters whether they hear the members that it does not. This is the indirect
/// probe of SWIM (Das, Gupta and Motivala, DSN 2002, section 3.1): one broken link must not make a member dead.
fn probe_indirectly(groups: &Groups, net: &mut Network, now: Time) {
    let Some(replica) = groups.get(GroupId::METADATA).filter(|it| it.log.leads()) else {
        return;
    };
    let nodes: Vec<NodeId> = net.peers.ids().filter(|it| net.links.is_silent(now, *it)).collect();
    if nodes.is_empty() {
        return;
    }
    for voter in replica.log.members().voters() {
        if net.links.reaches(now, voter) {
            net.send(voter, PeerMessage::LivenessQuery { nodes: nodes.clone() });
        }
    }
}

/// Answers that question, and monitors the nodes so that the next answer is current.
pub(crate) fn on_liveness_query(
    host: &mut ReplicaHost,
    now: Time,
    from: NodeId,
    mut nodes: Vec<NodeId>,
) {
    nodes.iter().for_each(|node| host.monitor(now, *node));
    nodes.retain(|node| host.net.links.reaches(now, *node));
    if !nodes.is_empty() {
        host.net.send(from, PeerMessage::LivenessResponse { nodes });
    }
}

/// Renews the monitors of the peers whose failure this node must notice.
fn monitor_peers(host: &mut ReplicaHost, now: Time, with_quiescent: bool) {
    let Some(Replica { log, .. }) = host.groups.get(GroupId::METADATA) else { return };
    let voters = log.members().voters();
    let leaders = log
        .leader()
        .filter(|it| host.net.reaches(now, *it))
        .zip(host.leaders().default_leader(now));
    let mut peers: Vec<NodeId> = match leaders {
        _ if log.leads() => host.net.peers.ids().collect(),
        // The voters that this node knows may all have been replaced while it was away.
        None if voters.iter().all(|it| *it == log.me || host.net.links.is_silent(now, *it)) => {
            host.net.peers.ids().collect()
        }
        Some((metadata, (default, _))) if !voters.contains(&log.me) => {
            Vec::from([metadata, default])
        }
        _ => voters.into_iter().chain(log.leader()).collect(),
    };
    // A removed member is told by the nodes that hear it, and learns that they hear it.
    peers.extend(
        host.net
            .peers
            .ids()
            .filter(|peer| host.metadata().is_some_and(|it| !it.members().has(*peer))),
    );
    let others = |it: &Replica| {
        let is_member = it.log.sender.group > GroupId::DEFAULT
            || it.log.sender.group == GroupId::DEFAULT
                && (!it.is_dormant
                    || host.net.links.default_lead(now).is_none_or(|(_, lead)| lead.includes));
        if is_member { it.log.participants() } else { Vec::new() }
    };
    if with_quiescent {
        peers.extend(host.groups.iter().flat_map(|(_, replica)| others(replica)));
    } else {
        peers.extend(host.groups.awake().flat_map(others));
    }
    peers.sort_unstable();
    peers.dedup();
    for peer in peers.into_iter().filter(|peer| host.net.peers.has(*peer)) {
        host.net.links.monitor(now, peer);
    }
    host.net.links.expire_monitors(now);
    host.net.links.progress.retain(|node, _| host.net.peers.has(*node));
    host.net.links.emptied.retain(|node| host.net.peers.has(*node));
}

/// Ticks the replicas that are awake, and sends each neighbour one heartbeat for the groups that they share.
pub(crate) fn send_heartbeats(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    let neighbours = host.net.links.neighbours().filter(|peer| host.net.peers.has(*peer));
    let mut groups: BTreeMap<NodeId, Vec<GroupHeartbeat>> =
        neighbours.map(|peer| (peer, Vec::new())).collect();
    let mut add = |replica: &Replica, (activity, heartbeat)| {
        let entry = (replica.log.sender.group, activity, heartbeat);
        if entry.0 == GroupId::METADATA {
            return groups.values_mut().for_each(|groups| groups.push(entry));
        }
        for peer in replica.heartbeat_recipients() {
            groups.get_mut(&peer).into_iter().for_each(|groups| groups.push(entry));
        }
    };
    for replica @ Replica { log, leadership, quiescence, .. } in host.groups.take_unannounced() {
        add(replica, (Activity::Quiescent, leadership.heartbeat(quiescence.group_time(now), log)));
    }
    host.for_replicas(Selection::Awake, now, out, |replica, turn| {
        let heartbeat = replica.tick(turn);
        add(replica, heartbeat);
    });
    let urls = urls_to_advertise(host);
    for (peer, groups) in groups {
        if let Some(urls) = urls.as_ref().filter(|_| !host.net.links.hears(now, peer)).cloned() {
            host.net.send(peer, PeerMessage::MemberAddress { node: host.own.me, urls });
        }
        host.send_heartbeat(now, peer, groups);
    }
}

/// Tells a node without a metadata leader where that is. The leader may have joined while the node was away, and the
/// node accepts a certificate only for an address that it knows.
fn send_leader_address(groups: &Groups, net: &mut Network, to: NodeId) {
    let leader = groups.get(GroupId::METADATA).and_then(|it| it.log.leader());
    let may_be_new = |node: &NodeId| {
        *node != to
            && groups.metadata().is_some_and(|it| it.members().roles_changed() > base::Index::ZERO)
    };
    if let Some(leader) = leader.filter(may_be_new).and_then(|it| net.peers.get(it)) {
        let address = PeerMessage::MemberAddress { node: leader.id, urls: leader.urls.clone() };
        net.send(to, address);
    }
}

/// This node's peer URLs, if a silent peer may not know them: the node has joined or moved since the cluster began.
fn urls_to_advertise(host: &ReplicaHost) -> Option<Vec<String>> {
    let me = host.own.me;
    let bootstrap = &host.own.bootstrap;
    let initial = bootstrap.members.iter().find(|it| it.id == me);
    let urls = &host.metadata()?.members().get(me).or(initial)?.peer_urls;
    let moved = initial.is_none_or(|initial| initial.peer_urls != *urls);
    (bootstrap.joined.is_some() || moved).then(|| urls.clone())
}

/// Reports a disk that has stalled, and followers that have begun to lag.
fn report_delays(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    let reading_since = host.disk.values.reading_since(now, host.election_timeout() / 10);
    let stall = &mut host.disk.stall;
    let connectivity = &mut host.net.links;
    out.extend(stall.on_read_tick(now, reading_since).map(Action::Note));
    let silent_for = stall.on_tick(now, |peer| connectivity.reaches(now, peer));
    out.extend(silent_for.map(|silent_for| Action::Note(Note::DiskStalled { silent_for })));
    let behind = host.groups.awake().flat_map(|replica| replica.lagging_voters(now));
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
