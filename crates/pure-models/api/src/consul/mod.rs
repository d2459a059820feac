//! Version 1 of the Consul HTTP API. [`route`] turns a request into a [`Call`], and an [`Exchange`]
//! drives that call to completion.
//!
//! The `input`, `reply`, `filter` and `call` modules are shared, and `format` renders catalog
//! entries as JSON. The remaining modules each implement the endpoints under one path. Unsupported
//! features return status 501 with an explanation (docs/reference/consul-compatibility.md).

mod acl;
mod agent;
mod call;
mod catalog;
mod cluster;
mod definition;
mod filter;
mod format;
mod input;
mod kv;
mod reply;

pub use self::agent::permits::{PermitCheck, Permits};
pub use self::agent::registration::{FileRegistration, Source};
pub use self::agent::{Control, Description, Local, LocalView, link};
pub use acl::default_policy_warning;
pub use acl::setup::{
    AclSetup, AclState, AclStep, BootstrapCheck, CheckedStates, default_policy_in,
};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
pub use call::dns_settings::DnsSettings;
pub use call::evaluation::{Evaluation, rendering_key};
pub use call::exchange::{Contact, Exchange, Served, Step, Wait, WaitEnd, without_effect};
pub use call::tokenless::TokenlessAgents;
pub use call::tokens::{Holder, TokenCheck, TokenStep, Tokens};
pub use call::{
    Blocking, Call, Cluster, ClusterMember, ClusterRender, Context, NamedServer, Render, Settings,
    node_at,
};
pub use cluster::{AgentState, Departure, lone_server};
use consul::Health;
use core::cell::{Cell, OnceCell};
use input::{Params, Request};
use kv::session;
use proto::access::RouteClass;
pub use reply::Reply;
use reply::{Checked, not_supported};

/// The header in which an agent passes its node name when forwarding a request. It does not grant
/// any permissions.
pub const AGENT_HEADER: &str = "x-trimaran-agent";

/// The maximum length of an agent's node name, which is the same as for a DNS name.
pub const NODE_NAME_BYTES_MAX: usize = 255;

/// The common prefix of all API paths.
pub const PREFIX: &str = "/v1/";

type Endpoint<T = Call> = fn(&Request) -> Checked<T>;

/// The routing table, as (method, path, handler). A path that ends with a slash is followed by a
/// name, which may itself contain slashes. The first match wins.
const ENDPOINTS: &[(&str, &str, Endpoint)] = &[
    ("GET", "kv/", kv::get),
    ("PUT", "kv/", kv::put),
    ("DELETE", "kv/", kv::delete),
    ("PUT", "txn", kv::txn),
    ("PUT", "session/create", session::create),
    ("PUT", "session/destroy/", session::destroy),
    ("PUT", "session/renew/", session::renew),
    ("GET", "session/info/", session::info),
    ("GET", "session/node/", session::of_node),
    ("GET", "session/list", session::list),
    ("PUT", "event/fire/", session::fire),
    ("GET", "event/list", session::events),
    ("PUT", "catalog/register", catalog::register),
    ("PUT", "catalog/deregister", catalog::deregister),
    ("GET", "catalog/datacenters", cluster::datacenters),
    ("GET", "catalog/nodes", catalog::nodes),
    ("GET", "catalog/services", catalog::services),
    ("GET", "catalog/service/", catalog::service),
    ("GET", "catalog/node/", catalog::node),
    ("GET", "catalog/node-services/", catalog::node_services),
    ("GET", "health/service/", catalog::health_of_service),
    ("GET", "health/checks/", catalog::checks_of_service),
    ("GET", "health/node/", catalog::checks_of_node),
    ("GET", "health/state/", catalog::checks_in_state),
    ("GET", "agent/members", cluster::members),
    ("PUT", "agent/force-leave/", cluster::force_leave),
    ("PUT", "internal/agent/1", link::serve),
    ("GET", "internal/tokenless-agents", cluster::tokenless_agents),
    ("GET", "internal/misread-policies", acl::misread_policies),
    ("GET", "status/leader", cluster::leader),
    ("GET", "status/peers", cluster::peers),
    ("GET", "operator/raft/configuration", cluster::configuration),
    ("DELETE", "operator/raft/peer", cluster::remove_peer),
    ("GET", "operator/autopilot/health", cluster::autopilot::health),
    ("PUT", "acl/bootstrap", acl::bootstrap),
    ("GET", "acl/token/self", acl::own_token),
    ("GET", "acl/tokens", acl::tokens),
    ("PUT", "acl/token", acl::set_token),
    ("PUT", "acl/token/", acl::update_or_clone_token),
    ("GET", "acl/token/", acl::token),
    ("DELETE", "acl/token/", acl::delete_token),
    ("GET", "acl/policies", acl::policies),
    ("PUT", "acl/policy", acl::set_policy),
    ("PUT", "acl/policy/", acl::set_policy),
    ("GET", "acl/policy/name/", acl::policy),
    ("GET", "acl/policy/", acl::policy),
    ("DELETE", "acl/policy/", acl::delete_policy),
    ("GET", "acl/roles", acl::roles),
    ("PUT", "acl/role", acl::set_role),
    ("PUT", "acl/role/", acl::set_role),
    ("GET", "acl/role/name/", acl::role),
    ("GET", "acl/role/", acl::role),
    ("DELETE", "acl/role/", acl::delete_role),
    ("GET", "acl/default-policy", acl::default_policy),
    ("PUT", "acl/default-policy", acl::set_default_policy),
];

