//! Development tasks for this repository. Run `cargo xtask help` for a list.

mod check;
mod dist;
mod mutants;
mod soak;
mod test_binaries;
mod tidy;

use std::process::ExitCode;
use xtask::{Result, shell};

const HELP: &str = "\
Development tasks for this repository.

Usage: cargo xtask <COMMAND>

Before committing:
  verify [STEP]...       Run the read-only checks: format, tidy, deny, clippy, rustdoc, macos and tests
  fix                    Apply formatting and lint fixes, and regenerate transcripts and reference pages
  tidy                   Check the repository rules for imports, layout, invariants and links
  protos                 Generate Rust code from the .proto files

Additional checks:
  test [FILTER]...       Run all tests, including those that are slow or need external tools; see `test --help`
  docs [FILE]...         Run the `console` blocks in the documentation and check their output
  book                   Build the documentation into target/book with mdBook, and check its links
  playground             Build the playground for WebAssembly into target/book/playground; run it after `book`
  upgrade [BINARY_0.1 BINARY_0.2 BINARY_0.3]
                         Test upgrades, rollbacks and mixed-version clusters. The earlier
                         releases are built from the Git history, unless you pass their binaries
  interop [NAME [FLAG]...]
                         Install third-party software and test it against Trimaran. NAME is clients
                         (the default), dashboard, etcd, examples, playground or zookeeper, or one of these
                         suites that require root: arm, consul, formats, helm, kubernetes, packages,
                         patroni, prometheus, setups, systemd
  interop linearizability [FLAGS]
                         Check the histories of real etcd, ZooKeeper and Consul clients with Porcupine while
                         injecting faults; see `interop linearizability --help`
  mutants [--write] [NAME]...
                         Check that the tests detect the named mutants (deliberate bugs), or all of them.
                         --write saves the seeds that detected them, to speed up the next run

Releasing:
  dist [FLAGS]           Build a static binary, tarball, Debian package and image; see `dist --help`

Long-running tests:
  prove                  Run all tests at full size, followed by `portable`, `prerequisites`, `upgrade`,
                         `explore` and `mutants`
  portable               Run the quick tests on Linux with the code that macOS uses
  prerequisites          Build from scratch and run the quick tests with only the tools that the README lists
  explore [WORLD]...     Model-check a three-replica group; WORLD is, for example, `paxos` or `paxos/parted`
  fuzz [TARGET]...       Fuzz the parsers with libFuzzer; see `fuzz --help`
  swarm <FLAGS>          Run the simulator on many seeds; see `swarm --help`
  partitions [FLAGS]     Simulate partial network partitions; see `partitions --help`
  soak <TEST>            Run a soak test against real processes; see `soak --help`
  lifecycle [FLAGS]      Run back-to-back membership changes against real processes; see `lifecycle --help`

Examples:
  cargo xtask verify tidy clippy
  cargo xtask docs README.md
  cargo xtask swarm --minutes 10 --protocol zab
";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    xtask::exit_code(run(&args.iter().map(String::as_str).collect::<Vec<_>>()))
}

fn run(args: &[&str]) -> Result {
    match args {
        [] | ["help" | "--help" | "-h"] => {
            print!("{HELP}");
            Ok(())
        }
        ["verify", steps @ ..] => check::verify::run(steps),
        ["fix"] => check::verify::fix(),
        ["tidy"] => tidy::run(),
        ["protos"] => tidy::protos::generate(),
        ["docs", files @ ..] => check::docs::run(files),
        ["book"] => check::book::build(),
        ["book", "preprocess", args @ ..] => check::book::preprocess(args),
        ["playground"] => check::playground::build(),
        ["test", args @ ..] => check::tiers::run(args),
        ["prove"] => {
            check::tiers::run_full_size()?;
            ["portable", "prerequisites", "upgrade", "explore", "mutants"]
                .into_iter()
                .try_for_each(|task| run(&[task]))
        }
        ["portable"] => check::platforms::test_portable(),
        ["prerequisites"] => check::platforms::test_prerequisites(),
        ["upgrade", args @ ..] => check::upgrade::run(args),
        ["interop"] | ["interop", "clients"] => check::interop::clients(),
        ["interop", "linearizability", args @ ..] => check::interop::linearizability::run(args),
        ["interop", name, flags @ ..] => check::interop::program(name, flags),
        ["dist", args @ ..] => dist::run(args),
        ["mutants", args @ ..] => mutants::run(args),
        ["explore", worlds @ ..] => {
            shell::execute(shell::command("cargo run --release --quiet -p explore --").args(worlds))
        }
        ["fuzz", args @ ..] => check::fuzz::run(args),
        ["swarm", args @ ..] => soak::swarm(args),
        ["partitions", args @ ..] => soak::partitions(args),
        ["lifecycle", args @ ..] => soak::lifecycle(args),
        ["soak", args @ ..] => soak::run(args),
        _ => Err(format!("unknown command `{}`\n\n{HELP}", args.join(" ")).into()),
    }
}
