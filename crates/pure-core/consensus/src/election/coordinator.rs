//! Decides which replica campaigns and when, by a schedule that all replicas share instead of random timeouts (ballot
//! leader election, after Omni-Paxos, 5).
//!
//! At every tick each replica reports which leader it follows, how long that leader has been silent, and whether it
//! reaches a majority. These reports determine the next candidate; only votes determine the leader. A wrong report
//! can cost an election but never safety, because no replica adopts a ballot from a report.
//!
//! ```text
//!   last leader contact         all know that it is silent
//!        |--------- election timeout ---------|-- half a tick --|- two ticks -|
//!                                                         first claims    the next
//! ```

use crate::contract::Timing;
use crate::entry::Place;
use crate::members::Members;
use alloc::vec::Vec;
use base::{Ballot, NodeId, Time, sometimes};
use core::cmp::Reverse;
use core::time::Duration;

/// The time that a candidate gets, in syncs: its own vote and then those of the others, each behind a write that
/// is under way, on disks that may be twice as slow as this one.
const ELECTION_SYNCS_MAX: u32 = 8;

/// The time that a candidate gets to receive a large promise, in election timeouts.
const LARGE_PROMISE_TIMEOUTS_MAX: u32 = 8;

/// The status that replicas exchange at every tick.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Heartbeat {
    /// The sender's current ballot.
    pub ballot: Ballot,
    /// Whether the sender leads.
    pub leads: bool,
    /// Whether the sender is being elected under that ballot.
    pub candidate: bool,
    /// Whether the sender hears a majority, and is heard by it.
    pub quorum: bool,
    /// How long the leader that it follows has been silent, if it follows one.
    pub silence: Option<Duration>,
    /// Where its log ends.
    pub last: Place,
}

/// The local replica's election state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocalStatus {
    /// The current ballot.
    pub ballot: Ballot,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// Whether this replica is a candidate that can still win.
    pub candidate: bool,
    /// Whether its last promise may take long to reach the candidate.
    pub is_promise_large: bool,
    /// The time of the last contact with that leader.
    pub heard: Option<Time>,
    /// Where the log ends.
    pub last: Place,
}

/// The latest heartbeat from a peer.
#[derive(Clone, Copy, Debug)]
struct PeerReport {
    from: NodeId,
    at: Time,
    /// When its ballot was first heard of.
    ballot_since: Time,
    /// Whether the sender hears this node.
    both_ways: bool,
    heartbeat: Heartbeat,
}

/// Schedules the campaigns of one replica.
#[derive(Clone, Debug)]
pub struct ElectionCoordinator {
    me: NodeId,
    members: Members,
    timing: Timing,
    reports: Vec<PeerReport>,
    /// The end of the startup period, in which reachability is still unknown.
    startup_until: Option<Time>,
    /// The time since which no leader is known.
    leaderless_since: Option<Time>,
    /// The last reported value of whether a majority is reachable.
    reach: bool,
    /// Whether this replica defers to a candidate.
    defers: bool,
    /// When to check again whether to campaign.
    due: Option<Time>,
    /// The earliest time of the next campaign.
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

    /// Updates the membership and returns whether it changed.
    pub fn on_members(&mut self, members: &Members) -> bool {
        let changed = self.members != *members;
        if changed {
            self.members = members.clone();
            self.reports.retain(|report| members.votes(report.from));
        }
        changed
    }

    /// Records a voter's heartbeat and whether its link works both ways. Returns whether the current leader has
    /// stepped down.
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

    /// Where the log of a voter or learner ended at its last heartbeat.
    #[must_use]
    pub fn log_end_of(&self, peer: NodeId) -> Option<Place> {
        self.reports.iter().find(|report| report.from == peer).map(|report| report.heartbeat.last)
    }

    /// Builds the heartbeat to send now.
    #[must_use]
    pub fn heartbeat(&self, now: Time, own: &LocalStatus) -> Heartbeat {
        let leads = own.leader == Some(self.me);
        let silence = own.leader.and(own.heard).map(|heard| now.since(heard));
        let LocalStatus { ballot, candidate, last, .. } = *own;
        Heartbeat { ballot, leads, candidate, quorum: self.reaches(now), silence, last }
    }

    /// Handles a tick. Returns whether a majority is reachable, if that has changed.
    pub fn tick(&mut self, now: Time, own: &LocalStatus) -> Option<bool> {
        let startup_until = *self.startup_until.get_or_insert(now + self.timing.election);
        if own.leader.is_some() {
            self.leaderless_since = None;
        } else {
            self.leaderless_since.get_or_insert(now);
        }
        self.plan(now, own);
        // If no heartbeat has ever arrived, assume that the peers do not send any.
        let reach = self.reaches(now) || now < startup_until || self.reports.is_empty();
        let changed = reach != self.reach;
        self.reach = reach;
        changed.then_some(reach)
    }

