//! Formats services and their instances.

use super::format::{Format, Lines};
use super::object::{Json, Object};
use super::table::Table;
use diagnosis::text::escape;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// Health check statuses, from best to worst.
const STATUSES: [&str; 3] = ["passing", "warning", "critical"];

/// Maximum number of characters of check output to show in a table row.
const OUTPUT_CHARS_MAX: usize = 80;

/// An entry in a response from Consul's `health/service` endpoint.
#[derive(Deserialize, Debug)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Instance {
    node: Node,
    service: Service,
    checks: Vec<Check>,
}

#[derive(Deserialize, Debug)]
#[serde(rename_all = "PascalCase")]
struct Node {
    node: String,
    address: String,
}

#[derive(Deserialize, Default, Debug)]
#[serde(rename_all = "PascalCase", default)]
struct Service {
    #[serde(rename = "ID")]
    id: String,
    address: String,
    port: u32,
    tags: Option<Vec<String>>,
    meta: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize, Default, Debug)]
#[serde(rename_all = "PascalCase", default)]
struct Check {
    #[serde(rename = "CheckID")]
    id: String,
    status: String,
    output: String,
}

impl Instance {
    /// Returns the instance's worst failing check, or `None` if all checks pass.
    fn problem(&self) -> Option<&Check> {
        let with = |status: &str| self.checks.iter().find(|it| it.status == status);
        with("critical").or_else(|| with("warning"))
    }

    fn status(&self) -> &str {
        self.problem().map_or("passing", |it| &it.status)
    }

    fn host(&self) -> &str {
        if self.service.address.is_empty() { &self.node.address } else { &self.service.address }
    }

    fn tags(&self) -> impl Iterator<Item = &str> {
        self.service.tags.iter().flatten().map(String::as_str)
    }

    fn row(&self) -> [String; 6] {
        let address = match (self.host(), self.service.port) {
            (host, 0) => host.to_owned(),
            (host, port) if host.contains(':') => format!("[{host}]:{port}"),
            (host, port) => format!("{host}:{port}"),
        };
        let problem = self.problem().map(|Check { id, output, .. }| match output.trim() {
            "" => id.clone(),
            text => format!("{id}: {}", text.chars().take(OUTPUT_CHARS_MAX).collect::<String>()),
        });
        let tags = self.tags().collect::<Vec<_>>().join(",");
        let problem = problem.unwrap_or_default();
        let id = self.service.id.as_str();
        let node = self.node.node.as_str();
        [id, node, &address, self.status(), &tags, &problem].map(printable)
    }

    fn json(&self) -> Object {
        let meta = self.service.meta.iter().flatten();
        let checks = self.checks.iter().map(|Check { id, status, output }| {
            Object::default().with("id", id).with("status", status).with("output", output)
        });
        Object::default()
            .with("id", &self.service.id)
            .with("node", &self.node.node)
            .with("address", self.host())
            .with("port", self.service.port)
            .with("status", self.status())
            .with("tags", Json::list(self.tags()))
            .with("meta", meta.fold(Object::default(), |all, (key, value)| all.with(key, value)))
            .with("checks", Json::list(checks))
    }
}

/// Formats the output of `service list`.
pub(crate) fn summary(format: Format, services: &BTreeMap<String, Vec<Instance>>) -> Vec<u8> {
    let summaries = services.iter().map(|(name, instances)| {
        let count = |status| instances.iter().filter(|it| it.status() == status).count();
        let tags: BTreeSet<&str> = instances.iter().flat_map(Instance::tags).collect();
        (name, STATUSES.map(count), Vec::from_iter(tags))
    });
    if format == Format::Lines(Lines::Json) {
        let objects = summaries.map(|(name, counts, tags)| {
            let named = Object::default().with("name", name);
            let counts = STATUSES.iter().zip(counts);
            let object = counts.fold(named, |object, (status, count)| object.with(status, count));
            object.with("tags", Json::list(tags))
        });
        return Json::list(objects).line();
    }
    let rows = summaries.map(|(name, counts, tags)| {
        let [passing, warning, critical] = counts.map(|it| it.to_string());
        [printable(name), passing, warning, critical, printable(&tags.join(","))]
    });
    Table::new(["Service", "Passing", "Warning", "Critical", "Tags"], rows).print(format)
}

/// Formats the output of `service show`.
pub(crate) fn instances(format: Format, instances: &[Instance]) -> Vec<u8> {
    if format == Format::Lines(Lines::Json) {
        return Json::list(instances.iter().map(Instance::json)).line();
    }
    Table::new(
        ["ID", "Node", "Address", "Status", "Tags", "Failing check"],
        instances.iter().map(Instance::row),
    )
    .print(format)
}

/// Formats the output of `service register` and `service deregister`.
pub(crate) fn changed(format: Lines, verb: &str, id: &str) -> Vec<u8> {
    match format {
        Lines::Simple => format!("{verb} {}\n", escape(id)).into_bytes(),
        Lines::Json => Object::default().with("id", id).line(),
        Lines::Fields | Lines::Protobuf => format!("\"ID\" : {id:?}\n").into_bytes(),
    }
}

/// Replaces control characters. The text comes from other hosts, which must not be able to send
/// escape sequences to the terminal.
fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}
