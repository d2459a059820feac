//! Builds and runs the test binaries that contain the mutants.

use crate::Outcome;
use crate::built::{in_crate_dir, programs};
use std::collections::BTreeSet;
use std::process::Command;

/// The only build with mutants. Its separate target folder keeps its binaries from being mistaken for the real
/// program.
const BUILD: &str = "env CARGO_TARGET_DIR=target/mutants cargo test --no-run --release \
     --features base/mutants --message-format json-render-diagnostics";

/// The crates whose integration tests kill mutants.
const CRATES: &str = "-p sim -p explore -p consensus -p journal -p kv -p node";

/// The environment variable that enables mutants.
pub(super) const NAMED: &str = "TRIMARAN_MUTANT";

/// Resource limits per test, because a mutant may loop or leak: KiB of address space and seconds of CPU time.
const BOUNDS: &str = "ulimit -v 6000000; ulimit -t 1800; exec \"$0\" \"$@\"";

/// The programs that were built, each with the file that it was made of.
pub(super) struct TestBinaries(Vec<(String, String)>);

impl TestBinaries {
    /// Builds these files, and others that are called the same.
    pub(super) fn build(files: impl Iterator<Item = &'static str>) -> Result<Self, String> {
        let (unit, integration): (Vec<_>, Vec<_>) = files.partition(|file| file.contains("/src/"));
        let tests: BTreeSet<_> =
            integration.iter().map(|file| format!("--test {}", name(file))).collect();
        let mut lines =
            BTreeSet::from([format!("{BUILD} {CRATES} {}", Vec::from_iter(tests).join(" "))]);
        // Separately, because `--lib` applies to every selected crate.
        let packages = unit.iter().map(|file| folder(file).trim_start_matches("crates/"));
        lines.extend(packages.map(|package| format!("{BUILD} --lib -p {package}")));
        let mut built = Vec::new();
        for line in lines {
            println!("mutants: {line}");
            built.extend(programs(&line)?);
        }
        Ok(Self(built))
    }

    /// A command that runs the tests of this file as `cargo test` does, with resource limits.
    pub(super) fn command(&self, file: &str) -> Result<Command, String> {
        let (root, filter) = root_and_filter(file);
        let program = self.0.iter().find(|(source, _)| source.ends_with(&root));
        let (_, program) = program.ok_or_else(|| format!("{file} was not built"))?;
        let mut command = Command::new("sh");
        command.args(["-c", BOUNDS, program]).args(filter);
        command.env_remove(NAMED);
        Ok(in_crate_dir(command, folder(file)))
    }

    /// Runs a test with its output passed through.
    pub(super) fn passes(&self, file: &str, env: Option<(&str, &str)>) -> Outcome {
        let mut command = self.command(file)?;
        let status = command.arg("--nocapture").envs(env).status();
        let status = status.map_err(|why| format!("{file} does not start: {why}"))?;
        if status.success() { Ok(()) } else { Err(format!("{file} ended with {status}")) }
    }
}

/// The folder of the crate that contains this file.
fn folder(file: &str) -> &str {
    file.split_once("/tests/").or_else(|| file.split_once("/src/")).map_or("", |(folder, _)| folder)
}

/// What cargo calls the test in this file.
fn name(file: &str) -> &str {
    let (_, name) = file.split_once("/tests/").unwrap_or(("", file));
    name.split(['/', '.']).next().unwrap_or(name)
}

/// The root file of the program that contains this file, and the filter that selects the file's tests in it.
fn root_and_filter(file: &str) -> (String, Option<String>) {
    let within = |folder: &str, root: &str| {
        let (above, module) = file.split_once(folder)?;
        Some((
            format!("{above}{folder}{root}"),
            Some(module.replace(".rs", "/").replace('/', "::")),
        ))
    };
    let module = within("/suite/", "main.rs").or_else(|| within("/src/", "lib.rs"));
    module.unwrap_or_else(|| (file.to_owned(), None))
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
    fn a_file_of_a_suite_or_library_is_selected_by_its_module() {
        let selected = ("a/tests/suite/main.rs".into(), Some("far::".into()));
        assert_eq!(root_and_filter("a/tests/suite/far.rs"), selected);
        assert_eq!(root_and_filter("a/src/b/c.rs"), ("a/src/lib.rs".into(), Some("b::c::".into())));
        assert_eq!(root_and_filter("a/tests/lost.rs"), ("a/tests/lost.rs".into(), None));
    }
}
