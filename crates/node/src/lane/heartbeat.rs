//! The heartbeat of a node: what the others are told at every tick, and what they tell.

use super::Lane;
use crate::event::{Action, Note};
use crate::groups::Whom;
use crate::heartbeat::{Disk, GroupHeartbeat};
use crate::replica::Replica;
use crate::rest::Activity;
use crate::wire::PeerMessage;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use core::time::Duration;

/// A lagging follower that is silent for longer counts as unreachable.
const LAGGING_SILENCE_MAX: Duration = Duration::from_secs(30);

impl Lane {
    /// Those wake that wait for nobody else: one who takes part is not heard.
    pub(super) fn wake_if_missing(&mut self, now: Time) {
        let missing = self.peers.ids().filter(|peer| !self.connectivity.hears(now, *peer));
        let missing: Vec<NodeId> = missing.collect();
        let misses = |replica: &Replica| {
            !missing.is_empty() && replica.participants().iter().any(|id| missing.contains(id))
        };
        self.wake_if(now, misses);
    }

    /// The end of a turn: those rest who are to.
    pub(super) fn go_to_rest(&mut self, now: Time, out: &mut Vec<Action>) {
        let mut resting = Vec::new();
        self.each_of(Whom::Touched, now, out, |replica, turn| {
            let until = replica.fall_asleep(turn);
            resting.extend(until.map(|until| (replica.sender().group, until)));
        });
        resting.into_iter().for_each(|(group, until)| self.groups.rest(group, until));
    }

    /// A tick: reports a disk that has stalled, and followers that have begun to lag.
    pub(super) fn report_delays(&mut self, now: Time, out: &mut Vec<Action>) {
        let Self { stall, connectivity, groups, .. } = self;
        let silent_for = stall.on_tick(now, |peer| connectivity.reaches(now, peer));
        out.extend(silent_for.map(|silent_for| Action::Note(Note::DiskStalled { silent_for })));
        let behind = groups.awake().flat_map(|replica| replica.behind(now));
        // On a congested link heartbeats are late too: that does not end a lag.
        let lagged = |peer| {
            connectivity.lagging.contains(&peer)
                && connectivity.silence(now, peer) < LAGGING_SILENCE_MAX
        };
        let lagging: BTreeSet<_> =
            behind.filter(|peer| connectivity.reaches(now, *peer) || lagged(*peer)).collect();
        out.extend(
            lagging
                .difference(&connectivity.lagging)
                .map(|&peer| Action::Note(Note::Lagging { peer })),
        );
        connectivity.lagging = lagging;
    }

    /// A tick. Tells every other node whether it is heard, and of every group that does not rest what
    /// the trigger of its elections asks for.
    pub(super) fn send_heartbeats(&mut self, now: Time, out: &mut Vec<Action>) {
        let again = |replica: &Replica| {
            (replica.sender().group, Activity::Rests, replica.last_heartbeat(now))
        };
        let mut groups: Vec<GroupHeartbeat> = self.groups.take_asked().map(again).collect();
        self.each(now, out, |replica, turn| {
            let (activity, heartbeat) = replica.tick(turn);
            groups.push((replica.sender().group, activity, heartbeat));
        });
        let Some(directory) = self.groups.get(GroupId::DIRECTORY) else { return };
        let whereabouts = self.whereabouts();
        let disk = Disk { full: self.room.is_short(), stalled: self.stall.is_stalled() };
        for peer in self.peers.ids() {
            let hears = self.connectivity.hears(now, peer);
            if let Some(urls) = whereabouts.clone().filter(|_| !hears) {
                self.outgoing.send(
                    directory.sender(),
                    peer,
                    PeerMessage::Here { node: self.own.me, urls },
                );
            }
            let message = PeerMessage::Heartbeat { hears, disk, groups: groups.clone() };
            self.outgoing.send(directory.sender(), peer, message);
            let stamp = PeerMessage::Stamp(self.round_trips.stamp(now, peer));
            self.outgoing.send(directory.sender(), peer, stamp);
        }
    }

    /// A tick. Connections that are open and bring nothing are replaced.
    pub(super) fn replace_silent(&mut self, now: Time, out: &mut Vec<Action>) {
        let Self { redial, connectivity, peers, .. } = self;
        let wanted =
            redial.tick(now, peers.ids().map(|peer| (peer, connectivity.hears(now, peer))));
        let connect = |(peer, connections)| Action::Connect { peer, connections };
        out.extend(wanted.into_iter().map(connect));
    }

    /// Another node's heartbeat. The link works both ways if that node hears this one.
    pub(super) fn on_heartbeat(
        &mut self,
        now: Time,
        from: NodeId,
        (hears, disk): (bool, Disk),
        groups: Vec<GroupHeartbeat>,
        out: &mut Vec<Action>,
    ) {
        self.connectivity.on_heartbeat(now, from, hears);
        self.redial.on_heartbeat(now, from, hears);
        self.room.on_heartbeat(from, disk.full);
        self.stall.on_heartbeat(from, disk.stalled);
        for (group, activity, heartbeat) in groups {
            if self.groups.rests_on(group, activity, &heartbeat) {
                continue;
            }
            let heartbeat = (activity, heartbeat);
            self.one(now, out, group, |replica, turn| {
                replica.on_heartbeat(turn, from, hears, heartbeat)
            });
        }
    }
}
