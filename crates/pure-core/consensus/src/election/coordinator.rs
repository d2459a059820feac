//! Schedules elections, so that replicas campaign one at a time and in a predictable order.
//!
//! With randomized timeouts alone, two replicas sometimes campaign at once and split the vote, and
//! a replica with a stale log may try first and fail. The coordinator avoids both problems with a
//! schedule that every replica computes from the same information. The design follows ballot leader
//! election in Omni-Paxos (section 5).
//!
//! On every tick, each replica sends its peers a [`Heartbeat`] that reports when it last heard from
//! a leader, whether it can reach a majority, and where its log ends. A replica campaigns when all
//! of the following are true:
//!
//! - Neither it nor any reachable peer has heard from a leader for an election timeout.
//! - It can reach a majority.
//! - Its turn has come. Replicas take turns two ticks apart, starting with the most up-to-date log.
//!   Ties go to the lowest node ID.
//!
//! ```text
//!   last contact            leader considered     first replica     second replica
//!   with the leader         lost                  campaigns         campaigns
//!        |--- election timeout ---|--- half a tick ---|--- two ticks ---|
//! ```
//!
//! The coordinator only suggests who should campaign, and the protocol's votes still decide who
//! wins. No replica adopts a ballot from a heartbeat, so an inaccurate heartbeat can cause an
//! unnecessary election but cannot violate safety.

use crate::contract::Timing;
use crate::entry::Place;
use crate::members::Members;
use alloc::vec::Vec;
use base::{Ballot, NodeId, Time, sometimes};
use core::cmp::Reverse;
use core::time::Duration;

/// How long to defer to a candidate, in multiples of the local sync latency. An election needs two
/// syncs in sequence: the candidate's own vote, and then the other votes. Each may be queued behind
/// a write in progress, on a disk that is twice as slow as the local one.
const ELECTION_SYNCS_MAX: u32 = 8;

/// How long to defer to a candidate that is receiving a large promise, in election timeouts.
const LARGE_PROMISE_TIMEOUTS_MAX: u32 = 8;

/// The election status that each replica sends to its peers on every tick.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Heartbeat {
    /// The sender's current ballot.
    pub ballot: Ballot,
    /// True if the sender is the leader.
    pub leads: bool,
    /// True if the sender is campaigning under `ballot`.
    pub candidate: bool,
    /// True if the sender has two-way contact with a majority.
    pub quorum: bool,
    /// The time since the sender last heard from its leader, or `None` if it is not following one.
    pub silence: Option<Duration>,
    /// The end of the sender's log.
    pub last: Place,
}

/// The local replica's election state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocalStatus {
    /// The current ballot.
    pub ballot: Ballot,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// True if this replica is a candidate and can still win.
    pub candidate: bool,
    /// True if this replica's last promise is large and may take a long time to reach the
    /// candidate.
    pub is_promise_large: bool,
    /// The time when this replica last heard from the leader.
    pub heard: Option<Time>,
    /// The end of the local log.
    pub last: Place,
}

/// The latest heartbeat from a peer.
#[derive(Clone, Copy, Debug)]
struct PeerReport {
    from: NodeId,
    at: Time,
    /// The time when the peer first reported its current ballot.
    ballot_since: Time,
    /// True if the peer also receives messages from this node.
    both_ways: bool,
    heartbeat: Heartbeat,
}

/// Decides when the local replica should campaign.
#[derive(Clone, Debug)]
pub struct ElectionCoordinator {
    me: NodeId,
    members: Members,
    timing: Timing,
    reports: Vec<PeerReport>,
    /// The end of the startup period, during which the replica assumes that a majority is
    /// reachable.
    startup_until: Option<Time>,
    /// The time since which there has been no known leader.
    leaderless_since: Option<Time>,
    /// Whether a majority was reachable, as last reported by `tick`.
    reach: bool,
    /// True if this replica is deferring to another candidate.
    defers: bool,
    /// The next time to check whether to campaign.
    due: Option<Time>,
    /// The earliest time at which this replica may campaign again.
    after: Time,
}

impl ElectionCoordinator {
    /// Creates the coordinator for the member `me`.
    #[must_use]
    pub const fn new(me: NodeId, members: Members, timing: Timing) -> Self {
        Self {
            me,
            members,
            timing,
            reports: Vec::new(),
            startup_until: None,
            leaderless_since: None,
            reach: true,
            defers: false,
            due: None,
            after: Time::ZERO,
        }
    }

    /// Updates the membership. Returns true if it changed.
    pub fn on_members(&mut self, members: &Members) -> bool {
        let changed = self.members != *members;
        if changed {
            self.members = members.clone();
            self.reports.retain(|report| members.votes(report.from));
        }
        changed
    }

