//! Exchanges heartbeats with other nodes and reacts to link failures.
//!
//! # Who monitors whom
//!
//! A node monitors the nodes that it shares a group with, so its heartbeat traffic depends on the
//! shards it holds rather than on the size of the cluster. The metadata group is a special case
//! because it contains every member. Its leader monitors all members, while the other nodes monitor
//! only the voters or the leader.
//!
//! # How a failure is handled
//!
//! Cheap reactions happen quickly, and expensive ones wait for more evidence:
//!
//! | evidence | reaction |
//! |---|---|
//! | the peer's connections close | Its followers give up on it as their leader immediately. |
//! | the peer exceeds its learned timeout ([`crate::peer::suspicion`]) | Its voting followers give up on it as their leader. |
//! | no heartbeat for half an election timeout | The peer counts as unreachable. Quiescent groups that include it wake up, and it is redialled ([`crate::peer::redial`]). |
//! | no heartbeat for three election timeouts | The metadata leader marks the member as unresponsive, which clients can see. |
//! | no heartbeat for `replace_after` | The planner declares the member dead, and moves its vote and shards elsewhere. |
//!
//! A single broken link must not get a member declared dead. So when the metadata leader cannot
//! reach a member, it has the other voters probe it too, and the last two steps are taken only if
//! none of them can reach it.
//!
//! # Retransmission
//!
//! An open connection may deliver late, but it never loses data. Messages are therefore
//! retransmitted only when a connection is replaced, never on a timer
//! (docs/design/replication.md). Either direction can be affected:
//!
//! ```text
//!   this node --request--> peer     the driver reports the replacement (`Event::FramesLost`)
//!   this node <--response-- peer    the peer reports it (`PeerMessage::Lost`)
//! ```
//!
//! In both cases the request is resent with its original ID, so a late response to the first copy
//! is still accepted.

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

/// How long a lagging follower can go without a heartbeat before it counts as unreachable instead.
const LAGGING_SILENCE_MAX: Duration = Duration::from_secs(30);

/// The interval, in ticks, at which the metadata leader probes unresponsive members through the
/// other voters.
const PROBE_TICKS: u32 = 4;

