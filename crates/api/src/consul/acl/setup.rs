//! Decides what a member does until the stored ACLs are as strict as its configuration. It never loosens them: the
//! configuration of one member must not open a cluster.

use crate::consul::reply::Reply;
use consul::{DefaultPolicy, Refusal, Response, Secret};

/// What a member's configuration asks of the ACLs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AclSetup {
    /// The default policy, if it is set.
    pub default_policy: Option<DefaultPolicy>,
    /// The management token with which the member bootstraps them.
    pub initial_management: Option<Secret>,
}

/// What a member must do before it serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AclStep {
    /// Nothing.
    Serve,
    /// Bootstrap the ACLs with this management token.
    Bootstrap(Secret),
    /// Store the default policy `deny`.
    StoreDeny,
    /// Refuse requests until an operator has bootstrapped the ACLs.
    AwaitBootstrap,
}

impl AclSetup {
    /// Whether the member may serve only with ACLs. With `allow` alone, a bootstrap would deny nothing either.
    #[must_use]
    pub fn requires_acls(&self) -> bool {
        self.denies() || self.initial_management.is_some()
    }

    fn denies(&self) -> bool {
        self.default_policy == Some(DefaultPolicy::Deny)
    }

    /// Whether a request for this path is served whatever is stored.
    #[must_use]
    pub fn exempts(&self, path: &str) -> bool {
        !self.requires_acls()
            || path.starts_with("/v1/status/")
            || path == "/v1/acl/bootstrap" && self.initial_management.is_none()
    }

    /// The step after this response to [`consul::Read::DefaultPolicy`], for a member that requires ACLs.
    #[must_use]
    pub fn step(&self, stored: &Response) -> AclStep {
        match (default_policy_in(stored), self.initial_management) {
            (Some(DefaultPolicy::Allow), _) if self.denies() => AclStep::StoreDeny,
            (Some(_), _) => AclStep::Serve,
            (None, Some(secret)) => AclStep::Bootstrap(secret),
            (None, None) => AclStep::AwaitBootstrap,
        }
    }
}

impl AclStep {
    /// The reply to requests while this step is due; `None` if they are served.
    #[must_use]
    pub fn refusal(self) -> Option<Reply> {
        match self {
            Self::Serve => None,
            Self::StoreDeny => Some(Refusal::Denied.into()),
            Self::Bootstrap(_) | Self::AwaitBootstrap => Some(Reply::error(
                403,
                "Permission denied: ACLs are not bootstrapped yet; run `consul acl bootstrap`",
            )),
        }
    }
}

/// The default policy in a response that ends with it.
pub(super) fn default_policy_in(response: &Response) -> Option<DefaultPolicy> {
    response.rows.last()?.default_policy().copied()
}
