//! Decides when to replace connections that are open but no longer deliver anything.
//!
//! A firewall can drop a connection without notifying either end. And after a long outage, TCP's
//! retransmission backoff can delay the next packet for about as long as the outage itself. Waiting
//! for the socket to fail is too slow in both cases. Closing it right away is harmful too: if the
//! peer was only paused, the buffered data would be lost.
//!
//! So when heartbeats stop in either direction, the node dials *standby connections* alongside the
//! old ones. It switches over only if a standby completes its handshake and the old connections
//! still deliver nothing.
//!
//! ```text
//!   Open --no heartbeats--> Dialling --handshake--> SpareConnected --still none--> replace
//!    ^                         |                       |                              |
//!    +----heartbeats resume----+-----------------------+                              |
//!    +--------------------------------------------------------------------------------+
//! ```

use crate::event::Connections;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{NodeId, Time};
use core::time::Duration;

/// The number of heartbeat intervals to wait after the standby handshake. This gives working
/// connections time to deliver a heartbeat, and gives the peer time to replace its own connections
/// if only those were dead.
const TICKS_AFTER_HANDSHAKE: u32 = 4;

/// How long new connections have to deliver their first response, in multiples of `heartbeat_ttl`.
const TIMEOUT_MIN: u32 = 2;
/// The maximum backoff, in multiples of `heartbeat_ttl`. The backoff doubles after each replacement
/// that does not restore heartbeats.
const TIMEOUT_MAX: u32 = 32;

/// The burst size of the redial rate limit. After a burst, one more peer is dialled every second
/// tick. When a large cluster is overloaded, all heartbeats are late, and redialling every peer
/// would only add to the load.
const DIAL_BURST: u32 = 8;
const TICKS_PER_DIAL: u32 = 2;

/// The redial state of all peers.
#[derive(Clone, Debug)]
pub(crate) struct Redial {
    heartbeat: Duration,
    /// How long a heartbeat stays valid.
    heartbeat_ttl: Duration,
    peers: BTreeMap<NodeId, RedialState>,
    /// The rate limiter's tokens. Each tick adds one, and each dial costs `TICKS_PER_DIAL`.
    credit: u32,
}

#[derive(Clone, Debug)]
struct RedialState {
    /// Whether the peer's last heartbeat confirmed that it receives this node's heartbeats.
    hears: bool,
    /// When the connections were last opened or replaced.
    since: Time,
    /// The current backoff, in multiples of `heartbeat_ttl`.
    timeout: u32,
    stage: RedialStage,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RedialStage {
    /// No standby connection is being dialled.
    Open,
    Dialling,
    /// A standby connection completed its handshake at this time.
    SpareConnected(Time),
}

impl RedialState {
    const fn new(now: Time) -> Self {
        Self { hears: true, since: now, timeout: TIMEOUT_MIN, stage: RedialStage::Open }
    }

    /// Advances the state machine and returns the resulting connection command, if any.
    fn tick(
        &mut self,
        now: Time,
        heard: bool,
        heartbeat: Duration,
        heartbeat_ttl: Duration,
    ) -> Option<Connections> {
        if heard && self.hears {
            self.timeout = TIMEOUT_MIN;
            let before = core::mem::replace(&mut self.stage, RedialStage::Open);
            return (before != RedialStage::Open).then_some(Connections::Keep);
        }
        match self.stage {
            RedialStage::Open if now.since(self.since) >= heartbeat_ttl * self.timeout => {
                self.stage = RedialStage::Dialling;
                Some(Connections::DialSpare)
            }
            RedialStage::SpareConnected(at)
                if now.since(at) >= heartbeat * TICKS_AFTER_HANDSHAKE =>
            {
                self.stage = RedialStage::Open;
                self.since = now;
                self.timeout = TIMEOUT_MAX.min(self.timeout * 2);
                Some(Connections::Replace)
            }
            _ => None,
        }
    }
}

impl Redial {
    pub(crate) const fn new(heartbeat: Duration, heartbeat_ttl: Duration) -> Self {
        Self {
            heartbeat,
            heartbeat_ttl,
            peers: BTreeMap::new(),
            credit: DIAL_BURST * TICKS_PER_DIAL,
        }
    }

    /// Records a heartbeat. `hears` is true if the peer is receiving this node's heartbeats.
    pub(crate) fn on_heartbeat(&mut self, now: Time, peer: NodeId, hears: bool) {
        self.peers.entry(peer).or_insert(RedialState::new(now)).hears = hears;
    }

    /// Records that the connections to a peer were reopened, and cancels any redial in progress.
    pub(crate) fn on_opened(&mut self, now: Time, peer: NodeId) -> Option<Connections> {
        let peer = self.peers.entry(peer).or_insert(RedialState::new(now));
        peer.since = now;
        let before = core::mem::replace(&mut peer.stage, RedialStage::Open);
        (before != RedialStage::Open).then_some(Connections::Keep)
    }

    /// Records that a standby connection completed its handshake.
    pub(crate) fn on_greeted(&mut self, now: Time, peer: NodeId) {
        if let Some(peer) = self.peers.get_mut(&peer)
            && peer.stage == RedialStage::Dialling
        {
            peer.stage = RedialStage::SpareConnected(now);
        }
    }

