//! Finds the node that opened a connection. The kernel is asked, because TLS hides the handshake from a relay.

use crate::dev::cluster::state::DevState;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Mutex;

/// The kernel's table can omit a socket while others open and close.
const ATTEMPTS: usize = 2;

/// The node, if any, behind each source port that is connected to one listener.
type BySourcePort = BTreeMap<u16, Option<String>>;

/// The diallers of one listener. Reading the kernel's table takes milliseconds, so connections share a scan.
pub(super) struct Diallers {
    port: u16,
    /// The last scan, and when it began.
    last: Mutex<(Instant, BySourcePort)>,
}

impl Diallers {
    pub(super) fn new(port: u16) -> Self {
        Self { port, last: Mutex::new((Instant::now(), BTreeMap::new())) }
    }

    /// The name of the node whose connection from the port `from` was `accepted` then, if it is a node's.
    pub(super) async fn find(
        &self,
        state: &Arc<DevState>,
        from: u16,
        accepted: Instant,
    ) -> Option<String> {
        let mut last = self.last.lock().await;
        for _ in 0..ATTEMPTS {
            // In an earlier scan the port may have been another process's.
            if last.0 > accepted && last.1.contains_key(&from) {
                break;
            }
            let began = Instant::now();
            let state = Arc::clone(state);
            let port = self.port;
            *last = (began, tokio::task::spawn_blocking(move || scan(&state, port)).await.ok()?);
        }
        last.1.get(&from)?.clone()
    }
}

fn scan(state: &DevState, port: u16) -> BySourcePort {
    let table = fs::read_to_string("/proc/net/tcp").unwrap_or_default();
    let mut owners = BTreeMap::new();
    for member in &state.nodes {
        let Some(process) = member.alive() else { continue };
        let files = fs::read_dir(format!("/proc/{}/fd", process.pid())).into_iter().flatten();
        let targets = files.flatten().filter_map(|file| fs::read_link(file.path()).ok());
        owners.extend(targets.map(|target| (target, &member.node.name)));
    }
    let listener = format!("{:08X}:{port:04X}", u32::from_ne_bytes([127, 0, 0, 1]));
    // Columns 2, 3 and 10 are a socket's local address, remote address and inode (proc_net(5)).
    let connection = |line: &str| {
        let mut columns = line.split_whitespace();
        let (_, from) = columns.nth(1)?.split_once(':')?;
        columns.next().filter(|to| *to == listener)?;
        let socket = PathBuf::from(format!("socket:[{}]", columns.nth(6)?));
        Some((u16::from_str_radix(from, 16).ok()?, owners.get(&socket).copied().cloned()))
    };
    table.lines().filter_map(connection).collect()
}
