//! Shrinks a failing run to a minimal schedule that fails in the same way.
//!
//! The run is first recorded as a script that lists every fault and request with its time. The
//! script is then replayed with parts removed, starting with large chunks, and each removal is kept
//! if the run still fails. This is delta debugging (Zeller and Hildebrandt, "Simplifying and
//! isolating failure-inducing input", 2002).

use crate::params::Params;
use crate::record::Violation;
use crate::run::report::Report;
use crate::run::{Options, run, run_script};
use crate::world::Capture;
use crate::world::script::{ScriptAction, Step, Unit, steps, units};
use core::fmt;
use core::time::Duration;

/// A minimized failing run.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The report of the minimized run.
    pub report: Report,
    /// The remaining steps.
    pub steps: Vec<Step>,
    /// The number of steps in the original run.
    pub before: usize,
    /// The number of runs needed for shrinking.
    pub runs: usize,
}

/// The reason why a run could not be shrunk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NotShrunk {
    /// The seed does not fail.
    Passes,
    /// Replaying the recorded script does not reproduce the violation.
    NotRepeated(Violation),
}

/// Runs candidate schedules and tests whether the same checker fails.
struct Shrinker {
    seed: u64,
    checker: &'static str,
    runs: usize,
    runs_max: usize,
}

impl Shrinker {
    fn fails(&mut self, params: &Params, units: &[Unit], keep: Capture) -> Option<Report> {
        if self.runs >= self.runs_max {
            return None;
        }
        self.runs += 1;
        let report = run_script(self.seed, params.clone(), keep, steps(units));
        let same = report.violations.first().is_some_and(|it| it.checker == self.checker);
        same.then_some(report)
    }
}

/// Shrinks a failing run, using at most `runs_max` runs. `on_progress` is called with the number of
/// runs so far and the size of each candidate.
pub fn shrink(
    options: &Options,
    runs_max: usize,
    on_progress: &mut dyn FnMut(usize, usize),
) -> Result<Shrunk, NotShrunk> {
    let keep = Capture { steps: true, ..Capture::default() };
    let first = run(Options { keep, ..options.clone() });
    let Some(violation) = first.violations.first().cloned() else { return Err(NotShrunk::Passes) };
    let before = first.steps.len();
    let mut shrinker =
        Shrinker { seed: options.seed, checker: violation.checker, runs: 1, runs_max };
    let mut params = first.params;
    let mut left = units(first.steps);
    if shrinker.fails(&params, &left, Capture::default()).is_none() {
        return Err(NotShrunk::NotRepeated(violation));
    }
    loop {
        let count = left.len();
        // Remove faults first. There are few of them, and removing one makes the requests less
        // sensitive to timing.
        for calls in [false, true] {
            let (tried, kept): (Vec<Unit>, Vec<Unit>) =
                left.into_iter().partition(|unit| is_call(unit) == calls);
            let mut fails = |some: &[Unit]| {
                let all: Vec<Unit> = kept.iter().chain(some).cloned().collect();
                let fails = shrinker.fails(&params, &all, Capture::default()).is_some();
                on_progress(shrinker.runs, all.len());
                fails
            };
            let tried = minimise(tried, &mut fails);
            left = kept.into_iter().chain(tried).collect();
        }
        let simplified = simplify_parameters(&mut params, &left, &mut shrinker);
        if (left.len() == count && !simplified) || shrinker.runs >= runs_max {
            break;
        }
    }
    shrinker.runs_max = usize::MAX;
    let keep = Capture { trace: true, ..Capture::PLAYGROUND };
    let report = shrinker.fails(&params, &left, keep).ok_or(NotShrunk::NotRepeated(violation))?;
    Ok(Shrunk { report, steps: steps(&left), before, runs: shrinker.runs })
}

fn is_call(unit: &Unit) -> bool {
    unit.first().is_some_and(|step| !matches!(step.act, ScriptAction::Intervention(_)))
}

/// Disables the parameters that are not needed for the failure. Returns true if any parameter
/// changed.
fn simplify_parameters(params: &mut Params, left: &[Unit], shrinker: &mut Shrinker) -> bool {
    let last = left.iter().flatten().map(|step| step.at.0).max().unwrap_or(0);
    let changes: [&dyn Fn(&mut Params); 8] = [
        &|it| it.nodes = if reaches(left, 3) { it.nodes } else { it.nodes.min(3) },
        &|it| it.load.watchers = 0,
        &|it| it.net.quiet(),
        &|it| (it.disk.slow, it.disk.fails) = (0, 0),
        &|it| it.clocks = 0,
        &|it| it.quota = None,
        &|it| it.keep_history = None,
        &|it| it.fault_time = it.fault_time.min(Duration::from_nanos(last) + it.election),
    ];
    let mut any = false;
    for change in changes {
        let mut candidate = params.clone();
        change(&mut candidate);
        if candidate != *params && shrinker.fails(&candidate, left, Capture::default()).is_some() {
            *params = candidate;
            any = true;
        }
    }
    any
}

