//! Decides when another cluster has taken the place of the one that a proxy or an agent follows
//! (docs/decisions/0090-startup.md).
//!
//! A restore must be followed without a restart, but one emptied server must not draw a client from its cluster.

use crate::members::member::{ChosenAs, Link, MemberKey, MemberState, Target};
use crate::members::table::Members;
use alloc::vec::Vec;
use base::ClusterIdentity;

/// Collects the identities that all addresses show, after a connection has shown an unexpected one, or to confirm a choice.
#[derive(Debug, Default)]
pub struct IdentitySurvey {
    /// `None` until a server has shown one.
    former: Option<ClusterIdentity>,
    /// Whether any address shows the identity that is followed.
    has_former: bool,
    /// How many addresses are configured, with the silent ones.
    configured_count: usize,
    /// In the order of the responses.
    configured: Vec<Option<ClusterIdentity>>,
    /// One for each discovered address that has been a server's, also if it is silent now.
    discovered: Vec<Option<ClusterIdentity>>,
}

impl IdentitySurvey {
    /// With fewer configured addresses, no majority of them overrules a cluster that responds.
    pub const VOTING_ADDRESSES_MIN: usize = 3;

    /// Begins a survey, and adds the addresses to ask to `out`.
    pub fn new<L>(
        former: Option<ClusterIdentity>,
        members: &Members<L>,
        out: &mut Vec<Target<L>>,
    ) -> Self {
        out.extend(members.entries.iter().map(|(key, it)| it.target(*key, ChosenAs::Any)));
        Self { former, configured_count: members.configured, ..Self::default() }
    }

    /// Records the response of one address, or `None` for its silence. Returns whether further ones can matter.
    pub fn step<L: Link>(
        &mut self,
        key: MemberKey,
        response: Option<Option<ClusterIdentity>>,
        members: &mut Members<L>,
    ) -> bool {
        if self.former.is_some() && response.flatten() == self.former {
            // A server that an agent only remembers may be the only way to its cluster.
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

    /// The identity to follow from now on. A server without one is new or wiped, and displaces no cluster.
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
        // Any machine may inherit one address. A cluster that has most of them was restored or founded there.
        majority(&self.discovered, self.discovered.len()).or(former)
    }

    /// Whether a later survey could overrule [`Self::successor`], because no identity has most of the configured addresses.
    #[must_use]
    pub fn is_undecided(&self) -> bool {
        self.has_vote() && majority(&self.configured, self.configured_count).is_none()
    }
}

/// The identity that most of `total` addresses show, and at least two.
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

    /// A proxy whose first server had no identity never asked again.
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