    /// Decides whether this replica leaves the election to another one; returns `Some` if that has changed.
    /// `sync` is how long a write to this node's log takes.
    ///
    /// A candidate asks for no vote before its own is durable. On a slow disk that takes longer than the timers of
    /// the others, who would overtake it and then be overtaken in turn. A replica with a fast disk hardly waits:
    /// its own election is over sooner. A replica whose promise may still be on the link waits too: its own election
    /// would queue behind that promise, and fetch as much again.
    pub fn update_deferral(
        &mut self,
        now: Time,
        own: &LocalStatus,
        sync: Duration,
    ) -> Option<bool> {
        let may_win = |PeerReport { heartbeat, ballot_since, .. }: &PeerReport| {
            let current = heartbeat.quorum && heartbeat.ballot.round >= own.ballot.round;
            // Half of the time is for the candidate's own vote. If its request has not come by then, its disk is
            // much slower than this one.
            let has_asked = heartbeat.ballot.round == own.ballot.round;
            let syncs = if has_asked { ELECTION_SYNCS_MAX } else { ELECTION_SYNCS_MAX / 2 };
            let is_receiving = has_asked && own.is_promise_large;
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

    /// When to call [`Self::claims`] next.
    #[must_use]
    pub const fn deadline(&self) -> Option<Time> {
        self.due
    }

    /// Whether to campaign now: neither this replica nor a reachable peer has heard from a leader for an election
    /// timeout, a majority is reachable, and it is this node's turn.
    pub fn claims(&mut self, now: Time, own: &LocalStatus) -> bool {
        if self.due.is_none_or(|due| now < due) {
            return false;
        }
        // The schedule is stale if a leader has made contact since.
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

    /// Schedules this node's turn to campaign.
    fn plan(&mut self, now: Time, own: &LocalStatus) {
        let silent = match (own.leader, own.heard) {
            (Some(leader), _) if leader == self.me => None,
            (Some(_), Some(heard)) => Some(heard + self.timing.election),
            _ => self.leaderless_since.map(|since| since + self.timing.heartbeat),
        };
        let open = silent.filter(|_| !self.members.is_alone(self.me) && self.reaches(now));
        let tick = self.timing.heartbeat;
        let due =
            open.map(|silent| (silent + tick / 2 + self.campaign_delay(now, own)).max(self.after));
        // A later deadline is recomputed at the next tick.
        self.due = due.filter(|due| *due <= now + tick);
    }

    /// The delay that lets reachable peers with longer logs campaign first: the longest log needs no catch-up.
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

    /// Whether any reachable peer is in contact with a leader.
    fn any_peer_has_leader(&self, now: Time) -> bool {
        self.reachable_peers(now).any(|report| self.peer_has_leader(now, report))
    }

    /// Adds the age of the heartbeat to the silence it reports.
    fn peer_has_leader(&self, now: Time, report: &PeerReport) -> bool {
        let silence = report.heartbeat.silence.map(|silence| silence + now.since(report.at));
        report.heartbeat.leads || silence.is_some_and(|silence| silence < self.timing.election)
    }

    fn reaches(&self, now: Time) -> bool {
        self.members.are_enough(|id| id == self.me || self.is_there(now, id))
    }

    /// Whether there was recent two-way contact with `node`.
    #[must_use]
    pub fn is_there(&self, now: Time, node: NodeId) -> bool {
        self.reachable_peers(now).any(|report| report.from == node)
    }

    /// The peers with recent two-way contact.
    fn reachable_peers(&self, now: Time) -> impl Iterator<Item = &PeerReport> {
        let lately = lately(self.timing);
        self.reports.iter().filter(move |report| report.both_ways && now.since(report.at) < lately)
    }
}

/// How long a heartbeat stays valid.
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

    /// When of the ticks from `from` on this node claims, if the other tells so much.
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
        assert_eq!(claimed(1, &own(0, 7), report(7)), Some(1_050), "the lower number first");
        assert_eq!(claimed(2, &own(0, 7), report(7)), Some(1_250));
        assert_eq!(claimed(2, &own(0, 8), report(7)), Some(1_050), "the longer log first");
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
            "it never led"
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
        assert_eq!(defers(0, Heartbeat { quorum: false, ..candidate }), None, "it cannot win");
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
        assert_eq!(coordinator.tick(at(0), &own(0, 7)), None, "nobody is known yet");
        coordinator.on_heartbeat(at(10), NodeId(2), true, heartbeat(0, 7), &own(0, 7));
        assert_eq!(coordinator.tick(at(100), &own(0, 7)), None);
        assert_eq!(coordinator.tick(at(1_100), &own(0, 7)), Some(false));
        assert_eq!(coordinator.tick(at(1_200), &own(0, 7)), None);
        coordinator.on_heartbeat(at(1_210), NodeId(2), true, heartbeat(0, 7), &own(0, 7));
        assert_eq!(coordinator.tick(at(1_300), &own(0, 7)), Some(true));
    }
}
