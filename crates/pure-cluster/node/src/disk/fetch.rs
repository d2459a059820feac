//! Fetches a checkpoint from another node. The transfer is resumable: chunks left by any earlier attempt are not
//! requested again.
//!
//! A chunk may take a minute on a slow link, so it is requested again after a loss, not after a timeout. The
//! transport usually reports losses. To detect unreported ones, the contents are requested again after a while: they
//! are small, and are sent after the chunks requested earlier. A chunk that is still missing when they arrive was
//! lost.

use crate::peer::wire::Offer;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use base::{ChunkId, Index, NodeId, Time};
use core::time::Duration;
use journal::checkpoint::{Chunk, Contents};
use placement::sizing::CopySize;

/// The limit on chunks that are being requested or saved at one time.
const CHUNKS_IN_FLIGHT_MAX: usize = 8;

/// Checks for a loss while nothing arrives. The first one comes after half an election timeout, and
/// each pause is twice as long as the one before. After the last one, 31 election timeouts in all,
/// the transfer begins anew with the chunks that are here.
const CHECKS_MAX: u32 = 5;

/// The pause before chunks that could not be read back are fetched again doubles so often, from a quarter of an election
/// timeout to 32 of them.
const PAUSE_DOUBLINGS_MAX: u32 = 7;

/// One checkpoint transfer in progress.
#[derive(Clone, Debug)]
pub(crate) struct Fetch {
    from: NodeId,
    offer: Offer,
    stage: FetchStage,
    /// The other node does not have it any more, or does not answer.
    gone: bool,
    /// When something arrived or was requested last.
    since: Time,
    /// How often the contents were requested again since then, to see whether something was lost.
    checks: u32,
    /// How often the fetched chunks could not be read back.
    failures: u32,
    /// After such a failure, nothing is requested before this time.
    paused_until: Option<Time>,
}

#[derive(Clone, Debug)]
enum FetchStage {
    /// Requesting the table of contents.
    Contents { requested: bool },
    /// Looking up which chunks are already on disk.
    ChunkSearch(Contents),
    /// Chunks are fetched. I225: `requested` and `saving` are at most [`CHUNKS_IN_FLIGHT_MAX`] together.
    Chunks {
        contents: Contents,
        lacking: VecDeque<Chunk>,
        requested: BTreeMap<ChunkId, Chunk>,
        saving: usize,
    },
    /// The state is built.
    Install(Contents),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum FetchStep {
    /// Request these chunks.
    Request(Vec<ChunkId>),
    /// Everything is here: build the state.
    Install(Contents),
}

/// How to handle received data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum FetchedPart {
    /// The contents: look up which of their chunks are here.
    ChunkSearch(Contents),
    /// A chunk to verify and save.
    Save(Chunk),
    /// Nothing to keep. Something may have to be requested again.
    Nothing,
}

impl Fetch {
    /// Begins with asking for the contents.
    pub(crate) const fn new(from: NodeId, offer: Offer, now: Time) -> Self {
        let stage = FetchStage::Contents { requested: false };
        Self {
            from,
            offer,
            stage,
            gone: false,
            since: now,
            checks: 0,
            failures: 0,
            paused_until: None,
        }
    }

    /// What the copy has yet to take, once it is known which chunks are missing. A second checkpoint follows the install, in the
    /// place of one of `replaced_bytes`.
    pub(crate) fn need(&self, replaced_bytes: u64) -> CopySize {
        let (contents, missing) = match &self.stage {
            FetchStage::Contents { .. } | FetchStage::ChunkSearch(_) => return CopySize::default(),
            FetchStage::Chunks { contents, lacking, requested, .. } => (
                contents,
                lacking.iter().chain(requested.values()).map(|it| u64::from(it.bytes)).sum(),
            ),
            FetchStage::Install(contents) => (contents, 0),
        };
        CopySize {
            disk: missing + contents.bytes().saturating_sub(replaced_bytes),
            memory: self.offer.memory.max(contents.bytes()),
        }
    }

    /// The bytes that the copy and its second checkpoint would take on an empty disk; 0 until its chunks are known.
    pub(crate) fn whole_bytes(&self) -> u64 {
        match &self.stage {
            FetchStage::Contents { .. } => 0,
            FetchStage::ChunkSearch(contents)
            | FetchStage::Chunks { contents, .. }
            | FetchStage::Install(contents) => 2 * contents.bytes() + contents.value_bytes(),
        }
    }

    /// The log index of the checkpoint.
    pub(crate) const fn index(&self) -> Index {
        self.offer.index
    }

    /// The source node.
    pub(crate) const fn from(&self) -> NodeId {
        self.from
    }

