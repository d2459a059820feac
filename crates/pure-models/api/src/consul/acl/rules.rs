//! Parses policy rules from JSON or from the subset of HCL that they use: blocks, labels and
//! strings.
//!
//! Rules are parsed before the caller is authorized, so the parser does not evaluate expressions
//! and does not recurse.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use consul::{Grant, Resource, Rule};

const RESOURCES: [(&str, Resource); 8] = [
    ("key", Resource::Key),
    ("service", Resource::Service),
    ("node", Resource::Node),
    ("session", Resource::Session),
    ("event", Resource::Event),
    ("agent", Resource::Agent),
    ("acl", Resource::Acl),
    ("operator", Resource::Operator),
];

/// Resource types that do not exist in Trimaran. Rules for them are accepted and ignored.
const ABSENT: [&str; 5] = ["query", "keyring", "mesh", "peering", "identity"];

/// The maximum nesting depth, as in `key`, the key name, and `policy`.
const DEPTH_MAX: usize = 3;

/// Parses the rules of a policy, or returns a description of the error.
pub(super) fn parse(text: &str) -> Result<Vec<Rule>, String> {
    let mut rules = Vec::new();
    let mut bytes = 0;
    read(text, &mut |path, value| {
        // Each value in a block gets a copy of the block's name, so limit the total size.
        bytes += path.get(1).map_or(0, String::len);
        if bytes > 2 * text.len() {
            return Err("a block contains duplicate fields".into());
        }
        rule(path, value).map(|it| rules.extend(it))
    })?;
    Ok(rules)
}

type Add<'a> = dyn FnMut(&[String], &str) -> Result<(), String> + 'a;

fn rule(path: &[String], value: &str) -> Result<Option<Rule>, String> {
    let kind = path.first().map_or("", String::as_str);
    let (word, is_prefix) = kind.strip_suffix("_prefix").map_or((kind, false), |word| (word, true));
    let resource = RESOURCES.iter().find(|(name, _)| *name == word).map(|(_, resource)| *resource);
    let (resource, name) = match (resource, path) {
        (Some(resource @ (Resource::Acl | Resource::Operator)), [_]) => (resource, String::new()),
        (Some(resource), [_, name, field]) if field == "policy" && resource < Resource::Acl => {
            (resource, name.clone())
        }
        (Some(Resource::Service), [_, _, field]) if field == "intentions" => return Ok(None),
        _ if ABSENT.contains(&word) => return Ok(None),
        _ => return Err(format!("unknown rule `{}`", path.join(" "))),
    };
    let grant = match value {
        "read" => Grant::Read,
        "list" if resource == Resource::Key => Grant::Read,
        "write" => Grant::Write,
        "deny" => Grant::Deny,
        _ => return Err(format!("invalid policy {value:?} in `{}`", path.join(" "))),
    };
    Ok(Some(Rule { resource, is_prefix, name, grant }))
}

/// Calls `add` with each value and the path of names leading to it. JSON and HCL have the same
/// structure, and both allow repeated names.
fn read(mut text: &str, add: &mut Add) -> Result<(), String> {
    // The names read so far, and the length of the path at each open block.
    let mut path = Vec::new();
    let mut blocks = Vec::new();
    let mut expects_value = false;
    loop {
        text = skip_blanks(text);
        let own = blocks.last().copied().unwrap_or(0);
        let has_name = path.len() > own;
        match text.chars().next() {
            None if blocks.is_empty() && !has_name => return Ok(()),
            Some('=' | ':') if has_name && !expects_value => expects_value = true,
            Some('{' | '[') => {
                blocks.push(path.len());
                expects_value = false;
            }
            Some('}' | ']') if !has_name && blocks.pop().is_some() => {
                path.truncate(blocks.last().copied().unwrap_or(0))
            }
            Some(',') if !has_name => {}
            _ => {
                let near = || {
                    format!("unexpected text at {:?}", text.chars().take(24).collect::<String>())
                };
                let (word, rest) = word(text)
                    .filter(|_| expects_value || path.len() < DEPTH_MAX)
                    .ok_or_else(near)?;
                if core::mem::take(&mut expects_value) {
                    add(&path, &word)?;
                    path.truncate(own);
                } else {
                    path.push(word);
                }
                text = rest;
                continue;
            }
        }
        text = text.get(1..).unwrap_or_default();
    }
}

fn skip_blanks(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        let comments = [("#", "\n"), ("//", "\n"), ("/*", "*/")];
        let Some((_, end)) = comments.iter().find(|(start, _)| text.starts_with(start)) else {
            return text;
        };
        text = text.split_once(end).map_or("", |(_, rest)| rest);
    }
}

/// Reads an identifier or quoted string, and returns it along with the remaining text.
fn word(text: &str) -> Option<(String, &str)> {
    if text.starts_with('"') {
        let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
        return Some((strings.next()?.ok()?, text.get(strings.byte_offset()..)?));
    }
    let end = text
        .find(|it: char| !it.is_ascii_alphanumeric() && !"_-".contains(it))
        .unwrap_or(text.len());
    (end > 0).then_some(text.split_at(end)).map(|(word, rest)| (word.into(), rest))
}
