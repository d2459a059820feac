//! Describes one address of the cluster.

use super::load::Load;
use alloc::string::String;
use alloc::sync::Arc;
use base::Time;

/// A driver's way to one address, such as a pool of connections.
pub trait Link: Sized {
    /// The address as it was configured or discovered.
    fn url(&self) -> &str;

    /// A link to another address with the same settings; `None` if the URL is unusable. It must not connect yet.
    fn sibling(&self, url: &str) -> Option<Self>;

    /// Whether a link with these settings would reach `url` with TLS.
    fn has_tls(&self, url: &str) -> bool {
        url.starts_with("https://")
    }
}

/// For a driver that keeps nothing for an address.
impl Link for String {
    fn url(&self) -> &str {
        self
    }

    fn sibling(&self, url: &str) -> Option<Self> {
        Some(url.into())
    }
}

/// Names an address within one client. A key is never used again, so a late event cannot concern another address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct MemberKey(pub(crate) usize);

/// What a client has last seen of an address. Calls prefer the earlier states.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum MemberState {
    /// It is configured or verified, and has not failed since its last response.
    Serving,
    /// It has responded that it cannot serve, or its connection has broken.
    Failing,
    /// It has not responded, so another attempt may take its whole time.
    Silent,
    /// It was a server in the agent's last run. It gets no calls, but counts in a survey of identities.
    Remembered,
    /// A member advertises it. It may be unreachable from here or lead to another machine, so it gets only probes.
    Unverified,
}

/// One address of the cluster.
#[derive(Debug)]
pub(crate) struct MemberEntry<L> {
    pub(crate) link: Arc<L>,
    pub(crate) state: MemberState,
    pub(crate) load: Load,
    /// It gets no new watch of a proxy before this time, although it may serve weak reads.
    pub(crate) leaderless_until: Time,
}

/// The member that an attempt is sent to.
#[derive(Debug)]
pub struct Target<L> {
    /// Names it in events.
    pub key: MemberKey,
    /// The way to it.
    pub link: Arc<L>,
    pub(crate) reason: ChosenAs,
}

/// Why a member is tried.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ChosenAs {
    /// It leads the shard.
    Leader,
    /// A policy has placed the call. Only then is the latency comparable between members.
    Balanced,
    /// Any member would do.
    Any,
}

impl<L> MemberEntry<L> {
    pub(crate) fn new(link: L, state: MemberState) -> Self {
        Self { link: Arc::new(link), state, load: Load::default(), leaderless_until: Time::ZERO }
    }

    /// Whether it may get calls.
    pub(crate) fn is_trusted(&self) -> bool {
        self.state <= MemberState::Silent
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
