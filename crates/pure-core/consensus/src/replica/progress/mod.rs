//! Tracks replication progress and flow control for one follower.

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

/// A leader's replication state for one follower.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Progress {
    /// The follower has the leader's log on its disk up to here. matched < next.
    matched: Index,
    /// The first entry of the next message.
    next: Index,
    mode: ReplicationMode,
    /// The commit index sent to the follower so far.
    pub commit_sent: Index,
    /// The time of its last response.
    pub heard: Time,
    acks: QuorumAcks,
    /// Whether it has lost its promises. If so, its responses do not update `acks`.
    non_voting: bool,
    /// Whether it has not responded yet, or not since its connection closed.
    unheard: bool,
    /// Schedules probes for lost messages.
    probe_timer: ProbeTimer,
    /// Those probes, as far as they were not rejected.
    loss_probes: LossProbes,
    /// The same for probes sent before `ReplicationMode::Probe` was last entered. Their responses may still be in flight.
    earlier_loss_probes: LossProbes,
    /// The index after which entries were last resent to fill a gap.
    refilled: Option<Index>,
    lag: Lag,
}

/// The follower's acknowledgements that count towards quorums, excluding those sent while non-voting.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct QuorumAcks {
    /// It has the leader's log on its disk up to here.
    pub matched: Index,
    /// The time of its last response.
    pub heard: Time,
    /// The newest leadership round that it answered.
    pub round: u64,
}

/// The replication mode. A live connection is ordered and lossless, so delay alone never causes a resend. Entries are
/// resent when the connection was replaced or the follower lacks their predecessor.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum ReplicationMode {
    /// The point of divergence is unknown: send one message and wait for its response.
    Probe {
        /// The last index of the message that is on its way, if one is.
        sent: Option<Index>,
    },
    /// The logs match up to `next`: messages are pipelined.
    Replicate(Inflights),
    /// The follower needs entries below the leader's log, which starts at `next`. It must restore a checkpoint first.
    Behind {
        /// The leader's newest checkpoint on entering this mode. The follower gets that or a newer one, so the log is
        /// kept from there.
        pin: Index,
    },
}

