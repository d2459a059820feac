//! An adaptive failure detector that learns a timeout for each peer
//! (docs/design/elections.md).
//!
//! A fixed election timeout has to allow for the slowest network and disk that the cluster might
//! run on, so failover on healthy hardware takes longer than necessary. This detector measures each
//! link, and suspects a peer as soon as the gap in its traffic is unusually long for that link:
//!
//! ```text
//!   failure timeout = heartbeat interval + 4 x lateness + 10 x (round trip + sync)
//!                     at least three heartbeat intervals, at most the election timeout
//! ```
//!
//! *Lateness* is the longest recent heartbeat delay. It estimates how likely a false alarm is, like
//! the arrival distribution in the phi accrual detector (Hayashibara et al., 2004). The round-trip
//! time and the disk sync latency estimate what a false alarm would cost.
//!
//! For example, with a 100 ms heartbeat interval and a 1 s election timeout:
//!
//! | link | lateness | round trip + sync | failure timeout |
//! |---|---|---|---|
//! | steady LAN | 0 ms | 2 ms | 300 ms (the minimum) |
//! | LAN after one late heartbeat | 150 ms | 2 ms | 720 ms |
//! | between regions | 0 ms | 40 ms | 500 ms |
//! | between continents | 0 ms | 101 ms | 1 s (the maximum) |
//!
//! If a suspected peer turns out to be alive, its link falls back to the election timeout for a
//! while, with exponential backoff. A suspicion is only a hint: it can cause an unnecessary
//! election, but it never affects safety.

use crate::peer::round_trip::Stamp;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::time::earliest;
use base::{NodeId, Time};
use consensus::contract::Timing;
use core::time::Duration;

/// The minimum failure timeout, in heartbeat intervals. At that point two heartbeats have been
/// missed and the third is due.
const HEARTBEATS_MIN: u32 = 3;

/// The safety margin applied to the worst observed lateness. Pause times have a long tail, so a
/// margin based on the variance would be too small.
const LATENESS_FACTOR: u32 = 4;

/// Each heartbeat reduces the lateness by 1/512, which gives a half-life of 355 heartbeats.
const LATENESS_DECAY: u32 = 512;

/// The minimum failure timeout, in commit latencies (one round trip plus one sync). For comparison,
/// an election takes about three.
const COMMITS_MIN: u32 = 10;

/// The number of election timeouts for which early suspicion of a peer is disabled after a false
/// alarm. Each further false alarm doubles the period, up to [`BACKOFF_DOUBLINGS_MAX`] times.
const BACKOFF_ELECTIONS: u32 = 60;
const BACKOFF_DOUBLINGS_MAX: u32 = 6;

/// The window size of the moving medians. A link uses the election timeout until it has this many
/// samples.
const SAMPLES: usize = 7;

/// The failure timeouts of the monitored peers.
#[derive(Debug)]
pub(crate) struct Suspicions {
    timing: Timing,
    links: BTreeMap<NodeId, LinkHistory>,
    /// The sync latency of the local disk. Peers are assumed to have similar disks.
    syncs: Median,
    /// When this node last resumed from a pause. It could not receive anything while it was paused.
    resumed: Time,
    /// The earliest time at which a failure timeout can expire.
    due: Option<Time>,
}

/// The measurements for one peer. They are reset when the peer restarts.
#[derive(Debug)]
struct LinkHistory {
    /// The stamp from the peer's last heartbeat, and its arrival time.
    last: (Stamp, Time),
    /// When the last frame of any kind arrived from the peer.
    heard: Time,
    /// The longest recent delay of a heartbeat beyond the interval.
    lateness: Duration,
    round_trips: Median,
    is_suspected: bool,
    /// The number of false alarms, up to [`BACKOFF_DOUBLINGS_MAX`].
    doublings: u32,
    /// Early suspicion is disabled until this time, so only the election timeout applies.
    backoff_until: Time,
}

