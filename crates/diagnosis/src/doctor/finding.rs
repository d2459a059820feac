//! Defines findings, their urgency and the report that collects them.

/// The urgency of a finding, most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum When {
    /// Something is wrong already.
    Now,
    /// It gets worse by itself.
    Soon,
    /// It takes a further loss or mistake.
    OneDay,
}

/// One problem that needs attention.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// Its urgency.
    pub when: When,
    /// The observation.
    pub what: String,
    /// Its consequence.
    pub why: String,
    /// What to do about it; a command where there is one.
    pub remedy: String,
}

impl Finding {
    pub(super) fn new(
        when: When,
        what: impl Into<String>,
        why: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self { when, what: what.into(), why: why.into(), remedy: remedy.into() }
    }
}

/// What a check finds; `None` if too little is known to say anything.
pub(super) type Found = Option<Vec<Finding>>;

/// A check function and its name for scripts.
pub(super) type Check<F> = (&'static str, fn(&F) -> Found);

/// The result of all checks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DoctorReport {
    /// How many checks there are.
    pub checks: usize,
    /// What they found, the worst first, each with the name of its check.
    pub findings: Vec<(&'static str, Finding)>,
    /// Those for which too little is known.
    pub unknown: Vec<&'static str>,
    /// A remark for the summary line.
    pub remark: Option<String>,
}

impl DoctorReport {
    /// Makes every check.
    pub(super) fn new<F>(checks: &[Check<F>], facts: &F, remark: Option<String>) -> Self {
        let (mut findings, mut unknown) = (Vec::new(), Vec::new());
        for (name, judge) in checks {
            match judge(facts) {
                Some(found) => findings.extend(found.into_iter().map(|it| (*name, it))),
                None => unknown.push(*name),
            }
        }
        findings.sort_by_key(|(_, finding)| finding.when);
        Self { checks: checks.len(), findings, unknown, remark }
    }

    /// How many checks found something.
    pub fn failed(&self) -> usize {
        let mut names: Vec<_> = self.findings.iter().map(|(name, _)| name).collect();
        names.sort();
        names.dedup();
        names.len()
    }

    /// Whether something is wrong already.
    pub fn has_urgent_finding(&self) -> bool {
        self.findings.iter().any(|(_, finding)| finding.when == When::Now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(when: When) -> Finding {
        Finding::new(when, "what", "why", "cure")
    }

    #[test]
    fn the_worst_comes_first_and_what_is_unknown_is_no_finding() {
        let checks: &[Check<()>] = &[
            ("calm", |()| Some(vec![found(When::OneDay), found(When::Soon)])),
            ("well", |()| Some(Vec::new())),
            ("blind", |()| None),
            ("bad", |()| Some(vec![found(When::Now)])),
        ];
        let report = DoctorReport::new(checks, &(), None);
        let order: Vec<_> = report.findings.iter().map(|(name, it)| (*name, it.when)).collect();
        assert_eq!(order, [("bad", When::Now), ("calm", When::Soon), ("calm", When::OneDay)]);
        assert_eq!((report.checks, report.failed(), report.has_urgent_finding()), (4, 2, true));
        assert_eq!(report.unknown, ["blind"]);
        assert!(!DoctorReport::new(&checks[..3], &(), None).has_urgent_finding());
    }
}
