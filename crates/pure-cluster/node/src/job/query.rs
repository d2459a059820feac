//! The job that runs an expensive read on a snapshot.

use super::outcome::Outcome;
use crate::request::admission::QueuedResponse;
use crate::request::forwarding::encode_within;
use crate::request::response::Response;
use crate::request::transit::TransitBudget;
use crate::state::read::read_again;
use alloc::boxed::Box;

/// A deferred read, together with the snapshot that it runs on.
#[derive(Debug)]
pub(crate) struct SnapshotQuery {
    pub(crate) read: Box<QueuedResponse>,
    /// For a read on behalf of a peer, the memory in which the job encodes the response.
    pub(crate) encoding: Option<TransitBudget>,
}

impl SnapshotQuery {
    /// Runs the read. This also frees the snapshot, unless the read has to wait for large values.
    pub(super) fn finish(mut self) -> Outcome {
        base::sometimes!(ReadOnSnapshot);
        let QueuedResponse { served, response, .. } = &mut *self.read;
        read_again(response, None);
        if matches!(response, Response::Service(it) if !it.is_scan())
            && let Some(budget) = &self.encoding
        {
            base::sometimes!(RoutedReadOnSnapshot);
            *response = match encode_within(budget, served.as_ref(), response) {
                Ok(body) => Response::Encoded(body),
                Err(shortage) => Response::Error(shortage.into()),
            };
        }
        Outcome::Queried(self.read)
    }
}
