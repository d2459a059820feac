//! Starts the tasks of the server, the proxy and the command line.

use futures_util::FutureExt;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

/// Like [`tokio::spawn`], which compiles four copies of its task machinery for every type of future. Boxed futures
/// share theirs.
///
/// # Panics
/// Outside of a runtime.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(task.boxed())
}

/// Runs computations on further threads of a runtime, a bounded number at a time.
#[derive(Debug)]
pub struct Workers {
    runtime: Handle,
    permits: Arc<Semaphore>,
}

impl Workers {
    /// Runs at most `count` computations at a time.
    #[must_use]
    pub fn new(runtime: Handle, count: usize) -> Self {
        Self { runtime, permits: Arc::new(Semaphore::new(count)) }
    }

    /// Waits for its turn, in FIFO order. Work that has begun goes on if the caller is cancelled. `None` if the node stops,
    /// which it also does after a panic.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let permit = Arc::clone(&self.permits).acquire_owned().await.ok()?;
        let work = move || {
            let _permit = permit;
            work()
        };
        self.runtime.spawn_blocking(work).await.ok()
    }
}
