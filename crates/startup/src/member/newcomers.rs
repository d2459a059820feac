//! Tells a node without data which member it is. Between nodes with a `zoo.cfg` it also has that node added
//! (docs/decisions/0077-server-list.md).

use crate::config::{Return, are_local};
use crate::context::StartContext;
use crate::message::{Answer, Credential, Question, are_valid};
use crate::view::LaneView;
use alloc::format;
use alloc::string::String;
use base::NodeId;
use model::servers::is_wildcard;
use node::event::MemberChange;

/// Completes the answer. Returns a change of the members after which the node would get an id.
pub(super) fn answer(
    cx: &StartContext,
    view: &LaneView,
    question: &Question,
    credential: Credential<'_>,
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
    if let Some((id, _)) = members.iter().find(|(_, it)| it.urls().iter().any(is_own)) {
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
    let may_be_added = are_valid(urls) && urls.iter().all(is_own);
    match (question.former_id, question.number.filter(|_| cx.config.number.is_some()), &urls[..]) {
        (Some(former), ..) if may_be_added && cx.config.policy.after_removal == Return::AtStart => {
            return Some(MemberChange::Readmit { former: NodeId(former), peer_urls: urls.clone() });
        }
        // On one machine a wildcard leads to the node, and all files may have it.
        (None, Some(number), [url]) if is_wildcard(url) && !cx.contacts().contains(url) => {
            answer.refusal = format!(
                "no running server knows the address of server.{number}\n  try: add its line to their files, and restart one"
            );
        }
        (None, Some(number), [url]) if may_be_added => {
            let admit = MemberChange::Admit { number, peer_url: url.clone() };
            return Some(correct_own_url(cx, view, &question.dialled_url).unwrap_or(admit));
        }
        _ => {
            let urls = urls.join(",");
            answer.refusal = format!(
                "no member has the peer URL {urls}\n  try: for a new member, trimaran member add NAME --peer-urls {urls}; for one that \
                 has lost its disk, trimaran member update NAME --peer-urls {urls}; then start this node with an empty directory"
            );
        }
    }
    None
}

/// The URL of a server in the cluster's list, or else in this node's file, unless it is a wildcard.
pub(super) fn url_of(cx: &StartContext, view: &LaneView, number: u64) -> Option<String> {
    let listed =
        view.members.iter().filter(|it| it.listing.as_ref().is_some_and(|it| it.number == number));
    let in_file = cx.configured_for(&crate::config::server_name(number));
    listed.flat_map(|it| &it.peer_urls).chain(&in_file).find(|url| !is_wildcard(url)).cloned()
}

/// A server that ran alone may have a peer URL at which no other node can reach it, and a wildcard in its file.
fn correct_own_url(
    cx: &StartContext,
    view: &LaneView,
    dialled_url: &String,
) -> Option<MemberChange> {
    let [own] = &view.members[..] else { return None };
    let is_unreachable =
        are_local(&own.peer_urls) || own.peer_urls.iter().all(|url| is_wildcard(url));
    let url = cx.config.peer_urls.iter().find(|url| !is_wildcard(url)).unwrap_or(dialled_url);
    let peer_urls = alloc::vec![url.clone()];
    (is_unreachable && own.peer_urls != peer_urls && are_valid(&peer_urls))
        .then_some(MemberChange::Update { node: own.id, peer_urls })
}
