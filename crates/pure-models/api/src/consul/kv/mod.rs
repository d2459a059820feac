//! The `/v1/kv` and `/v1/txn` endpoints.
//!
//! The `session` module implements events and the sessions used to lock keys.

pub(super) mod session;

use super::call::Call;
use super::input::{Fields, Request, all_or_nothing, checked_key, items_of};
use super::reply::{Checked, JsonWriter, Reply, bad};
use super::{definition, format as shape};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::limits::TXN_OPS;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use consul::{Action, Failure, Op, Read, Rejection, Response, Row, Target, Uuid, Value, Verb};
use serde_json::{Value as Json, json};

/// The transaction verbs. The first five also apply to nodes, services and checks.
const VERBS: [(&str, Verb); 13] = [
    ("set", Verb::Set),
    ("cas", Verb::Cas),
    ("get", Verb::Get),
    ("delete", Verb::Delete),
    ("delete-cas", Verb::DeleteCas),
    ("lock", Verb::Lock),
    ("unlock", Verb::Unlock),
    ("get-or-empty", Verb::GetOrEmpty),
    ("get-tree", Verb::GetTree),
    ("check-index", Verb::CheckIndex),
    ("check-session", Verb::CheckSession),
    ("check-not-exists", Verb::CheckNotExists),
    ("delete-tree", Verb::DeleteTree),
];

/// The typical size of a pair's JSON, excluding its key and value, rounded up.
const PAIR_JSON_BYTES: usize = 112;