    /// Handles a received chunk or table of contents.
    pub(crate) fn on_part(&mut self, now: Time, id: ChunkId, plain: &bytes::Bytes) -> FetchedPart {
        let checks = core::mem::take(&mut self.checks);
        self.since = now;
        match &mut self.stage {
            FetchStage::Contents { .. } if id == self.offer.id => {
                let intact = base::checksum::content_id(plain) == id;
                let contents = Contents::decode(plain.clone()).ok().filter(|_| intact);
                let Some(contents) = contents.filter(|it| it.index == self.offer.index) else {
                    return FetchedPart::Nothing;
                };
                self.stage = FetchStage::ChunkSearch(contents.clone());
                FetchedPart::ChunkSearch(contents)
            }
            FetchStage::Chunks { .. } if id == self.offer.id => {
                if checks > 0 {
                    self.on_lost();
                }
                FetchedPart::Nothing
            }
            FetchStage::Chunks { requested, saving, .. } => match requested.remove(&id) {
                Some(chunk) if plain.len() == chunk.bytes as usize => {
                    *saving += 1;
                    FetchedPart::Save(chunk)
                }
                _ => FetchedPart::Nothing,
            },
            _ => FetchedPart::Nothing,
        }
    }

    /// Queues the chunks that were found missing or corrupt.
    pub(crate) fn on_lacking(&mut self, chunks: Vec<Chunk>) {
        let contents = match &self.stage {
            FetchStage::ChunkSearch(contents) | FetchStage::Install(contents) => contents.clone(),
            FetchStage::Contents { .. } | FetchStage::Chunks { .. } => return,
        };
        let lacking = chunks.into();
        let requested = BTreeMap::new();
        self.stage = FetchStage::Chunks { contents, lacking, requested, saving: 0 };
    }

    /// Queues chunks that could not be read back. They are requested after a pause, because the disk may keep failing.
    pub(crate) fn on_damaged(&mut self, now: Time, patience: Duration, chunks: Vec<Chunk>) {
        self.paused_until = Some(now + patience / 4 * (1 << self.failures));
        self.failures = (self.failures + 1).min(PAUSE_DOUBLINGS_MAX);
        self.on_lacking(chunks);
    }

    /// A chunk was saved, or failed verification.
    pub(crate) fn on_saved(&mut self, chunk: Chunk, good: bool) {
        if let FetchStage::Chunks { lacking, saving, .. } = &mut self.stage {
            *saving = saving.saturating_sub(1);
            if !good {
                lacking.push_back(chunk);
            }
        }
    }

    /// Aborts the fetch because the disk is full. Saved chunks stay for the next offer.
    pub(crate) const fn on_disk_full(&mut self) {
        self.gone = true;
        if let FetchStage::Chunks { saving, .. } = &mut self.stage {
            *saving = saving.saturating_sub(1);
        }
    }

    /// Queues the outstanding requests again, because they or their responses may be lost.
    pub(crate) fn on_lost(&mut self) {
        match &mut self.stage {
            FetchStage::Contents { requested } => *requested = false,
            FetchStage::Chunks { lacking, requested, .. } => {
                base::sometimes!(ChunkRequestedAgain);
                lacking.extend(core::mem::take(requested).into_values());
            }
            FetchStage::ChunkSearch(_) | FetchStage::Install(_) => {}
        }
    }

    /// The source is unreachable. Another node will offer its own checkpoint.
    pub(crate) const fn on_source_gone(&mut self) {
        self.gone = true;
    }

    /// The next step. Call this after every event.
    pub(crate) fn next(&mut self, now: Time, patience: Duration) -> Option<FetchStep> {
        self.paused_until.take_if(|until| *until <= now);
        if self.gone || self.paused_until.is_some() {
            return None;
        }
        if let Some(next) = self.next_of_stage() {
            self.since = now;
            self.checks = 0;
            return Some(next);
        }
        let due = self.deadline(patience).is_some_and(|due| due <= now);
        self.gone = due && self.checks == CHECKS_MAX;
        let checks = due && !self.gone;
        self.checks += u32::from(checks);
        checks.then(|| FetchStep::Request(Vec::from([self.offer.id])))
    }

    fn next_of_stage(&mut self) -> Option<FetchStep> {
        match &mut self.stage {
            FetchStage::Contents { requested: requested @ false } => {
                *requested = true;
                Some(FetchStep::Request(Vec::from([self.offer.id])))
            }
            FetchStage::Chunks { contents, lacking, requested, saving } => {
                if lacking.is_empty() && requested.is_empty() && *saving == 0 {
                    // `on_part` has refused any other list.
                    base::invariant!(I225, contents.index == self.offer.index);
                    let contents = contents.clone();
                    self.stage = FetchStage::Install(contents.clone());
                    return Some(FetchStep::Install(contents));
                }
                let in_flight = requested.len() + *saving;
                base::invariant!(I225, in_flight <= CHUNKS_IN_FLIGHT_MAX);
                let capacity = CHUNKS_IN_FLIGHT_MAX - in_flight;
                let next: Vec<Chunk> = lacking.drain(..capacity.min(lacking.len())).collect();
                requested.extend(next.iter().map(|chunk| (chunk.id, *chunk)));
                let ids: Vec<ChunkId> = next.into_iter().map(|chunk| chunk.id).collect();
                (!ids.is_empty()).then_some(FetchStep::Request(ids))
            }
            _ => None,
        }
    }

