//! Finds the rows that decide what a caller may do.

use crate::acl::{DefaultPolicy, Resource, Rights, Secret, Sources, Token};
use crate::key;
use crate::response::Refusal;
use crate::row::{Row, Value};
use crate::state::table::Table;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use model::{Access, Meter};

/// All that decides a caller's rights: its token, the token's roles, the policies of both, and the default policy.
/// Without any row, the caller may do everything.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Permit(Vec<Arc<Row>>);

impl Permit {
    /// Takes the rows of a response to [`crate::Read::OwnToken`].
    ///
    /// Check [`crate::Response::refusal`] first: a refused response has no rows either, and only
    /// [`Refusal::AclDisabled`] means that everything is allowed. Check [`Token::expires_ms`] too.
    #[must_use]
    pub const fn of(rows: Vec<Arc<Row>>) -> Self {
        Self(rows)
    }

    /// Whether the caller may read this.
    #[must_use]
    pub fn reads(&self, resource: Resource, name: &str) -> bool {
        self.rights().reads(resource, name)
    }

    /// Whether the caller may write this.
    #[must_use]
    pub fn writes(&self, resource: Resource, name: &str) -> bool {
        self.rights().writes(resource, name)
    }

    /// Whether the caller may read anything at all, and write anything at all.
    #[must_use]
    pub fn access(&self) -> Access {
        self.rights().access()
    }

    /// The caller's token; `None` if it may do everything.
    #[must_use]
    pub fn token(&self) -> Option<&Token> {
        self.0.first()?.token()
    }

    /// The default policy; `None` if the caller may do everything.
    #[must_use]
    pub fn default_policy(&self) -> Option<DefaultPolicy> {
        self.0.last()?.default_policy().copied()
    }

    pub(crate) fn rows(&self) -> &[Arc<Row>] {
        &self.0
    }

    /// The work of finding its rows.
    pub(crate) fn work(&self) -> u64 {
        Meter::VISIT * self.0.iter().map(|row| link_count(row)).sum::<usize>() as u64
    }

    pub(crate) fn rights(&self) -> Rights<'_> {
        if self.0.is_empty() {
            return Rights::All;
        }
        let mut sources = Sources::default();
        for row in &self.0 {
            match &row.value {
                Value::Token(it) => sources.add(&it.service_identities, &it.node_identities),
                Value::Role(it) => sources.add(&it.service_identities, &it.node_identities),
                Value::Policy(it) => sources.policies.push(it),
                Value::DefaultPolicy(it) => sources.default = *it,
                _ => {}
            }
        }
        Rights::Of(sources)
    }
}

fn link_count(row: &Row) -> usize {
    match &row.value {
        Value::Token(token) => token.link_count(),
        Value::Role(role) => role.link_count(),
        _ => 0,
    }
}

/// The bootstrap stores the default policy, and nothing removes it.
pub(crate) fn is_enabled(table: &Table) -> bool {
    table.get(key::DEFAULT_POLICY.as_bytes()).is_some()
}

/// Looks up a caller's token. While ACLs are not enabled, tokens are ignored.
pub(crate) fn permit(table: &Table, secret: Option<Secret>) -> Result<Permit, Refusal> {
    let Some(secret) = secret else { return Ok(Permit::default()) };
    let Some(default) = table.get(key::DEFAULT_POLICY.as_bytes()) else {
        return Ok(Permit::default());
    };
    let row = table.follow(key::secret(&secret.0)).next().ok_or(Refusal::UnknownToken)?;
    let token = row.token().ok_or(Refusal::UnknownToken)?;
    let mut rows = Vec::from([Arc::clone(row)]);
    let mut policies: BTreeSet<&String> = token.policies.iter().collect();
    for role in rows_of(table, key::ROLES, &token.roles) {
        policies.extend(role.role().into_iter().flat_map(|it| &it.policies));
        rows.push(Arc::clone(role));
    }
    rows.extend(rows_of(table, key::POLICIES, policies).chain([default]).cloned());
    Ok(Permit(rows))
}

/// The policies or the roles with these ids. A token or a role may still name some that were deleted.
pub(super) fn rows_of<'a>(
    table: &'a Table,
    kind: &'static str,
    ids: impl IntoIterator<Item = &'a String>,
) -> impl Iterator<Item = &'a Arc<Row>> {
    ids.into_iter().filter_map(move |id| table.get(&key::of(kind, id)))
}
