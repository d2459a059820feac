//! Applies Consul configuration files to a server. The files supply both cluster-wide settings and
//! settings for the server's embedded agent.

use super::options::server_name_in;
use super::outputs::dns_settings;
use crate::sources::settings::Settings;
use agent_config::{Config, DefaultPolicy, Sources};
use agent_runtime::Files;
use config::raise_file_limit;
use config::{AclDefaultPolicy, AclSecret, ServerConfig};

/// A server's Consul configuration, as loaded at startup.
#[derive(Debug)]
pub struct Embedded {
    /// The merged contents of the configuration files.
    pub config: Config,
}

impl Embedded {
    /// Loads the files specified by `--consul-config-dir`, if any.
    pub fn read(settings: &mut Settings<'_>) -> Result<Self, String> {
        let paths = settings.list("consul-config-dir");
        let config = Sources::embedded(paths).load().map_err(|why| why.to_string())?;
        Ok(Self::new(config, settings))
    }

    /// Copies the Consul settings that have an equivalent flag into `settings`.
    pub(super) fn new(config: Config, settings: &mut Settings<'_>) -> Self {
        // Consul defaults to `allow` but Trimaran does not, so always set the policy explicitly.
        let policy =
            if config.acl.default_policy == Some(DefaultPolicy::Deny) { "deny" } else { "allow" };
        let values = [
            ("consul-datacenter", config.datacenter.clone()),
            (
                "replace-after",
                (config.cleanup_dead_servers == Some(false)).then(|| "off".to_owned()),
            ),
            ("consul-domain", config.domain.clone()),
            (
                "consul-session-ttl-min",
                config.session_ttl_min.map(|it| format!("{}ms", it.as_millis())),
            ),
            ("consul-max-value-bytes", config.kv_max_value_size.map(|it| it.to_string())),
            (
                "consul-acl-default-policy",
                (config.acl.enabled == Some(true)).then(|| policy.to_owned()),
            ),
        ];
        settings
            .of_consul
            .extend(values.into_iter().filter_map(|(flag, value)| Some((flag, value?))));
        Self { config }
    }

    /// Applies the Consul settings that have no equivalent flag. Returns an error if the server
    /// would perform less TLS verification than the files require.
    pub fn complete(&self, server: &mut ServerConfig) -> Result<(), String> {
        Files::default().check(&self.config, raise_file_limit())?;
        server.notices.extend(self.config.notices.clone());
        let acl = &self.config.acl;
        let consul = &mut server.consul;
        consul.settings.dns = dns_settings(&self.config.dns);
        let dns_token = acl.tokens.dns.as_ref();
        consul.dns_token = consul.dns_token.take().or(dns_token.map(|it| it.secret().to_owned()));
        if acl.enabled == Some(true) {
            let token = acl.tokens.initial_management.as_ref();
            if token.is_some_and(|it| it.secret().is_empty()) {
                return Err(
                    "acl.tokens.initial_management cannot be empty, because anyone could then \
                     bootstrap the ACL system\n  \
                     try: give it a value, or remove it"
                        .into(),
                );
            }
            consul.initial_management = token.map(|it| AclSecret::of(it.secret()));
            if acl.default_policy == Some(DefaultPolicy::Deny)
                && consul.settings.acl_default_policy != Some(AclDefaultPolicy::Deny)
            {
                return Err("acl.default_policy is deny in the Consul configuration, but \
                     --consul-acl-default-policy is allow\n  \
                     try: remove one of the two settings"
                    .into());
            }
        }
        if self.config.tls.verify_server_hostname == Some(true)
            && let Some(options) = &mut server.client_tls
        {
            // The node also uses these rules when it connects to a server to join the cluster.
            let name = server_name_in(&consul.settings.datacenter, &consul.settings.domain);
            options.rules.server_alias = Some(name);
            options.rules.requires_alias = true;
        }
        server.access.has_closing_setting |= self.has_closing_setting();
        self.check_tls(server)?;
        check_plain_ports(server)
    }

    /// Returns true if the files enable ACLs or require client certificates.
    fn has_closing_setting(&self) -> bool {
        let Config { acl, tls, .. } = &self.config;
        acl.enabled
            .unwrap_or(acl.default_policy.is_some() || acl.tokens.initial_management.is_some())
            || tls.internal_rpc.verify_incoming == Some(true)
            || tls.https.verify_incoming == Some(true)
    }

    fn check_tls(&self, server: &ServerConfig) -> Result<(), String> {
        let tls = &self.config.tls;
        let is_secure = server
            .listen_client
            .iter()
            .chain(&server.listen_http)
            .chain(&server.listen_peer)
            .all(|it| it.secure);
        let verifies = server.verifies_clients();
        let has_https = server.consul.listen.iter().any(|it| it.secure);
        let names = &server.peer_names;
        let has_peer_names = !names.hosts.is_empty() || !names.common_names.is_empty();
        // The client port also serves the Consul API.
        let rules = [
            ("verify_outgoing", tls.verify_outgoing, is_secure),
            ("verify_incoming", tls.internal_rpc.verify_incoming, is_secure && verifies),
            ("verify_incoming", tls.https.verify_incoming, !has_https || is_secure && verifies),
            ("verify_server_hostname", tls.verify_server_hostname, has_peer_names),
        ];
        match rules.into_iter().find(|(_, requested, holds)| *requested == Some(true) && !holds) {
            None => Ok(()),
            Some((setting, ..)) => Err(format!(
                "{setting} is set in the Consul configuration, but not every port of this \
                 server would enforce it\n  \
                 try: with `consul agent`, enable verify_incoming and verify_outgoing for all \
                 ports; with `trimaran server`, use https:// in --listen-client-urls and \
                 --listen-peer-urls, and set --trusted-ca-file and --peer-cert-allowed-hostname"
            )),
        }
    }
}

/// Rejects a plaintext client port if all Consul listeners require client certificates. The client
/// port serves the same API, so it would let clients bypass that requirement.
fn check_plain_ports(server: &ServerConfig) -> Result<(), String> {
    let verifies = server.verifies_clients();
    let listeners = &server.consul.listen;
    let requires_certificates =
        verifies && !listeners.is_empty() && listeners.iter().all(|it| it.secure);
    if !requires_certificates || server.access.is_open {
        return Ok(());
    }
    for listen in server.listen_client.iter().chain(&server.listen_http) {
        if !listen.secure && listen.keyspace == base::KeyspaceId::DEFAULT {
            return Err(format!(
                "the Consul listeners require a client certificate, but {} would serve the same \
                 API without one\n  \
                 try: use https:// in --listen-client-urls and --listen-client-http-urls, or \
                 allow this with --open (TRIMARAN_OPEN=true)",
                listen.address
            ));
        }
    }
    Ok(())
}
