//! Turns a shard of a backup into the pages that fill the new shards of a keyspace in a running cluster.

use any_model::State;
use base::{Index, KeyspaceId, Revision};
use etcd::KvError;
use model::Envelope;
use model::Shards;
use model::machine::entry::encode_rebuild;
use model::machine::rebuild::{RebuildAction, RebuildStep};
use model::transfer::{Fingerprint, TransferCursor, TransferPage};

/// The most bytes of a page, unless one key is larger.
const PAGE_BYTES: u64 = 256 << 10;

/// The pages of one shard. The last writes of numbering clients are left out, because later ones are missing.
#[derive(Debug)]
pub struct ShardUpload {
    state: State,
    next: Option<TransferCursor>,
}

impl ShardUpload {
    /// All keys and sessions of a state, whose large values must be in memory.
    #[must_use]
    pub fn new(mut state: State) -> Self {
        // The backup may be of a sealed shard, and the cluster that gets it may have members of release 0.1.
        if let State::ZooKeeper(machine) = &mut state {
            machine.data_mut().attach_sessions();
        }
        Self { state, next: Some(TransferCursor::DATA) }
    }

    /// The keys as they were at `revision`.
    ///
    /// # Errors
    /// The state does not have that revision, or is not one of etcd's.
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

    /// Only what belongs in the shards with these `numbers`. The backup may be divided otherwise than `shards`.
    #[must_use]
    pub fn only(self, shards: &Shards, numbers: &[usize]) -> Self {
        let mut part = State::new(self.state.service(), KeyspaceId::DEFAULT);
        for mut page in self {
            page.items.retain(|item| item.shard(shards).is_some_and(|it| numbers.contains(&it)));
            fill(&mut part, page);
        }
        Self::new(part)
    }

    /// What its ACLs protect.
    #[must_use]
    pub fn protection(&self) -> model::AclCoverage {
        self.state.protection()
    }

    /// The lowest cluster version at which every member can read it.
    #[must_use]
    pub fn needed_version(&self) -> model::Version {
        match &self.state {
            State::Consul(machine) => machine.needed_version(),
            _ => model::Version::V1,
        }
    }

    /// That of all its pages.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        self.state.report().fingerprint
    }

    /// [`model::contract::Transfer::lock_lifetime_ms`] of its sessions.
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

    /// If a value were missing, the pages would end early, and the cluster would find that their fingerprint differs.
    fn next(&mut self) -> Option<TransferPage> {
        let page = self.state.export(&self.next.take()?, PAGE_BYTES).ok()?;
        self.next.clone_from(&page.next);
        Some(page)
    }
}