    /// Records a heartbeat from a voter. `both_ways` is true if that voter also receives messages
    /// from this node. Returns true if the heartbeat shows that the current leader has stepped
    /// down.
    pub fn on_heartbeat(
        &mut self,
        now: Time,
        from: NodeId,
        both_ways: bool,
        heartbeat: Heartbeat,
        own: &LocalStatus,
    ) -> bool {
        let report = PeerReport { from, at: now, ballot_since: now, both_ways, heartbeat };
        match self.reports.iter_mut().find(|known| known.from == from) {
            Some(known) if known.heartbeat.ballot == heartbeat.ballot => {
                *known = PeerReport { ballot_since: known.ballot_since, ..report };
            }
            Some(known) => *known = report,
            None => self.reports.push(report),
        }
        let stepped_down = own.leader == Some(from) && !heartbeat.leads;
        stepped_down && heartbeat.ballot.round >= own.ballot.round
    }

    /// Returns the end of a peer's log, as reported in its latest heartbeat.
    #[must_use]
    pub fn log_end_of(&self, peer: NodeId) -> Option<Place> {
        self.reports.iter().find(|report| report.from == peer).map(|report| report.heartbeat.last)
    }

    /// Builds the heartbeat to send to the peers.
    #[must_use]
    pub fn heartbeat(&self, now: Time, own: &LocalStatus) -> Heartbeat {
        let leads = own.leader == Some(self.me);
        let silence = own.leader.and(own.heard).map(|heard| now.since(heard));
        let LocalStatus { ballot, candidate, last, .. } = *own;
        Heartbeat { ballot, leads, candidate, quorum: self.reaches(now), silence, last }
    }

    /// Updates the schedule on a tick. If the reachability of a majority has changed, returns the
    /// new value.
    pub fn tick(&mut self, now: Time, own: &LocalStatus) -> Option<bool> {
        let startup_until = *self.startup_until.get_or_insert(now + self.timing.election);
        if own.leader.is_some() {
            self.leaderless_since = None;
        } else {
            self.leaderless_since.get_or_insert(now);
        }
        self.plan(now, own);
        // If no heartbeat has ever arrived, assume that the peers do not send heartbeats.
        let reach = self.reaches(now) || now < startup_until || self.reports.is_empty();
        let changed = reach != self.reach;
        self.reach = reach;
        changed.then_some(reach)
    }

    /// Decides whether this replica should defer to another candidate, and returns the new decision
    /// if it has changed. `sync` is the write latency of the local log.
    ///
    /// A candidate cannot request votes until its own vote is durable. On a slow disk, that takes
    /// longer than the other replicas' timers, so the candidates would keep preempting each other.
    /// The deferral is proportional to `sync`: a replica with a fast disk barely waits, because its
    /// own election would finish sooner.
    ///
    /// A replica also defers while a large promise may still be in transit. Its own election would
    /// queue behind that promise, and would then have to transfer just as much data.
    pub fn update_deferral(
        &mut self,
        now: Time,
        own: &LocalStatus,
        sync: Duration,
    ) -> Option<bool> {
        let may_win = |PeerReport { heartbeat, ballot_since, .. }: &PeerReport| {
            let current = heartbeat.quorum && heartbeat.ballot.round >= own.ballot.round;
            // Half of the time is allotted to the candidate's own vote. If its request has not
            // arrived by then, its disk is much slower than the local one.
            let has_requested = heartbeat.ballot.round == own.ballot.round;
            let syncs = if has_requested { ELECTION_SYNCS_MAX } else { ELECTION_SYNCS_MAX / 2 };
            let is_receiving = has_requested && own.is_promise_large;
            let transfer = if is_receiving {
                self.timing.election * LARGE_PROMISE_TIMEOUTS_MAX
            } else {
                Duration::ZERO
            };
            heartbeat.candidate && current && now.since(*ballot_since) < sync * syncs + transfer
        };
        let defers = self.reachable_peers(now).any(may_win);
        (core::mem::replace(&mut self.defers, defers) != defers).then_some(defers)
    }

    /// Returns the time at which [`Self::claims`] should be called next.
    #[must_use]
    pub const fn deadline(&self) -> Option<Time> {
        self.due
    }

