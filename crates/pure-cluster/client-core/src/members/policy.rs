//! Defines the load-balancing policies.

use alloc::string::String;
use core::fmt;
use core::str::FromStr;

/// A load-balancing policy. It picks the member for a call from those that hold the shard and have
/// not been ejected for repeated failures.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Policy {
    /// Picks a member uniformly at random.
    Random,
    /// Picks each member in turn.
    RoundRobin,
    /// Picks the member with the fewest calls in flight.
    LeastOutstanding,
    /// Picks the better of two random members, based on latency and calls in flight (Mitzenmacher,
    /// 2001).
    #[default]
    TwoChoices,
    /// Picks the member with the lowest latency.
    Nearest,
}

/// The error returned when parsing an invalid [`Policy`] name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("unknown policy {0:?}: use random, round-robin, least-outstanding, two-choices or nearest")]
pub struct UnknownPolicy(String);

impl Policy {
    /// All policies.
    pub const ALL: [Self; 5] =
        [Self::Random, Self::RoundRobin, Self::LeastOutstanding, Self::TwoChoices, Self::Nearest];

    /// Returns the name used in command-line flags, such as `round-robin`.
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
