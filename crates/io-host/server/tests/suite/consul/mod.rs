//! Tests the Consul HTTP API on running nodes. The individual calls are tested in the `api` crate.

mod checks;
mod guards;
mod sharing;

use crate::world::World;
use crate::world::consul::{Consul, eventually};
use config::AuditConfig;
use serde_json::json;
use std::fs;

/// Returns the node that leads the keyspace.
fn leader(world: &World) -> usize {
    let mut found = None;
    eventually("there is a leader", || {
        let address = world.consul(0).ok("GET", "status/leader", "");
        let url = format!("http://{}", address.as_str().unwrap());
        found =
            world.nodes.iter().position(|node| node.config.initial_advertise_peer_urls[0] == url);
        found.is_some()
    });
    found.unwrap()
}

#[test]
fn blocking_queries_sessions_and_services_survive_a_leader_crash() {
    let mut world = World::with_consul("consul-failover", 3, |_| {});
    let old = leader(&world);
    let first = world.consul(old);
    let other = world.consul((old + 1) % 3);
    let name = world.nodes[(old + 1) % 3].config.name.clone();
    other.ok(
        "PUT",
        "agent/service/register",
        r#"{"Name":"web","Check":{"TTL":"1h","Status":"passing"}}"#,
    );
    eventually("the members and the service are listed", || {
        let listed = |name| other.ok("GET", &format!("health/service/{name}?passing"), "");
        ["consul", "web"].map(|name| listed(name).as_array().unwrap().len()) == [3, 1]
    });
    let session =
        other.ok("PUT", "session/create", r#"{"TTL":"1h","Checks":["serfHealth","service:web"]}"#);
    let session = session["ID"].as_str().unwrap();
    assert_eq!(first.ok("PUT", &format!("kv/lock?acquire={session}"), ""), true);
    let index = first.call("GET", "kv/lock", "").header("x-consul-index").unwrap().to_owned();
    let held: Vec<_> =
        (0..20).map(|key| other.send("GET", &format!("kv/k{key}?index={index}"), "")).collect();
    eventually("all are held", || other.metric("trimaran_consul_blocking_queries") == 20);

    world.nodes[old].kill();
    other.ok("PUT", "agent/check/pass/service:web", "");
    assert_eq!(other.ok("PUT", &format!("session/renew/{session}"), "")[0]["ID"], session);
    assert_eq!(other.ok("GET", "health/service/web?passing", "")[0]["Node"]["Node"], name);
    for (key, query) in held.into_iter().enumerate() {
        other.ok("PUT", &format!("kv/k{key}"), "v");
        assert_eq!(query.respond().json()[0]["Key"], format!("k{key}"));
    }
    assert_eq!(
        other.call("GET", "kv/lock?index=999999&wait=10ms", "").json()[0]["Session"],
        session
    );
}

#[test]
#[ignore = "long"]
fn a_node_without_a_leader_ends_its_blocking_queries_and_serves_stale_reads() {
    let mut world = World::with_consul("consul-alone", 3, |_| {});
    let consul = world.consul(0);
    consul.ok("PUT", "kv/k", "v");
    let held = consul.send("GET", "kv/k?consistent&index=999999", "");
    eventually("it is held", || consul.metric("trimaran_consul_blocking_queries") == 1);
    world.nodes[1..].iter_mut().for_each(|node| node.kill());
    let response = held.respond();
    assert_eq!((response.status, response.body.as_str()), (500, "No cluster leader"));
    let stale = consul.call("GET", "kv/k?stale&raw", "");
    assert_eq!((stale.body.as_str(), stale.header("x-consul-knownleader")), ("v", Some("false")));
}

#[test]
fn unrenewed_session_expires_and_an_oversized_value_gets_413() {
    let world = World::with_consul("consul-expiry", 1, |_| {});
    let consul = world.consul(0);
    let session = consul.ok("PUT", "session/create", r#"{"TTL":"100ms"}"#);
    let renew = format!("session/info/{}", session["ID"].as_str().unwrap());
    eventually("it has ended", || consul.ok("GET", &renew, "") == json!([]));
    assert_eq!(consul.call("PUT", &renew.replace("info", "renew"), "").status, 404);
    assert_eq!(consul.call("PUT", "kv/k", &"x".repeat(8 << 20)).status, 413);
    assert_eq!(consul.ok("PUT", "kv/k", &"x".repeat(512 << 10)), true);
}

#[test]
fn the_agent_of_a_member_reports_one_name_to_every_caller_and_its_host_is_one_node() {
    let world = World::with_consul("consul-hosts", 1, |config| {
        config.trusted_proxies = vec!["127.0.0.1".into()]
    });
    let near = world.consul(0);
    for caller in [near.with("trimaran-caller-address", "10.1.2.3"), near.clone()] {
        assert_eq!(caller.ok("GET", "agent/self", "")["Config"]["NodeName"], "n1");
        caller.ok("PUT", "agent/service/register", r#"{"Name":"web"}"#);
    }
    eventually("it is listed", || near.ok("GET", "catalog/service/web", "")[0]["Node"] == "n1");
    assert_eq!(near.ok("GET", "catalog/nodes", "").as_array().unwrap().len(), 1);
}

#[test]
fn with_auth_only_root_enables_the_consul_api_and_acl_tokens_work_only_there() {
    let home = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("consul-users-files");
    let _ = fs::remove_dir_all(&home);
    fs::create_dir_all(&home).unwrap();
    fs::write(home.join("password"), "secret").unwrap();
    let file = Some(home.join("audit"));
    let audit = AuditConfig { file, reads: false, writes: true, prefix: vec![] };
    let world = World::with_consul("consul-users", 1, |config| {
        config.root_password = Some(home.join("password"));
        config.audit = Some(audit.clone());
        config.dashboard = Some(Default::default());
    });
    let anonymous = world.consul(0);
    let login =
        anonymous.ok("POST", "/v3/auth/authenticate", r#"{"name":"root","password":"secret"}"#);
    let root = anonymous.with("x-consul-token", login["token"].as_str().unwrap());
    let is_closed = || {
        for caller in [
            anonymous.clone(),
            anonymous.with("x-consul-token", "guess"),
            anonymous.with("authorization", "a.b.c"),
        ] {
            for (method, path) in [
                ("PUT", "acl/bootstrap"),
                ("PUT", "kv/k"),
                ("GET", "kv/k?stale"),
                ("PUT", "session/create"),
            ] {
                assert_eq!(caller.call(method, path, "").status, 403, "{path} {caller:?}");
            }
        }
    };
    is_closed();
    root.ok("PUT", "kv/k", "v");
    is_closed();
    let token = root.ok("PUT", "acl/bootstrap", "");
    is_closed();

    let view = |token: &str| {
        let page = anonymous.with("trimaran-dashboard", "1").with("authorization", token);
        page.call("GET", "/ui/api/view/consul/services", "")
    };
    assert_eq!(view("").status, 401);
    assert_eq!(view(login["token"].as_str().unwrap()).json()["is_filtered"], false);

    let secret = token["SecretID"].as_str().unwrap();
    assert_eq!(anonymous.ok("PUT", &format!("kv/by-token?token={secret}"), ""), true);
    let held = anonymous.with("x-consul-token", secret).send("GET", "kv/later?index=1", "");
    root.ok("PUT", "kv/later", "");
    assert_eq!(held.respond().status, 200);
    assert_ne!(
        anonymous
            .with("authorization", secret)
            .call("POST", "/v3/kv/range", r#"{"key":"aw=="}"#)
            .status,
        200
    );
    anonymous.with("authorization", &format!("bearer {secret}")).ok("GET", "kv/later", "");
    root.with("authorization", "Basic eDp5").ok("GET", "kv/later", "");
    let number = |caller: &Consul| {
        caller
            .with("trimaran-number", "7.1")
            .call("PUT", "kv/k", "")
            .header("trimaran-number")
            .is_some()
    };
    assert!(number(&root) && !number(&anonymous), "only a caller who may write reaches the log");
    let lines = || fs::read_to_string(home.join("audit")).unwrap();
    let is_its_write = |line: &str| {
        line.contains("key/by-token") && line.contains(token["AccessorID"].as_str().unwrap())
    };
    eventually("the write is audited", || lines().lines().any(is_its_write));
    assert!(lines().contains("ACLBootstrap") && !lines().contains(secret));
}

#[test]
fn readiness_needs_a_quorum_of_the_keyspace_once_it_exists() {
    let mut world = World::with_consul("consul-ready", 3, |_| {});
    let consul = world.consul(0);
    let probe = |path| consul.call("GET", path, "").body;
    eventually("it is ready", || probe("/readyz?verbose").ends_with("[+]consul ok\nok\n"));
    consul.ok("PUT", "kv/k", "v");
    eventually("it is healthy", || probe("/health").contains("true"));
    world.nodes[1..].iter_mut().for_each(|node| node.kill());
    eventually("it is not ready", || probe("/readyz/consul").starts_with("[-]consul failed"));
}

#[test]
fn the_dashboard_counts_instances_by_health_and_enforces_acls() {
    let world = World::with_consul("consul-dashboard", 1, |config| {
        config.dashboard = Some(Default::default())
    });
    let consul = world.consul(0);
    let page = consul.with("trimaran-dashboard", "1");
    let view = |target: &str| page.call("GET", &format!("/ui/api/view/consul/{target}"), "").json();
    let register = |node: &str, service_id: &str, status: &str| {
        let check = json!({ "Name": "c", "ServiceID": service_id, "Status": status, "Output": "é".repeat(1001) });
        let body = json!({ "Node": node, "Address": "10.0.0.1", "Service": { "Service": "web" }, "Check": check });
        consul.ok("PUT", "catalog/register", &body.to_string());
    };
    (0..49).for_each(|number| register(&format!("h{number}"), "web", "passing"));
    register("Slow", "web", "warning");
    register("sick", "", "critical");

    let list = "services?search=RUI=";
    let web = "service?name=d2Vi"; // `EB` and `web`
    let counts = json!({ "passing": 49, "warning": 1, "critical": 1 });
    assert_eq!(view(list)["services"], json!([{ "name": "web", "counts": counts }]));
    let first = view(web);
    assert_eq!((&first["counts"], first["instances"].as_array().unwrap().len()), (&counts, 50));
    assert_eq!([&first["instances"][0]["node"], &first["instances"][1]["node"]], ["sick", "Slow"]);
    assert_eq!(first["instances"][0]["checks"][0]["output"], "é".repeat(1000) + "…");
    assert_eq!(view(&format!("{web}&first=999"))["instances"].as_array().unwrap().len(), 1);

    consul.ok("PUT", "acl/bootstrap", "");
    for hidden in [list, web].map(view) {
        assert_eq!((&hidden["total"], &hidden["is_filtered"]), (&json!(0), &json!(true)));
    }
}
