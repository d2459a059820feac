//! The leader's replication progress and flow control for a single follower.
//!
//! The leader keeps a [`Progress`] for each follower, which is always in one of three modes:
//!
//! - **Probe.** The leader does not know where the follower's log matches its own. It sends one
//!   small message at a time, and moves back after each rejection.
//! - **Replicate.** The logs are known to match. The leader pipelines entries without waiting for
//!   acknowledgements, up to a limit on the messages and bytes in flight.
//! - **Behind.** The follower needs entries that the leader has evicted. The leader sends no
//!   entries until the follower has restored a checkpoint.
//!
//! ```text
//!              logs match
//!     Probe ----------------> Replicate
//!       |   <----------------     ^
//!       |    rejection or loss    |
//!       |                         | checkpoint restored
//!       +-------> Behind ---------+
//!    entries evicted
//! ```
//!
//! A healthy connection delivers messages reliably and in order, so a slow response never causes
//! entries to be resent. That would only add load to a link or disk that is already struggling. If
//! a response is long overdue, the leader sends an empty probe instead, and resends entries only if
//! the follower rejects it.

pub(crate) mod probe_timer;

use crate::contract::Timing;
use crate::election::handover::Lag;
use crate::replica::progress::probe_timer::ProbeTimer;
use alloc::collections::VecDeque;
use base::limits::{
    HELD_PIECE_BYTES_MAX, HELD_UNSYNCED_BYTES_MAX, INFLIGHT_BYTES_MAX, INFLIGHT_MESSAGES_MAX,
    PROBE_BYTES_MAX, PROMPT_BYTES_MAX, PROTOCOL_MESSAGE_BYTES_MAX,
};
use base::{Index, Time, invariant, mutant, sometimes};

/// The leader's replication state for one follower.
///
/// In this example, the follower has acknowledged index 4, entries 5 to 7 are in flight, and
/// entries 8 and 9 have not been sent:
///
/// ```text
///   leader's log   1  2  3  4  5  6  7  8  9
///                           ^           ^
///                        matched       next
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Progress {
    /// The index up to which the follower has the leader's log on disk. Always less than `next`
    /// (I20).
    matched: Index,
    /// The index of the next entry to send.
    next: Index,
    mode: ReplicationMode,
    /// The highest commit index that has been sent to the follower.
    pub commit_sent: Index,
    /// The time of the follower's last response.
    pub heard: Time,
    acks: QuorumAcks,
    /// True if the follower has lost its promises, in which case its responses do not update
    /// `acks`.
    non_voting: bool,
    /// True if the follower has not responded since this leader was elected or since its connection
    /// closed.
    unheard: bool,
    /// Schedules the probes that detect lost messages.
    probe_timer: ProbeTimer,
    /// The loss probes that have been sent and not rejected.
    loss_probes: LossProbes,
    /// The loss probes that were outstanding when `ReplicationMode::Probe` was last entered. Their
    /// responses may still be in flight.
    earlier_loss_probes: LossProbes,
    /// The follower's match index when entries were last resent to fill a gap.
    refilled: Option<Index>,
    lag: Lag,
}

/// The follower's acknowledgements that count toward quorums. Responses that it sent while it was
/// non-voting are excluded.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct QuorumAcks {
    /// The index up to which the follower has the leader's log on disk.
    pub matched: Index,
    /// The time of the follower's last response.
    pub heard: Time,
    /// The latest read confirmation round that the follower has responded to.
    pub round: u64,
}

/// Determines how the leader sends entries to a follower. See the module documentation.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum ReplicationMode {
    /// It is not known where the logs diverge. The leader sends one message and waits for the
    /// response.
    Probe {
        /// The last index of the message in flight, if there is one.
        sent: Option<Index>,
    },
    /// The logs are known to match, so messages are pipelined.
    Replicate(Inflights),
    /// The follower needs entries that have been evicted, and must restore a checkpoint first. In
    /// this mode, `next` is the first index in the leader's log.
    Behind {
        /// The index of the leader's latest checkpoint when this mode was entered. The follower
        /// will receive that checkpoint or a newer one, so the leader keeps the entries after it.
        pin: Index,
    },
}

/// The entries that have been sent but are not yet known to be durable on the follower.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Inflights {
    /// The last index and size of each message in flight.
    messages: VecDeque<(Index, usize)>,
    bytes: usize,
    /// The last index and size of each batch that the follower has received but not synced. These
    /// have a higher limit than messages in flight, because a follower with a hung disk can still
    /// serve them to its clients.
    held: VecDeque<(Index, usize)>,
    held_bytes: usize,
}

impl AsRef<Self> for Progress {
    fn as_ref(&self) -> &Self {
        self
    }
}

