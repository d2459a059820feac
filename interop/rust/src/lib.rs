//! Runs a `trimaran dev` cluster for testing third-party clients.
//!
//! `cargo xtask interop` builds the binary and passes its path in `TRIMARAN`. If `INTEROP_PROXY` is
//! set, clients connect through proxies instead of directly to the nodes.

pub mod etcd;

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The timeout for any wait. It is generous enough for very slow machines.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster of background processes, which is stopped when dropped.
pub struct Cluster {
    program: PathBuf,
    dir: PathBuf,
    /// The proxy processes and their addresses.
    proxies: Vec<(Child, String)>,
}

impl Cluster {
    /// Starts a cluster on free ports, with its own data directory.
    pub fn up(name: &str, nodes: usize) -> Self {
        let program =
            std::env::var_os("TRIMARAN").expect("TRIMARAN is not set; run `cargo xtask interop`");
        let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("target-data").join(name);
        let mut cluster = Self { program: program.into(), dir, proxies: Vec::new() };
        // Clean up any cluster left behind by an interrupted test.
        if cluster.dir.exists() {
            cluster.try_dev(&["stop"]);
            std::fs::remove_dir_all(&cluster.dir).expect("failed to remove the old directory");
        }
        cluster.dev(&["-d", "--ports", "auto", "-n", &nodes.to_string()]);
        if std::env::var_os("INTEROP_PROXY").is_some() {
            cluster.proxies = (0..nodes).map(|_| cluster.proxy()).collect();
        }
        cluster
    }

    fn proxy(&self) -> (Child, String) {
        let mut command = Command::new(&self.program);
        command.args(["proxy", "--listen=127.0.0.1:0", "--endpoints", &self.nodes().join(",")]);
        let mut proxy = command.stdout(Stdio::piped()).spawn().expect("failed to run trimaran");
        let mut lines = BufReader::new(proxy.stdout.take().expect("stdout is not piped")).lines();
        let line = lines.next().expect("proxy exited").expect("failed to read stdout");
        (proxy, line.rsplit("://").next().expect("missing proxy address").to_owned())
    }

    /// Returns true if [`Self::endpoints`] are proxies.
    pub fn is_proxied(&self) -> bool {
        !self.proxies.is_empty()
    }

    /// Runs `trimaran dev` with the given arguments and returns its output. Panics if the command
    /// fails.
    pub fn dev(&self, words: &[&str]) -> String {
        let done = self.command(words).output().expect("failed to run trimaran");
        let output = String::from_utf8_lossy(&done.stdout).into_owned();
        assert!(
            done.status.success(),
            "{words:?}: {output}{}",
            String::from_utf8_lossy(&done.stderr)
        );
        output
    }

    fn try_dev(&self, words: &[&str]) {
        let _ = self.command(words).output();
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("dev").arg("--dir").arg(&self.dir).args(words);
        command
    }

    /// Returns the client endpoints. These are the nodes in name order or, in proxy mode, the same
    /// number of proxies.
    pub fn endpoints(&self) -> Vec<String> {
        let proxies = self.proxies.iter().map(|(_, address)| address.clone());
        if self.is_proxied() { proxies.collect() } else { self.nodes() }
    }

    fn nodes(&self) -> Vec<String> {
        let table = self.dev(&["list"]);
        let lines = table.lines().skip(1);
        lines.filter_map(|line| line.split_whitespace().nth(3)).map(str::to_owned).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (proxy, _) in &mut self.proxies {
            let _ = (proxy.kill(), proxy.wait());
        }
        self.try_dev(&["stop"]);
        if !std::thread::panicking() {
            self.try_dev(&["remove"]);
        }
    }
}

/// Polls `holds` until it returns true. Panics on timeout, using `what` to describe the condition.
pub async fn wait_until<F: Future<Output = bool>>(what: &str, mut holds: impl FnMut() -> F) {
    let until = Instant::now() + TIMEOUT;
    while !holds().await {
        assert!(Instant::now() < until, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Awaits a future and returns its output. Panics on timeout.
pub async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    let response = tokio::time::timeout(TIMEOUT, future).await;
    response.unwrap_or_else(|_| panic!("timed out waiting for {what}"))
}
