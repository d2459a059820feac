//! Prints a progress line to stderr once per second.

use super::recorder::Recorder;
use std::cell::RefCell;
use std::convert::Infallible;
use std::time::{Duration, Instant};
use tokio::time::sleep_until;

const SECOND: Duration = Duration::from_secs(1);

/// Prints throughput and latency every second until `end`.
pub(crate) async fn until(end: Instant, phase: &str, recorder: &RefCell<Recorder>) {
    let mut next = Instant::now() + SECOND;
    while next < end {
        let before = recorder.borrow().total();
        sleep_until(next.into()).await;
        let recorder = recorder.borrow();
        let left = (end - next).as_secs_f64();
        let rate = recorder.total() - before;
        let latency = recorder.all();
        let errors = recorder.errors().values().sum::<u64>();
        eprintln!("{phase}, {left:.0} s left  {rate}/s  {latency}  errors {errors}");
        next += SECOND;
    }
    sleep_until(end.into()).await;
}

/// Prints preload progress every second until the future is dropped.
pub(crate) async fn preload(recorder: &RefCell<Recorder>, keys: u64) -> Infallible {
    loop {
        tokio::time::sleep(SECOND).await;
        eprintln!("preloaded {} of {keys} keys", recorder.borrow().total());
    }
}
