//! Treats the fields of services and checks that are not obeyed, and those that Consul takes only from a file. The reader of
//! the HTTP API validates what is left.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value as Json};
use treatment::{Notices, Row, Treatment};

use super::rule::{Rule, ignore, refuse};
use crate::config::Config;
use crate::definition::{Definition, FIELDS};

/// The id of the service that lists the servers, and the one that a file's service gets in its place.
const SERVERS_ID: &str = "consul";
const LOCAL_ID: &str = "consul-local";

/// Of several targets in one check, Consul probes the first of these.
const TARGETS: [&str; 4] = ["http", "tcp", "grpc", "args"];

#[rustfmt::skip]
static RULES: &[Rule] = &[
    refuse("kind proxy connect sidecar_service native socket_path", "there is no service mesh",
        "let the service use its own address, port and TLS"),
    refuse("namespace partition", "there are no namespaces and partitions", "put them into the name"),
    refuse("script docker_container_id h2ping udp os_service", "an agent does not run this kind of check", "a script check with `args`"),
    ignore("shell h2ping_use_tls locality", "it only qualifies a field that is refused"),
];

const OTHER_STATUS: Treatment = Treatment::Ignored("the check is critical until its first result");
const ONLY_NAMED: Treatment = Treatment::Ignored("the servers are always listed as this service");
const RENAMED: Treatment = Treatment::Warned {
    why: "this id belongs to the servers, so the service is a further instance with the id `consul-local`",
    remedy: "give it an `id`",
};
const REPEATED: Treatment = Treatment::Warned {
    why: "as in Consul, it replaces the earlier definition with this id",
    remedy: "give each its own `id`",
};
const FURTHER_TARGET: Treatment = Treatment::Warned {
    why: "as in Consul, a check has only one target",
    remedy: "one check for each",
};

/// Notes and removes what is not obeyed.
pub(super) fn review(config: &mut Config) {
    avoid_servers_id(config);
    note_repeated_ids(config);
    for definition in config.services.iter_mut().chain(&mut config.checks) {
        let place = definition.place();
        review_nested(&mut definition.json, &place, &mut config.notices);
    }
}

/// The checks of all services and of the node share their ids.
fn note_repeated_ids(config: &mut Config) {
    let mut service_ids = BTreeSet::new();
    let mut check_ids = BTreeSet::new();
    for service in &config.services {
        if id_of(service).is_some_and(|id| !service_ids.insert(id)) {
            config.notices.add(format!("{}: `id`", service.place()), REPEATED);
        }
        let listed = service.json.get("checks").and_then(Json::as_array);
        for check in listed.into_iter().flatten().chain(service.json.get("check")) {
            if text_of(check, "id").is_some_and(|id| !check_ids.insert(id)) {
                config.notices.add(format!("{}: `check.id`", service.place()), REPEATED);
            }
        }
    }
    for check in &config.checks {
        if id_of(check).is_some_and(|id| !check_ids.insert(id)) {
            config.notices.add(format!("{}: `id`", check.place()), REPEATED);
        }
    }
}

/// The servers overwrite the row with their id, and delete it from any other node.
fn avoid_servers_id(config: &mut Config) {
    let mut has_checks = false;
    for id in config.checks.iter_mut().filter_map(|it| it.json.get_mut("service_id")) {
        if *id == SERVERS_ID {
            *id = LOCAL_ID.into();
            has_checks = true;
        }
    }
    config.services.retain_mut(|service| {
        if id_of(service) != Some(SERVERS_ID) {
            return true;
        }
        let setting = format!("{}: the service `{SERVERS_ID}`", service.place());
        let Json::Object(fields) = &mut service.json else { return true };
        let is_only_named = fields
            .iter()
            .all(|(key, value)| matches!(key.as_str(), "id" | "name") && *value == SERVERS_ID);
        let is_kept = has_checks || !is_only_named;
        config.notices.add(setting, if is_kept { RENAMED } else { ONLY_NAMED });
        fields.insert("id".into(), LOCAL_ID.into());
        is_kept
    });
}

fn id_of(definition: &Definition) -> Option<&str> {
    text_of(&definition.json, "id").or_else(|| text_of(&definition.json, "name"))
}

fn text_of<'a>(object: &'a Json, key: &str) -> Option<&'a str> {
    object.get(key)?.as_str().filter(|it| !it.is_empty())
}

/// Reviews a definition, or a list of them, with the checks in it. The parsers have bounded the depth.
fn review_nested(json: &mut Json, place: &str, notices: &mut Notices) {
    match json {
        Json::Array(items) => {
            for item in items {
                review_nested(item, place, notices);
            }
        }
        Json::Object(fields) => {
            for (key, treatment) in exceptions(fields) {
                notices.add(format!("{place}: `{key}`"), treatment);
                fields.remove(key);
            }
            // Unlike in the API, a weight that is left out is 1.
            if let Some(Json::Object(weights)) = fields.get_mut("weights") {
                weights.entry("passing").or_insert(1.into());
                weights.entry("warning").or_insert(1.into());
            }
            for key in ["check", "checks"] {
                if let Some(nested) = fields.get_mut(key) {
                    review_nested(nested, place, notices);
                }
            }
        }
        _ => {}
    }
}

/// The fields that are not obeyed.
fn exceptions(fields: &Map<String, Json>) -> BTreeMap<&'static str, Treatment> {
    let has = |key: &&str| fields.get(*key).is_some_and(is_set);
    let mut found = BTreeMap::new();
    for rule in RULES {
        for key in rule.keys().filter(has) {
            found.insert(key, rule.treatment);
        }
    }
    for key in TARGETS.into_iter().filter(has).skip(1) {
        found.insert(key, FURTHER_TARGET);
    }
    if let Some(Json::String(status)) = fields.get("status")
        && !["", "passing", "warning", "critical"].contains(&status.as_str())
    {
        found.insert("status", OTHER_STATUS);
    }
    found
}

fn is_set(value: &Json) -> bool {
    match value {
        Json::Null | Json::Bool(false) => false,
        Json::Bool(true) => true,
        Json::Number(_) => *value != 0,
        Json::String(text) => !text.is_empty() && text != "default",
        Json::Array(items) => !items.is_empty(),
        // An empty `sidecar_service` asks for a proxy with all defaults.
        Json::Object(fields) => {
            fields.contains_key("sidecar_service") || fields.values().any(is_set)
        }
    }
}

pub(super) fn rows() -> Vec<Row> {
    const WITHIN: &str = "in a service or a check";
    let obeyed =
        FIELDS.split(' ').filter(|field| RULES.iter().flat_map(Rule::keys).all(|it| it != *field));
    let mut rows = vec![
        Row::new(obeyed, Treatment::Obeyed("`output_max_size` is at most 4096")).when(WITHIN),
        Row::new(["status"], OTHER_STATUS)
            .when("in a check, if it is no status, such as `failing`"),
        Row::new(["service"], ONLY_NAMED).when("if it has nothing but the name `consul`"),
        Row::new(["service"], RENAMED).when("if it has the id `consul`, and further fields"),
        Row::new(["service", "check"], REPEATED).when("if another one has its id"),
        Row::new(TARGETS, FURTHER_TARGET).when("in a check that has an earlier one of these"),
    ];
    rows.extend(RULES.iter().map(|it| it.row().when(WITHIN)));
    rows
}
