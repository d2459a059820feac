//! Formats the comparisons as a Markdown table, and names the worst rows.

use super::sample::{Comparison, Medians, Section, Unit, number};

pub(super) const HEADER: &str = "\
| row | workload | Trimaran | peer | ratio | CPU per operation | ratio | memory of a node | ratio |
|---|---|---|---|---|---|---|---|---|";

/// The line above the rows of a peer.
pub(super) fn heading(peer: &str) -> String {
    format!("| | **beside {peer}** | | | | | | | |")
}

/// One line for the workload, and one for each of its details.
pub(super) fn lines(row: &Comparison) -> String {
    let Some(((workload, first), details)) = row.figures.split_first() else {
        return format!("| `{}` | **FAILED** | | | | | | | |\n", row.name);
    };
    let [cpu, memory] = [row.cpu, row.memory].map(|medians| cells(medians, " · "));
    let first =
        format!("| `{}` | {workload} | {} | {cpu} | {memory} |\n", row.name, cells(*first, " | "));
    let detail = |(name, medians): &(String, Medians)| {
        format!("| | {name} | {} | | | | |\n", cells(*medians, " | "))
    };
    first + &details.iter().map(detail).collect::<String>()
}

/// Both values and their ratio, which is bold if Trimaran is behind.
fn cells(medians: Medians, separator: &str) -> String {
    let [ours, theirs] = [medians.ours, medians.theirs].map(|value| medians.unit.format(value));
    let is_one_cell = !separator.contains('|');
    let separator =
        if is_one_cell && (ours.is_empty() || theirs.is_empty()) { "" } else { separator };
    let ratio = match medians.ratio() {
        ratio if ratio.is_nan() => String::new(),
        ratio if ratio > 1.0 => format!("**{ratio:.2}**"),
        ratio if medians.unit == Unit::PerSecond => {
            format!("{ratio:.2} = 1/{}", number(1.0 / ratio))
        }
        ratio => format!("{ratio:.2}"),
    };
    format!("{ours}{separator}{theirs} | {ratio}")
}

/// A list item that names the rows with the highest ratios of time, CPU time and memory.
pub(super) fn worst_rows(section: &Section) -> String {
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
        worst => format!("- The worst ratios beside {}: {worst}.\n", section.peer),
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
    fn a_row_shows_medians_and_marks_where_trimaran_is_behind() {
        let row = row("put", &[(1.0, 3.0), (4000.0, 3.0), (9000.0, 3.0)], &[(1000.0, 2.0)]);
        assert_eq!(
            lines(&row),
            "| `put` | puts | 4,000/s | 1,000/s | 0.25 = 1/4.00 |  |  | 50.0 MiB · 50.0 MiB | 1.00 |\n\
             | | p99 | 3.00 ms | 2.00 ms | **1.50** | | | | |\n"
        );
    }

    #[test]
    fn the_worst_row_may_be_a_detail_and_is_never_a_failed_one() {
        let (slow, late) =
            (row("a", &[(1.0, 1.0)], &[(2.0, 1.0)]), row("b", &[(9.0, 3.0)], &[(1.0, 1.0)]));
        let failed = row("c", &[], &[]);
        assert!(lines(&failed).contains("FAILED"));
        let section = Section { peer: "etcd".into(), rows: vec![slow, late, failed] };
        assert!(worst_rows(&section).contains("time 3.00 (`b`, p99), memory 1.00"));
    }
}
