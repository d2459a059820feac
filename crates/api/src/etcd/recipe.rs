//! Calls that take several steps. Locks and elections are made of requests that clients could send
//! themselves: a recipe says what to ask or to watch next, and whoever carries it out brings back
//! the answers.

use crate::etcd::error::{Code, Status};
use crate::etcd::kv::Ask;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::limits::REQUEST_BYTES_MAX;
use bytes::Bytes;
use kv::command::{
    Changes, KeyRange, KvError, Level, OpReply, Query, RangeQuery, Reply, RequestError, Sort,
    SortTarget, Txn, TxnOp,
};

/// How often the same is asked again of a keyspace that is changing its leader.
const TRIES_MAX: u32 = 5;

/// What a recipe wants next. What was watched before is watched no longer, unless it listens on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Next<T> {
    /// Ask this.
    Ask(Ask),
    /// Tell what happens to any of these from now on.
    Watch(Watch),
    /// Tell what happens next to what is watched.
    Listen,
    /// Say [`Outcome::Lost`] after a pause: nobody here can watch it.
    Pause,
    /// It is over.
    End(Result<T, Status>),
}

/// What a recipe watches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Watch {
    /// Changes of any of these.
    pub ranges: Vec<KeyRange>,
    /// The first revision whose changes count.
    pub from: Revision,
    /// Only deletions.
    pub no_put: bool,
}

/// What comes back.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The answer to what was asked.
    Reply(Reply),
    /// There is none, or what was to be watched is not.
    Error(RequestError),
    /// It happened to what is watched.
    Changes(Arc<[Changes]>),
    /// It is not known any more what happened since.
    Lost,
}

/// What was asked last, to be asked again if a leader got lost over it. Recipes ask only what may be
/// done twice.
#[derive(Debug, Default)]
pub(super) struct Asked {
    last: Option<Ask>,
    tries: u32,
}

impl Asked {
    pub(super) fn ask<T>(&mut self, ask: Ask) -> Next<T> {
        *self = Self { last: Some(ask.clone()), tries: 1 };
        Next::Ask(ask)
    }

    /// The same again, if that may help.
    pub(super) fn again<T>(&mut self, why: RequestError) -> Option<Next<T>> {
        let passes = matches!(
            why,
            RequestError::NoLeader
                | RequestError::RightsUnconfirmed
                | RequestError::LeaderChanged
                | RequestError::TimedOut
                | RequestError::OutcomeLost
        );
        let ask = self.last.clone().filter(|_| passes && self.tries < TRIES_MAX)?;
        self.tries += 1;
        Some(Next::Ask(ask))
    }
}

/// The keys of all who queue for a name: they lie below it.
pub(super) fn queue(name: &[u8]) -> KeyRange {
    let ending = |end: &[u8]| Bytes::from([name, end].concat());
    // No byte lies between the slash and what comes after it.
    KeyRange::Span { start: ending(b"/"), end: ending(b"0") }
}

/// Who came first, or last, among these.
pub(super) fn one_of(range: KeyRange, last: bool) -> RangeQuery {
    let sort = Sort { target: SortTarget::Create, descending: last };
    RangeQuery { limit: 1, sort: Some((SortTarget::Create, Some(sort))), ..RangeQuery::of(range) }
}

/// Reads at one moment. As a transaction it is refused where the queue is spread over
/// shards: none of them knows who was there first.
pub(super) fn read(queries: impl IntoIterator<Item = RangeQuery>) -> Ask {
    let success = queries.into_iter().map(TxnOp::Range).collect();
    let query = Query::Txn(Txn { compare: Vec::new(), success, failure: Vec::new() });
    Ask::Read { query, level: Level::Linearizable }
}

/// What the operations of a transaction answered, and whether its conditions held.
pub(super) fn replies(reply: Reply) -> Result<(bool, Vec<OpReply>), Status> {
    match reply.result.map_err(failed)? {
        OpReply::Txn(txn) => Ok((txn.succeeded, txn.replies)),
        _ => Err(Status::WRONG_ANSWER),
    }
}

/// A write must fit in a log entry.
pub(super) fn check_size(parts: &[&[u8]]) -> Result<(), Status> {
    let bytes: usize = parts.iter().map(|part| part.len()).sum();
    if bytes > REQUEST_BYTES_MAX { Err(plain(Status::TOO_LARGE)) } else { Ok(()) }
}

/// What the keyspace refuses, as these services say it.
pub(super) fn failed(why: KvError) -> Status {
    plain(why.into())
}

/// etcd's services of recipes call all that is refused inside them unknown; the text tells.
pub(super) fn plain(status: Status) -> Status {
    Status { code: Code::Unknown, ..status }
}

/// Why a call of these services has no answer: nodes that cannot answer say so as everywhere, so that
/// clients go on to others.
#[must_use]
pub fn refused(why: RequestError) -> Status {
    match why {
        RequestError::SeveralShards => Status::SCATTERED,
        why => why.into(),
    }
}
