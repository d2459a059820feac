//! Our ring and our plan beside others' hash rings: how fast, how even, how much moves.

use crate::shell::Program;
use crate::{Outcome, target};

/// A workspace of its own: what the others' crates need never enters our lock file.
const MANIFEST: &str = "bench/rings/Cargo.toml";

const HELP: &str = "\
Usage: bench rings [NODES …]

  NODES  cluster sizes to measure (3 16 100)
";

pub(crate) fn run(words: &[&str]) -> Outcome {
    if words.iter().any(|word| word.parse::<u32>().is_err()) {
        return Err(HELP.into());
    }
    let dir = target().join("rings");
    let own = dir.display().to_string();
    let build = ["cargo", "build", "--release", "--locked", "--manifest-path", MANIFEST];
    Program { env: &[("CARGO_TARGET_DIR", &own)], words: &build }.run()?;
    let program = dir.join("release/rings").display().to_string();
    let nodes = if words.is_empty() { &["3", "16", "100"] } else { words };
    for count in nodes {
        Program { env: &[], words: &[&program, count] }.run()?;
        println!();
    }
    Ok(())
}