/// The routing table for endpoints that an agent serves locally.
const LOCAL_ENDPOINTS: &[(&str, &str, Endpoint<Local>)] = &[
    ("GET", "agent/services", agent::services),
    ("GET", "agent/checks", agent::checks),
    ("PUT", "agent/service/register", agent::register_service),
    ("PUT", "agent/service/deregister/", agent::deregister_service),
    ("PUT", "agent/service/maintenance/", agent::service_maintenance),
    ("GET", "agent/service/", agent::service),
    ("PUT", "agent/maintenance", agent::node_maintenance),
    ("PUT", "agent/check/register", agent::register_check),
    ("PUT", "agent/check/deregister/", agent::deregister_check),
    ("PUT", "agent/check/pass/", |it| agent::mark(it, Health::Passing)),
    ("PUT", "agent/check/warn/", |it| agent::mark(it, Health::Warning)),
    ("PUT", "agent/check/fail/", |it| agent::mark(it, Health::Critical)),
    ("PUT", "agent/check/update/", agent::update),
    ("GET", "agent/health/service/id/", agent::health_by_id),
    ("GET", "agent/health/service/name/", agent::health_by_name),
    ("GET", "agent/self", cluster::own::describe),
    ("GET", "agent/version", cluster::own::version),
    ("GET", "agent/metrics", cluster::own::metrics),
    ("PUT", "agent/reload", |_| Ok(Local::Control(Control::Reload))),
    ("PUT", "agent/leave", |_| Ok(Local::Control(Control::Leave))),
    ("PUT", "agent/join/", agent::join),
    ("PUT", "agent/token/", agent::set_token),
];

/// Returns true if requests for this path are handled by [`route_local`]. Agents forward all other
/// requests to a server.
#[must_use]
pub fn is_local(path: &str) -> bool {
    let rest = path.strip_prefix("/v1/agent/");
    rest.is_some_and(|it| it != "members" && !it.starts_with("force-leave/"))
}

/// Returns true if requests for this path must wait until the agent's node is registered in the
/// catalog.
#[must_use]
pub fn needs_node(path: &str) -> bool {
    path == "/v1/session/create"
}

/// Returns true if the request reads keys or sessions and requires a leader.
///
/// An agent that is cut off from the servers fails these requests immediately. Lock holders only
/// give up after several failed reads, and they must do so before their session ends.
#[must_use]
pub fn needs_leader(method: &str, target: &str) -> bool {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let is_of_locks = ["/v1/kv/", "/v1/session/"].iter().any(|it| path.starts_with(it));
    method == "GET" && is_of_locks && !Params::parse(query).has("stale")
}

/// Returns the maximum body size for requests to the given path.
#[must_use]
pub fn body_bytes_max(path: &str, settings: &Settings) -> usize {
    match path {
        link::PATH => link::BODY_BYTES_MAX,
        // Use the default limit, so that anything an agent accepts fits in its calls to the
        // servers.
        _ if is_local(path) => Settings::default().value_bytes_max,
        _ => settings.value_bytes_max,
    }
}

/// Parses a request for the keyspace. `target` is the raw path and query string.
///
/// # Errors
/// Returns the error response for a request that is malformed, too large, or uses an unsupported
/// feature.
pub fn route(method: &str, target: &str, body: Bytes, context: &Context) -> Result<Call, Reply> {
    dispatch(ENDPOINTS, Call::pretty, method, target, body, context)
}

/// Like [`route`], but for requests where [`is_local`] returns true.
///
/// # Errors
/// See [`route`].
pub fn route_local(
    method: &str,
    target: &str,
    body: Bytes,
    context: &Context,
) -> Result<Local, Reply> {
    dispatch(LOCAL_ENDPOINTS, Local::pretty, method, target, body, context)
}

