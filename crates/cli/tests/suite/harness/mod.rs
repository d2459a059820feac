//! The test harness for real processes. It provides the binary, ports, directories, and a dev
//! cluster that stops when its test ends.

pub(crate) mod agent;
pub(crate) mod consul;
pub(crate) mod disk;
pub(crate) mod http;
#[cfg(target_os = "linux")]
pub(crate) mod network;
#[cfg(target_os = "linux")]
pub(crate) mod peak;
pub(crate) mod proxy;
pub(crate) mod zookeeper;

use rustix::process::{Pid, Signal, kill_process};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, mpsc};
use std::time::{Duration, Instant, SystemTime};

/// How long to wait for a condition. It is long enough for a very slow machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// The exit code and the output of a command.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Output {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Output {
    /// Asserts that the command succeeded, and returns its stdout.
    pub(crate) fn ok(self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.out
    }
}

impl From<std::process::Output> for Output {
    fn from(output: std::process::Output) -> Self {
        Self {
            code: output.status.code(),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// Returns the path of the binary under test. Set `TRIMARAN_PROGRAM` to test another build, such as
/// an optimised one or one from another commit.
pub(crate) fn program() -> String {
    std::env::var("TRIMARAN_PROGRAM").unwrap_or_else(|_| env!("CARGO_BIN_EXE_trimaran").to_owned())
}

/// Returns a command for the binary under test that ignores the caller's environment settings.
/// Servers default to free ports, because the developer may be running a cluster on the standard
/// ones.
pub(crate) fn command() -> Command {
    let mut command = with_clean_env(Command::new(program()));
    for variable in ["TRIMARAN_LISTEN_CLIENT_URLS", "TRIMARAN_LISTEN_PEER_URLS"] {
        command.env(variable, "http://127.0.0.1:0");
    }
    command
}

/// Returns a command for the `etcdctl` on the PATH. Tests that use it must be marked
/// `#[ignore = "needs etcdctl"]`.
pub(crate) fn etcdctl() -> Command {
    let mut etcdctl = with_clean_env(Command::new("etcdctl"));
    etcdctl.env("ETCDCTL_API", "3");
    etcdctl
}

pub(crate) fn with_clean_env(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if ["ETCD_", "ETCDCTL_", "TRIMARAN_"].iter().any(|prefix| text.starts_with(prefix)) {
            command.env_remove(&name);
        }
    }
    command.stdin(Stdio::null());
    // Disable socket discovery, which could find a node that belongs to another test.
    command.env("TRIMARAN_SOCKET", "named");
    // Soak runs can override the protocol for every server.
    if let Some(name) = std::env::var_os("TRIMARAN_SOAK_PROTOCOL") {
        command.env("TRIMARAN_PROTOCOL", name);
    }
    command
}

/// Runs the binary to completion.
pub(crate) fn run(words: &[&str]) -> Output {
    output(command(), words)
}

/// Runs any program to completion.
pub(crate) fn output(mut program: Command, words: &[&str]) -> Output {
    program.args(words).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = spawn(&mut program);
    let pid = Pid::from_child(&child);
    with_deadline(pid, || child.wait_with_output()).expect("wait for child").into()
}

/// Starts a program. Panics if the program is not installed.
pub(crate) fn spawn(program: &mut Command) -> Child {
    let child = program.spawn();
    child.unwrap_or_else(|why| panic!("cannot run {}: {why}", program.get_program().display()))
}

/// Calls `wait`. If it blocks for longer than [`TIMEOUT`], kills the process and fails the test.
fn with_deadline<T>(pid: Pid, wait: impl FnOnce() -> T) -> T {
    let (done, waiting) = mpsc::channel::<()>();
    let watchdog = std::thread::spawn(move || {
        let is_late = waiting.recv_timeout(TIMEOUT * 2) == Err(mpsc::RecvTimeoutError::Timeout);
        is_late.then(|| kill_process(pid, Signal::KILL))
    });
    let result = wait();
    drop(done);
    assert!(watchdog.join().expect("join thread").is_none(), "timed out waiting for process {pid}");
    result
}

/// Waits until `holds` returns true. `what` describes the condition in the timeout message.
pub(crate) fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let until = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < until, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// The directories of the test on this thread.
struct Directories(Vec<PathBuf>);

thread_local! {
    static DIRECTORIES: RefCell<Directories> = const { RefCell::new(Directories(Vec::new())) };
}

impl Drop for Directories {
    fn drop(&mut self) {
        self.0.iter().for_each(|dir| remove_segments(dir));
    }
}

/// Removes WAL segments and reserve files, which take over 10 GB across all tests. The other files
/// are kept for debugging.
fn remove_segments(dir: &Path) {
    for entry in dir.read_dir().into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|it| it.is_dir()) {
            remove_segments(&entry.path());
        } else if entry.file_name().to_string_lossy().starts_with("wal-")
            || entry.file_name() == ".reserve"
        {
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

/// Returns an empty directory for this test. Its write-ahead logs are removed when the calling
/// thread exits.
pub(crate) fn directory(name: &str) -> PathBuf {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    DIRECTORIES.with_borrow_mut(|all| all.0.push(dir.clone()));
    if dir.exists() {
        // Clean up after an earlier run that was interrupted.
        let _ = run(&["dev", "--dir", text(&dir), "stop"]);
        std::fs::remove_dir_all(&dir).expect("remove directory");
    }
    dir
}

/// Returns a port that stays free until a server of this test binds it.
///
/// A port chosen by the kernel is not safe, because another test's connection may take it as soon
/// as it is closed. These ports are below both the kernel's ephemeral range and the range of
/// `dev --ports auto`. Test processes reserve them with file locks.
pub(crate) fn port() -> u16 {
    static RESERVED: Mutex<Vec<File>> = Mutex::new(Vec::new());
    let user = rustix::process::geteuid().as_raw();
    let locks = std::env::temp_dir().join(format!("trimaran-test-ports-{user}"));
    std::fs::create_dir_all(&locks).expect("create directory");
    let reserve = |port: &u16| -> std::io::Result<()> {
        let reservation = File::create(locks.join(port.to_string()))?;
        reservation.try_lock()?;
        TcpListener::bind(("127.0.0.1", *port))?;
        RESERVED.lock().expect("lock poisoned").push(reservation);
        Ok(())
    };
    (9_000..11_000).find(|port| reserve(port).is_ok()).expect("a free port")
}

pub(crate) fn ports<const N: usize>() -> [u16; N] {
    [(); N].map(|()| port())
}

pub(crate) fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8 path")
}

/// Reads a field of `/proc/PID/status`, such as `Threads`. Memory is in KiB. Returns `None` if the
/// process has exited.
#[cfg(target_os = "linux")]
pub(crate) fn process_status(pid: i32, field: &str) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let value = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    value.split_whitespace().next()?.parse().ok()
}

/// Returns true if a process is running. A zombie does not count as running.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) fn lives(pid: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let Some((_, fields)) = stat.rsplit_once(')') else { return false };
    let fields: Vec<&str> = fields.split_ascii_whitespace().collect();
    // A zombie keeps its files and ports until its remaining threads have exited.
    let state = fields.first().copied();
    let threads = fields.get(17).copied();
    !matches!((state, threads), (Some("X"), _) | (Some("Z"), Some("0" | "1")))
}

