//! Computes what operations and reads cost, in the units of [`Meter`].

use super::Data;
use super::znodes::Znode;
use crate::acl::{self, Identity};
use crate::path::Path;
use crate::request::{Op, Read};
use model::Meter;

impl Data {
    /// The most that an operation costs in this state.
    pub(super) fn work_of(&self, op: &Op, caller: &[Identity]) -> u64 {
        let Some(path) = op.path() else { return Meter::STEP };
        let changes_parent = matches!(op, Op::Create { .. } | Op::Delete { .. });
        let guard = self.znodes.get(&if changes_parent { path.parent() } else { path.clone() });
        let acl_bytes = guard.map_or(0, |it| acl::bytes_of(&it.acls));
        let write = Meter::WRITE + (op.stored_bytes() + acl_bytes) as u64;
        let change = match op {
            Op::Create { .. } => Meter::WRITE + write + self.work_of_quotas(path),
            Op::Delete { .. } => Meter::WRITE + write,
            Op::SetData { .. } => write + self.work_of_quotas(path),
            // The data is copied, and hashed again.
            Op::SetAcl { .. } => write + guard.map_or(0, Znode::length) as u64,
            Op::Check { .. } | Op::Fail { .. } => 0,
        };
        work_of_lookup(path, guard, caller) + change
    }

    /// Finds the znode that a read is about, and charges what the read costs beside its response.
    pub(super) fn look_up(
        &self,
        read: &Read,
        caller: &[Identity],
        meter: &mut Meter,
    ) -> Option<&Znode> {
        let path = match read {
            Read::Exists { path, .. }
            | Read::Data { path, .. }
            | Read::Children { path, .. }
            | Read::ChildPage { path, .. }
            | Read::Acl { path }
            | Read::Descendants { path }
            | Read::Watch { path, .. } => path,
            Read::Configuration => &crate::CONFIG.into(),
            Read::Ephemerals { .. } | Read::FindWatch { .. } | Read::Denied => {
                meter.charge(Meter::STEP);
                return None;
            }
        };
        let znode = self.znodes.get(path);
        meter.charge(work_of_lookup(path, znode, caller));
        znode
    }

    /// The limits of every ancestor are looked up.
    fn work_of_quotas(&self, path: &Path) -> u64 {
        let lookup = |top: Path| 2 * Meter::STEP + top.bytes().len() as u64;
        if self.has_quotas() { path.ancestors().map(lookup).sum() } else { 0 }
    }
}

/// Finding a znode, and comparing each entry of its ACL with each of the caller's identities.
fn work_of_lookup(path: &Path, znode: Option<&Znode>, caller: &[Identity]) -> u64 {
    let comparisons = znode.map_or(0, |it| it.acls.len()) * caller.len();
    Meter::VISIT + path.bytes().len() as u64 + Meter::STEP * comparisons as u64
}
