//! Evaluates common go-sockaddr templates, such as `{{ GetInterfaceIP "eth0" }}`.
//!
//! A template is a pipeline that starts with a list of interfaces, applies filters, and ends with
//! `attr` or `join`. Go template variables, loops and regular expressions are not supported.

use std::cmp::Ordering;

use ipnet::IpNet;

use super::interface::Interface;

const UNSUPPORTED: &str = "the template is not supported; use GetPrivateIP, GetPublicIP, GetInterfaceIP \"NAME\", \
    or GetAllInterfaces | include \"network\" \"CIDR\" | attr \"address\"";

/// The maximum length of a template, which bounds the work done for one setting.
const TEMPLATE_BYTES_MAX: usize = 1024;

/// Evaluates the templates in `text` against this host's interfaces.
pub(crate) fn expand(text: &str) -> Result<String, String> {
    if !text.contains("{{") {
        return Ok(text.to_owned());
    }
    resolve_template(text, &super::host::interfaces()?)
}

/// Replaces each `{{ … }}` in `text` with the addresses that it selects from `interfaces`.
///
/// # Errors
/// Fails if a template is not supported or does not match any address.
pub fn resolve_template(text: &str, interfaces: &[Interface]) -> Result<String, String> {
    if text.len() > TEMPLATE_BYTES_MAX {
        return Err(format!("the template is longer than {TEMPLATE_BYTES_MAX} bytes"));
    }
    let mut resolved = String::new();
    let mut rest = text;
    while let Some((before, opened)) = rest.split_once("{{") {
        let (action, after) = opened.split_once("}}").ok_or(UNSUPPORTED)?;
        let addresses = evaluate(action.trim_matches('-'), interfaces).ok_or(UNSUPPORTED)?;
        if addresses.is_empty() {
            return Err("no interface on this host matches the template".into());
        }
        resolved.extend([before, &addresses]);
        rest = after;
    }
    Ok(resolved + rest)
}

/// Evaluates a pipeline. Returns `None` if it is not supported.
fn evaluate(action: &str, interfaces: &[Interface]) -> Option<String> {
    let mut stages = stages(action)?;
    let shorthand = longhand(stages.first()?);
    if let Some(replacement) = shorthand {
        stages.splice(..1, replacement);
    }
    let (source, rest) = stages.split_first()?;
    let (output, filters) = rest.split_last()?;
    let mut selected = select(source, interfaces)?;
    for filter in filters {
        apply(filter, &mut selected)?;
    }
    let mut addresses = selected.iter().map(|it| it.address.to_string());
    match output.as_slice() {
        ["attr", "address"] => Some(addresses.next().unwrap_or_default()),
        ["join", "address", separator] => Some(addresses.collect::<Vec<_>>().join(separator)),
        _ => None,
    }
}

/// Splits a pipeline into stages, and each stage into unquoted words.
fn stages(action: &str) -> Option<Vec<Vec<&str>>> {
    let mut stages = vec![Vec::new()];
    let mut rest = action.trim_start();
    while let Some(first) = rest.chars().next() {
        let (word, after) = match first {
            '"' | '`' => rest.get(1..)?.split_once(first)?,
            '|' => rest.split_at(1),
            _ => rest.split_at(rest.find([' ', '\t', '\n', '|']).unwrap_or(rest.len())),
        };
        if first == '|' {
            stages.push(Vec::new());
        } else {
            stages.last_mut()?.push(word);
        }
        rest = after.trim_start();
    }
    Some(stages)
}

/// Expands a shorthand function such as `GetPrivateIP` into the equivalent pipeline.
fn longhand<'a>(stage: &[&'a str]) -> Option<Vec<Vec<&'a str>>> {
    let mut stages = match stage {
        ["GetPrivateIP" | "GetPrivateIPs"] => vec![vec!["GetPrivateInterfaces"]],
        ["GetPublicIP" | "GetPublicIPs"] => vec![vec!["GetPublicInterfaces"]],
        ["GetInterfaceIP" | "GetInterfaceIPs", name] => vec![
            vec!["GetAllInterfaces"],
            vec!["include", "name", name],
            vec!["include", "flags", "forwardable"],
            vec!["sort", "type,size"],
        ],
        _ => return None,
    };
    let is_plural = stage.first()?.ends_with('s');
    stages.push(if is_plural { vec!["join", "address", " "] } else { vec!["attr", "address"] });
    Some(stages)
}

