//! How fast are we, beside the fastest that others use?
//!
//! Pairs of runs, ours and etcd's in turn, each on a fresh cluster of three
//! processes on this machine, under the same load by `bench load`. A pair
//! stands close together in time, so that what disturbs the machine disturbs
//! both; the medians of several pairs are what is compared. Nothing here is run
//! by a test or by the build machine: a figure needs a machine of its own.

use crate::cluster::{Cluster, Make};
use crate::figures::{Figures, Load};
use crate::options::Options;
use crate::shell::{self, Program};
use crate::{Outcome, bars, etcd};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const BUILD: Program =
    Program { env: &[], words: &["cargo", "build", "--profile=dist", "--locked", "-p", "cli"] };

/// What is measured on each cluster, in this order: the load, and more words for
/// it. The first writes every key, so that each get finds one. Latencies are
/// compared in the open loops, where a server that pauses cannot hide it.
const LOADS: &[(Load, &[&str])] = &[
    (Load { to: "leader", verb: "put", how: "" }, &["--preload"]),
    (Load { to: "leader", verb: "get", how: "" }, &[]),
    (Load { to: "all", verb: "put", how: "" }, &[]),
    (Load { to: "all", verb: "get", how: "" }, &[]),
    (Load { to: "leader", verb: "put", how: "one client" }, ONE),
    (Load { to: "leader", verb: "get", how: "one client" }, ONE),
    (Load { to: "leader", verb: "put", how: "1,000/s" }, &["--rate", "1000"]),
    (Load { to: "leader", verb: "get", how: "1,000/s" }, &["--rate", "1000"]),
    (Load { to: "leader", verb: "put", how: "5,000/s" }, &["--rate", "5000"]),
    (Load { to: "leader", verb: "get", how: "5,000/s" }, &["--rate", "5000"]),
];

pub(crate) const ONE: &[&str] = &["--clients", "1", "--conns", "1"];

/// Where things are.
pub(crate) struct Place {
    pub(crate) trimaran: PathBuf,
    pub(crate) etcd: PathBuf,
    pub(crate) dir: PathBuf,
}

impl Place {
    pub(crate) fn program(&self, make: Make) -> &Path {
        match make {
            Make::Ours | Make::Speaks(_) => &self.trimaran,
            Make::Etcd => &self.etcd,
        }
    }
}

/// Builds, runs the pairs, prints the medians and writes everything down.
pub(crate) fn run(words: &[&str]) -> Outcome {
    let options = Options::parse(words)?;
    let place = prepare(&options)?;
    let (mut figures, begun) = (Figures::default(), Instant::now());
    let mut baseline = Figures::default();
    for pair in 1..=options.pairs {
        let mut order = vec![(Make::Ours, None), (Make::Etcd, None)];
        order.extend(options.baseline.as_ref().map(|it| (Make::Ours, Some(Path::new(it)))));
        // The first run finds a cooler machine, so the programs take turns.
        let first = (pair - 1) % order.len();
        order.rotate_left(first);
        for (make, older) in order {
            let name = older.map_or(make.name(), |_| "baseline");
            println!("bench peers: pair {pair} of {}: {name}", options.pairs);
            let tables: &mut [_] = match (make, older) {
                (Make::Etcd, _) => &mut [&mut figures, &mut baseline],
                (_, Some(_)) => &mut [&mut baseline],
                (_, None) => &mut [&mut figures],
            };
            one(&place, &options, make, older.unwrap_or(place.program(make)), tables)?;
        }
        println!("bench peers: {}", rest(begun.elapsed(), pair, options.pairs));
    }
    print!("\n{}\n{}", figures.table(), bars::table(&figures));
    if let Some(program) = &options.baseline {
        print!("\nthe baseline, {program}:\n{}", baseline.table());
    }
    let file = place.dir.join("peers.json");
    fs::write(&file, figures.json(&options.words()))
        .map_err(|why| format!("{}: {why}", file.display()))?;
    println!("all runs: {}", file.display());
    Ok(())
}

/// How long the other pairs will take, if they take as long as those so far.
fn rest(taken: Duration, done: usize, all: usize) -> String {
    let left = taken.as_secs() * (all.saturating_sub(done) as u64) / (done.max(1) as u64);
    format!("{done} of {all} pairs done, about {} min {} s left", left / 60, left % 60)
}

pub(crate) fn prepare(options: &Options) -> Result<Place, String> {
    let target = crate::target();
    let dir = target.join("bench");
    fs::create_dir_all(&dir).map_err(|why| format!("{}: {why}", dir.display()))?;
    let trimaran = match &options.trimaran {
        Some(path) => PathBuf::from(path),
        None => {
            println!("{}", BUILD.line());
            BUILD.run()?;
            target.join("dist/trimaran")
        }
    };
    let etcd = match &options.etcd {
        Some(path) => PathBuf::from(path),
        None => etcd::install(&target)?,
    };
    let version = shell::output(&[&etcd.display().to_string(), "--version"])?;
    println!("{}", version.lines().next().unwrap_or("etcd"));
    Ok(Place { trimaran, etcd, dir })
}

/// All loads on one fresh cluster, which is gone afterwards.
fn one(
    place: &Place,
    options: &Options,
    make: Make,
    program: &Path,
    tables: &mut [&mut Figures],
) -> Outcome {
    let dir = place.dir.join("run");
    let cluster = Cluster::start(make, program, &dir)?;
    cluster.wait_until_it_serves(&place.trimaran)?;
    for (load, more) in LOADS.iter().take(options.loads) {
        let (endpoints, pids) = (cluster.endpoints(), cluster.pids());
        let own =
            [load.verb, "--to", load.to, "--json", "--endpoints", &endpoints, "--pids", &pids];
        let brief = options.brief();
        let seconds: &[&str] = if load.how.is_empty() { &[] } else { &["--seconds", &brief] };
        let more = [*more, seconds].concat();
        let words = own.iter().chain(&more).map(|word| (*word).to_string());
        let line = bench(words.chain(options.load(&more)).collect())
            .map_err(|why| format!("{why}\n{}", cluster.last_words()))?;
        tables.iter_mut().try_for_each(|table| table.add(make, *load, &line))?;
        println!("  {}", tables.first().map(|table| table.last_line()).unwrap_or_default());
    }
    drop(cluster);
    fs::remove_dir_all(&dir).map_err(|why| format!("{}: {why}", dir.display()))
}

/// One run of the load: its line of JSON.
pub(crate) fn bench(words: Vec<String>) -> Result<String, String> {
    let program = std::env::current_exe().map_err(|why| format!("this program: {why}"))?;
    let done = Command::new(program)
        .arg("load")
        .args(&words)
        .stderr(Stdio::inherit())
        .output()
        .map_err(|why| format!("bench load: {why}"))?;
    if !done.status.success() {
        return Err(format!("`bench load {}` ended with {}", words.join(" "), done.status));
    }
    String::from_utf8(done.stdout).map_err(|_| "`bench load` prints no text".to_string())
}

#[cfg(test)]
mod tests {
    use super::rest;
    use std::time::Duration;

    #[test]
    fn the_rest_is_told_from_what_was_done() {
        let told = rest(Duration::from_secs(150), 2, 5);
        assert_eq!(told, "2 of 5 pairs done, about 3 min 45 s left");
        assert!(rest(Duration::from_secs(9), 5, 5).ends_with("about 0 min 0 s left"));
    }
}
