//! Keeps the connections to members and selects the member to try next.

use crate::balance::{Balancer, Load, Policy};
use crate::error::Error;
use crate::members::connector::Transport;
use crate::members::endpoint;
use crate::members::endpoint::{Dialer, address_of};
use crate::timeouts::Timeouts;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tonic::transport::Channel;

/// The maximum number of cached members beyond the configured endpoints.
const OTHERS_MAX: usize = 1024;

/// How often a client that is in use lists the members.
pub(crate) const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);

/// What a call shows about the lifetime of its client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClientLifetime {
    /// The client may exit after this call.
    Unknown,
    /// The client holds a lease or a watch, and must know the other members before its endpoint fails.
    Long,
}

/// The members of one cluster, in the order they were given.
#[derive(Debug)]
pub(crate) struct Endpoints {
    slots: Vec<Arc<MemberSlot>>,
    pub(crate) balancer: Balancer,
    /// The voting members, as last discovered.
    members: Mutex<Vec<Arc<MemberSlot>>>,
    /// When the client last listed the members. It starts as the time of creation, so only a [`ClientLifetime::Long`] call lists them early.
    discovered_at: Mutex<Instant>,
    /// Whether a listing was ever begun.
    has_discovered: AtomicBool,
    /// Members discovered through the cluster, by address.
    others: Mutex<BTreeMap<String, Arc<MemberSlot>>>,
    timeouts: Timeouts,
    transport: Transport,
    /// The endpoint for calls that no shard or policy places. It changes only on failure, so a dead member costs one attempt instead of one
    /// per call.
    preferred: AtomicUsize,
}

/// One member's address and connection.
#[derive(Debug)]
pub(crate) struct MemberSlot {
    pub(crate) name: String,
    pub(crate) load: Load,
    dialer: Dialer,
    channel: tokio::sync::Mutex<Option<Channel>>,
    /// It did not answer lately, or was never reached yet.
    silent: AtomicBool,
    /// A call has failed there, and none has succeeded since. It is tried after the others.
    suspect: AtomicBool,
    /// Counts responses on all connections to it, plus connections dropped as unresponsive.
    responses: AtomicU64,
}

impl Endpoints {
    pub(crate) fn new<S: AsRef<str>>(
        given: &[S],
        timeouts: &Timeouts,
        transport: Transport,
    ) -> Result<Self, Error> {
        let slots = given
            .iter()
            .map(|text| MemberSlot::new(text.as_ref().trim(), timeouts, &transport).map(Arc::new))
            .collect::<Result<Vec<_>, _>>()?;
        if slots.is_empty() {
            let why = "no endpoint was given".to_owned();
            return Err(Error::BadEndpoint { endpoint: String::new(), why });
        }
        Ok(Self {
            slots,
            balancer: Balancer::default(),
            members: Mutex::default(),
            discovered_at: Mutex::new(Instant::now()),
            has_discovered: AtomicBool::new(false),
            others: Mutex::default(),
            timeouts: *timeouts,
            transport,
            preferred: AtomicUsize::new(0),
        })
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// The member that calls go to now.
    pub(crate) fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed)
    }

    /// The configured endpoint at `number`, wrapping around.
    pub(crate) fn slot(&self, number: usize) -> Option<&Arc<MemberSlot>> {
        self.slots.get(number % self.slots.len().max(1))
    }

    /// The URL by which to reach a discovered member. A client that was configured for TLS uses none without it.
    pub(crate) fn choose_url<'a>(&self, urls: &'a [String]) -> Option<&'a String> {
        let has_tls = |name: &str| {
            name.split_once("://").map_or(self.transport.secure, |(scheme, _)| scheme == "https")
        };
        let is_secure = self.slots.iter().any(|slot| has_tls(&slot.name));
        urls.iter().find(|url| has_tls(url) == is_secure)
    }

    /// The member at `url`; `None` if the URL is unusable.
    pub(crate) fn at(&self, url: &str) -> Option<Arc<MemberSlot>> {
        let address = address_of(url).to_owned();
        if let Some(given) = self.slots.iter().find(|slot| address_of(&slot.name) == address) {
            return Some(Arc::clone(given));
        }
        let mut others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = others.get(&address) {
            return Some(Arc::clone(known));
        }
        if others.len() >= OTHERS_MAX {
            others.clear();
        }
        let slot = Arc::new(MemberSlot::new(url, &self.timeouts, &self.transport).ok()?);
        slot.set_silent(true);
        others.insert(address, Arc::clone(&slot));
        Some(slot)
    }

    /// The configured endpoints.
    pub(crate) fn configured(&self) -> &[Arc<MemberSlot>] {
        &self.slots
    }

    /// The configured endpoints, and the discovered members that respond.
    pub(crate) fn all(&self) -> Vec<Arc<MemberSlot>> {
        let members = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        let others = members.iter().filter(|it| !it.is_silent() && self.number_of(it).is_none());
        self.slots.iter().chain(others).cloned().collect()
    }

    /// Whether the caller should list the members.
    pub(crate) fn claim_discovery(&self, lifetime: ClientLifetime) -> bool {
        let mut at = self.discovered_at.lock().unwrap_or_else(PoisonError::into_inner);
        let is_first =
            lifetime == ClientLifetime::Long && !self.has_discovered.load(Ordering::Relaxed);
        let is_due = is_first || at.elapsed() >= DISCOVERY_INTERVAL;
        if is_due {
            self.has_discovered.store(true, Ordering::Relaxed);
            *at = Instant::now();
        }
        is_due
    }

    /// Lets the next interval begin after `pause`.
    pub(crate) fn postpone_discovery(&self, pause: Duration) {
        *self.discovered_at.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now() + pause;
    }

    pub(crate) fn set_members(&self, members: Vec<Arc<MemberSlot>>) {
        *self.members.lock().unwrap_or_else(PoisonError::into_inner) = members;
    }

    /// The position of `slot` among the configured endpoints.
    pub(crate) fn number_of(&self, slot: &Arc<MemberSlot>) -> Option<usize> {
        self.slots.iter().position(|it| Arc::ptr_eq(it, slot))
    }

    /// Stays with a configured endpoint that has responded.
    pub(crate) fn prefer(&self, number: usize) {
        self.preferred.store(number, Ordering::Relaxed);
    }

    /// Moves on from an endpoint that failed, unless another call already did. The next one is random, so that clients
    /// with the same list spread over the survivors.
    pub(crate) fn avoid(&self, number: usize) {
        let others = self.slots.iter().enumerate().filter(|(at, _)| *at != number);
        let others = self.balancer.order(Policy::Random, others.map(|it| it.1), Instant::now());
        let Some(next) = others.first().and_then(|slot| self.number_of(slot)) else { return };
        let order = Ordering::Relaxed;
        let _ = self.preferred.compare_exchange(number, next, order, order);
    }
}

