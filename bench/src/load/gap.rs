//! `bench gap`: for how long is no write taken when a server dies or hangs?
//!
//! Puts begin at every member all the time, whatever became of earlier ones. Then
//! the fault is done from here, so that its time is known, and what is measured
//! ends with the first acknowledgement of a put that began after it.

use super::args::GapArgs;
use super::json::Object;
use super::plan::endpoint;
use crate::failure::Failure;
use crate::outage::{self, LIMIT, TIMEOUT, TRY_EVERY};
use client::wire::PutRequest;
use client::{Client, Timeouts};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::interval;

/// How long puts go on before the fault.
const BEFORE: Duration = Duration::from_secs(1);
/// Bytes of a value.
const VALUE: [u8; 256] = [b'v'; 256];

pub(crate) fn run(args: &GapArgs) -> Result<(), Failure> {
    let (pid, signal) = match (args.kill, args.stop) {
        (Some(pid), None) => (pid, Signal::KILL),
        (None, Some(pid)) => (pid, Signal::STOP),
        _ => return Err(Failure::error("write --kill PID or --stop PID")),
    };
    let victim = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let victim = victim.filter(|pid| test_kill_process(*pid).is_ok());
    let victim = victim.ok_or_else(|| Failure::error(format!("there is no process {pid}")))?;
    let mut clients = Vec::new();
    for text in &args.endpoints {
        let timeouts = Timeouts { dial: TIMEOUT, command: TIMEOUT };
        clients.push(Client::connect(&[endpoint(text)?], timeouts)?.plain());
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| Failure::io("start the runtime", &error))?;
    let gap = runtime.block_on(measure(clients, victim, signal));
    runtime.shutdown_background();
    tell(gap?, args.json)
}

async fn measure(clients: Vec<Client>, victim: Pid, signal: Signal) -> Result<Duration, Failure> {
    let number = Arc::new(AtomicU64::new(0));
    let tries: Vec<_> = clients
        .into_iter()
        .map(|client| {
            let number = Arc::clone(&number);
            move || put(client.clone(), number.fetch_add(1, Ordering::Relaxed))
        })
        .collect();
    if keep_writing(&tries, BEFORE).await == 0 {
        return Err(Failure::error("no write was accepted before the fault"));
    }
    let at = Instant::now();
    kill_process(victim, signal)
        .map_err(|error| Failure::io("signal the server", &error.into()))?;
    let none = || Failure::error(format!("no write was accepted within {} s", LIMIT.as_secs()));
    outage::first_write(&tries, at).await.ok_or_else(none)
}

/// Each put has a key of its own, so that none can be taken for another.
async fn put(client: Client, number: u64) -> bool {
    let request = PutRequest {
        key: format!("gap/{number:010}").into(),
        value: VALUE.to_vec().into(),
        ..PutRequest::default()
    };
    client.put(request).await.is_ok()
}

fn tell(gap: Duration, json: bool) -> Result<(), Failure> {
    let ms = gap.as_secs_f64() * 1e3;
    let line = if json {
        Object::default().text("bench", "gap").decimal("gap_ms", Some(ms)).end()
    } else {
        format!("writes were out for {ms:.1} ms")
    };
    writeln!(std::io::stdout(), "{line}").map_err(|error| Failure::io("print", &error))
}

/// Begins a write at each node again and again, for a while; says how many were accepted.
async fn keep_writing<T, F>(tries: &[T], long: Duration) -> usize
where
    T: Fn() -> F,
    F: Future<Output = bool> + Send + 'static,
{
    let until = Instant::now() + long;
    let mut under_way = JoinSet::new();
    let mut ticks = interval(TRY_EVERY);
    let mut accepted = 0;
    while Instant::now() < until {
        ticks.tick().await;
        for begin in tries {
            under_way.spawn(begin());
        }
        while let Some(ended) = under_way.try_join_next() {
            accepted += usize::from(ended.unwrap_or(false));
        }
    }
    // What has no answer yet goes on: nobody waits for it, and nothing is called off.
    under_way.detach_all();
    accepted
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};

    #[tokio::test]
    async fn what_is_accepted_is_counted() {
        let asked = AtomicU64::new(0);
        let deaf_at_first = || std::future::ready(asked.fetch_add(1, Ordering::Relaxed) >= 1);
        let accepted = keep_writing(&[deaf_at_first], 5 * TRY_EVERY).await;
        let asked = asked.load(Ordering::Relaxed);
        assert!(asked >= 3 && accepted > 0 && (accepted as u64) < asked, "{accepted} of {asked}");
    }
}
