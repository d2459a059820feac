//! Drives the simulated TCP connections: dialling, failure, stalls and replacement.

use super::{Happening, World};
use crate::net::Way;
use crate::recording::Reel;
use crate::script::{Act, Deed};
use crate::tcp::{Hears, Key, Parcel, Queue, Taken, Tcp, Wire};
use base::Time;
use base::checksum::crc32c;
use bytes::Bytes;
use core::time::Duration;
use node::event::{Class, Connections, Event};

impl World {
    fn tcp(&mut self) -> &mut Tcp {
        self.tcp.as_mut().expect("connections are those of TCP")
    }

    pub(super) fn on_wire(&mut self, wire: Wire) {
        match wire {
            Wire::Free { way } => {
                self.tcp().on_free(way);
                self.pump(way);
            }
            Wire::Resend { key, number, since, pause } => self.on_resend(key, number, since, pause),
            Wire::Closed { key, number } => {
                if self.tcp().is_current(key, number) {
                    self.close(key);
                    let soon = self.tcp().dial_soon();
                    self.dial(key, soon);
                }
            }
            Wire::Left { key: (from, to, class) } => {
                let news = self.tcp().evidence(to, from).incoming(class, false);
                self.tell_link(to, from, news);
            }
            Wire::Dial { key, call } => self.on_dial(key, call),
            Wire::Opened { key, call } => self.on_opened(key, call),
            Wire::Beside { way, attempt } => self.on_beside(way, attempt),
        }
    }

    /// Sends a frame, or drops it if its connection is closed or full.
    pub(super) fn send_over(&mut self, way: Way, frame: Bytes) {
        let (from, to, sent) = (way.from, way.to, way.sent);
        self.counts.frames += 1;
        let parcel = Parcel { way, frame: frame.clone(), reel: Reel::default() };
        match self.tcp().push(parcel) {
            Taken::Yes => {
                if let Some(economy) = &mut self.economy {
                    economy.on_sent((from, to), way.class, &frame);
                }
                self.pump((from, to));
            }
            taken => {
                let count = match taken {
                    Taken::Full => &mut self.counts.no_capacity,
                    _ => &mut self.counts.lost,
                };
                *count += 1;
                self.recording.sent((from, to), (sent, None), &frame);
            }
        }
    }

    /// A link takes what it can.
    fn pump(&mut self, way: (usize, usize)) {
        let (now, slow) = (self.now, self.net.late(way.0, way.1));
        let (left, again) = self.tcp().pump(now, way, slow);
        for (at, Parcel { way, frame, .. }) in left {
            let reel = self.recording.sent((way.from, way.to), (way.sent, Some(at)), &frame);
            self.queue_at(at, Happening::Frame { way, frame, reel });
        }
        if let Some(at) = again {
            self.queue_at(at, Happening::Wire(Wire::Free { way }));
        }
        for class in Class::ALL {
            for news in self.tcp().queue((way.0, way.1, class)) {
                self.tell_queue((way.0, way.1, class), news);
            }
        }
    }

    /// Delivers an arriving frame, or schedules its retransmission.
    pub(super) fn on_parcel(&mut self, parcel: Parcel) {
        let Way { from, to, class, line: number, .. } = parcel.way;
        let (now, reel, pause) = (self.now, parcel.reel, self.tcp().trip(from, to));
        let passes = (self.net.passes(now, from, to), self.net.passes(now, to, from));
        let dead = !self.tcp().arrives(&parcel.way);
        let (read, stalls) = self.tcp().on_arrival(parcel, passes);
        if dead {
            self.recording.lost(reel);
            self.counts.lost += 1;
        }
        if stalls {
            self.counts.held += 1;
            let (key, pause) = ((from, to, class), pause + self.tcp().resend_after());
            self.queue(pause, Happening::Wire(Wire::Resend { key, number, since: now, pause }));
        }
        read.into_iter().for_each(|parcel| self.read(parcel));
    }

    /// The receiver reads a frame.
    fn read(&mut self, Parcel { way, frame, reel }: Parcel) {
        let since = self.host(way.from).since.max(self.host(way.to).since);
        if self.host(way.to).lane.is_none() || way.sent < since {
            return self.recording.lost(reel);
        }
        if way.sum.is_some_and(|sum| crc32c(&frame) != sum) {
            self.recording.lost(reel);
            self.counts.corrupted += 1;
            return self.end((way.from, way.to, way.class), Hears::Both);
        }
        if self.healed && way.sent < self.calm {
            self.strays.push(self.now);
        }
        let from = self.host(way.from).id;
        self.give(way.to, Event::Frame { from, frame });
    }

