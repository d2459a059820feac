//! Resolves the options that all client commands share: endpoints, credentials and output format.

use crate::args::ClientArgs;
use crate::args::duration;
use crate::args::env::{Environment, resolve_option, variable};
use crate::args::transport;
use crate::failure::Failure;
use crate::os::password;
use crate::print::{Format, Printer};
use client::{Builder, Client, Policy, Timeouts, Transport};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tls::Security;

/// Unsupported etcdctl options that would change what a command may see or do. Their environment variables are
/// rejected, because a setting is never silently ignored.
const NOT_YET: &[&str] = &["discovery-srv", "discovery-srv-name"];

/// A client and its output settings.
#[derive(Clone)]
pub(crate) struct ClientContext {
    pub(crate) client: Client,
    pub(crate) endpoints: Vec<String>,
    /// The keyspace, if one was named.
    pub(crate) keyspace: Option<String>,
    pub(crate) timeouts: Timeouts,
    pub(crate) session_file: Option<PathBuf>,
    /// The user name and password.
    user: Option<(String, String)>,
    transport: Transport,
    pub(crate) format: Format,
    hex: bool,
}

impl ClientContext {
    /// flag > `TRIMARAN_…` > `ETCDCTL_…` > default.
    pub(crate) fn resolve(
        args: &ClientArgs,
        environment: &dyn Environment,
    ) -> Result<Self, Failure> {
        refuse_not_yet(environment)?;
        let resolve_option = |flag: &Option<String>, name| {
            resolve_option(flag.as_deref(), name, "ETCDCTL_", environment)
        };
        let endpoints = (!args.endpoints.is_empty()).then(|| args.endpoints.join(","));
        let endpoints =
            resolve_option(&endpoints, "endpoints").unwrap_or_else(|| "127.0.0.1:2379".to_owned());
        let defaults = Timeouts::default();
        let timeouts = Timeouts {
            dial: wait(resolve_option(&args.dial_timeout, "dial-timeout"), defaults.dial)?,
            command: wait(
                resolve_option(&args.command_timeout, "command-timeout"),
                defaults.command,
            )?,
        };
        let hex = args.hex.then(|| "true".to_owned());
        let hex = resolve_option(&hex, "hex").is_some_and(|value| value == "true");
        let format = resolve_option(&args.write_out, "write-out");
        let format = Format::parse(format.as_deref())?;
        let endpoints: Vec<String> = endpoints.split(',').map(str::to_owned).collect();
        let transport = transport::resolve(&args.tls, environment)?;
        let user =
            user(resolve_option(&args.user, "user"), resolve_option(&args.password, "password"))?;
        let keyspace = resolve_option(&args.keyspace, "keyspace");
        let client = builder(&endpoints, timeouts, &transport, user.as_ref());
        let client = keyspace.iter().fold(client, Builder::keyspace).build()?;
        let session_file = resolve_option(&args.session_file, "session-file");
        let session_file = session_file.filter(|path| !path.is_empty()).map(PathBuf::from);
        Ok(Self {
            client,
            endpoints,
            keyspace,
            timeouts,
            session_file,
            user,
            transport,
            format,
            hex,
        })
    }

    /// The printer for non-tabular responses. Fails if the format is `table`.
    pub(crate) fn printer(&self) -> Result<Printer, Failure> {
        Ok(Printer { format: self.format.lines()?, hex: self.hex })
    }

    /// The client's TLS configuration.
    pub(crate) fn security(&self) -> Option<Arc<Security>> {
        self.transport.security.clone()
    }

    /// Whether it logs in with a password.
    pub(crate) const fn has_user(&self) -> bool {
        self.user.is_some()
    }

    /// An endpoint with its scheme.
    pub(crate) fn url(&self, endpoint: &str) -> String {
        match endpoint.trim() {
            url if url.contains("://") => url.to_owned(),
            address if self.transport.secure => format!("https://{address}"),
            address => format!("http://{address}"),
        }
    }

    /// A client like `client`, which spreads its calls by this policy.
    pub(crate) fn balanced(&self, policy: Policy) -> Result<Client, Failure> {
        let builder = builder(&self.endpoints, self.timeouts, &self.transport, self.user.as_ref());
        Ok(self.keyspace.iter().fold(builder, Builder::keyspace).policy(policy).build()?)
    }

    /// The same settings for this endpoint only.
    pub(crate) fn at(&self, endpoint: &str) -> Result<Self, Failure> {
        Ok(Self { client: self.of(endpoint)?, endpoints: vec![endpoint.into()], ..self.clone() })
    }

    /// A client that connects to this endpoint only.
    pub(crate) fn of(&self, endpoint: &str) -> Result<Client, Failure> {
        let builder = builder(&[endpoint], self.timeouts, &self.transport, self.user.as_ref());
        Ok(builder.build()?.plain())
    }
}

fn builder(
    endpoints: &[impl AsRef<str>],
    timeouts: Timeouts,
    transport: &Transport,
    user: Option<&(String, String)>,
) -> Builder {
    let builder = Client::builder(endpoints).transport(transport.clone());
    let builder = builder.timeout(timeouts.command).connect_timeout(timeouts.dial);
    match user {
        Some((name, password)) => builder.user(name, password),
        None => builder,
    }
}

/// Takes `NAME:PASSWORD`, or a name and a separate password. Prompts for a missing password.
fn user(
    user: Option<String>,
    password: Option<String>,
) -> Result<Option<(String, String)>, Failure> {
    let Some(user) = user else { return Ok(None) };
    if let Some(password) = password {
        return Ok(Some((user, password)));
    }
    if let Some((name, password)) = user.split_once(':') {
        return Ok(Some((name.to_owned(), password.to_owned())));
    }
    let password = password::ask("Password: ")?;
    Ok(Some((user, password)))
}

fn refuse_not_yet(environment: &dyn Environment) -> Result<(), Failure> {
    for option in NOT_YET {
        let name = variable("ETCDCTL_", option);
        if environment.get(&name).is_some_and(|value| !value.is_empty()) {
            return Err(Failure::feature(format!(
                "{name} is set, but etcdctl's --{option} is not implemented\n  \
                 try: unset {name}"
            )));
        }
    }
    Ok(())
}

fn wait(given: Option<String>, default: Duration) -> Result<Duration, Failure> {
    given.map_or(Ok(default), |text| duration::parse(&text).map_err(Failure::error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::env::tests::FakeEnv;

    #[tokio::test]
    async fn an_unsupported_variable_is_refused_by_name() {
        let made = FakeEnv::of(&[("ETCDCTL_DISCOVERY_SRV", "x")]);
        let failure = ClientContext::resolve(&ClientArgs::default(), &made).err();
        let words = failure.map(|failure| failure.words()).unwrap_or_default();
        assert!(words.contains("ETCDCTL_DISCOVERY_SRV is set"), "{words}");
    }

    #[tokio::test]
    async fn endpoints_may_come_from_etcdctls_variable() {
        let made = FakeEnv::of(&[("ETCDCTL_ENDPOINTS", "ftp://a:1")]);
        let failure = ClientContext::resolve(&ClientArgs::default(), &made).err();
        let words = failure.map(|failure| failure.words()).unwrap_or_default();
        assert!(words.contains("ftp://a:1"), "{words}");
    }
}
