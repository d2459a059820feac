//! Simulates TCP between nodes. There are three connections in each direction, which share the
//! bandwidth of their link.
//!
//! A live connection delivers every frame exactly once and in order, possibly after a long delay.
//! Unsent data waits in a bounded queue at the sender. When a connection breaks, both ends, one end
//! or neither end may notice. The last case models a firewall that drops its connection state.

mod peer_status;

use crate::hardware::net::FrameRoute;
use crate::params::TcpParams;
use crate::record::Link;
use crate::record::timeline::FrameEvents;
use base::Time;
use base::prng::Prng;
use bytes::Bytes;
use core::fmt;
use core::time::Duration;
use node::event::Class;
use peer_status::PeerStatus;
use std::collections::{BTreeMap, VecDeque};

/// A scheduled event on a connection.
#[derive(Debug)]
pub(crate) enum TcpEvent {
    /// The link is free to send more queued data.
    Free { route: Link },
    /// Lost data is retransmitted, which succeeds if packets get through again.
    Resend { key: ConnectionKey, number: u64, since: Time, pause: Duration },
    /// The sender learns that the connection has closed.
    Closed { key: ConnectionKey, number: u64 },
    /// The receiver learns that the connection has closed.
    Left { key: ConnectionKey },
    /// A connection is dialled.
    Dial { key: ConnectionKey, call: u64 },
    /// The handshake completes.
    Opened { key: ConnectionKey, call: u64 },
    /// The handshake of standby connections completes.
    Standby { route: Link, attempt: u64 },
}

/// The minimum number of bytes that a connection sends before the next one gets the link. On a fast
/// link it sends a few milliseconds' worth, as set by `PIECES_PER_SECOND`.
const PIECE_BYTES_MIN: u64 = 4 << 10;
const PIECES_PER_SECOND: u64 = 200;
/// The high and low watermarks of unsent bytes, as in the server.
const FULL_BYTES: usize = 1 << 20;
const FREE_BYTES: usize = 256 << 10;
/// The maximum number of unacknowledged bytes in flight.
const WINDOW_BYTES: usize = 4 << 20;

/// Identifies a connection by its sender, receiver and traffic class.
pub(crate) type ConnectionKey = (usize, usize, Class);

/// The ends that notice when a connection breaks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NotifiedEnds {
    /// Both ends notice.
    Both,
    /// Only the sender notices.
    Sender,
    /// Only the receiver notices.
    Receiver,
    /// Neither end notices, so sent data is silently lost.
    Nobody,
}

impl NotifiedEnds {
    /// All variants.
    pub const ALL: &[Self] = &[Self::Both, Self::Sender, Self::Receiver, Self::Nobody];

    pub(crate) const fn sender(self) -> bool {
        matches!(self, Self::Both | Self::Sender)
    }

    pub(crate) const fn receiver(self) -> bool {
        matches!(self, Self::Both | Self::Receiver)
    }
}

/// A frame that is queued or in flight.
#[derive(Clone, Debug)]
pub(crate) struct TcpFrame {
    pub(crate) route: FrameRoute,
    pub(crate) frame: Bytes,
    pub(crate) frame_events: FrameEvents,
}

/// The result of trying to send a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SendResult {
    /// The frame was added to the send queue.
    Queued,
    /// The frame was dropped because the connection is not open.
    NotConnected,
    /// The frame was dropped because the send queue is full.
    Full,
}

/// A notification about a send queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum QueueEvent {
    /// Earlier frames may have been lost, and new frames are accepted again.
    Lost,
    /// Reports whether the queue has capacity for more frames.
    Capacity(bool),
}