    /// When to end a pause, check for a loss or give up.
    pub(crate) fn deadline(&self, patience: Duration) -> Option<Time> {
        let waits = match &self.stage {
            FetchStage::Contents { .. } => true,
            FetchStage::Chunks { requested, .. } => !requested.is_empty(),
            FetchStage::ChunkSearch(_) | FetchStage::Install(_) => false,
        };
        let pauses = (2 << self.checks) - 1;
        let check = waits.then(|| self.since + patience / 2 * pauses);
        self.paused_until.or(check).filter(|_| !self.gone)
    }

    /// The source no longer has `id`. Late responses about ids that are not outstanding are ignored.
    pub(crate) fn on_gone(&mut self, id: ChunkId) {
        self.gone |= match &self.stage {
            FetchStage::Contents { .. } => id == self.offer.id,
            FetchStage::Chunks { requested, .. } => {
                requested.contains_key(&id) || id == self.offer.id && self.checks > 0
            }
            FetchStage::ChunkSearch(_) | FetchStage::Install(_) => false,
        };
    }

    /// Whether the fetch can be dropped, because it failed or `applied` has made it obsolete.
    pub(crate) fn is_over(&self, applied: Index) -> bool {
        (self.gone || self.offer.index <= applied) && !self.is_busy()
    }

    /// Whether one of its jobs is running, which prevents dropping it.
    pub(crate) const fn is_busy(&self) -> bool {
        match &self.stage {
            FetchStage::ChunkSearch(_) | FetchStage::Install(_) => true,
            FetchStage::Chunks { saving, .. } => *saving > 0,
            FetchStage::Contents { .. } => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Ballot, GroupId};
    use bytes::Bytes;

    const PATIENCE: Duration = Duration::from_secs(1);

    fn at(halves: u32) -> Time {
        Time::ZERO + PATIENCE / 2 * halves
    }

    /// A transfer that has requested both chunks of a checkpoint, and the contents of that.
    fn begun() -> (Fetch, Bytes, Vec<ChunkId>) {
        let chunk = |byte| Chunk { id: base::checksum::content_id(&[byte]), bytes: 1 };
        let chunks = Vec::from([1, 2].map(chunk));
        let group = GroupId(1);
        let index = Index(5);
        let ballot = Ballot::default();
        let ids = chunks.iter().map(|chunk| chunk.id).collect();
        let members = Bytes::new();
        let contents = Contents {
            group,
            index,
            ballot,
            log_time: 0,
            chunks,
            values: Vec::new(),
            service: 1,
            protocol: 1,
            members,
        };
        let offer = Offer { id: contents.id(), index, bytes: 2, memory: 0 };
        let mut fetch = Fetch::new(NodeId(1), offer, at(0));
        assert_eq!(fetch.next(at(0), PATIENCE), Some(FetchStep::Request(Vec::from([offer.id]))));
        let plain = contents.encode();
        assert_eq!(
            fetch.on_part(at(0), offer.id, &plain),
            FetchedPart::ChunkSearch(contents.clone())
        );
        fetch.on_lacking(contents.chunks);
        assert_eq!(fetch.next(at(0), PATIENCE), Some(FetchStep::Request(Vec::clone(&ids))));
        (fetch, plain, ids)
    }

    #[test]
    fn chunks_are_requested_again_when_a_later_probe_is_answered_first() {
        let (mut fetch, plain, ids) = begun();
        let id = fetch.offer.id;
        assert_eq!(fetch.on_part(at(0), id, &plain), FetchedPart::Nothing);
        assert_eq!(fetch.next(at(0), PATIENCE), None, "nobody has asked for these");
        assert_eq!(fetch.deadline(PATIENCE), Some(at(1)));
        assert_eq!(fetch.next(at(1), PATIENCE), Some(FetchStep::Request(Vec::from([id]))));
        assert_eq!(fetch.next(at(1), PATIENCE), None);
        assert_eq!(fetch.on_part(at(2), id, &plain), FetchedPart::Nothing);
        assert_eq!(fetch.next(at(2), PATIENCE), Some(FetchStep::Request(ids)));
    }

    #[test]
    fn a_chunk_that_is_late_is_not_requested_again() {
        let (mut fetch, plain, ids) = begun();
        assert!(fetch.next(at(1), PATIENCE).is_some());
        let chunk = Bytes::from_static(&[1]);
        assert!(matches!(fetch.on_part(at(2), ids[0], &chunk), FetchedPart::Save(_)));
        assert_eq!(fetch.on_part(at(2), fetch.offer.id, &plain), FetchedPart::Nothing);
        assert_eq!(fetch.next(at(2), PATIENCE), None);
    }

    #[test]
    fn requests_to_a_silent_peer_back_off_and_then_the_fetch_is_abandoned() {
        let (mut fetch, ..) = begun();
        let requested: Vec<u32> =
            (1..100).filter(|halves| fetch.next(at(*halves), PATIENCE).is_some()).collect();
        assert_eq!(requested, [1, 3, 7, 15, 31]);
        assert!(fetch.is_over(Index::ZERO));
    }
}
