//! The links of a node whose metadata has no identity yet.

use super::*;
use crate::config::StartConfig;
use crate::context::ProcessIdentity;
use crate::record::StartRecord;
use base::{ClusterId, Incarnation, Index};

fn context() -> StartContext {
    let process = ProcessIdentity { nonce: 1, wall_ms: 1 };
    StartContext::new(StartConfig::default(), process, StartRecord::default(), Time::ZERO)
}

fn empty_member(cx: &mut StartContext) -> RunningMember {
    let origin = Origin {
        cluster: ClusterId(1),
        node: NodeId(1),
        incarnation: Incarnation(1),
        token: DEFAULT_TOKEN.into(),
        members: Vec::new(),
        has_joined: false,
    };
    let view = LaneView {
        applied: Index::ZERO,
        members: Vec::new(),
        incarnations: BTreeMap::new(),
        links: BTreeMap::new(),
        removed: Vec::new(),
        identity: None,
        protocol: Default::default(),
        version: metadata::version::Version::V1,
        has_majorities: true,
        is_current: false,
        may_vote: false,
        is_healing: false,
        durable: Lsn(0),
    };
    RunningMember::new(cx, origin, view)
}

fn peer_of(identity: u64) -> Introduction {
    Introduction { identity, ..Introduction::default() }
}

/// It had links to two clusters with the same flags, and could take a log from each.
#[test]
fn the_first_identity_that_a_peer_shows_excludes_all_others() {
    let mut cx = context();
    let mut member = empty_member(&mut cx);
    member.on_link(&mut cx, &peer_of(7), true).unwrap();
    assert!(matches!(member.on_link(&mut cx, &peer_of(8), true), Err(LinkRefusal::OtherIdentity)));
    assert!(matches!(cx.out[..], [StartAction::Relink]), "earlier links are compared too");
}

#[test]
fn a_voter_takes_no_identity_from_an_emptied_peer() {
    let mut cx = context();
    let mut member = empty_member(&mut cx);
    member.view.may_vote = true;
    assert!(matches!(
        member.on_link(&mut cx, &peer_of(7), true),
        Err(LinkRefusal::UnknownIdentity)
    ));
    assert_eq!(cx.record.identity, None);
}
