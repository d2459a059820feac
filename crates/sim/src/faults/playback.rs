//! Plays a recorded script in place of random faults and requests.

use crate::workload::{Signal, Workload};
use crate::world::script::{ScriptAction, Step};
use crate::world::{Message, World};

/// The timer of a step.
struct StepDue(ScriptAction);

/// Performs the faults of a script, and signals its other steps.
pub(crate) struct Playback;

impl Playback {
    pub(crate) fn new(steps: Vec<Step>, world: &mut World) -> Self {
        steps.into_iter().for_each(|step| world.set_timer_at(step.at, StepDue(step.act)));
        Self
    }
}

impl Workload for Playback {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let Some(StepDue(action)) = message.get() {
            if let ScriptAction::Intervention(intervention) = action {
                world.act(intervention);
            }
            world.signal(Signal::Perform(action.clone()));
        }
    }
}