    /// The kernel sends again what was not acknowledged, and gives up after a while.
    fn on_resend(&mut self, key: Key, number: u64, since: Time, pause: Duration) {
        let (now, (from, to, _)) = (self.now, key);
        if !self.tcp().is_current(key, number) {
            return;
        }
        if self.net.passes(now, from, to) && self.net.passes(now, to, from) {
            self.tcp().resume(key).into_iter().for_each(|parcel| self.read(parcel));
            self.pump((from, to));
        } else if now.since(since) > self.tcp().patience() {
            self.counts.ended += 1;
            self.tcp().kill(key);
            self.queue(Duration::ZERO, Happening::Wire(Wire::Closed { key, number }));
        } else {
            let pause = pause * 2;
            self.queue(pause, Happening::Wire(Wire::Resend { key, number, since, pause }));
        }
    }

    /// Connections between two nodes end, those of one class or all.
    pub fn hang_up_between(
        &mut self,
        (one, other): (usize, usize),
        class: Option<Class>,
        hears: Hears,
    ) {
        self.done(|| Act::Deed(Deed::HangUp { one, other, class, hears }));
        if self.tcp.is_none() {
            return;
        }
        let says = [27, one as u64, other as u64, hears as u64];
        self.story.add(self.now, &says, || format!("end   {one} {other} {class:?} {hears:?}"));
        for class in Class::ALL.into_iter().filter(|it| class.is_none_or(|class| class == *it)) {
            self.end((one, other, class), hears);
            self.end((other, one, class), hears);
        }
    }

    /// Breaks a connection and notifies the given ends.
    pub(super) fn end(&mut self, key: Key, hears: Hears) {
        let (from, to, _) = key;
        let Some(number) = self.tcp().kill(key) else { return };
        self.counts.ended += 1;
        let soon = self.tcp().trip(from, to) / 2;
        // What is not acknowledged for long ends a connection too.
        let wait = if hears.sender() { soon } else { self.tcp().patience() };
        self.queue(wait, Happening::Wire(Wire::Closed { key, number }));
        if hears.receiver() {
            self.queue(soon, Happening::Wire(Wire::Left { key }));
        }
    }

    /// The sender closes a connection, or learns that it is closed.
    fn close(&mut self, key: Key) {
        let (from, to, class) = key;
        for Parcel { way, frame, .. } in self.tcp().shut(key) {
            self.counts.lost += 1;
            self.recording.sent((from, to), (way.sent, None), &frame);
        }
        let news = self.tcp().evidence(from, to).outgoing(class, false);
        self.tell_link(from, to, news);
    }

    fn dial(&mut self, key: Key, most: Duration) {
        let wait = self.prng.span(most / 2, most);
        let call = self.tcp().call(key);
        self.queue(wait, Happening::Wire(Wire::Dial { key, call }));
    }

    fn on_dial(&mut self, key: Key, call: u64) {
        let (now, (from, to, class)) = (self.now, key);
        if !self.tcp().calls(key, call) || self.host(from).lane.is_none() {
            return;
        }
        let passes = self.net.passes(now, from, to) && self.net.passes(now, to, from);
        if passes && self.host(to).lane.is_some() {
            // One round trip for the connection, one for the greeting.
            let wait = self.tcp().trip(from, to) * 2;
            return self.queue(wait, Happening::Wire(Wire::Opened { key, call }));
        }
        let news = self.tcp().evidence(from, to).outgoing(class, false);
        self.tell_link(from, to, news);
        let later = self.tcp().dial_again();
        self.dial(key, later);
    }

    fn on_opened(&mut self, key: Key, call: u64) {
        let (now, (from, to, _)) = (self.now, key);
        if !self.tcp().calls(key, call) || self.host(from).lane.is_none() {
            return;
        }
        let passes = self.net.passes(now, from, to) && self.net.passes(now, to, from);
        if !passes || self.host(to).lane.is_none() {
            let later = self.tcp().dial_again();
            return self.dial(key, later);
        }
        self.open(key);
        // A node that accepts a connection from an unreachable peer redials at once.
        for class in Class::ALL {
            if !self.tcp().is_open((to, from, class)) {
                self.dial((to, from, class), Duration::ZERO);
            }
        }
    }

    /// Opens a connection and notifies both ends. The sender first learns that earlier frames may be lost.
    fn open(&mut self, key: Key) {
        let (from, to, class) = key;
        self.tcp().open(key);
        let called = self.tcp().evidence(to, from).incoming(class, true);
        self.tell_link(to, from, called);
        self.tell_queue(key, Queue::Lost);
        self.tell_queue(key, Queue::Room(true));
        let opened = self.tcp().evidence(from, to).outgoing(class, true);
        self.tell_link(from, to, opened);
    }

