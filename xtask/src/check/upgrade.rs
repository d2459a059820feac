//! Tests upgrades from earlier releases. Builds them from the Git history, then runs
//! `tests/upgrade.sh` and `interop/programs/upgrade.py` against them and the current code.

use std::path::{self, PathBuf};
use std::{fs, io};
use xtask::{Result, shell};

/// The commits of all releases, oldest first: 0.1.0, 0.2.0 and 0.3.0. One cluster is upgraded
/// through all of them, so that it has files and log entries in every format.
const RELEASES: [&str; 3] = [
    "28068c916a7b2f29d4a965432b2de5d1e3f79650",
    "23e6bb3efd6c1ff9eae769be7263e10f5be4f4c6",
    "3cd6135953c3ec0eda09d4e4ba41f37062a3c9c1",
];

const USAGE: &str = "cargo xtask upgrade [BINARY_0.1 BINARY_0.2 BINARY_0.3]";

/// Runs the upgrade tests. The releases are built from source, unless `args` gives the paths of
/// their binaries.
pub(crate) fn run(args: &[&str]) -> Result {
    let releases: Vec<PathBuf> = if args.is_empty() {
        RELEASES.into_iter().map(build_release).collect::<Result<_>>()?
    } else if args.len() == RELEASES.len() {
        args.iter().map(path::absolute).collect::<io::Result<_>>()?
    } else {
        return Err(format!("usage: {USAGE}").into());
    };
    let old = releases.last().ok_or("no release to upgrade from")?;
    shell::run(&[], "cargo build --quiet -p cli")?;
    let new = shell::target()?.join("debug/trimaran");
    shell::execute(shell::command("tests/upgrade.sh").args([old, &new]))?;
    shell::execute(
        shell::command("python3 -B interop/programs/upgrade.py").args(&releases).arg(new),
    )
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
