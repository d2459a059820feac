//! What a run leaves behind: client history, applied logs, trace, timeline, counts and violations. Uses no other folder.

pub mod applied_log;
pub mod counts;
pub mod history;
pub mod timeline;
pub mod trace;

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
        Self { checker, what: trace::brief(&what) }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.checker, self.what)
    }
}

/// The direction from one node to another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Link {
    pub from: usize,
    pub to: usize,
}

/// A node's display name, numbered from 1.
#[must_use]
pub fn name(node: usize) -> String {
    format!("n{}", node + 1)
}
