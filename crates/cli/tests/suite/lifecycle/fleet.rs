//! The servers of one script, and what the script has been told about them. Servers are numbered from 1.

use crate::as_etcd::words;
use crate::chaos::load::Shared;
use crate::chaos::stores::{self, STORES, Targets};
use crate::harness::consul::Response;
use crate::harness::http::Request;
use crate::harness::network::Network;
use crate::harness::{PATIENCE, Running, directory, lives, output, port, send};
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
pub(super) const VOTERS_MAX: usize = 5;
/// How long one attempt of a probe or a write may take.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest time between two attempts.
const RETRY_INTERVAL_MAX: Duration = Duration::from_millis(250);

/// The result of a command or a probe. The error is what the server or the tool said.
pub(super) type Attempt<T = ()> = Result<T, String>;

/// How the operators of one system start, probe and change a cluster.
pub(super) struct Dialect {
    pub(super) name: &'static str,
    /// The stores that its clients use, out of [`STORES`].
    pub(super) stores: &'static [usize],
    /// How many servers these stores can lose at once, however many vote.
    pub(super) losses_max: usize,
    /// The start line of a server, for the present voters.
    pub(super) command: fn(&Fleet, usize) -> Command,
    pub(super) probe: fn(&Fleet, usize) -> Attempt,
    /// Runs before the first random step.
    pub(super) prepare: fn(&mut Fleet),
    pub(super) steps: &'static [Step],
}

/// One task of an operator. It returns at its last reply or green probe, and all voters run then.
pub(super) struct Step {
    pub(super) name: &'static str,
    /// The numbers of voters at which it is permitted.
    pub(super) voters: RangeInclusive<usize>,
    /// How often it is chosen, relative to the other steps.
    pub(super) weight: usize,
    pub(super) run: fn(&mut Fleet),
}

/// The processes of one cluster. If the test fails, it keeps their files and prints what the script did.
pub(super) struct Fleet {
    pub(super) dialect: &'static Dialect,
    pub(super) dir: PathBuf,
    /// The servers that vote, or will at the end of the present step.
    pub(super) voters: Vec<usize>,
    pub(super) started_last: usize,
    /// Whether the cluster exists, so that a server without data must join it.
    pub(super) is_founded: bool,
    /// Whether each server runs at its member of the [`Network`], and not at a loopback address.
    pub(super) is_in_network: bool,
    /// Makes all choices. None depends on timing, so a seed always gives the same steps.
    pub(super) prng: Prng,
    pub(super) clients: Arc<Shared>,
    pub(super) begun: Instant,
    subnet: String,
    api_ports: Vec<u16>,
    running: BTreeMap<usize, Running>,
    runtime: Runtime,
}

impl Fleet {
    pub(super) fn new(name: &str, dialect: &'static Dialect) -> Self {
        let dir = directory(&format!("lifecycle-{name}"));
        fs::create_dir_all(&dir).expect("a directory");
        // No other test has this port, so none has the addresses that are made of it.
        let [high, low] = port().to_be_bytes();
        let clients = Arc::<Shared>::default();
        clients.hurried.store(true, Ordering::Relaxed);
        Self {
            dialect,
            dir,
            voters: Vec::new(),
            started_last: 0,
            is_founded: false,
            is_in_network: false,
            prng: Prng::new(0),
            clients,
            begun: Instant::now(),
            subnet: format!("127.{high}.{low}"),
            api_ports: Vec::new(),
            running: BTreeMap::new(),
            runtime: Runtime::new().expect("a runtime"),
        }
    }

    /// Starts a cluster of so many servers, and writes to it.
    pub(super) fn found(&mut self, count: usize) {
        let founders: Vec<_> = (0..count).map(|_| self.new_voter()).collect();
        self.start_until_ready(&founders);
        self.is_founded = true;
        self.write_to(self.dialect.stores[0]);
    }

    pub(super) fn ip(&self, server: usize) -> String {
        if self.is_in_network {
            return Network::address(server);
        }
        format!("{}.{server}", self.subnet)
    }

    /// The address of etcd's API. All dialects use Consul's ports, which are the same at each server.
    pub(super) fn client_url(&self, server: usize) -> String {
        format!("http://{}:8301", self.ip(server))
    }

    pub(super) fn peer_address(&self, server: usize) -> String {
        format!("{}:8300", self.ip(server))
    }

    /// The port of ZooKeeper's or Consul's API, at 127.0.0.1.
    pub(super) fn api_port(&self, server: usize) -> u16 {
        self.api_ports[server - 1]
    }

    pub(super) fn data_dir(&self, server: usize) -> PathBuf {
        self.dir.join(format!("n{server}"))
    }

    /// Takes a new machine, without starting it.
    pub(super) fn new_voter(&mut self) -> usize {
        self.api_ports.push(port());
        let server = self.api_ports.len();
        assert!(server < 255, "the subnet is used up: run more seeds with fewer steps");
        self.voters.push(server);
        server
    }

    pub(super) fn others(&self, server: usize) -> Vec<usize> {
        self.voters.iter().copied().filter(|it| *it != server).collect()
    }

