//! Helpers for spawning tasks in the server, the proxy and the CLI.

use futures_util::FutureExt;
use std::any::Any;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

/// Like [`tokio::spawn`], but boxes the future. Tokio compiles four copies of its task machinery
/// for every future type, whereas boxed futures share them.
///
/// # Panics
/// Panics if called outside of a runtime.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(task.boxed())
}

/// A type-erased task result, so that all tasks share the same machinery regardless of their return
/// type.
type AnyOutput = Box<dyn Any + Send>;

/// Runs a future to completion, even if the caller is cancelled. Returns `None` if it panics or the
/// runtime shuts down.
pub fn uncancelled<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = Option<T>> {
    output_of(spawn(async { Box::new(task.await) as AnyOutput }))
}

/// Like [`uncancelled`], for blocking work. The work starts immediately.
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

/// Runs computations on a runtime's blocking threads, with bounded concurrency.
#[derive(Debug)]
pub struct Workers {
    runtime: Handle,
    permits: Arc<Semaphore>,
}

impl Workers {
    /// Creates a pool that runs at most `count` computations at a time.
    #[must_use]
    pub fn new(runtime: Handle, count: usize) -> Self {
        Self { runtime, permits: Arc::new(Semaphore::new(count)) }
    }

    /// Runs `work` once a worker is free, in FIFO order. Work that has started continues even if
    /// the caller is cancelled. Returns `None` if the node is stopping, which it also does after a
    /// panic.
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
