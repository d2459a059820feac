//! Decides whether a node may be its member at a new address: the state `Moving`.

use crate::action::StartProblem;
use crate::config::have_host_name;
use crate::context::StartContext;
use crate::message::CopyCheck;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::{NodeId, Time, mutant};
use core::time::Duration;
use model::servers::address_of;
use placement::tolerance::majority;
use proto::cause::condition::AWAITS_MOVE;

/// For how long an answer counts, from the time of its question.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(3);
/// How long a stored address may take to answer.
const SILENCE: Duration = Duration::from_secs(3);
/// Heartbeats that arrive for so long are not those of a process that has ended.
const RUNNING_MAX: Duration = Duration::from_secs(10);

/// What is at an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ProbeResult {
    ThisProcess,
    OtherNode,
    Nothing,
    /// A process with which no TLS handshake succeeds. It may be a member.
    Unverified,
}

/// The last answer of a member.
#[derive(Clone, Debug)]
pub(super) struct PeerResponse {
    pub(super) check: CopyCheck,
    pub(super) asked: Time,
    /// Where it has answered, if it has moved too and waits.
    pub(super) waits_at: Option<String>,
    /// Why it has rejected this node's certificate without looking at the request; empty if it has not.
    pub(super) refusal: String,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) enum MoveDecision {
    Wait,
    Admit,
    /// The node keeps its stored address.
    Stay,
    Refuse(String),
}

/// What a node at a new address has found out.
#[derive(Debug)]
pub(super) struct PendingMove {
    me: NodeId,
    pub(super) urls: Vec<String>,
    began: Time,
    pub(super) probes: BTreeMap<String, ProbeResult>,
    responses: BTreeMap<NodeId, PeerResponse>,
    /// Those of the record, or of a peer that follows a leader.
    pub(super) voters: Vec<NodeId>,
    /// The addresses in the metadata of that peer.
    pub(super) reported_urls: Vec<String>,
    /// Since when some peer hears another process of this member.
    running_since: Option<Time>,
    /// Since when enough voters have no objection.
    proven_since: Option<Time>,
    pub(super) is_confirmed: bool,
}

impl PendingMove {
    pub(super) fn new(cx: &StartContext, me: NodeId, urls: Vec<String>) -> Self {
        Self {
            me,
            urls,
            began: cx.now,
            probes: BTreeMap::new(),
            responses: BTreeMap::new(),
            voters: cx.record.voters(),
            reported_urls: Vec::new(),
            running_since: None,
            proven_since: None,
            is_confirmed: false,
        }
    }

    pub(super) fn on_response(&mut self, peer: NodeId, response: PeerResponse) {
        if self.responses.get(&peer).is_none_or(|it| it.asked <= response.asked) {
            self.responses.insert(peer, response);
        }
    }

    /// The name of a peer with this check.
    fn peer_reporting(&self, cx: &StartContext, check: CopyCheck) -> Option<String> {
        let (id, _) = self.responses.iter().find(|(_, it)| it.check == check)?;
        Some(name_of(cx, *id))
    }

    /// A peer that rejects this node's certificate at any address, and its reason.
    fn rejection(&self, cx: &StartContext) -> Option<(String, &str)> {
        let (id, response) = self.responses.iter().find(|(_, it)| !it.refusal.is_empty())?;
        Some((name_of(cx, *id), &response.refusal))
    }

    fn leads_here(&self, urls: &[String]) -> bool {
        urls.iter().any(|url| self.probes.get(url) == Some(&ProbeResult::ThisProcess))
    }

    pub(super) fn is_contested(&self, now: Time) -> bool {
        self.running_since.is_some_and(|at| now.since(at) >= RUNNING_MAX / 2)
    }

    /// A name may fail for a moment, and nobody has asked for the address of the listener in its place.
    fn keeps_name(&self, cx: &StartContext) -> bool {
        !cx.config.policy.is_advertised
            && cx.record.members.get(&self.me).is_some_and(|it| have_host_name(it.urls()))
    }

