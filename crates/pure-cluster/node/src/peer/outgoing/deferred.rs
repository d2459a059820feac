//! Defers the commit notices that nobody is waiting for.
//!
//! A *commit notice* tells a follower that an entry is committed, but so does the next append. When
//! a client sends one write after another, a third of the messages are therefore redundant. The
//! leader holds a notice for up to [`DELAY_MAX`], and drops it if an append has replaced it by then.
//! This cannot affect safety, since the protocols tolerate a network that delays and drops messages.
//!
//! A follower with clients does wait for commit notices, since they release its watch events and
//! make writes visible to its reads. Notices are therefore only deferred for a follower that has
//! declared itself *passive*, and it withdraws that declaration when a client appears:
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
//! The timer costs about as much as the messages that it saves, unless several writes share it. A
//! follower therefore only declares itself passive to a node that sends it many appends.

use super::sender::Sender;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use consensus::message::ProtocolMessage;
use core::time::Duration;

/// The longest time for which a notice is held.
const DELAY_MAX: Duration = Duration::from_millis(2);
/// The number of appends per tick from which deferring notices pays off.
const BUSY_PER_TICK: u32 = 8;
/// The number of ticks without clients after which a node may declare itself passive.
const QUIET_TICKS: u32 = 5;
/// The number of ticks after which a declaration expires, in case its withdrawal is lost.
const PASSIVE_TICKS: u32 = 3;

/// The latest commit notice for each group and follower.
type Notices = BTreeMap<(GroupId, NodeId), (Sender, ProtocolMessage)>;

/// The commit notices that a leader's node has not sent.
#[derive(Debug, Default)]
pub(crate) struct DeferredNotices {
    /// The notices that will be sent at `due`.
    held: Notices,
    /// The notices that an append has replaced since the last heartbeat. That append may be queued
    /// behind a large transfer, so they are still sent if their follower withdraws its declaration.
    replaced: Notices,
    /// When all held notices must be sent. It is set at the end of the turn that held the first.
    due: Option<Time>,
    /// The passive peers, each with the number of ticks until its declaration expires.
    passive: BTreeMap<NodeId, u32>,
}

impl DeferredNotices {
    /// Returns the message if it must be sent now, and otherwise holds it.
    pub(super) fn filter(
        &mut self,
        sender: Sender,
        to: NodeId,
        message: ProtocolMessage,
    ) -> Option<ProtocolMessage> {
        // Every node depends on the metadata, even if it has no clients.
        if sender.group == GroupId::METADATA || !self.passive.contains_key(&to) {
            return Some(message);
        }
        let key = (sender.group, to);
        if message.is_commit_notice() {
            base::sometimes!(CommitNoticeDeferred);
            self.replaced.remove(&key);
            self.held.insert(key, (sender, message));
            return None;
        }
        if message.carries_commit_with_entries()
            && let Some(notice) = self.held.remove(&key)
        {
            self.replaced.insert(key, notice);
            self.due.take_if(|_| self.held.is_empty());
        }
        Some(message)
    }

    /// Records a peer's declaration. A withdrawal makes all held notices due at once, along with
    /// the peer's replaced ones.
    pub(crate) fn on_passive(&mut self, peer: NodeId, is_passive: bool) {
        if is_passive {
            self.passive.insert(peer, PASSIVE_TICKS);
        } else if self.passive.remove(&peer).is_some() {
            for (key, notice) in core::mem::take(&mut self.replaced) {
                let notices = if key.1 == peer { &mut self.held } else { &mut self.replaced };
                notices.insert(key, notice);
            }
            self.due = (!self.held.is_empty()).then_some(Time::ZERO);
        }
    }

    /// Expires declarations. Must be called whenever the leader sends its heartbeats, which
    /// announce the commit index for all entries that a follower has acknowledged.
    pub(crate) fn tick(&mut self) {
        self.replaced.clear();
        count_down(&mut self.passive);
    }

    /// Returns the held notices if they are due. Must be called at the end of every turn.
    pub(super) fn take_due(&mut self, now: Time) -> Notices {
        if self.held.is_empty() || now < *self.due.get_or_insert(now + DELAY_MAX) {
            return Notices::new();
        }
        self.due = None;
        core::mem::take(&mut self.held)
    }

