//! Runs many simulations, for a duration or for a range of seeds.

use crate::Outcome;
use crate::shell::{self, Program};

const HELP: &str = "\
Usage: cargo xtask swarm --minutes M | --seeds A..B [--jobs N] [--from SEED] [--results FILE]
                         [--protocol raft|paxos|zab] [--theme shards|users|far|wan]
                         [--network tcp|lossy]

  --minutes  runs the simulator for this long, starting at seed 1000000 (--from), two seeds
             at a time (--jobs). Ends with one table: checked requests, faults by kind, the
             expected totals for this number of seeds, coverage marks, rates, and the
             command that replays each failed seed
  --seeds    the same for these seeds. With 100000 or more, it also fails if a total is too low
  --results  appends a line to a file: commit, seeds, operations, faults, trace, result
";

const KNOWN: &[&str] = &[
    "--minutes",
    "--seeds",
    "--jobs",
    "--from",
    "--results",
    "--protocol",
    "--theme",
    "--network",
];

/// Has the crate `sim` do it.
pub(crate) fn run(asked: &[&str]) -> Outcome {
    let known = asked.iter().step_by(2).all(|flag| KNOWN.contains(flag));
    if asked.is_empty() || asked.len() % 2 == 1 || !known {
        return Err(HELP.into());
    }
    let commit = shell::output(&["git", "rev-parse", "--short=12", "HEAD"]);
    let commit = commit.unwrap_or_else(|_| "unknown".into());
    let mut words = vec!["cargo", "run", "--profile=dist", "--quiet", "-p", "sim", "--"];
    words.extend(asked);
    words.extend(["--commit", commit.trim()]);
    Program { env: &[], words: &words }.run()
}

#[cfg(test)]
mod tests {
    use super::run;

    #[test]
    fn what_is_not_known_is_explained() {
        for words in [&[][..], &["--minutes"][..], &["--dance", "1"][..]] {
            assert!(run(words).is_err_and(|why| why.contains("Usage: cargo xtask swarm")));
        }
    }
}
