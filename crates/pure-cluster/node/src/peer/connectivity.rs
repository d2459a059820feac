//! Tracks which peers are reachable, from node heartbeats and socket state.
//!
//! A node *monitors* the peers whose failure it must notice. At each tick it sends one frame to those, and to the peers
//! that monitor it. The frame reports whether the node hears that peer, and carries the per-group state that
//! `consensus::coordinator` needs. Closed sockets are reported at once, because they reveal a dead process long before a
//! timeout does.

use crate::event::{Class, Progress};
use crate::peer::heartbeat::{DefaultLead, NodeHeartbeat};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{NodeId, Time};
use core::time::Duration;

/// The heartbeat timer of a node and the state of its links.
#[derive(Clone, Debug, Default)]
pub(crate) struct Connectivity {
    /// The peers that this node monitors: since when, and until when.
    monitored: BTreeMap<NodeId, (Time, Time)>,
    /// The peers that monitor this node, and until when.
    monitoring: BTreeMap<NodeId, Time>,
    /// The peer that last said that it leads `default`.
    default_lead: Option<(NodeId, DefaultLead)>,
    every: Duration,
    next: Time,
    /// How long a heartbeat stays valid.
    heartbeat_ttl: Duration,
    links: BTreeMap<NodeId, bool>,
    heard: BTreeMap<NodeId, Time>,
    /// When another node last said that it reaches a monitored peer which this one does not hear.
    heard_by_others: BTreeMap<NodeId, Time>,
    /// Heartbeats received since a link was reported closed, counted while the peer hears this node.
    ticks: BTreeMap<NodeId, u8>,
    /// Connections that can take no more for now.
    full: BTreeSet<(NodeId, Class)>,
    /// Followers that are reachable and did not keep up at the last tick.
    pub(crate) lagging: BTreeSet<NodeId>,
    /// Members whose last heartbeat came from another disk than the metadata names. They cannot vote until they are replaced.
    pub(crate) emptied: BTreeSet<NodeId>,
    /// What the last heartbeat of each peer's registered disk has said.
    pub(crate) progress: BTreeMap<NodeId, Progress>,
}

/// This many heartbeats cannot be leftovers from a closed connection.
const TICKS_ALIVE: u8 = 3;

/// For how many ticks a peer stays monitored after the last reason for it.
pub(crate) const MONITOR_TICKS: u32 = 50;

impl Connectivity {
    /// The first tick is due immediately.
    pub(crate) fn new(every: Duration, heartbeat_ttl: Duration, now: Time) -> Self {
        Self { every, next: now, heartbeat_ttl, ..Self::default() }
    }

    /// Whether a tick is due; if so, schedules the next one. Ticks missed during a pause are skipped.
    pub(crate) fn tick(&mut self, now: Time) -> bool {
        let due = now >= self.next;
        if due {
            self.next = now + self.every;
        }
        due
    }

    /// Whether the tick is overdue by more than an interval.
    pub(crate) fn is_tick_late(&self, now: Time) -> bool {
        now > self.next + self.every
    }

    /// Monitors a peer for the next [`MONITOR_TICKS`]. Returns whether it was not monitored before.
    pub(crate) fn monitor(&mut self, now: Time, peer: NodeId) -> bool {
        let count = self.monitored.len();
        let until = now + self.every * MONITOR_TICKS;
        self.monitored.entry(peer).or_insert((now, until)).1 = until;
        self.monitored.len() > count
    }

    pub(crate) fn monitors(&self, peer: NodeId) -> bool {
        self.monitored.contains_key(&peer)
    }

    /// Ends the monitoring that was not renewed, in both directions.
    pub(crate) fn expire_monitors(&mut self, now: Time) {
        self.monitored.retain(|_, (_, until)| now < *until);
        self.monitoring.retain(|_, until| now < *until);
        self.heard_by_others.retain(|peer, _| self.monitored.contains_key(peer));
    }

    /// The peers that this node monitors.
    pub(crate) fn monitored(&self) -> impl Iterator<Item = NodeId> {
        self.monitored.keys().copied()
    }