    /// Returns the connection commands for this tick. `peers` yields each peer that is expected to
    /// send heartbeats, and whether they are arriving.
    pub(crate) fn tick(
        &mut self,
        now: Time,
        peers: impl Iterator<Item = (NodeId, bool)>,
    ) -> Vec<(NodeId, Connections)> {
        let Self { heartbeat, heartbeat_ttl, peers: known, credit } = self;
        *credit = (*credit + 1).min(DIAL_BURST * TICKS_PER_DIAL);
        let mut wanted = Vec::new();
        let mut there = Vec::with_capacity(known.len());
        for (id, heard) in peers {
            there.push(id);
            let peer = known.entry(id).or_insert(RedialState::new(now));
            if peer.stage == RedialStage::Open && *credit < TICKS_PER_DIAL {
                continue;
            }
            let connections = peer.tick(now, heard, *heartbeat, *heartbeat_ttl);
            if connections == Some(Connections::DialSpare) {
                *credit -= TICKS_PER_DIAL;
            }
            wanted.extend(connections.map(|connections| (id, connections)));
        }
        if known.len() > there.len() {
            let dropped = known
                .iter()
                .filter(|(id, peer)| !there.contains(id) && peer.stage != RedialStage::Open);
            wanted.extend(dropped.map(|(id, _)| (*id, Connections::Keep)));
            known.retain(|id, _| there.contains(id));
        }
        wanted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);
    const HEARTBEAT: Duration = Duration::from_millis(100);
    const HEARTBEAT_TTL: Duration = Duration::from_millis(500);

    /// Drives a `Redial` with a simulated clock.
    struct Ticks {
        redial: Redial,
        now: Time,
    }

    impl Ticks {
        /// Starts with connections that have been open for a long time.
        fn new() -> Self {
            let mut redial = Redial::new(HEARTBEAT, HEARTBEAT_TTL);
            redial.on_opened(Time::ZERO, PEER);
            Self { redial, now: Time::ZERO + HEARTBEAT_TTL * TIMEOUT_MAX }
        }

        fn tick(&mut self, heard: bool) -> Option<Connections> {
            self.now += HEARTBEAT;
            let wanted = self.redial.tick(self.now, [(PEER, heard)].into_iter());
            wanted.first().map(|(_, connections)| *connections)
        }

        /// Ticks without heartbeats until a command is issued. Returns the tick count and the
        /// command.
        fn next(&mut self) -> Option<(u32, Connections)> {
            (1..1000).find_map(|ticks| Some((ticks, self.tick(false)?)))
        }
    }

    #[test]
    fn a_silent_peer_is_redialled_and_its_connection_replaced_after_the_handshake() {
        let mut ticks = Ticks::new();
        assert_eq!(ticks.tick(true), None);
        assert_eq!(ticks.tick(false), Some(Connections::DialSpare));
        assert_eq!(ticks.next(), None, "a replacement requires a completed handshake");
        ticks.redial.on_greeted(ticks.now, PEER);
        assert_eq!(ticks.next(), Some((TICKS_AFTER_HANDSHAKE, Connections::Replace)));
    }

    #[test]
    fn many_silent_peers_are_dialled_a_few_at_a_time() {
        let mut redial = Redial::new(HEARTBEAT, HEARTBEAT_TTL);
        let mut tick = |count| {
            redial
                .tick(Time::ZERO + HEARTBEAT_TTL * count, (1..=40).map(|id| (NodeId(id), false)))
                .len()
        };
        assert_eq!([0, 2, 3, 4].map(&mut tick), [0, 8, 0, 1]);
        assert_eq!((5..100).map(tick).sum::<usize>(), 31);
    }

    #[test]
    fn the_old_connection_is_kept_if_heartbeats_resume_during_a_redial() {
        let mut ticks = Ticks::new();
        assert_eq!(ticks.tick(false), Some(Connections::DialSpare));
        ticks.redial.on_greeted(ticks.now, PEER);
        assert_eq!(ticks.tick(false), None);
        assert_eq!(ticks.tick(true), Some(Connections::Keep));
        assert_eq!(ticks.tick(true), None);
    }

    #[test]
    fn a_peer_that_reports_receiving_nothing_is_redialled() {
        let mut ticks = Ticks::new();
        ticks.redial.on_heartbeat(ticks.now, PEER, false);
        assert_eq!(ticks.tick(true), Some(Connections::DialSpare));
        ticks.redial.on_heartbeat(ticks.now, PEER, true);
        assert_eq!(ticks.tick(true), Some(Connections::Keep));
    }

    #[test]
    fn redials_back_off_while_new_connections_stay_silent() {
        let mut ticks = Ticks::new();
        let mut pauses = Vec::new();
        for _ in 0..8 {
            let (pause, wanted) = ticks.next().unwrap();
            assert_eq!(wanted, Connections::DialSpare);
            pauses.push(pause);
            ticks.redial.on_greeted(ticks.now, PEER);
            assert_eq!(ticks.next().map(|(_, wanted)| wanted), Some(Connections::Replace));
            ticks.redial.on_opened(ticks.now, PEER);
        }
        assert_eq!(pauses, [1, 20, 40, 80, 160, 160, 160, 160]);
        ticks.tick(true);
        ticks.redial.on_opened(ticks.now, PEER);
        assert_eq!(
            ticks.next(),
            Some((10, Connections::DialSpare)),
            "a heartbeat resets the backoff"
        );
    }

    #[test]
    fn a_redial_is_cancelled_when_the_regular_connection_reopens() {
        let mut ticks = Ticks::new();
        assert_eq!(ticks.tick(false), Some(Connections::DialSpare));
        assert_eq!(ticks.redial.on_opened(ticks.now, PEER), Some(Connections::Keep));
        assert_eq!(ticks.redial.on_opened(ticks.now, PEER), None);
    }
}
