//! Detects when the cluster that a proxy or agent follows has been replaced by another one
//! (docs/design/membership.md).
//!
//! A client must switch to a restored cluster without being restarted, but a single wiped server
//! must not pull it away from its current cluster.

use crate::members::member::{ChosenAs, Link, MemberKey, MemberState, Target};
use crate::members::table::Members;
use alloc::vec::Vec;
use base::ClusterIdentity;

/// Collects the cluster identity reported by every known address. A survey runs after a connection
/// has reported an unexpected identity, or to confirm an earlier choice.
#[derive(Debug, Default)]
pub struct IdentitySurvey {
    /// The identity currently followed, or `None` if no server has reported one yet.
    former: Option<ClusterIdentity>,
    /// Whether any address reported the identity currently followed.
    has_former: bool,
    /// The number of configured addresses, including unresponsive ones.
    configured_count: usize,
    /// The identities reported by the configured addresses, in order of arrival.
    configured: Vec<Option<ClusterIdentity>>,
    /// One entry for each discovered address that was once verified as a server, even if it is
    /// unresponsive now.
    discovered: Vec<Option<ClusterIdentity>>,
}

impl IdentitySurvey {
    /// The minimum number of configured addresses for a majority of them to override a cluster that
    /// still responds.
    pub const VOTING_ADDRESSES_MIN: usize = 3;

    /// Starts a survey, and appends the addresses to query to `out`.
    pub fn new<L>(
        former: Option<ClusterIdentity>,
        members: &Members<L>,
        out: &mut Vec<Target<L>>,
    ) -> Self {
        out.extend(members.entries.iter().map(|(key, it)| it.target(*key, ChosenAs::Any)));
        Self { former, configured_count: members.configured, ..Self::default() }
    }

    /// Records the response from one address, or `None` if it did not respond. Returns true if
    /// further responses could change the result.
    pub fn step<L: Link>(
        &mut self,
        key: MemberKey,
        response: Option<Option<ClusterIdentity>>,
        members: &mut Members<L>,
    ) -> bool {
        if self.former.is_some() && response.flatten() == self.former {
            // A server remembered from the agent's last run may be its only route to the cluster.
            members.verify(key);
            self.has_former = true;
        }
        if members.is_configured(key) {
            self.configured.extend(response);
        } else if members.entries.get(&key).is_some_and(|it| it.state != MemberState::Unverified) {
            self.discovered.push(response.flatten());
        }
        !self.has_former || self.has_vote()
    }

    const fn has_vote(&self) -> bool {
        self.configured_count >= Self::VOTING_ADDRESSES_MIN
    }

    /// Returns the identity to follow from now on. A server without an identity is new or wiped,
    /// and never replaces a cluster.
    #[must_use]
    pub fn successor(&self) -> Option<ClusterIdentity> {
        let former = self.former;
        if self.has_former && !self.has_vote() {
            return former;
        }
        let of_most = majority(&self.configured, self.configured_count);
        if of_most.is_some() || self.has_former || former.is_none() {
            return of_most.or(former);
        }
        if let Some(identity) = self.configured.iter().flatten().next() {
            return Some(*identity);
        }
        // An unrelated machine can inherit a single address. If a cluster has most of the
        // addresses, it was restored or bootstrapped there.
        majority(&self.discovered, self.discovered.len()).or(former)
    }

    /// Returns true if no identity has a majority of the configured addresses, so that a later
    /// survey could override [`Self::successor`].
    #[must_use]
    pub fn is_undecided(&self) -> bool {
        self.has_vote() && majority(&self.configured, self.configured_count).is_none()
    }
}

/// Returns the identity reported by a majority of `total` addresses, provided that at least two
/// reported it.
fn majority(shown: &[Option<ClusterIdentity>], total: usize) -> Option<ClusterIdentity> {
    shown.iter().flatten().copied().find(|identity| {
        let count = shown.iter().filter(|it| **it == Some(*identity)).count();
        count > 1 && 2 * count > total
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_identity_needs_a_configured_address_or_most_of_the_discovered_ones() {
        let [old, new] = [1, 2].map(|it| Some(ClusterIdentity(it)));
        let next = |configured: &[_], discovered: &[_]| {
            let shown = IdentitySurvey {
                former: old,
                configured: configured.to_vec(),
                discovered: discovered.to_vec(),
                has_former: configured.contains(&old),
                configured_count: configured.len(),
            };
            shown.successor()
        };
        assert_eq!(next(&[old, new, new], &[]), new);
        assert_eq!(next(&[old, new, None], &[new, new]), old);
        assert_eq!(next(&[None, new], &[]), new);
        assert_eq!(next(&[], &[new, new, None]), new);
        assert_eq!(next(&[], &[new]), old);
        assert_eq!(next(&[], &[new, new, None, None]), old);
        assert_eq!(next(&[None], &[new]), old);
    }

    /// Regression test: a proxy whose first server had no identity never checked again.
    #[test]
    fn a_cluster_without_an_identity_is_provisional_until_most_addresses_agree() {
        let home = Some(ClusterIdentity(1));
        let survey = |configured: &[_]| IdentitySurvey {
            configured: configured.to_vec(),
            configured_count: 3,
            ..IdentitySurvey::default()
        };
        assert!(survey(&[None]).is_undecided());
        assert!(survey(&[None, None]).is_undecided());
        assert_eq!(survey(&[None, home]).successor(), None);
        assert_eq!(survey(&[None, home, home]).successor(), home);
    }
}
