//! Counts the work and the response of one request, for every data model (docs/decisions/0070-meter.md).
//!
//! The unit of work is one byte that is read or copied. A request takes about a nanosecond for each. All costs are constants, so
//! every replica counts alike, and refuses the same commands.

use crate::chunk::value::ValueNeeds;
use base::limits::TXN_READ_BYTES;

/// The limit that a request has exceeded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exceeded {
    /// It does too much work.
    Work,
    /// Its response is too large.
    Response,
}

/// The work that a request may still do. See [`Meter::allowance`].
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Allowance(i64);

/// A result, and the work that it took.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Metered<T> {
    /// The result.
    pub value: T,
    /// See [`Meter::work`].
    pub work: u64,
}

/// Why a read has no response yet.
#[derive(Clone, Debug)]
pub enum Unfinished {
    /// These large values must be read first.
    Values(ValueNeeds),
    /// See [`Meter::is_interrupted`].
    Interrupted,
}

/// What one request has cost so far, and what it may still do.
///
/// A charge never fails. A data model calls [`Meter::check`] wherever it can still refuse the request without an effect,
/// and does no more than one pass over its state between two such calls.
#[derive(Clone, Default, Debug)]
pub struct Meter {
    work: u64,
    allowance: Allowance,
    response_bytes: u64,
    response_bytes_max: u64,
    /// The work after which a read is interrupted. Commands never have it, because replicas may differ in it.
    pub interrupt_after: Option<u64>,
    /// The large values that it has asked for.
    pub needs: ValueNeeds,
    /// Whether the response is kept for a repetition of the request, so that every replica must build it.
    pub keeps_response: bool,
}

impl Meter {
    /// The work of a step that loads no row, such as the comparison with one rule of an ACL.
    pub const STEP: u64 = 64;
    /// The work of visiting a row, beside its bytes.
    pub const VISIT: u64 = 320;
    /// The work of writing or removing a row, beside its bytes.
    pub const WRITE: u64 = 2048;

    /// The meter of a request to a state of `stored_bytes`. The allowance grows with the state, so that one pass fits.
    #[must_use]
    pub const fn new(stored_bytes: u64, response_bytes_max: u64) -> Self {
        let allowance = Allowance(0i64.saturating_add_unsigned(TXN_READ_BYTES + stored_bytes));
        Self {
            work: 0,
            allowance,
            response_bytes: 0,
            response_bytes_max,
            interrupt_after: None,
            needs: ValueNeeds::NONE,
            keeps_response: false,
        }
    }

    /// Counts work.
    pub const fn charge(&mut self, work: u64) {
        self.work = self.work.saturating_add(work);
        self.allowance.0 = self.allowance.0.saturating_sub_unsigned(work);
    }

    /// Counts the visit of a row, of which `bytes` are compared or copied.
    pub const fn visit(&mut self, bytes: usize) {
        self.charge(Self::VISIT + bytes as u64);
    }

    /// Counts a row that is written or removed.
    pub const fn write(&mut self, bytes: usize) {
        self.charge(Self::WRITE + bytes as u64);
    }

    /// Counts bytes before they go into the response. Shared bytes count each time, because an encoding repeats them.
    ///
    /// # Errors
    /// The response would be too large with them.
    pub const fn respond(&mut self, bytes: u64) -> Result<(), Exceeded> {
        self.work = self.work.saturating_add(bytes);
        self.response_bytes = self.response_bytes.saturating_add(bytes);
        if self.response_bytes > self.response_bytes_max { Err(Exceeded::Response) } else { Ok(()) }
    }

    /// Fails if the request must be refused.
    pub const fn check(&self) -> Result<(), Exceeded> {
        if self.response_bytes > self.response_bytes_max {
            Err(Exceeded::Response)
        } else if self.allowance.0 < 0 || self.is_interrupted() {
            Err(Exceeded::Work)
        } else {
            Ok(())
        }
    }

    /// Whether a read should stop, to begin again on another thread. Its response is then void. The bytes of that do not count:
    /// it shares them with the state.
    #[must_use]
    pub const fn is_interrupted(&self) -> bool {
        matches!(self.interrupt_after, Some(most) if self.work - self.response_bytes > most)
    }

    /// A number of visits that certainly interrupts it, so that a scan may stop there.
    #[must_use]
    pub fn visits_to_interrupt(&self) -> usize {
        self.interrupt_after.map_or(usize::MAX, |most| (most / Self::VISIT) as usize + 1)
    }

    /// How many more rows it may visit.
    #[must_use]
    pub fn visits_left(&self) -> usize {
        let allowed = usize::try_from(self.allowance.0).unwrap_or(0) / Self::VISIT as usize;
        allowed.min(self.visits_to_interrupt())
    }

    /// What is left. Pass it to [`Meter::restore`] after work that must count, but must not cause a refusal. Final deletions
    /// are such work: they must always be possible, and a row can be deleted only once.
    #[must_use]
    pub const fn allowance(&self) -> Allowance {
        self.allowance
    }

    /// Goes back to an earlier allowance. The work since then still counts in [`Meter::work`].
    pub const fn restore(&mut self, allowance: Allowance) {
        self.allowance = allowance;
    }

    /// All work so far, including that of the response. The event loop divides its turns by it.
    #[must_use]
    pub const fn work(&self) -> u64 {
        self.work
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_limited_to_one_pass_and_a_constant() {
        let mut meter = Meter::new(100, 0);
        meter.charge(TXN_READ_BYTES + 100);
        assert_eq!(meter.check(), Ok(()));
        meter.charge(1);
        assert_eq!(meter.check(), Err(Exceeded::Work));
    }

    #[test]
    fn restored_work_counts_and_causes_no_refusal() {
        let mut meter = Meter::new(0, 0);
        let allowance = meter.allowance();
        meter.charge(2 * TXN_READ_BYTES);
        meter.restore(allowance);
        assert_eq!((meter.check(), meter.work()), (Ok(()), 2 * TXN_READ_BYTES));
    }

    #[test]
    fn a_response_that_was_too_large_stays_so() {
        let mut meter = Meter::new(0, 10);
        assert_eq!(meter.respond(10), Ok(()));
        assert_eq!(meter.respond(1), Err(Exceeded::Response));
        assert_eq!(meter.check(), Err(Exceeded::Response));
    }
}
