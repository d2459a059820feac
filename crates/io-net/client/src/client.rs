//! Holds the state of a [`Client`], and derives clients from it.

use crate::driver::{SessionState, SharedMembers, random_seed};
use crate::error::Error;
use crate::members::metadata::CallMetadata;
use crate::members::pool::MemberSlot;
use crate::timeouts::Timeouts;
use base::consistency::{Consistency, SessionToken};
use client_core::Writers;
use parking_lot::Mutex;
use std::sync::Arc;

/// The keyspace that every cluster has.
const DEFAULT: &str = "default";

/// A client of one cluster. Cheap to clone; clones share their connections and their session.
///
/// Its calls need a Tokio runtime. Start with [`Client::new`] or [`Client::builder`], then [`Client::put`],
/// [`Client::get`], [`Client::delete`], [`Client::txn`], [`Client::watch`], [`Client::lease`], [`Client::lock`] and
/// [`Client::campaign`].
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) members: Arc<SharedMembers<MemberSlot>>,
    /// A call with a timeout of its own changes these in its clone of the client.
    pub(crate) timeouts: Timeouts,
    /// Those of the builder, for work that outlives the call which has started it.
    pub(crate) background_timeouts: Timeouts,
    pub(crate) context: Arc<KeyspaceContext>,
    pub(crate) session: Arc<SessionState>,
    /// See [`Client::plain`].
    pub(crate) plain: bool,
    /// The levels of reads that name none.
    pub(crate) consistency: Consistency,
    /// The shard to which calls on keys and watches are restricted.
    pub(crate) shard: Option<NamedShard>,
}

/// One shard of a keyspace.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NamedShard {
    /// Its position in the keyspace.
    pub(crate) number: usize,
    /// Its replication group, which no later shard will have.
    pub(crate) group: u64,
}

/// The client's state for one keyspace and user.
#[derive(Debug)]
pub(crate) struct KeyspaceContext {
    /// The keyspace name; `None` for `default`.
    pub(crate) name: Option<String>,
    pub(crate) metadata: CallMetadata,
    /// By the number of their shard.
    pub(crate) writers: Mutex<Writers<usize>>,
}

impl KeyspaceContext {
    pub(crate) fn new(name: Option<String>, metadata: CallMetadata) -> Arc<Self> {
        Arc::new(Self { name, metadata, writers: Writers::new(random_seed(), false).into() })
    }

    pub(crate) fn keyspace(&self) -> &[u8] {
        self.name.as_deref().unwrap_or(DEFAULT).as_bytes()
    }
}

impl Client {
    /// The metadata that names the keyspace and the shard.
    pub(crate) fn shard_metadata(&self) -> CallMetadata {
        self.context.metadata.clone().in_shard(self.shard.map(|shard| shard.group))
    }

    /// What this client and its clones have written and read; `None` before the first response, and from etcd. It
    /// converts to and from text with `to_string` and `parse`.
    #[must_use]
    pub fn session_token(&self) -> Option<SessionToken> {
        self.session.token()
    }

    /// Continues the session of another client: `session` reads of this client and its clones then see everything
    /// that the other one had seen. A token of another keyspace makes them fail, and a forged one weakens or slows them, so give
    /// a token that you do not trust to a [new session](Client::new_session).
    pub fn resume_session(&self, token: SessionToken) {
        self.session.merge(token);
    }

    /// Returns a client with the same connections and a session of its own, such as one for each user of a web server.
    #[must_use]
    pub fn new_session(&self) -> Self {
        Self { session: Arc::default(), ..self.clone() }
    }

    /// Disables shard routing and write retries, for benchmarks and diagnostics: calls go only to the configured
    /// endpoints, and writes are sent once.
    #[must_use]
    pub fn plain(self) -> Self {
        Self { plain: true, ..self }
    }

    /// Returns a client for another keyspace, with the same connections and a new session. A name that cannot be sent
    /// is an error here; the cluster checks that the keyspace exists.
    pub fn in_keyspace(&self, name: &str) -> Result<Self, Error> {
        let metadata = self.context.metadata.keyspace(name).ok_or_else(|| {
            let text = format!("{name:?} is not a valid keyspace name");
            Error::BadSetting { text }
        })?;
        let other = (name != DEFAULT).then(|| name.to_owned());
        Ok(Self { context: KeyspaceContext::new(other, metadata), ..self.new_session() })
    }
}
