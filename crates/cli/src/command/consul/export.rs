//! Parses the JSON output of `consul kv export`.

use crate::failure::Failure;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

/// Number of bytes to scan for the first non-whitespace character of a file.
const SNIFF_BYTES: u64 = 1 << 10;

/// A key-value pair in an export.
#[derive(Deserialize, Debug)]
#[serde(try_from = "Map<String, Value>")]
pub(super) struct Pair {
    pub(super) key: String,
    pub(super) flags: u64,
    pub(super) value: Vec<u8>,
}

impl TryFrom<Map<String, Value>> for Pair {
    type Error = String;

    /// As in Go, field names ignore case, and a field that is missing or `null` is empty.
    fn try_from(written: Map<String, Value>) -> Result<Self, String> {
        let mut fields = Map::new();
        for (name, value) in written.into_iter().filter(|(_, value)| !value.is_null()) {
            if fields.insert(name.to_ascii_lowercase(), value).is_some() {
                return Err(format!("field {name:?} appears twice"));
            }
        }
        let key: String = take(&mut fields, "key")?;
        if key.is_empty() {
            return Err("a key is empty".into());
        }
        for name in ["namespace", "partition"] {
            if !matches!(take::<String>(&mut fields, name)?.as_str(), "" | "default") {
                return Err(format!("key {key:?} has a {name}, which Trimaran does not support"));
            }
        }
        let flags = take(&mut fields, "flags")?;
        let value = fields.remove("value");
        // A misspelt field must not empty a key.
        if value.is_none() && fields.iter().any(|(name, it)| it.is_string() && name != "session") {
            return Err(format!("key {key:?} has no value, but an unknown field"));
        }
        let value = base64(value.unwrap_or_default()).map_err(|why| why.to_string())?;
        Ok(Self { key, flags, value })
    }
}

fn take<T: DeserializeOwned + Default>(
    fields: &mut Map<String, Value>,
    name: &str,
) -> Result<T, String> {
    let value = fields.remove(name).map_or_else(|| Ok(T::default()), serde_json::from_value);
    value.map_err(|why| format!("{name}: {why}"))
}

/// Returns true if `path` looks like a Consul export: either a file that starts with a JSON array,
/// or a pipe, since no other import source can be a pipe.
pub(super) fn is_export(path: &Path) -> bool {
    if path.as_os_str() == "-" || path.metadata().is_ok_and(|it| it.file_type().is_fifo()) {
        return true;
    }
    let mut start = Vec::new();
    let read = File::open(path).and_then(|file| file.take(SNIFF_BYTES).read_to_end(&mut start));
    // An export in UTF-16 is included, so that it is rejected with the right reason.
    let is_array = base::codec::text::without_mark(&start).trim_ascii_start().starts_with(b"[");
    read.is_ok() && (is_array || start.starts_with(b"\xff\xfe[\0"))
}

/// Reads an export and returns its pairs sorted by key. `-` reads from stdin.
pub(super) fn read(path: &Path) -> Result<Vec<Pair>, Failure> {
    let name = path.display();
    let mut bytes = Vec::new();
    let read = match path.as_os_str() == "-" {
        true => std::io::stdin().read_to_end(&mut bytes),
        false => File::open(path).and_then(|mut it| it.read_to_end(&mut bytes)),
    };
    read.map_err(|why| Failure::io(&format!("read {name}"), &why))?;
    parse(&bytes).map_err(|why| {
        Failure::input(format!(
            "nothing was imported, because {name} is not a valid Consul export: {why}"
        ))
    })
}

fn parse(file: &[u8]) -> Result<Vec<Pair>, String> {
    let text = base::codec::text::decode(file).map_err(|why| why.to_string())?;
    let mut pairs: Vec<Pair> = serde_json::from_str(text).map_err(|why| why.to_string())?;
    pairs.sort_by(|one, other| one.key.cmp(&other.key));
    if let Some([repeated, _]) = pairs.array_windows().find(|[one, next]| one.key == next.key) {
        return Err(format!("key {:?} appears twice", repeated.key));
    }
    Ok(pairs)
}

/// Deserializes bytes in Go's JSON encoding: a base64 string that may be wrapped, or `null` if empty.
pub(super) fn base64<'de, D: Deserializer<'de>>(source: D) -> Result<Vec<u8>, D::Error> {
    let text = Option::<String>::deserialize(source)?.unwrap_or_default();
    let invalid = |why| serde::de::Error::custom(format!("a value is not base64 ({why})"));
    BASE64_STANDARD.decode(text.replace(['\r', '\n'], "")).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn an_export_is_read_as_by_consul() {
        let text = "\u{feff}[{\"KEY\":\"a\",\"Flags\":7,\"value\":\"ODA4\\r\\nMA==\\n\"},\r\n\
                    {\"key\":\"b\",\"flags\":null,\"LockIndex\":1}]";
        let pairs = parse(text.as_bytes()).unwrap();
        let pairs = Vec::from_iter(pairs.iter().map(|it| (&*it.key, it.flags, &*it.value)));
        assert_eq!(pairs, [("a", 7, &b"8080"[..]), ("b", 0, b"")]);
    }

    #[test]
    fn invalid_export_is_rejected() {
        for (text, part) in [
            (r#"[{"key":"a","value":""}"#, "EOF"),
            (r#"[{"key":"a","flags":1,"Flags":2}]"#, "twice"),
            (r#"[{"key":"a","val":"AA=="}]"#, "no value"),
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
