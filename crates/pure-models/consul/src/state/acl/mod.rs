//! Operations on tokens, roles and policies, which become available once ACLs are bootstrapped. The
//! `permit` module looks up a caller's permissions.

mod permit;

use super::table::Table;
use crate::acl::{
    ANONYMOUS, AclPolicy, AclRole, DefaultPolicy, Grant, MANAGEMENT, Resource, Rule, Secret,
    TOKEN_LINKS_MAX, Token,
};
use crate::key::{self, Topic};
use crate::response::Rejection;
use crate::row::{Row, Value};
use crate::uuid::Uuid;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use model::{Access, AclCoverage, Meter};
pub use permit::Permit;
use permit::rows_of;
pub(super) use permit::{is_enabled, permit};

pub(super) const fn allow(is_allowed: bool) -> Result<(), Rejection> {
    if is_allowed { Ok(()) } else { Err(Rejection::Denied) }
}

/// Returns the ACL resource that controls read and write access to a value.
pub(super) fn guard(value: &Value) -> (Resource, &str) {
    match value {
        Value::Service(service) => (Resource::Service, &service.name),
        Value::Check(check) if !check.service_id.is_empty() => {
            (Resource::Service, &check.service_name)
        }
        Value::Check(check) => (Resource::Node, &check.node),
        Value::Node(node) => (Resource::Node, &node.name),
        Value::Presence(it) => (Resource::Node, &it.agent.node),
        Value::Session(session) => (Resource::Session, &session.node),
        Value::Event(event) => (Resource::Event, &event.name),
        _ => (Resource::Acl, ""),
    }
}

fn conflict<T>(text: &str) -> Result<T, Rejection> {
    Err(Rejection::Conflict(text.into()))
}

pub(crate) fn protection(table: &Table) -> AclCoverage {
    if !is_enabled(table) {
        return AclCoverage::NONE;
    }
    let anonymous = permit(table, Some(Secret::of("")));
    let policy = anonymous.as_ref().ok().and_then(Permit::default_policy);
    AclCoverage {
        has_acls: true,
        anonymous_administers: anonymous
            .as_ref()
            .is_ok_and(|it| it.writes(Resource::Operator, "") || it.writes(Resource::Acl, "")),
        anonymous: anonymous.map_or(Access::NONE, |it| it.access()),
        allows_by_default: policy != Some(DefaultPolicy::Deny),
    }
}

fn administer(table: &mut Table, permit: &Permit) -> Result<(), Rejection> {
    if !is_enabled(table) {
        return Err(Rejection::AclDisabled);
    }
    allow(permit.writes(Resource::Acl, ""))?;
    table.touch(Topic::Acl);
    Ok(())
}

pub(super) fn bootstrap(
    table: &mut Table,
    token: &Token,
    default_policy: DefaultPolicy,
) -> Result<Vec<Arc<Row>>, Rejection> {
    if is_enabled(table) {
        return Err(Rejection::Exists);
    }
    table.set(key::DEFAULT_POLICY.into(), Value::DefaultPolicy(default_policy));
    let rule =
        |resource| Rule { resource, is_prefix: true, name: String::new(), grant: Grant::Write };
    let management = AclPolicy {
        id: MANAGEMENT,
        name: "global-management".into(),
        description: "Allows everything".into(),
        text: String::new(),
        rules: Resource::ALL.map(rule).into(),
    };
    let anonymous = Token {
        accessor: ANONYMOUS,
        secret: Secret::of(""),
        description: "Anonymous Token".into(),
        created_ms: token.created_ms,
        ..Token::default()
    };
    let all = Permit::default();
    set_policy(table, &all, &management, false)?;
    set_token(table, &all, &anonymous, false)?;
    set_token(
        table,
        &all,
        &Token { policies: [MANAGEMENT.to_string()].into(), ..token.clone() },
        false,
    )
}

pub(super) fn set_default_policy(
    table: &mut Table,
    permit: &Permit,
    default_policy: DefaultPolicy,
) -> Result<(), Rejection> {
    administer(table, permit)?;
    table.set(key::DEFAULT_POLICY.into(), Value::DefaultPolicy(default_policy));
    Ok(())
}

/// Creates or updates a token. Returns the token's policies and roles, followed by the token
/// itself.
pub(super) fn set_token(
    table: &mut Table,
    permit: &Permit,
    token: &Token,
    is_update: bool,
) -> Result<Vec<Arc<Row>>, Rejection> {
    administer(table, permit)?;
    let policies = resolve(table, key::POLICIES, &token.policies)?;
    let roles = resolve(table, key::ROLES, &token.roles)?;
    let new = Token { policies, roles, ..token.clone() };
    check_link_limit(table, &new)?;
    if is_update { update_token(table, new) } else { create_token(table, new) }
}

