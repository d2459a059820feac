//! Tests tokens, roles, policies and policy rules.

use super::{Site, text_of};
use api::consul::{Settings, TokenCheck, TokenStep, Tokens, default_policy_warning};
use consul::{ANONYMOUS, DefaultPolicy, Permit, Query, Read, Resource, Secret};
use model::contract::DataModel;
use model::{Access, Consistency};
use serde_json::{Value as Json, json};

/// Returns a site with ACLs and some data, whose caller has a token with these policies. Also
/// returns the management token.
fn with_policies(policies: &[&str]) -> (Site, String) {
    let mut site = Site::with_hosts(1);
    ["app/a", "app/secret/b", "app/shared", "other"]
        .iter()
        .for_each(|key| _ = site.put(&format!("kv/{key}"), ""));
    ["web", "db"].iter().for_each(|name| {
        _ = site.put("agent/service/register", &json!({ "Name": name }).to_string())
    });
    let root = site.put("acl/bootstrap", "")["SecretID"].as_str().unwrap().to_owned();
    site.context.secret = Some(root.clone());
    site.hosts[0].token.clone_from(&root);
    let mut create = |(rules, number)| {
        site.put("acl/policy", &json!({ "Name": format!("p{number}"), "Rules": rules }).to_string())
    };
    let links: Vec<_> =
        policies.iter().zip(0..).map(|it| json!({ "Name": create(it)["Name"] })).collect();
    let token =
        site.put("acl/token", &json!({ "Policies": links, "ExpirationTTL": "1h" }).to_string());
    site.context.secret = token["SecretID"].as_str().map(Into::into);
    site.restart();
    (site, root)
}

