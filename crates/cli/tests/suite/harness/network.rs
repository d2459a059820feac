//! Simulates network links between real processes: high latency, low bandwidth, stalls, partitions,
//! and firewalls that drop connection state.
//!
//! [`in_namespaces`] runs a test in temporary namespaces. Inside them, [`Network::new`] gives each
//! member its own network namespace, and routes the packets for each direction between two members
//! through a queue in this process. The connections are real kernel TCP connections, so TCP reacts
//! to a bad link as it would in production.
//!
//! This requires `ip`, and either root or user namespaces with access to `/dev/net/tun`.
//!
//! ```ignore
//! #[test]
//! fn members_far_apart_agree() {
//!     in_namespaces("", |_| {
//!         let network = Network::new(3);
//!         let shape = Shape { delay: Duration::from_millis(50), ..Shape::default() };
//!         network.shape(network.members(), shape);
//!         Network::at(1).args(["trimaran", "server"]).spawn(); // Member 1 is 10.0.0.1.
//!         // This process is at 10.0.0.254. Its own links are perfect unless they are shaped too.
//!     });
//! }
//! ```

use super::{directory, spawn, text};
use std::collections::BTreeSet;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};
use tun_tap::{Iface, Mode};

/// The environment variable that passes the test's argument to the process in the namespaces.
const ARGUMENT: &str = "TRIMARAN_TEST_ARGUMENT";
/// The exit code of the process in the namespaces on success. It is not 0, because a test binary
/// also exits with 0 if it finds no matching test.
const BODY_PASSED: i32 = 42;
/// The last octet of this process's address.
const SELF: usize = 254;
/// The queue size of a rate-limited link, in bytes. Packets are dropped when it is full.
const QUEUE: u64 = 256 << 10;
/// The maximum number of packets in flight on a link.
const PACKETS: usize = 1 << 16;
/// The buffer size for a packet, which is larger than any interface's MTU.
const PACKET: usize = 2048;
/// How often the delay of a link with jitter changes.
const JITTER_EVERY: Duration = Duration::from_millis(50);
/// How often a link checks whether a stall has started or ended.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Runs the calling test again in new namespaces, where this function calls `body(argument)`.
///
/// All processes, mounts and networks are cleaned up afterwards. Each call supports one network, so
/// a test that needs several must call this repeatedly. The working directory starts empty, and is
/// kept if the test fails.
pub(crate) fn in_namespaces(argument: &str, body: impl FnOnce(&str)) {
    if let Ok(argument) = std::env::var(ARGUMENT) {
        sh("mount -t tmpfs tmpfs /run");
        body(&argument);
        // The rest of the test runs in the parent process.
        std::process::exit(BODY_PASSED);
    }
    assert!(std::path::Path::new("/dev/net/tun").exists(), "this test needs /dev/net/tun");
    let test = thread::current().name().expect("test thread name").to_owned();
    let mut command = Command::new("unshare");
    if !rustix::process::getuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    command.args(["--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command.arg(std::env::current_exe().expect("test binary path"));
    let dir = directory(&test.replace("::", "-"));
    std::fs::create_dir_all(&dir).expect("a new directory");
    command.args([&test, "--exact", "--include-ignored", "--nocapture"]);
    command.env(ARGUMENT, argument).current_dir(&dir);
    let path = std::env::var("PATH").unwrap_or_default();
    let status = spawn(command.env("PATH", format!("{path}:/usr/sbin:/sbin"))).wait();
    let code = status.expect("wait for child").code();
    assert_eq!(code, Some(BODY_PASSED), "{argument:?}: see above, and the files in {}", text(&dir));
    std::fs::remove_dir_all(&dir).expect("remove directory");
}

/// The properties of a link in one direction.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Shape {
    pub(crate) delay: Duration,
    /// The maximum random extra delay. Packets are never reordered.
    pub(crate) jitter: Duration,
    /// The bandwidth in bytes per second, or 0 for unlimited.
    pub(crate) rate: u64,
    /// Whether all packets are dropped.
    pub(crate) cut: bool,
}

/// A source and a destination member. Members are numbered from 1.
pub(crate) type Pair = (usize, usize);

/// The simulated network. A process can have at most one, which lasts until the process exits.
pub(crate) struct Network {
    count: usize,
    links: Vec<(Pair, Arc<Link>)>,
}

impl Network {
    /// Creates a network that connects `count` members and this process.
    pub(crate) fn new(count: usize) -> Self {
        let ends: Vec<usize> = (1..=count).chain([SELF]).collect();
        let devices: Vec<_> = ends.iter().map(|end| (*end, Arc::new(device(*end)))).collect();
        let mut links = Vec::new();
        for (from, reader) in &devices {
            let own: Vec<_> = devices
                .iter()
                .filter(|(to, _)| to != from)
                .map(|(to, writer)| (*to, Link::new(writer)))
                .collect();
            links.extend(own.iter().map(|(to, link)| ((*from, *to), Arc::clone(link))));
            let reader = Arc::clone(reader);
            thread::spawn(move || read(&reader, &own));
        }
        Self { count, links }
    }

    /// Returns the IP address of a member.
    pub(crate) fn address(member: usize) -> String {
        format!("10.0.0.{member}")
    }

    /// Returns a command that runs its arguments in a member's namespace.
    pub(crate) fn at(member: usize) -> Command {
        let mut command = Command::new("nsenter");
        command.args([&format!("--net=/run/netns/n{member}"), "--"]);
        command
    }

    /// Returns both directions of every link between members.
    pub(crate) fn members(&self) -> Vec<Pair> {
        let all = 1..=self.count;
        all.clone().flat_map(|from| all.clone().map(move |to| (from, to))).collect()
    }

    /// Returns both directions of every link between one member and the others.
    pub(crate) fn around(&self, member: usize) -> Vec<Pair> {
        self.members().into_iter().filter(|(from, to)| *from == member || *to == member).collect()
    }

    /// Applies a shape to these links.
    pub(crate) fn shape(&self, pairs: Vec<Pair>, shape: Shape) {
        self.each(pairs, |state| state.shape = shape);
    }

    /// Holds back all packets on these links for `long`, and then delivers them.
    pub(crate) fn stall(&self, pairs: Vec<Pair>, long: Duration) {
        let until = Instant::now() + long;
        self.each(pairs, |state| state.stalled = until);
    }

    /// Silently drops all further packets of existing connections, like a firewall that lost its
    /// state. New connections are not affected.
    pub(crate) fn forget(&self, pairs: Vec<Pair>) {
        self.each(pairs, |state| state.connections.clear());
    }

    /// Returns the total number of bytes sent over a link.
    pub(crate) fn bytes(&self, pair: Pair) -> u64 {
        let found = self.links.iter().find(|(it, _)| *it == pair);
        found.map_or(0, |(_, link)| link.bytes.load(Ordering::Relaxed))
    }

    fn each(&self, pairs: Vec<Pair>, change: impl Fn(&mut State)) {
        for (_, link) in self.links.iter().filter(|(pair, _)| pairs.contains(pair)) {
            change(&mut link.state());
        }
    }
}

/// One direction of a link between two endpoints.
struct Link {
    state: Mutex<State>,
    packets: SyncSender<Packet>,
    bytes: AtomicU64,
}

struct State {
    shape: Shape,
    begun: Instant,
    /// The time at which a rate-limited link will have drained its queue.
    free: Instant,
    /// The arrival time of the latest packet. Later packets never arrive before it.
    last: Instant,
    stalled: Instant,
    /// The source and destination ports of each connection whose first packet crossed this link.
    connections: BTreeSet<[u8; 4]>,
}

struct Packet {
    due: Instant,
    bytes: Vec<u8>,
}

impl Link {
    fn new(to: &Arc<Iface>) -> Arc<Self> {
        let (packets, due) = sync_channel(PACKETS);
        let now = Instant::now();
        let state = State {
            shape: Shape::default(),
            begun: now,
            free: now,
            last: now,
            stalled: now,
            connections: BTreeSet::new(),
        };
        let link = Arc::new(Self { state: Mutex::new(state), packets, bytes: AtomicU64::new(0) });
        let own = Arc::clone(&link);
        let to = Arc::clone(to);
        thread::spawn(move || own.deliver(&due, &to));
        link
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self, bytes: &[u8]) {
        let Some(due) = self.state().due(Instant::now(), bytes) else { return };
        self.bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        // Drop the packet if the queue is full.
        let _ = self.packets.try_send(Packet { due, bytes: bytes.to_vec() });
    }

    fn deliver(&self, packets: &Receiver<Packet>, to: &Iface) {
        while let Ok(packet) = packets.recv() {
            loop {
                let due = packet.due.max(self.state().stalled);
                let left = due.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    break;
                }
                thread::sleep(left.min(POLL_INTERVAL));
            }
            // The interface drops the packet if it is full.
            let _ = to.send(&packet.bytes);
        }
    }
}