/// The median of the last [`SAMPLES`] durations. Unlike a mean, it is not distorted by the few
/// outliers that a pause produces.
#[derive(Debug, Default)]
struct Median([Option<Duration>; SAMPLES]);

impl Suspicions {
    pub(crate) fn new(timing: Timing) -> Self {
        Self {
            timing,
            links: Default::default(),
            syncs: Default::default(),
            resumed: Time::ZERO,
            due: None,
        }
    }

    /// Detects a pause of this node from an overdue tick, and restarts all failure timeouts.
    /// Messages that peers sent during the pause may still be waiting in the socket buffers.
    pub(crate) fn check_own_pause(&mut self, now: Time, tick_due: Time) {
        if now.since(tick_due) > self.timing.heartbeat / 2 {
            self.resumed = now;
        }
    }

    /// Records the latency of the local disk.
    pub(crate) fn on_sync(&mut self, latency: Duration) {
        self.syncs.push(latency);
    }

    /// Updates a link's statistics from a heartbeat stamp and the round-trip time measured with it.
    pub(crate) fn on_stamp(
        &mut self,
        now: Time,
        from: NodeId,
        stamp: Stamp,
        round_trip: Option<Duration>,
    ) {
        let link = self.links.entry(from).or_insert_with(|| LinkHistory::new(now, stamp));
        if link.last.0.process != stamp.process {
            *link = LinkHistory::new(now, stamp);
        }
        let (previous, arrived) = core::mem::replace(&mut link.last, (stamp, now));
        // Send times reveal the sender's pauses even if this node was paused too. Arrival times
        // also capture network delays.
        let gap = stamp.sent.since(previous.sent).max(now.since(arrived.max(self.resumed)));
        link.lateness -= link.lateness / LATENESS_DECAY;
        // A longer gap was a real failure, so it does not count as lateness.
        if gap < self.timing.election {
            link.lateness = link.lateness.max(gap.saturating_sub(self.timing.heartbeat));
        }
        if let Some(round_trip) = round_trip {
            link.round_trips.push(round_trip);
        }
    }

    /// Restarts a peer's failure timeout when a frame arrives. Returns the length of the gap if it
    /// caused a false alarm, meaning that the peer was suspected but responded within the election
    /// timeout.
    pub(crate) fn on_frame(&mut self, now: Time, from: NodeId) -> Option<Duration> {
        let link = self.links.get_mut(&from)?;
        let silence = now.since(core::mem::replace(&mut link.heard, now));
        if !core::mem::take(&mut link.is_suspected) || silence >= self.timing.election {
            return None;
        }
        link.backoff_until = now + self.timing.election * (BACKOFF_ELECTIONS << link.doublings);
        link.doublings = BACKOFF_DOUBLINGS_MAX.min(link.doublings + 1);
        Some(silence)
    }

    /// Retains only the peers for which `keeps` returns true.
    pub(crate) fn retain(&mut self, keeps: impl Fn(NodeId) -> bool) {
        self.links.retain(|peer, _| keeps(*peer));
    }

    /// Forgets a peer whose connections have closed.
    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.links.remove(&peer);
    }

    /// Returns the current failure timeout for a peer.
    pub(crate) fn timeout(&self, now: Time, peer: NodeId) -> Duration {
        let early = |link: &LinkHistory| link.early_timeout(now, self.timing, self.syncs.value()?);
        self.links.get(&peer).and_then(early).unwrap_or(self.timing.election)
    }

    /// Returns the peers whose failure timeout has expired, and how long each has been
    /// unresponsive. A peer is reported only once until it responds again. Call this on every tick
    /// and at the [`deadline`](Self::deadline).
    pub(crate) fn take_suspects(&mut self, now: Time) -> Vec<(NodeId, Duration)> {
        let mut suspects = Vec::new();
        self.due = None;
        let Some(sync) = self.syncs.value() else { return suspects };
        for (peer, link) in self.links.iter_mut().filter(|(_, link)| !link.is_suspected) {
            let Some(timeout) = link.early_timeout(now, self.timing, sync) else { continue };
            let end = link.heard.max(self.resumed) + timeout;
            if end <= now {
                link.is_suspected = true;
                suspects.push((*peer, now.since(link.heard)));
            } else {
                self.due = earliest(self.due, Some(end));
            }
        }
        suspects
    }

    /// Returns the earliest time at which a failure timeout can expire.
    pub(crate) const fn deadline(&self) -> Option<Time> {
        self.due
    }
}

