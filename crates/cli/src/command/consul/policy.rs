//! Reads the default Consul ACL policy.

use super::api::Api;
use crate::args::TokenArgs;
use crate::command::context::ClientContext;
use std::collections::BTreeMap;

/// Returns true if the default policy is known to be `allow`. The Consul keyspace must already
/// exist, because the request would otherwise create it.
pub(in crate::command) async fn allows_by_default(context: &ClientContext) -> bool {
    let Ok(mut api) = Api::new(context, &TokenArgs { token: None }) else { return false };
    let stored = api.get::<BTreeMap<String, String>>("/v1/acl/default-policy?consistent").await;
    stored.is_ok_and(|it| it.get("DefaultPolicy").is_some_and(|it| it == "allow"))
}
