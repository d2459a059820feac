//! An agent's cache of its callers' permissions, as reported by the servers.

use crate::consul::reply::Reply;
use agent::CallError;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Time;
use consul::{Permit, Rejection, Response, Row, Secret};
use core::time::Duration;
use model::{RequestError, Unavailable};

/// How long a token's permissions are cached before they are fetched again.
const AGE_MAX: Duration = Duration::from_secs(5);
/// The maximum age of cached permissions that can still be used while the servers are unreachable,
/// measured at the last successful heartbeat.
const FALLBACK_AGE_MAX: Duration = Duration::from_secs(120);
/// The maximum number of cached tokens.
const TOKENS_MAX: usize = 1024;

/// A permission lookup for one caller, which is resolved by sending [`consul::Read::OwnRights`]
/// with its token.
#[derive(Clone, Copy, Debug)]
pub struct PermitCheck {
    /// The caller's token.
    pub secret: Secret,
    /// Whether the request is a write.
    pub writes: bool,
    /// The agent's current time.
    pub now: Time,
    /// The time of the last heartbeat that the servers accepted.
    pub last_heard: Time,
    /// The current Unix time in milliseconds, used to check token expiry.
    pub wall_ms: u64,
}

/// The cached permissions of the tokens that an agent has seen. While the servers are unreachable,
/// cached entries remain valid, like with Consul's `extend-cache` policy. Tokens that have not been
/// seen recently get no permissions during that time.
#[derive(Default, Debug)]
pub struct Permits {
    known: BTreeMap<([u8; 32], bool), Known>,
    /// Whether the cluster has neither ACLs nor users, as far as the agent knows.
    is_open: bool,
}

#[derive(Debug)]
struct Known {
    requested: Time,
    confirmed: Time,
    rows: Vec<Arc<Row>>,
}

impl Permits {
    /// Creates an empty cache. As in Consul, an agent without a token or any ACL configuration does
    /// not enforce ACLs. Unlike in Consul, it starts enforcing them once a server reports that they
    /// are enabled.
    #[must_use]
    pub const fn new(expects_acls: bool) -> Self {
        Self { known: BTreeMap::new(), is_open: !expects_acls }
    }

    /// Returns true if the cluster has neither ACLs nor users, as far as the agent knows.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.is_open
    }

    /// Returns the cached permit if it is fresh. Otherwise, the caller must query the servers and
    /// pass the result to [`Self::on_result`].
    #[must_use]
    pub fn recent(&self, check: &PermitCheck) -> Option<Result<Permit, Reply>> {
        let known = self.known.get(&(check.secret.0, check.writes))?;
        (check.now.since(known.requested) < AGE_MAX).then(|| known.permit(check))
    }

    /// Returns true if there is a permit to fall back on when the servers are unreachable.
    #[must_use]
    pub fn knows(&self, check: &PermitCheck) -> bool {
        let known = self.known.get(&(check.secret.0, check.writes));
        self.is_open || known.is_some_and(|it| it.is_valid_fallback(check))
    }

    /// Handles the servers' response to a permission lookup.
    ///
    /// # Errors
    /// Returns the error response if the token was rejected, or if its permissions are unknown.
    pub fn on_result(
        &mut self,
        check: &PermitCheck,
        result: Result<Response, CallError>,
    ) -> Result<Permit, Reply> {
        let key = (check.secret.0, check.writes);
        match &result {
            Ok(response) if response.rows.is_empty() => {
                self.is_open |= check.secret == Secret::of("")
            }
            // Entries cached while ACLs were disabled allow everything, so they must be dropped.
            Ok(_) | Err(CallError::Denied(_)) => {
                if core::mem::take(&mut self.is_open) || result.is_ok() {
                    self.known.retain(|_, it| !it.rows.is_empty());
                }
            }
            Err(_) => {}
        }
        let fallback = self.known.remove(&key).filter(|it| it.is_valid_fallback(check));
        let confirmed = |rows| Known { requested: check.now, confirmed: check.now, rows };
        let known = match result {
            Ok(response) => confirmed(response.rows),
            Err(CallError::Unavailable(_) | CallError::NoKeyspace) => match fallback {
                Some(known) => Known { requested: check.now, ..known },
                None if self.is_open => confirmed(Vec::new()),
                None => return Err(RequestError::from(Unavailable::NoLeader).into()),
            },
            Err(CallError::Denied(text)) => return Err(Reply::error(403, text)),
            Err(CallError::Rejected(text)) => return Err(Reply::error(500, text)),
        };
        if self.known.len() >= TOKENS_MAX {
            let oldest = self.known.iter().min_by_key(|(_, it)| it.requested).map(|(key, _)| *key);
            oldest.iter().for_each(|key| _ = self.known.remove(key));
        }
        self.known.entry(key).or_insert(known).permit(check)
    }
}

impl Known {
    fn is_valid_fallback(&self, check: &PermitCheck) -> bool {
        check.last_heard.since(self.confirmed) <= FALLBACK_AGE_MAX
    }

    fn permit(&self, check: &PermitCheck) -> Result<Permit, Reply> {
        let permit = Permit::of(self.rows.clone());
        let is_expired =
            permit.token().and_then(|it| it.expires_ms()).is_some_and(|end| end <= check.wall_ms);
        if is_expired { Err(Rejection::UnknownToken.into()) } else { Ok(permit) }
    }
}
