//! Resolves each client option in order of precedence: flag, `TRIMARAN_…` variable, `ETCDCTL_…`
//! variable, default.

use super::ClientArgs;
use crate::failure::Failure;
use flags::env::{Environment, resolve_option, variable};
use flags::{duration, value};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// Options that the server also has. Their `TRIMARAN_…` variables configure the server, so the
/// client ignores them.
const SERVER_OPTIONS: [&str; 3] = ["discovery-srv", "discovery-srv-name", "max-request-bytes"];

/// The resolved value of every client option, keyed by name. An empty flag value overrides the
/// environment variable and leaves the option unset.
pub(crate) struct ClientOptions(BTreeMap<&'static str, String>);

impl ClientOptions {
    pub(crate) fn resolve(args: &ClientArgs, environment: &dyn Environment) -> Self {
        let endpoints = (!args.endpoints.is_empty()).then(|| args.endpoints.join(","));
        let user = resolve_option(args.user.as_deref(), "user", "ETCDCTL_", environment)
            .unwrap_or_default();
        let user = user.split(':').next().filter(|it| !it.is_empty()).unwrap_or("root");
        let in_certs_dir = |flag: &Option<String>, file: &str| {
            flag.clone()
                .or_else(|| Some(args.tls.certs_dir.as_ref()?.join(file).display().to_string()))
        };
        let cacert = in_certs_dir(&args.tls.cacert, "ca.crt");
        let cert = in_certs_dir(&args.tls.cert, &format!("{user}.crt"));
        let key = in_certs_dir(&args.tls.key, &format!("{user}.key"));
        let options = [
            ("auth-jwt-token", &args.auth_jwt_token, ""),
            ("cacert", &cacert, ""),
            ("cert", &cert, ""),
            ("command-timeout", &args.command_timeout, "5s"),
            ("debug", &args.debug, "false"),
            ("dial-timeout", &args.dial_timeout, "2s"),
            ("discovery-srv", &args.discovery_srv, ""),
            ("discovery-srv-name", &args.discovery_srv_name, ""),
            ("endpoints", &endpoints, "127.0.0.1:2379"),
            ("hex", &args.hex, "false"),
            ("insecure-discovery", &args.insecure_discovery, "true"),
            ("insecure-skip-tls-verify", &args.tls.insecure_skip_tls_verify, "false"),
            ("insecure-transport", &args.tls.insecure_transport, "true"),
            ("keepalive-time", &args.keepalive_time, "2s"),
            ("keepalive-timeout", &args.keepalive_timeout, "6s"),
            ("key", &key, ""),
            ("keyspace", &args.keyspace, ""),
            ("max-recv-bytes", &args.max_recv_bytes, "0"),
            ("max-request-bytes", &args.max_request_bytes, "0"),
            ("password", &args.password, ""),
            ("session-file", &args.session_file, ""),
            ("user", &args.user, ""),
            ("write-out", &args.write_out, "simple"),
        ];
        let mut values = BTreeMap::new();
        for (name, flag, default) in options {
            let value = match SERVER_OPTIONS.contains(&name) {
                true => flag.clone().or_else(|| environment.get(&variable("ETCDCTL_", name))),
                false => resolve_option(flag.as_deref(), name, "ETCDCTL_", environment),
            };
            values.insert(name, value.unwrap_or_else(|| default.to_owned()));
        }
        if let Some(dir) =
            environment.get("TRIMARAN_CERTS_DIR").filter(|_| args.tls.certs_dir.is_none())
        {
            // Flags and variables for the individual files are more specific, so they win.
            let is_unset = |name, flag: &Option<String>| {
                resolve_option(flag.as_deref(), name, "ETCDCTL_", environment).is_none()
            };
            let path = |file: String| Path::new(&dir).join(file);
            if is_unset("cacert", &cacert) {
                values.insert("cacert", path("ca.crt".into()).display().to_string());
            }
            // The server reads this variable too, and its directory need not have a client
            // certificate.
            let pair =
                [("cert", path(format!("{user}.crt"))), ("key", path(format!("{user}.key")))];
            if is_unset("cert", &cert)
                && is_unset("key", &key)
                && pair.iter().all(|(_, path)| path.exists())
            {
                values.extend(pair.map(|(name, path)| (name, path.display().to_string())));
            }
        }
        // --endpoints and --user each have an alternative option. An explicit flag must also
        // override the alternative's environment variable.
        if !args.endpoints.is_empty() && args.discovery_srv.is_none() {
            values.insert("discovery-srv", String::new());
        }
        if args.user.is_some() && args.auth_jwt_token.is_none() {
            values.insert("auth-jwt-token", String::new());
        }
        Self(values)
    }

    pub(crate) fn text(&self, name: &str) -> &str {
        self.0.get(name).expect("every client option is in the table")
    }

    /// Returns the option's value, or `None` if it is empty.
    pub(crate) fn given(&self, name: &str) -> Option<&str> {
        Some(self.text(name)).filter(|text| !text.is_empty())
    }

    pub(crate) fn switch(&self, name: &str) -> Result<bool, Failure> {
        self.parsed(name, |text| Ok(value::switch(text)?))
    }

    pub(crate) fn duration(&self, name: &str) -> Result<Duration, Failure> {
        self.parsed(name, duration::parse)
    }

    /// Parses a size limit, where 0 means unlimited.
    pub(crate) fn limit(&self, name: &str) -> Result<usize, Failure> {
        self.parsed(name, |text| value::integer(text).or_else(|_| value::size(text)))
            .map(|bytes| if bytes == 0 { usize::MAX } else { bytes })
    }

    fn parsed<T>(&self, name: &str, parse: fn(&str) -> Result<T, String>) -> Result<T, Failure> {
        let text = self.text(name);
        parse(text)
            .map_err(|why| Failure::error(format!("invalid value {text:?} for --{name}: {why}")))
    }

    /// Returns the lines printed by `--debug`. Unlike in etcdctl, secrets are redacted.
    pub(crate) fn listing(&self) -> Vec<String> {
        let line = |name: &str, value: &str| {
            let value = match (name, value.split_once(':')) {
                ("endpoints", _) => format!("[{value}]"),
                ("user", Some((user, _))) => format!("{user}:***"),
                ("password" | "auth-jwt-token", _) if !value.is_empty() => "***".to_owned(),
                _ => value.to_owned(),
            };
            format!("{}={value}", variable("ETCDCTL_", name))
        };
        self.0.iter().map(|(name, value)| line(name, value)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flags::env::{FixedEnv, OTHER_COMMANDS_OPTIONS};

    #[test]
    fn a_server_accepts_the_variable_of_every_client_option() {
        let options = ClientOptions::resolve(&ClientArgs::default(), &FixedEnv(&[]));
        let accepted =
            Vec::from_iter(OTHER_COMMANDS_OPTIONS.split_whitespace().chain(SERVER_OPTIONS));
        assert_eq!(options.0.keys().find(|it| !accepted.contains(it)), None);
    }
}
