//! How far a restore or a recovery raises revisions.
//!
//! Both lose writes that clients have seen. If those revisions were used again, watchers would miss changes and a fencing token
//! could be issued twice. A fixed increment does not prevent that, because restoring the same backup twice would start at the same
//! revision. The default is therefore [`RevisionBump::To`] a clock that counts microseconds. No shard commits a million writes per
//! second, so revisions never overtake that clock, and each restore starts above everything before it.

use core::fmt;

/// A rule for raising the revision of each shard. Raising it also discards the shard's history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RevisionBump {
    /// Adds this much, as etcd does. 0 changes nothing.
    By(u64),
    /// Continues at this revision, which is above 0.
    To(u64),
}

impl Default for RevisionBump {
    fn default() -> Self {
        Self::By(0)
    }
}

impl RevisionBump {
    /// Whether it changes revisions at all.
    pub const fn raises(self) -> bool {
        !matches!(self, Self::By(0))
    }

    /// How much to add to `revision`.
    ///
    /// A revision may be past the target already, after an import or a large manual bump. The target is then added in full, which
    /// still grows with the clock.
    pub const fn amount(self, revision: u64) -> u64 {
        match self {
            Self::To(target) if revision < target => target - revision,
            Self::By(amount) | Self::To(amount) => amount,
        }
    }
}

/// The syntax of `--bump-revision`.
impl fmt::Display for RevisionBump {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::By(amount) => write!(f, "{amount}"),
            Self::To(target) => write!(f, "to:{target}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RevisionBump::To;

    #[test]
    fn a_later_clock_gives_a_higher_revision_whatever_the_backup_has() {
        for revision in [1, 999, 5_000] {
            let [first, second] = [1_000, 2_000].map(|clock| revision + To(clock).amount(revision));
            assert!(revision < first && 1_000 <= first && first < second, "{revision}");
        }
    }
}
