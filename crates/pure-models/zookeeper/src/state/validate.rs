//! Checks the invariants of the entire state.

use super::znodes::Znode;
use super::{Data, FIXED, NO_OWNER, Session};
use crate::request::Mode;
use alloc::collections::BTreeSet;
use base::invariant;

impl Data {
    /// Stops the process if an invariant is violated.
    pub(crate) fn check_invariants(&self) {
        self.znodes.validate();
        invariant!(I183, FIXED.into_iter().all(|it| self.znodes.get(&it.into()).is_some()));
        let mut ended = BTreeSet::new();
        for znode in self.znodes.iter_from(&"".into()) {
            invariant!(I183, self.fits_in_tree(znode), "{znode:?}");
            invariant!(I184, has_valid_owner(znode), "{znode:?}");
            invariant!(I186, self.has_valid_zxids(znode), "{znode:?}");
            let owner = znode.stat.ephemeral_owner;
            ended.extend((owner != 0 && self.sessions.get(&owner).is_none()).then_some(owner));
        }
        invariant!(
            I184,
            ended == self.ended,
            "the ended sessions should be {ended:?}, but are {:?}",
            self.ended
        );
        self.validate_sessions();
        invariant!(I186, self.history.newest() == self.zxid);
    }

    /// Returns the first znode that violates an invariant. Used to validate imported trees.
    pub(super) fn find_invalid_znode(&self) -> Option<&Znode> {
        let is_valid =
            |it| self.fits_in_tree(it) && has_valid_owner(it) && self.has_valid_zxids(it);
        self.znodes.iter_from(&"".into()).find(|it| !is_valid(it))
    }

    fn fits_in_tree(&self, znode @ Znode { path, stat, .. }: &Znode) -> bool {
        path.is_legal()
            && self.znodes.get(&path.parent()).is_some_and(|it| it.mode != Mode::Ephemeral)
            && usize::try_from(stat.num_children) == Ok(self.znodes.children(path).count())
            && usize::try_from(stat.data_length) == Ok(znode.length())
    }

    fn has_valid_zxids(&self, Znode { stat, .. }: &Znode) -> bool {
        let past = stat.czxid..self.next_zxid();
        past.contains(&stat.mzxid) && past.contains(&stat.pzxid)
    }

    /// Returns true if the zxids at which a session was created and last attached are both in the
    /// past.
    fn is_in_past(&self, session: &Session) -> bool {
        let last =
            if session.owner == NO_OWNER { session.id } else { session.owner.0.cast_signed() };
        (session.id..self.next_zxid()).contains(&last)
    }

    fn validate_sessions(&self) {
        self.sessions.validate();
        self.timers.validate(core::iter::empty());
        let ids = self.sessions.iter().map(|it| it.id);
        invariant!(I185, ids.eq(self.timers.owned().map(|it| it.id)));
        for session in self.sessions.iter() {
            invariant!(I186, self.is_in_past(session), "{session:?}");
        }
        let digest = self.sessions.iter().map(Session::digest).fold(0, u64::wrapping_add);
        invariant!(I187, digest == self.sessions_digest);
        invariant!(I187, self.sources == self.sessions.iter().map(|it| it.source).collect());
    }
}

fn has_valid_owner(znode: &Znode) -> bool {
    (znode.mode == Mode::Ephemeral) == (znode.stat.ephemeral_owner != 0)
}