/// Returns true if any step involves a node with index `node` or higher.
fn reaches(left: &[Unit], node: usize) -> bool {
    use crate::world::script::Intervention;
    left.iter().flatten().any(|step| match &step.act {
        ScriptAction::Call { node: it, .. } => *it >= node,
        ScriptAction::Intervention(Intervention::Move { node: it, to }) => {
            *it >= node || *to >= node
        }
        ScriptAction::Intervention(Intervention::HangUp { one, other, .. }) => {
            *one >= node || *other >= node
        }
        ScriptAction::Intervention(Intervention::Cut { cut, .. }) => {
            cut.nodes().iter().any(|it| *it >= node)
        }
        ScriptAction::Intervention(Intervention::HealOne { .. } | Intervention::Heal)
        | ScriptAction::Probe(_) => false,
        ScriptAction::Intervention(
            Intervention::Crash { node: it, .. }
            | Intervention::Start { node: it, .. }
            | Intervention::Pause { node: it, .. }
            | Intervention::Jump { node: it, .. }
            | Intervention::DegradeDisk { node: it, .. }
            | Intervention::Misread { node: it, .. }
            | Intervention::Fill { node: it, .. }
            | Intervention::Free { node: it }
            | Intervention::Lose { node: it }
            | Intervention::CopyDisk { node: it }
            | Intervention::RollBack { node: it }
            | Intervention::Corruption { node: it, .. }
            | Intervention::Leave { node: it }
            | Intervention::Backup { node: it },
        ) => *it >= node,
    })
}

/// Removes chunks of decreasing size as long as `fails` returns true. If the input fails, the
/// result also fails.
pub fn minimise<T: Clone>(mut items: Vec<T>, fails: &mut dyn FnMut(&[T]) -> bool) -> Vec<T> {
    if items.is_empty() || fails(&[]) {
        return Vec::new();
    }
    let mut chunk = items.len().div_ceil(2);
    loop {
        let mut at = 0;
        let mut went = false;
        while at < items.len() {
            let end = (at + chunk).min(items.len());
            let rest: Vec<T> =
                items.iter().take(at).chain(items.iter().skip(end)).cloned().collect();
            if fails(&rest) {
                items = rest;
                went = true;
            } else {
                at = end;
            }
        }
        if chunk == 1 && !went {
            return items;
        }
        if !went || chunk > items.len() {
            chunk = chunk.div_ceil(2).min(items.len().max(1));
        }
        if items.len() <= 1 && chunk == 1 {
            return items;
        }
    }
}

impl fmt::Display for NotShrunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Passes => f.write_str("this seed passes, so there is nothing to shrink"),
            Self::NotRepeated(violation) => write!(
                f,
                "cannot shrink this run, because replaying its recorded faults and requests \
                 does not reproduce the failure; the original failure was: {violation}"
            ),
        }
    }
}

impl fmt::Display for Shrunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { report, steps, before, runs } = self;
        let nodes = report.params.nodes;
        let count = steps.len();
        let seed = report.seed;

        writeln!(f, "seed {seed}: reduced {before} steps to {count} in {runs} runs")?;
        writeln!(f, "These steps reproduce the failure on a cluster of {nodes} nodes:")?;
        for step in steps {
            let at = step.at.0 / 1_000;
            let text = step.act.to_string();
            writeln!(f, "  at {:>5}.{:03} ms  {text}", at / 1_000, at % 1_000)?;
        }
        writeln!(f, "After the faults end, the checkers report:")?;
        report.violations.iter().try_for_each(|violation| writeln!(f, "  {violation}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::etcd::fixtures::{line, op, put, replay};
    use crate::check::etcd::linear;
    use crate::check::etcd::linear::Housekeeping;
    use crate::record::history::{Op, Operation};
    use base::Revision;
    use etcd::OpResult;
    use node::event::{Response, ServiceResponse};

    /// Checks a history of sequential, acknowledged writes. Writes whose flag is false are missing
    /// from the log.
    fn violations_of(writes: &[(&'static str, bool)]) -> Vec<Violation> {
        let mut ops = Vec::<Op>::new();
        let mut lines = Vec::new();
        let mut revision = 1;
        for (place, (value, kept)) in writes.iter().enumerate() {
            let at = 10 * (place as u64 + 1);
            revision += u64::from(*kept);
            if *kept {
                lines.push(line(Some(place), None, at + 1, &put(value)));
            }
            let result = Ok(OpResult::Put { previous: None });
            let reply = etcd::Response { revision: Revision(revision), result };
            ops.push(op(
                Operation::Write(put(value), None),
                at,
                at + 5,
                Response::Service(ServiceResponse::Etcd(reply)),
            ));
        }
        linear::check(&ops, &replay(&lines), Housekeeping::default())
    }

    #[test]
    fn shrinking_a_bad_history_leaves_only_the_lost_write() {
        let good = [("a", true), ("b", true), ("c", true)];
        assert_eq!(violations_of(&good), []);
        let bad = [good, [("d", true), ("lost", false), ("e", true)], good].concat();
        let found = violations_of(&bad);
        assert!(found.iter().any(|it| it.what.contains("not in the log")), "{found:?}");
        let left = minimise(bad, &mut |some| {
            violations_of(some).iter().any(|it| it.what.contains("not in the log"))
        });
        assert_eq!(left, [("lost", false)]);
    }

    #[test]
    fn minimise_keeps_only_the_items_needed_to_fail() {
        let items: Vec<u32> = (0..100).collect();
        let mut runs = 0;
        let left = minimise(items, &mut |some| {
            runs += 1;
            some.contains(&17) && some.contains(&18) && some.contains(&90)
        });
        assert_eq!(left, [17, 18, 90]);
        assert!(runs < 100, "{runs} runs");
        assert_eq!(minimise(vec![1, 2, 3], &mut |_| true), Vec::<i32>::new());
        assert_eq!(minimise(vec![1], &mut |some| !some.is_empty()), [1]);
    }
}
