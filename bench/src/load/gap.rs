//! Measures how long writes are unavailable after a server is killed or paused, or during some
//! other operation.
//!
//! A put is sent to every member at a fixed interval, without waiting for earlier puts, because a
//! node may hold on to a write until it knows the leader. The outage is the time from the signal
//! until the first acknowledgement of a put that started after the signal.

use super::plan::endpoint;
use client::Client;
use client::wire::PutRequest;
use rustix::process::{Pid, Signal, kill_process};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};
use xtask::Result;

const PUT_INTERVAL: Duration = Duration::from_millis(10);
const PUT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to send puts before the signal.
const WARMUP: Duration = Duration::from_secs(1);
/// How long to keep sending puts after the operation, in case it has delayed effects.
const AFTERMATH: Duration = Duration::from_secs(1);
const OUTAGE_MAX: Duration = Duration::from_secs(30);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Endpoints of all cluster members
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = endpoint,
        required = true)]
    endpoints: Vec<String>,
    /// Process ID of the server to kill
    pid: u32,
    /// Pause the server with SIGSTOP instead of killing it. You must resume it with SIGCONT
    /// afterwards
    #[arg(long)]
    stop: bool,
}

pub(crate) fn command(args: &Args) -> Result {
    let signal = if args.stop { Signal::STOP } else { Signal::KILL };
    let outage = measure(&args.endpoints, args.pid, signal)?;
    println!("writes were unavailable for {outage:.1?}");
    Ok(())
}

pub(crate) fn measure(endpoints: &[String], pid: u32, signal: Signal) -> Result<Duration> {
    let clients = endpoints.iter().map(|it| connect(it)).collect::<Result<Vec<_>>>()?;
    measure_with(clients, put, || Ok(pid), signal)
}

/// Sends writes to one member while `work` runs, and returns the longest time between
/// acknowledgements. A stall that continues after `work` returns is counted in full.
pub(crate) fn longest_pause(endpoint: &str, work: impl FnOnce() -> Result) -> Result<Duration> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let _context = runtime.enter();
    let mut writer = Writer::new(vec![connect(endpoint)?], put);
    let unresponsive = || format!("no write succeeded within {OUTAGE_MAX:?}");
    let start = Instant::now();
    let first = runtime.block_on(writer.next_success(start, start + OUTAGE_MAX));
    let mut last = first.ok_or_else(unresponsive)?;
    let (ended, end) = tokio::sync::watch::channel(None);
    let pauses = runtime.spawn(async move {
        let mut longest = Duration::ZERO;
        while end.borrow().is_none_or(|end| last < end) {
            let next = writer.next_success(start, last + OUTAGE_MAX).await?.max(last);
            longest = longest.max(next - last);
            last = next;
        }
        Some(longest)
    });
    work()?;
    ended.send_replace(Some(Instant::now() + AFTERMATH));
    Ok(runtime.block_on(pauses)?.ok_or_else(unresponsive)?)
}

fn connect(endpoint: &str) -> Result<Client> {
    let builder = Client::builder([endpoint]).timeout(PUT_TIMEOUT);
    Ok(builder.connect_timeout(PUT_TIMEOUT).build()?.plain())
}

async fn put(client: Client, number: u64) -> Result {
    let key = format!("gap/{number:010}").into();
    let request = PutRequest { key, value: vec![b'v'; 256].into(), ..Default::default() };
    Ok(client.send(request).await.map(drop)?)
}

/// Measures an outage with any type of client. `put` is called with a client and a unique number,
/// and `victim` returns the ID of the process to signal.
pub(super) fn measure_with<C: Clone, F: Future<Output = Result> + Send + 'static>(
    clients: Vec<C>,
    put: fn(C, u64) -> F,
    victim: impl FnOnce() -> Result<u32>,
    signal: Signal,
) -> Result<Duration> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let outage = runtime.block_on(async {
        let mut writer = Writer::new(clients, put);
        let start = Instant::now();
        let mut accepted = false;
        while writer.next_success(start, start + WARMUP).await.is_some() {
            accepted = true;
        }
        if !accepted {
            return Err("no write succeeded before the fault was injected".into());
        }
        let pid = victim()?;
        let signalled = Instant::now();
        writer.ticks.reset_immediately();
        send_signal(pid, signal)?;
        let resumed = writer.next_success(signalled, signalled + OUTAGE_MAX).await;
        Ok(resumed.ok_or(format!("no write succeeded within {OUTAGE_MAX:?}"))? - signalled)
    });
    runtime.shutdown_background();
    outage
}

pub(crate) fn send_signal(pid: u32, signal: Signal) -> Result {
    let process = Pid::from_raw(pid.try_into()?).ok_or("invalid process ID 0")?;
    Ok(kill_process(process, signal)
        .map_err(|error| format!("failed to signal process {pid}: {error}"))?)
}

struct Writer<C, F> {
    clients: Vec<C>,
    put: fn(C, u64) -> F,
    ticks: Interval,
    /// The puts in flight. Each yields its start and end time if it succeeds.
    puts: JoinSet<Option<(Instant, Instant)>>,
    next_key: u64,
}

impl<C: Clone, F: Future<Output = Result> + Send + 'static> Writer<C, F> {
    fn new(clients: Vec<C>, put: fn(C, u64) -> F) -> Self {
        let mut ticks = interval(PUT_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { clients, put, ticks, puts: JoinSet::new(), next_key: 0 }
    }

    /// Sends puts until one that started at or after `since` succeeds, and returns its completion
    /// time. Returns `None` if the deadline passes first.
    async fn next_success(&mut self, since: Instant, deadline: Instant) -> Option<Instant> {
        while Instant::now() < deadline {
            tokio::select! {
                biased;
                Some(put) = self.puts.join_next() => match put {
                    Ok(Some((start, end))) if start >= since => return Some(end),
                    _ => {}
                },
                _ = self.ticks.tick() => self.start_puts(),
            }
        }
        None
    }

    fn start_puts(&mut self) {
        for client in self.clients.iter().cloned() {
            self.next_key += 1;
            let put = (self.put)(client, self.next_key);
            let start = Instant::now();
            self.puts.spawn(async move {
                timeout(PUT_TIMEOUT, put).await.ok()?.ok()?;
                Some((start, Instant::now()))
            });
        }
    }
}
