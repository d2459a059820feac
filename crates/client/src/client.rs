//! Constructs and configures a [`Client`].

use crate::error::Error;
use crate::members::connector::Transport;
use crate::members::login::Login;
use crate::members::metadata::CallMetadata;
use crate::members::pool::Endpoints;
use crate::members::shard_map::ShardMapCache;
use crate::timeouts::Timeouts;
use crate::writers::Writers;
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
}

/// The client's state for one keyspace and user.
#[derive(Debug, Default)]
pub(crate) struct KeyspaceContext {
    /// The keyspace name; `None` for `default`.
    pub(crate) name: Option<String>,
    pub(crate) metadata: CallMetadata,
    pub(crate) shard_map: ShardMapCache,
    pub(crate) writers: Writers,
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
        Ok(Self { endpoints, timeouts, context: Arc::default(), plain: false })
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
