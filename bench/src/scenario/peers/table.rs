//! Runs the sides of a comparison in turn, and prints their medians as rows of a Markdown table.
//!
//! Only the table goes to the standard output; single runs and errors go to the standard error.

use super::side::{Side, TRIMARAN};
use crate::harness::results::{Target, median};
use crate::load::stats::report::{Report, machine};
use std::time::Instant;
use xtask::Result;

/// A row's name, its unit with a leading space, and the target for Trimaran's median divided by the peer's.
pub(super) type Figure<'a> = (&'a str, &'a str, Option<Target>);

pub(super) struct Table {
    start: Instant,
    failures: usize,
}

impl Table {
    /// Prints the header.
    pub(super) fn new(peer: &str) -> Self {
        eprintln!("{}", machine().unwrap_or_default());
        println!("| | {TRIMARAN} | {peer} | ratio | target |\n|---|---|---|---|---|");
        Self { start: Instant::now(), failures: 0 }
    }

    /// Prints a row for each figure that `run` measures. After an error it prints none, and later rows still run.
    pub(super) fn measure<const N: usize>(
        &mut self,
        sides: &mut [Side],
        pairs: usize,
        figures: [Figure<'_>; N],
        mut run: impl FnMut(&mut Side) -> Result<[f64; N]>,
    ) {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        let name = figures.first().map_or("", |it| it.0);
        for _ in 0..pairs {
            for side in sides.iter_mut() {
                let result = run(side);
                let run = format!("{:>4} s  {name}, {}", self.start.elapsed().as_secs(), side.name);
                match result {
                    Ok(values) => {
                        eprintln!("{run}: {}", values.map(number).join("  "));
                        if side.name == TRIMARAN { &mut ours } else { &mut theirs }.push(values);
                    }
                    Err(error) => {
                        eprintln!("{run}: FAILED: {error}\n{}", side.cluster.log_tails());
                        self.failures += 1;
                        return;
                    }
                }
            }
            // The other side goes first in the next pair.
            sides.reverse();
        }
        for (at, figure) in figures.into_iter().enumerate() {
            let of = |runs: &[[f64; N]]| {
                median(runs.iter().filter_map(|it| it.get(at)).copied().collect())
            };
            println!("{}", row(figure, of(&ours), of(&theirs)));
        }
    }

    /// Fails if a row has failed.
    pub(super) fn finish(self) -> Result {
        match self.failures {
            0 => Ok(()),
            failures => Err(format!("{failures} of the measurements failed").into()),
        }
    }
}

/// The throughput and the servers' CPU time per operation. It logs that of the load generator.
pub(super) fn throughput_and_cpu(report: &Report) -> [f64; 2] {
    eprintln!("        the load generator used {:.1} µs per operation", report.client_cpu_us);
    [report.per_second, report.server_cpu_us]
}

fn row((name, unit, target): Figure<'_>, ours: f64, theirs: f64) -> String {
    let cell = |value: f64| if value.is_nan() { String::new() } else { number(value) + unit };
    let ratio = ours / theirs;
    let target = match target {
        Some(Target::AtLeast(limit)) if ratio < limit => format!("{limit}: **missed**"),
        Some(Target::AtMost(limit)) if ratio > limit => format!("{limit}: **missed**"),
        Some(Target::AtLeast(limit) | Target::AtMost(limit)) => limit.to_string(),
        None => String::new(),
    };
    let ratio = if ratio.is_nan() { String::new() } else { format!("{ratio:.2}") };
    format!("| {name} | {} | {} | {ratio} | {target} |", cell(ours), cell(theirs))
}

/// About three significant digits, or a whole number with separators.
fn number(value: f64) -> String {
    let whole = value.round() as u64;
    match whole {
        ..10 => format!("{value:.2}"),
        10..100 => format!("{value:.1}"),
        _ => count(whole),
    }
}

/// A whole number with separators.
pub(super) fn count(count: u64) -> String {
    match count {
        ..1000 => count.to_string(),
        _ => format!("{},{:03}", self::count(count / 1000), count % 1000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_says_whether_its_target_is_missed() {
        let (rate, cpu) = (Some(Target::AtLeast(3.0)), Some(Target::AtMost(0.2)));
        assert_eq!(
            row(("a", "", rate), 1_030_605.2, 8619.0),
            "| a | 1,030,605 | 8,619 | 119.57 | 3 |"
        );
        assert_eq!(
            row(("a", " µs", cpu), 43.5, 198.6),
            "| a | 43.5 µs | 199 µs | 0.22 | 0.2: **missed** |"
        );
        assert_eq!(row(("a", " ms", cpu), f64::NAN, 0.4), "| a |  | 0.40 ms |  | 0.2 |");
    }
}
