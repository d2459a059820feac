//! The servers of one script, and what the script has been told about them. Servers are numbered from 1.

use crate::as_etcd::words;
use crate::chaos::load::Shared;
use crate::chaos::stores::{self, STORES, Targets};
use crate::harness::consul::Response;
use crate::harness::http::Request;
use crate::harness::network::Network;
use crate::harness::{PATIENCE, Running, directory, lives, output, port, send, wait_until};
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

/// The smallest cluster that tolerates two losses.
pub(crate) const VOTERS_MAX: usize = 5;
/// How long one attempt of a probe or a write may take.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest time between two attempts.
const RETRY_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// The name that every certificate has beside its address. Consul demands this one.
pub(crate) const SERVER_NAME: &str = "server.dc1.consul";
/// What the script writes to its keys.
const VALUE: &str = "written";

/// The result of a command or a probe. The error is what the server or the tool said.
pub(crate) type Attempt<T = ()> = Result<T, String>;

/// How the operators of one system start, probe and change a cluster.
pub(crate) struct Dialect {
    pub(crate) name: &'static str,
    /// The stores that its clients use, out of [`STORES`].
    pub(crate) stores: &'static [usize],
    /// How many servers these stores can lose at once, however many vote.
    pub(crate) losses_max: usize,
    /// The start line of a server, for the present voters.
    pub(crate) command: fn(&Fleet, usize) -> Command,
    pub(crate) probe: fn(&Fleet, usize) -> Attempt,
    /// Runs before the first random step.
    pub(crate) prepare: fn(&mut Fleet),
    /// Takes running voters to other addresses, with their disks.
    pub(crate) relocate: fn(&mut Fleet, &[Move]),
    pub(crate) steps: &'static [Step],
}

/// A server and its next address.
pub(crate) struct Move {
    pub(crate) server: usize,
    pub(crate) ip: String,
}

struct Machine {
    ip: String,
    api_port: u16,
    /// The length of its log at its last start.
    log_offset: usize,
}

/// One task of an operator. It returns at its last reply or green probe, and all voters run then.
pub(crate) struct Step {
    pub(crate) name: &'static str,
    /// The numbers of voters at which it is permitted.
    pub(crate) voters: RangeInclusive<usize>,
    /// How often it is chosen, relative to the other steps.
    pub(crate) weight: usize,
    pub(crate) run: fn(&mut Fleet),
}

