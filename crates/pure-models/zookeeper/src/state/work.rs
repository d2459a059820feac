//! Computes the cost of operations and reads, in [`Meter`] units.

use super::Data;
use super::znodes::Znode;
use crate::acl::{self, Identity};
use crate::path::Path;
use crate::request::{Op, Read};
use model::Meter;

/// Returns the maximum cost of an operation. `guard` is the znode whose ACL is checked, which is
/// the parent for creations and deletions.
pub(super) fn work_of(
    op: &Op,
    guard: Option<&Znode>,
    caller: &[Identity],
    has_quotas: bool,
) -> u64 {
    let Some(path) = op.path() else { return Meter::STEP };
    let acl_bytes = guard.map_or(0, |it| acl::bytes_of(&it.acls));
    let write = Meter::WRITE + (op.stored_bytes() + acl_bytes) as u64;
    // Checking quotas looks up the limits of every ancestor.
    let lookup = |top: Path| 2 * Meter::STEP + top.bytes().len() as u64;
    let quotas = || if has_quotas { path.ancestors().map(lookup).sum() } else { 0 };
    let change = match op {
        Op::Create { .. } => Meter::WRITE + write + quotas(),
        Op::Delete { .. } => Meter::WRITE + write,
        Op::SetData { .. } => write + quotas(),
        // Changing the ACL rehashes the data.
        Op::SetAcl { .. } => write + guard.map_or(0, Znode::length) as u64,
        Op::Check { .. } | Op::Fail { .. } => 0,
    };
    work_of_lookup(path, guard, caller) + change
}

impl Data {
    /// Looks up the znode targeted by a read, and charges for everything except building the
    /// response.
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
}

/// Returns the cost of looking up a znode and comparing each of its ACL entries with each of the
/// caller's identities.
pub(super) fn work_of_lookup(path: &Path, znode: Option<&Znode>, caller: &[Identity]) -> u64 {
    let comparisons = znode.map_or(0, |it| it.acls.len()) * caller.len();
    Meter::VISIT + path.bytes().len() as u64 + Meter::STEP * comparisons as u64
}