/// A one-way connection.
#[derive(Debug, Default)]
struct TcpConnection {
    /// Starts at 1, and is incremented each time the connection is reopened.
    number: u64,
    /// Whether the sender considers the connection open.
    open: bool,
    /// Whether the connection silently drops everything.
    dead: bool,
    /// The send queue. `sent` bytes of the first frame have already been transmitted.
    waits: VecDeque<TcpFrame>,
    sent: usize,
    bytes: usize,
    /// Whether frames were dropped since the last loss notification.
    gap: bool,
    /// Whether the sender has been notified of backpressure.
    full: bool,
    /// Frames held up by packet loss. They will be retransmitted in order.
    stalled: VecDeque<TcpFrame>,
    /// The number of delivered bytes whose acknowledgement was lost.
    unacked_bytes: usize,
    /// The arrival time of the last frame that was transmitted.
    last: Time,
    /// The ID of the current dial attempt. Older attempts are ignored.
    call: u64,
}

impl TcpConnection {
    fn sends(&self) -> bool {
        self.open && !self.waits.is_empty() && self.stalled.is_empty()
    }
}

/// The state shared by all connections from one node to another.
#[derive(Debug)]
struct SharedLink {
    /// The one-way propagation delay.
    delay: Duration,
    /// The time when the link finishes its current transmission.
    free: Time,
    /// Whether an event is scheduled for when the link is free.
    armed: bool,
    /// The traffic class that transmitted last, for round-robin scheduling.
    turn: usize,
}

/// The TCP connections between all nodes.
#[derive(Debug)]
pub(crate) struct Tcp {
    params: TcpParams,
    prng: Prng,
    nodes: usize,
    links: BTreeMap<Link, SharedLink>,
    /// Every possible connection, ordered by key.
    connections: Vec<TcpConnection>,
    /// The first node's view of its link to the second node.
    peer_status: BTreeMap<(usize, usize), PeerStatus>,
    /// Standby connections, dialled because the current ones may be dead.
    standby: BTreeMap<Link, Standby>,
    attempts: u64,
}

/// A set of standby connections from one node to another.
#[derive(Clone, Copy, Debug, Default)]
struct Standby {
    attempt: u64,
    greeted: bool,
    /// Whether the node has asked to replace the current connections with these.
    replaces: bool,
}

impl Tcp {
    /// Creates the network with all connections closed.
    pub(crate) fn new(params: TcpParams, nodes: usize, mut prng: Prng) -> Self {
        let mut links = BTreeMap::new();
        for (one, other) in (0..nodes).flat_map(|it| (0..it).map(move |other| (it, other))) {
            let delay = prng.span(params.trip / 4, params.trip / 2);
            for route in [Link { from: one, to: other }, Link { from: other, to: one }] {
                links.insert(route, SharedLink { delay, free: Time::ZERO, armed: false, turn: 0 });
            }
        }
        let connections =
            (0..nodes * nodes * Class::COUNT).map(|_| TcpConnection::default()).collect();
        let peer_status = BTreeMap::new();
        let standby = BTreeMap::new();
        Self { params, prng, nodes, links, connections, peer_status, standby, attempts: 0 }
    }

    /// Stops random packet loss. On a high-latency link, two retransmissions could otherwise take
    /// longer than an election timeout.
    pub(crate) const fn heal(&mut self) {
        self.params.late = 0;
    }

    const fn place(&self, (from, to, class): ConnectionKey) -> usize {
        (from * self.nodes + to) * Class::COUNT + class as usize
    }

    fn connection(&self, key: ConnectionKey) -> &TcpConnection {
        self.connections.get(self.place(key)).expect("the node exists")
    }

    fn connection_mut(&mut self, key: ConnectionKey) -> &mut TcpConnection {
        let place = self.place(key);
        self.connections.get_mut(place).expect("the node exists")
    }

    /// Returns the connections that match a predicate.
    fn which(&self, is: impl Fn(&TcpConnection) -> bool) -> Vec<ConnectionKey> {
        let routes = (0..self.nodes).flat_map(|from| (0..self.nodes).map(move |to| (from, to)));
        let keys = routes.flat_map(|(from, to)| Class::ALL.map(|class| (from, to, class)));
        keys.filter(|key| is(self.connection(*key))).collect()
    }

    /// Returns the round-trip time between two nodes.
    pub(crate) fn trip(&self, from: usize, to: usize) -> Duration {
        self.links.get(&Link { from, to }).map_or(Duration::ZERO, |link| link.delay * 2)
    }

