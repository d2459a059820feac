//! Reads the ZooKeeper configuration file, which uses the Java properties format.

use super::table;
use encoding_rs::UTF_8;
use encoding_rs::mem::decode_latin1;
use java_properties::{LineContent, PropertiesIter};
use std::collections::BTreeMap;
use std::path::Path;

/// The settings that have not been translated yet. System properties are stored without their
/// `zookeeper.` prefix.
pub(super) type Keys = BTreeMap<String, String>;

/// The system property that specifies the JAAS file.
pub(super) const JAAS: &str = "java.security.auth.login.config";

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
    let mut keys = read_file(path)?;
    if let Some(dynamic) = keys.get("dynamicConfigFile").filter(|it| !it.is_empty()) {
        let own = read_file(dynamic.as_ref()).map_err(|why| format!("dynamicConfigFile: {why}"))?;
        keys.retain(|key, _| !key.starts_with("server."));
        keys.extend(own);
    }
    Ok(keys)
}

fn read_file(path: &Path) -> Result<Keys, String> {
    let bytes = crate::text_file::read_bytes(path).map_err(|why| why.to_string());
    bytes.and_then(|it| parse(&it)).map_err(|why| format!("cannot read {}: {why}", path.display()))
}

/// Parses a file in the way that ZooKeeper does, which is as ISO 8859-1 whatever its encoding is.
pub(super) fn parse(file: &[u8]) -> Result<Keys, String> {
    if file.contains(&0) {
        return Err("the file contains null bytes, as UTF-16 does; save it as ASCII".into());
    }
    // The parser drops a last line that is continued.
    let text = format!("{}\n\n", decode_latin1(base::codec::text::without_mark(file)));
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    // The parser accepts a sign in an escape sequence, which Java does not.
    let parts = Vec::from_iter(text.split(r"\\").map(|it| it.replace(r"\u+", r"\u?")));
    let text = parts.join(r"\\");
    let lines = Vec::from_iter(text.lines());
    let is_comment = |number: usize| {
        lines.get(number - 1).is_some_and(|it| it.trim_ascii_start().starts_with(['#', '!']))
    };
    // Ignoring such a line could leave out a required login.
    let unclear = |number: usize| {
        format!(
            "line {number} is neither a setting nor a comment; look for a no-break space, a byte \
             order mark or a lone backslash at its start"
        )
    };
    let mut keys = Keys::new();
    for line in PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8) {
        match line.map(|it| (it.line_number(), it.consume_content())) {
            Ok((number, LineContent::KVPair(key, _)))
                if !key.is_ascii() || key.starts_with(['#', '!']) =>
            {
                return Err(unclear(number));
            }
            Ok((_, LineContent::KVPair(key, value))) => {
                let trim = |it| str::trim_matches(it, |letter| letter <= ' ');
                let bare = trim(&key).trim_start_matches("zookeeper.");
                let key = if table::matches(NEVER_PREFIXED, bare) { trim(&key) } else { bare };
                keys.extend((!key.is_empty()).then(|| (key.into(), trim(&value).into())));
            }
            Ok((number, LineContent::Comment(_))) if is_comment(number) => {}
            Ok((number, LineContent::Comment(_))) => return Err(unclear(number)),
            // Unlike Java, the parser also decodes the escape sequences in comments.
            Err(why) if why.line_number().is_some_and(is_comment) => {}
            Err(why) => return Err(why.to_string()),
        }
    }
    Ok(keys)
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
