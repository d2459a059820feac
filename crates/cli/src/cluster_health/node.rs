//! A member as it is judged: whether it is there, and whom it follows.

use client::wire::{Member, StatusResponse};

/// A member, and what it says of itself.
#[derive(Clone)]
pub(crate) struct NodeHealth {
    pub(crate) member: Member,
    /// Nothing if it does not answer.
    pub(crate) status: Option<StatusResponse>,
    /// One of its addresses, if another member answers there and it does not answer at any.
    pub(crate) misrouted_url: Option<String>,
}

impl NodeHealth {
    /// What people call it.
    pub(crate) fn name(&self) -> String {
        match self.member.name.as_str() {
            "" => format!("the member at {}", self.member.peer_urls.join(",")),
            name => name.to_owned(),
        }
    }

    /// Why it says nothing of itself, if it does not.
    pub(crate) fn silence(&self) -> Option<&'static str> {
        match &self.status {
            Some(_) => None,
            None if self.member.name.is_empty() => Some("has not started"),
            None if self.misrouted_url.is_some() => Some("cannot be asked"),
            None if self.has_no_usable_url() => Some("has not said yet where it serves"),
            None => Some("does not answer"),
        }
    }

    /// The same as a sentence.
    pub(crate) fn trouble(&self) -> Option<String> {
        let silent = format!("{} {}", self.name(), self.silence()?);
        Some(match &self.misrouted_url {
            Some(url) => format!("{silent}: from here, {url} leads to another member"),
            None => silent,
        })
    }

    /// How one whose address leads elsewhere can be asked again. It may well run.
    pub(crate) fn misrouting_hint(&self) -> Option<String> {
        let name = self.name();
        let remedy = "with --advertise-client-urls that lead to it from every machine";
        self.misrouted_url.as_ref().map(|_| format!("start {name} {remedy}"))
    }

    /// Whether nobody has said yet where to ask it, or its address leads elsewhere: it may be well.
    pub(super) fn has_no_usable_url(&self) -> bool {
        self.status.is_none() && (self.member.client_urls.is_empty() || self.misrouted_url.is_some())
    }

    /// Whether it has a vote in `default`. One that was let in gets it after it has started.
    pub(super) fn votes(&self) -> bool {
        let learns =
            self.status.as_ref().map_or(self.member.is_learner, |status| status.is_learner);
        !learns && !self.member.name.is_empty()
    }
}

/// Whom the newest term names, if that one answers.
pub(super) fn leader(nodes: &[NodeHealth]) -> Option<u64> {
    let status = nodes.iter().filter_map(|node| node.status.as_ref());
    let newest =
        status.filter(|status| status.leader != 0).max_by_key(|status| status.raft_term)?;
    let answers = |node: &NodeHealth| node.member.id == newest.leader && node.status.is_some();
    nodes.iter().any(answers).then_some(newest.leader)
}
