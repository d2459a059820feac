//! Says in words and counts what `status` and the dashboard show of a cluster's health.

use crate::cluster_status::{ClusterStatus, DEFAULT, METADATA};
use crate::health::{ClusterHealth, HealthState, NodeHealth};
use proto::etcdserverpb::{Member, StatusResponse};
use proto::trimaranpb::Keyspace;

/// One member, as `status`, `member list` and the dashboard show it. What is not known is `None`.
///
/// Role, health and mode are independent: a voter can be down and in maintenance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberSummary {
    /// Its client URLs in the form that `--endpoints` accepts.
    pub address: String,
    /// Its part in the cluster.
    pub role: MemberRole,
    /// What can be observed of it.
    pub health: MemberHealth,
    /// What an operator has asked for.
    pub mode: MemberMode,
    /// The shards that it holds or is assigned, with that of `default`.
    pub shards: Option<usize>,
    /// The shards that it leads.
    pub leads: Option<usize>,
    /// The entries of `default` that it has yet to apply.
    pub behind: Option<u64>,
}

/// A member's part in the metadata group and in `default`. Leadership is not a role, because each shard has its own leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberRole {
    /// It votes.
    Voter,
    /// It holds shards, and gets a vote when one is free.
    Standby,
    /// It only replicates, until an operator promotes it.
    Learner,
}

/// What can be observed of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberHealth {
    /// It responds, and takes part in the cluster.
    Up,
    /// It responds, but has no leader or cannot vote yet.
    Impaired,
    /// It has never started, or the other members cannot reach it either.
    Down,
    /// The caller cannot reach it, but it may be running.
    Unknown,
}

/// What an operator has asked of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberMode {
    /// Nothing: the cluster replaces it if it stays down.
    Active,
    /// It keeps its vote and its shards while it is down.
    Maintenance,
    /// It is to hold no shards, and still has some.
    Draining,
    /// It holds no shards.
    Drained,
}

impl MemberRole {
    /// Its name in output for people and for scripts.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Standby => "standby",
            Self::Learner => "learner",
        }
    }
}

impl MemberHealth {
    /// Its name in output for people and for scripts.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Impaired => "impaired",
            Self::Down => "down",
            Self::Unknown => "unknown",
        }
    }

    fn of(node: &NodeHealth) -> Self {
        let has_errors = node.has_no_leader() || node.has_no_vote() || node.has_diverged();
        match &node.status {
            Some(_) if has_errors => Self::Impaired,
            Some(_) => Self::Up,
            None if node.may_run() => Self::Unknown,
            None => Self::Down,
        }
    }
}

impl MemberMode {
    /// Its name in output for people and for scripts.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Maintenance => "maintenance",
            Self::Draining => "draining",
            Self::Drained => "drained",
        }
    }

    fn of(member: &Member, cluster: Option<&ClusterStatus>) -> Self {
        match cluster.filter(|it| it.drained.contains(&member.id)) {
            Some(cluster) if cluster.shards_at(member.id) > 0 => Self::Draining,
            Some(_) => Self::Drained,
            None if member.is_offline => Self::Maintenance,
            None => Self::Active,
        }
    }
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
    pub fn summarize(&self, node: &NodeHealth) -> MemberSummary {
        let Member { id, client_urls, is_standby, is_learner, .. } = &node.member;
        let urls = Vec::from_iter(client_urls.iter().map(|url| url.trim_start_matches("http://")));
        let role = match (is_learner, is_standby) {
            (true, _) => MemberRole::Learner,
            (false, true) => MemberRole::Standby,
            (false, false) => MemberRole::Voter,
        };
        let cluster = self.cluster_status.as_ref();
        let status = node.status.as_ref();
        MemberSummary {
            address: urls.join(","),
            role,
            health: MemberHealth::of(node),
            mode: MemberMode::of(&node.member, cluster),
            shards: cluster.map(|it| it.shards_at(*id) + usize::from(!is_standby)),
            leads: status
                .and(cluster)
                .map(|it| it.led_by(*id) + usize::from(self.leader() == Some(*id))),
            behind: status.filter(|_| !is_standby).map(|it| self.entries_behind(it)),
        }
    }

    /// The entries of `default` that the member with this status has yet to apply.
    pub(crate) fn entries_behind(&self, status: &StatusResponse) -> u64 {
        let all = self.nodes.iter().filter_map(|node| node.status.as_ref());
        all.map(|it| it.raft_index).max().unwrap_or(0).saturating_sub(status.raft_applied_index)
    }
}

impl ClusterStatus {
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

/// Replaces the groups in the text of an event, such as `g17`, with what they hold.
pub fn with_shard_names(text: &str, keyspaces: &[Keyspace]) -> String {
    let named = |word: &str| {
        let bare = word.trim_end_matches([':', ',', ' ']);
        let group = bare.strip_prefix('g')?.parse().ok()?;
        Some(word.replacen(bare, &group_name(group, keyspaces), 1))
    };
    text.split_inclusive(' ').map(|word| named(word).unwrap_or_else(|| word.into())).collect()
}

fn group_name(group: u64, keyspaces: &[Keyspace]) -> String {
    match group {
        METADATA => return "the metadata".into(),
        DEFAULT => return "default".into(),
        _ => {}
    }
    for keyspace in keyspaces {
        if let Some(number) = keyspace.shards.iter().position(|it| it.group == group) {
            return format!("shard {number} of {}", keyspace.name);
        }
    }
    "a shard that is no longer listed".into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::trimaranpb::Shard;

    #[test]
    fn events_name_shards_and_not_groups() {
        let shards = [16, 17].map(|group| Shard { group, ..Shard::default() }).into();
        let orders = Keyspace { name: "orders".into(), shards, ..Keyspace::default() };
        assert_eq!(
            with_shard_names("g0, g1 goes g17: g170", &[orders]),
            "the metadata, default goes shard 1 of orders: a shard that is no longer listed"
        );
    }
}
