//! Classifies every gRPC method and HTTP route by what a closed cluster without users serves to a caller without credentials.
//! The front end refuses what is not listed here, and `doctor` describes listeners by these classes.

use crate::trimaranpb::exposure::Level;
use RouteClass::{Administration, Consul, Description, EtcdData, Gateway, Probe};

/// What a method or a route is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RouteClass {
    /// Health, metrics, logins and the files of the dashboard. They need no user in any cluster.
    Probe,
    /// Members, keyspaces, status, versions and events. Agents, proxies and a remote `status` need them.
    Description,
    /// Consul's API, whose own ACLs decide.
    Consul,
    /// The JSON form of a gRPC method. The class of that method decides.
    Gateway,
    /// etcd's keys, leases, watches, locks and compaction.
    EtcdData,
    /// Whatever changes the cluster, or shows data past the protection of its own API.
    Administration,
}

/// Some methods of a service that have one class.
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

/// Each method is named, so that a new one inherits no class. The frequent ones come first.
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
    // Health checks list the alarms. The lane refuses a change of them.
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

/// An HTTP path, with all paths below it.
#[derive(Clone, Copy, Debug)]
pub struct HttpRoute {
    /// It has no slash at its end.
    pub path: &'static str,
    /// Its class.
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
    // It is empty except for an administrator.
    route("/problems", Probe),
    route("/ui/api/session", Probe),
    route("/ui/api/cluster", Description),
    route("/ui/api/v3", Gateway),
    // The views of ZooKeeper's and Consul's data would bypass what the listeners of those APIs require.
    route("/ui/api", Administration),
    route("/ui", Probe),
];

impl RouteClass {
    /// The class of the gRPC method with the path `/SERVICE/METHOD`.
    #[must_use]
    pub fn of_method(path: &str) -> Option<Self> {
        let (service, name) = path.strip_prefix('/')?.split_once('/')?;
        let row = METHODS.iter().find(|it| it.service == service && it.names.contains(&name))?;
        Some(row.class)
    }

    /// The class of the HTTP route with this path, which has no query.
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

    /// Whether a cluster without users serves it at this level to a caller who is no administrator.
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
