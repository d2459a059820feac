//! Applies rebuild steps, and exports a shard's items.

use super::Machine;
use super::catch_up::{CatchUp, ItemId};
use super::rebuild::{RebuildAction, RebuildState, RebuildStep, ShardPhase, ShardReport};
use super::sequences::LastWrite;
use crate::chunk::value::ValueNeeds;
use crate::contract::{Change as _, Command, DataModel, Response};
use crate::request::envelope::{ClientId, WriteNumber};
use crate::request::error::{BadRequest, RequestError, Unavailable};
use crate::request::meter::Meter;
use crate::request::transfer::{
    ChangedPage, ItemHome, PageBuilder, TransferCursor, TransferItem, TransferPage,
};
use base::codec::decode;
use base::{Index, Revision, mutant};
use bytes::Bytes;

/// The highest revision or log time that a rebuild can set. This leaves headroom for later writes.
const COUNTER_MAX: u64 = i64::MAX as u64 / 2;

impl<M: DataModel> Machine<M> {
    /// Returns this shard's rebuild state.
    pub const fn rebuild_state(&self) -> &RebuildState {
        &self.rebuild
    }

    /// Returns the rebuild for which this shard is recording its changes, if there is one.
    pub fn tracked_rebuild(&self) -> Option<Index> {
        self.catch_up.tracker().map(|it| it.rebuild)
    }

    /// Returns an error if the shard does not currently accept the given write. Pass `None` for a
    /// write that was rejected by the quota.
    pub fn check_writable(&self, command: Option<&M::Command>) -> Result<(), Unavailable> {
        let RebuildState { phase, lock_delay_ms, .. } = self.rebuild;
        if phase != ShardPhase::Open
            && mutant!(RetiredShardTakesWrites, true, phase != ShardPhase::Retired)
        {
            Err(Unavailable::Rebuilding)
        } else if lock_delay_ms > 0 && command.is_some_and(Command::may_take_lock) {
            Err(Unavailable::LocksDelayed)
        } else {
            Ok(())
        }
    }

    pub(super) fn apply_step(
        &mut self,
        RebuildStep { rebuild, action }: &RebuildStep,
    ) -> Result<(), RequestError> {
        let reached = (self.rebuild.rebuild, self.rebuild.phase);
        let is_filling = reached <= (*rebuild, ShardPhase::Filling)
            && (reached.0 == *rebuild || reached.0 == Index::ZERO);
        match action {
            RebuildAction::Fill(page) if is_filling => {
                self.enter(*rebuild, ShardPhase::Filling);
                return self.fill(0, page).ok_or(BadRequest::InvalidItem.into());
            }
            RebuildAction::Update { round, page } if is_filling => {
                self.enter(*rebuild, ShardPhase::Filling);
                return self.fill(*round, page).ok_or(BadRequest::InvalidItem.into());
            }
            RebuildAction::BeginRound(round) if reached.0 < *rebuild => {
                self.catch_up.begin_round(*rebuild, *round);
            }
            RebuildAction::Conclude(conclusion) if is_filling => {
                self.enter(*rebuild, ShardPhase::Filled);
                self.catch_up = CatchUp::Idle;
                self.advance_to(conclusion.revision);
                self.fence = self.fence.max(mutant!(RebuildForgetsFence, conclusion.fence, 0));
                self.rebuild.lock_delay_ms = conclusion.lock_delay_ms;
                self.rebuild.ends_sessions = conclusion.ends_sessions;
            }
            RebuildAction::Enter(phase) if reached < (*rebuild, *phase) => {
                self.enter(*rebuild, *phase)
            }
            // A duplicate step must not modify the data, which may already have been partially
            // copied.
            RebuildAction::SealAndDetach if reached < (*rebuild, ShardPhase::Sealed) => {
                self.enter(*rebuild, ShardPhase::Sealed);
                self.data.detach_sessions();
                self.last_work += self.sessions().map_or(0, |it| it.work_of_scan());
            }
            RebuildAction::AllowLocks => self.rebuild.lock_delay_ms = 0,
            RebuildAction::ShortenLockDelay(left_ms) => {
                self.rebuild.lock_delay_ms = self.rebuild.lock_delay_ms.min(*left_ms);
            }
            RebuildAction::Fill(_)
            | RebuildAction::Update { .. }
            | RebuildAction::BeginRound(_)
            | RebuildAction::Conclude(_)
            | RebuildAction::Enter(_)
            | RebuildAction::SealAndDetach => {}
        }
        Ok(())
    }

