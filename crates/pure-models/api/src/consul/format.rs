//! Renders nodes, services and checks as JSON.

use alloc::format;
use alloc::string::String;
use consul::{Check, Endpoint, Monitor, Node, Row, Service};
use core::time::Duration;
use serde_json::{Value as Json, json};

/// Adds fields to a JSON object.
pub(super) fn with(
    mut object: Json,
    fields: impl IntoIterator<Item = (&'static str, Json)>,
) -> Json {
    if let Some(object) = object.as_object_mut() {
        object.extend(fields.into_iter().map(|(name, value)| (name.into(), value)));
    }
    object
}

pub(super) fn indexed(row: &Row, object: Json) -> Json {
    with(object, [("CreateIndex", row.created.0.into()), ("ModifyIndex", row.modified.0.into())])
}

pub(super) fn node(node: &Node, datacenter: &str) -> Json {
    json!({
        "ID": node.id, "Node": node.name, "Address": node.address, "Datacenter": datacenter,
        "TaggedAddresses": node.tagged_addresses, "Meta": node.meta,
    })
}

fn tagged_addresses(service: &Service) -> Json {
    let entry = |(tag, it): (&String, &Endpoint)| {
        (tag.clone(), json!({ "Address": it.address, "Port": it.port }))
    };
    service.tagged_addresses.iter().map(entry).collect()
}

fn weights(service: &Service) -> Json {
    json!({ "Passing": service.weight_passing, "Warning": service.weight_warning })
}

pub(super) fn service(service: &Service) -> Json {
    json!({
        "ID": service.id, "Service": service.name, "Tags": service.tags, "Address": service.address, "Port": service.port,
        "TaggedAddresses": tagged_addresses(service), "Meta": service.meta, "Weights": weights(service),
        "EnableTagOverride": service.enable_tag_override, "Proxy": {}, "Connect": {},
    })
}

/// Renders an instance and its node as a single object, in the format used by
/// `/v1/catalog/service`.
pub(super) fn service_on_node(service: &Service, node: &Node, datacenter: &str) -> Json {
    json!({
        "ID": node.id, "Node": node.name, "Address": node.address, "Datacenter": datacenter,
        "TaggedAddresses": node.tagged_addresses, "NodeMeta": node.meta,
        "ServiceKind": "", "ServiceID": service.id, "ServiceName": service.name, "ServiceTags": service.tags,
        "ServiceAddress": service.address, "ServicePort": service.port, "ServiceTaggedAddresses": tagged_addresses(service),
        "ServiceMeta": service.meta, "ServiceWeights": weights(service),
        "ServiceEnableTagOverride": service.enable_tag_override, "ServiceProxy": {}, "ServiceConnect": {},
    })
}

pub(super) fn check(check: &Check) -> Json {
    let Monitor { kind, definition, interval_ms, timeout_ms } = &check.monitor;
    let definition = serde_json::from_str(definition).ok();
    let [interval, timeout] = [interval_ms, timeout_ms].map(|ms| match ms {
        0 => String::new(),
        ms => format!("{:?}", Duration::from_millis(*ms)),
    });
    json!({
        "Node": check.node, "CheckID": check.id, "Name": check.name, "Status": check.status.name(), "Notes": check.notes,
        "Output": check.output, "ServiceID": check.service_id, "ServiceName": check.service_name,
        "ServiceTags": check.service_tags, "Type": kind, "Interval": interval, "Timeout": timeout,
        "Definition": definition.unwrap_or_else(|| json!({})),
    })
}

/// Renders a check row, or returns `None` for any other row.
pub(super) fn check_in(row: &Row) -> Option<Json> {
    row.check().map(|it| indexed(row, check(it)))
}
