//! Manages the servers of one script and tracks their expected state. Servers are numbered from 1.

use crate::as_etcd::words;
use crate::chaos::load::Shared;
use crate::chaos::stores::{self, STORES, Targets};
use crate::harness::consul::Response;
use crate::harness::http::Request;
use crate::harness::network::Network;
use crate::harness::{Running, TIMEOUT, directory, lives, output, port, send, wait_until};
use crate::tls::certs;
use base::prng::Prng;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime};
use tokio::runtime::Runtime;

/// The size of the smallest cluster that tolerates two failures.
pub(crate) const VOTERS_MAX: usize = 5;
/// The timeout for one attempt of a probe or a write.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum interval between two attempts.
const RETRY_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// The name that every certificate contains in addition to its address. Consul requires this name.
pub(crate) const SERVER_NAME: &str = "server.dc1.consul";
/// The value that the script writes to its keys.
const VALUE: &str = "written";

/// The result of a command or a probe. The error is the output of the server or tool.
pub(crate) type Attempt<T = ()> = Result<T, String>;

/// Describes how the operators of one system start, probe and reconfigure a cluster.
pub(crate) struct Dialect {
    pub(crate) name: &'static str,
    /// The stores that this system's clients use, as indexes into [`STORES`].
    pub(crate) stores: &'static [usize],
    /// The maximum number of simultaneous server failures that these stores tolerate, regardless of
    /// the number of voters.
    pub(crate) losses_max: usize,
    /// Returns the command line of a server, given the current voters.
    pub(crate) command: fn(&Fleet, usize) -> Command,
    pub(crate) probe: fn(&Fleet, usize) -> Attempt,
    /// Runs before the first random step.
    pub(crate) prepare: fn(&mut Fleet),
    /// Moves running voters to new addresses, keeping their disks.
    pub(crate) relocate: fn(&mut Fleet, &[Move]),
    pub(crate) steps: &'static [Step],
}

/// A server and its new address.
pub(crate) struct Move {
    pub(crate) server: usize,
    pub(crate) ip: String,
}

struct Machine {
    ip: String,
    api_port: u16,
    /// The length of the server's log file when it was last started.
    log_offset: usize,
}

/// One operator task. It returns as soon as its last command or probe succeeds, at which point all
/// voters are running.
pub(crate) struct Step {
    pub(crate) name: &'static str,
    /// The voter counts for which this step is allowed.
    pub(crate) voters: RangeInclusive<usize>,
    /// The relative probability of choosing this step.
    pub(crate) weight: usize,
    pub(crate) run: fn(&mut Fleet),
}

/// The processes of one cluster. If the test fails, their files are kept and the script's steps are
/// printed.
pub(crate) struct Fleet {
    pub(crate) dialect: &'static Dialect,
    pub(crate) dir: PathBuf,
    /// The servers that are voters, or will be by the end of the current step.
    pub(crate) voters: Vec<usize>,
    pub(crate) started_last: usize,
    /// Whether the cluster has been bootstrapped, in which case a server without data must join it.
    pub(crate) is_bootstrapped: bool,
    /// Whether the servers run in the simulated [`Network`] instead of on loopback addresses.
    pub(crate) is_in_network: bool,
    /// Whether the servers use peer TLS.
    pub(crate) has_tls: bool,
    /// The source of all random choices. No choice depends on timing, so a seed always produces the
    /// same steps.
    pub(crate) prng: Prng,
    pub(crate) clients: Arc<Shared>,
    pub(crate) begun: Instant,
    unused_ips: Vec<String>,
    machines: Vec<Machine>,
    running: BTreeMap<usize, Running>,
    runtime: Runtime,
}

impl Fleet {
    pub(crate) fn new(name: &str, dialect: &'static Dialect) -> Self {
        let dir = directory(&format!("lifecycle-{name}"));
        fs::create_dir_all(&dir).expect("a directory");
        let clients = Arc::<Shared>::default();
        clients.uses_short_timeouts.store(true, Ordering::Relaxed);
        Self {
            dialect,
            dir,
            voters: Vec::new(),
            started_last: 0,
            is_bootstrapped: false,
            is_in_network: false,
            has_tls: false,
            prng: Prng::new(0),
            clients,
            begun: Instant::now(),
            unused_ips: Vec::new(),
            machines: Vec::new(),
            running: BTreeMap::new(),
            runtime: Runtime::new().expect("a runtime"),
        }
    }

