//! Looks up the rows that determine a caller's permissions.

use crate::acl::{DefaultPolicy, Resource, Rights, Secret, Sources, Token};
use crate::key;
use crate::response::Rejection;
use crate::row::{Row, Value};
use crate::state::table::Table;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use model::{Access, Meter};

/// The rows that determine a caller's permissions: its token, the token's roles, the policies of
/// both, and the default policy. An empty permit allows everything.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Permit(Vec<Arc<Row>>);

impl Permit {
    /// Creates a permit from the rows of a [`crate::Read::OwnToken`] response.
    ///
    /// The caller must check [`crate::Response::rejection`] first. A failed response has no rows
    /// and would yield a permit that allows everything, which is only correct for
    /// [`Rejection::AclDisabled`]. The caller must also check [`Token::expires_ms`].
    #[must_use]
    pub const fn of(rows: Vec<Arc<Row>>) -> Self {
        Self(rows)
    }

    /// Returns true if the caller may read the given resource.
    #[must_use]
    pub fn reads(&self, resource: Resource, name: &str) -> bool {
        self.rights().reads(resource, name)
    }

    /// Returns true if the caller may write the given resource.
    #[must_use]
    pub fn writes(&self, resource: Resource, name: &str) -> bool {
        self.rights().writes(resource, name)
    }

    /// Returns whether the caller can read anything at all, and whether it can write anything at
    /// all.
    #[must_use]
    pub fn access(&self) -> Access {
        self.rights().access()
    }

    /// Returns the caller's token, or `None` if the permit is unrestricted.
    #[must_use]
    pub fn token(&self) -> Option<&Token> {
        self.0.first()?.token()
    }

    /// Returns the default policy, or `None` if the permit is unrestricted.
    #[must_use]
    pub fn default_policy(&self) -> Option<DefaultPolicy> {
        self.0.last()?.default_policy().copied()
    }

    pub(crate) fn rows(&self) -> &[Arc<Row>] {
        &self.0
    }

    /// Returns the cost of looking up the permit's rows.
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

/// Returns true if ACLs are enabled. Bootstrapping stores the default policy, which is never
/// removed.
pub(crate) fn is_enabled(table: &Table) -> bool {
    table.get(key::DEFAULT_POLICY.as_bytes()).is_some()
}

/// Looks up a caller's token. Tokens are ignored while ACLs are disabled.
pub(crate) fn permit(table: &Table, secret: Option<Secret>) -> Result<Permit, Rejection> {
    let Some(secret) = secret else { return Ok(Permit::default()) };
    let Some(default) = table.get(key::DEFAULT_POLICY.as_bytes()) else {
        return Ok(Permit::default());
    };
    let row = table.follow(key::secret(&secret.0)).next().ok_or(Rejection::UnknownToken)?;
    let token = row.token().ok_or(Rejection::UnknownToken)?;
    let mut rows = Vec::from([Arc::clone(row)]);
    let mut policies: BTreeSet<&String> = token.policies.iter().collect();
    for role in rows_of(table, key::ROLES, &token.roles) {
        policies.extend(role.role().into_iter().flat_map(|it| &it.policies));
        rows.push(Arc::clone(role));
    }
    rows.extend(rows_of(table, key::POLICIES, policies).chain([default]).cloned());
    Ok(Permit(rows))
}

/// Returns the policies or roles with the given IDs. Missing ones are skipped, since tokens and
/// roles may still refer to deleted entries.
pub(super) fn rows_of<'a>(
    table: &'a Table,
    kind: &'static str,
    ids: impl IntoIterator<Item = &'a String>,
) -> impl Iterator<Item = &'a Arc<Row>> {
    ids.into_iter().filter_map(move |id| table.get(&key::of(kind, id)))
}
