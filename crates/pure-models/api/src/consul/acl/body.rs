//! Parses tokens, roles and policies from request bodies. Unsupported fields are rejected rather
//! than ignored.

use super::rules;
use crate::consul::input::{Fields, Request, millis};
use crate::consul::reply::{Checked, bad, not_supported};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use consul::{AclPolicy, AclRole, Secret, SecretText, Token, Uuid};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The placeholder for a secret that the caller is not allowed to see, or that was not stored.
pub(super) const HIDDEN: &str = "<hidden>";

/// The maximum length of each list in a token or role. The state machine also limits their combined
/// length (see [`consul::TOKEN_LINKS_MAX`]).
const LIST_MAX: usize = 64;

/// The maximum length of a policy or role name.
const NAME_BYTES_MAX: usize = 128;

/// Fields that are set by the server. Clients send them back in updates, so they are ignored, as in
/// Consul.
const READ_ONLY: [&str; 4] = ["CreateIndex", "ModifyIndex", "CreateTime", "Hash"];

/// Fields that are only accepted if they are empty or `default`.
const TENANCY: [&str; 2] = ["Namespace", "Partition"];

/// The list fields shared by tokens and roles.
const LISTS: [&str; 3] = ["Policies", "ServiceIdentities", "NodeIdentities"];

/// The value that Go clients send for an unset time.
const ZERO_TIME: &str = "0001-01-01T00:00:00Z";

/// A token, along with its plaintext secret or [`HIDDEN`].
pub(super) struct SentToken {
    pub(super) token: Token,
    pub(super) secret: String,
}

pub(super) fn id_in(text: &str) -> Checked<Uuid> {
    Uuid::parse(text).ok_or_else(|| bad(format!("Invalid ID {text:?}: it must be a UUID")))
}

/// Creates a token without any permissions, using the `given` secret or a random one if that is
/// empty. Secrets must be UUIDs, which keeps users from choosing weak ones.
pub(super) fn new_token(request: &Request, given: String) -> Checked<SentToken> {
    let random = || Uuid((request.context.random)());
    let secret = if given.is_empty() { random().to_string() } else { given };
    if Uuid::parse(&secret).is_none() {
        return Err(bad("Invalid token secret: it must be a UUID"));
    }
    let token = Token {
        accessor: random(),
        secret: Secret::of(&secret),
        secret_text: Some(SecretText(secret.clone())),
        created_ms: request.context.wall_ms,
        ..Token::default()
    };
    Ok(SentToken { token, secret })
}

pub(super) fn token(request: &Request) -> Checked<SentToken> {
    let own = ["AccessorID", "SecretID", "Roles", "Local", "ExpirationTTL", "ExpirationTime"];
    let unsupported = ["TemplatedPolicies", "AuthMethod", "AuthMethodNamespace", "Rules", "Legacy"];
    let fields = fields(request, "a token", &[&own[..], &LISTS].concat(), &unsupported)?;
    let given = fields.text("SecretID")?;
    let keeps_secret = !request.name.is_empty() && (given.is_empty() || given == HIDDEN);
    let SentToken { token, secret } = if keeps_secret {
        SentToken { token: Token::default(), secret: HIDDEN.into() }
    } else {
        new_token(request, given)?
    };
    let token = Token {
        accessor: given_id(request, &fields, "AccessorID")?.unwrap_or(token.accessor),
        secret: token.secret,
        secret_text: token.secret_text,
        description: fields.name(&["Description"])?,
        policies: links(&fields, "Policies")?,
        roles: links(&fields, "Roles")?,
        service_identities: service_identities(request, &fields)?,
        node_identities: node_identities(request, &fields)?,
        is_local: fields.flag("Local")?,
        created_ms: request.context.wall_ms,
        ttl_ms: ttl_ms(&fields, request.context.wall_ms)?,
        timer: 0,
    };
    Ok(SentToken { token, secret })
}

pub(super) fn role(request: &Request) -> Checked<AclRole> {
    let known = [&["ID", "Name"][..], &LISTS].concat();
    let fields = fields(request, "a role", &known, &["TemplatedPolicies"])?;
    Ok(AclRole {
        name: name(&fields, "Role")?,
        id: id_or_new(request, &fields)?,
        description: fields.name(&["Description"])?,
        policies: links(&fields, "Policies")?,
        service_identities: service_identities(request, &fields)?,
        node_identities: node_identities(request, &fields)?,
    })
}

pub(super) fn policy(request: &Request) -> Checked<AclPolicy> {
    let fields = fields(request, "a policy", &["ID", "Name", "Rules", "Datacenters"], &[])?;
    let name = name(&fields, "Policy")?;
    let text = fields.text("Rules")?;
    require_own_datacenter(request, &fields.texts("Datacenters")?)?;
    let rules =
        rules::parse(&text).map_err(|why| bad(format!("Failed to parse ACL rules: {why}")))?;
    let description = fields.name(&["Description"])?;
    Ok(AclPolicy { id: id_or_new(request, &fields)?, name, description, text, rules })
}

