//! Fetches a checkpoint from another node. The transfer is resumable: chunks left by any earlier attempt are not
//! requested again.
//!
//! A chunk may take a minute on a slow link, so it is requested again after a loss, not after a timeout. The
//! transport usually reports losses. To detect unreported ones, the contents are requested again after a while: they
//! are small, and are sent after the chunks requested earlier. A chunk that is still missing when they arrive was
//! lost.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use base::{ChunkId, Index, NodeId, Time};
use core::time::Duration;
use journal::checkpoint::{Chunk, Contents};

/// The limit on chunks that are being requested or saved at one time.
const CHUNKS_IN_HAND_MAX: usize = 8;

/// Checks for a loss while nothing arrives. The first one comes after half an election timeout, and
/// each pause is twice as long as the one before. After the last one, 31 election timeouts in all,
/// the transfer begins anew with the chunks that are here.
const CHECKS_MAX: u32 = 5;

/// A node offered a checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Offer {
    /// The content id of its table of contents.
    pub(crate) id: ChunkId,
    /// The log index that it covers.
    pub(crate) index: Index,
    /// The uncompressed size of all chunks.
    pub(crate) bytes: u64,
}

/// One checkpoint transfer in progress.
#[derive(Clone, Debug)]
pub(crate) struct Fetch {
    from: NodeId,
    offer: Offer,
    stage: Stage,
    /// The other node does not have it any more, or does not answer.
    gone: bool,
    /// When something arrived or was requested last.
    since: Time,
    /// How often the contents were requested again since then, to see whether something was lost.
    checks: u32,
}

