//! The time of a run: its warm-up, the window in which latency and CPU time are measured, and its deadlines.

use crate::load::plan::Plan;
use crate::load::stats::cpu;
use crate::load::stats::recorder::{Kind, Recorder, Success};
use crate::load::stats::report::Report;
use std::cell::RefCell;
use std::time::{Duration, Instant};
use tokio::time::{sleep_until, timeout, timeout_at};
use xtask::Result;

/// How long after the end of the run a response may still arrive.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long it may take to open all connections, or to write all keys.
const SETUP_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) struct Window {
    pub(super) start: Instant,
    from: Instant,
    pub(super) end: Instant,
    recorder: RefCell<Recorder>,
}

impl Window {
    /// A window whose warm-up starts now.
    pub(super) fn new(plan: &Plan) -> Self {
        let start = Instant::now();
        let from = start + Duration::from_secs(plan.warmup);
        let end = from + Duration::from_secs(plan.seconds);
        Self { start, from, end, recorder: RefCell::new(Recorder::new(from, end)) }
    }

    /// Records a successful operation. A run has only one kind of them.
    pub(super) fn record(&self, due: Instant, now: Instant) {
        self.recorder.borrow_mut().ended(Kind::Put, due, now, Ok(Success::Done));
    }

    /// Measures the CPU time while `load` runs. It must end soon after the window.
    pub(super) async fn measure<T>(
        &self,
        plan: &Plan,
        load: impl Future<Output = Result<T>>,
    ) -> Result<Report> {
        let used_at = async |at: Instant| -> Result<_> {
            sleep_until(at.into()).await;
            Ok((cpu::used(&plan.pids)?, cpu::used(&[std::process::id()])?))
        };
        let load = async {
            let ended = timeout_at((self.end + DRAIN_TIMEOUT).into(), load).await;
            ended.map_err(|_| format!("a response is missing after {DRAIN_TIMEOUT:?}"))?
        };
        let (before, after, _) = tokio::try_join!(used_at(self.from), used_at(self.end), load)?;
        let servers = after.0.saturating_sub(before.0);
        let client = after.1.saturating_sub(before.1);
        let report = Report::new(plan, &plan.endpoints, &self.recorder.borrow(), servers, client);
        if report.operations == 0 {
            return Err("no operation started in the measurement window".into());
        }
        Ok(report)
    }
}

/// Limits the time of a step that is not measured.
pub(super) async fn set_up<T>(step: impl Future<Output = Result<T>>) -> Result<T> {
    let ended = timeout(SETUP_TIMEOUT, step).await;
    ended.map_err(|_| format!("the setup has not ended after {SETUP_TIMEOUT:?}"))?
}