fn select<'a>(source: &[&str], interfaces: &'a [Interface]) -> Option<Vec<&'a Interface>> {
    let mut selected: Vec<_> = interfaces.iter().collect();
    match source {
        ["GetAllInterfaces"] => {}
        ["GetDefaultInterfaces"] => selected.retain(|it| it.is_default),
        [name @ ("GetPrivateInterfaces" | "GetPublicInterfaces")] => {
            let is_private = *name == "GetPrivateInterfaces";
            selected.retain(|it| it.is_up && it.is_forwardable() && it.is_private() == is_private);
            apply(&["sort", "default,type,size"], &mut selected)?;
        }
        _ => return None,
    }
    Some(selected)
}

fn apply(filter: &[&str], selected: &mut Vec<&Interface>) -> Option<()> {
    match filter {
        [verb @ ("include" | "exclude"), selector, argument] => {
            let mut kept = Vec::new();
            for interface in selected.iter() {
                if is_selected(interface, selector, argument)? == (*verb == "include") {
                    kept.push(*interface);
                }
            }
            *selected = kept;
        }
        // Sorting is stable, so sort by each key in turn from least to most significant.
        ["sort", keys] => {
            for key in keys.rsplit(',').map(str::trim) {
                let compare = comparison(key.trim_start_matches(['+', '-']))?;
                let is_descending = key.starts_with('-');
                selected.sort_by(|a, b| if is_descending { compare(b, a) } else { compare(a, b) });
            }
        }
        ["limit", count] => selected.truncate(count.parse().ok()?),
        _ => return None,
    }
    Some(())
}

/// Returns true if an interface matches a filter. `|` separates alternatives, except in a flags
/// filter, where all of the flags must match.
fn is_selected(interface: &Interface, selector: &str, argument: &str) -> Option<bool> {
    let address = interface.address;
    let parts = argument.split('|').map(|part| match (selector, &*part.to_ascii_lowercase()) {
        ("name", _) => matches_name(&interface.name, part),
        ("network", _) => Some(part.parse::<IpNet>().ok()?.contains(&address)),
        ("type", "ip") => Some(true),
        ("type", "ipv4") => Some(address.is_ipv4()),
        ("type", "ipv6") => Some(address.is_ipv6()),
        ("flag" | "flags", "up") => Some(interface.is_up),
        ("flag" | "flags", "loopback") => Some(address.is_loopback()),
        ("flag" | "flags", "forwardable") => Some(interface.is_forwardable()),
        _ => None,
    });
    let parts: Vec<bool> = parts.collect::<Option<_>>()?;
    Some(if selector.starts_with("flag") { !parts.contains(&false) } else { parts.contains(&true) })
}

/// Matches `name` against a restricted regular expression: a literal with an optional leading `^`
/// and an optional trailing `$` or `.*`. Returns `None` for any other pattern.
fn matches_name(name: &str, pattern: &str) -> Option<bool> {
    let unanchored = pattern.trim_start_matches('^');
    let literal =
        unanchored.strip_suffix('$').or(unanchored.strip_suffix(".*")).unwrap_or(unanchored);
    if !literal.chars().all(|it| it.is_ascii_alphanumeric() || "-_.:@".contains(it)) {
        return None;
    }
    Some(match (pattern.starts_with('^'), pattern.ends_with('$')) {
        (true, true) => name == literal,
        (true, false) => name.starts_with(literal),
        (false, true) => name.ends_with(literal),
        (false, false) => name.contains(literal),
    })
}

fn comparison(key: &str) -> Option<fn(&Interface, &Interface) -> Ordering> {
    Some(match key {
        "default" => |a, b| b.is_default.cmp(&a.is_default),
        "type" => |a, b| a.address.is_ipv6().cmp(&b.address.is_ipv6()),
        "size" => |a, b| a.prefix_len.cmp(&b.prefix_len),
        "private" => |a, b| b.is_private().cmp(&a.is_private()),
        "name" => |a, b| a.name.cmp(&b.name),
        "address" => |a, b| a.address.cmp(&b.address),
        _ => return None,
    })
}
