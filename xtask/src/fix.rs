//! `cargo xtask fix`: applies all automatic fixes.

use crate::Outcome;
use crate::shell::Program;

const STEPS: &[Program] = &[
    Program {
        env: &[],
        words: &[
            "cargo",
            "clippy",
            "--workspace",
            "--all-targets",
            "--fix",
            "--allow-dirty",
            "--allow-staged",
        ],
    },
    Program { env: &[], words: &["cargo", "fmt", "--all"] },
    Program {
        env: &[("UPDATE_TRANSCRIPTS", "1")],
        words: &["cargo", "test", "-p", "consensus", "--test", "suite", "transcripts::"],
    },
];

/// Lint fixes come first, because their edits need formatting; then the transcripts.
pub(crate) fn run() -> Outcome {
    for step in STEPS {
        println!("fix: {}", step.line());
        step.run()?;
    }
    println!("fix: done; read the diff before you commit it");
    Ok(())
}
