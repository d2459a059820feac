//! Checks server configurations: the result of a dry run of a command line, and the configuration
//! warnings of running members.

use crate::doctor::facts::ClusterFacts;
use crate::doctor::finding::{Check, DoctorReport, Found, Severity};
use std::collections::BTreeMap;
use treatment::Notices;

/// The result of a dry run of a server command line.
///
/// An error may end with a suggested fix, introduced by `try:` or a semicolon. A field is `None` if
/// that part could not be tested.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct DryRunFacts {
    /// The errors that the server would print before exiting, or empty if it would start. Each
    /// unindented line starts a new error.
    pub failure: String,
    /// The addresses and data directory that are currently in use by another process.
    pub occupied: Vec<String>,
    /// The settings that would be ignored, produce a warning, or be rejected.
    pub notices: Option<Notices>,
    /// The reasons why members using the peer certificate would reject each other.
    pub peers: Option<Vec<String>>,
    /// The reasons why a TLS handshake would fail between the server and a client using `--cacert`
    /// and `--cert`.
    pub clients: Option<Vec<String>>,
}

const CHECKS: &[Check<DryRunFacts>] = &[
    ("start", start),
    ("settings", settings),
    ("peer-tls", |it| {
        findings(it.peers.as_deref(), "members will reject each other's connections", SEE_TLS)
    }),
    ("client-tls", |it| findings(it.clients.as_deref(), "this client cannot connect", SEE_TLS)),
];

/// Runs the checks for a server command line.
pub fn report(facts: &DryRunFacts) -> DoctorReport {
    let mut remarks = Vec::new();
    if facts.clients.is_none() && facts.peers.is_some() {
        remarks.push(
            "to check client TLS as well, pass --cacert, --cert and --key before the `--`"
                .to_owned(),
        );
    }
    if let Some(notices) = facts.notices.as_ref().filter(|it| !it.ignored.is_empty()) {
        let ignored: Vec<&str> = notices.ignored.values().flatten().map(String::as_str).collect();
        remarks.push(format!("ignored: {}", ignored.join(", ")));
    }
    DoctorReport::new(CHECKS, facts, (!remarks.is_empty()).then(|| remarks.join("; ")))
}

fn start(facts: &DryRunFacts) -> Found {
    let mut errors: Vec<String> = Vec::new();
    for line in facts.failure.lines() {
        match errors.last_mut() {
            Some(error) if line.starts_with(' ') => *error += &format!("\n{line}"),
            _ => errors.push(line.into()),
        }
    }
    let mut found = findings(
        Some(&errors),
        "the server will fail to start",
        "fix the setting, or the file it refers to",
    )?;
    for place in &facts.occupied {
        found.push(Severity::Warning.finding(
            format!("{place} is in use"),
            "the server cannot start until it is released",
            "stop the other process first",
        ));
    }
    Some(found)
}

fn settings(facts: &DryRunFacts) -> Found {
    let warnings = facts.notices.as_ref()?.warnings.iter();
    Some(warnings.map(|it| Severity::Warning.finding(&it.setting, &it.why, &it.hint)).collect())
}

/// Reports the configuration warnings that members logged at startup. Identical warnings from
/// several members are merged into one finding.
pub(super) fn of_members(cluster: &ClusterFacts) -> Found {
    let mut members: BTreeMap<[&String; 3], Vec<String>> = BTreeMap::new();
    for (id, report) in &cluster.health.cluster_status.as_ref()?.exposures {
        for it in &report.warnings {
            members.entry([&it.setting, &it.why, &it.hint]).or_default().push(cluster.name(*id));
        }
    }
    let mut found = Vec::new();
    for ([setting, why, hint], mut names) in members {
        names.sort();
        found.push(Severity::Warning.finding(
            format!("{setting} on {}", names.join(", ")),
            why,
            hint,
        ));
    }
    Some(found)
}

const SEE_TLS: &str = "reissue the certificate; see docs/deploy/tls.md";

fn findings(errors: Option<&[String]>, impact: &str, usual_hint: &str) -> Found {
    let finding = |error: &String| {
        let parts = error.split_once("\n  try: ").or_else(|| error.split_once("; "));
        let (problem, hint) = parts.unwrap_or((error, usual_hint));
        Severity::Critical.finding(problem, impact, hint)
    };
    Some(errors?.iter().map(finding).collect())
}
