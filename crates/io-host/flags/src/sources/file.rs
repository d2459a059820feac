//! Reads `--config-file`: etcd's YAML, whose keys are the names of flags, but for a few sections.

use super::args::ServerArgs;
use super::etcd::Flag;
use super::table;
use clap::CommandFactory;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use treatment::Notices;
use yaml_rust2::parser::Parser;
use yaml_rust2::yaml::Hash;
use yaml_rust2::{Event, ScanError, Yaml, YamlLoader};

/// A larger file is not a configuration.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// Levels of mappings and lists. A valid file has three.
const DEPTH_MAX: usize = 8;
/// Aliases of aliases grow exponentially: with this many, a value is copied at most a few hundred times.
const ALIASES_MAX: usize = 12;

/// The beginnings of keys that etcd obeys, and for which there is no flag here. Some are names of its fields in Go.
const UNSUPPORTED: &str = "client-transport-security.allowed-cn discovery-config. clienttlsinfo peertlsinfo \
    clientautotls peerautotls hostwhitelist";

/// What a file says.
#[derive(Debug, Default)]
pub(crate) struct ConfigFile {
    /// The values by the names of their flags.
    pub(super) values: BTreeMap<String, String>,
    /// The keys that are no flags.
    pub(super) notices: Notices,
}

/// An error names every wrong key.
pub(crate) fn read(path: &str) -> Result<ConfigFile, String> {
    let mut text = String::new();
    let outcome = match File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text))
    {
        Ok(bytes) if bytes as u64 > FILE_BYTES_MAX => {
            Err(format!("it is larger than {FILE_BYTES_MAX} bytes"))
        }
        Ok(_) => parse(&text),
        Err(why) => Err(why.to_string()),
    };
    outcome.map_err(|why| format!("--config-file {path}: {why}"))
}

fn parse(text: &str) -> Result<ConfigFile, String> {
    let indented_by_tab =
        |line: &str| line.trim_start_matches(' ').starts_with('\t') && !line.trim().is_empty();
    let top = match load(text) {
        Ok(Yaml::Hash(top)) => top,
        Ok(Yaml::Null) => Default::default(),
        Ok(_) => return Err("expected lines of KEY: VALUE".into()),
        Err(why) => {
            return Err(match text.lines().position(indented_by_tab) {
                Some(line) => {
                    format!("line {} is indented with a tab; YAML needs spaces", line + 1)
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
        // etcd ignores the case of keys.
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
            None => errors.push(format!("{key} must be a single value, or a list of them")),
            Some(text) if text.trim_matches(',').is_empty() && closes_etcd(&flag, &value) => {
                errors.push(format!("{key} cannot be empty; give it a value, or remove it"));
            }
            // etcd's sample file lists its keys without values.
            Some(text) if text.is_empty() && Flag::named(&flag).is_some() => {}
            Some(text) => {
                errors.extend(values.insert(flag, text).map(|_| format!("{key} is set twice")))
            }
        }
    }
    if errors.is_empty() { Ok(ConfigFile { values, notices }) } else { Err(errors.join("\n  ")) }
}

/// etcd skips a key that it does not know, so that only gets a warning. A misspelt flag of our own is an error.
fn note_unknown(key: &str, nearest: Option<&str>, notices: &mut Notices) -> Result<(), String> {
    if key.ends_with("-transport-security") {
        return Err(format!("{key} must have lines of KEY: VALUE"));
    }
    if UNSUPPORTED.split_whitespace().any(|it| key.starts_with(it)) {
        return Err(format!("{key} is not supported; use a key of docs/reference/etcd-flags.md"));
    }
    if let Some(own) = nearest.filter(|it| Flag::named(it).is_none()) {
        return Err(format!("unknown key {key}; did you mean {own}?"));
    }
    let remedy = nearest.map_or_else(|| "remove it".into(), |it| format!("the key for --{it}"));
    let why = "this key is unknown, and has no effect in etcd either";
    notices.warn(format!("{key} in --config-file"), why, &remedy);
    Ok(())
}

/// Whether etcd would not run open with this empty value. A list of empty names admits nobody, and `""` is neither a list nor a boolean.
fn closes_etcd(flag: &str, value: &Yaml) -> bool {
    let is_given = value.as_str() == Some("") || value.as_vec().is_some_and(|it| !it.is_empty());
    is_given && (flag.contains("cert-allowed-") || flag.ends_with("client-cert-auth"))
}

/// Parses one document of YAML 1.2, in which `proxy: off` and `name: n` are strings.
fn load(text: &str) -> Result<Yaml, ScanError> {
    let text = text.trim_start_matches('\u{feff}');
    // The loader recurses into every level and copies the value of every alias, so both are counted first.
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
                "expected one document with at most {DEPTH_MAX} levels and {ALIASES_MAX} aliases"
            );
            return Err(ScanError::new(position, &why));
        }
    }
    Ok(YamlLoader::load_from_str(text)?.pop().unwrap_or(Yaml::Null))
}

/// The entries of a mapping by name. Its own entries override those that a merge key (`<<`) brings in.
fn entries_of(mut mapping: Hash) -> BTreeMap<String, Yaml> {
    let mut entries = BTreeMap::new();
    let merged = match mapping.remove(&Yaml::String("<<".into())) {
        Some(Yaml::Array(list)) => list,
        single => single.into_iter().collect(),
    };
    // Of a list of mappings, the first wins.
    for value in merged.into_iter().rev() {
        match value {
            Yaml::Hash(mapping) => entries.extend(entries_of(mapping)),
            value => entries.extend([("<<".into(), value)]),
        }
    }
    let name = |key: Yaml| text_of("", &key).unwrap_or_else(|| format!("{key:?}"));
    entries.extend(mapping.into_iter().map(|(key, value)| (name(key), value)));
    entries
}

/// The flag that a key stands for. Keys in sections are written `SECTION.KEY`.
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

/// The value as a flag would have it.
fn text_of(flag: &str, value: &Yaml) -> Option<String> {
    // Go writes durations as nanoseconds.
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
        // etcd reads YAML 1.1, in which underscores may group digits.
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
        assert_eq!(warning.remedy, "the key for --log-level");
    }

    #[test]
    fn deep_nesting_and_alias_bombs_are_rejected() {
        let level = |n: usize| format!("a{}: &a{} [*a{n}, *a{n}]\n", n + 1, n + 1);
        let bomb = format!("a0: &a0 x\n{}", (0..64).map(level).collect::<String>());
        for text in [bomb, "- ".repeat(100_000), "name: a\n---\nname: b\n".into()] {
            assert!(parse(&text).unwrap_err().contains("expected one document"));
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
            ("peer-transport-security: [a]\n", &["must have lines"]),
            ("data-dir: {{ template }}\n", &["must be a single value"]),
            ("cert-file: a\nclient-transport-security:\n  cert-file: b\n", &["is set twice"]),
            ("name: [{a: b}]\n", &["must be a single value"]),
            ("discovery-config: {insecure: true}\n", &["insecure is not supported"]),
            ("- a\n", &["expected lines of KEY: VALUE"]),
        ] {
            let error = parse(text).unwrap_err();
            assert!(parts.iter().all(|part| error.contains(part)), "{text:?}: {error}");
        }
    }
}