    /// Returns the time that a link needs to transmit `bytes`.
    pub(crate) fn takes(&self, bytes: u64) -> Duration {
        took(usize::try_from(bytes).unwrap_or(usize::MAX), self.params.rate.max(1))
    }

    /// Returns the initial retransmission timeout.
    pub(crate) fn resend_after(&self) -> Duration {
        self.params.unit / 5
    }

    /// Returns the maximum delay between two dial attempts.
    pub(crate) fn dial_again(&self) -> Duration {
        self.params.unit / 2
    }

    /// Returns the delay before a broken connection is first redialled.
    pub(crate) fn dial_soon(&self) -> Duration {
        self.params.unit / 50
    }

    /// Starts dialling standby connections, and returns the ID of this attempt.
    pub(crate) fn dial_standby(&mut self, route: Link) -> u64 {
        self.attempts += 1;
        self.standby.insert(route, Standby { attempt: self.attempts, ..Standby::default() });
        self.attempts
    }

    /// Cancels the standby connections, because the current ones are alive.
    pub(crate) fn keep(&mut self, route: Link) {
        self.standby.remove(&route);
    }

    /// Returns true if this attempt to dial standby connections is still in progress.
    pub(crate) fn is_dialling_standby(&self, route: Link, attempt: u64) -> bool {
        self.standby.get(&route).is_some_and(|it| it.attempt == attempt && !it.greeted)
    }

    /// Records a completed handshake or a replacement request. Returns `true` once both have
    /// happened.
    pub(crate) fn standby(&mut self, route: Link, greeted: bool, replaces: bool) -> bool {
        let Some(standby) = self.standby.get_mut(&route) else { return false };
        standby.greeted |= greeted;
        standby.replaces |= replaces;
        let now = standby.greeted && standby.replaces;
        if now {
            self.standby.remove(&route);
        }
        now
    }

    /// Returns how long a connection stays open while its data is not acknowledged.
    pub(crate) const fn timeout(&self) -> Duration {
        self.params.timeout
    }

    /// Adds a frame to its connection's send queue.
    pub(crate) fn push(&mut self, mut tcp_frame: TcpFrame) -> SendResult {
        let FrameRoute { from, to, class, .. } = tcp_frame.route;
        let queue_bytes = self.params.queue_bytes;
        let connection = self.connection_mut((from, to, class));
        if !connection.open {
            return SendResult::NotConnected;
        }
        if connection.bytes + tcp_frame.frame.len() > queue_bytes {
            connection.gap = true;
            return SendResult::Full;
        }
        tcp_frame.route.connection = connection.number;
        connection.bytes += tcp_frame.frame.len();
        connection.waits.push_back(tcp_frame);
        SendResult::Queued
    }

    /// Transmits as much as the link accepts now, round-robin over its connections. Returns the
    /// completely transmitted frames with their arrival times, and the time of the next call if one
    /// must be scheduled.
    pub(crate) fn pump(
        &mut self,
        now: Time,
        route: Link,
        slow: Duration,
    ) -> (Vec<(Time, TcpFrame)>, Option<Time>) {
        let mut left = Vec::new();
        let place = self.place((route.from, route.to, Class::Urgent));
        let connections = self.connections.get_mut(place..place + Class::COUNT).unwrap_or_default();
        let Some(link) = self.links.get_mut(&route) else { return (left, None) };
        let rate = self.params.rate.max(1);
        while link.free <= now {
            let mut turns = (1..=Class::COUNT).map(|it| (link.turn + it) % Class::COUNT);
            let sends = |turn: &usize| connections.get(*turn).is_some_and(TcpConnection::sends);
            let Some(turn) = turns.find(sends) else { break };
            link.turn = turn;
            let Some(connection) = connections.get_mut(turn) else { break };
            let mut piece = PIECE_BYTES_MIN.max(rate / PIECES_PER_SECOND) as usize;
            let mut bytes = 0;
            while let Some(tcp_frame) = connection.waits.front().filter(|_| piece > 0) {
                let rest = tcp_frame.frame.len() - connection.sent;
                let part = rest.min(piece);
                piece -= part;
                bytes += part;
                connection.sent += part;
                if part < rest {
                    break;
                }
                let Some(tcp_frame) = connection.waits.pop_front() else { break };
                connection.sent = 0;
                connection.bytes -= tcp_frame.frame.len();
                let leaves = now + took(bytes, rate);
                let late = self.prng.chance(self.params.late, 10_000);
                let late =
                    if late { self.params.unit / 5 + link.delay * 2 } else { Duration::ZERO };
                connection.last = (connection.last + Duration::from_nanos(1))
                    .max(leaves + link.delay + late + slow);
                left.push((connection.last, tcp_frame));
            }
            link.free = now + took(bytes, rate).max(Duration::from_nanos(1));
        }
        let waits = connections.iter().any(TcpConnection::sends);
        let again = (waits && !link.armed).then_some(link.free);
        link.armed |= waits;
        (left, again)
    }