/// Writes a pair as JSON. This is the most common response, so it avoids allocations.
fn write_pair(out: &mut JsonWriter, row: &Row) {
    let Some(pair) = row.pair() else { return out.raw("null") };
    out.raw(r#"{"LockIndex":"#);
    out.value(&pair.lock_index);
    out.raw(r#","Key":"#);
    out.value(&row.pair_key());
    out.raw(r#","Flags":"#);
    out.value(&pair.flags);
    out.raw(r#","Value":"#);
    if pair.value.is_empty() {
        out.raw("null");
    } else {
        out.base64(&pair.value);
    }
    if let Some(id) = pair.session {
        out.raw(r#","Session":"#);
        out.value(&format_args!("{id}"));
    }
    out.raw(r#","CreateIndex":"#);
    out.value(&row.created.0);
    out.raw(r#","ModifyIndex":"#);
    out.value(&row.modified.0);
    out.raw("}");
}

fn pairs(rows: &[Arc<Row>]) -> Reply {
    let bytes =
        |row: &Arc<Row>| Some(PAIR_JSON_BYTES + row.key.len() + row.pair()?.value.len() / 3 * 4);
    Reply::written(|out| {
        out.reserve(rows.iter().filter_map(bytes).sum());
        out.list(rows.iter().filter(|row| row.pair().is_some()), |out, row| write_pair(out, row));
    })
}

fn key_of(name: &str, may_be_empty: bool) -> Checked<String> {
    if name.is_empty() && !may_be_empty { Err(bad("Missing key name")) } else { checked_key(name) }
}

/// Parses a session ID. A malformed ID is treated as a session that does not exist.
fn session_named(text: &str) -> Option<Uuid> {
    (!text.is_empty()).then(|| Uuid::parse(text).unwrap_or_default())
}

pub(super) fn get(request: &Request) -> Checked<Call> {
    let params = &request.params;
    let wants_keys = params.has("keys");
    let is_list = params.has("keys") || params.has("recurse");
    let key = key_of(request.name, is_list)?;
    let is_raw = params.has("raw") && !is_list;
    let separator = params.get("separator").or(params.get("seperator")).map(String::from);
    let read = if wants_keys {
        Read::Keys(key.clone())
    } else if is_list {
        Read::Pairs(key.clone())
    } else {
        Read::Pair(key.clone())
    };
    request.read(read, move |response| match response.rows.first().and_then(|row| row.pair()) {
        None if !(wants_keys && key.is_empty()) => Reply::error(404, ""),
        Some(pair) if is_raw => {
            Reply::text(&pair.value[..]).with_header("content-security-policy", "sandbox")
        }
        _ if wants_keys => keys(&response.rows, key.len(), separator.as_deref()),
        _ => pairs(&response.rows),
    })
}

/// Lists the keys, truncating each after the first separator that follows the prefix.
fn keys(rows: &[Arc<Row>], prefix_bytes: usize, separator: Option<&str>) -> Reply {
    let end = |key: &str| {
        Some(prefix_bytes + key.get(prefix_bytes..)?.find(separator?)? + separator?.len())
    };
    let keys = rows.iter().map(|row| row.pair_key());
    let mut keys: Vec<&str> =
        keys.map(|key| end(key).and_then(|end| key.get(..end)).unwrap_or(key)).collect();
    keys.dedup();
    Reply::list(keys)
}

fn only_one_of(request: &Request, names: &[&'static str]) -> Checked<()> {
    let given: Vec<&str> = names.iter().copied().filter(|name| request.params.has(name)).collect();
    if given.len() > 1 {
        Err(bad(format!("Conflicting flags: {}", given.join(", "))))
    } else {
        Ok(())
    }
}

pub(super) fn put(request: &Request) -> Checked<Call> {
    let params = &request.params;
    let key = key_of(request.name, false)?;
    only_one_of(request, &["cas", "acquire", "release"])?;
    let verbs = [("cas", Verb::Cas), ("acquire", Verb::Lock), ("release", Verb::Unlock)];
    let verb =
        verbs.into_iter().find(|(name, _)| params.has(name)).map_or(Verb::Set, |(_, verb)| verb);
    let session = params.get("acquire").or(params.get("release")).and_then(session_named);
    if matches!(verb, Verb::Lock | Verb::Unlock) && session.is_none() {
        return Err(bad("Missing session"));
    }
    let target = Target::Pair {
        key,
        value: request.body.clone(),
        flags: params.number("flags")?.unwrap_or(0),
        session,
    };
    write(request, Op { verb, index: params.number("cas")?.unwrap_or(0), target })
}

pub(super) fn delete(request: &Request) -> Checked<Call> {
    only_one_of(request, &["recurse", "cas"])?;
    let is_tree = request.params.has("recurse");
    let index = request.params.number("cas")?;
    let verb =
        index.map_or(if is_tree { Verb::DeleteTree } else { Verb::Delete }, |_| Verb::DeleteCas);
    let target = Target::Pair {
        key: key_of(request.name, is_tree)?,
        value: Bytes::new(),
        flags: 0,
        session: None,
    };
    write(request, Op { verb, index: index.unwrap_or(0), target })
}

fn write(request: &Request, op: Op) -> Checked<Call> {
    let session = if let Target::Pair { session, .. } = &op.target {
        session.unwrap_or_default()
    } else {
        Uuid(0)
    };
    let render = move |response: &Response| match response.rejection() {
        None => Reply::json(&true.into()),
        Some(
            Rejection::Stale | Rejection::Locked | Rejection::LockDelay | Rejection::NotHolder,
        ) => Reply::json(&false.into()),
        Some(Rejection::UnknownSession) => {
            Reply::error(500, format!("invalid session \"{session}\""))
        }
        Some(why) => why.clone().into(),
    };
    Ok(Call::Write { command: request.command(all_or_nothing([op])), render: Box::new(render) })
}

pub(super) fn txn(request: &Request) -> Checked<Call> {
    if request.body.is_empty() {
        return Err(bad("Missing operations"));
    }
    let body = request.json()?;
    let items = items_of(body, "the body")?;
    if items.len() > TXN_OPS {
        return Err(Reply::error(
            413,
            format!("Transaction contains too many operations ({} > {TXN_OPS})", items.len()),
        ));
    }
    let ops = items
        .iter()
        .map(|item| op(&Fields::of(item, "an operation")?))
        .collect::<Checked<Vec<_>>>()?;
    let names: Vec<_> = ops.iter().map(describe).collect();
    let datacenter = request.context.settings.datacenter.clone();
    let render = Box::new(move |response: &Response| results(response, &names, &datacenter));
    Ok(if ops.iter().any(|op| op.verb.writes()) {
        Call::Write { command: request.command(Action::Txn { ops, wants_rows: true }), render }
    } else {
        Call::Read {
            query: request.query(Read::Txn(ops)),
            level: request.level()?,
            blocking: None,
            render,
        }
    })
}

fn op(item: &Fields) -> Checked<Op> {
    let kind = ["KV", "Node", "Service", "Check"].into_iter().find(|kind| item.is_set(kind));
    let kind =
        kind.ok_or_else(|| bad("Each operation must specify one of KV, Node, Service or Check"))?;
    let fields = item.object(kind)?;
    let name = fields.text("Verb")?;
    let known = if kind == "KV" { VERBS.len() } else { 5 };
    let verb = VERBS.iter().take(known).find(|(it, _)| *it == name).map(|(_, verb)| *verb);
    let verb = verb.ok_or_else(|| bad(format!("unknown {kind} verb {name:?}")))?;
    if kind == "KV" {
        let value = BASE64_STANDARD
            .decode(fields.text("Value")?)
            .map_err(|_| bad("Value must be base64"))?
            .into();
        let key = key_of(&fields.text("Key")?, matches!(verb, Verb::GetTree | Verb::DeleteTree))?;
        let flags = fields.number("Flags")?;
        let session = session_named(&fields.text("Session")?);
        return Ok(Op {
            verb,
            index: fields.number("Index")?,
            target: Target::Pair { key, value, flags, session },
        });
    }
    let row = fields.object(kind)?;
    let target = match kind {
        "Node" => Target::Node(definition::node(&row, "Meta")?.into()),
        "Service" => Target::Service(
            definition::service(&row, &fields.name(&["Node"])?, verb.stores())?.into(),
        ),
        _ => Target::Check(definition::catalog_check(&row, "")?.into()),
    };
    Ok(Op { verb, index: row.number("ModifyIndex")?, target })
}

/// Describes an operation for use in error messages.
fn describe(op: &Op) -> String {
    let verb = VERBS.iter().find(|(_, verb)| *verb == op.verb).map_or("", |(name, _)| name);
    match &op.target {
        Target::Pair { key, .. } => format!("{verb} key {key:?}"),
        Target::Node(node) => format!("{verb} node {:?}", node.name),
        Target::Service(service) => format!("{verb} service {:?}", service.id),
        Target::Check(check) => format!("{verb} check {:?}", check.id),
    }
}

fn results(response: &Response, names: &[String], datacenter: &str) -> Reply {
    let write_result = |out: &mut JsonWriter, row: &Arc<Row>| match &row.value {
        Value::Node(node) => {
            out.object([("Node", shape::indexed(row, shape::node(node, datacenter)))])
        }
        Value::Service(it) => out.object([("Service", shape::indexed(row, shape::service(it)))]),
        Value::Check(it) => out.object([("Check", shape::indexed(row, shape::check(it)))]),
        _ => {
            out.raw(r#"{"KV":"#);
            write_pair(out, row);
            out.raw("}");
        }
    };
    let error = |Failure { op, why }: &Failure| {
        let name = names.get(*op as usize).map_or("", String::as_str);
        let reply = Reply::from(why.clone());
        let text = match why {
            Rejection::Missing => "it doesn't exist".into(),
            _ => String::from_utf8_lossy(&reply.body),
        };
        json!({ "OpIndex": op, "What": format!("failed to {name}, {text}") })
    };
    match response.rejection() {
        Some(
            why @ (Rejection::UnknownToken
            | Rejection::NoSpace
            | Rejection::TooLarge
            | Rejection::TooCostly),
        ) => why.clone().into(),
        Some(_) => {
            let errors: Vec<Json> = response.failures.iter().map(error).collect();
            Reply::json(&json!({ "Results": null, "Errors": errors })).with_status(409)
        }
        None => {
            let reply = Reply::written(|out| {
                out.raw(r#"{"Results":"#);
                out.list(&response.rows, write_result);
                out.raw(r#","Errors":null}"#);
            });
            if reply.status == 200 { reply } else { Reply::without_results() }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Revision;

    #[test]
    fn the_json_of_large_pairs_is_written_into_a_buffer_that_never_grows() {
        let value = alloc::vec![0; 90_000].into();
        let pair = consul::Pair { value, flags: 0, lock_index: 0, session: None };
        let value = Value::Pair(pair);
        let row = Row { key: "kv/k".into(), created: Revision(1), modified: Revision(2), value };
        let body = pairs(&alloc::vec![Arc::new(row); 3]).body.to_vec();
        assert!(body.len() > 360_000);
        assert!(body.capacity() < body.len() + 3 * PAIR_JSON_BYTES);
    }
}
