//! Fetches a checkpoint from another node.
//!
//! ```text
//! Contents ------> ChunkSearch ------> Chunks --------> Install
//! request the      find the chunks     request, verify  build the state,
//! list of chunks   already on disk     and save others  write the manifest
//! ```
//!
//! The transfer is resumable. Chunks are named by the hash of their contents, so any chunk left
//! over from an earlier attempt is not requested again.
//!
//! A chunk can take a minute to arrive over a slow link, so requests are retried after a loss
//! rather than after a timeout. The transport reports most losses. To detect the others, the fetch
//! sends a *probe* after a period of inactivity, by requesting the table of contents again. The
//! table is small and is sent after any chunks that were requested earlier, so a chunk that is
//! still missing when it arrives must have been lost.

use crate::peer::wire::Offer;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use base::limits::CHUNK_BYTES_TARGET;
use base::{ChunkId, Index, NodeId, Time};
use core::time::Duration;
use journal::checkpoint::{Chunk, Contents};
use placement::sizing::CopySize;

/// The maximum number of chunks that may be requested or being saved at the same time.
const CHUNKS_IN_FLIGHT_MAX: usize = 8;

/// The maximum number of probes to send while nothing arrives. The first is sent after half an
/// election timeout, and the delay doubles each time. After about 31 election timeouts in total,
/// the fetch is abandoned. The next attempt reuses the chunks that were saved.
const CHECKS_MAX: u32 = 5;

/// The number of times that the backoff doubles before refetching chunks that could not be read
/// back. It grows from a quarter of an election timeout to 32 election timeouts.
const PAUSE_DOUBLINGS_MAX: u32 = 7;

/// A checkpoint transfer in progress.
#[derive(Clone, Debug)]
pub(crate) struct Fetch {
    from: NodeId,
    offer: Offer,
    stage: FetchStage,
    /// True if the fetch has failed, for example because the source no longer has the checkpoint or
    /// is unresponsive.
    gone: bool,
    /// The time of the last request or response.
    since: Time,
    /// The number of probes sent since `since`.
    checks: u32,
    /// The number of times that saved chunks could not be read back.
    failures: u32,
    /// The end of the backoff after such a read failure. No requests are sent until then.
    paused_until: Option<Time>,
}

#[derive(Clone, Debug)]
enum FetchStage {
    /// Requesting the table of contents.
    Contents { requested: bool },
    /// Looking up which chunks are already on disk.
    ChunkSearch(Contents),
    /// Fetching chunks. At most [`CHUNKS_IN_FLIGHT_MAX`] are in `requested` and `saving` combined
    /// (I225).
    Chunks {
        contents: Contents,
        missing: VecDeque<Chunk>,
        requested: BTreeMap<ChunkId, Chunk>,
        saving: usize,
    },
    /// Building the state from the chunks.
    Install(Contents),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum FetchStep {
    /// Request these chunks.
    Request(Vec<ChunkId>),
    /// All chunks are on disk, so build the state.
    Install(Contents),
}

/// The action to take for received data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum FetchedPart {
    /// The table of contents arrived. Check which of its chunks are already on disk.
    ChunkSearch(Contents),
    /// A chunk arrived. Verify and save it.
    Save(Chunk),
    /// There is nothing to save, although some requests may need to be resent.
    Nothing,
}

impl Fetch {
    /// Creates a fetch, which starts by requesting the table of contents.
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

    /// Returns the disk space and memory that the fetch still needs, or zero until the missing
    /// chunks are known. This includes the second checkpoint that follows the install, which
    /// replaces an existing checkpoint of `replaced_bytes`.
    pub(crate) fn need(&self, replaced_bytes: u64) -> CopySize {
        let (contents, missing) = match &self.stage {
            FetchStage::Contents { .. } | FetchStage::ChunkSearch(_) => return CopySize::default(),
            FetchStage::Chunks { contents, missing, requested, .. } => (
                contents,
                missing.iter().chain(requested.values()).map(|it| u64::from(it.bytes)).sum(),
            ),
            FetchStage::Install(contents) => (contents, 0),
        };
        CopySize {
            disk: missing + contents.bytes().saturating_sub(replaced_bytes),
            memory: self.offer.memory.max(contents.bytes()),
        }
    }

