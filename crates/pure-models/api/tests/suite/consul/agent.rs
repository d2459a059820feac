//! Tests that an agent runs its host's checks and keeps the catalog in sync with its local state.

use super::dns::address_count;
use super::site::PROBES_MAX;
use super::{Condition, Site, text_of};
use agent::{Call, Caller, Change, Owner};
use api::consul::Source;
use consul::Health::{Critical, Passing, Warning};
use model::contract::DataModel;
use serde_json::{Value as Json, json};

/// Returns a service that is probed every second. `check` contains extra fields for its check.
fn probed(name: &str, mut check: Json) -> Json {
    check["TCP"] = "127.0.0.1:80".into();
    check["Interval"] = "1s".into();
    json!({ "Name": name, "Check": check })
}

fn with_ttl(name: &str, ttl: &str) -> Json {
    json!({ "Name": name, "Check": { "TTL": ttl } })
}

fn files(services: &[Json]) -> Change {
    let read = |it| Source::File { allows_scripts: false }.service(it).unwrap().registration;
    Change::Files(services.iter().map(|it| (read(it), Owner::Files)).collect())
}

/// Reloads the agent with these services, and returns the response status.
fn reload(site: &mut Site, services: &[Json]) -> u16 {
    let result = site.change(0, &files(services), &Caller::default());
    site.settle();
    result.map_or_else(|reply| reply.status, |()| 200)
}

/// Regression test: the servers ran the checks, and permanently deregistered a healthy service.
#[test]
fn a_healthy_service_survives_a_partition_longer_than_its_deregister_timeout() {
    let mut site = Site::with_hosts(3);
    site.register(&probed("web", json!({ "DeregisterCriticalServiceAfter": "1m" })));
    site.wait(2000);
    site.hosts[0].condition = Condition::CutOff;
    site.wait(80_000);
    assert_eq!(address_count(&site, "web"), 0);
    site.hosts[0].condition = Condition::Connected;
    site.wait(1000);
    assert_eq!(address_count(&site, "web"), 1);
}

/// Regression test: a restarted application lost its service seconds after registering it.
#[test]
fn a_registration_resets_the_deregister_timeout() {
    let mut site = Site::with_hosts(1);
    site.hosts[0].health = Critical;
    for _ in 0..2 {
        site.register(&probed("web", json!({ "DeregisterCriticalServiceAfter": "1m" })));
        site.wait(55_000);
        assert_eq!(site.names("agent/services"), "web");
    }
    site.wait(10_000);
    assert_eq!(site.names("agent/services"), "");
}

#[test]
fn changes_during_a_partition_reach_the_catalog_afterwards() {
    for condition in [Condition::CutOff, Condition::ResponsesLost] {
        let mut site = Site::with_hosts(3);
        site.register(&probed("reaped", json!({ "DeregisterCriticalServiceAfter": "1m" })));
        site.register(&with_ttl("expired", "10s"));
        site.register(&json!({ "Name": "removed" }));
        site.put("agent/check/pass/service:expired", "");
        site.wait(2000);
        site.hosts[0].condition = condition;
        site.hosts[0].health = Critical;
        site.register(&json!({ "Name": "added" }));
        site.put("agent/service/deregister/removed", "");
        site.wait(80_000);
        assert_eq!(site.names("agent/services"), "added expired");
        site.hosts[0].condition = Condition::Connected;
        site.wait(1000);
        assert_eq!(site.names("catalog/services"), "added expired");
        assert_eq!(site.status("h1", "service:expired"), "critical");
    }
}

/// Regression test: newer services stayed missing, and deregistered services came back.
#[test]
fn the_catalog_is_correct_one_heartbeat_after_a_restore() {
    // In the last case the backup is older than the agent.
    for (bump, has_agent) in [(0, true), (1000, true), (0, false)] {
        let mut site = Site::with_hosts(1);
        site.register(&json!({ "Name": "old" }));
        site.register(&with_ttl("kept", "1h"));
        site.put("agent/check/pass/service:kept", "");
        let backup = if has_agent { site.machine.clone() } else { Site::new().machine };
        site.put("agent/service/deregister/old", "");
        site.register(&json!({ "Name": "new" }));
        site.put("agent/check/warn/service:kept", "");
        site.wait(2000);
        site.machine = backup;
        site.machine.raise(bump);
        site.elect();
        site.wait(1000);
        assert_eq!(site.names("catalog/services"), "kept new");
        assert_eq!(site.status("h1", "service:kept"), "warning");
    }
}