    /// Handles the event scheduled for when the link is free.
    pub(crate) fn on_free(&mut self, route: Link) {
        self.links.get_mut(&route).into_iter().for_each(|link| link.armed = false);
    }

    /// Returns the pending notifications about a connection's send queue, in order.
    pub(crate) fn queue(&mut self, key: ConnectionKey) -> Vec<QueueEvent> {
        let connection = self.connection_mut(key);
        if connection.open && !connection.full && connection.bytes > FULL_BYTES {
            connection.full = true;
            return vec![QueueEvent::Capacity(false)];
        }
        if !connection.open || !connection.full || connection.bytes >= FREE_BYTES {
            return Vec::new();
        }
        connection.full = false;
        let lost = core::mem::take(&mut connection.gap).then_some(QueueEvent::Lost);
        lost.into_iter().chain([QueueEvent::Capacity(true)]).collect()
    }

    /// Handles an arriving frame. The frame and all later ones stall if packets are being lost, or
    /// if acknowledgements are being lost and the window is full. Returns the frame if it is
    /// delivered, and whether to schedule a retransmission.
    pub(crate) fn on_arrival(
        &mut self,
        tcp_frame: TcpFrame,
        there: bool,
        back: bool,
    ) -> (Option<TcpFrame>, bool) {
        let FrameRoute { from, to, class, connection: number, .. } = tcp_frame.route;
        let connection = self.connection_mut((from, to, class));
        if connection.dead || connection.number != number {
            return (None, false);
        }
        let first = connection.stalled.is_empty() && connection.unacked_bytes == 0;
        if !connection.stalled.is_empty() || !there || connection.unacked_bytes > WINDOW_BYTES {
            connection.stalled.push_back(tcp_frame);
            return (None, first);
        }
        connection.unacked_bytes =
            if back { 0 } else { connection.unacked_bytes + tcp_frame.frame.len().max(1) };
        (Some(tcp_frame), first && !back)
    }

    /// Returns true if the connection on which a frame was sent still delivers data.
    pub(crate) fn arrives(&self, route: &FrameRoute) -> bool {
        let connection = self.connection((route.from, route.to, route.class));
        !connection.dead && connection.number == route.connection
    }

    /// Returns the number of the current connection.
    pub(crate) fn number(&self, key: ConnectionKey) -> u64 {
        self.connection(key).number
    }

    /// Returns true if the connection has this number and the sender considers it open.
    pub(crate) fn is_current(&self, key: ConnectionKey, number: u64) -> bool {
        let connection = self.connection(key);
        connection.open && connection.number == number
    }

    /// Resumes a stalled connection, and returns the frames to deliver.
    pub(crate) fn resume(&mut self, key: ConnectionKey) -> VecDeque<TcpFrame> {
        let connection = self.connection_mut(key);
        connection.unacked_bytes = 0;
        core::mem::take(&mut connection.stalled)
    }

    /// Makes a connection silently drop all data. Returns its number, or `None` if it was already
    /// closed or dead.
    pub(crate) fn kill(&mut self, key: ConnectionKey) -> Option<u64> {
        let connection = Some(self.connection_mut(key))
            .filter(|connection| connection.open && !connection.dead)?;
        connection.dead = true;
        connection.stalled.clear();
        Some(connection.number)
    }

