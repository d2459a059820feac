//! Delivers frames individually, in runs that do not simulate TCP.

use crate::hardware::net::{FrameRoute, SimNetwork};
use crate::record::Link;
use crate::record::counts::Counts;
use crate::record::describe::traffic;
use crate::record::name;
use crate::record::timeline::FrameEvents;
use crate::record::trace::Traced;
use crate::world::hosts::Hosts;
use crate::world::recorder::Recorder;
use crate::world::scheduler::{Scheduler, WorldEvent};
use base::Time;
use base::checksum::{crc32c, hash64};
use bytes::Bytes;
use core::time::Duration;
use node::event::{Class, Event};

/// The links between all nodes. They can lose, duplicate and reorder frames.
pub(in crate::world) struct LossyLinks<'a> {
    pub(in crate::world) net: &'a mut SimNetwork,
    pub(in crate::world) late_arrivals: &'a mut Vec<Time>,
    /// The probability that a node is notified of a closed socket, in parts per 10,000.
    pub(in crate::world) notice: u64,
    pub(in crate::world) scheduler: &'a mut Scheduler,
    pub(in crate::world) hosts: &'a mut Hosts,
    pub(in crate::world) recorder: &'a mut Recorder,
    pub(in crate::world) counts: &'a mut Counts,
}

impl LossyLinks<'_> {
    /// Sends a frame, which may be delivered zero, one or two times.
    pub(in crate::world) fn send(&mut self, link: Link, class: Class, frame: &Bytes) {
        let Link { from, to } = link;
        let hash = hash64(frame);
        let arrivals = self.net.send(self.scheduler.now(), link, class, self.counts);
        if arrivals.is_empty() {
            self.recorder.timeline.sent(link, self.scheduler.now(), None, frame);
        }
        for at in arrivals {
            let corrupted_frame = self.net.corrupt(frame);
            let sum = corrupted_frame.as_ref().map(|_| crc32c(frame));
            let route =
                FrameRoute { from, to, class, sent: self.scheduler.now(), connection: 0, sum };
            self.recorder.trace.add(
                self.scheduler.now(),
                Traced::LossySend,
                &[from as u64, to as u64, at.0, hash],
                || traffic::send(link, class, frame),
            );
            let frame_events =
                self.recorder.timeline.sent(link, self.scheduler.now(), Some(at), frame);
            let frame = corrupted_frame.unwrap_or_else(|| frame.clone());
            self.scheduler.queue_at(at, WorldEvent::Frame { route, frame, frame_events });
        }
    }

    /// Receives a frame. As in the real server, a checksum mismatch drops the frame and the
    /// connection.
    pub(in crate::world) fn on_frame(
        &mut self,
        route: FrameRoute,
        frame: Bytes,
        frame_events: FrameEvents,
    ) {
        let FrameRoute { from, to, sum, .. } = route;
        if self.hosts.at(to).lane.is_none() {
            self.recorder.timeline.lost(frame_events);
        }
        let since = self.hosts.at(from).since.max(self.hosts.at(to).since);
        if !self.net.passes(self.scheduler.now(), from, to)
            || self.net.ended(&route)
            || route.sent < since
        {
            self.recorder.timeline.lost(frame_events);
            self.counts.lost += 1;
        } else if sum.is_some_and(|sum| crc32c(&frame) != sum) {
            self.recorder.timeline.lost(frame_events);
            self.counts.corrupted += 1;
            self.recorder.trace.add(
                self.scheduler.now(),
                Traced::BadChecksum,
                &[from as u64, to as u64],
                || format!("drop  {} to {}: checksum mismatch", name(from), name(to)),
            );
            self.hang_up(&route);
        } else {
            if self.scheduler.healed_at.is_some_and(|healed| route.sent < healed) {
                self.late_arrivals.push(self.scheduler.now());
            }
            let from = self.hosts.at(from).id;
            self.hosts.deliver(self.scheduler, to, Event::Frame { from, frame });
        }
    }

    /// Breaks a connection. Each end may be notified of the break and of the reconnect.
    fn hang_up(&mut self, route: &FrameRoute) {
        self.net.end(self.scheduler.now(), route);
        for (node, peer) in [(route.from, route.to), (route.to, route.from)] {
            if self.scheduler.prng.chance(self.notice, 10_000) {
                let wait = self.scheduler.prng.span(Duration::ZERO, Duration::from_millis(5));
                self.scheduler.queue(wait, WorldEvent::Link { node, peer, up: false });
                let again =
                    wait + self.scheduler.prng.span(Duration::ZERO, Duration::from_millis(20));
                self.scheduler.queue(again, WorldEvent::Link { node, peer, up: true });
            }
        }
    }

    /// Notifies a node and its peers that the links between them went up or down. Each notification
    /// may be lost.
    pub(in crate::world) fn sockets(&mut self, node: usize, up: bool) {
        for peer in (0..self.hosts.len()).filter(|peer| *peer != node) {
            for (notified, of) in [(peer, node), (node, peer)] {
                let there = self.hosts.at(notified).lane.is_some()
                    && (!up || self.hosts.at(of).lane.is_some());
                if there && self.scheduler.prng.chance(self.notice, 10_000) {
                    let wait = self.scheduler.prng.span(Duration::ZERO, Duration::from_millis(5));
                    self.scheduler.queue(wait, WorldEvent::Link { node: notified, peer: of, up });
                }
            }
        }
    }
}