/// Regression test: the restore brought back the same index that the agent had last read.
#[test]
fn a_restore_before_the_next_heartbeat_is_noticed() {
    let changes: [fn(&mut Site); 3] = [
        |site| site.register(&json!({ "Name": "new" })),
        |site| _ = site.put("agent/service/deregister/kept", ""),
        |site| _ = site.put("agent/check/pass/service:kept", ""),
    ];
    for change in changes {
        let mut site = Site::with_hosts(1);
        site.register(&with_ttl("kept", "1h"));
        site.wait(2000);
        let backup = site.machine.clone();
        change(&mut site);
        let seen = |site: &mut Site| {
            let passing = site.get("health/state/passing").as_array().unwrap().len();
            (site.names("catalog/services"), passing)
        };
        let expected = seen(&mut site);
        site.machine = backup;
        assert_ne!(seen(&mut site), expected);
        site.elect();
        site.wait(1000);
        assert_eq!(seen(&mut site), expected);
    }
}

#[test]
fn an_agent_reverts_changes_that_others_make_to_its_node() {
    let mut site = Site::with_hosts(1);
    site.register(&with_ttl("web", "1h"));
    site.put("agent/check/pass/service:web", "");
    let on_node =
        |field: &str, value| json!({ "Node": "h1", "SkipNodeUpdate": true, field: value });
    for (path, body) in [
        ("deregister", json!({ "Node": "h1" })),
        ("deregister", json!({ "Node": "h1", "ServiceID": "web" })),
        ("deregister", json!({ "Node": "h1", "CheckID": "service:web" })),
        ("deregister", json!({ "Node": "h1", "CheckID": "serfHealth" })),
        ("register", json!({ "Node": "h1", "Address": "10.9.9.9" })),
        ("register", on_node("Service", json!({ "Service": "foreign" }))),
        ("register", on_node("Service", json!({ "Service": "web", "Port": 9 }))),
        ("register", on_node("Check", json!({ "CheckID": "foreign" }))),
        ("register", on_node("Check", json!({ "CheckID": "serfHealth" }))),
    ] {
        site.send(&format!("catalog/{path}"), &body);
        site.wait(1000);
        let found = &site.get("health/service/web?passing")[0];
        assert_eq!(found["Checks"].as_array().map(Vec::len), Some(2), "{body}");
        assert_eq!(found["Node"]["Address"], "10.0.0.1", "{body}");
        assert_eq!(found["Service"]["Port"], 0, "{body}");
        assert_eq!(site.names("catalog/services"), "web", "{body}");
    }
}

#[test]
fn an_idle_agent_writes_nothing_and_reads_once_a_minute() {
    let mut site = Site::with_hosts(1);
    site.register(&probed("web", json!({})));
    site.register(&with_ttl("db", "10s"));
    site.put("agent/check/pass/service:db", "");
    site.wait(5000);
    let before = site.machine.applied();
    site.hosts[0].calls.clear();
    for _ in 0..60 {
        site.put("agent/check/pass/service:db", "");
        site.wait(5000);
    }
    site.register(&with_ttl("db", "10s"));
    assert_eq!(site.machine.applied(), before);
    let reads = site.hosts[0].calls.iter().filter(|it| matches!(it, Call::Read { .. })).count();
    assert_eq!((site.hosts[0].calls.len(), reads), (305, 5));
}

#[test]
fn the_newest_output_arrives_within_ten_seconds_and_wakes_no_query() {
    let mut site = Site::with_hosts(1);
    site.register(&with_ttl("web", "1h"));
    site.put("agent/check/pass/service:web", "");
    site.wait(2000);
    let applied = site.machine.applied();
    let revision = site.machine.revision();
    for number in 0..100 {
        site.put(&format!("agent/check/pass/service:web?note={number}"), "");
        site.wait(100);
    }
    site.wait(10_000);
    assert_eq!(site.get("health/checks/web")[0]["Output"], "99");
    assert!(site.machine.applied().0 - applied.0 <= 3);
    assert_eq!(site.machine.revision(), revision);
}

