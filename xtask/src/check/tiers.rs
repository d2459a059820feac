//! Runs the tiers of tests above `cargo test`: `cargo xtask test` and `cargo xtask prove`.
//!
//! cargo-nextest gives each test a process, and runs tests that wait together with those that compute.
//! `.config/nextest.toml` has its settings.

use super::traces;
use crate::test_binaries::{FULL_SIZE, PROTOCOL};
use xtask::{Result, etcd, shell};

/// Every build of these tiers selects the same packages and features, so that nothing is compiled twice.
const CHECKED: &str = "--locked --workspace --features cli/jemalloc";

const HELP: &str = "\
Usage: cargo xtask test [--ignored] [FILTER | FLAG OF NEXTEST]...

  Runs every test, also the long ones and those that need a tool, in the profile `checked`.
  Then repeats the tests of `node` under Multi-Paxos and Zab, and compares traces.
  CONTRIBUTING.md lists the tools. Only `cargo xtask mutants` runs the search for mutants.

  --ignored  leaves out the tests that `cargo test --workspace` runs
  FILTER     runs only the tests whose names contain it

  TRIMARAN_FULL_SIZE=1 runs all of the simulator's seeds, as `cargo xtask prove` does.
  TRIMARAN_SOAK_PROTOCOL=paxos or zab selects the protocol of test clusters.

Examples:
  cargo xtask test compare::
  cargo xtask test -E 'package(sim)'
";

/// The flags of nextest that select every test.
const ALL: &[&str] = &["--run-ignored=all"];
/// The same for the ignored tests. `tidy` keeps them in the integration programs, so no other is compiled.
const IGNORED: &[&str] = &["--run-ignored=only", "--test=suite"];

/// `cargo xtask test`.
pub(crate) fn run(args: &[&str]) -> Result {
    let (selection, filters) = match args {
        ["--help" | "-h"] => {
            print!("{HELP}");
            return Ok(());
        }
        ["--ignored", filters @ ..] => (IGNORED, filters),
        filters => (ALL, filters),
    };
    let nextest = Nextest::prepare()?;
    nextest.run(&[], &[selection, filters].concat())?;
    if !filters.is_empty() {
        return Ok(());
    }
    if selection == ALL {
        run_doc_tests()?;
    }
    nextest.run_other_protocols(&[], "package(node)")?;
    traces::compare(traces::Size::Short)
}

/// The tests of `cargo xtask prove`: all of them at full size, and those of clusters under each protocol.
pub(crate) fn run_full_size() -> Result {
    let nextest = Nextest::prepare()?;
    nextest.run(&[FULL_SIZE], ALL)?;
    run_doc_tests()?;
    nextest.run_other_protocols(&[FULL_SIZE], "package(node) | package(server) | package(cli)")?;
    traces::compare(traces::Size::Full)
}

/// nextest cannot run them.
fn run_doc_tests() -> Result {
    shell::run(&[], &format!("cargo test --doc --profile checked {CHECKED}"))
}

/// cargo-nextest, with the programs that tests run.
struct Nextest {
    /// The path of etcd.
    etcd: String,
}

impl Nextest {
    fn prepare() -> Result<Self> {
        let missing = "cargo-nextest is missing\n  try: cargo install --locked cargo-nextest";
        shell::output("cargo nextest --version").map_err(|_| missing)?;
        let etcd = match std::env::var("TRIMARAN_ETCD") {
            Ok(path) => path,
            Err(_) => etcd::install()?.display().to_string(),
        };
        shell::run(
            &[],
            &format!("cargo build --profile checked {CHECKED} --examples --test suite"),
        )?;
        Ok(Self { etcd })
    }

    fn run(&self, env: &[(&str, &str)], flags: &[&str]) -> Result {
        let mut command =
            shell::command(&format!("cargo nextest run --cargo-profile checked {CHECKED}"));
        command.env("TRIMARAN_ETCD", &self.etcd).envs(env.iter().copied());
        shell::execute(command.args(flags))
    }

    /// Repeats the integration tests that `filter` selects under Multi-Paxos and Zab. Their default is Raft.
    fn run_other_protocols(&self, env: &[(&str, &str)], filter: &str) -> Result {
        for protocol in ["paxos", "zab"] {
            println!("test: {filter} under {protocol}");
            let env = [env, &[(PROTOCOL, protocol)]].concat();
            self.run(&env, &["--run-ignored=all", "--test=suite", "-E", filter])?;
        }
        Ok(())
    }
}
