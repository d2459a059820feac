//! A configuration while it is merged, and the rules that relate several settings.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use crate::config::{Config, Ignored, TlsEndpoint};
use crate::error::{Origin, Problem};

/// Consul's limit on the pairs of `node_meta`.
const NODE_META_PAIRS_MAX: usize = 64;

/// A `Config`, and the settings that only act through others.
#[derive(Default)]
pub(super) struct Draft {
    config: Config,
    /// Where each honoured setting was written last.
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

    pub(super) fn finish(mut self) -> Result<Config, Problem> {
        self.resolve_tls();
        let mut seen = BTreeSet::new();
        self.join.retain(|host| seen.insert(host.clone()));
        if self.acl_datacenter.is_some() {
            self.acl.enabled.get_or_insert(true);
        }
        if self.enable_script_checks == Some(true) {
            self.enable_local_script_checks = Some(true);
            self.config.ignored.push(Ignored {
                name: "enable_script_checks for the HTTP API",
                origin: self.origin("enable_script_checks"),
                reason: "only checks in files run scripts, as with enable_local_script_checks",
            });
        }
        self.validate()?;
        Ok(self.config)
    }

    fn resolve_tls(&mut self) {
        let tls = &mut self.config.tls;
        for endpoint in [&mut tls.https, &mut tls.internal_rpc] {
            let defaults = self.tls_defaults.clone();
            endpoint.ca_file = endpoint.ca_file.take().or(defaults.ca_file);
            endpoint.ca_path = endpoint.ca_path.take().or(defaults.ca_path);
            endpoint.cert_file = endpoint.cert_file.take().or(defaults.cert_file);
            endpoint.key_file = endpoint.key_file.take().or(defaults.key_file);
            endpoint.verify_incoming = endpoint.verify_incoming.or(defaults.verify_incoming);
        }
        tls.verify_outgoing = tls.verify_outgoing.or(self.default_verify_outgoing);
        tls.verify_server_hostname =
            tls.verify_server_hostname.or(self.default_verify_server_hostname);
        if tls.verify_server_hostname == Some(true) {
            tls.verify_outgoing = Some(true);
        }
    }

    fn validate(&self) -> Result<(), Problem> {
        let datacenter = self.datacenter.as_deref().unwrap_or("dc1");
        let is_remote = |name: &Option<String>| name.as_ref().is_some_and(|it| it != datacenter);
        let federation = "is refused: there is no federation, so it must equal `datacenter`";
        let is_server = self.is_server.unwrap_or(self.is_dev);
        let bootstraps = self.bootstrap == Some(true);
        let expects = self.bootstrap_expect.is_some();
        let rules = [
            ("primary_datacenter", is_remote(&self.primary_datacenter), federation),
            ("acl_datacenter", is_remote(&self.acl_datacenter), federation),
            ("bootstrap", bootstraps && !is_server, "needs `server = true`"),
            ("bootstrap_expect", expects && !is_server, "needs `server = true`"),
            ("bootstrap_expect", expects && bootstraps, "cannot be combined with `bootstrap`"),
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
