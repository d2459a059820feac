//! The job that runs an expensive read on a snapshot.

use super::outcome::Outcome;
use crate::request::admission::QueuedResponse;
use crate::request::forwarding::encode_response;
use crate::request::response::Response;
use crate::state::read::read_again;
use alloc::boxed::Box;

/// A deferred read, together with the snapshot that it runs on.
#[derive(Debug)]
pub(crate) struct SnapshotQuery {
    pub(crate) read: Box<QueuedResponse>,
    /// For a read on behalf of a peer, the maximum response size that the job should encode.
    pub(crate) encoded_bytes_max: Option<usize>,
}

impl SnapshotQuery {
    /// Runs the read. This also frees the snapshot, unless the read has to wait for large values.
    pub(super) fn finish(mut self) -> Outcome {
        base::sometimes!(ReadOnSnapshot);
        let QueuedResponse { served, response, .. } = &mut *self.read;
        read_again(response, None);
        if matches!(response, Response::Service(_))
            && self.encoded_bytes_max.is_some_and(|most| response.service_bytes() <= most)
        {
            base::sometimes!(RoutedReadOnSnapshot);
            *response = Response::Encoded(encode_response(served.as_ref(), response));
        }
        Outcome::Queried(self.read)
    }
}
