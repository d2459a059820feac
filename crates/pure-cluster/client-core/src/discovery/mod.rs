//! Lists the members and fetches shard maps. Uses `members` and `call`.
//!
//! The members of a healthy cluster may all be replaced while a client only waits for a watch or renews a lease. Such a
//! client therefore *follows* the members on a timer. Any other lists them after a call, if the last list is old.

pub(crate) mod identity;
#[cfg(test)]
mod tests;

use crate::call::RETRY_TIME;
use crate::members::cache::DISCOVERY_INTERVAL;
use crate::members::listing::{MemberListing, MemberProbe};
use crate::members::member::{Link, MemberState};
use crate::members::shards::{ShardLayout, ShardMap};
use crate::members::table::{Members, Profile};
use alloc::{sync::Arc, vec::Vec};
use base::{Time, mutant};
use core::time::Duration;

/// The pause after a client was not allowed to list the members. Each refusal is a line in a member's audit log.
const REFUSED_PAUSE: Duration = Duration::from_secs(60);

/// A library with one endpoint lists the members this long after its first success, because it has no other way to the
/// cluster. A command that makes one call has exited by then.
const FIRST_LISTING_DELAY: Duration = Duration::from_millis(500);

/// Calls before a library first fetches a shard map. For a short-lived client, that costs more than an extra hop.
const CALLS_BEFORE_MAP: u32 = 16;

/// How often an agent lists the members, how often while it searches for its cluster, and the time limit for a list.
const AGENT_INTERVAL: Duration = Duration::from_secs(10);
const AGENT_SEARCH_INTERVAL: Duration = Duration::from_secs(1);
const AGENT_TIMEOUT: Duration = Duration::from_millis(2_500);

/// In whose name the members are listed, which decides what follows a refusal.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Credentials {
    /// All callers of the client would be refused alike, so all pause.
    #[default]
    Common,
    /// A proxy has no user, and asks in the name of a caller. Only that caller pauses.
    Borrowed,
    /// A proxy asks in nobody's name, until the cluster wants a user.
    Anonymous,
    /// An agent asks with its token, which may get the right at any time.
    Agent,
}

/// What a caller needs to be kept current.
#[derive(Clone, Copy, Debug, Default)]
pub struct Interest<'a> {
    /// The keyspace whose shard map it needs, besides the members.
    pub keyspace: Option<&'a [u8]>,
    /// In whose name the driver asks.
    pub credentials: Credentials,
    /// The hash of an auth token that the client cannot renew.
    pub token: Option<u64>,
    /// Whether it holds a lease or a watch.
    pub is_lasting: bool,
}

/// What happens to a [`Discovery`].
#[derive(Debug)]
pub enum DiscoveryEvent {
    /// Its deadline has come. The driver has given up a request that was under way.
    Tick,
    /// The response to [`DiscoveryAction::List`].
    Listed(MemberListing),
    /// The response to [`DiscoveryAction::Map`].
    Mapped(ShardLayout),
    /// The caller may not make the request.
    Refused,
    /// The request has failed for another reason.
    Failed,
}

/// What the driver of a [`Discovery`] does.
#[derive(Debug)]
pub enum DiscoveryAction<L> {
    /// List the members, by a call.
    List,
    /// Fetch the shards of the keyspace, by a call.
    Map,
    /// Run this probe in the background.
    Probe(MemberProbe<L>),
    /// Use the caller's token at this member, in the background. A member lets a token expire that it does not see, so
    /// one that only the leader saw would fail at the next failover.
    ExtendToken(Arc<L>),
}

/// The work that one caller has claimed.
#[derive(Clone, Copy, Debug)]
struct Claim {
    lists: bool,
    extends_token: bool,
}

#[derive(Clone, Copy, Debug)]
enum DiscoveryPhase {
    Waiting { until: Time },
    Claimed(Claim),
    Asking { until: Option<Time> },
    Ended,
}

/// Discovers members for one caller, once or on a timer. It has ended when it has neither a deadline nor a request.
#[derive(Debug)]
pub struct Discovery {
    keyspace: Option<Vec<u8>>,
    credentials: Credentials,
    token: Option<u64>,
    follows: bool,
    paused_until: Time,
    phase: DiscoveryPhase,
}

impl Interest<'_> {
    fn claim<L>(self, now: Time, may_list: bool, members: &mut Members<L>) -> Claim {
        let cache = &mut members.cache;
        let calls_min = if members.profile == Profile::Proxy { 0 } else { CALLS_BEFORE_MAP };
        let is_key_call = self.keyspace.is_some() && !self.is_lasting;
        let lists = match self.keyspace {
            _ if !mutant!(OnlyKeyCallsDiscover, may_list, is_key_call) => false,
            Some(keyspace) => cache.claim_map(now, keyspace, calls_min),
            None => {
                self.credentials == Credentials::Agent || cache.claim_listing(now, self.is_lasting)
            }
        };
        Claim { lists, extends_token: self.token.is_some_and(|it| cache.claim_extension(now, it)) }
    }
}

impl Discovery {
    /// One round, if it is due after a call. Otherwise nothing is allocated.
    pub fn if_due<L>(now: Time, interest: Interest<'_>, members: &mut Members<L>) -> Option<Self> {
        let claim = interest.claim(now, true, members);
        let needs_others = interest.keyspace.is_none() && members.configured == 1;
        let phase = if claim.lists || claim.extends_token {
            DiscoveryPhase::Claimed(claim)
        } else if needs_others && members.cache.claim_first_listing() {
            DiscoveryPhase::Waiting { until: now + FIRST_LISTING_DELAY }
        } else {
            return None;
        };
        Some(Self { phase, ..Self::once(interest) })
    }

