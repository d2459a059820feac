//! Lists children and sessions for operators, in pages of bounded size.

use super::{Data, Session};
use crate::acl::Identity;
use crate::acl::permission::{ADMIN, READ, WRITE};
use crate::path::Path;
use crate::response::{Child, Code, Outcome, SessionSummary};
use alloc::vec::Vec;
use model::Meter;

const CHILDREN_MAX: usize = 100;

/// The size limit for the names or paths in one page. No more are added once it is reached.
const PAGE_BYTES_MAX: usize = 1 << 20;

impl Data {
    /// Returns true if any znode has a restrictive ACL.
    pub(crate) const fn has_acls(&self) -> bool {
        self.znodes.protected > 0
    }

    /// Returns true if an unauthenticated client can change the server list, or grant itself
    /// permission to do so.
    pub(crate) fn allows_anonymous_reconfig(&self) -> bool {
        [WRITE, ADMIN].into_iter().any(|it| self.find(&crate::CONFIG.into(), &[], it).is_ok())
    }

    /// Returns a page of a znode's children, starting at the name `from`.
    pub(super) fn child_page(
        &self,
        path: &Path,
        from: &[u8],
        caller: &[Identity],
        meter: &mut Meter,
    ) -> Result<Outcome, Code> {
        self.find(path, caller, READ)?;
        let (start, _) = path.descendants();
        let name = from.split(|byte| *byte == b'/').next().unwrap_or_default();
        let rest = self.znodes.iter_from(&[&start.bytes()[..], name].concat().into());
        let rest = rest.map(|it| &it.path).skip_while(|it| it.is_root());
        let mut children = Vec::new();
        let mut bytes = 0;
        for child in rest.take_while(|it| it.parts().0 == start.parts().0) {
            let name = child.name();
            if children.len() == CHILDREN_MAX || bytes >= PAGE_BYTES_MAX {
                return Ok(Outcome::ChildPage { children, next: Some(name) });
            }
            meter.visit(0);
            meter.check()?;
            bytes += name.len();
            let stat = self.find(child, caller, READ).ok().map(|it| it.stat);
            children.push(Child { name, stat });
        }
        Ok(Outcome::ChildPage { children, next: None })
    }

    /// Evaluates [`crate::Query::Sessions`].
    pub(super) fn session_page(
        &self,
        from: i64,
        sessions_max: u64,
        mut paths_left: u64,
        caller: &[Identity],
    ) -> Outcome {
        let may_read = |path: &Path| self.find(path, caller, READ).is_ok();
        let mut sessions = Vec::new();
        let mut bytes = 0;
        for &Session { id, timeout_ms, .. } in self.sessions.iter_from(&from) {
            if sessions.len() as u64 == sessions_max {
                return Outcome::SessionPage { sessions, next: Some(id) };
            }
            let mut paths = Vec::new();
            for path in self.znodes.ephemerals_of(id) {
                if paths_left == 0 || bytes >= PAGE_BYTES_MAX {
                    break;
                }
                paths_left -= 1;
                bytes += path.bytes().len();
                if may_read(path) && may_read(&path.parent()) {
                    paths.push(path.bytes().clone());
                }
            }
            let ephemerals = self.znodes.ephemeral_count_of(id);
            sessions.push(SessionSummary { id, timeout_ms, ephemerals, paths });
        }
        Outcome::SessionPage { sessions, next: None }
    }
}