    /// Closes the sender's end of a connection, and returns the queued frames, which are lost.
    /// Frames that are already in flight may still arrive.
    pub(crate) fn shut(&mut self, key: ConnectionKey) -> Vec<TcpFrame> {
        let connection = self.connection_mut(key);
        connection.open = false;
        connection.sent = 0;
        connection.bytes = 0;
        connection.waits.drain(..).collect()
    }

    /// Opens a new connection.
    pub(crate) fn open(&mut self, key: ConnectionKey) {
        let connection = self.connection_mut(key);
        let number = connection.number + 1;
        let last = connection.last;
        let call = connection.call;
        *connection = TcpConnection { number, last, call, open: true, ..TcpConnection::default() };
    }

    /// Starts a dial attempt and returns its ID. This cancels all earlier attempts.
    pub(crate) fn call(&mut self, key: ConnectionKey) -> u64 {
        let connection = self.connection_mut(key);
        connection.call += 1;
        connection.call
    }

    /// Returns true if this dial attempt is still in progress.
    pub(crate) fn is_dialling(&self, key: ConnectionKey, call: u64) -> bool {
        let connection = self.connection(key);
        !connection.open && connection.call == call
    }

    /// Returns `node`'s view of its link to the peer `of`.
    pub(crate) fn peer_status(&mut self, node: usize, of: usize) -> &mut PeerStatus {
        self.peer_status.entry((node, of)).or_default()
    }

    /// Discards the connection state of a process that has exited.
    pub(crate) fn forget(&mut self, node: usize) {
        self.peer_status.retain(|(knows, _), _| *knows != node);
        self.standby.retain(|link, _| link.from != node);
    }

    /// Returns true if the sender considers the connection open.
    pub(crate) fn is_open(&self, key: ConnectionKey) -> bool {
        self.connection(key).open
    }

    /// Returns the connections that are stalled by packet loss.
    pub(crate) fn stalled(&self) -> Vec<ConnectionKey> {
        self.which(|connection| {
            connection.open && (!connection.stalled.is_empty() || connection.unacked_bytes > 0)
        })
    }

    /// Returns the connections that appear open, but silently drop all data.
    pub(crate) fn dead(&self) -> Vec<ConnectionKey> {
        self.which(|connection| connection.open && connection.dead)
    }

    /// Returns true if the urgent and bulk connections between two nodes deliver data in both
    /// directions.
    pub(crate) fn carries(&self, one: usize, other: usize) -> bool {
        let flows = |connection: &TcpConnection| {
            connection.open && !connection.dead && connection.stalled.is_empty()
        };
        let routes = [(one, other), (other, one)];
        routes.iter().all(|(from, to)| {
            [Class::Urgent, Class::Bulk]
                .iter()
                .all(|class| flows(self.connection((*from, *to, *class))))
        })
    }
}

fn took(bytes: usize, rate: u64) -> Duration {
    Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / rate)
}

