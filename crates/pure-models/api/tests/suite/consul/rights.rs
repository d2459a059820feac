//! Tests the permissions of an agent and of its callers.

use super::site::time_at;
use super::{Site, text_of};
use agent::{Call, CallError, Contact};
use api::consul::{Local, PermitCheck, Permits, Reply, route_local};
use consul::{AgentRun, Health, Permit, Read, Report, Resource, Secret, Service, Update};
use model::contract::Operation;
use serde_json::{Value as Json, json};

const NODE: &str = r#"node "h1" { policy = "write" }"#;
const WEB: &str = r#"service "web" { policy = "write" }"#;

/// Creates a token with a policy of this name, and returns its secret.
fn token(site: &mut Site, name: &str, rules: &str) -> String {
    site.send("acl/policy", &json!({ "Name": name, "Rules": rules }));
    let body = json!({ "Policies": [{ "Name": name }], "ExpirationTTL": "1h" });
    site.send("acl/token", &body)["SecretID"].as_str().unwrap().into()
}

fn set_rules(site: &mut Site, name: &str, rules: &str) {
    let policy = site.get(&format!("acl/policy/name/{name}"));
    let path = format!("acl/policy/{}", policy["ID"].as_str().unwrap());
    site.send(&path, &json!({ "Name": name, "Rules": rules }));
}

/// Returns a site in which the agent may only write its own node, and the client has the management
/// token.
fn protected() -> Site {
    let mut site = Site::with_hosts(1);
    site.context.secret = site.put("acl/bootstrap", "")["SecretID"].as_str().map(Into::into);
    site.hosts[0].token = token(&mut site, "agent", NODE);
    site
}

fn with_ttl(name: &str) -> Json {
    json!({ "Name": name, "Check": { "TTL": "1h" } })
}

