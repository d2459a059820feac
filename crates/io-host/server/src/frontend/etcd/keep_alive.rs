//! The `LeaseKeepAlive` call. Like a watch stream, it is implemented as a response body and has no
//! task of its own.

use super::lease::{Renewed, renew};
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::bounds::CALL_BYTES;
use crate::frontend::grpc::body::MessageStream;
use crate::frontend::grpc::frame::{decoded, outgoing};
use crate::frontend::grpc::trailers;
use crate::transport::budget::share::Share;
use api::etcd::error::Status;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, Stream, StreamExt};
use ingress::gateway::ResponseBody;
use proto::etcdserverpb::LeaseKeepAliveRequest;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// The gRPC path of the call.
pub(crate) const PATH: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

/// Maximum message size. Keep-alive requests and responses are only a few bytes.
pub(crate) const MESSAGE_BYTES_MAX: usize = 1 << 10;

/// Maximum number of concurrent renewals per stream.
const RENEWALS_MAX: usize = 64;

/// Builds the response stream, whose messages are in request order. The stream ends when a renewal
/// fails, or when the client has closed its side and received all responses.
pub(crate) fn serve(
    dispatcher: Arc<Dispatcher>,
    call: Call,
    share: Arc<Share>,
    requests: MessageStream,
) -> http::Response<ResponseBody> {
    let requests = Some(requests);
    let renewals = Renewals::default();
    trailers::response(KeepAliveBody { dispatcher, call, share, requests, renewals })
}

struct KeepAliveBody {
    dispatcher: Arc<Dispatcher>,
    call: Call,
    share: Arc<Share>,
    /// The request stream, or `None` once reading has stopped.
    requests: Option<MessageStream>,
    renewals: Renewals,
}

impl KeepAliveBody {
    /// Returns true if another renewal may start. While the budget for calls is exhausted, leases
    /// are renewed one at a time, because ending the stream would let them expire.
    fn has_capacity(&self) -> bool {
        match self.renewals.ids.len() {
            0 => true,
            running => running < RENEWALS_MAX && !self.share.calls.account.is_full(),
        }
    }

    fn begin_renewals(&mut self, context: &mut Context<'_>) {
        while self.has_capacity()
            && let Some(requests) = &mut self.requests
            && let Poll::Ready(request) = requests.poll_message(context)
        {
            let Some(Ok(LeaseKeepAliveRequest { id })) = request.map(|it| it.and_then(decoded))
            else {
                self.requests = None;
                return;
            };
            let dispatcher = Arc::clone(&self.dispatcher);
            let call = self.call.clone();
            let mut charge = self.share.calls.nothing();
            charge.resize(CALL_BYTES);
            self.renewals.push(id, async move {
                let _charge = charge;
                renew(&dispatcher, &call, id).await
            });
        }
    }
}

impl Stream for KeepAliveBody {
    type Item = Result<Bytes, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.begin_renewals(context);
        let next = self.renewals.poll(context);
        if self.renewals.failure.is_some() {
            self.requests = None;
        }
        match next {
            Poll::Ready(Some(message)) => Poll::Ready(Some(Ok(message))),
            Poll::Ready(None) if self.requests.is_none() => {
                Poll::Ready(self.renewals.failure.take().map(Err))
            }
            _ => Poll::Pending,
        }
    }
}

/// The in-flight renewals of one stream.
#[derive(Default)]
struct Renewals {
    /// The renewals run concurrently, because each needs a round trip to confirm leadership.
    running: FuturesOrdered<BoxFuture<'static, Renewed>>,
    /// The lease IDs of `running`, in the same order.
    ids: VecDeque<i64>,
    /// The first failure. It ends the stream, so it is held back until the renewals of other leases
    /// have completed.
    failure: Option<Status>,
    failed_ids: Vec<i64>,
}

impl Renewals {
    fn push(&mut self, id: i64, renewal: impl Future<Output = Renewed> + Send + 'static) {
        self.ids.push_back(id);
        self.running.push_back(Box::pin(renewal));
    }

    /// Polls for the next response. Returns `None` if no renewals are pending, or only those of
    /// leases that have already failed.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        while let Poll::Ready(Some(renewed)) = self.running.poll_next_unpin(context) {
            let id = self.ids.pop_front();
            match renewed.and_then(|it| outgoing(&it)) {
                Ok(message) => return Poll::Ready(Some(message)),
                Err(why) => {
                    self.failure.get_or_insert(why);
                    self.failed_ids.extend(id);
                }
            }
        }
        // Do not wait for retries of a failed renewal. The Go client resends a renewal twice a
        // second until it gets a response, and only switches to another member when the stream
        // ends.
        let is_over = self.ids.iter().all(|id| self.failed_ids.contains(id));
        if is_over { Poll::Ready(None) } else { Poll::Pending }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};
    use std::task::Waker;

    /// Regression test: retried renewals kept the client on a slow member for a second timeout,
    /// during which its lease expired.
    #[test]
    fn failed_renewal_waits_for_other_leases_but_not_for_its_own_retries() {
        let mut context = Context::from_waker(Waker::noop());
        let (sender, response) = tokio::sync::oneshot::channel::<Renewed>();
        let mut renewals = Renewals::default();
        renewals.push(1, ready(Err(Status::NO_LEADER)));
        renewals.push(2, async { response.await.unwrap() });
        renewals.push(1, pending());
        assert_eq!(renewals.poll(&mut context), Poll::Pending);
        assert!(sender.send(Ok(Default::default())).is_ok());
        assert!(matches!(renewals.poll(&mut context), Poll::Ready(Some(_))));
        assert_eq!(renewals.poll(&mut context), Poll::Ready(None));
        assert_eq!(renewals.failure, Some(Status::NO_LEADER));
    }
}
