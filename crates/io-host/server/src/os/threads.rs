//! Spawns named OS threads and reports their panics.

use crate::error::ServerError;
use std::io;
use std::thread::{self, JoinHandle};
use tokio::sync::mpsc::UnboundedSender;

pub(crate) type Handle = JoinHandle<()>;

/// The channel for fatal server errors.
pub(crate) type Breakdown = UnboundedSender<ServerError>;

/// Runs `work` on a new thread. If it panics, the server stops.
pub(crate) fn spawn(
    name: &'static str,
    breakdown: Breakdown,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<Handle> {
    // Box the closure, so that all threads share one copy of the spawn code.
    let work: Box<dyn FnOnce() + Send> = Box::new(move || {
        let _sentinel = Sentinel { name, breakdown };
        work();
    });
    thread::Builder::new().name(name.into()).spawn(work)
}

struct Sentinel {
    name: &'static str,
    breakdown: Breakdown,
}

impl Drop for Sentinel {
    fn drop(&mut self) {
        if thread::panicking() {
            // Fails only if the server has already stopped.
            let _ = self.breakdown.send(ServerError::BrokeDown(self.name));
        }
    }
}
