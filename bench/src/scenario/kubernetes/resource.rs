//! Models one Kubernetes resource type and the requests that an API server makes for it. Every
//! response is verified.

use crate::load::error::CallError;
use crate::load::request::workload::{distinct, scattered, swap_key, value};
use crate::load::worker::channel::Channel;
use bytes::Bytes;
use client::wire::RangeRequest;
use proto::etcdserverpb::TxnResponse;
use proto::etcdserverpb::response_op::Response;
use proto::mvccpb::KeyValue;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Mutex;

const KEY_BYTES: usize = 65;
/// The page size used by Kubernetes clients.
const PAGE: i64 = 500;

pub(super) struct Resource {
    pub(super) prefix: &'static str,
    sizes: Range<usize>,
    letters: Bytes,
    /// The state of each object. Updates hold the object's lock, so that they cannot conflict with
    /// each other.
    revisions: Vec<Mutex<Stored>>,
    writes: AtomicU64,
}

/// The client's view of an object.
#[derive(Default)]
struct Stored {
    /// The last known revision, or 0 if the object does not exist yet.
    revision: i64,
    /// True if the last update failed with an unknown outcome, so the revision may have changed.
    is_uncertain: bool,
}

/// Returns the object's current revision from the response to a failed compare-and-swap.
fn found_revision(response: &TxnResponse) -> Option<i64> {
    match &response.responses.first()?.response {
        Some(Response::ResponseRange(range)) => Some(range.kvs.first()?.mod_revision),
        _ => None,
    }
}

impl Resource {
    /// Creates the resource for node Lease objects. These are ordinary keys and do not use etcd
    /// leases.
    pub(super) fn leases(count: u64) -> Self {
        Self::new("/registry/leases/kube-node-lease/", 450..550, count)
    }

    pub(super) fn pods(count: u64) -> Self {
        Self::new("/registry/pods/", 5_000..15_000, count)
    }

    fn new(prefix: &'static str, sizes: Range<usize>, count: u64) -> Self {
        let letters = value(sizes.end, false);
        let revisions = (0..count).map(|_| Mutex::default()).collect();
        Self { prefix, sizes, letters, revisions, writes: AtomicU64::new(0) }
    }

    pub(super) fn count(&self) -> u64 {
        self.revisions.len() as u64
    }

    /// Returns the key for an object. Keys sort in the same order as their numbers.
    fn key(&self, number: u64) -> Bytes {
        let name = format!("{}group-{:06}/name-{:03}-", self.prefix, number / 1000, number % 1000);
        format!("{name:x<KEY_BYTES$}").into()
    }

    fn size(&self, number: u64) -> usize {
        self.sizes.start + scattered(number, self.sizes.len() as u64) as usize
    }

    fn is_object(&self, number: u64, found: &KeyValue) -> bool {
        found.key == self.key(number) && found.value.len() == self.size(number)
    }

    /// Creates or updates an object by compare-and-swap, and returns its new revision.
    pub(super) async fn write(&self, channel: &Channel, number: u64) -> Result<i64, CallError> {
        let mut stored = self.revisions.get(number as usize).ok_or(CallError::NoKey)?.lock().await;
        let serial = self.writes.fetch_add(1, Ordering::Relaxed);
        let value = distinct(&self.letters.slice(..self.size(number)), serial);
        let mut may_conflict = std::mem::replace(&mut stored.is_uncertain, true);
        loop {
            let request = swap_key(self.key(number), stored.revision, value.clone());
            let response = channel.call(&request).await?;
            if response.succeeded {
                let revision = response.header.ok_or(CallError::BadResponse)?.revision;
                *stored = Stored { revision, is_uncertain: false };
                return Ok(revision);
            }
            // Retry the update with the current revision, as an API server would.
            stored.revision =
                found_revision(&response).filter(|_| may_conflict).ok_or(CallError::BadResponse)?;
            may_conflict = false;
        }
    }

    /// Performs a linearizable read of an object, and returns the current store revision.
    pub(super) async fn read(&self, channel: &Channel, number: u64) -> Result<i64, CallError> {
        let request = RangeRequest { key: self.key(number), ..Default::default() };
        let response = channel.call(&request).await?;
        if !matches!(&response.kvs[..], [found] if self.is_object(number, found)) {
            return Err(CallError::BadResponse);
        }
        Ok(response.header.ok_or(CallError::BadResponse)?.revision)
    }

    /// Lists the given objects page by page, reading all pages at the revision of the first one.
    pub(super) async fn list(
        &self,
        channel: &Channel,
        mut numbers: Range<u64>,
    ) -> Result<(), CallError> {
        let range_end = self.key(numbers.end);
        let mut request = RangeRequest { range_end, limit: PAGE, ..Default::default() };
        while !numbers.is_empty() {
            request.key = self.key(numbers.start);
            let page = channel.call(&request).await?;
            for found in &page.kvs {
                if !numbers.next().is_some_and(|number| self.is_object(number, found)) {
                    return Err(CallError::BadResponse);
                }
            }
            if page.kvs.is_empty() || page.more == numbers.is_empty() {
                return Err(CallError::BadResponse);
            }
            if request.revision == 0 {
                request.revision = page.header.ok_or(CallError::BadResponse)?.revision;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_65_bytes_and_sort_in_numeric_order() {
        for resource in [Resource::leases(0), Resource::pods(0)] {
            let keys = [0, 9, 10, 999, 1000, 50_000].map(|number| resource.key(number));
            assert!(keys.is_sorted_by(|left, right| left < right));
            assert!(keys.iter().all(|key| key.len() == 65));
        }
    }

    #[test]
    fn the_sizes_of_pods_are_spread_evenly_from_5_to_15_kb() {
        let pods = Resource::pods(0);
        let mut sizes: Vec<_> = (0..10_000).map(|number| pods.size(number)).collect();
        sizes.sort_unstable();
        assert!(sizes.into_iter().eq(5_000..15_000));
    }
}
