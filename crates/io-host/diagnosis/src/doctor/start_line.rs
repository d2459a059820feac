//! Checks whether a node would start with a start line, and whether its certificates would be accepted.

use crate::doctor::finding::{Check, DoctorReport, Finding, Found, Severity};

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

const CHECKS: &[Check<StartLineFacts>] =
    &[("flags", flags), ("tls-files", files), ("peer-tls", peers), ("client-tls", clients)];

/// Runs the checks of a start line.
pub fn report(facts: &StartLineFacts) -> DoctorReport {
    let remark = "to check a client, put its --cacert, --cert and --key before the `--`";
    let lacks_client = facts.clients.is_none() && facts.peers.is_some();
    DoctorReport::new(CHECKS, facts, lacks_client.then(|| remark.to_owned()))
}

const NO_START: &str = "the node does not start";
const SEE_TLS: &str = "issue the certificate anew; see docs/guides/tls.md";

fn flags(facts: &StartLineFacts) -> Found {
    findings(Some(&facts.flags), NO_START, "see docs/reference/etcd-flags.md")
}

fn files(facts: &StartLineFacts) -> Found {
    findings(facts.files.as_deref(), NO_START, "correct the file or its flag")
}

fn peers(facts: &StartLineFacts) -> Found {
    findings(facts.peers.as_deref(), "the nodes refuse each other", SEE_TLS)
}

fn clients(facts: &StartLineFacts) -> Found {
    findings(facts.clients.as_deref(), "this client cannot connect", SEE_TLS)
}

fn findings(errors: Option<&[String]>, impact: &str, usual_remedy: &str) -> Found {
    let finding = |error: &String| {
        let parts = error.split_once("\n  try: ").or_else(|| error.split_once("; "));
        let (problem, remedy) = parts.unwrap_or((error, usual_remedy));
        Finding::new(Severity::Critical, problem, impact, remedy)
    };
    Some(errors?.iter().map(finding).collect())
}
