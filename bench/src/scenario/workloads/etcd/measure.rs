//! Helpers shared by the etcd workloads, for connecting clients, checking responses and measuring
//! writes.

use crate::load::run::block_on;
use crate::load::stats::timing::Timing;
use crate::load::worker::clients::{Clients, Turn, Until};
use crate::scenario::workloads::flags::Flags;
use crate::scenario::workloads::side::Side;
use std::time::Duration;
use xtask::Result;

/// Connects clients according to the workload's flags in `row`, and runs `work` with them.
pub(super) fn with_clients<T>(
    flags: &Flags,
    side: &Side,
    row: &str,
    work: impl AsyncFnOnce(&Clients) -> Result<T>,
) -> Result<T> {
    let plan = flags.plan(side, 0, row)?;
    block_on(async { work(&Clients::connect(plan).await?).await })
}

/// Measures an operation that grows the store. Memory is sampled after `warmup` operations rather
/// than at the end, when the faster system would hold more data.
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

/// Returns `problem` as an error if the condition is false.
pub(super) fn check(condition: bool, problem: &str) -> Result {
    if condition { Ok(()) } else { Err(problem.into()) }
}
