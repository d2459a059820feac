//! Reads `--config-file`, which uses etcd's YAML format. Apart from a few nested sections, the keys
//! are flag names.

use super::args::ServerArgs;
use super::etcd::Flag;
use super::table;
use clap::CommandFactory;
use std::collections::BTreeMap;
use treatment::Notices;
use yaml_rust2::parser::Parser;
use yaml_rust2::yaml::Hash;
use yaml_rust2::{Event, ScanError, Yaml, YamlLoader};

/// The maximum nesting depth of mappings and lists. A valid file needs only three levels.
const DEPTH_MAX: usize = 8;
/// The maximum number of YAML aliases. Nested aliases expand exponentially, and this limit ensures
/// that a value is copied at most a few hundred times.
const ALIASES_MAX: usize = 12;

/// The prefixes of keys that etcd supports but that have no equivalent flag in Trimaran. Some of
/// them are etcd's Go field names.
const UNSUPPORTED: &str = "client-transport-security.allowed-cn discovery-config. clienttlsinfo peertlsinfo \
    clientautotls peerautotls hostwhitelist";

/// The parsed contents of a configuration file.
#[derive(Debug, Default)]
pub(crate) struct ConfigFile {
    /// The values, keyed by flag name.
    pub(super) values: BTreeMap<String, String>,
    /// Notices about keys that do not correspond to a flag.
    pub(super) notices: Notices,
}

/// Reads and parses a configuration file. The error lists every invalid key.
pub(crate) fn read(path: &str) -> Result<ConfigFile, String> {
    let outcome =
        crate::text_file::read(path).map_err(|why| why.to_string()).and_then(|it| parse(&it));
    outcome.map_err(|why| format!("--config-file {path}: {why}"))
}

fn parse(text: &str) -> Result<ConfigFile, String> {
    let indented_by_tab =
        |line: &str| line.trim_start_matches(' ').starts_with('\t') && !line.trim().is_empty();
    let top = match load(text) {
        Ok(Yaml::Hash(top)) => top,
        Ok(Yaml::Null) => Default::default(),
        Ok(_) => return Err("expected a YAML mapping of KEY: VALUE pairs".into()),
        Err(why) => {
            return Err(match text.lines().position(indented_by_tab) {
                Some(line) => {
                    format!("line {} is indented with a tab; indent YAML with spaces", line + 1)
                }
                None => why.to_string(),
            });
        }
    };
    let command = ServerArgs::command();
    let known: Vec<&str> = command.get_arguments().filter_map(clap::Arg::get_long).collect();
    let mut values = BTreeMap::new();
    let mut notices = Notices::default();
    let mut errors = Vec::new();
    let entries = entries_of(top).into_iter().flat_map(|(key, value)| match value {
        Yaml::Hash(section) if section.is_empty() || !known.contains(&key.as_str()) => {
            let section = entries_of(section).into_iter();
            section.map(|(inner, value)| (format!("{key}.{inner}"), value)).collect()
        }
        value => vec![(key, value)],
    });
    for (key, value) in entries {
        // Keys are case-insensitive in etcd.
        let key = key.to_lowercase();
        let flag = flag_of(&key);
        if !known.contains(&flag.as_str()) || key.contains('.') && Flag::named(&flag).is_none() {
            if text_of(&flag, &value).is_none_or(|it| !it.is_empty()) {
                errors
                    .extend(note_unknown(&key, table::nearest(&flag, &known), &mut notices).err());
            }
            continue;
        }
        match text_of(&flag, &value) {
            None => errors.push(format!("{key} must be a single value or a list of values")),
            Some(text)
                if text.trim_matches(',').is_empty() && restricts_access_in_etcd(&flag, &value) =>
            {
                errors.push(format!("{key} cannot be empty; give it a value, or remove it"));
            }
            // etcd's sample configuration lists keys without values.
            Some(text) if text.is_empty() && Flag::named(&flag).is_some() => {}
            Some(text) => {
                errors.extend(values.insert(flag, text).map(|_| format!("{key} is set twice")))
            }
        }
    }
    if errors.is_empty() { Ok(ConfigFile { values, notices }) } else { Err(errors.join("\n  ")) }
}

