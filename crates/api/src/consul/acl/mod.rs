//! `/v1/acl`: tokens and policies. `rules` reads the text of a policy.

mod rules;

use super::call::Call;
use super::format as shape;
use super::input::{Fields, Request, millis};
use super::reply::{Checked, Reply, bad};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use consul::{AclPolicy, Action, Read, Refusal, Response, Row, Secret, Token, Uuid};
use serde_json::{Value as Json, json};
use time::OffsetDateTime;

/// The limit on the policies, and on the identities, of one token. Every request of the token looks at each.
const LINKS_MAX: usize = 64;

/// Only a hash of a secret is stored, so it is shown only to a caller that has just made it or sent it.
const HIDDEN: &str = "<hidden>";

/// RFC 3339.
fn timestamp(unix_ms: u64) -> String {
    let at = OffsetDateTime::from_unix_timestamp((unix_ms / 1000).cast_signed())
        .unwrap_or(OffsetDateTime::UNIX_EPOCH);
    format!("{}T{:02}:{:02}:{:02}Z", at.date(), at.hour(), at.minute(), at.second())
}

/// The tokens among these rows, which also have their policies.
fn token_entries<'a>(rows: &'a [Arc<Row>], secret: &'a str) -> impl Iterator<Item = Json> + 'a {
    let policies: Vec<(String, &AclPolicy)> =
        rows.iter().filter_map(|row| row.policy()).map(|it| (it.id.to_string(), it)).collect();
    rows.iter().filter_map(move |row| {
        let token = row.token()?;
        let link = |id: &String| policies.iter().find(|it| it.0 == *id).map(|(id, it)| json!({ "ID": id, "Name": it.name }));
        let named = |field: &str, names: &[String]| names.iter().map(|name| json!({ field: name })).collect::<Json>();
        let entry = json!({
            "AccessorID": token.accessor.to_string(), "SecretID": secret, "Description": token.description,
            "Policies": token.policies.iter().filter_map(link).collect::<Json>(),
            "ServiceIdentities": named("ServiceName", &token.service_identities),
            "NodeIdentities": named("NodeName", &token.node_identities),
            "Local": false, "CreateTime": timestamp(token.created_ms),
        });
        let expiry = (token.ttl_ms > 0).then(|| ("ExpirationTime", timestamp(token.created_ms.saturating_add(token.ttl_ms)).into()));
        Some(shape::indexed(row, shape::with(entry, expiry)))
    })
}

fn one_token(response: &Response, secret: &str) -> Reply {
    token_entries(&response.rows, secret)
        .next()
        .map_or_else(|| Refusal::UnknownToken.into(), |it| Reply::json(&it))
}

fn policy_entry(row: &Row) -> Option<Json> {
    let AclPolicy { id, name, description, text, .. } = row.policy()?;
    Some(shape::indexed(
        row,
        json!({ "ID": id.to_string(), "Name": name, "Description": description, "Rules": text }),
    ))
}

fn id_in(text: &str) -> Checked<Uuid> {
    Uuid::parse(text).ok_or_else(|| bad(format!("Invalid ID {text:?}: it must be a UUID")))
}

/// The id in the path, or else in this field, or else a new one.
fn id_or_new(request: &Request, fields: &Fields, name: &str) -> Checked<Uuid> {
    match (request.name, fields.text(name)?.as_str()) {
        ("", "") => Ok(Uuid((request.context.random)())),
        ("", id) | (id, _) => id_in(id),
    }
}

/// The secret in this field, or else a new one. It must be a UUID, so that nobody chooses a word.
fn secret_or_new(request: &Request, fields: &Fields, name: &str) -> Checked<String> {
    let given = fields.text(name)?;
    if given.is_empty() {
        Ok(Uuid((request.context.random)()).to_string())
    } else {
        Uuid::parse(&given).map(|_| given).ok_or_else(|| bad(format!("{name} must be a UUID")))
    }
}

/// A repeated write gets the response of the first one, whose secret may be another.
fn new_token(response: &Response, secret: &str) -> Reply {
    let stored = response.rows.iter().find_map(|row| row.token()).map(|it| it.secret);
    one_token(response, if stored == Some(Secret::of(secret)) { secret } else { HIDDEN })
}

/// Installers look for this text.
pub(super) fn already_bootstrapped() -> Reply {
    Reply::error(403, "Permission denied: ACL bootstrap no longer allowed")
}

pub(super) fn bootstrap(request: &Request) -> Checked<Call> {
    let secret = secret_or_new(request, &request.fields()?, "BootstrapSecret")?;
    let token = Token {
        accessor: Uuid((request.context.random)()),
        secret: Secret::of(&secret),
        description: "Bootstrap Token (Global Management)".into(),
        created_ms: request.context.wall_ms,
        ..Token::default()
    };
    let render = move |response: &Response| match response.refusal() {
        None => new_token(response, &secret),
        Some(Refusal::Exists) => already_bootstrapped(),
        Some(why) => why.clone().into(),
    };
    Ok(Call::Write {
        command: request.command(Action::Bootstrap(token.into())),
        render: Box::new(render),
    })
}

