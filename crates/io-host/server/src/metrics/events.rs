//! Keeps a history of this node's recent events for `trimaran events` and the dashboard.
//!
//! Each kind of event has a stable code that scripts can match on. Messages refer to groups and
//! current members by ID, and the reader substitutes their names. For this to work, a group ID must
//! be followed by a space, a colon, a comma or the end of the message.

use crate::os::clock;
use dashboard::report::FailoverRecord;
use node::event::{AutomaticStep, Failover, FailoverCause, Note, Reason, ReplacementObstacle};
use parking_lot::Mutex;
use proto::trimaranpb::Event;
use std::collections::VecDeque;

/// The number of events kept in each queue. Older events are only available in the log.
const KEPT: usize = 1024;

/// The most recent events, in chronological order.
///
/// A single failure can generate thousands of shard and link events, which would push out both the
/// original cause and the resulting shard moves. To prevent this, node events, moves, and shard and
/// link events each have their own queue.
#[derive(Debug, Default)]
pub(crate) struct Events(Mutex<[VecDeque<Event>; 3]>);

impl Events {
    /// Records an event for the note, if it is relevant to operators.
    pub(crate) fn note(&self, note: &Note) {
        if let Note::MemberRemoved { node, name } = note {
            // Readers can only resolve the IDs of current members, so substitute the removed
            // member's name now.
            let id = node.to_string();
            let mut kept = self.0.lock();
            let named = kept.iter_mut().flatten().filter(|event| event.text.contains(&id));
            named.for_each(|event| event.text = event.text.replace(&id, name));
        }
        let Some((code, text)) = describe(note) else { return };
        let [of_node, of_moves, of_shards] = &mut *self.0.lock();
        let kept = match note {
            Note::Lead { group, .. }
            | Note::AwaitsVoters { group, .. }
            | Note::Members { group, .. }
            | Note::Behind { group, .. }
            | Note::Installed { group, .. }
                if *group > base::GroupId::DEFAULT =>
            {
                of_shards
            }
            Note::Link { .. } => of_shards,
            Note::Assigned { .. } => of_moves,
            _ => of_node,
        };
        if kept.len() == KEPT {
            kept.pop_front();
        }
        kept.push_back(Event { at_ms: clock::wall_ms(), code: code.into(), text });
    }

    /// Returns the `count` most recent events, in chronological order.
    pub(crate) fn newest(&self, count: usize) -> Vec<Event> {
        let kept = self.0.lock();
        let mut all: Vec<_> =
            kept.iter().flat_map(|it| it.range(it.len().saturating_sub(count)..)).collect();
        all.sort_by_key(|event| event.at_ms);
        all.split_off(all.len().saturating_sub(count)).into_iter().cloned().collect()
    }
}

/// The most recent leader changes. The metadata group and `default` share one queue, and all other
/// shards share another.
#[derive(Debug, Default)]
pub(crate) struct Failovers(Mutex<[VecDeque<FailoverRecord>; 2]>);

impl Failovers {
    /// The number of records kept in each queue.
    const KEPT: usize = 200;

    pub(crate) fn record(&self, failover: &Failover) {
        let Failover { group, term, from, to, cause, detected, elected, outage } = *failover;
        let [of_cluster, of_shards] = &mut *self.0.lock();
        let kept = if group > base::GroupId::DEFAULT { of_shards } else { of_cluster };
        if kept.len() == Self::KEPT {
            kept.pop_front();
        }
        kept.push_back(FailoverRecord {
            at_ms: clock::wall_ms(),
            group: group.0,
            term,
            from: from.0,
            to: to.0,
            cause: name_cause(cause).into(),
            detected_us: detected.as_micros() as u64,
            elected_us: elected.as_micros() as u64,
            outage_us: outage.as_micros() as u64,
        });
    }

    pub(crate) fn all(&self) -> Vec<FailoverRecord> {
        self.0.lock().iter().flatten().cloned().collect()
    }
}

pub(crate) const fn name_cause(cause: FailoverCause) -> &'static str {
    match cause {
        FailoverCause::Disconnected => "disconnected",
        FailoverCause::Unresponsive => "silent",
        FailoverCause::Transfer => "transfer",
        FailoverCause::SteppedDown => "stepped-down",
    }
}

