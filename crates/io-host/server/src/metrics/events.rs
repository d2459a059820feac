//! Keeps this node's recent events for operators. Each kind has a code that scripts can match. The texts refer to groups
//! and current members by id.

use crate::os::clock;
use dashboard::report::FailoverRecord;
use node::event::{Failover, FailoverCause, Note, Reason, RepairStep, ReplacementObstacle};
use parking_lot::Mutex;
use proto::trimaranpb::Event;
use std::collections::VecDeque;

/// How many events each queue keeps; older ones are in the log.
const KEPT: usize = 1024;

/// The newest events, in their order. One failure causes thousands of events of shards and links, which would displace
/// their cause and the moves that follow, so each of the three has a queue.
#[derive(Debug, Default)]
pub(crate) struct Events(Mutex<[VecDeque<Event>; 3]>);

impl Events {
    /// Records a note if it is of interest to operators.
    pub(crate) fn note(&self, note: &Note) {
        if let Note::MemberRemoved { node, name } = note {
            // Readers look up the names of current members themselves.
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

    /// The newest ones, in their order.
    pub(crate) fn newest(&self, count: usize) -> Vec<Event> {
        let kept = self.0.lock();
        let mut all: Vec<_> =
            kept.iter().flat_map(|it| it.range(it.len().saturating_sub(count)..)).collect();
        all.sort_by_key(|event| event.at_ms);
        all.split_off(all.len().saturating_sub(count)).into_iter().cloned().collect()
    }
}

/// The newest changes of leader: those of the metadata and of `default`, and those of shards.
#[derive(Debug, Default)]
pub(crate) struct Failovers(Mutex<[VecDeque<FailoverRecord>; 2]>);

impl Failovers {
    /// How many each queue keeps.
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
        FailoverCause::Silent => "silent",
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
            ("leaderless", format!("no leader of {group} is known since term {term}"))
        }
        Note::AwaitsVoters { group, voters, .. } => {
            ("leaderless", format!("{group} has no leader, and waits for {}", list(voters)))
        }
        Note::Link { peer, up: true } => ("connected", format!("connected to {peer}")),
        Note::Link { peer, up: false } => {
            ("disconnected", format!("the connections to {peer} are closed"))
        }
        Note::Members { group, members } => {
            ("members", format!("the replicas of {group} are now {members}"))
        }
        Note::GivenUp { node } => {
            ("given-up", format!("{node} is down and is removed without moving its replicas first"))
        }
        Note::Assigned { group, from, to, leader, why } => {
            let text = if from == to {
                format!("{group} is to be led by {leader}: {}", describe_reason(*why))
            } else {
                format!(
                    "{group} goes from {} to {}: {}",
                    list(from),
                    list(to),
                    describe_reason(*why)
                )
            };
            ("assigned", text)
        }
        Note::Behind { group, from, bytes, .. } => (
            "behind",
            format!("behind in {group}: fetching a checkpoint from {from}, {bytes} bytes"),
        ),
        Note::Installed { group, .. } => {
            ("caught-up", format!("installed the checkpoint of {group}"))
        }
        Note::Unreadable { group, why } => {
            ("unreadable", format!("cannot install a checkpoint of {group}: {why}"))
        }
        Note::DiskFull { why } => ("no-room", format!("the disk is full: {why}")),
        Note::CopyRefused { group, is_reserved: true, .. } => {
            ("no-room", format!("a copy of {group} waits for room that a rebuild has reserved"))
        }
        Note::CopyRefused { group, shortfall, .. } => {
            ("no-room", format!("a copy of {group} needs {}", shortfall.describe(shortfall.node)))
        }
        Note::Alarm { group, keyspace, kind, out_of_memory } => (
            "alarm",
            format!(
                "{keyspace} refuses writes in {group}: {}",
                describe_alarm(*kind, *out_of_memory)
            ),
        ),
        Note::AlarmEnded { group } => ("alarm-ended", format!("{group} takes writes again")),
        Note::ReplicaDiscarded { group } => {
            ("no-room", format!("discarded its replica of {group} to make room for a current copy"))
        }
        Note::DiskHasSpace => ("room", "the disk has free space again".into()),
        Note::DiskStalled { silent_for } => (
            "disk-stalled",
            format!("the disk has not answered for {:.1} s", silent_for.as_secs_f64()),
        ),
        Note::DiskAnswers { lasted } => {
            ("disk-answers", format!("the disk answers again, after {:.1} s", lasted.as_secs_f64()))
        }
        Note::Lagging { peer } => ("lagging", format!("follower {peer} lags by more than 5 s")),
        Note::NonVoting => {
            ("non-voting", "lost its previous disk, and waits to be replaced".into())
        }
        Note::NotReplaced(obstacle) => ("not-replaced", describe_obstacle(*obstacle)),
        Note::RolledBack { why, .. } => ("rolled-back", why.clone()),
        Note::Contradicted { group, peer, index } => (
            "contradicted",
            format!("{peer} has committed other entries of {group} from {index} on"),
        ),
        Note::Diverged { why } => ("diverged", format!("stopped serving: {why}")),
        Note::CheckpointDamaged { file } | Note::ValuesDamaged { file, .. } => {
            ("damaged", format!("{file} cannot be read"))
        }
        Note::ValuesMissing { group } => {
            ("damaged", format!("large values of {group} are missing from the disk"))
        }
        Note::ValuesComplete { group } => {
            ("healed", format!("no large values of {group} are missing any more"))
        }
        Note::ValueUnreadable { group, .. } => {
            ("damaged", format!("a large value of {group} cannot be read"))
        }
        Note::ValueCopiesWritten { files } => {
            ("copied", format!("{files} missing copies of values were written"))
        }
        Note::Rebuild { keyspace, stage } => ("rebuild", format!("{keyspace} {stage}")),
        Note::RemovedMemberActive { node, urls } => (
            "removed-member-active",
            format!(
                "the removed member {node} at {} keeps sending and is ignored; stop it, and revoke its certificate",
                urls.join(",")
            ),
        ),
        Note::Healed => ("healed", "the log was repaired from peers".into()),
        Note::Left => ("left", "no longer leads any group, and may stop".into()),
        Note::VersionRaised(version) => ("upgraded", format!("the cluster version is {version}")),
        Note::Ready => ("ready", "ready to serve".into()),
        Note::MoveStalled { group, obstacle } => {
            ("move-stalled", format!("{group} cannot move: {obstacle}"))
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
        (etcd::AlarmKind::Corrupt, _) => "the alarm CORRUPT is active".into(),
        (etcd::AlarmKind::NoSpace, None) => "it has reached its quota".into(),
        (etcd::AlarmKind::NoSpace, Some(node)) => format!("{node} has reached its memory limit"),
    }
}

pub(crate) fn describe_repair(step: RepairStep) -> (&'static str, String) {
    match step {
        RepairStep::Dead { node, silent_for } => (
            "dead",
            format!(
                "{node} has been down for {} s, so others take over its vote and shards",
                silent_for.as_secs()
            ),
        ),
        RepairStep::Returned(node) => ("returned", format!("{node} is up again")),
        RepairStep::Replaced { old, new } => {
            ("replaced", format!("{old} has returned on an empty disk, and becomes {new}"))
        }
        RepairStep::Vote { from: Some(from), to: Some(to), why } => {
            ("vote", format!("the vote of {from} goes to {to}: {}", describe_reason(why)))
        }
        RepairStep::Vote { from: Some(from), why, .. } if !matches!(why, Reason::Balance) => {
            ("vote", format!("{from} gives up its vote: {}", describe_reason(why)))
        }
        RepairStep::Vote { from: Some(from), .. } => (
            "vote",
            format!(
                "{from} gives up its vote: there are more voters than --voters or the zones allow"
            ),
        ),
        RepairStep::Vote { to, .. } => {
            ("vote", format!("{} gets a vote: one was free", list(to.as_slice())))
        }
        RepairStep::Removed { node, silent_for } => (
            "removed",
            format!(
                "{node} is removed: it has been down for {} s, and has no vote and no shards",
                silent_for.as_secs()
            ),
        ),
        RepairStep::Paused { silent, members } => (
            "paused",
            format!(
                "{silent} of {members} members are silent: nothing is moved or removed until more answer"
            ),
        ),
        RepairStep::Resumed => ("resumed", "more than half of the members answer again".into()),
    }
}

pub(crate) fn describe_obstacle(obstacle: ReplacementObstacle) -> String {
    match obstacle {
        ReplacementObstacle::DuplicateProcess => {
            "another process runs as this member: stop one of them".into()
        }
        ReplacementObstacle::Shard(group) => format!(
            "{group} has no majority without the lost disk: start its other holders, or put the disk back; if they are lost for good: trimaran recover shards KEYSPACE"
        ),
    }
}

pub(crate) fn describe_reason(why: Reason) -> String {
    match why {
        Reason::Dead { node } => format!("{node} is down"),
        Reason::Full { node } => format!("{node} has no room, or its disk has stalled"),
        Reason::Zones => "one zone had too many".into(),
        Reason::Drained { node } => format!("{node} is drained"),
        Reason::Missing => "it was on too few nodes".into(),
        Reason::Balance => "others had less than their share".into(),
    }
}

/// The ids of nodes, separated by spaces.
pub(crate) fn list(nodes: &[base::NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{GroupId, NodeId};

    /// The advice was to delete its keyspace.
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
        events.note(&Note::Dropped { from: NodeId(2), why: "nobody asks about that" });
        let why = Reason::Dead { node: NodeId(2) };
        let from = vec![NodeId(2)];
        let to = vec![NodeId(3)];
        events.note(&Note::Assigned { group: GroupId(5), from, to, leader: NodeId(3), why });
        let all = events.newest(usize::MAX);
        assert_eq!((all.len(), all[0].text.as_str()), (KEPT + 1, "n3 leads g1 in term 2"));
        let last = all.last().map(|it| (it.code.as_str(), it.text.as_str()));
        assert_eq!(last, Some(("assigned", "g5 goes from n2 to n3: n2 is down")));
    }
}
