//! Quotas of subtrees (ZooKeeper Quota's Guide). Clients set them as ordinary znodes below `/zookeeper/quota`.
//!
//! Hard limits are always enforced. Soft limits are only stored.

use super::Data;
use crate::path::{Path, QUOTAS};
use crate::response::Code;
use alloc::format;
use bytes::Bytes;

const LIMITS: &[u8] = b"/zookeeper_limits";
const USAGE: &[u8] = b"/zookeeper_stats";

impl Data {
    /// Refuses to add so many znodes and bytes at `path` if that exceeds a hard limit above it.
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

    /// The data of a `zookeeper_stats` znode, which is computed when it is read.
    pub(super) fn usage_text(&self, path: &Path) -> Option<Bytes> {
        let top = path.bytes().strip_prefix(QUOTAS.as_bytes())?.strip_suffix(USAGE)?;
        let (count, bytes) = self.usage(&Bytes::copy_from_slice(top).into());
        Some(format!("count={count},bytes={bytes}").into())
    }

    /// The znodes and the bytes of data of a subtree, with its top.
    fn usage(&self, top: &Path) -> (u64, u64) {
        let (count, bytes) = self.znodes.below(top);
        self.znodes.get(top).map_or((0, 0), |it| (count + 1, bytes + it.length() as u64))
    }
}

/// A limit in `count=N,bytes=M=;byteHardLimit=H;countHardLimit=K`; `None` if it is missing or -1.
fn limit(text: &[u8], name: &str) -> Option<u64> {
    let mut pairs = str::from_utf8(text.get(..256).unwrap_or(text)).ok()?.split([',', ';']);
    pairs.find_map(|it| it.strip_prefix(name)?.strip_prefix('='))?.parse().ok()
}