/// Returns true if a process is running. A zombie does not count as running, unless `ps` marks it
/// with `l` because it still has other threads.
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub(crate) fn lives(pid: i32) -> bool {
    let state = output(Command::new("ps"), &["-o", "stat=", "-p", &pid.to_string()]).out;
    let state = state.trim();
    !state.is_empty() && (!state.starts_with(['X', 'Z']) || state.contains('l'))
}

pub(crate) fn send(pid: i32, signal: Signal) {
    kill_process(Pid::from_raw(pid).expect("a pid"), signal).expect("the signal is sent");
}

/// A row of `dev list`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) state: String,
    pub(crate) pid: Option<i32>,
    pub(crate) endpoint: String,
    pub(crate) leads: bool,
}

/// A dev cluster that runs in the background.
pub(crate) struct Cluster {
    pub(crate) dir: PathBuf,
}

impl Cluster {
    /// Runs `trimaran dev -d` on free ports.
    pub(crate) fn up(name: &str, nodes: usize) -> Self {
        Self::up_with(name, nodes, &[])
    }

    /// Starts a cluster with extra `dev` arguments. Relays are disabled, so that tests connect
    /// directly to the nodes.
    pub(crate) fn up_with(name: &str, nodes: usize, words: &[&str]) -> Self {
        Self::relayed(name, nodes, &[&["--direct"], words].concat())
    }

    /// Starts a cluster with relays, as a user would, so that network faults can be injected.
    pub(crate) fn relayed(name: &str, nodes: usize, words: &[&str]) -> Self {
        let cluster = Self { dir: directory(name) };
        let count = nodes.to_string();
        let mut all = [&["-d", "--ports", "auto", "-n", &count], words].concat();
        // `dev` does not pass its environment on to the nodes.
        let protocol = std::env::var("TRIMARAN_SOAK_PROTOCOL").ok();
        if let Some(name) = &protocol
            && !words.iter().any(|word| word.contains("protocol"))
        {
            all.extend(["--protocol", name]);
        }
        let output = cluster.dev(&all).ok();
        assert!(output.contains("ready in"), "{output}");
        cluster
    }

    /// Runs `trimaran dev --dir … WORDS`.
    pub(crate) fn dev(&self, words: &[&str]) -> Output {
        let dir = text(&self.dir);
        run(&[&["dev", "--dir", dir], words].concat())
    }

