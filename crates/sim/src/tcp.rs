//! Simulates TCP between nodes: three connections in each direction, which share the bandwidth of their link.
//!
//! A live connection delivers everything once and in order, however late. Unsent data waits in a bounded queue at the
//! sender. Both ends, one end or neither may notice that a connection broke, the last as when a firewall drops its
//! state.

mod evidence;

use crate::draw::WireDraw;
use crate::net::Way;
use crate::recording::Reel;
use base::Time;
use base::prng::Prng;
use bytes::Bytes;
use core::time::Duration;
use evidence::Evidence;
use node::event::Class;
use std::collections::{BTreeMap, VecDeque};

/// What happens to a connection.
#[derive(Debug)]
pub(crate) enum Wire {
    /// What waits for a link may be sent.
    Free { way: (usize, usize) },
    /// What was lost is sent again, if packets arrive by now.
    Resend { key: Key, number: u64, since: Time, pause: Duration },
    /// The sender learns that its connection has ended.
    Closed { key: Key, number: u64 },
    /// The receiver learns that the connection has ended.
    Left { key: Key },
    /// A connection is dialled.
    Dial { key: Key, call: u64 },
    /// The handshake completes.
    Opened { key: Key, call: u64 },
    /// The handshake of standby connections completes.
    Beside { way: (usize, usize), attempt: u64 },
}

/// What a connection may send before it is another one's turn: at least so much, and what
/// its link carries in a few milliseconds.
const PIECE_BYTES_MIN: u64 = 4 << 10;
const PIECES_PER_SECOND: u64 = 200;
/// The high and low watermarks of unsent bytes, as in the server.
const FULL_BYTES: usize = 1 << 20;
const FREE_BYTES: usize = 256 << 10;
/// Bytes that are on their way without an acknowledgement, at most.
const WINDOW_BYTES: usize = 4 << 20;

/// Sender, receiver and traffic class.
pub(crate) type Key = (usize, usize, Class);

/// Which ends are notified when a connection breaks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Hears {
    /// Both ends, soon.
    Both,
    /// The node that sends.
    Sender,
    /// The node that receives.
    Receiver,
    /// Neither: sent data is silently lost.
    Nobody,
}

impl Hears {
    /// Every way in which a connection may end.
    pub const ALL: &[Self] = &[Self::Both, Self::Sender, Self::Receiver, Self::Nobody];

    pub(crate) const fn sender(self) -> bool {
        matches!(self, Self::Both | Self::Sender)
    }

    pub(crate) const fn receiver(self) -> bool {
        matches!(self, Self::Both | Self::Receiver)
    }
}

/// A frame that waits or is on its way.
#[derive(Clone, Debug)]
pub(crate) struct Parcel {
    pub(crate) way: Way,
    pub(crate) frame: Bytes,
    pub(crate) reel: Reel,
}

/// What became of a frame that was to be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Taken {
    /// It is sent when its turn comes.
    Yes,
    /// There is no connection.
    Shut,
    /// The send queue is full.
    Full,
}

/// A notification about a send queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Queue {
    /// Earlier frames may be lost; new ones are accepted again.
    Lost,
    /// Whether more may be sent.
    Room(bool),
}

/// One connection, in its direction.
#[derive(Debug, Default)]
struct Line {
    /// Which connection this is: the first has the number 1, and each further one the next.
    number: u64,
    /// Whether the sender believes that it is open.
    open: bool,
    /// Whether nothing that is sent arrives.
    dead: bool,
    /// What was not sent yet; of the first frame, so many bytes were.
    waits: VecDeque<Parcel>,
    sent: usize,
    bytes: usize,
    /// Frames were dropped since the last loss notification.
    gap: bool,
    /// The sender was notified of backpressure.
    full: bool,
    /// What arrived nowhere because packets are lost at present: sent again, in order.
    stalled: VecDeque<Parcel>,
    /// Bytes that arrived and whose acknowledgement did not.
    unheard: usize,
    /// When the last frame arrives that has left.
    last: Time,
    /// The id of the current dial attempt. Older attempts are ignored.
    call: u64,
}

impl Line {
    fn sends(&self) -> bool {
        self.open && !self.waits.is_empty() && self.stalled.is_empty()
    }
}

/// What all connections from one node to another share.
#[derive(Debug)]
struct Link {
    /// From one end to the other.
    delay: Duration,
    /// When what was taken has left.
    free: Time,
    /// Whether an event is scheduled for when the link is free.
    armed: bool,
    /// Whose turn was last.
    turn: usize,
}

