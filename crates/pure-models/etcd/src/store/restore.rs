//! Rebuilds a store from the versions in a snapshot.
//!
//! The input is untrusted, so it is validated at every step to ensure that the result is as
//! consistent as a store built by applying commands. Snapshots do not store the history separately.
//! Instead, it is reconstructed from the revision and sub-revision of every version at or after the
//! compacted revision.

use super::key_versions::KeyVersions;
use super::page::REVISION_EMPTY;
use super::pair::{Fields, Pair};
use super::record::{Change, Contribution, RecordedChanges, RevisionRecord, SampledSums, Sums};
use super::sweep::Sweep;
use super::{CompactedSums, Store};
use alloc::vec::Vec;
use base::Revision;
use core::iter::Peekable;
use model::chunk::{SnapshotError, reject_if};
use model::tree::Builder;

type Checked<T> = Result<T, SnapshotError>;

/// A change that has not been added to the history yet.
#[derive(Debug)]
struct PendingChange {
    change: Change,
    weight: Contribution,
    /// The contribution of the pair that this change replaced.
    over: Option<Contribution>,
}

/// A change's position in the history. Positions are smaller than changes, and therefore cheaper to
/// sort.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct ChangePosition {
    revision: Revision,
    sub_revision: u32,
    /// The index into `changes`.
    at: usize,
}

/// A partially restored store.
#[derive(Debug, Default)]
pub(crate) struct StoreRestore {
    revision: Revision,
    compacted: Option<Revision>,
    index: Builder<KeyVersions>,
    /// The key being restored, or empty before the first key.
    key: Vec<u8>,
    /// The versions of that key restored so far.
    open: Option<KeyVersions>,
    changes: Vec<Option<PendingChange>>,
    order: Vec<ChangePosition>,
    /// The sums up to and including the compacted revision.
    floor: Sums,
}

impl StoreRestore {
    pub(crate) fn new(revision: Revision, compacted: Option<Revision>) -> Self {
        Self { revision, compacted, ..Self::default() }
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.key
    }

    pub(crate) fn begin(&mut self, key: &[u8]) -> Checked<()> {
        check(self.key[..] < *key, "keys are out of order")?;
        self.close()?;
        self.key.clear();
        self.key.extend_from_slice(key);
        Ok(())
    }

    /// Adds the next version of the current key.
    pub(crate) fn add(&mut self, version: Pair) -> Checked<()> {
        let revision = version.modified();
        let deleted = version.is_deleted();
        self.check(&version)?;
        let compacted = self.compacted.unwrap_or_default();
        let weight = Contribution::of(&version);
        if revision <= compacted && !deleted {
            self.floor.add_live(weight);
        }
        if revision >= compacted {
            let previous = self.open.as_ref().and_then(|entry| entry.now().cloned());
            let over = previous.as_ref().map(Contribution::of);
            let previous = base::mutant!(PreviousValuesNotRestored, previous, None);
            let change = Change { kv: version.clone(), deleted, previous };
            self.order.push(ChangePosition {
                revision,
                sub_revision: version.sub_revision(),
                at: self.changes.len(),
            });
            self.changes.push(Some(PendingChange { change, weight, over }));
        }
        match &mut self.open {
            Some(entry) => entry.push(version),
            none => *none = Some(KeyVersions::new(version)),
        }
        Ok(())
    }

    /// Checks that `version` is a valid next version of the current key.
    fn check(&self, version: &Pair) -> Checked<()> {
        let revision = version.modified();
        let deleted = version.is_deleted();
        let compacted = self.compacted.unwrap_or_default();
        let last = self.open.as_ref().map(|entry| entry.last.modified());
        check(!self.key.is_empty(), "a key version has no key")?;
        check(last.is_none_or(|last| last < revision), "key versions are out of order")?;
        check(revision > REVISION_EMPTY, "a key version predates the first revision")?;
        check(revision <= self.revision, "a key version is newer than the current revision")?;
        check(last.is_none() || revision > compacted, "a key version should have been compacted")?;
        check(!deleted || revision >= compacted, "a tombstone should have been compacted")?;
        check(
            revision >= compacted || version.sub_revision() == 0,
            "a key version before the compacted revision has a sub-revision",
        )?;
        let before = self.open.as_ref().and_then(KeyVersions::now);
        let follows = match deleted {
            true => before.is_some() || revision == compacted,
            false if revision <= compacted => is_plausible(&version.metadata()),
            false => follows(&version.metadata(), before.map(Pair::metadata)),
        };
        check(follows, "a key version is not a valid successor of the previous version")
    }