#[test]
fn the_most_specific_rule_of_all_policies_decides_and_lists_are_filtered() {
    let hcl = "# keys\nkey_prefix \"app/\" { policy = \"write\" }\nkey \"app/shared\" { policy = \"write\" } service \"web\" { policy = \"write\" }";
    let json = r#"{"key_prefix":{"app/secret":{"policy":"deny"}},"key":[{"app/shared":{"policy":"deny"}}],"node_prefix":{"":{"policy":"read"}},"key_prefix":{}}"#;
    let (mut site, _) = with_policies(&[hcl, json]);
    assert_eq!(site.get("kv/?keys"), json!(["app/a"]));
    assert_eq!(
        (site.get("catalog/services"), site.get("health/service/db")),
        (json!({ "web": [] }), json!([]))
    );
    for (method, path, body, status) in [
        ("PUT", "kv/app/t", "", 200),
        ("DELETE", "kv/app/t?recurse", "", 200),
        ("DELETE", "kv/app/?recurse", "", 403),
        ("GET", "kv/app/secret/missing", "", 403),
        ("PUT", "kv/app/shared", "", 403),
        ("PUT", "txn", r#"[{"KV":{"Verb":"get","Key":"other"}}]"#, 409),
        ("PUT", "session/create", "", 403),
        ("PUT", "event/fire/e", "", 403),
        ("PUT", "agent/service/register", r#"{"Name":"web","ID":"w","Check":{"TTL":"1s"}}"#, 200),
        ("PUT", "agent/service/register", r#"{"Name":"web","ID":"db"}"#, 403),
        (
            "PUT",
            "agent/service/register",
            r#"{"Name":"web","Check":{"CheckID":"serfHealth","TTL":"1s"}}"#,
            500,
        ),
        ("PUT", "agent/service/deregister/db", "", 403),
        ("PUT", "agent/maintenance?enable=true", "", 403),
        ("PUT", "catalog/deregister", r#"{"Node":"h1"}"#, 403),
        ("PUT", "agent/maintenance?enable=false", "", 403),
        ("PUT", "agent/service/maintenance/web?enable=false", "", 200),
        ("PUT", "acl/token", r#"{"ServiceIdentities":[{"Datacenters":["dc2"]}]}"#, 501),
        ("GET", "acl/tokens", "", 403),
        ("PUT", "acl/token", "", 403),
        ("PUT", "acl/bootstrap", "", 403),
    ] {
        assert_eq!(site.call(method, path, body).status, status, "{method} {path} {body}");
    }
}

#[test]
fn expired_or_missing_token_is_denied() {
    let (mut site, root) = with_policies(&[r#"key_prefix "" { policy = "read" }"#]);
    let secret = site.context.secret.clone().unwrap();
    assert_eq!(site.get("acl/token/self")["Policies"][0]["Name"], "p0");
    site.context.secret = Some(root);
    assert!(site.get("acl/tokens").to_string().contains(&secret));
    site.wait(3_600_000);
    for (secret, text) in [(secret, "ACL not found"), (String::new(), "Permission denied")] {
        site.context.secret = Some(secret);
        assert_eq!(text_of(&site.call("GET", "kv/other", "")), text);
    }
}

#[test]
fn a_repeated_value_replaces_the_earlier_one() {
    let rules = r#"acl = "write" acl = "read" key "app/a" { policy = "write" policy = "read" }"#;
    let (mut site, _) = with_policies(&[rules]);
    let calls =
        [("GET", "acl/tokens"), ("PUT", "acl/token"), ("GET", "kv/app/a"), ("PUT", "kv/app/a")];
    assert_eq!(
        calls.map(|(method, path)| site.call(method, path, "{}").status),
        [200, 403, 200, 403]
    );
    assert_eq!(site.call("GET", "agent/metrics", "").status, 403);
    assert_eq!(site.get("internal/misread-policies"), json!([]));
}

/// Generates policies from known rules, and damages each one in a way that could hide a rule.
#[test]
fn a_policy_is_read_whole_or_rejected() {
    let (mut site, management) = with_policies(&[]);
    site.context.secret = Some(management);
    for seed in 0..300 {
        let mut prng = base::prng::Prng::new(seed);
        let mut pick = |all: &[&'static str]| all[prng.below(all.len() as u64) as usize];
        let mut tokens = Vec::new();
        for name in ["\"a\"", "b", "\"#c\""] {
            let grant = pick(&["\"read\"", "\"write\"", "\"deny\""]);
            tokens.extend([pick(&["key", "node_prefix"]), name, "{", "policy", "=", grant, "}"]);
        }
        let blank = pick(&[" ", "\r\n", " # x\n", " /* y */ ", "\t// z\n"]);
        let mut status = |tokens: &[&str]| {
            let body = json!({ "Name": format!("p{seed}"), "Rules": tokens.join(blank) });
            site.call("PUT", "acl/policy", &body.to_string()).status
        };
        let mut damaged = tokens.clone();
        damaged.remove(prng.below(tokens.len() as u64) as usize);
        assert_eq!([status(&damaged), status(&tokens)], [400, 200], "{damaged:?}");
    }
}

#[test]
fn invalid_acl_rules_are_rejected() {
    let repeated = format!("key {:?} {{ {} }}", "k".repeat(10_000), "policy = read ".repeat(1000));
    let deep = "a { ".repeat(100_000);
    for rules in [
        r#"key "a" { policy = "all" }"#,
        r#"keys "a" { policy = "read" }"#,
        r#"key "a" { policy = "read""#,
        "key = ",
        "key_prefix \"\" { policy = \"write\" }\n/* private\nkey \"a\" { policy = \"deny\" }",
        "key_prefix \"secret/\" {\n  # policy = \"deny\"\n}",
        r#"{"key_prefix":{"secret/":{}}}"#,
        r#"key "a" { policy = ["deny", "write"] }"#,
        r#"key "a" { policy = write }"#,
        r#"key "a" { policy = "write" ]"#,
        r#"acl_prefix = "write""#,
        r#"query "" {}"#,
        "}",
        &deep,
        &repeated,
    ] {
        let reply = Site::new().call(
            "PUT",
            "acl/policy",
            &json!({ "Name": "p", "Rules": rules }).to_string(),
        );
        assert!(text_of(&reply).starts_with("Failed to parse ACL rules"), "{}", text_of(&reply));
    }
}

/// Regression test: the filter header and the index revealed whether a prefix had keys, so hidden
/// keys could be guessed one character at a time.
#[test]
fn a_response_is_the_same_whether_or_not_hidden_rows_exist() {
    let rules =
        r#"key_prefix "app/" { policy = "read" } key_prefix "app/secret" { policy = "deny" }"#;
    let (mut site, _) = with_policies(&[rules]);
    for secret in [site.context.secret.clone(), Some(String::new())] {
        site.context.secret = secret;
        for (present, absent) in [
            ("kv/ot?keys", "kv/ox?keys"),
            ("kv/app/secret/b?recurse", "kv/app/secret/x?recurse"),
            ("health/service/web", "health/service/absent"),
            ("catalog/node/h1", "catalog/node/absent"),
        ] {
            assert_eq!(site.call("GET", present, ""), site.call("GET", absent, ""), "{present}");
        }
    }
    let headers = site.call("GET", "kv/?keys", "").headers;
    assert!(headers.iter().all(|(name, _)| !name.contains("filtered")), "{headers:?}");
}

/// Regression test: each write made every blocking query of an anonymous caller visit all keys.
#[test]
fn a_list_costs_nothing_for_the_rows_that_its_caller_may_not_read() {
    use consul::{Op, Target, Verb};
    let (mut site, root) = with_policies(&[r#"key_prefix "app/" { policy = "read" }"#]);
    let tokens = [Secret::of(site.context.secret.as_ref().unwrap()), Secret::of("")];
    let costs = |site: &Site| {
        let tree = Target::Pair { key: "".into(), value: "".into(), flags: 0, session: None };
        let reads =
            [Read::Keys("".into()), Read::Txn(vec![Op::new(Verb::GetTree, tree)]), Read::Services];
        let cost = |token, read: &Read| {
            let mut meter = site.machine.meter();
            site.machine.evaluate(&Query { token: Some(token), read: read.clone() }, &mut meter);
            meter.work()
        };
        tokens.map(|token| reads.each_ref().map(|read| cost(token, read)))
    };
    let before = costs(&site);
    site.context.secret = Some(root);
    for number in 0..50 {
        site.put(&format!("kv/hidden/{number}"), "");
        site.put("agent/service/register", &json!({ "Name": format!("s{number}") }).to_string());
    }
    assert_eq!(costs(&site), before);
}

fn text(value: &Json) -> String {
    value.as_str().unwrap().into()
}

impl Site {
    /// Returns a site whose caller has the management token.
    fn bootstrapped(acl_default_policy: Option<DefaultPolicy>) -> Self {
        let mut site = Self::new();
        site.context.settings = Settings { acl_default_policy, ..Settings::default() }.into();
        site.context.secret = Some(text(&site.put("acl/bootstrap", "")["SecretID"]));
        site
    }

    fn status_for(&mut self, secret: &str, method: &str, path: &str) -> u16 {
        self.with_secret(secret, |it| it.call(method, path, "").status)
    }

    fn own_token(&self, secret: &str) -> consul::Response {
        self.machine.query(&Query { token: Some(Secret::of(secret)), read: Read::OwnToken })
    }

    /// Returns the frontend's view of a token.
    fn holder(&self, secret: &str) -> api::consul::Holder {
        let check = TokenCheck {
            secret: Secret::of(secret),
            writes: false,
            requires_users: false,
            now: base::Time::ZERO,
            wall_ms: 0,
        };
        let response = Ok(self.own_token(secret));
        match Tokens::default().on_lookup(&check, Consistency::LINEARIZABLE, response) {
            TokenStep::Done(holder) => holder.unwrap(),
            step @ TokenStep::Lookup(_) => panic!("{step:?}"),
        }
    }
}

#[test]
fn a_token_has_the_current_permissions_of_its_roles() {
    let mut site = Site::bootstrapped(None);
    let rules = r#"key_prefix "app/" { policy = "write" }"#;
    site.send("acl/policy", &json!({ "Name": "app", "Rules": rules }));
    let mut role = site.send("acl/role", &json!({ "Name": "r" }));
    let path = format!("acl/role/{}", text(&role["ID"]));
    let token =
        site.send("acl/token", &json!({ "Roles": [{ "Name": "R" }, { "ID": role["ID"] }] }));
    assert_eq!(token["Roles"], json!([{ "ID": role["ID"], "Name": "r" }]));
    let secret = text(&token["SecretID"]);
    assert!(site.holder(&secret).has_no_rights());

    role["Policies"] = json!([{ "Name": "app" }]);
    role["ServiceIdentities"] = json!([{ "ServiceName": "web", "Datacenters": ["dc2", "dc1"] }]);
    role["NodeIdentities"] = json!([{ "NodeName": "n", "Datacenter": "dc1" }]);
    site.send(&path, &role);
    site.restart();
    assert_eq!(site.status_for(&secret, "PUT", "kv/app/a"), 200);
    assert_eq!(site.status_for(&secret, "PUT", "kv/other"), 403);
    assert_eq!(site.status_for(&secret, "GET", "acl/roles"), 403);
    assert_eq!(site.status_for(&secret, "DELETE", &path), 403);
    assert!(site.holder(&secret).access.write);
    let permit = Permit::of(site.own_token(&secret).rows);
    assert!(permit.writes(Resource::Key, "app/a") && !permit.reads(Resource::Key, "other"));
    assert!(permit.writes(Resource::Service, "web") && permit.writes(Resource::Node, "n"));
    assert!(permit.reads(Resource::Service, "db") && !permit.writes(Resource::Service, "db"));

    assert!(!site.machine.protection().anonymous.write);
    site.send(&format!("acl/token/{ANONYMOUS}"), &json!({ "Roles": [{ "Name": "r" }] }));
    assert!(site.machine.protection().anonymous.write);

    assert_eq!(site.call("DELETE", &path, "").status, 200);
    assert_eq!(site.status_for(&secret, "PUT", "kv/app/a"), 403);
    assert_eq!(site.with_secret(&secret, |it| it.get("acl/token/self"))["Roles"], json!([]));
    assert_eq!(site.call("GET", &path, "").status, 404);
}

#[test]
fn roles_and_tokens_are_found_by_name_policy_and_role() {
    let mut site = Site::bootstrapped(None);
    let policy = text(&site.send("acl/policy", &json!({ "Name": "same" }))["ID"]);
    let role = site.send("acl/role", &json!({ "Name": "same", "Policies": [{ "ID": policy }] }));
    let id = text(&role["ID"]);
    site.send("acl/role", &json!({ "Name": "other" }));
    let token = site.send("acl/token", &json!({ "Roles": [{ "ID": id }] }));
    assert_eq!(site.get("acl/role/name/SAME"), role);
    assert_eq!(site.get(&format!("acl/role/{id}")), role);
    assert_eq!(site.get(&format!("acl/roles?policy={policy}")), json!([role]));
    assert_eq!(site.get("acl/roles").as_array().unwrap().len(), 2);
    assert_eq!(site.get(&format!("acl/tokens?role={id}")), json!([token]));
    assert_eq!(site.get(&format!("acl/tokens?role={id}&policy={policy}")), json!([]));
    assert_eq!(site.call("GET", &format!("acl/role/{policy}"), "").status, 404);
}

#[test]
fn neither_a_token_nor_a_role_update_can_exceed_the_link_limit_of_a_token() {
    let mut site = Site::bootstrapped(None);
    let role = |name: &str, count| {
        let services: Json =
            (0..count).map(|it| json!({ "ServiceName": format!("s{it}") })).collect();
        json!({ "Name": name, "ServiceIdentities": services })
    };
    for name in ["a", "b", "c", "d"] {
        site.send("acl/role", &role(name, 64));
    }
    let small = format!("acl/role/{}", text(&site.send("acl/role", &role("e", 60))["ID"]));
    let token = |names: [&str; 4]| json!({ "Roles": names.map(|it| json!({ "Name": it })) });
    site.send("acl/token", &token(["a", "b", "c", "e"]));
    for (path, body) in [("acl/token", token(["a", "b", "c", "d"])), (&small, role("e", 61))] {
        let reply = text_of(&site.call("PUT", path, &body.to_string()));
        assert!(reply.ends_with("the limit is 256"), "{reply}");
    }
    assert_eq!(site.get(&small)["ServiceIdentities"].as_array().unwrap().len(), 60);
}

#[test]
fn a_clone_has_the_permissions_and_expiry_of_its_original() {
    let mut site = Site::bootstrapped(None);
    site.send("acl/role", &json!({ "Name": "r", "Policies": [{ "Name": "global-management" }] }));
    let body = json!({
        "Description": "first", "Roles": [{ "Name": "r" }], "Local": true, "ExpirationTime": "1970-01-01T02:00:00+01:00",
    });
    let original = site.send("acl/token", &body);
    assert_eq!(original["ExpirationTime"], "1970-01-01T01:00:00Z");
    let path = format!("acl/token/{}/clone", text(&original["AccessorID"]));
    site.context.wall_ms = 600_000;
    site.wait(600_000);
    let clone = site.put(&path, "");
    for field in ["Description", "Roles", "Local", "ExpirationTime"] {
        assert_eq!(clone[field], original[field]);
    }
    assert_eq!(site.send(&path, &json!({ "Description": "second" }))["Description"], "second");
    let secret = text(&clone["SecretID"]);
    assert_ne!(secret, original["SecretID"]);
    assert_eq!(site.status_for(&secret, "PUT", "kv/a"), 200);
    assert_eq!(site.status_for("", "PUT", &path), 403);

    // The timer that deletes the original may fire late.
    site.context.wall_ms = 3_600_000;
    assert_eq!(text_of(&site.call("PUT", &path, "")), "ACL not found");
    site.wait(3_000_000);
    assert_eq!(site.status_for(&secret, "PUT", "kv/a"), 403);
}

#[test]
fn default_allow_grants_everything_that_no_rule_matches_except_acls() {
    let mut site = Site::bootstrapped(Some(DefaultPolicy::Allow));
    for key in ["a", "fixed", "secret/a", "secret/open"] {
        assert_eq!(site.status_for("", "PUT", &format!("kv/{key}")), 200);
    }
    site.add_host(api::consul::node_at("h1", "10.0.0.1"));
    site.with_secret("", |it| it.put("agent/service/register", r#"{"Name":"web"}"#));
    assert_eq!(site.with_secret("", |it| it.get("catalog/services")), json!({ "web": [] }));
    assert_eq!(site.machine.protection().anonymous, Access { read: true, write: true });
    assert_eq!(site.holder("").default_policy, Some(DefaultPolicy::Allow));

    let rules = r#"key_prefix "secret/" { policy = "deny" } key "secret/open" { policy = "read" }
        key "fixed" { policy = "read" } service_prefix "" { policy = "deny" }"#;
    site.send("acl/policy", &json!({ "Name": "p", "Rules": rules }));
    site.send(&format!("acl/token/{ANONYMOUS}"), &json!({ "Policies": [{ "Name": "p" }] }));
    site.context.secret = Some(String::new());
    assert_eq!(site.get("kv/?keys"), json!(["a", "fixed", "secret/open"]));
    assert_eq!(site.get("kv/secret/?keys"), json!(["secret/open"]));
    assert_eq!(
        site.call("GET", "health/service/web", ""),
        site.call("GET", "health/service/x", "")
    );
    for (method, path, body, status) in [
        ("PUT", "kv/fixed", "", 403),
        ("DELETE", "kv/?recurse", "", 403),
        ("DELETE", "kv/a?recurse", "", 200),
        ("PUT", "event/fire/e", "", 200),
        ("GET", "operator/raft/configuration", "", 200),
        ("GET", "acl/tokens", "", 403),
        ("GET", "acl/default-policy", "", 403),
        ("PUT", "acl/token", "", 403),
        ("PUT", "acl/default-policy", r#"{"DefaultPolicy":"deny"}"#, 403),
    ] {
        assert_eq!(site.call(method, path, body).status, status, "{method} {path}");
    }
    assert_eq!(site.status_for("unknown", "GET", "kv/fixed"), 403);
}

#[test]
fn the_stored_default_policy_wins_and_a_conflicting_setting_gets_a_warning() {
    let warnings = |site: &Site| {
        let response = site.machine.query(&Read::DefaultPolicy.into());
        [None, Some(DefaultPolicy::Allow), Some(DefaultPolicy::Deny)].map(|acl_default_policy| {
            let settings = Settings { acl_default_policy, ..Settings::default() };
            default_policy_warning(&settings, &response).is_some()
        })
    };
    assert_eq!(warnings(&Site::new()), [false, false, true]);
    let mut site = Site::bootstrapped(Some(DefaultPolicy::Allow));
    assert_eq!(warnings(&site), [false, false, true]);
    site.send("acl/default-policy", &json!({ "DefaultPolicy": "deny" }));
    site.restart();
    assert_eq!(site.get("acl/default-policy"), json!({ "DefaultPolicy": "deny" }));
    assert_eq!(warnings(&site), [false, true, false]);
    assert_eq!(site.status_for("", "PUT", "kv/a"), 403);
    assert!(site.holder("").has_no_rights());
}

#[test]
fn a_field_that_would_have_no_effect_is_rejected() {
    let mut site = Site::bootstrapped(None);
    site.context.wall_ms = 1500;
    let token = site.send("acl/token", &json!({ "ExpirationTTL": "1h" }));
    let update = format!("acl/token/{}", text(&token["AccessorID"]));
    let clone = format!("{update}/clone");
    let other = "11111111-1111-1111-1111-111111111111";
    let node = json!([{ "NodeName": "n", "Datacenter": "dc2" }]);
    for (path, body, status, part) in [
        ("acl/token", json!({ "Polices": [] }), 400, "unknown field \"polices\""),
        ("acl/token", json!({ "Roles": [{ "Nme": "r" }] }), 400, "\"nme\" in Roles"),
        ("acl/token", json!({ "Roles": [{ "Name": "r" }] }), 500, "No such ACL role: r"),
        ("acl/token", json!({ "ServiceIdentities": [{}] }), 400, "has no name"),
        ("acl/token", json!({ "NodeIdentities": node }), 501, "datacenters other than dc1"),
        ("acl/token", json!({ "TemplatedPolicies": [{}] }), 501, "TemplatedPolicies"),
        ("acl/token", json!({ "AuthMethod": "default" }), 501, "AuthMethod"),
        ("acl/token", json!({ "Namespace": "team" }), 501, "Namespace"),
        ("acl/token", json!({ "ExpirationTime": "1960-01-01T00:00:00Z" }), 400, "future"),
        ("acl/token", json!({ "ExpirationTime": "soon" }), 400, "RFC 3339"),
        (&update, json!({ "AccessorID": other }), 400, "does not match"),
        (&update, json!({ "SecretID": other }), 500, "SecretID of a token cannot"),
        (&update, json!({ "ExpirationTTL": "2h" }), 500, "expiration time of a token cannot"),
        (&clone, json!({ "Policies": [] }), 400, "only accepts Description"),
        ("acl/role", json!({ "Name": "r", "Roles": [] }), 400, "\"roles\" in a role"),
        ("acl/role", json!({ "Name": "r", "TemplatedPolicies": [{}] }), 501, "TemplatedPolicies"),
        ("acl/role", json!({ "Name": "a b" }), 400, "Invalid Role"),
        ("acl/policy", json!({ "Name": "p", "Rule": "" }), 400, "\"rule\" in a policy"),
        ("acl/policy", json!({ "Name": "p", "Datacenters": ["dc2"] }), 501, "other than dc1"),
        ("acl/bootstrap", json!({ "SecretID": other }), 400, "unknown field"),
        ("acl/default-policy", json!({ "DefaultPolicy": "read" }), 400, "\"allow\" or \"deny\""),
        ("acl/auth-method", json!({}), 501, "auth methods"),
        ("acl/binding-rule", json!({}), 501, "binding rules"),
    ] {
        let reply = site.call("PUT", path, &body.to_string());
        assert!(
            reply.status == status && text_of(&reply).contains(part),
            "{body}: {}",
            text_of(&reply)
        );
    }
    // A client may send back an object exactly as it received it.
    let read = site.get(&update);
    assert_eq!(site.send(&update, &read), read);
    assert_eq!(site.send(&update, &token), token);
}

/// Regression test: a management token got status 200 with the secret `<hidden>`, which Terraform
/// and Ansible then used as the secret.
#[test]
fn secrets_are_shown_only_to_tokens_that_may_write_acls() {
    let (mut site, root) = with_policies(&["acl = \"read\""]);
    let reader = site.context.secret.replace(root.clone());
    let token = site.put("acl/token", "{}");
    let path = format!("acl/token/{}", text(&token["AccessorID"]));
    let clone = site.put(&format!("{path}/clone"), "{}");
    assert_eq!(site.put(&path, r#"{"Description":"new"}"#)["SecretID"], token["SecretID"]);
    site.restart();
    for created in [&token, &clone] {
        let read = site.get(&format!("acl/token/{}", text(&created["AccessorID"])));
        assert_eq!(read["SecretID"], created["SecretID"]);
    }
    assert_ne!(clone["SecretID"], token["SecretID"]);
    assert!(site.get("acl/tokens").to_string().contains(&root));

    // `None` represents a user, whose roles may only allow reading.
    for caller in [reader, None] {
        site.context.secret = caller;
        assert_eq!(site.get(&path)["SecretID"], "<hidden>");
        let all = site.get("acl/tokens");
        assert!(all.as_array().unwrap().iter().all(|it| it["SecretID"] == "<hidden>"), "{all}");
    }
}

#[test]
fn a_secret_from_before_version_3_is_stored_when_an_update_provides_it() {
    let (mut site, root) = with_policies(&[]);
    site.context.secret = Some(root);
    site.version = model::Version::V2;
    let token = site.put("acl/token", "{}");
    assert_ne!(token["SecretID"], "<hidden>");
    let path = format!("acl/token/{}", text(&token["AccessorID"]));
    site.version = model::Version::V3;
    assert_eq!(site.get(&path)["SecretID"], "<hidden>");
    site.send(&path, &token);
    assert_eq!(site.get(&path)["SecretID"], token["SecretID"]);
}

/// Regression test: an agent retries a write whose response was lost. The client then got status
/// 200 with `<hidden>` as its secret.
#[test]
fn a_retried_token_creation_fails_if_its_secret_is_lost() {
    fn assert_fails(site: &mut Site, path: &str) {
        let write = |site: &Site| match site.route("PUT", path, "{}").unwrap() {
            api::consul::Call::Write { command, render } => (command, render),
            _ => panic!("{path} is no write"),
        };
        let (first, _) = write(site);
        let (_, render_again) = write(site);
        let reply = render_again(&site.apply(&first.without_secret_text().unwrap()));
        assert_eq!(reply.status, 500, "{path}");
        assert!(text_of(&reply).contains("secret was lost"), "{path}");
    }
    assert_fails(&mut Site::with_hosts(1), "acl/bootstrap");

    let (mut site, root) = with_policies(&[]);
    site.context.secret = Some(root);
    let original = site.put("acl/token", "{}");
    assert_fails(&mut site, "acl/token");
    assert_fails(
        &mut site,
        &format!("acl/token/{}/clone", original["AccessorID"].as_str().unwrap()),
    );
}
