//! Builds and runs the test binaries that contain the mutants.

use crate::test_binaries::{self, FULL_SIZE};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use xtask::{Result, shell};

/// The command that builds the tests with mutants. It uses a separate
/// target directory so that its binaries cannot be mistaken for real ones.
const BUILD: &str =
    "env CARGO_TARGET_DIR=target/mutants cargo test --release --features base/mutants";

/// The crates whose integration tests kill mutants.
const CRATES: &str = "-p sim -p explore -p consensus -p journal -p etcd -p node";

/// The environment variable that enables mutants.
pub(super) const NAMED: &str = "TRIMARAN_MUTANT";

/// A shell wrapper that limits each test's address space (KiB) and CPU time (seconds), because a
/// mutant may loop forever or leak memory.
const BOUNDS: &str = "ulimit -v 6000000; ulimit -t 1800; exec \"$0\" \"$@\"";

/// The built test binaries, as pairs of root source file and executable path.
pub(super) struct TestBinaries(Vec<(PathBuf, PathBuf)>);

impl TestBinaries {
    /// Builds the test binaries that contain the given source files.
    pub(super) fn build(files: impl Iterator<Item = &'static str>) -> Result<Self> {
        let mut lines = BTreeSet::from([format!("{BUILD} {CRATES} --test suite")]);
        let unit = files.filter(|file| file.contains("/src/"));
        // Unit tests are built separately, because `--lib` would apply to every selected crate.
        let packages = unit.filter_map(|file| folder(file).rsplit('/').next());
        lines.extend(packages.map(|package| format!("{BUILD} --lib -p {package}")));
        let mut built = Vec::new();
        for line in lines {
            println!("mutants: {line}");
            built.extend(test_binaries::build(&line)?);
        }
        Ok(Self(built))
    }

    /// Returns a command that runs the tests in `file` the same way as `cargo test`, but with
    /// resource limits.
    pub(super) fn command(&self, file: &str) -> Result<Command> {
        let (root, filter) =
            root_and_filter(file).ok_or(format!("{file} does not belong to a test binary"))?;
        let program = self.0.iter().find(|(source, _)| source.ends_with(&root));
        let (_, program) =
            program.ok_or_else(|| format!("the test binary for {file} was not built"))?;
        let mut command = Command::new("sh");
        command.args(["-c", BOUNDS]).arg(program).args([&filter, "--include-ignored"]);
        command.envs([FULL_SIZE]);
        command.env_remove(NAMED).current_dir(shell::root().join(folder(file)));
        Ok(command)
    }

    /// Runs the tests in `file` without capturing their output. Returns an error if they fail.
    pub(super) fn passes(&self, file: &str, env: Option<(&str, &str)>) -> Result {
        shell::execute(self.command(file)?.arg("--nocapture").envs(env))
    }
}

/// Returns the directory of the crate that contains `file`.
fn folder(file: &str) -> &str {
    file.split_once("/tests/").or_else(|| file.split_once("/src/")).map_or("", |(folder, _)| folder)
}

/// Returns the root source file of the test binary that contains `file`, and a filter that selects
/// the tests in `file`.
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
    fn tests_in_a_file_are_selected_by_module_path() {
        let selected = ("a/tests/suite/main.rs".into(), "far::".into());
        assert_eq!(root_and_filter("a/tests/suite/far.rs"), Some(selected));
        let selected = ("a/src/lib.rs".into(), "b::c::".into());
        assert_eq!(root_and_filter("a/src/b/c.rs"), Some(selected));
        assert_eq!(root_and_filter("a/tests/lost.rs"), None);
    }
}
