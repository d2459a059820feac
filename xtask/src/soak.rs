//! Long-running simulations and soak tests. `cargo xtask test` runs short versions of the same
//! tests.

use crate::test_binaries::PROTOCOL;
use std::collections::BTreeMap;
use xtask::{Result, etcd, shell};

const SOAK_HELP: &str = "\
Usage: cargo xtask soak --minutes N [--protocol raft|paxos|zab]
       cargo xtask soak <TEST> [--times N] [--protocol raft|paxos|zab]

  --minutes  Run a mixed workload against three nodes for N minutes, alternately killing two of
             them. Fails if the third node's memory, threads, open files, metric series or disk
             usage keep growing. Runs of 10 minutes or more also fail if put latency keeps growing

Tests:
  failover   Kill the leader with SIGKILL under write load, N times. Every acknowledged write
             must survive, and writes must resume within one second [default: 20]
  stop       Pause the leader of a three-node cluster with SIGSTOP, N times. Writes must resume
             within 2.5 seconds [default: 20]
  torture    Kill or pause a node N times, picking the leader half of the time, while checking
             watches, compactions, leases and the data read at each revision. With 20 or more
             rounds, the test fails unless it covered compactions, watch resumption, leases and
             checkpoints. With 100 or more, it must also cover installing a checkpoint from
             another node [default: 200]
  chaos      Run nine encrypted nodes with twelve shards for N minutes. Nodes are killed, paused,
             restarted, drained, replaced, added and removed while clients increment their own
             keys and verify every read [default: 60]
  growth     Grow a three-zone cluster to N nodes under a verified workload, permanently remove
             one zone, wait for the cluster to recover, and shrink it to five nodes [default: 30]
  outage     Kill and pause a node that leads four of twelve shards, N times each, and measure
             how long each shard is unavailable [default: 30]
  stutter    Repeatedly pause every node for 80 ms, for N minutes. No shard may change its leader
             or move to another node [default: 10]

Set TRIMARAN_SOAK_SEED to choose the random seed for the faults in `torture` and `chaos`.
";

const SWARM_HELP: &str = "\
Usage: cargo xtask swarm --minutes M | --seeds A..B [--jobs N] [--from SEED] [--results FILE]
                         [--protocol raft|paxos|zab] [--theme NAME] [--network tcp|lossy]

  Runs the simulator on many seeds and prints a summary. The summary shows the number of checked
  requests, faults by kind, the expected totals for the number of seeds, coverage marks, rates,
  and the command to replay each failed seed.

  --minutes  Run for this many minutes
  --seeds    Run this range of seeds. With 100000 or more seeds, also fail if a total is lower
             than expected
  --from     The first seed to run with --minutes [default: 1000000]
  --theme    The workload and faults; `trimaran sim run --help` lists them [default: by seed]
  --jobs     The number of seeds to run in parallel [default: 2]
  --results  Append the commit, seeds, operations, faults, trace hash and result to this file
";

const PARTITIONS_HELP: &str = "\
Usage: cargo xtask partitions [--seeds A..B] [--protocol raft|paxos|zab]

  Simulates every partial and one-way partition of 3-node and 5-node clusters, and prints a table
  of results. The cluster must have a stable leader and acknowledge a write within four election
  timeouts after the partition starts. By default, runs seeds 0..1000 with Raft.
";

const LIFECYCLE_HELP: &str = "\
Usage: cargo xtask lifecycle [--dialect NAME,…] [--steps N] [--seed S] [--program FILE]
                             [--tls off,on] [--jobs N] [--protocol raft|paxos|zab]

  Adds, promotes, moves, removes, wipes, replaces and kills members in random order, while a
  client verifies its writes. Each step starts as soon as the previous command has returned and
  the health probe passes.

  --dialect  The administration interfaces to test [default: trimaran,etcd,zookeeper,consul].
             Use real-etcd to run the etcd script against a real etcd cluster
  --steps    The number of steps for each dialect [default: 100]
  --seed     The random seed for choosing the steps [default: 1]
  --tls      Whether to use TLS between servers. Runs once for each value [default: off,on]
  --program  Test this trimaran binary, and build the tests without optimisation
  --jobs     The number of dialects to test in parallel [default: all]
