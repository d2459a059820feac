//! Runs arbitrary etcd API operations in a closed loop. A run fails as soon as any operation fails.

use super::channel::Channel;
use crate::load::plan::Plan;
use crate::load::request::workload::{all_keys, distinct, put_all, value};
use crate::load::stats::timing::{Stopwatch, Timing};
use crate::load::wire::Connection;
use bytes::Bytes;
use client::wire::RangeRequest;
use futures_util::future::try_join_all;
use std::cell::Cell;
use std::time::{Duration, Instant};
use xtask::Result;

/// The size limits for each [`Clients::fill`] transaction. They must be small because etcd keeps
/// 15,000 transactions in memory.
const FILL_BYTES_MAX: usize = 32 << 10;
const FILL_PUTS_MAX: usize = 100;
/// The number of concurrent [`Clients::fill`] transactions.
const FILL_CLIENTS: usize = 32;

/// The condition under which clients stop starting new operations.
#[derive(Clone, Copy)]
pub(crate) enum Until {
    Count(u64),
    Elapsed(Duration),
}

/// The context for a single operation by one client.
#[derive(Clone, Copy)]
pub(crate) struct Turn<'a> {
    pub(crate) channel: &'a Channel,
    pub(crate) client: u64,
    /// The sequence number of the operation across all clients, starting at 0 in each run.
    pub(crate) number: u64,
}

/// A plan's clients and their connections.
pub(crate) struct Clients {
    pub(crate) plan: Plan,
    channels: Vec<Channel>,
}

impl Clients {
    pub(crate) async fn connect(plan: Plan) -> Result<Self> {
        let endpoints = plan.endpoints.iter().cycle().take(plan.conns());
        let dials = endpoints.map(async |endpoint| -> Result<Channel> {
            let connection = Connection::dial(endpoint, plan.keyspace.as_deref()).await?;
            Ok(Channel::over(
                connection.with_idle_watches(plan.idle_watches_per_connection()).await?,
            ))
        });
        let channels = try_join_all(dials).await?;
        Ok(Self { plan, channels })
    }

    /// Returns a connection for unmeasured calls.
    pub(crate) fn channel(&self) -> Result<&Channel> {
        Ok(self.channels.first().ok_or("no endpoints configured")?)
    }

    /// Runs `operation` for the plan's duration, after a warm-up of at most a quarter of that time.
    pub(crate) async fn measure(&self, operation: impl AsyncFn(Turn) -> Result) -> Result<Timing> {
        let [time, warmup] = [self.plan.seconds, self.plan.warmup].map(Duration::from_secs);
        self.run(Until::Elapsed(warmup.min(time / 4)), &operation).await?;
        self.run(Until::Elapsed(time), &operation).await
    }

    /// Runs `operation` on all clients. The measurement lasts until the last operation completes,
    /// so this is also accurate for slow operations.
    pub(crate) async fn run(
        &self,
        until: Until,
        operation: impl AsyncFn(Turn) -> Result,
    ) -> Result<Timing> {
        self.run_with(self.plan.clients, until, operation).await
    }

    async fn run_with(
        &self,
        clients: usize,
        until: Until,
        operation: impl AsyncFn(Turn) -> Result,
    ) -> Result<Timing> {
        let stopwatch = Stopwatch::start(&self.plan.pids)?;
        let started = Cell::new(0);
        let repeat = async |(client, channel)| -> Result {
            loop {
                let now = Instant::now();
                let number = started.replace(started.get() + 1);
                match until {
                    Until::Count(count) if number >= count => return Ok(()),
                    Until::Elapsed(time) if now >= stopwatch.start + time => return Ok(()),
                    _ => operation(Turn { channel, client, number }).await?,
                }
                stopwatch.record(now, Instant::now());
            }
        };
        try_join_all((0..).zip(self.channels.iter().cycle()).take(clients).map(repeat)).await?;
        stopwatch.stop()
    }

    /// Writes each key in the plan once. Keys are batched in transactions, which is much faster
    /// than individual puts.
    pub(crate) async fn fill(&self) -> Result {
        let Plan { keys, val_size, .. } = self.plan;
        let batch = self.fill_batch();
        let value = value(val_size, false);
        let write = async |Turn { channel, number, .. }: Turn<'_>| {
            let numbers = number * batch..keys.min((number + 1) * batch);
            Ok(channel.call(&put_all(numbers, &distinct(&value, number))).await.map(drop)?)
        };
        self.run_with(FILL_CLIENTS, Until::Count(keys.div_ceil(batch)), write).await.map(drop)
    }

    /// Returns the values that [`Self::fill`] writes, indexed by key number.
    pub(crate) fn filled_values(&self) -> Vec<Bytes> {
        let value = value(self.plan.val_size, false);
        (0..self.plan.keys).map(|key| distinct(&value, key / self.fill_batch())).collect()
    }

    /// Returns the number of keys in each fill transaction.
    fn fill_batch(&self) -> u64 {
        (FILL_BYTES_MAX / self.plan.val_size.max(1)).clamp(1, FILL_PUTS_MAX) as u64
    }
}

/// Checks that exactly `expected` benchmark keys exist, and returns the current revision.
pub(crate) async fn check_count(channel: &Channel, expected: u64) -> Result<i64> {
    let response = channel.call(&RangeRequest { count_only: true, ..all_keys() }).await?;
    if response.count != expected as i64 || !response.kvs.is_empty() {
        return Err(format!("expected {expected} keys, found {}", response.count).into());
    }
    Ok(response.header.ok_or("response is missing its header")?.revision)
}
