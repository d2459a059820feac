//! Who hears whom: one heartbeat per node, not per group, and what the sockets say.
//!
//! At each tick every node tells every other whether it hears it, and of each
//! group what `consensus::coordinator` asks for; a frame per peer carries that, with
//! the heartbeats of the groups that this node leads. That a peer's sockets are
//! closed is passed on at once: evidence of a dead process long before silence is.

use crate::event::Class;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{NodeId, Time};
use core::time::Duration;

/// The heartbeat of a node and its links to the others.
#[derive(Clone, Debug)]
pub(crate) struct Connectivity {
    /// When this node began to listen.
    since: Time,
    every: Duration,
    next: Time,
    /// How long a heartbeat is good for.
    lately: Duration,
    links: BTreeMap<NodeId, bool>,
    heard: BTreeMap<NodeId, Time>,
    /// Heartbeats since a link was said to be closed, of a peer that goes on to hear this node.
    ticks: BTreeMap<NodeId, u8>,
    /// Connections that can take no more for now.
    full: BTreeSet<(NodeId, Class)>,
    /// Followers that are reachable and did not keep up at the last tick.
    pub(crate) lagging: BTreeSet<NodeId>,
}

/// So many heartbeats are no leftovers of a connection that is closed.
const TICKS_ALIVE: u8 = 3;

impl Connectivity {
    /// Links that are first looked at right away.
    pub(crate) fn new(every: Duration, lately: Duration, now: Time) -> Self {
        let (links, heard, ticks) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let (full, lagging) = Default::default();
        Self { since: now, every, next: now, lately, links, heard, ticks, full, lagging }
    }

    /// Whether it is time for a tick; if so the next one is due one interval
    /// from now: ticks that were missed in a pause are not made up for.
    pub(crate) fn tick(&mut self, now: Time) -> bool {
        let due = now >= self.next;
        if due {
            self.next = now + self.every;
        }
        due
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
        self.heard.get(&peer).is_some_and(|heard| now.since(*heard) < self.lately)
    }

    /// When a peer's heartbeat came last.
    pub(crate) fn heard(&self, peer: NodeId) -> Option<Time> {
        self.heard.get(&peer).copied()
    }

    /// How long nothing was heard of a peer.
    pub(crate) fn silence(&self, now: Time, peer: NodeId) -> Duration {
        now.since(self.heard(peer).unwrap_or(self.since))
    }

    /// Whether a peer can be asked for something: its heartbeat came lately, and its connections
    /// are not closed. Of a node that comes back the old connection may be seen to close after the
    /// new one has opened: so who goes on to be heard, and to hear this node, is there, whatever was said last.
    pub(crate) fn reaches(&self, now: Time, peer: NodeId) -> bool {
        let ticks = self.ticks.get(&peer).copied().unwrap_or(TICKS_ALIVE);
        self.hears(now, peer) && (self.is_up(peer) != Some(false) || ticks >= TICKS_ALIVE)
    }

    /// Notes what the sockets say; returns whether that is news. That a link is
    /// closed always is: a message that was still on its way may have been heard
    /// since that was said first.
    pub(crate) fn link(&mut self, peer: NodeId, up: bool) -> bool {
        if !up {
            self.ticks.insert(peer, 0);
        }
        self.links.insert(peer, up) != Some(up) || !up
    }

    /// Whether the connections to a peer are open, if that was said.
    pub(crate) fn is_up(&self, peer: NodeId) -> Option<bool> {
        self.links.get(&peer).copied()
    }

    /// Notes whether a connection can take more.
    pub(crate) fn on_room(&mut self, peer: NodeId, class: Class, free: bool) {
        if free {
            self.full.remove(&(peer, class));
        } else {
            self.full.insert((peer, class));
        }
    }

    /// Whether a connection can take more. What is not handed to it waits where it is.
    pub(crate) fn has_room(&self, peer: NodeId, class: Class) -> bool {
        !self.full.contains(&(peer, class))
    }

    /// The peers whose connection of this class can take no more, into `peers`.
    pub(crate) fn without_room(&self, class: Class, peers: &mut Vec<NodeId>) {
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
    fn ticks_come_at_intervals_and_are_not_made_up_for() {
        let mut connectivity = Connectivity::new(ms(50), ms(250), Time::ZERO);
        assert!(connectivity.tick(Time::ZERO));
        assert!(!connectivity.tick(Time::ZERO + ms(49)));
        assert!(connectivity.tick(Time::ZERO + ms(500)));
        assert_eq!(connectivity.deadline(), Time::ZERO + ms(550));
    }

    #[test]
    fn a_link_that_opens_and_every_word_of_one_that_is_closed_is_news() {
        let mut connectivity = Connectivity::new(Duration::ZERO, ms(250), Time::ZERO);
        assert!(connectivity.link(NodeId(1), true));
        assert!(!connectivity.link(NodeId(1), true));
        assert!(connectivity.link(NodeId(1), false));
        assert!(connectivity.link(NodeId(1), false));
    }

    #[test]
    fn who_goes_on_to_hear_and_be_heard_is_there_whatever_was_said_of_its_sockets() {
        let (mut connectivity, peer) = (Connectivity::new(ms(50), ms(250), Time::ZERO), NodeId(2));
        connectivity.on_heartbeat(Time::ZERO, peer, true);
        assert!(connectivity.reaches(Time::ZERO, peer));
        connectivity.link(peer, false);
        for (hears, reaches) in [(true, false), (true, false), (true, true), (false, false)] {
            connectivity.on_heartbeat(Time::ZERO, peer, hears);
            assert_eq!(connectivity.reaches(Time::ZERO, peer), reaches);
        }
    }

    #[test]
    fn who_was_heard_is_heard_for_a_while() {
        let mut connectivity = Connectivity::new(ms(50), ms(250), Time::ZERO);
        assert!(!connectivity.hears(Time::ZERO, NodeId(2)));
        connectivity.on_heartbeat(Time::ZERO, NodeId(2), true);
        assert!(connectivity.hears(Time::ZERO + ms(249), NodeId(2)));
        assert!(!connectivity.hears(Time::ZERO + ms(250), NodeId(2)));
    }
}
