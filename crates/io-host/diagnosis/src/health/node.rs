//! The health of a single member, including whether it is responding and which leader it follows.

use crate::address::is_loopback;
use crate::cluster_status::Liveness;
use proto::cause::condition::{MemberCondition, StatusError};
use proto::etcdserverpb::{Member, StatusResponse};

/// A member and its reported status.
#[derive(Clone)]
pub struct NodeHealth {
    /// The member's entry in the member list.
    pub member: Member,
    /// The member's status, or `None` if it is unreachable.
    pub status: Option<StatusResponse>,
    /// A client URL of this member at which a different member responded. Only set if this member
    /// is unreachable.
    pub misrouted_url: Option<String>,
    /// The member's liveness, as observed by the other members.
    pub liveness: Liveness,
}

impl NodeHealth {
    /// Returns the member's display name.
    pub fn name(&self) -> String {
        match self.member.name.as_str() {
            "" => format!("the member at {}", self.member.peer_urls.join(",")),
            name => name.to_owned(),
        }
    }

    /// Returns the argument that identifies this member in a suggested command. This is the name,
    /// or the ID if the name would need shell quoting.
    pub fn argument(&self) -> String {
        let Member { name, id, .. } = &self.member;
        let is_plain = name.starts_with(char::is_alphanumeric)
            && name.chars().all(|it| it.is_alphanumeric() || "-_.".contains(it));
        if is_plain { name.clone() } else { format!("{id:x}") }
    }

