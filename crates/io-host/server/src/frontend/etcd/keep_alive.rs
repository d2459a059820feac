//! The call `LeaseKeepAlive`. Like a watch stream it is a response body, and has no task of its own.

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
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// The path of the call.
pub(crate) const PATH: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

/// Its messages are a few bytes each way, so larger ones are refused.
pub(crate) const MESSAGE_BYTES_MAX: usize = 1 << 10;

/// Renewals of one stream that are under way at once.
const RENEWALS_MAX: usize = 64;

/// Builds the response. Its messages are in request order. It ends when the client has ended its side and received all
/// of them, or when a renewal fails.
pub(crate) fn serve(
    dispatcher: Arc<Dispatcher>,
    call: Call,
    share: Arc<Share>,
    requests: MessageStream,
) -> http::Response<ResponseBody> {
    let requests = Some(requests);
    let renewals = FuturesOrdered::new();
    trailers::response(KeepAliveBody { dispatcher, call, share, requests, renewals, failure: None })
}

struct KeepAliveBody {
    dispatcher: Arc<Dispatcher>,
    call: Call,
    share: Arc<Share>,
    /// `None` once no more are read.
    requests: Option<MessageStream>,
    /// They run concurrently, because each needs a round to confirm leadership.
    renewals: FuturesOrdered<BoxFuture<'static, Renewed>>,
    /// It ends the stream, so the renewals that have already started are answered first.
    failure: Option<Status>,
}

impl KeepAliveBody {
    fn begin_renewals(&mut self, context: &mut Context<'_>) {
        while self.renewals.len() < RENEWALS_MAX
            && let Some(requests) = &self.requests
            && let Poll::Ready(request) = requests.poll_message(context)
        {
            let Some(Ok(LeaseKeepAliveRequest { id })) = request.map(|it| it.and_then(decoded))
            else {
                self.requests = None;
                return;
            };
            let dispatcher = Arc::clone(&self.dispatcher);
            let call = self.call.clone();
            let charge = self.share.calls.try_charge(CALL_BYTES);
            self.renewals.push_back(Box::pin(async move {
                let _charge = charge?;
                renew(&dispatcher, &call, id).await
            }));
        }
    }
}

impl Stream for KeepAliveBody {
    type Item = Result<Bytes, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.begin_renewals(context);
        loop {
            let encode = |it: Renewed| outgoing(&it?);
            match ready!(self.renewals.poll_next_unpin(context)).map(encode) {
                Some(Ok(message)) => return Poll::Ready(Some(Ok(message))),
                Some(Err(why)) => {
                    self.requests = None;
                    self.failure.get_or_insert(why);
                }
                None if self.requests.is_some() => return Poll::Pending,
                None => return Poll::Ready(self.failure.take().map(Err)),
            }
        }
    }
}
