//! Tells a node without data which member it is. It has that node added if this member's configuration admits it
//! (docs/decisions/0077-server-list.md).

use crate::action::StartProblem;
use crate::config::{AdmittedPeers, Return, are_local, overlap};
use crate::context::StartContext;
use crate::message::{AclProof, Answer, Credential, Question, are_valid};
use crate::record::KnownMember;
use crate::view::LaneView;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::NodeId;
use metadata::member::ListingState::Unconfirmed;
use model::servers::{address_of, is_wildcard};
use node::event::{Member, MemberChange};

/// Completes the answer. Returns a change of the members after which the node would get an id.
pub(super) fn answer(
    cx: &StartContext,
    view: &LaneView,
    question: &Question,
    credential: Credential<'_>,
    token: AclProof,
    answer: &mut Answer,
) -> Option<MemberChange> {
    let urls = &question.peer_urls;
    // Until then this node's members are only those of its own file, which may never found a cluster.
    let wants_addition = question.number.is_some() || question.former_id.is_some();
    if question.asks_for_cluster || wants_addition && !answer.has_begun {
        return None;
    }
    let members = &cx.record.members;
    let is_own = |url: &String| urls.contains(url) && credential(url);
    let has_proven_urls = are_valid(urls) && urls.iter().all(is_own);
    let conflicts = conflicts(view, question);
    if has_proven_urls && !conflicts.is_empty() {
        return resolve_conflicts(cx, view, question, token, &conflicts, answer);
    }
    // A server that ran alone may have the wildcard that a new one has in its own file.
    let lacks_address = urls.iter().all(|url| is_wildcard(url));
    let is_caller = |it: &KnownMember| {
        it.urls().iter().any(is_own) && !(lacks_address && cx.config.is_called(&it.name))
    };
    if let Some((id, caller)) = members.iter().find(|(_, it)| is_caller(it)) {
        // Many certificates cover this member's own URL, if that is `localhost`.
        if !cx.config.is_called(&caller.name)
            && let Some(change) = correct_own_url(cx, view, question)
        {
            return Some(change);
        }
        answer.id = id.0;
        answer.protocol = view.protocol.name().into();
        answer.cluster_version = view.version.0.into();
        for (id, it) in members {
            let name = it.name.clone();
            answer.members.push(proto::etcdserverpb::Member {
                id: id.0,
                name,
                peer_urls: it.urls().to_vec(),
                ..Default::default()
            });
        }
        return None;
    }
    if has_proven_urls && let Some(change) = admission(cx, view, question, token) {
        return Some(correct_own_url(cx, view, question).unwrap_or(change));
    }
    let list = urls.join(",");
    let remedy = admission_remedy(urls);
    match question.number {
        // `member add` would not tell a server with a wildcard in its own line which member it is.
        Some(number) if lacks_address => answer.refuse(
            &format!("this member does not know the address of server.{number}"),
            "add its line to a member's zoo.cfg, or use `reconfig -add`".into(),
        ),
        Some(number) if question.former_id.is_some() => answer.refuse(
            &format!("no member has the peer URL {list}, and no file brings the removed server.{number} back"),
            format!("`reconfig -add`; or, with --learner for an observer, {remedy}"),
        ),
        Some(number) => answer.refuse(
            &format!("server.{number} waits to be admitted"),
            format!("add its line to a member's zoo.cfg; or use `reconfig -add`; or, with --learner for an observer, {remedy}"),
        ),
        None if question.asks_to_join => answer.refuse("this server waits to be admitted", remedy),
        None => answer.refuse(
            &format!("no member has the peer URL {list}"),
            format!("for a new member, {remedy}; for one that has lost its disk, trimaran member update NAME --peer-urls {list}; then start this node with an empty directory"),
        ),
    }
    None
}

/// The members that have the name or the address of a Consul server that wants to join, but not both. A member with both is
/// that server itself, on an empty disk.
fn conflicts<'a>(view: &'a LaneView, question: &Question) -> Vec<&'a Member> {
    let Question { name, peer_urls, .. } = question;
    if name.is_empty() || !question.asks_to_join && question.former_id.is_none() {
        return Vec::new();
    }
    // An initial member is listed under its address until it has reported its name.
    let is_named = |it: &Member| it.name == *name;
    let is_placeholder = |it: &Member| peer_urls.iter().any(|url| address_of(url) == it.name);
    let is_conflict = |it: &&Member| {
        it.has_started() && !is_placeholder(it) && is_named(it) != overlap(&it.peer_urls, peer_urls)
    };
    view.members.iter().filter(is_conflict).collect()
}

