//! Runs the tiers of tests above `cargo test`: `cargo xtask test` and `cargo xtask prove`.
//!
//! cargo-nextest gives each test a process, and runs tests that wait together with those that compute.
//! `.config/nextest.toml` has its settings.

use super::traces;
use crate::test_binaries::{FULL_SIZE, PROTOCOL};
use serde_json::Value;
use xtask::{Result, etcd, shell};

/// Every build of these tiers selects the same packages and features, so that nothing is compiled twice.
const CHECKED: &str = "--locked --workspace --features cli/jemalloc";

const HELP: &str = "\
Usage: cargo xtask test [FILTER | FLAG OF NEXTEST]...
       cargo xtask test --long | --build

  Runs every test, also the long ones and those that need a tool, in the profile `checked`.
  Then repeats the tests of `node` under Multi-Paxos and Zab, and compares traces.
  CONTRIBUTING.md lists the tools. Only `cargo xtask mutants` runs the search for mutants.

  --long   leaves out the tests that `cargo test --workspace` runs
  --build  only builds the integration tests and the programs that they run
  FILTER   runs only the tests whose names contain it

  TRIMARAN_FULL_SIZE=1 runs all of the simulator's seeds, as `cargo xtask prove` does.
  TRIMARAN_SOAK_PROTOCOL=paxos or zab selects the protocol of test clusters.

Examples:
  cargo xtask test compare::
  cargo xtask test -E 'package(sim)'
";

/// The flags of nextest that select every test. They name the programs, because a plain `cargo test` leaves some out.
const ALL: &[&str] = &["--run-ignored=all", "--lib", "--bins", "--test=suite"];

/// `cargo xtask test`.
pub(crate) fn run(args: &[&str]) -> Result {
    if let ["--help" | "-h"] = args {
        print!("{HELP}");
        return Ok(());
    }
    if let ["--build"] = args {
        // It installs nothing, because `.ci/run` may kill it at any moment.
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

/// Builds the integration tests, and the programs that they run.
fn build_suites() -> Result {
    shell::run(&[], &format!("cargo build --profile checked {CHECKED} --examples --test suite"))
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
            .ok_or("nextest's list of tests has an unknown format")?;
        // In the profile `dev`, where the quick tier has compiled most of these programs already.
        let mut units = shell::command("cargo nextest run --locked --workspace --lib --bins");
        shell::execute(units.args(["-E", &long.units]))?;
        let mut flags = vec!["--run-ignored=all", "--test=suite"];
        for filter in &long.suites {
            flags.extend(["-E", filter]);
        }
        // The error would repeat the command, with the name of every quick test.
        self.run(&[], &flags).map_err(|_| "the long tests have failed".into())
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

/// Filters of nextest for the long tier. They subtract the quick tests, so no test can fall between the tiers.
struct LongTests {
    /// Selects whole programs of unit tests. `tidy` allows no ignored test in them.
    units: String,
    /// Their union selects the integration tests. A single filter could exceed the size of an argument.
    suites: Vec<String>,
}

impl LongTests {
    /// `quick` is nextest's list of the programs that `cargo test --workspace` builds.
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
    fn the_long_tier_leaves_out_only_what_the_quick_one_has_run() {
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