/// Keeps [`Network::links`] up to date, suspects unresponsive peers, and triggers the replacement
/// of dead connections.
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

    /// Renews monitors, sends heartbeats and checks for failed peers. Runs once per heartbeat
    /// interval.
    pub(crate) fn tick(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        // The membership of a quiescent group does not change, so its monitors only need to be
        // renewed often enough not to expire.
        monitor_peers(host, now, self.ticks.is_multiple_of(MONITOR_TICKS / 5));
        if self.ticks.is_multiple_of(PROBE_TICKS) {
            probe_indirectly(&host.groups, &mut host.net, now);
        }
        self.ticks = self.ticks.wrapping_add(1);
        let unresponsive = host
            .net
            .links
            .monitored()
            .filter(|peer| host.net.peers.has(*peer) && !host.net.links.hears(now, *peer));
        let unresponsive: Vec<NodeId> = unresponsive.collect();
        host.wake_if(now, |replica| {
            !unresponsive.is_empty()
                && replica.log.participants().iter().any(|id| unresponsive.contains(id))
        });
        self.suspicions.retain(|peer| host.net.links.monitors(peer));
        // Until the first sync is measured, the disk is assumed to be slow.
        self.suspicions.on_sync(host.disk.stall.latency(now, host.election_timeout()));
        self.suspect_unresponsive_peers(host, now, out);
        report_delays(host, now, out);
        send_heartbeats(host, now, out);
        let heard = host.net.links.neighbours().map(|peer| (peer, host.net.links.hears(now, peer)));
        for (peer, connections) in self.redial.tick(now, heard) {
            out.push(Action::Connect { peer, connections });
        }
    }

    /// Checks for local pauses and expired failure timeouts. Runs on every lane timeout, before the
    /// tick if one is due.
    pub(crate) fn on_timeout(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        self.suspicions.check_own_pause(now, host.net.links.deadline());
        let leads_others =
            |Replica { log, .. }: &Replica| log.leads() && !log.members().is_alone(log.me);
        if host.net.links.is_tick_late(now) && host.groups.awake().any(leads_others) {
            host.delays.late_heartbeats += 1;
        }
        if self.suspicions.deadline().is_some_and(|due| due <= now) {
            self.suspect_unresponsive_peers(host, now, out);
        }
    }

    /// Treats a suspected leader as if its connection had closed. Only voters do this, since other
    /// replicas cannot elect a new leader.
    fn suspect_unresponsive_peers(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        out: &mut Vec<Action>,
    ) {
        for (peer, unresponsive_for) in self.suspicions.take_suspects(now) {
            out.push(Action::Note(Note::Suspected { peer, unresponsive_for }));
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

    /// Records that a peer is alive. Any frame counts, not just heartbeats.
    pub(crate) fn on_frame(&mut self, now: Time, peer: NodeId, out: &mut Vec<Action>) {
        if let Some(unresponsive_for) = self.suspicions.on_frame(now, peer) {
            out.push(Action::Note(Note::FalseAlarm { peer, unresponsive_for }));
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
        host.quotas.pressure.on_heartbeat(from, node.memory);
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

    /// Handles the replacement of a connection to a peer. Messages sent on the old connection may
    /// have been lost.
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
            // The peer may have restarted. Its next heartbeat will carry its current process ID.
            host.net.round_trips.forget(peer);
        }
        on_capacity(host, now, peer, class, true, out);
    }
}

/// Handles a link to a peer going up or down. Returns true if the replicas were notified.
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

/// Records whether a connection can accept more frames. When capacity frees up, pending log entries
/// are sent at the end of the turn.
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

/// On the metadata leader, asks the other voters to probe the members that are not responding. This
/// is the indirect probe from SWIM (Das, Gupta and Motivala, DSN 2002, section 3.1). It prevents a
/// single broken link from getting a member declared dead.
fn probe_indirectly(groups: &Groups, net: &mut Network, now: Time) {
    let Some(replica) = groups.get(GroupId::METADATA).filter(|it| it.log.leads()) else {
        return;
    };
    let nodes: Vec<NodeId> =
        net.peers.ids().filter(|it| net.links.is_unresponsive(now, *it)).collect();
    if nodes.is_empty() {
        return;
    }
    for voter in replica.log.members().voters() {
        if net.links.reaches(now, voter) {
            net.send(voter, PeerMessage::LivenessQuery { nodes: nodes.clone() });
        }
    }
}

/// Responds to an indirect probe. Also starts monitoring the probed nodes, so that the next
/// response is up to date.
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

/// Renews the monitors for all peers whose failure this node needs to detect.
fn monitor_peers(host: &mut ReplicaHost, now: Time, with_quiescent: bool) {
    let Some(Replica { log, .. }) = host.groups.get(GroupId::METADATA) else { return };
    let voters = log.members().voters();
    let leaders = log
        .leader()
        .filter(|it| host.net.reaches(now, *it))
        .zip(host.leaders().default_leader(now));
    let mut peers: Vec<NodeId> = match leaders {
        _ if log.leads() => host.net.peers.ids().collect(),
        // All the voters that this node knows of may have been replaced while it was offline.
        None if voters
            .iter()
            .all(|it| *it == log.me || host.net.links.is_unresponsive(now, *it)) =>
        {
            host.net.peers.ids().collect()
        }
        Some((metadata, (default, _))) if !voters.contains(&log.me) => {
            Vec::from([metadata, default])
        }
        _ => voters.into_iter().chain(log.leader()).collect(),
    };
    // Keep exchanging heartbeats with removed members, so that they can be notified of their
    // removal.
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
    host.net.links.wiped.retain(|node| host.net.peers.has(*node));
}

/// Ticks all non-quiescent replicas, and sends each neighbour a single heartbeat that covers the
/// groups it shares with this node.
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

/// Sends the metadata leader's address to a node that has no leader. The leader may have joined
/// while that node was offline, and a node only accepts certificates for addresses that it knows.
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

/// Returns this node's peer URLs if they may be unknown to some peers, because the node joined or
/// changed its address after the cluster was bootstrapped.
fn urls_to_advertise(host: &ReplicaHost) -> Option<Vec<String>> {
    let me = host.own.me;
    let bootstrap = &host.own.bootstrap;
    let initial = bootstrap.members.iter().find(|it| it.id == me);
    let urls = &host.metadata()?.members().get(me).or(initial)?.peer_urls;
    let moved = initial.is_none_or(|initial| initial.peer_urls != *urls);
    (bootstrap.joined.is_some() || moved).then(|| urls.clone())
}

/// Reports a stalled disk and followers that have started lagging.
fn report_delays(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    let reading_since = host.disk.values.reading_since(now, host.election_timeout() / 10);
    let stall = &mut host.disk.stall;
    let connectivity = &mut host.net.links;
    out.extend(stall.on_read_tick(now, reading_since).map(Action::Note));
    let unresponsive_for = stall.on_tick(now, |peer| connectivity.reaches(now, peer));
    out.extend(
        unresponsive_for
            .map(|unresponsive_for| Action::Note(Note::DiskStalled { unresponsive_for })),
    );
    let behind = host.groups.awake().flat_map(|replica| replica.lagging_voters(now));
    // A congested link delays heartbeats too, so late heartbeats alone do not clear a follower's
    // lagging status.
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
