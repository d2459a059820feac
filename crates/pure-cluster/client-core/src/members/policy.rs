//! Names the load-balancing policies.

use alloc::string::String;
use core::fmt;
use core::str::FromStr;

/// How a member is chosen for a call, among those that hold its shard and are not ejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Policy {
    /// Any member, with equal probability.
    Random,
    /// Each member in turn.
    RoundRobin,
    /// The member with the fewest calls in flight.
    LeastOutstanding,
    /// The better of two random members, by latency and calls in flight (Mitzenmacher, 2001).
    #[default]
    TwoChoices,
    /// The member with the lowest latency.
    Nearest,
}

/// A text that names no [`Policy`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("unknown policy {0:?}: use random, round-robin, least-outstanding, two-choices or nearest")]
pub struct UnknownPolicy(String);

impl Policy {
    /// Every policy.
    pub const ALL: [Self; 5] =
        [Self::Random, Self::RoundRobin, Self::LeastOutstanding, Self::TwoChoices, Self::Nearest];

    /// Its name in flags, such as `round-robin`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Random => "random",
            Self::RoundRobin => "round-robin",
            Self::LeastOutstanding => "least-outstanding",
            Self::TwoChoices => "two-choices",
            Self::Nearest => "nearest",
        }
    }
}

impl FromStr for Policy {
    type Err = UnknownPolicy;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|policy| policy.name() == text);
        found.ok_or_else(|| UnknownPolicy(text.into()))
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
