//! Tests how a member handles peer connections before it knows its cluster identity, and how it
//! responds to new servers.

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
        token: ClusterToken::Configured(DEFAULT_TOKEN.into()),
        members: Vec::new(),
        has_joined: false,
    };
    let view = LaneView {
        applied: Index::ZERO,
        members: Vec::new(),
        incarnations: BTreeMap::new(),
        links: BTreeMap::new(),
        removed: Vec::new(),
        gone: Vec::new(),
        is_closed: false,
        identity: None,
        protocol: Default::default(),
        version: metadata::version::Version::V1,
        is_migrating: false,
        may_have_users: false,
        may_have_acls: false,
        is_current: false,
        may_vote: false,
        is_under_repair: false,
        durable: Lsn(0),
    };
    RunningMember::new(cx, origin, view)
}

fn peer_of(identity: u64) -> Introduction {
    Introduction { identity, ..Introduction::default() }
}

/// Regression test: a node connected to two clusters with the same flags, and could receive log
/// entries from both.
#[test]
fn first_identity_received_from_a_peer_excludes_all_others() {
    let mut cx = context();
    let mut member = empty_member(&mut cx);
    member.on_link(&mut cx, &peer_of(7), true).unwrap();
    assert!(matches!(
        member.on_link(&mut cx, &peer_of(8), true),
        Err(LinkRejection::OtherIdentity)
    ));
    assert!(
        matches!(cx.out[..], [StartAction::Relink]),
        "existing connections must be checked again"
    );
}

#[test]
fn a_migrating_member_only_connects_to_its_own_release() {
    let mut cx = context();
    let mut member = empty_member(&mut cx);
    let own_release = cx.introduction();
    member.view.is_migrating = true;
    for is_dialled in [true, false] {
        let earlier = member.on_link(&mut cx, &Introduction::default(), is_dialled);
        assert_eq!(earlier, Err(LinkRejection::EarlierRelease));
        assert_eq!(member.on_link(&mut cx, &own_release, is_dialled), Ok(()));
    }
    member.view.is_migrating = false;
    assert_eq!(member.on_link(&mut cx, &Introduction::default(), true), Ok(()));
}

#[test]
fn voter_does_not_adopt_the_identity_of_a_wiped_peer() {
    let mut cx = context();
    let mut member = empty_member(&mut cx);
    member.view.may_vote = true;
    assert!(matches!(
        member.on_link(&mut cx, &peer_of(7), true),
        Err(LinkRejection::UnknownIdentity)
    ));
    assert_eq!(cx.record.identity, None);
}

/// Regression test: any peer could set the address of a server that was configured with a wildcard.
#[test]
fn only_a_server_matching_a_zoo_cfg_line_changes_the_membership() {
    let mut cx = context();
    let mut view = empty_member(&mut cx).view;
    view.members =
        vec![node::event::Member::new(NodeId(1), "zk1".into(), vec!["https://0.0.0.0:1".into()])];
    cx.config.name = "zk1".into();
    cx.config.number = Some(1);
    let own = cx.record.members.entry(NodeId(1)).or_default();
    own.name = "zk1".into();
    own.recorded = vec!["https://localhost:1".into()];
    cx.config.servers = vec![model::servers::Server {
        number: 2,
        peer_url: "https://b:1".into(),
        is_observer: false,
        details: String::new(),
    }];
    let change = |number, url: &str, is_proven: bool| {
        let question = Question {
            peer_urls: vec![url.into()],
            number: Some(number),
            dialled_url: "https://a:1".into(),
            wants_to_join: true,
            ..Question::default()
        };
        let mut response = QueryResponse { has_begun: true, ..QueryResponse::default() };
        newcomers::respond(&cx, &view, &question, &|_| is_proven, AclProof::Missing, &mut response)
    };
    assert_eq!(change(2, "https://localhost:1", true), None);
    assert_eq!(change(2, "https://c:1", true), None);
    assert_eq!(change(2, "http://b:1", true), None);
    assert_eq!(change(3, "https://b:1", true), None);
    assert_eq!(change(2, "https://b:1", false), None);
    assert!(matches!(change(2, "https://b:1", true), Some(MemberChange::Update { .. })));
}

#[test]
fn a_node_that_may_have_lost_its_peers_is_not_standalone() {
    let is_standalone = |change: fn(&mut StartContext, &mut LaneView)| {
        let mut cx = context();
        let mut member = empty_member(&mut cx);
        cx.config.is_closed = true;
        cx.config.peer_urls = vec!["http://localhost:1".into()];
        change(&mut cx, &mut member.view);
        member.is_standalone(&cx)
    };
    assert!(is_standalone(|_, _| {}));
    assert!(!is_standalone(|_, view| view.is_under_repair = true));
    assert!(!is_standalone(|cx, _| cx.record.state = StartState::Joining));
    assert!(!is_standalone(|cx, _| _ = cx.record.members.entry(NodeId(2)).or_default()));
    assert!(!is_standalone(|cx, _| cx.config.peer_urls = vec!["http://a:1".into()]));
}