impl State {
    /// Returns the arrival time of a packet, or `None` if it is dropped.
    fn due(&mut self, now: Instant, packet: &[u8]) -> Option<Instant> {
        if self.shape.cut || !self.passes(packet) {
            return None;
        }
        let mut due = now;
        if self.shape.rate > 0 {
            let long = |bytes: u64| Duration::from_nanos(bytes * 1_000_000_000 / self.shape.rate);
            self.free = self.free.max(now);
            if self.free - now > long(QUEUE) {
                return None;
            }
            self.free += long(packet.len() as u64);
            due = self.free;
        }
        self.last = self.last.max(due + self.shape.delay + self.jitter(now));
        Some(self.last)
    }

    /// Returns a pseudo-random fraction of the jitter that stays constant for a short interval.
    fn jitter(&self, now: Instant) -> Duration {
        let turn = (now - self.begun).as_millis() / JITTER_EVERY.as_millis();
        let share = (turn as u32).wrapping_mul(0x9e37_79b9) >> 24;
        self.shape.jitter * share / 256
    }

    /// Returns true if the first packet of this packet's connection was seen, like a stateful
    /// firewall.
    fn passes(&mut self, packet: &[u8]) -> bool {
        const TCP: u8 = 6;
        const SYN: u8 = 2;
        let length = packet.first().map_or(0, |first| usize::from(first & 15) * 4);
        let head = packet.get(length..).unwrap_or_default();
        let (Some(ports), Some(flags)) = (head.first_chunk(), head.get(13)) else { return true };
        if flags & SYN != 0 {
            self.connections.insert(*ports);
        }
        packet.get(9) != Some(&TCP) || self.connections.contains(ports)
    }
}

