//! Reports this node's protection level and listeners. `doctor` uses the report to determine what a
//! caller without credentials can do.

use crate::auth::gate::{Gate, level_of};
use crate::transport::certificates::TlsContexts;
use crate::transport::listen::Listeners;
use agent_runtime::Runtime;
use base::KeyspaceId;
use config::{Listen, ServerConfig};
use data_dir::admin_socket;
use model::acl_memory::AclRecord;
use proto::trimaranpb::listener_report::Kind;
use proto::trimaranpb::{Exposure, ListenerReport, SettingWarning};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use tls::{Role, Security};

/// Maximum number of warnings in a report, since a configuration file can have any number of
/// unknown keys. All warnings are still logged.
const WARNINGS_MAX: usize = 32;
const SETTING_CHARS_MAX: usize = 512;

/// The part of the exposure report that is determined at startup.
#[derive(Default, Debug)]
pub(crate) struct OwnExposure {
    configured: Exposure,
    /// The embedded agent, whose default token can change at runtime.
    agent: Weak<Runtime>,
    /// The TLS contexts of the client port and the peer port.
    ports: [Option<Arc<Security>>; 2],
    /// True if `--root-password-file` could not be applied at startup, and is still wrong.
    pub(crate) has_other_root_password: AtomicBool,
    /// True if a non-loopback port accepts clients without a certificate.
    pub(crate) has_unverified_clients: bool,
    /// True if a non-loopback port accepts peers without a certificate.
    pub(crate) has_unverified_peers: bool,
}

impl OwnExposure {
    pub(crate) fn new(
        config: &ServerConfig,
        bound: &Listeners,
        tls: &TlsContexts,
        agent: Option<&Arc<Runtime>>,
    ) -> Self {
        let configured = Exposure {
            configured: level_of(config.effective_access().level()).into(),
            has_open_flag: config.access.is_open,
            has_insecure_flag: config.trusts_network,
            has_reconfig: config.zookeeper.settings.has_reconfig,
            skips_acls: config.zookeeper.settings.skips_acls,
            requires_acls: config.consul.acls().requires_acls(),
            refuses_bootstrap: config.consul.initial_management.is_some(),
            has_initial_management: config.consul.initial_management.is_some(),
            warnings: warnings(config),
            ..Exposure::default()
        };
        let agent = agent.map(Arc::downgrade).unwrap_or_default();
        let ports = [tls.client.clone(), tls.peer.security.clone()];
        let mut own = Self { configured, agent, ports, ..Self::default() };
        // Destructure exhaustively, so that a new kind of listener causes a compile error until it
        // is reported here.
        let Listeners {
            client,
            http,
            peer,
            metrics,
            zookeeper,
            zookeeper_linearizable,
            consul,
            dns,
        } = bound;
        for (kind, all) in [
            (Kind::Client, client),
            (Kind::Http, http),
            (Kind::Zookeeper, zookeeper),
            (Kind::Zookeeper, zookeeper_linearizable),
            (Kind::Consul, consul),
            (Kind::Metrics, metrics),
            (Kind::Peer, peer),
        ] {
            for socket in all {
                own.add(config, kind, &socket.listen);
            }
        }
        for sockets in dns {
            own.add(config, Kind::Dns, &sockets.tcp.listen);
        }
        let socket = admin_socket(&config.data_dir);
        own.configured.listeners.push(ListenerReport {
            kind: Kind::Socket.into(),
            address: std::path::absolute(&socket).unwrap_or(socket).display().to_string(),
            ..ListenerReport::default()
        });
        own
    }

    fn add(&mut self, config: &ServerConfig, kind: Kind, listen: &Listen) {
        let tls = match kind {
            Kind::Peer => config.peer_tls.as_ref(),
            Kind::Consul => config.consul_tls(),
            Kind::Metrics | Kind::Dns => None,
            _ => config.client_tls.as_ref(),
        };
        let verifies =
            |role| matches!(role, Role::Peer | Role::Server { client_certificates: true });
        let requires_certificate = listen.secure && tls.is_some_and(|it| verifies(it.role));
        if !requires_certificate && !listen.address.is_local() {
            self.has_unverified_peers |= kind == Kind::Peer;
            self.has_unverified_clients |= !matches!(kind, Kind::Peer | Kind::Metrics | Kind::Dns);
        }
        let is_of_keyspace = kind == Kind::Client && listen.keyspace != KeyspaceId::DEFAULT;
        self.configured.listeners.push(ListenerReport {
            kind: if is_of_keyspace { Kind::Keyspace } else { kind }.into(),
            address: listen.address.to_string(),
            has_tls: listen.secure,
            requires_certificate,
            serves_calls: kind == Kind::Client || kind == Kind::Http && config.has_gateway,
            serves_consul: matches!(kind, Kind::Client | Kind::Http | Kind::Consul)
                && !is_of_keyspace
                && !config.consul.listen.is_empty(),
            requires_login: kind == Kind::Zookeeper
                && config.zookeeper.settings.requires_credentials(),
            lends_token: kind == Kind::Dns && config.consul.dns_token.is_some(),
        });
    }

    /// Builds the report, or returns `None` if the protection level is not known yet.
    pub(crate) fn report(&self, gate: &Gate, memory: AclRecord) -> Option<Exposure> {
        let mut report = self.configured.clone();
        report.set_enforced(level_of(gate.known_protection()?));
        report.has_other_root_password = self.has_other_root_password.load(Ordering::Relaxed);
        [report.client_revocations, report.peer_revocations] = self.ports.each_ref().map(|port| {
            let tls::Revoked { count, digest } = port.as_ref()?.revoked(base::checksum::hash64)?;
            Some(proto::trimaranpb::Revocations { count, digest })
        });
        report.remembers_acls = memory.requires_acls();
        report.requires_acls |= memory.requires_acls();
        report.refuses_bootstrap |= memory != AclRecord::Never;
        if self.agent.upgrade().is_some_and(|it| !it.default_token().is_empty()) {
            for listener in &mut report.listeners {
                let kind = listener.kind();
                listener.lends_token |=
                    kind == Kind::Dns || kind == Kind::Consul && !gate.requires_users();
            }
        }
        Some(report)
    }
}

fn warnings(config: &ServerConfig) -> Vec<SettingWarning> {
    let mut warnings = Vec::new();
    for warning in config.notices.warnings.iter().take(WARNINGS_MAX) {
        warnings.push(SettingWarning {
            setting: warning.setting.chars().take(SETTING_CHARS_MAX).collect(),
            why: warning.why.clone(),
            hint: warning.hint.clone(),
        });
    }
    warnings
}
