//! Mutation testing: verifies that the tests detect each deliberate bug (mutant).

mod built;
mod targeted;

use crate::Outcome;
use crate::killed::{self, Killed};
use built::{NAMED, TestBinaries};
use std::sync::{Mutex, PoisonError};
use std::thread;
use targeted::TargetedMutant;

/// The simulator test, with one run for each mutant that it detects.
const WORLDS: &str = "crates/sim/tests/mutants.rs";

/// The model checker test, which reports how each protocol mutant is detected.
const STATES: &str = "crates/explore/tests/mutants.rs";

/// Every mutant, or every named one, must be killed by a simulator seed, the model checker or a test of its own
/// crate. `--write` updates the table of the killing simulator runs.
pub(crate) fn run(words: &[&str]) -> Outcome {
    let names: Vec<&str> = words.iter().copied().filter(|word| *word != "--write").collect();
    killed::begin()?;
    Killed::read()?.know(&names)?;
    let targeted =
        targeted::MUTANTS.iter().filter(|mutant| names.is_empty() || names.contains(&mutant.name));
    let tests = TestBinaries::build(
        [WORLDS, STATES].into_iter().chain(targeted.clone().map(|mutant| mutant.test)),
    )?;
    let hunted = hunt(&tests, &names, targeted);
    let killed = Killed::read()?;
    if words.contains(&"--write") {
        killed.write_worlds()?;
    }
    killed.sum(&names)?;
    hunted
}

fn hunt(
    tests: &TestBinaries,
    names: &[&str],
    targeted: impl Iterator<Item = &'static TargetedMutant> + Send,
) -> Outcome {
    let jobs = [MutantJob::States].into_iter().chain(targeted.map(MutantJob::Targeted));
    let elsewhere = run_parallel(jobs, |job| match job {
        MutantJob::States => {
            let named = names.join(",");
            let env = Some((NAMED, named.as_str())).filter(|_| !names.is_empty());
            tests.passes(STATES, env)
        }
        MutantJob::Targeted(mutant) => mutant.catch(tests),
    });
    // The simulator gets the mutants that it is known to kill, and all survivors.
    let killed = Killed::read()?;
    let wanted = killed.for_worlds(names).join(",");
    let worlds =
        if wanted.is_empty() { Ok(()) } else { tests.passes(WORLDS, Some((NAMED, &wanted))) };
    elsewhere.and(worlds)
}

enum MutantJob {
    States,
    Targeted(&'static TargetedMutant),
}

/// Runs all jobs on one thread per processor and collects their errors.
fn run_parallel<T: Send>(
    jobs: impl Iterator<Item = T> + Send,
    does: impl Fn(T) -> Outcome + Sync,
) -> Outcome {
    let (jobs, wrong) = (Mutex::new(jobs), Mutex::new(Vec::new()));
    let work = || {
        let next = || jobs.lock().unwrap_or_else(PoisonError::into_inner).next();
        while let Some(job) = next() {
            let why = does(job).err();
            wrong.lock().unwrap_or_else(PoisonError::into_inner).extend(why);
        }
    };
    let count = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..count).for_each(|_| drop(scope.spawn(work))));
    let wrong = wrong.into_inner().unwrap_or_else(PoisonError::into_inner);
    if wrong.is_empty() { Ok(()) } else { Err(wrong.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_jobs_are_done_whatever_is_wrong_with_some() {
        let odd = |job: u32| if job % 2 == 1 { Err(job.to_string()) } else { Ok(()) };
        let wrong = run_parallel(0..5, odd).unwrap_err();
        assert!(wrong == "1\n3" || wrong == "3\n1", "{wrong}");
        assert_eq!(run_parallel([0, 2].into_iter(), odd), Ok(()));
    }
}
