//! Tests that everything that is written can be decoded again.

use super::{Keyspace, Site, rows};
use crate::harness::plain;
use crate::scaling::{id, lane};
use base::GroupId;
use metadata::keyspace::KeyspaceChange;
use model::BadRequest;
use node::event::{Body, MemberChange, Response};

rows!(every_member_rejects_a_change_that_no_node_could_decode);

/// Regression test: the metadata leader logged a move to eight members, and every node permanently
/// stopped at that entry.
fn every_member_rejects_a_change_that_no_node_could_decode(site: &mut Site) {
    let node = id(&site.cluster, 0);
    let group = site.group(Keyspace::OneShard);
    // Try the leader first. Only the leader logged the change, and only if it was not forwarded by
    // another member.
    let mut members = site.running();
    members.sort_by_key(|at| !lane(&site.cluster, *at).leads(GroupId::METADATA));
    for at in members {
        let place = KeyspaceChange::Place { group, nodes: vec![node; 8] };
        let peer_urls = (0..17).map(|port| format!("http://a:{port}")).collect();
        let update = MemberChange::Update { node, peer_urls };
        for body in [Body::ChangeKeyspaces(place), Body::ChangeMembers(update)] {
            let response = site.cluster.execute(at, plain(body));
            assert_eq!(response, Response::Error(BadRequest::TooLarge.into()), "at {at}");
        }
    }
    site.assert_serves();
}