#[expect(clippy::too_many_lines, reason = "one arm for each kind of note")]
fn describe(note: &Note) -> Option<(&'static str, String)> {
    Some(match note {
        Note::Lead { group, term, leader: Some(leader) } => {
            ("leader", format!("{leader} leads {group} in term {term}"))
        }
        Note::Lead { group, term, leader: None } => {
            ("leaderless", format!("{group} has had no leader since term {term}"))
        }
        Note::AwaitsVoters { group, voters, .. } => {
            ("leaderless", format!("{group} has no leader and is waiting for {}", list(voters)))
        }
        Note::Link { peer, up: true } => ("connected", format!("connected to {peer}")),
        Note::Link { peer, up: false } => ("disconnected", format!("disconnected from {peer}")),
        Note::Members { group, members } => {
            ("members", format!("the replicas of {group} are now {members}"))
        }
        Note::RemovedWithoutDrain { node } => (
            "given-up",
            format!("{node} is down and is being removed without moving its replicas first"),
        ),
        Note::Assigned { group, from, to, leader, why } => {
            let text = if from == to {
                format!("moving leadership of {group} to {leader}: {}", describe_reason(*why))
            } else {
                format!(
                    "moving {group} from {} to {}: {}",
                    list(from),
                    list(to),
                    describe_reason(*why)
                )
            };
            ("assigned", text)
        }
        Note::Behind { group, from, bytes, .. } => (
            "behind",
            format!("fell behind in {group}, fetching a checkpoint of {bytes} bytes from {from}"),
        ),
        Note::Installed { group, .. } => {
            ("caught-up", format!("installed a checkpoint of {group}"))
        }
        Note::Unreadable { group, why } => {
            ("unreadable", format!("failed to install a checkpoint of {group}: {why}"))
        }
        Note::DiskFull { why } => ("no-room", format!("the disk is full: {why}")),
        Note::CopyRejected { group, is_reserved: true, .. } => (
            "no-room",
            format!("cannot copy {group} yet because the free space is reserved for a rebuild"),
        ),
        Note::CopyRejected { group, shortfall, .. } => {
            ("no-room", format!("a copy of {group} needs {}", shortfall.describe(shortfall.node)))
        }
        Note::Alarm { group, kind, out_of_memory, .. } => (
            "alarm",
            format!("{group} is rejecting writes: {}", describe_alarm(*kind, *out_of_memory)),
        ),
        Note::AlarmEnded { group } => ("alarm-ended", format!("{group} is accepting writes again")),
        Note::ReplicaDiscarded { group } => (
            "no-room",
            format!(
                "discarded the local replica of {group} to free up space for an up-to-date copy"
            ),
        ),
        Note::DiskHasSpace => ("room", "the disk has free space again".into()),
        Note::DiskStalled { unresponsive_for } => (
            "disk-stalled",
            format!("the disk has been unresponsive for {:.1} s", unresponsive_for.as_secs_f64()),
        ),
        Note::DiskStallEnded { lasted } => (
            "disk-answers",
            format!("the disk is responding again after {:.1} s", lasted.as_secs_f64()),
        ),
        Note::Lagging { peer } => {
            ("lagging", format!("follower {peer} is lagging by more than 5 s"))
        }
        Note::NonVoting => (
            "non-voting",
            "this member lost its previous disk and is waiting to be replaced".into(),
        ),
        Note::NotReplaced(obstacle) => ("not-replaced", describe_obstacle(*obstacle)),
        Note::RolledBack { why, .. } => ("rolled-back", why.clone()),
        Note::Contradicted { group, peer, index } => (
            "contradicted",
            format!(
                "{peer} has committed conflicting entries in {group}, starting at index {index}"
            ),
        ),
        Note::Diverged { why } => ("diverged", format!("stopped serving: {why}")),
        Note::CheckpointDamaged { file } | Note::ValuesDamaged { file, .. } => {
            ("damaged", format!("failed to read {file}"))
        }
        Note::ValuesMissing { group } => {
            ("damaged", format!("large values of {group} are missing from the disk"))
        }
        Note::ValuesComplete { group } => {
            ("healed", format!("all large values of {group} are available again"))
        }
        Note::ValueUnreadable { group, .. } => {
            ("damaged", format!("failed to read a large value of {group}"))
        }
        Note::ValueCopiesWritten { files } => {
            ("copied", format!("restored {files} missing copies of large value files"))
        }
        Note::Rebuild { keyspace, stage } => ("rebuild", format!("{keyspace} {stage}")),
        Note::RemovedMemberActive { node, urls } => (
            "removed-member-active",
            format!(
                "ignoring messages from removed member {node} at {}; stop it and revoke its \
                 certificate",
                urls.join(",")
            ),
        ),
        Note::RepairFinished => ("healed", "the log was repaired from peers".into()),
        Note::Left => ("left", "finished transferring leadership, ready to shut down".into()),
        Note::VersionRaised(version) => {
            ("upgraded", format!("the cluster version is now {version}"))
        }
        Note::Ready => ("ready", "ready to serve".into()),
        Note::MoveStalled { group, obstacle } => {
            ("move-stalled", format!("the move of {group} is stalled: {obstacle}"))
        }
        Note::Repair(step) => describe_repair(*step),
        Note::Dropped { .. }
        | Note::Encryption(_)
        | Note::Checkpoint { .. }
        | Note::DefaultLeader(_)
        | Note::KeyspaceLeader { .. }
        | Note::Failover(_)
        | Note::Suspected { .. }
        | Note::FalseAlarm { .. }
        | Note::MemberRemoved { .. } => return None,
    })
}

