//! Runs the soak tests: long versions of tests that `cargo test` runs briefly.

use crate::Outcome;
use crate::protocols::PROTOCOL;
use crate::shell::Program;

const HELP: &str = "\
Usage: cargo xtask soak --minutes N [--protocol raft|paxos|zab]
       cargo xtask soak <WHAT> [--times N] [--protocol raft|paxos|zab]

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
  chaos      N minutes with five nodes and twelve shards. Nodes are killed, frozen, restarted,
             drained, replaced, added and removed while clients increment their own keys and
             check every read (60). TRIMARAN_SOAK_SEED selects the faults
  outage     N kills and N freezes of a node that leads a third of twelve shards; measures how
             long each shard is unavailable (30)
  stutter    N minutes in which every process is repeatedly frozen for 80 ms. No shard may
             change its leader or move (10)
  sim        N simulator seeds beyond those of the tests (10000)
";

/// Runs one of the long runs.
pub(crate) fn run(words: &[&str]) -> Outcome {
    let (what, flags) = match words {
        ["--minutes", ..] => ("minutes", words),
        [what, flags @ ..] => (*what, flags),
        [] => return Err(HELP.into()),
    };
    let (mut times, mut protocol) = (None, "raft");
    for pair in flags.chunks(2) {
        match pair {
            ["--times", count] => times = Some(*count),
            ["--minutes", count] if what == "minutes" => times = Some(*count),
            ["--protocol", name @ ("raft" | "paxos" | "zab")] => protocol = name,
            _ => return Err(HELP.into()),
        }
    }
    let times = times.map(|it| it.parse::<u64>().map_err(|_| format!("--times {it}?\n\n{HELP}")));
    let times = times.transpose()?;
    let processes = |variable, test: &[&str], most: u64| {
        let times = times.unwrap_or(most).to_string();
        let words = ["cargo", "test", "--release", "-p", "cli", "--test"].iter().chain(test);
        let words: Vec<&str> = words.copied().chain(["--", "--nocapture"]).collect();
        Program { env: &[(variable, &times), (PROTOCOL, protocol)], words: &words }.run()
    };
    match what {
        "minutes" => processes("TRIMARAN_SOAK_MINUTES", &["soak"], 1),
        "failover" => processes("TRIMARAN_SOAK_TIMES", &["failover"], 20),
        "stop" => processes("TRIMARAN_SOAK_STOP", &["torture", "frozen_leader"], 20),
        "chaos" => processes("TRIMARAN_SOAK_CHAOS", &["chaos"], 60),
        "outage" => processes("TRIMARAN_SOAK_OUTAGE", &["outage", "every_shard"], 30),
        "stutter" => processes("TRIMARAN_SOAK_STUTTER", &["outage", "stutters"], 10),
        "torture" => processes("TRIMARAN_SOAK_TORTURE", &["torture", "promised"], 200),
        "sim" => sim(times.unwrap_or(10_000), protocol),
        other => Err(format!("soak does not know `{other}`\n\n{HELP}")),
    }
}

fn sim(seeds: u64, protocol: &str) -> Outcome {
    let seeds = seeds.to_string();
    let first = "1000000"; // far from the seeds that every `cargo test` runs
    Program {
        env: &[],
        words: &[
            "cargo",
            "run",
            "--release",
            "-p",
            "cli",
            "--",
            "sim",
            "run",
            "--seed",
            first,
            "--seeds",
            &seeds,
            "--protocol",
            protocol,
        ],
    }
    .run()
}

#[cfg(test)]
mod tests {
    use super::run;

    #[test]
    fn what_is_not_known_is_explained() {
        for words in [
            &[][..],
            &["dance"][..],
            &["torture", "--protocol", "pigeons"][..],
            &["sim", "--times", "many"][..],
            &["--minutes"][..],
        ] {
            assert!(run(words).is_err_and(|why| why.contains("Usage: cargo xtask soak")));
        }
    }
}