impl AsMut<Self> for Progress {
    fn as_mut(&mut self) -> &mut Self {
        self
    }
}

impl Progress {
    /// Creates the state for a follower whose log is unknown. Probing starts at `next`, which is
    /// usually just past the end of the leader's log.
    #[must_use]
    pub fn new(next: Index, now: Time) -> Self {
        let mode = ReplicationMode::Probe { sent: None };
        let matched = Index::ZERO;
        let acks = QuorumAcks { matched, heard: now, round: 0 };
        Self {
            matched,
            next,
            mode,
            commit_sent: Index::ZERO,
            heard: now,
            acks,
            non_voting: false,
            unheard: true,
            probe_timer: ProbeTimer::default(),
            loss_probes: LossProbes::default(),
            earlier_loss_probes: LossProbes::default(),
            refilled: None,
            lag: Lag::NONE,
        }
    }

    pub(crate) const fn lag(&self) -> Lag {
        self.lag
    }

    /// Samples the replication lag at the end of a turn. `last` is the leader's last index.
    pub(crate) fn sample_lag(&mut self, now: Time, last: Index) {
        self.lag.sample(now, last, self.matched);
    }

    /// Records a response from the follower. If the follower has just become non-voting, it has
    /// lost data, so its progress is reset.
    pub fn hear(&mut self, now: Time, non_voting: bool) {
        let non_voting = mutant!(NonVotingCounts, non_voting, false);
        if non_voting && !self.non_voting {
            sometimes!(NonVotingHeard);
            self.start_over(self.next);
        }
        self.non_voting = non_voting;
        self.heard = now;
        self.unheard = false;
        if !non_voting {
            self.acks.heard = now;
        }
    }

    /// Marks the follower as not live until its next response.
    pub const fn mark_unheard(&mut self) {
        self.unheard = true;
    }

    /// Returns true if the follower has responded recently and is not non-voting.
    #[must_use]
    pub fn is_live(&self, now: Time, timing: Timing) -> bool {
        !self.unheard && self.may_lead(now, timing)
    }

    /// Like `is_live`, but does not require the follower to have responded to this leader yet.
    pub(crate) fn may_lead(&self, now: Time, timing: Timing) -> bool {
        !self.non_voting && now.since(self.heard) < timing.election
    }

    /// Returns the acknowledgements that count toward quorums.
    #[must_use]
    pub const fn acks(&self) -> QuorumAcks {
        self.acks
    }

    /// Returns true if the follower was non-voting in its last response.
    #[must_use]
    pub const fn is_non_voting(&self) -> bool {
        self.non_voting
    }

    /// Returns the index up to which the follower has the leader's log on disk.
    #[must_use]
    pub const fn matched(&self) -> Index {
        self.matched
    }

    /// Returns the index of the next entry to send.
    #[must_use]
    pub const fn next(&self) -> Index {
        self.next
    }

    /// Returns true if flow control allows another message with entries to be sent.
    #[must_use]
    pub fn ready(&self) -> bool {
        match &self.mode {
            ReplicationMode::Probe { sent } => sent.is_none(),
            ReplicationMode::Replicate(window) => {
                window.messages.len() < INFLIGHT_MESSAGES_MAX
                    && window.bytes < INFLIGHT_BYTES_MAX
                    && window.held_bytes < HELD_UNSYNCED_BYTES_MAX
            }
            ReplicationMode::Behind { .. } => false,
        }
    }

    /// Returns the size limit for the entries in the next message. The limit is small while
    /// probing, because the follower may reject them.
    #[must_use]
    pub const fn message_bytes(&self) -> usize {
        match self.mode {
            ReplicationMode::Probe { .. } => PROBE_BYTES_MAX,
            ReplicationMode::Replicate(_) | ReplicationMode::Behind { .. } => {
                PROTOCOL_MESSAGE_BYTES_MAX
            }
        }
    }

    /// Returns true if a probe should be sent, because the logs are not known to match before
    /// `next` and no probe is in flight.
    #[must_use]
    pub fn needs_probe(&self) -> bool {
        matches!(self.mode, ReplicationMode::Probe { sent: None })
            && self.matched < self.next.prev()
    }

    /// Returns true if the logs are known to match before `next`.
    #[must_use]
    pub fn agrees(&self) -> bool {
        match &self.mode {
            ReplicationMode::Probe { sent } => sent.is_none() && self.matched == self.next.prev(),
            ReplicationMode::Replicate(_) => true,
            ReplicationMode::Behind { .. } => false,
        }
    }

