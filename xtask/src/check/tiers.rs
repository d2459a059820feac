//! Runs the test tiers beyond `cargo test`, namely `cargo xtask test` and `cargo xtask prove`.
//!
//! These tiers use cargo-nextest, which runs each test in its own process, so that tests that
//! mostly wait can overlap with CPU-bound tests. It is configured in `.config/nextest.toml`.

use super::traces;
use crate::test_binaries::{FULL_SIZE, PROTOCOL};
use serde_json::Value;
use xtask::{Result, etcd, shell};

/// The package and feature selection for all builds in these tiers. Using the same selection
/// everywhere avoids recompilation.
const CHECKED: &str = "--locked --workspace --features cli/jemalloc";

const HELP: &str = "\
Usage: cargo xtask test [FILTER | NEXTEST_FLAG]...
       cargo xtask test --long | --build

  Runs all tests with the `checked` profile, including long tests and tests that need external
  tools (see CONTRIBUTING.md). Then reruns most `node` tests under Multi-Paxos and Zab, and checks
  that debug and optimised builds produce the same simulator traces. Mutation tests are not
  included; use `cargo xtask mutants` for those.

  --long   Skip the tests that `cargo test --workspace` runs
  --build  Only build the integration tests and the binaries they depend on
  FILTER   Only run tests whose names contain this string

  Set TRIMARAN_FULL_SIZE=1 to run the full set of simulator seeds, as `cargo xtask prove` does.
  Set TRIMARAN_SOAK_PROTOCOL to paxos or zab to change the protocol of the test clusters.

Examples:
  cargo xtask test compare::
  cargo xtask test -E 'package(sim)'
";

/// The nextest flags that select every test. The targets are listed explicitly because a plain
/// `cargo test` skips some of them.
const ALL: &[&str] = &["--run-ignored=all", "--lib", "--bins", "--test=suite"];

/// The tests that are repeated under Multi-Paxos and Zab. Only `cargo xtask prove` also repeats every
/// row of the matrix for every history of the cluster.
const RERUN: &str = "package(node) - (test(/^matrix::.*::(grown|shrunk|restored|encrypted|rebuilt)$/) \
                     - test(/^matrix::transitions::/))";

/// Implements `cargo xtask test`.
pub(crate) fn run(args: &[&str]) -> Result {
    if let ["--help" | "-h"] = args {
        print!("{HELP}");
        return Ok(());
    }
    if let ["--build"] = args {
        // Do not install anything here, because `.ci/run` may kill this command at any time.
        return build_suites();
    }
    let nextest = Nextest::prepare()?;
    match args {
        [] => {
            nextest.run(&[], ALL)?;
            run_doc_tests()?;
        }
        ["--long"] => nextest.run_long()?,
        filters => return nextest.run(&[], &[ALL, filters].concat()),
    }
    nextest.run_other_protocols(&[], RERUN)?;
    traces::compare(traces::Size::Short)
}

/// Runs the tests for `cargo xtask prove`. All tests run at full size, and the cluster tests are
/// repeated for each protocol.
pub(crate) fn run_full_size() -> Result {
    let nextest = Nextest::prepare()?;
    nextest.run(&[FULL_SIZE], ALL)?;
    run_doc_tests()?;
    nextest.run_other_protocols(&[FULL_SIZE], "package(node) | package(server) | package(cli)")?;
    traces::compare(traces::Size::Full)
}

/// Builds the integration tests and the binaries they depend on.
fn build_suites() -> Result {
    shell::run(&[], &format!("cargo build --profile checked {CHECKED} --examples --test suite"))
}

/// Runs the doctests with `cargo test`, since nextest does not support them.
fn run_doc_tests() -> Result {
    shell::run(&[], &format!("cargo test --doc --profile checked {CHECKED}"))
}

/// A cargo-nextest runner, along with the external binaries that the tests need.
struct Nextest {
    /// The path to the etcd binary.
    etcd: String,
}

