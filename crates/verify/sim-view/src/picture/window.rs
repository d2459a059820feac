//! Selects the time range that a diagram shows initially.

use base::{GroupId, Time};
use core::time::Duration;
use sim::record::timeline::{EventKind, TimelineEvent};
use sim::run::report::Report;

/// A time range within a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Window {
    pub from: Time,
    pub to: Time,
}

impl Window {
    /// Creates a window from two offsets since the start of the run.
    #[must_use]
    pub fn between(from: Duration, to: Duration) -> Self {
        Self { from: Time::ZERO + from, to: Time::ZERO + to }
    }

    /// Returns a window around the default keyspace's first election.
    #[must_use]
    pub fn first_election(report: &Report) -> Self {
        let ours =
            |it: &&TimelineEvent| it.kind == EventKind::Lead && it.group == Some(GroupId::DEFAULT);
        let lead = report.timeline.iter().find(ours).map_or(Time::ZERO, |event| event.at);
        let election = report.params.election;
        Self { from: lead, to: lead + election / 3 }.earlier(election / 5)
    }

    /// Returns a window that covers the first elections of several runs.
    #[must_use]
    pub fn first_elections(reports: &[Report]) -> Self {
        let all = || reports.iter().map(Self::first_election);
        let from = all().map(|it| it.from).min().unwrap_or_default();
        Self { from, to: all().map(|it| it.to).max().unwrap_or_default() }
    }

    fn earlier(self, by: Duration) -> Self {
        let by = u64::try_from(by.as_nanos()).unwrap_or(0);
        Self { from: Time(self.from.0.saturating_sub(by)), ..self }
    }
}

/// Escapes text for HTML or SVG.
pub(super) fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