/// The entries that were sent but are not known to be durable on the follower.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Inflights {
    /// The last index and size of each message in flight.
    messages: VecDeque<(Index, usize)>,
    bytes: usize,
    /// Entries in the follower's memory, in batches of several messages. They have a larger limit, because a follower
    /// with a hung disk can still serve them to its clients.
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
    /// Creates the state for an unknown follower. Probing starts at `next`, just past the end of the leader's log.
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

    /// Samples the lag at the end of a turn. The leader's log ends at `last`.
    pub(crate) fn sample_lag(&mut self, now: Time, last: Index) {
        self.lag.sample(now, last, self.matched);
    }

    /// Records a response. A follower that becomes non-voting has lost its disk, so its progress is reset.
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

    /// Marks the last contact as possibly outdated.
    pub const fn mark_unheard(&mut self) {
        self.unheard = true;
    }

    /// Whether the follower responded recently and is not non-voting.
    #[must_use]
    pub fn is_live(&self, now: Time, timing: Timing) -> bool {
        !self.unheard && self.may_lead(now, timing)
    }

    /// Like `is_live`, but the follower need not have responded to this leader yet.
    pub(crate) fn may_lead(&self, now: Time, timing: Timing) -> bool {
        !self.non_voting && now.since(self.heard) < timing.election
    }

    /// The acknowledgements that count towards quorums.
    #[must_use]
    pub const fn acks(&self) -> QuorumAcks {
        self.acks
    }

    /// Whether the follower was non-voting when it was heard last.
    #[must_use]
    pub const fn is_non_voting(&self) -> bool {
        self.non_voting
    }

    /// Up to where the follower has the log on its disk.
    #[must_use]
    pub const fn matched(&self) -> Index {
        self.matched
    }

    /// The first entry of the next message.
    #[must_use]
    pub const fn next(&self) -> Index {
        self.next
    }

    /// Whether a message with entries may go now.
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

    /// How many bytes of entries the next message may have: few while it is unknown
    /// whether the follower can take them.
    #[must_use]
    pub const fn message_bytes(&self) -> usize {
        match self.mode {
            ReplicationMode::Probe { .. } => PROBE_BYTES_MAX,
            ReplicationMode::Replicate(_) | ReplicationMode::Behind { .. } => {
                PROTOCOL_MESSAGE_BYTES_MAX
            }
        }
    }

    /// Whether a probe is needed: the logs are not known to match before `next`, and none is in flight.
    #[must_use]
    pub fn unsure(&self) -> bool {
        matches!(self.mode, ReplicationMode::Probe { sent: None })
            && self.matched < self.next.prev()
    }

    /// Whether it is known that the logs agree before `next`.
    #[must_use]
    pub fn agrees(&self) -> bool {
        match &self.mode {
            ReplicationMode::Probe { sent } => sent.is_none() && self.matched == self.next.prev(),
            ReplicationMode::Replicate(_) => true,
            ReplicationMode::Behind { .. } => false,
        }
    }

    /// The commit index to send, if it is new to the follower. It uses a different connection than entries, so it
    /// does not wait for them.
    pub fn commit_to_send(&mut self, commit: Index) -> Option<Index> {
        let commit = commit.min(self.next.prev());
        let news = self.agrees() && commit > self.commit_sent;
        news.then(|| {
            self.commit_sent = commit;
            commit
        })
    }

    /// Records that entries up to `last` carry the commit index. That counts as sent unless they queue behind other
    /// entries.
    pub fn on_commit_piggybacked(&mut self, commit: Index, last: Index) {
        let late =
            matches!(&self.mode, ReplicationMode::Replicate(it) if it.bytes > PROMPT_BYTES_MAX);
        if !late {
            self.commit_sent = self.commit_sent.max(commit.min(last));
        }
    }

    /// A message left that ends at `last` with `bytes` of entries.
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

    /// The last index sent, if a response is long overdue. The caller sends an empty append at that index, which the
    /// follower rejects if anything was lost.
    pub fn to_verify(&mut self) -> Option<Index> {
        let end = self.unanswered().filter(|_| self.probe_timer.take_due())?;
        self.loss_probes.on_sent(end);
        Some(end)
    }

    /// The end of what was sent, unless all of it was answered.
    fn unanswered(&self) -> Option<Index> {
        match &self.mode {
            ReplicationMode::Probe { sent } => *sent,
            ReplicationMode::Replicate(_) => {
                Some(self.next.prev()).filter(|end| self.matched < *end)
            }
            ReplicationMode::Behind { .. } => None,
        }
    }

    /// The follower answered this round of leadership.
    pub fn on_round(&mut self, round: u64) {
        if !self.non_voting {
            self.acks.round = self.acks.round.max(round);
        }
    }

    /// Records that the follower's log is durable up to `matched`. Returns whether the index that counts for quorums
    /// advanced.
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

    /// The follower's answer to a heartbeat: it holds the log up to `held`, on
    /// disk or not.
    pub fn on_held(&mut self, held: Index) {
        if self.non_voting && held < self.matched {
            // It may have lost another disk: that costs messages and nothing else.
            self.start_over(held.next());
        }
        if let ReplicationMode::Replicate(window) = &mut self.mode {
            window.arrived(held);
        } else {
            self.on_agreed(held);
        }
        self.check();
    }

    /// The logs match up to `index`. If that reaches the entry before `next`, the probe in flight will succeed, so
    /// pipelining can start.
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

    /// The follower lacks the leader's entry at `tried`; the logs may match up to `agree`. Returns false for a stale
    /// rejection.
    pub fn on_reject(&mut self, tried: Index, agree: Index) -> bool {
        let news = self.is_current_rejection(tried);
        if news {
            self.probe(agree.next().min(tried));
        }
        self.check();
        news
    }

    /// The follower accepted entries after `tried` but has a gap after `matched`. Messages arrive in order, so those
    /// entries were lost.
    ///
    /// Every message that was already on its way reports the same gap. Once it is being filled, only the response to a
    /// later probe shows that the new copies were lost too.
    pub fn on_gap(&mut self, tried: Index, matched: Index) {
        let answers_probe = self.loss_probes.awaits(tried);
        let is_new = self.refilled != Some(matched) || answers_probe;
        if self.is_current_rejection(tried) && is_new {
            self.probe(matched.next());
            self.refilled = Some(matched);
        }
        self.check();
    }

    /// The follower lacks the entry at `tried` and cannot match anywhere in the leader's log, which starts at
    /// `first`. `newest` is the leader's newest checkpoint. Returns false for a stale rejection.
    pub fn on_behind(&mut self, tried: Index, first: Index, newest: Index) -> bool {
        let news = self.is_current_rejection(tried) && self.matched < first.prev();
        if news {
            self.next = first;
            self.mode = ReplicationMode::Behind { pin: newest };
        }
        self.check();
        news
    }

    /// Whether a rejection of `tried` refers to an outstanding message.
    fn is_current_rejection(&mut self, tried: Index) -> bool {
        if self.earlier_loss_probes.take_answer(tried) {
            // What was sent since may end there as well, and is answered after this.
            return false;
        }
        self.loss_probes.take_answer(tried);
        // Ignore a rejection of acknowledged entries, which would cause endless probing.
        tried > self.matched
            && match &self.mode {
                // Answers to what left before the probe may still be on their way.
                ReplicationMode::Probe { sent } => {
                    tried == self.next.prev() || Some(tried) == *sent
                }
                // So may those to what left before these messages.
                ReplicationMode::Replicate(window) => {
                    let sent = || window.messages.iter().any(|(last, _)| *last == tried);
                    tried == self.next.prev() || sent()
                }
                ReplicationMode::Behind { .. } => false,
            }
    }

    /// The leader's log now starts at `first`, and its newest checkpoint is at `newest`. A follower that seems to
    /// need earlier entries may have them, so it is probed at the start of the log.
    pub fn on_trimmed(&mut self, first: Index, newest: Index) {
        if self.next < first {
            match &mut self.mode {
                ReplicationMode::Probe { .. } | ReplicationMode::Replicate(_) => self.probe(first),
                ReplicationMode::Behind { pin } => {
                    self.next = first;
                    *pin = if *pin < first.prev() { newest } else { *pin };
                }
            }
        }
        self.check();
    }

    /// The index from which the log must be kept while this follower receives a checkpoint, if it needs one.
    #[must_use]
    pub const fn pin(&self) -> Option<Index> {
        match self.mode {
            ReplicationMode::Behind { pin } => Some(pin),
            ReplicationMode::Probe { .. } | ReplicationMode::Replicate(_) => None,
        }
    }

    /// The connection to the follower opened or closed. [`Progress::on_lost`] handles lost messages.
    pub const fn on_link(&mut self, up: bool) {
        self.unheard |= !up;
    }

    /// Messages in flight may be lost; entries if `bulk`. A probe at the last index sent finds out how many arrived.
    pub fn on_lost(&mut self, bulk: bool) {
        if !bulk {
            self.commit_sent = Index::ZERO;
        } else if self.unanswered().is_some() {
            self.probe(self.next);
            self.earlier_loss_probes = LossProbes::default();
        }
    }

    /// Called when a heartbeat is sent. Returns whether the follower is responsive, so that other responses could
    /// have arrived too.
    pub fn on_tick(&mut self, now: Time, timing: Timing) -> bool {
        let live = now.since(self.heard) < timing.heartbeat * 2;
        if live && self.unanswered().is_some() {
            self.probe_timer.on_tick();
        }
        live
    }

    /// Resets all timestamps to `now`. See `Protocol::timeless`.
    pub const fn timeless(&mut self, now: Time) {
        self.heard = now;
        self.acks.heard = now;
        self.lag = Lag::NONE;
    }

    /// Resets the match index and probes at `next`. Acknowledgements from before the follower became non-voting still
    /// count.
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
        invariant!(I20, self.matched < self.next, "{} and {}", self.matched, self.next);
        if let ReplicationMode::Replicate(window) = &self.mode {
            invariant!(I21, window.messages.len() <= INFLIGHT_MESSAGES_MAX);
        }
    }
}

