//! Tracks a member's calls in flight, latency and failures, and ejects the member if it keeps
//! failing.

use base::Time;
use core::time::Duration;

/// The number of consecutive failures after which a member is ejected.
const FAILURES_MAX: u32 = 3;

/// The duration of the first ejection. It doubles whenever the member fails again before it has
/// fully recovered.
const EJECTION_MIN: Duration = Duration::from_millis(250);
const EJECTION_MAX: Duration = Duration::from_secs(8);

/// The time over which a member's share of calls ramps up from 10% to 100% after an ejection.
pub(super) const RAMP: Duration = Duration::from_secs(5);

/// A member's latency is measured again once the measurement is this old and the member has been
/// passed over this many times. A slow member therefore gets at most one call in 200.
const STALE_AGE: Duration = Duration::from_millis(250);
const STALE_CHOICES: u32 = 200;

/// The latency assumed for a member while its first measurement is in progress.
const UNMEASURED: Duration = Duration::from_secs(1);

/// The load and health statistics of one member.
#[derive(Debug, Default)]
pub(crate) struct Load {
    report: LoadReport,
    measured_at: Option<Time>,
    /// The number of times the member was a candidate since the last measurement.
    choices: u32,
    /// The number of failures since the last success.
    failures: u32,
    ejection: Option<Ejection>,
}

/// The most recent ejection of a member.
#[derive(Clone, Copy, Debug)]
struct Ejection {
    until: Time,
    length: Duration,
    /// True until a call succeeds after the ejection. A member on trial gets one call at a time,
    /// and a single failure ejects it again.
    on_trial: bool,
}

/// A member's statistics, for metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadReport {
    /// The number of attempts in flight.
    pub outstanding: u32,
    /// The total number of attempts.
    pub attempts: u64,
    /// The total number of ejections.
    pub ejections: u64,
    /// The moving average of the latency, or `None` if it has not been measured.
    pub latency: Option<Duration>,
    /// False from the time the member is ejected until it serves a call again.
    pub is_healthy: bool,
}

/// A snapshot of a member's load, used to compare candidates.
#[derive(Clone, Copy, Debug)]
pub(super) struct LoadSnapshot {
    pub(super) outstanding: u32,
    /// The average latency, or zero if a measurement is due, so that the policies pick the member
    /// once.
    pub(super) latency: Duration,
    /// The percentage of its normal share of calls that the member receives. 0 while it is ejected.
    pub(super) percent: u64,
}

impl Load {
    /// Records the start of an attempt.
    pub(crate) fn begin(&mut self) {
        self.report.outstanding += 1;
        self.report.attempts += 1;
    }

    /// Records the end of an attempt, regardless of its result.
    pub(crate) fn end(&mut self) {
        self.report.outstanding -= 1;
    }

    /// Records a success, or an error that any other member would have returned too. `latency` is
    /// only given for calls routed by a policy, because only those are comparable across members.
    pub(crate) fn succeed(&mut self, latency: Option<Duration>, now: Time) {
        self.failures = 0;
        if let Some(ejection) = self.ejection.as_mut().filter(|it| it.until <= now) {
            ejection.on_trial = false;
        }
        let Some(sample) = latency else { return };
        // The average falls quickly and rises slowly, so that a single outlier does not divert
        // traffic.
        self.report.latency = Some(match self.report.latency.filter(|_| !self.is_stale(now)) {
            None => sample,
            Some(average) if sample < average => (average + sample) / 2,
            Some(average) => (average * 7 + sample.min(average * 8)) / 8,
        });
        self.measured_at = Some(now);
        self.choices = 0;
    }

    /// Records that the member was unreachable, could not serve a call, or was overtaken by a
    /// hedged attempt.
    pub(crate) fn fail(&mut self, now: Time) {
        if self.ejection.is_some_and(|it| now < it.until) {
            return;
        }
        self.failures += 1;
        let recent = self.ejection.filter(|it| it.on_trial || now < it.until + RAMP);
        if self.failures < FAILURES_MAX && !recent.is_some_and(|it| it.on_trial) {
            return;
        }
        let length = recent.map_or(EJECTION_MIN, |it| (it.length * 2).min(EJECTION_MAX));
        self.ejection = Some(Ejection { until: now + length, length, on_trial: true });
        self.failures = 0;
        self.report.ejections += 1;
    }

    /// Returns true if the member has never been ejected, or has served a call since its last
    /// ejection.
    pub(crate) fn is_healthy(&self) -> bool {
        self.ejection.is_none_or(|it| !it.on_trial)
    }

    /// Returns true if the member may receive calls that are safe to retry.
    pub(crate) fn is_available(&self, now: Time) -> bool {
        self.percent(now) > 0
    }

    /// Returns the member's statistics.
    pub(crate) fn report(&self) -> LoadReport {
        LoadReport { is_healthy: self.is_healthy(), ..self.report }
    }

    /// Returns the member's current standing, and counts one more selection in which it was a
    /// candidate.
    pub(super) fn consider(&mut self, now: Time) -> LoadSnapshot {
        self.choices = self.choices.saturating_add(1);
        let LoadReport { outstanding, latency, .. } = self.report;
        let is_due = outstanding == 0 && (latency.is_none() || self.is_stale(now));
        let latency = if is_due { Duration::ZERO } else { latency.unwrap_or(UNMEASURED) };
        LoadSnapshot { outstanding, latency, percent: self.percent(now) }
    }

    fn is_stale(&self, now: Time) -> bool {
        self.choices >= STALE_CHOICES && self.measured_at.is_some_and(|at| now >= at + STALE_AGE)
    }

    fn percent(&self, now: Time) -> u64 {
        match self.ejection {
            None => 100,
            Some(it) if now < it.until || it.on_trial && self.report.outstanding > 0 => 0,
            Some(it) if it.on_trial => 10,
            Some(it) => {
                10 + (90 * (now - it.until).min(RAMP).as_millis() / RAMP.as_millis()) as u64
            }
        }
    }
}
