//! Holds the recordings of a run.

use super::script::Step;
use crate::record::replicas::ReplicaRecorder;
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
    /// Record the role and the log of each node in the default keyspace.
    pub replicas: bool,
}

impl Capture {
    /// Everything that the playground needs to show a run.
    pub const PLAYGROUND: Self =
        Self { trace: false, timeline: true, steps: true, evidence: false, replicas: true };
}

/// The recordings of a run. Recording never affects the run itself.
#[derive(Debug)]
pub(crate) struct Recorder {
    /// The faults and requests, if they are captured.
    pub(crate) script: Option<Vec<Step>>,
    /// The states of the replicas, if they are captured.
    pub(crate) replicas: Option<ReplicaRecorder>,
    pub(crate) timeline: Timeline,
    pub(crate) trace: Trace,
}

impl Recorder {
    pub(super) fn new(capture: Capture, protocol: ProtocolKind) -> Self {
        Self {
            script: capture.steps.then(Vec::new),
            replicas: capture.replicas.then(ReplicaRecorder::default),
            timeline: Timeline::new(capture.timeline, protocol),
            trace: Trace::new(capture.trace),
        }
    }
}