    /// Returns true if this replica should campaign now. This requires that neither it nor any
    /// reachable peer has heard from a leader for an election timeout, that a majority is
    /// reachable, and that it is this replica's turn.
    pub fn claims(&mut self, now: Time, own: &LocalStatus) -> bool {
        if self.due.is_none_or(|due| now < due) {
            return false;
        }
        // Recompute the schedule, in case a leader has made contact in the meantime.
        self.plan(now, own);
        if self.due.take_if(|due| *due <= now).is_none() || self.any_peer_has_leader(now) {
            return false;
        }
        if self.defers || own.candidate {
            return false;
        }
        sometimes!(CampaignGranted);
        self.after = now + self.timing.heartbeat * 3 + self.campaign_delay(now, own);
        true
    }

    /// Computes when it is this replica's turn to campaign.
    fn plan(&mut self, now: Time, own: &LocalStatus) {
        let unresponsive = match (own.leader, own.heard) {
            (Some(leader), _) if leader == self.me => None,
            (Some(_), Some(heard)) => Some(heard + self.timing.election),
            _ => self.leaderless_since.map(|since| since + self.timing.heartbeat),
        };
        let open = unresponsive.filter(|_| !self.members.is_alone(self.me) && self.reaches(now));
        let tick = self.timing.heartbeat;
        let due = open.map(|unresponsive| {
            (unresponsive + tick / 2 + self.campaign_delay(now, own)).max(self.after)
        });
        // A deadline beyond the next tick is not stored, because that tick recomputes it.
        self.due = due.filter(|due| *due <= now + tick);
    }

    /// Returns how long to wait so that reachable peers with more up-to-date logs can campaign
    /// first. They have fewer entries to catch up on.
    fn campaign_delay(&self, now: Time, own: &LocalStatus) -> Duration {
        let mine = (own.last, Reverse(self.me));
        let before = self.reachable_peers(now).filter(|report| {
            let leaderless = !self.peer_has_leader(now, report);
            report.heartbeat.quorum
                && leaderless
                && (report.heartbeat.last, Reverse(report.from)) > mine
        });
        self.timing.heartbeat * 2 * u32::try_from(before.count()).unwrap_or(0)
    }

    /// Returns true if any reachable peer is in contact with a leader.
    fn any_peer_has_leader(&self, now: Time) -> bool {
        self.reachable_peers(now).any(|report| self.peer_has_leader(now, report))
    }

    /// Returns true if the peer is the leader, or has heard from one within an election timeout.
    /// The age of the report counts toward the timeout.
    fn peer_has_leader(&self, now: Time, report: &PeerReport) -> bool {
        let silence = report.heartbeat.silence.map(|silence| silence + now.since(report.at));
        report.heartbeat.leads || silence.is_some_and(|silence| silence < self.timing.election)
    }

    fn reaches(&self, now: Time) -> bool {
        self.members.is_quorum(|id| id == self.me || self.is_there(now, id))
    }

    /// Returns true if this node has had recent two-way contact with `node`.
    #[must_use]
    pub fn is_there(&self, now: Time, node: NodeId) -> bool {
        self.reachable_peers(now).any(|report| report.from == node)
    }

    /// Returns the reports of the peers with which this node has had recent two-way contact.
    fn reachable_peers(&self, now: Time) -> impl Iterator<Item = &PeerReport> {
        let lately = lately(self.timing);
        self.reports.iter().filter(move |report| report.both_ways && now.since(report.at) < lately)
    }
}

