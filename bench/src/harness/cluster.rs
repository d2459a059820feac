//! Runs a cluster of local server processes, three by default. Dropping the cluster kills the
//! processes and deletes their data.

use super::setup::{Setup, work_dir};
use crate::load::gap::send_signal;
use crate::load::plan::Plan;
use crate::load::run::measure;
use crate::load::stats::cpu;
use crate::load::stats::report::Report;
use rustix::fs::{major, minor, syncfs};
use rustix::process::Signal;
use serde_json::Value;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};
use xtask::{Result, shell};

pub(crate) const NODES: usize = 3;
/// A server flag that raises the storage quota, for stores that may exceed the default of 2 GiB.
pub(crate) const LARGEST_QUOTA: &str = "--quota-backend-bytes 68719476736";
const TIMEOUT: Duration = Duration::from_secs(180);

/// The ports of a node. Trimaran and etcd use them for clients, peers, and up to two additional
/// listeners.
pub(super) type Ports = [u16; 4];

/// The system under test.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum System<'a> {
    Trimaran,
    /// A different Trimaran binary to compare against.
    Baseline(&'a Path),
    Etcd,
}

impl System<'_> {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Trimaran => "trimaran",
            Self::Baseline(_) => "baseline",
            Self::Etcd => "etcd",
        }
    }
}

pub(crate) struct Cluster {
    /// The `trimaran` binary, which serves as the admin client for both Trimaran and etcd. Empty
    /// for ZooKeeper and Consul.
    trimaran: PathBuf,
    /// The server binary and the arguments common to all members.
    program: (PathBuf, Vec<String>),
    pub(crate) dir: PathBuf,
    pub(crate) nodes: Vec<Node>,
}

pub(crate) struct Node {
    command: Command,
    child: Child,
    pub(crate) endpoint: String,
    /// The listen addresses for ZooKeeper or Consul clients.
    pub(crate) listeners: Vec<String>,
    pub(crate) data: PathBuf,
}

/// A member's view of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Status {
    pub(crate) term: u64,
    /// The leader's member ID, or 0 if unknown.
    leader: u64,
    pub(crate) revision: u64,
}

impl Cluster {
    /// Starts a new cluster and waits until every member serves linearizable reads.
    pub(crate) fn start(setup: &Setup, system: System<'_>) -> Result<Self> {
        Self::start_with(setup, system, "")
    }

    /// Like [`Self::start`], but passes additional flags to all members.
    pub(crate) fn start_with(setup: &Setup, system: System<'_>, flags: &str) -> Result<Self> {
        Self::launch(setup, system, flags, &[])
    }

    /// Creates a cluster with an empty directory and no members.
    pub(crate) fn empty(name: &str) -> Result<Self> {
        let dir = work_dir()?.join(name);
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(&dir)?;
        Ok(Self { trimaran: PathBuf::new(), program: Default::default(), dir, nodes: Vec::new() })
    }

    /// Starts a cluster with additional flags and listeners. Each listener is given as
    /// `FLAG=SCHEME`.
    pub(crate) fn launch(
        setup: &Setup,
        system: System<'_>,
        flags: &str,
        listeners: &[&str],
    ) -> Result<Self> {
        Self::of_size(NODES, setup, system, flags, listeners)
    }

    /// Like [`Self::launch`], but with the given number of members.
    pub(crate) fn of_size(
        nodes: usize,
        setup: &Setup,
        system: System<'_>,
        flags: &str,
        listeners: &[&str],
    ) -> Result<Self> {
        let trimaran = setup.trimaran()?;
        let (program, args) = match system {
            System::Trimaran => (trimaran.clone(), vec!["server"]),
            System::Baseline(program) => (program.into(), vec!["server"]),
            System::Etcd => (setup.etcd()?, vec![]),
        };
        let args = args.into_iter().chain(flags.split_whitespace()).map(String::from).collect();
        let mut cluster = Self::empty(system.name())?;
        cluster.trimaran = trimaran;
        cluster.program = (program, args);
        let ports = free_ports(nodes)?;
        let members =
            (1..).zip(&ports).map(|(at, [_, peer, ..])| format!("n{at}=http://{}", address(*peer)));
        let members = members.collect::<Vec<_>>().join(",");
        for ports in ports {
            cluster.spawn(
                ports,
                listeners,
                &format!("--initial-cluster {members} --initial-cluster-state new"),
            )?;
        }
        cluster.nodes.iter().try_for_each(|node| cluster.wait_until_serving(node))?;
        Ok(cluster)
    }

