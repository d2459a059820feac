//! Tracks the status of each check, and when it is next due to run or expire.

use crate::definition::{CheckDefinition, Runner, Thresholds};
use crate::probe::Outcome;
use crate::registry::{Entry, Registry};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::time::earliest;
use base::{Time, record};
use consul::{Check, Health};
use core::time::Duration;

/// The maximum delay before the first attempt of a new check, in milliseconds. It keeps checks that
/// were registered together from running at the same time.
const STAGGER_MS: u64 = 1000;

/// An alias of another node becomes critical after this many consecutive failed reads.
const UNANSWERED_MAX: u64 = 5;

/// Identifies one attempt of a check.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct AttemptId(pub(crate) u64);

/// The status of a check, in the form that is persisted across a restart.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SavedStatus {
    id: String,
    status: Health,
    /// The output of a TTL check. It is empty for other checks, since a probe soon produces new
    /// output.
    output: String,
    /// The time until which the status is valid, in Unix milliseconds.
    until_ms: u64,
}

record!(SavedStatus { id, status, output, until_ms });

/// The state of one check.
#[derive(Debug)]
pub(crate) struct Monitor {
    pub(crate) entry: Arc<Entry<CheckDefinition>>,
    pub(crate) status: Health,
    pub(crate) output: String,
    /// Whether the output is the agent's TTL expiry message rather than an actual result.
    has_expired: bool,
    /// When the TTL expires, or when the next attempt starts.
    due: Option<Time>,
    attempt: Option<AttemptId>,
    streak: Streak,
    /// When the check's service will be deregistered.
    reap_at: Option<Time>,
    /// The time until which the status remains valid without a new result.
    valid_until: Time,
}

/// A run of consecutive successes or failures.
#[derive(Default, Debug)]
struct Streak {
    fails: bool,
    length: u64,
}

/// The most significant change since the last call to [`Monitors::take_news`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) enum MonitorChange {
    #[default]
    Nothing,
    Output,
    Status,
}

/// The monitors of all checks.
#[derive(Default, Debug)]
pub(crate) struct Monitors {
    all: BTreeMap<String, Monitor>,
    /// The check ID for each running attempt.
    attempts: BTreeMap<AttemptId, String>,
    last_attempt: u64,
    /// The running attempts whose checks have been removed or changed.
    cancelled: Vec<AttemptId>,
    /// The earliest time at which any monitor may be due.
    due: Option<Time>,
    news: MonitorChange,
}

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

impl Streak {
    /// Records a result and returns the new status, or `None` if the threshold has not been
    /// reached. A failure never improves the status. As in Consul, a check's first result counts as
    /// reaching any threshold.
    fn add(&mut self, seen: Health, status: Health, thresholds: Thresholds) -> Option<Health> {
        let fails = seen == Health::Critical;
        let length = match self.length {
            0 => u64::MAX,
            length if fails == self.fails => length.saturating_add(1),
            _ => 1,
        };
        *self = Self { fails, length };
        match fails {
            false => (length >= thresholds.successes_before_passing).then_some(seen),
            true if length >= thresholds.failures_before_critical => Some(Health::Critical),
            true => (1..=length)
                .contains(&thresholds.failures_before_warning)
                .then_some(status.max(Health::Warning)),
        }
    }
}

impl Monitor {
    fn new(entry: &Arc<Entry<CheckDefinition>>, now: Time) -> Self {
        let CheckDefinition { check, runner, .. } = &entry.value;
        let due = match runner {
            Runner::Fixed => None,
            Runner::Ttl(ms) => Some(now + millis(*ms)),
            Runner::Probe { interval_ms, .. } => Some(
                now + millis(hash64(check.id.as_bytes()) % STAGGER_MS.min(*interval_ms).max(1)),
            ),
            Runner::Alias { .. } => Some(now),
        };
        Self {
            entry: Arc::clone(entry),
            status: check.status,
            output: String::new(),
            has_expired: false,
            due,
            attempt: None,
            streak: Streak::default(),
            reap_at: None,
            valid_until: due.filter(|_| matches!(runner, Runner::Ttl(_))).unwrap_or(now),
        }
    }

    pub(crate) fn definition(&self) -> &Check {
        &self.entry.value.check
    }

    /// Returns the check with its current status and output, but without the name and tags of its
    /// service.
    pub(crate) fn check(&self) -> Check {
        Check { status: self.status, output: self.output.clone(), ..self.definition().clone() }
    }

