//! Browses Consul keys by folder, and shows a single key and the session that holds its lock.

use super::page::{first_in, label, read, text_in};
use crate::frontend::dashboard::views::request::{Rejection, ViewRequest};
use base64::prelude::{BASE64_STANDARD, Engine};
use consul::{Read, Row, Uuid};
use http::StatusCode;
use serde_json::{Value, json};
use std::sync::Arc;

const ENTRIES_IN_PAGE: usize = 50;

/// Returns a page of the keys that start with `prefix`. Keys with another slash after the prefix
/// are grouped into folders.
pub(crate) async fn list(request: &ViewRequest<'_>) -> Result<Value, Rejection> {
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

/// Returns the key `key` and its value, or `null` if it does not exist.
pub(crate) async fn key(request: &ViewRequest<'_>) -> Result<Value, Rejection> {
    let response = read(request, Read::Pair(text_in(request, "key")?)).await?;
    let found = response.rows.iter().find_map(|row| Some((row, row.pair()?)));
    // Encode the numbers as strings, because JavaScript would round them.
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

/// Returns session `id`, or `null` if it has ended or the caller may not read it.
pub(crate) async fn session(request: &ViewRequest<'_>) -> Result<Value, Rejection> {
    let id = Uuid::parse(request.text("id"));
    let id =
        id.ok_or_else(|| (StatusCode::BAD_REQUEST, "id is not a valid session ID".to_owned()))?;
    let response = read(request, Read::Session(id)).await?;
    Ok(response.rows.iter().find_map(|row| row.session()).map_or(
        Value::Null,
        |it| json!({ "name": label(&it.name), "node": label(&it.node), "ttl_ms": it.ttl_ms }),
    ))
}

/// Returns the key up to and including the first slash at or after offset `depth`.
fn folder_of(row: &Row, depth: usize) -> Option<&str> {
    let key = row.pair_key();
    key.get(..=depth + key.get(depth..)?.find('/')?)
}

/// Converts a list entry to JSON. `rows` is either a single key or all keys in one folder.
fn entry_json(rows: &[Arc<Row>], depth: usize) -> Option<Value> {
    let row = rows.first()?;
    Some(match folder_of(row, depth) {
        Some(folder) => json!({ "key": folder, "count": rows.len() }),
        None => json!({ "key": row.pair_key(), "is_locked": row.pair()?.session.is_some() }),
    })
}