    /// Returns the reason why the member has no status, or `None` if it responded.
    pub fn silence(&self) -> Option<&'static str> {
        match &self.status {
            Some(_) => None,
            None if self.member.name.is_empty() => Some("has not started"),
            None if self.may_run() && !self.member.client_urls.is_empty() => {
                Some("cannot be queried")
            }
            None if self.member.is_offline => Some("is down for maintenance"),
            None if self.member.is_dead => Some("is down and is being replaced"),
            None if self.misrouted_url.is_some() => Some("cannot be queried"),
            None if self.has_no_usable_url() => Some("has no known client URL"),
            None => Some("is down"),
        }
    }

    /// Like [`Self::silence`], but returns a full sentence that includes the member's name.
    pub fn trouble(&self) -> Option<String> {
        let unresponsive = format!("{} {}", self.name(), self.silence()?);
        Some(match &self.misrouted_url {
            Some(url) => {
                format!("{unresponsive}: from this machine, {url} points to another member")
            }
            None if !self.may_run() => unresponsive,
            None if self.liveness == Liveness::Heard => {
                format!("{unresponsive}, but other members can reach it")
            }
            None => format!("{unresponsive}, so its state is unknown"),
        })
    }

    /// Returns true if the member did not respond but may still be running, i.e. it has started at
    /// least once and the other members are not known to have lost contact with it.
    pub fn may_run(&self) -> bool {
        self.status.is_none()
            && self.liveness != Liveness::Unresponsive
            && !self.member.name.is_empty()
    }

    /// Returns a suggested fix if the problem may be the connection from the caller to this member.
    pub fn access_hint(&self) -> Option<String> {
        let name = self.name();
        if self.misrouted_url.is_some() {
            let hint = "with --advertise-client-urls that are reachable from every machine";
            return Some(format!("start {name} {hint}"));
        }
        if self.may_run()
            && self.member.client_urls.first().is_some_and(|it| is_loopback(it))
            && self.member.peer_urls.iter().any(|it| !is_loopback(it))
        {
            return Some(format!(
                "query /readyz on the machine of {name}, because it advertises a loopback URL \
                 that other machines cannot reach"
            ));
        }
        let hint = "or add a reachable address for it to --endpoints";
        self.may_run().then(|| format!("check the network from this machine to {name}, {hint}"))
    }

    /// Returns true if the member has stopped serving because its committed writes conflict with
    /// those of a majority.
    pub fn has_diverged(&self) -> bool {
        self.reports(MemberCondition::Diverged)
    }

    /// Returns the error messages in the member's status.
    ///
    /// If the member is waiting at a new address, errors that are only symptoms of this are
    /// omitted: it has no leader, and in release 0.2 it validates its new certificate against its
    /// old address.
    pub(super) fn error_texts(&self) -> impl Iterator<Item = &str> {
        let all = self.status.iter().flat_map(|status| &status.errors).map(String::as_str);
        let is_move = |text: &str| StatusError::read(text).condition == MemberCondition::AwaitsMove;
        let is_moving = all.clone().any(is_move);
        all.filter(move |text| {
            let is_symptom = matches!(
                StatusError::read(text).condition,
                MemberCondition::NoLeader | MemberCondition::RejectsOwnCertificate
            );
            !(is_moving && is_symptom)
        })
    }

    /// Returns the member's errors in parsed form.
    pub(crate) fn errors(&self) -> impl Iterator<Item = StatusError<'_>> {
        self.error_texts().map(StatusError::read)
    }

    /// Returns true if the member's status includes the given condition.
    pub(crate) fn reports(&self, condition: MemberCondition<'_>) -> bool {
        self.errors().any(|error| error.condition == condition)
    }

    /// Returns the member's error if it has no leader because the cluster has not admitted it yet.
    /// In this state, it only lists the members in its own configuration file.
    pub fn awaited_admission(&self) -> Option<StatusError<'_>> {
        self.errors()
            .find(|it| it.condition == MemberCondition::AwaitsAdmission && self.has_no_leader())
    }

    /// Returns the member's error if it is running at a new address that its peers have not
    /// accepted yet. Until they do, it has no peer connections, which explains any other symptoms.
    pub(crate) fn awaited_move(&self) -> Option<StatusError<'_>> {
        self.errors().find(|it| it.condition == MemberCondition::AwaitsMove)
    }

    /// Returns true if the member responded and has no leader.
    pub fn has_no_leader(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.leader == 0)
    }

    /// Returns true if the member reports that it cannot vote because its data directory is new.
    pub fn has_no_vote(&self) -> bool {
        self.reports(MemberCondition::NoVote)
    }

    /// Returns true if the member has no client URL yet, or if its URL points to another member.
    /// The member may still be healthy.
    pub(super) fn has_no_usable_url(&self) -> bool {
        self.status.is_none()
            && (self.member.client_urls.is_empty() || self.misrouted_url.is_some())
    }

    /// Returns true if the member is a voter in `default`. A newly added member only becomes a
    /// voter after it has started.
    pub(crate) fn votes(&self) -> bool {
        let learns =
            self.status.as_ref().map_or(self.member.is_learner, |status| status.is_learner);
        !learns && !self.member.is_standby && !self.member.name.is_empty()
    }
}

/// Returns the leader of the highest reported term, provided that it responded or that other
/// members are receiving its heartbeats.
pub(super) fn leader(nodes: &[NodeHealth]) -> Option<u64> {
    let newest = newest_with_leader(nodes.iter().filter_map(|node| node.status.as_ref()))?;
    let node = nodes.iter().find(|node| node.member.id == newest.leader)?;
    (node.status.is_some() || node.liveness == Liveness::Heard).then_some(newest.leader)
}

/// Returns the status with the highest term among those that have a leader.
pub fn newest_with_leader<'a>(
    all: impl Iterator<Item = &'a StatusResponse>,
) -> Option<&'a StatusResponse> {
    all.filter(|status| status.leader != 0).max_by_key(|status| status.raft_term)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: the hint blamed release 0.1 when a member was still starting up.
    #[test]
    fn the_hint_for_a_loopback_url_does_not_guess_a_release() {
        let member = Member {
            name: "n2".into(),
            client_urls: vec!["http://127.0.0.1:2379".into()],
            peer_urls: vec!["http://10.0.0.2:2380".into()],
            ..Member::default()
        };
        let node =
            NodeHealth { member, status: None, misrouted_url: None, liveness: Liveness::Unknown };
        let hint = node.access_hint().unwrap();
        assert!(hint.contains("loopback") && !hint.contains("release"), "{hint}");
    }
}
