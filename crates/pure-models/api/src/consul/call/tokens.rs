//! Finds out whose token a request has, and whether it may do anything at all, before its body is read.
//!
//! The state checks the token of every request again, so an old entry here only names the caller wrongly. Only the
//! expiry is decided here: the timer that deletes a token begins again after a restart, and so may be late.

use alloc::collections::BTreeMap;

use base::Time;
use consul::{DefaultPolicy, Permit, Refusal, Response, Secret, Token, Uuid};
use core::time::Duration;
use model::{Access, BadRequest, Consistency, Forbidden, RequestError};

/// The bound on the tokens whose holders are remembered, and how often each is looked up again.
const HOLDERS_MAX: usize = 16_384;
const HOLDER_AGE_MAX: Duration = Duration::from_secs(1);

/// What a token says about its caller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Holder {
    /// The token's public id; `None` while ACLs are not enabled.
    pub accessor: Option<Uuid>,

    /// Whether it may read anything at all, and write anything at all.
    pub access: Access,
    /// The default policy at the lookup; `None` while ACLs are not enabled.
    pub default_policy: Option<DefaultPolicy>,
}

/// The check of one request's token.
#[derive(Clone, Copy, Debug)]
pub struct TokenCheck {
    /// The token that the request has.
    pub secret: Secret,
    /// Whether the request is of no use without some right to write.
    pub writes: bool,
    /// Whether the cluster refuses callers without a user or a token.
    pub requires_users: bool,
    /// The node's time.
    pub now: Time,
    /// The Unix time in milliseconds, by which tokens expire.
    pub wall_ms: u64,
}

/// What the driver of a [`TokenCheck`] does next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TokenStep {
    /// Read [`consul::Read::OwnToken`] with the token, at this level; then [`Tokens::on_lookup`].
    Lookup(Consistency),
    /// The verdict.
    Done(Result<Holder, RequestError>),
}

/// The tokens that a node has seen recently.
#[derive(Debug, Default)]
pub struct Tokens {
    holders: BTreeMap<[u8; 32], Remembered>,
    /// Whether ACLs were enabled at the last lookup.
    has_acls: bool,
}

#[derive(Debug)]
struct Remembered {
    at: Time,
    /// The Unix time in milliseconds at which the token expires.
    expires_ms: u64,
    holder: Holder,
}

impl Holder {
    /// Every caller while ACLs are not enabled.
    const ANYBODY: Self =
        Self { accessor: None, access: Access::change(true), default_policy: None };

    /// A caller whose token has yet to be looked up, while ACLs are enabled.
    const UNKNOWN: Self = Self { accessor: None, access: Access::NONE, default_policy: None };

    fn of(permit: &Permit) -> Self {
        let Some(token) = permit.token() else { return Self::ANYBODY };
        Self {
            accessor: Some(token.accessor),
            access: permit.access(),
            default_policy: permit.default_policy(),
        }
    }

    /// Whether it has no right at all, and so gets the budgets of an unauthenticated caller.
    #[must_use]
    pub fn has_no_rights(&self) -> bool {
        self.access == Access::NONE
    }
}

impl Tokens {
    /// The holder of a token as far as this node remembers, however old that is.
    #[must_use]
    pub fn guess(&self, secret: &Secret) -> Holder {
        match self.holders.get(&secret.0) {
            Some(it) if it.holder.accessor.is_some() == self.has_acls => it.holder.clone(),
            _ if self.has_acls => Holder::UNKNOWN,
            _ => Holder::ANYBODY,
        }
    }

    /// The first step of a check.
    #[must_use]
    pub fn begin(&self, check: &TokenCheck) -> TokenStep {
        let recent =
            self.holders.get(&check.secret.0).filter(|it| check.now.since(it.at) < HOLDER_AGE_MAX);
        let is_valid = |it: &&Remembered| {
            base::mutant!(RememberedTokenOutlivesExpiry, check.wall_ms < it.expires_ms, true)
        };
        match recent.filter(is_valid).map(|it| check.judge(it.holder.clone())) {
            Some(Ok(holder)) => TokenStep::Done(Ok(holder)),
            _ => TokenStep::Lookup(Consistency::EVENTUAL),
        }
    }

    /// Takes the result of a [`TokenStep::Lookup`] at this level.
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
        let is_known = match response.refusal() {
            None | Some(Refusal::AclDisabled) => true,
            Some(Refusal::UnknownToken) => false,
            // The token's policies do not fit in a response. That must not look like a keyspace without ACLs.
            Some(_) => return TokenStep::Done(Err(BadRequest::TooLarge.into())),
        };
        let permit = Permit::of(response.rows);
        let expires_ms = permit.token().and_then(Token::expires_ms).unwrap_or(u64::MAX);
        let is_expired = expires_ms <= check.wall_ms;
        let holder = (is_known && !is_expired).then(|| Holder::of(&permit));
        self.has_acls = holder != Some(Holder::ANYBODY);
        self.holders.remove(&check.secret.0);
        if let Some(holder) = holder.clone() {
            if self.holders.len() >= HOLDERS_MAX {
                self.holders.clear();
            }
            self.holders.insert(check.secret.0, Remembered { at: check.now, expires_ms, holder });
        }
        match holder.ok_or(Forbidden::TokenInvalid).and_then(|it| check.judge(it)) {
            // This node may not have applied a token or a rule that was made a moment ago. An expiry must hold without a
            // quorum too, even if that refuses a new token with the same secret for a moment.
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
            // Without ACLs, the rule for all other clients holds.
            None if self.requires_users => Err(Forbidden::Unauthenticated),
            _ if self.writes && !holder.access.write => Err(Forbidden::Denied),
            _ => Ok(holder),
        }
    }
}
