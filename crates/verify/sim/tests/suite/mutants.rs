//! Enables one mutant at a time, and requires that some run detects it.
//!
//! Only the build of `cargo xtask mutants` contains the bugs. `mutants.txt` names the run that last
//! detected each, and the search begins there. `TRIMARAN_MUTANT=Name,Name` selects some of them.

use crate::run_id::{self, RunId};
use base::mutant::Mutant;
use sim::run::shrink::shrink;
use sim::{Options, run};
use std::io::Write;
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

/// Which bugs are hunted, if not all.
const NAMED: &str = "TRIMARAN_MUTANT";

/// One bug at a time, whatever else is tested in this process.
static ALONE: Mutex<()> = Mutex::new(());

/// A process has one bug at a time, so each is hunted by one of its own.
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

/// Hunts each in a process of its own, as many at once as there are processors;
/// returns the survivors.
fn hunt_apart<'a>(names: &[&'a str]) -> Vec<&'a str> {
    let test = thread::current().name().expect("the thread has its test's name").to_owned();
    let next = Mutex::new(names.iter());
    let survived = Mutex::new(Vec::new());
    let work = || {
        let next = || next.lock().unwrap_or_else(PoisonError::into_inner).next();
        while let Some(name) = next() {
            let program = std::env::current_exe().expect("this program has a path");
            let words = [&test, "--exact", "--ignored", "--nocapture"];
            let done = Command::new(program).args(words).env(NAMED, name).output();
            let done = done.expect("this program starts once more");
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

/// Looks for a world that fails with the bug and passes without it; says whether
/// there is one.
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

/// Writes down who is dead, for `cargo xtask mutants`, which prints the sum.
fn killed(name: &str, by: &str) {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../target/mutants/killed.txt");
    if let Ok(mut file) = std::fs::OpenOptions::new().append(true).open(file) {
        file.write_all(format!("{name}\t{by}\n").as_bytes()).expect("room for a line");
    }
}

/// Shrinking leaves the few steps that a bug needs.
#[test]
#[ignore = "needs the build of `cargo xtask mutants`"]
fn shrinking_removes_most_steps_of_a_failing_run() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    switch_on(Mutant::ReadWithoutQuorum);
    // In a long run, 400 attempts do not get rid of what precedes a late failure.
    let short = |run_id: &RunId<'_>| Options {
        time: Some(Duration::from_secs(1)),
        nodes: Some(3),
        ..run_id.options()
    };
    let fails = |run_id: &RunId<'_>| !run(short(run_id)).passed();
    let run_id = RunId::all("ReadWithoutQuorum").find(fails).expect("some world reads what is old");
    let shrunk = shrink(&short(&run_id), 400, &mut |_, _| ());
    Mutant::None.choose();
    let shrunk = shrunk.expect("the run fails");
    println!("{shrunk}");
    assert!(!shrunk.report.passed(), "the remaining steps fail");
    assert!(shrunk.steps.len() * 2 < shrunk.before, "most steps do not matter");
}