/// Tells a new server which member is in its way, and evicts that member if it is dead and the server would be admitted.
/// The server then joins like any other, under a new ID.
fn resolve_conflicts(
    cx: &StartContext,
    view: &LaneView,
    question: &Question,
    token: AclProof,
    conflicts: &[&Member],
    answer: &mut Answer,
) -> Option<MemberChange> {
    let urls = &question.peer_urls;
    let live = conflicts.iter().find(|it| !it.is_silent);
    let member = live.or(conflicts.first())?;
    let what = if member.name == question.name { "name" } else { "address" };
    let conflict = format!("member {:?} has this server's {what}", member.name);
    if live.is_some() {
        answer.refuse(
            &format!("{conflict}, and is not known to be dead"),
            format!("stop that member if this server replaces it; otherwise, give this server another {what}"),
        );
        return None;
    }
    let is_open = !cx.config.is_closed && !view.is_closed;
    let was_added = view.members.iter().any(|it| !it.has_started() && it.peer_urls == *urls);
    let is_admitted = is_open || was_added || has_credentials(cx, view, token);
    let removal = format!("on a member's machine, trimaran member remove {:x}", member.id.0);
    if !is_admitted {
        // The address must be free before it can be added again.
        let addition = admission_remedy(urls);
        let remedy = match conflicts.iter().find(|it| overlap(&it.peer_urls, urls)) {
            Some(Member { id, .. }) => {
                format!(
                    "if it is permanently lost, trimaran member remove {:x}; then, {addition}",
                    id.0
                )
            }
            None => addition,
        };
        answer.refuse(
            &format!("this server waits to be admitted, and the unresponsive {conflict}"),
            remedy,
        );
        return None;
    }
    answer.refuse(
        &format!("the unresponsive {conflict}, and has not been removed yet"),
        format!("if this persists, {removal}"),
    );
    // Only a Consul cluster replaces servers by name.
    let may_evict = question.asks_to_join && cx.config.policy.permission.collects();
    (may_evict && view.is_current && !view.gone.contains(&member.id))
        .then_some(MemberChange::Evict(member.id))
}

/// Whether the caller's certificate or Consul token admits it to a closed cluster. Neither does in a cluster with users.
fn has_credentials(cx: &StartContext, view: &LaneView, token: AclProof) -> bool {
    let is_certified = match cx.config.policy.admits {
        AdmittedPeers::Nobody => false,
        AdmittedPeers::Servers => true,
        AdmittedPeers::Hosts => !view.may_have_acls,
    };
    // A token gives access only to Consul's data, and a cluster that is not made of Consul servers is likely to have more.
    let has_token = token == AclProof::Management && cx.config.policy.permission.collects();
    !view.may_have_users && (is_certified || has_token)
}

/// Says how an administrator admits the node at these peer URLs.
#[must_use]
pub fn admission_remedy(peer_urls: &[String]) -> String {
    format!(
        "on a member's machine, trimaran member add NAME --waiting --peer-urls {}",
        peer_urls.join(",")
    )
}

/// The change that admits a node which has proved its peer URLs. What it says of itself is never enough.
fn admission(
    cx: &StartContext,
    view: &LaneView,
    question: &Question,
    token: AclProof,
) -> Option<MemberChange> {
    let policy = &cx.config.policy;
    let peer_urls = question.peer_urls.clone();
    let former = question.former_id.map(NodeId);
    let wants_to_join =
        question.asks_to_join || former.is_some_and(|it| view.removed.contains(&it));
    if wants_to_join && has_credentials(cx, view, token) && view.is_current {
        return Some(MemberChange::Join { peer_urls });
    }
    if let Some(former) = former {
        return (policy.after_removal == Return::AtStart)
            .then_some(MemberChange::Readmit { former, peer_urls });
    }
    // A member that has added itself under release 0.1 has written its own file, which must not admit others.
    if view.members.iter().any(|it| it.is_in(Unconfirmed) && cx.config.is_called(&it.name)) {
        return None;
    }
    let line = cx.config.servers.iter().find(|it| Some(it.number) == question.number)?;
    (peer_urls == [line.peer_url.as_str()]).then(|| MemberChange::Admit(line.clone()))
}

/// Names the members that release 0.1 has added on their own word. They have the data already, and may serve clients, so
/// only an operator can decide on them.
pub(super) fn v1_problems(view: &LaneView) -> Vec<StartProblem> {
    let mut problems = Vec::new();
    for member in view.members.iter().filter(|it| it.is_in(Unconfirmed)) {
        let what = format!(
            "nobody has admitted the member at {}: it has added itself under release 0.1, and can read and change everything",
            member.peer_urls.join(",").escape_debug()
        );
        let remedy = format!(
            "add its line to a voter's zoo.cfg; or check the users and ACLs after trimaran member remove {:x}",
            member.id.0
        );
        problems.push(StartProblem { what, remedy });
    }
    problems
}

/// The URL of a server in the cluster's list, or else in this node's file, unless it is a wildcard.
pub(super) fn url_of(cx: &StartContext, view: &LaneView, number: u64) -> Option<String> {
    let listed =
        view.members.iter().filter(|it| it.listing.as_ref().is_some_and(|it| it.number == number));
    let in_file = cx.config.servers.iter().filter(|it| it.number == number).map(|it| &it.peer_url);
    listed.flat_map(|it| &it.peer_urls).chain(in_file).find(|url| !is_wildcard(url)).cloned()
}

/// A server that ran alone may have a peer URL at which no other node can reach it, and a wildcard in its file. The caller must
/// be admitted, because its word may become that URL.
fn correct_own_url(
    cx: &StartContext,
    view: &LaneView,
    question: &Question,
) -> Option<MemberChange> {
    let started = Vec::from_iter(view.members.iter().filter(|it| it.has_started()));
    let [own] = started[..] else { return None };
    if question.number.is_none() || cx.config.number.is_none() || !cx.config.is_called(&own.name) {
        return None;
    }
    let is_unreachable =
        are_local(&own.peer_urls) || own.peer_urls.iter().all(|url| is_wildcard(url));
    let url =
        cx.config.peer_urls.iter().find(|url| !is_wildcard(url)).unwrap_or(&question.dialled_url);
    let peer_urls = alloc::vec![url.clone()];
    (is_unreachable && own.peer_urls != peer_urls && are_valid(&peer_urls))
        .then_some(MemberChange::Update { node: own.id, peer_urls })
}
