//! Identifies which node opened a connection. TLS hides the peer handshake from the relay, so this
//! uses the kernel's socket table instead.

use crate::dev::cluster::state::DevState;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Mutex;

/// Number of scans per lookup. The kernel's table can miss a socket while other sockets are being
/// opened and closed.
const ATTEMPTS: usize = 2;

/// Maps the source port of each connection to a listener to the node that owns the port, if any.
type BySourcePort = BTreeMap<u16, Option<String>>;

/// Tracks which nodes are connected to a listener. Scanning the kernel's table takes milliseconds,
/// so the result is shared between connections.
pub(super) struct Diallers {
    port: u16,
    /// The start time and result of the most recent scan.
    last: Mutex<(Instant, BySourcePort)>,
}

impl Diallers {
    pub(super) fn new(port: u16) -> Self {
        Self { port, last: Mutex::new((Instant::now(), BTreeMap::new())) }
    }

    /// Returns the name of the node that opened the connection from source port `from`, which was
    /// accepted at time `accepted`. Returns `None` if the connection is not from a node.
    pub(super) async fn find(
        &self,
        state: &Arc<DevState>,
        from: u16,
        accepted: Instant,
    ) -> Option<String> {
        let mut last = self.last.lock().await;
        for _ in 0..ATTEMPTS {
            // Ignore scans that predate the connection, since the port may have belonged to another
            // process then.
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
