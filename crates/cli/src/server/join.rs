//! Sends the requests that a node uses to join a cluster through an existing member's client
//! address.

use crate::args::transport;
use crate::failure::Failure;
use crate::os::admin_socket::{self, LocalNode, SocketRoute, SocketTrust};
use client::own::UpgradeStatusRequest;
use client::wire::{
    Member, MemberAddRequest, MemberListRequest, MemberRemoveRequest, StatusRequest,
};
use client::{Cause, Client, Transport};
use config::{ProtocolKind, ServerConfig, Version};
use diagnosis::address::address_of;
use flags::JoinAddresses;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use startup::{ClusterListing, Lookup, Seed, SeedOutcome};
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;
use tls::{Files, Options, Role};

/// Timeout for checking whether a server is running.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long an exiting node spends trying to roll back its own member addition.
const UNDO_TIMEOUT: Duration = Duration::from_secs(5);

/// The client that a joining node uses to contact the cluster.
#[derive(Debug)]
pub(super) struct JoinClient {
    addresses: JoinAddresses,
    config: ServerConfig,
    /// The endpoint to which the node sent its member add request. Cleared once the node is
    /// running.
    added_at: Mutex<Option<String>>,
}

impl server::Seeds for JoinClient {
    fn look_up(&self) -> Lookup {
        let JoinAddresses { endpoints, own, signal } = &self.addresses;
        let resolves =
            |host: &str| (host, 0).to_socket_addrs().is_ok_and(|mut it| it.next().is_some());
        let mut lookup =
            Lookup { is_signalled: signal.as_deref().is_some_and(resolves), ..Lookup::default() };
        for endpoint in endpoints {
            let found = own.map_or_else(|| vec![endpoint.clone()], |own| resolve(endpoint, own));
            if found.is_empty() {
                lookup.unresolved = Some(endpoint.clone());
            }
            for address in found {
                let peer_url = self.peer_url_at(&address);
                let is_other = own.is_none_or(|own| own.to_string() != address);
                lookup.seeds.push(Seed { endpoint: is_other.then_some(address), peer_url });
            }
        }
        lookup.seeds.sort();
        lookup.seeds.dedup();
        lookup
    }

    fn list<'a>(&'a self, endpoint: &'a str) -> BoxFuture<'a, SeedOutcome> {
        Box::pin(async { self.try_list(endpoint).await.map_or_else(|it| it, SeedOutcome::Listed) })
    }

    fn add<'a>(&'a self, endpoint: &'a str) -> BoxFuture<'a, SeedOutcome> {
        Box::pin(async { self.try_add(endpoint).await.map_or_else(|it| it, SeedOutcome::Listed) })
    }
}

impl JoinClient {
    pub(super) fn new(addresses: JoinAddresses, config: &ServerConfig) -> Self {
        let config = ServerConfig { loaded_keys: None, ..config.clone() };
        Self { addresses, config, added_at: Mutex::default() }
    }

    /// Guesses the peer URL of the server at this client address, assuming that it uses the same
    /// scheme and peer port as this node.
    fn peer_url_at(&self, endpoint: &str) -> String {
        let own = self.config.initial_advertise_peer_urls.first().map_or("", String::as_str);
        let scheme = own.split("://").next().unwrap_or_default();
        let port = own.rsplit(':').next().unwrap_or_default();
        let address = address_of(endpoint);
        format!("{scheme}://{}:{port}", address.rsplit_once(':').map_or(address, |(host, _)| host))
    }

