//! Decides what a member does until the stored ACLs are as strict as its configuration and as the cluster's memory of them,
//! and who may bootstrap them. It never loosens them: neither one member's configuration nor a backup must open a cluster.

use crate::consul::reply::Reply;
use alloc::format;
use base::{GroupId, Index};
use consul::{DefaultPolicy, Refusal, Response, Secret};
use model::acl_memory::{AclMemory, SeenAcls};

/// What a member's configuration asks of the ACLs.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct AclSetup {
    /// The default policy, if it is set.
    pub default_policy: Option<DefaultPolicy>,
    /// The management token with which the member bootstraps them.
    pub initial_management: Option<Secret>,
}

/// The ACLs in one state of the keyspace, and the memory that was read after it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AclState {
    /// The group of that state.
    pub group: GroupId,
    /// The last entry that it had applied.
    pub index: Index,
    /// Its default policy; `None` if it has no ACLs.
    pub stored: Option<DefaultPolicy>,
    /// What the metadata remembers.
    pub memory: AclMemory,
}

/// The states of the keyspace that may judge tokens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CheckedStates {
    /// Their group.
    pub group: GroupId,
    /// A replica that has not applied this entry may have weaker ACLs.
    pub since: Index,
}

/// What a member must do before it serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AclStep {
    /// Nothing.
    Serve(CheckedStates),
    /// Bootstrap the ACLs with this management token.
    Bootstrap(Secret),
    /// Store the default policy `deny`.
    StoreDeny,
    /// Refuse requests until the first bootstrap, which needs no credentials.
    AwaitBootstrap,
    /// Refuse requests until an administrator has bootstrapped the ACLs.
    AwaitAdministrator,
}

/// A request to bootstrap the ACLs.
#[derive(Clone, Copy, Debug)]
pub struct BootstrapCheck {
    /// Whether its caller is a user or has come through the socket. The lane then requires root's rights.
    pub is_by_user: bool,
    /// Whether the cluster is open although no operator has asked for that. Its backups would bypass the ACLs.
    pub is_open_by_default: bool,
}

impl AclSetup {
    /// Whether the member may serve only with ACLs. With `allow` alone, a bootstrap would deny nothing either.
    #[must_use]
    pub fn requires_acls(&self) -> bool {
        self.denies() || self.initial_management.is_some()
    }

    /// Whether the member undoes a change to `allow`, and so must look at the ACLs for each request.
    #[must_use]
    pub fn denies(&self) -> bool {
        self.default_policy == Some(DefaultPolicy::Deny)
    }

    /// The step that is due in this state.
    #[must_use]
    pub fn step(&self, state: &AclState) -> AclStep {
        let AclState { group, index, memory, .. } = *state;
        let Some(seen) = state.seen() else {
            return match self.initial_management {
                Some(secret) => AclStep::Bootstrap(secret),
                None if !self.denies() && !memory.requires_acls() => {
                    AclStep::Serve(CheckedStates { group, since: Index::ZERO })
                }
                None if memory == AclMemory::Never => AclStep::AwaitBootstrap,
                None => AclStep::AwaitAdministrator,
            };
        };
        if self.denies() && !seen.denies || memory.is_weakened_by(seen) {
            return AclStep::StoreDeny;
        }
        let since = state.remembered_at().map_or(index, |it| it.min(index));
        AclStep::Serve(CheckedStates { group, since })
    }
}

impl AclState {
    /// The stored ACLs, if there are any.
    #[must_use]
    pub fn seen(&self) -> Option<SeenAcls> {
        let denies = self.stored? == DefaultPolicy::Deny;
        Some(SeenAcls { group: self.group, index: self.index, denies })
    }

    /// The same, if the metadata has yet to learn of them.
    #[must_use]
    pub fn unremembered(&self) -> Option<SeenAcls> {
        let seen = self.seen()?;
        let mut after = self.memory;
        after.note(seen);
        (after != self.memory && self.remembered_at().is_none()).then_some(seen)
    }

    /// The index at which the metadata has seen the same policy in the same group.
    fn remembered_at(&self) -> Option<Index> {
        let AclMemory::Seen(old) = self.memory else { return None };
        (old.group == self.group && old.denies == self.seen()?.denies).then_some(old.index)
    }
}

impl BootstrapCheck {
    /// The reply, unless the request may go to the group of this state. `socket` is the path of the member's socket.
    #[must_use]
    pub fn refusal(self, state: &AclState, socket: &str) -> Option<Reply> {
        // The state refuses a second bootstrap itself, and recognizes the retry of the first.
        if state.stored.is_some() {
            return None;
        }
        if !self.is_by_user && state.memory != AclMemory::Never {
            return AclStep::AwaitAdministrator.refusal(socket);
        }
        let disabled = "ACL support disabled: restart the servers with acl.enabled or --consul-acl-default-policy, \
                        which close the cluster, or with --open or TRIMARAN_OPEN=true";
        // After a restore the refusal above sends the administrator here, and the bootstrap closes the cluster.
        (self.is_open_by_default && state.memory == AclMemory::Never)
            .then(|| Reply::error(401, disabled))
    }
}

impl AclStep {
    /// The reply to requests while this step is due; `None` if they are served. `socket` is the path of the member's socket.
    #[must_use]
    pub fn refusal(self, socket: &str) -> Option<Reply> {
        match self {
            Self::Serve(_) => None,
            Self::StoreDeny => Some(Refusal::Denied.into()),
            Self::Bootstrap(_) | Self::AwaitBootstrap => Some(Reply::error(
                403,
                "Permission denied: ACLs are not bootstrapped yet; run `consul acl bootstrap`",
            )),
            Self::AwaitAdministrator => Some(Reply::error(
                403,
                format!(
                    "Permission denied: the data was restored or removed, and only an administrator can bootstrap its ACLs; \
                     on this server, run `curl -X PUT --unix-socket '{socket}' http://localhost/v1/acl/bootstrap`"
                ),
            )),
        }
    }
}

/// The default policy in a response that ends with it, as that to [`consul::Read::DefaultPolicy`] does.
#[must_use]
pub fn default_policy_in(response: &Response) -> Option<DefaultPolicy> {
    response.rows.last()?.default_policy().copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use DefaultPolicy::{Allow, Deny};

    /// The metadata has seen `deny` at entry 10 of group 2.
    fn state(group: u64, index: u64, stored: Option<DefaultPolicy>) -> AclState {
        let seen = SeenAcls { group: GroupId(2), index: Index(10), denies: true };
        AclState {
            group: GroupId(group),
            index: Index(index),
            stored,
            memory: AclMemory::Seen(seen),
        }
    }

    #[test]
    fn only_a_later_state_of_the_same_group_replaces_a_remembered_deny() {
        let later = state(2, 11, Some(Allow));
        assert_eq!(later.unremembered(), later.seen());
        let restored = AclState { memory: later.memory.inherited(true), ..later };
        for weaker in [state(2, 9, Some(Allow)), state(3, 11, Some(Allow)), restored] {
            assert_eq!(AclSetup::default().step(&weaker), AclStep::StoreDeny);
            assert_eq!(weaker.unremembered(), None);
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
