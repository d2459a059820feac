//! Translates a list of addresses into a node's configuration, as the command line does for each
//! configuration style.

use crate::params::{Dialect, ProtocolKind, StartupParams};
use crate::record::name;
use metadata::bootstrap::MemberSpec;
use model::servers::Server;
use startup::{BootstrapMode, Return, Seed, StartConfig, server_name};

/// The cluster token of the initial members.
pub(super) const TOKEN: &str = "sim";

/// The configuration that a process read when it started.
#[derive(Debug, Default)]
pub(super) struct Settings {
    pub(super) config: StartConfig,
    pub(super) seeds: Vec<Seed>,
    pub(super) servers: Vec<Server>,
}

/// Returns the settings for the member at `position` in `file`, which lists the peer URLs of all
/// members. `is_first` is true if the cluster has not been bootstrapped yet.
pub(super) fn settings(
    params: StartupParams,
    protocol: ProtocolKind,
    file: &[String],
    position: usize,
    is_first: bool,
) -> Settings {
    let StartupParams { dialect, initial_members, .. } = params;
    let is_initial_member = position < initial_members;
    let is_consul = matches!(dialect, Dialect::Expected | Dialect::Invited | Dialect::TwoSeeds);
    let mut members = Vec::new();
    let mut seeds = Vec::new();
    let mut servers = Vec::new();
    for (at, url) in file.iter().enumerate() {
        let number = at as u64 + 1;
        let name = if dialect == Dialect::Numbered { server_name(number) } else { name(at) };
        members.push(MemberSpec { name, peer_urls: vec![url.clone()] });
        let is_seed = match dialect {
            Dialect::Listed => !is_initial_member && at != position,
            Dialect::Signalled | Dialect::Expected => true,
            Dialect::Numbered => false,
            Dialect::TwoSeeds => at < 2,
            Dialect::Invited => at == 0 && position > 0,
        };
        if is_seed {
            let endpoint = (at != position || !is_consul).then(|| url.clone());
            seeds.push(Seed { endpoint, peer_url: url.clone() });
        }
        if dialect == Dialect::Numbered {
            servers.push(Server {
                number,
                peer_url: url.clone(),
                is_observer: false,
                details: String::new(),
            });
        }
    }
    let own = members.get(position).expect("the file lists this member").clone();
    let mut config = StartConfig {
        is_plaintext_by_default: true,
        name: own.name.clone(),
        peer_urls: own.peer_urls.clone(),
        token: TOKEN.into(),
        protocol,
        servers: servers.clone(),
        ..StartConfig::default()
    };
    if is_initial_member && is_first {
        // The server lines for the other members are added after the initial members have started.
        servers.truncate(initial_members);
    }
    let policy = &mut config.policy;
    policy.has_seeds = !seeds.is_empty();
    policy.listens_first = true;
    policy.is_advertised = true;
    policy.permission = bootstrap_mode(dialect, position, initial_members);
    if is_consul {
        policy.after_removal = Return::AtStart;
    } else if policy.permission == BootstrapMode::Never {
        config.initial_members = vec![own];
        config.token = startup::DEFAULT_TOKEN.into();
    } else {
        members.truncate(initial_members.max(servers.len()));
        policy.listed.clone_from(&members);
        config.initial_members = members;
    }
    if dialect == Dialect::Numbered {
        policy.after_removal = Return::WhenAdded;
        config.number = Some(position as u64 + 1);
    }
    Settings { config, seeds, servers }
}

/// Returns the condition under which the member at `position` may bootstrap the cluster.
const fn bootstrap_mode(
    dialect: Dialect,
    position: usize,
    initial_members: usize,
) -> BootstrapMode {
    match dialect {
        Dialect::Listed | Dialect::Signalled if position >= initial_members => BootstrapMode::Never,
        Dialect::Listed | Dialect::Numbered => BootstrapMode::Listed,
        Dialect::Signalled => BootstrapMode::OnSignal,
        Dialect::Invited if position > 0 => BootstrapMode::Invited,
        Dialect::Invited if initial_members == 1 => BootstrapMode::Alone,
        Dialect::Invited | Dialect::Expected | Dialect::TwoSeeds => {
            BootstrapMode::Expected(initial_members)
        }
    }
}