    async fn client(&self, endpoint: &str, logs_in: bool) -> Result<Client, SeedOutcome> {
        let mut nodes = Vec::new();
        if logs_in && admin_socket::may_search() {
            nodes =
                admin_socket::search(&[endpoint.into()], SocketTrust::OwnUser, PROBE_TIMEOUT).await;
            nodes.retain(LocalNode::is_only_way);
        }
        let build = || {
            let mut transport = transport(&self.config, endpoint)?;
            if !nodes.is_empty() {
                transport.detour = Some(Arc::new(SocketRoute(nodes)));
            }
            let mut builder = Client::builder([endpoint]).transport(transport);
            let password =
                self.config.root_password().map_err(|why| Failure::error(why.to_string()))?;
            if !logs_in {
                builder = builder.timeout(PROBE_TIMEOUT);
            } else if let Some(password) = password {
                builder = builder.user("root", password);
            }
            Ok(builder.build()?)
        };
        build().map_err(|why: Failure| SeedOutcome::Denied(why.text()))
    }

    async fn try_list(&self, endpoint: &str) -> Result<ClusterListing, SeedOutcome> {
        // First list the members without logging in, because a login may require a quorum.
        let known = match self
            .client(endpoint, false)
            .await?
            .send(MemberListRequest { linearizable: false })
            .await
        {
            Ok(list) => Some(to_nodes(list.members)),
            Err(why) if why.is_denied() => None,
            Err(why) => return Err(self.outcome_of(&why, Some(Vec::new()))),
        };
        let failed = |why| self.outcome_of(&why, known.clone());
        let client = self.client(endpoint, true).await?;
        let list = client.send(MemberListRequest { linearizable: true }).await.map_err(failed)?;
        let status = client.send(StatusRequest {}).await.map_err(failed)?;
        let Some(protocol) = status.protocol.as_deref().and_then(ProtocolKind::named) else {
            return Err(SeedOutcome::Denied("the endpoint is not a Trimaran cluster".into()));
        };
        let version = client.send(UpgradeStatusRequest {}).await.map_err(failed)?.cluster_version;
        Ok(ClusterListing {
            cluster: base::ClusterId(list.header.map_or(0, |header| header.cluster_id)),
            identity: status.identity.and_then(|it| base::ClusterIdentity::parse(it.as_bytes())),
            protocol,
            version: Version(u16::try_from(version).unwrap_or(u16::MAX)),
            members: to_nodes(list.members),
        })
    }

    async fn try_add(&self, endpoint: &str) -> Result<ClusterListing, SeedOutcome> {
        server::rehearse_peers(&self.config).map_err(SeedOutcome::Denied)?;
        let roster = self.try_list(endpoint).await?;
        let peer_urls = self.config.initial_advertise_peer_urls.clone();
        let request = MemberAddRequest { peer_urls, is_learner: false, is_running: true };
        self.set_added_at(Some(endpoint.into()));
        let added = self.client(endpoint, true).await?.send(request).await;
        if added.as_ref().is_err_and(client::Error::is_denied) {
            self.set_added_at(None);
        }
        let added = added.map_err(|why| self.outcome_of(&why, None))?;
        Ok(ClusterListing { members: to_nodes(added.members), ..roster })
    }

    fn outcome_of(&self, why: &client::Error, members: Option<Vec<config::Member>>) -> SeedOutcome {
        if matches!(why, client::Error::Unreachable { .. }) {
            return SeedOutcome::Unreachable(why.to_string());
        }
        if !why.is_denied() {
            return SeedOutcome::Unavailable { why: why.to_string(), members };
        }
        // A closed cluster has no users, so suggesting a password would not help.
        SeedOutcome::Denied(if self.addresses.own.is_some() || why.has_cause(Cause::Closed) {
            let hint = startup::admission_hint(&self.config.initial_advertise_peer_urls);
            format!("{why}\n  try: {hint}; then restart this server")
        } else {
            format!(
                "{why}\n  try: pass the cluster's current root password with --root-password-file"
            )
        })
    }

    /// Sets `added_at` and returns its previous value.
    pub(super) fn set_added_at(&self, endpoint: Option<String>) -> Option<String> {
        std::mem::replace(&mut self.added_at.lock(), endpoint)
    }