    /// Bootstraps a cluster of `count` servers and writes to it.
    pub(crate) fn bootstrap(&mut self, count: usize) {
        let initial_members: Vec<_> = (0..count).map(|_| self.new_voter()).collect();
        if let ([sole], true) = (&initial_members[..], self.is_in_network) {
            let mut command = (self.dialect.command)(self, *sole);
            command.arg("--init");
            self.start_with(*sole, command);
            self.wait_for_init(*sole);
        }
        self.start_until_ready(&initial_members);
        self.is_bootstrapped = true;
        self.write_to(self.dialect.stores[0]);
    }

    /// Waits for a server that was started with `--init` to exit.
    pub(crate) fn wait_for_init(&mut self, server: usize) {
        let code = self.running.remove(&server).expect("a process").wait();
        assert_eq!(code, Some(0), "{}", self.log(server));
    }

    pub(crate) fn ip(&self, server: usize) -> String {
        if self.is_in_network {
            return Network::address(server);
        }
        self.machines[server - 1].ip.clone()
    }

    /// Returns an address that no server has used before.
    pub(crate) fn new_ip(&mut self) -> String {
        if self.unused_ips.is_empty() {
            // Derive the addresses from a reserved port, so that they are unique to this test.
            let [high, low] = port().to_be_bytes();
            self.unused_ips.extend((1..255).rev().map(|host| format!("127.{high}.{low}.{host}")));
        }
        self.unused_ips.pop().expect("an unused IP address")
    }

    /// Kills a server and assigns it this address for all later starts.
    pub(crate) fn set_ip(&mut self, server: usize, ip: &str) {
        self.kill(server);
        self.note(&format!("  move n{server} from {} to {ip}", self.ip(server)));
        self.machines[server - 1].ip = ip.to_owned();
    }

    /// Kills a server and assigns it an unused address for all later starts.
    pub(crate) fn change_ip(&mut self, server: usize) {
        let ip = self.new_ip();
        self.set_ip(server, &ip);
    }

    /// Returns the path, without `.crt` or `.key`, of a certificate for a server's current address.
    /// It is signed by `ca.crt`.
    pub(crate) fn certificate(&self, server: usize) -> String {
        if !self.dir.join("ca.crt").exists() {
            certs(&self.dir, &["init"]).ok();
        }
        let ip = self.ip(server);
        let name = ip.replace('.', "-");
        if !self.dir.join(format!("{name}.crt")).exists() {
            certs(&self.dir, &["node", &name, &ip, SERVER_NAME]).ok();
        }
        self.dir.join(name).display().to_string()
    }

    /// Returns the URL of a server's etcd API. All workflows use Consul's port numbers, which are
    /// the same on every server.
    pub(crate) fn client_url(&self, server: usize) -> String {
        format!("http://{}:8301", self.ip(server))
    }

    pub(crate) fn peer_address(&self, server: usize) -> String {
        format!("{}:8300", self.ip(server))
    }

    /// Returns the port of a server's ZooKeeper or Consul API on 127.0.0.1.
    pub(crate) fn api_port(&self, server: usize) -> u16 {
        self.machines[server - 1].api_port
    }

    pub(crate) fn data_dir(&self, server: usize) -> PathBuf {
        self.dir.join(format!("n{server}"))
    }

    /// Allocates a new machine as a voter, without starting it.
    pub(crate) fn new_voter(&mut self) -> usize {
        let ip = self.new_ip();
        self.machines.push(Machine { ip, api_port: port(), log_offset: 0 });
        let server = self.machines.len();
        self.voters.push(server);
        server
    }

    pub(crate) fn others(&self, server: usize) -> Vec<usize> {
        self.voters.iter().copied().filter(|it| *it != server).collect()
    }

    pub(crate) fn pick_voter(&mut self) -> usize {
        *self.prng.pick(&self.voters).expect("a voter")
    }

