//! Wraps operating system facilities: processes, signals, key files, administration sockets and the
//! terminal. Uses only `failure`.

pub(crate) mod admin_socket;
pub(crate) mod key_file;
pub(crate) mod password;
pub(crate) mod platform;
pub(crate) mod process;
pub(crate) mod signals;

use crate::failure::Failure;
use futures_util::FutureExt;
use futures_util::future::{self, LocalBoxFuture};
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Creates or truncates a file. A new file is only accessible to its owner.
pub(crate) fn private_file(path: &Path) -> std::io::Result<File> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Runs a future to completion on the calling thread. The future is boxed, so that the scheduler is
/// only instantiated once.
pub(crate) fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Failure::io("start the runtime", &error))?.block_on(work.boxed_local())
}

/// Runs futures concurrently and returns their results in order. The futures are type-erased, so
/// that [`future::join_all`] is only instantiated once.
pub(crate) async fn join_all<T>(all: impl IntoIterator<Item: Future<Output = T>>) -> Vec<T> {
    let mut running = Vec::new();
    for work in all {
        running.push(Box::pin(future::maybe_done(work)));
    }
    let mut erased: Vec<LocalBoxFuture<'_, ()>> = Vec::new();
    for work in &mut running {
        erased.push(Box::pin(work));
    }
    future::join_all(erased).await;
    let mut results = Vec::new();
    for work in &mut running {
        results.push(work.as_mut().take_output().expect("all futures have completed"));
    }
    results
}