    /// Adds Trimaran members one at a time until the cluster has `count` members.
    pub(crate) fn grow_to(&mut self, count: usize) -> Result {
        while self.nodes.len() < count {
            let ports = free_ports(1)?.pop().ok_or("no free port available")?;
            self.spawn(ports, &[], &format!("--join {}", self.endpoints().join(",")))?;
            self.nodes.last().map_or(Ok(()), |node| self.wait_until_serving(node))?;
        }
        Ok(())
    }

    /// Adds a learner with the etcd-style `member add` command and starts it. Returns its member
    /// ID.
    pub(crate) fn add_learner(&mut self) -> Result<u64> {
        let ports @ [_, peer, ..] = free_ports(1)?.pop().ok_or("no free port available")?;
        let name = format!("n{}", self.nodes.len() + 1);
        let add = format!("member add {name} --learner --peer-urls http://{}", address(peer));
        let added = self.repeat_at_first(&add)?;
        let id =
            added.split_whitespace().nth(1).ok_or("no member ID in the output of `member add`")?;
        let members = added.lines().find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER="));
        let members =
            members.ok_or("no initial cluster in the output of `member add`")?.trim_matches('"');
        let membership = format!("--initial-cluster {members} --initial-cluster-state existing");
        self.spawn(ports, &[], &membership)?;
        Ok(u64::from_str_radix(id, 16)?)
    }

    /// Promotes the most recently added learner as soon as the cluster allows it, and waits until
    /// it serves requests.
    pub(crate) fn promote(&self, id: u64) -> Result {
        self.repeat_at_first(&format!("member promote {id:x}"))?;
        self.nodes.last().map_or(Ok(()), |node| self.wait_until_serving(node))
    }

    /// Retries a client command against the first member until it succeeds.
    fn repeat_at_first(&self, args: &str) -> Result<String> {
        let first = self.nodes.first().ok_or("the cluster has no members")?;
        self.wait(&format!("accept `{args}`"), || {
            client(&self.trimaran, &first.endpoint, args).ok()
        })
    }

