//! Collects the settings of a [`Client`] and constructs it.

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

/// The settings of a [`Client`], from [`Client::builder`].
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
    /// A client with the default settings; see [`Client::builder`].
    pub fn new(endpoints: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self, Error> {
        Self::builder(endpoints).build()
    }

    /// Begins the settings of a client. `endpoints` are some nodes of one cluster: `host:port`, with or without
    /// `http://` or `https://`. One item may hold several, separated by commas.
    pub fn builder(endpoints: impl IntoIterator<Item = impl AsRef<str>>) -> Builder {
        let mut builder = Builder::default();
        for item in endpoints {
            builder.endpoints.extend(item.as_ref().split(',').map(str::to_owned));
        }
        builder
    }
}

impl Builder {
    /// Verifies servers with the CA certificates in this PEM file, in place of the system's. Endpoints without a
    /// scheme then use TLS.
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.files.authorities = Some(path.into());
        self
    }

    /// Presents the client certificate in these PEM files, which are read again for each new connection. Endpoints
    /// without a scheme then use TLS.
    pub fn certificate(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.files.own = Some(KeyPair { certificate: certificate.into(), key: key.into() });
        self
    }

    /// Takes TLS settings that are already loaded, for programs that also use them for other connections.
    #[doc(hidden)]
    pub fn transport(mut self, transport: Transport) -> Self {
        self.transport = transport;
        self
    }

    /// Authenticates as this user. The client logs in on the first call, and again when its token expires.
    pub fn user(mut self, name: impl Into<String>, password: impl Into<String>) -> Self {
        self.user = Some((name.into(), password.into()));
        self
    }

    /// Authenticates with a token that was issued elsewhere, in place of a [user](Self::user). Calls fail once it has
    /// expired.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(token.into());
        self
    }

    /// Uses this keyspace in place of `default`. It must exist.
    pub fn keyspace(mut self, name: impl Into<String>) -> Self {
        self.keyspace = Some(name.into());
        self
    }

    /// Sets the deadline of each call, retries included. The default is 5 s.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout.min(TIMEOUT_MAX));
        self
    }

    /// Sets how long one connection may take to open. The default is two fifths of the timeout.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = Some(timeout.min(TIMEOUT_MAX));
        self
    }

    /// Sets the levels that a get accepts unless it names others: a [`Level`](crate::Level) or a [`Consistency`]. The
    /// default is linearizable. Transactions, locks and elections do not use it.
    pub fn consistency(mut self, consistency: impl Into<Consistency>) -> Self {
        self.consistency = consistency.into();
        self
    }

    /// Spreads all calls on keys over the nodes by this policy. Without one, writes and linearizable reads go to the
    /// leader, and weaker reads are spread by [`Policy::TwoChoices`].
    pub fn policy(mut self, policy: Policy) -> Self {
        self.policy = Some(policy);
        self
    }

    /// Checks the settings and reads the TLS files. Connections are opened when they are first needed.
    ///
    /// # Errors
    ///
    /// [`Error::BadEndpoint`] or [`Error::BadSetting`].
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
            let why = "no endpoint was given".to_owned();
            return Err(Error::BadEndpoint { endpoint: String::new(), why });
        }
        let slots =
            self.endpoints.iter().map(|it| MemberSlot::new(it.trim(), &timeouts, &transport));
        let slots = slots.collect::<Result<_, _>>()?;
        let bad = |_| Error::BadSetting { text: "the token has invalid characters".to_owned() };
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

/// Leaves the password out.
impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("endpoints", &self.endpoints).finish_non_exhaustive()
    }
}
