//! Starts the tasks of the server, the proxy and the command line.

use futures_util::FutureExt;
use tokio::task::JoinHandle;

/// Like [`tokio::spawn`], which compiles four copies of its task machinery for every type of future. Boxed futures
/// share theirs.
///
/// # Panics
/// Outside of a runtime.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(task.boxed())
}
