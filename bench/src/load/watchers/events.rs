//! Collects events from many watches, and measures the latency from a put to its event.

use super::stream::WatchStream;
use crate::load::plan::Plan;
use crate::load::request::template::key;
use crate::load::request::workload::{put, scattered, value};
use crate::load::stats::timing::{Stopwatch, Timing};
use crate::load::worker::channel::Channel;
use client::wire::WatchCreateRequest;
use futures_util::future::try_join_all;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until, timeout};
use xtask::Result;

/// The maximum number of connections to spread the watches across. Each connection has one stream.
const STREAMS: usize = 16;
/// How long to wait for a watch confirmation or event before failing the run.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long to let the servers finish setting up new watches.
const SETTLE: Duration = Duration::from_millis(300);

/// The merged responses from all watch streams. Dropping this closes the streams.
pub(crate) struct Events {
    watches: usize,
    created: mpsc::UnboundedReceiver<()>,
    /// The revision and arrival time of each event.
    received: mpsc::UnboundedReceiver<(i64, Instant)>,
    _streams: JoinSet<()>,
}

impl Events {
    /// Sends the watch requests to the plan's endpoints, without waiting for confirmation.
    pub(crate) async fn request(plan: &Plan, watches: &[WatchCreateRequest]) -> Result<Self> {
        let (on_created, created) = mpsc::unbounded_channel();
        let (on_event, received) = mpsc::unbounded_channel();
        let shares = watches.chunks(watches.len().div_ceil(STREAMS));
        let mut streams = JoinSet::new();
        for (share, endpoint) in shares.zip(plan.endpoints.iter().cycle()) {
            let keyspace = plan.keyspace.as_deref();
            let mut stream = WatchStream::create(endpoint, keyspace, share.to_vec()).await?;
            let on_created = on_created.clone();
            let on_event = on_event.clone();
            streams.spawn_local(async move {
                while let Some(response) = stream.next().await.ok().filter(|it| !it.canceled) {
                    let now = Instant::now();
                    if response.created {
                        let _ = on_created.send(());
                    }
                    for kv in response.events.into_iter().filter_map(|event| event.kv) {
                        let _ = on_event.send((kv.mod_revision, now));
                    }
                }
            });
        }
        Ok(Self { watches: watches.len(), created, received, _streams: streams })
    }

    /// Creates the watches, then waits until all are confirmed and the servers have settled.
    pub(crate) async fn open(plan: &Plan, watches: &[WatchCreateRequest]) -> Result<Self> {
        let mut events = Self::request(plan, watches).await?;
        take(&mut events.created, events.watches).await?;
        sleep(SETTLE).await;
        Ok(events)
    }

    /// Waits for the next `count` events and returns their revisions in arrival order.
    pub(crate) async fn revisions(&mut self, count: usize) -> Result<Vec<i64>> {
        Ok(take(&mut self.received, count).await?.into_iter().map(|it| it.0).collect())
    }
}

async fn take<T>(from: &mut mpsc::UnboundedReceiver<T>, count: usize) -> Result<Vec<T>> {
    let mut all = Vec::new();
    while all.len() < count {
        let missing = count - all.len();
        if timeout(TIMEOUT, from.recv_many(&mut all, missing)).await.unwrap_or(0) == 0 {
            return Err(format!("received only {} of {count} watch responses", all.len()).into());
        }
    }
    Ok(all)
}

/// Measures the latency from each put to its event. Watches every key in the plan, and writes the
/// keys through `writer` at the plan's rate without waiting for earlier events.
pub(crate) async fn measure_delays(plan: &Plan, writer: &Channel) -> Result<Timing> {
    let rate = plan.rate.ok_or("measuring watch latency requires --rate")?;
    let value = value(plan.val_size, false);
    // Warm up, since the first put to a new keyspace is slow.
    writer.put(&put(0, &value)).await?;
    let watch = |number| WatchCreateRequest { key: key(number).into(), ..Default::default() };
    let mut events = Events::open(plan, &(0..plan.keys).map(watch).collect::<Vec<_>>()).await?;
    let stopwatch = Stopwatch::start(&plan.pids)?;
    let write = async |number: u64| -> Result<_> {
        let due = stopwatch.start + Duration::from_nanos(number * 1_000_000_000 / rate);
        sleep_until(due.into()).await;
        let sent = Instant::now();
        Ok((writer.put(&put(scattered(number, plan.keys), &value)).await?, sent))
    };
    let mut sent = try_join_all((0..plan.seconds * rate).map(write)).await?;
    let mut received = take(&mut events.received, sent.len()).await?;
    sent.sort_unstable();
    received.sort_unstable();
    if !sent.iter().map(|it| it.0).eq(received.iter().map(|it| it.0)) {
        return Err("the received events do not match the puts".into());
    }
    sent.iter().zip(&received).for_each(|(sent, received)| stopwatch.record(sent.1, received.1));
    stopwatch.stop()
}
