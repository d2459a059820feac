//! Reads the state of a service.

use crate::request::StateQuery;
use crate::request::deferred::DeferredRead;
use crate::request::response::Response;
use alloc::boxed::Box;
use any_model::State;
use model::value::ValueNeeds;
use model::{BadRequest, Metered, Unavailable};

/// Reads the state of a shard. The error names large values that must be read first.
pub(crate) fn try_read(
    state: &State,
    query: &StateQuery,
) -> Result<Metered<Response>, Metered<ValueNeeds>> {
    let refuse = |why| Ok(Metered { value: Response::Error(why), work: 0 });
    match query {
        StateQuery::Export(query) => match query.run(state) {
            Ok(Metered { value, work }) => {
                Ok(Metered { value: Response::Exported(Box::new(value)), work })
            }
            Err(needs) => Err(Metered { value: needs, work: 0 }),
        },
        _ if !state.rebuild_state().phase.serves_reads() => refuse(Unavailable::Rebuilding.into()),
        StateQuery::Service(query) => match state.query(query) {
            Some(result) => result
                .map(|Metered { value, work }| Metered { value: Response::Service(value), work }),
            None => refuse(BadRequest::NoSuchKeyspace.into()),
        },
        _ => refuse(BadRequest::NoSuchKeyspace.into()),
    }
}

/// The same, with a response that waits for those values.
pub(crate) fn read(state: &State, query: &StateQuery) -> Metered<Response> {
    try_read(state, query).unwrap_or_else(|Metered { value: needs, work }| {
        let read = DeferredRead { state: state.clone(), query: query.clone(), needs };
        Metered { value: Response::Deferred(Box::new(read)), work }
    })
}
