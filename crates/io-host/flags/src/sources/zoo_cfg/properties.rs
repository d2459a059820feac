//! Collects ZooKeeper's settings from all places in which its start scripts take them.

use crate::env::Environment;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// The settings that have not been translated yet. A system property has no prefix `zookeeper.` here.
pub(super) type Keys = BTreeMap<String, String>;

/// The system property that names the JAAS file.
pub(super) const JAAS: &str = "java.security.auth.login.config";

/// The scripts beside `zoo.cfg` and the variables that have options for the JVM. A later one takes precedence.
const SCRIPTS: [&str; 2] = ["zookeeper-env.sh", "java.env"];
const VARIABLES: [&str; 2] = ["SERVER_JVMFLAGS", "JVMFLAGS"];

/// With an empty address ZooKeeper listens on loopback, and with one of the others empty it does not start.
const NEVER_EMPTY: [&str; 8] = [
    "clientPortAddress",
    "secureClientPortAddress",
    "metricsProvider.httpHost",
    "secureClientPort",
    "sslQuorum",
    "quorum.auth.enableSasl",
    "quorum.auth.learnerRequireSasl",
    "quorum.auth.serverRequireSasl",
];

/// The system properties, overridden by the file, and that by its `dynamicConfigFile`.
pub(super) fn read(path: &Path, environment: &dyn Environment) -> Result<Keys, String> {
    let text = fs::read_to_string(path).map_err(|why| why.to_string())?;
    let scripts =
        SCRIPTS.iter().filter_map(|name| fs::read_to_string(path.with_file_name(name)).ok());
    let variables = VARIABLES.iter().filter_map(|name| environment.get(name));
    let mut keys: Keys = variables.chain(scripts).flat_map(|it| system_properties(&it)).collect();
    keys.extend(parse(&text));
    if let Some(dynamic) = keys.get("dynamicConfigFile").filter(|it| !it.is_empty()).cloned() {
        let text = fs::read_to_string(&dynamic)
            .map_err(|why| format!("dynamicConfigFile {dynamic}: {why}"))?;
        keys.retain(|key, _| !key.starts_with("server."));
        keys.extend(parse(&text));
    }
    Ok(keys)
}

/// Parses Java properties.
pub(super) fn parse(text: &str) -> Keys {
    let text = text.replace("\r\n", "\n");
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', '!']));
    let text = lines.collect::<Vec<_>>().join("\n").replace("\\\n", "");
    let entry = |line: &str| {
        let (key, value) = line.split_once(['=', ':', ' ', '\t']).unwrap_or((line, ""));
        let value =
            value.trim_start_matches(['=', ' ', '\t']).replace("\\:", ":").replace("\\=", "=");
        (!key.is_empty()).then(|| (key.trim_start_matches("zookeeper.").to_owned(), value))
    };
    text.lines().filter_map(entry).collect()
}

/// Finds the `-D` options that concern ZooKeeper in a line of options, or in a script, which is not run.
pub(super) fn system_properties(text: &str) -> Keys {
    let lines = text.lines().filter(|line| !line.trim().starts_with('#'));
    let lines: Vec<&str> = lines.filter_map(|line| line.split(" #").next()).collect();
    let text = lines.join("\n").replace("\\\n", " ");
    let code = text.lines().filter(|line| !line.contains("CLIENT_JVMFLAGS="));
    let words = code.flat_map(str::split_whitespace).map(|word| word.replace(['"', '\''], ""));
    let property = |word: String| {
        let (key, value) = word.split_once("-D")?.1.split_once('=')?;
        let is_unprefixed = key == "jute.maxbuffer" || key == JAAS;
        let key = key.strip_prefix("zookeeper.").or(is_unprefixed.then_some(key))?;
        Some((key.to_owned(), value.to_owned()))
    };
    words.filter_map(property).collect()
}

/// Drops the keys without a value. Fails for one whose default protects less.
pub(super) fn drop_empty(keys: &mut Keys) -> Result<(), String> {
    for (key, value) in keys.iter() {
        if value.is_empty() && (key == JAAS || NEVER_EMPTY.contains(&key.as_str())) {
            return Err(format!("{key} cannot be empty; give it a value, or remove it"));
        }
    }
    keys.retain(|_, value| !value.is_empty());
    Ok(())
}

pub(super) fn take_switch(keys: &mut Keys, key: &str) -> bool {
    keys.remove(key).is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

/// Takes the keys that begin with `prefix`, and returns them without it.
pub(super) fn take_with_prefix(keys: &mut Keys, prefix: &str) -> Keys {
    let (taken, rest): (Keys, Keys) =
        std::mem::take(keys).into_iter().partition(|(key, _)| key.starts_with(prefix));
    *keys = rest;
    taken.into_iter().map(|(key, value)| (key.replacen(prefix, "", 1), value)).collect()
}
