//! Describes a single member address and its state.

use super::load::Load;
use alloc::string::String;
use alloc::sync::Arc;
use base::Time;

/// The driver's handle for one address, such as a connection pool.
pub trait Link: Sized {
    /// Returns the address as it was configured or discovered.
    fn url(&self) -> &str;

    /// Creates a link to another address with the same settings, without connecting. Returns `None`
    /// if the URL is invalid.
    fn sibling(&self, url: &str) -> Option<Self>;

    /// Returns true if a link with these settings would use TLS to reach `url`.
    fn has_tls(&self, url: &str) -> bool {
        url.starts_with("https://")
    }
}

/// Lets a driver with no per-address state use the URL itself as the link.
impl Link for String {
    fn url(&self) -> &str {
        self
    }

    fn sibling(&self, url: &str) -> Option<Self> {
        Some(url.into())
    }
}

/// Identifies an address within one client. Keys are never reused, so a delayed event cannot be
/// attributed to the wrong address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct MemberKey(pub(crate) usize);

/// The last observed state of an address. The variants are listed in the order in which calls
/// prefer them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum MemberState {
    /// The address is configured or verified, and has not failed since its last response.
    Serving,
    /// The member responded that it cannot serve requests, or the connection broke.
    Failing,
    /// The member did not respond, so another attempt is likely to time out as well.
    Unresponsive,
    /// The address was a server during the agent's previous run. It receives no calls, but is
    /// included in identity surveys.
    Remembered,
    /// The address is advertised by a member. It may be unreachable from this client or belong to
    /// another machine, so it receives only probes.
    Unverified,
}

/// The client's state for one address.
#[derive(Debug)]
pub(crate) struct MemberEntry<L> {
    pub(crate) link: Arc<L>,
    pub(crate) state: MemberState,
    pub(crate) load: Load,
    /// A proxy opens no new watches on this member until this time. The member may still serve weak
    /// reads.
    pub(crate) leaderless_until: Time,
}

/// The member that an attempt is sent to.
#[derive(Debug)]
pub struct Target<L> {
    /// The key that identifies the member in events.
    pub key: MemberKey,
    /// The link to the member.
    pub link: Arc<L>,
    pub(crate) reason: ChosenAs,
}

/// The reason a member was chosen for an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ChosenAs {
    /// The member is the leader of the shard.
    Leader,
    /// The load-balancing policy picked the member. Latencies are comparable across members only in
    /// this case.
    Balanced,
    /// Any member can serve the call.
    Any,
}

impl<L> MemberEntry<L> {
    pub(crate) fn new(link: L, state: MemberState) -> Self {
        Self { link: Arc::new(link), state, load: Load::default(), leaderless_until: Time::ZERO }
    }

    /// Returns true if the address is eligible for calls.
    pub(crate) fn is_trusted(&self) -> bool {
        self.state <= MemberState::Unresponsive
    }

    pub(crate) fn target(&self, key: MemberKey, reason: ChosenAs) -> Target<L> {
        Target { key, link: Arc::clone(&self.link), reason }
    }
}

impl<L> Clone for Target<L> {
    fn clone(&self) -> Self {
        Self { link: Arc::clone(&self.link), ..*self }
    }
}

impl<L> core::ops::Deref for Target<L> {
    type Target = L;

    fn deref(&self) -> &L {
        &self.link
    }
}
