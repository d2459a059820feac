//! The `/v1/session` and `/v1/event` endpoints.

use crate::consul::call::Call;
use crate::consul::format as shape;
use crate::consul::input::{Fields, Request, checked_name, millis};
use crate::consul::reply::{Checked, Reply, bad, not_supported};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::time::parse_duration;
use base64::prelude::{BASE64_STANDARD, Engine};
use consul::{Action, Event, NODE_CHECK, Read, Rejection, Response, Row, Session, Uuid};
use core::time::Duration;
use serde_json::{Value as Json, json};

const TTL_MAX: Duration = Duration::from_secs(24 * 3600);
const LOCK_DELAY: Duration = Duration::from_secs(15);
const LOCK_DELAY_MAX: Duration = Duration::from_secs(60);
const CHECKS_MAX: usize = 128;
const EVENT_BYTES_MAX: usize = 16 << 10;

fn entry(row: &Row) -> Option<Json> {
    let session = row.session()?;
    let service_checks: Vec<Json> =
        session.service_checks.iter().map(|id| json!({ "ID": id, "Namespace": "" })).collect();
    let entry = json!({
        "ID": session.id.to_string(),
        "Name": session.name,
        "Node": session.node,
        "LockDelay": session.lock_delay_ns,
        "Behavior": if session.deletes_keys { "delete" } else { "release" },
        "TTL": session.ttl_text,
        "NodeChecks": session.node_checks,
        "ServiceChecks": (!service_checks.is_empty()).then_some(service_checks),
    });
    Some(shape::indexed(row, entry))
}

fn entries(response: &Response) -> Reply {
    Reply::list(response.rows.iter().filter_map(|row| entry(row)))
}

/// Parses the session ID in the path. A malformed ID is treated as a session that does not exist.
fn id_in(request: &Request) -> Checked<Uuid> {
    Ok(Uuid::parse(&request.required_name("session")?).unwrap_or_default())
}

pub(in crate::consul) fn create(request: &Request) -> Checked<Call> {
    let fields = request.fields()?;
    let known = "Name Node Behavior Checks NodeChecks ServiceChecks LockDelay TTL ID CreateIndex \
        ModifyIndex Namespace Partition";
    fields.reject(&["Namespace", "Partition"], "namespaces and partitions")?;
    fields.reject_unknown(&Vec::from_iter(known.split(' ')), "the session")?;
    let context = request.context;
    let node = Some(fields.name(&["Node"])?)
        .filter(|it| !it.is_empty())
        .unwrap_or_else(|| context.node.clone());
    let deletes_keys = match fields.text("Behavior")?.as_str() {
        "" | "release" => false,
        "delete" => true,
        other => return Err(Reply::error(500, format!("Invalid Behavior setting '{other}'"))),
    };
    let (node_checks, service_checks) = checks(&fields)?;
    let ttl_text = fields.name(&["TTL"])?;
    let session = Session {
        id: Uuid((context.random)()),
        name: fields.name(&["Name"])?,
        node,
        node_checks,
        service_checks,
        lock_delay_ns: lock_delay(&fields)?.min(LOCK_DELAY_MAX).as_nanos() as u64,
        deletes_keys,
        ttl_ms: millis(ttl(&ttl_text, context.settings.session_ttl_min)?),
        ttl_text,
        timer: 0,
    };
    request.write(Action::CreateSession(session.into()), |response| {
        let id = response.rows.first().and_then(|row| row.session()).map(|it| it.id.to_string());
        Reply::json(&json!({ "ID": id }))
    })
}

/// Parses the node and service checks. As in Consul, a session depends on its agent's own check
/// unless it sets `NodeChecks`, and an empty `Checks` or `NodeChecks` cancels both lists.
fn checks(fields: &Fields) -> Checked<(Vec<String>, Vec<String>)> {
    let mut of_node = match fields.get("NodeChecks").is_null() {
        true => Vec::from([NODE_CHECK.into()]),
        false => fields.texts("NodeChecks")?,
    };
    let mut older = fields.texts("Checks")?;
    if of_node.is_empty() || older.is_empty() && !fields.get("Checks").is_null() {
        of_node.clear();
    } else if older != [NODE_CHECK] {
        older.retain(|it| !of_node.iter().take(CHECKS_MAX).any(|own| own == it));
        of_node.append(&mut older);
    }
    let objects = fields.objects("ServiceChecks")?;
    let of_services = objects.iter().map(|it| it.text("ID")).collect::<Checked<Vec<_>>>()?;
    of_node.iter().chain(&of_services).try_for_each(|id| checked_name(id).map(drop))?;
    if of_node.len() + of_services.len() > CHECKS_MAX {
        return Err(bad(format!("A session can have at most {CHECKS_MAX} checks")));
    }
    Ok((of_node, of_services))
}

