//! Tests the `filter` query parameter.

use super::{Site, json_of, text_of};
use api::consul::Reply;
use serde_json::{Value as Json, json};

/// Returns a catalog with instances 1, 2 and 3 of `web` on the nodes `a`, `b` and `c`. Instance 2
/// has no check.
fn catalog() -> Site {
    let mut site = Site::new();
    for body in [
        json!({
            "Node": "a", "Address": "10.0.0.1", "NodeMeta": { "env": "prod" },
            "Service": {
                "ID": "w1", "Service": "web", "Port": 80, "Tags": ["v1", "é\"\n"], "Meta": { "k": "x", "a-b": "1", "e": "" },
                "TaggedAddresses": { "wan": { "Address": "1.1.1.1", "Port": 1 } },
            },
            "Checks": [{ "CheckID": "c1", "Status": "passing", "ServiceID": "w1" }, { "CheckID": "c2", "Status": "warning" }],
        }),
        json!({ "Node": "b", "Address": "10.0.0.2", "Service": { "ID": "w2", "Service": "web", "Port": 81 } }),
        json!({
            "Node": "c", "Address": "10.0.0.3",
            "Service": { "ID": "w3", "Service": "web", "Port": 82, "Tags": ["v2"], "Meta": { "k": "y" } },
            "Check": { "CheckID": "c3", "Status": "passing", "ServiceID": "w3" },
        }),
    ] {
        site.put("catalog/register", &body.to_string());
    }
    site
}

fn filtered(site: &mut Site, path: &str, filter: &str) -> Reply {
    let encoded: String = form_urlencoded::byte_serialize(filter.as_bytes()).collect();
    site.call("GET", &format!("{path}?filter={encoded}"), "")
}

/// Returns the text at `pointer` in each entry of a list.
fn each(list: &Json, pointer: &str) -> String {
    let entries = list.as_array().unwrap().iter();
    entries.map(|it| it.pointer(pointer).unwrap().as_str().unwrap()).collect()
}

#[track_caller]
fn assert_selects(cases: &[(&str, &str)]) {
    let mut site = catalog();
    for (filter, expected) in cases {
        let list = json_of(&filtered(&mut site, "health/service/web", filter));
        assert_eq!(each(&list, "/Service/ID").replace('w', ""), *expected, "{filter}");
    }
}

