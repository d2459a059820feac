//! Authentication: scheme names, digest identities, validation of client ACLs, and SASL DIGEST-MD5
//! (RFC 2831).

use super::settings::Settings;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use md5::Md5;
use sha1::{Digest, Sha1};
use zookeeper::{Acl, Acls, Code, Identity, Scheme};

const SCHEMES: [(&str, Scheme); 6] = [
    ("world", Scheme::World),
    ("digest", Scheme::Digest),
    ("ip", Scheme::Ip),
    ("sasl", Scheme::Sasl),
    ("x509", Scheme::X509),
    ("super", Scheme::Super),
];

/// The size limits for an ACL. ACLs must be small because every operation is checked against one
/// and every change carries one. `ip` entries have a lower limit because they are parsed on each
/// check.
pub(super) const ACL_ENTRIES_MAX: usize = 128;
pub(super) const ACL_ADDRESSES_MAX: usize = 32;
pub(super) const ACL_ID_BYTES_MAX: usize = 4 << 10;

/// The realm that ZooKeeper clients expect.
const REALM: &str = "zk-sasl-md5";

/// Returns the name used for a scheme in ACLs.
#[must_use]
pub fn name_of(scheme: Scheme) -> &'static [u8] {
    SCHEMES.iter().find(|it| it.1 == scheme).map_or(&[], |it| it.0.as_bytes())
}

/// Returns the user name, which is the part before the first colon.
pub(super) fn user_in(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == b':').next().unwrap_or_default()
}

/// Returns the digest identity for `user:password` credentials.
pub(super) fn digest(credentials: &[u8]) -> Identity {
    let hash = BASE64_STANDARD.encode(Sha1::digest(credentials));
    Identity {
        scheme: Scheme::Digest,
        id: [user_in(credentials), b":", hash.as_bytes()].concat().into(),
    }
}

/// Validates the ACL entries sent by a client and removes duplicates. Entries with the `auth`
/// scheme are replaced by the identities that the client has authenticated as.
pub(super) fn resolve(sent: Vec<(i32, Bytes, Bytes)>, own: &[Identity]) -> Result<Acls, Code> {
    let mut acls = Vec::new();
    let mut seen = BTreeSet::new();
    for (permissions, scheme, id) in sent {
        let mut identities = Vec::new();
        if scheme == "auth" {
            let proven = own
                .iter()
                .filter(|it| matches!(it.scheme, Scheme::Digest | Scheme::Sasl | Scheme::X509));
            identities.extend(proven.cloned());
        } else if let Some(&(_, scheme)) = SCHEMES.iter().find(|it| scheme == it.0) {
            identities.extend(Some(Identity { scheme, id }).filter(Identity::is_valid));
        }
        if identities.is_empty() || acls.len() > ACL_ENTRIES_MAX {
            return Err(Code::InvalidAcl);
        }
        let new = identities.into_iter().map(|identity| Acl { permissions, identity });
        acls.extend(new.filter(|acl| seen.insert(acl.clone())));
    }
    let identities = || acls.iter().map(|acl: &Acl| &acl.identity);
    let is_small = (1..=ACL_ENTRIES_MAX).contains(&acls.len())
        && identities().filter(|it| it.scheme == Scheme::Ip).count() <= ACL_ADDRESSES_MAX
        && identities().map(|it| it.id.len()).sum::<usize>() <= ACL_ID_BYTES_MAX;
    if is_small { Ok(acls.into()) } else { Err(Code::InvalidAcl) }
}