#[test]
fn heartbeats_require_node_write_permission() {
    let mut site = protected();
    for (rules, is_denied) in [(r#"node "h1" { policy = "read" }"#, true), (NODE, false)] {
        set_rules(&mut site, "agent", rules);
        site.wait(1000);
        let contact = site.hosts[0].agent.contact();
        assert_eq!(matches!(contact, Contact::Lost(CallError::Denied(_))), is_denied);
    }
}

#[test]
fn a_service_is_synced_with_its_own_token_and_a_rejection_blocks_no_other_service() {
    let mut site = protected();
    let web = token(&mut site, "web", WEB);
    site.with_secret(&web, |it| it.register(&with_ttl("web")));
    site.register(&with_ttl("www"));
    assert_eq!(site.names("catalog/services"), "web www");

    // The agent's own token is sufficient to update the status of a service that is already stored.
    set_rules(&mut site, "web", "");
    site.put("agent/check/pass/service:web", "");
    assert_eq!(site.status("h1", "service:web"), "passing");
    site.put("catalog/deregister", r#"{"Node":"h1"}"#);
    site.wait(1000);
    assert_eq!(site.names("catalog/services"), "www");
    assert_eq!(site.hosts[0].rejected, ["web"]);

    site.restart_agent(0, 1, &agent::Change::Files(Vec::new()));
    assert_eq!(site.names("catalog/services"), "www", "the token is saved with its service");
    set_rules(&mut site, "web", WEB);
    site.wait(16_000);
    assert_eq!(site.status("h1", "service:web"), "passing");
    set_rules(&mut site, "web", "");
    site.put("agent/service/deregister/web", "");
    assert_eq!(site.names("catalog/services"), "www");
}

#[test]
fn the_token_of_a_service_cannot_act_as_the_agent() {
    let mut site = protected();
    let web = token(&mut site, "web", WEB);
    site.register(&with_ttl("db"));
    let agent = || AgentRun { node: "h1".into(), started_ms: 1 };
    let reconcile = |update| Call::Reconcile { agent: agent(), sequence: u64::MAX, update };
    let report = Report { id: "service:db".into(), status: Health::Passing, output: String::new() };
    let mut calls = site.hosts[0].calls.clone();
    calls.extend([
        reconcile(Update::Report(vec![report])),
        reconcile(Update::Remove { services: vec!["db".into()], checks: Vec::new() }),
        Call::Leave(agent()),
        Call::Servers { node: "h1".into() },
        Call::Read { read: Read::Agent("h1".into()), is_stale: true },
    ]);
    for call in calls {
        assert!(matches!(site.link(&web, &call), Err(CallError::Denied(_))), "{call:?}");
    }
    assert_eq!(site.with_secret(&web, |it| it.call("PUT", "agent/force-leave/h1", "")).status, 403);
    // The service's token cannot use up the agent's update sequence numbers either.
    let own =
        Service { id: "web".into(), name: "web".into(), weight_passing: 1, ..Service::default() };
    let define = Update::Define { service: Some(own.into()), checks: Vec::new() };
    site.link(&web, &reconcile(define)).unwrap();
    site.put("agent/check/pass/service:db", "");
    assert_eq!(site.status("h1", "service:db"), "passing");
}

#[test]
fn every_change_at_an_agent_needs_permission_for_its_service_or_the_node() {
    let mut site = protected();
    let reader = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let tokens = [
        ("web", token(&mut site, "web", WEB)),
        ("node", token(&mut site, "node", NODE)),
        ("reader", token(&mut site, "reader", reader)),
        ("anonymous", String::new()),
        ("unknown", "unknown".into()),
    ];
    for (path, body, allowed) in [
        ("service/register", r#"{"Name":"web","ID":"w"}"#, "web"),
        ("service/register", r#"{"Name":"web","ID":"db"}"#, ""),
        ("service/register", r#"{"Name":"db","ID":"web"}"#, ""),
        ("service/register", r#"{"Name":"web","Check":{"CheckID":"own","TTL":"1s"}}"#, ""),
        ("service/deregister/web", "", "web"),
        ("service/maintenance/web?enable=true", "", "web"),
        ("service/maintenance/web?enable=false", "", "web"),
        ("maintenance?enable=true", "", "node"),
        ("maintenance?enable=false", "", "node"),
        ("check/register", r#"{"Name":"c","TTL":"1h"}"#, "node"),
        ("check/register", r#"{"Name":"d","TTL":"1h","ServiceID":"web"}"#, "web"),
        ("check/register", r#"{"Name":"service:db","TTL":"1h","ServiceID":"web"}"#, ""),
        ("check/register", r#"{"Name":"service:db","TTL":"1h"}"#, ""),
        ("check/deregister/service:web", "", "web"),
        ("check/deregister/own", "", "node"),
        ("check/pass/service:web", "", "web"),
        ("check/warn/own", "", "node"),
        ("check/fail/service:db", "", ""),
        ("check/update/service:web", r#"{"Status":"passing"}"#, "web"),
    ] {
        for (name, secret) in &tokens {
            site.register(&with_ttl("web"));
            site.register(&with_ttl("db"));
            site.put("agent/check/register", r#"{"Name":"own","TTL":"1h"}"#);
            let before = [site.get("agent/services"), site.get("agent/checks")];
            let reply =
                site.with_secret(secret, |it| it.call("PUT", &format!("agent/{path}"), body));
            let status = if *name == allowed { 200 } else { 403 };
            assert_eq!(reply.status, status, "{name}: {path} {body}: {}", text_of(&reply));
            let after = [site.get("agent/services"), site.get("agent/checks")];
            assert!(status == 200 || after == before, "{name}: {path} {body}");
        }
    }
    assert!(site.hosts[0].rejected.is_empty(), "the servers allow what the agent does");
}

/// The agent process checks `agent:write` permission for each of these requests.
#[test]
fn requests_about_the_process_count_as_writes() {
    for path in ["reload", "leave", "token/default", "token/agent"] {
        let local =
            route_local("PUT", &format!("/v1/agent/{path}"), "".into(), &Site::new().context);
        assert!(local.is_ok_and(|it| it.writes() && matches!(it, Local::Control(_))), "{path}");
    }
}

#[test]
fn an_agent_shows_only_what_its_caller_may_read() {
    let mut site = protected();
    let web = token(&mut site, "web", WEB);
    let node = token(&mut site, "node", NODE);
    let hidden = [
        "service/db",
        "health/service/id/db",
        "health/service/name/db",
        "health/service/id/db?format=text",
    ];
    let look = |site: &mut Site| {
        hidden.map(|path| site.with_secret(&web, |it| it.call("GET", &format!("agent/{path}"), "")))
    };
    let absent = look(&mut site);
    site.register(&with_ttl("web"));
    site.register(&with_ttl("db"));
    site.put("agent/check/register", r#"{"Name":"own","TTL":"1h"}"#);
    assert_eq!(look(&mut site), absent);
    for (secret, names) in [(&*web, ["web", "service:web"]), (&*node, ["", "own"]), ("", ["", ""])]
    {
        let lists = ["agent/services", "agent/checks"];
        assert_eq!(site.with_secret(secret, |it| lists.map(|path| it.names(path))), names);
    }
    assert_eq!(site.with_secret("", |it| it.get("agent/self"))["Config"]["NodeName"], "h1");
}

/// Converts a result to a status. 200 means a permit to write `web`.
fn verdict(result: Result<Permit, Reply>) -> u16 {
    result
        .map_or_else(|it| it.status, |it| if it.writes(Resource::Service, "web") { 200 } else { 0 })
}

fn check_at(secret: &str, ms: u64) -> PermitCheck {
    let secret = Secret::of(secret);
    PermitCheck { secret, writes: true, now: time_at(ms), last_heard: time_at(0), wall_ms: ms }
}

fn outage() -> Result<consul::Response, CallError> {
    Err(CallError::Unavailable(String::new()))
}

#[test]
fn a_permit_lasts_five_seconds_or_during_an_outage_until_its_token_expires() {
    let mut site = protected();
    let web = token(&mut site, "web", WEB);
    let at = |ms| check_at(&web, ms);
    let mut permits = Permits::new(true);
    assert_eq!(verdict(permits.on_result(&at(0), outage())), 500, "it has not seen the token");
    assert!(!permits.knows(&at(0)));
    assert_eq!(verdict(permits.on_result(&at(0), site.own_rights(&web, true))), 200);
    assert_eq!([4999, 5000].map(|ms| permits.recent(&at(ms)).map(verdict)), [Some(200), None]);
    assert!(!permits.knows(&PermitCheck { writes: false, ..at(0) }));
    assert!(!permits.knows(&check_at("other", 0)));
    assert_eq!(verdict(permits.on_result(&at(3_599_999), outage())), 200);
    assert_eq!(permits.recent(&at(3_600_000)).map(verdict), Some(403));
    assert_eq!(verdict(permits.on_result(&at(3_700_000), outage())), 403);
}

#[test]
fn an_outage_does_not_restore_revoked_permissions() {
    let mut site = protected();
    let web = token(&mut site, "web", WEB);
    let check = check_at(&web, 0);
    let mut permits = Permits::new(true);
    let mut query = |site: &mut Site| {
        [site.own_rights(&web, true), outage()].map(|it| verdict(permits.on_result(&check, it)))
    };
    assert_eq!(query(&mut site), [200, 200]);
    set_rules(&mut site, "web", "");
    assert_eq!(query(&mut site), [0, 0]);
    site.wait(3_600_000);
    assert_eq!(query(&mut site), [403, 500]);
}

#[test]
fn a_permit_that_had_expired_before_the_outage_is_not_honoured() {
    let mut site = protected();
    let web = token(&mut site, "web", WEB);
    for (heard_ms, status) in [(120_000, 200), (120_001, 500)] {
        let mut permits = Permits::new(true);
        permits.on_result(&check_at(&web, 0), site.own_rights(&web, true)).unwrap();
        let later = PermitCheck { last_heard: time_at(heard_ms), ..check_at(&web, 200_000) };
        assert_eq!(verdict(permits.on_result(&later, outage())), status);
    }
}

#[test]
fn an_agent_without_servers_allows_everything_only_until_it_learns_of_acls() {
    let mut permits = Permits::new(false);
    let check = check_at("any", 0);
    assert_eq!(verdict(permits.on_result(&check, outage())), 200);
    permits.on_result(&check_at("", 0), protected().own_rights("", true)).unwrap();
    assert_eq!(verdict(permits.on_result(&check, outage())), 500);
}

#[test]
fn an_agent_evicts_the_oldest_token_when_its_cache_is_full() {
    let mut permits = Permits::new(true);
    let check = |number: u64| check_at(&number.to_string(), number);
    for number in 0..=1024 {
        permits.on_result(&check(number), Ok(consul::Response::default())).unwrap();
    }
    assert_eq!([0, 1, 1024].map(|it| permits.knows(&check(it))), [false, true, true]);
}

/// Regression test: a user who was denied access to `catalog/db1/` could read and overwrite that
/// node as `DB1`.
#[test]
fn every_capitalization_of_a_node_name_needs_the_same_user_permissions() {
    let site = Site::with_hosts(1);
    let needs = |method: &str, path: &str, body: &str| {
        let mut all = Vec::new();
        match site.route(method, path, body).unwrap() {
            api::consul::Call::Read { query, .. } => {
                query.each_need(&mut |need| all.push(format!("{need:?}")));
            }
            api::consul::Call::Write { command, .. } => {
                command.each_need(&mut |need| all.push(format!("{need:?}")));
            }
            _ => panic!("{path} neither reads nor writes"),
        }
        assert!(!all.is_empty());
        all
    };
    let [lower, upper] = ["db1", "DB1"].map(|node| {
        let check = json!({ "CheckID": "alive", "Name": "alive", "ServiceID": "web" });
        let body = json!({ "Node": node, "Address": "10.0.0.1", "Service": { "Service": "web" }, "Check": check });
        [
            needs("PUT", "catalog/register", &body.to_string()),
            needs("GET", &format!("catalog/node/{node}"), ""),
        ]
    });
    assert_eq!(lower, upper);
}
