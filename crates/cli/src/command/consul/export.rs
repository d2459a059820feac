//! Parses the JSON output of `consul kv export`.

use crate::failure::Failure;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Deserializer};
use std::fs::File;
use std::io::{BufReader, Read};
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

/// Number of bytes to scan for the first non-whitespace character of a file.
const SNIFF_BYTES: u64 = 1 << 10;

/// A key-value pair in an export.
#[derive(Deserialize, Debug)]
pub(super) struct Pair {
    pub(super) key: String,
    #[serde(default)]
    pub(super) flags: u64,
    #[serde(deserialize_with = "base64")]
    pub(super) value: Vec<u8>,
    #[serde(default)]
    namespace: String,
    #[serde(default)]
    partition: String,
}

/// Returns true if `path` looks like a Consul export: either a file that starts with a JSON array,
/// or a pipe, since no other import source can be a pipe.
pub(super) fn is_export(path: &Path) -> bool {
    if path.as_os_str() == "-" || path.metadata().is_ok_and(|it| it.file_type().is_fifo()) {
        return true;
    }
    let mut start = Vec::new();
    let read = File::open(path).and_then(|file| file.take(SNIFF_BYTES).read_to_end(&mut start));
    read.is_ok() && start.trim_ascii_start().starts_with(b"[")
}

/// Reads an export and returns its pairs sorted by key. `-` reads from stdin.
pub(super) fn read(path: &Path) -> Result<Vec<Pair>, Failure> {
    let name = path.display();
    let source: Box<dyn Read> = match path.as_os_str() == "-" {
        true => Box::new(std::io::stdin()),
        false => {
            Box::new(File::open(path).map_err(|why| Failure::io(&format!("read {name}"), &why))?)
        }
    };
    parse(BufReader::new(source)).map_err(|why| {
        Failure::input(format!(
            "nothing was imported, because {name} is not a valid Consul export: {why}"
        ))
    })
}

fn parse(source: impl Read) -> Result<Vec<Pair>, String> {
    let mut pairs: Vec<Pair> = serde_json::from_reader(source).map_err(|why| why.to_string())?;
    pairs.sort_by(|one, other| one.key.cmp(&other.key));
    let mut previous = None;
    for Pair { key, namespace, partition, .. } in &pairs {
        if key.is_empty() {
            return Err("a key is empty".into());
        }
        if previous.replace(key) == Some(key) {
            return Err(format!("key {key:?} appears twice"));
        }
        if [namespace, partition].iter().any(|it| !matches!(it.as_str(), "" | "default")) {
            return Err(format!(
                "key {key:?} has a namespace or partition, which Trimaran does not support"
            ));
        }
    }
    Ok(pairs)
}

/// Deserializes bytes in Go's JSON encoding: a base64 string, or `null` if empty.
pub(super) fn base64<'de, D: Deserializer<'de>>(source: D) -> Result<Vec<u8>, D::Error> {
    let text = Option::<String>::deserialize(source)?.unwrap_or_default();
    let invalid = |why| serde::de::Error::custom(format!("a value is not base64 ({why})"));
    BASE64_STANDARD.decode(text).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn invalid_export_is_rejected() {
        for (text, part) in [
            (r#"[{"key":"a","value":""}"#, "EOF"),
            (r#"[{"key":"a"}]"#, "missing field `value`"),
            (r#"[{"key":"a","value":"?"}]"#, "not base64"),
            (r#"[{"key":"a","value":"","flags":18446744073709551616}]"#, "expected u64"),
            (r#"[{"key":"","value":""}]"#, "is empty"),
            (r#"[{"key":"a","value":""},{"key":"b","value":""},{"key":"a","value":""}]"#, "twice"),
            (r#"[{"key":"a","value":"","namespace":"team"}]"#, "namespace"),
        ] {
            let error = parse(text.as_bytes()).err().unwrap_or_default();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