/// All connections.
#[derive(Debug)]
pub(crate) struct Tcp {
    draw: WireDraw,
    prng: Prng,
    nodes: usize,
    links: BTreeMap<(usize, usize), Link>,
    /// All that may be, in the order of their keys.
    lines: Vec<Line>,
    /// What the first node knows of the second one.
    evidence: BTreeMap<(usize, usize), Evidence>,
    /// Standby connections, dialled because the current ones may be dead.
    beside: BTreeMap<(usize, usize), Beside>,
    attempts: u64,
}

/// New connections beside those from one node to another.
#[derive(Clone, Copy, Debug, Default)]
struct Beside {
    attempt: u64,
    greeted: bool,
    /// They are to take the place of the old ones.
    replaces: bool,
}

impl Tcp {
    /// No connection is open.
    pub(crate) fn new(draw: WireDraw, nodes: usize, mut prng: Prng) -> Self {
        let mut links = BTreeMap::new();
        for (one, other) in (0..nodes).flat_map(|it| (0..it).map(move |other| (it, other))) {
            let delay = prng.span(draw.trip / 4, draw.trip / 2);
            for way in [(one, other), (other, one)] {
                links.insert(way, Link { delay, free: Time::ZERO, armed: false, turn: 0 });
            }
        }
        let lines = (0..nodes * nodes * Class::COUNT).map(|_| Line::default()).collect();
        let (evidence, beside) = (BTreeMap::new(), BTreeMap::new());
        Self { draw, prng, nodes, links, lines, evidence, beside, attempts: 0 }
    }

    const fn place(&self, (from, to, class): Key) -> usize {
        (from * self.nodes + to) * Class::COUNT + class as usize
    }

    fn line(&self, key: Key) -> &Line {
        self.lines.get(self.place(key)).expect("a world knows its nodes")
    }

    fn line_mut(&mut self, key: Key) -> &mut Line {
        let place = self.place(key);
        self.lines.get_mut(place).expect("a world knows its nodes")
    }

    /// The connections of which this is true.
    fn which(&self, is: impl Fn(&Line) -> bool) -> Vec<Key> {
        let ways = (0..self.nodes).flat_map(|from| (0..self.nodes).map(move |to| (from, to)));
        let keys = ways.flat_map(|(from, to)| Class::ALL.map(|class| (from, to, class)));
        keys.filter(|key| is(self.line(*key))).collect()
    }

    /// How long a frame is on its way from one node to another, and its answer back.
    pub(crate) fn trip(&self, from: usize, to: usize) -> Duration {
        self.links.get(&(from, to)).map_or(Duration::ZERO, |link| link.delay * 2)
    }

    /// How long a link needs for so many bytes.
    pub(crate) fn takes(&self, bytes: u64) -> Duration {
        took(usize::try_from(bytes).unwrap_or(usize::MAX), self.draw.rate.max(1))
    }

    /// The first pause after which the kernel sends again what was not acknowledged.
    pub(crate) fn resend_after(&self) -> Duration {
        self.draw.unit / 5
    }

    /// The longest pause between two attempts to open a connection.
    pub(crate) fn dial_again(&self) -> Duration {
        self.draw.unit / 2
    }

    /// How soon a connection that broke is dialled again.
    pub(crate) fn dial_soon(&self) -> Duration {
        self.draw.unit / 50
    }

    /// New connections are dialled beside the old ones; returns the number of this attempt.
    pub(crate) fn dial_beside(&mut self, way: (usize, usize)) -> u64 {
        self.attempts += 1;
        self.beside.insert(way, Beside { attempt: self.attempts, ..Beside::default() });
        self.attempts
    }

    /// Cancels the standby connections, because the current ones are alive.
    pub(crate) fn keep(&mut self, way: (usize, usize)) {
        self.beside.remove(&way);
    }

    /// Whether this attempt to dial beside the old connections goes on.
    pub(crate) fn is_beside(&self, way: (usize, usize), attempt: u64) -> bool {
        self.beside.get(&way).is_some_and(|it| it.attempt == attempt && !it.greeted)
    }