pub(crate) fn describe_alarm(kind: etcd::AlarmKind, out_of_memory: Option<base::NodeId>) -> String {
    match (kind, out_of_memory) {
        (etcd::AlarmKind::Corrupt, _) => "the CORRUPT alarm is active".into(),
        (etcd::AlarmKind::NoSpace, None) => "the quota has been reached".into(),
        (etcd::AlarmKind::NoSpace, Some(node)) => format!("{node} has reached its memory limit"),
    }
}

pub(crate) fn describe_repair(step: AutomaticStep) -> (&'static str, String) {
    match step {
        AutomaticStep::Dead { node, unresponsive_for } => (
            "dead",
            format!(
                "{node} has been down for {} s, so other members are taking over its vote and \
                 shards",
                unresponsive_for.as_secs()
            ),
        ),
        AutomaticStep::Returned(node) => ("returned", format!("{node} is up again")),
        AutomaticStep::Replaced { old, new } => {
            ("replaced", format!("{old} came back with an empty disk and rejoined as {new}"))
        }
        AutomaticStep::Vote { from: Some(from), to: Some(to), why } => {
            ("vote", format!("{to} replaces {from} as a voter: {}", describe_reason(why)))
        }
        AutomaticStep::Vote { from: Some(from), why, .. } if !matches!(why, Reason::Balance) => {
            ("vote", format!("{from} is no longer a voter: {}", describe_reason(why)))
        }
        AutomaticStep::Vote { from: Some(from), .. } => (
            "vote",
            format!(
                "{from} is no longer a voter: there were more voters than --voters or the zone \
                 layout allows"
            ),
        ),
        AutomaticStep::Vote { to, .. } => {
            ("vote", format!("promoted {} to fill a voter vacancy", list(to.as_slice())))
        }
        AutomaticStep::Removed { node, unresponsive_for } => (
            "removed",
            format!(
                "removed {node}, which has been down for {} s and has no vote or shards",
                unresponsive_for.as_secs()
            ),
        ),
        AutomaticStep::Paused { unresponsive, members } => (
            "paused",
            format!(
                "{unresponsive} of {members} members are unresponsive, so automatic moves and \
                 removals are paused"
            ),
        ),
        AutomaticStep::Resumed => (
            "resumed",
            "more than half of the members are responding again, so automatic moves and \
             removals have resumed"
                .into(),
        ),
    }
}

pub(crate) fn describe_obstacle(obstacle: ReplacementObstacle) -> String {
    match obstacle {
        ReplacementObstacle::DuplicateProcess => {
            "another process is running as this member; stop one of them".into()
        }
        ReplacementObstacle::Shard(group) => format!(
            "{group} has no quorum without the lost disk; start the other members that store \
             it, or restore the disk. If they are permanently lost, run: trimaran recover \
             shards KEYSPACE"
        ),
    }
}

pub(crate) fn describe_reason(why: Reason) -> String {
    match why {
        Reason::Dead { node } => format!("{node} is down"),
        Reason::Full { node } => format!("{node} is out of space or has a stalled disk"),
        Reason::Zones => "rebalancing across zones".into(),
        Reason::Drained { node } => format!("{node} is drained"),
        Reason::Missing => "a replica was missing".into(),
        Reason::Balance => "rebalancing across members".into(),
    }
}

/// Formats node IDs as a space-separated list.
pub(crate) fn list(nodes: &[base::NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{GroupId, NodeId};

    /// Regression test: the hint used to suggest deleting the keyspace.
    #[test]
    fn a_shard_without_a_majority_is_to_be_recovered() {
        let advice = describe_obstacle(ReplacementObstacle::Shard(GroupId(5)));
        assert!(advice.contains("recover shards") && !advice.contains("delete"), "{advice}");
    }

    #[test]
    fn event_log_keeps_the_newest_events_with_their_reasons() {
        let events = Events::default();
        for term in 1..=KEPT as u64 + 1 {
            let leader = Some(NodeId(3));
            events.note(&Note::Lead { group: GroupId(1), term, leader });
        }
        events.note(&Note::Dropped { from: NodeId(2), why: "not shown to operators" });
        let why = Reason::Dead { node: NodeId(2) };
        let from = vec![NodeId(2)];
        let to = vec![NodeId(3)];
        events.note(&Note::Assigned { group: GroupId(5), from, to, leader: NodeId(3), why });
        let all = events.newest(usize::MAX);
        assert_eq!((all.len(), all[0].text.as_str()), (KEPT + 1, "n3 leads g1 in term 2"));
        let last = all.last().map(|it| (it.code.as_str(), it.text.as_str()));
        assert_eq!(last, Some(("assigned", "moving g5 from n2 to n3: n2 is down")));
    }
}
