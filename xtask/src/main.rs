//! Dispatches the development tasks of this workspace, such as `verify` (checks) and `fix` (automatic fixes).

mod advisories;
mod built;
mod docs;
mod etcd;
mod explore;
mod fix;
mod interop;
mod killed;
mod licences;
mod metadata;
mod mutants;
mod partitions;
mod protocols;
mod shell;
mod soak;
mod spdx;
mod swarm;
mod tidy;
mod traces;
mod verify;

use std::process::ExitCode;

const HELP: &str = "\
Development tasks for this repository.

Usage: cargo xtask <COMMAND>

  verify [--except] [STEP]...
                       read-only checks: format, tidy, licences, advisories, clippy, bench,
                       cores, tests; stops at the first failure and prints how to reproduce it
  fix                  applies formatting and automatic lint fixes, and updates transcripts
  tidy                 repository rules: crate dependencies, import cycles, sizes, banned
                       calls, invariants, banned words
  protos               generates the Rust code for the .proto files (crates/proto/generated)
  licences             checks the licences of everything that is linked or built
  advisories [--update DIR]
                       checks dependencies for known vulnerabilities, offline; `--update`
                       first imports advisories from a clone of the RustSec database
  docs [FILE]...       runs the `console` blocks of README.md, docs/guides, and
                       simulator.md, protocols.md and placement.md in docs
  mutants [--write] [NAME]...
                       checks that the simulator, the explorer or the crates' tests detect
                       every deliberate bug, or the named ones; `--write` records which
                       runs detected them, so that the next check starts there
  protocols [CRATE]... runs the tests of node, server and cli under Multi-Paxos and Zab
  traces               checks that a seed gives the same run in debug and release builds
  explore [WORLD]...   model-checks the production code with three replicas; prints what was
                       covered and what was not. `paxos` selects all start states (worlds)
                       of a protocol, `paxos/parted` selects one
  partitions [--seeds A..B]
                       simulates partial partitions: whether and how fast the cluster settles
  interop              runs third-party clients against our servers: etcdctl, compared with
                       our commands, and the crate etcd-client; needs PyPI the first time
  soak --minutes N       runs a mixed load on real processes and kills them; fails if memory,
                         files, threads, metrics, disk use or latency grow
  soak WHAT [--times N]  other long runs: `failover`, `stop` and `torture` on real processes,
                         `sim` with many seeds
  swarm --minutes M      runs many simulator seeds, or `--seeds A..B`; prints one table
  help                 this page

Examples:
  cargo xtask verify              what reviewers and CI run
  cargo xtask verify tidy clippy  only these steps
  cargo xtask fix                 then read the diff, then commit
  cargo xtask docs README.md      only this file's commands
";

/// The result of a task. Details of an error are in the text or have already been printed.
type Outcome = Result<(), String>;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    match run(&words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(fault) => {
            eprintln!("{fault}");
            ExitCode::FAILURE
        }
    }
}

fn run(words: &[&str]) -> Outcome {
    match words {
        [] | ["help" | "--help" | "-h"] => {
            print!("{HELP}");
            Ok(())
        }
        ["verify", steps @ ..] => verify::run(steps),
        ["fix"] => fix::run(),
        ["tidy"] => tidy::run(),
        ["protos"] => tidy::protos::generate(),
        ["advisories"] => advisories::run(),
        ["advisories", "--update", database] => advisories::update(database),
        ["licences"] => licences::run(),
        ["docs", files @ ..] => docs::run(files),
        ["mutants", names @ ..] => mutants::run(names),
        ["traces"] => traces::run(),
        ["protocols", crates @ ..] => protocols::run(crates),
        ["explore", worlds @ ..] => explore::run(worlds),
        ["partitions", words @ ..] => partitions::run(words),
        ["interop"] => interop::run(),
        ["soak", words @ ..] => soak::run(words),
        ["swarm", words @ ..] => swarm::run(words),
        other => Err(format!("xtask does not know `{}`\n\n{HELP}", other.join(" "))),
    }
}