    /// Records a completed handshake or a replacement request. Returns `true` once both have happened.
    pub(crate) fn beside(&mut self, way: (usize, usize), greeted: bool, replaces: bool) -> bool {
        let Some(beside) = self.beside.get_mut(&way) else { return false };
        beside.greeted |= greeted;
        beside.replaces |= replaces;
        let now = beside.greeted && beside.replaces;
        if now {
            self.beside.remove(&way);
        }
        now
    }

    /// How long a connection goes on though nothing that it sends is acknowledged.
    pub(crate) const fn patience(&self) -> Duration {
        self.draw.patience
    }

    /// A frame is to be sent.
    pub(crate) fn push(&mut self, mut parcel: Parcel) -> Taken {
        let Way { from, to, class, .. } = parcel.way;
        let room = self.draw.room;
        let line = self.line_mut((from, to, class));
        if !line.open {
            return Taken::Shut;
        }
        if line.bytes + parcel.frame.len() > room {
            line.gap = true;
            return Taken::Full;
        }
        parcel.way.line = line.number;
        line.bytes += parcel.frame.len();
        line.waits.push_back(parcel);
        Taken::Yes
    }

    /// Transmits what the link accepts now, round-robin over its connections. Returns the fully sent frames with
    /// their arrival times, and the time of the next call if one must be scheduled.
    pub(crate) fn pump(
        &mut self,
        now: Time,
        way: (usize, usize),
        slow: Duration,
    ) -> (Vec<(Time, Parcel)>, Option<Time>) {
        let mut left = Vec::new();
        let place = self.place((way.0, way.1, Class::Urgent));
        let lines = self.lines.get_mut(place..place + Class::COUNT).unwrap_or_default();
        let Some(link) = self.links.get_mut(&way) else { return (left, None) };
        let rate = self.draw.rate.max(1);
        while link.free <= now {
            let mut turns = (1..=Class::COUNT).map(|it| (link.turn + it) % Class::COUNT);
            let sends = |turn: &usize| lines.get(*turn).is_some_and(Line::sends);
            let Some(turn) = turns.find(sends) else { break };
            link.turn = turn;
            let Some(line) = lines.get_mut(turn) else { break };
            let mut piece = PIECE_BYTES_MIN.max(rate / PIECES_PER_SECOND) as usize;
            let mut bytes = 0;
            while let Some(parcel) = line.waits.front().filter(|_| piece > 0) {
                let rest = parcel.frame.len() - line.sent;
                let part = rest.min(piece);
                (piece, bytes, line.sent) = (piece - part, bytes + part, line.sent + part);
                if part < rest {
                    break;
                }
                let Some(parcel) = line.waits.pop_front() else { break };
                (line.sent, line.bytes) = (0, line.bytes - parcel.frame.len());
                let leaves = now + took(bytes, rate);
                let late = self.prng.chance(self.draw.late, 10_000);
                let late = if late { self.draw.unit / 5 + link.delay * 2 } else { Duration::ZERO };
                line.last =
                    (line.last + Duration::from_nanos(1)).max(leaves + link.delay + late + slow);
                left.push((line.last, parcel));
            }
            link.free = now + took(bytes, rate).max(Duration::from_nanos(1));
        }
        let waits = lines.iter().any(Line::sends);
        let again = (waits && !link.armed).then_some(link.free);
        link.armed |= waits;
        (left, again)
    }

    /// Handles the event scheduled for when the link is free.
    pub(crate) fn on_free(&mut self, way: (usize, usize)) {
        self.links.get_mut(&way).into_iter().for_each(|link| link.armed = false);
    }

    /// What is new about the queue of a connection, in its order.
    pub(crate) fn queue(&mut self, key: Key) -> Vec<Queue> {
        let line = self.line_mut(key);
        if line.open && !line.full && line.bytes > FULL_BYTES {
            line.full = true;
            return vec![Queue::Room(false)];
        }
        if !line.open || !line.full || line.bytes >= FREE_BYTES {
            return Vec::new();
        }
        line.full = false;
        let lost = core::mem::take(&mut line.gap).then_some(Queue::Lost);
        lost.into_iter().chain([Queue::Room(true)]).collect()
    }

