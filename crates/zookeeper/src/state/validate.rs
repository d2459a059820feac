//! Checks the invariants of the whole state.

use super::znodes::Znode;
use super::{Data, FIXED, Session};
use crate::request::Mode;
use alloc::collections::BTreeSet;
use base::invariant;

impl Data {
    /// Stops the process on a violation.
    pub(crate) fn check_invariants(&self) {
        self.znodes.validate();
        invariant!(I183, FIXED.into_iter().all(|it| self.znodes.get(&it.into()).is_some()));
        let mut ended = BTreeSet::new();
        for znode in self.znodes.iter_from(&"".into()) {
            self.validate_znode(znode);
            let owner = znode.stat.ephemeral_owner;
            invariant!(I184, (znode.mode == Mode::Ephemeral) == (owner != 0), "{znode:?}");
            ended.extend((owner != 0 && self.sessions.get(&owner).is_none()).then_some(owner));
        }
        invariant!(I184, ended == self.ended, "{ended:?} have ended, not {:?}", self.ended);
        self.validate_sessions();
        invariant!(I186, self.history.newest() == self.zxid);
    }

    fn validate_znode(&self, znode @ Znode { path, stat, .. }: &Znode) {
        let parent = self.znodes.get(&path.parent());
        let has_parent = parent.is_some_and(|it| it.mode != Mode::Ephemeral);
        invariant!(I183, path.is_legal() && has_parent, "{znode:?}");
        let children = self.znodes.children(path).count();
        invariant!(I183, usize::try_from(stat.num_children) == Ok(children), "{znode:?}");
        invariant!(I183, usize::try_from(stat.data_length) == Ok(znode.length()), "{znode:?}");
        let past = stat.czxid..self.next_zxid();
        invariant!(I186, past.contains(&stat.mzxid) && past.contains(&stat.pzxid), "{znode:?}");
    }

    fn validate_sessions(&self) {
        self.sessions.validate();
        self.timers.validate(core::iter::empty());
        let ids = self.sessions.iter().map(|it| it.id);
        invariant!(I185, ids.eq(self.timers.owned().map(|it| it.id)));
        for session in self.sessions.iter() {
            let past = session.id..self.next_zxid();
            invariant!(I186, past.contains(&session.owner.0.cast_signed()), "{session:?}");
        }
        let digest = self.sessions.iter().map(Session::digest).fold(0, u64::wrapping_add);
        invariant!(I187, digest == self.sessions_digest);
        invariant!(I187, self.sources == self.sessions.iter().map(|it| it.source).collect());
    }
}