    pub(super) fn pick_voter(&mut self) -> usize {
        *self.prng.pick(&self.voters).expect("a voter")
    }

    /// Chooses the voter that receives a command about `server`.
    pub(super) fn pick_other(&mut self, server: usize) -> usize {
        let others = self.others(server);
        *self.prng.pick(&others).expect("another voter")
    }

    pub(super) fn start(&mut self, server: usize) {
        self.start_with(server, (self.dialect.command)(self, server));
    }

    pub(super) fn start_with(&mut self, server: usize, mut command: Command) {
        self.note(&format!("  start n{server}"));
        // With small files, a new member needs a checkpoint and not only the log.
        command.env("TRIMARAN_SEGMENT_BYTES", "2097152").env("TRIMARAN_CHECKPOINT_BYTES", "65536");
        command.stderr(append_to(&self.dir.join(format!("n{server}.log"))));
        assert!(self.running.insert(server, Running::start(command)).is_none());
        self.started_last = server;
        *self.clients.targets.write().expect("nobody panics here") = self.targets();
    }

    pub(super) fn start_until_ready(&mut self, servers: &[usize]) {
        for server in servers {
            self.start(*server);
        }
        for server in servers {
            self.wait_until_ready(*server);
        }
    }

    pub(super) fn wait_until_ready(&self, server: usize) {
        self.retry(&format!("probe n{server}"), || {
            assert!(lives(self.running[&server].pid()), "n{server} has exited");
            (self.dialect.probe)(self, server)
        });
    }

    pub(super) fn kill(&mut self, server: usize) {
        if self.running.remove(&server).is_some() {
            self.note(&format!("  kill n{server}"));
        }
    }

    /// Sends a signal, and waits for the exit.
    pub(super) fn stop(&mut self, server: usize, signal: Signal) {
        self.note(&format!("  stop n{server} with {signal:?}"));
        let mut process = self.running.remove(&server).expect("it runs");
        send(process.pid(), signal);
        process.wait();
    }

    /// Kills a server, and deletes its data.
    pub(super) fn empty(&mut self, server: usize) {
        self.kill(server);
        fs::remove_dir_all(self.data_dir(server)).expect("it has data");
        self.note(&format!("  empty n{server}"));
    }

    /// Empties a server that never returns.
    pub(super) fn destroy(&mut self, server: usize) {
        self.empty(server);
        self.voters = self.others(server);
    }

    /// Kills these servers, demands a write of the others, and starts them again.
    pub(super) fn write_without(&mut self, victims: &[usize]) {
        for server in victims {
            self.kill(*server);
        }
        self.write();
        self.start_until_ready(victims);
    }

    /// Fails unless every store of the dialect acknowledges writes.
    pub(super) fn write(&self) {
        for kind in self.dialect.stores {
            self.write_to(*kind);
        }
    }

    fn write_to(&self, kind: usize) {
        let store = &mut stores::open(self.runtime.handle())[kind];
        let mut turn = 0;
        self.retry(&format!("write to {}", STORES[kind]), || {
            turn += 1;
            store.connect(&self.targets(), turn);
            // Several keys reach several shards.
            for key in 0..8 {
                store.write(&format!("script-{key}"), "").ok_or("no acknowledgement")?;
            }
            Ok(())
        });
    }

    fn targets(&self) -> Targets {
        let ports: Vec<_> = self.running.keys().map(|it| self.api_port(*it)).collect();
        let etcd = self.running.keys().map(|it| self.client_url(*it)).collect();
        Targets { etcd, zookeeper: ports.clone(), consul: ports, timeout: ATTEMPT_TIMEOUT }
    }

    /// Repeats an attempt, and returns in the instant in which it succeeds.
    pub(super) fn retry<T>(&self, what: &str, mut attempt: impl FnMut() -> Attempt<T>) -> T {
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
    pub(super) fn retry_change(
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
    pub(super) fn note(&self, line: &str) {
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
pub(super) fn join(fleet: &mut Fleet) {
    let server = fleet.new_voter();
    fleet.start_until_ready(&[server]);
}

/// The step in which a server returns on an empty disk.
pub(super) fn replace_disk(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    fleet.empty(server);
    fleet.start_until_ready(&[server]);
}

/// Runs a tool, and returns what it printed.
pub(super) fn run_tool(tool: Command, line: &str) -> Attempt<String> {
    let result = output(tool, &words(line));
    if result.code == Some(0) { Ok(result.out) } else { Err(result.out + &result.err) }
}

/// The body of a page, if its status is 200.
pub(super) fn fetch(at: &str, path: &str) -> Attempt<String> {
    let line = format!("GET {path}");
    let socket = Request { timeout: ATTEMPT_TIMEOUT, ..Request::new(&line) }.send(at);
    let response = socket.and_then(Response::read).map_err(|error| error.to_string())?;
    if response.status == 200 { Ok(response.body) } else { Err(response.body) }
}

fn append_to(path: &Path) -> File {
    File::options().create(true).append(true).open(path).expect("a log can be written")
}
