//! Determines the progress of an upgrade from the versions that each member supports.

use proto::trimaranpb::{MemberVersions, UpgradeStatusResponse};
use std::fmt;

/// The oldest cluster version from which a rolling upgrade to this release is possible.
pub const OLDEST: u32 = 3;

/// The command that raises the cluster version.
pub const FINISH: &str = "trimaran upgrade finish";

/// The progress of a cluster upgrade.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Upgrade {
    /// The current cluster version.
    pub current: u32,
    /// The highest version supported by any member. Never less than `current`.
    pub target: u32,
    /// The names of the members that do not support `target` yet, and so block the upgrade.
    pub awaited: Vec<String>,
}

impl Upgrade {
    /// Computes the upgrade progress from a member's response.
    pub fn new(status: &UpgradeStatusResponse) -> Self {
        let current = status.cluster_version;
        let target = status.members.iter().map(|it| it.newest).fold(current, u32::max);
        let awaited = status.members.iter().filter(|it| target > current && it.newest < target);
        let mut awaited: Vec<String> = awaited.map(name).collect();
        awaited.sort_unstable();
        Self { current, target, awaited }
    }

    /// Returns true if any member supports a newer version than the current cluster version.
    pub const fn is_under_way(&self) -> bool {
        self.target > self.current
    }
}

impl fmt::Display for Upgrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { current, target, awaited } = self;
        write!(f, "cluster version {current}; ")?;
        match (self.is_under_way(), awaited.as_slice()) {
            (false, _) => write!(f, "no member supports a newer version"),
            (true, []) => write!(f, "all members support version {target}"),
            (true, _) => {
                write!(f, "version {target} is not yet supported by {}", awaited.join(", "))
            }
        }
    }
}

/// Returns the member's name, or its ID if it has never started or was removed.
pub fn name(member: &MemberVersions) -> String {
    if member.name.is_empty() { format!("{:x}", member.id) } else { member.name.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sentence(members: &[(&str, u32)]) -> String {
        let member = |(name, newest): &(&str, u32)| MemberVersions {
            id: 0xab,
            name: (*name).into(),
            oldest: 1.min(*newest),
            newest: *newest,
        };
        let members = members.iter().map(member).collect();
        Upgrade::new(&UpgradeStatusResponse { cluster_version: 1, members }).to_string()
    }

    #[test]
    fn the_members_that_hold_an_upgrade_back_are_named() {
        for (members, end) in [
            ([("a", 1), ("b", 1), ("", 0)], "no member supports a newer version"),
            ([("a", 2), ("b", 1), ("", 0)], "version 2 is not yet supported by ab, b"),
            ([("a", 2), ("b", 2), ("c", 2)], "all members support version 2"),
        ] {
            assert_eq!(sentence(&members), format!("cluster version 1; {end}"));
        }
    }
}
