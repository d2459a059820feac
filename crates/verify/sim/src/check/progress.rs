//! Checks progress during faults. While a quorum is healthy and fully connected, it must elect a leader and commit
//! writes within a bound derived from disk and network latency.

use crate::hardware::net::Links;
use crate::params::ProgressDeadlines;
use crate::params::quorums::voter;
use crate::record::{Violation, name};
use base::{Index, Time};
use consensus::quorum::Voters;
use core::time::Duration;
use std::collections::BTreeMap;

/// The observable state of a cluster at one moment.
#[derive(Clone, Debug, Default)]
pub struct ClusterSample {
    /// By node: it runs.
    pub runs: Vec<bool>,
    /// By node: it runs, may vote, and its disk works.
    pub healthy: Vec<bool>,
    /// Which nodes reach each other, in both directions.
    pub joined: Links,
    /// The nodes that consider themselves leader of the keyspace.
    pub leads: Vec<usize>,
    /// The last entry of the keyspace that any node has applied.
    pub committed: Index,
    /// Extra time allowed for an election: for nodes to catch up, for slowed round trips, and for the kernel to time
    /// out a bulk connection that a firewall has dropped.
    pub transfer: Duration,
}

/// Checks periodic samples of the cluster for stalls.
#[derive(Debug)]
pub struct ProgressChecker {
    limits: ProgressDeadlines,
    voters: Voters,
    healthy: Vec<Option<Time>>,
    joined: BTreeMap<(usize, usize), Time>,
    /// When any node or link last failed or came back.
    changed: Time,
    /// When a leader was last seen that reached enough others to commit.
    led: Time,
    /// When something was last committed.
    wrote: Time,
    committed: Index,
    /// The longest transfer that was needed since something was last committed: a survivor may have to get a
    /// whole checkpoint before it can take part.
    transfer: Duration,
}

impl ProgressChecker {
    /// Nothing was seen yet.
    #[must_use]
    pub fn new(limits: ProgressDeadlines, voters: Voters) -> Self {
        let healthy = Vec::new();
        let joined = BTreeMap::new();
        let committed = Index::ZERO;
        let led = Time::ZERO;
        let wrote = Time::ZERO;
        let transfer = Duration::ZERO;
        Self {
            limits,
            voters,
            healthy,
            joined,
            changed: Time::ZERO,
            led,
            wrote,
            committed,
            transfer,
        }
    }

    /// Records a sample, and reports an overdue election or commit.
    pub fn on_sample(&mut self, now: Time, sample: &ClusterSample) -> Option<Violation> {
        self.note(now, sample);
        if now.since(self.led) <= self.limits.lead && now.since(self.wrote) <= self.limits.commit {
            return None;
        }
        let (since, quorum) = self.quorum()?;
        let who: Vec<String> = quorum.iter().map(|node| name(*node)).collect();
        let late = |last: Time, most: Duration, what: &str| {
            // A candidate outside the quorum may fail just before it wins, or come back with a higher ballot. That
            // excuses one election, however often it happens.
            let most =
                most + self.transfer + self.changed.since(last.max(since)).min(self.limits.lead);
            let took = now.since(last.max(since));
            let healthy = now.since(since);
            let who = who.join(", ");
            let describe = || {
                format!(
                    "{what} for {took:.1?}, more than {most:.1?}, though {who} were well and reached each other for {healthy:.1?}"
                )
            };
            (took > most).then(|| Violation::new("progress", describe()))
        };
        let no_leader = late(self.led, self.limits.lead, "nobody led");
        no_leader.or_else(|| late(self.wrote, self.limits.commit, "nothing was committed"))
    }

    fn note(&mut self, now: Time, sample: &ClusterSample) {
        self.healthy.resize(sample.healthy.len(), None);
        for (since, healthy) in self.healthy.iter_mut().zip(&sample.healthy) {
            if since.is_some() != *healthy {
                self.changed = now;
            }
            *since = healthy.then(|| since.unwrap_or(now));
        }
        let joined = |one, other| sample.joined.has(one, other) && sample.joined.has(other, one);
        for one in 0..sample.healthy.len() {
            for other in 0..one {
                if joined(one, other) != self.joined.contains_key(&(other, one)) {
                    self.changed = now;
                }
                if joined(one, other) {
                    self.joined.entry((other, one)).or_insert(now);
                } else {
                    self.joined.remove(&(other, one));
                }
            }
        }
        let reaches = |leader: usize| {
            let all = 0..sample.healthy.len();
            // A leader whose disk hangs can go on with the disks of the others.
            let there = |node: &usize| sample.runs.get(*node) == Some(&true);
            let near = all.filter(there).filter(|it| *it == leader || joined(leader, *it));
            there(&leader) && are_enough(&self.voters, &near.collect::<Vec<_>>())
        };
        if sample.leads.iter().any(|leader| reaches(*leader)) {
            self.led = now;
        }
        self.transfer = self.transfer.max(sample.transfer);
        if sample.committed > self.committed {
            self.committed = sample.committed;
            self.wrote = now;
            self.transfer = sample.transfer;
        }
    }

