//! Limits the number of sessions in a keyspace, both in total and per source address. A session is
//! created before its client can authenticate, and outlives its connection, so neither permissions
//! nor connection limits can do this.

use alloc::collections::BTreeMap;

const SESSIONS_MAX: u64 = 128 << 10;
const SESSIONS_PER_SOURCE_MAX: u64 = SESSIONS_MAX / 4;

/// The last eighth of the session limit is reserved for sources with fewer than this many sessions,
/// so that a few machines cannot lock out all others.
const RESERVE_PER_SOURCE: u64 = 64;

/// The number of open sessions created by each source.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct Sources {
    counts: BTreeMap<u64, u64>,
    total: u64,
}

impl Sources {
    /// Returns true if the source may create another session.
    pub(super) fn admits(&self, source: u64) -> bool {
        let own = self.counts.get(&source).copied().unwrap_or(0);
        let reserve = if own < RESERVE_PER_SOURCE { 0 } else { SESSIONS_MAX / 8 };
        own < SESSIONS_PER_SOURCE_MAX && self.total < SESSIONS_MAX - reserve
    }

    pub(super) fn add(&mut self, source: u64) {
        *self.counts.entry(source).or_default() += 1;
        self.total += 1;
    }

    pub(super) fn remove(&mut self, source: u64) {
        self.total -= 1;
        if let Some(own @ 2..) = self.counts.remove(&source) {
            self.counts.insert(source, own - 1);
        }
    }
}

impl FromIterator<u64> for Sources {
    fn from_iter<I: IntoIterator<Item = u64>>(sources: I) -> Self {
        let mut all = Self::default();
        sources.into_iter().for_each(|source| all.add(source));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_are_limited_per_source_and_in_total() {
        let mut sources = Sources::default();
        let mut take_all = |source| {
            let take = |_: &u64| sources.admits(source).then(|| sources.add(source)).is_some();
            (0..).take_while(take).count()
        };
        assert_eq!([1, 2, 3, 4, 5].map(&mut take_all), [32_768, 32_768, 32_768, 16_384, 64]);
        assert_eq!((6..1000).map(take_all).sum::<usize>(), 16_384 - 64);
        (0..64).for_each(|_| sources.remove(5));
        assert!(sources.admits(5) && !sources.counts.contains_key(&5));
    }
}
