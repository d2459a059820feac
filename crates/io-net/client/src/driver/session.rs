//! Tracks the session token, which guarantees that `session` reads observe everything the client
//! has written or read.
//!
//! After a restore, the token refers to log positions that no longer exist, and the cluster rejects
//! it. The client then *repairs* the session by retrying the read as a linearizable read. That read
//! observes all of the session's writes that survived, so its positions replace the old ones for
//! the shards that it covered.

use base::consistency::SessionToken;
use parking_lot::Mutex;

/// The state of one session in one keyspace.
#[derive(Debug, Default)]
pub struct SessionState(Mutex<Tokens>);

#[derive(Debug, Default)]
struct Tokens {
    all: Option<SessionToken>,
    is_under_repair: bool,
    /// The positions observed since the current repair started. The repair's read may not reflect
    /// them.
    during_repair: Option<SessionToken>,
}

/// A guard for a session repair. It must be held from before the linearizable read is sent until
/// its response arrives.
#[derive(Debug)]
pub struct SessionRepair<'a>(&'a SessionState);

impl SessionState {
    /// Returns the token for the next `session` read, or `None` before the first response.
    #[must_use]
    pub fn token(&self) -> Option<SessionToken> {
        self.0.lock().all.clone()
    }

    /// Merges `token` into the session. A token from a different cluster or keyspace replaces the
    /// current one.
    pub fn merge(&self, token: SessionToken) {
        let mut tokens = self.0.lock();
        if tokens.is_under_repair {
            merge(&mut tokens.during_repair, token.clone());
        }
        merge(&mut tokens.all, token);
    }

    /// Starts a repair. Returns `None` if one is already in progress.
    #[must_use]
    pub fn begin_repair(&self) -> Option<SessionRepair<'_>> {
        let is_running = std::mem::replace(&mut self.0.lock().is_under_repair, true);
        (!is_running).then(|| SessionRepair(self))
    }
}

impl SessionRepair<'_> {
    /// Completes the repair with the token returned by the linearizable read.
    pub fn finish(self, read: SessionToken) {
        let mut tokens = self.0.0.lock();
        let Tokens { all, during_repair, .. } = &mut *tokens;
        all.iter_mut().for_each(|it| it.positions.forget_shards_of(&read.positions));
        during_repair.take().into_iter().chain([read]).for_each(|token| merge(all, token));
    }
}

impl Drop for SessionRepair<'_> {
    fn drop(&mut self) {
        let mut tokens = self.0.0.lock();
        tokens.is_under_repair = false;
        tokens.during_repair = None;
    }
}

fn merge(own: &mut Option<SessionToken>, token: SessionToken) {
    match own {
        Some(own) if (own.cluster, own.keyspace) == (token.cluster, token.keyspace) => {
            own.positions.merge(&token.positions);
        }
        own => *own = Some(token),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repair_lowers_only_the_shards_that_it_read_and_keeps_concurrent_writes() {
        let token = |text: &str| text.parse::<SessionToken>().unwrap();
        let session = SessionState::default();
        session.merge(token("1.1.2-900.3-900.4-900"));
        let repair = session.begin_repair().unwrap();
        assert!(session.begin_repair().is_none());
        session.merge(token("1.1.2-7"));
        repair.finish(token("1.1.2-6.3-6"));
        assert_eq!(session.token(), Some(token("1.1.2-7.3-6.4-900")));
        assert!(session.begin_repair().is_some());
    }
}