/// Routes each packet from an interface to the link for its destination.
fn read(from: &Iface, links: &[(usize, Arc<Link>)]) {
    let mut buffer = [0; PACKET];
    while let Ok(length) = from.recv(&mut buffer) {
        let packet = buffer.get(..length).unwrap_or_default();
        // For IPv4, the last octet of the destination address is the member number.
        let to = packet.get(19).filter(|_| packet.first().is_some_and(|first| first >> 4 == 4));
        let link = links.iter().find(|(end, _)| to.is_some_and(|to| usize::from(*to) == *end));
        if let Some((_, link)) = link {
            link.take(packet);
        }
    }
}

/// Creates the interface for a member in its own namespace, or the interface for this process.
fn device(end: usize) -> Iface {
    let name = format!("t{end}");
    let device = Iface::without_packet_info(&name, Mode::Tun)
        .expect("failed to create an interface; run as root with access to /dev/net/tun");
    let mut ip = "ip".to_owned();
    if end != SELF {
        sh(&format!("ip netns add n{end} && ip link set {name} netns n{end}"));
        ip = format!("ip -n n{end}");
    }
    let address = Network::address(end);
    sh(&format!(
        "{ip} link set lo up && {ip} address add {address}/24 dev {name} &&
         {ip} link set {name} mtu 1500 txqueuelen 10000 up"
    ));
    device
}

fn sh(script: &str) {
    let status = Command::new("sh").args(["-c", script]).status();
    assert!(status.expect("run shell").success(), "`{script}` failed");
}
