//! When connections are replaced that are open and bring nothing.
//!
//! A firewall that forgets a connection tells nobody, and after a long outage the kernel waits as long again
//! before it sends the next packet. So new connections are dialled beside those of a peer that is not heard, or
//! does not hear this node. If one of them is greeted and the old ones still bring no sign of life, the new ones
//! take their place; if they do, as after a stall, they stay: what they carry is not lost.

use crate::event::Connections;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{NodeId, Time, mutant};
use core::time::Duration;

/// So many heartbeats after the greeting the old connections have brought a heartbeat if they live. If it is the peer's
/// alone that are dead, it has replaced them by then and is heard.
const TICKS_AFTER_GREETING: u32 = 4;

/// New connections have this many times the usual patience to bring the first answer.
const PATIENCE_MIN: u32 = 2;
/// The patience doubles with each replacement that changed nothing, up to this: then it is not the connections.
const PATIENCE_MAX: u32 = 32;

/// The connections to each peer, as far as their replacement goes.
#[derive(Clone, Debug)]
pub(crate) struct Redial {
    heartbeat: Duration,
    /// How long a heartbeat is good for.
    lately: Duration,
    peers: BTreeMap<NodeId, Peer>,
}

#[derive(Clone, Debug)]
struct Peer {
    /// Whether its last heartbeat said that it hears this node.
    hears: bool,
    /// When its connections were opened or replaced.
    since: Time,
    /// In units of `lately`.
    patience: u32,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// Nothing is dialled beside the open connections.
    Open,
    Dialling,
    /// A new connection was greeted at this time.
    Greeted(Time),
}

impl Peer {
    const fn new(now: Time) -> Self {
        Self { hears: true, since: now, patience: PATIENCE_MIN, stage: Stage::Open }
    }

    /// A tick: what is to be done with its connections.
    fn tick(
        &mut self,
        now: Time,
        heard: bool,
        (heartbeat, lately): (Duration, Duration),
    ) -> Option<Connections> {
        if heard && mutant!(DeafPeerNotDialled, self.hears, true) {
            self.patience = PATIENCE_MIN;
            let before = core::mem::replace(&mut self.stage, Stage::Open);
            let kept = mutant!(
                LivingConnectionReplaced,
                Connections::Keep,
                Connections::Replace
            );
            return (before != Stage::Open).then_some(kept);
        }
        match self.stage {
            Stage::Open if now.since(self.since) >= lately * self.patience => {
                self.stage = Stage::Dialling;
                mutant!(DeadConnectionKept, Some(Connections::DialBeside), None)
            }
            Stage::Greeted(at) if now.since(at) >= heartbeat * TICKS_AFTER_GREETING => {
                self.stage = Stage::Open;
                self.since = now;
                self.patience = PATIENCE_MAX.min(self.patience * 2);
                Some(Connections::Replace)
            }
            _ => None,
        }
    }
}

impl Redial {
    pub(crate) const fn new(heartbeat: Duration, lately: Duration) -> Self {
        Self { heartbeat, lately, peers: BTreeMap::new() }
    }

    /// A peer's heartbeat came, and says whether it hears this node.
    pub(crate) fn on_heartbeat(&mut self, now: Time, peer: NodeId, hears: bool) {
        self.peers.entry(peer).or_insert(Peer::new(now)).hears = hears;
    }

    /// The connections to a peer are new.
    pub(crate) fn on_opened(&mut self, now: Time, peer: NodeId) -> Option<Connections> {
        let peer = self.peers.entry(peer).or_insert(Peer::new(now));
        peer.since = now;
        let before = core::mem::replace(&mut peer.stage, Stage::Open);
        (before != Stage::Open).then_some(Connections::Keep)
    }

    /// A new connection beside the open ones was greeted.
    pub(crate) fn on_greeted(&mut self, now: Time, peer: NodeId) {
        if let Some(peer) = self.peers.get_mut(&peer)
            && peer.stage == Stage::Dialling
        {
            peer.stage = Stage::Greeted(now);
        }
    }

