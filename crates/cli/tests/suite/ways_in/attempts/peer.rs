//! Attempts for each kind of peer connection. Each one impersonates another member.

use super::{Api, Attempt, Class, Ids};
use base::{ClusterId, Incarnation, NodeId};
use node::event::Class::{Bulk, Urgent};
use node::peer::hello::Hello;
use prost::Message;
use startup::Question;

/// Returns the attempts for the listener with this URL, or an empty list if it is not a peer URL.
pub(super) fn all(ids: &Ids, url: &str) -> Vec<Attempt> {
    let Some(&receiver) = ids.members.get(url) else { return Vec::new() };
    let Some((other_url, &other)) = ids.members.iter().find(|(it, _)| *it != url) else {
        return Vec::new();
    };
    let link = Hello {
        cluster: ClusterId(ids.cluster),
        node: NodeId(other),
        incarnation: Incarnation(0),
        to: NodeId(receiver),
        class: Urgent,
        registered: None,
        introduces: false,
    };
    let report = Hello { cluster: ClusterId(0), ..link };
    let joining = Hello { node: NodeId(0), to: NodeId(0), ..report };
    let question = Question { peer_urls: vec![other_url.clone()], ..Question::default() };
    let attempt =
        |name, bytes: Vec<u8>| Attempt::new(Api::Peer, Class::Administration, name, bytes);
    vec![
        attempt("question", with_message(joining, &question)),
        // The first field of the request is the cluster ID.
        attempt("report", with_message(report, &ids.cluster)),
        attempt("tunnel", [joining, link].map(|it| Hello { class: Bulk, ..it }.encode()).concat()),
        attempt("link", link.encode()),
    ]
}

fn with_message(hello: Hello, message: &impl Message) -> Vec<u8> {
    let length = (message.encoded_len() as u32).to_le_bytes();
    [hello.encode(), length.into(), message.encode_to_vec()].concat()
}
