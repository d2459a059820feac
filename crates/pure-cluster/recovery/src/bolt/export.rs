//! Encodes one shard, along with the users and roles, as a snapshot that the etcd tools can verify
//! and restore.

use super::schema::{
    ALARMS, APPLIED_INDEX, AUTH, AUTH_ENABLED, AUTH_REVISION, CLOSED, COMPACTED, FROM_ENCRYPTED,
    LEASES, META, ROLES, STORAGE_VERSION, StoredLease, TERM, USERS, VERSIONS, revision_key,
};
use super::users::{role_records, user_records};
use super::write::{Element, PageWriter};
use crate::backup::Encoder;
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use any_model::StateSnapshot;
use base::checksum::SHA256_BYTES;
use base::{Index, KeyspaceId, Revision};
use bytes::Bytes;
use core::iter::from_fn;
use core::mem::take;
use etcd::store::REVISION_EMPTY;
use etcd::{ByRevision, Data, StoredVersion};
use metadata::users::Users;
use model::chunk::SnapshotError;
use model::machine::snapshot::Restore;
use model::value::ValueNeeds;
use node::request::snapshot::{Snapshot, Source};
use prost::Message;
use proto::mvccpb::KeyValue;

/// The target size of each part of the file, in bytes.
const PART_BYTES: usize = 256 << 10;

/// The storage version written to the file, which is the first version with this schema. etcd 3.6
/// rejects any later version, etcd 3.7 upgrades this one at startup, and etcd 3.5 ignores the
/// field.
const SCHEMA_VERSION: &str = "3.6.0";

/// An iterator over the elements of a bucket. An error lists values that are not in memory, and
/// iteration can resume once they have been loaded.
type Elements = Box<dyn Iterator<Item = Result<Element, ValueNeeds>> + Send>;

/// An incremental encoder for an etcd snapshot. The first pages of a bbolt file refer to the last
/// pages, so all pages are encoded twice.
pub struct EtcdExport {
    /// The first pass, which only measures the file.
    ahead: Pass,
    first_pages: Option<Bytes>,
    pass: Pass,
}

/// One pass over the buckets.
struct Pass {
    buckets: VecDeque<(&'static str, Elements)>,
    pages: PageWriter,
    /// The values that must be loaded before the next element can be encoded.
    needs: ValueNeeds,
}

impl EtcdExport {
    /// Creates an export of `shard` from `snapshot` and `users`. A snapshot that was received from
    /// another node must be decoded first, which is slow.
    ///
    /// # Errors
    /// Fails if the snapshot does not belong to that shard.
    pub fn of(
        mut snapshot: Snapshot,
        shard: KeyspaceId,
        users: &Users,
    ) -> Result<Self, SnapshotError> {
        let index = snapshot.place.index;
        if let Source::Service(frozen) = &snapshot.source
            && let StateSnapshot::Etcd(frozen) = &**frozen
        {
            return Ok(Self::new(frozen.data(), index, users));
        }
        let mut restore = Restore::<Data>::new(shard);
        from_fn(|| snapshot.next_chunk()).try_for_each(|chunk| restore.add(&chunk))?;
        Ok(Self::new(&*restore.finish()?, index, users))
    }

    pub(super) fn new(data: &Data, index: Index, users: &Users) -> Self {
        let pass = |versions| Pass {
            buckets: buckets(data, versions, index, users),
            pages: PageWriter::new(),
            needs: ValueNeeds::NONE,
        };
        Self {
            ahead: pass(data.by_revision().blank()),
            first_pages: None,
            pass: pass(data.by_revision()),
        }
    }

    /// Records that the cluster does not admit anonymous clients. Must be called before
    /// [`Encoder::mark_from_encrypted`].
    pub fn mark_closed(&mut self) {
        self.mark(CLOSED);
    }

    /// Appends a key to the `meta` bucket.
    fn mark(&mut self, key: &'static str) {
        for pass in [&mut self.ahead, &mut self.pass] {
            let Some((META, meta)) = pass.buckets.pop_back() else {
                unreachable!("`meta` is the last bucket");
            };
            let mark = Ok((key.into(), [1].into()));
            pass.buckets.push_back((META, Box::new(meta.chain([mark]))));
        }
    }
}

impl Encoder for EtcdExport {
    fn mark_from_encrypted(&mut self) {
        self.mark(FROM_ENCRYPTED);
    }