#[test]
fn a_delayed_update_cannot_undo_a_later_one() {
    let mut site = Site::with_hosts(1);
    site.register(&with_ttl("gone", "1h"));
    site.register(&with_ttl("web", "1h"));
    site.put("agent/check/pass/service:web", "");
    site.put("agent/check/fail/service:web", "");
    site.put("agent/service/deregister/gone", "");
    let before = site.machine.hash();
    for call in site.hosts[0].calls.clone().iter().rev() {
        _ = site.link("", call);
    }
    assert_eq!(site.machine.hash(), before);
}

#[test]
fn a_full_keyspace_rejects_definitions_but_accepts_statuses_and_removals() {
    let mut site = Site::with_hosts(1);
    site.register(&with_ttl("web", "1h"));
    site.register(&json!({ "Name": "old" }));
    site.put("agent/check/pass/service:web", "");
    site.quota = 1;
    site.register(&json!({ "Name": "new" }));
    site.register(&json!({ "Name": "web", "Tags": ["v2"], "Check": { "TTL": "1h" } }));
    site.put("agent/check/fail/service:web", "");
    site.put("agent/service/deregister/old", "");
    assert_eq!(site.status("h1", "service:web"), "critical");
    site.wait(100_000);
    assert_eq!(site.get("catalog/services"), json!({ "web": [] }));
    assert_eq!(site.status("h1", "serfHealth"), "passing");
    assert_eq!(site.hosts[0].rejected, ["new", "web"], "each refusal is told once");
    let is_update = |it: &&Call| matches!(it, Call::Reconcile { .. });
    assert!(site.hosts[0].calls.iter().filter(is_update).count() < 40, "the pauses grow to 8 s");
    site.quota = 1 << 40;
    site.wait(8000);
    assert_eq!(site.get("catalog/services"), json!({ "new": [], "web": ["v2"] }));
    assert_eq!(site.hosts[0].agent.figures().rejected, 0);
}

