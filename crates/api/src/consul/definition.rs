//! Reads the definitions of nodes, services and checks.

use super::call::Host;
use super::input::{Fields, millis, texts_of};
use super::reply::{Checked, Reply, bad};
use alloc::format;
use alloc::string::{String, ToString};
use consul::{Check, Endpoint, Health, Monitor, Node, Probe, ProbeTarget, Service, Uuid};
use core::time::Duration;

/// The id of the check that puts a node into maintenance, and the prefix of those for services.
pub(super) const NODE_MAINTENANCE: &str = "_node_maintenance";
pub(super) const SERVICE_MAINTENANCE: &str = "_service_maintenance:";

/// Every check has a copy of the tags of its service.
const TAG_BYTES_MAX: usize = 32 << 10;
/// The limit on the output and on the notes of a check.
const OUTPUT_BYTES_MAX: usize = 4096;
/// The limit on the URL, the headers and the body of a probe together.
const TARGET_BYTES_MAX: usize = 16 << 10;
/// A shorter interval is raised to this one, as in Consul.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(10);
/// The same for `DeregisterCriticalServiceAfter`: a new check needs time for its first result.
const DEREGISTER_AFTER_MIN: Duration = Duration::from_secs(60);

pub(super) fn truncated(mut text: String) -> String {
    let end = (0..=OUTPUT_BYTES_MAX).rev().find(|end| text.is_char_boundary(*end));
    text.truncate(end.unwrap_or(0));
    text
}

fn require(text: String, what: &str) -> Checked<String> {
    if text.is_empty() { Err(bad(format!("Missing {what}"))) } else { Ok(text) }
}

fn port(fields: &Fields) -> Checked<u64> {
    Some(fields.number("Port")?)
        .filter(|it| *it <= u16::MAX.into())
        .ok_or_else(|| bad("Invalid port"))
}

pub(super) fn node(fields: &Fields, meta: &str) -> Checked<Node> {
    let id = fields.name(&["ID"])?;
    if !id.is_empty() && Uuid::parse(&id).is_none() {
        return Err(bad("Bad node ID: it must be a UUID"));
    }
    Ok(Node {
        name: require(fields.name(&["Node"])?, "node name")?,
        id,
        address: fields.name(&["Address"])?,
        tagged_addresses: fields.meta("TaggedAddresses")?,
        meta: fields.meta(meta)?,
    })
}

/// `is_whole`: it is to be stored, and not only named.
pub(super) fn service(fields: &Fields, node: &str, is_whole: bool) -> Checked<Service> {
    fields.refuse(&["Kind", "Proxy", "Connect"], "the service mesh")?;
    fields.refuse(&["Namespace", "Partition"], "namespaces and partitions")?;
    let name = fields.name(&["Name", "Service"])?;
    let weights = fields.object("Weights")?;
    let weights = if weights.is_empty() {
        [1, 1]
    } else {
        [weights.number("Passing")?, weights.number("Warning")?]
    };
    let endpoint = |value: &_, name: &str| {
        Fields::of(value, name)
            .and_then(|it| Ok(Endpoint { address: it.name(&["Address"])?, port: port(&it)? }))
    };
    let service = Service {
        node: node.into(),
        name: if is_whole { require(name, "service name")? } else { name },
        id: require(fields.name(&["ID", "Name", "Service"])?, "service ID")?,
        tags: fields.texts("Tags")?,
        address: fields.name(&["Address"])?,
        port: port(fields)?,
        tagged_addresses: fields.map("TaggedAddresses", endpoint)?,
        meta: fields.meta("Meta")?,
        weight_passing: weights[0],
        weight_warning: weights[1],
        enable_tag_override: fields.flag("EnableTagOverride")?,
    };
    let names = service.tags.iter().chain(service.tagged_addresses.keys());
    match () {
        () if weights[0] == 0 || weights.iter().any(|it| *it > u16::MAX.into()) => {
            Err(bad("Invalid Weights: Passing must be 1 to 65535, and Warning 0 to 65535"))
        }
        () if ["0.0.0.0", "::", "[::]"].contains(&service.address.as_str()) => {
            Err(bad("Invalid service address"))
        }
        () if names.map(|it| it.len() + size_of::<String>()).sum::<usize>() > TAG_BYTES_MAX => {
            Err(bad(format!("The tags of a service can take at most {TAG_BYTES_MAX} bytes")))
        }
        () => Ok(service),
    }
}

pub(super) fn status(text: &str) -> Checked<Health> {
    Health::named(text).ok_or_else(|| bad(format!("Invalid check status: '{text}'")))
}