    pub(crate) fn ps(&self) -> Vec<Node> {
        let table = self.dev(&["list"]).ok();
        table.lines().skip(1).filter(|line| !line.starts_with("network:")).map(parse_line).collect()
    }

    pub(crate) fn node(&self, name: &str) -> Node {
        self.ps().into_iter().find(|node| node.name == name).expect("the node is listed")
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.ps().into_iter().map(|node| node.endpoint).collect()
    }

    /// Returns each node's port for an API: `zookeeper`, `consul` or `dns`.
    pub(crate) fn ports(&self, api: &str) -> Vec<u16> {
        let state = std::fs::read(self.dir.join("cluster")).expect("the cluster's state");
        let state: serde_json::Value = serde_json::from_slice(&state).expect("JSON");
        let nodes = state.get("nodes").and_then(|it| it.as_array()).expect("a list of nodes");
        let path = format!("/node/{api}_port");
        let port = |it: &serde_json::Value| u16::try_from(it.pointer(&path)?.as_u64()?).ok();
        nodes.iter().map(|it| port(it).expect("a port")).collect()
    }

    /// Waits for a leader and returns it.
    pub(crate) fn leader(&self) -> Node {
        let mut found = None;
        wait_until("a leader is elected", || {
            found = self.ps().into_iter().find(|node| node.leads);
            found.is_some()
        });
        found.expect("a leader")
    }

    pub(crate) fn pids(&self) -> Vec<i32> {
        self.ps().into_iter().filter_map(|node| node.pid).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.show_logs();
        }
        let _ = self.dev(&["stop"]);
        if !std::thread::panicking() {
            let _ = self.dev(&["remove"]);
        }
    }
}

impl Cluster {
    fn show_logs(&self) {
        for number in 1..=3 {
            let path = self.dir.join(format!("n{number}.log"));
            if path.is_symlink() {
                // The symlink points to a device, which would never reach EOF.
                continue;
            }
            let log = std::fs::read_to_string(&path).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let end = lines.iter().skip(lines.len().saturating_sub(20));
            println!("last lines of {}:", path.display());
            end.for_each(|line| println!("  {line}"));
        }
    }
}

fn parse_line(line: &str) -> Node {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [name, state, pid, endpoint, _peer, leads @ ..] = words.as_slice() else {
        panic!("unexpected ps output: {line:?}");
    };
    Node {
        name: (*name).to_owned(),
        state: (*state).to_owned(),
        pid: pid.parse().ok(),
        endpoint: (*endpoint).to_owned(),
        leads: !leads.is_empty(),
    }
}

/// A running process whose output can be read incrementally.
pub(crate) struct Running {
    pub(crate) child: Child,
    lines: BufReader<Box<dyn Read + Send>>,
}

impl Running {
    /// Starts the command and captures its stdout.
    pub(crate) fn start(mut command: Command) -> Self {
        command.stdout(Stdio::piped());
        let mut child = spawn(&mut command);
        let stdout = child.stdout.take().expect("piped stdout");
        Self { child, lines: BufReader::new(Box::new(stdout)) }
    }

    pub(crate) fn pid(&self) -> i32 {
        i32::try_from(self.child.id()).expect("a pid")
    }

    /// Returns the next line, or an empty string at EOF.
    pub(crate) fn line(&mut self) -> String {
        let mut line = String::new();
        let pid = Pid::from_child(&self.child);
        with_deadline(pid, || self.lines.read_line(&mut line)).expect("read line");
        line.trim_end().to_owned()
    }

    /// Returns the lines up to and including the first one that contains `part`.
    pub(crate) fn until(&mut self, part: &str) -> Vec<String> {
        let mut lines = Vec::new();
        let found = with_deadline(Pid::from_child(&self.child), || {
            self.lines.by_ref().lines().map_while(Result::ok).any(|line| {
                lines.push(line.trim_end().to_owned());
                line.contains(part)
            })
        });
        assert!(found, "the process exited before printing {part:?}: {lines:?}");
        lines
    }

    /// Writes a line to the process's stdin.
    pub(crate) fn tell(&mut self, line: &str) {
        let stdin = self.child.stdin.as_mut().expect("piped stdin");
        writeln!(stdin, "{line}").expect("write to stdin");
    }

    /// Waits for the process to exit and returns its exit code.
    pub(crate) fn wait(&mut self) -> Option<i32> {
        with_deadline(Pid::from_child(&self.child), || self.child.wait())
            .expect("wait for child")
            .code()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns every file and directory under `path` with its modification time.
pub(crate) fn listing(path: &Path) -> BTreeMap<PathBuf, SystemTime> {
    let mut all = BTreeMap::from([(path.into(), path.metadata().unwrap().modified().unwrap())]);
    for entry in path.read_dir().into_iter().flatten() {
        all.extend(listing(&entry.unwrap().path()));
    }
    all
}
