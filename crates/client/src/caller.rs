//! Constructs and configures a [`Client`].

use crate::connector::Transport;
use crate::error::Error;
use crate::line::Metadata;
use crate::login::Login;
use crate::map::Places;
use crate::pick::Endpoints;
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
    pub(crate) about: Arc<About>,
    /// See [`Client::plain`].
    pub(crate) plain: bool,
}

/// The client's state for one keyspace and user.
#[derive(Debug, Default)]
pub(crate) struct About {
    /// The keyspace name; `None` for `default`.
    pub(crate) name: Option<String>,
    pub(crate) said: Metadata,
    pub(crate) places: Places,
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
        Ok(Self { endpoints, timeouts, about: Arc::default(), plain: false })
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
        let said = self.about.said.user(Login::new(name.to_owned(), password.to_owned()));
        let about = About { name: self.about.name.clone(), said, ..About::default() };
        Self { about: Arc::new(about), ..self.clone() }
    }

    /// Returns a client for another keyspace. A name that cannot be sent is an error here; the cluster checks that
    /// the keyspace exists.
    pub fn in_keyspace(&self, name: &str) -> Result<Self, Error> {
        let said = self.about.said.keyspace(name).ok_or_else(|| {
            let text = format!("{name:?} is no name of a keyspace");
            Error::Rejected { code: tonic::Code::InvalidArgument, text }
        })?;
        let other = (name != DEFAULT).then(|| name.to_owned());
        let about = About { name: other, said, ..About::default() };
        Ok(Self { about: Arc::new(about), ..self.clone() })
    }
}
