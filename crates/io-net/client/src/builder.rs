//! Configures and constructs a [`Client`].

use crate::client::{Client, KeyspaceContext};
use crate::driver::SharedMembers;
use crate::error::Error;
use crate::members::connector::Transport;
use crate::members::login::SharedLogin;
use crate::members::metadata::CallMetadata;
use crate::members::pool::MemberSlot;
use crate::timeouts::{TIMEOUT_MAX, Timeouts};
use base::consistency::Consistency;
use client_core::{Policy, Profile};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tls::{Files, KeyPair, Options, Security};

/// A builder for configuring a [`Client`], created by [`Client::builder`].
#[derive(Clone, Default)]
#[must_use = "call `build` to get the client"]
pub struct Builder {
    endpoints: Vec<String>,
    files: Files,
    transport: Transport,
    user: Option<(String, String)>,
    token: Option<String>,
    keyspace: Option<String>,
    timeout: Option<Duration>,
    connect_timeout: Option<Duration>,
    consistency: Consistency,
    policy: Option<Policy>,
}

impl Client {
    /// Creates a client with the default settings. See [`Client::builder`] for the endpoint format.
    pub fn new(endpoints: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self, Error> {
        Self::builder(endpoints).build()
    }

    /// Returns a builder for a client that connects to `endpoints`.
    ///
    /// The endpoints are the addresses of one or more members of the same cluster. Each has the
    /// form `host:port`, optionally prefixed with `http://` or `https://`. A single item may
    /// contain several endpoints separated by commas.
    pub fn builder(endpoints: impl IntoIterator<Item = impl AsRef<str>>) -> Builder {
        let mut builder = Builder::default();
        for item in endpoints {
            builder.endpoints.extend(item.as_ref().split(',').map(str::to_owned));
        }
        builder
    }
}

impl Builder {
    /// Verifies server certificates against the CA certificates in this PEM file instead of the
    /// system's trust store. This also enables TLS for endpoints that have no scheme.
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.files.authorities = Some(path.into());
        self
    }

    /// Sets the PEM files that contain the client certificate and its private key. The files are
    /// reloaded for each new connection. This also enables TLS for endpoints that have no scheme.
    pub fn certificate(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.files.own = Some(KeyPair { certificate: certificate.into(), key: key.into() });
        self
    }

    /// Uses TLS settings that have already been loaded, for programs that share them with other
    /// connections.
    #[doc(hidden)]
    pub fn transport(mut self, transport: Transport) -> Self {
        self.transport = transport;
        self
    }

    /// Authenticates with a user name and password. The client logs in on the first call, and again
    /// whenever its token expires.
    pub fn user(mut self, name: impl Into<String>, password: impl Into<String>) -> Self {
        self.user = Some((name.into(), password.into()));
        self
    }

    /// Authenticates with an existing auth token instead of a [user name and password](Self::user).
    /// The client cannot renew the token, so calls fail once it expires.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(token.into());
        self
    }

    /// Uses the given keyspace instead of `default`. The keyspace must already exist.
    pub fn keyspace(mut self, name: impl Into<String>) -> Self {
        self.keyspace = Some(name.into());
        self
    }

    /// Sets the timeout for each call, including retries. The default is 5 seconds.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout.min(TIMEOUT_MAX));
        self
    }

    /// Sets the timeout for opening a connection. The default is 40% of the call timeout.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = Some(timeout.min(TIMEOUT_MAX));
        self
    }

    /// Sets the default consistency for gets, as either a single [`Level`](crate::Level) or a
    /// [`Consistency`]. The default is linearizable. This setting does not affect transactions,
    /// locks or elections.
    pub fn consistency(mut self, consistency: impl Into<Consistency>) -> Self {
        self.consistency = consistency.into();
        self
    }

    /// Sets the load-balancing policy for all key-value calls. By default, writes and linearizable
    /// reads are sent to the leader, and weaker reads are balanced with [`Policy::TwoChoices`].
    pub fn policy(mut self, policy: Policy) -> Self {
        self.policy = Some(policy);
        self
    }

    /// Validates the settings, loads the TLS files and creates the client. Connections are opened
    /// lazily, on first use.
    ///
    /// # Errors
    ///
    /// Returns [`Error::BadEndpoint`] if the endpoint list is empty or an endpoint is malformed,
    /// and [`Error::BadSetting`] if a TLS file, the token or the keyspace name is invalid.
    pub fn build(self) -> Result<Client, Error> {
        let mut transport = self.transport;
        if self.files != Files::default() {
            let security = Security::new(Options { files: self.files, ..Options::default() });
            let security = security.map_err(|why| Error::BadSetting { text: why.to_string() })?;
            transport = Transport { security: Some(security), secure: true, detour: None };
        }
        let command = self.timeout.unwrap_or(Timeouts::default().command);
        let timeouts = Timeouts { command, dial: self.connect_timeout.unwrap_or(command * 2 / 5) };
        if self.endpoints.is_empty() {
            let why = "at least one endpoint is required".to_owned();
            return Err(Error::BadEndpoint { endpoint: String::new(), why });
        }
        let slots =
            self.endpoints.iter().map(|it| MemberSlot::new(it.trim(), &timeouts, &transport));
        let slots = slots.collect::<Result<_, _>>()?;
        let bad =
            |_| Error::BadSetting { text: "the auth token contains invalid characters".to_owned() };
        let login = match (self.token, self.user) {
            (Some(token), _) => SharedLogin::of_token(Some(token.parse().map_err(bad)?)),
            (None, Some((name, password))) => SharedLogin::new(name, password),
            (None, None) => SharedLogin::default(),
        };
        let profile = Profile::Library { timeout: command, dial: timeouts.dial };
        let client = Client {
            members: Arc::new(SharedMembers::new(slots, profile, self.policy)),
            timeouts,
            background_timeouts: timeouts,
            context: KeyspaceContext::new(None, CallMetadata::new(login)),
            session: Arc::default(),
            plain: false,
            consistency: self.consistency,
            shard: None,
        };
        match &self.keyspace {
            Some(name) => client.in_keyspace(name),
            None => Ok(client),
        }
    }
}

/// Omits the password and the token.
impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("endpoints", &self.endpoints).finish_non_exhaustive()
    }
}
