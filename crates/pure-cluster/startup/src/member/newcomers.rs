//! Responds to queries from nodes that have no data. The response tells the node which member it
//! is. If it is not a member yet and this member's configuration admits it, it is added. See
//! docs/design/apis.md.

use crate::action::StartProblem;
use crate::config::{AdmittedPeers, Return, are_local, overlap};
use crate::context::StartContext;
use crate::message::{AclProof, Credential, QueryResponse, Question, are_valid};
use crate::record::KnownMember;
use crate::view::LaneView;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::NodeId;
use metadata::member::ListingState::Unconfirmed;
use model::servers::{address_of, is_wildcard};
use node::event::{Member, MemberChange};

/// Fills in the response to a node without data. Returns the membership change that is needed
/// before the node can be given an ID, if any.
pub(super) fn respond(
    cx: &StartContext,
    view: &LaneView,
    question: &Question,
    credential: Credential<'_>,
    token: AclProof,
    response: &mut QueryResponse,
) -> Option<MemberChange> {
    let urls = &question.peer_urls;
    // Until the cluster has bootstrapped, the member list only reflects this node's own
    // configuration, and that cluster may never form.
    let wants_addition = question.number.is_some() || question.former_id.is_some();
    if question.requests_cluster || wants_addition && !response.has_begun {
        return None;
    }
    let members = &cx.record.members;
    let is_own = |url: &String| urls.contains(url) && credential(url);
    let has_proven_urls = are_valid(urls) && urls.iter().all(is_own);
    let conflicts = conflicts(view, question);
    if has_proven_urls && !conflicts.is_empty() {
        return resolve_conflicts(cx, view, question, token, &conflicts, response);
    }
    // A server that used to run standalone may be registered with the same wildcard address that a
    // new server has in its own file.
    let is_missing_address = urls.iter().all(|url| is_wildcard(url));
    let is_caller = |it: &KnownMember| {
        it.urls().iter().any(is_own) && !(is_missing_address && cx.config.has_name(&it.name))
    };
    if let Some((id, caller)) = members.iter().find(|(_, it)| is_caller(it)) {
        // If this member's own URL is `localhost`, many certificates are valid for it.
        if !cx.config.has_name(&caller.name)
            && let Some(change) = correct_own_url(cx, view, question)
        {
            return Some(change);
        }
        response.id = id.0;
        response.protocol = view.protocol.name().into();
        response.cluster_version = view.version.0.into();
        for (id, it) in members {
            let name = it.name.clone();
            response.members.push(proto::etcdserverpb::Member {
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
    reject_unknown(question, is_missing_address, response);
    None
}

/// Rejects a node that is not a member and cannot be admitted, with a hint on how to add it.
fn reject_unknown(question: &Question, is_missing_address: bool, response: &mut QueryResponse) {
    let urls = &question.peer_urls;
    let list = urls.join(",");
    let hint = admission_hint(urls);
    match question.number {
        // `member add` would not help here, because a server with a wildcard address in its own
        // line could not tell which member it is.
        Some(number) if is_missing_address => response.reject(
            &format!("this member does not know the address of server.{number}"),
            "add its line to a member's zoo.cfg, or use `reconfig -add`".into(),
        ),
        Some(number) if question.former_id.is_some() => response.reject(
            &format!(
                "no member has the peer URL {list}, and server.{number} was removed, so editing \
                 zoo.cfg will not add it again"
            ),
            format!("use `reconfig -add`; or (adding --learner for an observer) {hint}"),
        ),
        Some(number) => response.reject(
            &format!("server.{number} is waiting to be admitted"),
            format!(
                "add its line to a member's zoo.cfg; or use `reconfig -add`; or (adding \
                 --learner for an observer) {hint}"
            ),
        ),
        None if question.wants_to_join => {
            response.reject("this server is waiting to be admitted", hint)
        }
        None => response.reject(
            &format!("no member has the peer URL {list}"),
            format!(
                "to add a new member, {hint}; to replace a member that has lost its disk, run \
                 trimaran member update NAME --peer-urls {list}; then start this server with an \
                 empty data directory"
            ),
        ),
    }
}

/// Returns the members that have either the name or the address of a joining Consul server, but not
/// both. A member that has both is the same server, restarted with an empty disk.
fn conflicts<'a>(view: &'a LaneView, question: &Question) -> Vec<&'a Member> {
    let Question { name, peer_urls, .. } = question;
    if name.is_empty() || !question.wants_to_join && question.former_id.is_none() {
        return Vec::new();
    }
    // An initial member is listed under its address until it has published its name.
    let is_named = |it: &Member| it.name == *name;
    let is_placeholder = |it: &Member| peer_urls.iter().any(|url| address_of(url) == it.name);
    let is_conflict = |it: &&Member| {
        it.has_started() && !is_placeholder(it) && is_named(it) != overlap(&it.peer_urls, peer_urls)
    };
    view.members.iter().filter(is_conflict).collect()
}

/// Tells a new server which member it conflicts with. If that member is dead and the server would
/// otherwise be admitted, returns a change that evicts the member. The server then joins normally,
/// under a new ID.
fn resolve_conflicts(
    cx: &StartContext,
    view: &LaneView,
    question: &Question,
    token: AclProof,
    conflicts: &[&Member],
    response: &mut QueryResponse,
) -> Option<MemberChange> {
    let urls = &question.peer_urls;
    let live = conflicts.iter().find(|it| !it.is_unresponsive);
    let member = live.or(conflicts.first())?;
    let what = if member.name == question.name { "name" } else { "address" };
    let conflict = format!("member {:?} has the same {what} as this server", member.name);
    if live.is_some() {
        response.reject(
            &format!("{conflict}, and may still be running"),
            format!(
                "stop that member if this server replaces it; otherwise, give this server a \
                 different {what}"
            ),
        );
        return None;
    }
    let is_open = !cx.config.is_closed && !view.is_closed;
    let was_added = view.members.iter().any(|it| !it.has_started() && it.peer_urls == *urls);
    let is_admitted = is_open || was_added || has_credentials(cx, view, token);
    let removal = format!("on a member's machine, run trimaran member remove {:x}", member.id.0);
    if !is_admitted {
        // The old member must be removed before its address can be added again.
        let addition = admission_hint(urls);
        let hint = match conflicts.iter().find(|it| overlap(&it.peer_urls, urls)) {
            Some(Member { id, .. }) => {
                format!(
                    "if that member is permanently lost, run trimaran member remove {:x}; then, \
                     {addition}",
                    id.0
                )
            }
            None => addition,
        };
        response.reject(
            &format!("this server is waiting to be admitted, and the unresponsive {conflict}"),
            hint,
        );
        return None;
    }
    response.reject(
        &format!("the unresponsive {conflict}, and has not been removed yet"),
        format!("if this persists, {removal}"),
    );
    // Only a cluster of Consul servers replaces members by name.
    let may_evict = question.wants_to_join && cx.config.policy.permission.discovers_members();
    (may_evict && view.is_current && !view.gone.contains(&member.id))
        .then_some(MemberChange::Evict(member.id))
}

/// Returns true if the sender's certificate or Consul token admits it to a closed cluster. Neither
/// is sufficient in a cluster that has users.
fn has_credentials(cx: &StartContext, view: &LaneView, token: AclProof) -> bool {
    let is_certified = match cx.config.policy.admits {
        AdmittedPeers::Nobody => false,
        AdmittedPeers::Servers => true,
        AdmittedPeers::Hosts => !view.may_have_acls,
    };
    // A token only grants access to Consul data, and a cluster that does not consist of Consul
    // servers probably stores other data too.
    let has_token =
        token == AclProof::Management && cx.config.policy.permission.discovers_members();
    !view.may_have_users && (is_certified || has_token)
}

/// Returns instructions for an administrator to admit the node at the given peer URLs.
#[must_use]
pub fn admission_hint(peer_urls: &[String]) -> String {
    format!(
        "on a member's machine, run trimaran member add NAME --waiting --peer-urls {}",
        peer_urls.join(",")
    )
}

/// Returns the change that admits a node whose peer URLs have been verified, if it is entitled to
/// join. The node's own claims are never sufficient.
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
        question.wants_to_join || former.is_some_and(|it| view.removed.contains(&it));
    if wants_to_join && has_credentials(cx, view, token) && view.is_current {
        return Some(MemberChange::Join { peer_urls });
    }
    if let Some(former) = former {
        return (policy.after_removal == Return::AtStart)
            .then_some(MemberChange::Readmit { former, peer_urls });
    }
    // A member that added itself under release 0.1 controls its own `zoo.cfg`, so that file must
    // not admit other servers.
    if view.members.iter().any(|it| it.is_in(Unconfirmed) && cx.config.has_name(&it.name)) {
        return None;
    }
    let line = cx.config.servers.iter().find(|it| Some(it.number) == question.number)?;
    (peer_urls == [line.peer_url.as_str()]).then(|| MemberChange::Admit(line.clone()))
}

/// Reports the members that added themselves under release 0.1 without being admitted. They already
/// have the data and may be serving clients, so an operator has to decide what to do with them.
pub(super) fn v1_problems(view: &LaneView) -> Vec<StartProblem> {
    let mut problems = Vec::new();
    for member in view.members.iter().filter(|it| it.is_in(Unconfirmed)) {
        let what = format!(
            "the member at {} was never admitted: it added itself under release 0.1, and can \
             read and modify all data",
            member.peer_urls.join(",").escape_debug()
        );
        let hint = format!(
            "to keep it, add its line to a voter's zoo.cfg; otherwise, review the users and \
             ACLs after running trimaran member remove {:x}",
            member.id.0
        );
        problems.push(StartProblem { what, hint });
    }
    problems
}

/// Returns the peer URL for a server number, from the cluster's server list or else from this
/// node's `zoo.cfg`. Wildcard addresses are skipped.
pub(super) fn url_of(cx: &StartContext, view: &LaneView, number: u64) -> Option<String> {
    let listed =
        view.members.iter().filter(|it| it.listing.as_ref().is_some_and(|it| it.number == number));
    let in_file = cx.config.servers.iter().filter(|it| it.number == number).map(|it| &it.peer_url);
    listed.flat_map(|it| &it.peer_urls).chain(in_file).find(|url| !is_wildcard(url)).cloned()
}

/// Returns a change that corrects this member's own peer URL, if it used to run standalone with an
/// address that other nodes cannot reach.
///
/// If its `zoo.cfg` only has a wildcard, the URL that the sender connected to is used. The sender
/// must therefore already have been admitted.
fn correct_own_url(
    cx: &StartContext,
    view: &LaneView,
    question: &Question,
) -> Option<MemberChange> {
    let started = Vec::from_iter(view.members.iter().filter(|it| it.has_started()));
    let [own] = started[..] else { return None };
    if question.number.is_none() || cx.config.number.is_none() || !cx.config.has_name(&own.name) {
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