impl LinkHistory {
    fn new(now: Time, stamp: Stamp) -> Self {
        Self {
            last: (stamp, now),
            heard: now,
            lateness: Duration::ZERO,
            round_trips: Median::default(),
            is_suspected: false,
            doublings: 0,
            backoff_until: Time::ZERO,
        }
    }

    /// Returns the failure timeout if it is shorter than the election timeout. The election timeout
    /// itself is enforced by the election coordinator.
    fn early_timeout(&self, now: Time, timing: Timing, sync: Duration) -> Option<Duration> {
        let commit = self.round_trips.value()? + sync;
        let learned = timing.heartbeat + self.lateness * LATENESS_FACTOR + commit * COMMITS_MIN;
        let timeout = learned.max(timing.heartbeat * HEARTBEATS_MIN);
        (timeout < timing.election && self.backoff_until <= now).then_some(timeout)
    }
}

impl Median {
    fn push(&mut self, sample: Duration) {
        self.0.rotate_right(1);
        self.0[0] = Some(sample);
    }

    /// Returns the median, or `None` until the window is full.
    fn value(&self) -> Option<Duration> {
        let mut sorted = self.0;
        sorted.sort_unstable();
        // A missing sample sorts first.
        sorted[0].and(sorted[SAMPLES / 2])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);
    const TIMING: Timing = Timing { heartbeat: ms(100), election: ms(1000) };

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// A node that monitors a single peer.
    struct Observer {
        suspicions: Suspicions,
        now: Time,
        process: u64,
        round_trip: Duration,
        sync: Duration,
    }

    impl Observer {
        fn new(round_trip: Duration, sync: Duration) -> Self {
            let suspicions = Suspicions::new(TIMING);
            Self { suspicions, now: Time::ZERO, process: 1, round_trip, sync }
        }

        /// Returns an observer that has measured a fast link and a fast disk.
        fn near() -> Self {
            let mut observer = Self::new(ms(1), ms(1));
            observer.steady(10);
            observer
        }

        /// Delivers a heartbeat. Returns true if it reveals a false alarm.
        fn receive(&mut self, sent: Time) -> bool {
            let Self { suspicions, now, process, round_trip, sync } = self;
            suspicions.on_sync(*sync);
            let was_wrong = suspicions.on_frame(*now, PEER).is_some();
            let stamp = Stamp { process: *process, sent, echo: None };
            suspicions.on_stamp(*now, PEER, stamp, Some(*round_trip));
            was_wrong
        }

        /// Delivers the next heartbeat after `gap`. Returns true if the gap caused a false alarm.
        fn after(&mut self, gap: Duration) -> bool {
            self.now += gap;
            self.suspicions.take_suspects(self.now);
            self.receive(self.now)
        }

        fn steady(&mut self, heartbeats: usize) {
            (0..heartbeats).for_each(|_| assert!(!self.after(TIMING.heartbeat)));
        }

        fn timeout(&self) -> Duration {
            self.suspicions.timeout(self.now, PEER)
        }
    }

    #[test]
    fn a_steady_peer_is_suspected_once_after_three_heartbeat_intervals() {
        let Observer { mut suspicions, now, .. } = Observer::near();
        assert_eq!(suspicions.take_suspects(now + ms(299)), []);
        assert_eq!(suspicions.deadline(), Some(now + ms(300)));
        assert_eq!(suspicions.take_suspects(now + ms(300)), [(PEER, ms(300))]);
        assert_eq!(suspicions.take_suspects(now + ms(400)), []);
        assert_eq!(suspicions.deadline(), None);
    }

