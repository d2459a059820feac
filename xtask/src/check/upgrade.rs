//! Builds this release and one that plays the next, and runs `tests/upgrade.sh` with them.

use std::fs;
use std::path::PathBuf;
use xtask::{Result, shell};

pub(crate) fn run() -> Result {
    // The ordinary build comes last, and so stays in the target folder.
    let new = build("new", "--features metadata/next-release")?;
    let old = build("old", "")?;
    shell::execute(shell::command("tests/upgrade.sh").args([old, new]))
}

/// Builds the program, and returns the path of a copy.
fn build(name: &str, flags: &str) -> Result<PathBuf> {
    shell::run(&[], &format!("cargo build --quiet -p cli -p metadata {flags}"))?;
    let target = shell::target()?;
    let folder = target.join("xtask-upgrade").join(name);
    fs::create_dir_all(&folder)?;
    fs::copy(target.join("debug/trimaran"), folder.join("trimaran"))?;
    Ok(folder.join("trimaran"))
}
