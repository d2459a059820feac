//! Determines what an unauthenticated client can do on a single listener.

use super::apis::{Api, DataAccess};
use crate::cluster_status::ClusterStatus;
use proto::access::RouteClass;
use proto::trimaranpb::listener_report::Kind;
use proto::trimaranpb::{Exposure, Held, ListenerReport};
use std::collections::BTreeMap;

/// The permissions of an unauthenticated client on a listener.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct AnonymousRights {
    /// The kinds of data that the client can read, such as `status` or `consul (ACLs)`.
    pub reads: Vec<&'static str>,
    /// The kinds of data that the client can write.
    pub writes: Vec<&'static str>,
    /// The client's administrative privilege, if any.
    pub administers: Option<Power>,
    /// The client's data access for each API that the listener serves.
    pub(super) apis: BTreeMap<Api, DataAccess>,
}

/// An administrative privilege.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Power {
    /// Full administrative access.
    Everything,
    /// Full access, but only for the OS root user and the user that runs the server. This applies
    /// to the Unix socket, which rejects all other users.
    OwnerOnly,
    /// Permission to bootstrap the Consul ACLs, which returns a management token.
    Bootstrap,
    /// Permission to remove servers through the Consul API, or to create a token that can.
    Operator,
    /// Permission to run the ZooKeeper `reconfig` command.
    Reconfig,
    /// The privilege depends on a token or on state that no member has reported.
    Unknown,
}

impl Power {
    /// Returns the name used in the listener table.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Everything => "everything",
            Self::OwnerOnly => "owner only",
            Self::Bootstrap => "acl bootstrap",
            Self::Operator | Self::Reconfig => "members",
            Self::Unknown => "unknown",
        }
    }
}

impl AnonymousRights {
    fn none_at(listener: &ListenerReport) -> Self {
        let apis = Api::served_at(listener).map(|api| (api, DataAccess::Denied)).collect();
        Self { apis, ..Self::default() }
    }

    fn uniform(mut self, power: Power, access: DataAccess) -> Self {
        self.apis.values_mut().for_each(|it| *it = access);
        let words = vec![power.word()];
        Self { reads: words.clone(), writes: words, administers: Some(power), apis: self.apis }
    }

    fn add_data(&mut self, name: &'static str, api: Api, access: DataAccess) {
        self.reads.push(name);
        self.writes.push(name);
        self.apis.insert(api, access);
    }
}

/// The state in which the Consul API and DNS reject clients until the ACLs are bootstrapped.
pub(crate) struct AwaitedBootstrap {
    /// True if the cluster previously had ACLs.
    pub(crate) are_acls_lost: bool,
    pub(crate) hint: String,
}

impl AwaitedBootstrap {
    pub(crate) fn find(status: &ClusterStatus) -> Option<Self> {
        let (id, member) = status.exposures.iter().find(|(_, it)| {
            it.requires_acls
                && !it.has_initial_management
                && it.listeners.iter().any(|it| it.serves_consul)
        })?;
        if status.is_stale || shard(status, "consul")?.has_acls {
            return None;
        }
        let mut hint = "consul acl bootstrap".to_owned();
        if member.refuses_bootstrap {
            let socket = &member.listeners.iter().find(|it| it.kind() == Kind::Socket)?.address;
            let name = status.name(*id);
            hint = format!(
                "restore a backup that includes the ACLs, or run this on {name}: curl -X PUT \
                 --unix-socket '{socket}' http://localhost/v1/acl/bootstrap"
            );
        }
        Some(Self { are_acls_lost: member.remembers_acls, hint })
    }

    pub(crate) const fn problem(&self) -> &'static str {
        if self.are_acls_lost {
            "keyspace consul has lost its ACLs and is locked"
        } else {
            "the Consul ACLs have not been bootstrapped yet"
        }
    }
}

/// The member and cluster state that determines the permissions on a member's listeners.
pub(super) struct ListenerContext<'a> {
    pub(super) member: &'a Exposure,
    pub(super) status: &'a ClusterStatus,
    pub(super) has_users: Option<bool>,
}

