//! What does it cost that data is spread over many shards?
//!
//! One cluster with two keyspaces that differ in nothing but their number of shards, and puts to one and
//! the other in turn: what the servers spend on a put may hardly grow with the groups that are active.

use crate::Outcome;
use crate::call::told;
use crate::cluster::{Cluster, Make};
use crate::figures::{Figures, Load};
use crate::options::Options;
use crate::peers::{bench, prepare};

const HELP: &str = "\
Usage: bench shards [--shards N] [--rounds N] [--seconds N] [--trimaran PROGRAM]

  --shards N   shards in the keyspace that is compared with a single-shard keyspace (200)
  --rounds N   rounds of puts for each keyspace (5)
  --seconds N  duration of each round (6)
";

/// How much more a put may cost.
const MOST: f64 = 1.2;

const ONE: Load = Load { to: "all", verb: "put", how: "one shard" };
const MANY: Load = Load { to: "all", verb: "put", how: "many shards" };

/// What is shown: name, where in the JSON of `bench load`.
const COLUMNS: [(&str, &str); 4] = [
    ("ops/s", "/per_second"),
    ("p50 µs", "/latency_us/p50"),
    ("p99 µs", "/latency_us/p99"),
    ("CPU µs/op", CPU),
];
const CPU: &str = "/cpu_us_per_operation/servers";

pub(crate) fn run(words: &[&str]) -> Outcome {
    let (mut shards, mut rounds, mut rest) = ("200", 5, Vec::new());
    for pair in words.chunks(2) {
        let &[flag, value] = pair else { return Err(HELP.to_string()) };
        match flag {
            "--shards" => shards = value,
            "--rounds" => rounds = value.parse().map_err(|_| HELP.to_string())?,
            "--seconds" | "--trimaran" => rest.extend([flag, value]),
            _ => return Err(HELP.to_string()),
        }
    }
    let options = Options::parse(&rest)?;
    let place = prepare(&options)?;
    let (make, dir) = (Make::Ours, place.dir.join("spread"));
    let cluster = Cluster::start(make, place.program(make), &dir)?;
    cluster.wait_until_it_serves(&place.trimaran)?;
    let (endpoints, pids) = (cluster.endpoints(), cluster.pids());
    for (name, count) in [("one", "1"), ("many", shards)] {
        let words = ["keyspace", "create", name, "--shards", count, "--endpoints", &endpoints];
        told(&place.trimaran, &words)?;
    }
    let mut figures = Figures::default();
    for round in 0..rounds {
        // Whoever is first finds a cooler machine: it is not always the same one.
        let order = if round % 2 == 0 { [ONE, MANY] } else { [MANY, ONE] };
        for load in order {
            let name = if load == ONE { "one" } else { "many" };
            let own = ["put", "--json", "--keyspace", name, "--endpoints", &endpoints];
            let own = own.into_iter().chain(["--pids", &pids]).map(ToString::to_string);
            let line = bench(own.chain(options.load(&[])).collect())
                .map_err(|why| format!("{why}\n{}", cluster.last_words()))?;
            figures.add(make, load, &line)?;
            println!("  {}", figures.last_line());
        }
    }
    print!("\n{}\n", table(&figures, shards));
    drop(cluster);
    std::fs::remove_dir_all(&dir).map_err(|why| format!("{}: {why}", dir.display()))
}

/// The medians, and how much of one shard's they are.
fn table(figures: &Figures, shards: &str) -> String {
    let mut text =
        format!("{:<11} {:>12} {:>12}", "median of", "1 shard", format!("{shards} shards"));
    for (name, path) in COLUMNS {
        let [one, many] = [ONE, MANY].map(|load| figures.median(Make::Ours, load, path));
        text.push_str(&format!("\n{name:<11} {one:>12.1} {many:>12.1}  {:.2}x", many / one));
        if path == CPU {
            let verdict = if many <= MOST * one { "met" } else { "NOT MET" };
            text.push_str(&format!(", at most {MOST:.2}x: {verdict}"));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_shards_stand_beside_one() {
        let mut figures = Figures::default();
        for (load, cpu) in [(ONE, 40), (MANY, 60)] {
            let line = format!(
                "{{\"per_second\":9,\"errors\":0,\"latency_us\":{{\"p50\":1,\"p99\":2}},\
                 \"cpu_us_per_operation\":{{\"servers\":{cpu},\"client\":4}}}}"
            );
            figures.add(Make::Ours, load, &line).expect("a run");
        }
        let table = table(&figures, "200");
        assert!(table.ends_with("1.50x, at most 1.20x: NOT MET"), "{table}");
    }

    #[test]
    fn what_is_not_understood_is_explained() {
        assert!(run(&["--fast", "1"]).is_err_and(|why| why.starts_with("Usage:")));
    }
}
