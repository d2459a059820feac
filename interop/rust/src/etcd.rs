//! Runs a real etcd server, so that the same scenario can be tested against both etcd and Trimaran.
//!
//! `cargo xtask interop` installs the etcd binary and passes its path in `TRIMARAN_ETCD`.

use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// A single etcd server, which is killed when dropped.
pub struct Etcd {
    process: Child,
    dir: PathBuf,
    /// The client URL.
    pub endpoint: String,
}

impl Etcd {
    /// Starts a server on free ports, with its own data directory.
    pub fn up(name: &str) -> Self {
        let program = std::env::var_os("TRIMARAN_ETCD")
            .expect("TRIMARAN_ETCD is not set; run `cargo xtask interop`");
        let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("target-data").join(name);
        // Remove any data left behind by an interrupted test.
        let _ = std::fs::remove_dir_all(&dir);
        // Keep both listeners open until both ports are known, to ensure that they differ.
        let listen = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("failed to bind a port");
        let ports = [listen(), listen()];
        let url = |port: &TcpListener| {
            format!("http://{}", port.local_addr().expect("listener has no address"))
        };
        let client = url(&ports[0]);
        let peer = url(&ports[1]);
        drop(ports);
        let mut command = Command::new(program);
        command.args(["--log-level", "error", "--data-dir"]).arg(&dir);
        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args(["--initial-cluster", &format!("default={peer}")]);
        let process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        Self { process: process.expect("failed to start etcd"), dir, endpoint: client }
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}
