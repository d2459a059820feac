//! Enables one mutant (a deliberate bug) at a time, and asserts that some simulation detects it.
//!
//! Mutants are only compiled in by `cargo xtask mutants`. The search for each mutant starts with
//! the run that last detected it, which is listed in `mutants.txt`. Set `TRIMARAN_MUTANT=Name,Name`
//! to test only some mutants.

use crate::run_id::{self, RunId};
use base::mutant::Mutant;
use sim::run::shrink::shrink;
use sim::{Options, run};
use std::io::Write;
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

/// The environment variable that selects the mutants to test. All are tested by default.
const NAMED: &str = "TRIMARAN_MUTANT";

/// Prevents tests in this process from enabling different mutants at the same time.
static ALONE: Mutex<()> = Mutex::new(());

/// A process can only enable one mutant at a time, so each mutant is tested in its own process.
#[test]
#[ignore = "needs the build of `cargo xtask mutants`"]
fn every_mutant_is_caught() {
    let named = std::env::var(NAMED).unwrap_or_default();
    let named: Vec<&str> = named.split(',').filter(|name| !name.is_empty()).collect();
    let survived: Vec<&str> = match &named[..] {
        [] => hunt_apart(&run_id::table().map(|(name, _)| name).collect::<Vec<_>>()),
        [name] => Some(*name).filter(|name| !hunt(mutant(name))).into_iter().collect(),
        names => hunt_apart(names),
    };
    assert!(survived.is_empty(), "survived: {}", survived.join(", "));
}

fn mutant(name: &str) -> Mutant {
    let found = Mutant::ALL.iter().find(|it| format!("{it:?}") == name);
    *found.unwrap_or_else(|| panic!("there is no mutant {name}"))
}

fn switch_on(mutant: Mutant) {
    mutant.choose();
    assert!(mutant.on(), "this build has no mutants: run `cargo xtask mutants`");
}

/// Tests each mutant in a separate process, running one process per CPU. Returns the names of the
/// mutants that were not detected.
fn hunt_apart<'a>(names: &[&'a str]) -> Vec<&'a str> {
    let test = thread::current().name().expect("test thread name").to_owned();
    let next = Mutex::new(names.iter());
    let survived = Mutex::new(Vec::new());
    let work = || {
        let next = || next.lock().unwrap_or_else(PoisonError::into_inner).next();
        while let Some(name) = next() {
            let program = std::env::current_exe().expect("test binary path");
            let words = [&test, "--exact", "--ignored", "--nocapture"];
            let done = Command::new(program).args(words).env(NAMED, name).output();
            let done = done.expect("rerun test binary");
            let output = String::from_utf8_lossy(&done.stdout);
            let lines = output
                .lines()
                .filter(|line| line.starts_with([' ', '*']) || line.starts_with(name));
            lines.for_each(|line| println!("{line}"));
            if !output.contains("test result: ok. 1 passed") {
                survived.lock().unwrap_or_else(PoisonError::into_inner).push(*name);
            }
        }
    };
    let jobs = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..jobs).for_each(|_| drop(scope.spawn(work))));
    survived.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// Returns true if some run fails with the mutant enabled and passes without it.
fn hunt(mutant: Mutant) -> bool {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    switch_on(mutant);
    std::panic::set_hook(Box::new(|_| ()));
    let name = format!("{mutant:?}");
    let caught = RunId::all(&name).find_map(|run_id| {
        mutant.choose();
        let report = run(run_id.options());
        Mutant::None.choose();
        let violation = report.violations.into_iter().next()?;
        run(run_id.options()).passed().then_some((run_id, violation))
    });
    drop(std::panic::take_hook());
    let Some((run_id, violation)) = &caught else { return false };
    let what: String = violation.to_string().chars().take(200).collect();
    println!("{name}: caught in {run_id}\n  {}", what.replace('\n', " "));
    killed(&name, &format!("seed {run_id}: {}", violation.checker));
    true
}

/// Records that a mutant was detected, for the summary that `cargo xtask mutants` prints.
fn killed(name: &str, by: &str) {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../target/mutants/killed.txt");
    if let Ok(mut file) = std::fs::OpenOptions::new().append(true).open(file) {
        file.write_all(format!("{name}\t{by}\n").as_bytes()).expect("write line");
    }
}

/// Shrinking should keep only the few steps that are needed to trigger the bug.
#[test]
#[ignore = "needs the build of `cargo xtask mutants`"]
fn shrinking_removes_most_steps_of_a_failing_run() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    switch_on(Mutant::ReadWithoutQuorum);
    // Use a short run. In a long one, 400 attempts are not enough to remove the steps before a late
    // failure.
    let short = |run_id: &RunId<'_>| Options {
        time: Some(Duration::from_secs(1)),
        nodes: Some(3),
        ..run_id.options()
    };
    let fails = |run_id: &RunId<'_>| !run(short(run_id)).passed();
    let run_id = RunId::all("ReadWithoutQuorum").find(fails).expect("a run with a stale read");
    let shrunk = shrink(&short(&run_id), 400, &mut |_, _| ());
    Mutant::None.choose();
    let shrunk = shrunk.expect("the run fails");
    println!("{shrunk}");
    assert!(!shrunk.report.passed(), "the remaining steps fail");
    assert!(shrunk.steps.len() * 2 < shrunk.before, "most steps do not matter");
}
