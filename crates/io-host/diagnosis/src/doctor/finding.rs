//! Defines findings, their urgency and the report that collects them.

use crate::health::exposure::ClusterExposure;

/// The urgency of a finding, most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Severity {
    /// The problem already affects the cluster.
    Critical,
    /// The problem will get worse without any further fault.
    Warning,
    /// The problem causes damage only after another fault or mistake.
    Notice,
}

/// One problem that needs attention.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// Its urgency.
    pub severity: Severity,
    /// The observation.
    pub problem: String,
    /// Its consequence.
    pub impact: String,
    /// What to do about it; a command where there is one.
    pub remedy: String,
}

/// The findings of a check; `None` if it lacks the data.
pub(super) type Found = Option<Vec<Finding>>;

impl Severity {
    /// A finding of this urgency.
    pub(super) fn finding(
        self,
        problem: impl Into<String>,
        impact: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Finding {
        Finding {
            severity: self,
            problem: problem.into(),
            impact: impact.into(),
            remedy: remedy.into(),
        }
    }

    /// Its name in output for people and for scripts.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Notice => "notice",
        }
    }
}

/// A check function and its name for scripts.
pub(super) type Check<F> = (&'static str, fn(&F) -> Found);

/// The result of all checks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DoctorReport {
    /// How many checks there are.
    pub checks: usize,
    /// The findings, the worst first, each with the name of its check.
    pub findings: Vec<(&'static str, Finding)>,
    /// The checks that lacked data.
    pub unknown: Vec<&'static str>,
    /// A remark for the summary line.
    pub remark: Option<String>,
    /// The listeners, in a report on a cluster.
    pub exposure: Option<ClusterExposure>,
}

impl DoctorReport {
    /// Runs every check.
    pub(super) fn new<F>(checks: &[Check<F>], facts: &F, remark: Option<String>) -> Self {
        let mut findings = Vec::new();
        let mut unknown = Vec::new();
        for (name, judge) in checks {
            match judge(facts) {
                Some(found) => findings.extend(found.into_iter().map(|it| (*name, it))),
                None => unknown.push(*name),
            }
        }
        findings.sort_by_key(|(_, finding)| finding.severity);
        Self { checks: checks.len(), findings, unknown, remark, exposure: None }
    }

    /// How many checks found something.
    pub fn failed(&self) -> usize {
        let mut names: Vec<_> = self.findings.iter().map(|(name, _)| name).collect();
        names.sort();
        names.dedup();
        names.len()
    }

    /// One line about all checks.
    pub fn summary(&self) -> String {
        let Self { checks, unknown, remark, .. } = self;
        let mut parts = vec![match self.failed() {
            0 if unknown.is_empty() => format!("{checks} checks, no problems found"),
            0 => format!("{checks} checks, no problems found so far"),
            1 => format!("1 of {checks} checks found a problem"),
            failed => format!("{failed} of {checks} checks found problems"),
        }];
        if !unknown.is_empty() {
            parts.push(format!("not enough data for: {}", unknown.join(", ")));
        }
        parts.extend(remark.clone());
        parts.join("; ")
    }

    /// Whether a finding is critical.
    pub fn has_urgent_finding(&self) -> bool {
        self.findings.iter().any(|(_, finding)| finding.severity == Severity::Critical)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(severity: Severity) -> Finding {
        severity.finding("what", "why", "cure")
    }

    #[test]
    fn findings_are_sorted_by_severity_and_unknown_checks_listed_apart() {
        let checks: &[Check<()>] = &[
            ("calm", |()| Some(vec![found(Severity::Notice), found(Severity::Warning)])),
            ("well", |()| Some(Vec::new())),
            ("blind", |()| None),
            ("bad", |()| Some(vec![found(Severity::Critical)])),
        ];
        let report = DoctorReport::new(checks, &(), None);
        let order: Vec<_> = report.findings.iter().map(|(name, it)| (*name, it.severity)).collect();
        assert_eq!(
            order,
            [("bad", Severity::Critical), ("calm", Severity::Warning), ("calm", Severity::Notice)]
        );
        assert_eq!((report.checks, report.failed(), report.has_urgent_finding()), (4, 2, true));
        assert_eq!(report.unknown, ["blind"]);
        assert!(!DoctorReport::new(&checks[..3], &(), None).has_urgent_finding());
    }
}
