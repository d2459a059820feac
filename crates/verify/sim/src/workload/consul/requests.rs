//! The requests that callers send, and their HTTP encoding, which the production code parses.

use crate::params::Params;
use agent::CallId;
use api::consul::{Call, Context, Reply, Settings, link, node_at, route};
use base::Revision;
use consul::{Node, Uuid};
use core::cell::Cell;

use core::time::Duration;

/// The paths that callers query. The indexes of the last two can increase while their results stay
/// the same.
pub(super) const RESOURCES: [&str; 7] = [
    "kv/data/0?",
    "kv/data/?recurse&",
    "kv/lock/0?",
    "health/service/web?",
    "session/list?",
    "kv/data/?keys&",
    "session/node/host-0?",
];

/// The number of the management token that the ACL bootstrap creates. Callers always send it,
/// because it is ignored before the bootstrap.
const MANAGEMENT: u64 = 0;

/// The number of hosts that the callers share. The other hosts run probed services.
pub(super) const HOSTS_OF_CALLERS: usize = 3;
pub(super) const HOSTS: usize = 5;

thread_local! {
    /// The value that [`Context::random`] returns. It is stored here because that is a plain
    /// function pointer, which cannot hold a generator.
    static RANDOM: Cell<u128> = const { Cell::new(0) };
}

/// The definition of a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SessionSpec {
    /// The session's name, which is unique within a run.
    pub(super) name: u64,
    /// The session's TTL, or zero if it has none.
    pub(super) ttl: Duration,
    /// The service whose check the session depends on, if any.
    pub(super) service: Option<u64>,
    pub(super) lock_delay: Duration,
    pub(super) deletes_keys: bool,
}

/// A Consul request. Services, locks, keys and tokens are identified by numbers.
#[derive(Clone, Debug)]
pub(super) enum Requested {
    Create(SessionSpec),
    Renew {
        session: String,
        ttl: Duration,
    },
    Destroy {
        session: String,
    },
    Acquire {
        session: String,
        lock: usize,
    },
    Release {
        session: String,
        lock: usize,
    },
    Put {
        key: u64,
        value: u64,
    },
    /// Deletes a key, or all keys if none is given.
    Delete {
        key: Option<u64>,
    },
    Register {
        service: u64,
        ttl: Duration,
    },
    Heartbeat {
        service: u64,
        ttl: Duration,
        warns: bool,
    },
    Deregister {
        service: u64,
    },
    /// Registers a service with the given number of probes.
    RegisterProbed {
        service: u64,
        checks: u64,
        port: u64,
    },
    /// Changes the catalog in a way that this host's agent has to undo.
    Disturb {
        host: usize,
        service: u64,
        kind: u64,
    },
    ForceLeave {
        host: usize,
        prunes: bool,
    },
    /// A call from one run of a host's agent.
    OfAgent {
        host: usize,
        run: u64,
        id: CallId,
        call: Box<agent::Call>,
    },
    Get {
        resource: usize,
        known: Revision,
        is_stale: bool,
        wait: Duration,
    },
    Bootstrap,
    CreateToken {
        token: u64,
        ttl_ms: u64,
    },
    DeleteToken {
        token: u64,
    },
    /// A write that uses the given token.
    UseToken {
        token: u64,
    },
}

/// Returns a token's accessor ID, which is also used as its secret.
pub(super) fn id_of(token: u64) -> String {
    Uuid(1 << 64 | u128::from(token)).to_string()
}

/// Returns the ID of a service's check.
pub(super) fn check_of(service: u64) -> String {
    format!("service:web-{service}")
}

/// Returns the catalog node of a host.
pub(super) fn node_of(host: usize) -> Node {
    node_at(&format!("host-{host}"), &format!("10.0.0.{}", host + 1))
}

/// Returns the context of a request that `host` sends with `token`. `interval` is the heartbeat
/// interval of the host's agent.
pub(super) fn context(host: usize, token: u64, wall_ms: u64, interval: Duration) -> Context {
    let settings = Settings {
        session_ttl_min: Duration::ZERO,
        heartbeat_interval: interval,
        ..Settings::default()
    };
    Context {
        settings: settings.into(),
        node: node_of(host).name,
        is_remote: false,
        secret: Some(id_of(token)),
        random: || RANDOM.get(),
        wall_ms,
    }
}

/// Returns the heartbeat interval of an agent. A heartbeat needs up to three requests, each of
/// which takes two round trips.
pub(super) fn heartbeat_interval(params: &Params) -> Duration {
    let least = params.tcp.as_ref().map_or(Duration::ZERO, |it| it.trip * 6);
    Duration::from_millis((params.election / 3).max(least).as_millis().max(1) as u64)
}

impl Requested {
    /// Returns true if the request is served by the host's agent instead of a server.
    pub(super) const fn is_local(&self) -> bool {
        matches!(self, Self::Register { .. } | Self::Heartbeat { .. } | Self::Deregister { .. })
    }

