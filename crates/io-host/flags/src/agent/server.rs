//! Translates `consul agent -server` and `consul agent -dev` into the settings of a node.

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
use startup::{AdmittedPeers, MayFound, Return, StartPolicy};
use std::path::Path;

/// The node's folder in `data_dir`, which may hold other files.
const DIRECTORY: &str = "trimaran";
/// Where the data of a removed member is kept.
const REMOVED: &str = "trimaran.removed";

/// A server that leaves is removed only if so many others run, or `bootstrap_expect` or `min_quorum` if that is more.
const SERVERS_KEPT_MIN: usize = 3;

/// Lets a node dial itself with its certificates, and returns the refusal.
type RehearsePeers = fn(&ServerConfig) -> Result<(), String>;

/// The settings of `consul agent -server` or `consul agent -dev`.
#[derive(Debug)]
pub struct ConsulServer {
    /// What the node runs with.
    pub config: ServerConfig,
    /// Where it looks for the other servers.
    pub join: JoinAddresses,
    /// Consul's files.
    pub embedded: Embedded,
}

impl ConsulServer {
    /// `files` is what `sources` say now, and `home` is Consul's `data_dir`.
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
                MayFound::Alone
            } else {
                expected.map_or(MayFound::Invited, MayFound::Expected)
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
        return Err("-dev runs a cluster of its own\n  try: remove retry_join, or use -server and -data-dir".into());
    }
    let data_dir = home.join(DIRECTORY);
    if !has_node(&data_dir) && home.join("raft").exists() {
        return Err(format!(
            "{} has the data of a Consul server, which Trimaran cannot read\n  \
             try: another data_dir, and see docs/consul/move.md",
            home.display()
        ));
    }
    data_dir::check(&data_dir).map_err(|why| why.to_string())?;
    // The exposure is judged by Consul's standard, in `check_peer_port`.
    let keys = KeyArgs::default().or_variables(&ProcessEnv);
    let mut args = ServerArgs::insecure(keys);
    args.set("open", ProcessEnv.get("TRIMARAN_OPEN"));
    args.set("anonymous-etcd", ProcessEnv.get("TRIMARAN_ANONYMOUS_ETCD"));
    let mut settings = Settings::new(&args, &FixedEnv(&[]))?;
    let embedded = Embedded::new(files, &mut settings);
    let files = &embedded.config;
    settings.of_consul.extend(network.values(files)?);
    settings.of_consul.insert("data-dir", data_dir.display().to_string());
    let mut config = crate::resolve::resolve(&settings)?.config;
    variables::reject_unsupported(&ProcessEnv)?;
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

/// Consul's certificates for servers name no address, only [`server_name`]. If this server has such a one, all servers need one.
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
        format!("{why}\n  try: a certificate for {name}, as from `consul tls cert create -server`")
    })
}

/// Whom Consul would take for a server. No node here can prove a gossip key, so a host's certificate does not do if there is one.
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

/// Whether the operator permits an unprotected peer port. That admits no server.
fn is_network_trusted() -> bool {
    ProcessEnv.get("TRIMARAN_INSECURE").is_some_and(|it| value::switch(&it) == Ok(true))
}

/// Without TLS the peer port takes any caller for a member, so ACLs would protect nothing.
fn check_peer_port(files: &Config, network: &Network) -> Result<(), String> {
    let is_open = !network.is_secure && !network.bind.is_loopback();
    if files.acl.enabled != Some(true) || !is_open || is_network_trusted() {
        return Ok(());
    }
    Err(format!(
        "acl.enabled needs TLS between the servers: without it, anyone who reaches {} can get all data without a token\n  \
         try: verify_outgoing = true with ca_file, cert_file and key_file; or TRIMARAN_INSECURE=true in the environment, \
         if only servers can reach that port",
        network.peer_url(network.bind)
    ))
}
