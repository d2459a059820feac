//! Chooses the next step in shrinking a cluster to a given set of members.
//!
//! An orchestrator knows which members should remain, but not which others exist or whether they
//! can be removed safely. The cluster only rejects a removal that would cost it its quorum right
//! away. That is too weak here: with one of five members down, two removals would each be accepted,
//! and leave a cluster that cannot tolerate another failure. So nothing is removed unless every
//! remaining member is ready to take over.

use crate::address::address_of;
use crate::health::NodeHealth;
use proto::etcdserverpb::Member;

/// The next step towards the desired membership.
pub enum ShrinkStep<'a> {
    /// There are no other members.
    Done,
    /// This member can be removed. Plan the next step afterwards, since health may have changed.
    Remove(&'a NodeHealth),
    /// No member can be removed safely. Each entry describes a remaining member that is not ready.
    Blocked(Vec<String>),
}

/// Returns the next step that shrinks the cluster of `nodes` to the members named in `keep`.
///
/// Members that do not respond are removed first, because that improves fault tolerance. The others
/// are removed in reverse order of `nodes`.
pub fn next_step<'a>(nodes: &'a [NodeHealth], keep: &[String]) -> ShrinkStep<'a> {
    let extra = nodes.iter().filter(|node| !is_kept(&node.member, keep));
    // `max_by_key` returns the last of several equal elements.
    let Some(next) = extra.max_by_key(|node| node.status.is_none()) else {
        return ShrinkStep::Done;
    };
    let mut blockers = Vec::new();
    for name in keep {
        let named: Vec<_> = nodes.iter().filter(|node| has_name(&node.member, name)).collect();
        if named.is_empty() {
            blockers.push(format!("{name} is not a member"));
        }
        blockers.extend(named.into_iter().filter_map(blocker));
    }
    if blockers.is_empty() { ShrinkStep::Remove(next) } else { ShrinkStep::Blocked(blockers) }
}

/// Returns true if `keep` names this member.
pub fn is_kept(member: &Member, keep: &[String]) -> bool {
    keep.iter().any(|name| has_name(member, name))
}

/// A member has no name until it has started. Until then, it is identified by the first label of
/// its host name, which is the pod's name in Kubernetes.
fn has_name(member: &Member, name: &str) -> bool {
    if !member.name.is_empty() {
        return member.name == name;
    }
    member.peer_urls.iter().any(|url| address_of(url).split(['.', ':']).next() == Some(name))
}

/// Returns the reason why a remaining member is not ready to take over, if any.
fn blocker(node: &NodeHealth) -> Option<String> {
    if let Some(trouble) = node.trouble() {
        return Some(trouble);
    }
    let reason = if node.has_diverged() {
        "has diverged from the cluster"
    } else if node.has_no_leader() {
        "has no leader"
    } else if node.has_no_vote() || !(node.votes() || node.member.is_standby) {
        "cannot vote yet"
    } else {
        return None;
    };
    Some(format!("{} {reason}", node.name()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_status::Liveness;
    use proto::etcdserverpb::StatusResponse;

    /// Returns healthy members named `n0`, `n1` and so on.
    fn cluster(count: u64) -> Vec<NodeHealth> {
        let node = |number| NodeHealth {
            member: Member {
                id: number + 1,
                name: format!("n{number}"),
                peer_urls: vec![format!("https://n{number}.peers:2380")],
                client_urls: vec![format!("https://n{number}.peers:2379")],
                ..Member::default()
            },
            status: Some(StatusResponse { leader: 1, ..StatusResponse::default() }),
            misrouted_url: None,
            liveness: Liveness::Heard,
        };
        (0..count).map(node).collect()
    }

    fn stop(node: &mut NodeHealth) {
        node.status = None;
        node.liveness = Liveness::Unresponsive;
    }

    fn step(nodes: &[NodeHealth], keep: &str) -> String {
        let keep: Vec<String> = keep.split(',').map(str::to_owned).collect();
        match next_step(nodes, &keep) {
            ShrinkStep::Done => "done".into(),
            ShrinkStep::Remove(node) => format!("remove {}", node.name()),
            ShrinkStep::Blocked(reasons) => reasons.join("; "),
        }
    }

    #[test]
    fn members_that_are_down_are_removed_first() {
        let mut nodes = cluster(5);
        assert_eq!(step(&nodes, "n0,n1,n2"), "remove n4");
        stop(&mut nodes[3]);
        assert_eq!(step(&nodes, "n0,n1,n2"), "remove n3");
    }

    #[test]
    fn health_does_not_matter_if_there_is_nothing_to_remove() {
        let mut nodes = cluster(3);
        stop(&mut nodes[0]);
        assert_eq!(step(&nodes, "n0,n1,n2,n3"), "done");
    }

    #[test]
    fn every_remaining_member_must_be_ready() {
        let mut nodes = cluster(6);
        stop(&mut nodes[0]);
        nodes[1].status = Some(StatusResponse::default());
        nodes[2].status.as_mut().unwrap().is_learner = true;
        nodes[3].member.is_standby = true;
        assert_eq!(
            step(&nodes, "n0,n1,n2,n3,typo"),
            "n0 is down; n1 has no leader; n2 cannot vote yet; typo is not a member"
        );
    }

    #[test]
    fn a_member_that_has_not_started_is_identified_by_its_host() {
        let mut nodes = cluster(4);
        stop(&mut nodes[3]);
        nodes[3].member.name.clear();
        assert_eq!(step(&nodes, "n0,n1,n2,n3"), "done");
        assert_eq!(step(&nodes, "n0,n1,n2"), "remove the member at https://n3.peers:2380");
    }
}
