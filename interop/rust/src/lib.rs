//! A `trimaran dev` cluster for third-party clients, gone when the value is.
//!
//! `cargo xtask interop` builds the program and names it by `TRIMARAN`. If `INTEROP_PROXY` is set, the clients
//! get a proxy in place of each node.

pub mod etcd;

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// How long a condition may take on a very slow machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// A cluster of real processes in the background.
pub struct Cluster {
    program: PathBuf,
    dir: PathBuf,
    /// Each with its address.
    proxies: Vec<(Child, String)>,
}

impl Cluster {
    /// Starts one on free ports, with its data in a directory of its own.
    pub fn up(name: &str, nodes: usize) -> Self {
        let program = std::env::var_os("TRIMARAN").expect("`cargo xtask interop` sets TRIMARAN");
        let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("target-data").join(name);
        let mut cluster = Self { program: program.into(), dir, proxies: Vec::new() };
        // Left by a test that was stopped in the middle.
        if cluster.dir.exists() {
            cluster.try_dev(&["stop"]);
            std::fs::remove_dir_all(&cluster.dir).expect("the old directory goes");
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
        let mut proxy = command.stdout(Stdio::piped()).spawn().expect("trimaran runs");
        let mut lines = BufReader::new(proxy.stdout.take().expect("a pipe")).lines();
        let line = lines.next().expect("it listens").expect("text");
        (proxy, line.rsplit("://").next().expect("its address").to_owned())
    }

    /// Whether [`Self::endpoints`] are proxies.
    pub fn is_proxied(&self) -> bool {
        !self.proxies.is_empty()
    }

    /// Runs `trimaran dev WORDS` and demands that it goes well.
    pub fn dev(&self, words: &[&str]) -> String {
        let done = self.command(words).output().expect("trimaran runs");
        let said = String::from_utf8_lossy(&done.stdout).into_owned();
        assert!(
            done.status.success(),
            "{words:?}: {said}{}",
            String::from_utf8_lossy(&done.stderr)
        );
        said
    }

    fn try_dev(&self, words: &[&str]) {
        let _ = self.command(words).output();
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("dev").arg("--dir").arg(&self.dir).args(words);
        command
    }

    /// Where clients call: the nodes in the order of their names, or as many proxies.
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

/// Waits until `holds` says so; the message says what did not come to be.
pub async fn wait_until<F: Future<Output = bool>>(what: &str, mut holds: impl FnMut() -> F) {
    let until = Instant::now() + PATIENCE;
    while !holds().await {
        assert!(Instant::now() < until, "waited in vain until {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// The value, or a panic if it takes too long.
pub async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    let answer = tokio::time::timeout(PATIENCE, future).await;
    answer.unwrap_or_else(|_| panic!("waited in vain for {what}"))
}
