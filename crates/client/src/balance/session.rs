//! Keeps the session token, which makes `session` reads see everything that the client has written or read.

use base::consistency::SessionToken;
use std::sync::{Mutex, PoisonError};

/// What one session has seen of one keyspace.
#[derive(Debug, Default)]
pub struct SessionState(Mutex<Option<SessionToken>>);

impl SessionState {
    /// The token for the next `session` read; `None` before the first response.
    #[must_use]
    pub fn token(&self) -> Option<SessionToken> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Adds what `token` has seen. A token of another cluster or keyspace replaces the present one.
    pub fn merge(&self, token: SessionToken) {
        match &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            Some(own) if (own.cluster, own.keyspace) == (token.cluster, token.keyspace) => {
                own.positions.merge(&token.positions);
            }
            own => *own = Some(token),
        }
    }
}
