//! How far a restore or a recovery raises revisions.
//!
//! Both lose writes that clients have seen. If those revisions were used again, watchers would miss
//! changes and a fencing token could be issued twice. A fixed increment does not prevent that,
//! because restoring the same backup twice would start at the same revision. The default is
//! therefore [`RevisionBump::To`] a clock that counts microseconds. No shard commits a million
//! writes per second, so revisions never overtake that clock, and each restore starts above
//! everything before it.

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

    /// Returns the amount to add to `revision`.
    ///
    /// # Errors
    ///
    /// Fails if `revision` has already reached the target. The clock then says nothing about the
    /// revisions that clients have seen, so only the operator can choose a safe value.
    pub const fn amount(self, revision: u64) -> Result<u64, TargetTooLow> {
        match self {
            Self::By(amount) => Ok(amount),
            Self::To(target) if revision < target => Ok(target - revision),
            Self::To(target) => Err(TargetTooLow { revision, target }),
        }
    }
}

/// The data is already at or above the target of [`RevisionBump::To`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "cannot continue at revision {target}, because the data is already at revision {revision}\n  \
     try: check this machine's clock, or pass --bump-revision to:NUMBER with a number above every \
     revision that clients have seen"
)]
pub struct TargetTooLow {
    /// The revision of the data.
    pub revision: u64,
    /// The revision at which it was supposed to continue.
    pub target: u64,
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
    use super::TargetTooLow;

    /// A backup that was slightly ahead of the clock used to continue at twice the clock, so the
    /// next restore of the same backup went backwards.
    #[test]
    fn a_target_is_either_reached_exactly_or_rejected() {
        assert_eq!([1, 999].map(|revision| To(1_000).amount(revision)), [Ok(999), Ok(1)]);
        for revision in [1_000, 1_500, 5_000] {
            assert_eq!(To(1_000).amount(revision), Err(TargetTooLow { revision, target: 1_000 }));
        }
    }
}
