//! Tests the checkers themselves with two runs that are known to be bad. Passing seeds only count
//! if the checkers detect both.

use crate::check::etcd::evidence::Evidence;
use crate::record::Violation;
use crate::record::history::{Op, Operation};
use crate::run::{Options, run};
use crate::world::Capture;
use base::Index;
use core::fmt;
use model::machine::entry::envelope;

/// The seed that most recently detected the lying disk. It is tried first, followed by the seeds
/// from 0.
const FIRST: u64 = 4;

/// The number of seeds within which a lying disk must be detected.
const SEEDS: u64 = 64;

/// The violations found in the two known-bad runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SelfTest {
    /// The first seed that detected disks acknowledging syncs too early, and its violation.
    pub disk: Option<(u64, Violation)>,
    /// The violation found after removing an acknowledged write from the log of a passing run.
    pub history: Option<Violation>,
}

impl SelfTest {
    /// Runs both cases.
    #[must_use]
    pub fn run_both() -> Self {
        let lies = |seed| {
            let report = run(Options { seed, lying_disk: true, ..Options::default() });
            Some((seed, report.violations.into_iter().next()?))
        };
        let disk = core::iter::once(FIRST).chain(0..SEEDS).find_map(lies);
        let keep = Capture { evidence: true, ..Capture::default() };
        let good = run(Options { seed: FIRST, keep, ..Options::default() });
        let history = good.evidence.and_then(|evidence| lose_a_write(evidence).into_iter().next());
        Self { disk, history }
    }

    /// Returns true if both bugs were detected.
    #[must_use]
    pub const fn caught(&self) -> bool {
        self.disk.is_some() && self.history.is_some()
    }
}

/// Removes the last acknowledged write from the log and runs the checkers.
fn lose_a_write(mut evidence: Evidence) -> Vec<Violation> {
    let acknowledged =
        |op: &Op| matches!(op.what, Operation::Write(..)) && op.responded().is_some();
    let requested = |body: &bytes::Bytes| {
        let envelope = envelope(body).ok()?;
        usize::try_from(envelope.wall_ms).ok()?.checked_sub(1)
    };
    let ops = &evidence.history.ops;
    let lost = evidence.log.iter().rposition(|line| {
        requested(&line.entry.body).and_then(|place| ops.get(place)).is_some_and(acknowledged)
    });
    let Some(lost) = lost else { return Vec::new() };
    let lost = evidence.log.remove(lost);
    // A retry with the same sequence number would hide the loss.
    let number_of = |body: &bytes::Bytes| envelope(body).ok()?.number();
    if let Some(number) = number_of(&lost.entry.body) {
        evidence.log.retain(|line| number_of(&line.entry.body) != Some(number));
    }
    // Adjust the applied indexes, so that the number of entries alone does not reveal the loss.
    evidence.applied_indexes.fill(Index(evidence.log.len() as u64));
    evidence.check_all()
}

impl fmt::Display for SelfTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let short = |it: &Violation| it.to_string().chars().take(90).collect::<String>();
        match &self.disk {
            Some((seed, what)) => {
                writeln!(
                    f,
                    "  early sync acknowledgements: detected by seed {seed} ({}…)",
                    short(what)
                )?;
            }
            None => {
                writeln!(f, "  early sync acknowledgements: NOT DETECTED by any of {SEEDS} seeds")?
            }
        }
        match &self.history {
            Some(what) => write!(f, "  lost write: detected ({}…)", short(what)),
            None => write!(f, "  lost write: NOT DETECTED"),
        }
    }
}
