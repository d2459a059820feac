//! Tests how the servers react to agent heartbeats and to missing heartbeats.

use super::dns::address_count;
use super::{Condition, Site, text_of};
use agent::{Call, CallError, Change, Contact, HostAddresses};
use api::consul::{Exchange, Served, Step, link, needs_leader, node_at};
use base::consistency::Freshness;
use consul::{Action, Enrollment, Node, Uuid};
use model::contract::DataModel;
use model::{BadRequest, Version};
use serde_json::{Value as Json, json};

/// The time from an agent's last heartbeat until it is removed from DNS. `FAILED_MS` is the time
/// until its sessions end.
const UNRESPONSIVE_MS: u64 = 3700;
const FAILED_MS: u64 = 20_000;
const REAP_MS: u64 = 72 * 3600 * 1000;
const NO_FILES: Change = Change::Files(Vec::new());

/// Returns a site in which each host has just sent a heartbeat and has an instance of `web` without
/// a check. The first host holds the key `lock`.
fn with_lock(hosts: usize) -> Site {
    let mut site = Site::with_hosts(hosts);
    for at in (0..hosts).rev() {
        site.visit(at);
        site.register(&json!({ "Name": "web" }));
    }
    let session = site.session("");
    assert_eq!(site.put(&format!("kv/lock?acquire={session}"), ""), true);
    site.wait(5000);
    site
}

fn is_locked(site: &mut Site) -> bool {
    site.get("kv/lock")[0]["Session"].is_string()
}

/// Returns the member status of the first host: 1 for alive, 3 for left, or 4 for failed.
fn member_status(site: &mut Site) -> Json {
    let members = site.get("agent/members");
    let found = members.as_array().unwrap().iter().find(|it| it["Name"] == "h1");
    found.map_or(Json::Null, |it| it["Status"].clone())
}

fn is_rejected(site: &Site, at: usize) -> bool {
    matches!(site.hosts[at].agent.contact(), Contact::Lost(CallError::Rejected(it)) if it.contains("in use"))
}

#[test]
fn an_unresponsive_host_leaves_dns_long_before_it_loses_its_lock() {
    let mut site = with_lock(3);
    site.hosts[0].condition = Condition::Dead;
    site.wait(UNRESPONSIVE_MS - 1);
    assert_eq!((address_count(&site, "web"), member_status(&mut site)), (3, json!(1)));
    site.wait(1);
    assert_eq!((address_count(&site, "web"), member_status(&mut site)), (2, json!(4)));
    assert_eq!(site.call("PUT", "session/create", "").status, 500, "serfHealth is critical");
    site.machine.validate();
    site.restart();
    site.wait(FAILED_MS - UNRESPONSIVE_MS - 1);
    assert!(is_locked(&mut site));
    site.wait(1);
    assert!(!is_locked(&mut site));

    site.visit(1);
    let acquire = format!("kv/lock?acquire={}", site.session(""));
    site.wait(14_999);
    assert_eq!(site.put(&acquire, ""), false, "the lock delay has not passed");
    site.wait(1);
    assert_eq!(site.put(&acquire, ""), true);
}

#[test]
fn a_host_that_resumes_heartbeats_in_time_keeps_its_lock() {
    let mut site = with_lock(3);
    site.hosts[0].condition = Condition::CutOff;
    site.wait(FAILED_MS - 2000);
    assert_eq!(address_count(&site, "web"), 2);
    site.hosts[0].condition = Condition::Connected;
    site.wait(1000);
    assert_eq!(address_count(&site, "web"), 3);
    site.wait(2 * FAILED_MS);
    assert!(is_locked(&mut site));
}

