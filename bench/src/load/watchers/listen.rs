//! Implements `bench load listen`, which runs watchers without a writer. This allows the watchers
//! to run in a separate, low-priority process.

use super::counts::EventCounts;
use super::stream::{WatchStream, open_all};
use crate::load::plan::Plan;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};
use xtask::Result;

const INTERVAL: Duration = Duration::from_millis(500);

/// The totals across all streams, which are printed as a JSON line.
#[derive(Serialize, Deserialize, Clone, Copy, Default)]
pub(crate) struct Totals {
    pub(crate) seconds: f64,
    pub(crate) responses: u64,
    pub(crate) events: u64,
    pub(crate) bytes: u64,
    pub(crate) gaps: u64,
    /// The last revision seen by the slowest watcher.
    pub(crate) slowest: i64,
}

/// Creates the watchers, then prints their totals periodically.
pub(crate) async fn run(plan: &Plan) -> Result {
    let spawn = |stream: WatchStream| {
        let last = stream.watchers().collect();
        let counts = Rc::new(RefCell::new(EventCounts { last, ..EventCounts::default() }));
        tokio::task::spawn_local(stream.count(Rc::clone(&counts)));
        counts
    };
    let all: Vec<_> = open_all(plan, &plan.endpoints).await?.into_iter().map(spawn).collect();
    let sum = |field: fn(&EventCounts) -> u64| all.iter().map(|it| field(&it.borrow())).sum();
    let start = Instant::now();
    loop {
        let slowest = all.iter().filter_map(|it| it.borrow().last.values().min().copied()).min();
        let totals = Totals {
            seconds: start.elapsed().as_secs_f64(),
            responses: sum(|it| it.responses),
            events: sum(|it| it.events),
            bytes: sum(|it| it.bytes),
            gaps: sum(|it| it.gaps),
            slowest: slowest.unwrap_or_default(),
        };
        println!("{}", serde_json::to_string(&totals)?);
        if start.elapsed().as_secs() >= plan.seconds {
            return Ok(());
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
