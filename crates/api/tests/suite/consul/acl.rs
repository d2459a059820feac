//! Tokens, policies and their rules.

use super::{Agent, text_of};
use serde_json::json;

/// An agent with ACLs and some data, whose caller has a token with these policies. Also the management token.
fn with_policies(policies: &[&str]) -> (Agent, String) {
    let mut agent = Agent::new();
    ["app/a", "app/secret/b", "app/shared", "other"]
        .iter()
        .for_each(|key| _ = agent.put(&format!("kv/{key}"), ""));
    ["web", "db"].iter().for_each(|name| {
        _ = agent.put("agent/service/register", &json!({ "Name": name }).to_string())
    });
    let root = agent.put("acl/bootstrap", "")["SecretID"].as_str().unwrap().to_owned();
    agent.context.secret = Some(root.clone());
    let mut create = |(rules, number)| {
        agent
            .put("acl/policy", &json!({ "Name": format!("p{number}"), "Rules": rules }).to_string())
    };
    let links: Vec<_> =
        policies.iter().zip(0..).map(|it| json!({ "Name": create(it)["Name"] })).collect();
    let token =
        agent.put("acl/token", &json!({ "Policies": links, "ExpirationTTL": "1h" }).to_string());
    agent.context.secret = token["SecretID"].as_str().map(Into::into);
    agent.restart();
    (agent, root)
}

#[test]
fn the_most_specific_rule_of_all_policies_decides_and_lists_are_filtered() {
    let hcl = "# keys\nkey_prefix \"app/\" { policy = \"write\" }\nkey \"app/shared\" { policy = \"write\" } service \"web\" { policy = \"write\" }";
    let json = r#"{"key_prefix":{"app/secret":{"policy":"deny"}},"key":[{"app/shared":{"policy":"deny"}}],"node_prefix":{"":{"policy":"read"}},"key_prefix":{}}"#;
    let (mut agent, _) = with_policies(&[hcl, json]);
    assert_eq!(agent.get("kv/?keys"), json!(["app/a"]));
    assert_eq!(
        (agent.get("catalog/services"), agent.get("health/service/db")),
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
            403,
        ),
        ("PUT", "agent/service/deregister/db", "", 403),
        ("PUT", "agent/maintenance?enable=true", "", 403),
        ("PUT", "catalog/deregister", r#"{"Node":"host-10-0-0-1"}"#, 403),
        ("PUT", "agent/maintenance?enable=false", "", 403),
        ("PUT", "agent/service/maintenance/web?enable=false", "", 200),
        ("PUT", "acl/token", r#"{"ServiceIdentities":[{"Datacenters":["dc2"]}]}"#, 500),
        ("GET", "acl/tokens", "", 403),
        ("PUT", "acl/token", "", 403),
        ("PUT", "acl/bootstrap", "", 403),
    ] {
        assert_eq!(agent.call(method, path, body).status, status, "{method} {path} {body}");
    }
}

#[test]
fn expired_or_missing_token_is_denied() {
    let (mut agent, root) = with_policies(&[r#"key_prefix "" { policy = "read" }"#]);
    let secret = agent.context.secret.clone().unwrap();
    assert_eq!(agent.get("acl/token/self")["Policies"][0]["Name"], "p0");
    agent.context.secret = Some(root);
    assert!(!agent.get("acl/tokens").to_string().contains(&secret));
    agent.wait(3_600_000);
    for (secret, text) in [(secret, "ACL not found"), (String::new(), "Permission denied")] {
        agent.context.secret = Some(secret);
        assert_eq!(text_of(&agent.call("GET", "kv/other", "")), text);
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
        "}",
        &deep,
        &repeated,
    ] {
        let reply = Agent::new().call(
            "PUT",
            "acl/policy",
            &json!({ "Name": "p", "Rules": rules }).to_string(),
        );
        assert!(text_of(&reply).starts_with("Failed to parse ACL rules"), "{}", text_of(&reply));
    }
}

/// The filter's header and the index showed whether a prefix had keys, letter by letter.
#[test]
fn a_reply_is_the_same_whether_or_not_hidden_rows_exist() {
    let rules =
        r#"key_prefix "app/" { policy = "read" } key_prefix "app/secret" { policy = "deny" }"#;
    let (mut agent, _) = with_policies(&[rules]);
    for secret in [agent.context.secret.clone(), Some(String::new())] {
        agent.context.secret = secret;
        for (present, absent) in [
            ("kv/ot?keys", "kv/ox?keys"),
            ("kv/app/secret/b?recurse", "kv/app/secret/x?recurse"),
            ("health/service/web", "health/service/absent"),
            ("catalog/node/host-10-0-0-1", "catalog/node/absent"),
        ] {
            assert_eq!(agent.call("GET", present, ""), agent.call("GET", absent, ""), "{present}");
        }
    }
    let headers = agent.call("GET", "kv/?keys", "").headers;
    assert!(headers.iter().all(|(name, _)| !name.contains("filtered")), "{headers:?}");
}

/// Each write made every blocking query of an anonymous caller visit all keys.
#[test]
fn a_list_costs_nothing_for_the_rows_that_its_caller_may_not_read() {
    use consul::{Op, Query, Read, Secret, Target, Verb};
    use model::contract::DataModel;
    let (mut agent, root) = with_policies(&[r#"key_prefix "app/" { policy = "read" }"#]);
    let tokens = [Secret::of(agent.context.secret.as_ref().unwrap()), Secret::of("")];
    let costs = |agent: &Agent| {
        let tree = Target::Pair { key: "".into(), value: "".into(), flags: 0, session: None };
        let reads =
            [Read::Keys("".into()), Read::Txn(vec![Op::new(Verb::GetTree, tree)]), Read::Services];
        let cost = |token, read: &Read| {
            let mut meter = agent.machine.meter();
            agent.machine.evaluate(&Query { token: Some(token), read: read.clone() }, &mut meter);
            meter.work()
        };
        tokens.map(|token| reads.each_ref().map(|read| cost(token, read)))
    };
    let before = costs(&agent);
    agent.context.secret = Some(root);
    for number in 0..50 {
        agent.put(&format!("kv/hidden/{number}"), "");
        agent.put("agent/service/register", &json!({ "Name": format!("s{number}") }).to_string());
    }
    assert_eq!(costs(&agent), before);
}