/// Reports an unknown key. etcd ignores unknown keys, so most of them only produce a warning. A key
/// that looks like a misspelled Trimaran-specific flag is an error.
fn note_unknown(key: &str, nearest: Option<&str>, notices: &mut Notices) -> Result<(), String> {
    if key.ends_with("-transport-security") {
        return Err(format!("{key} must be a mapping of KEY: VALUE pairs"));
    }
    if UNSUPPORTED.split_whitespace().any(|it| key.starts_with(it)) {
        return Err(format!(
            "{key} is not supported; see docs/reference/etcd-flags.md for the supported keys"
        ));
    }
    if let Some(own) = nearest.filter(|it| Flag::named(it).is_none()) {
        return Err(format!("unknown key {key}; did you mean {own}?"));
    }
    if table::is_about_a_secret(key) {
        return Err(format!(
            "unknown key {key}; use root-password-file or encryption-key-file, at the top level"
        ));
    }
    let hint =
        nearest.map_or_else(|| "remove the key".into(), |it| format!("use the key for --{it}"));
    let why = "unknown key, which etcd also ignores";
    notices.warn(format!("{key} in --config-file"), why, &hint);
    Ok(())
}

/// Returns true if etcd would not treat this empty value as "no restriction". In etcd, a list of
/// empty names rejects every caller, and `""` is invalid as a list or a boolean.
fn restricts_access_in_etcd(flag: &str, value: &Yaml) -> bool {
    let is_given = value.as_str() == Some("") || value.as_vec().is_some_and(|it| !it.is_empty());
    is_given && (flag.contains("cert-allowed-") || flag.ends_with("client-cert-auth"))
}

/// Parses a single YAML 1.2 document. In that version, the values in `proxy: off` and `name: n` are
/// strings.
fn load(text: &str) -> Result<Yaml, ScanError> {
    // The loader recurses at every level and copies the value of every alias, so check both limits
    // before loading.
    let mut parser = Parser::new_from_str(text);
    let mut depth = 0;
    let mut aliases = 0;
    let mut documents = 0;
    loop {
        let (event, position) = parser.next_token()?;
        match event {
            Event::StreamEnd => break,
            Event::DocumentStart => documents += 1,
            Event::SequenceStart(..) | Event::MappingStart(..) => depth += 1,
            Event::SequenceEnd | Event::MappingEnd => depth -= 1,
            Event::Alias(_) => aliases += 1,
            _ => {}
        }
        if documents > 1 || depth > DEPTH_MAX || aliases > ALIASES_MAX {
            let why = format!(
                "expected a single YAML document with at most {DEPTH_MAX} levels of nesting and \
                 {ALIASES_MAX} aliases"
            );
            return Err(ScanError::new(position, &why));
        }
    }
    Ok(YamlLoader::load_from_str(text)?.pop().unwrap_or(Yaml::Null))
}

/// Returns the entries of a mapping, keyed by name. Explicit entries override entries from a merge
/// key (`<<`).
fn entries_of(mut mapping: Hash) -> BTreeMap<String, Yaml> {
    let mut entries = BTreeMap::new();
    let merged = match mapping.remove(&Yaml::String("<<".into())) {
        Some(Yaml::Array(list)) => list,
        single => single.into_iter().collect(),
    };
    // When a list of mappings is merged, earlier mappings take precedence.
    for value in merged.into_iter().rev() {
        match value {
            Yaml::Hash(mapping) => entries.extend(entries_of(mapping)),
            value => entries.extend([("<<".into(), value)]),
        }
    }
    let name = |key: Yaml| text_of("", &key).unwrap_or_else(|| "(complex key)".into());
    entries.extend(mapping.into_iter().map(|(key, value)| (name(key), value)));
    entries
}

/// Returns the flag name that corresponds to a key. Nested keys are written as `SECTION.KEY`.
fn flag_of(key: &str) -> String {
    match key.split_once('.') {
        Some(("client-transport-security", "allowed-hostname")) => {
            "client-cert-allowed-hostname".into()
        }
        Some(("client-transport-security", inner)) | Some(("discovery-config", inner)) => {
            inner.into()
        }
        Some(("peer-transport-security", inner @ ("allowed-cn" | "allowed-hostname"))) => {
            format!("peer-cert-{inner}")
        }
        Some(("peer-transport-security", inner)) => format!("peer-{inner}"),
        Some(("socket-options", inner)) => format!("socket-{inner}"),
        _ => key.replace("catch-up", "catchup"),
    }
}

