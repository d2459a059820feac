//! Reads the rules of a policy from HCL or JSON. Anything that is not understood is an error,
//! because it may be meant to deny something.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use consul::{AclPolicy, Grant, Resource, Rule};
use core::cell::Cell;
use serde_json::de::StrRead;
use syntax::{Entry, Node, Value};

/// The rules that have a single value, and those that have a block for each name or prefix. Rules
/// for a resource type that does not exist in Trimaran are checked, but have no effect.
const UNNAMED: [(&str, Option<Resource>); 5] = [
    ("acl", Some(Resource::Acl)),
    ("operator", Some(Resource::Operator)),
    ("keyring", None),
    ("mesh", None),
    ("peering", None),
];
const NAMED: [(&str, Option<Resource>); 8] = [
    ("key", Some(Resource::Key)),
    ("service", Some(Resource::Service)),
    ("node", Some(Resource::Node)),
    ("session", Some(Resource::Session)),
    ("event", Some(Resource::Event)),
    ("agent", Some(Resource::Agent)),
    ("query", None),
    ("identity", None),
];

const NO_POLICY: &str = "the block has no policy";

/// Parses the rules of a policy, or returns a description of the error.
pub(super) fn parse(text: &str) -> Result<Vec<Rule>, String> {
    let text = base::codec::text::decode(text.as_bytes()).unwrap_or(text);
    let root = match syntax::is_json(text) {
        true => syntax::parse_json(StrRead::new(text), &Cell::new(1)),
        false => syntax::parse_hcl(text),
    };
    let root = root.map_err(|why| format!("line {}: {}", why.line, why.message))?;
    let mut rules = Vec::new();
    // As in Consul, a value that is repeated replaces the earlier one.
    let mut unnamed = UNNAMED.map(|(kind, resource)| (kind, resource, None));
    for Entry { key, node } in root.entries().unwrap_or_default() {
        let kind = key.to_ascii_lowercase();
        if let Some((.., value)) = unnamed.iter_mut().find(|it| it.0 == kind) {
            *value = grant(node, None).map_err(|why| format!("`{kind}`: {why}"))?;
            continue;
        }
        let word = kind.strip_suffix("_prefix");
        let known = NAMED.iter().find(|it| it.0 == word.unwrap_or(&kind));
        let &(_, resource) = known.ok_or_else(|| format!("unknown rule {key:?}"))?;
        let names = node.entries().ok_or_else(|| format!("`{kind}` needs a name and a block"))?;
        for Entry { key: name, node } in names {
            let grant =
                blocks(node, resource).map_err(|why| format!("`{kind} {name:?}`: {why}"))?;
            let is_prefix = word.is_some();
            rules.extend(resource.map(|resource| Rule {
                resource,
                is_prefix,
                name: name.clone(),
                grant,
            }));
        }
    }
    rules.extend(unnamed.into_iter().filter_map(|(_, resource, grant)| {
        Some(Rule { resource: resource?, is_prefix: false, name: String::new(), grant: grant? })
    }));
    Ok(rules)
}

/// Returns true if a stored policy's rules are not those that its text has. Up to release 0.3,
/// whatever could not be read was left out.
pub(super) fn is_misread(policy: &AclPolicy) -> bool {
    let effect = |rules: &[Rule]| {
        let mut grants = BTreeMap::new();
        for Rule { resource, is_prefix, name, grant } in rules {
            let name = resource.canonical(name).into_owned();
            let strongest = grants.entry((*resource, *is_prefix, name)).or_insert(*grant);
            *strongest = Grant::max(*strongest, *grant);
        }
        grants
    };
    // The built-in policy has rules, but no text.
    !policy.text.is_empty()
        && parse(&policy.text).map(|it| effect(&it)) != Ok(effect(&policy.rules))
}

/// Returns what a name's blocks grant. JSON can list several, of which the strongest applies.
fn blocks(node: &Node, resource: Option<Resource>) -> Result<Grant, String> {
    let mut strongest = None;
    for block in node.items() {
        let Value::Object(fields) = &block.value else { return Err("expected a block".into()) };
        let mut policy = None;
        for Entry { key, node } in fields {
            match key.to_ascii_lowercase().as_str() {
                "policy" => policy = grant(node, resource)?,
                "intentions" if matches!(resource, Some(Resource::Service) | None) => {
                    grant(node, None)?;
                }
                _ => return Err(format!("unknown field {key:?}")),
            }
        }
        strongest = strongest.max(Some(policy.ok_or(NO_POLICY)?));
    }
    Ok(strongest.ok_or(NO_POLICY)?)
}

/// Parses an access level. An empty one is the same as none.
fn grant(node: &Node, resource: Option<Resource>) -> Result<Option<Grant>, String> {
    let Value::Text(text) = &node.value else { return Err("expected a string".into()) };
    Ok(Some(match text.as_str() {
        "" => return Ok(None),
        "read" => Grant::Read,
        "list" if resource == Some(Resource::Key) => Grant::Read,
        "write" => Grant::Write,
        "deny" => Grant::Deny,
        _ => return Err(format!("invalid policy {text:?}")),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_policy_is_misread_if_its_text_means_something_else() {
        let stored = |text: &str, read_as: &str| {
            let rules = read_as.split(';').flat_map(|it| parse(it).unwrap()).collect();
            is_misread(&AclPolicy { text: text.into(), rules, ..AclPolicy::default() })
        };
        let all = r#"key_prefix "" { policy = "write" }"#;
        assert!(!stored(all, all) && !stored("", all));
        assert!(stored(&format!("{all} /* open"), all));
        assert!(stored(r#"acl = "write" acl = "read""#, r#"acl = "write";acl = "read""#));
        assert!(!stored(r#"acl = "read" acl = "write""#, r#"acl = "read";acl = "write""#));
    }
}
