//! What an agent has learned from the servers about the rights of its callers.

use crate::consul::reply::Reply;
use agent::CallError;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Time;
use consul::{Permit, Refusal, Response, Row, Secret};
use core::time::Duration;
use model::{RequestError, Unavailable};

/// For how long the rights of a token are used before the servers are asked again.
const AGE_MAX: Duration = Duration::from_secs(5);
/// While no server answers, rights hold on that were confirmed at most so long before the last heartbeat.
const FALLBACK_AGE_MAX: Duration = Duration::from_secs(120);
/// The bound on the tokens that are remembered.
const TOKENS_MAX: usize = 1024;

/// One question about a caller: [`consul::Read::OwnRights`] with its token.
#[derive(Clone, Copy, Debug)]
pub struct PermitCheck {
    /// Its token.
    pub secret: Secret,
    /// Whether its request changes something.
    pub writes: bool,
    /// The agent's time.
    pub now: Time,
    /// When the servers have last taken its heartbeat.
    pub last_heard: Time,
    /// The Unix time in milliseconds, by which tokens expire.
    pub wall_ms: u64,
}

/// The rights of the tokens that an agent has seen. While no server answers they hold on, as with Consul's
/// `extend-cache`. A token that it has not seen lately then has no rights.
#[derive(Default, Debug)]
pub struct Permits {
    known: BTreeMap<([u8; 32], bool), Known>,
    /// Whether the cluster has neither ACLs nor users, for all that the agent knows.
    is_open: bool,
}

#[derive(Debug)]
struct Known {
    asked: Time,
    confirmed: Time,
    rows: Vec<Arc<Row>>,
}

impl Permits {
    /// As in Consul, an agent that has no token and was told of no ACLs enforces none, but here only until a server says otherwise.
    #[must_use]
    pub const fn new(expects_acls: bool) -> Self {
        Self { known: BTreeMap::new(), is_open: !expects_acls }
    }

    /// The permit, unless the servers must be asked; then [`Self::on_result`].
    #[must_use]
    pub fn recent(&self, check: &PermitCheck) -> Option<Result<Permit, Reply>> {
        let known = self.known.get(&(check.secret.0, check.writes))?;
        (check.now.since(known.asked) < AGE_MAX).then(|| known.permit(check))
    }

    /// Whether there is a permit to fall back on.
    #[must_use]
    pub fn knows(&self, check: &PermitCheck) -> bool {
        let known = self.known.get(&(check.secret.0, check.writes));
        self.is_open || known.is_some_and(|it| it.may_stand_in(check))
    }

    /// Takes the answer of the servers.
    ///
    /// # Errors
    /// The reply to a caller whose token is refused, or about which nothing is known.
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
            // What was learned without ACLs allows everything.
            Ok(_) | Err(CallError::Denied(_)) => {
                if core::mem::take(&mut self.is_open) || result.is_ok() {
                    self.known.retain(|_, it| !it.rows.is_empty());
                }
            }
            Err(_) => {}
        }
        let fallback = self.known.remove(&key).filter(|it| it.may_stand_in(check));
        let confirmed = |rows| Known { asked: check.now, confirmed: check.now, rows };
        let known = match result {
            Ok(response) => confirmed(response.rows),
            Err(CallError::Unavailable(_) | CallError::NoKeyspace) => match fallback {
                Some(known) => Known { asked: check.now, ..known },
                None if self.is_open => confirmed(Vec::new()),
                None => return Err(RequestError::from(Unavailable::NoLeader).into()),
            },
            Err(CallError::Denied(text)) => return Err(Reply::error(403, text)),
            Err(CallError::Refused(text)) => return Err(Reply::error(500, text)),
        };
        if self.known.len() >= TOKENS_MAX {
            let oldest = self.known.iter().min_by_key(|(_, it)| it.asked).map(|(key, _)| *key);
            oldest.iter().for_each(|key| _ = self.known.remove(key));
        }
        self.known.entry(key).or_insert(known).permit(check)
    }
}

impl Known {
    fn may_stand_in(&self, check: &PermitCheck) -> bool {
        check.last_heard.since(self.confirmed) <= FALLBACK_AGE_MAX
    }

    fn permit(&self, check: &PermitCheck) -> Result<Permit, Reply> {
        let permit = Permit::of(self.rows.clone());
        let is_expired =
            permit.token().and_then(|it| it.expires_ms()).is_some_and(|end| end <= check.wall_ms);
        if is_expired { Err(Refusal::UnknownToken.into()) } else { Ok(permit) }
    }
}
