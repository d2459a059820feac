//! Formats reports as JSON. Callers may add their own fields.

use crate::side_by_side::SideBySide;
use serde_json::{Map, Value, json};
use sim::record::Violation;
use sim::record::counts::Counts;
use sim::run::report::{Marks, Report, VERSION};
use sim::swarm::SwarmReport;

/// Formats the report of one seed.
#[must_use]
pub fn report(report: &Report) -> Value {
    let rest = json!({
        "seed": report.seed,
        "trace": format!("{:016x}", report.trace),
        "passed": report.passed(),
        "violations": violations(&report.violations),
    });
    object(rest, &report.counts, &report.marks)
}

/// Formats the reports of one seed under several protocols.
#[must_use]
pub fn side_by_side(side_by_side: &SideBySide) -> Value {
    let sides = side_by_side.reports.iter().zip(side_by_side.figures()).map(|(side, figures)| {
        let protocol = side.params.protocol.name();
        json!({ "protocol": protocol, "figures": figures.json(), "report": report(side) })
    });
    json!({
        "version": VERSION,
        "passed": side_by_side.passed(),
        "figures_until_us": side_by_side.until.as_micros() as u64,
        "protocols": sides.collect::<Vec<_>>(),
    })
}

/// Formats the report of a swarm.
#[must_use]
pub fn swarm(report: &SwarmReport) -> Value {
    let failed = report.failed.iter();
    let failed =
        failed.map(|(seed, found)| json!({ "seed": seed, "violations": violations(found) }));
    let rest = json!({
        "from": report.seeds.start,
        "to": report.seeds.end,
        "trace": format!("{:016x}", report.trace),
        "passed": report.passed(),
        "self_test": report.self_test.caught(),
        "failed": failed.collect::<Vec<_>>(),
    });
    object(rest, &report.counts, &report.marks)
}

/// Adds the fields of `more` to a report.
#[must_use]
pub fn with(report: Value, more: Value) -> Value {
    match (report, more) {
        (Value::Object(mut report), Value::Object(more)) => {
            report.extend(more);
            report.into()
        }
        (report, _) => report,
    }
}

/// Adds the fields that single runs and swarms share.
fn object(object: Value, counts: &Counts, marks: &Marks) -> Value {
    let counted = counts.all().into_iter().map(|(name, count)| (name.to_owned(), json!(count)));
    let reached =
        marks.reached().into_iter().map(|(mark, count)| (mark.name().to_owned(), json!(count)));
    let never = marks.never().into_iter().map(|mark| mark.name());
    with(
        object,
        json!({
            "version": VERSION,
            "operations": counts.operations(),
            "faults": counts.faults(),
            "counts": counted.collect::<Map<_, _>>(),
            "reached": reached.collect::<Map<_, _>>(),
            "never_reached": never.collect::<Vec<_>>(),
        }),
    )
}

fn violations(violations: &[Violation]) -> Vec<String> {
    violations.iter().map(ToString::to_string).collect()
}
