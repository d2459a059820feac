//! The status of each check, and when it is due to run or to expire.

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

/// A new check begins up to so many milliseconds late, so that those which were registered together do not run together.
const STAGGER_MS: u64 = 1000;

/// An alias of another node is critical after so many reads in a row have failed.
const UNANSWERED_MAX: u64 = 5;

/// Names one attempt of a check.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct AttemptId(pub(crate) u64);

/// The status of a check, as it is kept over a restart.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SavedStatus {
    id: String,
    status: Health,
    /// Only that of a check with a TTL. A probe soon has a new one.
    output: String,
    /// The Unix time in milliseconds until which it holds.
    until_ms: u64,
}

record!(SavedStatus { id, status, output, until_ms });

/// The state of one check.
#[derive(Debug)]
pub(crate) struct Monitor {
    pub(crate) entry: Arc<Entry<CheckDefinition>>,
    pub(crate) status: Health,
    pub(crate) output: String,
    /// Whether the output is the agent's notice of an expired TTL, and no result.
    has_expired: bool,
    /// The end of its TTL, or the beginning of its next attempt.
    due: Option<Time>,
    attempt: Option<AttemptId>,
    streak: Streak,
    /// When its service is to be removed.
    reap_at: Option<Time>,
    /// Until when its status holds without a new result.
    valid_until: Time,
}

/// How many of the last results were alike.
#[derive(Default, Debug)]
struct Streak {
    fails: bool,
    length: u64,
}

/// What has changed since [`Monitors::take_news`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) enum News {
    #[default]
    Nothing,
    Output,
    Status,
}

/// The monitors of all checks.
#[derive(Default, Debug)]
pub(crate) struct Monitors {
    all: BTreeMap<String, Monitor>,
    /// The check of each attempt that is under way.
    attempts: BTreeMap<AttemptId, String>,
    last_attempt: u64,
    /// The attempts whose checks were removed or changed.
    cancelled: Vec<AttemptId>,
    /// Nothing is due before this.
    due: Option<Time>,
    news: News,
}

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

impl Streak {
    /// What `status` becomes after this result, unless too few were like it. A failure never makes it better.
    fn add(&mut self, seen: Health, status: Health, thresholds: Thresholds) -> Option<Health> {
        let fails = seen == Health::Critical;
        let length = if fails == self.fails { self.length.saturating_add(1) } else { 1 };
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

    /// The check as it is now, without the name and the tags of its service.
    pub(crate) fn check(&self) -> Check {
        Check { status: self.status, output: self.output.clone(), ..self.definition().clone() }
    }

    fn set(&mut self, status: Health, output: String, now: Time) -> News {
        let CheckDefinition { check, deregister_after_ms, .. } = &self.entry.value;
        let is_reaped =
            status == Health::Critical && *deregister_after_ms > 0 && !check.service_id.is_empty();
        self.reap_at =
            is_reaped.then(|| self.reap_at.unwrap_or(now + millis(*deregister_after_ms)));
        let news = match () {
            () if status != self.status => News::Status,
            () if output != self.output => News::Output,
            () => News::Nothing,
        };
        self.status = status;
        self.output = output;
        self.has_expired = false;
        news
    }

    fn expire(&mut self, now: Time) -> News {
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

    pub(crate) fn take_news(&mut self) -> News {
        core::mem::take(&mut self.news)
    }

    pub(crate) fn take_cancelled(&mut self) -> Vec<AttemptId> {
        core::mem::take(&mut self.cancelled)
    }

    /// Follows new definitions. A check that is registered again keeps its status, and restarts its TTL and its
    /// deregistration timer. If its probe is the same, that keeps its rhythm and its counts.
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

    /// Lets TTLs expire. Returns the attempts to begin, with the ids of their checks.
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
                        News::Nothing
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

    /// The services that have been critical for too long.
    pub(crate) fn overdue(&self, now: Time) -> impl Iterator<Item = &str> {
        let overdue = self.iter().filter(move |it| it.reap_at.is_some_and(|at| at <= now));
        overdue.map(|it| it.definition().service_id.as_str())
    }

    /// The check of an attempt that is under way.
    pub(crate) fn of_attempt(&self, attempt: AttemptId) -> Option<&Monitor> {
        self.all.get(self.attempts.get(&attempt)?)
    }

    /// Takes the result of an attempt. An alias has no interval of its own, and pauses for `alias_pause`. Without a result,
    /// because the servers did not answer, it turns critical only after some attempts.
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
            Outcome { status: Health::Critical, output: "The aliased node cannot be read.".into() }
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

    /// Takes a client's update of a check. Returns false if it has no TTL.
    pub(crate) fn on_update(&mut self, id: &str, outcome: Outcome, now: Time) -> bool {
        let Some(monitor) = self.all.get_mut(id) else { return false };
        let Runner::Ttl(ms) = monitor.entry.value.runner else { return false };
        monitor.valid_until = now + millis(ms);
        monitor.due = Some(monitor.valid_until);
        self.news = self.news.max(monitor.set(outcome.status, outcome.output, now));
        self.due = earliest(self.due, earliest(monitor.due, monitor.reap_at));
        true
    }

    /// The statuses that a result has set, and that still hold. `wall_ms` is the Unix time at `now`.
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

    /// Takes the statuses of an earlier run, as far as they still hold.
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

/// The status of an alias of a node's checks and of those of its `service`, which may be empty. It does not show their
/// outputs, which its readers may have no right to.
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
