//! Builds and runs the test binaries that contain the mutants.

use crate::test_binaries::{self, FULL_SIZE};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use xtask::{Result, shell};

/// The only build with mutants. Its separate target folder keeps its binaries from being mistaken for the real
/// program.
const BUILD: &str =
    "env CARGO_TARGET_DIR=target/mutants cargo test --release --features base/mutants";

/// The crates whose integration tests kill mutants.
const CRATES: &str = "-p sim -p explore -p consensus -p journal -p etcd -p node";

/// The environment variable that enables mutants.
pub(super) const NAMED: &str = "TRIMARAN_MUTANT";

/// Resource limits per test, because a mutant may loop or leak: KiB of address space and seconds of CPU time.
const BOUNDS: &str = "ulimit -v 6000000; ulimit -t 1800; exec \"$0\" \"$@\"";

/// The root source file and path of each binary.
pub(super) struct TestBinaries(Vec<(PathBuf, PathBuf)>);

impl TestBinaries {
    /// Builds the test binaries that contain these files.
    pub(super) fn build(files: impl Iterator<Item = &'static str>) -> Result<Self> {
        let mut lines = BTreeSet::from([format!("{BUILD} {CRATES} --test suite")]);
        let unit = files.filter(|file| file.contains("/src/"));
        // Separately, because `--lib` applies to every selected crate.
        let packages = unit.filter_map(|file| folder(file).rsplit('/').next());
        lines.extend(packages.map(|package| format!("{BUILD} --lib -p {package}")));
        let mut built = Vec::new();
        for line in lines {
            println!("mutants: {line}");
            built.extend(test_binaries::build(&line)?);
        }
        Ok(Self(built))
    }

    /// A command that runs the tests of this file as `cargo test` does, with resource limits.
    pub(super) fn command(&self, file: &str) -> Result<Command> {
        let (root, filter) =
            root_and_filter(file).ok_or(format!("{file} is in no test program"))?;
        let program = self.0.iter().find(|(source, _)| source.ends_with(&root));
        let (_, program) = program.ok_or_else(|| format!("{file} was not built"))?;
        let mut command = Command::new("sh");
        command.args(["-c", BOUNDS]).arg(program).args([&filter, "--include-ignored"]);
        command.envs([FULL_SIZE]);
        command.env_remove(NAMED).current_dir(shell::root().join(folder(file)));
        Ok(command)
    }

    /// Runs a test with its output passed through.
    pub(super) fn passes(&self, file: &str, env: Option<(&str, &str)>) -> Result {
        shell::execute(self.command(file)?.arg("--nocapture").envs(env))
    }
}

/// The folder of the crate that contains this file.
fn folder(file: &str) -> &str {
    file.split_once("/tests/").or_else(|| file.split_once("/src/")).map_or("", |(folder, _)| folder)
}

/// The root file of the program that contains this file, and the filter that selects the file's tests in it.
fn root_and_filter(file: &str) -> Option<(String, String)> {
    let within = |folder: &str, root: &str| {
        let (above, module) = file.split_once(folder)?;
        let filter = module.replace("/mod.rs", ".rs").replace(".rs", "/").replace('/', "::");
        Some((format!("{above}{folder}{root}"), filter))
    };
    within("/suite/", "main.rs").or_else(|| within("/src/", "lib.rs"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_a_suite_or_library_is_selected_by_its_module() {
        let selected = ("a/tests/suite/main.rs".into(), "far::".into());
        assert_eq!(root_and_filter("a/tests/suite/far.rs"), Some(selected));
        let selected = ("a/src/lib.rs".into(), "b::c::".into());
        assert_eq!(root_and_filter("a/src/b/c.rs"), Some(selected));
        assert_eq!(root_and_filter("a/tests/lost.rs"), None);
    }
}