impl AsRef<Load> for MemberSlot {
    fn as_ref(&self) -> &Load {
        &self.load
    }
}

impl MemberSlot {
    fn new(name: &str, timeouts: &Timeouts, transport: &Transport) -> Result<Self, Error> {
        let dialer = endpoint::parse(name, timeouts, transport)?;
        Ok(Self {
            name: name.to_owned(),
            load: Load::default(),
            dialer,
            channel: tokio::sync::Mutex::new(None),
            silent: AtomicBool::new(false),
            suspect: AtomicBool::new(false),
            responses: AtomicU64::new(0),
        })
    }

    /// An open connection. An error means that none could be opened, so that
    /// nothing was sent.
    pub(crate) async fn channel(&self) -> Result<Channel, String> {
        let mut held = self.channel.lock().await;
        if let Some(channel) = held.as_ref() {
            return Ok(channel.clone());
        }
        let channel = self.dialer.connect().await.map_err(|error| root_cause(&*error))?;
        *held = Some(channel.clone());
        Ok(channel)
    }

    /// Why the member rejected the last connection without processing any request.
    pub(crate) fn rejection(&self) -> Option<String> {
        self.dialer.rejection()
    }

    /// Whether it did not answer lately, or was never reached yet.
    pub(crate) fn is_silent(&self) -> bool {
        self.silent.load(Ordering::Relaxed)
    }

    pub(crate) fn set_silent(&self, silent: bool) {
        self.silent.store(silent, Ordering::Relaxed);
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.suspect.load(Ordering::Relaxed)
    }

    pub(crate) fn set_suspect(&self, suspect: bool) {
        self.suspect.store(suspect, Ordering::Relaxed);
    }

    pub(crate) fn responses(&self) -> u64 {
        self.responses.load(Ordering::Relaxed)
    }

    pub(crate) fn record_response(&self) {
        self.responses.fetch_add(1, Ordering::Relaxed);
    }

    /// Drops the connection if the response count is still `responses`. Only one of the calls waiting on a dead
    /// connection succeeds here; the others must not drop its replacement.
    pub(crate) async fn disconnect_if_silent(&self, responses: u64) {
        let order = Ordering::Relaxed;
        if self.responses.compare_exchange(responses, responses + 1, order, order).is_ok() {
            self.disconnect().await;
        }
    }

    /// Drops a failed connection; the next call opens a new one.
    pub(crate) async fn disconnect(&self) {
        *self.channel.lock().await = None;
    }
}

/// The innermost reason, which is the one a person can act on.
fn root_cause(error: &dyn std::error::Error) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: the first URL was taken, so tokens could go to a member in plain text.
    #[test]
    fn a_client_with_tls_reaches_discovered_members_only_with_tls() {
        let secure = Endpoints::new(&["https://a:1"], &Timeouts::default(), Transport::default());
        let secure = secure.expect("an address");
        let urls = ["http://b:1", "https://b:2"].map(String::from);
        assert_eq!(secure.choose_url(&urls), urls.last());
        assert_eq!(secure.choose_url(&urls[..1]), None);
    }

    /// A lock or a watch was lost if its only endpoint failed in the first five seconds.
    #[test]
    fn a_long_lived_client_lists_the_members_at_once_and_only_once() {
        let endpoints = Endpoints::new(&["a:1"], &Timeouts::default(), Transport::default());
        let endpoints = endpoints.expect("an address");
        endpoints.postpone_discovery(Duration::from_secs(3600));
        assert!(!endpoints.claim_discovery(ClientLifetime::Unknown));
        assert!(endpoints.claim_discovery(ClientLifetime::Long));
        endpoints.postpone_discovery(Duration::from_secs(3600));
        assert!(!endpoints.claim_discovery(ClientLifetime::Long));
    }

    #[tokio::test]
    async fn silent_connection_is_closed_once_and_a_responsive_one_is_kept() {
        let timeouts = Timeouts::default();
        let transport = Transport::default();
        let slot = MemberSlot::new("127.0.0.1:1", &timeouts, &transport).expect("an address");
        let lazy = tonic::transport::Endpoint::from_static("http://127.0.0.1:1");
        let open = async || *slot.channel.lock().await = Some(lazy.connect_lazy());
        let is_open = async || slot.channel.lock().await.is_some();
        open().await;
        let begun = slot.responses();
        slot.disconnect_if_silent(begun).await;
        assert!(!is_open().await);
        open().await;
        slot.disconnect_if_silent(begun).await;
        assert!(is_open().await, "the next one is not theirs");
        let begun = slot.responses();
        slot.record_response();
        slot.disconnect_if_silent(begun).await;
        assert!(is_open().await, "it lives");
    }
}