#[test]
fn each_operator_selects_by_the_type_of_its_selector() {
    assert_selects(&[
        ("", "123"),
        ("Service.Port == 80", "1"),
        (r#"Service.Port=="80""#, "1"),
        ("Service.Port != -1", "123"),
        ("Service.ID == w1", "1"),
        ("Service.ID == a.b or Service.ID == 1.5", ""),
        (r#"Service.ID == "\167\x31" or Service.ID == "\u0077\U00000032""#, "12"),
        (r#""é\"\n" in Service.Tags"#, "1"),
        ("w in Service.ID", "123"),
        ("Service.ID contains `1`", "1"),
        ("V1 in Service.Tags or v in Service.Tags", ""),
        ("v1 not in Service.Tags", "23"),
        ("Service.Tags not contains v1", "23"),
        ("Service.Tags is empty", "2"),
        ("Service.Meta is not empty", "13"),
        ("k in Service.Meta", "13"),
        (r#"Service["Meta"][ `a-b` ] == 1"#, "1"),
        ("Service.TaggedAddresses.wan.Port == 1", "1"),
        ("Node.Meta.env == prod and Node.Datacenter == dc1", "1"),
        ("Service.EnableTagOverride == 0 and Service.Weights.Passing == 1", "123"),
        (r#"Service.Kind == "" and Service.Connect.Native == false"#, "123"),
        ("Service.Proxy.Upstreams is empty", "123"),
    ]);
}

#[test]
fn patterns_match_anywhere_unless_they_are_anchored() {
    assert_selects(&[
        (r"Service.ID matches `(?i)^W\d$`", "123"),
        ("Service.ID matches `[12]`", "12"),
        ("Service.ID matches `w`", "123"),
        ("Service.ID matches `^1|w$`", ""),
        (r"Node.Address matches `\b3\b|é`", "3"),
        ("Service.ID not matches `1$`", "23"),
        ("Service.Address matches `^$` and Service.ID matches ``", "123"),
    ]);
}

#[test]
fn not_binds_tighter_than_and_which_binds_tighter_than_or() {
    assert_selects(&[
        ("Service.Port==80 or Service.Port==81 and Service.Port==82", "1"),
        ("(Service.Port==80 or Service.Port==81) and Service.Port==81", "2"),
        ("not Service.Port==80 and Service.Port==81", "2"),
        ("not (Service.Port==80 or Service.Port==81)", "3"),
        (" not not ( (Service.Port==80) )\n", "1"),
        ("notable in Service.Tags or not.x in Service.Tags", ""),
    ]);
}

#[test]
fn a_missing_key_is_empty_and_equals_nothing() {
    assert_selects(&[
        (r#"Service.Meta.e == """#, "1"),
        ("Service.Meta.k != x", "23"),
        ("x not in Service.Meta.k", "23"),
        ("Service.Meta.k matches `.*`", "13"),
        ("Service.Meta.k not matches x", "23"),
        ("Service.Meta.k is empty", "2"),
        ("Service.TaggedAddresses.wan.Port != 1", "23"),
    ]);
}

#[test]
fn a_term_over_a_list_matches_if_any_item_matches() {
    assert_selects(&[
        ("Checks.Status == passing", "13"),
        ("Checks.Status != passing", "1"),
        ("not Checks.Status == passing", "2"),
        ("Checks.Status not matches `^p`", "1"),
        ("v1 not in Checks.ServiceTags", "13"),
        ("Checks.ServiceTags is empty", "1"),
        ("Checks is empty", "2"),
        ("Checks.CheckID == c1 and Checks.CheckID == c2", "1"),
    ]);
}

#[test]
fn every_list_of_the_catalog_is_filtered() {
    let mut site = catalog();
    site.put(
        "catalog/register",
        r#"{"Node":"a","SkipNodeUpdate":true,"Service":{"Service":"db"}}"#,
    );
    let mut get = |path, filter| json_of(&filtered(&mut site, path, filter));
    assert_eq!(each(&get("catalog/nodes", "Meta.env != prod"), "/Node"), "bc");
    assert_eq!(get("catalog/services", "Node == c"), json!({ "web": ["v2"] }));
    let filter = "NodeMeta.env == prod and ServiceTags is empty";
    assert_eq!(get("catalog/services", filter), json!({ "db": [] }));
    assert_eq!(each(&get("catalog/service/web", "ServicePort == 81"), "/Node"), "b");
    let node = get("catalog/node/a", "Port == 80");
    assert_eq!(node["Services"].as_object().unwrap().keys().collect::<Vec<_>>(), ["w1"]);
    assert_eq!(each(&get("catalog/node-services/a", "Port != 80")["Services"], "/ID"), "db");
    assert_eq!(each(&get("health/checks/web", "Node != a"), "/CheckID"), "c3");
    assert_eq!(each(&get("health/node/a", "Status == warning"), "/CheckID"), "c2");
    assert_eq!(each(&get("health/state/passing", "v1 in ServiceTags"), "/CheckID"), "c1");
}

#[test]
fn other_endpoints_reject_a_filter() {
    let mut site = catalog();
    for path in ["kv/a", "session/list", "catalog/datacenters", "agent/members", "event/list"] {
        assert_eq!(filtered(&mut site, path, "Node == a").status, 501, "{path}");
    }
    assert_eq!(site.call("DELETE", "kv/?recurse&filter=&filter=a", "").status, 501);
    assert_eq!(site.call("GET", "catalog/nodes?filter=ID==a&filter=ID==b", "").status, 400);
}

#[test]
fn an_invalid_filter_is_rejected_even_if_the_list_is_empty() {
    let nested =
        |open: &str, close: &str| format!("{}ID == a{}", open.repeat(33), close.repeat(33));
    for (filter, text) in [
        ("Nope == 1", "unknown field \"Nope\", expected one of Address, "),
        ("port == 1", "not valid"),
        ("Meta.k.z == 1", "a string has no fields"),
        ("Tags.a == 1", "no fields"),
        ("Port == abc", "is a number, but \"abc\" is not"),
        ("Port == 80.0", "is a number"),
        ("Port == 010", "is a number"),
        ("EnableTagOverride == no", "is a boolean"),
        ("Port is empty", "does not support `is empty`"),
        ("8 in Port", "does not support `in`"),
        ("Tags == v1", "does not support `==`"),
        ("Tags matches v", "does not support `matches`"),
        (" ", "found the end"),
        ("80 == Port", "a selector at byte 1"),
        ("ID == 'a'", "a value at byte 7"),
        ("ID not == a", "expected `==`"),
        ("ID == a AND ID == b", "at byte 9"),
        ("(ID == a", "`)`"),
        ("Meta[\"a\" == b", "`]`"),
        ("ID == \"a", "closing quote"),
        ("ID == `a", "backtick"),
        (r#"ID matches "\d""#, "an escape"),
        (r#"ID == "\é""#, "an escape"),
        (r#"ID == "\xff""#, "UTF-8"),
        ("ID matches `(`", "unclosed group"),
        (r"ID matches `\pL`", "not valid"),
        ("ID matches `(?iu)a`", "unsupported flag"),
        ("ID matches `((a{1000}){1000}){1000}`", "when compiled"),
        (&["ID matches `a{200}`"; 20].join(" or "), "when compiled"),
        (&format!("ID matches `{}a{}`", "(".repeat(3000), ")".repeat(3000)), "nested"),
        (&nested("(", ")"), "32 levels"),
        (&nested("not ", ""), "32 levels"),
        (&["ID == a"; 129].join(" or "), "128 terms"),
        (&"(".repeat(1 << 16), "8192 bytes"),
    ] {
        let reply = filtered(&mut Site::new(), "catalog/node/none", filter);
        assert!(
            reply.status == 400 && text_of(&reply).contains(text),
            "{filter}: {}",
            text_of(&reply)
        );
    }
}

#[test]
fn an_expensive_filter_is_rejected_but_a_simple_one_on_the_same_rows_is_not() {
    let mut site = Site::new();
    let mut prng = base::prng::Prng::new(1);
    for id in 0..6 {
        let output: String =
            (0..4000).map(|_| if prng.next() & 256 == 0 { 'a' } else { 'b' }).collect();
        let check = json!({ "CheckID": id.to_string(), "Output": output });
        site.put(
            "catalog/register",
            &json!({ "Node": "n", "Address": "n", "Check": check }).to_string(),
        );
    }
    for (filter, status) in [
        ("Output matches `(?i)connection (refused|reset)|timed? ?out`", 200),
        (&["Name == a"; 128].join(" or "), 200),
        // Nearly every byte leads to a new DFA state.
        ("Output matches `a[ab]{200}c`", 413),
        (&["c in Output"; 128].join(" or "), 413),
    ] {
        assert_eq!(filtered(&mut site, "health/state/any", filter).status, status, "{filter}");
    }
}

/// The rows contain each node once, but the entries that the filter sees repeat the node for each
/// service.
#[test]
fn the_copies_of_a_large_node_count_as_work() {
    let mut site = Site::new();
    let meta: Json = (0..64).map(|it| (it.to_string(), "x".repeat(512))).collect();
    site.put(
        "catalog/register",
        &json!({ "Node": "n", "Address": "n", "NodeMeta": meta }).to_string(),
    );
    for id in 0..200 {
        let service = json!({ "Service": id.to_string() });
        let body = json!({ "Node": "n", "SkipNodeUpdate": true, "Service": service });
        site.put("catalog/register", &body.to_string());
    }
    assert_eq!(filtered(&mut site, "catalog/services", "Node == n").status, 413);
}
