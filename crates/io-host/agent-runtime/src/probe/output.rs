//! Words the result of an attempt, within the check's limit on output.

use agent::{Outcome, Probe};
use consul::Health;
use std::collections::VecDeque;
use std::error::Error;

/// No check keeps more output, whatever its definition says.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// An error makes the check critical, and becomes its output.
pub(super) type Fallible<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The result of an attempt, before it is shortened.
pub(super) struct Report {
    pub(super) status: Health,
    /// Our own words. If they are too long, their start is kept.
    pub(super) summary: String,
    /// What the target has sent. If it is too long, its end is kept, as in Consul.
    pub(super) received: String,
}

impl Report {
    pub(super) fn new(status: Health, summary: impl Into<String>) -> Self {
        Self { status, summary: summary.into(), received: String::new() }
    }

    /// The report or the error, after a title that says what was tried.
    pub(super) fn titled(title: &str, result: Fallible<Self>) -> Self {
        let report = result.unwrap_or_else(|why| Self::new(Health::Critical, with_causes(&*why)));
        Self { summary: format!("{title}: {}", report.summary), ..report }
    }

    pub(super) fn into_outcome(self, probe: &Probe) -> Outcome {
        let bytes_max = bytes_max(probe);
        let summary = &self.summary;
        let start = (0..=bytes_max.min(summary.len())).rev().find_map(|end| summary.get(..end));
        let excess = self.received.len().saturating_sub(bytes_max.saturating_sub(summary.len()));
        let end = (excess..=self.received.len()).find_map(|start| self.received.get(start..));
        let output = [start.unwrap_or_default(), end.unwrap_or_default()].concat();
        Outcome { status: self.status, output }
    }
}

fn bytes_max(probe: &Probe) -> usize {
    usize::try_from(probe.output_bytes_max).unwrap_or(usize::MAX).min(OUTPUT_BYTES_MAX)
}

fn with_causes(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |&it| it.source()) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// The last bytes of a stream.
pub(super) struct Tail {
    kept: VecDeque<u8>,
    bytes_max: usize,
    total_bytes: usize,
}

impl Tail {
    pub(super) fn new(probe: &Probe) -> Self {
        Self { kept: VecDeque::new(), bytes_max: bytes_max(probe), total_bytes: 0 }
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.total_bytes = self.total_bytes.saturating_add(bytes.len());
        let (_, last) = bytes.split_at(bytes.len().saturating_sub(self.bytes_max));
        self.kept.drain(..(self.kept.len() + last.len()).saturating_sub(self.bytes_max));
        self.kept.extend(last);
    }

    /// The length of the whole stream so far.
    pub(super) const fn total_bytes(&self) -> usize {
        self.total_bytes
    }

    /// Whether the start of the stream was dropped.
    pub(super) const fn is_cut(&self) -> bool {
        self.total_bytes > self.bytes_max
    }

    pub(super) fn into_text(self) -> String {
        String::from_utf8_lossy(&Vec::from(self.kept)).into_owned()
    }
}
