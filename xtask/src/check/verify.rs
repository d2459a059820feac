//! `cargo xtask verify`: runs all checks without changing the tree.

use crate::shell::Program;
use crate::{Outcome, advisories, licences, tidy};
use std::time::Instant;

enum Work {
    Program(Program<'static>),
    Here { job: fn() -> Outcome, repeat: &'static str },
}

struct VerifyStep {
    name: &'static str,
    work: Work,
}

const fn program(name: &'static str, words: &'static [&'static str]) -> VerifyStep {
    VerifyStep { name, work: Work::Program(Program { env: &[], words }) }
}

const fn here(name: &'static str, job: fn() -> Outcome, repeat: &'static str) -> VerifyStep {
    VerifyStep { name, work: Work::Here { job, repeat } }
}

/// Cheapest first, to fail early.
const STEPS: &[VerifyStep] = &[
    program("format", &["cargo", "fmt", "--all", "--check"]),
    here("tidy", tidy::run, "cargo xtask tidy"),
    here("licences", licences::run, "cargo xtask licences"),
    here("advisories", advisories::run, "cargo xtask advisories"),
    program(
        "clippy",
        &["cargo", "clippy", "--locked", "--workspace", "--all-targets", "--", "-D", "warnings"],
    ),
    // Workspaces of their own, which nothing else here would build: they must go with the program.
    VerifyStep {
        name: "bench",
        work: Work::Program(Program {
            env: &[("CARGO_TARGET_DIR", "target/bench")],
            words: &["cargo", "check", "--locked", "--manifest-path", "bench/Cargo.toml"],
        }),
    },
    VerifyStep {
        name: "cores",
        work: Work::Program(Program {
            env: &[("CARGO_TARGET_DIR", "target/cores")],
            words: &[
                "cargo",
                "check",
                "--locked",
                "--no-default-features",
                "--manifest-path",
                "bench/cores/Cargo.toml",
            ],
        }),
    },
    program("tests", &["cargo", "test", "--locked", "--workspace"]),
];

/// The steps that the arguments name: `STEP...`, `--except STEP...`, or nothing for all.
fn select(words: &[&str]) -> Result<Vec<&'static VerifyStep>, String> {
    let (names, wanted) = match words {
        ["--except", names @ ..] => (names, false),
        names => (names, !names.is_empty()),
    };
    let known: Vec<&str> = STEPS.iter().map(|step| step.name).collect();
    match names.iter().find(|name| !known.contains(name)) {
        Some(name) => Err(format!("verify has no step `{name}`; there are {}", known.join(", "))),
        None => Ok(STEPS.iter().filter(|step| names.contains(&step.name) == wanted).collect()),
    }
}

/// Runs the steps in order and stops at the first that fails.
pub(crate) fn run(words: &[&str]) -> Outcome {
    let begun = Instant::now();
    for step in select(words)? {
        step.take()?;
    }
    println!("verify: all is well ({:.1} s)", begun.elapsed().as_secs_f64());
    Ok(())
}

impl VerifyStep {
    fn take(&self) -> Outcome {
        println!("{:<9} {}", self.name, self.repeat());
        let begun = Instant::now();
        let outcome = match &self.work {
            Work::Program(program) => program.run(),
            Work::Here { job, .. } => job(),
        };
        let seconds = begun.elapsed().as_secs_f64();
        match outcome {
            Ok(()) => println!("{:<9} ok ({seconds:.1} s)", self.name),
            Err(fault) => {
                println!("{:<9} FAILED ({seconds:.1} s)", self.name);
                return Err(format!("{fault}\nrepeat with: {}", self.repeat()));
            }
        }
        Ok(())
    }

    fn repeat(&self) -> String {
        match &self.work {
            Work::Program(program) => program.line(),
            Work::Here { repeat, .. } => (*repeat).to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{STEPS, here, program, select};

    #[test]
    fn steps_are_selected_by_name() {
        let count = |words: &[&str]| select(words).map(|steps| steps.len()).ok();
        assert_eq!((count(&[]), count(&["tidy", "bench"])), (Some(STEPS.len()), Some(2)));
        assert_eq!(
            (count(&["--except", "tests"]), count(&["test"])),
            (Some(STEPS.len() - 1), None)
        );
    }

    #[test]
    fn a_failing_step_says_how_to_repeat_it() {
        let fault = program("never", &["false"]).take().unwrap_err();
        assert!(fault.ends_with("repeat with: false"), "{fault}");
        let fault = here("no", || Err("a fault".into()), "cargo xtask no").take().unwrap_err();
        assert_eq!(fault, "a fault\nrepeat with: cargo xtask no");
    }

    #[test]
    fn a_good_step_passes() {
        assert!(program("always", &["true"]).take().is_ok());
    }
}
