//! Closed loops of any operation on etcd's API. The first failed operation ends a run with an error.

use super::channel::Channel;
use crate::load::plan::Plan;
use crate::load::request::workload::{all_keys, distinct, put_all, value};
use crate::load::stats::timing::{Stopwatch, Timing};
use bytes::Bytes;
use client::wire::RangeRequest;
use futures_util::future::try_join_all;
use std::cell::Cell;
use std::time::{Duration, Instant};
use xtask::Result;

/// The bounds of a transaction of [`Clients::fill`]. etcd keeps 15,000 of them in memory, so they must be small.
const FILL_BYTES_MAX: usize = 32 << 10;
const FILL_PUTS_MAX: usize = 100;
/// The transactions of [`Clients::fill`] that are in flight.
const FILL_CLIENTS: usize = 32;

/// When the clients stop starting operations.
#[derive(Clone, Copy)]
pub(crate) enum Until {
    Count(u64),
    Elapsed(Duration),
}

/// One operation of one client.
#[derive(Clone, Copy)]
pub(crate) struct Turn<'a> {
    pub(crate) channel: &'a Channel,
    pub(crate) client: u64,
    /// Counts the operations of all clients, from 0 in each run.
    pub(crate) number: u64,
}

/// The clients of a plan, with their connections.
pub(crate) struct Clients {
    pub(crate) plan: Plan,
    channels: Vec<Channel>,
}

impl Clients {
    pub(crate) async fn connect(plan: Plan) -> Result<Self> {
        let endpoints = plan.endpoints.iter().cycle().take(plan.conns());
        let dials = endpoints.map(|endpoint| Channel::dial(endpoint, plan.keyspace.as_deref()));
        let channels = try_join_all(dials).await?;
        Ok(Self { plan, channels })
    }

    /// A connection for calls that are not measured.
    pub(crate) fn channel(&self) -> Result<&Channel> {
        Ok(self.channels.first().ok_or("the plan has no endpoint")?)
    }

    /// Runs `operation` for the plan's time, after a warm-up of at most a quarter of that.
    pub(crate) async fn measure(&self, operation: impl AsyncFn(Turn) -> Result) -> Result<Timing> {
        let [time, warmup] = [self.plan.seconds, self.plan.warmup].map(Duration::from_secs);
        self.run(Until::Elapsed(warmup.min(time / 4)), &operation).await?;
        self.run(Until::Elapsed(time), &operation).await
    }

    /// Runs `operation` in all clients. The timing ends with the last operation, so it suits slow ones too.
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

    /// Writes each of the plan's keys once. It uses transactions, which take a fraction of the time of single puts.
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

    /// The values that [`Self::fill`] writes, by the number of their key.
    pub(crate) fn filled_values(&self) -> Vec<Bytes> {
        let value = value(self.plan.val_size, false);
        (0..self.plan.keys).map(|key| distinct(&value, key / self.fill_batch())).collect()
    }

    /// The number of keys that one transaction fills.
    fn fill_batch(&self) -> u64 {
        (FILL_BYTES_MAX / self.plan.val_size.max(1)).clamp(1, FILL_PUTS_MAX) as u64
    }
}

/// Counts the keys of the load generator, fails unless there are `expected`, and returns the store's revision.
pub(crate) async fn check_count(channel: &Channel, expected: u64) -> Result<i64> {
    let response = channel.call(&RangeRequest { count_only: true, ..all_keys() }).await?;
    if response.count != expected as i64 || !response.kvs.is_empty() {
        return Err(format!("{} keys were counted instead of {expected}", response.count).into());
    }
    Ok(response.header.ok_or("a response has no header")?.revision)
}
