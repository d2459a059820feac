//! Tests the permissions and exposures that are derived from member reports.

use super::*;
use crate::cluster_status::Liveness;
use proto::etcdserverpb::Member;
use proto::trimaranpb::{Held, Keyspace, KeyspacesResponse, Shard};

fn member(level: Level, kind: Kind) -> Exposure {
    let listener = ListenerReport {
        kind: kind.into(),
        address: "0.0.0.0:1".into(),
        serves_calls: kind == Kind::Client,
        serves_consul: kind == Kind::Consul,
        ..ListenerReport::default()
    };
    Exposure { enforced: level.into(), listeners: vec![listener], ..Exposure::default() }
}

fn of_reports(reports: Vec<KeyspacesResponse>, has_users: Option<bool>) -> ClusterExposure {
    let keyspace = |name: &str| Keyspace {
        name: name.into(),
        shards: vec![Shard { group: 2, ..Shard::default() }],
        ..Keyspace::default()
    };
    let keyspaces = vec![keyspace("consul"), keyspace("zookeeper")];
    let mut status = ClusterStatus::new(keyspaces, Vec::new(), Vec::new());
    let mut nodes = Vec::new();
    for (id, report) in (1..).zip(reports) {
        status.add_report(id, report);
        let member = Member { id, name: format!("n{id}"), ..Member::default() };
        let liveness = Liveness::Heard;
        nodes.push(NodeHealth { member, status: None, misrouted_url: None, liveness });
    }
    ClusterExposure::new(&nodes, Some(&status), has_users)
}

fn report(member: &Exposure, shard: &Held) -> KeyspacesResponse {
    let held = vec![Held { group: 2, leader: 1, ..shard.clone() }];
    KeyspacesResponse { exposure: Some(member.clone()), held, ..KeyspacesResponse::default() }
}

/// Returns the listener's table row as `READ|WRITE|ADMINISTER`, with authentication disabled.
fn row(member: &Exposure, shard: &Held) -> String {
    let rights = of_reports(vec![report(member, shard)], Some(false)).listeners.remove(0).rights;
    let power = rights.administers.map_or("", Power::word);
    format!("{}|{}|{power}", rights.reads.join(","), rights.writes.join(","))
}

#[test]
fn client_port_access_depends_on_protection_level_and_certificates() {
    let at = |level| row(&member(level, Kind::Client), &Held::default());
    assert_eq!(at(Level::Open), "everything|everything|everything");
    assert_eq!(at(Level::ClosedExceptEtcd), "status,etcd|etcd|");
    assert_eq!(at(Level::Closed), "status||");
    let mut verifying = member(Level::Open, Kind::Client);
    verifying.listeners[0].requires_certificate = true;
    assert_eq!(row(&verifying, &Held::default()), "||");
}

#[test]
fn consul_port_access_depends_on_acl_bootstrap_and_anonymous_token() {
    let mut consul = member(Level::Closed, Kind::Consul);
    let mut shard = Held::default();
    assert_eq!(row(&consul, &shard), "status,consul|consul|members");
    consul.requires_acls = true;
    assert_eq!(row(&consul, &shard), "status||acl bootstrap");
    consul.refuses_bootstrap = true;
    assert_eq!(row(&consul, &shard), "status||");
    shard.has_acls = true;
    shard.anonymous_reads = true;
    assert_eq!(row(&consul, &shard), "status,consul (ACLs)||");
    consul.listeners[0].lends_token = true;
    assert!(row(&consul, &shard).ends_with("|consul (node's token)|unknown"));
    shard.anonymous_administers = true;
    assert!(row(&consul, &shard).ends_with("|members"));
}

#[test]
fn the_acls_of_a_shard_without_a_leader_are_unknown() {
    let mut report = report(&member(Level::Closed, Kind::Consul), &Held::default());
    report.held[0].leader = 0;
    let exposure = of_reports(vec![report], Some(false));
    assert_eq!(exposure.listeners[0].rights.administers, Some(Power::Unknown));
}

#[test]
fn reconfig_is_administration_if_no_acl_guards_it() {
    let mut zookeeper = Exposure { has_reconfig: true, ..member(Level::Closed, Kind::Zookeeper) };
    let shard = Held { has_acls: true, ..Held::default() };
    assert!(row(&zookeeper, &shard).ends_with("|zookeeper (ACLs)|"));
    let writable = Held { anonymous_administers: true, ..shard.clone() };
    assert!(row(&zookeeper, &writable).ends_with("|members"));
    zookeeper.skips_acls = true;
    assert!(row(&zookeeper, &shard).ends_with("|zookeeper|members"));
}

#[test]
fn the_open_flag_covers_a_peer_port_only_in_an_open_cluster() {
    let peer = Exposure { has_open_flag: true, ..member(Level::Open, Kind::Peer) };
    for has_users in [false, true] {
        let exposure = of_reports(vec![report(&peer, &Held::default())], Some(has_users));
        assert_eq!(exposure.openings()[0].is_chosen, !has_users);
    }
}

#[test]
fn the_insecure_flag_covers_a_peer_port_but_not_anonymous_administration() {
    for has_insecure_flag in [false, true] {
        let peer = Exposure { has_insecure_flag, ..member(Level::Closed, Kind::Peer) };
        let exposure = of_reports(vec![report(&peer, &Held::default())], Some(false));
        assert_eq!(exposure.openings()[0].is_chosen, has_insecure_flag);
    }
    for (kind, is_chosen) in [(Kind::Peer, true), (Kind::Client, false)] {
        let member = Exposure { has_insecure_flag: true, ..member(Level::Open, kind) };
        let exposure = of_reports(vec![report(&member, &Held::default())], Some(false));
        assert_eq!(exposure.openings()[0].is_chosen, is_chosen, "{kind:?}");
    }
}

#[test]
fn the_summary_has_the_widest_access_to_each_api_at_any_member() {
    let with_acls = Held { has_acls: true, anonymous_reads: true, ..Held::default() };
    let summary = |members: &[Exposure]| {
        let reports = members.iter().map(|it| report(it, &with_acls)).collect();
        of_reports(reports, Some(false)).summary()
    };
    let mut members = Vec::from(
        [Kind::Client, Kind::Peer, Kind::Zookeeper, Kind::Consul]
            .map(|it| member(Level::Closed, it)),
    );
    let expected = [
        "administration requires a member's Unix socket",
        "unauthenticated etcd clients: no access",
        "unauthenticated ZooKeeper clients: can read and write any znode with an open ACL",
        "unauthenticated Consul clients: can read anything allowed by the anonymous token or \
         the default policy",
    ];
    assert_eq!(summary(&members), expected);
    members.push(Exposure { skips_acls: true, ..member(Level::Closed, Kind::Zookeeper) });
    assert!(summary(&members)[2].ends_with("can read and write everything"));
    members.push(member(Level::Open, Kind::Client));
    assert_eq!(summary(&members), ["open: anyone who can connect has full access"]);
}

#[test]
fn one_open_member_makes_the_cluster_open_and_unresponsive_members_are_unlisted() {
    let at = |level| report(&member(level, Kind::Client), &Held::default());
    let reports = vec![at(Level::Closed), at(Level::Open), KeyspacesResponse::default()];
    let exposure = of_reports(reports.clone(), Some(false));
    assert_eq!(exposure.word(), "open");
    assert_eq!(exposure.unlisted, ["n3"]);
    assert_eq!(exposure.openings()[0].to_string(), "anyone who can reach n2 has full access");
    assert_eq!(of_reports(reports, None).word(), "unknown");
}