    /// Chooses the voter that receives a command about `server`.
    pub(crate) fn pick_other(&mut self, server: usize) -> usize {
        let others = self.others(server);
        *self.prng.pick(&others).expect("another voter")
    }

    pub(crate) fn start(&mut self, server: usize) {
        self.start_with(server, (self.dialect.command)(self, server));
    }

    pub(crate) fn start_with(&mut self, server: usize, mut command: Command) {
        self.note(&format!("  start n{server}"));
        // Use small files, so that a new member needs a checkpoint as well as the log.
        command.env("TRIMARAN_SEGMENT_BYTES", "2097152").env("TRIMARAN_CHECKPOINT_BYTES", "65536");
        let log = append_to(&self.log_path(server));
        self.machines[server - 1].log_offset = log.metadata().expect("a file").len() as usize;
        command.stderr(log);
        assert!(self.running.insert(server, Running::start(command)).is_none());
        self.started_last = server;
        *self.clients.targets.write().expect("lock poisoned") = self.targets();
    }

    pub(crate) fn start_until_ready(&mut self, servers: &[usize]) {
        for server in servers {
            self.start(*server);
        }
        for server in servers {
            self.wait_until_ready(*server);
        }
    }

    pub(crate) fn wait_until_ready(&self, server: usize) {
        self.retry(&format!("probe n{server}"), || {
            self.assert_runs(server);
            (self.dialect.probe)(self, server)
        });
    }

    fn log_path(&self, server: usize) -> PathBuf {
        self.dir.join(format!("n{server}.log"))
    }

    /// Returns a server's log output since its last start.
    pub(crate) fn log(&self, server: usize) -> String {
        let log = fs::read(self.log_path(server)).expect("read file");
        String::from_utf8_lossy(&log[self.machines[server - 1].log_offset..]).into_owned()
    }

    pub(crate) fn pid(&self, server: usize) -> i32 {
        self.running[&server].pid()
    }

    pub(crate) fn assert_runs(&self, server: usize) {
        assert!(lives(self.pid(server)), "n{server} has exited:\n{}", self.log(server));
    }

    /// Waits for a server to exit and returns its exit code.
    pub(crate) fn wait_for_exit(&mut self, server: usize) -> Option<i32> {
        wait_until(&format!("n{server} exits"), || !lives(self.pid(server)));
        self.running.remove(&server).expect("server is running").wait()
    }

    pub(crate) fn kill(&mut self, server: usize) {
        if self.running.remove(&server).is_some() {
            self.note(&format!("  kill n{server}"));
        }
    }

    /// Sends a signal to a server and waits for it to exit.
    pub(crate) fn stop(&mut self, server: usize, signal: Signal) {
        self.note(&format!("  stop n{server} with {signal:?}"));
        let mut process = self.running.remove(&server).expect("server is running");
        send(process.pid(), signal);
        process.wait();
    }

    /// Kills a server, and deletes its data.
    pub(crate) fn empty(&mut self, server: usize) {
        self.kill(server);
        fs::remove_dir_all(self.data_dir(server)).expect("remove directory");
        self.note(&format!("  wipe n{server}"));
    }

    /// Kills and wipes a server permanently.
    pub(crate) fn destroy(&mut self, server: usize) {
        self.empty(server);
        self.voters = self.others(server);
    }

    /// Kills these servers, checks that the others still accept writes, and restarts them.
    pub(crate) fn write_without(&mut self, victims: &[usize]) {
        for server in victims {
            self.kill(*server);
        }
        self.write();
        self.start_until_ready(victims);
    }

    /// Asserts that every store of this workflow acknowledges writes.
    pub(crate) fn write(&self) {
        for kind in self.dialect.stores {
            self.write_to(*kind);
        }
    }

    pub(crate) fn write_to(&self, kind: usize) {
        let store = &mut stores::open(self.runtime.handle())[kind];
        let mut turn = 0;
        self.retry(&format!("write to {}", STORES[kind]), || {
            turn += 1;
            store.connect(&self.targets(), turn);
            // Write several keys, to cover several shards.
            for key in 0..8 {
                store.write(&format!("script-{key}"), VALUE).ok_or("no acknowledgement")?;
            }
            Ok(())
        });
    }