    /// The peers that get this node's heartbeats.
    pub(crate) fn neighbours(&self) -> impl Iterator<Item = NodeId> {
        self.monitored().chain(self.monitoring.keys().copied().filter(|peer| !self.monitors(*peer)))
    }

    /// Records what a peer says of itself. Returns whether it has begun to monitor this node, and gets no heartbeats yet.
    pub(crate) fn on_node_state(&mut self, now: Time, peer: NodeId, state: NodeHeartbeat) -> bool {
        // A former leader that is still heard does not know of the later term.
        let is_newest = |lead: &DefaultLead| {
            self.default_lead(now).is_none_or(|(known, it)| known == peer || it.term <= lead.term)
        };
        match state.leads_default.filter(is_newest) {
            Some(lead) => self.default_lead = Some((peer, lead)),
            None => drop(self.default_lead.take_if(|(known, _)| *known == peer)),
        }
        if !state.monitors {
            self.monitoring.remove(&peer);
            return false;
        }
        // Longer than a heartbeat is valid, so that a link that fails in one direction is seen as such.
        let until = now + self.every * MONITOR_TICKS;
        self.monitoring.insert(peer, until).is_none() && !self.monitors(peer)
    }

    /// The reachable peer that says that it leads `default`.
    pub(crate) fn default_lead(&self, now: Time) -> Option<(NodeId, DefaultLead)> {
        self.default_lead.filter(|(peer, _)| self.reaches(now, *peer))
    }

    /// A peer's heartbeat came. It says whether it `hears` this node.
    pub(crate) fn on_heartbeat(&mut self, now: Time, peer: NodeId, hears: bool) {
        self.heard.insert(peer, now);
        if let Some(ticks) = self.ticks.get_mut(&peer) {
            *ticks = if hears { ticks.saturating_add(1) } else { 0 };
        }
    }

    /// Whether a peer's heartbeat came lately.
    pub(crate) fn hears(&self, now: Time, peer: NodeId) -> bool {
        self.heard.get(&peer).is_some_and(|heard| now.since(*heard) < self.heartbeat_ttl)
    }

    /// Whether a peer that was heard has missed its last two heartbeats.
    pub(crate) fn has_missed_heartbeats(&self, now: Time, peer: NodeId) -> bool {
        self.heard(peer).is_some_and(|heard| now.since(heard) > self.every * 2)
    }

    /// When a peer's heartbeat came last.
    pub(crate) fn heard(&self, peer: NodeId) -> Option<Time> {
        self.heard.get(&peer).copied()
    }

    /// How long a peer has been monitored without a heartbeat; zero if it is not monitored.
    pub(crate) fn silence(&self, now: Time, peer: NodeId) -> Duration {
        let since = self.monitored.get(&peer).map_or(now, |(since, _)| *since);
        now.since(self.heard(peer).map_or(since, |heard| heard.max(since)))
    }

    /// Another node says that it reaches these peers.
    pub(crate) fn on_heard_by_other(&mut self, now: Time, peers: &[NodeId]) {
        self.heard_by_others.extend(peers.iter().map(|peer| (*peer, now)));
    }

    /// Whether another node has said lately that it reaches this peer.
    pub(crate) fn is_heard_by_others(&self, now: Time, peer: NodeId) -> bool {
        self.heard_by_others.get(&peer).is_some_and(|at| now.since(*at) < self.heartbeat_ttl)
    }

    /// How long a peer has been silent for this node and for those that it has asked.
    pub(crate) fn silence_everywhere(&self, now: Time, peer: NodeId) -> Duration {
        let own = self.silence(now, peer);
        self.heard_by_others.get(&peer).map_or(own, |at| own.min(now.since(*at)))
    }

    /// Whether a peer's heartbeats are overdue. A peer that was not monitored until now is neither heard nor silent.
    pub(crate) fn is_silent(&self, now: Time, peer: NodeId) -> bool {
        self.silence(now, peer) >= self.heartbeat_ttl
    }

