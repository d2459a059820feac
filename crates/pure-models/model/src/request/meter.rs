//! Measures the work done by a request and the size of its response, for all data models
//! (docs/design/resources.md).
//!
//! One unit of work corresponds to reading or copying one byte, and takes roughly a nanosecond. All
//! costs are constants, so every replica computes the same totals and rejects the same commands.

use crate::chunk::value::ValueNeeds;
use base::limits::TXN_READ_BYTES;

/// The limit that a request has exceeded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exceeded {
    /// The request does too much work.
    Work,
    /// The response is too large.
    Response,
}

/// The amount of work that a request may still do. See [`Meter::allowance`].
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Allowance(i64);

/// A result, along with the work done to compute it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Metered<T> {
    /// The result.
    pub value: T,
    /// See [`Meter::work`].
    pub work: u64,
}

/// The reason why a read has not produced a response yet.
#[derive(Clone, Debug)]
pub enum Unfinished {
    /// The given large values have to be loaded first.
    Values(ValueNeeds),
    /// See [`Meter::is_interrupted`].
    Interrupted,
}

/// Tracks the cost of a single request against its limits.
///
/// Charging the meter never fails. Instead, a data model calls [`Meter::check`] at points where it
/// can still reject the request without side effects. It must not make more than one pass over its
/// state between two checks.
#[derive(Clone, Default, Debug)]
pub struct Meter {
    work: u64,
    allowance: Allowance,
    response_bytes: u64,
    response_bytes_max: u64,
    /// The amount of work after which a read is interrupted. This is never set for commands,
    /// because it may differ between replicas.
    pub interrupt_after: Option<u64>,
    /// The large values requested so far.
    pub needs: ValueNeeds,
    /// Whether the response is cached for retries, in which case every replica has to build it.
    pub keeps_response: bool,
}

impl Meter {
    /// The cost of a step that does not load a row, such as evaluating one ACL rule.
    pub const STEP: u64 = 64;
    /// The fixed cost of visiting a row, in addition to its bytes.
    pub const VISIT: u64 = 320;
    /// The fixed cost of writing or removing a row, in addition to its bytes.
    pub const WRITE: u64 = 2048;

    /// Creates a meter for a request against a state of `stored_bytes` bytes. The allowance grows
    /// with the state, so that one full pass is always allowed.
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

    /// Charges the given amount of work.
    pub const fn charge(&mut self, work: u64) {
        self.work = self.work.saturating_add(work);
        self.allowance.0 = self.allowance.0.saturating_sub_unsigned(work);
    }

    /// Charges for visiting a row and comparing or copying `bytes` of it.
    pub const fn visit(&mut self, bytes: usize) {
        self.charge(Self::VISIT + bytes as u64);
    }

    /// Charges for writing or removing a row.
    pub const fn write(&mut self, bytes: usize) {
        self.charge(Self::WRITE + bytes as u64);
    }

    /// Charges for bytes that are about to be added to the response. Shared bytes are counted every
    /// time, because they are repeated in the encoded response.
    ///
    /// # Errors
    /// Fails if the response would become too large.
    pub const fn respond(&mut self, bytes: u64) -> Result<(), Exceeded> {
        self.work = self.work.saturating_add(bytes);
        self.response_bytes = self.response_bytes.saturating_add(bytes);
        if self.response_bytes > self.response_bytes_max { Err(Exceeded::Response) } else { Ok(()) }
    }

    /// Returns an error if the request has exceeded a limit and must be rejected.
    pub const fn check(&self) -> Result<(), Exceeded> {
        if self.response_bytes > self.response_bytes_max {
            Err(Exceeded::Response)
        } else if self.allowance.0 < 0 || self.is_interrupted() {
            Err(Exceeded::Work)
        } else {
            Ok(())
        }
    }

    /// Returns true if a read should stop so that it can be restarted on another thread. Its
    /// response must then be discarded. Response bytes do not count towards this limit, because
    /// they are usually shared with the state. A read that copies them must also charge for that.
    #[must_use]
    pub const fn is_interrupted(&self) -> bool {
        matches!(self.interrupt_after, Some(most) if self.work - self.response_bytes > most)
    }

    /// Returns a number of row visits that is guaranteed to interrupt the read. A scan can stop
    /// after this many rows.
    #[must_use]
    pub fn visits_to_interrupt(&self) -> usize {
        let visits = self.interrupt_after.map_or(u64::MAX, |most| most / Self::VISIT + 1);
        usize::try_from(visits).unwrap_or(usize::MAX)
    }

    /// Returns the number of rows that the request may still visit.
    #[must_use]
    pub fn visits_left(&self) -> usize {
        let allowed = u64::try_from(self.allowance.0).unwrap_or(0) / Self::VISIT;
        usize::try_from(allowed).unwrap_or(usize::MAX).min(self.visits_to_interrupt())
    }

    /// Returns the remaining allowance. Pass it to [`Meter::restore`] after doing work that should
    /// be measured but must not cause the request to be rejected. Final deletions are an example:
    /// they must always be possible, and each row can only be deleted once.
    #[must_use]
    pub const fn allowance(&self) -> Allowance {
        self.allowance
    }

    /// Resets the allowance to an earlier value. The work done in the meantime is still included in
    /// [`Meter::work`].
    pub const fn restore(&mut self, allowance: Allowance) {
        self.allowance = allowance;
    }

    /// Returns the total work so far, including building the response. The event loop uses this to
    /// limit the length of a turn.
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
    fn restored_allowance_keeps_work_counted_without_rejecting() {
        let mut meter = Meter::new(0, 0);
        let allowance = meter.allowance();
        meter.charge(2 * TXN_READ_BYTES);
        meter.restore(allowance);
        assert_eq!((meter.check(), meter.work()), (Ok(()), 2 * TXN_READ_BYTES));
    }

    #[test]
    fn exceeding_the_response_limit_is_sticky() {
        let mut meter = Meter::new(0, 10);
        assert_eq!(meter.respond(10), Ok(()));
        assert_eq!(meter.respond(1), Err(Exceeded::Response));
        assert_eq!(meter.check(), Err(Exceeded::Response));
    }
}