    pub(super) fn enter(&mut self, rebuild: Index, phase: ShardPhase) {
        // A new shard may be sealed by the next rebuild without ever having been opened.
        if !phase.is_new() && core::mem::take(&mut self.rebuild.ends_sessions) {
            self.data.end_sessions(self.log_time);
        }
        if phase == ShardPhase::Open && self.rebuild.phase != phase {
            self.data.restart_sessions(self.log_time);
            self.last_work += self.sessions().map_or(0, |it| it.work_of_scan());
        }
        // Stop tracking changes once the tracked rebuild has ended.
        let is_over =
            |tracked| tracked < rebuild || tracked == rebuild && phase == ShardPhase::Open;
        if self.tracked_rebuild().is_some_and(is_over) {
            self.catch_up = CatchUp::Idle;
        }
        self.rebuild.rebuild = rebuild;
        self.rebuild.phase = phase;
    }

    fn advance_to(&mut self, revision: Revision) {
        let revision = Revision(revision.0.min(COUNTER_MAX));
        if revision > self.revision() {
            self.data.advance_to(revision);
        }
    }

    /// Records the keys and sessions that the last entry changed, if the shard is being copied
    /// online. `before` is the revision before that entry.
    pub(super) fn track_changes(&mut self, before: Revision) {
        let Some(tracker) = self.catch_up.tracker_mut() else { return };
        if self.data.revision() > before {
            let Ok(changes) = self.data.changes_since(before.next()) else {
                return tracker.overflow();
            };
            for change in changes {
                tracker.record(ItemId::Key(Bytes::copy_from_slice(change.key())));
            }
        }
        for id in self.data.sessions().map_or(&[][..], |it| it.touched()) {
            tracker.record(ItemId::Session(*id));
        }
        let on_disk = self.data.large_values().bytes;
        tracker.enforce_limit(self.data.stored_bytes().saturating_sub(on_disk));
    }

    /// Imports a page of items that was read in `round`. Returns `None` if an item is invalid or
    /// the page's revision is too high. Items imported before the failure are kept.
    fn fill(&mut self, round: u64, page: &TransferPage) -> Option<()> {
        if page.revision.0 >= COUNTER_MAX {
            return None;
        }
        if !self.catch_up.accept_page(round) {
            if !page.items.is_empty() {
                base::sometimes!(RebuildIgnoredLatePage);
            }
            return Some(());
        }
        let skipped = page.log_time.min(COUNTER_MAX).saturating_sub(self.log_time);
        self.rebuild.time_offset += skipped;
        self.log_time += skipped;
        self.advance_to(Revision(page.revision.0.saturating_add(1)));
        self.last_work += Meter::WRITE * page.items.len() as u64;
        for item in &page.items {
            if round == 0 {
                self.import(item)?;
            } else {
                self.replace(item)?;
            }
        }
        Some(())
    }

    fn import(&mut self, item: &TransferItem) -> Option<()> {
        match item.home {
            ItemHome::EveryShard { .. } => {
                // Copy the body, so that the cached response does not keep the entire entry in
                // memory.
                let last: LastWrite<M::Response> =
                    decode(&Bytes::copy_from_slice(&item.body)).ok()?;
                let last = last.into_inherited();
                mutant!(RebuildForgetsNumbers, self.sequences.import(last), true).then_some(())
            }
            ItemHome::Key(_) | ItemHome::Session(_) => self.data.import(item, self.log_time).ok(),
        }
    }