    /// Returns the commit index to send to the follower, if it has not been sent yet, and records
    /// it as sent. Commit messages use a different connection from entries, so that large entries
    /// do not delay them.
    pub fn commit_to_send(&mut self, commit: Index) -> Option<Index> {
        let commit = commit.min(self.next.prev());
        let news = self.agrees() && commit > self.commit_sent;
        news.then(|| {
            self.commit_sent = commit;
            commit
        })
    }

    /// Records that the commit index is being sent along with the entries up to `last`. If those
    /// entries will be queued behind a lot of other data, the commit index still needs to be sent
    /// separately.
    pub fn on_commit_piggybacked(&mut self, commit: Index, last: Index) {
        let late =
            matches!(&self.mode, ReplicationMode::Replicate(it) if it.bytes > PROMPT_BYTES_MAX);
        if !late {
            self.commit_sent = self.commit_sent.max(commit.min(last));
        }
    }

    /// Records that a message was sent with `bytes` of entries, ending at the index `last`.
    pub fn on_sent(&mut self, last: Index, bytes: usize) {
        match &mut self.mode {
            ReplicationMode::Probe { sent } => *sent = Some(last),
            ReplicationMode::Replicate(window) => {
                window.messages.push_back((last, bytes));
                window.bytes += bytes;
                self.next = last.next();
            }
            ReplicationMode::Behind { .. } => {}
        }
        self.check();
    }

    /// Returns the last index sent, if a response is long overdue. The caller should send an empty
    /// probe at that index, which the follower will reject if any entries were lost.
    pub fn to_verify(&mut self) -> Option<Index> {
        let end = self.unanswered().filter(|_| self.probe_timer.take_due())?;
        self.loss_probes.on_sent(end);
        Some(end)
    }

    /// Returns the last index sent, or `None` if everything has been acknowledged.
    fn unanswered(&self) -> Option<Index> {
        match &self.mode {
            ReplicationMode::Probe { sent } => *sent,
            ReplicationMode::Replicate(_) => {
                Some(self.next.prev()).filter(|end| self.matched < *end)
            }
            ReplicationMode::Behind { .. } => None,
        }
    }

    /// Records that the follower responded to a read confirmation round.
    pub fn on_round(&mut self, round: u64) {
        if !self.non_voting {
            self.acks.round = self.acks.round.max(round);
        }
    }

    /// Records that the follower's log is durable up to `matched`. Returns true if the match index
    /// that counts toward quorums has advanced.
    pub fn on_matched(&mut self, matched: Index) -> bool {
        let news = !self.non_voting && matched > self.acks.matched;
        if news {
            self.acks.matched = matched;
        }
        if matched > self.matched {
            self.matched = matched;
            self.probe_timer = ProbeTimer::default();
        }
        self.on_agreed(matched);
        if let ReplicationMode::Replicate(window) = &mut self.mode {
            window.free(self.matched);
        }
        self.next = self.next.max(self.matched.next());
        self.check();
        news
    }

    /// Records that the follower has received the log up to `held`, although it may not have synced
    /// it yet.
    pub fn on_held(&mut self, held: Index) {
        if self.non_voting && held < self.matched {
            // The follower may have lost its data again. If not, starting over only costs a few
            // messages.
            self.start_over(held.next());
        }
        if let ReplicationMode::Replicate(window) = &mut self.mode {
            window.arrived(held);
        } else {
            self.on_agreed(held);
        }
        self.check();
    }

    /// Records that the logs match up to `index`. If that includes the entry before `next`, any
    /// probe in flight will succeed, so pipelining can start.
    fn on_agreed(&mut self, index: Index) {
        let sent = match self.mode {
            ReplicationMode::Probe { sent } => sent.unwrap_or_default(),
            ReplicationMode::Behind { .. } => Index::ZERO,
            ReplicationMode::Replicate(_) => return,
        };
        if index >= self.next.prev() {
            self.replicate(index.max(sent).next());
        }
        if let ReplicationMode::Replicate(window) = &mut self.mode
            && index < sent
        {
            window.messages.push_back((sent, 0));
        }
    }

    /// Handles a rejection from a follower that does not have the leader's entry at `tried`.
    /// Probing resumes after `agree`, the last index at which the logs might match. Returns false
    /// if the rejection is stale.
    pub fn on_reject(&mut self, tried: Index, agree: Index) -> bool {
        let news = self.is_current_rejection(tried);
        if news {
            self.probe(agree.next().min(tried));
        }
        self.check();
        news
    }

