//! Converts a shard from a backup into pages that are used to fill the new shards of a keyspace in
//! a running cluster.

use any_model::State;
use base::{Index, KeyspaceId, Revision};
use etcd::KvError;
use model::Envelope;
use model::Shards;
use model::machine::entry::encode_rebuild;
use model::machine::rebuild::{RebuildAction, RebuildStep};
use model::transfer::{Fingerprint, TransferCursor, TransferPage};

/// The maximum size of a page in bytes, unless a single key is larger.
const PAGE_BYTES: u64 = 256 << 10;

/// An iterator over the pages of one shard. The deduplication records for idempotent writes are
/// omitted, because the backup does not include any later writes from those clients.
#[derive(Debug)]
pub struct ShardUpload {
    state: State,
    next: Option<TransferCursor>,
}

impl ShardUpload {
    /// Creates an upload of all keys and sessions in `state`. Its large values must be in memory.
    #[must_use]
    pub fn new(mut state: State) -> Self {
        // The backup may be of a sealed shard, and the target cluster may have members running
        // release 0.1.
        if let State::ZooKeeper(machine) = &mut state {
            machine.data_mut().attach_sessions();
        }
        Self { state, next: Some(TransferCursor::DATA) }
    }

    /// Returns an upload of the keys as they were at `revision`.
    ///
    /// # Errors
    /// Fails if the state does not include that revision, or does not use the etcd data model.
    pub fn as_of(self, revision: Revision) -> Result<Self, KvError> {
        let State::Etcd(machine) = &self.state else { return Err(KvError::FutureRevision) };
        let mut past =
            State::from(etcd::Machine::with(KeyspaceId::DEFAULT, machine.as_of(revision)?));
        fill(
            &mut past,
            TransferPage { log_time: self.state.log_time(), ..TransferPage::default() },
        );
        Ok(Self::new(past))
    }

    /// Keeps only the items that belong to the shards with the given `numbers`. The backup may be
    /// partitioned differently from `shards`.
    #[must_use]
    pub fn only(self, shards: &Shards, numbers: &[usize]) -> Self {
        let mut part = State::new(self.state.service(), KeyspaceId::DEFAULT);
        for mut page in self {
            page.items.retain(|item| item.shard(shards).is_some_and(|it| numbers.contains(&it)));
            fill(&mut part, page);
        }
        Self::new(part)
    }

    /// Returns a summary of what the state's ACLs protect.
    #[must_use]
    pub fn protection(&self) -> model::AclCoverage {
        self.state.protection()
    }

    /// Returns the minimum cluster version at which every member can read this data.
    #[must_use]
    pub fn needed_version(&self) -> model::Version {
        match &self.state {
            State::Consul(machine) => machine.needed_version(),
            _ => model::Version::V1,
        }
    }

    /// Returns the fingerprint of all pages.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        self.state.report().fingerprint
    }

    /// Returns the [`model::contract::Transfer::lock_lifetime_ms`] of the state's sessions.
    #[must_use]
    pub fn lock_lifetime_ms(&self) -> u64 {
        self.state.report().lock_lifetime_ms
    }
}

fn fill(state: &mut State, page: TransferPage) {
    let step = RebuildStep { rebuild: Index(1), action: RebuildAction::Fill(page) };
    let applied = state.apply(
        state.applied().next(),
        0,
        &encode_rebuild(&Envelope { keyspace: KeyspaceId::DEFAULT, ..Envelope::default() }, &step),
        &|| false,
    );
    base::invariant!(I51, matches!(applied, Ok(Ok(_))), "an exported page is valid");
}

impl Iterator for ShardUpload {
    type Item = TransferPage;

    /// Returns the next page. If a value is missing, iteration ends early, and the cluster detects
    /// this as a fingerprint mismatch.
    fn next(&mut self) -> Option<TransferPage> {
        let page = self.state.export(&self.next.take()?, PAGE_BYTES).ok()?;
        self.next.clone_from(&page.next);
        Some(page)
    }
}
