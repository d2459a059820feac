//! The development tasks of this repository: `cargo xtask help` lists them.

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

Before a commit:
  verify [STEP]...       Run the read-only checks: format, tidy, deny, clippy, quick tests
  fix                    Apply formatting and automatic lint fixes, and update transcripts and references
  tidy                   Check the repository's rules: imports, layout, invariants, links
  protos                 Generate the Rust code for the .proto files

Further checks:
  test [FILTER]...       Run every test, also the long ones and those that need tools; see `test --help`
  docs [FILE]...         Run the `console` blocks of the documentation and compare their output
  book                   Build the documentation in target/book with mdbook, and check its links
  upgrade [--old PROGRAM]
                         Run real processes of this tree together with the previous release
  interop [NAME [FLAG]...]
                         Install third-party programs and run them against Trimaran: clients
                         (the default), dashboard, etcd, zookeeper, or, as root, consul, kubernetes,
                         packages, patroni, prometheus, setups or systemd
  mutants [--write] [NAME]...
                         Check that the tests detect every deliberate bug, or the named ones;
                         --write records the seeds that did, so that the next check starts there

For a release:
  dist [FLAGS]           Build a static program, an archive, a deb and an image; see `dist --help`

Long runs:
  prove                  Run every test at full size, then `upgrade`, `explore` and `mutants`
  explore [WORLD]...     Model-check three replicas, for example `paxos` or `paxos/parted`
  fuzz [TARGET]...       Fuzz the parsers with libFuzzer; see `fuzz --help`
  swarm <FLAGS>          Run many simulator seeds; see `swarm --help`
  partitions [FLAGS]     Simulate partial network partitions; see `partitions --help`
  soak <TEST>            Run a test of real processes for a long time; see `soak --help`
  lifecycle [FLAGS]      Add, move and remove real members by a script that never waits; see `lifecycle --help`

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
        ["test", args @ ..] => check::tiers::run(args),
        ["prove"] => {
            check::tiers::run_full_size()?;
            ["upgrade", "explore", "mutants"].into_iter().try_for_each(|task| run(&[task]))
        }
        ["upgrade"] => check::upgrade::run(None),
        ["upgrade", "--old", program] => check::upgrade::run(Some(program)),
        ["interop"] | ["interop", "clients"] => check::interop::clients(),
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
