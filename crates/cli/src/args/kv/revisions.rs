//! Parses the revision flags of `recover keys`.

use std::collections::BTreeMap;
use std::str::FromStr;

/// A point in the history of a key range.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Revisions {
    /// A revision of a range that is stored in one shard, such as `41`.
    Single(i64),
    /// A revision for each of the listed shards, such as `0:41,2:17`.
    PerShard(BTreeMap<usize, i64>),
}

impl Revisions {
    /// Returns the revision for a shard. `shard` is `None` for a range that is not split by shard.
    pub(crate) fn of(&self, shard: Option<usize>) -> Option<i64> {
        match self {
            Self::Single(revision) => Some(*revision),
            Self::PerShard(revisions) => revisions.get(&shard?).copied(),
        }
    }

    /// Returns the listed shard numbers in ascending order, or `None` for a single revision.
    pub(crate) fn shards(&self) -> Option<Vec<usize>> {
        match self {
            Self::Single(_) => None,
            Self::PerShard(revisions) => Some(revisions.keys().copied().collect()),
        }
    }
}

impl FromStr for Revisions {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const EXPECTED: &str = "expected a revision above 0, such as 41, or a list of \
             SHARD:REVISION pairs, such as 0:41,2:17";
        let revision = |text: &str| text.parse().ok().filter(|it: &i64| *it > 0).ok_or(EXPECTED);
        if !text.contains(':') {
            return Ok(Self::Single(revision(text)?));
        }
        let mut revisions = BTreeMap::new();
        for pair in text.split(',') {
            let (shard, value) = pair.split_once(':').ok_or(EXPECTED)?;
            let shard = shard.parse().map_err(|_| EXPECTED)?;
            if revisions.insert(shard, revision(value)?).is_some() {
                return Err(format!("shard {shard} is listed twice"));
            }
        }
        Ok(Self::PerShard(revisions))
    }
}

#[cfg(test)]
mod tests {
    use super::Revisions;

    #[test]
    fn a_revision_or_a_list_of_shard_revisions_is_accepted() {
        assert_eq!("41".parse(), Ok(Revisions::Single(41)));
        assert_eq!("2:17,0:41".parse(), Ok(Revisions::PerShard([(0, 41), (2, 17)].into())));
        for bad in ["", "0", "-1", "1,2", "0:0", "0:1,", "0:1,2", "x:1", "0:1,0:2"] {
            assert!(bad.parse::<Revisions>().is_err(), "{bad:?}");
        }
    }
}