impl fmt::Display for NotifiedEnds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Both => "both ends notice",
            Self::Sender => "only the sender notices",
            Self::Receiver => "only the receiver notices",
            Self::Nobody => "neither end notices",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUTE: Link = Link { from: 0, to: 1 };
    const BULK: ConnectionKey = (0, 1, Class::Bulk);
    const URGENT: ConnectionKey = (0, 1, Class::Urgent);

    /// Creates two nodes with open connections over a 1 MB/s link.
    fn tcp() -> Tcp {
        let second = Duration::from_secs(1);
        let trip = Duration::from_millis(100);
        let rate = 1_000_000;
        let queue_bytes = 2 << 20;
        let params = TcpParams { trip, rate, queue_bytes, late: 0, timeout: second, unit: second };
        let mut tcp = Tcp::new(params, 2, Prng::new(1));
        [BULK, URGENT].into_iter().for_each(|key| tcp.open(key));
        tcp
    }

    fn tcp_frame((from, to, class): ConnectionKey, bytes: usize) -> TcpFrame {
        let route = FrameRoute { from, to, class, sent: Time::ZERO, connection: 0, sum: None };
        TcpFrame { route, frame: Bytes::from(vec![0; bytes]), frame_events: FrameEvents::default() }
    }

    /// Transmits all queued frames, and returns their arrival times.
    fn drain(tcp: &mut Tcp) -> Vec<(Class, Duration)> {
        let mut now = Time::ZERO;
        let mut all = Vec::new();
        loop {
            let (left, again) = tcp.pump(now, ROUTE, Duration::ZERO);
            all.extend(left.into_iter().map(|(at, it)| (it.route.class, at.since(Time::ZERO))));
            let Some(at) = again else { return all };
            tcp.on_free(ROUTE);
            now = at;
        }
    }

    #[test]
    fn link_limits_bandwidth_and_keeps_frames_in_order() {
        let mut tcp = tcp();
        for bytes in [500_000, 1, 500_000] {
            assert_eq!(tcp.push(tcp_frame(BULK, bytes)), SendResult::Queued);
        }
        let arrivals: Vec<Duration> = drain(&mut tcp).into_iter().map(|(_, at)| at).collect();
        assert_eq!(arrivals.len(), 3);
        assert!(arrivals.is_sorted());
        assert!(arrivals[0] >= Duration::from_millis(525), "{arrivals:?}");
        assert!(arrivals[2] >= Duration::from_millis(1_025), "{arrivals:?}");
        assert!(arrivals[2] <= Duration::from_millis(1_051), "{arrivals:?}");
    }

    #[test]
    fn a_small_frame_overtakes_a_large_one_on_another_connection() {
        let mut tcp = tcp();
        tcp.push(tcp_frame(BULK, 1_000_000));
        tcp.push(tcp_frame(URGENT, 100));
        let arrivals = drain(&mut tcp);
        assert_eq!(
            arrivals.iter().map(|it| it.0).collect::<Vec<_>>(),
            [Class::Urgent, Class::Bulk]
        );
        assert!(arrivals[0].1 < Duration::from_millis(60), "{arrivals:?}");
    }

    #[test]
    fn a_full_queue_drops_frames_and_reports_the_loss_when_it_drains() {
        let mut tcp = tcp();
        assert_eq!(tcp.push(tcp_frame((1, 0, Class::Bulk), 1)), SendResult::NotConnected);
        let taken = [(); 5].map(|()| tcp.push(tcp_frame(BULK, 500_000)));
        assert_eq!(
            taken,
            [
                SendResult::Queued,
                SendResult::Queued,
                SendResult::Queued,
                SendResult::Queued,
                SendResult::Full
            ]
        );
        assert_eq!(tcp.queue(BULK), [QueueEvent::Capacity(false)]);
        assert_eq!(tcp.queue(BULK), [], "reported only once");
        assert_eq!(drain(&mut tcp).len(), 4);
        assert_eq!(tcp.queue(BULK), [QueueEvent::Lost, QueueEvent::Capacity(true)]);
        assert_eq!(tcp.queue(BULK), [], "reported only once");
    }

    #[test]
    fn lost_packet_blocks_later_frames_of_its_connection() {
        let mut tcp = tcp();
        let arrives = |tcp: &mut Tcp, bytes, passes| {
            let mut tcp_frame = tcp_frame(BULK, bytes);
            tcp_frame.route.connection = 1;
            let (read, stalls) = tcp.on_arrival(tcp_frame, passes, passes);
            (read.map(|it| it.frame.len()), stalls)
        };
        assert_eq!(arrives(&mut tcp, 1, true), (Some(1), false));
        assert_eq!(arrives(&mut tcp, 2, false), (None, true), "a retransmission is scheduled");
        assert_eq!(arrives(&mut tcp, 3, true), (None, false), "queued behind the lost frame");
        let sizes: Vec<usize> = tcp.resume(BULK).iter().map(|it| it.frame.len()).collect();
        assert_eq!(sizes, [2, 3]);
        tcp.open(BULK);
        assert_eq!(arrives(&mut tcp, 4, true), (None, false), "sent on an older connection");
    }
}