/// Clones a token. Returns the same rows as [`set_token`].
pub(super) fn clone_token(
    table: &mut Table,
    permit: &Permit,
    original: Uuid,
    token: &Token,
) -> Result<Vec<Arc<Row>>, Rejection> {
    administer(table, permit)?;
    let original = table.get(&key::of(key::TOKENS, original)).and_then(|row| row.token());
    let original = original.ok_or(Rejection::Missing)?;
    let ttl_ms = match original.expires_ms() {
        Some(end) if end <= token.created_ms => return Err(Rejection::Missing),
        Some(end) => end - token.created_ms,
        None => 0,
    };
    let described = if token.description.is_empty() { original } else { token };
    let new = Token {
        accessor: token.accessor,
        secret: token.secret,
        secret_text: token.secret_text.clone(),
        description: described.description.clone(),
        created_ms: token.created_ms,
        ttl_ms,
        ..original.clone()
    };
    create_token(table, new)
}

fn create_token(table: &mut Table, token: Token) -> Result<Vec<Arc<Row>>, Rejection> {
    let key = key::of(key::TOKENS, token.accessor);
    let by_secret = key::secret(&token.secret.0);
    if table.get(&key).is_some() || table.count(&by_secret) > 0 {
        return conflict("Invalid Token: the AccessorID or the SecretID is already in use");
    }
    let timer = table.start_timer(token.ttl_ms, &key);
    table.link(&by_secret, &key);
    Ok(store_token(table, Token { timer, ..token }))
}

fn update_token(table: &mut Table, token: Token) -> Result<Vec<Arc<Row>>, Rejection> {
    let old = table.get(&key::of(key::TOKENS, token.accessor)).and_then(|row| row.token());
    let old = old.ok_or(Rejection::Missing)?;
    if token.secret != Secret::default() && token.secret != old.secret {
        return conflict("The SecretID of a token cannot be changed");
    }
    // Compare whole seconds, since clients send back the timestamp that they were shown.
    let second = |it: &Token| it.expires_ms().map(|ms| ms / 1000);
    if second(&token).is_some() && second(&token) != second(old) {
        return conflict("The expiration time of a token cannot be changed");
    }
    let Token { secret, created_ms, ttl_ms, timer, .. } = *old;
    let secret_text = token.secret_text.or_else(|| old.secret_text.clone());
    Ok(store_token(table, Token { secret, secret_text, created_ms, ttl_ms, timer, ..token }))
}

fn store_token(table: &mut Table, token: Token) -> Vec<Arc<Row>> {
    let key = key::of(key::TOKENS, token.accessor);
    table.meter_mut().charge(Meter::VISIT * token.link_count() as u64);
    let policies = rows_of(table, key::POLICIES, &token.policies);
    let mut rows: Vec<_> =
        policies.chain(rows_of(table, key::ROLES, &token.roles)).cloned().collect();
    table.set(key.clone(), Value::Token(token.into()));
    rows.append(&mut table.cloned(&key));
    rows
}

/// Rejects a token that exceeds [`TOKEN_LINKS_MAX`] when combined with its roles.
fn check_link_limit(table: &mut Table, token: &Token) -> Result<(), Rejection> {
    table.meter_mut().charge(Meter::VISIT * token.roles.len() as u64);
    let roles = rows_of(table, key::ROLES, &token.roles).filter_map(|row| row.role());
    let count = token.link_count() + roles.map(AclRole::link_count).sum::<usize>();
    if count > TOKEN_LINKS_MAX {
        return conflict(&format!(
            "The token {} and its roles would have {count} policies, roles and identities; the limit is \
             {TOKEN_LINKS_MAX}",
            token.accessor
        ));
    }
    Ok(())
}

