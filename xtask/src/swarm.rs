//! Runs many simulations, for a duration or for a range of seeds.

use crate::Outcome;
use crate::shell::{self, Program};

const HELP: &str = "\
Usage: cargo xtask swarm --minutes M | --seeds A..B [--jobs N] [--from SEED] [--ledger FILE]
                         [--protocol raft|paxos|zab] [--theme shards|users|far|wan]
                         [--network tcp|lossy]

  --minutes  worlds of the simulator for so long, from seed 1000000 on unless --from says
             so, two at a time unless --jobs does. It ends with one table: what was judged,
             faults by kind, the totals that as many seeds should have, marks, rates, and
             the command that replays each seed that failed
  --seeds    the same for these seeds. With 100000 and more it also fails if a total is short
  --ledger   adds a line to a file: commit, seeds, operations, faults, trace, result
";

const KNOWN: &[&str] =
    &["--minutes", "--seeds", "--jobs", "--from", "--ledger", "--protocol", "--theme", "--network"];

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
