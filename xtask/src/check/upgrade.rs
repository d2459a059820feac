//! Tests upgrades from the previous release. Builds both versions, then runs `tests/upgrade.sh` and
//! `interop/programs/upgrade.py` against them.

use std::fs;
use std::path::{self, PathBuf};
use xtask::{Result, shell};

/// The commit of the previous release, 0.2.0.
const PREVIOUS: &str = "23e6bb3efd6c1ff9eae769be7263e10f5be4f4c6";

/// Runs the upgrade tests. `old` is the path to a binary of the previous release, which is built
/// from source if `None`.
pub(crate) fn run(old: Option<&str>) -> Result {
    let old = match old {
        Some(program) => path::absolute(program)?,
        None => build_previous()?,
    };
    shell::run(&[], "cargo build --quiet -p cli")?;
    let new = shell::target()?.join("debug/trimaran");
    shell::execute(shell::command("tests/upgrade.sh").args([&old, &new]))?;
    shell::execute(shell::command("python3 -B interop/programs/upgrade.py").args([old, new]))
}

/// Builds the previous release from the Git history, or reuses the binary from an earlier run. The
/// other build artifacts are deleted.
fn build_previous() -> Result<PathBuf> {
    let folder = shell::target()?.join("xtask-upgrade").join(PREVIOUS);
    let program = folder.join("trimaran");
    if program.exists() {
        return Ok(program);
    }
    println!("building commit {PREVIOUS} in {}", folder.display());
    let source = folder.join("source");
    fs::create_dir_all(&source)?;
    let mut archive = shell::command(&format!("git archive {PREVIOUS} --output"));
    shell::execute(archive.arg(source.join("source.tar")))
        .map_err(|why| format!("{why}\n  try: git fetch --unshallow, or --old BINARY"))?;
    shell::execute(shell::command("tar -xf source.tar").current_dir(&source))?;
    // Use a separate target directory, since Cargo could otherwise mix up the crates of the two
    // versions.
    let build = "cargo build --quiet --locked -p cli --target-dir target";
    shell::execute(shell::command(build).current_dir(&source))?;
    fs::rename(source.join("target/debug/trimaran"), &program)?;
    fs::remove_dir_all(&source)?;
    Ok(program)
}
