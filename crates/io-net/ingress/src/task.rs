//! Starts the tasks of the server, the proxy and the command line.

use futures_util::FutureExt;
use std::any::Any;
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

/// The result of a task. All tasks have this type, so that they share their machinery whatever they return.
type AnyOutput = Box<dyn Any + Send>;

/// Runs a future to its end, also if its caller is cancelled. `None` after a panic, or if the runtime stops.
pub fn uncancelled<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = Option<T>> {
    output_of(spawn(async { Box::new(task.await) as AnyOutput }))
}

/// The same for work that blocks its thread. It starts at once.
pub fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Option<T>> {
    output_of(start_blocking(&Handle::current(), Box::new(|| Box::new(work()))))
}

fn start_blocking(
    runtime: &Handle,
    work: Box<dyn FnOnce() -> AnyOutput + Send>,
) -> JoinHandle<AnyOutput> {
    runtime.spawn_blocking(work)
}

async fn output_of<T: 'static>(task: JoinHandle<AnyOutput>) -> Option<T> {
    Some(*task.await.ok()?.downcast().ok()?)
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
            Box::new(work()) as AnyOutput
        };
        output_of(start_blocking(&self.runtime, Box::new(work))).await
    }
}
