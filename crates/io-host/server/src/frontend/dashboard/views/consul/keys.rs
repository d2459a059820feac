//! Consul's keys by folder, one key, and the session that holds its lock.

use super::page::{first_in, label, read, text_in};
use crate::frontend::dashboard::views::request::{Refusal, ViewRequest};
use base64::prelude::{BASE64_STANDARD, Engine};
use consul::{Read, Row, Uuid};
use http::StatusCode;
use serde_json::{Value, json};
use std::sync::Arc;

const ENTRIES_IN_PAGE: usize = 50;

/// A page of the keys that begin with `prefix`. Those that have a further slash are counted by folder.
pub(crate) async fn list(request: &ViewRequest<'_>) -> Result<Value, Refusal> {
    let prefix = text_in(request, "prefix")?;
    let depth = prefix.len();
    let response = read(request, Read::Keys(prefix)).await?;
    let entries = response.rows.chunk_by(|one, next| {
        folder_of(one, depth).is_some_and(|folder| next.pair_key().starts_with(folder))
    });
    let total = entries.clone().count();
    let first = first_in(request, total, ENTRIES_IN_PAGE);
    let page = entries.skip(first).take(ENTRIES_IN_PAGE).filter_map(|rows| entry_json(rows, depth));
    Ok(json!({
        "total": total,
        "first": first,
        "page_length": ENTRIES_IN_PAGE,
        "key_count": response.rows.len(),
        "entries": Value::from_iter(page),
        "is_filtered": response.is_filtered,
    }))
}

/// The key `key` with its value; `null` if there is none.
pub(crate) async fn key(request: &ViewRequest<'_>) -> Result<Value, Refusal> {
    let response = read(request, Read::Pair(text_in(request, "key")?)).await?;
    let found = response.rows.iter().find_map(|row| Some((row, row.pair()?)));
    // The numbers are text, because JavaScript would round them.
    Ok(found.map_or(Value::Null, |(row, pair)| {
        json!({
            "value": BASE64_STANDARD.encode(&pair.value),
            "flags": pair.flags.to_string(),
            "create_index": row.created.0.to_string(),
            "modify_index": row.modified.0.to_string(),
            "lock_index": pair.lock_index.to_string(),
            "session": pair.session.map(|it| it.to_string()),
        })
    }))
}

/// The session `id`; `null` if it has ended or is hidden.
pub(crate) async fn session(request: &ViewRequest<'_>) -> Result<Value, Refusal> {
    let id = Uuid::parse(request.text("id"));
    let id = id.ok_or_else(|| (StatusCode::BAD_REQUEST, "id is not a session id".to_owned()))?;
    let response = read(request, Read::Session(id)).await?;
    Ok(response.rows.iter().find_map(|row| row.session()).map_or(
        Value::Null,
        |it| json!({ "name": label(&it.name), "node": label(&it.node), "ttl_ms": it.ttl_ms }),
    ))
}

/// The key up to and with its first slash from `depth` on.
fn folder_of(row: &Row, depth: usize) -> Option<&str> {
    let key = row.pair_key();
    key.get(..=depth + key.get(depth..)?.find('/')?)
}

/// The rows are one key, or all keys of a folder.
fn entry_json(rows: &[Arc<Row>], depth: usize) -> Option<Value> {
    let row = rows.first()?;
    Some(match folder_of(row, depth) {
        Some(folder) => json!({ "key": folder, "count": rows.len() }),
        None => json!({ "key": row.pair_key(), "is_locked": row.pair()?.session.is_some() }),
    })
}
