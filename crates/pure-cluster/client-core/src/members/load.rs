//! Tracks one member's calls in flight, latency and failures, and ejects it when it keeps failing.

use base::Time;
use core::time::Duration;

/// Failures in a row that eject a member.
const FAILURES_MAX: u32 = 3;

/// The length of the first ejection. It doubles each time that the member fails again before it is fully back.
const EJECTION_MIN: Duration = Duration::from_millis(250);
const EJECTION_MAX: Duration = Duration::from_secs(8);

/// After an ejection, a member's share grows from a tenth to the whole in this time.
pub(super) const RAMP: Duration = Duration::from_secs(5);

/// A latency is measured again when it is this old and the member was passed over this often. A slow member therefore
/// gets at most one call in 200.
const STALE_AGE: Duration = Duration::from_millis(250);
const STALE_CHOICES: u32 = 200;

/// The latency that a member is assumed to have while its first measurement is under way.
const UNMEASURED: Duration = Duration::from_secs(1);

/// What a balancer knows about one member.
#[derive(Debug, Default)]
pub(crate) struct Load {
    report: LoadReport,
    measured_at: Option<Time>,
    /// Choices among members since the last measurement.
    choices: u32,
    /// Failures since the last success.
    failures: u32,
    ejection: Option<Ejection>,
}

/// The latest ejection.
#[derive(Clone, Copy, Debug)]
struct Ejection {
    until: Time,
    length: Duration,
    /// No call has succeeded since. The member gets one call at a time, and one failure ejects it again.
    on_trial: bool,
}

/// The figures of a member, for metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadReport {
    /// Attempts in flight.
    pub outstanding: u32,
    /// Attempts so far.
    pub attempts: u64,
    /// Ejections so far.
    pub ejections: u64,
    /// A moving average of its latency, if that was measured.
    pub latency: Option<Duration>,
    /// False from an ejection until it serves a call.
    pub is_healthy: bool,
}

/// A member as one choice sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Standing {
    pub(super) outstanding: u32,
    /// Zero if a measurement is due, so that the policies prefer the member once.
    pub(super) latency: Duration,
    /// How much of its share it gets: 0 while it is ejected.
    pub(super) percent: u64,
}

impl Load {
    /// Records the start of an attempt.
    pub(crate) fn begin(&mut self) {
        self.report.outstanding += 1;
        self.report.attempts += 1;
    }

    /// Records its end, whatever the result.
    pub(crate) fn end(&mut self) {
        self.report.outstanding -= 1;
    }

    /// Records a response that another member would not have improved on. `latency` is given for calls that a policy
    /// has placed: only those are comparable between members.
    pub(crate) fn succeed(&mut self, latency: Option<Duration>, now: Time) {
        self.failures = 0;
        if let Some(ejection) = self.ejection.as_mut().filter(|it| it.until <= now) {
            ejection.on_trial = false;
        }
        let Some(sample) = latency else { return };
        // It falls fast and rises slowly, so that one outlier does not divert the traffic.
        self.report.latency = Some(match self.report.latency.filter(|_| !self.is_stale(now)) {
            None => sample,
            Some(average) if sample < average => (average + sample) / 2,
            Some(average) => (average * 7 + sample.min(average * 8)) / 8,
        });
        self.measured_at = Some(now);
        self.choices = 0;
    }

    /// Records that the member was unreachable, could not serve a call, or was overtaken by a hedged attempt.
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

    /// Whether it is not ejected, and has served a call since it last was.
    pub(crate) fn is_healthy(&self) -> bool {
        self.ejection.is_none_or(|it| !it.on_trial)
    }

    /// Whether it may get a call that is safe to repeat.
    pub(crate) fn is_available(&self, now: Time) -> bool {
        self.percent(now) > 0
    }

    /// Its figures.
    pub(crate) fn report(&self) -> LoadReport {
        LoadReport { is_healthy: self.is_healthy(), ..self.report }
    }

    /// Counts one choice in which this member is a candidate.
    pub(super) fn consider(&mut self, now: Time) -> Standing {
        self.choices = self.choices.saturating_add(1);
        let LoadReport { outstanding, latency, .. } = self.report;
        let is_due = outstanding == 0 && (latency.is_none() || self.is_stale(now));
        let latency = if is_due { Duration::ZERO } else { latency.unwrap_or(UNMEASURED) };
        Standing { outstanding, latency, percent: self.percent(now) }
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