    /// Handles a Multi-Paxos follower that accepted the entries after `tried`, but has a gap after
    /// `matched`. Messages arrive in order, so the entries in the gap were lost and must be resent.
    ///
    /// Every message that was already in flight will report the same gap. Once the entries have
    /// been resent, they are only sent again if the response to a later probe shows that the new
    /// copies were lost too.
    pub fn on_gap(&mut self, tried: Index, matched: Index) {
        let responds_to_probe = self.loss_probes.awaits(tried);
        let is_new = self.refilled != Some(matched) || responds_to_probe;
        if self.is_current_rejection(tried) && is_new {
            self.probe(matched.next());
            self.refilled = Some(matched);
        }
        self.check();
    }

    /// Handles a rejection of `tried` from a follower whose log cannot match any part of the
    /// leader's in-memory log, which starts at `first`. `newest` is the index of the leader's
    /// latest checkpoint. Returns false if the rejection is stale.
    pub fn on_behind(&mut self, tried: Index, first: Index, newest: Index) -> bool {
        let news = self.is_current_rejection(tried) && self.matched < first.prev();
        if news {
            self.next = first;
            self.mode = ReplicationMode::Behind { pin: newest };
        }
        self.check();
        news
    }

    /// Returns true if a rejection of `tried` refers to a message that is still outstanding.
    fn is_current_rejection(&mut self, tried: Index) -> bool {
        if self.earlier_loss_probes.take_response(tried) {
            // This responds to an earlier probe. A newer message may end at the same index, but its
            // response will arrive after this one.
            return false;
        }
        self.loss_probes.take_response(tried);
        // Ignore a rejection of entries that were already acknowledged, which would otherwise cause
        // endless probing.
        tried > self.matched
            && match &self.mode {
                // Responses to messages sent before the current probe may still be arriving.
                ReplicationMode::Probe { sent } => {
                    tried == self.next.prev() || Some(tried) == *sent
                }
                // Likewise for messages sent before those in the window.
                ReplicationMode::Replicate(window) => {
                    let sent = || window.messages.iter().any(|(last, _)| *last == tried);
                    tried == self.next.prev() || sent()
                }
                ReplicationMode::Behind { .. } => false,
            }
    }

    /// Updates the progress after eviction. The leader's log now starts at `first`, and its latest
    /// checkpoint is at `newest`.
    ///
    /// A follower whose next index was evicted may still have the entries, so it is probed at the
    /// start of the log before it is sent a checkpoint. A probe in flight is only replaced once it is
    /// overdue. Otherwise, frequent evictions would make every response stale before it arrived.
    pub fn on_trimmed(&mut self, first: Index, newest: Index) {
        if self.next < first {
            match &mut self.mode {
                ReplicationMode::Probe { sent: Some(_) } => {
                    if self.probe_timer.take_due() {
                        let backoff = self.probe_timer;
                        self.probe(first);
                        self.probe_timer = backoff;
                    }
                }
                ReplicationMode::Probe { sent: None } | ReplicationMode::Replicate(_) => {
                    self.probe(first);
                }
                ReplicationMode::Behind { pin } => {
                    self.next = first;
                    *pin = if *pin < first.prev() { newest } else { *pin };
                }
            }
        }
        self.check();
    }

    /// Returns the index after which the log must be kept while this follower receives a
    /// checkpoint, or `None` if it does not need one.
    #[must_use]
    pub const fn pin(&self) -> Option<Index> {
        match self.mode {
            ReplicationMode::Behind { pin } => Some(pin),
            ReplicationMode::Probe { .. } | ReplicationMode::Replicate(_) => None,
        }
    }

    /// Records that the connection to the follower was opened or closed. Lost messages are reported
    /// separately, through [`Progress::on_lost`].
    pub const fn on_link(&mut self, up: bool) {
        self.unheard |= !up;
    }

    /// Handles the possible loss of messages in flight. If `bulk` is true, entries may have been
    /// lost, so the leader probes at the last index sent to find out. Otherwise it resends the
    /// commit index.
    pub fn on_lost(&mut self, bulk: bool) {
        if !bulk {
            self.commit_sent = Index::ZERO;
        } else if self.unanswered().is_some() {
            self.probe(self.next);
            self.earlier_loss_probes = LossProbes::default();
        }
    }

    /// Advances the probe timer when a heartbeat is sent. Returns true if the follower is
    /// responding to heartbeats, in which case its other responses should be arriving too.
    pub fn on_tick(&mut self, now: Time, timing: Timing) -> bool {
        let live = now.since(self.heard) < timing.heartbeat * 2;
        if live && self.unanswered().is_some() {
            self.probe_timer.on_tick();
        }
        live
    }

    /// Resets all timestamps to `now`. See `Protocol::normalize_timing`.
    pub const fn normalize_timing(&mut self, now: Time) {
        self.heard = now;
        self.acks.heard = now;
        self.lag = Lag::NONE;
    }

