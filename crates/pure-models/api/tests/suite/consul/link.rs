//! Tests that calls from agents are validated like any other input.

use super::{Site, text_of};
use agent::{Call, CallError, UPDATE_ITEMS_MAX};
use api::consul::{link, node_at, route};
use consul::{AgentRun, Check, Health, Monitor, Node, Read, Report, Response, Service, Update};
use serde_json::json;

/// Returns the status with which a body is rejected, or 200 if it is passed on to the keyspace.
fn status_of(body: Vec<u8>) -> u16 {
    let routed = route("PUT", link::PATH, body.into(), &Site::new().context);
    routed.map_or_else(|reply| reply.status, |_| 200)
}

fn reconcile(update: Update) -> Call {
    let agent = AgentRun { node: "h1".into(), started_ms: 1 };
    Call::Reconcile { agent, sequence: 1000, update }
}

fn report(id: &str, output_bytes: usize) -> Report {
    Report { id: id.into(), status: Health::Critical, output: "x".repeat(output_bytes) }
}

#[test]
fn a_truncated_padded_or_oversized_call_is_rejected() {
    let mut site = Site::with_hosts(1);
    site.register(&json!({ "Name": "web", "Check": { "TTL": "1h" } }));
    site.put("agent/check/pass/service:web", "");
    site.put("agent/service/deregister/web", "");
    for body in site.hosts[0].calls.iter().map(link::encode) {
        assert_eq!(status_of(body.clone()), 200);
        assert_eq!(status_of([&body[..], &[0]].concat()), 400);
        (0..body.len()).for_each(|end| assert_eq!(status_of(body[..end].into()), 400));
    }
    let mut endless = link::encode(&reconcile(Update::Report(Vec::new())));
    endless.pop();
    endless.extend([0xff, 0xff, 0xff, 0xff, 0xff, 0x7f]);
    assert_eq!(status_of(endless), 400);
    assert_eq!(status_of(vec![0; link::BODY_BYTES_MAX + 1]), 413);
    let elsewhere = site.call("PUT", "internal/agent/1?dc=other", "");
    assert_eq!(text_of(&elsewhere), "No path to datacenter");
}

/// Such a heartbeat would become a log entry that no replica can decode.
#[test]
fn a_heartbeat_with_a_revision_out_of_range_is_rejected() {
    let node = node_at("h1", "10.0.0.1").into();
    let body = link::encode(&Call::Heartbeat { node, started_ms: 1, context: None });
    for (seen, status) in [(7, 200), (1 << 40, 200), (1 << 63, 400), (u64::MAX, 400)] {
        let target = format!("{}?seen={seen}", link::PATH);
        let routed = route("PUT", &target, body.clone().into(), &Site::new().context);
        assert_eq!(routed.map_or_else(|reply| reply.status, |_| 200), status, "{seen}");
    }
}

#[test]
fn a_call_beyond_the_limits_of_a_registration_is_rejected() {
    let node = || node_at("h1", "10.0.0.1");
    let heartbeat =
        |node: Node| Call::Heartbeat { node: node.into(), started_ms: 1, context: None };
    let web =
        || Service { id: "w".into(), name: "w".into(), weight_passing: 1, ..Service::default() };
    let define =
        |it: Service| reconcile(Update::Define { service: Some(it.into()), checks: Vec::new() });
    let check = || Check { id: "c".into(), service_id: "w".into(), ..Check::default() };
    let checks = |checks| reconcile(Update::Define { service: None, checks });
    let ids = |count| vec!["a".to_owned(); count];
    let read = |read| Call::Read { read, is_stale: false };
    let monitor = Monitor { definition: "{}".into(), ..Monitor::default() };
    for call in [heartbeat(node()), define(web()), checks(vec![check(); UPDATE_ITEMS_MAX])] {
        assert_eq!(status_of(link::encode(&call)), 200, "{call:?}");
    }
    for call in [
        heartbeat(Node { name: String::new(), ..node() }),
        heartbeat(Node { name: "a\0b".into(), ..node() }),
        heartbeat(Node { id: "x".into(), ..node() }),
        heartbeat(Node { address: "x".repeat(1025), ..node() }),
        heartbeat(Node { meta: [("k".into(), "x".repeat(513))].into(), ..node() }),
        define(Service { id: String::new(), ..web() }),
        define(Service { name: "a\0b".into(), ..web() }),
        define(Service { port: 65_536, ..web() }),
        define(Service { weight_passing: 0, ..web() }),
        define(Service { tags: ids(2000), ..web() }),
        checks(vec![check(); UPDATE_ITEMS_MAX + 1]),
        checks(vec![Check { id: "a\0b".into(), ..check() }]),
        checks(vec![Check { id: "_node_maintenance".into(), ..check() }]),
        checks(vec![Check { notes: "x".repeat(5000), ..check() }]),
        checks(vec![Check { monitor, ..check() }]),
        reconcile(Update::Report(vec![report("c", 5000)])),
        reconcile(Update::Report(vec![report("c", 0); UPDATE_ITEMS_MAX + 1])),
        reconcile(Update::Remove { services: ids(UPDATE_ITEMS_MAX), checks: ids(1) }),
        reconcile(Update::Remove { services: vec![String::new()], checks: Vec::new() }),
        Call::Leave(AgentRun { node: "a\0b".into(), started_ms: 1 }),
        checks(Vec::new()),
        Call::Servers { node: "a\0b".into() },
        read(Read::Renew(1)),
        read(Read::Tokens(None)),
        read(Read::Node("a\0b".into())),
    ] {
        assert_eq!(status_of(link::encode(&call)), 400, "{:.200}", format!("{call:?}"));
    }
}

#[test]
fn an_agent_can_neither_report_nor_remove_its_own_serf_health() {
    let remove = Update::Remove { services: Vec::new(), checks: vec!["serfHealth".into()] };
    for update in [Update::Report(vec![report("serfHealth", 0)]), remove] {
        let mut site = Site::with_hosts(1);
        site.link("", &reconcile(update)).unwrap();
        assert_eq!(site.status("h1", "serfHealth"), "passing");
    }
}

#[test]
fn a_malformed_response_counts_as_an_outage_and_a_long_error_is_truncated() {
    assert!(matches!(
        link::decode::<Response>(200, "<html>".into()),
        Err(CallError::Unavailable(_))
    ));
    let long = link::decode::<Response>(403, "x".repeat(10_000).into());
    assert_eq!(long, Err(CallError::Denied("x".repeat(300))));
}