/// Builds the server's initial SASL challenge.
pub(super) fn challenge(nonce: &str) -> String {
    format!(r#"realm="{REALM}",nonce="{nonce}",qop="auth",charset=utf-8,algorithm=md5-sess"#)
}

/// Returns the user name in a client's SASL response.
pub(super) fn claimed_user(response: &[u8]) -> Option<String> {
    directives(str::from_utf8(response).ok()?)?.remove("username")
}

/// Verifies the client's response to [`challenge`] (RFC 2831, section 2.1.2). Returns the user name
/// and the server's proof.
pub(super) fn verify(
    settings: &Settings,
    nonce: &str,
    response: &[u8],
) -> Option<(String, String)> {
    let fields = directives(str::from_utf8(response).ok()?)?;
    let field = |name: &str| fields.get(name).map(String::as_str);
    let user = field("username")?;
    let cnonce = field("cnonce")?;
    let uri = field("digest-uri")?;
    let password = settings.sasl_users.get(user)?;
    let is_plain = field("nonce")? == nonce
        && field("nc")? == "00000001"
        && field("qop").is_none_or(|it| it == "auth")
        && field("authzid").is_none_or(|it| it == user);
    let secret = Md5::digest(format!("{user}:{}:{password}", field("realm").unwrap_or_default()));
    let acting = field("authzid").map(|it| format!(":{it}")).unwrap_or_default();
    let first = md5_hex([&secret[..], format!(":{nonce}:{cnonce}{acting}").as_bytes()].concat());
    let proof = |method: &str| {
        let second = md5_hex(format!("{method}:{uri}"));
        md5_hex(format!("{first}:{nonce}:00000001:{cnonce}:auth:{second}"))
    };
    // Each connection has its own nonce and gets only one attempt, so the timing of this comparison
    // does not leak anything useful.
    (is_plain && field("response")? == proof("AUTHENTICATE"))
        .then(|| (user.into(), format!("rspauth={}", proof(""))))
}

/// Returns the MD5 digest of `input` as 32 lowercase hexadecimal digits.
fn md5_hex(input: impl AsRef<[u8]>) -> String {
    format!("{:032x}", u128::from_be_bytes(Md5::digest(input).into()))
}

/// Parses a list of directives such as `name=value,name="quoted value"`.
fn directives(text: &str) -> Option<BTreeMap<String, String>> {
    let mut fields = BTreeMap::new();
    let mut chars = text.chars().peekable();
    while chars.peek().is_some() {
        let name: String = chars.by_ref().take_while(|it| *it != '=').collect();
        let mut value = String::new();
        let mut is_quoted = false;
        while let Some(next) = chars.next() {
            match next {
                '"' => is_quoted = !is_quoted,
                '\\' if is_quoted => value.push(chars.next()?),
                ',' if !is_quoted => break,
                other => value.push(other),
            }
        }
        if fields.insert(name.trim().to_ascii_lowercase(), value).is_some() {
            return None;
        }
    }
    Some(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: a `multi` on a znode with a large ACL stalled every replica for seconds.
    #[test]
    fn oversized_acl_is_rejected() {
        let is_valid = |scheme: &'static str, ids: Vec<String>| {
            resolve(ids.into_iter().map(|id| (31, scheme.into(), id.into())).collect(), &[]).is_ok()
        };
        let addresses = |count: usize| (0..count).map(|it| format!("10.0.0.{it}")).collect();
        assert!(is_valid("ip", addresses(32)) && !is_valid("ip", addresses(33)));
        assert!(is_valid("sasl", addresses(128)) && !is_valid("sasl", addresses(129)));
        assert!(!is_valid("sasl", vec!["a".repeat(5000)]));
    }

    #[test]
    fn the_example_of_rfc_2831_passes_and_a_wrong_password_does_not() {
        let response = concat!(
            r#"charset=utf-8,username="chris",realm="elwood.innosoft.com",nonce="OA6MG9tEQGm2hh",nc=00000001,"#,
            r#"cnonce="OA6MHXh6VqTrRk",digest-uri="imap/elwood.innosoft.com","#,
            "response=d388dad90d4bbd760a152321f2143af7,qop=auth"
        );
        let check = |password: &str, nonce| {
            let settings = Settings {
                sasl_users: [("chris".into(), password.into())].into(),
                ..Settings::default()
            };
            verify(&settings, nonce, response.as_bytes()).map(|(_, proof)| proof)
        };
        assert_eq!(
            check("secret", "OA6MG9tEQGm2hh").unwrap(),
            "rspauth=ea40f60335c427b5527b84dbabcdfffd"
        );
        assert_eq!((check("other", "OA6MG9tEQGm2hh"), check("secret", "replayed")), (None, None));
    }
}
