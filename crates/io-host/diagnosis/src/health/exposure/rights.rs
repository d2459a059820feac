//! Derives what a caller without credentials can do at one listener.

use crate::cluster_status::ClusterStatus;
use proto::access::RouteClass;
use proto::trimaranpb::listener_report::Kind;
use proto::trimaranpb::{Exposure, Held, ListenerReport};

/// What a caller without credentials can do at a listener.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct AnonymousRights {
    /// What it can read, such as `status` or `consul (ACLs)`.
    pub reads: Vec<&'static str>,
    /// What it can write.
    pub writes: Vec<&'static str>,
    /// What it can administer.
    pub administers: Option<Power>,
}

/// A kind of administration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Power {
    /// All of it.
    Everything,
    /// The bootstrap of Consul's ACLs, which gives a management token.
    Bootstrap,
    /// The removal of servers through Consul's API, or making a token for that.
    Operator,
    /// ZooKeeper's `reconfig`.
    Reconfig,
    /// It depends on a token or a state that no member has reported.
    Unknown,
}

impl Power {
    /// Its name in a table.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Everything => "everything",
            Self::Bootstrap => "acl bootstrap",
            Self::Operator | Self::Reconfig => "members",
            Self::Unknown => "unknown",
        }
    }
}

impl AnonymousRights {
    fn uniform(power: Power) -> Self {
        Self { reads: vec![power.word()], writes: vec![power.word()], administers: Some(power) }
    }

    fn add_data(&mut self, name: &'static str) {
        self.reads.push(name);
        self.writes.push(name);
    }
}

/// Consul's API and DNS refuse their clients until somebody bootstraps the ACLs.
pub(crate) struct AwaitedBootstrap {
    /// Whether the cluster has had ACLs before.
    pub(crate) are_acls_lost: bool,
    pub(crate) remedy: String,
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
        let mut remedy = "consul acl bootstrap".to_owned();
        if member.refuses_bootstrap {
            let socket = &member.listeners.iter().find(|it| it.kind() == Kind::Socket)?.address;
            let name = status.name(*id);
            remedy = format!(
                "restore a backup that has ACLs; or, on {name}: curl -X PUT --unix-socket '{socket}' http://localhost/v1/acl/bootstrap"
            );
        }
        Some(Self { are_acls_lost: member.remembers_acls, remedy })
    }

    pub(crate) const fn problem(&self) -> &'static str {
        if self.are_acls_lost {
            "consul has lost its ACLs and is locked"
        } else {
            "consul waits for the bootstrap of its ACLs"
        }
    }
}

/// What the rights at the listeners of one member depend on.
pub(super) struct Circumstances<'a> {
    pub(super) member: &'a Exposure,
    pub(super) status: &'a ClusterStatus,
    pub(super) has_users: Option<bool>,
}

impl Circumstances<'_> {
    pub(super) fn rights_at(&self, listener: &ListenerReport) -> AnonymousRights {
        let mut rights = AnonymousRights::default();
        match listener.kind() {
            _ if listener.requires_certificate => {}
            Kind::Socket => {}
            Kind::Peer => return AnonymousRights::uniform(Power::Everything),
            Kind::Metrics => rights.reads.push("metrics"),
            Kind::Zookeeper if listener.requires_login => rights.reads.push("metrics"),
            _ if self.has_users.is_none() => return AnonymousRights::uniform(Power::Unknown),
            Kind::Zookeeper => self.add_zookeeper(&mut rights),
            Kind::Dns => {
                self.add_consul(&mut rights, listener);
                return AnonymousRights { reads: rights.reads, ..AnonymousRights::default() };
            }
            Kind::Client | Kind::Http | Kind::Keyspace | Kind::Consul => {
                let serves = |class| listener.serves_calls && self.serves(class);
                if serves(RouteClass::Administration) {
                    return AnonymousRights::uniform(Power::Everything);
                }
                let describes = serves(RouteClass::Description) || listener.serves_consul;
                rights.reads.push(if describes { "status" } else { "metrics" });
                if serves(RouteClass::EtcdData) {
                    rights.add_data("etcd");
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
        rights.add_data(if has_acls { "zookeeper (ACLs)" } else { "zookeeper" });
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
            rights.add_data("consul (unknown)");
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
            rights.add_data("consul (node's token)");
            rights.administers = Some(Power::Unknown);
        } else {
            rights.reads.extend(shard.anonymous_reads.then_some("consul (ACLs)"));
            rights.writes.extend(shard.anonymous_writes.then_some("consul (ACLs)"));
        }
        if shard.anonymous_administers {
            // With users only root removes servers, but the token may be one that makes tokens.
            rights.administers = Some(if has_users { Power::Unknown } else { Power::Operator });
        }
    }

    fn add_consul_before_bootstrap(&self, rights: &mut AnonymousRights) {
        if !self.member.requires_acls {
            rights.add_data("consul");
            rights.administers = Some(Power::Operator);
        } else if !self.member.refuses_bootstrap {
            rights.administers = Some(Power::Bootstrap);
        }
    }
}

/// The shard of a keyspace, unless no member has reported it. One that its first client has yet to create has no ACLs.
fn shard(status: &ClusterStatus, name: &str) -> Option<Held> {
    let Some(keyspace) = status.keyspace(name) else { return Some(Held::default()) };
    // A restarted replica reports no ACLs until a leader lets it apply its log.
    status.shards_of(keyspace).find(|it| it.leader != 0 || it.has_acls).cloned()
}
