//! Checks that the cluster makes progress during faults. While a quorum is healthy and fully
//! connected, it must elect a leader and commit writes within a deadline that is derived from the
//! disk and network latency.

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
    /// For each node, whether its process is running.
    pub runs: Vec<bool>,
    /// For each node, whether it is running, is allowed to vote, and has a working disk.
    pub healthy: Vec<bool>,
    /// The pairs of nodes that can reach each other in both directions.
    pub joined: Links,
    /// The nodes that consider themselves the leader of the default keyspace.
    pub leads: Vec<usize>,
    /// The highest index that any node has applied in the default keyspace.
    pub committed: Index,
    /// Extra time allowed for an election. It covers lagging nodes that must catch up, slow links,
    /// and the kernel timeout of a bulk connection that a firewall has dropped.
    pub transfer: Duration,
}

/// Checks periodic samples of the cluster for stalls.
#[derive(Debug)]
pub struct ProgressChecker {
    limits: ProgressDeadlines,
    voters: Voters,
    healthy: Vec<Option<Time>>,
    joined: BTreeMap<(usize, usize), Time>,
    /// The last time that any node or link failed or recovered.
    changed: Time,
    /// The last time that a leader could reach enough nodes to commit.
    led: Time,
    /// The last time that an entry was committed.
    wrote: Time,
    committed: Index,
    /// The longest transfer time since the last commit. A surviving node may need a whole
    /// checkpoint before it can participate.
    transfer: Duration,
}

impl ProgressChecker {
    /// Creates a checker with no samples.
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

    /// Records a sample. Returns a violation if an election or a commit is overdue.
    pub fn on_sample(&mut self, now: Time, sample: &ClusterSample) -> Option<Violation> {
        self.note(now, sample);
        if now.since(self.led) <= self.limits.lead && now.since(self.wrote) <= self.limits.commit {
            return None;
        }
        let (since, quorum) = self.quorum()?;
        let who: Vec<String> = quorum.iter().map(|node| name(*node)).collect();
        let late = |last: Time, most: Duration, what: &str| {
            // A candidate outside the quorum may fail just before it wins, or return with a higher
            // ballot. Allow one extra election for that, no matter how often it happens.
            let most =
                most + self.transfer + self.changed.since(last.max(since)).min(self.limits.lead);
            let took = now.since(last.max(since));
            let healthy = now.since(since);
            let who = who.join(", ");
            let describe = || {
                format!(
                    "{what} for {took:.1?} (limit {most:.1?}), although {who} were healthy and \
                     connected for {healthy:.1?}"
                )
            };
            (took > most).then(|| Violation::new("progress", describe()))
        };
        let no_leader = late(self.led, self.limits.lead, "there was no leader");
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
            // A leader with a hung disk can still commit, using its followers' disks.
            let there = |node: &usize| sample.runs.get(*node) == Some(&true);
            let near = all.filter(there).filter(|it| *it == leader || joined(leader, *it));
            there(&leader) && is_quorum(&self.voters, &near.collect::<Vec<_>>())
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

    /// Returns the quorum that has been healthy the longest, and the time when it became healthy.
    fn quorum(&self) -> Option<(Time, Vec<usize>)> {
        let nodes = self.healthy.len();
        let sets = (0_u32..1 << nodes)
            .map(|set| (0..nodes).filter(|it| set & (1 << it) != 0).collect::<Vec<_>>());
        let sets = sets.filter(|set| is_quorum(&self.voters, set));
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

fn is_quorum(voters: &Voters, nodes: &[usize]) -> bool {
    voters.is_quorum(|id| nodes.iter().any(|node| voter(*node) == id))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [(usize, usize); 6] = [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)];

    /// Samples three nodes for `seconds`. There is a leader until second `led`, and commits until
    /// second `wrote`. From second 3 onward, the first node is isolated and `healthy` applies.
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
        says(watch(60, 10, 60, [true; 3]), "no leader for 6.0s");
        says(watch(60, 60, 20, [true; 3]), "nothing was committed for 11.0s");
        says(watch(60, 2, 60, [false, true, true]), "n2, n3 were healthy");
        assert_eq!(watch(60, 2, 2, [true, false, true]), None, "no majority is healthy");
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
        assert!(watch(60).is_some_and(|it| it.what.contains("no leader for 18.0s")));
    }

    #[test]
    fn no_leader_is_required_without_a_quorum() {
        let voters = || Voters::majority((0..3).map(voter));
        let watch = |healthy| watch_voters(voters(), 60, 2, 60, healthy, Duration::ZERO);
        assert_eq!(watch([false, false, true]), None);
        assert!(watch([false, true, true]).is_some());
    }
}
