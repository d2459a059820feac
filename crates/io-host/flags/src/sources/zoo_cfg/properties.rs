//! Reads the ZooKeeper configuration file, which uses the Java properties format.

use super::table;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// The settings that have not been translated yet. System properties are stored without their
/// `zookeeper.` prefix.
pub(super) type Keys = BTreeMap<String, String>;

/// The system property that specifies the JAAS file.
pub(super) const JAAS: &str = "java.security.auth.login.config";

/// The size limit for a configuration file.
const FILE_BYTES_MAX: usize = 1 << 20;

/// The keys that must not be empty. ZooKeeper listens on loopback if one of the addresses is empty,
/// and fails to start if any of the other keys is empty.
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

/// The keys that are ignored if they appear in the file with the `zookeeper.` prefix.
///
/// ZooKeeper ignores all prefixed keys in its file. Release 0.1 applied them, so existing
/// deployments may rely on one to require authentication, and most are still applied. The keys
/// listed here can only widen access, so they are ignored as in ZooKeeper.
const NEVER_PREFIXED: &str = "skipACL superUser* SASLAuthenticationProvider.superPassword \
    X509AuthenticationProvider.superUser DigestAuthenticationProvider.superDigest ssl.clientAuth";

/// Reads the keys from a `zoo.cfg`. Keys in its `dynamicConfigFile` take precedence.
pub(super) fn read(path: &Path) -> Result<Keys, String> {
    let mut keys = parse(&read_text(path)?);
    if let Some(dynamic) = keys.get("dynamicConfigFile").filter(|it| !it.is_empty()) {
        let text =
            read_text(dynamic.as_ref()).map_err(|why| format!("dynamicConfigFile: {why}"))?;
        keys.retain(|key, _| !key.starts_with("server."));
        keys.extend(parse(&text));
    }
    Ok(keys)
}

/// Reads a text file. Invalid UTF-8 is tolerated, because comments may use any encoding.
fn read_text(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(|why| format!("cannot read {}: {why}", path.display()))?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(format!("{} is larger than {FILE_BYTES_MAX} bytes", path.display()));
    }
    Ok(String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').replace("\r\n", "\n"))
}

/// Parses Java properties.
pub(super) fn parse(text: &str) -> Keys {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', '!']));
    let mut keys = Keys::new();
    for line in unescape(&Vec::from_iter(lines).join("\n")) {
        let (key, rest) = line.split_at(line.find(['=', ':', ' ', '\t']).unwrap_or(line.len()));
        let value = rest.trim_start().strip_prefix(['=', ':']).unwrap_or(rest);
        if !key.is_empty() {
            let bare = key.trim_start_matches("zookeeper.");
            let key = if table::matches(NEVER_PREFIXED, bare) { key } else { bare };
            keys.insert(key.into(), value.trim().into());
        }
    }
    keys
}

/// Splits text into logical lines, joining continuation lines and decoding Java escape sequences.
fn unescape(text: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut units: Vec<u16> = Vec::new();
    let mut letters = text.chars();
    while let Some(mut letter) = letters.next() {
        if letter == '\n' {
            lines.push(String::from_utf16_lossy(&std::mem::take(&mut units)));
            continue;
        }
        if letter == '\\' {
            letter = match letters.next() {
                None | Some('\n') => continue,
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\x0c',
                Some(other) => other,
            };
            if letter == 'u'
                && let Some((digits, rest)) = letters.as_str().split_at_checked(4)
                && let Ok(unit) = u16::from_str_radix(digits, 16)
            {
                units.push(unit);
                letters = rest.chars();
                continue;
            }
        }
        units.extend_from_slice(letter.encode_utf16(&mut [0; 2]));
    }
    lines.push(String::from_utf16_lossy(&units));
    lines
}

/// Removes keys that have an empty value. Returns an error if the default for such a key is less
/// secure.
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

/// Removes the keys that start with `prefix`, and returns them with the prefix stripped.
pub(super) fn take_with_prefix(keys: &mut Keys, prefix: &str) -> Keys {
    let (taken, rest): (Keys, Keys) =
        std::mem::take(keys).into_iter().partition(|(key, _)| key.starts_with(prefix));
    *keys = rest;
    taken.into_iter().map(|(key, value)| (key.replacen(prefix, "", 1), value)).collect()
}