/// Builds member `a` of a cluster that also has member `b`. Its configuration still lists
/// `outdated_url`.
fn member_with_tls(cx: &mut StartContext, outdated_url: &str) -> RunningMember {
    cx.record.state = StartState::Member;
    let member = empty_member(cx);
    cx.record.members.entry(NodeId(1)).or_default().recorded = vec!["https://a:1".into()];
    cx.record.members.entry(NodeId(2)).or_default().recorded = vec!["https://b:1".into()];
    let peer_urls = vec![outdated_url.into()];
    cx.config.policy.listed =
        vec![metadata::bootstrap::MemberSpec { name: "old".into(), peer_urls }];
    member
}

/// Regression test: a process without a certificate could impersonate a member by listening on a
/// peer port from before TLS was enabled.
#[test]
fn a_configured_plain_url_is_not_trusted_once_all_members_have_tls() {
    let mut cx = context();
    let member = member_with_tls(&mut cx, "http://b:2");
    let no_certificate = |url: &str| url.starts_with("http://");
    assert!(!member.is_trusted(&cx, &no_certificate));
    cx.record.members.entry(NodeId(2)).or_default().recorded = vec!["http://b:1".into()];
    assert!(member.is_trusted(&cx, &no_certificate));
}

/// Regression test: a removed member that was still listed in `--initial-cluster` could redirect
/// any member's connections to itself.
#[test]
fn only_a_members_certificate_can_move_a_peer_or_stop_this_node() {
    for url in ["https://b:1", "https://removed:1"] {
        let mut cx = context();
        let mut member = member_with_tls(&mut cx, "https://removed:1");
        member.view.may_vote = true;
        cx.now = Time::ZERO + NOTICE_TIME;
        let address = MemberAddress { urls: vec!["https://c:1".into()], since: 9 };
        let addresses = BTreeMap::from([(NodeId(2), address)]);
        let report = PeerReport { check: CopyCheck::Superseded, voters: Vec::new(), addresses };
        let response = QueryResponse {
            introduction: Some(Introduction { process: 2, ..member.introduction(&cx) }),
            report: encode(&report),
            is_removed: true,
            ..QueryResponse::default()
        };
        let hello = Hello {
            cluster: ClusterId(1),
            node: NodeId(3),
            incarnation: Incarnation(3),
            to: NodeId(0),
            class: node::event::Class::Urgent,
            registered: None,
            introduces: true,
        };
        let outcome = QueryOutcome::Responded { hello, response: response.into() };
        member.on_outcome(&mut cx, &String::from(url), Time::ZERO, &outcome, &|it| it == url);
        let is_member = url == "https://b:1";
        assert_eq!(cx.record.members[&NodeId(2)].since == 9, is_member);
        assert_eq!(member.is_removed, is_member);
        assert_eq!(matches!(cx.record.state, StartState::Rejected(_)), is_member);
    }
}

/// Regression test: any certificate from the peer CA could make `doctor` report a copy.
#[test]
fn copy_of_this_member_is_reported_only_with_a_trusted_certificate() {
    for url in ["https://a:1", "https://stranger:1"] {
        let mut cx = context();
        let mut member = member_with_tls(&mut cx, "https://removed:1");
        let own = member.introduction(&cx);
        let mut announcement = own.announcement().unwrap();
        announcement.address.urls = vec![url.into()];
        let introduction = Introduction { process: 2, announcement: encode(&announcement), ..own };
        let question = Question { introduction: Some(introduction), ..Question::default() };
        member.respond(
            &mut cx,
            &question,
            &|it| it == url,
            AclProof::Missing,
            &mut QueryResponse::default(),
        );
        assert_eq!(member.peers.problems(&cx).len(), usize::from(url == "https://a:1"));
    }
}

/// Regression test: a removed member that was still listed in `--initial-cluster` could stop a
/// moving node by impersonating it or one of its peers.
#[test]
fn only_a_members_certificate_can_stop_a_moving_node() {
    for url in ["https://b:1", "https://removed:1"] {
        for claimed in [NodeId(1), NodeId(2)] {
            let mut cx = context();
            let mut member = member_with_tls(&mut cx, "https://removed:1");
            let introduction = Introduction { process: 2, ..member.introduction(&cx) };
            member.begin_move(&mut cx, vec!["https://a:2".into()]);
            let report = PeerReport {
                check: CopyCheck::Stale,
                voters: vec![NodeId(1)],
                addresses: BTreeMap::new(),
            };
            let response = QueryResponse {
                introduction: Some(introduction),
                report: encode(&report),
                ..QueryResponse::default()
            };
            let hello = Hello {
                cluster: ClusterId(1),
                node: claimed,
                incarnation: Incarnation(1),
                to: NodeId(0),
                class: node::event::Class::Urgent,
                registered: None,
                introduces: true,
            };
            let outcome = QueryOutcome::Responded { hello, response: response.into() };
            cx.now = Time::ZERO + Duration::from_secs(60);
            let requested = cx.now;
            member.on_outcome(&mut cx, &String::from(url), requested, &outcome, &|it| it == url);
            if !matches!(cx.record.state, StartState::Rejected(_)) {
                member.decide(&mut cx);
            }
            let has_ended = matches!(cx.record.state, StartState::Rejected(_));
            assert_eq!(has_ended, url == "https://b:1", "{url} as {claimed}");
        }
    }
}
