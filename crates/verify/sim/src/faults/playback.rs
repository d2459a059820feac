//! Replays a recorded script instead of generating random faults and requests.

use crate::workload::{Driver, Signal, Workload};
use crate::world::script::{ScriptAction, Step};
use crate::world::{Message, World};
use base::Time;

/// The timer for a script step.
struct StepDue(ScriptAction);

/// Injects the faults in a script, and forwards its other steps to the workloads as signals.
pub(crate) struct Playback {
    /// The time of the last step.
    end: Time,
}

impl Playback {
    pub(crate) fn new(steps: Vec<Step>, world: &mut World) -> Self {
        let mut end = Time::ZERO;
        for Step { at, act, .. } in steps {
            if matches!(act, ScriptAction::Probe(_)) {
                world.signal(Signal::Perform(act));
            } else {
                end = end.max(at);
                world.set_timer_at(at, StepDue(act));
            }
        }
        Self { end }
    }
}

impl Workload for Playback {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let Some(StepDue(action)) = message.get() {
            if let ScriptAction::Intervention(intervention) = action {
                world.faults().act(intervention);
            }
            world.signal(Signal::Perform(action.clone()));
        }
    }

    /// Replays the retries that clients sent after the faults ended, and waits for them to
    /// complete.
    fn recover(&mut self, driver: &mut Driver) {
        if self.end > driver.world.now() {
            let end = self.end + driver.world.params.load.timeout;
            while driver.step(self, end) {}
        }
    }
}