    /// Replaces an item's earlier copy, or deletes it.
    fn replace(&mut self, item: &TransferItem) -> Option<()> {
        let is_deletion = item.body.is_empty();
        match item.home {
            ItemHome::EveryShard { number, .. } if is_deletion => {
                self.sequences.forget(number.client)
            }
            ItemHome::EveryShard { number, .. } => self.sequences.make_space_for(number.client),
            _ if mutant!(RebuildLosesDeletion, false, is_deletion) => {}
            ItemHome::Key(_) | ItemHome::Session(_) => self.data.remove_imported(&item.home),
        }
        if is_deletion { Some(()) } else { self.import(item) }
    }

    fn begin_page(&self, bytes_max: u64) -> PageBuilder {
        let empty = TransferPage {
            revision: self.revision(),
            log_time: self.log_time,
            ..TransferPage::default()
        };
        PageBuilder::new(empty, bytes_max)
    }

    /// Like [`Machine::export`], but only exports the items that the current round of an online
    /// rebuild has to copy.
    ///
    /// # Errors
    /// Returns the large values that have to be loaded first.
    pub fn export_changes(
        &self,
        from: &TransferCursor,
        bytes_max: u64,
    ) -> Result<ChangedPage, ValueNeeds> {
        let mut page = self.begin_page(bytes_max);
        let Some(tracker) = self.catch_up.tracker() else {
            return Ok(ChangedPage { page: page.page, backlog: None });
        };
        let is_sealed = self.rebuild.rebuild == tracker.rebuild;
        for item in tracker.items_from(from, is_sealed) {
            let has_space = match *item {
                ItemId::Client { user, id } => {
                    match self.sequences.last_write(ClientId { user, id }) {
                        Some(last) => export_client(last, &mut page),
                        None => page.add_deletion(item),
                    }
                }
                ItemId::Session(id) => self.data.export_changed_session(id, &mut page),
                ItemId::Key(ref key) => self.data.export_changed_key(key, &mut page),
            };
            if !has_space {
                break;
            }
        }
        if !page.needs.is_met() {
            return Err(page.needs);
        }
        Ok(ChangedPage { page: page.page, backlog: tracker.backlog() })
    }

    /// Exports a page of roughly `bytes_max` bytes, starting at `from`. The first item is included
    /// even if it exceeds the limit.
    ///
    /// # Errors
    /// Returns the large values that have to be loaded first.
    pub fn export(
        &self,
        from: &TransferCursor,
        bytes_max: u64,
    ) -> Result<TransferPage, ValueNeeds> {
        let mut page = self.begin_page(bytes_max);
        let first_key = match from {
            TransferCursor::Client { user, id } => {
                let mut clients = self.sequences.iter_from(ClientId { user: *user, id: *id });
                let has_space = clients.all(|last| export_client(last, &mut page));
                (has_space && self.data.export_sessions(i64::MIN, &mut page)).then(Bytes::new)
            }
            TransferCursor::Session(id) => {
                self.data.export_sessions(*id, &mut page).then(Bytes::new)
            }
            TransferCursor::Key(key) => Some(key.clone()),
        };
        first_key.iter().for_each(|key| self.data.export_keys(key, &mut page));
        if page.needs.is_met() { Ok(page.page) } else { Err(page.needs) }
    }

    /// Returns the information that a rebuild needs about this shard.
    pub fn report(&self) -> ShardReport {
        ShardReport {
            revision: self.revision(),
            fingerprint: self.data.fingerprint(),
            lock_delay_ms: self.rebuild.lock_delay_ms,
            lock_lifetime_ms: self.data.lock_lifetime_ms(),
            has_evicted: self.rebuild.has_evicted,
        }
    }
}

/// Adds a client's last write to `page`. Returns false if the page is full.
fn export_client<R: Response>(last: &LastWrite<R>, page: &mut PageBuilder) -> bool {
    let ClientId { user, id } = last.client;
    let number = WriteNumber { client: last.client, sequence: last.sequence };
    let home = ItemHome::EveryShard { number, is_inherited: last.is_inherited() };
    page.add(last.bytes(), || TransferCursor::Client { user, id }, |_| TransferItem::of(home, last))
}
