//! What a run records of its events.

use super::script::Step;
use crate::record::timeline::Timeline;
use crate::record::trace::Trace;
use consensus::kind::ProtocolKind;

/// What is kept of a run beside its counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Capture {
    /// Every line of what happens.
    pub trace: bool,
    /// What a picture needs.
    pub timeline: bool,
    /// The faults and requests, for replay.
    pub steps: bool,
    /// The input of the checkers.
    pub evidence: bool,
}

/// The records of a run. They have no effect on it.
#[derive(Debug)]
pub(crate) struct Recorder {
    /// The faults and requests, if they are captured.
    pub(crate) script: Option<Vec<Step>>,
    pub(crate) timeline: Timeline,
    pub(crate) trace: Trace,
}

impl Recorder {
    pub(super) fn new(capture: Capture, protocol: ProtocolKind) -> Self {
        Self {
            script: capture.steps.then(Vec::new),
            timeline: Timeline::new(capture.timeline, protocol),
            trace: Trace::new(capture.trace),
        }
    }
}