impl ListenerContext<'_> {
    pub(super) fn rights_at(&self, listener: &ListenerReport) -> AnonymousRights {
        let mut rights = AnonymousRights::none_at(listener);
        match listener.kind() {
            _ if listener.requires_certificate => {}
            // The OS authenticates these users, so unauthenticated API clients gain no access.
            Kind::Socket => return rights.uniform(Power::OwnerOnly, DataAccess::Denied),
            Kind::Peer => return rights.uniform(Power::Everything, DataAccess::Full),
            Kind::Metrics => rights.reads.push("metrics"),
            Kind::Zookeeper if listener.requires_login => rights.reads.push("metrics"),
            _ if self.has_users.is_none() => {
                return rights.uniform(Power::Unknown, DataAccess::Unknown);
            }
            Kind::Zookeeper => self.add_zookeeper(&mut rights),
            Kind::Dns => {
                self.add_consul(&mut rights, listener);
                let access =
                    if rights.reads.is_empty() { DataAccess::Denied } else { DataAccess::Lookups };
                let apis = [(Api::Consul, access)].into();
                return AnonymousRights { reads: rights.reads, apis, ..AnonymousRights::default() };
            }
            Kind::Client | Kind::Http | Kind::Keyspace | Kind::Consul => {
                let serves = |class| listener.serves_calls && self.serves(class);
                if serves(RouteClass::Administration) {
                    return rights.uniform(Power::Everything, DataAccess::Full);
                }
                let describes = serves(RouteClass::Description) || listener.serves_consul;
                rights.reads.push(if describes { "status" } else { "metrics" });
                if serves(RouteClass::EtcdData) {
                    rights.add_data("etcd", Api::Etcd, DataAccess::Full);
                }
                if listener.serves_consul {
                    self.add_consul(&mut rights, listener);
                }
            }
        }
        rights
    }

    fn serves(&self, class: RouteClass) -> bool {
        self.has_users == Some(false) && class.is_served_at(self.member.enforced())
    }

    fn add_zookeeper(&self, rights: &mut AnonymousRights) {
        rights.reads.push("metrics");
        if self.has_users == Some(true) {
            return;
        }
        let shard = if self.member.skips_acls {
            Some(Held::default())
        } else {
            shard(self.status, "zookeeper")
        };
        let has_acls = shard.as_ref().is_some_and(|it| it.has_acls);
        if has_acls {
            rights.add_data("zookeeper (ACLs)", Api::ZooKeeper, DataAccess::ZnodeAcls);
        } else {
            rights.add_data("zookeeper", Api::ZooKeeper, DataAccess::Full);
        }
        if self.member.has_reconfig {
            rights.administers = match shard {
                Some(it) if it.anonymous_administers || self.member.skips_acls => {
                    Some(Power::Reconfig)
                }
                Some(_) => None,
                None => Some(Power::Unknown),
            };
        }
    }

    fn add_consul(&self, rights: &mut AnonymousRights, listener: &ListenerReport) {
        let has_users = self.has_users == Some(true);
        let Some(shard) = shard(self.status, "consul") else {
            rights.add_data("consul (unknown)", Api::Consul, DataAccess::Unknown);
            rights.administers = Some(Power::Unknown);
            return;
        };
        if !shard.has_acls {
            if !has_users {
                self.add_consul_before_bootstrap(rights);
            }
            return;
        }
        if listener.lends_token {
            rights.add_data("consul (node's token)", Api::Consul, DataAccess::NodeToken);
            rights.administers = Some(Power::Unknown);
        } else {
            rights.reads.extend(shard.anonymous_reads.then_some("consul (ACLs)"));
            rights.writes.extend(shard.anonymous_writes.then_some("consul (ACLs)"));
            if shard.anonymous_writes || shard.anonymous_administers {
                rights.apis.insert(Api::Consul, DataAccess::AnonymousWrites);
            } else if shard.anonymous_reads {
                rights.apis.insert(Api::Consul, DataAccess::AnonymousReads);
            }
        }
        if shard.anonymous_administers {
            // With authentication enabled, only root can remove servers. However, the anonymous
            // token may be able to create other tokens.
            rights.administers = Some(if has_users { Power::Unknown } else { Power::Operator });
        }
    }

    fn add_consul_before_bootstrap(&self, rights: &mut AnonymousRights) {
        if !self.member.requires_acls {
            rights.add_data("consul", Api::Consul, DataAccess::Full);
            rights.administers = Some(Power::Operator);
        } else if !self.member.refuses_bootstrap {
            rights.administers = Some(Power::Bootstrap);
            rights.apis.insert(Api::Consul, DataAccess::Bootstrap);
        }
    }
}

/// Returns the status of the keyspace's shard, or `None` if no member has reported it. A keyspace
/// that has not been created yet is treated as having no ACLs.
fn shard(status: &ClusterStatus, name: &str) -> Option<Held> {
    let Some(keyspace) = status.keyspace(name) else { return Some(Held::default()) };
    // After a restart, a replica reports no ACLs until it has a leader and can apply its log.
    status.shards_of(keyspace).find(|it| it.leader != 0 || it.has_acls).cloned()
}