/// Parses the request body, which error messages refer to as `what`. It may contain the fields
/// common to tokens, roles and policies, the `known` fields, and any `unsupported` fields that are
/// empty.
fn fields<'a>(
    request: &'a Request,
    what: &str,
    known: &[&str],
    unsupported: &[&str],
) -> Checked<Fields<'a>> {
    let fields = request.fields()?;
    fields
        .allow_only(&[known, unsupported, &["Description"], &READ_ONLY, &TENANCY].concat(), what)?;
    fields.reject(&TENANCY, "namespaces and partitions")?;
    match unsupported.iter().find(|name| fields.is_set(name)) {
        Some(name) => Err(not_supported(&format!("the {name} field in {what}"))),
        None => Ok(fields),
    }
}

/// Returns the ID given in the path or in the named field. If both are present, they must match.
fn given_id(request: &Request, fields: &Fields, name: &str) -> Checked<Option<Uuid>> {
    let read = |text: &str| (!text.is_empty()).then(|| id_in(text)).transpose();
    match (read(request.name)?, read(&fields.text(name)?)?) {
        (Some(in_path), Some(in_body)) if in_path != in_body => Err(bad(format!(
            "The {name} in the request body does not match the one in the URL path"
        ))),
        (in_path, in_body) => Ok(in_path.or(in_body)),
    }
}

fn id_or_new(request: &Request, fields: &Fields) -> Checked<Uuid> {
    Ok(given_id(request, fields, "ID")?.unwrap_or_else(|| Uuid((request.context.random)())))
}

fn name(fields: &Fields, kind: &str) -> Checked<String> {
    let name = fields.text("Name")?;
    if !(1..=NAME_BYTES_MAX).contains(&name.len())
        || !name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
    {
        return Err(bad(format!(
            "Invalid {kind}: Name must consist of 1 to {NAME_BYTES_MAX} letters, digits, dashes \
             or underscores"
        )));
    }
    Ok(name)
}

/// Extracts a non-empty name from each object in a list, using `read`. The objects may only contain
/// the `known` fields.
fn names_in(
    fields: &Fields,
    list: &str,
    known: &[&str],
    read: impl Fn(&Fields) -> Checked<String>,
) -> Checked<Vec<String>> {
    let items = fields.objects(list)?;
    if items.len() > LIST_MAX {
        return Err(bad(format!("A token or role can have at most {LIST_MAX} {list}")));
    }
    let name_of = |item: &Fields| {
        item.allow_only(known, list)?;
        let name = Some(read(item)?).filter(|it| !it.is_empty());
        name.ok_or_else(|| bad(format!("An entry in {list} has no name")))
    };
    items.iter().map(name_of).collect()
}

/// Parses a list of policy or role links into their IDs or names.
fn links(fields: &Fields, list: &str) -> Checked<Vec<String>> {
    names_in(fields, list, &["ID", "Name"], |it| it.name(&["ID", "Name"]))
}

fn service_identities(request: &Request, fields: &Fields) -> Checked<Vec<String>> {
    names_in(fields, "ServiceIdentities", &["ServiceName", "Datacenters"], |it| {
        require_own_datacenter(request, &it.texts("Datacenters")?)?;
        it.name(&["ServiceName"])
    })
}

fn node_identities(request: &Request, fields: &Fields) -> Checked<Vec<String>> {
    names_in(fields, "NodeIdentities", &["NodeName", "Datacenter"], |it| {
        require_own_datacenter(request, &[it.text("Datacenter")?])?;
        it.name(&["NodeName"])
    })
}

/// Rejects permissions that are scoped to other datacenters only, since they must not take effect
/// here. An empty list means all datacenters.
fn require_own_datacenter(request: &Request, names: &[String]) -> Checked<()> {
    if names.is_empty() || names.iter().any(|it| request.require_datacenter(it).is_ok()) {
        return Ok(());
    }
    let own = &request.context.settings.datacenter;
    Err(not_supported(&format!("permissions that only apply to datacenters other than {own}")))
}

/// Returns the time from `now_ms` until the token expires, or 0 if it never expires.
fn ttl_ms(fields: &Fields, now_ms: u64) -> Checked<u64> {
    let ttl = fields.duration("ExpirationTTL")?;
    let time = fields.text("ExpirationTime")?;
    if time.is_empty() || time == ZERO_TIME {
        return Ok(millis(ttl));
    }
    if !ttl.is_zero() {
        return Err(bad("A token cannot have both ExpirationTTL and ExpirationTime"));
    }
    let end = OffsetDateTime::parse(&time, &Rfc3339).map_err(|_| {
        bad("ExpirationTime must be an RFC 3339 timestamp such as \"2030-01-31T12:00:00Z\"")
    })?;
    let left = u64::try_from(end.unix_timestamp_nanos() / 1_000_000 - i128::from(now_ms));
    left.ok().filter(|it| *it > 0).ok_or_else(|| bad("ExpirationTime must be in the future"))
}
