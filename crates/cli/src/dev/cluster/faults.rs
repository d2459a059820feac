//! Describes the network faults in a dev cluster: delayed nodes and a partition.

use crate::failure::Failure;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The faults injected by `slow` and `partition`. Nodes are identified by name.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Faults {
    /// The delay added to each slow node's incoming traffic.
    pub(crate) slow: BTreeMap<String, Duration>,
    /// The sides of the partition; empty if there is none.
    pub(crate) sides: Vec<Vec<String>>,
}

impl Faults {
    pub(crate) fn is_empty(&self) -> bool {
        self.slow.is_empty() && self.sides.is_empty()
    }

    /// Returns true if the two nodes are on different sides of the partition.
    pub(crate) fn separates(&self, one: &str, other: &str) -> bool {
        let side = |node: &str| self.sides.iter().position(|side| side.iter().any(|it| it == node));
        side(one).zip(side(other)).is_some_and(|(one, other)| one != other)
    }
}

/// Formats the faults as, for example, `partition n1 / n2 n3, slow n2 50ms`.
impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sides: Vec<String> = self.sides.iter().map(|side| side.join(" ")).collect();
        let partition = (!sides.is_empty()).then(|| format!("partition {}", sides.join(" / ")));
        let slow = self.slow.iter().map(|(node, by)| format!("slow {node} {}ms", by.as_millis()));
        f.write_str(&partition.into_iter().chain(slow).collect::<Vec<_>>().join(", "))
    }
}

/// Parses a partition such as `n1 / n2 n3`, which must list each of `nodes` exactly once. If there
/// is no slash, the unlisted nodes form the second side.
pub(crate) fn parse_sides(text: &str, nodes: &[&str]) -> Result<Vec<Vec<String>>, Failure> {
    let bad = |why: String| Failure::arguments(format!("{why}\n  try: `partition n1 / n2 n3`"));
    let names = |side: &str| side.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let mut sides: Vec<Vec<String>> = text.split('/').map(names).collect();
    let mut rest = nodes.to_vec();
    for name in sides.iter().flatten() {
        if !nodes.contains(&name.as_str()) {
            let all = nodes.join(" ");
            return Err(bad(format!("member {name:?} does not exist; the members are {all}")));
        }
        if !rest.contains(&name.as_str()) {
            return Err(bad(format!("{name} is listed more than once")));
        }
        rest.retain(|it| it != name);
    }
    if sides.len() == 1 {
        sides.push(rest.drain(..).map(str::to_owned).collect());
    }
    if sides.iter().any(Vec::is_empty) {
        return Err(bad(
            "a partition needs two or more sides, each with at least one member".into()
        ));
    }
    match rest.first() {
        Some(name) => Err(bad(format!("{name} is not assigned to a side"))),
        None => Ok(sides),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Faults, String> {
        let sides = parse_sides(text, &["n1", "n2", "n3"]).map_err(|failure| failure.words())?;
        Ok(Faults { sides, ..Faults::default() })
    }

    #[test]
    fn partition_with_one_side_separates_it_from_all_other_nodes() {
        let faults = parsed("n2").expect("a partition");
        assert_eq!(faults.to_string(), "partition n2 / n1 n3");
        assert_eq!(parsed("n2/n1  n3"), Ok(faults.clone()));
        assert!(faults.separates("n1", "n2") && !faults.separates("n1", "n3"));
        assert!(parsed("n1 / n2 / n3").expect("three sides").separates("n2", "n3"));
    }

    #[test]
    fn each_node_must_be_on_one_side() {
        for (text, part) in [
            ("", "two or more sides"),
            ("n1 n2 n3", "two or more sides"),
            ("n1 / / n2 n3", "two or more sides"),
            ("n1 / n2", "n3 is not assigned to a side"),
            ("n1 / n1 n2 n3", "n1 is listed more than once"),
            ("n1 / n9", "the members are n1 n2 n3"),
        ] {
            assert!(parsed(text).is_err_and(|words| words.contains(part)), "{text}");
        }
    }
}
