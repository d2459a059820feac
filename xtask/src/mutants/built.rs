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

    /// The program that was made of this file, ready to run like `cargo test` does, in bounds.
    pub(super) fn command(&self, file: &str) -> Result<Command, String> {
        let program = self.0.iter().find(|(source, _)| source.ends_with(file));
        let (_, program) = program.ok_or_else(|| format!("{file} was not built"))?;
        let mut command = Command::new("sh");
        command.args(["-c", BOUNDS, program]);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_is_called_like_its_file_or_folder() {
        assert_eq!(name("crates/consensus/tests/far.rs"), "far");
        assert_eq!(name("crates/kv/tests/rules/main.rs"), "rules");
    }
}
