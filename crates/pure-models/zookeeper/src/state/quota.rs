//! Subtree quotas (see the ZooKeeper Quota's Guide). Clients set them by writing ordinary znodes
//! under `/zookeeper/quota`.
//!
//! Hard limits are always enforced. Soft limits are stored but have no effect.

use super::Data;
use super::work::work_of_lookup;
use super::write::permitted;
use super::znodes::Znode;
use crate::acl::Identity;
use crate::acl::permission::ADMIN;
use crate::path::{LIMITS, Path, QUOTAS, USAGE};
use crate::request::Op;
use crate::response::Code;
use alloc::collections::BTreeSet;
use alloc::format;
use bytes::Bytes;
use model::Meter;

fn administrators(znode: &Znode) -> BTreeSet<&Identity> {
    znode.acls.iter().filter(|it| it.permissions & ADMIN != 0).map(|it| &it.identity).collect()
}

impl Data {
    /// Rejects a write under `/zookeeper/quota` unless the caller is an administrator of the
    /// subtree that the quota applies to.
    ///
    /// `/zookeeper/quota` is open by default, so relying on its ACLs alone would let anyone block
    /// writes to a protected subtree. Those ACLs still apply as well, which lets an operator impose
    /// a quota that the subtree's owner cannot lift.
    ///
    /// Every such write requires `ADMIN` permission on the root of the subtree, or on its nearest
    /// ancestor if it does not exist yet. Since ACLs are not inherited, writing the limits also
    /// requires `ADMIN` on every descendant. Otherwise, a limit on an open parent could block
    /// writes to its protected children.
    pub(super) fn authorize_quota_change(
        &self,
        op: &Op,
        caller: &[Identity],
        meter: &mut Meter,
    ) -> Result<(), Code> {
        let (Some(path), Some(top)) = (op.path(), op.quota_subtree()) else { return Ok(()) };
        let exists = self.znodes.get(path).is_some();
        // If the operation is going to fail anyway, let it return its usual error, which clients
        // rely on. For example, `setquota` ignores `NodeExists` for each parent.
        let is_futile = match op {
            Op::Create { is_sequential, .. } => exists && !is_sequential,
            _ => !exists,
        };
        if is_futile {
            return Ok(());
        }
        let mut require_admin = |znode: &Znode| {
            meter.charge(work_of_lookup(&znode.path, Some(znode), caller));
            meter.check().map_err(|_| Code::MarshallingError)?;
            permitted(Some(znode), caller, ADMIN).map(drop)
        };
        // A znode can only be created under an existing parent. Checking this first also bounds the
        // depth of the search below.
        self.znodes.get(&path.parent()).ok_or(Code::NoNode)?;
        top.ancestors()
            .find_map(|it| self.znodes.get(&it))
            .map_or(Err(Code::NoNode), &mut require_admin)?;
        if matches!(op, Op::Create { .. } | Op::SetData { .. }) && path.bytes().ends_with(LIMITS) {
            let (start, end) = top.descendants();
            self.znodes
                .iter_from(&start)
                .take_while(|it| it.path < end)
                .try_for_each(require_admin)?;
        }
        Ok(())
    }

    /// Returns true if an operation changes a quota znode that is older than its subtree, and the
    /// znode's owner has no more authority than the caller.
    ///
    /// Whoever created the znode did not need the consent of the subtree's administrator. Its ACL
    /// therefore only keeps that administrator out if it names an administrator of the ancestor that
    /// authorized the znode, and the caller is not one too.
    pub(super) fn is_early_quota(&self, op: &Op, caller: &[Identity]) -> bool {
        let (Some(path), Some(top)) = (op.path(), op.quota_subtree()) else { return false };
        let (Some(quota), Some(subtree)) = (self.znodes.get(path), self.znodes.get(&top)) else {
            return false;
        };
        let is_older = |it: &&Znode| it.stat.czxid <= quota.stat.czxid;
        let authority = top.ancestors().filter_map(|it| self.znodes.get(&it)).find(is_older);
        let Some(authority) = authority.filter(|_| !is_older(&subtree)) else { return false };
        permitted(Some(authority), caller, ADMIN).is_ok()
            || administrators(quota).is_disjoint(&administrators(authority))
    }

    /// Returns an error if adding `count` znodes and `bytes` bytes at `path` would exceed the hard
    /// limit of an enclosing subtree.
    pub(super) fn check_quota(&self, path: &Path, count: u64, bytes: usize) -> Result<(), Code> {
        if (count, bytes) == (0, 0) || !self.znodes.has_quotas {
            return Ok(());
        }
        for top in path.ancestors().skip(usize::from(count > 0)) {
            let limits = Path::from([QUOTAS.as_bytes(), top.bytes(), LIMITS].concat());
            let Some(text) = self.znodes.get(&limits).and_then(|it| it.data.as_ref()) else {
                continue;
            };
            let used = self.usage(&top);
            let exceeds = |name, used: u64, added: u64| {
                added > 0 && limit(text, name).is_some_and(|limit| used + added > limit)
            };
            if exceeds("countHardLimit", used.0, count)
                || exceeds("byteHardLimit", used.1, bytes as u64)
            {
                return Err(Code::QuotaExceeded);
            }
        }
        Ok(())
    }

    /// Returns the data of a `zookeeper_stats` znode, which is computed on read.
    pub(super) fn usage_text(&self, path: &Path) -> Option<Bytes> {
        let top = path.bytes().strip_prefix(QUOTAS.as_bytes())?.strip_suffix(USAGE)?;
        let (count, bytes) = self.usage(&Bytes::copy_from_slice(top).into());
        Some(format!("count={count},bytes={bytes}").into())
    }

    /// Returns the number of znodes and data bytes in a subtree, including its root.
    fn usage(&self, top: &Path) -> (u64, u64) {
        let (count, bytes) = self.znodes.below(top);
        self.znodes.get(top).map_or((0, 0), |it| (count + 1, bytes + it.length() as u64))
    }
}

/// Parses the named limit from a string like `count=N,bytes=M=;byteHardLimit=H;countHardLimit=K`.
/// Returns `None` if it is missing or -1.
fn limit(text: &[u8], name: &str) -> Option<u64> {
    let mut pairs = str::from_utf8(text.get(..256).unwrap_or(text)).ok()?.split([',', ';']);
    pairs.find_map(|it| it.strip_prefix(name)?.strip_prefix('='))?.parse().ok()
}