    /// Handles an arriving frame. It stalls, with all later ones, if packets are being lost, or if acknowledgements
    /// are being lost and the window is full. Returns the delivered frame, and whether to schedule a retransmission.
    pub(crate) fn on_arrival(
        &mut self,
        parcel: Parcel,
        (there, back): (bool, bool),
    ) -> (Option<Parcel>, bool) {
        let Way { from, to, class, line: number, .. } = parcel.way;
        let line = self.line_mut((from, to, class));
        if line.dead || line.number != number {
            return (None, false);
        }
        let first = line.stalled.is_empty() && line.unheard == 0;
        if !line.stalled.is_empty() || !there || line.unheard > WINDOW_BYTES {
            line.stalled.push_back(parcel);
            return (None, first);
        }
        line.unheard = if back { 0 } else { line.unheard + parcel.frame.len().max(1) };
        (Some(parcel), first && !back)
    }

    /// Whether what was sent over its connection then still arrives.
    pub(crate) fn arrives(&self, way: &Way) -> bool {
        let line = self.line((way.from, way.to, way.class));
        !line.dead && line.number == way.line
    }

    /// The number of the newest connection.
    pub(crate) fn number(&self, key: Key) -> u64 {
        self.line(key).number
    }

    /// Whether the connection has this number and the sender considers it open.
    pub(crate) fn is_current(&self, key: Key, number: u64) -> bool {
        let line = self.line(key);
        line.open && line.number == number
    }

    /// Packets arrive again, and so does all that was sent.
    pub(crate) fn resume(&mut self, key: Key) -> VecDeque<Parcel> {
        let line = self.line_mut(key);
        line.unheard = 0;
        core::mem::take(&mut line.stalled)
    }

    /// Nothing that is sent over the connection arrives from now on. Says which one it was,
    /// if there was one.
    pub(crate) fn kill(&mut self, key: Key) -> Option<u64> {
        let line = Some(self.line_mut(key)).filter(|line| line.open && !line.dead)?;
        line.dead = true;
        line.stalled.clear();
        Some(line.number)
    }

    /// The sender closes the connection, or learns that it is closed: what waits is lost,
    /// and what has left may still arrive.
    pub(crate) fn shut(&mut self, key: Key) -> Vec<Parcel> {
        let line = self.line_mut(key);
        (line.open, line.sent, line.bytes) = (false, 0, 0);
        line.waits.drain(..).collect()
    }

    /// A new connection is open.
    pub(crate) fn open(&mut self, key: Key) {
        let line = self.line_mut(key);
        let (number, last, call) = (line.number + 1, line.last, line.call);
        *line = Line { number, last, call, open: true, ..Line::default() };
    }

    /// A connection is to be opened: the number of this attempt, which ends all others.
    pub(crate) fn call(&mut self, key: Key) -> u64 {
        let line = self.line_mut(key);
        line.call += 1;
        line.call
    }

    /// Whether this attempt to open a connection goes on.
    pub(crate) fn calls(&self, key: Key, call: u64) -> bool {
        let line = self.line(key);
        !line.open && line.call == call
    }

    /// What a node knows of another one.
    pub(crate) fn evidence(&mut self, node: usize, of: usize) -> &mut Evidence {
        self.evidence.entry((node, of)).or_default()
    }

    /// A process has ended, and all that it knew.
    pub(crate) fn forget(&mut self, node: usize) {
        self.evidence.retain(|(knows, _), _| *knows != node);
        self.beside.retain(|(dials, _), _| *dials != node);
    }

    /// Whether there is a connection, as the sender believes.
    pub(crate) fn is_open(&self, key: Key) -> bool {
        self.line(key).open
    }

    /// Which connections wait for packets that were lost.
    pub(crate) fn stalled(&self) -> Vec<Key> {
        self.which(|line| line.open && (!line.stalled.is_empty() || line.unheard > 0))
    }

    /// Which connections are open though nothing arrives over them.
    pub(crate) fn dead(&self) -> Vec<Key> {
        self.which(|line| line.open && line.dead)
    }

    /// Whether two nodes can write to each other: what is sent arrives.
    pub(crate) fn carries(&self, one: usize, other: usize) -> bool {
        let flows = |line: &Line| line.open && !line.dead && line.stalled.is_empty();
        let ways = [(one, other), (other, one)];
        ways.iter().all(|(from, to)| {
            [Class::Urgent, Class::Bulk].iter().all(|class| flows(self.line((*from, *to, *class))))
        })
    }
}

