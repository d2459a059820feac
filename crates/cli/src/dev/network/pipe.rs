//! Forwards a connection's data to a node, delaying it if the node is slow and holding it back
//! during a partition.

use super::dialler::Diallers;
use crate::dev::cluster::state::DevState;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{OnceCell, watch};
use tokio::time::{Instant, sleep_until};

/// Maximum size of a single read.
pub(super) const CHUNK_BYTES: usize = 16 << 10;
/// Maximum number of delayed chunks to buffer (16 MiB in total). At this limit, the relay stops
/// reading and TCP flow control slows the sender.
const CHUNKS_MAX: usize = 1024;

/// The path from an incoming connection to its destination node.
pub(super) struct Route {
    pub(super) states: watch::Receiver<Arc<DevState>>,
    /// Name of the destination node.
    pub(super) node: Arc<str>,
    pub(super) source_port: u16,
    pub(super) accepted: std::time::Instant,
    /// `None` for the client port, which partitions do not affect.
    pub(super) diallers: Option<Arc<Diallers>>,
    /// The node that opened the connection. It is looked up lazily, when the first partition
    /// occurs.
    pub(super) dialler: OnceCell<Option<String>>,
}

impl Route {
    /// Waits until the connection is not blocked by a partition, then returns its current delay.
    pub(super) async fn open(&mut self) -> Duration {
        loop {
            let state = Arc::clone(&self.states.borrow_and_update());
            if !self.is_cut(&state).await {
                return state.faults.slow.get(&*self.node).copied().unwrap_or_default();
            }
            self.changed().await;
        }
    }

    async fn is_cut(&self, state: &Arc<DevState>) -> bool {
        let Some(diallers) = self.diallers.as_ref().filter(|_| !state.faults.sides.is_empty())
        else {
            return false;
        };
        let dialler = self
            .dialler
            .get_or_init(|| diallers.find(state, self.source_port, self.accepted))
            .await;
        dialler.as_ref().is_some_and(|dialler| state.faults.separates(dialler, &self.node))
    }

    async fn changed(&mut self) {
        if self.states.changed().await.is_err() {
            std::future::pending().await
        }
    }

    /// Forwards data until EOF. During a partition, data and EOF are held back instead of dropped,
    /// because TCP would retransmit them.
    pub(super) async fn forward(
        mut self,
        mut from: ReadHalf<'_>,
        to: &mut WriteHalf<'_>,
    ) -> io::Result<()> {
        // An empty chunk marks EOF.
        let mut waiting: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
        let mut buffer = Vec::with_capacity(CHUNK_BYTES);
        loop {
            let delay = self.open().await;
            let due = waiting.front().map(|(arrived, _)| *arrived + delay);
            if due.is_some_and(|due| due <= Instant::now()) {
                match waiting.pop_front() {
                    Some((_, chunk)) if !chunk.is_empty() => to.write_all(&chunk).await?,
                    _ => return Ok(()),
                }
                continue;
            }
            let has_ended = waiting.back().is_some_and(|(_, chunk)| chunk.is_empty());
            tokio::select! {
                // A read error also leaves the buffer empty, so it is treated as EOF.
                _ = from.read_buf(&mut buffer), if !has_ended && waiting.len() < CHUNKS_MAX => {
                    waiting.push_back((Instant::now(), buffer.clone()));
                    buffer.clear();
                }
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
                () = self.changed() => {}
            }
        }
    }
}
