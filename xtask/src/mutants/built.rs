//! Builds and runs the test binaries that contain the mutants.

use crate::Outcome;
use crate::built::{in_crate_dir, programs};
use std::collections::BTreeSet;
use std::process::Command;

/// The only build with mutants. Its separate target folder keeps its binaries from being mistaken for the real
/// program.
const BUILD: &str = "env CARGO_TARGET_DIR=target/mutants cargo test --no-run --release \
     --features base/mutants --message-format json-render-diagnostics \
     -p sim -p explore -p consensus -p journal -p kv -p node";

/// The environment variable that enables mutants.
pub(super) const NAMED: &str = "TRIMARAN_MUTANT";

/// Resource limits per test, because a mutant may loop or leak: KiB of address space and seconds of CPU time.
const BOUNDS: &str = "ulimit -v 6000000; ulimit -t 1800; exec \"$0\" \"$@\"";

/// The programs that were built, each with the file that it was made of.
pub(super) struct TestBinaries(Vec<(String, String)>);

impl TestBinaries {
    /// Builds these files, and others that are called the same.
    pub(super) fn build(files: impl Iterator<Item = &'static str>) -> Result<Self, String> {
        let names: BTreeSet<&str> = files.map(name).collect();
        let names = names.iter().map(|name| format!(" --test {name}"));
        let line = BUILD.to_owned() + &names.collect::<String>();
        println!("mutants: {line}");
        programs(&line).map(Self)
    }

    /// A command that runs the tests of this file as `cargo test` does, with resource limits.
    pub(super) fn command(&self, file: &str) -> Result<Command, String> {
        let (root, filter) = root_and_filter(file);
        let program = self.0.iter().find(|(source, _)| source.ends_with(&root));
        let (_, program) = program.ok_or_else(|| format!("{file} was not built"))?;
        let mut command = Command::new("sh");
        command.args(["-c", BOUNDS, program]).args(filter);
        command.env_remove(NAMED);
        let folder = file.split_once("/tests/").map_or("", |(folder, _)| folder);
        Ok(in_crate_dir(command, folder))
    }

    /// Runs a test with its output passed through.
    pub(super) fn passes(&self, file: &str, env: Option<(&str, &str)>) -> Outcome {
        let mut command = self.command(file)?;
        let status = command.arg("--nocapture").envs(env).status();
        let status = status.map_err(|why| format!("{file} does not start: {why}"))?;
        if status.success() { Ok(()) } else { Err(format!("{file} ended with {status}")) }
    }
}

/// What cargo calls the test in this file.
fn name(file: &str) -> &str {
    let (_, name) = file.split_once("/tests/").unwrap_or(("", file));
    name.split(['/', '.']).next().unwrap_or(name)
}

/// The root file of the program that contains this file, and the filter that selects the file's tests in it.
fn root_and_filter(file: &str) -> (String, Option<String>) {
    match file.split_once("/suite/") {
        Some((tests, module)) => {
            (format!("{tests}/suite/main.rs"), Some(module.replace(".rs", "::")))
        }
        None => (file.to_owned(), None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_is_called_like_its_file_or_folder() {
        assert_eq!(name("crates/consensus/tests/random.rs"), "random");
        assert_eq!(name("crates/kv/tests/rules/main.rs"), "rules");
    }

    #[test]
    fn a_file_of_a_suite_is_selected_by_its_module() {
        let selected = ("a/tests/suite/main.rs".into(), Some("far::".into()));
        assert_eq!(root_and_filter("a/tests/suite/far.rs"), selected);
        assert_eq!(root_and_filter("a/tests/lost.rs"), ("a/tests/lost.rs".into(), None));
    }
}
