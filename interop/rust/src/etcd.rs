//! etcd itself, so that a story can be told to both.
//!
//! `cargo xtask interop` installs the program and names it by `TRIMARAN_ETCD`.

use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// One server of etcd, gone when the value is.
pub struct Etcd {
    process: Child,
    dir: PathBuf,
    /// Where it can be called.
    pub endpoint: String,
}

impl Etcd {
    /// Starts one on free ports, with its data in a directory of its own.
    pub fn up(name: &str) -> Self {
        let program = std::env::var_os("TRIMARAN_ETCD").expect("`cargo xtask interop` sets it");
        let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("target-data").join(name);
        // Left by a test that was stopped in the middle.
        let _ = std::fs::remove_dir_all(&dir);
        // Held until both are known, so that they differ.
        let listen = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let ports = [listen(), listen()];
        let url = |port: &TcpListener| format!("http://{}", port.local_addr().expect("bound"));
        let client = url(&ports[0]);
        let peer = url(&ports[1]);
        drop(ports);
        let mut command = Command::new(program);
        command.args(["--log-level", "error", "--data-dir"]).arg(&dir);
        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args(["--initial-cluster", &format!("default={peer}")]);
        let process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        Self { process: process.expect("etcd starts"), dir, endpoint: client }
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}
