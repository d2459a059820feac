//! Findings, their severities, and the report that `doctor` prints.

use crate::health::exposure::ClusterExposure;

/// The severity of a finding, ordered from most to least severe.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Severity {
    /// The problem is already affecting the cluster.
    Critical,
    /// The problem will get worse over time, even if nothing else fails.
    Warning,
    /// The problem is harmless until another failure or mistake occurs.
    Notice,
}

/// A problem detected by a check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// The severity of the problem.
    pub severity: Severity,
    /// A description of the problem.
    pub problem: String,
    /// The impact on the cluster.
    pub impact: String,
    /// The suggested fix, as a command where possible.
    pub hint: String,
}

/// The findings of a check, or `None` if there was not enough data to run it.
pub(super) type Found = Option<Vec<Finding>>;

impl Severity {
    /// Creates a finding with this severity.
    pub(super) fn finding(
        self,
        problem: impl Into<String>,
        impact: impl Into<String>,
        hint: impl Into<String>,
    ) -> Finding {
        Finding {
            severity: self,
            problem: problem.into(),
            impact: impact.into(),
            hint: hint.into(),
        }
    }

    /// Returns the name used in text and JSON output.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Notice => "notice",
        }
    }
}

/// A check's machine-readable name and its implementation.
pub(super) type Check<F> = (&'static str, fn(&F) -> Found);

/// The combined result of all checks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DoctorReport {
    /// The total number of checks.
    pub checks: usize,
    /// The findings, most severe first, each with the name of the check that produced it.
    pub findings: Vec<(&'static str, Finding)>,
    /// The names of the checks that could not run because data was missing.
    pub unknown: Vec<&'static str>,
    /// An optional note to append to the summary line.
    pub remark: Option<String>,
    /// The members' listeners and what they expose. Only set in cluster reports.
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

    /// Returns the number of checks that produced at least one finding.
    pub fn failed(&self) -> usize {
        let mut names: Vec<_> = self.findings.iter().map(|(name, _)| name).collect();
        names.sort();
        names.dedup();
        names.len()
    }

    /// Returns a one-line summary of the report.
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

    /// Returns true if any finding is critical.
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