    /// Parses the request as a server would. `random` is used as the ID of a new session, or as the
    /// jitter of a wait.
    pub(super) fn route(
        &self,
        caller: usize,
        random: u128,
        wall_ms: u64,
        params: &Params,
    ) -> Result<Call, Reply> {
        RANDOM.set(random);
        let token = if let Self::UseToken { token } = self { *token } else { MANAGEMENT };
        let context =
            context(caller % HOSTS_OF_CALLERS, token, wall_ms, heartbeat_interval(params));
        let method = match self {
            Self::Get { .. } => "GET",
            Self::Delete { .. } | Self::DeleteToken { .. } => "DELETE",
            _ => "PUT",
        };
        route(method, &self.target(), self.body().into(), &context)
    }

    pub(super) fn target(&self) -> String {
        let path = match self {
            Self::OfAgent { call, .. } => {
                return format!("{}?{}", link::PATH, link::parameters(call));
            }
            Self::ForceLeave { host, prunes } => {
                format!("agent/force-leave/host-{host}{}", if *prunes { "?prune" } else { "" })
            }
            Self::Disturb { kind: 0 | 1, .. } => "catalog/deregister".into(),
            Self::Disturb { .. } => "catalog/register".into(),
            Self::Create(_) => "session/create".into(),
            Self::Renew { session, .. } => format!("session/renew/{session}"),
            Self::Destroy { session } => format!("session/destroy/{session}"),
            Self::Acquire { session, lock } => format!("kv/lock/{lock}?acquire={session}"),
            Self::Release { session, lock } => format!("kv/lock/{lock}?release={session}"),
            Self::Put { key, .. } | Self::Delete { key: Some(key) } => format!("kv/data/{key}"),
            Self::Delete { key: None } => "kv/data/?recurse".into(),
            Self::Register { .. } | Self::RegisterProbed { .. } => "agent/service/register".into(),
            Self::Heartbeat { service, warns, .. } => {
                format!(
                    "agent/check/{}/{}",
                    if *warns { "warn" } else { "pass" },
                    check_of(*service)
                )
            }
            Self::Deregister { service } => format!("agent/service/deregister/web-{service}"),
            Self::Bootstrap => "acl/bootstrap".into(),
            Self::CreateToken { .. } => "acl/token".into(),
            Self::DeleteToken { token } => format!("acl/token/{}", id_of(*token)),
            Self::UseToken { .. } => "kv/by-token".into(),
            Self::Get { resource, known, is_stale, wait } => {
                let path = RESOURCES.get(*resource).unwrap_or(&"");
                let mode = if *is_stale { "stale" } else { "consistent" };
                format!("{path}{mode}&index={}&wait={}ns", known.0, wait.as_nanos())
            }
        };
        format!("/v1/{path}")
    }

    pub(super) fn body(&self) -> Vec<u8> {
        let text = match self {
            Self::OfAgent { call, .. } => return link::encode(call),
            Self::RegisterProbed { service, checks, port } => {
                let checks = vec![r#"{"TCP":":1","Interval":"1s"}"#; *checks as usize].join(",");
                format!(
                    r#"{{"ID":"web-{service}","Name":"web","Port":{port},"Checks":[{checks}]}}"#
                )
            }
            Self::Disturb { host, service, kind } => {
                let rest = match kind {
                    0 => format!(r#""ServiceID":"web-{service}""#),
                    1 => r#""ServiceID":"""#.into(),
                    2 => format!(
                        r#""Address":"10.0.0.99","Service":{{"ID":"web-{service}","Service":"other"}}"#
                    ),
                    _ => r#""SkipNodeUpdate":true,"Check":{"CheckID":"stray"}"#.into(),
                };
                format!(r#"{{"Node":"host-{host}",{rest}}}"#)
            }
            Self::Create(SessionSpec { name, ttl, service, lock_delay, deletes_keys }) => {
                let ttl = ttl.as_nanos();
                let delay = lock_delay.as_nanos();
                let checks = service.map(|it| format!(r#"{{"ID":"{}"}}"#, check_of(it)));
                let checks = checks.unwrap_or_default();
                let behavior = if *deletes_keys { "delete" } else { "release" };
                let times = format!(r#""TTL":"{ttl}ns","LockDelay":"{delay}ns""#);
                format!(
                    r#"{{"Name":"{name}",{times},"Behavior":"{behavior}","ServiceChecks":[{checks}]}}"#
                )
            }
            Self::Register { service, ttl } => {
                let check = format!(r#"{{"TTL":"{}ns","Status":"passing"}}"#, ttl.as_nanos());
                format!(r#"{{"ID":"web-{service}","Name":"web","Check":{check}}}"#)
            }
            Self::Put { value, .. } => value.to_string(),
            Self::Bootstrap => format!(r#"{{"BootstrapSecret":"{}"}}"#, id_of(MANAGEMENT)),
            Self::CreateToken { token, ttl_ms } => {
                let id = id_of(*token);
                let terms = format!(
                    r#""ExpirationTTL":"{ttl_ms}ms","Policies":[{{"Name":"global-management"}}]"#
                );
                format!(r#"{{"AccessorID":"{id}","SecretID":"{id}",{terms}}}"#)
            }
            _ => String::new(),
        };
        text.into()
    }
}
