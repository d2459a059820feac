//! Assigns an access class to every gRPC method and HTTP route.
//!
//! The class determines whether a closed cluster without users serves the request to a caller
//! without credentials. The front end rejects anything that is not listed here, and `doctor` uses
//! the classes to describe listeners.

use crate::trimaranpb::exposure::Level;
use RouteClass::{Administration, Consul, Description, EtcdData, Gateway, Probe};

/// The access class of a gRPC method or HTTP route.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RouteClass {
    /// Health checks, metrics, logins and the dashboard's static files. These never require a user.
    Probe,
    /// Information about members, keyspaces, status, versions and events. Agents, proxies and a
    /// remote `status` command depend on it.
    Description,
    /// The Consul API. Access is controlled by Consul ACLs.
    Consul,
    /// The JSON gateway to a gRPC method. Access is controlled by the class of that method.
    Gateway,
    /// The etcd data API: keys, leases, watches, locks and compaction.
    EtcdData,
    /// Anything that modifies the cluster, or that exposes data without the access checks of the
    /// API that owns it.
    Administration,
}

/// A set of methods that share a service and a class.
struct Methods {
    service: &'static str,
    class: RouteClass,
    names: &'static [&'static str],
}

const fn methods(
    service: &'static str,
    class: RouteClass,
    names: &'static [&'static str],
) -> Methods {
    Methods { service, class, names }
}

/// The class of every gRPC method. Methods are listed individually, so that a new one cannot
/// inherit a class by accident. The most frequently used come first.
#[rustfmt::skip]
const METHODS: &[Methods] = &[
    methods("etcdserverpb.KV", EtcdData, &["Range", "Put", "Txn", "DeleteRange", "RangeStream", "Compact"]),
    methods("etcdserverpb.Lease", EtcdData, &["LeaseGrant", "LeaseRevoke", "LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases"]),
    methods("etcdserverpb.Watch", EtcdData, &["Watch"]),
    methods("v3lockpb.Lock", EtcdData, &["Lock", "Unlock"]),
    methods("v3electionpb.Election", EtcdData, &["Campaign", "Proclaim", "Leader", "Observe", "Resign"]),
    methods("grpc.health.v1.Health", Probe, &["Check", "Watch"]),
    methods("etcdserverpb.Auth", Probe, &["Authenticate", "AuthStatus"]),
    methods("etcdserverpb.Auth", Administration, &[
        "AuthEnable", "AuthDisable", "UserAdd", "UserGet", "UserList", "UserDelete", "UserChangePassword", "UserGrantRole",
        "UserRevokeRole", "RoleAdd", "RoleGet", "RoleList", "RoleDelete", "RoleGrantPermission", "RoleRevokePermission",
    ]),
    methods("etcdserverpb.Cluster", Description, &["MemberList"]),
    methods("etcdserverpb.Cluster", Administration, &["MemberAdd", "MemberRemove", "MemberUpdate", "MemberPromote"]),
    // Health checks list the alarms. Requests that modify alarms are rejected later, by the lane.
    methods("etcdserverpb.Maintenance", Description, &["Status", "Alarm"]),
    methods("etcdserverpb.Maintenance", Administration, &["Defragment", "Hash", "HashKV", "Snapshot", "MoveLeader", "Downgrade"]),
    methods("trimaranpb.Backups", Administration, &["Save", "Confirm"]),
    methods("trimaranpb.Encryption", Administration, &["Rotate"]),
    methods("trimaranpb.Events", Description, &["Recent"]),
    methods("trimaranpb.Keyspaces", Description, &["List"]),
    methods("trimaranpb.Keyspaces", Administration, &[
        "Create", "Remove", "Drain", "Offline", "Replicate", "SetQuota", "Place", "BeginRebuild", "CheckRebuild", "Upload",
        "EndUpload", "CancelRebuild", "AllowLocks", "Open",
    ]),
    methods("trimaranpb.Upgrades", Description, &["Status"]),
    methods("trimaranpb.Upgrades", Administration, &["Finish"]),
];

/// An HTTP path and all paths under it.
#[derive(Clone, Copy, Debug)]
pub struct HttpRoute {
    /// The path, without a trailing slash.
    pub path: &'static str,
    /// The access class of the route.
    pub class: RouteClass,
}

const fn route(path: &'static str, class: RouteClass) -> HttpRoute {
    HttpRoute { path, class }
}

/// All HTTP routes. The first match wins.
pub const ROUTES: &[HttpRoute] = &[
    route("/v1/kv", Consul),
    route("/v1/internal/agent/1", Consul),
    route("/v1/internal/tokenless-agents", Consul),
    route("/v1/internal/misread-policies", Consul),
    route("/v1/txn", Consul),
    route("/v1/session", Consul),
    route("/v1/event", Consul),
    route("/v1/catalog", Consul),
    route("/v1/health", Consul),
    route("/v1/agent", Consul),
    route("/v1/status", Consul),
    route("/v1/operator", Consul),
    route("/v1/acl", Consul),
    route("/v3", Gateway),
    route("/v3beta", Gateway),
    route("/v3alpha", Gateway),
    route("/health", Probe),
    route("/livez", Probe),
    route("/readyz", Probe),
    route("/version", Probe),
    route("/metrics", Probe),
    // The response is empty unless the caller is an administrator.
    route("/problems", Probe),
    route("/ui/api/session", Probe),
    route("/ui/api/cluster", Description),
    route("/ui/api/v3", Gateway),
    // The views of ZooKeeper and Consul data would bypass the access checks on the listeners of
    // those APIs.
    route("/ui/api", Administration),
    route("/ui", Probe),
];

impl RouteClass {
    /// Returns the class of the gRPC method at `path`, which has the form `/SERVICE/METHOD`.
    #[must_use]
    pub fn of_method(path: &str) -> Option<Self> {
        let (service, name) = path.strip_prefix('/')?.split_once('/')?;
        let row = METHODS.iter().find(|it| it.service == service && it.names.contains(&name))?;
        Some(row.class)
    }

    /// Returns the class of the HTTP route at `path`, which must not include a query string.
    #[must_use]
    pub fn of_route(path: &str) -> Option<Self> {
        for route in ROUTES {
            if let Some(rest) = path.strip_prefix(route.path)
                && (rest.is_empty() || rest.starts_with('/'))
            {
                return Some(route.class);
            }
        }
        None
    }

    /// Returns true if a cluster without users serves this class to non-administrators at the given
    /// access level.
    #[must_use]
    pub fn is_served_at(self, level: Level) -> bool {
        match self {
            Probe | Description | Consul | Gateway => true,
            EtcdData => level != Level::Closed,
            Administration => level == Level::Open,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_has_exactly_one_class() {
        for (service, name, _) in crate::CALLS {
            let path = format!("/{service}/{name}");
            assert!(RouteClass::of_method(&path).is_some(), "add {path} to METHODS");
        }
        assert_eq!(METHODS.iter().map(|it| it.names.len()).sum::<usize>(), crate::CALLS.len());
    }

    #[test]
    fn a_new_method_or_route_inherits_no_permission() {
        assert_eq!(RouteClass::of_method("/trimaranpb.Events/New"), None);
        for path in ["/", "/debug", "/healthy", "/v1/snapshot", "/v1/internal/new"] {
            assert_eq!(RouteClass::of_route(path), None, "{path}");
        }
        assert_eq!(RouteClass::of_route("/ui/api/new"), Some(Administration));
    }
}
