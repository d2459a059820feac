//! The `/v1/acl` endpoints for tokens, roles, policies and the default policy.
//!
//! `body` parses requests, using `rules` for the policy language, and `entries` renders responses.
//! `setup` reconciles the stored ACLs with a member's configuration.

mod body;
mod entries;
mod rules;
pub(super) mod setup;

use super::call::{Call, Settings};
use super::input::Request;
use super::reply::{Checked, Reply, bad, not_supported};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use body::{HIDDEN, SentToken, id_in};
use consul::{Action, DefaultPolicy, Read, Rejection, Response, Row, Secret, Token, Uuid};
use entries::Entries;
use serde_json::json;
use setup::default_policy_in;

/// Returns the error for a repeated bootstrap. Installers depend on its wording.
pub(super) fn already_bootstrapped() -> Reply {
    Reply::error(403, "Permission denied: ACL bootstrap no longer allowed")
}

/// Returns a warning if this member's configured default policy differs from the one in effect.
/// `response` is the response to [`Read::DefaultPolicy`], or to [`Read::OwnToken`] with any valid
/// token.
#[must_use]
pub fn default_policy_warning(settings: &Settings, response: &Response) -> Option<String> {
    let wanted = settings.acl_default_policy?;
    if wanted == DefaultPolicy::Deny && response.rejection() == Some(&Rejection::AclDisabled) {
        return Some(
            "the default ACL policy is set to deny, but ACLs are not enabled; run `consul acl bootstrap`".into(),
        );
    }
    let stored = default_policy_in(response).filter(|it| *it != wanted)?.name();
    let wanted = wanted.name();
    Some(format!(
        "the default ACL policy is configured as {wanted}, but the policy stored in the cluster \
         is {stored} and takes precedence; change the setting, or send \
         {{\"DefaultPolicy\":\"{wanted}\"}} to PUT /v1/acl/default-policy"
    ))
}

/// Renders a token that was created by this request.
///
/// A retried write gets the cached response of the first attempt. Before cluster version 3, that
/// attempt's random secret is not stored anywhere. This is reported as an error, since a script
/// would otherwise save the placeholder as the secret.
fn created_token(request: &Request, secret: String) -> impl Fn(&Response) -> Reply + use<> {
    let hash = Secret::of(&secret);
    let show = one_token(request, secret);
    move |response| match response.rows.iter().find_map(|row| row.token()) {
        Some(token) if token.secret != hash && token.secret_text.is_none() => {
            let accessor = token.accessor;
            let why = format!(
                "Token {accessor} was created, but the response containing its secret was lost; \
                 try: create a new token and delete this one. If this was the bootstrap token, \
                 use a server's administration socket to do so"
            );
            Reply::error(500, why)
        }
        _ => show(response),
    }
}

/// Renders the token in a response, showing `secret` only if it belongs to that token.
fn one_token(request: &Request, secret: String) -> impl Fn(&Response) -> Reply + use<> {
    let settings = Arc::clone(&request.context.settings);
    move |response| {
        let entries = Entries::of(&response.rows, &settings.datacenter);
        let entry = response.rows.iter().find_map(|row| {
            let is_own = row.token()?.secret == Secret::of(&secret);
            entries.token(row, if is_own { &secret } else { HIDDEN })
        });
        entry.map_or_else(|| Rejection::UnknownToken.into(), |it| Reply::json(&it))
    }
}

fn found_or_404(entry: Option<serde_json::Value>, kind: &str) -> Reply {
    match entry {
        Some(entry) => Reply::json(&entry),
        None => Reply::error(404, format!("Requested {kind} does not exist: ACL not found")),
    }
}

/// Returns true if the row is the policy or role with the given ID or name.
fn is_named(row: &Row, id_or_name: &str) -> bool {
    row.id_and_name().is_some_and(|(id, name)| {
        name.eq_ignore_ascii_case(id_or_name) || Some(id) == Uuid::parse(id_or_name)
    })
}

