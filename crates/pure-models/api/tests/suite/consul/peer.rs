//! Regression tests for responses that `interop/programs/consul_checks/compare.py` found to differ
//! from Consul 1.7.3.

use super::{Site, text_of};
use serde_json::{Value as Json, json};

#[test]
fn an_agent_tags_ip_addresses_by_their_family() {
    let mut site = Site::with_hosts(1);
    site.put("agent/service/register", r#"{"Name":"a","Address":"::1","Port":1}"#);
    let found = site.get("catalog/service/a");
    let endpoint = json!({ "Address": "::1", "Port": 1 });
    assert_eq!(
        found[0]["ServiceTaggedAddresses"],
        json!({ "lan_ipv6": endpoint, "wan_ipv6": endpoint })
    );
    assert_eq!(found[0]["TaggedAddresses"]["lan_ipv4"], "10.0.0.1");
}

#[test]
fn maintenance_keeps_its_first_reason_and_is_the_aggregated_status() {
    let mut site = Site::with_hosts(1);
    site.put("agent/service/register", r#"{"Name":"a"}"#);
    site.put("agent/service/maintenance/a?enable=true&reason=first", "");
    site.put("agent/service/maintenance/a?enable=true&reason=second", "");
    let check = &site.get("agent/checks")["_service_maintenance:a"];
    assert_eq!((&check["Notes"], &check["ModifyIndex"]), (&json!("first"), &json!(0)));
    let reply = site.call("GET", "agent/health/service/id/a?format=text", "");
    assert_eq!((reply.status, text_of(&reply).as_str()), (503, "maintenance"));
}

#[test]
fn checks_are_listed_by_id_and_the_check_field_overrides_checks() {
    let mut site = Site::with_hosts(1);
    for (service, check) in [("1", "y"), ("2", "x")] {
        let [last, first] = ["last", "first"]
            .map(|name| json!({ "CheckID": check, "ServiceID": service, "Name": name }));
        let service = json!({ "ID": service, "Service": "a" });
        let body = json!({ "Node": "n", "Address": "n", "Service": service, "Check": last, "Checks": [first] });
        site.put("catalog/register", &body.to_string());
    }
    let first = &site.get("health/checks/a")[0];
    assert_eq!((&first["CheckID"], &first["Name"]), (&json!("x"), &json!("last")));
}

#[test]
fn missing_node_or_service_gets_a_json_body() {
    for (path, status, body) in [
        ("catalog/node-services/n", 200, json!({ "Node": null, "Services": null })),
        ("agent/health/service/name/a", 404, json!([])),
        (
            "agent/health/service/id/a",
            404,
            json!({ "AggregatedStatus": "critical", "Service": null, "Checks": null }),
        ),
    ] {
        let reply = Site::with_hosts(1).call("GET", path, "");
        assert_eq!(
            (reply.status, serde_json::from_slice::<Json>(&reply.body).unwrap()),
            (status, body)
        );
    }
}

#[test]
fn empty_session_empty_txn_body_and_malformed_node_id_are_rejected() {
    for (path, body) in [
        ("kv/k?release=", ""),
        ("txn", ""),
        ("catalog/register", r#"{"Node":"n","Address":"n","ID":"x"}"#),
    ] {
        assert_eq!(Site::with_hosts(1).call("PUT", path, body).status, 400, "{path}");
    }
}
