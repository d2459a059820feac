//! Long runs of the simulator, and of tests that `cargo xtask test` runs briefly.

use crate::test_binaries::PROTOCOL;
use std::collections::BTreeMap;
use xtask::{Result, etcd, shell};

const SOAK_HELP: &str = "\
Usage: cargo xtask soak --minutes N [--protocol raft|paxos|zab]
       cargo xtask soak <TEST> [--times N] [--protocol raft|paxos|zab]

  --minutes  a mixed load on three real processes, two of which are killed in turn. Fails
             if the third one's memory, threads, open files, metric series or disk use keep
             growing, or, in runs of 10 minutes or more, the put latency

  failover   N rounds of writes to real processes whose leader is killed with kill -9.
             Every acknowledged write must survive, and writes must resume within a
             second (20 rounds by default)
  stop       N rounds in which the leader of three processes is frozen with SIGSTOP.
             Writes must resume within 2.5 seconds in each (20)
  torture    N rounds of kill -9 or SIGSTOP of a node, the leader half of the time, with
             writers, readers, watchers, compactions and leases; their results are
             checked (200). TRIMARAN_SOAK_SEED selects the faults. With 20 rounds or more
             it fails if nothing was compacted, resumed, leased or checkpointed, and with
             100 if no checkpoint was installed from another node
  chaos      N minutes with nine encrypted nodes and twelve shards. Nodes are killed, frozen, restarted,
             drained, replaced, added and removed while clients increment their own keys and
             check every read (60). TRIMARAN_SOAK_SEED selects the faults
  growth     a cluster in three zones grows to N processes under checked load, loses a zone
             for good, repairs itself and shrinks to five (30)
  outage     N kills and N freezes of a node that leads a third of twelve shards; measures how
             long each shard is unavailable (30)
  stutter    N minutes in which every process is repeatedly frozen for 80 ms. No shard may
             change its leader or move (10)
";

const SWARM_HELP: &str = "\
Usage: cargo xtask swarm --minutes M | --seeds A..B [--jobs N] [--from SEED] [--results FILE]
                         [--protocol raft|paxos|zab] [--theme shards|users|far|wan|consistency|repair|zookeeper|consul|apis|impatient|health|startup|space|clients]
                         [--network tcp|lossy]

  --minutes  runs the simulator for this long, starting at seed 1000000 (--from), two seeds
             at a time (--jobs). Ends with one table: checked requests, faults by kind, the
             expected totals for this number of seeds, coverage marks, rates, and the
             command that replays each failed seed
  --seeds    the same for these seeds. With 100000 or more, it also fails if a total is too low
  --results  appends a line to a file: commit, seeds, operations, faults, trace, result
";

const PARTITIONS_HELP: &str = "\
Usage: cargo xtask partitions [--seeds A..B] [--protocol raft|paxos|zab]

  Simulates each partial and one-way partition with 3 and 5 nodes. Within four election
  timeouts of the cut, there must be a stable leader and an acknowledged write. Prints a
  table. The default is seeds 0..1000 under Raft.
";

const LIFECYCLE_HELP: &str = "\
Usage: cargo xtask lifecycle [--dialect NAME,…] [--steps N] [--seed S] [--program FILE]
                             [--tls off,on] [--jobs N] [--protocol raft|paxos|zab]

  Adds, promotes, moves, removes, empties, replaces and kills real processes in a random order,
  while a client checks its writes. The script acts at once on each reply and each green probe.

  --dialect  trimaran, etcd, zookeeper and consul (the default), or real-etcd, which runs the
             script of the dialect etcd on etcd itself
  --steps    the steps of each dialect (100)
  --seed     selects the steps (1)
  --tls      whether the servers use TLS between them; one run for each value (off,on)
  --program  tests this build of trimaran, and compiles only the unoptimised tests
  --jobs     how many dialects run at once (all)
";

const DIALECTS: &str = "trimaran,etcd,zookeeper,consul";
const REAL_ETCD: &str = "real-etcd";

/// Name, the variable that sets its length, the default length, and the filter that selects the test.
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

/// Runs the integration tests of a package that match `filter`, optimised. Fails if there is none.
fn run_test(env: &[(&str, &str)], package: &str, filter: &str) -> Result {
    let test = format!("cargo test --release {package} --test suite {filter} -- --include-ignored");
    shell::run(&[], &format!("cargo test --release {package} --test suite --no-run"))?;
    if !shell::output(&format!("{test} --list"))?.contains(": test") {
        return Err(format!("no test matches `{filter}`").into());
    }
    shell::run(env, &format!("{test} --nocapture"))
}

/// Parses flags with one value each: `--protocol` and those in `known`.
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

    /// A filter that selects no test would pass.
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
