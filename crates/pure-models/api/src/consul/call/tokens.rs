//! Resolves a request's token before its body is read, to identify the caller and check whether it
//! has any permissions at all.
//!
//! The state machine checks every request's token again, so a stale cache entry can at worst
//! misidentify the caller. The exception is token expiry, which is enforced here. The timer that
//! deletes a token starts over after a restart, and can therefore fire late.

use alloc::collections::BTreeMap;

use base::Time;
use consul::{DefaultPolicy, Permit, Rejection, Response, Secret, Token, Uuid};
use core::time::Duration;
use model::{Access, BadRequest, Consistency, Forbidden, RequestError};

/// The maximum number of cached tokens, and the time after which an entry is refreshed.
const HOLDERS_MAX: usize = 16_384;
const HOLDER_AGE_MAX: Duration = Duration::from_secs(1);

/// A caller's identity and overall permissions, as determined by its token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Holder {
    /// The token's accessor ID, or `None` if ACLs are disabled.
    pub accessor: Option<Uuid>,

    /// Whether the caller can read anything at all, and whether it can write anything at all.
    pub access: Access,
    /// The default policy at the time of the lookup, or `None` if ACLs are disabled.
    pub default_policy: Option<DefaultPolicy>,
}

/// The parameters for checking a request's token.
#[derive(Clone, Copy, Debug)]
pub struct TokenCheck {
    /// The request's token.
    pub secret: Secret,
    /// Whether the request requires at least some write permission.
    pub writes: bool,
    /// Whether the cluster rejects callers that have neither a user nor a token.
    pub requires_users: bool,
    /// The node's current time.
    pub now: Time,
    /// The current Unix time in milliseconds, used to check token expiry.
    pub wall_ms: u64,
}

/// The next action for the driver of a [`TokenCheck`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TokenStep {
    /// Read [`consul::Read::OwnToken`] with the token at the given consistency level, then call
    /// [`Tokens::on_lookup`].
    Lookup(Consistency),
    /// The check has finished with the given result.
    Done(Result<Holder, RequestError>),
}

/// A cache of the tokens that a node has seen recently.
#[derive(Debug, Default)]
pub struct Tokens {
    holders: BTreeMap<[u8; 32], CachedToken>,
    /// Whether ACLs were enabled at the last lookup.
    has_acls: bool,
}

#[derive(Debug)]
struct CachedToken {
    at: Time,
    /// The Unix time in milliseconds at which the token expires.
    expires_ms: u64,
    holder: Holder,
}

impl Holder {
    /// The holder used for all callers while ACLs are disabled.
    const UNRESTRICTED: Self =
        Self { accessor: None, access: Access::change(true), default_policy: None };

    /// The holder used for a caller whose token has not been looked up yet, while ACLs are enabled.
    const UNKNOWN: Self = Self { accessor: None, access: Access::NONE, default_policy: None };

    fn of(permit: &Permit) -> Self {
        let Some(token) = permit.token() else { return Self::UNRESTRICTED };
        Self {
            accessor: Some(token.accessor),
            access: permit.access(),
            default_policy: permit.default_policy(),
        }
    }

    /// Returns true if the caller has no permissions at all, in which case it is subject to the
    /// same budgets as unauthenticated callers.
    #[must_use]
    pub fn has_no_rights(&self) -> bool {
        self.access == Access::NONE
    }
}

impl Tokens {
    /// Returns the cached holder of a token, no matter how old the entry is.
    #[must_use]
    pub fn guess(&self, secret: &Secret) -> Holder {
        match self.holders.get(&secret.0) {
            Some(it) if it.holder.accessor.is_some() == self.has_acls => it.holder.clone(),
            _ if self.has_acls => Holder::UNKNOWN,
            _ => Holder::UNRESTRICTED,
        }
    }

    /// Starts a check and returns its first step.
    #[must_use]
    pub fn begin(&self, check: &TokenCheck) -> TokenStep {
        let recent =
            self.holders.get(&check.secret.0).filter(|it| check.now.since(it.at) < HOLDER_AGE_MAX);
        let is_valid = |it: &&CachedToken| {
            base::mutant!(RememberedTokenOutlivesExpiry, check.wall_ms < it.expires_ms, true)
        };
        match recent.filter(is_valid).map(|it| check.judge(it.holder.clone())) {
            Some(Ok(holder)) => TokenStep::Done(Ok(holder)),
            _ => TokenStep::Lookup(Consistency::EVENTUAL),
        }
    }

    /// Handles the result of a [`TokenStep::Lookup`] at the given consistency level.
    pub fn on_lookup(
        &mut self,
        check: &TokenCheck,
        level: Consistency,
        result: Result<Response, RequestError>,
    ) -> TokenStep {
        let response = match result {
            Ok(response) => response,
            Err(RequestError::Bad(BadRequest::NoSuchKeyspace)) => Response::default(),
            Err(why) => return TokenStep::Done(Err(why)),
        };
        let is_known = match response.rejection() {
            None | Some(Rejection::AclDisabled) => true,
            Some(Rejection::UnknownToken) => false,
            // The token's policies do not fit in a response. Fail, so that this is not mistaken for
            // ACLs being disabled.
            Some(_) => return TokenStep::Done(Err(BadRequest::TooLarge.into())),
        };
        let permit = Permit::of(response.rows);
        let expires_ms = permit.token().and_then(Token::expires_ms).unwrap_or(u64::MAX);
        let is_expired = expires_ms <= check.wall_ms;
        let holder = (is_known && !is_expired).then(|| Holder::of(&permit));
        self.has_acls = holder != Some(Holder::UNRESTRICTED);
        self.holders.remove(&check.secret.0);
        if let Some(holder) = holder.clone() {
            if self.holders.len() >= HOLDERS_MAX {
                self.holders.clear();
            }
            self.holders.insert(check.secret.0, CachedToken { at: check.now, expires_ms, holder });
        }
        match holder.ok_or(Forbidden::TokenInvalid).and_then(|it| check.judge(it)) {
            // Retry with a linearizable read, since this node may not have applied a new token or
            // rule yet. Expired tokens are not retried, because expiry must be enforced even
            // without a quorum. This can briefly reject a new token with the same secret.
            Err(_) if !is_expired && level != Consistency::LINEARIZABLE => {
                TokenStep::Lookup(Consistency::LINEARIZABLE)
            }
            verdict => TokenStep::Done(verdict.map_err(Into::into)),
        }
    }
}

impl TokenCheck {
    fn judge(&self, holder: Holder) -> Result<Holder, Forbidden> {
        match holder.accessor {
            // Without ACLs, apply the same rule as for all other clients.
            None if self.requires_users => Err(Forbidden::Unauthenticated),
            _ if self.writes && !holder.access.write => Err(Forbidden::Denied),
            _ => Ok(holder),
        }
    }
}
