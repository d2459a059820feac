//! Formats a certificate subject the same way as Java's `X500Principal.getName()` (RFC 2253).
//! ZooKeeper ACLs store subjects in this format.

use x509_parser::asn1_rs::{Any, Tag, ToDer};
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

/// The attribute types that have a keyword (RFC 2253, 2.3).
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Formats a distinguished name, with its components in reverse order. Returns `None` if
/// `attribute` cannot format a component.
pub(super) fn format(
    name: &X509Name<'_>,
    attribute: fn(&AttributeTypeAndValue<'_>) -> Option<String>,
) -> Option<String> {
    let mut parts = Vec::new();
    for part in name.iter_rdn() {
        parts.push(part.iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

/// Formats an attribute. The value is hex-encoded, unless it is a string and the attribute type has
/// a keyword (RFC 2253, 2.4).
pub(super) fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let id = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|it| it.0 == id).map(|it| it.1);
    if let Some((keyword, text)) = keyword.zip(text(attribute.attr_value())) {
        return Some(format!("{keyword}={}", escape(&text)));
    }
    let der = attribute.attr_value().to_der_vec().ok()?;
    let digits = data_encoding::HEXLOWER.encode(&der);
    Some(format!("{}=#{digits}", keyword.unwrap_or(&id)))
}

/// Decodes a string value. Returns `None` if the value is not a string or is malformed. Java
/// replaces malformed bytes instead, which can map different subjects to the same identity.
fn text(value: &Any<'_>) -> Option<String> {
    match value.tag() {
        Tag::Utf8String => String::from_utf8(value.data.to_vec()).ok(),
        Tag::PrintableString | Tag::Ia5String | Tag::GeneralString if !value.data.is_ascii() => {
            None
        }
        Tag::PrintableString | Tag::Ia5String | Tag::TeletexString | Tag::GeneralString => {
            Some(value.data.iter().copied().map(char::from).collect())
        }
        Tag::BmpString => {
            let units = value.data.chunks(2).map(|it| it.try_into().ok().map(u16::from_be_bytes));
            String::from_utf16(&units.collect::<Option<Vec<_>>>()?).ok()
        }
        _ => None,
    }
}

/// Escapes special characters, so that a single value cannot be mistaken for several attributes.
/// Like Java, this escapes more characters than the RFC requires.
fn escape(text: &str) -> String {
    let blanks = [' ', '\r'];
    let start = text.len() - text.trim_start_matches(blanks).len();
    let inner = start..text.trim_end_matches(blanks).len();
    let mut escaped = String::new();
    for (at, character) in text.char_indices() {
        if ",+\"\\<>;=#".contains(character) || !inner.contains(&at) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped.replace('\0', "\\00")
}