impl Nextest {
    fn prepare() -> Result<Self> {
        let missing = "cargo-nextest is not installed\n  try: cargo install --locked cargo-nextest";
        shell::output("cargo nextest --version").map_err(|_| missing)?;
        let etcd = match std::env::var("TRIMARAN_ETCD") {
            Ok(path) => path,
            Err(_) => etcd::install()?.display().to_string(),
        };
        build_suites()?;
        Ok(Self { etcd })
    }

    fn run(&self, env: &[(&str, &str)], flags: &[&str]) -> Result {
        let mut command =
            shell::command(&format!("cargo nextest run --cargo-profile checked {CHECKED}"));
        command.env("TRIMARAN_ETCD", &self.etcd).envs(env.iter().copied());
        shell::execute(command.args(flags))
    }

    /// Runs the tests that `cargo test --workspace` does not run.
    fn run_long(&self) -> Result {
        let quick = shell::output("cargo nextest list --locked --workspace --message-format json")?;
        let long = LongTests::beside(&serde_json::from_str(&quick)?)
            .ok_or("failed to parse the output of `cargo nextest list`")?;
        // Use the `dev` profile, since the quick tier has already compiled most of these binaries
        // with it.
        let mut units = shell::command("cargo nextest run --locked --workspace --lib --bins");
        shell::execute(units.args(["-E", &long.units]))?;
        let mut flags = vec!["--run-ignored=all", "--test=suite"];
        for filter in &long.suites {
            flags.extend(["-E", filter]);
        }
        // Replace the original error, which includes the command line and therefore the name of
        // every quick test.
        self.run(&[], &flags).map_err(|_| "long tests failed".into())
    }

    /// Reruns the integration tests that match `filter` under Multi-Paxos and Zab. By default, they
    /// run under Raft.
    fn run_other_protocols(&self, env: &[(&str, &str)], filter: &str) -> Result {
        for protocol in ["paxos", "zab"] {
            println!("test: {filter} under {protocol}");
            let env = [env, &[(PROTOCOL, protocol)]].concat();
            self.run(&env, &["--run-ignored=all", "--test=suite", "-E", filter])?;
        }
        Ok(())
    }
}

/// The nextest filters for the long tier. They are defined as all tests minus the quick tests, so
/// that every test belongs to one of the tiers.
struct LongTests {
    /// The filter for unit tests. It selects entire binaries, which works because `tidy` forbids
    /// ignored unit tests.
    units: String,
    /// The filters for integration tests. There are several because a single filter could exceed
    /// the maximum argument length.
    suites: Vec<String>,
}

impl LongTests {
    /// Builds the filters from `quick`, the nextest listing of the test binaries that
    /// `cargo test --workspace` builds.
    fn beside(quick: &Value) -> Option<Self> {
        let mut units = String::from("all()");
        let mut suites = Vec::new();
        let mut other_suites = String::from("all()");
        for (id, program) in quick.get("rust-suites")?.as_object()? {
            if program.get("kind")? != "test" {
                units += &format!(" - binary_id(={id})");
                continue;
            }
            let package = program.get("package-name")?.as_str()?;
            let mut names = Vec::new();
            for (name, test) in program.get("testcases")?.as_object()? {
                if !test.get("ignored")?.as_bool()? {
                    names.push(name.as_str());
                }
            }
            suites.push(format!("package(={package}) - test(/^({})$/)", names.join("|")));
            other_suites += &format!(" - package(={package})");
        }
        suites.push(other_suites);
        Some(Self { units, suites })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn the_long_tier_skips_only_the_quick_tests() {
        let tests =
            json!({"a": {"ignored": false}, "b": {"ignored": true}, "c": {"ignored": false}});
        let quick = json!({"rust-suites": {
            "node": {"kind": "lib"},
            "node::quick": {"kind": "test", "package-name": "node", "testcases": tests},
        }});
        let long = super::LongTests::beside(&quick).unwrap();
        assert_eq!(long.units, "all() - binary_id(=node)");
        assert_eq!(long.suites, ["package(=node) - test(/^(a|c)$/)", "all() - package(=node)"]);
    }
}
