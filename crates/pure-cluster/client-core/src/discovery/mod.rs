//! Discovers the members of the cluster and fetches shard maps. Uses `members` and `call`.
//!
//! Every member of a healthy cluster may be replaced while a client is only waiting on a watch or
//! renewing a lease. Such a client therefore *follows* the membership by listing the members
//! periodically. Other clients list the members after a call, and only if their list is out of
//! date.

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

/// How long to wait after a request to list the members was denied. Each denial adds a line to the
/// member's audit log.
const REJECTED_PAUSE: Duration = Duration::from_secs(60);

/// The delay between the first successful call and the first member listing, for a client library
/// with a single endpoint. Such a client needs other members to fail over to, but a CLI command
/// that makes one call will have exited by then.
const FIRST_LISTING_DELAY: Duration = Duration::from_millis(500);

/// The number of calls that the client library makes before it first fetches a shard map. For a
/// short-lived client, fetching the map costs more than an extra hop.
const CALLS_BEFORE_MAP: u32 = 16;

/// An agent's member listing interval, its interval while it is searching for its cluster, and the
/// timeout of one listing.
const AGENT_INTERVAL: Duration = Duration::from_secs(10);
const AGENT_SEARCH_INTERVAL: Duration = Duration::from_secs(1);
const AGENT_TIMEOUT: Duration = Duration::from_millis(2_500);

/// The credentials used to list the members. They determine how a denial is handled.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Credentials {
    /// All callers share the client's credentials, so a denial pauses discovery for all of them.
    #[default]
    Common,
    /// A proxy has no user of its own, and uses the credentials of a caller. A denial pauses
    /// discovery only for that caller.
    Borrowed,
    /// A proxy sends no credentials, until the cluster requires authentication.
    Anonymous,
    /// An agent uses its own token, which may be granted the permission at any time.
    Agent,
}

/// The cluster information that a caller needs to keep up to date.
#[derive(Clone, Copy, Debug, Default)]
pub struct Interest<'a> {
    /// The keyspace whose shard map is needed in addition to the member list, if any.
    pub keyspace: Option<&'a [u8]>,
    /// The credentials that the driver uses for discovery requests.
    pub credentials: Credentials,
    /// The hash of an auth token that the client cannot renew.
    pub token: Option<u64>,
    /// Whether the caller holds a lease or a watch.
    pub is_long_lived: bool,
}

/// An input to a [`Discovery`].
#[derive(Debug)]
pub enum DiscoveryEvent {
    /// The deadline has been reached. The driver has abandoned any request in flight.
    Tick,
    /// The response to [`DiscoveryAction::List`].
    Listed(MemberListing),
    /// The response to [`DiscoveryAction::Map`].
    Mapped(ShardLayout),
    /// The request was denied.
    Rejected,
    /// The request failed for any other reason.
    Failed,
}

/// An action for the driver of a [`Discovery`] to perform.
#[derive(Debug)]
pub enum DiscoveryAction<L> {
    /// Make a call to list the members.
    List,
    /// Make a call to fetch the shards of the keyspace.
    Map,
    /// Run this probe in the background.
    Probe(MemberProbe<L>),
    /// Send the caller's token to this member in the background. Each member expires tokens that it
    /// has not seen recently, so a token that was only sent to the leader would be rejected after
    /// the next failover.
    ExtendToken(Arc<L>),
}

/// The discovery work that one caller has claimed.
#[derive(Clone, Copy, Debug)]
struct Claim {
    lists: bool,
    extends_token: bool,
}

#[derive(Clone, Copy, Debug)]
enum DiscoveryPhase {
    Waiting { until: Time },
    Claimed(Claim),
    Querying { until: Option<Time> },
    Ended,
}

/// The state machine that discovers members for one caller, either once or periodically. It has
/// ended when it has no deadline and no request in flight.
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
        let is_key_call = self.keyspace.is_some() && !self.is_long_lived;
        let lists = match self.keyspace {
            _ if !mutant!(OnlyKeyCallsDiscover, may_list, is_key_call) => false,
            Some(keyspace) => cache.claim_map(now, keyspace, calls_min),
            None => {
                self.credentials == Credentials::Agent
                    || cache.claim_listing(now, self.is_long_lived)
            }
        };
        Claim { lists, extends_token: self.token.is_some_and(|it| cache.claim_extension(now, it)) }
    }
}

impl Discovery {
    /// Creates a single discovery round after a call, if one is due. Otherwise returns `None`
    /// without allocating.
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

    /// Creates a single discovery round for a call that cannot start without the shard map.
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

    /// Creates a discovery that repeats periodically until the driver drops it.
    #[must_use]
    pub fn follow(interest: Interest<'_>) -> Self {
        let phase = DiscoveryPhase::Waiting { until: Time::ZERO };
        Self { follows: true, phase, ..Self::once(interest) }
    }

    /// Returns the time of the next tick, if one is needed.
    #[must_use]
    pub const fn deadline(&self) -> Option<Time> {
        match self.phase {
            DiscoveryPhase::Waiting { until } => Some(until),
            DiscoveryPhase::Claimed(_) => Some(Time::ZERO),
            DiscoveryPhase::Querying { until } => until,
            DiscoveryPhase::Ended => None,
        }
    }

    /// Processes an event and appends the resulting actions to `out`. At most one action is a
    /// request, and it is always the last.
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
            DiscoveryEvent::Rejected => self.on_rejected(now, members),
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
            DiscoveryPhase::Querying { .. } => return self.on_failed(now, members, out),
            // A caller that has never made a successful call must not be able to fill the caches.
            _ if credentials != Credentials::Anonymous
                && keyspace.is_some_and(|it| !members.cache.has_served(it, token)) =>
            {
                return self.end_round(now, members);
            }
            _ => {
                let interest = Interest { keyspace, credentials, token, is_long_lived: true };
                interest.claim(now, self.paused_until <= now, members)
            }
        };
        if claim.extends_token {
            out.extend(members.links().cloned().map(DiscoveryAction::ExtendToken));
        }
        if !claim.lists {
            return self.end_round(now, members);
        }
        // Client library calls have their own deadlines.
        let limit = if credentials == Credentials::Agent { AGENT_TIMEOUT } else { RETRY_TIME };
        let until = (members.profile == Profile::Proxy).then_some(now + limit);
        self.phase = DiscoveryPhase::Querying { until };
        out.push(DiscoveryAction::List);
    }

    fn on_rejected<L>(&mut self, now: Time, members: &mut Members<L>) {
        let until = now + REJECTED_PAUSE;
        match (self.credentials, &self.keyspace) {
            (Credentials::Agent, _) => {}
            (_, None) => members.cache.listed_at = Some(until),
            (Credentials::Common, Some(name)) => {
                members.cache.entry(name).requested_at = Some(until)
            }
            (Credentials::Borrowed | Credentials::Anonymous, Some(name)) => {
                // The next caller may have permission, so it should not have to wait.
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
