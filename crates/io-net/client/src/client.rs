//! Defines [`Client`] and the methods that derive one client from another.

use crate::driver::{SessionState, SharedMembers, random_seed};
use crate::error::Error;
use crate::members::metadata::CallMetadata;
use crate::members::pool::MemberSlot;
use crate::timeouts::Timeouts;
use base::consistency::{Consistency, SessionToken};
use client_core::Writers;
use parking_lot::Mutex;
use std::sync::Arc;

/// The name of the default keyspace, which exists in every cluster.
const DEFAULT: &str = "default";

/// A client for a Trimaran or etcd cluster.
///
/// Create one with [`Client::new`] or [`Client::builder`]. A client is cheap to clone, and clones
/// share the same connections and session. All calls must be made from within a Tokio runtime.
///
/// - To read and write keys, use [`Client::get`], [`Client::put`], [`Client::delete`] and
///   [`Client::txn`].
/// - To be notified of changes, use [`Client::watch`].
/// - To coordinate with other clients, use [`Client::lease`], [`Client::lock`] and
///   [`Client::campaign`].
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) members: Arc<SharedMembers<MemberSlot>>,
    /// The timeouts for calls. A request with its own timeout overrides these in its clone of the
    /// client.
    pub(crate) timeouts: Timeouts,
    /// The timeouts set on the builder, used for background work that outlives the call that
    /// started it.
    pub(crate) background_timeouts: Timeouts,
    pub(crate) context: Arc<KeyspaceContext>,
    pub(crate) session: Arc<SessionState>,
    /// See [`Client::plain`].
    pub(crate) plain: bool,
    /// The default consistency for reads.
    pub(crate) consistency: Consistency,
    /// If set, key-value calls and watches are restricted to this shard.
    pub(crate) shard: Option<NamedShard>,
}

/// One shard of a keyspace.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NamedShard {
    /// The index of the shard within the keyspace.
    pub(crate) number: usize,
    /// The ID of the shard's consensus group. Group IDs are never reused.
    pub(crate) group: u64,
}

/// The client's state for one keyspace and user.
#[derive(Debug)]
pub(crate) struct KeyspaceContext {
    /// The keyspace name; `None` for `default`.
    pub(crate) name: Option<String>,
    pub(crate) metadata: CallMetadata,
    /// The idle writers, keyed by shard index.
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
    /// Returns the call metadata that selects the keyspace and shard.
    pub(crate) fn shard_metadata(&self) -> CallMetadata {
        self.context.metadata.clone().in_shard(self.shard.map(|shard| shard.group))
    }

    /// Returns a token that covers everything this client and its clones have written and read.
    ///
    /// Returns `None` before the first response, and always when connected to etcd. Use `to_string`
    /// and `parse` to convert the token to and from text.
    #[must_use]
    pub fn session_token(&self) -> Option<SessionToken> {
        self.session.token()
    }

    /// Continues another client's session. Afterwards, `session` reads by this client and its
    /// clones observe everything that the other client had seen.
    ///
    /// A token from a different keyspace causes those reads to fail, and a forged token can weaken
    /// or delay them. Only pass an untrusted token to a [new session](Client::new_session).
    pub fn resume_session(&self, token: SessionToken) {
        self.session.merge(token);
    }

    /// Returns a client that shares this client's connections but has a separate session. For
    /// example, a web server can use one session per user.
    #[must_use]
    pub fn new_session(&self) -> Self {
        Self { session: Arc::default(), ..self.clone() }
    }

    /// Disables shard routing and write retries, for benchmarks and diagnostics. Calls are sent
    /// only to the configured endpoints, and each write is sent only once.
    #[must_use]
    pub fn plain(self) -> Self {
        Self { plain: true, ..self }
    }

    /// Returns a client for another keyspace. It shares this client's connections and starts a new
    /// session.
    ///
    /// # Errors
    ///
    /// Returns [`Error::BadSetting`] if `name` cannot be sent as gRPC metadata. Whether the
    /// keyspace exists is only checked by the cluster, when a call is made.
    pub fn in_keyspace(&self, name: &str) -> Result<Self, Error> {
        let metadata = self.context.metadata.keyspace(name).ok_or_else(|| {
            let text = format!("{name:?} is not a valid keyspace name");
            Error::BadSetting { text }
        })?;
        let other = (name != DEFAULT).then(|| name.to_owned());
        Ok(Self { context: KeyspaceContext::new(other, metadata), ..self.new_session() })
    }
}