/// What all checks have. A check starts as critical unless it says otherwise.
fn check(fields: &Fields, node: String, id: String) -> Checked<Check> {
    let service_id = fields.name(&["ServiceID"])?;
    let is_reserved = id == NODE_MAINTENANCE
        || id.strip_prefix(SERVICE_MAINTENANCE).is_some_and(|of| of != service_id);
    if is_reserved && !service_id.is_empty() {
        return Err(bad(format!("The check ID {id:?} is reserved for maintenance")));
    }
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

/// A check that is given to the catalog. Nothing runs it.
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
    // Indenting deeply nested JSON would multiply its size.
    if definition.len() > TARGET_BYTES_MAX || definition.matches(['[', '{']).count() > 32 {
        return Err(bad(format!(
            "The definition of a check can have at most {TARGET_BYTES_MAX} bytes and 32 brackets"
        )));
    }
    let id = require(fields.name(&["CheckID", "Name"])?, "check ID")?;
    let monitor = Monitor::Client { kind: fields.name(&["Type"])?, definition };
    Ok(Check { output: truncated(fields.text("Output")?), monitor, ..check(fields, named, id)? })
}

/// A check that is given to the agent of `host`.
pub(super) fn agent_check(fields: &Fields, host: &Host, id: String) -> Checked<Check> {
    if ["Args", "ScriptArgs", "Script", "Shell", "DockerContainerID"]
        .iter()
        .any(|name| fields.is_set(name))
    {
        return Err(Reply::error(
            403,
            "Script and Docker checks are refused: they would run on the servers",
        ));
    }
    fields.refuse(
        &["AliasNode", "AliasService", "H2PING", "UDP", "OSService"],
        "this kind of check",
    )?;
    let ttl = fields.duration("TTL")?;
    let interval = fields.duration("Interval")?;
    let monitor = match target(fields)? {
        None if !ttl.is_zero() && interval.is_zero() => Monitor::Ttl(millis(ttl)),
        Some(target) if ttl.is_zero() && !interval.is_zero() => {
            Monitor::Probe(probe(fields, target, interval, host)?.into())
        }
        _ => {
            return Err(bad(
                "Invalid check: it needs a TTL, or else an Interval and one of HTTP, TCP and GRPC",
            ));
        }
    };
    let after = Some(fields.duration("DeregisterCriticalServiceAfter")?).filter(|it| !it.is_zero());
    let deregister_after_ms = after.map_or(0, |it| millis(it.max(DEREGISTER_AFTER_MIN)));
    Ok(Check { monitor, deregister_after_ms, ..check(fields, host.name.clone(), id)? })
}

fn target(fields: &Fields) -> Checked<Option<ProbeTarget>> {
    let bytes: usize =
        ["HTTP", "Header", "Body"].iter().map(|name| fields.get(name).to_string().len()).sum();
    if bytes > TARGET_BYTES_MAX {
        return Err(bad(format!(
            "The URL, headers and body of a check can have at most {TARGET_BYTES_MAX} bytes"
        )));
    }
    Ok(Some(match ["HTTP", "TCP", "GRPC"].map(|name| fields.is_set(name)) {
        [true, false, false] => ProbeTarget::Http {
            url: fields.text("HTTP")?,
            method: fields.name(&["Method"])?,
            headers: fields.map("Header", texts_of)?,
            body: fields.text("Body")?,
        },
        [false, true, false] => ProbeTarget::Tcp {
            address: fields.name(&["TCP"])?,
            uses_tls: fields.flag("TCPUseTLS")?,
        },
        [false, false, true] => ProbeTarget::Grpc {
            address: fields.name(&["GRPC"])?,
            uses_tls: fields.flag("GRPCUseTLS")?,
        },
        [false, false, false] => return Ok(None),
        _ => return Err(bad("Invalid check: it can have only one of HTTP, TCP and GRPC")),
    }))
}

fn probe(fields: &Fields, target: ProbeTarget, interval: Duration, host: &Host) -> Checked<Probe> {
    let output_bytes = Some(fields.number("OutputMaxSize")?).filter(|it| *it > 0);
    Ok(Probe {
        target,
        interval_ms: millis(interval.max(INTERVAL_MIN)),
        timeout_ms: millis(
            Some(fields.duration("Timeout")?).filter(|it| !it.is_zero()).unwrap_or(TIMEOUT),
        ),
        skips_verification: fields.flag("TLSSkipVerify")?,
        server_name: fields.name(&["TLSServerName"])?,
        successes_before_passing: fields.number("SuccessBeforePassing")?,
        failures_before_warning: fields.number("FailuresBeforeWarning")?,
        failures_before_critical: fields.number("FailuresBeforeCritical")?,
        output_bytes_max: output_bytes.unwrap_or(u64::MAX).min(OUTPUT_BYTES_MAX as u64),
        author: host.address,
        is_author_local: host.is_local,
    })
}
