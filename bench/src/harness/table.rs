//! Formats comparisons as Markdown tables, and summarizes the worst results.

use super::sample::{Comparison, Medians, Section, Unit};

/// Returns the header of the throughput and latency table.
pub(crate) fn header(peer: &str) -> String {
    format!("| row | workload | Trimaran | {peer} | ratio |\n|---|---|---|---|---|")
}

/// Formats one table row for the workload, plus one for each detail that was measured.
pub(crate) fn lines(row: &Comparison) -> String {
    let Some(((workload, first), details)) = row.figures.split_first() else {
        return format!("| `{}` | **FAILED** | | | |\n", row.name);
    };
    let first = format!("| `{}` | {workload} | {} |\n", row.name, cells(*first));
    let detail =
        |(name, medians): &(String, Medians)| format!("| | {name} | {} |\n", cells(*medians));
    let measured = details.iter().filter(|it| !(it.1.ours.is_nan() && it.1.theirs.is_nan()));
    first + &measured.map(detail).collect::<String>()
}

/// Formats the table of CPU time per operation and memory per node. Workloads without these
/// measurements are omitted.
pub(crate) fn resources(section: &Section) -> String {
    let peer = &section.peer;
    let header = format!(
        "| row | CPU, Trimaran | CPU, {peer} | ratio | memory, Trimaran | memory, {peer} | ratio |\n\
         |---|---|---|---|---|---|---|\n"
    );
    let is_measured = |row: &&Comparison| !(row.cpu.ours.is_nan() && row.cpu.theirs.is_nan());
    let line = |row: &Comparison| {
        format!("| `{}` | {} | {} |\n", row.name, cells(row.cpu), cells(row.memory))
    };
    match section.rows.iter().filter(is_measured).map(line).collect::<String>() {
        body if body.is_empty() => body,
        body => header + &body,
    }
}

/// Formats both values and their ratio. The ratio is bold if Trimaran performed worse.
fn cells(medians: Medians) -> String {
    let [ours, theirs] = [medians.ours, medians.theirs].map(|value| medians.unit.format(value));
    let ratio = match medians.ratio() {
        ratio if ratio.is_nan() => String::new(),
        ratio if ratio > 1.0 => format!("**{ratio:.2}**"),
        ratio => format!("{ratio:.2}"),
    };
    format!("{ours} | {theirs} | {ratio}")
}

/// Formats a Markdown list item with the workloads that have the worst time, CPU and memory ratios.
pub(crate) fn worst_rows(section: &Section) -> String {
    let mut all = Vec::new();
    for row in &section.rows {
        let name = format!("`{}`", row.name);
        let details =
            row.figures.iter().skip(1).map(|(it, medians)| (format!("{name}, {it}"), *medians));
        let own = row.figures.first().map(|it| it.1).into_iter().chain([row.cpu, row.memory]);
        all.extend(own.map(|medians| (name.clone(), medians)).chain(details));
    }
    let worst = |(what, units): (&str, &[Unit])| {
        let measured =
            all.iter().filter(|(_, it)| units.contains(&it.unit) && !it.ratio().is_nan());
        let (name, medians) = measured.max_by(|a, b| a.1.ratio().total_cmp(&b.1.ratio()))?;
        Some(format!("{what} {:.2} ({name})", medians.ratio()))
    };
    let kinds: [(_, &[_]); 3] = [
        ("time", &[Unit::PerSecond, Unit::Millis]),
        ("CPU", &[Unit::Micros]),
        ("memory", &[Unit::Mebibytes]),
    ];
    match kinds.into_iter().filter_map(worst).collect::<Vec<_>>().join(", ") {
        worst if worst.is_empty() => worst,
        worst => format!("- Worst ratios compared with {}: {worst}.\n", section.peer),
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::*;

    fn row(name: &'static str, ours: &[(f64, f64)], theirs: &[(f64, f64)]) -> Comparison {
        let sample = |&(rate, p99): &(f64, f64)| {
            Sample::new("puts", Unit::PerSecond, rate)
                .with("p99", Unit::Millis, p99)
                .with_memory(50.0)
        };
        Comparison::of(name, &[ours, theirs].map(|runs| runs.iter().map(sample).collect()))
    }

    #[test]
    fn a_row_shows_medians_and_highlights_worse_results() {
        let row = row("put", &[(1.0, 3.0), (4000.0, 3.0), (9000.0, 3.0)], &[(1000.0, 2.0)]);
        assert_eq!(
            lines(&row),
            "| `put` | puts | 4,000/s | 1,000/s | 0.25 |\n\
             | | p99 | 3.00 ms | 2.00 ms | **1.50** |\n"
        );
    }

    #[test]
    fn resource_table_omits_rows_without_cpu_time() {
        let mut put = row("put", &[(1.0, 1.0)], &[(1.0, 1.0)]);
        let kill = row("kill", &[], &[]);
        put.cpu = Medians { unit: Unit::Micros, ours: 50.0, theirs: 200.0 };
        let table = resources(&Section { peer: "etcd 3.7".into(), rows: vec![put, kill] });
        assert!(table.starts_with("| row | CPU, Trimaran | CPU, etcd 3.7 | ratio |"), "{table}");
        let last = "| `put` | 50.0 µs | 200 µs | 0.25 | 50.0 MiB | 50.0 MiB | 1.00 |\n";
        assert!(table.ends_with(last), "{table}");
    }

    #[test]
    fn worst_row_includes_detail_metrics_and_skips_failed_rows() {
        let slow = row("a", &[(1.0, 1.0)], &[(2.0, 1.0)]);
        let late = row("b", &[(9.0, 3.0)], &[(1.0, 1.0)]);
        let failed = row("c", &[], &[]);
        assert!(lines(&failed).contains("FAILED"));
        let section = Section { peer: "etcd".into(), rows: vec![slow, late, failed] };
        assert!(worst_rows(&section).contains("time 3.00 (`b`, p99), memory 1.00"));
    }
}
