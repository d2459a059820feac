//! Checks that every node eventually applies every entry that any node has applied.

use crate::record::{Violation, name};
use base::Index;

/// Checks each node's applied index. The entries themselves are compared as they are applied.
#[must_use]
pub fn check(last: Index, nodes: &[Index]) -> Vec<Violation> {
    let short = nodes.iter().enumerate().filter(|(_, applied)| **applied != last);
    let what = |(node, applied)| {
        format!("{} applied entries up to {applied}, but the log ends at {last}", name(node))
    };
    short.map(|it| Violation::new("durable", what(it))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_entry_is_detected() {
        assert_eq!(check(Index(3), &[Index(3), Index(3)]), []);
        assert!(check(Index(3), &[Index(3), Index(2)])[0].what.contains("n2 applied"));
    }
}
