//! Describes the health of one member: whether it responds, and which leader it follows.

use crate::address::is_loopback;
use crate::cluster_status::Liveness;
use proto::cause::condition::{MemberCondition, StatusError};
use proto::etcdserverpb::{Member, StatusResponse};

/// A member and the status that it reported.
#[derive(Clone)]
pub struct NodeHealth {
    /// Its entry in the member list.
    pub member: Member,
    /// `None` if it is unreachable.
    pub status: Option<StatusResponse>,
    /// If it is unreachable: one of its URLs at which another member responded.
    pub misrouted_url: Option<String>,
    /// What the other members know of it.
    pub liveness: Liveness,
}

impl NodeHealth {
    /// The display name.
    pub fn name(&self) -> String {
        match self.member.name.as_str() {
            "" => format!("the member at {}", self.member.peer_urls.join(",")),
            name => name.to_owned(),
        }
    }

    /// How a suggested command names it: by its id if a shell would interpret its name.
    pub fn argument(&self) -> String {
        let Member { name, id, .. } = &self.member;
        let is_plain = name.starts_with(char::is_alphanumeric)
            && name.chars().all(|it| it.is_alphanumeric() || "-_.".contains(it));
        if is_plain { name.clone() } else { format!("{id:x}") }
    }

    /// Why it reported no status, if it did not.
    pub fn silence(&self) -> Option<&'static str> {
        match &self.status {
            Some(_) => None,
            None if self.member.name.is_empty() => Some("has not started"),
            None if self.may_run() && !self.member.client_urls.is_empty() => {
                Some("cannot be queried")
            }
            None if self.member.is_offline => Some("is down for maintenance"),
            None if self.member.is_dead => Some("is down, and is being replaced"),
            None if self.misrouted_url.is_some() => Some("cannot be queried"),
            None if self.has_no_usable_url() => Some("has no known client URL"),
            None => Some("is down"),
        }
    }

    /// That reason as a sentence, with the member's name.
    pub fn trouble(&self) -> Option<String> {
        let silent = format!("{} {}", self.name(), self.silence()?);
        Some(match &self.misrouted_url {
            Some(url) => format!("{silent}: from here, {url} leads to another member"),
            None if !self.may_run() => silent,
            None if self.liveness == Liveness::Heard => {
                format!("{silent}, but other members hear it")
            }
            None => format!("{silent}, and it is unknown whether it runs"),
        })
    }

    /// Whether it has started, does not answer the caller, and is not known to be silent for the other members too.
    pub fn may_run(&self) -> bool {
        self.status.is_none() && self.liveness != Liveness::Silent && !self.member.name.is_empty()
    }

    /// The remedy if the fault may be on the way from the caller to this member.
    pub fn access_hint(&self) -> Option<String> {
        let name = self.name();
        if self.misrouted_url.is_some() {
            let remedy = "with --advertise-client-urls that are valid on every machine";
            return Some(format!("start {name} {remedy}"));
        }
        if self.may_run()
            && self.member.client_urls.first().is_some_and(|it| is_loopback(it))
            && self.member.peer_urls.iter().any(|it| !is_loopback(it))
        {
            return Some(format!(
                "ask /readyz on the machine of {name}: it advertises a loopback URL, which other machines cannot reach"
            ));
        }
        let remedy = "or add an address that leads there to --endpoints";
        self.may_run().then(|| format!("check the network from here to {name}, {remedy}"))
    }

    /// Whether it has stopped serving because a majority contradicts its committed writes.
    pub fn has_diverged(&self) -> bool {
        self.reports(MemberCondition::Diverged)
    }

    /// The errors that its status lists. A member that waits at a new address says why, and the symptoms are left out: it
    /// has no leader, and in release 0.2 it checks its new certificate against its old address.
    pub(super) fn error_texts(&self) -> impl Iterator<Item = &str> {
        let all = self.status.iter().flat_map(|status| &status.errors).map(String::as_str);
        let is_move = |text: &str| StatusError::read(text).condition == MemberCondition::AwaitsMove;
        let is_moving = all.clone().any(is_move);
        all.filter(move |text| {
            let is_symptom = matches!(
                StatusError::read(text).condition,
                MemberCondition::NoLeader | MemberCondition::RefusesOwnCertificate
            );
            !(is_moving && is_symptom)
        })
    }

    /// The same errors, parsed.
    pub(crate) fn errors(&self) -> impl Iterator<Item = StatusError<'_>> {
        self.error_texts().map(StatusError::read)
    }

    /// Whether its status lists this condition.
    pub(crate) fn reports(&self, condition: MemberCondition<'_>) -> bool {
        self.errors().any(|error| error.condition == condition)
    }

    /// Its error, if it has no leader because its cluster has yet to admit it. It then lists only the members of its own file.
    pub fn awaited_admission(&self) -> Option<StatusError<'_>> {
        self.errors()
            .find(|it| it.condition == MemberCondition::AwaitsAdmission && self.has_no_leader())
    }

    /// Its error, if it runs at a new address at which its peers have not admitted it. It has no links meanwhile, which
    /// explains all its other symptoms.
    pub(crate) fn awaited_move(&self) -> Option<StatusError<'_>> {
        self.errors().find(|it| it.condition == MemberCondition::AwaitsMove)
    }

    /// Whether it responds and knows no leader.
    pub fn has_no_leader(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.leader == 0)
    }

    /// Whether it reports that it has no vote, because its data directory is new.
    pub fn has_no_vote(&self) -> bool {
        self.reports(MemberCondition::NoVote)
    }

    /// Whether it has no client URL yet, or its URL leads to another member. It may still be healthy.
    pub(super) fn has_no_usable_url(&self) -> bool {
        self.status.is_none()
            && (self.member.client_urls.is_empty() || self.misrouted_url.is_some())
    }

    /// Whether it votes in `default`. An added member gets its vote after it has started.
    pub(super) fn votes(&self) -> bool {
        let learns =
            self.status.as_ref().map_or(self.member.is_learner, |status| status.is_learner);
        !learns && !self.member.is_standby && !self.member.name.is_empty()
    }
}

/// The leader of the highest reported term, if that member responds or others hear it.
pub(super) fn leader(nodes: &[NodeHealth]) -> Option<u64> {
    let newest = newest_with_leader(nodes.iter().filter_map(|node| node.status.as_ref()))?;
    let node = nodes.iter().find(|node| node.member.id == newest.leader)?;
    (node.status.is_some() || node.liveness == Liveness::Heard).then_some(newest.leader)
}

/// The status with the highest term among those that name a leader.
pub fn newest_with_leader<'a>(
    all: impl Iterator<Item = &'a StatusResponse>,
) -> Option<&'a StatusResponse> {
    all.filter(|status| status.leader != 0).max_by_key(|status| status.raft_term)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It blamed release 0.1 for a member that was only starting.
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