    /// The quorum that has been healthy the longest, and since when.
    fn quorum(&self) -> Option<(Time, Vec<usize>)> {
        let nodes = self.healthy.len();
        let sets = (0_u32..1 << nodes)
            .map(|set| (0..nodes).filter(|it| set & (1 << it) != 0).collect::<Vec<_>>());
        let sets = sets.filter(|set| are_enough(&self.voters, set));
        sets.filter_map(|set| Some((self.since(&set)?, set))).min_by_key(|(since, _)| *since)
    }

    fn since(&self, set: &[usize]) -> Option<Time> {
        let mut since = Time::ZERO;
        for (place, node) in set.iter().enumerate() {
            since = since.max((*self.healthy.get(*node)?)?);
            for other in set.iter().take(place) {
                since = since.max(*self.joined.get(&(*other, *node))?);
            }
        }
        Some(since)
    }
}

fn are_enough(voters: &Voters, nodes: &[usize]) -> bool {
    voters.are_enough(|id| nodes.iter().any(|node| voter(*node) == id))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [(usize, usize); 6] = [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)];

    /// Three nodes for so many seconds, of which one leads and something is committed as long as said; the first
    /// one is cut off, or its disk hangs, from the third second on.
    fn watch(seconds: u64, led: u64, wrote: u64, healthy: [bool; 3]) -> Option<Violation> {
        let voters = Voters::majority((0..3).map(voter));
        watch_voters(voters, seconds, led, wrote, healthy, Duration::ZERO)
    }

    fn watch_voters(
        voters: Voters,
        seconds: u64,
        led: u64,
        wrote: u64,
        healthy: [bool; 3],
        transfer: Duration,
    ) -> Option<Violation> {
        let limit = Duration::from_secs(5);
        let mut monitor =
            ProgressChecker::new(ProgressDeadlines { lead: limit, commit: limit * 2 }, voters);
        (0..seconds).find_map(|second| {
            let joined = ALL.iter().filter(|(one, other)| second < 3 || *one > 0 && *other > 0);
            let sample = ClusterSample {
                runs: vec![true; 3],
                healthy: if second < 3 { vec![true; 3] } else { healthy.to_vec() },
                joined: joined
                    .fold(Links::default(), |links, (one, other)| links.and(*one, *other)),
                leads: if second < 3 { vec![0] } else { vec![0, 1] }
                    .into_iter()
                    .filter(|_| second < led)
                    .collect(),
                committed: Index(second.min(wrote)),
                transfer: if second < 20 { transfer } else { Duration::ZERO },
            };
            monitor.on_sample(Time::ZERO + Duration::from_secs(second), &sample)
        })
    }

    #[test]
    fn healthy_majority_without_a_leader_or_commits_is_detected() {
        let says = |found: Option<Violation>, what: &str| {
            assert!(found.is_some_and(|it| it.what.contains(what)), "{what}");
        };
        assert_eq!(watch(60, 60, 60, [true; 3]), None);
        says(watch(60, 10, 60, [true; 3]), "nobody led for 6.0s");
        says(watch(60, 60, 20, [true; 3]), "nothing was committed for 11.0s");
        says(watch(60, 2, 60, [false, true, true]), "n2, n3 were well");
        assert_eq!(watch(60, 2, 2, [true, false, true]), None, "no majority is well");
    }

    #[test]
    fn flapping_node_extends_the_election_deadline_only_once() {
        let lead = Duration::from_secs(5);
        let mut monitor = ProgressChecker::new(
            ProgressDeadlines { lead, commit: lead * 2 },
            Voters::majority((0..3).map(voter)),
        );
        let joined =
            ALL.iter().fold(Links::default(), |links, (one, other)| links.and(*one, *other));
        let found = (0..60).find(|second| {
            let sample = ClusterSample {
                healthy: vec![second % 2 == 0, true, true],
                joined,
                ..ClusterSample::default()
            };
            monitor.on_sample(Time::ZERO + Duration::from_secs(*second), &sample).is_some()
        });
        assert_eq!(found, Some(11));
    }

    #[test]
    fn a_checkpoint_transfer_extends_the_deadline_by_its_duration() {
        let voters = || Voters::majority((0..3).map(voter));
        let watch = |seconds| {
            let transfer = Duration::from_secs(12);
            watch_voters(voters(), seconds, 10, 10, [true; 3], transfer)
        };
        assert_eq!(watch(27), None);
        assert!(watch(60).is_some_and(|it| it.what.contains("nobody led for 18.0s")));
    }

    #[test]
    fn no_leader_is_required_without_a_quorum() {
        let voters = || Voters::majority((0..3).map(voter));
        let watch = |healthy| watch_voters(voters(), 60, 2, 60, healthy, Duration::ZERO);
        assert_eq!(watch([false, false, true]), None);
        assert!(watch([false, true, true]).is_some());
    }
}
