//! Defers protocol messages that will probably become unnecessary within a moment.
//!
//! When a client sends one request after another, much of their cost comes from messages that
//! nobody is waiting for:
//!
//! - A *commit notice* tells a follower that an entry is committed. The next append says so too.
//! - A *confirmation request* asks a follower to confirm the leadership for a linearizable read.
//!   Only a quorum has to respond (see `replica::log::read_quorum`).
//!
//! The leader holds these messages for up to [`DELAY_MAX`], and drops those that have become
//! redundant by then. This cannot affect safety, since the protocols must tolerate a network that
//! delays and drops messages.
//!
//! A follower with clients does wait for commit notices, since they release its watch events and
//! make writes visible to its reads. Notices are therefore only deferred for a follower that has
//! declared itself *passive*, and it withdraws that declaration as soon as a request arrives:
//!
//! ```text
//!   leader                              follower
//!     | -- append 7, commit 6 -------------> |
//!     | <----------------- passive: true --- |   once per tick, while there are no clients
//!     | -- append 8, commit 7 -------------> |
//!     |    (defers commit 8)                 |   a client opens a watch
//!     | <---------------- passive: false --- |
//!     | -- commit 8 -----------------------> |
//! ```
//!
//! The timer costs about as much as the messages that it saves, unless several requests share it.
//! Nothing is therefore deferred for occasional requests.

use super::sender::Sender;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use consensus::message::ProtocolMessage;
use core::time::Duration;

/// The longest time for which a message is held.
const DELAY_MAX: Duration = Duration::from_millis(2);
/// The number of appends or read rounds per tick from which deferring messages pays off.
pub(crate) const BUSY_PER_TICK: u32 = 8;
/// The number of ticks without clients after which a node may declare itself passive.
const QUIET_TICKS: u32 = 5;
/// The number of ticks after which a declaration expires, in case its withdrawal is lost.
const PASSIVE_TICKS: u32 = 3;
/// The maximum size of the entries in an append that replaces a commit notice.
const SMALL_APPEND_BYTES: usize = 64 << 10;

/// The kind of a deferred message. A newer message of the same kind replaces an older one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Deferral {
    CommitNotice,
    Confirmation,
}

/// A message that is no longer deferred, with its sender and recipient.
type Released = (Sender, NodeId, ProtocolMessage);

/// The messages that a node is holding, at most one of each kind for each group and follower.
#[derive(Debug, Default)]
pub(crate) struct DeferredMessages {
    held: BTreeMap<(GroupId, Deferral, NodeId), (Sender, ProtocolMessage)>,
    /// When all held messages must be sent. It is set at the end of the turn that held the first.
    due: Option<Time>,
    /// The passive peers, each with the number of ticks until its declaration expires.
    passive: BTreeMap<NodeId, u32>,
}

impl DeferredMessages {
    pub(crate) fn hold(
        &mut self,
        kind: Deferral,
        sender: Sender,
        to: NodeId,
        message: ProtocolMessage,
    ) {
        self.held.insert((sender.group, kind, to), (sender, message));
    }

    /// Drops a held message. Returns false if there was none.
    pub(crate) fn cancel(&mut self, kind: Deferral, group: GroupId, to: NodeId) -> bool {
        let was_held = self.held.remove(&(group, kind, to)).is_some();
        if self.held.is_empty() {
            self.due = None;
        }
        was_held
    }

    /// Returns the message if it must be sent now, and otherwise holds it.
    pub(super) fn filter(
        &mut self,
        sender: Sender,
        to: NodeId,
        message: ProtocolMessage,
    ) -> Option<ProtocolMessage> {
        // A large append would take much longer to arrive than the notice.
        if !self.held.is_empty()
            && message.carries_commit_with_entries()
            && message.replicated_entries().iter().map(|it| it.body.len()).sum::<usize>()
                <= SMALL_APPEND_BYTES
        {
            self.cancel(Deferral::CommitNotice, sender.group, to);
        }
        // Every node depends on the metadata, even if it has no clients.
        let may_wait = sender.group != GroupId::METADATA && self.passive.contains_key(&to);
        if may_wait && message.is_commit_notice() {
            base::sometimes!(CommitNoticeDeferred);
            self.hold(Deferral::CommitNotice, sender, to, message);
            return None;
        }
        Some(message)
    }

    /// Records a peer's declaration. A withdrawal makes the held messages due at once.
    pub(crate) fn on_passive(&mut self, peer: NodeId, is_passive: bool) {
        if is_passive {
            self.passive.insert(peer, PASSIVE_TICKS);
        } else if self.passive.remove(&peer).is_some() && !self.held.is_empty() {
            self.due = Some(Time::ZERO);
        }
    }

    pub(crate) fn tick(&mut self) {
        self.passive.retain(|_, ticks| {
            *ticks -= 1;
            *ticks > 0
        });
    }

    /// Returns the held messages if they are due. Must be called at the end of every turn.
    pub(super) fn take_due(&mut self, now: Time) -> Vec<Released> {
        if self.held.is_empty() || now < *self.due.get_or_insert(now + DELAY_MAX) {
            return Vec::new();
        }
        self.due = None;
        let held = core::mem::take(&mut self.held).into_iter();
        held.map(|((_, _, to), (sender, message))| (sender, to, message)).collect()
    }

    pub(crate) const fn deadline(&self) -> Option<Time> {
        self.due
    }

    pub(super) fn count(&self) -> usize {
        self.held.len()
    }
}

/// Decides when a node declares itself passive, and to which leaders.
#[derive(Debug, Default)]
pub(crate) struct Passivity {
    /// The number of ticks since the node last had a client.
    quiet_ticks: u32,
    /// The number of appends from each peer since the last tick.
    appends: BTreeMap<NodeId, u32>,
    /// The peers that may consider this node passive.
    told: BTreeSet<NodeId>,
}

impl Passivity {
    pub(crate) fn on_append(&mut self, from: NodeId) {
        if self.quiet_ticks >= QUIET_TICKS {
            *self.appends.entry(from).or_default() += 1;
        }
    }

    /// Records that the node has a client. Returns the peers to send a withdrawal to.
    pub(crate) fn on_client(&mut self) -> BTreeSet<NodeId> {
        self.quiet_ticks = 0;
        self.appends.clear();
        core::mem::take(&mut self.told)
    }

    /// Counts a tick without clients. Returns the peers to send a declaration to.
    pub(crate) fn on_quiet_tick(&mut self) -> Vec<NodeId> {
        self.quiet_ticks = self.quiet_ticks.saturating_add(1);
        let appends = core::mem::take(&mut self.appends).into_iter();
        let busy: Vec<_> = appends.filter(|it| it.1 >= BUSY_PER_TICK).map(|it| it.0).collect();
        self.told.extend(&busy);
        busy
    }
}
