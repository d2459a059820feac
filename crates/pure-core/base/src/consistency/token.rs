//! Session tokens, which carry a session's read and write positions from one call to the next
//! (Terry et al., "Session Guarantees for Weakly Consistent Replicated Data", 1994, section 5).
//!
//! A token has the following syntax, with all numbers in hexadecimal:
//!
//! ```text
//! token  cluster "." keyspace { "." group "-" index } [ ".*" ]
//! ```

use super::level::ConsistencyError;
use crate::{ClusterId, GroupId, Index, KeyspaceId};
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;

/// The maximum number of shards that a token can list, so that it fits into a call's metadata. A
/// token with more shards is marked as overflowed, and reads that use it are linearizable.
pub const POSITIONS_MAX: usize = 256;

/// The [accounted size](crate::limits#accounted-sizes) of a position, in bytes.
const POSITION_COST: usize = 16;
crate::assert_cost!((GroupId, Index), POSITION_COST);

/// The highest log index that a session has seen in each shard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Positions {
    /// The index seen in each group, sorted by group.
    seen: Vec<(GroupId, Index)>,
    /// True if the session has seen too many shards, so that its positions are no longer known.
    overflowed: bool,
}

/// A session's positions within one keyspace of one cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SessionToken {
    /// The cluster that issued the token.
    pub cluster: ClusterId,
    /// The keyspace that the token applies to.
    pub keyspace: KeyspaceId,
    /// The log positions that the session has seen.
    pub positions: Positions,
}

impl Positions {
    /// The positions of a session that has overflowed, and therefore may have seen anything.
    pub const OVERFLOWED: Self = Self { seen: Vec::new(), overflowed: true };

    /// Returns the index that a replica of `group` must have applied before it can serve the
    /// session, or `None` if the positions have overflowed.
    #[must_use]
    pub fn floor(&self, group: GroupId) -> Option<Index> {
        let found = self.find(group).ok().and_then(|at| self.seen.get(at));
        (!self.overflowed).then(|| found.map_or(Index::ZERO, |(_, index)| *index))
    }

    /// Returns the highest group ID that the session has seen.
    #[must_use]
    pub fn newest_group(&self) -> Option<GroupId> {
        self.seen.last().map(|(group, _)| *group)
    }

    /// Records that the session has seen `group` up to `index`.
    pub fn advance(&mut self, group: GroupId, index: Index) {
        match self.find(group) {
            Ok(at) => self.seen.get_mut(at).into_iter().for_each(|it| it.1 = it.1.max(index)),
            Err(at) => self.seen.insert(at, (group, index)),
        }
    }

    /// Merges in the positions from another token of the same session.
    pub fn merge(&mut self, other: &Self) {
        self.overflowed |= other.overflowed;
        other.seen.iter().for_each(|(group, index)| self.advance(*group, *index));
    }

    /// Removes the positions of all shards that also appear in `other`.
    pub fn forget_shards_of(&mut self, other: &Self) {
        self.seen.retain(|(group, _)| other.find(*group).is_err());
    }

    /// Returns the memory used by the positions, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.seen.len() * POSITION_COST
    }

    fn find(&self, group: GroupId) -> Result<usize, usize> {
        self.seen.binary_search_by_key(&group, |(group, _)| *group)
    }
}

impl fmt::Display for SessionToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Positions { seen, overflowed } = &self.positions;
        write!(f, "{:x}.{:x}", self.cluster.0, self.keyspace.0)?;
        if *overflowed || seen.len() > POSITIONS_MAX {
            return f.write_str(".*");
        }
        seen.iter().try_for_each(|(group, index)| write!(f, ".{:x}-{:x}", group.0, index.0))
    }
}

impl FromStr for SessionToken {
    type Err = ConsistencyError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let hex = |text: &str| u64::from_str_radix(text, 16).or(Err(ConsistencyError::BadToken));
        let mut parts = text.split('.');
        let cluster = ClusterId(hex(parts.next().unwrap_or_default())?);
        let keyspace = KeyspaceId(hex(parts.next().unwrap_or_default())?);
        let mut positions = Positions::default();
        for (at, part) in parts.enumerate() {
            match part.split_once('-') {
                Some((group, index)) if at < POSITIONS_MAX => {
                    positions.advance(GroupId(hex(group)?), Index(hex(index)?));
                }
                None if part == "*" => positions.overflowed = true,
                _ => return Err(ConsistencyError::BadToken),
            }
        }
        Ok(Self { cluster, keyspace, positions })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(shards: u64) -> SessionToken {
        let mut positions = Positions::default();
        (0..shards).rev().for_each(|it| positions.advance(GroupId(it + 2), Index(it + 100)));
        SessionToken { cluster: ClusterId(0xab), keyspace: KeyspaceId(1), positions }
    }

    #[test]
    fn tokens_round_trip_and_malformed_tokens_are_rejected() {
        assert_eq!(token(2).to_string(), "ab.1.2-64.3-65");
        for token in [0, 1, POSITIONS_MAX as u64].map(token) {
            assert_eq!(token.to_string().parse(), Ok(token));
        }
        for bad in ["", "ab", "ab.1.", "ab.1.2", "ab.1.2-", "ab.1.2-3-4", "x.1", "ab.1.2-g"] {
            assert_eq!(bad.parse::<SessionToken>(), Err(ConsistencyError::BadToken), "{bad}");
        }
    }

    #[test]
    fn token_positions_never_decrease() {
        let mut positions = token(2).positions;
        positions.advance(GroupId(2), Index(7));
        assert_eq!(positions, token(2).positions);
        positions.merge(&token(3).positions);
        assert_eq!(positions, token(3).positions);
        assert_eq!(positions.floor(GroupId(9)), Some(Index::ZERO));
    }

    #[test]
    fn a_token_with_too_many_shards_overflows_and_has_no_positions() {
        let read: SessionToken = token(POSITIONS_MAX as u64 + 1).to_string().parse().unwrap();
        assert_eq!(read.positions.floor(GroupId(2)), None);
        let mut merged = token(1).positions;
        merged.merge(&read.positions);
        assert_eq!(merged.floor(GroupId(2)), None);
    }
}
