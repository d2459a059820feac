//! Summarizes cluster health for display in `status` and the dashboard.

use crate::cluster_status::{ClusterStatus, DEFAULT, METADATA};
use crate::health::{ClusterHealth, HealthState, NodeHealth};
use proto::etcdserverpb::{Member, StatusResponse};
use proto::trimaranpb::Keyspace;

/// A member as displayed by `status`, `member list` and the dashboard. Unknown values are `None`.
///
/// Role, health and mode are independent of each other. For example, a voter can be both down and
/// in maintenance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberSummary {
    /// The member's client URLs, in the format accepted by `--endpoints`.
    pub address: String,
    /// The member's role in the cluster.
    pub role: MemberRole,
    /// The member's observed health.
    pub health: MemberHealth,
    /// The mode set by an operator.
    pub mode: MemberMode,
    /// The number of shards stored on or assigned to the member, including `default`.
    pub shards: Option<usize>,
    /// The number of shards that the member leads.
    pub leads: Option<usize>,
    /// The number of log entries in `default` that the member has not applied yet.
    pub behind: Option<u64>,
}

/// A member's role in the metadata group and the `default` keyspace. Leader is not a role, because
/// each shard has its own leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberRole {
    /// A voting member.
    Voter,
    /// A member that stores shards, and is promoted to voter when there is a vacancy.
    Standby,
    /// A member that only replicates the log until an operator promotes it.
    Learner,
}

/// The observed health of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberHealth {
    /// The member is responding and participating in the cluster.
    Up,
    /// The member is responding, but has no leader or cannot vote yet.
    Impaired,
    /// The member has never started, or is also unreachable from the other members.
    Down,
    /// The member is unreachable from the caller, but may be running.
    Unknown,
}

/// The operating mode of a member, as set by an operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberMode {
    /// The default mode. The cluster replaces the member if it stays down.
    Active,
    /// The member keeps its vote and its shards while it is down.
    Maintenance,
    /// The member's shards are being moved to other members.
    Draining,
    /// All shards have been moved off the member.
    Drained,
}

impl MemberRole {
    /// Returns the name used in text and JSON output.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Standby => "standby",
            Self::Learner => "learner",
        }
    }
}

impl MemberHealth {
    /// Returns the name used in text and JSON output.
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
    /// Returns the name used in text and JSON output.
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
    /// Returns the name used in text and JSON output.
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
    /// Returns the headline of `status`, such as `healthy: can tolerate 1 member failure`. Scripts
    /// depend on the leading state word.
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
            (_, 0) if self.may_have_more_spare() => "fault tolerance is unknown",
            (HealthState::Healthy, 0) => "cannot tolerate a member failure",
            (_, 0) => "cannot tolerate another member failure",
            (_, 1) => "can tolerate 1 member failure",
            (_, spare) => &format!("can tolerate {spare} member failures"),
        };
        format!("{}: {meaning}", self.state.word())
    }

    /// Returns the summary of one member.
    pub fn summarize(&self, node: &NodeHealth) -> MemberSummary {
        let Member { id, client_urls, is_standby, is_learner, .. } = &node.member;
        let urls = Vec::from_iter(client_urls.iter().map(|url| url.trim_start_matches("http://")));
        let cluster = self.cluster_status.as_ref();
        // The member list is read first, so it can be older than the group's report. Prefer the
        // report, since the fault tolerance is computed from it.
        let default = cluster.and_then(|it| it.of(DEFAULT));
        let is_standby = *is_standby && default.is_none_or(|held| !held.voters.contains(id));
        let role = match (is_learner, is_standby) {
            (true, _) => MemberRole::Learner,
            (false, true) => MemberRole::Standby,
            (false, false) => MemberRole::Voter,
        };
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

    /// Returns the number of log entries in `default` that the member with this status has not
    /// applied yet.
    pub(crate) fn entries_behind(&self, status: &StatusResponse) -> u64 {
        let all = self.nodes.iter().filter_map(|node| node.status.as_ref());
        all.map(|it| it.raft_index).max().unwrap_or(0).saturating_sub(status.raft_applied_index)
    }
}

impl ClusterStatus {
    /// Returns the names of the given members, sorted and separated by spaces.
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

/// Replaces member IDs in an event message with member names.
pub fn with_names(text: &str, members: &[Member]) -> String {
    let known = members.iter().filter(|member| !member.name.is_empty());
    known.fold(text.to_owned(), |text, member| {
        text.replace(&format!("{:x}", member.id), &member.name)
    })
}

/// Replaces group IDs in an event message, such as `g17`, with keyspace and shard names.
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
        METADATA => return "the metadata group".into(),
        DEFAULT => return "keyspace default".into(),
        _ => {}
    }
    for keyspace in keyspaces {
        if let Some(number) = keyspace.shards.iter().position(|it| it.group == group) {
            return format!("shard {number} of {}", keyspace.name);
        }
    }
    "a former shard".into()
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
            "the metadata group, keyspace default goes shard 1 of orders: a former shard"
        );
    }
}
