//! Tracks which peers are reachable, based on node heartbeats and socket state.
//!
//! All-to-all heartbeats do not scale, so a node only *monitors* the peers whose failure would
//! affect it. On every tick it sends a heartbeat to each peer that it monitors and to each peer
//! that monitors it. The heartbeat reports whether the sender is receiving the recipient's
//! heartbeats, which exposes one-way link failures. It also carries the per-group state that
//! `consensus::coordinator` needs.
//!
//! A closed socket is reported immediately, because it reveals a dead process long before any
//! timeout does.
//!
//! The methods distinguish three conditions:
//!
//! | method | true if |
//! |---|---|
//! | `hears` | a heartbeat arrived within the last `heartbeat_ttl` |
//! | `reaches` | `hears` is true and the connections have not closed |
//! | `is_unresponsive` | the peer has been monitored for `heartbeat_ttl` without a heartbeat |
//!
//! All three are false for a peer that exchanges no heartbeats with this node, so `!reaches` alone
//! does not mean that a peer is down.

use crate::event::{Class, Progress};
use crate::peer::heartbeat::{DefaultLead, NodeHeartbeat};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{NodeId, Time};
use core::time::Duration;

/// A node's heartbeat timer and the state of its links to other nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Connectivity {
    /// The peers that this node monitors, with the start and expiry time of each monitor.
    monitored: BTreeMap<NodeId, (Time, Time)>,
    /// The peers that monitor this node, with the expiry time of each monitor.
    monitoring: BTreeMap<NodeId, Time>,
    /// The peer that most recently claimed to lead the `default` group.
    default_lead: Option<(NodeId, DefaultLead)>,
    every: Duration,
    next: Time,
    /// How long a heartbeat stays valid.
    heartbeat_ttl: Duration,
    links: BTreeMap<NodeId, bool>,
    heard: BTreeMap<NodeId, Time>,
    /// For each monitored peer, the last time an indirect probe found it reachable from another
    /// node.
    heard_by_others: BTreeMap<NodeId, Time>,
    /// The number of consecutive two-way heartbeats from each peer since its link was reported
    /// closed.
    ticks: BTreeMap<NodeId, u8>,
    /// Connections whose send buffers are currently full.
    full: BTreeSet<(NodeId, Class)>,
    /// Followers that were reachable but lagging at the last tick.
    pub(crate) lagging: BTreeSet<NodeId>,
    /// Members whose last heartbeat came from a different disk than the one registered in the
    /// metadata. They cannot vote until they are replaced.
    pub(crate) wiped: BTreeSet<NodeId>,
    /// The progress that each peer last reported from its registered disk.
    pub(crate) progress: BTreeMap<NodeId, Progress>,
}

/// The number of heartbeats that proves a link is alive. Fewer could be leftovers from a connection
/// that has since closed.
const TICKS_ALIVE: u8 = 3;

/// The number of ticks after which a monitor expires unless it is renewed.
pub(crate) const MONITOR_TICKS: u32 = 50;

impl Connectivity {
    /// Creates the link state. The first tick is due immediately.
    pub(crate) fn new(every: Duration, heartbeat_ttl: Duration, now: Time) -> Self {
        Self { every, next: now, heartbeat_ttl, ..Self::default() }
    }

    /// Returns true if a tick is due, and schedules the next one. Ticks that were missed during a
    /// pause are skipped.
    pub(crate) fn tick(&mut self, now: Time) -> bool {
        let due = now >= self.next;
        if due {
            self.next = now + self.every;
        }
        due
    }

    /// Returns true if the tick is overdue by more than one heartbeat interval.
    pub(crate) fn is_tick_late(&self, now: Time) -> bool {
        now > self.next + self.every
    }

    /// Monitors a peer for the next [`MONITOR_TICKS`] ticks. Returns true if the peer was not
    /// already monitored.
    pub(crate) fn monitor(&mut self, now: Time, peer: NodeId) -> bool {
        let count = self.monitored.len();
        let until = now + self.every * MONITOR_TICKS;
        self.monitored.entry(peer).or_insert((now, until)).1 = until;
        self.monitored.len() > count
    }

    pub(crate) fn monitors(&self, peer: NodeId) -> bool {
        self.monitored.contains_key(&peer)
    }

    /// Removes expired monitors in both directions.
    pub(crate) fn expire_monitors(&mut self, now: Time) {
        self.monitored.retain(|_, (_, until)| now < *until);
        self.monitoring.retain(|_, until| now < *until);
        self.heard_by_others.retain(|peer, _| self.monitored.contains_key(peer));
    }

    /// Returns the peers that this node monitors.
    pub(crate) fn monitored(&self) -> impl Iterator<Item = NodeId> {
        self.monitored.keys().copied()
    }

    /// Returns the peers that this node sends heartbeats to.
    pub(crate) fn neighbours(&self) -> impl Iterator<Item = NodeId> {
        self.monitored().chain(self.monitoring.keys().copied().filter(|peer| !self.monitors(*peer)))
    }

