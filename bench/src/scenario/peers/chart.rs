//! Measures throughput, CPU time and failover beside etcd, and draws them as one SVG chart.

use super::LOADS;
use crate::harness::cluster::{Cluster, System};
use crate::harness::results::{CPU, Metric, Results, THROUGHPUT, median, rotated};
use crate::harness::setup::{Setup, work_dir};
use crate::harness::svg::{WIDTH, bar, page, text};
use crate::load::stats::report::machine;
use crate::scenario::failover::outage_ms;
use clap::value_parser;
use rustix::process::Signal;
use std::path::PathBuf;
use std::process::Command;
use time::OffsetDateTime;
use xtask::{Result, shell};

const TITLE: &str = "Trimaran and etcd: three nodes each, every write synced to disk";
const SYSTEMS: [System<'static>; 2] = [System::Trimaran, System::Etcd];
/// The name and the colour of each of [`SYSTEMS`].
const BARS: [(&str, &str); 2] = [("Trimaran", "#2a83b5"), ("etcd", "#8a8a8a")];

const TOP: f64 = 44.0;
const PANEL_HEIGHT: f64 = 92.0;
const LINE: f64 = 25.0;
/// The room for a system's name, and the length of the longer bar of a panel.
const NAME_WIDTH: f64 = 70.0;
const BAR_WIDTH: f64 = 270.0;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Where to write the chart [default: target/bench/etcd.svg]
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Number of runs of each system, and of faults of each kind
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..=100))]
    pairs: u64,
    /// Duration of each run
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u64).range(1..=3600))]
    seconds: u64,
}

/// One figure of both systems.
struct Panel {
    title: &'static str,
    /// Which way is better: "more" or "less".
    better: &'static str,
    /// What follows each value.
    unit: &'static str,
    /// In the order of [`SYSTEMS`].
    values: [f64; 2],
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let footer = footer(setup, args)?;
    let results = measure_loads(setup, args)?;
    let [(put, ..), (get, ..), ..] = LOADS;
    let of = |load: &str, metric: Metric| SYSTEMS.map(|it| results.median(it.name(), load, metric));
    let killed = measure_outages(setup, args, Signal::KILL)?;
    let frozen = measure_outages(setup, args, Signal::STOP)?;
    let panels = [
        ("Puts", "more", "per second", of(put, THROUGHPUT)),
        ("Linearizable gets", "more", "per second", of(get, THROUGHPUT)),
        ("CPU time of all nodes per put", "less", "µs", of(put, CPU)),
        ("CPU time of all nodes per get", "less", "µs", of(get, CPU)),
        ("Write outage, leader killed (kill -9)", "less", "ms", killed),
        ("Write outage, leader frozen (SIGSTOP)", "less", "ms", frozen),
    ];
    let panels = panels.map(|(title, better, unit, values)| Panel { title, better, unit, values });
    let path = args.svg.clone().unwrap_or(work_dir()?.join("etcd.svg"));
    let chart = draw(&panels, &footer);
    std::fs::write(&path, chart).map_err(|why| format!("{}: {why}", path.display()))?;
    println!("The chart is {}", path.display());
    Ok(())
}

/// Runs the first two loads of `bench peers`. A failed request is an error, because the chart does not show it.
fn measure_loads(setup: &Setup, args: &Args) -> Result<Results> {
    let mut results = Results::default();
    for round in 0..args.pairs as usize {
        for &system in rotated(&SYSTEMS, round) {
            let cluster = Cluster::start(setup, system)?;
            for &(name, load, _) in LOADS.iter().take(2) {
                let report = cluster.load(&format!("{load} --seconds {}", args.seconds))?;
                if report.errors > 0 {
                    return Err(format!("requests to {} failed\n{report}", system.name()).into());
                }
                results.add(system.name(), name, report);
            }
        }
    }
    Ok(results)
}

/// The median write outage of each system after its leader gets this signal, in milliseconds.
fn measure_outages(setup: &Setup, args: &Args, signal: Signal) -> Result<[f64; 2]> {
    let mut medians = [0.0; 2];
    for (system, result) in SYSTEMS.into_iter().zip(&mut medians) {
        let mut cluster = Cluster::start(setup, system)?;
        let outages = (0..args.pairs).map(|_| outage_ms(&mut cluster, signal));
        let outages = outages.collect::<Result<Vec<f64>>>()?;
        println!("  {}, {signal:?}: write outages of {outages:.1?} ms", system.name());
        *result = median(outages);
    }
    Ok(medians)
}

/// Says what is measured, where, when and by which command.
fn footer(setup: &Setup, args: &Args) -> Result<[String; 3]> {
    let Args { pairs, seconds, .. } = args;
    let version = shell::capture(Command::new(setup.etcd()?).arg("--version"))?;
    let version = version.lines().next().and_then(|line| line.rsplit(' ').next());
    let version = version.ok_or("etcd prints no version")?;
    let machine = machine().unwrap_or_else(|| "unknown".into());
    let date = OffsetDateTime::now_utc().date();
    Ok([
        format!("Medians of {pairs} runs, 256 clients, values of 256 bytes, etcd {version}."),
        format!("The nodes and the load generator share one machine: {machine}."),
        format!("Measured on {date} by: bench chart --pairs {pairs} --seconds {seconds}"),
    ])
}

/// Two panels in each row. Each panel has its own scale, which begins at zero.
fn draw(panels: &[Panel], footer: &[String]) -> String {
    let mut content = String::new();
    let mut y = TOP;
    for row in panels.chunks(2) {
        for (panel, x) in row.iter().zip([12.0, WIDTH / 2.0 + 6.0]) {
            content += &draw_panel(panel, x, y);
        }
        y += PANEL_HEIGHT;
    }
    for line in footer {
        content += &text("s", 12.0, y, line);
        y += 18.0;
    }
    page(TITLE, y + 12.0, &content)
}

fn draw_panel(panel: &Panel, x: f64, mut y: f64) -> String {
    let Panel { title, better, unit, values } = panel;
    let longest = values.iter().copied().fold(f64::MIN_POSITIVE, f64::max);
    // Long units need more room behind the bar.
    let room = if unit.len() > 3 { BAR_WIDTH - 40.0 } else { BAR_WIDTH };
    let mut content = text("b", x, y, &format!("{title}: {better} is better"));
    for (&value, (name, colour)) in values.iter().zip(BARS) {
        y += LINE;
        let (left, width) = (x + NAME_WIDTH, (room * value / longest).max(1.0));
        content += &text("", x, y, name);
        content += &bar(colour, left, y, width);
        content += &text("", left + width + 6.0, y, &format!("{} {unit}", grouped(value)));
    }
    content
}

/// A whole number with commas between its thousands.
fn grouped(value: f64) -> String {
    match value.round() as u64 {
        whole @ 0..1000 => whole.to_string(),
        whole => format!("{},{:03}", grouped((whole / 1000) as f64), whole % 1000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_proportional_and_show_their_values() {
        let panel = Panel { title: "Outage", better: "less", unit: "ms", values: [105.0, 1050.0] };
        let chart = draw(&[panel], &["R&D".to_string()]);
        for wanted in ["width=\"27.0\"", "width=\"270.0\"", ">105 ms<", ">1,050 ms<", "R&amp;D"] {
            assert!(chart.contains(wanted), "{wanted} is not in {chart}");
        }
    }
}