";

const DIALECTS: &str = "trimaran,etcd,zookeeper,consul";
const REAL_ETCD: &str = "real-etcd";

/// The available soak tests, as tuples of name, environment variable for the run length, default
/// length, and test filter.
const TESTS: &[(&str, &str, &str, &str)] = &[
    ("--minutes", "TRIMARAN_SOAK_MINUTES", "1", "soak::steady"),
    ("failover", "TRIMARAN_SOAK_TIMES", "20", "failover::"),
    ("stop", "TRIMARAN_SOAK_STOP", "20", "torture::writes_resume"),
    ("torture", "TRIMARAN_SOAK_TORTURE", "200", "torture::client_history"),
    ("chaos", "TRIMARAN_SOAK_CHAOS", "60", "chaos::cluster_under_load"),
    ("growth", "TRIMARAN_SOAK_NODES", "30", "chaos::growth::"),
    ("outage", "TRIMARAN_SOAK_OUTAGE", "30", "outage::every_shard"),
    ("stutter", "TRIMARAN_SOAK_STUTTER", "10", "outage::short_pauses"),
];

pub(crate) fn run(args: &[&str]) -> Result {
    let (name, rest) = args.split_first().ok_or(SOAK_HELP)?;
    let (_, variable, default, test) = TESTS.iter().find(|it| it.0 == *name).ok_or(SOAK_HELP)?;
    let (length, args) = if *name == "--minutes" { (*name, args) } else { ("--times", rest) };
    let flags = parse(args, length).ok_or(SOAK_HELP)?;
    let length = flags.get(length).unwrap_or(default);
    length.parse::<u64>().map_err(|_| SOAK_HELP)?;
    let env = [(*variable, *length), (PROTOCOL, flags.get("--protocol").unwrap_or(&"raft"))];
    run_test(&env, "-p cli --features jemalloc", test)
}

pub(crate) fn lifecycle(args: &[&str]) -> Result {
    let flags =
        parse(args, "--dialect --steps --seed --tls --program --jobs").ok_or(LIFECYCLE_HELP)?;
    let number = |flag: &str, default: u64| match flags.get(flag) {
        Some(text) => text.parse().map_err(|_| LIFECYCLE_HELP),
        None => Ok(default),
    };
    let dialects: Vec<_> = flags.get("--dialect").unwrap_or(&DIALECTS).split(',').collect();
    let tls_modes: Vec<_> = flags.get("--tls").unwrap_or(&"off,on").split(',').collect();
    if !tls_modes.iter().all(|it| ["off", "on"].contains(it)) {
        return Err(LIFECYCLE_HELP.into());
    }
    let mut test = shell::command("cargo test -p cli --test suite");
    test.env("TRIMARAN_SOAK_STEPS", number("--steps", 100)?.to_string());
    test.env("TRIMARAN_SOAK_SEED", number("--seed", 1)?.to_string());
    test.env(PROTOCOL, flags.get("--protocol").unwrap_or(&"raft"));
    if let Some(program) = flags.get("--program") {
        let path = std::fs::canonicalize(program).map_err(|error| format!("{program}: {error}"))?;
        test.env("TRIMARAN_PROGRAM", path);
    } else {
        test.args(["--release", "--features", "jemalloc"]);
    }
    test.args(["--", "--ignored", "--exact", "--nocapture"]);
    test.arg(format!("--test-threads={}", number("--jobs", dialects.len() as u64)?));
    for dialect in &dialects {
        if *dialect != REAL_ETCD && !DIALECTS.split(',').any(|it| it == *dialect) {
            return Err(LIFECYCLE_HELP.into());
        }
        test.arg(format!("lifecycle::{}", lifecycle_test(dialect)));
    }
    if dialects.contains(&REAL_ETCD) && std::env::var_os("TRIMARAN_ETCD").is_none() {
        test.env("TRIMARAN_ETCD", etcd::install()?);
    }
    for mode in tls_modes {
        shell::execute(test.env("TRIMARAN_SOAK_TLS", mode))?;
    }
    Ok(())
}