/// The processes of one cluster. If the test fails, it keeps their files and prints what the script did.
pub(crate) struct Fleet {
    pub(crate) dialect: &'static Dialect,
    pub(crate) dir: PathBuf,
    /// The servers that vote, or will at the end of the present step.
    pub(crate) voters: Vec<usize>,
    pub(crate) started_last: usize,
    /// Whether the cluster exists, so that a server without data must join it.
    pub(crate) is_founded: bool,
    /// Whether each server runs at its member of the [`Network`], and not at a loopback address.
    pub(crate) is_in_network: bool,
    /// Whether the servers use TLS between them.
    pub(crate) has_tls: bool,
    /// Makes all choices. None depends on timing, so a seed always gives the same steps.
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
        clients.hurried.store(true, Ordering::Relaxed);
        Self {
            dialect,
            dir,
            voters: Vec::new(),
            started_last: 0,
            is_founded: false,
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

    /// Starts a cluster of so many servers, and writes to it.
    pub(crate) fn found(&mut self, count: usize) {
        let founders: Vec<_> = (0..count).map(|_| self.new_voter()).collect();
        self.start_until_ready(&founders);
        self.is_founded = true;
        self.write_to(self.dialect.stores[0]);
    }

    pub(crate) fn ip(&self, server: usize) -> String {
        if self.is_in_network {
            return Network::address(server);
        }
        self.machines[server - 1].ip.clone()
    }

    /// An address that no server has had.
    pub(crate) fn new_ip(&mut self) -> String {
        if self.unused_ips.is_empty() {
            // No other test has this port, so none has the addresses that are made of it.
            let [high, low] = port().to_be_bytes();
            self.unused_ips.extend((1..255).rev().map(|host| format!("127.{high}.{low}.{host}")));
        }
        self.unused_ips.pop().expect("it was filled")
    }

    /// Kills a server, and gives it this address in all later start lines.
    pub(crate) fn set_ip(&mut self, server: usize, ip: &str) {
        self.kill(server);
        self.note(&format!("  move n{server} from {} to {ip}", self.ip(server)));
        self.machines[server - 1].ip = ip.to_owned();
    }

    /// The same with a new address.
    pub(crate) fn change_ip(&mut self, server: usize) {
        let ip = self.new_ip();
        self.set_ip(server, &ip);
    }

    /// The path, without `.crt` or `.key`, of a certificate for the present address of a server. `ca.crt` has signed it.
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

    /// The address of etcd's API. All dialects use Consul's ports, which are the same at each server.
    pub(crate) fn client_url(&self, server: usize) -> String {
        format!("http://{}:8301", self.ip(server))
    }

    pub(crate) fn peer_address(&self, server: usize) -> String {
        format!("{}:8300", self.ip(server))
    }

    /// The port of ZooKeeper's or Consul's API, at 127.0.0.1.
    pub(crate) fn api_port(&self, server: usize) -> u16 {
        self.machines[server - 1].api_port
    }

    pub(crate) fn data_dir(&self, server: usize) -> PathBuf {
        self.dir.join(format!("n{server}"))
    }

    /// Takes a new machine, without starting it.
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
        // With small files, a new member needs a checkpoint and not only the log.
        command.env("TRIMARAN_SEGMENT_BYTES", "2097152").env("TRIMARAN_CHECKPOINT_BYTES", "65536");
        let log = append_to(&self.log_path(server));
        self.machines[server - 1].log_offset = log.metadata().expect("a file").len() as usize;
        command.stderr(log);
        assert!(self.running.insert(server, Running::start(command)).is_none());
        self.started_last = server;
        *self.clients.targets.write().expect("nobody panics here") = self.targets();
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

    /// What a server has logged since its last start.
    pub(crate) fn log(&self, server: usize) -> String {
        let log = fs::read(self.log_path(server)).expect("it has been started");
        String::from_utf8_lossy(&log[self.machines[server - 1].log_offset..]).into_owned()
    }

    pub(crate) fn pid(&self, server: usize) -> i32 {
        self.running[&server].pid()
    }

    pub(crate) fn assert_runs(&self, server: usize) {
        assert!(lives(self.pid(server)), "n{server} has exited:\n{}", self.log(server));
    }

    /// Returns the exit code.
    pub(crate) fn wait_for_exit(&mut self, server: usize) -> Option<i32> {
        wait_until(&format!("n{server} exits"), || !lives(self.pid(server)));
        self.running.remove(&server).expect("it was started").wait()
    }

    pub(crate) fn kill(&mut self, server: usize) {
        if self.running.remove(&server).is_some() {
            self.note(&format!("  kill n{server}"));
        }
    }

    /// Sends a signal, and waits for the exit.
    pub(crate) fn stop(&mut self, server: usize, signal: Signal) {
        self.note(&format!("  stop n{server} with {signal:?}"));
        let mut process = self.running.remove(&server).expect("it runs");
        send(process.pid(), signal);
        process.wait();
    }

    /// Kills a server, and deletes its data.
    pub(crate) fn empty(&mut self, server: usize) {
        self.kill(server);
        fs::remove_dir_all(self.data_dir(server)).expect("it has data");
        self.note(&format!("  empty n{server}"));
    }

    /// Empties a server that never returns.
    pub(crate) fn destroy(&mut self, server: usize) {
        self.empty(server);
        self.voters = self.others(server);
    }

    /// Kills these servers, demands a write of the others, and starts them again.
    pub(crate) fn write_without(&mut self, victims: &[usize]) {
        for server in victims {
            self.kill(*server);
        }
        self.write();
        self.start_until_ready(victims);
    }

    /// Fails unless every store of the dialect acknowledges writes.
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
            // Several keys reach several shards.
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

    /// Repeats an attempt, and returns in the instant in which it succeeds.
    pub(crate) fn retry<T>(&self, what: &str, mut attempt: impl FnMut() -> Attempt<T>) -> T {
        let begun = Instant::now();
        let mut attempts = 1;
        loop {
            match attempt() {
                Ok(value) => {
                    self.note(&format!("  {what}: succeeded at attempt {attempts}"));
                    return value;
                }
                Err(error) => assert!(begun.elapsed() < PATIENCE, "{what}: {error}"),
            }
            attempts += 1;
            // Attempts without a pause would take the processor from the servers.
            std::thread::sleep((begun.elapsed() / 20).min(RETRY_INTERVAL_MAX));
        }
    }

    /// Repeats a change of the members. After the first attempt the error `done` is a success too: it says that an
    /// earlier attempt has taken effect.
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

    /// Adds a line to the script's log, with the time of day that the servers' logs have.
    pub(crate) fn note(&self, line: &str) {
        let now = SystemTime::UNIX_EPOCH.elapsed().expect("a clock");
        let seconds = now.as_secs();
        let time =
            format!("{:02}:{:02}:{:02}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
        let line = format!("{time}.{:03} {line}\n", now.subsec_millis());
        append_to(&self.dir.join("script.log")).write_all(line.as_bytes()).expect("room for a log");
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

/// The step in which a new server finds the cluster through its start line.
pub(crate) fn join(fleet: &mut Fleet) {
    let server = fleet.new_voter();
    fleet.start_until_ready(&[server]);
}

/// The step in which a server returns on an empty disk.
pub(crate) fn replace_disk(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    fleet.empty(server);
    fleet.start_until_ready(&[server]);
}

/// Runs a tool, and returns what it printed.
pub(crate) fn run_tool(tool: Command, line: &str) -> Attempt<String> {
    let result = output(tool, &words(line));
    if result.code == Some(0) { Ok(result.out) } else { Err(result.out + &result.err) }
}

/// The body of a page, if its status is 200.
pub(crate) fn fetch(at: &str, path: &str) -> Attempt<String> {
    let line = format!("GET {path}");
    let socket = Request { timeout: ATTEMPT_TIMEOUT, ..Request::new(&line) }.send(at);
    let response = socket.and_then(Response::read).map_err(|error| error.to_string())?;
    if response.status == 200 { Ok(response.body) } else { Err(response.body) }
}

fn append_to(path: &Path) -> File {
    File::options().create(true).append(true).open(path).expect("a log can be written")
}