    /// Records the node-level state from a peer's heartbeat. Returns true if the peer just started
    /// monitoring this node and is not yet being sent heartbeats.
    pub(crate) fn on_node_state(&mut self, now: Time, peer: NodeId, state: NodeHeartbeat) -> bool {
        // A deposed leader may keep claiming leadership until it learns of the newer term.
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
        // The monitor outlives the heartbeat TTL. If the link fails in one direction, this node
        // keeps sending, so the peer can tell that the failure is one-way.
        let until = now + self.every * MONITOR_TICKS;
        self.monitoring.insert(peer, until).is_none() && !self.monitors(peer)
    }

    /// Returns the peer that claims to lead the `default` group, if it is reachable.
    pub(crate) fn default_lead(&self, now: Time) -> Option<(NodeId, DefaultLead)> {
        self.default_lead.filter(|(peer, _)| self.reaches(now, *peer))
    }

    /// Records a heartbeat from a peer. `hears` is true if the peer is receiving this node's
    /// heartbeats.
    pub(crate) fn on_heartbeat(&mut self, now: Time, peer: NodeId, hears: bool) {
        self.heard.insert(peer, now);
        if let Some(ticks) = self.ticks.get_mut(&peer) {
            *ticks = if hears { ticks.saturating_add(1) } else { 0 };
        }
    }

    /// Returns true if the peer's last heartbeat is still valid.
    pub(crate) fn hears(&self, now: Time, peer: NodeId) -> bool {
        self.heard.get(&peer).is_some_and(|heard| now.since(*heard) < self.heartbeat_ttl)
    }

    /// Returns true if the peer has sent heartbeats before but missed the last two.
    pub(crate) fn has_missed_heartbeats(&self, now: Time, peer: NodeId) -> bool {
        self.heard(peer).is_some_and(|heard| now.since(heard) > self.every * 2)
    }

    /// Returns the arrival time of the peer's last heartbeat.
    pub(crate) fn heard(&self, peer: NodeId) -> Option<Time> {
        self.heard.get(&peer).copied()
    }

    /// Returns how long a peer has been monitored without sending a heartbeat, or zero if it is not
    /// monitored.
    pub(crate) fn silence(&self, now: Time, peer: NodeId) -> Duration {
        let since = self.monitored.get(&peer).map_or(now, |(since, _)| *since);
        now.since(self.heard(peer).map_or(since, |heard| heard.max(since)))
    }

    /// Records that another node can reach these peers.
    pub(crate) fn on_heard_by_other(&mut self, now: Time, peers: &[NodeId]) {
        self.heard_by_others.extend(peers.iter().map(|peer| (*peer, now)));
    }

    /// Returns true if another node recently reported that it can reach this peer.
    pub(crate) fn is_heard_by_others(&self, now: Time, peer: NodeId) -> bool {
        self.heard_by_others.get(&peer).is_some_and(|at| now.since(*at) < self.heartbeat_ttl)
    }

    /// Returns how long a peer has been unresponsive to both this node and the nodes that probed it
    /// indirectly.
    pub(crate) fn silence_everywhere(&self, now: Time, peer: NodeId) -> Duration {
        let own = self.silence(now, peer);
        self.heard_by_others.get(&peer).map_or(own, |at| own.min(now.since(*at)))
    }

    /// Returns true if the peer's heartbeats are overdue. A newly monitored peer gets a full
    /// heartbeat TTL to respond.
    pub(crate) fn is_unresponsive(&self, now: Time, peer: NodeId) -> bool {
        self.silence(now, peer) >= self.heartbeat_ttl
    }

    /// Returns true if the peer sent a heartbeat recently and its connections are not closed.
    ///
    /// When a peer restarts, the driver may report that the old connection closed after the new one
    /// has already opened. A run of two-way heartbeats therefore overrides the reported link state.
    pub(crate) fn reaches(&self, now: Time, peer: NodeId) -> bool {
        let ticks = self.ticks.get(&peer).copied().unwrap_or(TICKS_ALIVE);
        self.hears(now, peer) && (self.is_up(peer) != Some(false) || ticks >= TICKS_ALIVE)
    }

    /// Records the link state and returns true if it changed. A close always counts as a change,
    /// because an in-flight message may have arrived since the previous report.
    pub(crate) fn link(&mut self, peer: NodeId, up: bool) -> bool {
        if !up {
            self.ticks.insert(peer, 0);
        }
        self.links.insert(peer, up) != Some(up) || !up
    }

    /// Returns whether the connections to a peer are open, or `None` if the driver has not reported
    /// on them.
    pub(crate) fn is_up(&self, peer: NodeId) -> Option<bool> {
        self.links.get(&peer).copied()
    }

    /// Records whether a connection can accept more frames.
    pub(crate) fn on_capacity(&mut self, peer: NodeId, class: Class, free: bool) {
        if free {
            self.full.remove(&(peer, class));
        } else {
            self.full.insert((peer, class));
        }
    }

    /// Returns true if a connection can accept more frames.
    pub(crate) fn has_capacity(&self, peer: NodeId, class: Class) -> bool {
        !self.full.contains(&(peer, class))
    }

    /// Fills `peers` with the peers whose connection of the given class is full.
    pub(crate) fn without_capacity(&self, class: Class, peers: &mut Vec<NodeId>) {
        peers.clear();
        peers.extend(self.full.iter().filter(|(_, full)| *full == class).map(|(peer, _)| *peer));
    }

    /// Returns the time of the next tick.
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
    fn link_down_always_counts_as_a_change_but_repeated_link_up_does_not() {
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
