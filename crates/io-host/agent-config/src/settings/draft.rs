//! Holds a configuration while it is being merged, and applies the rules that involve multiple
//! settings.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use crate::config::{Config, Port, TlsEndpoint};
use crate::error::{Origin, Problem};

/// The maximum number of pairs in `node_meta`. Matches Consul.
const NODE_META_PAIRS_MAX: usize = 64;

/// A `Config` under construction, along with the settings that are only used to derive other
/// settings.
#[derive(Default)]
pub(super) struct Draft {
    config: Config,
    /// The location where each setting was last assigned.
    pub(super) origins: BTreeMap<&'static str, Origin>,
    pub(super) primary_datacenter: Option<String>,
    pub(super) acl_datacenter: Option<String>,
    pub(super) enable_script_checks: Option<bool>,
    pub(super) tls_defaults: TlsEndpoint,
    pub(super) default_verify_outgoing: Option<bool>,
    pub(super) default_verify_server_hostname: Option<bool>,
}

impl Deref for Draft {
    type Target = Config;

    fn deref(&self) -> &Config {
        &self.config
    }
}

impl DerefMut for Draft {
    fn deref_mut(&mut self) -> &mut Config {
        &mut self.config
    }
}

impl Draft {
    pub(super) fn new(config: Config) -> Self {
        Self { config, ..Self::default() }
    }

    pub(super) fn runs_server(&self) -> bool {
        self.is_embedded || self.is_server.unwrap_or(self.is_dev)
    }

    pub(super) fn has_acls(&self) -> bool {
        self.acl.enabled == Some(true)
    }

    /// Returns true if ACLs are enabled and managed in another datacenter. Without ACLs, the
    /// primary datacenter only matters to the service mesh.
    pub(super) fn has_remote_acls(&self) -> bool {
        let primary = self.primary_datacenter.as_ref().or(self.acl_datacenter.as_ref());
        self.has_acls()
            && primary.is_some_and(|it| it != self.datacenter.as_deref().unwrap_or("dc1"))
    }

    /// Returns true if certificate verification is enabled but no CA file is configured.
    pub(super) fn is_missing_ca_file(&self) -> bool {
        let tls = &self.tls;
        let verifies_rpc =
            [tls.verify_outgoing, tls.internal_rpc.verify_incoming].contains(&Some(true));
        let verifies_https = tls.https.verify_incoming == Some(true)
            && matches!(self.ports.https, Some(Port::Number(_)));
        let is_missing = verifies_rpc && tls.internal_rpc.ca_file.is_none()
            || verifies_https && tls.https.ca_file.is_none();
        is_missing && !self.is_embedded
    }

    /// Fills in the settings that are implied by other settings.
    pub(super) fn resolve(&mut self) {
        self.resolve_tls();
        let mut seen = BTreeSet::new();
        self.join.retain(|host| seen.insert(host.clone()));
        if self.acl_datacenter.is_some() {
            self.acl.enabled.get_or_insert(true);
        }
        if self.enable_script_checks == Some(true) {
            self.enable_local_script_checks = Some(true);
        }
    }

    pub(super) fn finish(self) -> Result<Config, Problem> {
        self.validate()?;
        Ok(self.config)
    }

    fn resolve_tls(&mut self) {
        let tls = &mut self.config.tls;
        let verifies_only_rpc = tls.internal_rpc.verify_incoming == Some(true)
            && self.tls_defaults.verify_incoming != Some(true);
        for endpoint in [&mut tls.https, &mut tls.internal_rpc] {
            let defaults = self.tls_defaults.clone();
            endpoint.ca_file = endpoint.ca_file.take().or(defaults.ca_file);
            endpoint.requires_tls_13 = endpoint.requires_tls_13.or(defaults.requires_tls_13);
            endpoint.cert_file = endpoint.cert_file.take().or(defaults.cert_file);
            endpoint.key_file = endpoint.key_file.take().or(defaults.key_file);
            endpoint.verify_incoming = endpoint.verify_incoming.or(defaults.verify_incoming);
        }
        tls.verify_outgoing = tls.verify_outgoing.or(self.default_verify_outgoing);
        tls.verify_server_hostname =
            tls.verify_server_hostname.or(self.default_verify_server_hostname);
        // Servers that use the same configuration require TLS. Consul clients learn this through
        // gossip and do not need `verify_outgoing`, so enable it implicitly.
        let expects_tls = verifies_only_rpc && tls.internal_rpc.ca_file.is_some();
        if expects_tls || tls.verify_server_hostname == Some(true) {
            tls.verify_outgoing = Some(true);
        }
    }

    fn validate(&self) -> Result<(), Problem> {
        let is_server = self.runs_server();
        let bootstraps = self.bootstrap == Some(true);
        let expects = self.bootstrap_expect.is_some();
        let rules = [
            ("bootstrap", bootstraps && !is_server, "requires `server = true`"),
            ("bootstrap_expect", expects && !is_server, "requires `server = true`"),
            (
                "bootstrap_expect",
                self.bootstrap_expect > Some(1) && bootstraps,
                "cannot be combined with `bootstrap`",
            ),
            ("node_meta", self.node_meta.len() > NODE_META_PAIRS_MAX, "has more than 64 pairs"),
        ];
        match rules.into_iter().find(|(_, is_broken, _)| *is_broken) {
            Some((key, _, predicate)) => {
                Err(self.origin(key).problem(format!("`{key}` {predicate}")))
            }
            None => Ok(()),
        }
    }

    fn origin(&self, key: &str) -> Origin {
        self.origins.get(key).cloned().unwrap_or(Origin::CommandLine)
    }
}
