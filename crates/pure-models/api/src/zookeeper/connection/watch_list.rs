//! Decodes the watches that a client sets again after reconnecting, in batches.

use crate::zookeeper::wire::Input;
use crate::zookeeper::wire::opcode::SET_WATCHES2;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use zookeeper::WatchKind::{Children, Data, Exists, Persistent, Recursive};
use zookeeper::{Code, Read, WatchKind};

/// The maximum number of watches per batch. A frame can hold 250,000 watches, each of which may
/// need an ACL check, so the node serves other clients between batches.
const PART_WATCHES_MAX: usize = 1024;

/// The remaining watches in a `setWatches` request.
#[derive(Debug)]
pub(super) struct WatchList {
    since: i64,
    /// The remaining count and encoded paths for each watch kind that has any left.
    lists: VecDeque<(WatchKind, i32, Input)>,
}

impl WatchList {
    /// Validates the entire request up front, so that a malformed request does not set any watches.
    pub(super) fn decode(input: &mut Input, opcode: i32) -> Result<Self, Code> {
        let since = input.long()?;
        let mut lists = VecDeque::new();
        let kinds = [Data, Exists, Children, Persistent, Recursive];
        for kind in kinds.into_iter().take(if opcode == SET_WATCHES2 { 5 } else { 3 }) {
            let count = input.int()?;
            let paths = Input(input.0.clone());
            (0..count).try_for_each(|_| input.buffer().map(drop))?;
            lists.extend((count > 0).then_some((kind, count, paths)));
        }
        Ok(Self { since, lists })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    pub(super) fn take_part(&mut self) -> Vec<Read> {
        let mut reads = Vec::new();
        while reads.len() < PART_WATCHES_MAX
            && let Some((kind, count, paths)) = self.lists.front_mut()
        {
            let kind = *kind;
            let since = self.since;
            reads.extend(paths.path().map(|path| Read::Watch { path, kind, since }));
            *count -= 1;
            if *count == 0 {
                self.lists.pop_front();
            }
        }
        reads
    }
}