    /// Whether the node's own TLS handshake fails at its new address. No link could open there.
    fn lacks_certificate(&self) -> bool {
        self.urls.iter().all(|url| self.probes.get(url) == Some(&ProbeResult::Unverified))
    }

    fn is_taken(&self) -> bool {
        self.urls.iter().any(|url| self.probes.get(url) == Some(&ProbeResult::OtherNode))
    }

    pub(super) fn decide(&mut self, cx: &StartContext) -> MoveDecision {
        let is_late = cx.now.since(self.began) >= SILENCE;
        let are_tried =
            |urls: &[String]| is_late || urls.iter().all(|url| self.probes.contains_key(url));
        let stored = cx.record.members.get(&self.me).map_or(&[][..], |it| it.urls());
        // This permits a restart, but no move: on a cloned machine the member's name leads to the clone.
        let may_stay = self.leads_here(stored);
        if may_stay
            && (!cx.config.policy.is_advertised
                || are_tried(&self.urls) && !self.leads_here(&self.urls))
        {
            return MoveDecision::Stay;
        }
        if let Some(peer) = self.peer_reporting(cx, CopyCheck::Stale) {
            let why = format!("{peer} remembers a later start or write of this member");
            return if are_tried(stored) { MoveDecision::Refuse(why) } else { MoveDecision::Wait };
        }
        let are_all_tried = cx.record.members.values().all(|it| are_tried(it.urls()))
            && are_tried(&Vec::from_iter(cx.contacts()))
            && (is_late
                || cx.lookup.is_some() && are_tried(&Vec::from_iter(cx.seed_urls().cloned())));
        self.responses.retain(|_, it| cx.now.since(it.asked) < ANSWER_AGE_MAX);
        if let Some(peer) = self.peer_reporting(cx, CopyCheck::Running) {
            if cx.now.since(*self.running_since.get_or_insert(cx.now)) >= RUNNING_MAX {
                return MoveDecision::Refuse(format!(
                    "{peer} hears another process of this member"
                ));
            }
            return MoveDecision::Wait;
        }
        self.running_since = None;
        let is_proven =
            !self.keeps_name(cx) && self.unverified(cx).is_none() && self.has_enough_responses();
        // When a partition ends, the voter that knows better may answer just after those that suffice.
        self.proven_since = is_proven.then(|| self.proven_since.unwrap_or(cx.now));
        let is_proven = self
            .proven_since
            .is_some_and(|it| self.missing().is_empty() || cx.now.since(it) >= SILENCE);
        if are_all_tried
            && !self.is_taken()
            && (!may_stay || self.leads_here(&self.urls))
            && self.peer_reporting(cx, CopyCheck::Reserved).is_none()
            && (is_proven || self.is_confirmed && !self.lacks_certificate())
        {
            return MoveDecision::Admit;
        }
        if may_stay && is_late && self.proven_since.is_none() {
            MoveDecision::Stay
        } else {
            MoveDecision::Wait
        }
    }

