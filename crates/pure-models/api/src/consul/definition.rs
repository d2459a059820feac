//! Parses node, service and check definitions.

use super::input::{Fields, checked_meta, checked_name, required};
use super::reply::{Checked, bad, not_supported};
use alloc::format;
use alloc::string::{String, ToString};
use consul::{Check, Endpoint, Health, Monitor, Node, Service, Uuid};
use consul::{NODE_MAINTENANCE, SERVICE_MAINTENANCE, TAG_COST};

/// The maximum size of a service's tags in bytes. They are limited because every check stores a
/// copy of them.
const TAG_BYTES_MAX: usize = 32 << 10;
/// The maximum size of a check's output or notes in bytes.
pub(super) const OUTPUT_BYTES_MAX: usize = 4096;
/// The maximum combined size of a probe's URL, headers and body in bytes.
pub(super) const TARGET_BYTES_MAX: usize = 16 << 10;

pub(super) fn truncated(mut text: String) -> String {
    let end = (0..=OUTPUT_BYTES_MAX).rev().find(|end| text.is_char_boundary(*end));
    text.truncate(end.unwrap_or(0));
    text
}

pub(super) fn node(fields: &Fields, meta: &str) -> Checked<Node> {
    let id = fields.name(&["ID"])?;
    if !id.is_empty() && Uuid::parse(&id).is_none() {
        return Err(bad("Bad node ID: it must be a UUID"));
    }
    Ok(Node {
        name: required(fields.name(&["Node"])?, "node name")?,
        id,
        address: fields.name(&["Address"])?,
        tagged_addresses: fields.meta("TaggedAddresses")?,
        meta: fields.meta(meta)?,
    })
}

/// Parses a service. `is_whole` is true if it will be stored, and false if it only identifies an
/// existing service.
pub(super) fn service(fields: &Fields, node: &str, is_whole: bool) -> Checked<Service> {
    fields.reject(&["Kind", "Proxy", "Connect"], "the service mesh")?;
    if !fields.object("Connect")?.get("SidecarService").is_null() {
        return Err(not_supported("the service mesh (SidecarService)"));
    }
    fields.reject(&["SocketPath", "Ports"], "this service field")?;
    fields.reject(&["Namespace", "Partition"], "namespaces and partitions")?;
    let name = fields.name(&["Name", "Service"])?;
    let weights = fields.object("Weights")?;
    let weights = if weights.is_empty() {
        [1, 1]
    } else {
        [weights.number("Passing")?, weights.number("Warning")?]
    };
    let endpoint = |value: &_, name: &str| {
        Fields::of(value, name).and_then(|it| {
            Ok(Endpoint { address: it.name(&["Address"])?, port: it.number("Port")? })
        })
    };
    let service = Service {
        node: node.into(),
        name: if is_whole { required(name, "service name")? } else { name },
        id: required(fields.name(&["ID", "Name", "Service"])?, "service ID")?,
        tags: fields.texts("Tags")?,
        address: fields.name(&["Address"])?,
        port: fields.number("Port")?,
        tagged_addresses: fields.map("TaggedAddresses", endpoint)?,
        meta: fields.meta("Meta")?,
        weight_passing: weights[0],
        weight_warning: weights[1],
        enable_tag_override: fields.flag("EnableTagOverride")?,
    };
    validate_service(&service).map(|()| service)
}

/// Validates a service against the size and range limits, regardless of how it was received.
pub(super) fn validate_service(service: &Service) -> Checked<()> {
    let endpoints = || service.tagged_addresses.values();
    let names = [&service.id, &service.name, &service.address];
    for name in names.into_iter().chain(endpoints().map(|it| &it.address)) {
        checked_name(name)?;
    }
    checked_meta(&service.meta, "Meta")?;
    let tags = service.tags.iter().chain(service.tagged_addresses.keys());
    let fits = |number: u64| number <= u16::MAX.into();
    if !fits(service.port) || !endpoints().all(|it| fits(it.port)) {
        return Err(bad("Invalid port"));
    }
    if service.weight_passing == 0 || !fits(service.weight_passing.max(service.weight_warning)) {
        return Err(bad("Invalid Weights: Passing must be 1 to 65535, and Warning 0 to 65535"));
    }
    if ["0.0.0.0", "::", "[::]"].contains(&service.address.as_str()) {
        return Err(bad("Invalid service address"));
    }
    if tags.map(|it| it.len() + TAG_COST).sum::<usize>() > TAG_BYTES_MAX {
        return Err(bad(format!("Service tags must not exceed {TAG_BYTES_MAX} bytes in total")));
    }
    Ok(())
}

pub(super) fn status(text: &str) -> Checked<Health> {
    Health::named(text).ok_or_else(|| bad(format!("Invalid check status: '{text}'")))
}

/// Rejects reserved maintenance check IDs. Write access to one service must not allow ending or
/// hiding the maintenance mode of another service or of the node.
pub(super) fn reject_reserved(id: &str, service_id: &str) -> Checked<()> {
    let is_reserved = id == NODE_MAINTENANCE
        || id.strip_prefix(SERVICE_MAINTENANCE).is_some_and(|of| of != service_id);
    if is_reserved && !service_id.is_empty() {
        return Err(bad(format!("The check ID {id:?} is reserved for maintenance")));
    }
    Ok(())
}

/// Parses the fields common to all checks. The initial status defaults to critical.
pub(super) fn check(fields: &Fields, node: String, id: String) -> Checked<Check> {
    let service_id = fields.name(&["ServiceID"])?;
    reject_reserved(&id, &service_id)?;
    Ok(Check {
        node,
        id,
        name: fields.name(&["Name"])?,
        notes: truncated(fields.text("Notes")?),
        status: if fields.is_set("Status") {
            status(&fields.text("Status")?)?
        } else {
            Health::Critical
        },
        service_id,
        ..Check::default()
    })
}

/// Parses a check that is registered directly in the catalog. Such checks are stored but never
/// executed.
pub(super) fn catalog_check(fields: &Fields, node: &str) -> Checked<Check> {
    let named =
        Some(fields.name(&["Node"])?).filter(|it| !it.is_empty()).unwrap_or_else(|| node.into());
    let definition = if fields.is_set("Definition") {
        fields.get("Definition").to_string()
    } else {
        String::new()
    };
    if !node.is_empty() && !named.eq_ignore_ascii_case(node) {
        return Err(bad(format!("check node {named:?} does not match node {node:?}")));
    }
    // Limit the nesting, because pretty-printing deeply nested JSON multiplies its size.
    if definition.len() > TARGET_BYTES_MAX || definition.matches(['[', '{']).count() > 32 {
        return Err(bad(format!(
            "Check definition must not exceed {TARGET_BYTES_MAX} bytes or contain more than 32 \
             objects and arrays"
        )));
    }
    let id = required(fields.name(&["CheckID", "Name"])?, "check ID")?;
    let monitor = Monitor { kind: fields.name(&["Type"])?, definition, ..Monitor::default() };
    Ok(Check { output: truncated(fields.text("Output")?), monitor, ..check(fields, named, id)? })
}
