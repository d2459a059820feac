//! Formats a certificate subject the way release 0.1 did. ACLs stored by that release use this
//! format, and its nodes do not understand any other.

use x509_parser::asn1_rs::{Any, FromDer};
use x509_parser::objects::{oid_registry, oid2abbrev};
use x509_parser::x509::AttributeTypeAndValue;

/// Formats an attribute. Returns `None` for a string value that looks like the hex-encoded form,
/// because the result could collide with another subject in the current format.
pub(super) fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let kind = oid2abbrev(attribute.attr_type(), oid_registry());
    let kind = kind.map_or_else(|_| attribute.attr_type().to_id_string(), String::from);
    let Ok(text) = attribute.as_str() else {
        let bytes: Vec<String> =
            attribute.as_slice().iter().map(|it| format!("{it:02x}")).collect();
        return Some(format!("{kind}=#[{}]", bytes.join(", ")));
    };
    if text.strip_prefix('#').is_some_and(is_der) {
        return None;
    }
    let escape = |it: char| ",+\"\\<>;=".contains(it).then_some('\\').into_iter().chain([it]);
    Some(format!("{kind}={}", String::from_iter(text.chars().flat_map(escape))))
}

fn is_der(digits: &str) -> bool {
    let bytes = data_encoding::HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok();
    bytes.is_some_and(|it| matches!(Any::from_der(&it), Ok(([], _))))
}
