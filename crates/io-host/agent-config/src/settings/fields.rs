//! Handles the service and check fields that are unsupported, or that Consul accepts only in files.
//! The remaining fields are validated by the HTTP API parser.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value as Json};
use treatment::{Notices, Row, Treatment};

use super::rule::{Rule, ignore, reject};
use crate::config::Config;
use crate::definition::{Definition, FIELDS};

/// The service ID that is reserved for the servers. A service in a file that uses this ID is
/// renamed to [`LOCAL_ID`].
const SERVERS_ID: &str = "consul";
const LOCAL_ID: &str = "consul-local";

/// The fields that specify a check's target. If a check has more than one, Consul uses the first in
/// this order.
const TARGETS: [&str; 4] = ["http", "tcp", "grpc", "args"];

#[rustfmt::skip]
static RULES: &[Rule] = &[
    reject("kind proxy connect sidecar_service native socket_path", "the service mesh is not implemented",
        "configure the service with its own address, port and TLS"),
    reject("namespace partition", "namespaces and partitions are not implemented",
        "include the namespace or partition in the name"),
    reject("script docker_container_id h2ping udp os_service", "the agent cannot run this type of check",
        "use a script check with `args`"),
    ignore("shell h2ping_use_tls locality", "it only modifies another field that is not supported"),
];

const OTHER_STATUS: Treatment =
    Treatment::Ignored("the check starts in the critical state until its first result");
const ONLY_NAMED: Treatment =
    Treatment::Ignored("the servers are always registered under this service name");
const RENAMED: Treatment = Treatment::Warned {
    why: "this ID is reserved for the servers, so the service is registered as an additional \
         instance with the ID `consul-local`",
    hint: "give the service a different `id`",
};
const REPEATED: Treatment = Treatment::Warned {
    why: "as in Consul, this definition replaces an earlier one with the same ID",
    hint: "give each definition a unique `id`",
};
const EXTRA_TARGET: Treatment = Treatment::Warned {
    why: "as in Consul, a check can have only one target",
    hint: "define a separate check for each target",
};

/// Removes unsupported fields from all definitions, and records a notice for each.
pub(super) fn review(config: &mut Config) {
    avoid_servers_id(config);
    note_repeated_ids(config);
    for definition in config.services.iter_mut().chain(&mut config.checks) {
        let place = definition.place();
        review_nested(&mut definition.json, &place, &mut config.notices);
    }
}

/// Warns about duplicate IDs. Service checks and node checks share a single ID namespace.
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

/// Renames any service that uses the reserved ID. The servers overwrite the catalog entry with that
/// ID, and delete it from every other node.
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

/// Reviews a definition or a list of definitions, including nested checks. The parsers have already
/// limited the nesting depth.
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
            // An omitted weight defaults to 1 in a file, unlike in the API.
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

/// Returns the unsupported fields in a definition, and how each is handled.
fn exceptions(fields: &Map<String, Json>) -> BTreeMap<&'static str, Treatment> {
    let has = |key: &&str| fields.get(*key).is_some_and(is_set);
    let mut found = BTreeMap::new();
    for rule in RULES {
        for key in rule.keys().filter(has) {
            found.insert(key, rule.treatment);
        }
    }
    for key in TARGETS.into_iter().filter(has).skip(1) {
        found.insert(key, EXTRA_TARGET);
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
        // An empty `sidecar_service` requests a proxy with default settings.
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
        Row::new(obeyed, Treatment::Obeyed("`output_max_size` is capped at 4096")).when(WITHIN),
        Row::new(["status"], OTHER_STATUS)
            .when("in a check, if the value is not a valid status, such as `failing`"),
        Row::new(["service"], ONLY_NAMED).when("if its only field is the name `consul`"),
        Row::new(["service"], RENAMED).when("if it has the ID `consul` and other fields"),
        Row::new(["service", "check"], REPEATED).when("if its ID is already in use"),
        Row::new(TARGETS, EXTRA_TARGET)
            .when("in a check that also has a field earlier in this list"),
    ];
    rows.extend(RULES.iter().map(|it| it.row().when(WITHIN)));
    rows
}
