//! Decides whether a member may run at a new address. This implements the `Moving` state.
//!
//! The danger is a stale copy of a data directory. If A and B commit a write, and a lagging C then
//! elects a leader together with an older copy of B, the write is lost. A node at a new address
//! therefore stays fenced until it has heard from enough voters that one of them would know if its
//! directory were stale.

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

/// How long a response remains valid, measured from when the query was sent.
const RESPONSE_AGE_MAX: Duration = Duration::from_secs(3);
/// How long to wait for a response from a known address.
const SILENCE: Duration = Duration::from_secs(3);
/// If a peer keeps receiving heartbeats for this long, the process that sends them must still be
/// running.
const RUNNING_MAX: Duration = Duration::from_secs(10);

/// The result of probing an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ProbeResult {
    ThisProcess,
    OtherNode,
    Nothing,
    /// A process is listening, but the TLS handshake fails. It may be a member.
    Unverified,
}

/// The latest response from a member.
#[derive(Clone, Debug)]
pub(super) struct PeerResponse {
    pub(super) check: CopyCheck,
    pub(super) requested: Time,
    /// The URL at which the member responded, if it has also moved and is waiting to be admitted.
    pub(super) waits_at: Option<String>,
    /// The reason why the member rejected this node's certificate without processing the query.
    /// Empty if it accepted the certificate.
    pub(super) rejection: String,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) enum MoveDecision {
    Wait,
    Admit,
    /// The node keeps its stored address.
    Stay,
    Reject(String),
}