    fn set(&mut self, status: Health, output: String, now: Time) -> MonitorChange {
        let CheckDefinition { check, deregister_after_ms, .. } = &self.entry.value;
        let is_reaped =
            status == Health::Critical && *deregister_after_ms > 0 && !check.service_id.is_empty();
        self.reap_at =
            is_reaped.then(|| self.reap_at.unwrap_or(now + millis(*deregister_after_ms)));
        let news = match () {
            () if status != self.status => MonitorChange::Status,
            () if output != self.output => MonitorChange::Output,
            () => MonitorChange::Nothing,
        };
        self.status = status;
        self.output = output;
        self.has_expired = false;
        news
    }

    fn expire(&mut self, now: Time) -> MonitorChange {
        let output = match self.output.as_str() {
            "" => "TTL expired".into(),
            last if self.has_expired => last.into(),
            last => format!("TTL expired (last output before timeout follows): {last}"),
        };
        let news = self.set(Health::Critical, output, now);
        self.has_expired = true;
        news
    }
}

impl Monitors {
    pub(crate) fn get(&self, id: &str) -> Option<&Monitor> {
        self.all.get(id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Monitor> {
        self.all.values()
    }

    pub(crate) const fn deadline(&self) -> Option<Time> {
        self.due
    }

    pub(crate) fn take_news(&mut self) -> MonitorChange {
        core::mem::take(&mut self.news)
    }

    pub(crate) fn take_cancelled(&mut self) -> Vec<AttemptId> {
        core::mem::take(&mut self.cancelled)
    }

    /// Updates the monitors to match new definitions.
    ///
    /// A re-registered check keeps its status, but restarts its TTL and deregistration timer. If
    /// its probe is unchanged, it also keeps its schedule and its streak.
    pub(crate) fn follow(&mut self, registry: &Registry, now: Time) {
        let mut before = core::mem::take(&mut self.all);
        for (id, entry) in &registry.checks {
            let monitor = match before.remove(id) {
                Some(old) if Arc::ptr_eq(&old.entry, entry) => old,
                old => self.renew(old, entry, now),
            };
            self.all.insert(id.clone(), monitor);
        }
        before.values().for_each(|it| self.cancel(it.attempt));
        self.due = Some(now);
    }

    fn renew(
        &mut self,
        old: Option<Monitor>,
        entry: &Arc<Entry<CheckDefinition>>,
        now: Time,
    ) -> Monitor {
        let mut new = Monitor::new(entry, now);
        let Some(old) = old else {
            new.set(new.status, String::new(), now);
            return new;
        };
        let runner = &entry.value.runner;
        if old.entry.value.runner == *runner && !matches!(runner, Runner::Ttl(_)) {
            new = Monitor {
                entry: new.entry,
                due: old.due,
                attempt: old.attempt,
                streak: old.streak,
                ..new
            };
        } else {
            self.cancel(old.attempt);
        }
        new.valid_until = new.valid_until.max(old.valid_until);
        new.set(old.status, old.output, now);
        new.has_expired = old.has_expired;
        new
    }

    fn cancel(&mut self, attempt: Option<AttemptId>) {
        self.cancelled.extend(attempt.filter(|it| self.attempts.remove(it).is_some()));
    }

    /// Expires the TTLs that are due, and returns the attempts to start along with their check IDs.
    pub(crate) fn advance(&mut self, now: Time) -> Vec<(AttemptId, String)> {
        let mut begun = Vec::new();
        if self.due.is_none_or(|due| now < due) {
            return begun;
        }
        self.due = None;
        for (id, monitor) in &mut self.all {
            if monitor.due.take_if(|due| *due <= now).is_some() {
                if let Runner::Ttl(_) = monitor.entry.value.runner {
                    self.news = self.news.max(base::mutant!(
                        TtlNeverExpires,
                        monitor.expire(now),
                        MonitorChange::Nothing
                    ));
                } else {
                    self.last_attempt += 1;
                    let attempt = AttemptId(self.last_attempt);
                    monitor.attempt = Some(attempt);
                    self.attempts.insert(attempt, id.clone());
                    begun.push((attempt, id.clone()));
                }
            }
            let reap_at = monitor.reap_at.filter(|at| now < *at);
            self.due = earliest(self.due, earliest(monitor.due, reap_at));
        }
        begun
    }

    /// Returns the IDs of the services that have been critical for too long.
    pub(crate) fn overdue(&self, now: Time) -> impl Iterator<Item = &str> {
        let overdue = self.iter().filter(move |it| it.reap_at.is_some_and(|at| at <= now));
        overdue.map(|it| it.definition().service_id.as_str())
    }

    /// Returns the monitor that a running attempt belongs to.
    pub(crate) fn of_attempt(&self, attempt: AttemptId) -> Option<&Monitor> {
        self.all.get(self.attempts.get(&attempt)?)
    }

    /// Records the result of an attempt.
    ///
    /// An alias check has no interval of its own, and waits `alias_pause` instead. `outcome` is
    /// `None` if the servers did not respond, which makes the check critical only after several
    /// attempts.
    pub(crate) fn on_outcome(
        &mut self,
        attempt: AttemptId,
        outcome: Option<Outcome>,
        alias_pause: Duration,
        now: Time,
    ) {
        let Some(monitor) = self.attempts.remove(&attempt).and_then(|id| self.all.get_mut(&id))
        else {
            return;
        };
        let (pause, timeout, mut thresholds) = match &monitor.entry.value.runner {
            Runner::Probe { probe, interval_ms, thresholds } => {
                (millis(*interval_ms), millis(probe.timeout_ms), *thresholds)
            }
            _ => (alias_pause, alias_pause, Thresholds::default()),
        };
        let outcome = outcome.unwrap_or_else(|| {
            thresholds.failures_before_critical = UNANSWERED_MAX;
            Outcome { status: Health::Critical, output: "Failed to read the aliased node.".into() }
        });
        monitor.attempt = None;
        monitor.due = Some(now + pause);
        monitor.valid_until = now + pause + timeout;
        let status = monitor
            .streak
            .add(outcome.status, monitor.status, thresholds)
            .unwrap_or(monitor.status);
        self.news = self.news.max(monitor.set(status, outcome.output, now));
        self.due = earliest(self.due, earliest(monitor.due, monitor.reap_at));
    }

    /// Applies a client's update to a check. Returns false if it is not a TTL check.
    pub(crate) fn on_update(&mut self, id: &str, outcome: Outcome, now: Time) -> bool {
        let Some(monitor) = self.all.get_mut(id) else { return false };
        let Runner::Ttl(ms) = monitor.entry.value.runner else { return false };
        monitor.valid_until = now + millis(ms);
        monitor.due = Some(monitor.valid_until);
        self.news = self.news.max(monitor.set(outcome.status, outcome.output, now));
        self.due = earliest(self.due, earliest(monitor.due, monitor.reap_at));
        true
    }

    /// Returns the statuses that were set by a result and are still valid. `wall_ms` is the Unix
    /// time at `now`.
    pub(crate) fn saved(&self, now: Time, wall_ms: u64) -> Vec<SavedStatus> {
        let saved = |it: &Monitor| {
            let has_ttl = matches!(it.entry.value.runner, Runner::Ttl(_));
            SavedStatus {
                id: it.definition().id.clone(),
                status: it.status,
                output: if has_ttl && !it.has_expired { it.output.clone() } else { String::new() },
                until_ms: wall_ms.saturating_add(it.valid_until.millis_since(now)),
            }
        };
        self.iter().filter(|it| now < it.valid_until).map(saved).collect()
    }

    /// Restores the statuses from a previous run that are still valid.
    pub(crate) fn restore(&mut self, all: Vec<SavedStatus>, now: Time, wall_ms: u64) {
        for saved in all.into_iter().filter(|it| wall_ms < it.until_ms) {
            let Some(monitor) = self.all.get_mut(&saved.id) else { continue };
            let left = saved.until_ms - wall_ms;
            match monitor.entry.value.runner {
                Runner::Fixed => continue,
                Runner::Ttl(ms) => {
                    monitor.valid_until = now + millis(left.min(ms));
                    monitor.due = Some(monitor.valid_until);
                }
                Runner::Probe { .. } | Runner::Alias { .. } => {}
            }
            monitor.set(saved.status, saved.output, now);
        }
    }
}

/// Computes the result of an alias check from a node's checks, plus those of `service` if it is not
/// empty. The outputs of those checks are omitted, because readers of the alias may not have
/// permission to see them.
pub(crate) fn alias_of<'a>(
    checks: impl Iterator<Item = (&'a Check, Health)>,
    service: &str,
) -> Outcome {
    let own = checks.filter(|(it, _)| it.service_id.is_empty() || it.service_id == service);
    let worst = own.map(|(_, status)| status).max();
    let output = match worst {
        None => "No checks found.".into(),
        Some(Health::Passing) => "All checks passing.".into(),
        Some(status) => format!("An aliased check is {}.", status.name()),
    };
    Outcome { status: worst.unwrap_or(Health::Passing), output }
}
