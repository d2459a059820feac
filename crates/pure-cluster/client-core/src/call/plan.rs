//! Describes where a call goes, and when it may be sent again.

use crate::members::cache::DEFAULT_KEYSPACE;
use crate::members::shards::ShardChoice;
use base::Time;
use base::consistency::{Consistency, Level};
use core::time::Duration;

/// When a call may be sent again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Repeat {
    /// Only if it did not reach the member: it has several steps, and an error may come after the first.
    IfUnsent,
    /// Only if it certainly had no effect.
    IfDeclined,
    /// Always, also beside a late attempt: it has a number, and takes effect once.
    Numbered,
    /// Always, but it may take long, so it is not hedged.
    SlowRead,
    /// Always, also beside a late attempt.
    Read,
    /// Always, and it is hedged early, because any member can serve it alone.
    WeakRead,
    /// Always. The member holds it on purpose, so it is not hedged, and does not count as load.
    Blocking,
    /// Once at each member, one after the other. It opens a stream, whose owner decides about another round.
    Stream,
    /// Once at each member, soon and regardless of the budget: an agent's host fails if its heartbeats are late.
    Urgent,
}

/// Which member a call prefers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Placement {
    /// The leader of its shard.
    Leader,
    /// The leader, unless a policy is configured.
    Strong,
    /// The policy's choice among the members that hold its shard.
    Spread,
    /// The member that has served the last such call.
    Sticky,
}

/// How one call is tried.
#[derive(Clone, Copy, Debug)]
pub struct CallPlan<'a> {
    /// Which member it prefers.
    pub placement: Placement,
    /// When it may be sent again.
    pub repeat: Repeat,
    /// The name of its keyspace.
    pub keyspace: &'a [u8],
    /// Its shard.
    pub shard: ShardChoice<'a>,
    /// The time for a library's call, in place of that in its profile. Its attempts get shares of it.
    pub timeout: Option<Duration>,
    /// The end of a library's call, if that is not one timeout after its start.
    pub deadline: Option<Time>,
    /// Whether it goes only to the configured endpoints.
    pub is_plain: bool,
}

impl<'a> CallPlan<'a> {
    /// For a call without a key.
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

    /// For a read that accepts these levels.
    #[must_use]
    pub fn read(levels: Consistency) -> Self {
        let is_strong = levels.first().level == Level::Linearizable;
        let placement = if is_strong { Placement::Strong } else { Placement::Spread };
        Self::new(placement, if levels.is_weak() { Repeat::WeakRead } else { Repeat::Read })
    }

    /// The same in the shard of `key`.
    #[must_use]
    pub const fn on_key(self, key: &'a [u8]) -> Self {
        Self { shard: ShardChoice::Key(key), ..self }
    }
}

impl Repeat {
    /// Whether it ends after one round. Its owner repeats it through an outage, so its failures eject no member.
    pub(super) const fn is_one_round(self) -> bool {
        matches!(self, Self::Stream | Self::Urgent)
    }

    /// Whether its attempts count as work of the member.
    pub(super) const fn is_load(self) -> bool {
        !matches!(self, Self::Blocking | Self::Stream | Self::Urgent)
    }

    /// Whether the call changes something, so that a lost response leaves its outcome unknown.
    #[must_use]
    pub const fn is_write(self) -> bool {
        matches!(self, Self::IfUnsent | Self::IfDeclined | Self::Numbered)
    }

    /// Whether it may be sent after an attempt that may have had its effect.
    pub(crate) const fn is_idempotent(self) -> bool {
        !matches!(self, Self::IfUnsent | Self::IfDeclined)
    }

    /// Whether it does not wait long for a paused member. Only such a call may be the trial of an ejected one.
    pub(super) const fn is_impatient(self) -> bool {
        matches!(self, Self::Numbered | Self::Read | Self::WeakRead)
    }
}
