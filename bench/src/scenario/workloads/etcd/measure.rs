//! What the rows of etcd's API share: connecting, checking, and measuring writes.

use crate::load::run::block_on;
use crate::load::stats::timing::Timing;
use crate::load::worker::clients::{Clients, Turn, Until};
use crate::scenario::workloads::flags::Flags;
use crate::scenario::workloads::side::Side;
use std::time::Duration;
use xtask::Result;

/// Connects the clients that the row's flags describe, and runs `work`.
pub(super) fn with_clients<T>(
    flags: &Flags,
    side: &Side,
    row: &str,
    work: impl AsyncFnOnce(&Clients) -> Result<T>,
) -> Result<T> {
    let plan = flags.plan(side, 0, row)?;
    block_on(async { work(&Clients::connect(plan).await?).await })
}

/// Measures an operation that makes the store grow. Returns the memory after a warm-up of `warmup` operations, because
/// at the end the faster system would hold more data.
pub(super) async fn measure_writes(
    side: &Side,
    clients: &Clients,
    warmup: u64,
    operation: impl AsyncFn(Turn) -> Result,
) -> Result<(Timing, f64)> {
    clients.run(Until::Count(warmup), &operation).await?;
    let memory_mib = side.memory_mib();
    let time = Duration::from_secs(clients.plan.seconds);
    Ok((clients.run(Until::Elapsed(time), &operation).await?, memory_mib))
}

/// Fails with `problem` unless the condition holds.
pub(super) fn check(condition: bool, problem: &str) -> Result {
    if condition { Ok(()) } else { Err(problem.into()) }
}
