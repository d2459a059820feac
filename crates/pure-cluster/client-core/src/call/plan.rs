//! Describes how a call is routed and when it may be retried.

use crate::members::cache::DEFAULT_KEYSPACE;
use crate::members::shards::ShardChoice;
use base::Time;
use base::consistency::{Consistency, Level};
use core::time::Duration;

/// The retry policy of a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Repeat {
    /// Retried only if the request never reached the member. The request has several steps, and may
    /// fail after the first one has taken effect.
    IfUnsent,
    /// Retried only if the request is known to have had no effect.
    IfDeclined,
    /// Always retried, and may be hedged. The write has a sequence number, so it is applied only
    /// once.
    Numbered,
    /// Always retried, but not hedged, because it may take a long time.
    SlowRead,
    /// Always retried, and may be hedged.
    Read,
    /// Always retried, and hedged early, because any member can serve it locally.
    WeakRead,
    /// Always retried. The member holds the request deliberately, so it is not hedged and does not
    /// count as load.
    Blocking,
    /// Tried once on each member in turn. The call opens a stream, and the owner of the stream
    /// decides whether to start another round.
    Stream,
    /// Tried once on each member in quick succession, ignoring the retry budget. An agent's host is
    /// marked as failed if its heartbeats are late.
    Urgent,
}

/// The member that a call tries first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Placement {
    /// The leader of the call's shard.
    Leader,
    /// The leader, unless a load-balancing policy is configured.
    Strong,
    /// The member that the load-balancing policy picks among the holders of the shard.
    Spread,
    /// The member that served the previous sticky call.
    Sticky,
}

/// The routing, retry and timeout settings of one call.
#[derive(Clone, Copy, Debug)]
pub struct CallPlan<'a> {
    /// The member to try first.
    pub placement: Placement,
    /// The retry policy.
    pub repeat: Repeat,
    /// The name of the target keyspace.
    pub keyspace: &'a [u8],
    /// The target shard.
    pub shard: ShardChoice<'a>,
    /// Overrides the timeout in the client library's profile. The timeout is divided among the
    /// attempts.
    pub timeout: Option<Duration>,
    /// The deadline of a client library call. If `None`, the deadline is one timeout after the
    /// start of the call.
    pub deadline: Option<Time>,
    /// Whether to use only the configured endpoints.
    pub is_plain: bool,
}

impl<'a> CallPlan<'a> {
    /// Creates a plan for a call that has no key.
    #[must_use]
    pub const fn new(placement: Placement, repeat: Repeat) -> Self {
        let shard = ShardChoice::Key(&[]);
        Self {
            placement,
            repeat,
            keyspace: DEFAULT_KEYSPACE,
            shard,
            timeout: None,
            deadline: None,
            is_plain: false,
        }
    }

    /// Creates a plan for a read that accepts the given consistency levels.
    #[must_use]
    pub fn read(levels: Consistency) -> Self {
        let is_strong = levels.first().level == Level::Linearizable;
        let placement = if is_strong { Placement::Strong } else { Placement::Spread };
        Self::new(placement, if levels.is_weak() { Repeat::WeakRead } else { Repeat::Read })
    }

    /// Routes the call to the shard that contains `key`.
    #[must_use]
    pub const fn on_key(self, key: &'a [u8]) -> Self {
        Self { shard: ShardChoice::Key(key), ..self }
    }
}

impl Repeat {
    /// Returns true if the call ends after one round. Its owner retries it throughout an outage, so
    /// its failures do not eject members.
    pub(super) const fn is_one_round(self) -> bool {
        matches!(self, Self::Stream | Self::Urgent)
    }

    /// Returns true if the attempts count toward the member's load.
    pub(super) const fn is_load(self) -> bool {
        !matches!(self, Self::Blocking | Self::Stream | Self::Urgent)
    }

    /// Returns true if the call is a write, meaning that a lost response leaves its outcome
    /// unknown.
    #[must_use]
    pub const fn is_write(self) -> bool {
        matches!(self, Self::IfUnsent | Self::IfDeclined | Self::Numbered)
    }

    /// Returns true if the call may be resent after an attempt that may have taken effect.
    pub(crate) const fn is_idempotent(self) -> bool {
        !matches!(self, Self::IfUnsent | Self::IfDeclined)
    }

    /// Returns true if the call moves on quickly when a member is paused. Only such calls are used
    /// to test whether an ejected member has recovered.
    pub(super) const fn fails_over_quickly(self) -> bool {
        matches!(self, Self::Numbered | Self::Read | Self::WeakRead)
    }
}
