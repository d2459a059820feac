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
The workbench of this repository.

Usage: cargo xtask <WORD>

  verify [--no-tests]  only reads: format, tidy, licences, advisories, clippy, tests;
                       stops at the first fault and prints how to repeat it
  fix                  writes: format, lints that apply themselves, transcripts
  tidy                 the walls of the house: arrows, circles, sizes, banned calls,
                       invariants, words
  protos               generates the Rust code of the .proto files (crates/api/generated)
  licences             the licences of everything that is linked or built
  advisories [--update DIR]
                       known vulnerabilities of dependencies, offline; `--update` takes
                       them from a clone of the RustSec database first
  docs [FILE]...       runs the `console` blocks of README.md, docs/guides and
                       the simulator.md, protocols.md and placement.md of docs
  mutants [--write] [NAME]...
                       builds the deliberate bugs in and lets the simulator, the explorer
                       and the rooms catch all or those that are named; `--write` keeps
                       in which worlds they died, where the next hunt begins
  protocols [ROOM]...  the tests of node, server and cli once more under Multi-Paxos and Zab
  traces               a seed of the simulator is the same run in debug and in release
  explore [WORLD]...   every state of small worlds of three replicas, the production
                       code itself; prints what was looked at and what was left out.
                       `paxos` names all worlds of a protocol, `paxos/parted` one
  partitions [--seeds A..B]
                       links that are cut in part, in the simulator: does the cluster
                       settle, and how fast
  interop              strangers' programs against our servers: etcdctl beside our verbs,
                       and the crate etcd-client; needs PyPI the first time
  soak --minutes N       ordinary work on real processes that are killed; fails if memory,
                         files, threads, metrics, disk or latency grow
  soak WHAT [--times N]  other long runs: `failover`, `stop` and `torture` on real processes,
                         `sim` with many seeds
  swarm --minutes M      many worlds of the simulator, or `--seeds A..B`; one table
  help                 this page

Examples:
  cargo xtask verify              what a reviewer and the build machine run
  cargo xtask verify --no-tests   the same after `cargo test --workspace`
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
        ["verify"] => verify::run(verify::Tests::Run),
        ["verify", "--no-tests"] => verify::run(verify::Tests::Skip),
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
