//! Translates the configuration of `consul agent -server` and `consul agent -dev` into node
//! settings.

use super::embedded::Embedded;
use super::network::{Network, https_options};
use super::options::server_name;
use super::variables;
use crate::env::{Environment, FixedEnv, ProcessEnv};
use crate::keys::KeyArgs;
use crate::resolve::JoinAddresses;
use crate::sources::args::ServerArgs;
use crate::sources::settings::Settings;
use crate::value;
use agent_config::{Config, Sources};
use agent_runtime::Files;
use config::ServerConfig;
use data_dir::has_node;
use startup::{AdmittedPeers, BootstrapMode, Return, StartPolicy};
use std::path::Path;

/// The subdirectory of `data_dir` that holds the node's data. `data_dir` may contain unrelated
/// files.
const DIRECTORY: &str = "trimaran";
/// The subdirectory of `data_dir` that the node's data is moved to when its member is removed.
const REMOVED: &str = "trimaran.removed";

/// The minimum number of other servers that must be running for a leaving server to be removed from
/// the cluster. A higher `bootstrap_expect` or `min_quorum` overrides it.
const SERVERS_KEPT_MIN: usize = 3;

/// Tests the peer certificates by performing a TLS handshake between the node and itself. Returns
/// the reason if the handshake fails.
type RehearsePeers = fn(&ServerConfig) -> Result<(), String>;

/// The settings of `consul agent -server` or `consul agent -dev`.
#[derive(Debug)]
pub struct ConsulServer {
    /// The node configuration.
    pub config: ServerConfig,
    /// The addresses used to find the other servers.
    pub join: JoinAddresses,
    /// The Consul configuration files.
    pub embedded: Embedded,
}

impl ConsulServer {
    /// Resolves the server settings. `files` is the configuration that was loaded from `sources`,
    /// and `home` is the Consul `data_dir`.
    pub fn resolve(
        sources: Sources,
        files: Config,
        home: &Path,
        rehearse_peers: RehearsePeers,
    ) -> Result<Self, String> {
        let network = Network::of(&files)?;
        let (mut config, embedded) = resolve(files, &network, home)?;
        accept_server_name(&mut config, &embedded.config, rehearse_peers)?;
        config.consul.files = Some(Files::new(sources, false));
        let files = &embedded.config;
        let expected = files.bootstrap_expect.and_then(|it| usize::try_from(it).ok());
        let kept = files.bootstrap_expect.max(files.min_quorum).unwrap_or_default() as usize;
        config.consul.servers_kept = Some(kept.max(SERVERS_KEPT_MIN));
        config.repair.expected_voters = (kept > 0).then_some(kept);
        config.removed_dir = Some(home.join(REMOVED));
        config.initial_advertise_peer_urls = vec![network.peer_url(network.own.ip())];
        config.initial_cluster.clear();
        let tokens = [&files.acl.tokens.initial_management, &files.acl.tokens.agent];
        config.consul.admission_tokens =
            tokens.into_iter().flatten().map(|it| it.secret().to_owned()).collect();
        let is_alone = files.bootstrap == Some(true) || files.is_dev;
        config.policy = StartPolicy {
            listed: Vec::new(),
            has_seeds: !network.join.is_empty(),
            permission: if is_alone {
                BootstrapMode::Alone
            } else {
                expected.map_or(BootstrapMode::Invited, BootstrapMode::Expected)
            },
            listens_first: !files.is_dev,
            is_advertised: true,
            after_removal: Return::AtStart,
            admits: admitted_peers(&config, files, &network),
        };
        let join = JoinAddresses { endpoints: network.join, own: Some(network.own), signal: None };
        Ok(Self { config, join, embedded })
    }
}

