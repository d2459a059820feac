//! Says in words and counts what `status` and the dashboard show of a cluster's health.

use crate::cluster_status::{ClusterStatus, Liveness};
use crate::health::{ClusterHealth, HealthState, NodeHealth};
use proto::etcdserverpb::{Member, StatusResponse};

/// One member in the table of `status`. What is not known is `None`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeSummary {
    /// Its client URLs in the form that `--endpoints` accepts.
    pub address: String,
    /// Its role, such as `follower, draining`, or why it does not respond.
    pub state: String,
    /// The shards that it holds or is assigned, with that of `default`.
    pub shards: Option<usize>,
    /// The shards that it leads.
    pub leads: Option<usize>,
    /// The entries of `default` that it has yet to apply.
    pub behind: Option<u64>,
}

impl HealthState {
    /// Its name in output for people and for scripts.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unknown => "unknown",
            Self::ReadOnly => "read-only",
            Self::NoLeader => "no leader",
            Self::NoQuorum => "no quorum",
            Self::Split => "split",
        }
    }
}

impl ClusterHealth {
    /// The state and what it means, such as `healthy: any one node can be lost`.
    pub fn sentence(&self) -> String {
        let meaning = match (self.state, self.spare) {
            (HealthState::Unknown, _) => &match &self.cut_off {
                Some(cut_off) => format!(
                    "{}, so the state of the rest of the cluster cannot be determined",
                    cut_off.subject()
                ),
                None => "cannot determine whether all keys can be written".to_owned(),
            },
            (HealthState::Split, _) => "clients may write to different clusters",
            (state, _) if state > HealthState::Unknown => "some or all keys cannot be written",
            (_, 0) if self.may_have_more_spare() => "it is unknown whether a node can be lost",
            (_, 0) => "no node can be lost",
            (_, 1) => "any one node can be lost",
            (_, spare) => &format!("any {spare} nodes can be lost"),
        };
        format!("{}: {meaning}", self.state.word())
    }

    /// Describes one of its members.
    pub fn summarize(&self, node: &NodeHealth) -> NodeSummary {
        let Member { id, client_urls, is_standby, .. } = &node.member;
        let address =
            Vec::from_iter(client_urls.iter().map(|url| url.trim_start_matches("http://")))
                .join(",");
        let Some(status) = &node.status else {
            let state = node.silence().unwrap_or_default().trim_start_matches("is ").to_owned();
            return NodeSummary { address, state, shards: None, leads: None, behind: None };
        };
        let cluster = self.cluster_status.as_ref();
        NodeSummary {
            address,
            state: self.role(node),
            shards: cluster.map(|it| it.shards_at(*id) + usize::from(!is_standby)),
            leads: cluster.map(|it| it.led_by(*id) + usize::from(self.leader() == Some(*id))),
            behind: (!is_standby).then(|| self.entries_behind(status)),
        }
    }

    /// The entries of `default` that the member with this status has yet to apply.
    pub(crate) fn entries_behind(&self, status: &StatusResponse) -> u64 {
        let all = self.nodes.iter().filter_map(|node| node.status.as_ref());
        all.map(|it| it.raft_index).max().unwrap_or(0).saturating_sub(status.raft_applied_index)
    }

    fn role(&self, node: &NodeHealth) -> String {
        let id = node.member.id;
        let role = match self.leader() {
            _ if node.member.is_learner => "learner",
            _ if node.has_no_vote() => "non-voting",
            _ if node.has_no_leader() => "no leader",
            _ if node.member.is_standby => "standby",
            Some(leader) if leader == id => "leader",
            _ => "follower",
        };
        let mut words = vec![role];
        words.extend(self.cluster_status.as_ref().and_then(|it| it.drain_state(id)));
        words.extend(node.member.is_offline.then_some("offline"));
        words.join(", ")
    }
}

impl ClusterStatus {
    /// Whether a member can hold shards, or why not.
    pub fn member_state(&self, member: &Member) -> &'static str {
        match self.liveness(member) {
            _ if member.is_dead => "dead",
            _ if member.is_offline => "offline",
            _ if member.name.is_empty() => "not started",
            _ if self.has_reported(member.id) => self.drain_state(member.id).unwrap_or("active"),
            Liveness::Silent => "unreachable",
            Liveness::Heard | Liveness::Unknown => "cannot be queried",
        }
    }

    fn drain_state(&self, id: u64) -> Option<&'static str> {
        let state = if self.shards_at(id) == 0 { "drained" } else { "draining" };
        self.drained.contains(&id).then_some(state)
    }

    /// The names of these members, sorted and separated by spaces.
    pub fn names(&self, ids: &[u64]) -> String {
        let mut names: Vec<String> = ids.iter().map(|id| self.name(*id)).collect();
        names.sort();
        names.join(" ")
    }
}

/// Sorts members by name, with `n2` before `n10`.
pub fn sort_members(members: &mut [Member]) {
    members.sort_by(|a, b| (a.name.len(), &a.name).cmp(&(b.name.len(), &b.name)));
}

/// Replaces the ids of members in the text of an event with their names.
pub fn with_names(text: &str, members: &[Member]) -> String {
    let known = members.iter().filter(|member| !member.name.is_empty());
    known.fold(text.to_owned(), |text, member| {
        text.replace(&format!("{:x}", member.id), &member.name)
    })
}