    pub(crate) fn finish(mut self) -> Checked<Store> {
        self.close()?;
        let compacted = self.compacted.unwrap_or_default();
        self.order.sort_unstable();
        let mut order = core::mem::take(&mut self.order).into_iter().peekable();
        let mut history = Builder::default();
        let mut sums = self.floor;
        let mut sampled = SampledSums::default();
        let mut revision = compacted.max(REVISION_EMPTY.next());
        while revision <= self.revision {
            let changes = self.revision_of(revision, &mut order, &mut sums)?;
            if revision == compacted {
                self.floor = sums;
                sampled.begin_at(revision, sums);
            }
            let record = RevisionRecord { revision, changes };
            sampled.on_revision(revision, record.as_slice().len(), sums);
            history.push(record);
            revision = revision.next();
        }
        Ok(Store {
            index: self.index.into(),
            history: history.into(),
            revision: self.revision,
            newest: self.revision,
            drafted: 0,
            sums,
            sampled,
            compacted: self.compacted,
            // The restored sums start at the compacted revision.
            floor: CompactedSums { at: self.floor, written_before: 0 },
            sweep: Sweep::through(compacted),
            ..Store::default()
        })
    }

    /// Takes the changes of `revision` from the front of `order`.
    fn revision_of(
        &mut self,
        revision: Revision,
        order: &mut Peekable<impl Iterator<Item = ChangePosition>>,
        sums: &mut Sums,
    ) -> Checked<RecordedChanges> {
        let is_compacted = Some(revision) == self.compacted;
        let mut next = |sub_revision| {
            let position = order.next_if(|it| it.revision == revision)?;
            let pending = self.changes.get_mut(position.at).and_then(Option::take);
            pending.map(|pending| (position.sub_revision as usize == sub_revision, pending))
        };
        let mut take = |sub_revision| -> Checked<Option<Change>> {
            let Some((fits, pending)) = next(sub_revision) else { return Ok(None) };
            check(fits, "the sub-revisions of a revision are not consecutive")?;
            if is_compacted {
                // The live pairs at the compacted revision are already included in `floor`.
                sums.add_written(pending.weight);
            } else {
                sums.add(pending.weight, pending.change.deleted, pending.over);
            }
            Ok(Some(pending.change))
        };
        let Some(first) = take(0)? else {
            return check(is_compacted, "a revision has no changes").map(|()| Vec::new().into());
        };
        // Most revisions have a single change.
        let Some(second) = take(1)? else { return Ok(RecordedChanges::One(first)) };
        let mut all = Vec::from([first, second]);
        while let Some(change) = take(all.len())? {
            all.push(change);
        }
        Ok(all.into())
    }

    fn close(&mut self) -> Checked<()> {
        let entry = self.open.take();
        check(entry.is_some() || self.key.is_empty(), "a key has no versions")?;
        entry.into_iter().for_each(|entry| self.index.push(entry));
        Ok(())
    }
}

/// Returns true if a pair has plausible metadata. Used when its earlier versions have been
/// compacted.
pub(super) fn is_plausible(kv: &Fields<'_>) -> bool {
    let since = kv.modified.0.checked_sub(kv.create.0);
    let writes = kv.version.checked_sub(1);
    let (Some(since), Some(writes)) = (since, writes) else { return false };
    // Every write after the key's creation must have had its own revision.
    kv.create > REVISION_EMPTY && writes <= since && (writes > 0) == (since > 0)
}

/// Returns true if `kv` is a valid successor of `before`, or a valid first version if `before` is
/// `None`.
fn follows(kv: &Fields<'_>, before: Option<Fields<'_>>) -> bool {
    let wanted = before.map_or((kv.modified, 0), |before| (before.create, before.version));
    (Some(kv.version), kv.create) == (wanted.1.checked_add(1), wanted.0)
}

const fn check(holds: bool, or: &'static str) -> Checked<()> {
    reject_if(!holds, or)
}
