//! The correctness checkers, one module per property. Each is first tested against bad histories.

pub mod agree;
pub mod backup;
pub mod clock;
pub mod copies;
pub mod deleted;
pub mod durable;
pub mod ephemeral;
pub mod evidence;
#[cfg(test)]
pub(crate) mod fixtures;
pub mod lease;
pub mod linear;
pub mod live;
pub mod model;
pub mod numbers;
pub mod order;
pub mod progress;
pub mod refused;
pub mod register;
pub mod replay;
pub mod retransmission;
pub mod rights;
pub mod watch;

use core::fmt;

/// A violation of a safety or liveness property.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The checker that found it.
    pub checker: &'static str,
    /// What is wrong.
    pub what: String,
}

impl Violation {
    pub(crate) fn new(checker: &'static str, what: String) -> Self {
        Self { checker, what: crate::trace::brief(&what) }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.checker, self.what)
    }
}
