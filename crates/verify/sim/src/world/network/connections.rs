//! Drives the simulated TCP connections: dialling, failure, stalls and replacement.

use crate::check::online::retransmission::RetransmissionChecker;
use crate::hardware::net::{FrameRoute, SimNetwork};
use crate::record::Link;
use crate::record::counts::Counts;
use crate::record::describe::traffic;
use crate::record::name;
use crate::world::hosts::Hosts;
use crate::world::recorder::Recorder;
use crate::world::scheduler::{Scheduler, WorldEvent};

use crate::hardware::tcp::{
    ConnectionKey, NotifiedEnds, QueueEvent, SendResult, Tcp, TcpEvent, TcpFrame,
};
use crate::record::timeline::FrameEvents;
use crate::record::trace::Traced;

use base::Time;
use base::checksum::{crc32c, hash64};
use bytes::Bytes;
use core::time::Duration;
use node::event::{Class, Connections, Event};

/// The TCP connections between all nodes.
pub(in crate::world) struct TcpConnections<'a> {
    pub(in crate::world) tcp: &'a mut Tcp,
    pub(in crate::world) retransmission: &'a mut Option<RetransmissionChecker>,
    pub(in crate::world) net: &'a mut SimNetwork,
    pub(in crate::world) late_arrivals: &'a mut Vec<Time>,
    /// The probability that a node is notified of a closed socket, in parts per 10,000.
    pub(in crate::world) notice: u64,
    pub(in crate::world) scheduler: &'a mut Scheduler,
    pub(in crate::world) hosts: &'a mut Hosts,
    pub(in crate::world) recorder: &'a mut Recorder,
    pub(in crate::world) counts: &'a mut Counts,
}