fn resolve(
    files: Config,
    network: &Network,
    home: &Path,
) -> Result<(ServerConfig, Embedded), String> {
    if files.is_dev && !files.join.is_empty() {
        return Err("-dev runs a standalone cluster and cannot join other servers\n  \
             try: remove retry_join, or use -server and -data-dir"
            .into());
    }
    let data_dir = home.join(DIRECTORY);
    if !has_node(&data_dir) && home.join("raft").exists() {
        return Err(format!(
            "{} contains Consul server data, which Trimaran cannot read\n  \
             try: use a different data_dir, and see docs/migrate/consul.md to migrate the data",
            home.display()
        ));
    }
    data_dir::check(&data_dir).map_err(|why| why.to_string())?;
    // Skip the usual check for exposed listeners. `check_peer_port` applies Consul's rules instead.
    let keys = KeyArgs::default().or_variables(&ProcessEnv);
    let mut args = ServerArgs::insecure(keys);
    args.set("allow-plaintext", ProcessEnv.get("TRIMARAN_ALLOW_PLAINTEXT"));
    args.set("migrate-data", ProcessEnv.get("TRIMARAN_MIGRATE_DATA"));
    args.set("open", ProcessEnv.get("TRIMARAN_OPEN"));
    args.set("anonymous-etcd", ProcessEnv.get("TRIMARAN_ANONYMOUS_ETCD"));
    let mut settings = Settings::new(&args, &FixedEnv(&[]))?;
    let embedded = Embedded::new(files, &mut settings);
    let files = &embedded.config;
    settings.of_consul.extend(network.values(files)?);
    settings.of_consul.insert("data-dir", data_dir.display().to_string());
    let mut config = crate::resolve::resolve(&settings)?.config;
    variables::reject_unsupported(&ProcessEnv)?;
    crate::sources::settings::variables::check(&ProcessEnv, crate::program::Program::Consul)
        .check()?;
    config.trusts_network = is_network_trusted();
    if network.is_secure
        && config.consul.listen.iter().any(|it| it.secure)
        && files.tls.https != files.tls.internal_rpc
    {
        config.consul.tls = Some(https_options(&files.tls.https)?);
    }
    let revoked = variables::revocation_list(&ProcessEnv, config.peer_tls.is_some())?;
    let ports = [&mut config.peer_tls, &mut config.client_tls, &mut config.consul.tls];
    for options in ports.into_iter().flatten().filter(|it| it.files.authorities.is_some()) {
        options.files.revoked.clone_from(&revoked);
    }
    embedded.complete(&mut config)?;
    check_peer_port(files, network)?;
    Ok((config, embedded))
}

/// Configures TLS to accept Consul server certificates, which contain only the [`server_name`] and
/// no address. If this server's own certificate has that name, all peers are required to have it
/// too.
fn accept_server_name(
    config: &mut ServerConfig,
    files: &Config,
    rehearse_peers: RehearsePeers,
) -> Result<(), String> {
    let name = &server_name(files);
    for options in [&mut config.client_tls, &mut config.peer_tls].into_iter().flatten() {
        options.rules.server_alias = Some(name.into());
        options.rules.requires_alias = files.tls.verify_server_hostname == Some(true);
    }
    let configured = std::mem::replace(&mut config.peer_names.hosts, vec![name.into()]);
    if rehearse_peers(config).is_err() {
        config.peer_names.hosts = configured;
    }
    rehearse_peers(config).map_err(|why| {
        format!(
            "{why}\n  \
             try: use a certificate for {name}, such as one created by `consul tls cert create \
             -server`"
        )
    })
}

/// Returns which peers may add themselves as servers, following the rules that Consul would apply.
///
/// Trimaran has no gossip protocol, so a node cannot prove that it knows the gossip key. If a
/// gossip key is configured, an ordinary host certificate is therefore not sufficient.
fn admitted_peers(config: &ServerConfig, files: &Config, network: &Network) -> AdmittedPeers {
    if !network.is_secure {
        AdmittedPeers::Nobody
    } else if config.peer_names.hosts == [server_name(files)] {
        AdmittedPeers::Servers
    } else if files.has_gossip_key || files.acl.enabled == Some(true) {
        AdmittedPeers::Nobody
    } else {
        AdmittedPeers::Hosts
    }
}

/// Returns true if the operator allows an unprotected peer port. This does not allow any server to
/// join.
fn is_network_trusted() -> bool {
    ProcessEnv.get("TRIMARAN_INSECURE").is_some_and(|it| value::switch(&it) == Ok(true))
}

/// Rejects a non-loopback peer port without TLS if ACLs are enabled. Such a port treats every
/// caller as a member, which would bypass the ACLs.
fn check_peer_port(files: &Config, network: &Network) -> Result<(), String> {
    let is_open = !network.is_secure && !network.bind.is_loopback();
    if files.acl.enabled != Some(true) || !is_open || is_network_trusted() {
        return Ok(());
    }
    Err(format!(
        "acl.enabled requires TLS between the servers: without it, anyone who can reach {} can \
         read all data without a token\n  \
         try: set verify_outgoing = true along with ca_file, cert_file and key_file; or set \
         TRIMARAN_INSECURE=true in the environment if only servers can reach that port",
        network.peer_url(network.bind)
    ))
}
