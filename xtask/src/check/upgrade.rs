//! Tests upgrades from earlier releases. Builds them from the Git history, then runs
//! `tests/upgrade.sh` and `interop/programs/upgrade.py` against them and the current code.

use std::fs;
use std::path::{self, PathBuf};
use xtask::{Result, shell};

/// The commit of the first release, 0.1.0. A cluster that began on it still has files and log
/// entries in the oldest formats.
const FIRST: &str = "28068c916a7b2f29d4a965432b2de5d1e3f79650";
/// The commit of the previous release, 0.2.0.
const PREVIOUS: &str = "23e6bb3efd6c1ff9eae769be7263e10f5be4f4c6";

const USAGE: &str = "cargo xtask upgrade [--first BINARY --old BINARY]";

/// Runs the upgrade tests. The first and the previous release are built from source, unless `args`
/// gives the paths of their binaries.
pub(crate) fn run(args: &[&str]) -> Result {
    let (first, old) = match args {
        [] => (build_release(FIRST)?, build_release(PREVIOUS)?),
        ["--first", first, "--old", old] => (path::absolute(first)?, path::absolute(old)?),
        _ => return Err(format!("usage: {USAGE}").into()),
    };
    shell::run(&[], "cargo build --quiet -p cli")?;
    let new = shell::target()?.join("debug/trimaran");
    shell::execute(shell::command("tests/upgrade.sh").args([&old, &new]))?;
    shell::execute(shell::command("python3 -B interop/programs/upgrade.py").args([first, old, new]))
}

/// Builds the release at `commit`, or reuses the binary from an earlier run. The other build
/// artifacts are deleted.
fn build_release(commit: &str) -> Result<PathBuf> {
    let folder = shell::target()?.join("xtask-upgrade").join(commit);
    let program = folder.join("trimaran");
    if program.exists() {
        return Ok(program);
    }
    println!("building commit {commit} in {}", folder.display());
    let source = folder.join("source");
    fs::create_dir_all(&source)?;
    let mut archive = shell::command(&format!("git archive {commit} --output"));
    shell::execute(archive.arg(source.join("source.tar")))
        .map_err(|why| format!("{why}\n  try: git fetch --unshallow, or {USAGE}"))?;
    shell::execute(shell::command("tar -xf source.tar").current_dir(&source))?;
    // Use a separate target directory, since Cargo could otherwise mix up the crates of the two
    // versions.
    let build = "cargo build --quiet --locked -p cli --target-dir target";
    shell::execute(shell::command(build).current_dir(&source))?;
    fs::rename(source.join("target/debug/trimaran"), &program)?;
    fs::remove_dir_all(&source)?;
    Ok(program)
}
