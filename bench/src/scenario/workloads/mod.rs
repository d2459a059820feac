//! Compares Trimaran with etcd, ZooKeeper and Consul on every workload, using each system's own
//! API. Produces result tables and a chart.
//!
//! Runs alternate between the two systems, so that noise on the machine affects both equally. The
//! tables are written to stdout. Progress, individual runs and errors are written to stderr.

mod chart;
mod consul;
pub(crate) mod curves;
mod etcd;
mod flags;
mod plot;
mod side;
mod suite;
mod zookeeper;

use crate::harness::results::rotated;
use crate::harness::sample::{Comparison, Sample, Section};
use crate::harness::setup::{Setup, work_dir};
use crate::harness::table;
use clap::builder::PossibleValuesParser;
use flags::Flags;
use side::Side;
use std::path::PathBuf;
use std::time::Instant;
use suite::{Clusters, Row, Stage, Suite};
use xtask::Result;

const SUITES: [&Suite; 3] = [&etcd::SUITE, &zookeeper::SUITE, &consul::SUITE];
/// This workload needs tens of gigabytes of disk space, so it only runs if it is named.
const ONLY_BY_NAME: &str = "large-store";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Workloads to run. Use etcd, zookeeper or consul to select all workloads for that system
    /// [default: all except large-store]
    #[arg(value_parser = names())]
    rows: Vec<String>,
    /// Output path for the chart [default: target/bench/workloads.svg]
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    #[command(flatten)]
    flags: Flags,
}

fn names() -> PossibleValuesParser {
    let of = |suite: &'static Suite| [suite.name].into_iter().chain(suite.rows().map(|row| row.0));
    SUITES.into_iter().flat_map(of).collect::<Vec<_>>().into()
}

impl Args {
    fn wants(&self, suite: &Suite, (name, _): &Row) -> bool {
        let is_named = |wanted: &str| self.rows.iter().any(|it| it == wanted);
        is_named(name) || *name != ONLY_BY_NAME && (self.rows.is_empty() || is_named(suite.name))
    }

    fn count_rows(&self, suite: &Suite) -> usize {
        suite.rows().filter(|row| self.wants(suite, row)).count()
    }

    fn footer(&self) -> [String; 3] {
        self.flags.footer(&[&["bench workloads".into()], &self.rows[..]].concat().join(" "))
    }
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let rows = SUITES.iter().map(|suite| args.count_rows(suite)).sum();
    let mut runner = Runner { setup, args, start: Instant::now(), row: 0, rows };
    let suites = SUITES.into_iter().filter(|suite| args.count_rows(suite) > 0);
    let sections = suites.map(|suite| runner.measure_suite(suite)).collect::<Result<Vec<_>>>()?;
    println!("{}\n", args.footer().join(" "));
    sections.iter().for_each(|section| print!("{}", table::worst_rows(section)));
    if args.flags.only.is_none() {
        let path = args.svg.clone().unwrap_or(work_dir()?.join("workloads.svg"));
        let chart = chart::draw(&sections, &args.footer());
        std::fs::write(&path, chart).map_err(|why| format!("{}: {why}", path.display()))?;
        eprintln!("wrote chart to {}", path.display());
    }
    let all = sections.iter().flat_map(|section| &section.rows);
    let failed: Vec<_> = all.filter(|row| row.has_failed()).map(|row| row.name).collect();
    if failed.is_empty() { Ok(()) } else { Err(format!("FAILED: {}", failed.join(" ")).into()) }
}

struct Runner<'a> {
    setup: &'a Setup,
    args: &'a Args,
    start: Instant,
    /// The number of the current workload. `rows` is the total number.
    row: usize,
    rows: usize,
}

/// The running clusters, first for Trimaran and then for the other system.
type Sides = [Option<Side>; 2];

impl Runner<'_> {
    /// Runs the selected workloads in a suite, printing each result as it completes. A failed
    /// workload does not stop the remaining ones.
    fn measure_suite(&mut self, suite: &Suite) -> Result<Section> {
        let peer = suite.peer_name(self.setup, &self.args.flags)?;
        println!("{}", table::header(&peer));
        let mut rows = Vec::new();
        for stage in suite.stages {
            let mut sides = Sides::default();
            for row in stage.rows.iter().filter(|row| self.args.wants(suite, row)) {
                self.row += 1;
                let runs = self.measure_row(stage, row, &mut sides).unwrap_or_else(|error| {
                    eprintln!("{} FAILED: {error}", self.progress(row));
                    sides = Sides::default();
                    Default::default()
                });
                let comparison = Comparison::of(row.0, &runs);
                print!("{}", table::lines(&comparison));
                rows.push(comparison);
            }
        }
        let section = Section { peer, rows };
        println!("\n{}", table::resources(&section));
        Ok(section)
    }

    fn measure_row(&self, stage: &Stage, row: &Row, sides: &mut Sides) -> Result<[Vec<Sample>; 2]> {
        let flags = &self.args.flags;
        let pairs = if stage.clusters == Clusters::Once { 1 } else { flags.pairs };
        let mut runs = [Vec::new(), Vec::new()];
        for pair in 0..pairs as usize {
            for &subject in rotated(&flags.subjects(), pair) {
                let slot = subject.pick(sides.each_mut());
                let side = match slot {
                    Some(side) => side,
                    None => slot.insert((stage.start)(self.setup, flags, flags.build(subject))?),
                };
                let sample = side.measure(|side| row.1(flags, side))?;
                eprintln!(
                    "{} pair {} of {pairs}, {}: {sample}",
                    self.progress(row),
                    pair + 1,
                    side.name
                );
                subject.pick(runs.each_mut()).push(sample);
                if stage.clusters != Clusters::Shared {
                    *slot = None;
                }
            }
        }
        Ok(runs)
    }

    fn progress(&self, (name, _): &Row) -> String {
        format!(
            "{:>4} s  workload {} of {}, {name}:",
            self.start.elapsed().as_secs(),
            self.row,
            self.rows
        )
    }
}

#[cfg(test)]
mod tests {
    use super::SUITES;
    use std::collections::BTreeSet;

    #[test]
    fn workload_names_are_unique() {
        let mut names = BTreeSet::from(SUITES.map(|suite| suite.name));
        for (name, _) in SUITES.iter().flat_map(|suite| suite.rows()) {
            assert!(names.insert(name), "{name}");
        }
    }
}