fn took(bytes: usize, rate: u64) -> Duration {
    Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / rate)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAY: (usize, usize) = (0, 1);
    const BULK: Key = (0, 1, Class::Bulk);
    const URGENT: Key = (0, 1, Class::Urgent);

    /// Two nodes with a megabyte a second between them, and connections that are open.
    fn tcp() -> Tcp {
        let second = Duration::from_secs(1);
        let trip = Duration::from_millis(100);
        let (rate, room) = (1_000_000, 2 << 20);
        let draw = WireDraw { trip, rate, room, late: 0, patience: second, unit: second };
        let mut tcp = Tcp::new(draw, 2, Prng::new(1));
        [BULK, URGENT].into_iter().for_each(|key| tcp.open(key));
        tcp
    }

    fn parcel((from, to, class): Key, bytes: usize) -> Parcel {
        let way = Way { from, to, class, sent: Time::ZERO, line: 0, sum: None };
        Parcel { way, frame: Bytes::from(vec![0; bytes]), reel: Reel::default() }
    }

    /// Everything that waits is sent; when each frame arrives.
    fn drain(tcp: &mut Tcp) -> Vec<(Class, Duration)> {
        let (mut now, mut all) = (Time::ZERO, Vec::new());
        loop {
            let (left, again) = tcp.pump(now, WAY, Duration::ZERO);
            all.extend(left.into_iter().map(|(at, it)| (it.way.class, at.since(Time::ZERO))));
            let Some(at) = again else { return all };
            tcp.on_free(WAY);
            now = at;
        }
    }

    #[test]
    fn a_link_carries_no_more_than_its_width_and_keeps_the_order_of_a_connection() {
        let mut tcp = tcp();
        for bytes in [500_000, 1, 500_000] {
            assert_eq!(tcp.push(parcel(BULK, bytes)), Taken::Yes);
        }
        let arrivals: Vec<Duration> = drain(&mut tcp).into_iter().map(|(_, at)| at).collect();
        assert_eq!(arrivals.len(), 3);
        assert!(arrivals.is_sorted());
        assert!(arrivals[0] >= Duration::from_millis(525), "{arrivals:?}");
        assert!(arrivals[2] >= Duration::from_millis(1_025), "{arrivals:?}");
        assert!(arrivals[2] <= Duration::from_millis(1_051), "{arrivals:?}");
    }

    #[test]
    fn little_overtakes_much_on_another_connection() {
        let mut tcp = tcp();
        tcp.push(parcel(BULK, 1_000_000));
        tcp.push(parcel(URGENT, 100));
        let arrivals = drain(&mut tcp);
        assert_eq!(
            arrivals.iter().map(|it| it.0).collect::<Vec<_>>(),
            [Class::Urgent, Class::Bulk]
        );
        assert!(arrivals[0].1 < Duration::from_millis(60), "{arrivals:?}");
    }

    #[test]
    fn what_finds_no_room_is_lost_and_that_is_told_when_there_is_some() {
        let mut tcp = tcp();
        assert_eq!(tcp.push(parcel((1, 0, Class::Bulk), 1)), Taken::Shut);
        let taken = [(); 5].map(|()| tcp.push(parcel(BULK, 500_000)));
        assert_eq!(taken, [Taken::Yes, Taken::Yes, Taken::Yes, Taken::Yes, Taken::Full]);
        assert_eq!(tcp.queue(BULK), [Queue::Room(false)]);
        assert_eq!(tcp.queue(BULK), [], "said once");
        assert_eq!(drain(&mut tcp).len(), 4);
        assert_eq!(tcp.queue(BULK), [Queue::Lost, Queue::Room(true)]);
        assert_eq!(tcp.queue(BULK), [], "said once");
    }

    #[test]
    fn packets_that_are_lost_hold_up_all_that_is_behind_them() {
        let mut tcp = tcp();
        let arrives = |tcp: &mut Tcp, bytes, passes| {
            let mut parcel = parcel(BULK, bytes);
            parcel.way.line = 1;
            let (read, stalls) = tcp.on_arrival(parcel, passes);
            (read.map(|it| it.frame.len()), stalls)
        };
        assert_eq!(arrives(&mut tcp, 1, (true, true)), (Some(1), false));
        assert_eq!(arrives(&mut tcp, 2, (false, false)), (None, true), "somebody tries again");
        assert_eq!(arrives(&mut tcp, 3, (true, true)), (None, false), "it is behind that");
        let sizes: Vec<usize> = tcp.resume(BULK).iter().map(|it| it.frame.len()).collect();
        assert_eq!(sizes, [2, 3]);
        tcp.open(BULK);
        assert_eq!(arrives(&mut tcp, 4, (true, true)), (None, false), "of an older connection");
    }
}
