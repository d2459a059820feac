//! Imports a Consul export into a running cluster. It compares the export with the cluster, writes
//! the keys that differ, and verifies the result.

use super::api::{Api, escaped};
use super::export::{self, Pair};
use crate::args::{ImportArgs, RestoreArgs};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{note, write};
use base64::prelude::{BASE64_STANDARD, Engine};
use diagnosis::text::size::counted;
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::Path;
use std::time::{Duration, Instant};

/// Transaction size limits, chosen so that the JSON request stays below the default limit of 512
/// KiB.
const BATCH_KEYS_MAX: usize = 64;
const BATCH_BYTES_MAX: usize = 256 << 10;

/// Maximum number of keys to list in an error message.
const LISTED_MAX: usize = 5;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// An exported key that is missing from the cluster or has a different value or flags.
struct Difference<'a> {
    pair: &'a Pair,
    /// The key's `ModifyIndex` in the cluster, or 0 if it is missing.
    index: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TxnResponse {
    results: Vec<TxnResult>,
}

#[derive(Deserialize)]
struct TxnResult {
    #[serde(rename = "KV")]
    entry: Entry,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct Entry {
    flags: u64,
    #[serde(deserialize_with = "export::base64")]
    value: Vec<u8>,
    modify_index: u64,
}

/// Returns the import source if it is a Consul export. Fails if any flags only apply to the other
/// kind of source.
pub(in crate::command) fn source(args: &ImportArgs) -> Result<Option<&Path>, Failure> {
    let RestoreArgs { words, data_dir, name, initial_cluster, .. } = &args.restore;
    let path = match words.as_slice() {
        [path] => Some(Path::new(path)).filter(|it| export::is_export(it)),
        _ => None,
    };
    match path {
        Some(_) if data_dir.is_some() || name.is_some() || initial_cluster.is_some() => {
            Err(Failure::arguments(
                "a Consul export is imported into a running cluster and does not create a \
                 member\n  \
                 try: use --endpoints HOST:PORT instead of --data-dir, --name and \
                 --initial-cluster",
            ))
        }
        None if args.overwrite || args.token.token.is_some() => Err(Failure::arguments(
            "--overwrite and --token only apply if FILE is the output of `consul kv export`",
        )),
        path => Ok(path),
    }
}

pub(in crate::command) async fn run(
    path: &Path,
    args: &ImportArgs,
    context: &ClientContext,
) -> Result<(), Failure> {
    let api = &mut Api::new(context, &args.token)?;
    let pairs = export::read(path)?;
    let differences = compare(api, &pairs, "comparing").await?;
    let existing: Vec<_> = differences.iter().filter(|it| it.index != 0).collect();
    if !existing.is_empty() && !args.overwrite {
        return Err(Failure::error(format!(
            "nothing was imported, because the cluster already has different values or flags \
             for {}\n  \
             try: use --overwrite to replace them",
            listed(&existing)
        )));
    }
    let mut progress = progress("writing", differences.len());
    for batch in batches(&differences, |it| it.pair.key.len() + it.pair.value.len()) {
        store(api, batch).await.map_err(|failure| interrupted(batch, &failure))?;
        progress(batch.len());
    }
    let left = compare(api, &pairs, "verifying").await?;
    if !left.is_empty() {
        return Err(Failure::error(format!(
            "verification failed: the cluster has different values or flags for {}; another \
             client may be writing to them",
            listed(&left.iter().collect::<Vec<_>>())
        )));
    }
    let all = pairs.len();
    let replaced = existing.len();
    let new = differences.len() - replaced;
    let equal = all - differences.len();
    write(format!(
        "Imported and verified {}: {new} new, {replaced} replaced, {equal} unchanged\n",
        counted(all, "Consul key")
    ))
}

async fn compare<'a>(
    api: &mut Api<'_>,
    pairs: &'a [Pair],
    stage: &'static str,
) -> Result<Vec<Difference<'a>>, Failure> {
    let mut differences = Vec::new();
    let mut progress = progress(stage, pairs.len());
    for batch in batches(pairs, |it| it.key.len() + it.value.len()) {
        let reads =
            batch.iter().map(|it| json!({ "KV": { "Verb": "get-or-empty", "Key": it.key } }));
        let TxnResponse { results } =
            api.query("/v1/txn?consistent", Value::from_iter(reads).to_string()).await?;
        if results.len() != batch.len() {
            return Err(Failure::error(
                "this token does not have permission to read some of the exported keys",
            ));
        }
        for (pair, TxnResult { entry }) in batch.iter().zip(results) {
            let index = entry.modify_index;
            if index == 0 || (entry.flags, &entry.value) != (pair.flags, &pair.value) {
                differences.push(Difference { pair, index });
            }
        }
        progress(batch.len());
    }
    Ok(differences)
}

/// Writes a batch atomically. Fails if another client has modified any of its keys since the
/// comparison.
async fn store(api: &mut Api<'_>, batch: &[Difference<'_>]) -> Result<(), Failure> {
    // Write a large value directly, because its base64 encoding would exceed the transaction size
    // limit.
    if let [Difference { pair: Pair { key, flags, value, .. }, index }] = batch
        && value.len() > BATCH_BYTES_MAX
    {
        let path = format!("/v1/kv/{}?flags={flags}&cas={index}", escaped(key));
        let is_done = api.put(&path, value.clone()).await?.trim_ascii() == b"true";
        return is_done
            .then_some(())
            .ok_or_else(|| Failure::error("the key was modified by another client"));
    }
    let writes = batch.iter().map(|Difference { pair, index }| {
        let value = BASE64_STANDARD.encode(&pair.value);
        json!({ "KV": { "Verb": "cas", "Key": pair.key, "Value": value, "Flags": pair.flags, "Index": index } })
    });
    api.put("/v1/txn", Value::from_iter(writes).to_string()).await.map(drop)
}

fn interrupted(batch: &[Difference<'_>], failure: &Failure) -> Failure {
    let first = batch.first().map(|it| it.pair.key.as_str()).unwrap_or_default();
    let state = "earlier keys were written and will be skipped if you rerun the import";
    let text = format!("the import stopped at key {first:?} ({state}): {}", failure.text());
    Failure::ended(failure.code, text)
}

/// Splits items into transaction-sized batches. An item that exceeds the size limit gets its own
/// batch.
fn batches<T>(mut items: &[T], bytes: fn(&T) -> usize) -> impl Iterator<Item = &[T]> {
    std::iter::from_fn(move || {
        let mut sum = 0;
        let fitting = items.iter().take(BATCH_KEYS_MAX).take_while(|it| {
            sum += bytes(it);
            sum <= BATCH_BYTES_MAX
        });
        let (batch, rest) = items.split_at_checked(fitting.count().max(1))?;
        items = rest;
        Some(batch)
    })
}

fn listed(differences: &[&Difference<'_>]) -> String {
    let keys = differences.iter().take(LISTED_MAX).map(|it| format!("{:?}", it.pair.key));
    let keys = keys.collect::<Vec<_>>().join(", ");
    match differences.len().saturating_sub(LISTED_MAX) {
        0 => keys,
        more => format!("{keys} and {more} more keys"),
    }
}

/// Returns a callback that takes the number of newly processed keys, and prints progress once per
/// second.
fn progress(stage: &'static str, total: usize) -> impl FnMut(usize) {
    let mut done = 0;
    let mut reported_at = Instant::now();
    move |count| {
        done += count;
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            note!("{stage}: {done} of {total} keys");
            reported_at = Instant::now();
        }
    }
}