    pub(crate) const fn deadline(&self) -> Option<Time> {
        self.due
    }

    pub(super) fn count(&self) -> usize {
        self.held.len()
    }
}

/// Counts a tick for each declaration, and removes those that have expired.
fn count_down(declarations: &mut BTreeMap<NodeId, u32>) {
    declarations.retain(|_, ticks| {
        *ticks -= 1;
        *ticks > 0
    });
}

/// Decides when a node declares itself passive, and to which leaders.
#[derive(Debug, Default)]
pub(crate) struct Passivity {
    /// The number of ticks since the node last had a client.
    quiet_ticks: u32,
    /// The number of appends from each peer since the last tick.
    appends: BTreeMap<NodeId, u32>,
    /// The peers that may consider this node passive, each with the number of ticks until it has
    /// certainly stopped doing so.
    told: BTreeMap<NodeId, u32>,
}

impl Passivity {
    pub(crate) fn on_append(&mut self, from: NodeId) {
        if self.quiet_ticks >= QUIET_TICKS {
            *self.appends.entry(from).or_default() += 1;
        }
    }

    /// Returns true if the next tick without clients would send a declaration.
    pub(crate) fn is_about_to_declare(&self) -> bool {
        self.appends.values().any(|count| *count >= BUSY_PER_TICK)
    }

    /// Records that the node has a client. Returns the peers to send a withdrawal to.
    pub(crate) fn on_client(&mut self) -> impl Iterator<Item = NodeId> + use<> {
        self.quiet_ticks = 0;
        self.appends.clear();
        core::mem::take(&mut self.told).into_keys()
    }

    /// Counts a tick without clients. Returns the peers to send a declaration to.
    pub(crate) fn on_quiet_tick(&mut self) -> Vec<NodeId> {
        self.quiet_ticks = self.quiet_ticks.saturating_add(1);
        count_down(&mut self.told);
        let appends = core::mem::take(&mut self.appends).into_iter();
        let busy: Vec<_> = appends.filter(|it| it.1 >= BUSY_PER_TICK).map(|it| it.0).collect();
        self.told.extend(busy.iter().map(|peer| (*peer, 2 * PASSIVE_TICKS)));
        busy
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Ballot, Era, Incarnation, Index};
    use consensus::entry::{Entry, EntryKind};
    use consensus::message::paxos::{Content, Message};

    const FOLLOWER: NodeId = NodeId(2);

    const BALLOT: Ballot = Ballot::new(1, NodeId(1));

    fn is_sent(notices: &mut DeferredNotices, content: Content) -> bool {
        let sender = Sender { group: GroupId::DEFAULT, era: Era(0), incarnation: Incarnation(1) };
        let message = Message { ballot: BALLOT, non_voting: false, content };
        notices.filter(sender, FOLLOWER, ProtocolMessage::Paxos(message)).is_some()
    }

    fn is_held(notices: &mut DeferredNotices) -> bool {
        !is_sent(notices, Content::Commit { commit: Index(7) })
    }

    #[test]
    fn a_declaration_expires_if_its_withdrawal_is_lost() {
        let mut notices = DeferredNotices::default();
        notices.on_passive(FOLLOWER, true);
        for _ in 0..PASSIVE_TICKS {
            assert!(is_held(&mut notices));
            notices.tick();
        }
        assert!(!is_held(&mut notices));
    }

    #[test]
    fn a_withdrawal_releases_a_notice_that_an_append_has_replaced() {
        let mut notices = DeferredNotices::default();
        notices.on_passive(FOLLOWER, true);
        assert!(is_held(&mut notices));
        let kind = EntryKind::Command;
        let entry =
            Entry { index: Index(8), ballot: BALLOT, kind, log_time: 0, body: "put".into() };
        let append = Content::Accept { prev: Index(7), commit: Index(7), entries: vec![entry] };
        assert!(is_sent(&mut notices, append));
        assert_eq!(notices.count(), 0);
        notices.on_passive(FOLLOWER, false);
        assert_eq!(notices.take_due(Time::ZERO).len(), 1);
    }
}
