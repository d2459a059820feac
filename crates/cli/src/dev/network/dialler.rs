//! Identifies which node opened a connection. TLS hides the peer handshake from the relay, so this
//! uses the kernel's socket table instead.

use crate::dev::cluster::state::DevState;
use crate::os::platform;
use std::collections::BTreeMap;
use std::io;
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
            let scanned = tokio::task::spawn_blocking(move || scan(&state, port)).await.ok()?;
            *last = (began, scanned.ok()?);
        }
        last.1.get(&from)?.clone()
    }
}

/// Lists the connections to `port`, with the nodes that opened them.
pub(super) fn scan(state: &DevState, port: u16) -> io::Result<BySourcePort> {
    let mut names = BTreeMap::new();
    for member in &state.nodes {
        names.extend(member.alive().map(|process| (process.pid(), &member.node.name)));
    }
    let pids = Vec::from_iter(names.keys().copied());
    let name_of = |pid: u32| names.get(&pid).copied().cloned();
    let connections = platform::connections_to(port, &pids)?;
    Ok(connections.into_iter().map(|it| (it.source_port, it.owner.and_then(name_of))).collect())
}
