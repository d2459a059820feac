//! The call `LeaseKeepAlive`. Like a watch stream it is a response body and bypasses tonic, whose buffers cost more than a renewal.

use super::lease::{Renewed, renew};
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::config::bounds::CALL_BYTES;
use crate::frontend::grpc::body::MessageStream;
use crate::frontend::grpc::frame::{decoded, outgoing};
use crate::frontend::grpc::trailers;
use crate::transport::budget::share::Share;
use api::etcd::error::Status;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use http::HeaderMap;
use http_body::{Body as HttpBody, Frame};
use proto::etcdserverpb::LeaseKeepAliveRequest;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::body::Body;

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
) -> http::Response<Body> {
    let requests = Some(requests);
    let renewals = FuturesOrdered::new();
    let body = KeepAliveBody { dispatcher, call, share, requests, renewals, failure: None };
    trailers::head().map(|()| Body::new(body))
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

    fn trailers(&self) -> HeaderMap {
        self.failure.as_ref().map_or_else(trailers::ok, trailers::failed)
    }
}

impl HttpBody for KeepAliveBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.begin_renewals(context);
        loop {
            let encode = |it: Renewed| outgoing(&it?);
            match ready!(self.renewals.poll_next_unpin(context)).map(encode) {
                Some(Ok(message)) => return Poll::Ready(Some(Ok(Frame::data(message)))),
                Some(Err(why)) => {
                    self.requests = None;
                    self.failure.get_or_insert(why);
                }
                None if self.requests.is_some() => return Poll::Pending,
                None => return Poll::Ready(Some(Ok(Frame::trailers(self.trailers())))),
            }
        }
    }
}