    /// Waits until this server returns a value that the script has written.
    pub(crate) fn wait_for_data(&self, server: usize) {
        let store = &mut stores::open(self.runtime.handle())[self.dialect.stores[0]];
        self.retry(&format!("read at n{server}"), || {
            self.assert_runs(server);
            store.connect(&self.targets_of(&[server]), 0);
            let value = store.read("script-0").ok_or("no response")?;
            if value == VALUE { Ok(()) } else { Err(format!("the value is {value:?}")) }
        });
    }

    fn targets(&self) -> Targets {
        self.targets_of(&Vec::from_iter(self.running.keys().copied()))
    }

    fn targets_of(&self, servers: &[usize]) -> Targets {
        let ports: Vec<_> = servers.iter().map(|it| self.api_port(*it)).collect();
        let etcd = servers.iter().map(|it| self.client_url(*it)).collect();
        Targets { etcd, zookeeper: ports.clone(), consul: ports, timeout: ATTEMPT_TIMEOUT }
    }

    /// Retries an attempt, and returns as soon as it succeeds.
    pub(crate) fn retry<T>(&self, what: &str, mut attempt: impl FnMut() -> Attempt<T>) -> T {
        let begun = Instant::now();
        let mut attempts = 1;
        loop {
            match attempt() {
                Ok(value) => {
                    self.note(&format!("  {what}: succeeded at attempt {attempts}"));
                    return value;
                }
                Err(error) => assert!(begun.elapsed() < TIMEOUT, "{what}: {error}"),
            }
            attempts += 1;
            // Back off, so that the retries do not starve the servers of CPU.
            std::thread::sleep((begun.elapsed() / 20).min(RETRY_INTERVAL_MAX));
        }
    }

    /// Retries a membership change. After the first attempt, the error `done` also counts as
    /// success, because it means that an earlier attempt took effect.
    pub(crate) fn retry_change(
        &self,
        what: &str,
        done: &str,
        attempt: impl Fn() -> Attempt<String>,
    ) {
        let mut is_first = true;
        self.retry(what, || {
            let Err(error) = attempt() else { return Ok(()) };
            assert!(!is_first || !error.contains(done), "{what}: {error}");
            is_first = false;
            if error.contains(done) { Ok(()) } else { Err(error) }
        });
    }

    /// Adds a line to the script's log, with a timestamp that matches the server logs.
    pub(crate) fn note(&self, line: &str) {
        let now = SystemTime::UNIX_EPOCH.elapsed().expect("a clock");
        let seconds = now.as_secs();
        let time =
            format!("{:02}:{:02}:{:02}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
        let line = format!("{time}.{:03} {line}\n", now.subsec_millis());
        append_to(&self.dir.join("script.log")).write_all(line.as_bytes()).expect("write log");
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        self.running.clear();
        if std::thread::panicking() {
            let script = fs::read_to_string(self.dir.join("script.log")).unwrap_or_default();
            println!("{script}The logs are in {}", self.dir.display());
        }
    }
}

/// Adds a new server that finds the cluster through its command line.
pub(crate) fn join(fleet: &mut Fleet) {
    let server = fleet.new_voter();
    fleet.start_until_ready(&[server]);
}

/// Restarts a server with a wiped disk.
pub(crate) fn replace_disk(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    fleet.empty(server);
    fleet.start_until_ready(&[server]);
}

/// Runs a tool and returns its output.
pub(crate) fn run_tool(tool: Command, line: &str) -> Attempt<String> {
    let result = output(tool, &words(line));
    if result.code == Some(0) { Ok(result.out) } else { Err(result.out + &result.err) }
}

/// Fetches a page, and returns its body if the status is 200.
pub(crate) fn fetch(at: &str, path: &str) -> Attempt<String> {
    let line = format!("GET {path}");
    let socket = Request { timeout: ATTEMPT_TIMEOUT, ..Request::new(&line) }.send(at);
    let response = socket.and_then(Response::read).map_err(|error| error.to_string())?;
    if response.status == 200 { Ok(response.body) } else { Err(response.body) }
}

fn append_to(path: &Path) -> File {
    File::options().create(true).append(true).open(path).expect("a log can be written")
}