    /// Whether a peer is reachable: it sent a heartbeat recently and its connections are not closed. After a peer
    /// restarts, the close of its old connection may be reported after the new one has opened. So continued
    /// heartbeats in both directions override the reported link state.
    pub(crate) fn reaches(&self, now: Time, peer: NodeId) -> bool {
        let ticks = self.ticks.get(&peer).copied().unwrap_or(TICKS_ALIVE);
        self.hears(now, peer) && (self.is_up(peer) != Some(false) || ticks >= TICKS_ALIVE)
    }

    /// Records the link state and returns whether it changed. A close always counts as a change, because a message in
    /// flight may have arrived since the previous report.
    pub(crate) fn link(&mut self, peer: NodeId, up: bool) -> bool {
        if !up {
            self.ticks.insert(peer, 0);
        }
        self.links.insert(peer, up) != Some(up) || !up
    }

    /// Whether the connections to a peer are open, if known.
    pub(crate) fn is_up(&self, peer: NodeId) -> Option<bool> {
        self.links.get(&peer).copied()
    }

    /// Notes whether a connection can take more.
    pub(crate) fn on_capacity(&mut self, peer: NodeId, class: Class, free: bool) {
        if free {
            self.full.remove(&(peer, class));
        } else {
            self.full.insert((peer, class));
        }
    }

    /// Whether a connection has capacity for more frames.
    pub(crate) fn has_capacity(&self, peer: NodeId, class: Class) -> bool {
        !self.full.contains(&(peer, class))
    }

    /// The peers whose connection of this class can take no more, into `peers`.
    pub(crate) fn without_capacity(&self, class: Class, peers: &mut Vec<NodeId>) {
        peers.clear();
        peers.extend(self.full.iter().filter(|(_, full)| *full == class).map(|(peer, _)| *peer));
    }

    /// When the next tick is due.
    pub(crate) const fn deadline(&self) -> Time {
        self.next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn ticks_keep_their_interval_and_missed_ticks_are_skipped() {
        let mut connectivity = Connectivity::new(ms(50), ms(250), Time::ZERO);
        assert!(connectivity.tick(Time::ZERO));
        assert!(!connectivity.tick(Time::ZERO + ms(49)));
        assert!(!connectivity.is_tick_late(Time::ZERO + ms(100)));
        assert!(connectivity.is_tick_late(Time::ZERO + ms(101)));
        assert!(connectivity.tick(Time::ZERO + ms(500)));
        assert_eq!(connectivity.deadline(), Time::ZERO + ms(550));
    }

    #[test]
    fn a_repeated_link_up_is_no_change_but_every_link_down_is() {
        let mut connectivity = Connectivity::new(Duration::ZERO, ms(250), Time::ZERO);
        assert!(connectivity.link(NodeId(1), true));
        assert!(!connectivity.link(NodeId(1), true));
        assert!(connectivity.link(NodeId(1), false));
        assert!(connectivity.link(NodeId(1), false));
    }

    #[test]
    fn repeated_two_way_heartbeats_override_a_link_down_report() {
        let mut connectivity = Connectivity::new(ms(50), ms(250), Time::ZERO);
        let peer = NodeId(2);
        connectivity.on_heartbeat(Time::ZERO, peer, true);
        assert!(connectivity.reaches(Time::ZERO, peer));
        connectivity.link(peer, false);
        for (hears, reaches) in [(true, false), (true, false), (true, true), (false, false)] {
            connectivity.on_heartbeat(Time::ZERO, peer, hears);
            assert_eq!(connectivity.reaches(Time::ZERO, peer), reaches);
        }
    }

    #[test]
    fn a_heartbeat_marks_a_peer_as_heard_until_the_timeout() {
        let mut connectivity = Connectivity::new(ms(50), ms(250), Time::ZERO);
        assert!(!connectivity.hears(Time::ZERO, NodeId(2)));
        connectivity.on_heartbeat(Time::ZERO, NodeId(2), true);
        assert!(connectivity.hears(Time::ZERO + ms(249), NodeId(2)));
        assert!(!connectivity.hears(Time::ZERO + ms(250), NodeId(2)));
    }
}