/// The evidence that a node at a new address has gathered so far.
#[derive(Debug)]
pub(super) struct PendingMove {
    me: NodeId,
    pub(super) urls: Vec<String>,
    began: Time,
    pub(super) probes: BTreeMap<String, ProbeResult>,
    responses: BTreeMap<NodeId, PeerResponse>,
    /// The voters according to the record, or according to a peer that is following a leader.
    pub(super) voters: Vec<NodeId>,
    /// The member addresses reported by the peer that supplied `voters`.
    pub(super) reported_urls: Vec<String>,
    /// The time since which some peer has been receiving heartbeats from another process for this
    /// member.
    running_since: Option<Time>,
    /// The time since which enough voters have had no objection.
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
        if self.responses.get(&peer).is_none_or(|it| it.requested <= response.requested) {
            self.responses.insert(peer, response);
        }
    }

    /// Returns the name of a peer that responded with the given verdict.
    fn peer_reporting(&self, cx: &StartContext, check: CopyCheck) -> Option<String> {
        let (id, _) = self.responses.iter().find(|(_, it)| it.check == check)?;
        Some(name_of(cx, *id))
    }

    /// Returns the name of a peer that rejects this node's certificate regardless of the address,
    /// along with its reason.
    fn rejection(&self, cx: &StartContext) -> Option<(String, &str)> {
        let (id, response) = self.responses.iter().find(|(_, it)| !it.rejection.is_empty())?;
        Some((name_of(cx, *id), &response.rejection))
    }

    fn reaches_this_process(&self, urls: &[String]) -> bool {
        urls.iter().any(|url| self.probes.get(url) == Some(&ProbeResult::ThisProcess))
    }

    pub(super) fn is_contested(&self, now: Time) -> bool {
        self.running_since.is_some_and(|at| now.since(at) >= RUNNING_MAX / 2)
    }

    /// Returns true if the stored URL has a host name that must not be replaced. Name resolution
    /// may only be failing temporarily, and the operator has not explicitly advertised the listen
    /// address instead.
    fn keeps_name(&self, cx: &StartContext) -> bool {
        !cx.config.policy.is_advertised
            && cx.record.members.get(&self.me).is_some_and(|it| have_host_name(it.urls()))
    }

    /// Returns true if the node's TLS handshake with itself fails at the new address, in which case
    /// no peer could connect there either.
    fn is_missing_certificate(&self) -> bool {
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
        // Reaching this process at the stored address justifies a restart, but not a move. On a
        // cloned machine, the member's host name resolves to the clone.
        let may_stay = self.reaches_this_process(stored);
        if may_stay
            && (!cx.config.policy.is_advertised
                || are_tried(&self.urls) && !self.reaches_this_process(&self.urls))
        {
            return MoveDecision::Stay;
        }
        if let Some(peer) = self.peer_reporting(cx, CopyCheck::Stale) {
            let why = format!("{peer} has seen a more recent start or write from this member");
            return if are_tried(stored) { MoveDecision::Reject(why) } else { MoveDecision::Wait };
        }
        let are_all_tried = cx.record.members.values().all(|it| are_tried(it.urls()))
            && are_tried(&Vec::from_iter(cx.contacts()))
            && (is_late
                || cx.lookup.is_some() && are_tried(&Vec::from_iter(cx.seed_urls().cloned())));
        self.responses.retain(|_, it| cx.now.since(it.requested) < RESPONSE_AGE_MAX);
        if let Some(peer) = self.peer_reporting(cx, CopyCheck::Running) {
            if cx.now.since(*self.running_since.get_or_insert(cx.now)) >= RUNNING_MAX {
                return MoveDecision::Reject(format!(
                    "{peer} is receiving heartbeats from another process running as this member"
                ));
            }
            return MoveDecision::Wait;
        }
        self.running_since = None;
        let is_proven =
            !self.keeps_name(cx) && self.unverified(cx).is_none() && self.has_enough_responses();
        // Wait briefly for the remaining voters. When a partition heals, a voter that would object
        // may respond just after the others.
        self.proven_since = is_proven.then(|| self.proven_since.unwrap_or(cx.now));
        let is_proven = self
            .proven_since
            .is_some_and(|it| self.missing().is_empty() || cx.now.since(it) >= SILENCE);
        if are_all_tried
            && !self.is_taken()
            && (!may_stay || self.reaches_this_process(&self.urls))
            && self.peer_reporting(cx, CopyCheck::Reserved).is_none()
            && (is_proven || self.is_confirmed && !self.is_missing_certificate())
        {
            return MoveDecision::Admit;
        }
        if may_stay && is_late && self.proven_since.is_none() {
            MoveDecision::Stay
        } else {
            MoveDecision::Wait
        }
    }

    /// Returns a stored address at which an original member may still be running, if all responses
    /// so far could have come from copies.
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

    /// Returns the other voters that have not agreed to the move.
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

    /// Explains why the node is still waiting, if it has waited unusually long.
    pub(super) fn problem(&self, cx: &StartContext, may_vote: bool) -> Option<StartProblem> {
        let is_about_to_serve = self.proven_since.is_some_and(|it| cx.now.since(it) <= SILENCE);
        if cx.now.since(self.began) <= SILENCE || is_about_to_serve {
            return None;
        }
        let urls = self.urls.join(",");
        let mut hint = format!(
            "trimaran --endpoints {} member update {:016x} --peer-urls {urls}",
            cx.config.endpoint, self.me.0
        );
        let why = if self.is_taken() {
            hint = "correct the address that this member advertises".into();
            "another server is responding at that address".into()
        } else if self.keeps_name(cx) {
            hint = format!(
                "make the host name resolve to this machine, or restart it with \
                 --initial-advertise-peer-urls {urls} (and use the same URL in \
                 --initial-cluster, if set)"
            );
            "the host name in its current peer URL does not resolve to this machine".into()
        } else if self.is_missing_certificate() {
            hint = "give it a certificate for that address".into();
            "the TLS handshake with itself fails at that address".into()
        } else if let Some(peer) = self
            .peer_reporting(cx, CopyCheck::Running)
            .or_else(|| self.peer_reporting(cx, CopyCheck::Reserved))
        {
            hint = "stop one of the two processes".into();
            format!("{peer} reports that another process is running as this member")
        } else if let Some((peer, rejection)) = self.rejection(cx) {
            hint = format!("give it a certificate that {peer} accepts");
            format!("{peer} rejects it because {rejection}")
        } else if let Some(peer) = self.peer_reporting(cx, CopyCheck::Untrusted) {
            hint = format!(
                "run on another member: trimaran member update {:016x} --peer-urls {urls}; if \
                 the other members have no quorum, restart them with {urls} as this member's \
                 address in --initial-cluster, zoo.cfg or retry_join",
                self.me.0
            );
            format!(
                "its certificate is valid for the new address, but {peer} still knows it by its \
                 old address"
            )
        } else if let Some(peer) = self.peer_reporting(cx, CopyCheck::OldRelease) {
            hint = format!(
                "move it back to its old address; or, if the other members have a quorum, run \
                 on one of them: trimaran member update {:x} --peer-urls {urls}",
                self.me.0
            );
            format!("{peer} runs release 0.1, which does not support automatic address changes")
        } else if !may_vote {
            hint = format!(
                "start the other members; if this member keeps waiting, run on one of them: \
                 trimaran member update {:x} --peer-urls {urls}; then restart this member with \
                 an empty data directory",
                self.me.0
            );
            "it moved before it became a voter".into()
        } else {
            self.describe_missing_confirmation(cx)
        };
        Some(StartProblem {
            what: format!("{AWAITS_MOVE} {urls}, and is not serving requests yet: {why}"),
            hint,
        })
    }

    /// Explains which members have not confirmed the move, when nothing else is blocking it.
    fn describe_missing_confirmation(&self, cx: &StartContext) -> String {
        let missing =
            Vec::from_iter(self.missing().into_iter().map(|id| name_of(cx, id))).join(", ");
        let doubt = match self.unverified(cx) {
            Some(url) => format!(
                "the TLS handshake with {url} fails, either because that member does not \
                 trust this member's certificate or because a process with different \
                 certificates is running there"
            ),
            None => {
                format!(
                    "it is waiting for {missing} to confirm that its data directory is not \
                     an outdated copy. If other members have also moved, add their new \
                     addresses to this member's configuration"
                )
            }
        };
        format!(
            "{doubt}. As a last resort, if this is the member's only data directory and it \
             is up to date, confirm the move from its machine (no login is required)"
        )
    }
}

fn name_of(cx: &StartContext, node: NodeId) -> String {
    cx.record.members.get(&node).map_or_else(|| format!("{:x}", node.0), |it| it.name.clone())
}