#[test]
fn in_a_full_keyspace_a_service_is_not_passing_just_because_its_check_is_missing() {
    for (path, body) in [
        ("service/maintenance/web?enable=true", ""),
        ("maintenance?enable=true", ""),
        ("check/register", r#"{"Name":"c","ServiceID":"web","TTL":"1h"}"#),
    ] {
        let mut site = Site::with_hosts(1);
        site.register(&json!({ "Name": "web" }));
        site.quota = 1;
        site.put(&format!("agent/{path}"), body);
        assert_eq!(address_count(&site, "web"), 0, "{path}");
    }
}

/// Regression test: the servers probed remotely, so a check on a loopback port was critical.
#[test]
fn the_local_agent_runs_probes_and_tracks_whether_the_caller_was_remote() {
    for is_remote in [false, true] {
        let mut site = Site::with_hosts(2);
        site.context.is_remote = is_remote;
        site.register(&probed("web", json!({})));
        site.wait(1000);
        assert_eq!(address_count(&site, "web"), 1);
        assert_eq!(site.hosts[0].probes[0].is_remote, is_remote);
        assert_eq!(site.hosts[1].probes, []);
        assert!(!site.get("health/checks/web").to_string().contains("127.0.0.1"));
        site.put("agent/service/deregister/web", "");
        site.hosts[0].probes.clear();
        site.wait(5000);
        assert_eq!(site.hosts[0].probes, []);
    }
}

#[test]
fn a_status_changes_only_after_enough_consecutive_results() {
    let mut site = Site::with_hosts(1);
    let thresholds = json!({ "SuccessBeforePassing": 2, "FailuresBeforeWarning": 2, "FailuresBeforeCritical": 3 });
    let service = probed("web", thresholds);
    site.register(&service);
    let steps = [
        (Passing, Passing),
        (Passing, Passing),
        (Critical, Passing),
        (Passing, Passing),
        (Critical, Passing),
        (Critical, Warning),
        (Critical, Critical),
        (Passing, Critical),
        (Critical, Critical),
        (Critical, Critical),
        (Warning, Critical),
        (Warning, Warning),
    ];
    for (number, (seen, status)) in steps.into_iter().enumerate() {
        site.hosts[0].health = seen;
        site.wait(1000);
        assert_eq!(site.hosts[0].probes.len(), number + 1);
        assert_eq!(site.status("h1", "service:web"), status.name(), "after result {number}");
        // Repeated registrations must not reset the counts.
        site.register(&service);
    }
}

#[test]
fn an_alias_follows_a_service_of_its_own_host_or_of_another() {
    for (at, node) in [(0, ""), (0, "H1"), (1, "h2")] {
        let mut site = Site::with_hosts(3);
        let alias = json!({ "AliasNode": node, "AliasService": "db" });
        site.register(&json!({ "Name": "web", "Check": alias }));
        site.visit(at);
        for (path, body, status) in [
            ("service/register", r#"{"Name":"other","Check":{"TTL":"1h"}}"#, "critical"),
            ("service/register", r#"{"Name":"db"}"#, "passing"),
            ("service/register", r#"{"Name":"db","Check":{"TTL":"1h"}}"#, "critical"),
            ("check/warn/service:db?note=secret", "", "warning"),
            ("check/pass/service:db", "", "passing"),
            ("maintenance?enable=true", "", "critical"),
            ("maintenance?enable=false", "", "passing"),
            ("service/deregister/db", "", "critical"),
        ] {
            site.put(&format!("agent/{path}"), body);
            site.wait(2000);
            assert_eq!(site.status("h1", "service:web"), status, "{node:?} after {path}");
            assert!(!site.get("health/checks/web").to_string().contains("secret"));
        }
    }
}

#[test]
fn an_alias_of_another_node_survives_a_short_outage_but_not_the_loss_of_that_node() {
    let mut site = Site::with_hosts(3);
    site.put("agent/check/register", r#"{"Name":"alias","AliasNode":"h2"}"#);
    for (at, condition, ms, status) in [
        (0, Condition::CutOff, 8000, "passing"),
        (0, Condition::CutOff, 2000, "critical"),
        (0, Condition::Connected, 2000, "passing"),
        (1, Condition::Dead, 6000, "critical"),
    ] {
        site.hosts[at].condition = condition;
        site.wait(ms);
        assert_eq!(site.get("agent/checks")["alias"]["Status"], status, "at {}", site.now_ms);
    }
}

#[test]
fn tags_from_the_catalog_stay_only_with_enable_tag_override() {
    for (overrides, tag) in [(false, "own"), (true, "foreign")] {
        let mut site = Site::with_hosts(1);
        let service = json!({ "Name": "db", "Tags": ["own"], "EnableTagOverride": overrides });
        site.register(&service);
        let foreign = json!({ "Service": "db", "Tags": ["foreign"], "Port": 9, "EnableTagOverride": overrides });
        site.send(
            "catalog/register",
            &json!({ "Node": "h1", "SkipNodeUpdate": true, "Service": foreign }),
        );
        site.wait(61_000);
        let found = &site.get("catalog/service/db")[0];
        assert_eq!((&found["ServiceTags"], &found["ServicePort"]), (&json!([tag]), &json!(0)));
        site.register(&service);
        assert_eq!(site.get("catalog/services"), json!({ "db": ["own"] }));

        // The deregistration never reaches the catalog.
        site.hosts[0].condition = Condition::CutOff;
        site.wait(2000);
        site.put("agent/service/deregister/db", "");
        site.register(&json!({ "Name": "db", "Tags": ["new"], "EnableTagOverride": overrides }));
        site.hosts[0].condition = Condition::Connected;
        site.wait(2000);
        assert_eq!(site.get("catalog/services"), json!({ "db": ["new"] }));
    }
}

#[test]
fn a_restart_keeps_services_and_unexpired_statuses() {
    let mut site = Site::with_hosts(3);
    site.register(&with_ttl("long", "30s"));
    site.register(&with_ttl("short", "2s"));
    site.register(&probed("probed", json!({})));
    site.register(&json!({ "Name": "resting" }));
    site.put("agent/service/maintenance/resting?enable=true", "");
    site.wait(1000);
    site.put("agent/check/pass/service:long?note=fine", "");
    site.put("agent/check/pass/service:short", "");
    site.restart_agent(0, 2000, &files(&[]));
    let counts = ["long", "short", "probed", "resting"].map(|it| address_count(&site, it));
    assert_eq!(counts, [1, 0, 1, 0]);
    assert_eq!(site.get("agent/checks")["service:long"]["Output"], "fine");
    site.wait(27_999);
    assert_eq!(address_count(&site, "long"), 1);
    site.wait(1);
    assert_eq!(address_count(&site, "long"), 0, "a restart does not extend a TTL");
}

#[test]
fn a_reload_replaces_only_definitions_that_came_from_files() {
    let mut site = Site::with_hosts(1);
    site.register(&json!({ "Name": "client" }));
    assert_eq!(reload(&mut site, &[with_ttl("a", "1h"), with_ttl("b", "1h")]), 200);
    site.put("agent/check/pass/service:a", "");
    for name in ["a", "b"] {
        let check = json!({ "Name": format!("added-{name}"), "ServiceID": name, "TTL": "1h" });
        site.send("agent/check/register", &check);
    }
    assert_eq!(reload(&mut site, &[with_ttl("a", "1h"), json!({ "Name": "c" })]), 200);
    assert_eq!(reload(&mut site, &[json!({ "Name": "d" }), json!({ "Name": "consul" })]), 500);
    assert_eq!(site.names("catalog/services"), "a c client");
    assert_eq!(site.names("agent/checks"), "added-a service:a");
    assert_eq!(site.status("h1", "service:a"), "passing");

    site.restart_agent(0, 1, &files(&[json!({ "Name": "c" })]));
    assert_eq!(site.names("catalog/services"), "c client");
    assert_eq!(site.names("agent/checks"), "");
}

#[test]
fn only_a_file_can_define_a_script_and_only_if_that_is_enabled() {
    let check = json!({ "Name": "c", "Args": ["/bin/true"], "Interval": "1s" });
    let [without, with] = [false, true].map(|allows_scripts| Source::File { allows_scripts });
    let sources = [Source::Remote, Source::Loopback, without, with];
    assert_eq!(sources.map(|it| it.check(&check).is_ok()), [false, false, false, true]);
}

#[test]
fn a_check_that_moves_to_another_service_survives_the_removal_of_the_first() {
    let mut site = Site::with_hosts(1);
    let service = |name| json!({ "Name": name, "Check": { "CheckID": "c", "TTL": "1h" } });
    for name in ["m", "a", "z"] {
        reload(&mut site, &[service(name)]);
        assert_eq!(site.names("catalog/services"), name);
        assert_eq!(site.get(&format!("health/checks/{name}"))[0]["CheckID"], "c");
    }
}

#[test]
fn more_checks_than_fit_in_one_call_are_stored_reported_and_removed() {
    let mut site = Site::with_hosts(1);
    let count = |site: &mut Site, status| {
        let found = site.get(&format!("health/state/{status}?filter=ServiceID==web"));
        found.as_array().unwrap().len()
    };
    let checks = vec![json!({ "TTL": "5s", "Status": "passing" }); 128];
    site.register(&json!({ "Name": "web", "Checks": checks }));
    assert_eq!(count(&mut site, "passing"), 128);
    let another = r#"{"Name":"c","ServiceID":"web","TTL":"1s"}"#;
    assert!(text_of(&site.call("PUT", "agent/check/register", another)).contains("at most 128"));
    site.wait(5000);
    assert_eq!(count(&mut site, "critical"), 128);
    site.put("agent/service/register?replace-existing-checks", r#"{"Name":"web"}"#);
    assert_eq!(count(&mut site, "any"), 0);
}

#[test]
fn one_token_can_use_only_half_of_the_check_capacity_of_an_agent() {
    let mut site = Site::with_hosts(1);
    let mut register = |secret: &str, number: usize| {
        let body = probed(&format!("{secret}{number}"), json!({})).to_string();
        let reply = site.with_secret(secret, |it| it.call("PUT", "agent/service/register", &body));
        format!("{} {:.9}", reply.status, text_of(&reply))
    };
    let share = PROBES_MAX / 2;
    for secret in ["a", "b"] {
        (0..share).for_each(|number| assert_eq!(register(secret, number), "200 "));
        assert_eq!(register(secret, 0), "200 ", "it takes no more than before");
        if secret == "a" {
            assert_eq!(register(secret, share), "507 A single ");
        }
    }
    assert_eq!([register("c", 0), register("", 0)], ["507 An agent ", "507 An agent "]);
    site.put("agent/service/deregister/a0", "");
    site.register(&probed("next", json!({})));
}

#[test]
fn the_number_and_the_size_of_definitions_are_limited() {
    let site = Site::with_hosts(1);
    let plan = |services: &[Json]| {
        let planned = site.hosts[0].agent.plan(&files(services), &Caller::default(), site.now());
        planned.err().map(|why| text_of(&why.into())).unwrap_or_default()
    };
    let small = Vec::from_iter((0..=16_384).map(|it| json!({ "Name": it.to_string() })));
    assert!(plan(&small).contains("16384 services and checks"));
    let large = |it: usize| json!({ "Name": it.to_string(), "Tags": ["x".repeat(32_000)] });
    assert!(plan(&Vec::from_iter((0..1100).map(large))).contains("bytes of definitions"));
}

/// Regression test: the first two requests returned status 200.
#[test]
fn a_field_that_would_have_no_effect_is_rejected() {
    let mut site = Site::with_hosts(1);
    site.register(&probed("web", json!({})));
    let before = [site.get("agent/services"), site.get("agent/checks")];
    for (path, body, status, text) in [
        ("service/register", r#"{"Name":"a","Chek":{"TTL":"1s"}}"#, 400, "\"chek\""),
        ("service/register", r#"{"Name":"a","Connect":{"SidecarService":{}}}"#, 501, "mesh"),
        ("service/register", r#"{"Name":"a","connect":{"sidecar_service":{}}}"#, 501, "mesh"),
        ("service/register", r#"{"Name":"a","Checks":[{"TTL":"1s","Nots":"n"}]}"#, 400, "\"nots\""),
        ("service/register", r#"{"Name":"a","Check":{"HTTP":"http://a"}}"#, 400, "Interval"),
        ("service/register", r#"{"Name":"consul"}"#, 500, "reserved"),
        ("check/register", r#"{"Name":"c","TTL":"1s","Intervall":"1s"}"#, 400, "\"intervall\""),
        ("check/register", r#"{"Name":"c","TCP":"a:1","GRPC":"a:1"}"#, 400, "only one"),
        ("check/register", r#"{"Name":"c","UDP":"a:1","Interval":"1s"}"#, 501, "UDP"),
        ("check/register", r#"{"Name":"serfHealth","TTL":"1s"}"#, 500, "reserved"),
        ("check/update/service:web", r#"{"Status":"passing","Note":"n"}"#, 400, "\"note\""),
        ("check/pass/service:web", "", 500, "does not have associated TTL"),
        ("check/pass/none", "", 404, "Unknown check"),
    ] {
        let reply = site.call("PUT", &format!("agent/{path}"), body);
        let found = text_of(&reply);
        assert!(reply.status == status && found.contains(text), "{body}: {} {found}", reply.status);
    }
    assert_eq!([site.get("agent/services"), site.get("agent/checks")], before);
    // Clients send fields that they do not use, and send back objects exactly as they received
    // them.
    site.put("agent/service/register", r#"{"Name":"a","Connect":null,"Check":{},"Future":""}"#);
    let read = site.get("agent/service/a");
    site.register(&read);
    assert_eq!(site.get("agent/service/a"), read);
}

#[test]
fn the_lists_of_an_agent_are_filtered() {
    let mut site = Site::with_hosts(1);
    site.register(&json!({ "Name": "a", "Port": 80, "Tags": ["v1"], "Check": { "TTL": "1h" } }));
    site.register(&with_ttl("b", "1h"));
    site.put("agent/check/pass/service:b", "");
    for (path, names) in [
        ("services?filter=Port==80", "a"),
        ("services?filter=v1+not+in+Tags", "b"),
        ("services?filter=Service==c", ""),
        ("checks?filter=Status==passing", "service:b"),
        ("checks?filter=v1+in+ServiceTags", "service:a"),
    ] {
        assert_eq!(site.names(&format!("agent/{path}")), names, "{path}");
    }
    for (path, status) in
        [("services?filter=Status==a", 400), ("checks?filter=(", 400), ("self?filter=a==b", 501)]
    {
        assert_eq!(site.call("GET", &format!("agent/{path}"), "").status, status, "{path}");
    }
}