    /// Returns the space that the copy and its second checkpoint would use on an empty disk, or 0
    /// until the table of contents has arrived.
    pub(crate) fn whole_bytes(&self) -> u64 {
        match &self.stage {
            FetchStage::Contents { .. } => 0,
            FetchStage::ChunkSearch(contents)
            | FetchStage::Chunks { contents, .. }
            | FetchStage::Install(contents) => 2 * contents.bytes() + contents.value_bytes(),
        }
    }

    /// Returns the memory that the chunks in flight may use, in bytes.
    pub(crate) fn buffer_bytes(&self) -> u64 {
        self.offer.bytes.min((CHUNKS_IN_FLIGHT_MAX * CHUNK_BYTES_TARGET) as u64)
    }

    /// Returns the log index of the checkpoint.
    pub(crate) const fn index(&self) -> Index {
        self.offer.index
    }

    /// Returns the node that serves the checkpoint.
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

    /// Queues the chunks that were found to be missing or damaged.
    pub(crate) fn on_missing(&mut self, chunks: Vec<Chunk>) {
        let contents = match &self.stage {
            FetchStage::ChunkSearch(contents) | FetchStage::Install(contents) => contents.clone(),
            FetchStage::Contents { .. } | FetchStage::Chunks { .. } => return,
        };
        let missing = chunks.into();
        let requested = BTreeMap::new();
        self.stage = FetchStage::Chunks { contents, missing, requested, saving: 0 };
    }

    /// Queues chunks that could not be read back after saving. They are requested after a backoff,
    /// because the disk may keep failing.
    pub(crate) fn on_damaged(&mut self, now: Time, timeout: Duration, chunks: Vec<Chunk>) {
        self.paused_until = Some(now + timeout / 4 * (1 << self.failures));
        self.failures = (self.failures + 1).min(PAUSE_DOUBLINGS_MAX);
        self.on_missing(chunks);
    }

    /// Records that a chunk was saved, or queues it again if it failed verification.
    pub(crate) fn on_saved(&mut self, chunk: Chunk, good: bool) {
        if let FetchStage::Chunks { missing, saving, .. } = &mut self.stage {
            *saving = saving.saturating_sub(1);
            if !good {
                missing.push_back(chunk);
            }
        }
    }

    /// Aborts the fetch because the disk is full. The saved chunks are kept for the next attempt.
    pub(crate) const fn on_disk_full(&mut self) {
        self.gone = true;
        if let FetchStage::Chunks { saving, .. } = &mut self.stage {
            *saving = saving.saturating_sub(1);
        }
    }

    /// Requeues the outstanding requests, because they or their responses may have been lost.
    pub(crate) fn on_lost(&mut self) {
        match &mut self.stage {
            FetchStage::Contents { requested } => *requested = false,
            FetchStage::Chunks { missing, requested, .. } => {
                base::sometimes!(ChunkRequestedAgain);
                missing.extend(core::mem::take(requested).into_values());
            }
            FetchStage::ChunkSearch(_) | FetchStage::Install(_) => {}
        }
    }

    /// Aborts the fetch because the source is unreachable. Another node will offer its own
    /// checkpoint.
    pub(crate) const fn on_source_gone(&mut self) {
        self.gone = true;
    }

