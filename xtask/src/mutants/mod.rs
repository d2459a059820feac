//! Mutation testing, which verifies that the tests detect each deliberate bug (mutant). This module
//! may use `test_binaries`.

mod binaries;
mod killed;
mod targeted;

use binaries::{NAMED, TestBinaries};
use killed::Killed;
use std::sync::{Mutex, PoisonError};
use std::thread;
use targeted::TargetedMutant;
use xtask::Result;

/// The simulator test, which searches for a failing run for each mutant.
const SIMULATOR: &str = "crates/verify/sim/tests/suite/mutants.rs";

/// The model checker test, which reports how each protocol mutant is detected.
const EXPLORER: &str = "crates/verify/explore/tests/suite/mutants.rs";

/// Checks that each named mutant (or every mutant, if none is named) is killed by a simulator seed,
/// the model checker, or a test in its own crate. `--write` saves the simulator runs that killed
/// the mutants.
pub(crate) fn run(args: &[&str]) -> Result {
    let names: Vec<&str> = args.iter().copied().filter(|word| *word != "--write").collect();
    killed::begin()?;
    Killed::read()?.check_names(&names)?;
    let targeted =
        targeted::MUTANTS.iter().filter(|mutant| names.is_empty() || names.contains(&mutant.name));
    let tests = TestBinaries::build(
        [SIMULATOR, EXPLORER].into_iter().chain(targeted.clone().map(|mutant| mutant.test)),
    )?;
    let result = run_tests(&tests, &names, targeted);
    let killed = Killed::read()?;
    if args.contains(&"--write") {
        killed.write_seeds()?;
    }
    killed.report(&names)?;
    result
}

fn run_tests(
    tests: &TestBinaries,
    names: &[&str],
    targeted: impl Iterator<Item = &'static TargetedMutant> + Send,
) -> Result {
    let jobs = [MutantJob::Explorer].into_iter().chain(targeted.map(MutantJob::Targeted));
    let elsewhere = run_parallel(jobs, |job| match job {
        MutantJob::Explorer => {
            let named = names.join(",");
            let env = (!names.is_empty()).then_some((NAMED, named.as_str()));
            tests.passes(EXPLORER, env)
        }
        MutantJob::Targeted(mutant) => mutant.catch(tests),
    });
    // Run the simulator on the mutants it is known to kill, and on any that are still alive.
    let killed = Killed::read()?;
    let wanted = killed.for_simulator(names).join(",");
    let simulated =
        if wanted.is_empty() { Ok(()) } else { tests.passes(SIMULATOR, Some((NAMED, &wanted))) };
    elsewhere.and(simulated)
}

enum MutantJob {
    Explorer,
    Targeted(&'static TargetedMutant),
}

/// Runs all jobs, using one thread per CPU, and collects their errors.
fn run_parallel<T: Send>(
    jobs: impl Iterator<Item = T> + Send,
    run: impl Fn(T) -> Result + Sync,
) -> Result {
    let jobs = Mutex::new(jobs);
    let errors = Mutex::new(Vec::new());
    let work = || {
        let next = || jobs.lock().unwrap_or_else(PoisonError::into_inner).next();
        while let Some(job) = next() {
            let error = run(job).err().map(|error| error.to_string());
            errors.lock().unwrap_or_else(PoisonError::into_inner).extend(error);
        }
    };
    let count = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..count).for_each(|_| drop(scope.spawn(work))));
    let errors = errors.into_inner().unwrap_or_else(PoisonError::into_inner);
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\n").into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_jobs_run_even_if_some_fail() {
        let odd = |job: u32| if job % 2 == 1 { Err(job.to_string().into()) } else { Ok(()) };
        let errors = run_parallel(0..5, odd).unwrap_err().to_string();
        assert!(errors == "1\n3" || errors == "3\n1", "{errors}");
        assert!(run_parallel([0, 2].into_iter(), odd).is_ok());
    }
}
