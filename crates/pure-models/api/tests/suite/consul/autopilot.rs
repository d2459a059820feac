//! Tests member health as reported by `/v1/operator/autopilot/health`.

use super::Site;
use api::consul::{Call, Cluster, ClusterMember, Departure};
use base::NodeId;
use placement::tolerance::{Group, VoterSet};
use serde_json::{Value as Json, json};

/// Builds a cluster with one member per character: `v` is a voter and `l` is a learner. Upper case
/// means that the member is unresponsive.
fn cluster(members: &str, leader: Option<u64>) -> Cluster {
    let member = |(letter, id): (char, u64)| ClusterMember {
        is_ready: true,
        is_drained_voter: false,
        is_replaced: false,
        id,
        name: format!("n{id}"),
        host: "::1".into(),
        port: 2380,
        client_urls: Vec::new(),
        is_voter: letter.eq_ignore_ascii_case(&'v'),
        is_present: letter.is_lowercase(),
    };
    let members: Vec<_> = members.chars().zip(1..).map(member).collect();
    let voters = members.iter().filter(|it| it.is_voter).map(|it| NodeId(it.id));
    let mut group = Group::intact(vec![VoterSet::majority(voters)]);
    group.available.retain(|id| members.iter().any(|it| it.id == id.0 && it.is_present));
    Cluster { members, leader, groups: vec![group], ..Cluster::default() }
}

fn health(members: &str, leader: Option<u64>) -> (u16, Json) {
    health_of(&cluster(members, leader))
}

fn health_of(cluster: &Cluster) -> (u16, Json) {
    let call = Site::new().route("GET", "operator/autopilot/health", "");
    let Ok(Call::Cluster { render, .. }) = call else { panic!("it describes no cluster") };
    let reply = render(cluster, &consul::Response::default());
    (reply.status, serde_json::from_slice(&reply.body).unwrap())
}

#[test]
fn a_cluster_is_healthy_with_a_leader_and_all_its_members() {
    for (members, leader, status, tolerance) in [
        ("v", Some(1), 200, 0),
        ("vvvll", Some(1), 200, 1),
        ("vvvv", Some(1), 200, 1),
        ("vvvL", Some(1), 429, 1),
        ("vvV", Some(1), 429, 0),
        ("vvvvV", Some(1), 429, 1),
        ("Vvvvv", Some(1), 429, 0),
        ("vvv", None, 429, 0),
        ("", None, 429, 0),
    ] {
        let (code, body) = health(members, leader);
        assert_eq!((code, &body["FailureTolerance"]), (status, &json!(tolerance)), "{members}");
        assert_eq!(body["Healthy"], status == 200, "{members}");
    }
    let unresponsive = json!({
        "ID": "00000000-0000-0000-0000-000000000002", "Name": "n2", "Address": "[::1]:2380",
        "SerfStatus": "failed", "Leader": false, "Voter": true, "Healthy": false,
    });
    assert_eq!(health("vVv", Some(1)).1["Servers"][1], unresponsive);
}

#[test]
fn reading_member_health_requires_a_permission() {
    let mut site = Site::new();
    let root = site.put("acl/bootstrap", "")["SecretID"].as_str().unwrap().to_owned();
    assert_eq!(site.call("GET", "operator/autopilot/health", "").status, 403);
    site.context.secret = Some(root);
    assert_eq!(site.call("GET", "operator/autopilot/health", "").status, 429);
}

#[test]
fn a_leaving_server_is_removed_once_it_is_replaced_and_never_breaks_the_quorum() {
    for (members, departure) in [
        ("v", Some(Departure::Stop)),
        ("vvv", Some(Departure::Stop)),
        ("vvvv", Some(Departure::Remove)),
        ("vvvV", None),
        ("vvV", None),
        ("vv", None),
        ("vVV", Some(Departure::Stop)),
        ("vvvvV", Some(Departure::Remove)),
    ] {
        assert_eq!(cluster(members, Some(1)).departure(1, 3).ok(), departure, "{members}");
    }
}

/// Regression test: both only counted the keyspace's outgoing voters.
#[test]
fn the_tolerance_and_leave_consider_incoming_voters_and_every_group() {
    let set = |ids: &[u64]| VoterSet::majority(ids.iter().copied().map(NodeId));
    let joint = Group::intact(vec![set(&[1, 2, 3]), set(&[1, 2])]);
    let stable = Group::intact(vec![set(&[1, 2, 3])]);
    for groups in [vec![joint.clone()], vec![stable, joint]] {
        let cluster = Cluster { groups, ..cluster("vvv", Some(1)) };
        assert_eq!(health_of(&cluster).1["FailureTolerance"], 0);
        assert!(cluster.stop_if_safe(1).is_err());
        assert!(cluster.stop_if_safe(3).is_ok(), "the incoming voters do not need it");
    }
}
