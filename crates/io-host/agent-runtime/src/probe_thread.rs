//! Runs probes on a dedicated thread, so that they cannot delay heartbeats or requests.

use crate::probe::Prober;
use agent::{Outcome, Probe};
use consul::Health;
use parking_lot::Mutex;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

/// How long shutdown waits for scripts to be killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The probe thread, which is started on first use.
#[derive(Default)]
pub(crate) struct ProbeThread(Mutex<State>);

#[derive(Default)]
enum State {
    #[default]
    Unused,
    Running(Runtime, Arc<Prober>),
    Stopped,
}

impl ProbeThread {
    /// Runs one attempt. Dropping the future cancels it. If the thread is stopped during the
    /// attempt, the future never completes.
    pub(crate) async fn run(&self, probe: Probe, owner: u64) -> Outcome {
        let mut attempt = JoinSet::new();
        if let Err(why) = self.spawn(&mut attempt, probe, owner) {
            return cannot_run(&why);
        }
        match attempt.join_next().await {
            Some(Ok(outcome)) => outcome,
            Some(Err(why)) if why.is_panic() => cannot_run(&why),
            _ => pending().await,
        }
    }

    fn spawn(&self, into: &mut JoinSet<Outcome>, probe: Probe, owner: u64) -> std::io::Result<()> {
        let mut state = self.0.lock();
        if matches!(*state, State::Unused) {
            let runtime = Builder::new_multi_thread()
                .worker_threads(1)
                .thread_name("probes")
                .enable_all()
                .build()?;
            *state = State::Running(runtime, Arc::default());
        }
        if let State::Running(runtime, prober) = &*state {
            let prober = Arc::clone(prober);
            into.spawn_on(async move { prober.run(&probe, owner).await }, runtime.handle());
        }
        Ok(())
    }

    /// Cancels all attempts and stops the thread. This call blocks.
    pub(crate) fn stop(&self) {
        let state = std::mem::replace(&mut *self.0.lock(), State::Stopped);
        if let State::Running(runtime, _) = state {
            // Tokio does not allow blocking on a runtime's shutdown from a thread of another
            // runtime.
            std::thread::scope(|scope| _ = scope.spawn(|| runtime.shutdown_timeout(STOP_TIMEOUT)));
        }
    }
}

fn cannot_run(why: &dyn std::error::Error) -> Outcome {
    Outcome { status: Health::Critical, output: format!("failed to run the check: {why}") }
}

impl std::fmt::Debug for ProbeThread {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProbeThread").finish_non_exhaustive()
    }
}

impl Drop for ProbeThread {
    fn drop(&mut self) {
        self.stop();
    }
}
