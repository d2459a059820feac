//! The records of a run: the client history, applied logs, replica states, trace, timeline,
//! counters and violations. Uses no other folder.

pub mod applied_log;
pub mod calls;
pub mod counts;
pub(crate) mod describe;
pub mod history;
pub mod replicas;
pub mod timeline;
pub mod trace;

use core::fmt;

/// A violation of a safety or liveness property.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The name of the checker that found the violation.
    pub checker: &'static str,
    /// A description of the violation.
    pub what: String,
}

impl Violation {
    pub(crate) fn new(checker: &'static str, what: String) -> Self {
        Self { checker, what: trace::brief(&what) }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.checker, self.what)
    }
}

/// A directed link between two nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Link {
    pub from: usize,
    pub to: usize,
}

/// Returns the display name of a node: node 0 is `n1`.
#[must_use]
pub fn name(node: usize) -> String {
    format!("n{}", node + 1)
}
