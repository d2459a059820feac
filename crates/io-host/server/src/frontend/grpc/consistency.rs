//! The gRPC metadata that carries a call's consistency levels and session token
//! (docs/reference/guarantees.md).

use api::etcd::error::Status;
use base::consistency::{Consistency, ConsistencyError, Level, Positions, SessionToken};
use base::{ClusterId, KeyspaceId};
use http::{HeaderMap, HeaderName, HeaderValue};
use node::event::{Body, Request, Served};
use proto::metadata;
use std::sync::Arc;

const CONSISTENCY: HeaderName = HeaderName::from_static(metadata::CONSISTENCY);
const AGE: HeaderName = HeaderName::from_static(metadata::AGE);
const SESSION: HeaderName = HeaderName::from_static(metadata::SESSION);

/// The consistency options of a call, and the values to report in its response.
#[derive(Debug)]
pub(crate) struct ConsistencyMetadata {
    /// The levels requested by the call. Once the request is built, these are the levels of the
    /// read.
    pub(crate) levels: Option<Consistency>,
    session: Option<SessionToken>,
    /// The level that was served, and the age of the data in milliseconds.
    served: Option<(Level, Option<u32>)>,
}

impl ConsistencyMetadata {
    /// Parses the metadata of a call for `keyspace`. Returns `None` if the call has neither a
    /// consistency header nor a session header.
    pub(crate) fn of(
        headers: &HeaderMap,
        cluster: impl FnOnce() -> ClusterId,
        keyspace: KeyspaceId,
    ) -> Result<Option<Box<Self>>, Status> {
        let lists = headers.get_all(CONSISTENCY);
        let tokens = headers.get_all(SESSION);
        let has_levels = lists.iter().next().is_some();
        let has_session = tokens.iter().next().is_some();
        if !has_levels && !has_session {
            return Ok(None);
        }
        // HTTP allows a list to be split across several header values.
        let lists: Vec<_> = lists.iter().map(|it| String::from_utf8_lossy(it.as_bytes())).collect();
        let levels = has_levels.then(|| lists.join(",").parse()).transpose()?;
        let mut session =
            SessionToken { cluster: cluster(), keyspace, positions: Positions::default() };
        for text in tokens.iter().filter(|it| !it.is_empty()) {
            let token: SessionToken = text.to_str().or(Err(ConsistencyError::BadToken))?.parse()?;
            if token.keyspace != keyspace {
                return Err(Status::SESSION_OF_OTHER_KEYSPACE);
            }
            if token.cluster != session.cluster {
                return Err(Status::SESSION_OF_OTHER_CLUSTER);
            }
            session.positions.merge(&token.positions);
        }
        Ok(Some(Box::new(Self { levels, session: has_session.then_some(session), served: None })))
    }

    /// Returns the memory used by the session's positions. The call and its request each hold a
    /// copy.
    pub(crate) fn bytes(&self) -> usize {
        self.session.as_ref().map_or(0, |token| 2 * token.positions.bytes())
    }

    /// Records the request that was built for the call. Returns the session's positions if the
    /// request needs them.
    pub(crate) fn on_request(&mut self, request: &Request) -> Option<Arc<Positions>> {
        let is_read = matches!(request.body, Body::Read(_));
        self.levels = self.levels.and(is_read.then_some(request.consistency));
        let session = self.session.as_ref().filter(|_| request.consistency.is_weak());
        session.map(|token| Arc::new(token.positions.clone()))
    }

    /// Records where the request was served. Returns the level that was achieved, if the call
    /// requested any.
    pub(crate) fn on_served(&mut self, served: &Served) -> Option<Level> {
        self.session.iter_mut().for_each(|token| served.advance(&mut token.positions));
        let level = self.levels?.best(served.freshness)?;
        self.served = Some((level, served.freshness.age_ms));
        Some(level)
    }

    /// Adds the consistency metadata to the response headers.
    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        let mut insert = |name, text: String, changes| {
            if let Ok(mut value) = HeaderValue::try_from(text) {
                // Keep values that change with every call out of the HPACK table.
                value.set_sensitive(changes);
                headers.insert(name, value);
            }
        };
        if let Some((level, age_ms)) = self.served {
            insert(CONSISTENCY, level.to_string(), false);
            insert(AGE, age_ms.map_or_else(|| "unknown".into(), |ms| ms.to_string()), true);
        }
        if let Some(token) = &self.session {
            insert(SESSION, token.to_string(), true);
        }
    }
}
