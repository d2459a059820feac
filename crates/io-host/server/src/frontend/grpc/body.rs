//! Splits the request body of a streaming call into messages.

use super::frame::MessageRules;
use crate::transport::budget::pool::Charge;
use api::etcd::error::Status;
use bytes::Bytes;
use futures_util::StreamExt;
use ingress::frame::Reassembler;
use ingress::http2::Inflow;
use std::task::{Context, Poll, ready};

/// The unread bytes that the fixed charge for a stream covers. A client that sends one small
/// message at a time therefore keeps its stream, however scarce memory is.
const COVERED_BYTES: usize = 1 << 10;

/// The request messages of one call.
#[derive(Debug)]
pub(crate) struct MessageStream {
    body: Inflow,
    rules: MessageRules,
    /// The rest of the last chunk, which is charged as part of `body`.
    unread: Bytes,
    reassembler: Reassembler,
    /// The charge for an incomplete message.
    charge: Charge,
}

/// Resizes the charge for a stream's unread data.
pub(crate) fn charge_unread(charge: &mut Charge, bytes: usize) -> Result<(), Status> {
    charge.try_resize(bytes.saturating_sub(COVERED_BYTES))
}

impl MessageStream {
    pub(crate) fn new(body: Inflow, rules: MessageRules, charge: Charge) -> Self {
        Self { body, rules, unread: Bytes::new(), reassembler: Reassembler::default(), charge }
    }

    /// Polls for the next message and decompresses it. The stream must be dropped after an error.
    pub(crate) fn poll_message(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Status>>> {
        loop {
            let whole = self.reassembler.take(&mut self.unread, self.rules.0);
            let whole = whole.map_err(|why| self.rules.status(why))?;
            charge_unread(&mut self.charge, self.reassembler.partial_bytes())?;
            if let Some(whole) = whole {
                // Copy the message, because a watch's key would keep the whole chunk alive.
                return Poll::Ready(Some(self.rules.message(Bytes::copy_from_slice(&whole))));
            }
            // An empty slice also keeps its chunk alive.
            self.unread = Bytes::new();
            match ready!(self.body.poll_next_unpin(context)) {
                Some(Ok(piece)) => self.unread = piece,
                Some(Err(why)) if Inflow::is_overflow(&why) => {
                    return Poll::Ready(Some(Err(Status::TOO_MANY_REQUESTS)));
                }
                Some(Err(_)) | None => return Poll::Ready(None),
            }
        }
    }
}