    fn spawn(&mut self, ports: Ports, listeners: &[&str], membership: &str) -> Result {
        let [client, peer, further @ ..] = ports.map(address);
        let name = format!("n{}", self.nodes.len() + 1);
        // Both systems use their default settings, except that both retain one hour of history.
        let flags = format!(
            "--name {name} --log-level warn --auto-compaction-retention=1h \
             --listen-client-urls http://{client} --advertise-client-urls http://{client} \
             --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{peer} \
             {membership}"
        );
        let mut command = Command::new(&self.program.0);
        command.args(&self.program.1).args(flags.split(' '));
        command.args(listeners.iter().zip(&further).map(|(flag, at)| format!("{flag}://{at}")));
        let data = self.dir.join(name);
        command.arg("--data-dir").arg(&data);
        let listeners = further.into_iter().take(listeners.len()).collect();
        self.nodes.push(Node::start(command, client, listeners, data)?);
        Ok(())
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.endpoint.clone()).collect()
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Node::pid).collect()
    }

    /// Runs the load generator against this cluster, with the given `bench load` arguments.
    pub(crate) fn load(&self, args: &str) -> Result<Report> {
        let mut plan = Plan::from_args(args)?;
        plan.endpoints = self.endpoints();
        plan.pids = self.pids();
        Ok(measure(&plan).map_err(|error| format!("{error}\n{}", self.log_tails()))?)
    }

    /// Runs a `trimaran` client command against this cluster.
    pub(crate) fn client(&self, args: &str) -> Result<String> {
        client(&self.trimaran, &self.endpoints().join(","), args)
    }

    /// Returns a member's status and whether it is the leader.
    fn status(&self, node: &Node) -> Option<(Status, bool)> {
        let json = client(&self.trimaran, &node.endpoint, "ctl endpoint status -w json").ok()?;
        let json: Value = serde_json::from_str(&json).ok()?;
        let field = |path: &str| json.pointer(&format!("/0/Status/{path}"))?.as_u64();
        let leader = field("leader").unwrap_or(0);
        let status =
            Status { term: field("raftTerm")?, leader, revision: field("header/revision")? };
        Some((status, field("header/member_id")? == leader))
    }

    pub(crate) fn leader(&self) -> Result<&Node> {
        let leads = |node: &&Node| matches!(self.status(node), Some((_, true)));
        Ok(self.nodes.iter().find(leads).ok_or("no leader found")?)
    }

    /// Returns the leader of a single-shard keyspace.
    pub(crate) fn leader_of(&self, keyspace: &str) -> Result<&Node> {
        let output = self.client(&format!("keyspace show {keyspace} -w json"))?;
        let shards: Value = serde_json::from_str(output.lines().last().unwrap_or_default())?;
        let name = shards.pointer("/0/leader").and_then(Value::as_str);
        let leads = |node: &&Node| name.is_some_and(|name| node.data.ends_with(name));
        Ok(self.nodes.iter().find(leads).ok_or("no leader found")?)
    }

    pub(crate) fn follower(&self) -> Result<&Node> {
        let follows = |node: &&Node| matches!(self.status(node), Some((_, false)));
        Ok(self.nodes.iter().find(follows).ok_or("no follower found")?)
    }

    /// Returns the leader's current revision.
    pub(crate) fn revision(&self) -> Result<u64> {
        Ok(self.status(self.leader()?).ok_or("failed to get the leader's status")?.0.revision)
    }

    pub(crate) fn wait_until_serving(&self, node: &Node) -> Result {
        self.wait("serve", || client(&self.trimaran, &node.endpoint, "get ready").ok().map(drop))
    }

    /// Waits until all members have the same leader, term and revision.
    pub(crate) fn wait_until_converged(&self) -> Result<Status> {
        self.wait("converge", || {
            let mut all = self.nodes.iter().map(|node| Some(self.status(node)?.0));
            let first = all.next()??;
            (first.leader != 0 && all.all(|status| status == Some(first))).then_some(first)
        })
    }

    /// Waits for background work from the initial data load to finish, so that it does not affect
    /// the measurement. Stops waiting after ten seconds.
    pub(crate) fn settle(&self) -> Result {
        const STEP: Duration = Duration::from_millis(250);
        self.wait_until_converged()?;
        for _ in 0..40 {
            let before = cpu::used(&self.pids())?;
            thread::sleep(STEP);
            if cpu::used(&self.pids())?.saturating_sub(before) < STEP / 10 {
                break;
            }
        }
        Ok(syncfs(File::open(&self.dir)?)?)
    }

    /// Sends SIGTERM to all members and waits for them to exit.
    fn terminate(&mut self) {
        let start = Instant::now();
        for node in &mut self.nodes {
            if node.is_running() {
                let _ = send_signal(node.pid(), Signal::TERM);
            }
        }
        while self.nodes.iter_mut().any(Node::is_running) && start.elapsed() < TIMEOUT {
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Calls `poll` until it returns a value. On timeout, `what` completes the error message "timed
    /// out waiting for the cluster to ...".
    pub(crate) fn wait<T>(&self, what: &str, mut poll: impl FnMut() -> Option<T>) -> Result<T> {
        let start = Instant::now();
        while start.elapsed() < TIMEOUT {
            if let Some(value) = poll() {
                return Ok(value);
            }
            thread::sleep(Duration::from_millis(20));
        }
        Err(format!("timed out waiting for the cluster to {what}\n{}", self.log_tails()).into())
    }

    /// Restarts the member with the given process ID, killing it first if it is still running.
    /// Returns the member's index.
    pub(crate) fn restart(&mut self, pid: u32) -> Result<usize> {
        let found = self.nodes.iter_mut().enumerate().find(|(_, node)| node.pid() == pid);
        let (index, node) = found.ok_or("no member has this process ID")?;
        node.kill();
        node.child = node.command.spawn()?;
        Ok(index)
    }

    /// Kills all members, then restarts them.
    pub(crate) fn restart_all(&mut self) -> Result {
        self.nodes.iter_mut().for_each(Node::kill);
        for node in &mut self.nodes {
            node.child = node.command.spawn()?;
        }
        Ok(())
    }

    /// Kills all members, restores each one from a backup, and restarts them.
    pub(crate) fn restore(&mut self, backup: &Path) -> Result {
        const FLAGS: [&str; 4] =
            ["--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls"];
        self.nodes.iter_mut().for_each(Node::kill);
        for node in &mut self.nodes {
            fs::remove_dir_all(&node.data)?;
            let args = node.command.get_args();
            let pairs = node.command.get_args().zip(args.skip(1));
            let own = pairs
                .filter(|(flag, _)| FLAGS.iter().any(|it| flag == it))
                .flat_map(<[_; 2]>::from);
            shell::capture(
                Command::new(&self.trimaran)
                    .args(["recover", "cluster", "--bump-revision=0"])
                    .arg(backup)
                    .args(own),
            )?;
        }
        for node in &mut self.nodes {
            node.child = node.command.spawn()?;
        }
        Ok(())
    }

    /// Syncs the file system and returns the total number of bytes written to the cluster's block
    /// device, by any process.
    ///
    /// The per-process `write_bytes` counter is not accurate enough, because it counts an entire
    /// page cache folio for every small write.
    pub(crate) fn device_bytes(&self) -> Result<f64> {
        syncfs(File::open(&self.dir)?)?;
        let device = fs::metadata(&self.dir)?.dev();
        let path = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
        let stat = fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
        Ok(stat.split_whitespace().nth(6).unwrap_or_default().parse::<f64>()? * 512.0)
    }

    pub(crate) fn log_tails(&self) -> String {
        let tail = |node: &Node| {
            let log = fs::read_to_string(node.data.with_extension("log")).unwrap_or_default();
            let lines = log.lines().skip(log.lines().count().saturating_sub(5));
            format!("{}:\n  {}\n", node.endpoint, lines.collect::<Vec<_>>().join("\n  "))
        };
        self.nodes.iter().map(tail).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // An instrumented binary only writes its profile if it exits cleanly.
        if std::env::var_os("LLVM_PROFILE_FILE").is_some() {
            self.terminate();
        }
        self.nodes.iter_mut().for_each(Node::kill);
        let _ = fs::remove_dir_all(&self.dir);
    }
}

impl Node {
    pub(crate) fn start(
        mut command: Command,
        endpoint: String,
        listeners: Vec<String>,
        data: PathBuf,
    ) -> Result<Self> {
        for (name, _) in std::env::vars_os() {
            if ["ETCD_", "TRIMARAN_"].iter().any(|it| name.to_string_lossy().starts_with(it)) {
                command.env_remove(name);
            }
        }
        // The scenarios use the etcd API alongside the other APIs. This is set through the
        // environment because an older baseline binary ignores an unknown variable, but would
        // reject an unknown flag.
        command.env("TRIMARAN_OPEN", "true");
        let log = File::create(data.with_extension("log"))?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child =
            command.spawn().map_err(|error| format!("failed to run {command:?}: {error}"))?;
        Ok(Self { command, child, endpoint, listeners, data })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the address of the given ZooKeeper or Consul listener, falling back to the etcd
    /// endpoint if there is none.
    pub(crate) fn address(&self, listener: usize) -> String {
        self.listeners.get(listener).unwrap_or(&self.endpoint).clone()
    }

    fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Returns the value of a metric, summed across all label values.
    pub(crate) fn metric(&self, name: &str) -> Result<f64> {
        // Use HTTP/1.0 so that the response is not chunked and the server closes the connection
        // afterwards.
        let request = format!("GET /metrics HTTP/1.0\r\nHost: {}\r\n\r\n", self.endpoint);
        Ok(sum_metric(&query(&self.endpoint, &request)?, name))
    }
}

/// Sends a raw request and reads the response until the server closes the connection.
pub(crate) fn query(address: &str, request: &str) -> Result<String> {
    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.write_all(request.as_bytes())?;
    let mut response = String::new();
    socket.read_to_string(&mut response)?;
    Ok(response)
}

fn sum_metric(page: &str, name: &str) -> f64 {
    let value = |line: &str| {
        let rest = line.strip_prefix(name).filter(|rest| rest.starts_with(['{', ' ']))?;
        rest.rsplit(' ').next()?.parse::<f64>().ok()
    };
    page.lines().filter_map(value).sum()
}

/// Runs a `trimaran` client command and returns its output.
pub(crate) fn client(trimaran: &Path, endpoints: &str, args: &str) -> Result<String> {
    let flags = ["--endpoints", endpoints, "--command-timeout", "60s"];
    shell::capture(Command::new(trimaran).args(args.split(' ')).args(flags))
}

/// Returns the resident memory of a process in bytes.
pub(crate) fn memory(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status_field(&status, "VmRSS:") << 10
}

/// Returns the anonymous resident memory of a process in bytes. This excludes memory-mapped files,
/// which the kernel can reclaim.
pub(crate) fn anonymous_memory(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status_field(&status, "RssAnon:") << 10
}

/// Runs `work` while sampling memory usage. Returns its result and the peak resident memory of each
/// process.
pub(crate) fn peak_memory<T>(pids: &[u32], work: impl FnOnce() -> T) -> (T, Vec<u64>) {
    peak_of(memory, pids, work)
}

/// Like [`peak_memory`], but uses the given function to measure memory.
pub(crate) fn peak_of<T>(
    memory: fn(u32) -> u64,
    pids: &[u32],
    work: impl FnOnce() -> T,
) -> (T, Vec<u64>) {
    let (running, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        let sampler = scope.spawn(move || {
            let mut peaks = vec![0; pids.len()];
            loop {
                let waited = ended.recv_timeout(Duration::from_millis(50));
                peaks.iter_mut().zip(pids).for_each(|(it, pid)| *it = memory(*pid).max(*it));
                if waited != Err(RecvTimeoutError::Timeout) {
                    return peaks;
                }
            }
        });
        let result = work();
        drop(running);
        (result, sampler.join().unwrap_or_default())
    })
}

/// Returns the mean of the given byte counts, in MiB.
pub(crate) fn mean_mib(sizes: &[u64]) -> f64 {
    sizes.iter().sum::<u64>() as f64 / (sizes.len() << 20) as f64
}

/// Parses a numeric field from the contents of `/proc/<pid>/status`. Returns 0 if the field is
/// missing.
pub(crate) fn status_field(status: &str, name: &str) -> u64 {
    let value = |line: &str| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok();
    status.lines().find_map(value).unwrap_or(0)
}

/// Finds free ports for the given number of nodes. The ports are all bound at the same time to
/// ensure that they are distinct.
pub(super) fn free_ports(nodes: usize) -> Result<Vec<Ports>> {
    let bind = |_| TcpListener::bind(address(0));
    let listeners: Vec<_> =
        (0..nodes * Ports::default().len()).map(bind).collect::<Result<_, _>>()?;
    let ports = listeners.iter().map(|it| Ok(it.local_addr()?.port()));
    Ok(ports.collect::<Result<Vec<_>>>()?.as_chunks().0.to_vec())
}

pub(super) fn address(port: u16) -> String {
    format!("{}:{port}", host())
}

/// Returns true if this process is running inside the virtual network created by
/// `tests/machines.sh`.
pub(crate) fn is_in_test_network() -> bool {
    std::env::var_os("MACHINES").is_some()
}

/// Returns the IP address that the servers listen on. Inside `tests/machines.sh`, this is an
/// address that the other machines can reach.
pub(crate) fn host() -> &'static str {
    if is_in_test_network() { "10.0.0.251" } else { "127.0.0.1" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_is_summed_over_its_labels() {
        let page = "# HELP a b\na{To=\"1\"} 2\na{To=\"2\"} 3e2\na_b 7\n";
        assert_eq!(["a", "a_b", "b"].map(|name| sum_metric(page, name)), [302.0, 7.0, 0.0]);
    }

    #[test]
    fn a_status_field_must_match_its_full_name() {
        let status = "nonvoluntary_ctxt_switches:\t3\nvoluntary_ctxt_switches:\t12\n";
        assert_eq!(status_field(status, "voluntary_ctxt_switches:"), 12);
        assert!(memory(std::process::id()) > 0);
    }
}