fn dispatch<T>(
    endpoints: &[(&str, &str, Endpoint<T>)],
    pretty: fn(T) -> T,
    method: &str,
    target: &str,
    body: Bytes,
    context: &Context,
) -> Checked<T> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let bytes_max = body_bytes_max(path, &context.settings);
    let path = input::decode_path(path.strip_prefix(PREFIX).unwrap_or_default())?;
    // Only serve endpoints that have been assigned a route class.
    let is_listed = RouteClass::of_route(&[PREFIX, &path].concat()) == Some(RouteClass::Consul);
    let endpoints = if is_listed { endpoints } else { &[] };
    let name_after = |pattern: &str| {
        path.strip_prefix(pattern).filter(|rest| rest.is_empty() || pattern.ends_with('/'))
    };
    let matching = || {
        endpoints.iter().filter_map(|(method, pattern, endpoint)| {
            Some((*method, name_after(pattern)?, endpoint))
        })
    };
    let Some((_, name, endpoint)) = matching().find(|(wanted, ..)| *wanted == method) else {
        let allowed: Vec<&str> = matching().map(|(method, ..)| method).collect();
        // A client would take a 404 for an empty store.
        if method == "GET" && path == "kv" {
            let location = format!("{PREFIX}kv/?{query}");
            return Err(Reply::error(301, "Moved Permanently").with_header("location", location));
        }
        return Err(match call::unsupported::feature(&path) {
            _ if !allowed.is_empty() => Reply::error(405, format!("method {method} not allowed"))
                .with_header("allow", allowed.join(",")),
            Some(what) => not_supported(what),
            None if path.starts_with('/') => reply::bad("Invalid URL path: it starts with /v1//"),
            None => Reply::error(404, "Invalid URL path: not a recognized HTTP API endpoint"),
        });
    };
    if body.len() > bytes_max {
        return Err(Reply::too_large(body.len(), bytes_max));
    }
    let request = Request {
        name,
        params: Params::parse(query),
        body,
        context,
        json: OnceCell::new(),
        takes_filter: Cell::new(false),
    };
    request.reject_unsupported()?;
    let call = endpoint(&request)?;
    request.reject_unused_filter()?;
    Ok(if request.params.has("pretty") { pretty(call) } else { call })
}

/// Returns true if a secret has the form of a user's login token, which is a JSON Web Token.
#[must_use]
pub fn is_login_token(secret: &str) -> bool {
    secret.contains('.')
}

/// Extracts the token secret from the deprecated `token` parameter or from the request headers.
/// Returns an empty string if there is none.
pub fn secret_in<'a>(query: Option<&str>, header: impl Fn(&str) -> Option<&'a str>) -> String {
    let header = |name| header(name).filter(|it| !it.is_empty());
    // Trimaran clients send the token without a scheme. Basic credentials are ignored, since they
    // are meant for an intermediate proxy.
    let authorization = header("authorization").and_then(|it| match it.split_once(' ') {
        Some((scheme, token)) => scheme.eq_ignore_ascii_case("bearer").then_some(token),
        None => Some(it),
    });
    let params = Params::parse(query.unwrap_or_default());
    let given = || header("x-consul-token").or(authorization).or_else(|| header("token"));
    params.get("token").or_else(given).unwrap_or_default().into()
}

/// Returns the response for a caller whose token has no write permissions at all, or `None` if such
/// a token may be sufficient for this request. This allows rejecting a request without reading its
/// body or writing to the log.
#[must_use]
pub fn rejection_without_write_right(method: &str, path: &str) -> Option<fn() -> Reply> {
    match (method, path.strip_prefix(PREFIX)?) {
        // A transaction may be read-only.
        ("PUT", "txn") => None,
        // Agent calls may be read-only too.
        _ if path == link::PATH => None,
        // A token without write permissions can only exist if ACLs are already bootstrapped.
        ("PUT", "acl/bootstrap") => Some(acl::already_bootstrapped),
        ("PUT" | "DELETE", _) => Some(|| consul::Rejection::Denied.into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_endpoint_has_a_class() {
        for path in ENDPOINTS.iter().map(|it| it.1).chain(LOCAL_ENDPOINTS.iter().map(|it| it.1)) {
            let class = RouteClass::of_route(&[PREFIX, path].concat());
            assert_eq!(class, Some(RouteClass::Consul), "add {path} to proto::access::ROUTES");
        }
    }
}