    /// Resets the match index and starts probing at `next`. Acknowledgements from before the
    /// follower became non-voting still count toward quorums.
    pub fn start_over(&mut self, next: Index) {
        self.matched = Index::ZERO;
        self.probe(next);
    }

    fn probe(&mut self, next: Index) {
        self.refilled = None;
        self.next = next.max(self.matched.next());
        self.mode = ReplicationMode::Probe { sent: None };
        self.commit_sent = Index::ZERO;
        self.probe_timer = ProbeTimer::default();
        self.earlier_loss_probes = core::mem::take(&mut self.loss_probes);
    }

    fn replicate(&mut self, next: Index) {
        self.next = next;
        self.mode = ReplicationMode::Replicate(Inflights::default());
    }

    fn check(&self) {
        invariant!(
            I20,
            self.matched < self.next,
            "match index {} is not below next index {}",
            self.matched,
            self.next
        );
        if let ReplicationMode::Replicate(window) = &self.mode {
            invariant!(I21, window.messages.len() <= INFLIGHT_MESSAGES_MAX);
        }
    }
}

impl Inflights {
    /// Releases the entries up to `matched`, which the follower has synced.
    fn free(&mut self, matched: Index) {
        self.arrived(matched);
        self.held_bytes -= take(&mut self.held, matched).map(|(_, bytes)| bytes).sum::<usize>();
    }

    /// Moves the messages up to `held`, which the follower has received, out of the in-flight
    /// window.
    fn arrived(&mut self, held: Index) {
        for (last, bytes) in take(&mut self.messages, held) {
            self.bytes -= bytes;
            self.held_bytes += bytes;
            match self.held.back_mut().filter(|it| it.1 + bytes <= HELD_PIECE_BYTES_MAX) {
                Some(piece) => *piece = (last, piece.1 + bytes),
                None => self.held.push_back((last, bytes)),
            }
        }
    }
}

/// Counts the outstanding loss probes for one index.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
struct LossProbes {
    end: Index,
    count: u8,
}

impl LossProbes {
    fn on_sent(&mut self, end: Index) {
        let count = if self.end == end { self.count.saturating_add(1) } else { 1 };
        *self = Self { end, count };
    }

    fn awaits(self, tried: Index) -> bool {
        self.end == tried && self.count > 0
    }

    /// Consumes an outstanding probe for `tried`. Returns true if there was one.
    fn take_response(&mut self, tried: Index) -> bool {
        let is_awaited = self.awaits(tried);
        self.count -= u8::from(is_awaited);
        is_awaited
    }
}