impl Inflights {
    /// The follower has everything up to `matched` on its disk.
    fn free(&mut self, matched: Index) {
        self.arrived(matched);
        self.held_bytes -= take(&mut self.held, matched).map(|(_, bytes)| bytes).sum::<usize>();
    }

    /// The follower holds everything up to `held`, on its disk or not.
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

/// Outstanding probes that all named the same index.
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

    /// Consumes one probe for `tried`, and returns whether there was one.
    fn take_answer(&mut self, tried: Index) -> bool {
        let is_awaited = self.awaits(tried);
        self.count -= u8::from(is_awaited);
        is_awaited
    }
}

/// Takes out what ends at `upto` or before.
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

    /// Ticks until it is asked for the end of what was sent, and that end.
    fn asked_after(progress: &mut Progress) -> Option<(u32, Index)> {
        (1..100).find_map(|tick| {
            progress.on_tick(Time::ZERO, TIMING);
            progress.to_verify().map(|end| (tick, end))
        })
    }

    #[test]
    fn unacknowledged_entries_are_probed_with_backoff_instead_of_resent() {
        let mut progress = replicating();
        assert_eq!(asked_after(&mut progress), None, "all is answered");
        progress.on_sent(Index(7), 1);
        assert_eq!(asked_after(&mut progress), Some((4, Index(7))));
        progress.on_sent(Index(9), 1);
        assert_eq!(asked_after(&mut progress), Some((8, Index(9))));
        assert_eq!((probing(&progress), progress.next()), (false, Index(10)));
        progress.on_matched(Index(7));
        assert_eq!(asked_after(&mut progress), Some((4, Index(9))), "it gets on");
        for _ in 0..100 {
            progress.on_tick(Time::ZERO + TIMING.heartbeat * 2, TIMING);
        }
        assert_eq!(progress.to_verify(), None, "whoever is silent answers nothing");
        let mut probe = Progress::new(Index(5), Time::ZERO);
        probe.on_sent(Index(9), 100);
        assert_eq!(asked_after(&mut probe), Some((4, Index(9))));
        assert!(probe.on_reject(Index(9), Index(4)), "it was lost");
        assert_eq!((probe.ready(), probe.next()), (true, Index(5)));
    }

    #[test]
    fn lost_bulk_connection_starts_probing_only_if_entries_are_in_flight() {
        let mut progress = replicating();
        progress.on_lost(true);
        assert!(!probing(&progress), "all was answered");
        progress.on_sent(Index(7), 1);
        progress.on_sent(Index(9), 1);
        progress.on_lost(false);
        assert!(!probing(&progress), "entries go over the other one");
        progress.on_lost(true);
        assert!(probing(&progress) && progress.unsure(), "what has arrived is asked first");
        assert_eq!(progress.next(), Index(10));
        progress.on_sent(Index(9), 0);
        assert!(progress.on_reject(Index(9), Index(7)));
        assert_eq!(progress.next(), Index(8));
    }

    /// An answer to what left before says that the logs agree, and not that the probe was lost.
    #[test]
    fn response_to_an_earlier_message_does_not_resend_the_probe() {
        for answer in [
            |it: &mut Progress| it.on_held(Index(4)),
            |it: &mut Progress| {
                it.on_matched(Index(4));
            },
        ] {
            let mut progress = Progress::new(Index(5), Time::ZERO);
            progress.on_sent(Index(9), 100);
            answer(&mut progress);
            assert_eq!((probing(&progress), progress.next()), (false, Index(10)));
        }
    }

    /// Where the logs part was asked twice, and the second answer comes when all that is lacking
    /// is on its way.
    #[test]
    fn stale_rejection_does_not_resend_entries() {
        let mut progress = Progress::new(Index(30), Time::ZERO);
        progress.on_sent(Index(39), 100);
        assert!(progress.on_reject(Index(29), Index(4)));
        progress.on_sent(Index(9), 100);
        progress.on_held(Index(4));
        progress.on_sent(Index(50), 100);
        assert!(!progress.on_reject(Index(39), Index(4)), "that left before the probe");
        assert_eq!(progress.next(), Index(51));
        assert!(progress.on_reject(Index(9), Index(4)), "the probe was lost");
    }

    /// The end of the log was asked for, then found to be lacking and sent again. The answers to the
    /// questions come after that.
    #[test]
    fn stale_gap_responses_to_probes_do_not_resend_entries() {
        for questions in 1..4 {
            let mut progress = Progress::new(Index(30), Time::ZERO);
            progress.on_sent(Index(39), 100);
            for question in 0..questions {
                assert_eq!(asked_after(&mut progress), Some((4 << question, Index(39))));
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
            // This may answer a message from before the resend, so only a new probe can tell.
            progress.on_gap(Index(39), Index(4));
            assert_eq!((probing(&progress), progress.next()), (false, Index(51)));
            assert_eq!(asked_after(&mut progress), Some((4, Index(50))));
            progress.on_gap(Index(50), Index(4));
            assert_eq!((probing(&progress), progress.next()), (true, Index(5)), "it was lost");
        }
    }

    /// The resent messages end at the same indexes as the first copies, whose responses are still arriving.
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
        assert!(!progress.ready(), "said of what was sent before");
    }

    #[test]
    fn commit_index_is_sent_once_and_separately_behind_large_batches() {
        let mut progress = replicating();
        assert_eq!(progress.commit_to_send(Index(9)), Some(Index(4)), "no more than was sent");
        assert_eq!(progress.commit_to_send(Index(9)), None);
        progress.on_commit_piggybacked(Index(5), Index(6));
        progress.on_sent(Index(6), PROMPT_BYTES_MAX + 1);
        assert_eq!(progress.commit_to_send(Index(5)), None, "it went with the entries");
        progress.on_commit_piggybacked(Index(6), Index(7));
        progress.on_sent(Index(7), 1);
        assert_eq!(progress.commit_to_send(Index(6)), Some(Index(6)));
        progress.on_lost(false);
        assert_eq!(progress.commit_to_send(Index(6)), Some(Index(6)), "it may be lost");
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

    /// Its disk hangs: what it has in memory is not on its way any more, and is bounded too.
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

    /// What it had is gone, what it says counts for nothing, and what it said
    /// before was true then.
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
        assert_eq!((progress.matched(), progress.next()), (Index(0), Index(3)), "lost again");
        progress.hear(Time(8), false);
        assert!(progress.on_matched(Index(9)), "a voter again");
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
        assert!(!progress.on_reject(Index(40), Index(3)), "nothing was asked");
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
        assert!(!probing(&progress), "all that is on its way is in the log, or was");
        progress.on_trimmed(Index(12), Index(15));
        assert_eq!((probing(&progress), progress.next(), progress.pin()), (true, Index(12), None));
        assert!(progress.unsure(), "though there may be nothing to send");
        progress.on_sent(Index(11), 0);
        assert!(!progress.unsure());
    }

    /// A pin that the log has left behind is of no use; another checkpoint is.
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