/// Returns a predicate that tests whether a list contains the value of the named parameter. If the
/// parameter is absent, every list matches.
fn selector(request: &Request, name: &'static str) -> impl Fn(&[String]) -> bool + use<> {
    let wanted = request.params.get(name).map(String::from);
    move |list| wanted.as_ref().is_none_or(|it| list.iter().any(|own| own.eq_ignore_ascii_case(it)))
}

pub(super) fn bootstrap(request: &Request) -> Checked<Call> {
    let fields = request.fields()?;
    fields.allow_only(&["BootstrapSecret"], "the body")?;
    let SentToken { token, secret } = body::new_token(request, fields.text("BootstrapSecret")?)?;
    let action = Action::Bootstrap {
        token: Token { description: "Bootstrap Token (Global Management)".into(), ..token }.into(),
        default_policy: request.context.settings.acl_default_policy.unwrap_or_default(),
    };
    let show = created_token(request, secret);
    let render = move |response: &Response| match response.rejection() {
        None => show(response),
        Some(Rejection::Exists) => already_bootstrapped(),
        Some(why) => why.clone().into(),
    };
    Ok(Call::Write { command: request.command(action), render: Box::new(render) })
}

pub(super) fn default_policy(request: &Request) -> Checked<Call> {
    request.read(Read::DefaultPolicy, |response| {
        Reply::json(
            &json!({ "DefaultPolicy": default_policy_in(response).map(DefaultPolicy::name) }),
        )
    })
}

pub(super) fn set_default_policy(request: &Request) -> Checked<Call> {
    let fields = request.fields()?;
    fields.allow_only(&["DefaultPolicy"], "the body")?;
    let policy = DefaultPolicy::parse(&fields.text("DefaultPolicy")?)
        .ok_or_else(|| bad("DefaultPolicy must be \"allow\" or \"deny\""))?;
    // This member would just reset the policy to `deny` before serving its next request.
    if policy == DefaultPolicy::Allow
        && request.context.settings.acl_default_policy == Some(DefaultPolicy::Deny)
    {
        let why = "Permission denied: this server is configured with the default policy `deny`";
        return Err(Reply::error(403, why));
    }
    request.write_and_confirm(Action::SetDefaultPolicy(policy))
}

pub(super) fn set_token(request: &Request) -> Checked<Call> {
    let SentToken { token, secret } = body::token(request)?;
    let is_update = !request.name.is_empty();
    let action = Action::SetToken { token: token.into(), is_update };
    if is_update {
        request.write(action, one_token(request, secret))
    } else {
        request.write(action, created_token(request, secret))
    }
}

pub(super) fn update_or_clone_token(request: &Request) -> Checked<Call> {
    match request.name.strip_suffix("/clone") {
        Some(original) => clone_token(request, id_in(original)?),
        None => set_token(request),
    }
}

fn clone_token(request: &Request, original: Uuid) -> Checked<Call> {
    let fields = request.fields()?;
    fields.allow_only(&["Description"], "a clone request, which only accepts Description")?;
    let SentToken { token, secret } = body::new_token(request, String::new())?;
    let token = Token { description: fields.name(&["Description"])?, ..token }.into();
    let show = created_token(request, secret);
    let render = move |response: &Response| match response.rejection() {
        None => show(response),
        Some(Rejection::Missing) => Rejection::UnknownToken.into(),
        Some(why) => why.clone().into(),
    };
    let command = request.command(Action::CloneToken { original, token });
    Ok(Call::Write { command, render: Box::new(render) })
}

fn read_token(request: &Request, read: Read, secret: String) -> Checked<Call> {
    if request.params.flag("expanded")? {
        return Err(not_supported("expanded tokens"));
    }
    request.read(read, one_token(request, secret))
}

pub(super) fn own_token(request: &Request) -> Checked<Call> {
    read_token(request, Read::OwnToken, request.context.secret.clone().unwrap_or_default())
}

pub(super) fn token(request: &Request) -> Checked<Call> {
    read_token(request, Read::Tokens(Some(id_in(request.name)?)), HIDDEN.into())
}

