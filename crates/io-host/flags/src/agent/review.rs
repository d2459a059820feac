//! Names the settings of Consul's files that a program reads but does not act on, and refuses those whose loss would
//! let somebody do more.

use agent_config::{Acl, Addresses, Config, DownPolicy, Ports, Tls, TlsEndpoint, Tokens};

/// The program that reads the files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// The agent of a host that is no server.
    Host,
    /// `consul agent -server`.
    Server,
    /// `trimaran server --consul-config-dir`.
    Embedded,
}

/// The settings without effect, for the log.
#[derive(Debug, Default)]
pub struct Review {
    notices: Vec<Notice>,
}

#[derive(Debug)]
struct Notice {
    settings: String,
    why: &'static str,
}

impl Review {
    /// The error is a refusal.
    pub fn of(config: &Config, role: Role) -> Result<Self, String> {
        // The patterns in this file are exhaustive, so a new setting does not compile until it is listed.
        #[rustfmt::skip]
        let Config {
            // All programs honour these, or log them by themselves.
            node_meta: _, datacenter: _, domain: _, enable_local_script_checks: _, services: _, checks: _, ignored: _,
            // See `add_process`.
            node_name: _, data_dir: _, is_server: _, is_dev: _, bootstrap: _, bootstrap_expect: _, join: _, bind_addr: _,
            advertise_addr: _, client_addr: _, addresses: _, ports: _, log_level: _, log_json: _, pid_file: _,
            node_id, tls, acl, leave_on_terminate, skip_leave_on_interrupt, session_ttl_min, kv_max_value_size,
            dns_max_stale, cleanup_dead_servers, min_quorum,
        } = config;
        let mut review = Self::default();
        if role == Role::Host {
            let limits = [
                ("session_ttl_min", session_ttl_min.is_some()),
                ("limits.kv_max_value_size", kv_max_value_size.is_some()),
                ("autopilot.cleanup_dead_servers", cleanup_dead_servers.is_some()),
                ("autopilot.min_quorum", min_quorum.is_some()),
            ];
            review.add(&limits, "the setting of the servers holds");
            review.add(&[("ports.server", config.ports.server.is_some())], "only servers use it");
        } else {
            review.add(&[("node_id", node_id.is_some())], "a server's id follows from its name");
            let stale = [("dns_config.max_stale", dns_max_stale.is_some())];
            review.add(&stale, "a server answers DNS from its own copy");
        }
        if role == Role::Embedded {
            review.add_process(config);
            let leaves = [
                ("leave_on_terminate", *leave_on_terminate == Some(true)),
                ("skip_leave_on_interrupt", *skip_leave_on_interrupt == Some(false)),
                ("autopilot.min_quorum", min_quorum.is_some()),
            ];
            review.add(&leaves, "`trimaran server` does not leave by itself");
        } else {
            review.add_tls(tls)?;
        }
        review.add_acl(acl, role)?;
        Ok(review)
    }

    /// Logs one line for each reason.
    pub fn log(&self) {
        for Notice { settings, why } in &self.notices {
            tracing::info!(settings, why, "ignored settings of Consul");
        }
    }

    /// Notes those of the settings that are given.
    fn add(&mut self, settings: &[(&str, bool)], why: &'static str) {
        let given: Vec<&str> = settings.iter().filter(|it| it.1).map(|it| it.0).collect();
        if !given.is_empty() {
            self.notices.push(Notice { settings: given.join(","), why });
        }
    }

    fn add_process(&mut self, config: &Config) {
        let settings = [
            ("node_name", config.node_name.is_some()),
            ("data_dir", config.data_dir.is_some()),
            ("server", config.is_server == Some(false)),
            ("bootstrap", config.bootstrap.is_some()),
            ("bootstrap_expect", config.bootstrap_expect.is_some()),
            ("retry_join", !config.join.is_empty()),
            ("bind_addr", config.bind_addr.is_some()),
            ("advertise_addr", config.advertise_addr.is_some()),
            ("client_addr", config.client_addr.is_some()),
            ("addresses", config.addresses != Addresses::default()),
            ("ports", config.ports != Ports::default()),
            ("tls", config.tls != Tls::default()),
            ("log_level", config.log_level.is_some()),
            ("log_json", config.log_json.is_some()),
            ("pid_file", config.pid_file.is_some()),
        ];
        self.add(&settings, "only flags configure the process of `trimaran server`");
    }

    fn add_tls(&mut self, tls: &Tls) -> Result<(), String> {
        let Tls { https, internal_rpc, verify_outgoing: _, verify_server_hostname: _, server_name } =
            tls;
        for endpoint in [https, internal_rpc] {
            let TlsEndpoint { ca_file, ca_path, cert_file: _, key_file: _, verify_incoming: _ } =
                endpoint;
            if ca_path.is_some() && ca_file.is_none() {
                return Err(
                    "ca_path is not supported\n  try: put its certificates into one ca_file".into(),
                );
            }
        }
        let has_path = https.ca_path.is_some() || internal_rpc.ca_path.is_some();
        self.add(&[("ca_path", has_path)], "only ca_file is read");
        self.add(
            &[("server_name", server_name.is_some())],
            "a server's certificate must be valid for server.DATACENTER.DOMAIN or, without verify_server_hostname, the address that is dialled",
        );
        Ok(())
    }

    fn add_acl(&mut self, acl: &Acl, role: Role) -> Result<(), String> {
        let Acl { enabled, default_policy, down_policy, enable_token_persistence: _, tokens } = acl;
        let Tokens {
            default: _,
            agent,
            initial_management,
            dns: _,
            config_file_service_registration: _,
        } = tokens;
        let is_enabled = *enabled == Some(true);
        if is_enabled && *down_policy == Some(DownPolicy::Deny) {
            return Err("acl.down_policy = \"deny\" is refused: while no server can be reached, tokens keep their last \
                        known rights\n  try: \"extend-cache\"".into());
        }
        let down = [(
            "acl.down_policy",
            matches!(down_policy, Some(DownPolicy::Allow | DownPolicy::Deny)),
        )];
        self.add(&down, "while no server can be reached, tokens keep their last known rights");
        let of_bootstrap = [
            ("acl.enabled", is_enabled),
            ("acl.default_policy", default_policy.is_some()),
            ("acl.tokens.initial_management", initial_management.is_some()),
        ];
        if role == Role::Host {
            self.add(&of_bootstrap, "ACLs hold if the servers have them, and only then");
            return Ok(());
        }
        if !is_enabled {
            self.add(&of_bootstrap, "acl.enabled is not set");
        }
        self.add(
            &[("acl.tokens.agent", agent.is_some())],
            "a server needs no token for its own node",
        );

        Ok(())
    }
}