    /// A node wants something done with its connections to another one.
    pub(super) fn connect(&mut self, from: usize, to: usize, wanted: Connections) {
        let way = (from, to);
        match wanted {
            Connections::DialBeside => {
                let attempt = self.tcp().dial_beside(way);
                let wait = self.tcp().trip(from, to) * 2;
                self.queue(wait, Happening::Wire(Wire::Beside { way, attempt }));
            }
            Connections::Replace => {
                if self.tcp().beside(way, false, true) {
                    self.replace_lines(way);
                }
            }
            Connections::Keep => self.tcp().keep(way),
        }
    }

    fn on_beside(&mut self, way: (usize, usize), attempt: u64) {
        let (now, (from, to)) = (self.now, way);
        if !self.tcp().is_beside(way, attempt) {
            return;
        }
        let passes = self.net.passes(now, from, to) && self.net.passes(now, to, from);
        if !passes || self.host(to).lane.is_none() {
            let later = self.tcp().dial_again();
            return self.queue(later, Happening::Wire(Wire::Beside { way, attempt }));
        }
        let peer = self.host(to).id;
        self.give(from, Event::Greeted { peer });
        if self.tcp().beside(way, true, false) {
            self.replace_lines(way);
        }
    }

    /// Replaces the open connections without reporting them as closed.
    fn replace_lines(&mut self, (from, to): (usize, usize)) {
        self.counts.replaced += 1;
        for key in Class::ALL.map(|class| (from, to, class)) {
            if self.tcp().is_open(key) {
                self.tcp().kill(key);
                self.counts.lost += self.tcp().shut(key).len() as u64;
                self.open(key);
            }
        }
    }

    fn tell_link(&mut self, node: usize, of: usize, news: Option<bool>) {
        let peer = self.host(of).id;
        if let Some(up) = news {
            self.give(node, Event::Link { peer, up });
        }
    }

    /// Notifies the sender of possible frame loss or of a change in queue capacity.
    fn tell_queue(&mut self, (from, to, class): Key, news: Queue) {
        let peer = self.host(to).id;
        let event = match news {
            Queue::Lost => {
                self.economy.iter_mut().for_each(|it| it.on_lost((from, to)));
                Event::Lost { peer, class }
            }
            Queue::Room(free) => Event::Capacity { peer, class, free },
        };
        self.give(from, event);
    }

    /// Dials all peers of a new process, and closes their connections to the previous process.
    pub(super) fn plug_in(&mut self, node: usize) {
        let soon = self.tcp().dial_soon();
        for peer in (0..self.size()).filter(|peer| *peer != node) {
            Class::ALL.into_iter().for_each(|class| self.dial((node, peer, class), soon));
        }
        self.close_dead(|(_, to, _)| to == node);
    }

    /// Connections over which nothing arrives are closed soon.
    pub(super) fn close_dead(&mut self, which: impl Fn(Key) -> bool) {
        for key in self.tcp().dead().into_iter().filter(|key| which(*key)) {
            let (wait, number) = (self.tcp().trip(key.0, key.1), self.tcp().number(key));
            self.queue(wait, Happening::Wire(Wire::Closed { key, number }));
        }
    }

    /// Packets get through everywhere: what was lost is sent again soon.
    pub(super) fn resume_all(&mut self) {
        let (since, pause) = (self.now, self.tcp().resend_after());
        for key in self.tcp().stalled() {
            let number = self.tcp().number(key);
            self.queue(pause, Happening::Wire(Wire::Resend { key, number, since, pause }));
        }
    }

    /// A process has ended: the kernel closes its connections, and the others may hear of it.
    pub(super) fn unplug(&mut self, node: usize) {
        self.tcp().forget(node);
        for peer in (0..self.size()).filter(|peer| *peer != node) {
            let hears = self.prng.chance(self.notice, 10_000);
            let hears = hears && self.net.passes(self.now, node, peer);
            for class in Class::ALL {
                let soon = self.tcp().trip(node, peer) / 2;
                drop(self.tcp().shut((node, peer, class)));
                self.tcp().call((node, peer, class));
                if hears {
                    let key = (node, peer, class);
                    self.queue(soon, Happening::Wire(Wire::Left { key }));
                }
                self.end((peer, node, class), if hears { Hears::Sender } else { Hears::Nobody });
            }
        }
    }
}
