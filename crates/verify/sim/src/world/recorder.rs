//! Holds the recordings of a run.

use super::script::Step;
use crate::record::timeline::Timeline;
use crate::record::trace::Trace;
use consensus::kind::ProtocolKind;

/// Selects which details of a run are recorded in addition to its counters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Capture {
    /// Record a line of text for every event.
    pub trace: bool,
    /// Record the timeline that diagrams need.
    pub timeline: bool,
    /// Record the faults and requests, so that they can be replayed.
    pub steps: bool,
    /// Keep the input to the checkers.
    pub evidence: bool,
}

/// The recordings of a run. Recording never affects the run itself.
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
