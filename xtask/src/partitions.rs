//! Checks over many seeds that the cluster stabilizes under partial network partitions.

use crate::Outcome;
use crate::shell::Program;

const HELP: &str = "\
Usage: cargo xtask partitions [--seeds A..B] [--protocol raft|paxos|zab]

  Simulates each partial and one-way partition with 3 and 5 nodes. Within four election
  timeouts of the cut, there must be a stable leader and an acknowledged write. Prints a
  table. The default is seeds 0..1000 under Raft.
";

/// Runs the seeds of every shape.
pub(crate) fn run(words: &[&str]) -> Outcome {
    let (mut seeds, mut protocol) = ("0..1000", "raft");
    for pair in words.chunks(2) {
        match pair {
            ["--seeds", range] if range.contains("..") => seeds = range,
            ["--protocol", name @ ("raft" | "paxos" | "zab")] => protocol = name,
            _ => return Err(HELP.into()),
        }
    }
    Program {
        env: &[("TRIMARAN_SEEDS", seeds), ("TRIMARAN_PROTOCOL", protocol)],
        words: &["cargo", "test", "-p", "sim", "--test", "partitions", "--", "--nocapture"],
    }
    .run()
}

#[cfg(test)]
mod tests {
    use super::run;

    #[test]
    fn what_is_not_known_is_explained() {
        for words in [&["dance"][..], &["--seeds", "many"][..], &["--seeds"][..]] {
            assert!(run(words).is_err_and(|why| why.contains("Usage: cargo xtask partitions")));
        }
    }
}