    /// Removes the member that this node added, if the node is exiting before it has initialized
    /// its data directory.
    pub(super) async fn undo(&self) {
        let endpoint =
            self.set_added_at(None).filter(|_| !data_dir::has_node(&self.config.data_dir));
        let Some(endpoint) = endpoint else { return };
        let Ok(client) = self.client(&endpoint, true).await else { return };
        let remove = async {
            for it in client.send(MemberListRequest { linearizable: true }).await?.members {
                if it.name.is_empty() && it.peer_urls == self.config.initial_advertise_peer_urls {
                    client.send(MemberRemoveRequest { id: it.id }).await?;
                }
            }
            Ok::<_, client::Error>(())
        };
        if !matches!(tokio::time::timeout(UNDO_TIMEOUT, remove).await, Ok(Ok(()))) {
            tracing::warn!(
                "failed to remove this server's membership entry; start the server again, or \
                 check `trimaran member list`"
            );
        }
    }
}

/// Resolves a Consul join address to server addresses. Only uses DNS results in the same address
/// family as this server.
fn resolve(address: &str, own: SocketAddr) -> Vec<String> {
    if let Ok(server) = address.parse::<SocketAddr>() {
        return vec![server.to_string()];
    }
    let found =
        address.to_socket_addrs().into_iter().flatten().filter(|it| it.is_ipv4() == own.is_ipv4());
    found.map(|it| as_others_see(it, own).to_string()).collect()
}

/// Replaces a loopback address with this server's own address. Debian maps the machine's host name
/// to a loopback address.
fn as_others_see(found: SocketAddr, own: SocketAddr) -> SocketAddr {
    match found.ip().is_loopback() && !own.ip().is_loopback() {
        true => SocketAddr::new(own.ip(), found.port()),
        false => found,
    }
}

/// Builds a transport to a member, using this node's own certificates. An endpoint without a scheme
/// is assumed to use TLS if this node's client port does.
fn transport(config: &ServerConfig, endpoint: &str) -> Result<Transport, Failure> {
    let all = [&config.client_tls, &config.peer_tls].into_iter().flatten();
    let rules = all.clone().next().map(|it| it.rules.clone()).unwrap_or_default();
    let files: Vec<&Files> = all.map(|options| &options.files).collect();
    let Some(&with_key) = files.iter().find(|files| files.own.is_some()) else {
        return Ok(Transport::default());
    };
    let mut chosen = with_key.clone();
    if let Some(trusting) = files.iter().find(|files| files.authorities.is_some()) {
        chosen.authorities.clone_from(&trusting.authorities);
        chosen.passwords.authorities.clone_from(&trusting.passwords.authorities);
    }
    // Prefer the peer revocation list, which comes last, because it is the one that covers node
    // certificates.
    chosen.revoked = files.iter().rev().find_map(|files| files.revoked.clone());
    let secure = config.listen_client.iter().any(|listen| listen.secure);
    if rules.requires_alias && endpoint.trim().starts_with("http://") {
        return Err(Failure::error(format!(
            "verify_server_hostname is enabled, but {endpoint} does not use TLS"
        )));
    }
    let options = Options { files: chosen, rules, role: Role::Client { verify: true } };
    Ok(Transport { secure, ..transport::from_options(options)? })
}

fn to_nodes(members: Vec<Member>) -> Vec<config::Member> {
    let to_node = |it: Member| config::Member {
        client_urls: it.client_urls,
        ..config::Member::new(config::NodeId(it.id), it.name, it.peer_urls)
    };
    members.into_iter().map(to_node).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_address_resolves_to_own_address() {
        let at = |host: u8| SocketAddr::from(([10, 0, 0, host], 8301));
        let local = |host: u8| SocketAddr::from(([127, 0, 1, host], 8301));
        assert_eq!(as_others_see(local(1), at(1)), at(1));
        assert_eq!(as_others_see(at(2), at(1)), at(2));
        assert_eq!(as_others_see(local(2), local(1)), local(2));
    }
}