#[derive(Clone, Debug)]
enum Stage {
    /// Requesting the table of contents.
    Contents { asked: bool },
    /// Looking up which chunks are already on disk.
    ChunkSearch(Contents),
    /// Chunks are fetched.
    Chunks {
        contents: Contents,
        lacking: VecDeque<Chunk>,
        asked: BTreeMap<ChunkId, Chunk>,
        saving: usize,
    },
    /// The state is built.
    Install(Contents),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Next {
    /// Request these chunks.
    Ask(Vec<ChunkId>),
    /// Everything is here: build the state.
    Install(Contents),
}

/// How to handle received data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Got {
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
        let stage = Stage::Contents { asked: false };
        Self { from, offer, stage, gone: false, since: now, checks: 0 }
    }

    /// The source node.
    pub(crate) const fn from(&self) -> NodeId {
        self.from
    }

    /// Handles a received chunk or table of contents.
    pub(crate) fn on_part(&mut self, now: Time, id: ChunkId, plain: &bytes::Bytes) -> Got {
        let checks = core::mem::take(&mut self.checks);
        self.since = now;
        match &mut self.stage {
            Stage::Contents { .. } if id == self.offer.id => {
                let honest = base::checksum::content_id(plain) == id;
                let contents = Contents::decode(plain.clone()).ok().filter(|_| honest);
                let Some(contents) = contents.filter(|it| it.index == self.offer.index) else {
                    return Got::Nothing;
                };
                self.stage = Stage::ChunkSearch(contents.clone());
                Got::ChunkSearch(contents)
            }
            Stage::Chunks { .. } if id == self.offer.id => {
                if checks > 0 {
                    self.on_lost();
                }
                Got::Nothing
            }
            Stage::Chunks { asked, saving, .. } => match asked.remove(&id) {
                Some(chunk) if plain.len() == chunk.bytes as usize => {
                    *saving += 1;
                    Got::Save(chunk)
                }
                _ => Got::Nothing,
            },
            _ => Got::Nothing,
        }
    }

    /// Queues the chunks that were found missing or corrupt.
    pub(crate) fn on_lacking(&mut self, chunks: Vec<Chunk>) {
        let contents = match &self.stage {
            Stage::ChunkSearch(contents) | Stage::Install(contents) => contents.clone(),
            Stage::Contents { .. } | Stage::Chunks { .. } => return,
        };
        let (lacking, asked) = (chunks.into(), BTreeMap::new());
        self.stage = Stage::Chunks { contents, lacking, asked, saving: 0 };
    }

    /// A chunk was saved, or failed verification.
    pub(crate) fn on_saved(&mut self, chunk: Chunk, good: bool) {
        if let Stage::Chunks { lacking, saving, .. } = &mut self.stage {
            *saving = saving.saturating_sub(1);
            if !good {
                lacking.push_back(chunk);
            }
        }
    }

    /// Aborts the fetch because the disk is full. Saved chunks stay for the next offer.
    pub(crate) const fn on_no_room(&mut self) {
        self.gone = true;
        if let Stage::Chunks { saving, .. } = &mut self.stage {
            *saving = saving.saturating_sub(1);
        }
    }

    /// Queues the outstanding requests again, because they or their responses may be lost.
    pub(crate) fn on_lost(&mut self) {
        match &mut self.stage {
            Stage::Contents { asked } => *asked = false,
            Stage::Chunks { lacking, asked, .. } => {
                base::sometimes!(ChunkAskedAgain);
                lacking.extend(core::mem::take(asked).into_values());
            }
            Stage::ChunkSearch(_) | Stage::Install(_) => {}
        }
    }

    /// The source is unreachable. Another node will offer its own checkpoint.
    pub(crate) const fn on_source_gone(&mut self) {
        self.gone = true;
    }

    /// The next step. Call this after every event.
    pub(crate) fn next(&mut self, now: Time, patience: Duration) -> Option<Next> {
        if self.gone {
            return None;
        }
        if let Some(next) = self.next_of_stage() {
            (self.since, self.checks) = (now, 0);
            return Some(next);
        }
        let due = self.deadline(patience).is_some_and(|due| due <= now);
        self.gone = due && self.checks == CHECKS_MAX;
        let checks = due && !self.gone;
        self.checks += u32::from(checks);
        checks.then(|| Next::Ask(Vec::from([self.offer.id])))
    }

    fn next_of_stage(&mut self) -> Option<Next> {
        match &mut self.stage {
            Stage::Contents { asked: asked @ false } => {
                *asked = true;
                Some(Next::Ask(Vec::from([self.offer.id])))
            }
            Stage::Chunks { contents, lacking, asked, saving } => {
                if lacking.is_empty() && asked.is_empty() && *saving == 0 {
                    let contents = contents.clone();
                    self.stage = Stage::Install(contents.clone());
                    return Some(Next::Install(contents));
                }
                let room = CHUNKS_IN_HAND_MAX.saturating_sub(asked.len() + *saving);
                let next: Vec<Chunk> = lacking.drain(..room.min(lacking.len())).collect();
                asked.extend(next.iter().map(|chunk| (chunk.id, *chunk)));
                let ids: Vec<ChunkId> = next.into_iter().map(|chunk| chunk.id).collect();
                (!ids.is_empty()).then_some(Next::Ask(ids))
            }
            _ => None,
        }
    }

    /// When to check for a loss or give up.
    pub(crate) fn deadline(&self, patience: Duration) -> Option<Time> {
        let waits = match &self.stage {
            Stage::Contents { .. } => true,
            Stage::Chunks { asked, .. } => !asked.is_empty(),
            Stage::ChunkSearch(_) | Stage::Install(_) => false,
        };
        let pauses = (2 << self.checks) - 1;
        (waits && !self.gone).then(|| self.since + patience / 2 * pauses)
    }

    /// The source no longer has `id`. Late responses about ids that are not outstanding are ignored.
    pub(crate) fn on_gone(&mut self, id: ChunkId) {
        self.gone |= match &self.stage {
            Stage::Contents { .. } => id == self.offer.id,
            Stage::Chunks { asked, .. } => {
                asked.contains_key(&id) || id == self.offer.id && self.checks > 0
            }
            Stage::ChunkSearch(_) | Stage::Install(_) => false,
        };
    }

    /// Whether the fetch can be dropped, because it failed or `applied` has made it obsolete.
    pub(crate) fn is_over(&self, applied: Index) -> bool {
        (self.gone || self.offer.index <= applied) && !self.is_busy()
    }

    /// Whether one of its jobs is running, which prevents dropping it.
    pub(crate) const fn is_busy(&self) -> bool {
        match &self.stage {
            Stage::ChunkSearch(_) | Stage::Install(_) => true,
            Stage::Chunks { saving, .. } => *saving > 0,
            Stage::Contents { .. } => false,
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
        let (group, index, ballot) = (GroupId(1), Index(5), Ballot::default());
        let ids = chunks.iter().map(|chunk| chunk.id).collect();
        let members = Bytes::new();
        let contents = Contents { group, index, ballot, clock: 0, chunks, protocol: 0, members };
        let offer = Offer { id: contents.id(), index, bytes: 2 };
        let mut fetch = Fetch::new(NodeId(1), offer, at(0));
        assert_eq!(fetch.next(at(0), PATIENCE), Some(Next::Ask(Vec::from([offer.id]))));
        let plain = contents.encode();
        assert_eq!(fetch.on_part(at(0), offer.id, &plain), Got::ChunkSearch(contents.clone()));
        fetch.on_lacking(contents.chunks);
        assert_eq!(fetch.next(at(0), PATIENCE), Some(Next::Ask(Vec::clone(&ids))));
        (fetch, plain, ids)
    }

    #[test]
    fn contents_that_arrive_behind_chunks_show_that_those_were_lost() {
        let (mut fetch, plain, ids) = begun();
        let id = fetch.offer.id;
        assert_eq!(fetch.on_part(at(0), id, &plain), Got::Nothing);
        assert_eq!(fetch.next(at(0), PATIENCE), None, "nobody has asked for these");
        assert_eq!(fetch.deadline(PATIENCE), Some(at(1)));
        assert_eq!(fetch.next(at(1), PATIENCE), Some(Next::Ask(Vec::from([id]))));
        assert_eq!(fetch.next(at(1), PATIENCE), None);
        assert_eq!(fetch.on_part(at(2), id, &plain), Got::Nothing);
        assert_eq!(fetch.next(at(2), PATIENCE), Some(Next::Ask(ids)));
    }

    #[test]
    fn a_chunk_that_is_late_is_not_requested_again() {
        let (mut fetch, plain, ids) = begun();
        assert!(fetch.next(at(1), PATIENCE).is_some());
        let chunk = Bytes::from_static(&[1]);
        assert!(matches!(fetch.on_part(at(2), ids[0], &chunk), Got::Save(_)));
        assert_eq!(fetch.on_part(at(2), fetch.offer.id, &plain), Got::Nothing);
        assert_eq!(fetch.next(at(2), PATIENCE), None);
    }

    #[test]
    fn who_never_answers_is_asked_more_and_more_rarely_and_then_given_up() {
        let (mut fetch, ..) = begun();
        let asked: Vec<u32> =
            (1..100).filter(|halves| fetch.next(at(*halves), PATIENCE).is_some()).collect();
        assert_eq!(asked, [1, 3, 7, 15, 31]);
        assert!(fetch.is_over(Index::ZERO));
    }
}