fn lifecycle_test(dialect: &str) -> String {
    format!("random_steps_lose_nothing_with_{}", dialect.replace('-', "_"))
}

pub(crate) fn swarm(args: &[&str]) -> Result {
    let known = "--minutes --seeds --jobs --from --results --theme --network";
    parse(args, known).filter(|flags| !flags.is_empty()).ok_or(SWARM_HELP)?;
    let commit =
        shell::output("git rev-parse --short=12 HEAD").unwrap_or_else(|_| "unknown".into());
    let mut sim = shell::command("cargo run --profile=dist --quiet -p sim --features jemalloc --");
    shell::execute(sim.args(args).args(["--commit", commit.trim()]))
}

pub(crate) fn partitions(args: &[&str]) -> Result {
    let flags = parse(args, "--seeds").ok_or(PARTITIONS_HELP)?;
    let seeds = flags.get("--seeds").unwrap_or(&"0..1000");
    seeds.split_once("..").ok_or(PARTITIONS_HELP)?;
    let protocol = flags.get("--protocol").unwrap_or(&"raft");
    let env = [("TRIMARAN_SEEDS", *seeds), ("TRIMARAN_PROTOCOL", *protocol)];
    run_test(&env, "-p sim", "partitions::")
}

/// Runs a package's integration tests that match `filter`, in release mode. Returns an error if no
/// test matches.
fn run_test(env: &[(&str, &str)], package: &str, filter: &str) -> Result {
    let test = format!("cargo test --release {package} --test suite {filter} -- --include-ignored");
    shell::run(&[], &format!("cargo test --release {package} --test suite --no-run"))?;
    if !shell::output(&format!("{test} --list"))?.contains(": test") {
        return Err(format!("no test matches `{filter}`").into());
    }
    shell::run(env, &format!("{test} --nocapture"))
}

/// Parses `--flag value` pairs. Accepts `--protocol` and the space-separated flags in `known`, and
/// returns `None` for anything else.
fn parse<'a>(args: &[&'a str], known: &str) -> Option<BTreeMap<&'a str, &'a str>> {
    let flag = |pair: &[&'a str]| match *pair {
        [flag @ "--protocol", name @ ("raft" | "paxos" | "zab")] => Some((flag, name)),
        [flag, value] if known.split(' ').any(|it| it == flag) => Some((flag, value)),
        _ => None,
    };
    args.chunks(2).map(flag).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `cargo test` succeeds if its filter matches nothing, so a renamed test would otherwise go
    /// unnoticed.
    #[test]
    fn each_dialect_has_a_test() {
        let tests = shell::read("crates/cli/tests/suite/lifecycle/mod.rs").unwrap();
        for dialect in DIALECTS.split(',').chain([REAL_ETCD]) {
            assert!(tests.contains(&format!("fn {}()", lifecycle_test(dialect))), "{dialect}");
        }
    }

    #[test]
    fn invalid_arguments_print_the_usage() {
        for result in [
            run(&[]),
            run(&["dance"]),
            run(&["--minutes"]),
            run(&["torture", "--protocol", "pigeons"]),
            run(&["chaos", "--times", "many"]),
            lifecycle(&["--dialect", "etcd,chubby"]),
            lifecycle(&["--steps", "many"]),
            lifecycle(&["--tls", "maybe"]),
            swarm(&[]),
            swarm(&["--dance", "1"]),
            partitions(&["--seeds", "many"]),
        ] {
            assert!(result.unwrap_err().to_string().starts_with("Usage: cargo xtask"));
        }
    }
}
