//! Checks whether a node would start with a start line, and whether its certificates would be accepted.

use crate::doctor::finding::{Check, DoctorReport, Found, Severity};

/// The errors that a start line would cause. Each may end in a remedy, after `try:` or a semicolon. `None`: it could not be
/// tried.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct StartLineFacts {
    /// Refused flags.
    pub flags: Vec<String>,
    /// Files that cannot be loaded.
    pub files: Option<Vec<String>>,
    /// Why nodes with the peer certificate would refuse each other.
    pub peers: Option<Vec<String>>,
    /// Why the node and the client of `--cacert` and `--cert` would refuse each other.
    pub clients: Option<Vec<String>>,
}

const CHECKS: &[Check<StartLineFacts>] = &[
    ("flags", |it| findings(Some(&it.flags), NO_START, "see docs/reference/etcd-flags.md")),
    ("tls-files", |it| findings(it.files.as_deref(), NO_START, "correct the file or its flag")),
    ("peer-tls", |it| findings(it.peers.as_deref(), "the nodes refuse each other", SEE_TLS)),
    ("client-tls", |it| findings(it.clients.as_deref(), "this client cannot connect", SEE_TLS)),
];

/// Runs the checks of a start line.
pub fn report(facts: &StartLineFacts) -> DoctorReport {
    let remark = "to check a client, put its --cacert, --cert and --key before the `--`";
    let lacks_client = facts.clients.is_none() && facts.peers.is_some();
    DoctorReport::new(CHECKS, facts, lacks_client.then(|| remark.to_owned()))
}

const NO_START: &str = "the node does not start";
const SEE_TLS: &str = "issue the certificate anew; see docs/guides/tls.md";

fn findings(errors: Option<&[String]>, impact: &str, usual_remedy: &str) -> Found {
    let finding = |error: &String| {
        let parts = error.split_once("\n  try: ").or_else(|| error.split_once("; "));
        let (problem, remedy) = parts.unwrap_or((error, usual_remedy));
        Severity::Critical.finding(problem, impact, remedy)
    };
    Some(errors?.iter().map(finding).collect())
}