pub(super) fn tokens(request: &Request) -> Checked<Call> {
    if request.params.get("authmethod").is_some() {
        return Err(not_supported("auth methods"));
    }
    let has_policy = selector(request, "policy");
    let has_role = selector(request, "role");
    let has_service = selector(request, "servicename");
    let settings = Arc::clone(&request.context.settings);
    request.read(Read::Tokens(None), move |response| {
        let is_wanted = |it: &Token| {
            has_policy(&it.policies) && has_role(&it.roles) && has_service(&it.service_identities)
        };
        let entries = Entries::of(&response.rows, &settings.datacenter);
        let rows = response.rows.iter().filter(|row| row.token().is_some_and(is_wanted));
        Reply::list(rows.filter_map(|row| entries.token(row, HIDDEN)))
    })
}

pub(super) fn delete_token(request: &Request) -> Checked<Call> {
    request.write_and_confirm(Action::DeleteToken(id_in(request.name)?))
}

pub(super) fn set_policy(request: &Request) -> Checked<Call> {
    let policy = body::policy(request)?.into();
    let action = Action::SetPolicy { policy, is_update: !request.name.is_empty() };
    request.write(action, |response| {
        Reply::json(&response.rows.first().and_then(|row| entries::policy(row)).into())
    })
}

/// Reads a policy by ID or name.
pub(super) fn policy(request: &Request) -> Checked<Call> {
    let name = request.required_name("policy")?;
    request.read(Read::Policies, move |response| {
        let mut rows = response.rows.iter().filter(|row| is_named(row, &name));
        found_or_404(rows.find_map(|row| entries::policy(row)), "policy")
    })
}

pub(super) fn policies(request: &Request) -> Checked<Call> {
    request.read(Read::Policies, |response| {
        Reply::list(response.rows.iter().filter_map(|row| entries::policy(row)))
    })
}

/// Lists the names of the policies that do not grant what their text says.
pub(super) fn misread_policies(request: &Request) -> Checked<Call> {
    request.read(Read::Policies, |response| {
        let policies = response.rows.iter().filter_map(|row| row.policy());
        Reply::list(policies.filter(|it| rules::is_misread(it)).map(|it| &it.name))
    })
}

pub(super) fn delete_policy(request: &Request) -> Checked<Call> {
    request.write_and_confirm(Action::DeletePolicy(id_in(request.name)?))
}

pub(super) fn set_role(request: &Request) -> Checked<Call> {
    let role = body::role(request)?.into();
    let action = Action::SetRole { role, is_update: !request.name.is_empty() };
    let settings = Arc::clone(&request.context.settings);
    request.write(action, move |response| {
        let entries = Entries::of(&response.rows, &settings.datacenter);
        Reply::json(&response.rows.last().and_then(|row| entries.role(row)).into())
    })
}

/// Reads a role by ID or name.
pub(super) fn role(request: &Request) -> Checked<Call> {
    let name = request.required_name("role")?;
    let settings = Arc::clone(&request.context.settings);
    request.read(Read::Roles, move |response| {
        let entries = Entries::of(&response.rows, &settings.datacenter);
        let mut rows = response.rows.iter().filter(|row| is_named(row, &name));
        found_or_404(rows.find_map(|row| entries.role(row)), "role")
    })
}

pub(super) fn roles(request: &Request) -> Checked<Call> {
    let has_policy = selector(request, "policy");
    let settings = Arc::clone(&request.context.settings);
    request.read(Read::Roles, move |response| {
        let entries = Entries::of(&response.rows, &settings.datacenter);
        let is_wanted = |row: &&Arc<Row>| row.role().is_some_and(|it| has_policy(&it.policies));
        Reply::list(response.rows.iter().filter(is_wanted).filter_map(|row| entries.role(row)))
    })
}

pub(super) fn delete_role(request: &Request) -> Checked<Call> {
    request.write_and_confirm(Action::DeleteRole(id_in(request.name)?))
}
