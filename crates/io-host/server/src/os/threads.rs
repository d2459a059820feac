//! Spawns named OS threads and reports their panics.

use crate::error::ServerError;
use std::io;
use std::thread::{self, JoinHandle};
use tokio::sync::mpsc::UnboundedSender;

pub(crate) type Handle = JoinHandle<()>;

/// The channel for fatal server errors.
pub(crate) type FatalErrorSender = UnboundedSender<ServerError>;

/// Runs `work` on a new thread. If it panics, the server stops.
pub(crate) fn spawn(
    name: &'static str,
    fatal_errors: FatalErrorSender,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<Handle> {
    // Box the closure, so that all threads share one copy of the spawn code.
    let work: Box<dyn FnOnce() + Send> = Box::new(move || {
        let _sentinel = Sentinel { name, fatal_errors };
        work();
    });
    thread::Builder::new().name(name.into()).spawn(work)
}

struct Sentinel {
    name: &'static str,
    fatal_errors: FatalErrorSender,
}

impl Drop for Sentinel {
    fn drop(&mut self) {
        if thread::panicking() {
            // Fails only if the server has already stopped.
            let _ = self.fatal_errors.send(ServerError::ThreadPanicked(self.name));
        }
    }
}
