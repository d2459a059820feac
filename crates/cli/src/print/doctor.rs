//! Formats the report of `doctor`.

use super::format::{Format, Lines};
use super::object::{Object, escaped};
use super::rows;
use diagnosis::doctor::finding::{DoctorReport, Finding, When};
use std::fmt::Write;

const TITLES: [&str; 5] = ["When", "Check", "What", "Why", "Do"];

/// Two lines for each finding, and one that sums up.
pub(crate) fn report(format: Format, report: &DoctorReport) -> Vec<u8> {
    let row = |(check, finding): &(&str, Finding)| {
        let Finding { when, what, why, remedy } = finding.clone();
        [word(when).to_owned(), (*check).to_owned(), what, why, remedy]
    };
    let rows: Vec<_> = report.findings.iter().map(row).collect();
    match format {
        Format::Lines(Lines::Json) => json(report, &rows).line(),
        Format::Lines(Lines::Simple) => {
            let mut out = String::new();
            for [when, _, what, why, remedy] in &rows {
                let _ = writeln!(out, "{when:<8} {what}: {why}\n         try: {remedy}");
            }
            let gap = if rows.is_empty() { "" } else { "\n" };
            format!("{out}{gap}{}\n", sum(report)).into_bytes()
        }
        Format::Lines(Lines::Fields) | Format::Table => {
            let mut out = rows::print(format, TITLES, &rows);
            out.extend(format!("{}\n", sum(report)).into_bytes());
            out
        }
    }
}

/// Empty lists are included, so that scripts need not test for them.
fn json(report: &DoctorReport, rows: &[[String; 5]]) -> Object {
    let list = |all: Vec<String>| format!("[{}]", all.join(","));
    let mut object = Object::default();
    object.raw("checks", &report.checks.to_string());
    object.raw("findings", &list(rows::objects(TITLES, rows).collect()));
    object.raw("unknown", &list(report.unknown.iter().map(|name| escaped(name)).collect()));
    object
}

const fn word(when: When) -> &'static str {
    match when {
        When::Now => "now",
        When::Soon => "soon",
        When::OneDay => "one day",
    }
}

fn sum(report: &DoctorReport) -> String {
    let DoctorReport { checks, unknown, remark, .. } = report;
    let mut out = match report.failed() {
        0 if unknown.is_empty() => format!("{checks} checks, all well"),
        0 => format!("{checks} checks, all well as far as can be seen"),
        1 => format!("1 of {checks} checks needs a look"),
        failed => format!("{failed} of {checks} checks need a look"),
    };
    if !unknown.is_empty() {
        let _ = write!(out, "; too little is known of: {}", unknown.join(", "));
    }
    if let Some(remark) = remark {
        let _ = write!(out, "; {remark}");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(when: When) -> (&'static str, Finding) {
        let [what, why, remedy] = ["n3 is silent", "it \"hurts\"", "start it"].map(String::from);
        ("members", Finding { when, what, why, remedy })
    }

    fn output(format: Lines, findings: Vec<(&'static str, Finding)>) -> String {
        let (checks, unknown, remark) = (9, Vec::new(), None);
        let all = DoctorReport { checks, findings, unknown, remark };
        String::from_utf8(report(Format::Lines(format), &all)).unwrap()
    }

    #[test]
    fn people_read_what_why_and_what_to_do() {
        assert_eq!(output(Lines::Simple, Vec::new()), "9 checks, all well\n");
        let expected = "\
now      n3 is silent: it \"hurts\"
         try: start it

1 of 9 checks needs a look
";
        assert_eq!(output(Lines::Simple, vec![found(When::Now)]), expected);
    }

    #[test]
    fn what_is_not_known_is_not_called_well() {
        let (unknown, remark) = (vec!["clocks", "data"], Some("it rains".into()));
        let report = DoctorReport { checks: 9, findings: Vec::new(), unknown, remark };
        let expected = "9 checks, all well as far as can be seen; too little is known of: clocks, data; it rains";
        assert_eq!(sum(&report), expected);
    }

    #[test]
    fn scripts_read_one_object() {
        let none = "{\"checks\":9,\"findings\":[],\"unknown\":[]}\n";
        assert_eq!(output(Lines::Json, Vec::new()), none);
        let one = output(Lines::Json, vec![found(When::OneDay)]);
        let begins = r#"{"checks":9,"findings":[{"when":"one day","check":"members","what":"n3"#;
        assert!(one.starts_with(begins), "{one}");
    }
}
