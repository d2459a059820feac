//! Renders tokens, roles and policies as JSON.

use crate::consul::format as shape;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use consul::{AclPolicy, Row};
use serde_json::{Value as Json, json};
use time::OffsetDateTime;

/// Renders the tokens and roles in a response. The response also contains the policies and roles
/// that they refer to.
pub(super) struct Entries<'a> {
    /// Policy and role names, by ID.
    policies: BTreeMap<String, &'a str>,
    roles: BTreeMap<String, &'a str>,
    datacenter: &'a str,
}

impl<'a> Entries<'a> {
    pub(super) fn of(rows: &'a [Arc<Row>], datacenter: &'a str) -> Self {
        let names = |is_wanted: fn(&Row) -> bool| {
            let named =
                rows.iter().filter(|row| is_wanted(row)).filter_map(|row| row.id_and_name());
            named.map(|(id, name)| (id.to_string(), name)).collect()
        };
        Self {
            policies: names(|row| row.policy().is_some()),
            roles: names(|row| row.role().is_some()),
            datacenter,
        }
    }

    /// Renders a token. `secret` is shown if the row does not contain the stored secret.
    pub(super) fn token(&self, row: &Row, secret: &str) -> Option<Json> {
        let token = row.token()?;
        let secret = token.secret_text.as_ref().map_or(secret, |it| &it.0);
        let entry = json!({
            "AccessorID": token.accessor.to_string(), "SecretID": secret, "Description": token.description,
            "Policies": links(&self.policies, &token.policies), "Roles": links(&self.roles, &token.roles),
            "ServiceIdentities": services(&token.service_identities),
            "NodeIdentities": self.nodes(&token.node_identities),
            "Local": token.is_local, "CreateTime": timestamp(token.created_ms),
        });
        let expiry = token.expires_ms().map(|ms| ("ExpirationTime", timestamp(ms).into()));
        Some(shape::indexed(row, shape::with(entry, expiry)))
    }

    pub(super) fn role(&self, row: &Row) -> Option<Json> {
        let role = row.role()?;
        let entry = json!({
            "ID": role.id.to_string(), "Name": role.name, "Description": role.description,
            "Policies": links(&self.policies, &role.policies),
            "ServiceIdentities": services(&role.service_identities),
            "NodeIdentities": self.nodes(&role.node_identities),
        });
        Some(shape::indexed(row, entry))
    }

    fn nodes(&self, names: &[String]) -> Json {
        names.iter().map(|it| json!({ "NodeName": it, "Datacenter": self.datacenter })).collect()
    }
}

pub(super) fn policy(row: &Row) -> Option<Json> {
    let AclPolicy { id, name, description, text, .. } = row.policy()?;
    Some(shape::indexed(
        row,
        json!({ "ID": id.to_string(), "Name": name, "Description": description, "Rules": text }),
    ))
}

/// Renders a list of policy or role links, omitting any that have been deleted.
fn links(names: &BTreeMap<String, &str>, ids: &[String]) -> Json {
    ids.iter()
        .filter_map(|id| names.get(id).map(|name| json!({ "ID": id, "Name": name })))
        .collect()
}

fn services(names: &[String]) -> Json {
    names.iter().map(|it| json!({ "ServiceName": it })).collect()
}

/// Formats a timestamp according to RFC 3339.
fn timestamp(unix_ms: u64) -> String {
    let at = OffsetDateTime::from_unix_timestamp((unix_ms / 1000).cast_signed())
        .unwrap_or(OffsetDateTime::UNIX_EPOCH);
    format!("{}T{:02}:{:02}:{:02}Z", at.date(), at.hour(), at.minute(), at.second())
}