/// Removes and returns the messages that end at or before `upto`.
fn take(
    messages: &mut VecDeque<(Index, usize)>,
    upto: Index,
) -> impl Iterator<Item = (Index, usize)> {
    let count = messages.partition_point(|(last, _)| *last <= upto);
    messages.drain(..count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    fn probing(progress: &Progress) -> bool {
        matches!(progress.mode, ReplicationMode::Probe { .. })
    }

    fn replicating() -> Progress {
        let mut progress = Progress::new(Index(5), Time::ZERO);
        progress.on_matched(Index(4));
        progress
    }

    #[test]
    fn probing_allows_one_message_in_flight() {
        let mut progress = Progress::new(Index(5), Time::ZERO);
        assert!(progress.ready());
        progress.on_sent(Index(9), 100);
        assert_eq!((progress.ready(), progress.next()), (false, Index(5)));
        progress.on_matched(Index(9));
        assert_eq!(
            (progress.ready(), progress.next(), probing(&progress)),
            (true, Index(10), false)
        );
    }

    const TIMING: Timing =
        Timing { heartbeat: Duration::from_secs(1), election: Duration::from_secs(9) };

    /// Ticks until a loss probe is due. Returns the number of ticks and the index to probe.
    fn requested_after(progress: &mut Progress) -> Option<(u32, Index)> {
        (1..100).find_map(|tick| {
            progress.on_tick(Time::ZERO, TIMING);
            progress.to_verify().map(|end| (tick, end))
        })
    }

    #[test]
    fn unacknowledged_entries_are_probed_with_backoff_instead_of_resent() {
        let mut progress = replicating();
        assert_eq!(requested_after(&mut progress), None, "nothing is outstanding");
        progress.on_sent(Index(7), 1);
        assert_eq!(requested_after(&mut progress), Some((4, Index(7))));
        progress.on_sent(Index(9), 1);
        assert_eq!(requested_after(&mut progress), Some((8, Index(9))));
        assert_eq!((probing(&progress), progress.next()), (false, Index(10)));
        progress.on_matched(Index(7));
        assert_eq!(
            requested_after(&mut progress),
            Some((4, Index(9))),
            "progress should reset the backoff"
        );
        for _ in 0..100 {
            progress.on_tick(Time::ZERO + TIMING.heartbeat * 2, TIMING);
        }
        assert_eq!(progress.to_verify(), None, "an unresponsive follower should not be probed");
        let mut probe = Progress::new(Index(5), Time::ZERO);
        probe.on_sent(Index(9), 100);
        assert_eq!(requested_after(&mut probe), Some((4, Index(9))));
        assert!(probe.on_reject(Index(9), Index(4)), "the message was lost");
        assert_eq!((probe.ready(), probe.next()), (true, Index(5)));
    }

    #[test]
    fn lost_bulk_connection_starts_probing_only_if_entries_are_in_flight() {
        let mut progress = replicating();
        progress.on_lost(true);
        assert!(!probing(&progress), "everything was acknowledged");
        progress.on_sent(Index(7), 1);
        progress.on_sent(Index(9), 1);
        progress.on_lost(false);
        assert!(!probing(&progress), "entries use the bulk connection");
        progress.on_lost(true);
        assert!(
            probing(&progress) && progress.needs_probe(),
            "the leader should probe before resending"
        );
        assert_eq!(progress.next(), Index(10));
        progress.on_sent(Index(9), 0);
        assert!(progress.on_reject(Index(9), Index(7)));
        assert_eq!(progress.next(), Index(8));
    }

    /// A response to an earlier message shows that the logs match. It does not mean that the probe
    /// was lost.
    #[test]
    fn response_to_an_earlier_message_does_not_resend_the_probe() {
        for response in [
            |it: &mut Progress| it.on_held(Index(4)),
            |it: &mut Progress| {
                it.on_matched(Index(4));
            },
        ] {
            let mut progress = Progress::new(Index(5), Time::ZERO);
            progress.on_sent(Index(9), 100);
            response(&mut progress);
            assert_eq!((probing(&progress), progress.next()), (false, Index(10)));
        }
    }

    /// A rejection of an earlier message arrives after the missing entries have already been
    /// resent.
    #[test]
    fn stale_rejection_does_not_resend_entries() {
        let mut progress = Progress::new(Index(30), Time::ZERO);
        progress.on_sent(Index(39), 100);
        assert!(progress.on_reject(Index(29), Index(4)));
        progress.on_sent(Index(9), 100);
        progress.on_held(Index(4));
        progress.on_sent(Index(50), 100);
        assert!(
            !progress.on_reject(Index(39), Index(4)),
            "the rejected message predates the probe"
        );
        assert_eq!(progress.next(), Index(51));
        assert!(progress.on_reject(Index(9), Index(4)), "the probe was lost");
    }

    /// The leader sends loss probes, learns of a gap, and resends the entries. The responses to the
    /// probes arrive only after that.
    #[test]
    fn stale_gap_responses_to_probes_do_not_resend_entries() {
        for questions in 1..4 {
            let mut progress = Progress::new(Index(30), Time::ZERO);
            progress.on_sent(Index(39), 100);
            for question in 0..questions {
                assert_eq!(requested_after(&mut progress), Some((4 << question, Index(39))));
            }
            progress.on_gap(Index(29), Index(4));
            progress.on_sent(Index(5), 100);
            progress.on_held(Index(4));
            progress.on_sent(Index(39), 100);
            progress.on_sent(Index(50), 100);
            for _ in 0..questions {
                progress.on_gap(Index(39), Index(4));
                assert_eq!((probing(&progress), progress.next()), (false, Index(51)));
            }
            // This could be a response to a message from before the resend, so only a new probe can
            // show whether the entries were lost again.
            progress.on_gap(Index(39), Index(4));
            assert_eq!((probing(&progress), progress.next()), (false, Index(51)));
            assert_eq!(requested_after(&mut progress), Some((4, Index(50))));
            progress.on_gap(Index(50), Index(4));
            assert_eq!(
                (probing(&progress), progress.next()),
                (true, Index(5)),
                "the resent entries were lost"
            );
        }
    }

    /// The resent messages end at the same indexes as the first copies, whose responses are still
    /// arriving.
    #[test]
    fn gap_being_resent_is_ignored_but_a_later_gap_is_resent() {
        let mut progress = replicating();
        let send_all =
            |progress: &mut Progress| (6..=9).for_each(|it| progress.on_sent(Index(it), 1));
        send_all(&mut progress);
        progress.on_gap(Index(6), Index(4));
        progress.on_sent(Index(5), 1);
        progress.on_held(Index(4));
        send_all(&mut progress);
        progress.on_gap(Index(7), Index(4));
        assert_eq!((probing(&progress), progress.next()), (false, Index(10)));
        progress.on_matched(Index(6));
        progress.on_gap(Index(8), Index(6));
        assert_eq!((probing(&progress), progress.next()), (true, Index(7)));
    }

    #[test]
    fn reported_gap_triggers_one_retransmission() {
        let mut progress = replicating();
        for last in [6, 7, 8] {
            progress.on_sent(Index(last), 1);
        }
        progress.on_gap(Index(6), Index(4));
        assert_eq!((probing(&progress), progress.next()), (true, Index(5)));
        progress.on_sent(Index(8), 1);
        progress.on_gap(Index(7), Index(4));
        assert!(!progress.ready(), "the gap report predates the resend");
    }

    #[test]
    fn commit_index_is_sent_once_and_separately_behind_large_batches() {
        let mut progress = replicating();
        assert_eq!(
            progress.commit_to_send(Index(9)),
            Some(Index(4)),
            "the commit index should be capped at the last entry sent"
        );
        assert_eq!(progress.commit_to_send(Index(9)), None);
        progress.on_commit_piggybacked(Index(5), Index(6));
        progress.on_sent(Index(6), PROMPT_BYTES_MAX + 1);
        assert_eq!(
            progress.commit_to_send(Index(5)),
            None,
            "the commit index was sent with the entries"
        );
        progress.on_commit_piggybacked(Index(6), Index(7));
        progress.on_sent(Index(7), 1);
        assert_eq!(progress.commit_to_send(Index(6)), Some(Index(6)));
        progress.on_lost(false);
        assert_eq!(
            progress.commit_to_send(Index(6)),
            Some(Index(6)),
            "the commit index may have been lost"
        );
    }

    #[test]
    fn inflight_window_is_limited_by_messages_and_by_bytes() {
        let mut progress = replicating();
        for last in 5..5 + INFLIGHT_MESSAGES_MAX as u64 {
            assert!(progress.ready());
            progress.on_sent(Index(last), 1);
        }
        assert!(!progress.ready());
        progress.on_matched(Index(6));
        assert!(progress.ready());
        progress.on_sent(Index(99), INFLIGHT_BYTES_MAX);
        assert!(!progress.ready());
        progress.on_matched(Index(99));
        assert!(progress.ready());
    }

    /// Simulates a follower with a hung disk. Entries that it has received no longer count as in
    /// flight, but they have their own limit.
    #[test]
    fn received_but_unsynced_entries_free_the_window_up_to_a_limit() {
        let mut progress = replicating();
        let messages = |progress: &mut Progress, bytes| {
            let first = progress.next().0;
            (first..)
                .take_while(|last| {
                    let ready = progress.ready();
                    if ready {
                        progress.on_sent(Index(*last), bytes);
                    }
                    ready
                })
                .count()
        };
        for _ in 0..3 {
            assert_eq!(messages(&mut progress, 1), INFLIGHT_MESSAGES_MAX);
            progress.on_held(progress.next().prev());
        }
        let bytes = INFLIGHT_BYTES_MAX / INFLIGHT_MESSAGES_MAX;
        let mut sent = 0;
        while progress.ready() {
            sent += bytes * messages(&mut progress, bytes);
            progress.on_held(progress.next().prev());
        }
        assert!((HELD_UNSYNCED_BYTES_MAX - bytes..=HELD_UNSYNCED_BYTES_MAX).contains(&sent));
        progress.on_matched(progress.next().prev());
        assert!(progress.ready());
    }

    #[test]
    fn rejection_moves_next_index_to_the_hint_unless_it_is_stale() {
        let mut progress = Progress::new(Index(50), Time::ZERO);
        assert!(!progress.on_reject(Index(48), Index(2)));
        assert!(progress.on_reject(Index(49), Index(7)));
        assert_eq!(progress.next(), Index(8));
        let mut progress = replicating();
        assert!(!progress.on_reject(Index(4), Index(1)));
        assert_eq!((progress.next(), probing(&progress)), (Index(5), false));
    }

    /// A follower that becomes non-voting has lost its log, and its new acknowledgements do not
    /// count. Its earlier acknowledgements remain valid.
    #[test]
    fn non_voting_follower_is_replicated_to_but_its_acks_do_not_count() {
        let mut progress = replicating();
        progress.on_round(3);
        progress.hear(Time(7), true);
        assert_eq!(
            (probing(&progress), progress.matched(), progress.next()),
            (true, Index(0), Index(5))
        );
        assert!(progress.on_reject(Index(4), Index(0)));
        progress.on_sent(Index(9), 1);
        assert!(!progress.on_matched(Index(9)));
        progress.on_round(4);
        let acks = progress.acks();
        assert_eq!((acks.matched, acks.round, acks.heard), (Index(4), 3, Time::ZERO));
        assert_eq!(
            (progress.matched(), progress.heard, progress.next()),
            (Index(9), Time(7), Index(10))
        );
        progress.on_held(Index(2));
        assert_eq!(
            (progress.matched(), progress.next()),
            (Index(0), Index(3)),
            "the follower lost its log again"
        );
        progress.hear(Time(8), false);
        assert!(progress.on_matched(Index(9)), "the follower is a voter again");
        assert_eq!((progress.acks().matched, progress.acks().heard), (Index(9), Time(8)));
    }

    fn behind() -> Progress {
        let mut progress = Progress::new(Index(50), Time::ZERO);
        assert!(progress.on_behind(Index(49), Index(41), Index(45)));
        progress
    }

    #[test]
    fn follower_that_needs_a_checkpoint_gets_no_entries_until_its_log_matches() {
        let mut progress = behind();
        assert_eq!(
            (progress.ready(), progress.next(), progress.pin()),
            (false, Index(41), Some(Index(45)))
        );
        progress.on_lost(true);
        progress.on_held(Index(39));
        assert!(!progress.on_matched(Index(0)) && progress.on_matched(Index(39)));
        assert!(!progress.on_reject(Index(40), Index(3)), "no message is outstanding");
        assert_eq!(progress.pin(), Some(Index(45)));
        progress.on_held(Index(40));
        assert_eq!((progress.ready(), progress.next(), progress.pin()), (true, Index(41), None));
        let mut progress = behind();
        progress.on_matched(Index(47));
        assert_eq!((progress.ready(), progress.next(), progress.pin()), (true, Index(48), None));
    }

    #[test]
    fn log_compaction_past_next_index_probes_at_the_first_entry() {
        let mut progress = replicating();
        progress.on_sent(Index(7), 1);
        progress.on_trimmed(Index(8), Index(9));
        assert!(!probing(&progress), "the evicted entries were already sent");
        progress.on_trimmed(Index(12), Index(15));
        assert_eq!((probing(&progress), progress.next(), progress.pin()), (true, Index(12), None));
        assert!(progress.needs_probe(), "a probe is needed even without entries to send");
        progress.on_sent(Index(11), 0);
        assert!(!progress.needs_probe());
    }

    /// Returns a follower whose probe after index 11 is in flight, while the log now starts at 30.
    fn probe_overtaken_by_eviction() -> Progress {
        let mut progress = replicating();
        progress.on_trimmed(Index(12), Index(15));
        progress.on_sent(Index(14), 1);
        progress.on_trimmed(Index(30), Index(35));
        progress
    }

    #[test]
    fn eviction_does_not_replace_a_probe_in_flight() {
        let mut rejected = probe_overtaken_by_eviction();
        assert!(!rejected.ready());
        assert!(rejected.on_behind(Index(11), Index(30), Index(35)), "the rejection still counts");
        assert_eq!(rejected.pin(), Some(Index(35)));

        let mut accepted = probe_overtaken_by_eviction();
        accepted.on_matched(Index(14));
        accepted.on_trimmed(Index(30), Index(35));
        assert_eq!((accepted.needs_probe(), accepted.next()), (true, Index(30)));
    }

    #[test]
    fn an_overdue_probe_of_evicted_entries_is_replaced_with_backoff() {
        let mut progress = probe_overtaken_by_eviction();
        for (first, expected_ticks) in [(Index(30), 4), (Index(40), 8)] {
            let ticks = (1..100).find(|_| {
                progress.on_tick(Time::ZERO, TIMING);
                progress.on_trimmed(first, first);
                progress.needs_probe()
            });
            assert_eq!((ticks, progress.next()), (Some(expected_ticks), first));
            progress.on_sent(first, 1);
        }
    }

    /// Once the entries after a pinned checkpoint are evicted, the follower needs a newer
    /// checkpoint.
    #[test]
    fn pin_moves_to_a_newer_checkpoint_when_compaction_passes_it() {
        let mut progress = behind();
        progress.on_trimmed(Index(46), Index(60));
        assert_eq!((progress.next(), progress.pin()), (Index(46), Some(Index(45))));
        progress.on_trimmed(Index(47), Index(60));
        assert_eq!((progress.next(), progress.pin()), (Index(47), Some(Index(60))));
    }

    #[test]
    fn late_acknowledgement_ends_probing() {
        let mut progress = replicating();
        progress.on_sent(Index(9), 1);
        progress.on_lost(true);
        assert!(probing(&progress));
        assert!(progress.on_matched(Index(9)));
        assert_eq!((progress.next(), probing(&progress)), (Index(10), false));
    }
}