/// Parses the lock delay. As in Consul, a value below 1000 is in seconds instead of nanoseconds.
fn lock_delay(fields: &Fields) -> Checked<Duration> {
    match fields.get("LockDelay") {
        Json::Null => return Ok(LOCK_DELAY),
        value if value == "" => return Err(bad("LockDelay must not be empty")),
        _ => {}
    }
    let delay = fields.duration("LockDelay")?;
    let is_short = delay < Duration::from_micros(1);
    Ok(if is_short { Duration::from_secs(delay.subsec_nanos().into()) } else { delay })
}

/// Parses a session TTL. Patroni depends on the beginning of the error message.
fn ttl(text: &str, least: Duration) -> Checked<Duration> {
    let ttl = if text.is_empty() { Some(Duration::ZERO) } else { parse_duration(text) };
    ttl.filter(|it| it.is_zero() || (least..=TTL_MAX).contains(it)).ok_or_else(|| {
        Reply::error(
            500,
            format!("Invalid Session TTL '{text}', must be between [{least:?}=24h0m0s]"),
        )
    })
}

pub(in crate::consul) fn destroy(request: &Request) -> Checked<Call> {
    request.write_and_confirm(Action::DestroySession(id_in(request)?))
}

pub(in crate::consul) fn renew(request: &Request) -> Checked<Call> {
    let not_found =
        Reply::error(404, format!("Session id '{}' not found", request.required_name("session")?));
    let render = move |response: &Response| match response.rejection() {
        None if !response.rows.is_empty() => entries(response),
        None | Some(Rejection::Missing) => not_found.clone(),
        Some(why) => why.clone().into(),
    };
    Ok(Call::Renew {
        lookup: request.query(Read::SessionToRenew(id_in(request)?)),
        otherwise: None,
        render: Box::new(render),
    })
}

pub(in crate::consul) fn info(request: &Request) -> Checked<Call> {
    request.read(Read::Session(id_in(request)?), entries)
}

pub(in crate::consul) fn of_node(request: &Request) -> Checked<Call> {
    request.read(Read::Sessions(Some(request.required_name("node name")?)), entries)
}

pub(in crate::consul) fn list(request: &Request) -> Checked<Call> {
    request.read(Read::Sessions(None), entries)
}

fn event_entry(row: &Row) -> Option<Json> {
    let Event { id, name, payload } = row.event()?;
    Some(json!({
        "ID": id.to_string(), "Name": name, "Payload": (!payload.is_empty()).then(|| BASE64_STANDARD.encode(payload)),
        "NodeFilter": "", "ServiceFilter": "", "TagFilter": "", "Version": 1, "LTime": row.created.0,
    }))
}

pub(in crate::consul) fn fire(request: &Request) -> Checked<Call> {
    if ["node", "service", "tag"].into_iter().any(|name| request.params.get(name).is_some()) {
        return Err(not_supported("event filters: every agent receives every event"));
    }
    if request.body.len() > EVENT_BYTES_MAX {
        return Err(Reply::error(
            413,
            format!("Event payload too large, max size: {EVENT_BYTES_MAX} bytes"),
        ));
    }
    let event = Event {
        id: Uuid((request.context.random)()),
        name: request.required_name("name")?,
        payload: request.body.clone(),
    };
    request.write(Action::Fire(event.into()), |response| {
        Reply::json(&response.rows.first().and_then(|row| event_entry(row)).into())
    })
}

/// Lists events. The index of this endpoint is a hash of the last event ID rather than a counter,
/// which Go watches use to find their position in the list.
pub(in crate::consul) fn events(request: &Request) -> Checked<Call> {
    let name = request.params.get("name").map(String::from);
    request.read(Read::Events, move |response| {
        let wanted = || {
            response.rows.iter().filter(|row| {
                row.event().is_some_and(|it| name.as_ref().is_none_or(|name| it.name == *name))
            })
        };
        let last = wanted().next_back().and_then(|row| row.event());
        let tag = last.map_or(1, |it| (it.id.0 >> 64) as u64 ^ it.id.0 as u64);
        Reply { tag: Some(tag), ..Reply::list(wanted().filter_map(|row| event_entry(row))) }
    })
}