/// Returns how long a heartbeat counts as recent contact.
#[must_use]
pub fn lately(timing: Timing) -> Duration {
    timing.election / 2
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::quorum::Voters;
    use base::Index;

    const TIMING: Timing =
        Timing { heartbeat: Duration::from_millis(100), election: Duration::from_millis(1000) };

    fn at(ms: u64) -> Time {
        Time::ZERO + Duration::from_millis(ms)
    }

    fn three() -> Members {
        Members::new(Voters::majority([1, 2, 3].map(NodeId)))
    }

    fn place(index: u64) -> Place {
        Place { ballot: Ballot::new(1, NodeId(3)), index: Index(index) }
    }

    fn own(heard: u64, last: u64) -> LocalStatus {
        let ballot = Ballot::new(1, NodeId(3));
        LocalStatus {
            ballot,
            candidate: false,
            is_promise_large: false,
            leader: Some(NodeId(3)),
            heard: Some(at(heard)),
            last: place(last),
        }
    }

    fn heartbeat(silence: u64, last: u64) -> Heartbeat {
        Heartbeat {
            ballot: Ballot::new(1, NodeId(3)),
            leads: false,
            candidate: false,
            quorum: true,
            silence: Some(Duration::from_millis(silence)),
            last: place(last),
        }
    }

    /// Simulates 40 ticks in which the peer sends the heartbeats given by `report`. Returns the
    /// time in milliseconds at which node `me` first campaigns.
    fn claimed(
        me: u64,
        own: &LocalStatus,
        report: impl Fn(u64) -> Option<(bool, Heartbeat)>,
    ) -> Option<u64> {
        let mut coordinator = ElectionCoordinator::new(NodeId(me), three(), TIMING);
        let other = NodeId(3 - me);
        for tick in 0..40 {
            let ms = tick * 100;
            if let Some((both, heartbeat)) = report(ms) {
                coordinator.on_heartbeat(at(ms), other, both, heartbeat, own);
            }
            coordinator.tick(at(ms), own);
            for step in 0..100 {
                if coordinator.claims(at(ms + step), own) {
                    return Some(ms + step);
                }
            }
        }
        None
    }

    #[test]
    fn most_up_to_date_replica_campaigns_first_after_leader_silence() {
        let report = |last| move |ms: u64| Some((true, heartbeat(ms, last)));
        assert_eq!(
            claimed(1, &own(0, 7), report(7)),
            Some(1_050),
            "the lower ID should campaign first"
        );
        assert_eq!(claimed(2, &own(0, 7), report(7)), Some(1_250));
        assert_eq!(
            claimed(2, &own(0, 8), report(7)),
            Some(1_050),
            "the longer log should campaign first"
        );
    }

    #[test]
    fn replica_does_not_campaign_without_a_quorum_or_while_a_peer_has_a_leader() {
        assert_eq!(claimed(1, &own(0, 7), |_| None), None);
        assert_eq!(claimed(1, &own(0, 7), |ms| Some((false, heartbeat(ms, 7)))), None);
        assert_eq!(claimed(1, &own(0, 7), |_| Some((true, heartbeat(0, 7)))), None);
        let leads = Heartbeat { leads: true, silence: None, ..heartbeat(0, 7) };
        assert_eq!(claimed(1, &own(0, 7), |_| Some((true, leads))), None);
    }

    #[test]
    fn leader_step_down_is_detected_only_from_its_own_current_heartbeat() {
        let mut coordinator = ElectionCoordinator::new(NodeId(1), three(), TIMING);
        let over = Heartbeat { silence: None, ..heartbeat(0, 7) };
        let older = Heartbeat { ballot: Ballot::default(), ..over };
        assert!(
            !coordinator.on_heartbeat(at(0), NodeId(2), true, over, &own(0, 7)),
            "the sender was never the leader"
        );
        assert!(!coordinator.on_heartbeat(at(0), NodeId(3), true, older, &own(0, 7)));
        assert!(coordinator.on_heartbeat(at(0), NodeId(3), true, over, &own(0, 7)));
    }

    #[test]
    fn replica_defers_to_a_candidate_for_a_time_based_on_disk_latency() {
        let mut coordinator = ElectionCoordinator::new(NodeId(1), three(), TIMING);
        let candidate = Heartbeat { candidate: true, silence: None, ..heartbeat(0, 7) };
        let mut defers = |ms, heartbeat| {
            coordinator.on_heartbeat(at(ms), NodeId(2), true, heartbeat, &own(0, 7));
            coordinator.update_deferral(at(ms), &own(0, 7), Duration::from_secs(1))
        };
        assert_eq!(
            defers(0, Heartbeat { quorum: false, ..candidate }),
            None,
            "a candidate without a quorum cannot win"
        );
        assert_eq!(defers(100, candidate), Some(true));
        assert_eq!(defers(7_900, candidate), None);
        assert_eq!(defers(8_000, candidate), Some(false));
        let ballot = Ballot::new(candidate.ballot.round + 1, NodeId(2));
        let writes_own_vote = Heartbeat { ballot, ..candidate };
        assert_eq!(defers(10_000, writes_own_vote), Some(true));
        assert_eq!(defers(13_900, writes_own_vote), None);
        assert_eq!(defers(14_000, writes_own_vote), Some(false));
    }

    #[test]
    fn quorum_reachability_is_reported_only_when_it_changes() {
        let mut coordinator = ElectionCoordinator::new(NodeId(1), three(), TIMING);
        assert_eq!(coordinator.tick(at(0), &own(0, 7)), None, "no peer has reported yet");
        coordinator.on_heartbeat(at(10), NodeId(2), true, heartbeat(0, 7), &own(0, 7));
        assert_eq!(coordinator.tick(at(100), &own(0, 7)), None);
        assert_eq!(coordinator.tick(at(1_100), &own(0, 7)), Some(false));
        assert_eq!(coordinator.tick(at(1_200), &own(0, 7)), None);
        coordinator.on_heartbeat(at(1_210), NodeId(2), true, heartbeat(0, 7), &own(0, 7));
        assert_eq!(coordinator.tick(at(1_300), &own(0, 7)), Some(true));
    }
}