    /// One round, for a call that cannot begin without the shard map.
    #[must_use]
    pub fn once(interest: Interest<'_>) -> Self {
        Self {
            keyspace: interest.keyspace.map(<[u8]>::to_vec),
            credentials: interest.credentials,
            token: interest.token,
            follows: false,
            paused_until: Time::ZERO,
            phase: DiscoveryPhase::Claimed(Claim { lists: true, extends_token: false }),
        }
    }

    /// Rounds on a timer, for as long as the driver keeps it.
    #[must_use]
    pub fn follow(interest: Interest<'_>) -> Self {
        let phase = DiscoveryPhase::Waiting { until: Time::ZERO };
        Self { follows: true, phase, ..Self::once(interest) }
    }

    /// When it needs a tick.
    #[must_use]
    pub const fn deadline(&self) -> Option<Time> {
        match self.phase {
            DiscoveryPhase::Waiting { until } => Some(until),
            DiscoveryPhase::Claimed(_) => Some(Time::ZERO),
            DiscoveryPhase::Asking { until } => until,
            DiscoveryPhase::Ended => None,
        }
    }

    /// Takes one event. At most one of the actions is a request, and it comes last.
    pub fn step<L: Link>(
        &mut self,
        now: Time,
        event: DiscoveryEvent,
        members: &mut Members<L>,
        out: &mut Vec<DiscoveryAction<L>>,
    ) {
        match event {
            DiscoveryEvent::Tick if self.deadline().is_none_or(|at| now < at) => {}
            DiscoveryEvent::Tick => self.on_deadline(now, members, out),
            DiscoveryEvent::Listed(listing) => {
                members.cache.listed_at = Some(now);
                members.replace(&listing, MemberState::Unverified);
                out.extend(members.probes(false).into_iter().map(DiscoveryAction::Probe));
                match self.keyspace {
                    Some(_) => out.push(DiscoveryAction::Map),
                    None => self.end_round(now, members),
                }
            }
            DiscoveryEvent::Mapped(layout) => {
                let cached = members.cache.entry(self.keyspace.as_deref().unwrap_or_default());
                cached.map = Some(Arc::new(ShardMap::new(&layout, &members.listed)));
                cached.requested_at.get_or_insert(now);
                cached.is_suspect |= matches!(layout, ShardLayout::Single(0));
                self.end_round(now, members);
            }
            DiscoveryEvent::Refused => self.on_refused(now, members),
            DiscoveryEvent::Failed => self.on_failed(now, members, out),
        }
    }

    fn on_deadline<L: Link>(
        &mut self,
        now: Time,
        members: &mut Members<L>,
        out: &mut Vec<DiscoveryAction<L>>,
    ) {
        let Self { credentials, token, .. } = *self;
        let keyspace = self.keyspace.as_deref();
        let claim = match self.phase {
            DiscoveryPhase::Claimed(claim) => claim,
            DiscoveryPhase::Asking { .. } => return self.on_failed(now, members, out),
            // A caller that has never had a success must not be able to fill the caches.
            _ if credentials != Credentials::Anonymous
                && keyspace.is_some_and(|it| !members.cache.has_served(it, token)) =>
            {
                return self.end_round(now, members);
            }
            _ => {
                let interest = Interest { keyspace, credentials, token, is_lasting: true };
                interest.claim(now, self.paused_until <= now, members)
            }
        };
        if claim.extends_token {
            out.extend(members.links().cloned().map(DiscoveryAction::ExtendToken));
        }
        if !claim.lists {
            return self.end_round(now, members);
        }
        // The calls of a library have deadlines of their own.
        let limit = if credentials == Credentials::Agent { AGENT_TIMEOUT } else { RETRY_TIME };
        let until = (members.profile == Profile::Proxy).then_some(now + limit);
        self.phase = DiscoveryPhase::Asking { until };
        out.push(DiscoveryAction::List);
    }

    fn on_refused<L>(&mut self, now: Time, members: &mut Members<L>) {
        let until = now + REFUSED_PAUSE;
        match (self.credentials, &self.keyspace) {
            (Credentials::Agent, _) => {}
            (_, None) => members.cache.listed_at = Some(until),
            (Credentials::Common, Some(name)) => {
                members.cache.entry(name).requested_at = Some(until)
            }
            (Credentials::Borrowed | Credentials::Anonymous, Some(name)) => {
                // The next caller may have the right, and need not wait.
                let cached = members.cache.entry(name);
                cached.is_suspect |= self.follows || cached.map.is_none();
                self.paused_until = until;
                self.follows &= self.credentials == Credentials::Borrowed;
            }
        }
        self.end_round(now, members);
    }

    fn on_failed<L: Link>(
        &mut self,
        now: Time,
        members: &mut Members<L>,
        out: &mut Vec<DiscoveryAction<L>>,
    ) {
        // The configured servers may have been replaced since the agent's last run.
        if self.is_searching(members) {
            out.extend(members.probes(true).into_iter().map(DiscoveryAction::Probe));
        }
        if let Some(name) = &self.keyspace {
            let cached = members.cache.entry(name);
            cached.is_suspect |= cached.map.is_none() && members.profile == Profile::Proxy;
        }
        self.end_round(now, members);
    }

    fn is_searching<L>(&self, members: &Members<L>) -> bool {
        self.credentials == Credentials::Agent && members.heard_at.is_none()
    }

    fn end_round<L>(&mut self, now: Time, members: &Members<L>) {
        let interval = match self.credentials {
            _ if self.is_searching(members) => AGENT_SEARCH_INTERVAL,
            Credentials::Agent => AGENT_INTERVAL,
            _ => DISCOVERY_INTERVAL,
        };
        let waiting = DiscoveryPhase::Waiting { until: now + interval };
        self.phase = if self.follows { waiting } else { DiscoveryPhase::Ended };
    }
}
