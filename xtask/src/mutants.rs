//! Can the checkers see? The deliberate bugs, built in and let loose.

mod built;
mod targeted;

use crate::Outcome;
use crate::killed::{self, Killed};
use built::{NAMED, TestBinaries};
use targeted::TargetedMutant;
use std::sync::{Mutex, PoisonError};
use std::thread;

/// The simulator's hunt: a world for each bug that worlds show.
const WORLDS: &str = "crates/sim/tests/mutants.rs";

/// Every state of small worlds. It says how each bug of the protocol is met.
const STATES: &str = "crates/explore/tests/mutants.rs";

/// Every mutant must be caught, or every one that is named: by a seed of the
/// simulator, in a world that is looked at whole, or in its own room. With
/// `--write` the table of the simulator's worlds says from now on where each died.
pub(crate) fn run(words: &[&str]) -> Outcome {
    let names: Vec<&str> = words.iter().copied().filter(|word| *word != "--write").collect();
    killed::begin()?;
    Killed::read()?.know(&names)?;
    let targeted = targeted::MUTANTS.iter().filter(|mutant| names.is_empty() || names.contains(&mutant.name));
    let tests =
        TestBinaries::build([WORLDS, STATES].into_iter().chain(targeted.clone().map(|mutant| mutant.test)))?;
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
    // Worlds are tried with all that they are known to show, and with what nobody has seen.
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

/// Does all jobs, as many at a time as there are processors; tells what was wrong with any.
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
