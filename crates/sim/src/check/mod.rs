//! The correctness checkers, one module per property. Each is first tested against bad histories.

pub mod agree;
pub mod deleted;
pub mod durable;
pub mod live;
pub mod progress;
pub mod register;
pub mod retransmission;
pub mod replicas;
pub mod permissions;
pub mod etcd;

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
        Self { checker, what: crate::record::trace::brief(&what) }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.checker, self.what)
    }
}