pub(super) fn set_token(request: &Request) -> Checked<Call> {
    let fields = request.fields()?;
    let is_update = !request.name.is_empty();
    fields.refuse(
        &["Roles", "TemplatedPolicies", "Rules"],
        "ACL roles, templates and legacy rules",
    )?;
    if !is_update {
        fields.refuse(&["ExpirationTime"], "a time of expiry; give ExpirationTTL")?;
    }
    let names = |list: &str, names: &[&str]| match fields.objects(list)? {
        all if all.len() > LINKS_MAX => {
            Err(bad(format!("A token can have at most {LINKS_MAX} {list}")))
        }
        all => all.iter().map(|it| it.name(names)).collect::<Checked<Vec<_>>>(),
    };
    for identity in
        [fields.objects("ServiceIdentities")?, fields.objects("NodeIdentities")?].concat()
    {
        let mut datacenters =
            identity.texts("Datacenters")?.into_iter().chain([identity.text("Datacenter")?]);
        datacenters.try_for_each(|it| request.require_datacenter(&it))?;
    }
    let secret =
        if is_update { HIDDEN.into() } else { secret_or_new(request, &fields, "SecretID")? };
    let token = Token {
        accessor: id_or_new(request, &fields, "AccessorID")?,
        secret: Secret::of(&secret),
        description: fields.name(&["Description"])?,
        policies: names("Policies", &["ID", "Name"])?,
        service_identities: names("ServiceIdentities", &["ServiceName"])?,
        node_identities: names("NodeIdentities", &["NodeName"])?,
        created_ms: request.context.wall_ms,
        ttl_ms: millis(fields.duration("ExpirationTTL")?),
        timer: 0,
    };
    Request::write(
        request.command(Action::SetToken { token: token.into(), is_update }),
        move |it| new_token(it, &secret),
    )
}

pub(super) fn own_token(request: &Request) -> Checked<Call> {
    let secret = request.context.secret.clone().unwrap_or_default();
    request.read(Read::OwnToken, move |response| one_token(response, &secret))
}

pub(super) fn token(request: &Request) -> Checked<Call> {
    request.read(Read::Tokens(Some(id_in(request.name)?)), |response| one_token(response, HIDDEN))
}

pub(super) fn tokens(request: &Request) -> Checked<Call> {
    let policy = request.params.get("policy").map(String::from);
    request.read(Read::Tokens(None), move |response| {
        let is_wanted = |row: &&Arc<Row>| {
            row.token().zip(policy.as_ref()).is_none_or(|(it, id)| it.policies.contains(id))
        };
        Reply::list(token_entries(
            &response.rows.iter().filter(is_wanted).cloned().collect::<Vec<_>>(),
            HIDDEN,
        ))
    })
}

pub(super) fn delete_token(request: &Request) -> Checked<Call> {
    Request::write(request.command(Action::DeleteToken(id_in(request.name)?)), |_| {
        Reply::json(&true.into())
    })
}

pub(super) fn set_policy(request: &Request) -> Checked<Call> {
    let fields = request.fields()?;
    let name = fields.text("Name")?;
    let text = fields.text("Rules")?;
    if !(1..=128).contains(&name.len())
        || !name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
    {
        return Err(bad(
            "Invalid Policy: its Name must have 1 to 128 letters, digits, dashes and underscores",
        ));
    }
    fields.texts("Datacenters")?.iter().try_for_each(|it| request.require_datacenter(it))?;
    let rules =
        rules::parse(&text).map_err(|why| bad(format!("Failed to parse ACL rules: {why}")))?;
    let policy = AclPolicy {
        id: id_or_new(request, &fields, "ID")?,
        name,
        description: fields.name(&["Description"])?,
        text,
        rules,
    };
    let action = Action::SetPolicy { policy: policy.into(), is_update: !request.name.is_empty() };
    Request::write(request.command(action), |response| {
        Reply::json(&response.rows.first().and_then(|row| policy_entry(row)).into())
    })
}

/// By its id or its name.
pub(super) fn policy(request: &Request) -> Checked<Call> {
    let name = request.required_name("policy")?;
    request.read(Read::Policies, move |response| {
        let is_named = |it: &AclPolicy| {
            it.name.eq_ignore_ascii_case(&name) || Some(it.id) == Uuid::parse(&name)
        };
        let found = response
            .rows
            .iter()
            .find(|row| row.policy().is_some_and(is_named))
            .and_then(|row| policy_entry(row));
        found.map_or_else(
            || Reply::error(404, "Requested policy does not exist: ACL not found"),
            |it| Reply::json(&it),
        )
    })
}

pub(super) fn policies(request: &Request) -> Checked<Call> {
    request.read(Read::Policies, |response| {
        Reply::list(response.rows.iter().filter_map(|row| policy_entry(row)))
    })
}

pub(super) fn delete_policy(request: &Request) -> Checked<Call> {
    Request::write(request.command(Action::DeletePolicy(id_in(request.name)?)), |_| {
        Reply::json(&true.into())
    })
}
