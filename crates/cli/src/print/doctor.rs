//! Formats the `doctor` report.

use super::format::{Format, Lines};
use super::object::{Json, Object};
use super::table::Table;
use diagnosis::doctor::finding::{DoctorReport, Finding};
use diagnosis::health::exposure::{ClusterExposure, ExposedListener, Power};
use diagnosis::text::escape;
use std::fmt::Write;

const TITLES: [&str; 5] = ["Severity", "Check", "Problem", "Impact", "Remedy"];
const LISTENER_TITLES: [&str; 7] =
    ["Listener", "TLS", "Read", "Write", "Administer", "Node", "Address"];

/// Formats the report: two lines per finding, followed by the listeners and a summary line.
/// `escape_finding` escapes the text of a finding.
pub(crate) fn report(
    format: Format,
    report: &DoctorReport,
    escape_finding: fn(&str) -> String,
) -> Vec<u8> {
    let row = |(check, finding): &(&str, Finding)| {
        let Finding { severity, problem, impact, hint } = finding.clone();
        [severity.word().to_owned(), (*check).to_owned(), problem, impact, hint]
    };
    let rows: Vec<_> = report.findings.iter().map(row).collect();
    let listeners = report.exposure.as_ref().map(|it| exposure(format, it)).unwrap_or_default();
    let summary = escape(&report.summary());
    match format {
        Format::Lines(Lines::Json) => json(report, &Table::new(TITLES, rows)).line(),
        Format::Lines(Lines::Simple) => {
            let mut out = String::new();
            for [severity, _, problem, impact, hint] in &rows {
                let [problem, impact, hint] = [problem, impact, hint].map(|it| escape_finding(it));
                let _ = writeln!(out, "{severity:<8} {problem}: {impact}\n         try: {hint}");
            }
            let gap = if rows.is_empty() { "" } else { "\n" };
            format!("{out}{gap}{listeners}{summary}\n").into_bytes()
        }
        Format::Lines(Lines::Fields | Lines::Protobuf) | Format::Table => {
            let mut out = Table::new(TITLES, rows).print(format);
            out.extend(format!("{listeners}{summary}\n").into_bytes());
            out
        }
    }
}

fn listener_row(listener: &ExposedListener) -> [String; 7] {
    let ExposedListener { node, report, rights, .. } = listener;
    let list = |all: &[&str]| if all.is_empty() { "nothing".into() } else { all.join(", ") };
    [
        report.kind().as_str_name().to_lowercase(),
        listener.tls().into(),
        list(&rights.reads),
        list(&rights.writes),
        rights.administers.map_or("nothing", Power::word).into(),
        node.clone(),
        report.address.clone(),
    ]
}

/// Formats the listener table. Listeners that differ only in their member and address share a row.
fn exposure(format: Format, exposure: &ClusterExposure) -> String {
    const ALIKE: usize = 5;
    let mut merged: Vec<[String; 7]> = Vec::new();
    for row in exposure.listeners.iter().map(listener_row) {
        let Some(known) = merged.iter_mut().find(|it| it[..ALIKE] == row[..ALIKE]) else {
            merged.push(row);
            continue;
        };
        for (cell, new) in known.iter_mut().zip(row).skip(ALIKE) {
            if !cell.split(',').any(|it| it == new) {
                let _ = write!(cell, ",{new}");
            }
        }
    }
    let mut out = Vec::from_iter(exposure.summary().iter().map(|it| escape(it))).join("\n");
    if out.is_empty() {
        out.push_str("cannot determine whether the cluster is open or closed");
    }
    out.push('\n');
    if !merged.is_empty() {
        out.push_str("access without credentials:\n");
        out.push_str(&String::from_utf8_lossy(&Table::new(LISTENER_TITLES, merged).print(format)));
    }
    if exposure.listeners.iter().any(|it| it.rights.administers == Some(Power::OwnerOnly)) {
        out.push_str("owner only: the OS root user and the server's own user have full access\n");
    }
    if !exposure.unlisted.is_empty() {
        let names = escape(&exposure.unlisted.join(", "));
        let _ = writeln!(out, "no listener information was reported by {names}");
    }
    out + "\n"
}

/// Returns the unauthenticated access level for each API, as JSON.
pub(super) fn apis(exposure: &ClusterExposure) -> Json {
    let mut object = Object::default();
    for (api, access) in exposure.apis() {
        object = object.with(&api.to_string().to_lowercase(), access.word());
    }
    Json::Object(object)
}

/// Formats the report as JSON. Empty lists are included, so that scripts do not have to check for
/// missing fields.
fn json(report: &DoctorReport, findings: &Table) -> Object {
    let object = Object::default()
        .with("checks", report.checks)
        .with("findings", findings.json())
        .with("unknown", Json::list(report.unknown.iter().copied()));
    let Some(exposure) = &report.exposure else { return object };
    let listeners = Table::new(LISTENER_TITLES, exposure.listeners.iter().map(listener_row));
    object
        .with("access", exposure.word())
        .with("unauthenticated", apis(exposure))
        .with("listeners", listeners.json())
        .with("unlisted", Json::list(&exposure.unlisted))
}

#[cfg(test)]
mod tests {
    use super::*;
    use diagnosis::doctor::finding::Severity;

    fn found(severity: Severity) -> (&'static str, Finding) {
        let [problem, impact, hint] =
            ["n3 is silent", "it \"hurts\"", "start it"].map(String::from);
        ("members", Finding { severity, problem, impact, hint })
    }

    fn output(format: Lines, findings: Vec<(&'static str, Finding)>) -> String {
        let all =
            DoctorReport { checks: 9, findings, unknown: Vec::new(), remark: None, exposure: None };
        String::from_utf8(report(Format::Lines(format), &all, escape)).unwrap()
    }

    #[test]
    fn a_finding_shows_its_problem_impact_and_hint() {
        assert_eq!(output(Lines::Simple, Vec::new()), "9 checks, no problems found\n");
        let expected = "\
critical n3 is silent: it \"hurts\"
         try: start it

1 of 9 checks found a problem
";
        assert_eq!(output(Lines::Simple, vec![found(Severity::Critical)]), expected);
    }

    #[test]
    fn checks_without_data_are_named() {
        let unknown = vec!["clocks", "data"];
        let remark = Some("it rains".into());
        let report =
            DoctorReport { checks: 9, findings: Vec::new(), unknown, remark, exposure: None };
        let expected =
            "9 checks, no problems found so far; not enough data for: clocks, data; it rains";
        assert_eq!(report.summary(), expected);
    }

    #[test]
    fn doctor_report_is_printed_as_one_json_object() {
        let none = "{\"checks\":9,\"findings\":[],\"unknown\":[]}\n";
        assert_eq!(output(Lines::Json, Vec::new()), none);
        let one = output(Lines::Json, vec![found(Severity::Notice)]);
        let begins =
            r#"{"checks":9,"findings":[{"severity":"notice","check":"members","problem":"n3"#;
        assert!(one.starts_with(begins), "{one}");
    }
}
