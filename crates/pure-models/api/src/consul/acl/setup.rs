//! Decides how a member behaves until the stored ACLs are at least as strict as both its
//! configuration and the metadata group's record of them, and who is allowed to bootstrap them.
//!
//! This never relaxes the ACLs. Neither a single member's configuration nor a restored backup may
//! open up a cluster.

use crate::consul::reply::Reply;
use alloc::format;
use base::{GroupId, Index};
use consul::{DefaultPolicy, Rejection, Response, Secret};
use model::acl_memory::{AclRecord, SeenAcls};

/// The ACL settings in a member's configuration.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct AclSetup {
    /// The configured default policy, if any.
    pub default_policy: Option<DefaultPolicy>,
    /// The management token that the member uses to bootstrap ACLs, if any.
    pub initial_management: Option<Secret>,
}

/// The ACLs observed in the keyspace, along with the metadata group's record, which is read
/// afterwards.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AclState {
    /// The group in which the ACLs were observed.
    pub group: GroupId,
    /// The group's applied index at the time.
    pub index: Index,
    /// The stored default policy, or `None` if ACLs are not enabled.
    pub stored: Option<DefaultPolicy>,
    /// The metadata group's record of the ACLs.
    pub memory: AclRecord,
}

/// Identifies the keyspace states that are recent enough to authorize tokens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CheckedStates {
    /// The group that the states belong to.
    pub group: GroupId,
    /// The minimum applied index. A replica that has not applied this entry may have weaker ACLs.
    pub since: Index,
}

/// The action that a member must take before it can serve requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AclStep {
    /// No action is needed.
    Serve(CheckedStates),
    /// Bootstrap the ACLs with the given management token.
    Bootstrap(Secret),
    /// Set the stored default policy to `deny`.
    StoreDeny,
    /// Reject requests until the first bootstrap, which does not require credentials.
    AwaitBootstrap,
    /// Reject requests until an administrator has bootstrapped the ACLs.
    AwaitAdministrator,
}

/// The context needed to authorize an ACL bootstrap request.
#[derive(Clone, Copy, Debug)]
pub struct BootstrapCheck {
    /// Whether the caller is a Trimaran user or connected through the admin socket. If so, the lane
    /// requires root permissions.
    pub is_by_user: bool,
    /// Whether the cluster is open by default rather than by an operator's choice. In that case,
    /// backups could be used to bypass the ACLs.
    pub is_open_by_default: bool,
}

impl AclSetup {
    /// Returns true if the member must not serve requests until ACLs are enabled. Setting only the
    /// `allow` policy does not require this, since bootstrapping would not deny anything either.
    #[must_use]
    pub fn requires_acls(&self) -> bool {
        self.denies() || self.initial_management.is_some()
    }

    /// Returns true if the member is configured with `deny`. It then reverts any change to `allow`,
    /// so it has to check the ACLs on every request.
    #[must_use]
    pub fn denies(&self) -> bool {
        self.default_policy == Some(DefaultPolicy::Deny)
    }

    /// Returns the action required in the given state.
    #[must_use]
    pub fn step(&self, state: &AclState) -> AclStep {
        let AclState { group, index, memory, .. } = *state;
        let Some(seen) = state.seen() else {
            return match self.initial_management {
                Some(secret) => AclStep::Bootstrap(secret),
                None if !self.denies() && !memory.requires_acls() => {
                    AclStep::Serve(CheckedStates { group, since: Index::ZERO })
                }
                None if memory == AclRecord::Never => AclStep::AwaitBootstrap,
                None => AclStep::AwaitAdministrator,
            };
        };
        if self.denies() && !seen.denies || memory.is_weakened_by(seen) {
            return AclStep::StoreDeny;
        }
        let since = state.recorded_at().map_or(index, |it| it.min(index));
        AclStep::Serve(CheckedStates { group, since })
    }
}

impl AclState {
    /// Returns the stored ACLs, if any.
    #[must_use]
    pub fn seen(&self) -> Option<SeenAcls> {
        let denies = self.stored? == DefaultPolicy::Deny;
        Some(SeenAcls { group: self.group, index: self.index, denies })
    }

