//! Links between real processes: far, narrow, stalled, cut, or through a firewall that forgets.
//!
//! [`in_namespaces`] runs a test in namespaces that end with it. There, [`Network::new`] gives each member a network
//! namespace, and each direction between two of them a queue in this process, through which all packets go. So
//! the connections are the kernel's, and everything that TCP does about a bad link happens. It needs root, or user
//! namespaces that may open `/dev/net/tun`, and `ip`.
//!
//! ```ignore
//! #[test]
//! fn members_far_apart_agree() {
//!     in_namespaces("", |_| {
//!         let network = Network::new(3);
//!         network.shape(network.members(), Shape { delay: Duration::from_millis(50), ..Shape::default() });
//!         Network::at(1).args(["trimaran", "server"]).spawn();     // member 1 is 10.0.0.1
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

/// Set in the process that runs in the namespaces, to the argument of its test.
const ARGUMENT: &str = "TRIMARAN_TEST_ARGUMENT";
/// The exit code of that process. It is not 0, because a test program that finds no test exits with 0.
const BODY_PASSED: i32 = 42;
/// The last part of this process's own address.
const SELF: usize = 254;
/// What waits before a narrow link, in bytes; what comes then is dropped.
const QUEUE: u64 = 256 << 10;
/// Packets on a link at once, at most.
const PACKETS: usize = 1 << 16;
/// Larger than any packet of an interface.
const PACKET: usize = 2048;
/// A link's delay changes so often if it varies.
const JITTER_EVERY: Duration = Duration::from_millis(50);
/// How soon a link notices that a stall has begun or ended.
const LOOK: Duration = Duration::from_millis(10);

/// Runs the calling test again in new namespaces, where this function calls `body(argument)`. The processes, mounts and
/// networks end with it. Each call has one network, so a test that needs several calls this several times. The working
/// directory is empty, and is kept if the test fails.
pub(crate) fn in_namespaces(argument: &str, body: impl FnOnce(&str)) {
    if let Ok(argument) = std::env::var(ARGUMENT) {
        sh("mount -t tmpfs tmpfs /run");
        body(&argument);
        // The rest of the test belongs to the parent process.
        std::process::exit(BODY_PASSED);
    }
    assert!(std::path::Path::new("/dev/net/tun").exists(), "this test needs /dev/net/tun");
    let test = thread::current().name().expect("the thread has its test's name").to_owned();
    let mut command = Command::new("unshare");
    if !rustix::process::getuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    command.args(["--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command.arg(std::env::current_exe().expect("this program is a file"));
    let dir = directory(&test.replace("::", "-"));
    std::fs::create_dir_all(&dir).expect("a new directory");
    command.args([&test, "--exact", "--include-ignored", "--nocapture"]);
    command.env(ARGUMENT, argument).current_dir(&dir);
    let path = std::env::var("PATH").unwrap_or_default();
    let status = spawn(command.env("PATH", format!("{path}:/usr/sbin:/sbin"))).wait();
    let code = status.expect("it ends").code();
    assert_eq!(code, Some(BODY_PASSED), "{argument:?}: see above, and the files in {}", text(&dir));
    std::fs::remove_dir_all(&dir).expect("its files can be removed");
}

/// What a link does to packets, in one direction.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Shape {
    pub(crate) delay: Duration,
    /// Up to so much more, which changes all the time; the order stays.
    pub(crate) jitter: Duration,
    /// Bytes a second; 0: as many as come.
    pub(crate) rate: u64,
    /// Nothing arrives.
    pub(crate) cut: bool,
}

/// From one to another; members are counted from 1.
pub(crate) type Pair = (usize, usize);

/// The links of a process. It has one network at most, which ends with it.
pub(crate) struct Network {
    count: usize,
    links: Vec<(Pair, Arc<Link>)>,
}

impl Network {
    /// So many members, and this process.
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

    /// The address of a member.
    pub(crate) fn address(member: usize) -> String {
        format!("10.0.0.{member}")
    }

    /// Runs the command that is given to it as arguments at a member.
    pub(crate) fn at(member: usize) -> Command {
        let mut command = Command::new("nsenter");
        command.args([&format!("--net=/run/netns/n{member}"), "--"]);
        command
    }

    /// Both directions between every two members.
    pub(crate) fn members(&self) -> Vec<Pair> {
        let all = 1..=self.count;
        all.clone().flat_map(|from| all.clone().map(move |to| (from, to))).collect()
    }

    /// Both directions between one member and all others.
    pub(crate) fn around(&self, member: usize) -> Vec<Pair> {
        self.members().into_iter().filter(|(from, to)| *from == member || *to == member).collect()
    }

    /// From now on, these links are like that.
    pub(crate) fn shape(&self, pairs: Vec<Pair>, shape: Shape) {
        self.each(pairs, |state| state.shape = shape);
    }

    /// Nothing arrives for so long, and then everything.
    pub(crate) fn stall(&self, pairs: Vec<Pair>, long: Duration) {
        let until = Instant::now() + long;
        self.each(pairs, |state| state.stalled = until);
    }

    /// The connections of now are known no more: what they send vanishes, and nobody is told. New ones pass.
    pub(crate) fn forget(&self, pairs: Vec<Pair>) {
        self.each(pairs, |state| state.connections.clear());
    }

    /// The bytes of all packets that went onto a link so far.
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

/// One direction between two ends.
struct Link {
    state: Mutex<State>,
    packets: SyncSender<Packet>,
    bytes: AtomicU64,
}

struct State {
    shape: Shape,
    begun: Instant,
    /// When a narrow link will have sent all that waits before it.
    free: Instant,
    /// When the last packet arrives: none overtakes it.
    last: Instant,
    stalled: Instant,
    /// Ports of both sides, for each connection whose first packet was seen here.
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
        // A full queue drops what comes, like any other.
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
                thread::sleep(left.min(LOOK));
            }
            // An interface that is full drops it.
            let _ = to.send(&packet.bytes);
        }
    }
}

impl State {
    /// When this packet arrives, if it does.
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

    /// A share of the jitter that looks random and is the same for a while.
    fn jitter(&self, now: Instant) -> Duration {
        let turn = (now - self.begun).as_millis() / JITTER_EVERY.as_millis();
        let share = (turn as u32).wrapping_mul(0x9e37_79b9) >> 24;
        self.shape.jitter * share / 256
    }

    /// Like a firewall: a connection passes if its first packet was seen.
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

/// Gives each packet of an interface to the link that leads to its destination.
fn read(from: &Iface, links: &[(usize, Arc<Link>)]) {
    let mut buffer = [0; PACKET];
    while let Ok(length) = from.recv(&mut buffer) {
        let packet = buffer.get(..length).unwrap_or_default();
        // IPv4, whose destination ends with the number of a member.
        let to = packet.get(19).filter(|_| packet.first().is_some_and(|first| first >> 4 == 4));
        let link = links.iter().find(|(end, _)| to.is_some_and(|to| usize::from(*to) == *end));
        if let Some((_, link)) = link {
            link.take(packet);
        }
    }
}

/// The interface of a member in a namespace of its own, or that of this process.
fn device(end: usize) -> Iface {
    let name = format!("t{end}");
    let device = Iface::without_packet_info(&name, Mode::Tun)
        .expect("an interface can be made: run it as root, with the right to open /dev/net/tun");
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
    assert!(status.expect("there is a shell").success(), "`{script}` failed");
}
