//! Serves all calls except the hot ones, by connecting their HTTP/2 streams to tonic's routes or to the Watch
//! service.

use super::body::RequestBody;
use super::budget::ResponseBudget;
use super::count::WATCH;
use super::deadline;
use super::dispatcher::Dispatcher;
use super::leader;
use super::reply;
use super::trailers::{self, GRPC_MESSAGE};
use super::watch;
use crate::bounds::CONNECTION_RESPONSE_BYTES_MAX;
use api::etcd::error::{Code, Status};
use bytes::{Buf, Bytes};
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body::Body as _;
use node::event::RequestError;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use tokio::time::{Instant, sleep_until};
use tonic::body::Body;
use tonic::service::Routes;
use tower_service::Service;

/// Calls whose responses may be as large as a keyspace. tonic builds them in one piece, so their size is unknown in
/// advance and each reserves a fixed part of the connection's budget.
const LARGE: [&str; 3] =
    ["/etcdserverpb.KV/Range", "/etcdserverpb.KV/Txn", "/etcdserverpb.KV/DeleteRange"];
/// The path prefix of the KV service.
const KV: &str = "/etcdserverpb.KV/";
const LARGE_BYTES: usize = CONNECTION_RESPONSE_BYTES_MAX / 4;

/// Serves one call until it completes or is cancelled. Returns its gRPC code.
pub(super) async fn relay(
    mut routes: Routes,
    dispatcher: &Dispatcher,
    budget: &ResponseBudget,
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
) -> i32 {
    let deadline = match deadline::deadline(request.headers()) {
        Ok(deadline) => deadline,
        Err(why) => return refuse(respond, &why),
    };
    let wants_leader = leader::is_wanted(request.headers());
    let watches = request.uri().path() == WATCH;
    let large = LARGE.contains(&request.uri().path());
    // A watch begins without a leader, so that it misses nothing that is written once there is one.
    if wants_leader && !watches {
        tokio::select! {
            () = dispatcher.leader_known() => {}
            () = dispatcher.leader_lost(None) => return refuse(respond, &Status::NO_LEADER),
            _ = poll_fn(|context| respond.poll_reset(context)) => return Code::Canceled as i32,
            () = until(deadline.map(sleep_until)) => return refuse(respond, &deadline::exceeded()),
        }
    }
    // A write that has started must not be reported as having had no effect.
    let goes_on = request.uri().path().starts_with(KV);
    let mut cut_off = pin!(cut_off(dispatcher, wants_leader && !goes_on, watches));
    let answer = async {
        let permit = if large { budget.take(LARGE_BYTES).await } else { None };
        (answer(&mut routes, dispatcher, request.map(RequestBody)).await, permit)
    };
    let (response, _permit) = tokio::select! {
        answer = answer => answer,
        _ = poll_fn(|context| respond.poll_reset(context)) => return Code::Canceled as i32,
        () = until(deadline.map(sleep_until)) => return refuse(respond, &deadline::exceeded()),
        why = &mut cut_off => return refuse(respond, &why),
    };
    // tonic reports its errors in a trailers-only response.
    send(response, respond, large, cut_off).await.unwrap_or(Code::Canceled as i32)
}

/// Completes when a call must be aborted: it requires a leader and the leaderless timeout has passed, or it is a
/// watch and the server is stopping.
async fn cut_off(dispatcher: &Dispatcher, wants_leader: bool, watches: bool) -> Status {
    tokio::select! {
        () = dispatcher.leader_lost(watches.then(Instant::now)), if wants_leader => Status::NO_LEADER,
        () = dispatcher.closing(), if watches => RequestError::Stopped.into(),
        else => std::future::pending().await,
    }
}

async fn answer(
    routes: &mut Routes,
    dispatcher: &Dispatcher,
    request: Request<RequestBody>,
) -> Response<Body> {
    if request.uri().path() == WATCH {
        return watch::serve(dispatcher, request);
    }
    let path = request.uri().path().to_owned();
    let Ok(response) = routes.call(request).await;
    let headers = response.headers();
    let silent = headers.get(GRPC_MESSAGE).is_none_or(HeaderValue::is_empty);
    if silent && trailers::code(headers) == Code::Unimplemented as i32 {
        return trailers::refusal(&unknown(&path)).map(|()| Body::empty());
    }
    response
}

/// etcd's error for an unknown method.
fn unknown(path: &str) -> Status {
    let (service, method) = path.trim_start_matches('/').rsplit_once('/').unwrap_or((path, ""));
    let why = format!("unknown method {method} for service {service}");
    Status { code: Code::Unimplemented, text: why.into() }
}

fn refuse(mut respond: SendResponse<Bytes>, why: &Status) -> i32 {
    // The client may have disconnected.
    let _ = respond.send_response(trailers::refusal(why), true);
    why.code as i32
}

/// Sends a response with flow control until it ends or `cut_off` completes. A `large` response is also aborted if the
/// client stalls.
async fn send(
    response: Response<Body>,
    mut respond: SendResponse<Bytes>,
    large: bool,
    mut cut_off: Pin<&mut impl Future<Output = Status>>,
) -> Result<i32, h2::Error> {
    let (parts, mut body) = response.into_parts();
    let (ends, code) = (body.is_end_stream(), trailers::code(&parts.headers));
    let mut stream = respond.send_response(Response::from_parts(parts, ()), ends)?;
    if ends {
        return Ok(code);
    }
    loop {
        let frame = tokio::select! {
            frame = poll_fn(|context| Pin::new(&mut body).poll_frame(context)) => frame,
            reset = poll_fn(|context| stream.poll_reset(context)) => return Err(reset?.into()),
            why = &mut cut_off => {
                return stream.send_trailers(trailers::failed(&why)).map(|()| why.code as i32);
            }
        };
        let trailers = match frame.map(|frame| frame.map(http_body::Frame::into_data)) {
            Some(Ok(Ok(data))) if large => {
                reply::send(&mut stream, data).await?;
                continue;
            }
            Some(Ok(Ok(data))) => {
                send_data(&mut stream, data).await?;
                continue;
            }
            Some(Ok(Err(other))) => other.into_trailers().unwrap_or_default(),
            Some(Err(_)) => {
                stream.send_reset(Reason::INTERNAL_ERROR);
                return Ok(Code::Internal as i32);
            }
            None => HeaderMap::new(),
        };
        let code = trailers::code(&trailers);
        return stream.send_trailers(trailers).map(|()| code);
    }
}

async fn until(end: Option<impl Future<Output = ()>>) {
    match end {
        Some(end) => end.await,
        None => std::future::pending().await,
    }
}

async fn send_data(stream: &mut SendStream<Bytes>, mut data: Bytes) -> Result<(), h2::Error> {
    while data.has_remaining() {
        stream.reserve_capacity(data.len());
        let Some(capacity) = poll_fn(|context| stream.poll_capacity(context)).await else {
            return Err(Reason::CANCEL.into());
        };
        let capacity = capacity?.min(data.len());
        stream.send_data(data.split_to(capacity), false)?;
    }
    Ok(())
}
