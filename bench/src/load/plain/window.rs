//! Tracks the phases of a run: the warm-up, the measurement window, and the timeouts around them.

use crate::load::plan::Plan;
use crate::load::stats::cpu;
use crate::load::stats::recorder::{Kind, Recorder, Success};
use crate::load::stats::report::Report;
use std::cell::RefCell;
use std::time::{Duration, Instant};
use tokio::time::{sleep_until, timeout, timeout_at};
use xtask::Result;

/// How long to wait for outstanding responses after the run ends.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for opening all connections or preloading all keys.
const SETUP_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) struct Window {
    pub(super) start: Instant,
    from: Instant,
    pub(super) end: Instant,
    recorder: RefCell<Recorder>,
}

impl Window {
    /// Creates a window whose warm-up starts now.
    pub(super) fn new(plan: &Plan) -> Self {
        let start = Instant::now();
        let from = start + Duration::from_secs(plan.warmup);
        let end = from + Duration::from_secs(plan.seconds);
        Self { start, from, end, recorder: RefCell::new(Recorder::new(from, end)) }
    }

    /// Records a successful operation. Each run has only one kind of operation, so all are recorded
    /// as puts.
    pub(super) fn record(&self, due: Instant, now: Instant) {
        self.recorder.borrow_mut().ended(Kind::Put, due, now, Ok(Success::Done));
    }

    /// Runs `load` and measures CPU time during the window. The load must finish shortly after the
    /// window ends.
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
            ended.map_err(|_| {
                format!("responses are still outstanding {DRAIN_TIMEOUT:?} after the run ended")
            })?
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

/// Runs an unmeasured setup step with a timeout.
pub(super) async fn set_up<T>(step: impl Future<Output = Result<T>>) -> Result<T> {
    let ended = timeout(SETUP_TIMEOUT, step).await;
    ended.map_err(|_| format!("setup timed out after {SETUP_TIMEOUT:?}"))?
}