/// Resolves a list of policy or role IDs and names to IDs, removing duplicates.
fn resolve(table: &mut Table, kind: &str, given: &[String]) -> Result<Vec<String>, Rejection> {
    // Resolving a name requires a scan.
    let work = (Meter::VISIT + Meter::STEP * table.count(kind)) * given.len() as u64;
    table.meter_mut().charge(work);
    table.meter_mut().check()?;
    let mut ids = Vec::new();
    for id_or_name in given {
        let by_id = table.get(&key::of(kind, id_or_name)).map(|_| id_or_name.clone());
        let Some(id) = by_id.or_else(|| Some(id_named(table, kind, id_or_name)?.to_string()))
        else {
            let kind = kind.trim_end_matches('/');
            return conflict(&format!("No such ACL {kind}: {id_or_name}"));
        };
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    Ok(ids)
}

fn id_named(table: &Table, kind: &str, name: &str) -> Option<Uuid> {
    let mut all = table.scan(kind).filter_map(|row| row.id_and_name());
    all.find(|(_, own)| own.eq_ignore_ascii_case(name)).map(|(id, _)| id)
}

pub(super) fn delete_token(
    table: &mut Table,
    permit: &Permit,
    accessor: Uuid,
) -> Result<(), Rejection> {
    administer(table, permit)?;
    if accessor == ANONYMOUS {
        return conflict("Delete operation not permitted on the anonymous token");
    }
    if permit.token().is_some_and(|it| it.accessor == accessor) {
        return conflict("Deletion of the request's authorization token is not permitted");
    }
    if let Some(token) =
        table.get(&key::of(key::TOKENS, accessor)).and_then(|row| row.token()).cloned()
    {
        remove_token(table, &token);
    }
    Ok(())
}

pub(super) fn remove_token(table: &mut Table, token: &Token) {
    let key = key::of(key::TOKENS, token.accessor);
    table.stop_timer(token.timer);
    table.unlink(&key::secret(&token.secret.0), &key);
    table.remove(&key);
    table.touch(Topic::Acl);
}

pub(super) fn set_policy(
    table: &mut Table,
    permit: &Permit,
    policy: &AclPolicy,
    is_update: bool,
) -> Result<Vec<Arc<Row>>, Rejection> {
    administer(table, permit)?;
    let work = Meter::VISIT * table.count(key::POLICIES);
    table.meter_mut().charge(work);
    let key = key::of(key::POLICIES, policy.id);
    match (table.get(&key).is_some(), is_update) {
        (false, true) => return Err(Rejection::Missing),
        (true, false) => return Err(Rejection::Exists),
        (true, true) if policy.id == MANAGEMENT => {
            return conflict("The global-management policy cannot be changed");
        }
        _ => {}
    }
    if id_named(table, key::POLICIES, &policy.name).is_some_and(|id| id != policy.id) {
        return conflict(&format!(
            "Invalid Policy: A Policy with Name {:?} already exists",
            policy.name
        ));
    }
    let mut new = policy.clone();
    for rule in &mut new.rules {
        rule.name = rule.resource.canonical(&rule.name).into_owned();
    }
    new.rules.sort_unstable();
    table.set(key.clone(), Value::Policy(new.into()));
    Ok(table.cloned(&key))
}

pub(super) fn delete_policy(table: &mut Table, permit: &Permit, id: Uuid) -> Result<(), Rejection> {
    administer(table, permit)?;
    if id == MANAGEMENT {
        return conflict("Delete operation not permitted on the builtin global-management policy");
    }
    table.remove(&key::of(key::POLICIES, id));
    Ok(())
}

/// Creates or updates a role. Returns the role's policies, followed by the role itself.
pub(super) fn set_role(
    table: &mut Table,
    permit: &Permit,
    role: &AclRole,
    is_update: bool,
) -> Result<Vec<Arc<Row>>, Rejection> {
    administer(table, permit)?;
    let work = Meter::VISIT * table.count(key::ROLES);
    table.meter_mut().charge(work);
    let key = key::of(key::ROLES, role.id);
    let links_before = match (table.get(&key).and_then(|row| row.role()), is_update) {
        (None, true) => return Err(Rejection::Missing),
        (Some(_), false) => return Err(Rejection::Exists),
        (old, _) => old.map_or(0, AclRole::link_count),
    };
    if id_named(table, key::ROLES, &role.name).is_some_and(|id| id != role.id) {
        return conflict(&format!("Invalid Role: A Role with Name {:?} already exists", role.name));
    }
    let new = AclRole { policies: resolve(table, key::POLICIES, &role.policies)?, ..role.clone() };
    let has_grown = new.link_count() > links_before;
    let mut rows: Vec<_> = rows_of(table, key::POLICIES, &new.policies).cloned().collect();
    table.set(key.clone(), Value::Role(new.into()));
    // This also applies to new roles, since tokens may still refer to a deleted role with the same
    // ID.
    if has_grown {
        check_link_limit_for_role(table, role.id)?;
    }
    rows.append(&mut table.cloned(&key));
    Ok(rows)
}

/// Calls [`check_link_limit`] for every token that has the given role. This takes one pass over
/// all tokens.
fn check_link_limit_for_role(table: &mut Table, role: Uuid) -> Result<(), Rejection> {
    let id = role.to_string();
    let has_role = |row: &&Arc<Row>| row.token().is_some_and(|it| it.roles.contains(&id));
    let rows: Vec<_> = table.scan(key::TOKENS).filter(has_role).cloned().collect();
    let work = Meter::VISIT * table.count(key::TOKENS);
    table.meter_mut().charge(work);
    rows.iter().filter_map(|row| row.token()).try_for_each(|it| check_link_limit(table, it))
}

pub(super) fn delete_role(table: &mut Table, permit: &Permit, id: Uuid) -> Result<(), Rejection> {
    administer(table, permit)?;
    table.remove(&key::of(key::ROLES, id));
    Ok(())
}