    /// A tick: what is to be done with the connections to these peers, of which it is known whether they
    /// are heard.
    pub(crate) fn tick(
        &mut self,
        now: Time,
        peers: impl Iterator<Item = (NodeId, bool)>,
    ) -> Vec<(NodeId, Connections)> {
        let Self { heartbeat, lately, peers: known } = self;
        let (mut wanted, mut there) = (Vec::new(), Vec::with_capacity(known.len()));
        for (id, heard) in peers {
            there.push(id);
            let peer = known.entry(id).or_insert(Peer::new(now));
            let connections = peer.tick(now, heard, (*heartbeat, *lately));
            wanted.extend(connections.map(|connections| (id, connections)));
        }
        if known.len() > there.len() {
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
    const LATELY: Duration = Duration::from_millis(500);

    /// Ticks, as the time of the test goes on.
    struct Ticks {
        redial: Redial,
        now: Time,
    }

    impl Ticks {
        /// Connections that have been open for long.
        fn new() -> Self {
            let mut redial = Redial::new(HEARTBEAT, LATELY);
            redial.on_opened(Time::ZERO, PEER);
            Self { redial, now: Time::ZERO + LATELY * PATIENCE_MAX }
        }

        fn tick(&mut self, heard: bool) -> Option<Connections> {
            self.now += HEARTBEAT;
            let wanted = self.redial.tick(self.now, [(PEER, heard)].into_iter());
            wanted.first().map(|(_, connections)| *connections)
        }

        /// The next that is wanted while nothing is heard, and after how many ticks.
        fn next(&mut self) -> Option<(u32, Connections)> {
            (1..1000).find_map(|ticks| Some((ticks, self.tick(false)?)))
        }
    }

    #[test]
    fn who_is_not_heard_is_dialled_and_the_new_connection_takes_over() {
        let mut ticks = Ticks::new();
        assert_eq!(ticks.tick(true), None);
        assert_eq!(ticks.tick(false), Some(Connections::DialBeside));
        assert_eq!(ticks.next(), None, "nothing is replaced by what nobody has greeted");
        ticks.redial.on_greeted(ticks.now, PEER);
        assert_eq!(ticks.next(), Some((TICKS_AFTER_GREETING, Connections::Replace)));
    }

    #[test]
    fn a_connection_that_lives_after_all_stays() {
        let mut ticks = Ticks::new();
        assert_eq!(ticks.tick(false), Some(Connections::DialBeside));
        ticks.redial.on_greeted(ticks.now, PEER);
        assert_eq!(ticks.tick(false), None);
        assert_eq!(ticks.tick(true), Some(Connections::Keep));
        assert_eq!(ticks.tick(true), None);
    }

    #[test]
    fn who_says_that_it_hears_nothing_is_dialled_though_it_is_heard() {
        let mut ticks = Ticks::new();
        ticks.redial.on_heartbeat(ticks.now, PEER, false);
        assert_eq!(ticks.tick(true), Some(Connections::DialBeside));
        ticks.redial.on_heartbeat(ticks.now, PEER, true);
        assert_eq!(ticks.tick(true), Some(Connections::Keep));
    }

    #[test]
    fn new_connections_have_time_and_more_of_it_if_replacing_them_does_not_help() {
        let mut ticks = Ticks::new();
        let mut pauses = Vec::new();
        for _ in 0..8 {
            let (pause, wanted) = ticks.next().unwrap();
            assert_eq!(wanted, Connections::DialBeside);
            pauses.push(pause);
            ticks.redial.on_greeted(ticks.now, PEER);
            assert_eq!(ticks.next().map(|(_, wanted)| wanted), Some(Connections::Replace));
            ticks.redial.on_opened(ticks.now, PEER);
        }
        assert_eq!(pauses, [1, 20, 40, 80, 160, 160, 160, 160]);
        ticks.tick(true);
        ticks.redial.on_opened(ticks.now, PEER);
        assert_eq!(ticks.next(), Some((10, Connections::DialBeside)), "it was heard");
    }

    #[test]
    fn what_is_dialled_beside_connections_that_are_gone_is_not_needed() {
        let mut ticks = Ticks::new();
        assert_eq!(ticks.tick(false), Some(Connections::DialBeside));
        assert_eq!(ticks.redial.on_opened(ticks.now, PEER), Some(Connections::Keep));
        assert_eq!(ticks.redial.on_opened(ticks.now, PEER), None);
    }
}
