//! Measures how long writes are unavailable after a server is killed or frozen, or during other work.
//!
//! A put starts at every member at a fixed interval, whatever became of earlier ones: a node may hold a write until it
//! knows a leader. The outage lasts from the signal until a put that started after it is acknowledged.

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
/// How long puts run before the signal.
const WARMUP: Duration = Duration::from_secs(1);
/// How long puts go on after the work, whose effects may come late.
const AFTERMATH: Duration = Duration::from_secs(1);
const OUTAGE_MAX: Duration = Duration::from_secs(30);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// All members of the cluster
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = endpoint,
        required = true)]
    endpoints: Vec<String>,
    /// The server process to kill
    pid: u32,
    /// Freeze it with SIGSTOP instead; send it SIGCONT yourself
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

/// Writes at one member during `work`, and returns the longest time without an acknowledgement. A pause that outlasts
/// the work counts in full.
pub(crate) fn longest_pause(endpoint: &str, work: impl FnOnce() -> Result) -> Result<Duration> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let _context = runtime.enter();
    let mut writer = Writer::new(vec![connect(endpoint)?], put);
    let silent = || format!("no write was accepted within {OUTAGE_MAX:?}");
    let start = Instant::now();
    let first = runtime.block_on(writer.next_success(start, start + OUTAGE_MAX));
    let mut last = first.ok_or_else(silent)?;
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
    Ok(runtime.block_on(pauses)?.ok_or_else(silent)?)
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

/// Measures with any kind of client. `put` gets a client and a new number; `victim` names the process to signal.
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
            return Err("no write was accepted before the signal".into());
        }
        let pid = victim()?;
        let signalled = Instant::now();
        writer.ticks.reset_immediately();
        send_signal(pid, signal)?;
        let resumed = writer.next_success(signalled, signalled + OUTAGE_MAX).await;
        Ok(resumed.ok_or(format!("no write was accepted within {OUTAGE_MAX:?}"))? - signalled)
    });
    runtime.shutdown_background();
    outage
}

pub(crate) fn send_signal(pid: u32, signal: Signal) -> Result {
    let process = Pid::from_raw(pid.try_into()?).ok_or("0 is not a process id")?;
    Ok(kill_process(process, signal).map_err(|error| format!("cannot signal {pid}: {error}"))?)
}

struct Writer<C, F> {
    clients: Vec<C>,
    put: fn(C, u64) -> F,
    ticks: Interval,
    /// A successful put yields its start and end.
    puts: JoinSet<Option<(Instant, Instant)>>,
    next_key: u64,
}

impl<C: Clone, F: Future<Output = Result> + Send + 'static> Writer<C, F> {
    fn new(clients: Vec<C>, put: fn(C, u64) -> F) -> Self {
        let mut ticks = interval(PUT_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { clients, put, ticks, puts: JoinSet::new(), next_key: 0 }
    }

    /// Writes until a put that started at or after `since` succeeds, and returns when it did.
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