impl TcpConnections<'_> {
    pub(in crate::world) fn on_event(&mut self, wire: TcpEvent) {
        match wire {
            TcpEvent::Free { route } => {
                self.tcp.on_free(route);
                self.pump(route);
            }
            TcpEvent::Resend { key, number, since, pause } => {
                self.on_resend(key, number, since, pause)
            }
            TcpEvent::Closed { key, number } => {
                if self.tcp.is_current(key, number) {
                    self.close(key);
                    let soon = self.tcp.dial_soon();
                    self.dial(key, soon);
                }
            }
            TcpEvent::Left { key: (from, to, class) } => {
                let change = self.tcp.peer_status(to, from).incoming(class, false);
                self.notify_link(to, from, change);
            }
            TcpEvent::Dial { key, call } => self.on_dial(key, call),
            TcpEvent::Opened { key, call } => self.on_opened(key, call),
            TcpEvent::Standby { route, attempt } => self.on_standby_handshake(route, attempt),
        }
    }

    /// Sends a frame, or drops it if its connection is closed or the send queue is full.
    pub(in crate::world) fn send(&mut self, link: Link, class: Class, frame: &Bytes) {
        let Link { from, to } = link;
        let sent = self.scheduler.now();
        let corrupted_frame = self.net.corrupt(frame);
        let sum = corrupted_frame.as_ref().map(|_| crc32c(frame));
        let trace_numbers = [from as u64, to as u64, class as u64, hash64(frame)];
        self.recorder
            .trace
            .add(sent, Traced::TcpSend, &trace_numbers, || traffic::send(link, class, frame));
        let route = FrameRoute { from, to, class, sent, connection: 0, sum };
        let frame = corrupted_frame.unwrap_or_else(|| frame.clone());
        self.counts.frames += 1;
        let tcp_frame =
            TcpFrame { route, frame: frame.clone(), frame_events: FrameEvents::default() };
        match self.tcp.push(tcp_frame) {
            SendResult::Queued => {
                if let Some(retransmission) = self.retransmission {
                    retransmission.on_sent(link, class, &frame);
                }
                self.pump(link);
            }
            taken => {
                let count = match taken {
                    SendResult::Full => &mut self.counts.no_capacity,
                    _ => &mut self.counts.lost,
                };
                *count += 1;
                self.recorder.timeline.sent(link, sent, None, &frame);
            }
        }
    }

    /// Transmits as much queued data as the link accepts now, and schedules the arrivals.
    fn pump(&mut self, route: Link) {
        let now = self.scheduler.now();
        let slow = self.net.late(route.from, route.to);
        let (left, again) = self.tcp.pump(now, route, slow);
        for (at, TcpFrame { route, frame, .. }) in left {
            let frame_events = self.recorder.timeline.sent(
                Link { from: route.from, to: route.to },
                route.sent,
                Some(at),
                &frame,
            );
            self.scheduler.queue_at(at, WorldEvent::Frame { route, frame, frame_events });
        }
        if let Some(at) = again {
            self.scheduler.queue_at(at, WorldEvent::TcpEvent(TcpEvent::Free { route }));
        }
        for class in Class::ALL {
            for change in self.tcp.queue((route.from, route.to, class)) {
                self.notify_queue((route.from, route.to, class), change);
            }
        }
    }

    /// Delivers an arriving frame, or schedules its retransmission.
    pub(in crate::world) fn on_frame(&mut self, tcp_frame: TcpFrame) {
        let FrameRoute { from, to, class, connection: number, .. } = tcp_frame.route;
        let now = self.scheduler.now();
        let frame_events = tcp_frame.frame_events;
        let pause = self.tcp.trip(from, to);
        let there = self.net.passes(now, from, to);
        let back = self.net.passes(now, to, from);
        let dead = !self.tcp.arrives(&tcp_frame.route);
        let (read, stalls) = self.tcp.on_arrival(tcp_frame, there, back);
        if dead {
            self.recorder.timeline.lost(frame_events);
            self.counts.lost += 1;
        }
        if stalls {
            self.counts.held += 1;
            let key = (from, to, class);
            let pause = pause + self.tcp.resend_after();
            self.scheduler.queue(
                pause,
                WorldEvent::TcpEvent(TcpEvent::Resend { key, number, since: now, pause }),
            );
        }
        read.into_iter().for_each(|tcp_frame| self.read(tcp_frame));
    }

    /// Delivers a frame to the receiving node, after verifying its checksum.
    fn read(&mut self, TcpFrame { route, frame, frame_events }: TcpFrame) {
        let since = self.hosts.at(route.from).since.max(self.hosts.at(route.to).since);
        if self.hosts.at(route.to).lane.is_none() || route.sent < since {
            return self.recorder.timeline.lost(frame_events);
        }
        if route.sum.is_some_and(|sum| crc32c(&frame) != sum) {
            self.recorder.timeline.lost(frame_events);
            self.counts.corrupted += 1;
            return self.end((route.from, route.to, route.class), NotifiedEnds::Both);
        }
        if self.scheduler.healed_at.is_some_and(|healed| route.sent < healed) {
            self.late_arrivals.push(self.scheduler.now());
        }
        let from = self.hosts.at(route.from).id;
        self.hosts.deliver(self.scheduler, route.to, Event::Frame { from, frame });
    }

    /// Simulates the kernel's retransmission of unacknowledged data, with exponential backoff. The
    /// connection is closed when it times out.
    fn on_resend(&mut self, key: ConnectionKey, number: u64, since: Time, pause: Duration) {
        let now = self.scheduler.now();
        let (from, to, _) = key;
        if !self.tcp.is_current(key, number) {
            return;
        }
        if self.passes_both_ways(from, to) {
            self.tcp.resume(key).into_iter().for_each(|tcp_frame| self.read(tcp_frame));
            self.pump(Link { from, to });
        } else if now.since(since) > self.tcp.timeout() {
            self.counts.ended += 1;
            self.tcp.kill(key);
            self.scheduler
                .queue(Duration::ZERO, WorldEvent::TcpEvent(TcpEvent::Closed { key, number }));
        } else {
            let pause = pause * 2;
            self.scheduler
                .queue(pause, WorldEvent::TcpEvent(TcpEvent::Resend { key, number, since, pause }));
        }
    }

    /// Breaks the connections between two nodes, either for one traffic class or for all.
    pub(in crate::world) fn hang_up(
        &mut self,
        one: usize,
        other: usize,
        class: Option<Class>,
        notified: NotifiedEnds,
    ) {
        let trace_numbers = [one as u64, other as u64, notified as u64];
        self.recorder.trace.add(self.scheduler.now(), Traced::HangUp, &trace_numbers, || {
            format!("break {} to {}: {notified}", name(one), name(other))
        });
        for class in Class::ALL.into_iter().filter(|it| class.is_none_or(|class| class == *it)) {
            self.end((one, other, class), notified);
            self.end((other, one, class), notified);
        }
    }

    fn passes_both_ways(&self, one: usize, other: usize) -> bool {
        self.net.passes(self.scheduler.now(), one, other)
            && self.net.passes(self.scheduler.now(), other, one)
    }

    /// Breaks a connection and notifies the given ends.
    fn end(&mut self, key: ConnectionKey, notified: NotifiedEnds) {
        let (from, to, _) = key;
        let Some(number) = self.tcp.kill(key) else { return };
        self.counts.ended += 1;
        let soon = self.tcp.trip(from, to) / 2;
        // A sender that is not notified finds out when the connection times out.
        let wait = if notified.sender() { soon } else { self.tcp.timeout() };
        self.scheduler.queue(wait, WorldEvent::TcpEvent(TcpEvent::Closed { key, number }));
        if notified.receiver() {
            self.scheduler.queue(soon, WorldEvent::TcpEvent(TcpEvent::Left { key }));
        }
    }

    /// Closes the sender's end of a connection, and drops the frames in its send queue.
    fn close(&mut self, key: ConnectionKey) {
        let (from, to, class) = key;
        for TcpFrame { route, frame, .. } in self.tcp.shut(key) {
            self.counts.lost += 1;
            self.recorder.timeline.sent(Link { from, to }, route.sent, None, &frame);
        }
        let change = self.tcp.peer_status(from, to).outgoing(class, false);
        self.notify_link(from, to, change);
    }

    fn dial(&mut self, key: ConnectionKey, most: Duration) {
        let wait = self.scheduler.prng.span(most / 2, most);
        let call = self.tcp.call(key);
        self.scheduler.queue(wait, WorldEvent::TcpEvent(TcpEvent::Dial { key, call }));
    }

    fn on_dial(&mut self, key: ConnectionKey, call: u64) {
        let (from, to, class) = key;
        if !self.tcp.is_dialling(key, call) || self.hosts.at(from).lane.is_none() {
            return;
        }
        let passes = self.passes_both_ways(from, to);
        if passes && self.hosts.at(to).lane.is_some() {
            // The TCP handshake and the peer handshake take one round trip each.
            let wait = self.tcp.trip(from, to) * 2;
            return self
                .scheduler
                .queue(wait, WorldEvent::TcpEvent(TcpEvent::Opened { key, call }));
        }
        let change = self.tcp.peer_status(from, to).outgoing(class, false);
        self.notify_link(from, to, change);
        let later = self.tcp.dial_again();
        self.dial(key, later);
    }

    fn on_opened(&mut self, key: ConnectionKey, call: u64) {
        let (from, to, _) = key;
        if !self.tcp.is_dialling(key, call) || self.hosts.at(from).lane.is_none() {
            return;
        }
        let passes = self.passes_both_ways(from, to);
        if !passes || self.hosts.at(to).lane.is_none() {
            let later = self.tcp.dial_again();
            return self.dial(key, later);
        }
        self.open(key);
        // A node that accepts a connection from a previously unreachable peer redials that peer
        // immediately.
        for class in Class::ALL {
            if !self.tcp.is_open((to, from, class)) {
                self.dial((to, from, class), Duration::ZERO);
            }
        }
    }

    /// Opens a connection and notifies both ends. The sender is first notified that earlier frames
    /// may have been lost.
    fn open(&mut self, key: ConnectionKey) {
        let (from, to, class) = key;
        self.tcp.open(key);
        let called = self.tcp.peer_status(to, from).incoming(class, true);
        self.notify_link(to, from, called);
        self.notify_queue(key, QueueEvent::Lost);
        self.notify_queue(key, QueueEvent::Capacity(true));
        let opened = self.tcp.peer_status(from, to).outgoing(class, true);
        self.notify_link(from, to, opened);
    }

    /// Handles a node's request to dial standby connections to a peer, switch to them, or cancel
    /// them.
    pub(in crate::world) fn connect(&mut self, route: Link, wanted: Connections) {
        match wanted {
            Connections::DialSpare => {
                let attempt = self.tcp.dial_standby(route);
                let wait = self.tcp.trip(route.from, route.to) * 2;
                self.scheduler
                    .queue(wait, WorldEvent::TcpEvent(TcpEvent::Standby { route, attempt }));
            }
            Connections::Replace => {
                if self.tcp.standby(route, false, true) {
                    self.replace_connections(route);
                }
            }
            Connections::Keep => self.tcp.keep(route),
        }
    }

    fn on_standby_handshake(&mut self, route: Link, attempt: u64) {
        let Link { from, to } = route;
        if !self.tcp.is_dialling_standby(route, attempt) {
            return;
        }
        let passes = self.passes_both_ways(from, to);
        if !passes || self.hosts.at(to).lane.is_none() {
            let later = self.tcp.dial_again();
            return self
                .scheduler
                .queue(later, WorldEvent::TcpEvent(TcpEvent::Standby { route, attempt }));
        }
        let peer = self.hosts.at(to).id;
        self.hosts.deliver(self.scheduler, from, Event::SpareConnected { peer });
        if self.tcp.standby(route, true, false) {
            self.replace_connections(route);
        }
    }

    /// Replaces the open connections without reporting them as closed.
    fn replace_connections(&mut self, Link { from, to }: Link) {
        self.counts.replaced += 1;
        for key in Class::ALL.map(|class| (from, to, class)) {
            if self.tcp.is_open(key) {
                self.tcp.kill(key);
                self.counts.lost += self.tcp.shut(key).len() as u64;
                self.open(key);
            }
        }
    }

    fn notify_link(&mut self, node: usize, of: usize, change: Option<bool>) {
        let peer = self.hosts.at(of).id;
        if let Some(up) = change {
            self.hosts.deliver(self.scheduler, node, Event::Link { peer, up });
        }
    }

    /// Notifies the sender of possible frame loss or of a change in queue capacity.
    fn notify_queue(&mut self, (from, to, class): ConnectionKey, change: QueueEvent) {
        let peer = self.hosts.at(to).id;
        let event = match change {
            QueueEvent::Lost => {
                self.retransmission.iter_mut().for_each(|it| it.on_lost(Link { from, to }));
                Event::FramesLost { peer, class }
            }
            QueueEvent::Capacity(free) => Event::Capacity { peer, class, free },
        };
        self.hosts.deliver(self.scheduler, from, event);
    }

    /// Dials all peers of a newly started process, and closes their connections to the previous
    /// process.
    pub(in crate::world) fn dial_peers(&mut self, node: usize) {
        let soon = self.tcp.dial_soon();
        for peer in (0..self.hosts.len()).filter(|peer| *peer != node) {
            Class::ALL.into_iter().for_each(|class| self.dial((node, peer, class), soon));
        }
        self.close_dead(|(_, to, _)| to == node);
    }

    /// Closes the selected dead connections after one round trip.
    fn close_dead(&mut self, which: impl Fn(ConnectionKey) -> bool) {
        for key in self.tcp.dead().into_iter().filter(|key| which(*key)) {
            let wait = self.tcp.trip(key.0, key.1);
            let number = self.tcp.number(key);
            self.scheduler.queue(wait, WorldEvent::TcpEvent(TcpEvent::Closed { key, number }));
        }
    }

    /// Ends all packet loss. Dead connections are closed, and stalled ones retransmit soon.
    pub(in crate::world) fn heal(&mut self) {
        self.tcp.heal();
        self.close_dead(|_| true);
        let since = self.scheduler.now();
        let pause = self.tcp.resend_after();
        for key in self.tcp.stalled() {
            let number = self.tcp.number(key);
            self.scheduler
                .queue(pause, WorldEvent::TcpEvent(TcpEvent::Resend { key, number, since, pause }));
        }
    }

    /// Closes the connections of a process that has exited, as its kernel would. Its peers may or
    /// may not be notified.
    pub(in crate::world) fn close_connections(&mut self, node: usize) {
        self.tcp.forget(node);
        for peer in (0..self.hosts.len()).filter(|peer| *peer != node) {
            let notified = self.scheduler.prng.chance(self.notice, 10_000);
            let notified = notified && self.net.passes(self.scheduler.now(), node, peer);
            for class in Class::ALL {
                let soon = self.tcp.trip(node, peer) / 2;
                drop(self.tcp.shut((node, peer, class)));
                self.tcp.call((node, peer, class));
                if notified {
                    let key = (node, peer, class);
                    self.scheduler.queue(soon, WorldEvent::TcpEvent(TcpEvent::Left { key }));
                }
                self.end(
                    (peer, node, class),
                    if notified { NotifiedEnds::Sender } else { NotifiedEnds::Nobody },
                );
            }
        }
    }
}