/// Converts a YAML value to the equivalent flag value. Returns `None` if the value is or contains a
/// mapping.
fn text_of(flag: &str, value: &Yaml) -> Option<String> {
    // Go serializes durations as nanoseconds.
    let is_duration = flag.starts_with("grpc-keepalive-")
        || flag.ends_with("-duration")
        || flag.ends_with("-notify-interval");
    let is_number = is_duration
        || ["-bytes", "-count", "-entries", "-interval", "-ops", "-timeout"]
            .iter()
            .any(|it| flag.ends_with(it));
    match value {
        Yaml::Null => Some(String::new()),
        Yaml::String(text) if text == "Null" || text == "NULL" => Some(String::new()),
        // etcd uses YAML 1.1, which allows underscores as digit separators.
        Yaml::String(text) if is_number && text.contains('_') => {
            let number = text.replace('_', "").parse().ok();
            number.map_or(Some(text.clone()), |number| text_of(flag, &Yaml::Integer(number)))
        }
        Yaml::String(text) if Flag::named(flag).is_some_and(|it| it.is_boolean) => {
            Some(match text.to_lowercase().as_str() {
                "yes" | "on" => "true".into(),
                "no" | "off" => "false".into(),
                _ => text.clone(),
            })
        }
        Yaml::String(text) | Yaml::Real(text) => Some(text.clone()),
        Yaml::Integer(number) if is_duration => Some(format!("{number}ns")),
        Yaml::Integer(number) => Some(number.to_string()),
        Yaml::Boolean(value) => Some(value.to_string()),
        Yaml::Array(items) => {
            Some(items.iter().map(|it| text_of(flag, it)).collect::<Option<Vec<_>>>()?.join(","))
        }
        Yaml::Hash(_) | Yaml::Alias(_) | Yaml::BadValue => None,
    }
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn sections_lists_and_numbers_become_flags() {
        let values = parse(
            "name: n\nwal-dir:\nproxy: off\ngrpc-keepalive-timeout: 5000000000\nlog-outputs: [stderr, a.log]\n\
             client-transport-security:\npeer-transport-security:\n  auto-tls: yes\n  allowed-cn: [a, b]\n  key-file:\n",
        );
        let values: Vec<String> =
            values.unwrap().values.iter().map(|(flag, value)| format!("{flag}={value}")).collect();
        assert_eq!(
            values.join(" "),
            "grpc-keepalive-timeout=5000000000ns log-outputs=stderr,a.log name=n peer-auto-tls=true peer-cert-allowed-cn=a,b proxy=off"
        );
        assert_eq!(parse("# nothing\n").map(|it| it.values.len()), Ok(0));
    }

    #[test]
    fn aliases_and_merge_keys_are_resolved() {
        let values = parse(
            "client-transport-security: &tls {cert-file: a, key-file: b}\n\
             peer-transport-security: {<<: [*tls, {cert-file: x}], key-file: c}\n",
        );
        let values = values.unwrap().values;
        assert_eq!([&values["peer-cert-file"], &values["peer-key-file"]], ["a", "c"]);
    }

    #[test]
    fn nulls_and_grouped_digits_are_read_as_etcd_reads_them() {
        let text =
            "data-dir: NULL\npeer-transport-security: Null\nquota-backend-bytes: 8_000_000\n";
        let values: Vec<_> = parse(text).unwrap().values.into_iter().collect();
        assert_eq!(values, [("quota-backend-bytes".into(), "8000000".into())]);
    }

    #[test]
    fn a_key_that_etcd_skips_gets_a_warning() {
        let file =
            parse("Name: a\nlog-levle: info\npeer-transport-security:\n  ca-file:\n").unwrap();
        assert_eq!(file.values["name"], "a");
        let [warning] = &file.notices.warnings[..] else { panic!("{file:?}") };
        assert_eq!(warning.hint, "use the key for --log-level");
    }

    #[test]
    fn deep_nesting_and_alias_bombs_are_rejected() {
        let level = |n: usize| format!("a{}: &a{} [*a{n}, *a{n}]\n", n + 1, n + 1);
        let bomb = format!("a0: &a0 x\n{}", (0..64).map(level).collect::<String>());
        for text in [bomb, "- ".repeat(100_000), "name: a\n---\nname: b\n".into()] {
            assert!(parse(&text).unwrap_err().contains("expected a single YAML document"));
        }
    }

    #[test]
    fn config_file_errors_name_the_key_or_line() {
        for (text, parts) in [
            (
                "peer-transport-security:\n\tauto-tls: true\n",
                &["line 2 is indented with a tab"][..],
            ),
            ("name: a\nname: b\n", &["duplicate", "name"]),
            ("encryption-keyfile: a\n", &["did you mean encryption-key-file?"]),
            ("client-transport-security: {allowed-cn: [a]}\n", &["is not supported"]),
            ("ClientTLSInfo: {CRLFile: a}\n", &["is not supported"]),
            ("peer-transport-security: [a]\n", &["must be a mapping"]),
            ("data-dir: {{ template }}\n", &["must be a single value"]),
            ("cert-file: a\nclient-transport-security:\n  cert-file: b\n", &["is set twice"]),
            ("name: [{a: b}]\n", &["must be a single value"]),
            ("discovery-config: {insecure: true}\n", &["insecure is not supported"]),
            ("- a\n", &["expected a YAML mapping"]),
        ] {
            let error = parse(text).unwrap_err();
            assert!(parts.iter().all(|part| error.contains(part)), "{text:?}: {error}");
        }
    }
}