    /// A stored address at which an original may run, while only copies may have answered.
    fn unverified<'a>(&self, cx: &'a StartContext) -> Option<&'a String> {
        if cx.record.members.len() == 1 || self.responses.values().any(|it| it.waits_at.is_none()) {
            return None;
        }
        let new = || self.responses.values().flat_map(|it| &it.waits_at).chain(&self.urls);
        cx.record.members.values().flat_map(|it| it.urls()).find(|url| {
            self.probes.get(*url) == Some(&ProbeResult::Unverified)
                && !new().any(|it| address_of(it) == address_of(url))
        })
    }

    /// The other voters that have not agreed to the move.
    fn missing(&self) -> Vec<NodeId> {
        let agrees =
            |it: &PeerResponse| matches!(it.check, CopyCheck::NoObjection | CopyCheck::Expected);
        let others = self.voters.iter().copied().filter(|id| *id != self.me);
        others.filter(|id| !self.responses.get(id).is_some_and(agrees)).collect()
    }

    fn has_enough_responses(&self) -> bool {
        let missing = self.missing();
        let own = usize::from(self.voters.contains(&self.me));
        let is_majority = |others: usize| own + others >= majority(self.voters.len());
        if missing.is_empty() || !is_majority(missing.len()) {
            return true;
        }
        let vouches = |it: &&PeerResponse| match it.check {
            CopyCheck::Expected => true,
            CopyCheck::NoObjection => mutant!(MoveAdmittedOnSilence, false, true),
            _ => false,
        };
        is_majority(
            self.voters.iter().filter_map(|id| self.responses.get(id)).filter(vouches).count(),
        )
    }

    /// Why the node still waits, once that is unusual.
    pub(super) fn problem(&self, cx: &StartContext, may_vote: bool) -> Option<StartProblem> {
        let is_about_to_serve = self.proven_since.is_some_and(|it| cx.now.since(it) <= SILENCE);
        if cx.now.since(self.began) <= SILENCE || is_about_to_serve {
            return None;
        }
        let urls = self.urls.join(",");
        let mut remedy = format!(
            "trimaran --endpoints {} member update {:016x} --peer-urls {urls}",
            cx.config.endpoint, self.me.0
        );
        let why = if self.is_taken() {
            remedy = "correct the address that this member advertises".into();
            "another node answers there".into()
        } else if self.keeps_name(cx) {
            remedy = format!(
                "make that name lead here, or restart it with --initial-advertise-peer-urls {urls}, and with that URL in --initial-cluster if you set it"
            );
            "the host name in its peer URL does not lead to it".into()
        } else if self.lacks_certificate() {
            remedy = "give it a certificate for that address".into();
            "its own TLS handshake there fails".into()
        } else if let Some(peer) = self
            .peer_reporting(cx, CopyCheck::Running)
            .or_else(|| self.peer_reporting(cx, CopyCheck::Reserved))
        {
            remedy = "stop one of the two".into();
            format!("{peer} knows of another process of this member")
        } else if let Some((peer, refusal)) = self.rejection(cx) {
            remedy = format!("give it a certificate that {peer} accepts");
            format!("{peer} rejects it because {refusal}")
        } else if let Some(peer) = self.peer_reporting(cx, CopyCheck::Untrusted) {
            remedy = format!(
                "run at another member: trimaran member update {:016x} --peer-urls {urls}; if the others have no quorum, \
                 restart them with {urls} for this member in their --initial-cluster, zoo.cfg or retry_join",
                self.me.0
            );
            format!("its certificate is valid there, but {peer} still knows it by its old address")
        } else if let Some(peer) = self.peer_reporting(cx, CopyCheck::OldRelease) {
            remedy = format!(
                "its old address; or, if the others have a quorum, run there: trimaran member update {:x} --peer-urls {urls}",
                self.me.0
            );
            format!("{peer} runs release 0.1")
        } else if !may_vote {
            remedy = format!(
                "start the other members; if it still waits, run at one of them: trimaran member update {:x} --peer-urls {urls}; then start this node with an empty directory",
                self.me.0
            );
            "it has moved before it had got its vote".into()
        } else {
            let missing =
                Vec::from_iter(self.missing().into_iter().map(|id| name_of(cx, id))).join(", ");
            let doubt = match self.unverified(cx) {
                Some(url) => format!(
                    "the TLS handshake with {url} fails: either that member does not trust this one's certificate, or a process with other certificates runs there"
                ),
                None => {
                    format!(
                        "it needs the word of {missing} that its directory is no outdated copy. If they have moved too, name their new addresses in its configuration"
                    )
                }
            };
            format!(
                "{doubt}. If nothing helps, and this is the member's only and newest directory, confirm the move on its machine, without a login"
            )
        };
        Some(StartProblem {
            what: format!("{AWAITS_MOVE} {urls}, and does not serve yet: {why}"),
            remedy,
        })
    }
}

fn name_of(cx: &StartContext, node: NodeId) -> String {
    cx.record.members.get(&node).map_or_else(|| format!("{:x}", node.0), |it| it.name.clone())
}
