//! Constructs and configures a [`Client`].

use crate::balance::{Policy, SessionState};
use crate::error::Error;
use crate::members::connector::Transport;
use crate::members::login::Login;
use crate::members::metadata::CallMetadata;
use crate::members::pool::Endpoints;
use crate::members::shard_map::ShardMapCache;
use crate::timeouts::Timeouts;
use crate::writers::Writers;
use base::consistency::{Consistency, SessionToken};
use std::sync::Arc;

/// The keyspace that every cluster has.
const DEFAULT: &str = "default";

/// A client of one cluster. Cheap to clone; clones share their connections.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) endpoints: Arc<Endpoints>,
    pub(crate) timeouts: Timeouts,
    pub(crate) context: Arc<KeyspaceContext>,
    /// See [`Client::plain`].
    pub(crate) plain: bool,
    /// See [`Client::with_policy`].
    pub(crate) policy: Option<Policy>,
    /// The levels of reads that name none.
    pub(crate) consistency: Consistency,
}

/// The client's state for one keyspace and user.
#[derive(Debug, Default)]
pub(crate) struct KeyspaceContext {
    /// The keyspace name; `None` for `default`.
    pub(crate) name: Option<String>,
    pub(crate) metadata: CallMetadata,
    pub(crate) shard_map: ShardMapCache,
    pub(crate) writers: Writers,
    pub(crate) session: Arc<SessionState>,
}

impl Client {
    /// A client of the cluster behind `endpoints` (`host:port`, with or without
    /// `http://` or `https://`). Connections are opened when they are first needed.
    pub fn connect<S: AsRef<str>>(endpoints: &[S], timeouts: Timeouts) -> Result<Self, Error> {
        Self::connect_with(endpoints, timeouts, Transport::default())
    }

    /// Like [`Client::connect`], with explicit TLS settings.
    pub fn connect_with<S: AsRef<str>>(
        endpoints: &[S],
        timeouts: Timeouts,
        transport: Transport,
    ) -> Result<Self, Error> {
        let endpoints = Arc::new(Endpoints::new(endpoints, &timeouts, transport)?);
        let (context, consistency) = Default::default();
        Ok(Self { endpoints, timeouts, context, plain: false, policy: None, consistency })
    }

    /// Spreads all calls on keys by `policy`. Without one, writes and linearizable reads go to the shard's leader, and
    /// weaker reads are spread by [`Policy::TwoChoices`].
    #[must_use]
    pub fn with_policy(self, policy: Policy) -> Self {
        Self { policy: Some(policy), ..self }
    }

    /// Sets the levels of reads that name none. The default is linearizable.
    #[must_use]
    pub fn with_consistency(self, consistency: impl Into<Consistency>) -> Self {
        Self { consistency: consistency.into(), ..self }
    }

    /// What this client and its clones have written and read in their keyspace; `None` before the first response, and
    /// from etcd.
    #[must_use]
    pub fn session_token(&self) -> Option<SessionToken> {
        self.context.session.token()
    }

    /// Continues the session of another client: `session` reads then see everything that it had seen.
    pub fn resume_session(&self, token: SessionToken) {
        self.context.session.merge(token);
    }

    /// Disables shard routing and write retries, for benchmarks and diagnostics: calls go only to the configured
    /// endpoints, and writes are sent once.
    #[must_use]
    pub fn plain(self) -> Self {
        Self { plain: true, ..self }
    }

    /// Returns a client that authenticates as this user. It logs in on demand.
    #[must_use]
    pub fn as_user(&self, name: &str, password: &str) -> Self {
        let metadata = self.context.metadata.user(Login::new(name.to_owned(), password.to_owned()));
        let context = KeyspaceContext {
            name: self.context.name.clone(),
            metadata,
            session: Arc::clone(&self.context.session),
            ..KeyspaceContext::default()
        };
        Self { context: Arc::new(context), ..self.clone() }
    }

    /// Returns a client for another keyspace. A name that cannot be sent is an error here; the cluster checks that
    /// the keyspace exists.
    pub fn in_keyspace(&self, name: &str) -> Result<Self, Error> {
        let metadata = self.context.metadata.keyspace(name).ok_or_else(|| {
            let text = format!("{name:?} is not a valid keyspace name");
            Error::Rejected { code: tonic::Code::InvalidArgument, text }
        })?;
        let other = (name != DEFAULT).then(|| name.to_owned());
        let context = KeyspaceContext { name: other, metadata, ..KeyspaceContext::default() };
        Ok(Self { context: Arc::new(context), ..self.clone() })
    }
}
