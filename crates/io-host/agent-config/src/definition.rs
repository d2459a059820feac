//! Normalizes service and check definitions, regardless of the file format and key spelling that
//! they use.

use std::fmt;
use std::path::PathBuf;

use serde_json::{Map, Value as Json};

use crate::error::{Origin, Problem};
use syntax::{Node, Value};

/// A service or check definition from a file. Its fields have not been validated. They are omitted
/// from `Debug` output, because they may contain a token.
#[derive(Clone, PartialEq, Eq)]
pub struct Definition {
    /// The file that contains the definition.
    pub file: PathBuf,
    /// The line on which the definition begins.
    pub line: usize,
    /// The definition as a JSON object, with keys normalized to Consul's snake_case names and
    /// `null` values removed. Unknown keys keep their original spelling.
    ///
    /// `check`, `meta`, `weights`, `header`, `tagged_addresses` and its values, `connect`, `proxy`
    /// and `locality` are objects. `checks` is a list of objects. If a service has more than one
    /// `check`, they are moved into `checks`.
    pub json: Json,
}

impl Definition {
    /// Returns the definition's location as `FILE:LINE`, for use in messages.
    #[must_use]
    pub fn place(&self) -> String {
        format!("{}:{}", self.file.display(), self.line)
    }
}

impl fmt::Debug for Definition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Definition({})", self.place())
    }
}

/// The known service and check fields. Matching ignores case and underscores.
pub(crate) const FIELDS: &str = "address alias_node alias_service args body check checks connect \
    deregister_critical_service_after disable_redirects docker_container_id enable_tag_override \
    failures_before_critical failures_before_warning grpc grpc_use_tls h2ping h2ping_use_tls header http id \
    interval kind locality meta method name native notes os_service output_max_size passing port proxy \
    service_id shell sidecar_service socket_path status success_before_passing tagged_addresses tags tcp \
    tcp_use_tls timeout tls_server_name tls_skip_verify token ttl udp warning weights";

/// Parses the definitions in `node`, which is either a single object or a list of objects.
pub(crate) fn definitions(
    key: &str,
    node: &Node,
    origin: &Origin,
) -> Result<Vec<Definition>, Problem> {
    let Origin::Line { file, .. } = origin else {
        return Err(origin.problem("services and checks must be defined in a file"));
    };
    let definition = |item: &Node| {
        let json = fields(key, item, origin)?;
        Ok(Definition { file: file.to_path_buf(), line: item.line, json })
    };
    node.items().iter().map(definition).collect()
}

fn fields(key: &str, node: &Node, origin: &Origin) -> Result<Json, Problem> {
    let mut object = Map::new();
    let mut single_checks = Vec::new();
    for entry in node.entries().ok_or_else(|| not_an_object(key, node, origin))? {
        let name = field_name(&entry.key);
        let node = &entry.node;
        let each = || node.items().iter().map(|item| fields(name, item, origin));
        let value = match name {
            _ if matches!(node.value, Value::Null) => continue,
            "check" => {
                single_checks.extend(each().collect::<Result<Vec<_>, _>>()?);
                continue;
            }
            "checks" => Json::Array(each().collect::<Result<_, _>>()?),
            "weights" | "connect" | "sidecar_service" | "proxy" | "locality" => {
                fields(name, node, origin)?
            }
            "meta" | "header" => map(name, node, origin, |value| Ok(verbatim(value)))?,
            "tagged_addresses" => map(name, node, origin, |value| fields(name, value, origin))?,
            _ => verbatim(node),
        };
        merge(&mut object, name, value);
    }
    if single_checks.len() > 1 {
        merge(&mut object, "checks", Json::Array(single_checks));
    } else if let Some(check) = single_checks.pop() {
        merge(&mut object, "check", check);
    }
    Ok(Json::Object(object))
}

/// Converts an object with user-defined keys, which are kept as written.
fn map(
    key: &str,
    node: &Node,
    origin: &Origin,
    convert: impl Fn(&Node) -> Result<Json, Problem>,
) -> Result<Json, Problem> {
    let mut object = Map::new();
    for entry in node.entries().ok_or_else(|| not_an_object(key, node, origin))? {
        merge(&mut object, &entry.key, convert(&entry.node)?);
    }
    Ok(Json::Object(object))
}

fn not_an_object(key: &str, node: &Node, origin: &Origin) -> Problem {
    origin.at(node.line).problem(format!("`{key}` must be an object"))
}

fn field_name(key: &str) -> &str {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        name.bytes().filter(|it| *it != b'_').map(|it| it.to_ascii_lowercase())
    }
    if letters(key).eq(letters("script_args")) {
        return "args";
    }
    FIELDS.split(' ').find(|field| letters(field).eq(letters(key))).unwrap_or(key)
}

fn verbatim(node: &Node) -> Json {
    match &node.value {
        Value::Null => Json::Null,
        Value::Bool(value) => Json::Bool(*value),
        Value::Number(number) => Json::Number(number.clone()),
        Value::Text(text) => Json::String(text.clone()),
        Value::List(items) => items.iter().map(verbatim).collect(),
        Value::Object(entries) => {
            entries.iter().map(|entry| (entry.key.clone(), verbatim(&entry.node))).collect()
        }
    }
}

/// Inserts a key that may already exist. Lists are concatenated and objects are merged. For any
/// other type, the later value wins.
fn merge(object: &mut Map<String, Json>, key: &str, value: Json) {
    match (object.entry(key).or_insert(Json::Null), value) {
        (Json::Array(old), Json::Array(new)) => old.extend(new),
        (Json::Object(old), Json::Object(new)) => old.extend(new),
        (old, new) => *old = new,
    }
}