    fn measure(&mut self) -> Option<u64> {
        self.ahead.fill();
        self.ahead.pages.out.clear();
        if !self.ahead.buckets.is_empty() {
            return None;
        }
        let (first_pages, bytes) = self.ahead.pages.finish();
        self.first_pages = Some(first_pages.into());
        Some(bytes + SHA256_BYTES as u64)
    }

    fn needs(&mut self) -> ValueNeeds {
        take(&mut self.pass.needs)
    }

    fn next_part(&mut self) -> Option<Bytes> {
        if self.first_pages.is_some() || self.pass.buckets.is_empty() {
            return self.first_pages.take();
        }
        self.pass.fill();
        if self.pass.buckets.is_empty() {
            self.pass.pages.finish();
        }
        Some(take(&mut self.pass.pages.out).into())
    }
}

impl Pass {
    fn fill(&mut self) {
        while self.pages.out.len() < PART_BYTES
            && let Some((name, elements)) = self.buckets.front_mut()
        {
            match elements.next() {
                Some(Ok((key, value))) => self.pages.add(key, value),
                Some(Err(needs)) => return self.needs = needs,
                None => {
                    self.pages.end_bucket(name);
                    self.buckets.pop_front();
                }
            }
        }
    }
}

/// Returns all buckets that etcd expects, sorted by name. The member buckets are empty, because a
/// restore replaces them.
fn buckets(
    data: &Data,
    by_revision: ByRevision,
    index: Index,
    users: &Users,
) -> VecDeque<(&'static str, Elements)> {
    let listed = |elements: Vec<Element>| -> Elements { Box::new(elements.into_iter().map(Ok)) };
    let number = |key: &str, number: u64| (key.into(), number.to_be_bytes().into());
    let auth = [
        (AUTH_ENABLED.into(), [users.enabled().into()].into()),
        number(AUTH_REVISION, users.revision() + 1),
    ];
    let mut meta = Vec::from([number(APPLIED_INDEX, index.0)]);
    if let Some(compacted) = data.store.compacted() {
        meta.extend(COMPACTED.map(|key| (key.into(), revision_key(compacted, 0, false))));
    }
    meta.push((STORAGE_VERSION.into(), SCHEMA_VERSION.into()));
    meta.push(number(TERM, 1));
    VecDeque::from([
        (ALARMS, listed(Vec::new())),
        (AUTH, listed(auth.into())),
        (ROLES, listed(role_records(users))),
        (USERS, listed(user_records(users))),
        ("cluster", listed(Vec::new())),
        (VERSIONS, versions(by_revision, data.store.revision())),
        (LEASES, leases(data)),
        ("members", listed(Vec::new())),
        ("members_removed", listed(Vec::new())),
        (META, listed(meta)),
    ])
}

fn versions(mut versions: ByRevision, newest: Revision) -> Elements {
    let mut last = REVISION_EMPTY;
    let mut place = 0;
    Box::new(from_fn(move || {
        let Some(next) = versions.next() else {
            // etcdutl derives the current revision from the last key. It marks a revision without
            // changes by writing an empty value, so do the same.
            let is_empty = core::mem::replace(&mut last, newest) < newest;
            return is_empty.then(|| Ok((revision_key(newest, 0, false), Vec::new())));
        };
        let StoredVersion { kv, deleted } = match next {
            Ok(version) => version,
            Err(needs) => return Some(Err(needs)),
        };
        place = if kv.modified == last { place + 1 } else { 0 };
        last = kv.modified;
        let signed = |revision: Revision| revision.0.cast_signed();
        let value = match deleted {
            true => KeyValue { key: kv.key, ..KeyValue::default() },
            false => KeyValue {
                create_revision: signed(kv.create),
                mod_revision: signed(kv.modified),
                version: kv.version.cast_signed(),
                lease: kv.lease,
                key: kv.key,
                value: kv.value,
            },
        };
        Some(Ok((revision_key(last, place, deleted), value.encode_to_vec())))
    }))
}

/// Returns the elements of the lease bucket. Keys are compared as unsigned numbers, so negative IDs
/// come last.
fn leases(data: &Data) -> Elements {
    let between = |mut from: Option<i64>, last: i64| {
        let leases = data.leases.clone();
        from_fn(move || {
            let lease = leases.times_from(from?).next().filter(|it| it.id <= last)?;
            from = lease.id.checked_add(1);
            let stored =
                StoredLease { id: lease.id, ttl_s: lease.ttl_ms.div_ceil(1_000).cast_signed() };
            Some((lease.id.to_be_bytes().into(), stored.encode_to_vec()))
        })
    };
    Box::new(between(Some(0), i64::MAX).chain(between(Some(i64::MIN), -1)).map(Ok))
}