    #[test]
    fn any_frame_from_a_peer_resets_its_failure_timer() {
        let Observer { mut suspicions, now, .. } = Observer::near();
        assert_eq!(suspicions.on_frame(now + ms(200), PEER), None);
        assert_eq!(suspicions.take_suspects(now + ms(499)), []);
    }

    #[test]
    fn a_link_uses_the_election_timeout_until_it_has_enough_samples() {
        let mut observer = Observer::new(ms(1), ms(1));
        observer.steady(SAMPLES - 1);
        assert_eq!(observer.timeout(), TIMING.election);
        observer.steady(1);
        assert_eq!(observer.timeout(), ms(300));
        observer.process += 1;
        observer.steady(1);
        assert_eq!(observer.timeout(), TIMING.election, "the peer has restarted");
    }

    #[test]
    fn slow_links_and_disks_lengthen_the_timeout_up_to_the_election_timeout() {
        for (round_trip, sync, timeout) in [(30, 10, 500), (100, 1, 1000), (1, 2000, 1000)] {
            let mut observer = Observer::new(ms(round_trip), ms(sync));
            observer.steady(10);
            assert_eq!(observer.timeout(), ms(timeout));
            let suspects = observer.suspicions.take_suspects(observer.now + ms(5000));
            assert_eq!(suspects.is_empty(), timeout == 1000);
        }
    }

    #[test]
    fn a_few_slow_samples_do_not_change_the_timeout() {
        let mut observer = Observer::near();
        observer.round_trip = ms(500);
        observer.sync = ms(500);
        observer.steady(SAMPLES / 2);
        assert_eq!(observer.timeout(), ms(300));
    }

    #[test]
    fn one_late_heartbeat_lengthens_the_timeout_and_is_forgotten_slowly() {
        let mut observer = Observer::near();
        assert!(!observer.after(ms(250)));
        assert_eq!(observer.timeout(), ms(100 + 4 * 150 + 20));
        observer.steady(355);
        assert_eq!(observer.timeout().as_millis(), 419);
        observer.steady(355);
        assert_eq!(observer.timeout(), ms(300));
    }

    #[test]
    fn a_network_delay_lengthens_the_timeout_like_a_late_sender() {
        let mut observer = Observer::near();
        let sent = observer.now + ms(100);
        observer.now += ms(250);
        observer.receive(sent);
        assert_eq!(observer.timeout(), ms(720));
    }

    #[test]
    fn each_false_alarm_doubles_the_backoff_up_to_a_limit() {
        let mut observer = Observer::near();
        for minutes in [1, 2, 4, 8, 16, 32, 64, 64] {
            assert!(observer.after(ms(300)));
            observer.steady(minutes * 600 - 1);
            assert_eq!(observer.timeout(), TIMING.election);
            observer.steady(1);
            assert!(observer.timeout() < ms(400));
            observer.steady(600);
        }
    }

    #[test]
    fn a_gap_of_a_full_election_timeout_is_not_a_false_alarm() {
        let mut observer = Observer::near();
        assert!(!observer.after(TIMING.election));
        assert_eq!(observer.timeout(), ms(300));
    }

    #[test]
    fn a_local_pause_neither_suspects_the_peer_nor_lengthens_its_timeout() {
        let mut observer = Observer::near();
        let paused = observer.now;
        observer.now += ms(600);
        observer.suspicions.check_own_pause(observer.now, paused + ms(100));
        assert_eq!(observer.suspicions.take_suspects(observer.now), []);
        assert_eq!(observer.suspicions.deadline(), Some(observer.now + ms(300)));
        (1..=6).for_each(|number| assert!(!observer.receive(paused + ms(100) * number)));
        assert_eq!(observer.timeout(), ms(300));
    }
}