    /// Returns the next step, if any. Must be called after every event.
    pub(crate) fn next(&mut self, now: Time, timeout: Duration) -> Option<FetchStep> {
        self.paused_until.take_if(|until| *until <= now);
        if self.gone || self.paused_until.is_some() {
            return None;
        }
        if let Some(next) = self.next_of_stage() {
            self.since = now;
            self.checks = 0;
            return Some(next);
        }
        let due = self.deadline(timeout).is_some_and(|due| due <= now);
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
            FetchStage::Chunks { contents, missing, requested, saving } => {
                if missing.is_empty() && requested.is_empty() && *saving == 0 {
                    // `on_part` rejects a table of contents with any other index.
                    base::invariant!(I225, contents.index == self.offer.index);
                    let contents = contents.clone();
                    self.stage = FetchStage::Install(contents.clone());
                    return Some(FetchStep::Install(contents));
                }
                let in_flight = requested.len() + *saving;
                base::invariant!(I225, in_flight <= CHUNKS_IN_FLIGHT_MAX);
                let capacity = CHUNKS_IN_FLIGHT_MAX - in_flight;
                let next: Vec<Chunk> = missing.drain(..capacity.min(missing.len())).collect();
                requested.extend(next.iter().map(|chunk| (chunk.id, *chunk)));
                let ids: Vec<ChunkId> = next.into_iter().map(|chunk| chunk.id).collect();
                (!ids.is_empty()).then_some(FetchStep::Request(ids))
            }
            _ => None,
        }
    }

    /// Returns the time at which to end the backoff, send a probe or give up.
    pub(crate) fn deadline(&self, timeout: Duration) -> Option<Time> {
        let waits = match &self.stage {
            FetchStage::Contents { .. } => true,
            FetchStage::Chunks { requested, .. } => !requested.is_empty(),
            FetchStage::ChunkSearch(_) | FetchStage::Install(_) => false,
        };
        let pauses = (2 << self.checks) - 1;
        let check = waits.then(|| self.since + timeout / 2 * pauses);
        self.paused_until.or(check).filter(|_| !self.gone)
    }

    /// Aborts the fetch because the source no longer has `id`. Late responses for IDs that are not
    /// outstanding are ignored.
    pub(crate) fn on_gone(&mut self, id: ChunkId) {
        self.gone |= match &self.stage {
            FetchStage::Contents { .. } => id == self.offer.id,
            FetchStage::Chunks { requested, .. } => {
                requested.contains_key(&id) || id == self.offer.id && self.checks > 0
            }
            FetchStage::ChunkSearch(_) | FetchStage::Install(_) => false,
        };
    }

    /// Returns true if the fetch can be dropped, because it has failed or the replica has already
    /// applied its index.
    pub(crate) fn is_over(&self, applied: Index) -> bool {
        (self.gone || self.offer.index <= applied) && !self.is_busy()
    }

    /// Returns true if one of the fetch's jobs is running, in which case the fetch must not be
    /// dropped.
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

    const TIMEOUT: Duration = Duration::from_secs(1);

    fn at(halves: u32) -> Time {
        Time::ZERO + TIMEOUT / 2 * halves
    }

    /// Returns a fetch that has requested both chunks of a checkpoint, along with the encoded table
    /// of contents and the chunk IDs.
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
        assert_eq!(fetch.next(at(0), TIMEOUT), Some(FetchStep::Request(Vec::from([offer.id]))));
        let plain = contents.encode();
        assert_eq!(
            fetch.on_part(at(0), offer.id, &plain),
            FetchedPart::ChunkSearch(contents.clone())
        );
        fetch.on_missing(contents.chunks);
        assert_eq!(fetch.next(at(0), TIMEOUT), Some(FetchStep::Request(Vec::clone(&ids))));
        (fetch, plain, ids)
    }

    #[test]
    fn chunks_are_requested_again_when_a_later_probe_is_answered_first() {
        let (mut fetch, plain, ids) = begun();
        let id = fetch.offer.id;
        assert_eq!(fetch.on_part(at(0), id, &plain), FetchedPart::Nothing);
        assert_eq!(fetch.next(at(0), TIMEOUT), None, "no probe was outstanding");
        assert_eq!(fetch.deadline(TIMEOUT), Some(at(1)));
        assert_eq!(fetch.next(at(1), TIMEOUT), Some(FetchStep::Request(Vec::from([id]))));
        assert_eq!(fetch.next(at(1), TIMEOUT), None);
        assert_eq!(fetch.on_part(at(2), id, &plain), FetchedPart::Nothing);
        assert_eq!(fetch.next(at(2), TIMEOUT), Some(FetchStep::Request(ids)));
    }

    #[test]
    fn a_chunk_that_is_late_is_not_requested_again() {
        let (mut fetch, plain, ids) = begun();
        assert!(fetch.next(at(1), TIMEOUT).is_some());
        let chunk = Bytes::from_static(&[1]);
        assert!(matches!(fetch.on_part(at(2), ids[0], &chunk), FetchedPart::Save(_)));
        assert_eq!(fetch.on_part(at(2), fetch.offer.id, &plain), FetchedPart::Nothing);
        assert_eq!(fetch.next(at(2), TIMEOUT), None);
    }

    #[test]
    fn requests_to_an_unresponsive_peer_back_off_and_then_the_fetch_is_abandoned() {
        let (mut fetch, ..) = begun();
        let requested: Vec<u32> =
            (1..100).filter(|halves| fetch.next(at(*halves), TIMEOUT).is_some()).collect();
        assert_eq!(requested, [1, 3, 7, 15, 31]);
        assert!(fetch.is_over(Index::ZERO));
    }
}
