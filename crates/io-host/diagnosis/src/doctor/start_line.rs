//! Judges start lines: the dry run of one, and the warnings of those with which the members run.

use crate::doctor::facts::ClusterFacts;
use crate::doctor::finding::{Check, DoctorReport, Found, Severity};
use std::collections::BTreeMap;
use treatment::Notices;

/// What a dry run has found. Each error may end in a remedy, after `try:` or a semicolon. `None`: it could not be tried.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct StartLineFacts {
    /// What the start would print before it exits, or nothing. Each line that is not indented begins an error.
    pub failure: String,
    /// The addresses and the directory that another process uses now.
    pub occupied: Vec<String>,
    /// The settings that are not obeyed.
    pub notices: Option<Notices>,
    /// Why nodes with the peer certificate would refuse each other.
    pub peers: Option<Vec<String>>,
    /// Why the node and the client of `--cacert` and `--cert` would refuse each other.
    pub clients: Option<Vec<String>>,
}

const CHECKS: &[Check<StartLineFacts>] = &[
    ("start", start),
    ("settings", settings),
    ("peer-tls", |it| findings(it.peers.as_deref(), "the nodes refuse each other", SEE_TLS)),
    ("client-tls", |it| findings(it.clients.as_deref(), "this client cannot connect", SEE_TLS)),
];

/// Runs the checks of a start line.
pub fn report(facts: &StartLineFacts) -> DoctorReport {
    let mut remarks = Vec::new();
    if facts.clients.is_none() && facts.peers.is_some() {
        remarks.push(
            "to check a client, put its --cacert, --cert and --key before the `--`".to_owned(),
        );
    }
    if let Some(notices) = facts.notices.as_ref().filter(|it| !it.ignored.is_empty()) {
        let ignored: Vec<&str> = notices.ignored.values().flatten().map(String::as_str).collect();
        remarks.push(format!("ignored: {}", ignored.join(", ")));
    }
    DoctorReport::new(CHECKS, facts, (!remarks.is_empty()).then(|| remarks.join("; ")))
}

fn start(facts: &StartLineFacts) -> Found {
    let mut errors: Vec<String> = Vec::new();
    for line in facts.failure.lines() {
        match errors.last_mut() {
            Some(error) if line.starts_with(' ') => *error += &format!("\n{line}"),
            _ => errors.push(line.into()),
        }
    }
    let mut found = findings(Some(&errors), "the start fails", "correct the setting or its file")?;
    for place in &facts.occupied {
        found.push(Severity::Warning.finding(
            format!("{place} is in use"),
            "the start fails while that lasts",
            "stop the other process first",
        ));
    }
    Some(found)
}

fn settings(facts: &StartLineFacts) -> Found {
    let warnings = facts.notices.as_ref()?.warnings.iter();
    Some(warnings.map(|it| Severity::Warning.finding(&it.setting, &it.why, &it.remedy)).collect())
}

/// The warnings of the members' starts. Members with the same one share a finding.
pub(super) fn of_members(cluster: &ClusterFacts) -> Found {
    let mut members: BTreeMap<[&String; 3], Vec<String>> = BTreeMap::new();
    for (id, report) in &cluster.health.cluster_status.as_ref()?.exposures {
        for it in &report.warnings {
            members.entry([&it.setting, &it.why, &it.remedy]).or_default().push(cluster.name(*id));
        }
    }
    let mut found = Vec::new();
    for ([setting, why, remedy], mut names) in members {
        names.sort();
        found.push(Severity::Warning.finding(
            format!("{setting} on {}", names.join(", ")),
            why,
            remedy,
        ));
    }
    Some(found)
}

const SEE_TLS: &str = "issue the certificate anew; see docs/guides/tls.md";

fn findings(errors: Option<&[String]>, impact: &str, usual_remedy: &str) -> Found {
    let finding = |error: &String| {
        let parts = error.split_once("\n  try: ").or_else(|| error.split_once("; "));
        let (problem, remedy) = parts.unwrap_or((error, usual_remedy));
        Severity::Critical.finding(problem, impact, remedy)
    };
    Some(errors?.iter().map(finding).collect())
}
