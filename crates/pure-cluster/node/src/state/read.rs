//! Runs read queries on a shard's state, and defers those that cannot finish in the event loop.

use crate::request::StateQuery;
use crate::request::deferred::{DeferredRead, Requester};
use crate::request::response::Response;
use alloc::boxed::Box;
use any_model::State;
use model::value::ValueNeeds;
use model::{BadRequest, Metered, Unavailable, Unfinished};

/// Runs a query on a shard's state. Exports ignore `work_max`, because their pages are bounded and
/// writes are waiting for them.
fn try_read(
    state: &State,
    query: &StateQuery,
    work_max: Option<u64>,
) -> Metered<Result<Response, Unfinished>> {
    let reject = |why| Metered { value: Ok(Response::Error(why)), work: 0 };
    match query {
        StateQuery::Export(query) => match query.run(state) {
            Ok(Metered { value, work }) => {
                Metered { value: Ok(Response::Exported(Box::new(value))), work }
            }
            Err(needs) => Metered { value: Err(Unfinished::Values(needs)), work: 0 },
        },
        _ if !state.rebuild_state().phase.serves_reads() => reject(Unavailable::Rebuilding.into()),
        StateQuery::Service(query) => match state.query(query, work_max) {
            Some(Metered { value, work }) => Metered { value: value.map(Response::Service), work },
            None => reject(BadRequest::NoSuchKeyspace.into()),
        },
        _ => reject(BadRequest::NoSuchKeyspace.into()),
    }
}

/// Makes the first attempt at a read. Returns a deferred response if the read needs large values
/// from disk or exceeds `work_max`.
pub(crate) fn read(state: &State, query: &StateQuery, work_max: Option<u64>) -> Metered<Response> {
    let Metered { value, work } = try_read(state, query, work_max);
    let value = value.unwrap_or_else(|why| {
        let mut read = DeferredRead {
            query: query.clone(),
            requester: Requester::default(),
            state: matches!(why, Unfinished::Values(_)).then(|| state.clone_for_reads()),
            needs: ValueNeeds::NONE,
            is_expensive: false,
        };
        defer(&mut read, why);
        Response::Deferred(Box::new(read))
    });
    Metered { value, work }
}

/// Retries a deferred read on its snapshot, and replaces `response` with the result if the read
/// finishes. Returns the amount of work done.
pub(crate) fn read_again(response: &mut Response, work_max: Option<u64>) -> u64 {
    let Response::Deferred(read) = response else { return 0 };
    let Some(state) = &read.state else { return 0 };
    let Metered { value, work } = try_read(state, &read.query, work_max);
    match value {
        Ok(finished) => *response = finished,
        Err(why) => defer(read, why),
    }
    work
}

fn defer(read: &mut DeferredRead, why: Unfinished) {
    match why {
        Unfinished::Values(needs) => read.needs = needs,
        Unfinished::Interrupted => read.is_expensive = true,
    }
}
