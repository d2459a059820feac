//! Carries the data of one connection to a node: at once, late, or not until a partition ends.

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

/// The size of one read.
pub(super) const CHUNK_BYTES: usize = 16 << 10;
/// The reads that wait for their delay: 16 MiB at most. With so many the relay stops reading, and TCP slows the sender.
const CHUNKS_MAX: usize = 1024;

/// The way of one connection to its node.
pub(super) struct Route {
    pub(super) states: watch::Receiver<Arc<DevState>>,
    /// The name of the node.
    pub(super) node: Arc<str>,
    pub(super) source_port: u16,
    pub(super) accepted: std::time::Instant,
    /// `None` at the client port, which no partition affects.
    pub(super) diallers: Option<Arc<Diallers>>,
    /// The node that opened the connection, which is looked up at the first partition.
    pub(super) dialler: OnceCell<Option<String>>,
}

impl Route {
    /// Waits while a partition cuts the connection, and returns its delay then.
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

    /// Forwards data until its end. A partition holds the data and its end back, as TCP would retransmit them.
    pub(super) async fn forward(
        mut self,
        mut from: ReadHalf<'_>,
        to: &mut WriteHalf<'_>,
    ) -> io::Result<()> {
        // An empty chunk is the end of the data.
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
                // After an error the buffer is empty, too.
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
