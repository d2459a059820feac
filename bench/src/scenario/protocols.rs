//! What does each protocol cost, beside Raft?
//!
//! Clusters of ours that differ in nothing but `--protocol`: the CPU of a put, in rounds
//! on fresh clusters in turn, and for how long no write is taken when the leader dies or
//! hangs.

use crate::Outcome;
use crate::cluster::{Cluster, Make};
use crate::failover;
use crate::figures::{Figures, Load};
use crate::options::Options;
use crate::peers::{Place, bench, prepare};

const HELP: &str = "\
Usage: bench protocols [--rounds N] [--seconds N] [--times N] [--trimaran PROGRAM]

  --rounds N   rounds of puts for each protocol (5); 0: none
  --seconds N  duration of each round (4)
  --times N    then kill the leader N times and freeze it N times, for each protocol (50); 0: none
";

/// Raft first: beside it stand the others.
const ALL: [Make; 3] = [Make::Speaks("raft"), Make::Speaks("paxos"), Make::Speaks("zab")];

const PUT: Load = Load { to: "leader", verb: "put", how: "" };

/// What is compared: name, where in the JSON of `bench load`, how much of Raft's is wanted.
const COLUMNS: [(&str, &str, Option<f64>); 4] = [
    ("ops/s", "/per_second", None),
    ("CPU µs/op", "/cpu_us_per_operation/servers", Some(1.10)),
    ("p50 µs", "/latency_us/p50", None),
    ("p99 µs", "/latency_us/p99", None),
];

/// What was asked for.
#[derive(Debug, PartialEq)]
struct Asked {
    rounds: usize,
    times: usize,
    rest: Vec<String>,
}

impl Asked {
    fn parse(words: &[&str]) -> Result<Self, String> {
        let mut asked =
            Self { rounds: 5, times: 50, rest: ["--seconds", "4"].map(String::from).into() };
        let mut words = words.iter();
        while let Some(flag) = words.next() {
            let value = words.next().ok_or_else(|| format!("{flag} needs a value\n\n{HELP}"))?;
            let number =
                || value.parse::<usize>().map_err(|_| format!("{flag} {value}?\n\n{HELP}"));
            match *flag {
                "--rounds" => asked.rounds = number()?,
                "--times" => asked.times = number()?,
                "--seconds" | "--trimaran" => {
                    asked.rest.extend([(*flag).to_string(), (*value).to_string()]);
                }
                _ => return Err(format!("what is {flag}?\n\n{HELP}")),
            }
        }
        Ok(asked)
    }
}

pub(crate) fn run(words: &[&str]) -> Outcome {
    let asked = Asked::parse(words)?;
    let rest: Vec<&str> = asked.rest.iter().map(String::as_str).collect();
    let options = Options::parse(&rest)?;
    let place = prepare(&options)?;
    let mut figures = Figures::default();
    for round in 0..asked.rounds {
        for turn in 0..ALL.len() {
            // Whoever is first finds a cooler machine: it is not always the same one.
            let Some(make) = ALL.get((round + turn) % ALL.len()).copied() else { continue };
            println!("round {} of {}: {}", round + 1, asked.rounds, make.name());
            puts(&place, &options, make, &mut figures)?;
        }
    }
    if asked.rounds > 0 {
        print!("\n{}\n", table(&figures));
    }
    if asked.times > 0 {
        print!("\n{}", failover::compare(&place, asked.times, &ALL)?);
    }
    Ok(())
}

/// Puts to the leader of one fresh cluster, which is gone afterwards.
fn puts(place: &Place, options: &Options, make: Make, figures: &mut Figures) -> Outcome {
    let dir = place.dir.join("speak");
    let cluster = Cluster::start(make, place.program(make), &dir)?;
    cluster.wait_until_it_serves(&place.trimaran)?;
    let (endpoints, pids) = (cluster.endpoints(), cluster.pids());
    let own = ["put", "--to", "leader", "--json", "--endpoints", &endpoints, "--pids", &pids];
    let words = own.iter().map(ToString::to_string).chain(options.load(&[]));
    let line = bench(words.collect()).map_err(|why| format!("{why}\n{}", cluster.last_words()))?;
    figures.add(make, PUT, &line)?;
    println!("  {}", figures.last_line());
    drop(cluster);
    std::fs::remove_dir_all(&dir).map_err(|why| format!("{}: {why}", dir.display()))
}

/// The medians, and how much of Raft's they are.
fn table(figures: &Figures) -> String {
    let mut text = format!("{:<11}", "median of");
    ALL.iter().for_each(|make| text.push_str(&format!(" {:>18}", make.name())));
    for (name, path, wanted) in COLUMNS {
        text.push_str(&format!("\n{name:<11}"));
        let of = |make| figures.median(make, PUT, path);
        let raft = of(Make::Speaks("raft"));
        for make in ALL {
            text.push_str(&format!(" {:>10.1} ({:.2}x)", of(make), of(make) / raft));
        }
        if let Some(most) = wanted {
            let met = ALL.iter().all(|make| of(*make) <= most * raft);
            let verdict = if met { "met" } else { "NOT MET" };
            text.push_str(&format!("  at most {most:.2}x: {verdict}"));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_asked_is_understood() {
        let asked = Asked::parse(&["--rounds", "2", "--seconds", "9"]).expect("it is clear");
        let rest = ["--seconds", "4", "--seconds", "9"].map(String::from).into();
        assert_eq!(asked, Asked { rounds: 2, times: 50, rest });
        for words in [&["--times"][..], &["--times", "many"], &["--fast", "1"]] {
            assert!(Asked::parse(words).is_err_and(|why| why.contains("Usage:")), "{words:?}");
        }
    }

    #[test]
    fn each_protocol_stands_beside_raft() {
        let mut figures = Figures::default();
        for (make, cpu) in ALL.into_iter().zip([40, 50, 42]) {
            let line = format!(
                "{{\"per_second\":9,\"errors\":0,\"latency_us\":{{\"p50\":1,\"p99\":2}},\
                 \"cpu_us_per_operation\":{{\"servers\":{cpu},\"client\":4}}}}"
            );
            figures.add(make, PUT, &line).expect("a run");
        }
        let table = table(&figures);
        let cpu = table.lines().find(|line| line.starts_with("CPU")).expect("a line");
        assert!(cpu.contains("50.0 (1.25x)") && cpu.ends_with("NOT MET"), "{table}");
    }
}