    /// Returns the stored ACLs if they still have to be recorded in the metadata group.
    #[must_use]
    pub fn unrecorded(&self) -> Option<SeenAcls> {
        let seen = self.seen()?;
        let mut after = self.memory;
        after.note(seen);
        (after != self.memory && self.recorded_at().is_none()).then_some(seen)
    }

    /// Returns the index at which the metadata group recorded the same policy for the same group,
    /// if it did.
    fn recorded_at(&self) -> Option<Index> {
        let AclRecord::Seen(old) = self.memory else { return None };
        (old.group == self.group && old.denies == self.seen()?.denies).then_some(old.index)
    }
}

impl BootstrapCheck {
    /// Returns an error response, unless the bootstrap request may be sent to this state's group.
    /// `socket` is the path of the member's admin socket.
    #[must_use]
    pub fn rejection(self, state: &AclState, socket: &str) -> Option<Reply> {
        // The state machine rejects a second bootstrap itself, and recognizes retries of the first
        // one.
        if state.stored.is_some() {
            return None;
        }
        if !self.is_by_user && state.memory != AclRecord::Never {
            return AclStep::AwaitAdministrator.rejection(socket);
        }
        let disabled = "ACL support disabled: restart the servers with acl.enabled or \
             --consul-acl-default-policy to close the cluster, or with --open or \
             TRIMARAN_OPEN=true to keep it open";
        // After a restore, the error above directs the administrator here, and bootstrapping closes
        // the cluster.
        (self.is_open_by_default && state.memory == AclRecord::Never)
            .then(|| Reply::error(401, disabled))
    }
}

impl AclStep {
    /// Returns the error response for requests received during this step, or `None` if they can be
    /// served. `socket` is the path of the member's admin socket.
    #[must_use]
    pub fn rejection(self, socket: &str) -> Option<Reply> {
        match self {
            Self::Serve(_) => None,
            Self::StoreDeny => Some(Rejection::Denied.into()),
            Self::Bootstrap(_) | Self::AwaitBootstrap => Some(Reply::error(
                403,
                "Permission denied: ACLs are not bootstrapped yet; run `consul acl bootstrap`",
            )),
            Self::AwaitAdministrator => Some(Reply::error(
                403,
                format!(
                    "Permission denied: the data was restored or removed, so only an \
                     administrator can bootstrap ACLs; on this server, run `curl -X PUT \
                     --unix-socket '{socket}' http://localhost/v1/acl/bootstrap`"
                ),
            )),
        }
    }
}

/// Extracts the default policy from the last row of a response, such as the response to
/// [`consul::Read::DefaultPolicy`].
#[must_use]
pub fn default_policy_in(response: &Response) -> Option<DefaultPolicy> {
    response.rows.last()?.default_policy().copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use DefaultPolicy::{Allow, Deny};

    /// Builds a state in which the metadata group has recorded `deny` at index 10 of group 2.
    fn state(group: u64, index: u64, stored: Option<DefaultPolicy>) -> AclState {
        let seen = SeenAcls { group: GroupId(2), index: Index(10), denies: true };
        AclState {
            group: GroupId(group),
            index: Index(index),
            stored,
            memory: AclRecord::Seen(seen),
        }
    }

    #[test]
    fn only_a_later_state_of_the_same_group_replaces_a_recorded_deny() {
        let later = state(2, 11, Some(Allow));
        assert_eq!(later.unrecorded(), later.seen());
        let restored = AclState { memory: later.memory.inherited(true), ..later };
        for weaker in [state(2, 9, Some(Allow)), state(3, 11, Some(Allow)), restored] {
            assert_eq!(AclSetup::default().step(&weaker), AclStep::StoreDeny);
            assert_eq!(weaker.unrecorded(), None);
        }
    }

    #[test]
    fn a_replica_from_before_the_bootstrap_does_not_serve() {
        let step = |state| AclSetup::default().step(&state);
        let serve = |group, since| {
            AclStep::Serve(CheckedStates { group: GroupId(group), since: Index(since) })
        };
        assert_eq!(step(state(2, 9, None)), AclStep::AwaitAdministrator);
        assert_eq!(step(state(2, 20, Some(Deny))), serve(2, 10));
        assert_eq!(step(state(3, 20, Some(Deny))), serve(3, 20));
    }
}