#[test]
fn a_session_without_checks_outlives_a_failed_host_until_the_host_is_reaped() {
    let mut site = with_lock(1);
    let info = format!("session/info/{}", site.session(r#"{"NodeChecks":[]}"#));
    site.hosts[0].condition = Condition::Dead;
    site.wait(REAP_MS);
    assert_eq!((member_status(&mut site), is_locked(&mut site)), (json!(4), false));
    assert_ne!(site.get(&info), json!([]));
    // The host was the only agent, so it was declared failed ten minutes late.
    site.wait(600_000 + FAILED_MS);
    assert_eq!([site.get(&info), site.get("catalog/nodes")], [json!([]), json!([])]);
    assert_eq!(member_status(&mut site), Json::Null);
    site.machine.validate();
}

#[test]
fn every_new_leader_resets_the_timeout_of_every_agent() {
    let mut site = with_lock(3);
    site.hosts[0].condition = Condition::Dead;
    site.wait(UNRESPONSIVE_MS);
    for _ in 0..3 {
        site.wait(FAILED_MS - UNRESPONSIVE_MS - 1);
        // No heartbeat arrives while there is no leader.
        site.now_ms += 60_000;
        site.elect();
        site.wait(1);
        assert_eq!((address_count(&site, "web"), is_locked(&mut site)), (2, true));
        site.elect();
    }
    site.wait(FAILED_MS - UNRESPONSIVE_MS);
    assert_eq!((address_count(&site, "web"), is_locked(&mut site)), (2, false));
}

#[test]
fn an_election_changes_no_row() {
    let mut site = with_lock(3);
    let before = site.machine.revision();
    site.now_ms += 60_000;
    site.elect();
    site.wait(10_000);
    assert_eq!(site.machine.revision(), before);
}

#[test]
fn servers_wait_ten_minutes_if_fewer_than_half_of_the_agents_send_heartbeats() {
    let mut site = with_lock(5);
    site.hosts[..3].iter_mut().for_each(|it| it.condition = Condition::CutOff);
    site.wait(600_000);
    assert_eq!((address_count(&site, "web"), is_locked(&mut site)), (5, true));
    site.wait(FAILED_MS);
    assert_eq!((address_count(&site, "web"), is_locked(&mut site)), (2, false));
}

#[test]
fn a_dead_host_is_detected_once_half_of_the_agents_send_heartbeats_again() {
    let mut site = with_lock(4);
    site.hosts.iter_mut().for_each(|it| it.condition = Condition::CutOff);
    site.wait(60_000);
    assert_eq!(address_count(&site, "web"), 4);
    site.hosts[2..].iter_mut().for_each(|it| it.condition = Condition::Connected);
    site.wait(6000);
    assert_eq!((address_count(&site, "web"), is_locked(&mut site)), (2, true));
}

#[test]
fn a_second_agent_gets_a_name_only_when_the_sessions_of_the_first_have_ended() {
    let mut site = with_lock(3);
    let second = site.add_host(Node { name: "H1".into(), ..node_at("other", "10.0.9.9") });
    site.visit(second);
    site.register(&json!({ "Name": "db" }));
    site.wait(5000);
    site.hosts[0].condition = Condition::Dead;
    site.wait(FAILED_MS - 1);
    assert!(is_rejected(&site, second) && is_locked(&mut site));
    assert_eq!(site.names("catalog/services"), "web");
    site.wait(1001);
    assert!(!is_rejected(&site, second) && !is_locked(&mut site));
    let node = site.get("catalog/node/h1");
    assert_eq!(node["Node"]["Address"], "10.0.9.9");
    assert_eq!(Vec::from_iter(node["Services"].as_object().unwrap().keys()), ["db"]);

    // The first agent resumes, and briefly assumes that it still owns the name.
    site.hosts[0].condition = Condition::Connected;
    site.wait(5000);
    assert!(is_rejected(&site, 0));
    assert_eq!(site.get("catalog/node/h1"), node);
    site.machine.validate();
}

#[test]
fn a_restarted_agent_regains_its_name_immediately_and_keeps_its_lock() {
    let mut site = with_lock(3);
    let before = site.get("health/service/web");
    let of_former_run = site.hosts[0].calls.clone();
    site.restart_agent(0, 500, &NO_FILES);
    assert_eq!(*site.hosts[0].agent.contact(), Contact::Alive);
    for call in of_former_run.iter().filter(|it| !matches!(it, Call::Read { .. })) {
        assert!(site.link("", call).is_err(), "{call:?}");
    }
    site.wait(2 * FAILED_MS);
    assert!(is_locked(&mut site));
    assert_eq!(site.get("health/service/web"), before);
}

#[test]
fn a_copy_of_a_directory_at_another_address_is_rejected_until_the_original_has_failed() {
    let mut site = with_lock(3);
    let before = site.get("catalog/node/h1");
    site.boot_id = Some(Uuid(2));
    let copy = site.add_host(node_at("h1", "10.0.9.9"));
    site.wait(2 * FAILED_MS);
    assert!(is_rejected(&site, copy) && !is_rejected(&site, 0));
    assert_eq!(site.get("catalog/node/h1"), before);
    // Once the original has failed, the copy counts as the same host with a new address.
    site.hosts[0].condition = Condition::Dead;
    site.wait(FAILED_MS - 1);
    assert!(is_rejected(&site, copy));
    site.wait(1001);
    assert!(!is_locked(&mut site));
    assert_eq!(site.get("catalog/node/h1")["Node"]["Address"], "10.0.9.9");
}

#[test]
fn many_hosts_that_return_with_new_addresses_do_not_wait_for_each_other() {
    let mut site = with_lock(4);
    for at in 0..3 {
        site.hosts[at].condition = Condition::Dead;
        site.add_host(node_at(&format!("h{}", at + 1), &format!("10.0.9.{at}")));
    }
    site.wait(UNRESPONSIVE_MS + 1001);
    assert_eq!(site.get("catalog/node/h1")["Node"]["Address"], "10.0.9.0");
    assert!((4..7).all(|at| !is_rejected(&site, at)));
}

/// Regression test: the hosts were rejected for ten minutes, while DNS returned the addresses of
/// the dead hosts.
#[test]
fn many_hosts_that_return_without_their_data_wait_less_than_a_minute() {
    let mut site = with_lock(4);
    let lasting = format!("session/info/{}", site.session(r#"{"NodeChecks":[]}"#));
    for at in 0..3 {
        site.hosts[at].condition = Condition::Dead;
        let new = node_at(&format!("new{at}"), &format!("10.0.9.{at}"));
        site.add_host(Node { name: format!("h{}", at + 1), ..new });
    }
    site.wait(FAILED_MS);
    assert!((4..7).all(|at| is_rejected(&site, at)) && is_locked(&mut site));
    site.wait(FAILED_MS + 10_000);
    assert!((4..7).all(|at| !is_rejected(&site, at)) && !is_locked(&mut site));
    assert_eq!(site.get("catalog/node/h1")["Node"]["Address"], "10.0.9.0");
    assert_ne!(site.get(&lasting), json!([]), "it does not depend on the agent");
    site.machine.validate();
}

#[test]
fn at_cluster_version_1_a_new_host_gets_the_usual_name_conflict_error() {
    let mut site = with_lock(3);
    site.hosts.iter_mut().for_each(|it| it.condition = Condition::CutOff);
    site.wait(3 * FAILED_MS);
    let node = Node { name: "h1".into(), ..node_at("other", "10.0.9.9") };
    let heartbeat = Call::Heartbeat { node: node.into(), started_ms: 1, context: None };
    let call = link::translate(heartbeat, None, &site.context.settings).unwrap();
    let (mut exchange, Step::Read { query, .. }) = Exchange::begin(call) else {
        panic!("no lookup")
    };
    let found = Served { response: site.machine.query(&query), freshness: Freshness::LINEARIZABLE };
    let Step::Write(first) = exchange.on_result(Ok(found)) else { panic!("no write") };
    assert!(matches!(first.action, Action::Replace(_)));
    let second = exchange.on_result(Err(BadRequest::NeedsUpgrade.into()));
    let Step::Reply(reply) = site.advance(&mut exchange, second) else { panic!("no reply") };
    assert!(text_of(&reply).contains("in use"));
}

#[test]
fn an_agent_that_resumes_heartbeats_is_not_replaced_by_a_delayed_entry() {
    let mut site = with_lock(3);
    site.hosts.iter_mut().for_each(|it| it.condition = Condition::CutOff);
    site.wait(3 * FAILED_MS);
    site.hosts[0].condition = Condition::Connected;
    site.wait(2000);
    let node = Node { name: "h1".into(), ..node_at("other", "10.0.9.9") };
    let heartbeat = Enrollment { node, started_ms: 1, interval_ms: 1000 };
    assert!(site.apply(&Action::Replace(heartbeat.into()).into()).rejection().is_some());
    assert!(is_locked(&mut site));
}

#[test]
fn an_agent_detects_a_partition_long_before_its_sessions_end() {
    for restarts in [false, true] {
        let mut site = with_lock(3);
        let is_cut_off = |site: &Site| site.hosts[0].agent.is_cut_off(site.now());
        if restarts {
            let node = site.hosts[0].agent.node().clone();
            site.hosts[0].agent = site.new_agent(node);
        }
        site.hosts[0].condition = Condition::CutOff;
        site.wait(9000);
        assert!(!is_cut_off(&site));
        site.wait(2000);
        assert!(is_cut_off(&site) && is_locked(&mut site));
        site.hosts[0].condition = Condition::Connected;
        site.wait(1001);
        assert!(!is_cut_off(&site));
    }
    assert!(needs_leader("GET", "/v1/kv/lock?index=7") && needs_leader("GET", "/v1/session/list"));
    assert!(!needs_leader("GET", "/v1/kv/lock?stale") && !needs_leader("PUT", "/v1/kv/lock"));
}

#[test]
fn a_host_that_has_left_is_not_brought_back_by_its_delayed_calls() {
    let mut site = with_lock(3);
    let leave = site.hosts[0].agent.leave();
    let delayed = site.hosts[0].calls.clone();
    for _ in 0..2 {
        site.link("", &leave).unwrap();
    }
    for call in delayed.iter().filter(|it| !matches!(it, Call::Read { .. })) {
        assert!(site.link("", call).is_err(), "{call:?}");
    }
    site.wait(5000);
    assert_eq!(site.hosts[0].calls, delayed);
    assert_eq!((site.get("catalog/node/h1"), is_locked(&mut site)), (Json::Null, false));
    assert_eq!(member_status(&mut site), 3);
    site.machine.validate();

    site.restart_agent(0, 1, &NO_FILES);
    assert_eq!((address_count(&site, "web"), member_status(&mut site)), (3, json!(1)));
    site.link("", &leave).unwrap();
    assert_eq!(member_status(&mut site), 1, "it was the former run that has left");
}

#[test]
fn a_host_that_has_left_is_forgotten_after_three_days() {
    let mut site = with_lock(1);
    let leave = site.hosts[0].agent.leave();
    site.link("", &leave).unwrap();
    site.wait(REAP_MS - 1);
    assert_eq!(member_status(&mut site), 3);
    site.wait(1);
    assert_eq!(member_status(&mut site), Json::Null);
}

#[test]
fn force_leave_removes_only_an_unresponsive_host_which_may_rejoin_later() {
    let mut site = with_lock(3);
    assert_eq!(site.call("PUT", "agent/force-leave/none", "").status, 500);
    site.put("agent/force-leave/h1", "");
    assert!(is_locked(&mut site));
    for (path, status) in [("h1", json!(3)), ("h1?prune", Json::Null)] {
        site.hosts[0].condition = Condition::CutOff;
        site.wait(UNRESPONSIVE_MS);
        site.put(&format!("agent/force-leave/{path}"), "");
        assert_eq!((site.get("catalog/node/h1"), member_status(&mut site)), (Json::Null, status));
        assert!(!is_locked(&mut site));
        site.machine.validate();
        site.hosts[0].condition = Condition::Connected;
        site.wait(1000);
        assert_eq!(address_count(&site, "web"), 3);
    }
}

/// Regression test: a member's host appeared as two nodes, and a host without registrations did not
/// appear at all.
#[test]
fn each_host_is_one_node_and_an_agent_leaves_the_service_of_its_member_alone() {
    let mut site = Site::with_hosts(2);
    site.apply(&Action::Members(vec![(node_at("h1", "10.0.0.1"), 2380)]).into());
    site.wait(61_000);
    let nodes = site.get("catalog/nodes");
    assert_eq!(
        Vec::from_iter(nodes.as_array().unwrap().iter().map(|it| &it["Node"])),
        ["h1", "h2"]
    );
    assert_eq!(address_count(&site, "consul"), 1);
}

/// Regression test: a server that returned at a new address was treated as a different host, and
/// DNS returned its old address until that host was declared failed.
#[test]
fn the_agent_of_a_member_moves_with_it_and_keeps_its_lock() {
    let mut site = with_lock(3);
    site.version = Version::V2;
    let moved = node_at("h1", "10.0.0.9");
    site.hosts[0].agent.set_node(moved.clone());
    site.apply(&Action::Members(vec![(moved.clone(), 2380)]).into());
    let namesake = Node { id: "another".into(), ..moved.clone() };
    site.apply(&Action::MoveAgents(vec![namesake]).into());
    site.wait(1000);
    assert!(is_rejected(&site, 0));
    assert_eq!(site.get("catalog/service/consul")[0]["Address"], "10.0.0.1");

    site.apply(&Action::MoveAgents(vec![moved]).into());
    let instance = &site.get("catalog/service/consul")[0];
    assert_eq!([&instance["Address"], &instance["TaggedAddresses"]["lan"]], ["10.0.0.9"; 2]);
    site.restart();
    site.wait(2 * FAILED_MS);
    assert!(!is_rejected(&site, 0) && is_locked(&mut site));
}

/// Restarts the first agent after a pause that is too short for its host to be declared failed.
fn restart_with_boot_id(site: &mut Site, boot_id: Option<u128>) {
    site.boot_id = boot_id.map(Uuid);
    site.restart_agent(0, 500, &NO_FILES);
    assert_eq!(*site.hosts[0].agent.contact(), Contact::Alive);
    site.machine.validate();
}

fn take_new_lock(site: &mut Site) {
    let session = site.session("");
    assert_eq!(site.put(&format!("kv/new?acquire={session}"), ""), true);
}

fn has_new_lock(site: &mut Site) -> bool {
    site.get("kv/new")[0]["Session"].is_string()
}

/// Redelivers all heartbeats that the first host has ever sent, newest first.
fn deliver_old_heartbeats(site: &mut Site) {
    for call in site.hosts[0].calls.clone().into_iter().rev() {
        if matches!(call, Call::Heartbeat { .. }) {
            _ = site.link("", &call);
        }
    }
}

fn address_of_first_host(site: &mut Site) -> Json {
    site.get("catalog/node/h1")["Node"]["Address"].clone()
}

#[test]
fn a_reboot_ends_the_sessions_of_its_host_with_their_lock_delay_and_behavior() {
    let mut site = with_lock(3);
    let deleting = site.session(r#"{"Behavior":"delete"}"#);
    site.put(&format!("kv/ephemeral?acquire={deleting}"), "");
    let independent = format!("session/info/{}", site.session(r#"{"NodeChecks":[]}"#));
    site.visit(1);
    let acquire = format!("kv/lock?acquire={}", site.session(""));

    restart_with_boot_id(&mut site, Some(2));
    assert!(!is_locked(&mut site));
    assert_eq!(site.call("GET", "kv/ephemeral", "").status, 404);
    assert_ne!(site.get(&independent), json!([]), "it does not depend on its host");
    site.wait(14_999);
    assert_eq!(site.put(&acquire, ""), false, "the lock delay has not passed");
    site.wait(1);
    assert_eq!(site.put(&acquire, ""), true);
}

#[test]
fn a_reboot_releases_locks_in_a_full_keyspace() {
    let mut site = with_lock(3);
    site.quota = 1;
    restart_with_boot_id(&mut site, Some(2));
    assert!(!is_locked(&mut site));
}

#[test]
fn a_reboot_is_applied_once_even_if_the_agent_crashes_around_its_heartbeat() {
    for condition in [Condition::CutOff, Condition::ResponsesLost] {
        let mut site = with_lock(3);
        site.boot_id = Some(Uuid(2));
        site.hosts[0].agent = site.new_agent(node_at("h1", "10.0.0.1"));
        site.hosts[0].condition = condition;
        site.wait(1000);
        assert!(!site.hosts[0].agent.has_enrolled());
        restart_with_boot_id(&mut site, Some(2));
        assert!(!is_locked(&mut site));

        take_new_lock(&mut site);
        restart_with_boot_id(&mut site, Some(2));
        assert!(has_new_lock(&mut site));
    }
}

#[test]
fn a_delayed_heartbeat_of_the_previous_boot_is_not_another_reboot() {
    let mut site = with_lock(3);
    restart_with_boot_id(&mut site, Some(2));
    take_new_lock(&mut site);
    // Any agent process at the same address may take over an unresponsive agent's name.
    site.hosts[0].condition = Condition::CutOff;
    site.wait(UNRESPONSIVE_MS);
    deliver_old_heartbeats(&mut site);
    assert!(has_new_lock(&mut site));
}

#[test]
fn an_unreadable_boot_id_ends_no_session_and_neither_does_the_next_readable_one() {
    let mut site = with_lock(3);
    restart_with_boot_id(&mut site, None);
    take_new_lock(&mut site);
    restart_with_boot_id(&mut site, Some(2));
    assert!(is_locked(&mut site) && has_new_lock(&mut site));
    restart_with_boot_id(&mut site, Some(3));
    assert!(!is_locked(&mut site) && !has_new_lock(&mut site));
}

#[test]
fn boot_ids_are_recorded_only_once_the_upgrade_is_finished() {
    let mut site = Site::new();
    site.version = Version::V2;
    site.add_host(node_at("h1", "10.0.0.1"));
    restart_with_boot_id(&mut site, Some(2));
    take_new_lock(&mut site);
    // The first renewal of a timer needs a log entry.
    site.wait(2000);
    let applied = site.machine.applied();
    site.wait(5000);
    assert_eq!(site.machine.applied(), applied, "heartbeats need no entries");

    site.version = Version::V3;
    site.wait(5000);
    assert!(has_new_lock(&mut site));
    restart_with_boot_id(&mut site, Some(3));
    assert!(!has_new_lock(&mut site));
}

#[test]
fn a_delayed_heartbeat_does_not_undo_force_leave() {
    for (path, status) in [("h1", json!(3)), ("h1?prune", Json::Null)] {
        let mut site = with_lock(3);
        site.hosts[0].condition = Condition::Dead;
        site.wait(UNRESPONSIVE_MS);
        site.put(&format!("agent/force-leave/{path}"), "");
        deliver_old_heartbeats(&mut site);
        assert_eq!((site.get("catalog/node/h1"), member_status(&mut site)), (Json::Null, status));
    }
}

#[test]
fn a_running_agent_moves_immediately_and_a_delayed_heartbeat_does_not_move_it_back() {
    let mut site = with_lock(3);
    site.hosts[0].agent.set_node(node_at("h1", "10.0.0.8"));
    site.settle();
    assert_eq!(address_of_first_host(&mut site), "10.0.0.8");
    deliver_old_heartbeats(&mut site);
    assert_eq!(address_of_first_host(&mut site), "10.0.0.8");
    assert!(is_locked(&mut site));
}

#[test]
fn an_agent_that_restarts_at_a_new_address_in_the_same_boot_keeps_its_lock() {
    let mut site = with_lock(3);
    site.hosts[0].agent = site.new_agent(node_at("h1", "10.0.0.8"));
    site.wait(UNRESPONSIVE_MS);
    assert_eq!(address_of_first_host(&mut site), "10.0.0.8");
    assert!(is_locked(&mut site));
}

#[test]
fn during_an_upgrade_a_moved_host_leaves_dns_and_then_returns_at_its_new_address() {
    let mut site = with_lock(3);
    site.version = Version::V2;
    site.hosts[0].agent.set_node(node_at("h1", "10.0.0.8"));
    site.wait(UNRESPONSIVE_MS);
    assert_eq!(address_count(&site, "web"), 2);
    site.wait(FAILED_MS);
    assert_eq!(
        (address_count(&site, "web"), address_of_first_host(&mut site)),
        (3, json!("10.0.0.8"))
    );
}

#[test]
fn a_host_leaves_dns_while_its_advertised_address_is_missing() {
    let mut site = with_lock(3);
    for (assigned, instances) in
        [("192.168.0.1", 3), ("10.0.0.1", 3), ("10.0.0.8", 2), ("10.0.0.9", 2), ("10.0.0.1", 3)]
    {
        let now = site.now();
        site.hosts[0].agent.on_interfaces(&[assigned.parse().unwrap()], now);
        site.change(0, &NO_FILES, &Default::default()).unwrap();
        site.settle();
        assert_eq!(address_count(&site, "web"), instances, "{assigned}");
    }
    assert!(is_locked(&mut site));
}

#[test]
fn a_detected_address_follows_the_route_to_the_servers() {
    let parse = |list: &str| Vec::from_iter(list.split_whitespace().map(|it| it.parse().unwrap()));
    for (assigned, towards_servers, only_private, expected) in [
        ("10.0.0.1 10.1.0.1", "10.1.0.1 10.0.0.1", "", ""),
        ("10.0.0.1 10.1.0.1", "127.0.0.1 10.1.0.1", "", "10.1.0.1"),
        ("10.0.0.1", "127.0.0.1", "10.0.0.1", ""),
        ("10.0.0.2", "", "10.0.0.2", "10.0.0.2"),
        ("10.0.0.2 10.0.0.3", "", "", ""),
    ] {
        let host = HostAddresses {
            assigned: parse(assigned),
            towards_servers: parse(towards_servers),
            only_private: only_private.parse().ok(),
        };
        assert_eq!(host.replacement_for([10, 0, 0, 1].into()), expected.parse().ok(), "{host:?}");
    }
}

#[test]
fn an_address_that_has_reached_the_servers_stays_until_the_host_loses_it() {
    let ethernet = core::net::IpAddr::from([10, 0, 0, 1]);
    let vpn = core::net::IpAddr::from([10, 8, 0, 1]);
    let host = |assigned: &[_], source| agent::HostAddresses {
        assigned: assigned.to_vec(),
        towards_servers: vec![source],
        only_private: None,
    };
    let mut tracker = agent::AddressTracker::default();
    assert_eq!(tracker.observe(ethernet, &host(&[ethernet], ethernet), true), None);
    assert_eq!(tracker.observe(ethernet, &host(&[ethernet, vpn], vpn), true), None);
    assert_eq!(tracker.observe(ethernet, &host(&[vpn], vpn), true), Some(vpn));

    // In this case, the servers are only reachable through the VPN, and the first route was just
    // the default route.
    let mut tracker = agent::AddressTracker::default();
    assert_eq!(tracker.observe(ethernet, &host(&[ethernet], ethernet), false), None);
    assert_eq!(tracker.observe(ethernet, &host(&[ethernet, vpn], vpn), true), Some(vpn));
}
