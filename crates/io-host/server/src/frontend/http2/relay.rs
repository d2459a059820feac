//! Connects HTTP/2 streams to their handlers, for plain HTTP requests and for all gRPC calls except
//! the hot ones. Every message is read and charged here, so handlers never buffer data outside a
//! budget.

use super::response::take_in_time;
use super::routes;
use super::unary::MessageReader;
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::probe::Probe;
use crate::bounds::{CALL_BYTES, KEEP_ALIVE_STREAM_BYTES, STREAM_BYTES, TRANSFER_TIMEOUT};
use crate::frontend::converters::Converters;
use crate::frontend::etcd::kv;
use crate::frontend::etcd::{keep_alive, watch};
use crate::frontend::grpc::body::{MessageStream, charge_unread};
use crate::frontend::grpc::deadline;
use crate::frontend::grpc::frame::MessageRules;
use crate::frontend::grpc::leader;
use crate::frontend::grpc::lists;
use crate::frontend::grpc::trailers;
use crate::transport::budget::pool::Charge;
use crate::transport::budget::share::Share;
use crate::transport::http2::send::{self, SendTimeout};
use api::etcd::error::{Code, Status};
use base::KeyspaceId;
use bytes::Bytes;
use futures_util::future::{BoxFuture, OptionFuture};
use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use http::request::Parts;
use http::{Request, Response};
use http_body::{Body as _, Frame};
use ingress::budget::guarded;
use ingress::gateway::{ResponseBody, whole};
use ingress::http2::{Inflow, Valve};
use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use tokio::time::{Instant, timeout};

/// Unary calls whose responses are large or grow with the data.
const LARGE: [&str; 7] = [
    "/etcdserverpb.Lease/LeaseTimeToLive",
    "/etcdserverpb.Lease/LeaseLeases",
    "/etcdserverpb.Auth/RoleGet",
    "/v3electionpb.Election/Leader",
    "/trimaranpb.Keyspaces/List",
    "/trimaranpb.Events/Recent",
    "/metrics",
];

/// Unary calls that can block on other clients.
const WAITING: [&str; 2] = ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"];

/// The services whose state is in the metadata group, regardless of the call's keyspace.
const METADATA_SERVICES: [&str; 4] = [
    "/etcdserverpb.Auth/",
    "/etcdserverpb.Cluster/",
    "/trimaranpb.Keyspaces/",
    "/trimaranpb.Upgrades/",
];

/// The memory overhead of a header, in addition to its name and value.
const HEADER_BYTES: usize = 96;

/// A service's response future, passed by reference. A future that is passed by value takes up
/// space in every future that it passes through, and every call would have to copy all of that.
type Responding<'a> = Pin<&'a mut (dyn Future<Output = Response<ResponseBody>> + Send + 'a)>;

/// The state needed to serve one gRPC call or plain HTTP request.
pub(super) struct Relay {
    pub(super) dispatcher: Arc<Dispatcher>,
    pub(super) converters: Arc<Converters>,
    pub(super) share: Arc<Share>,
    pub(super) respond: SendResponse<Bytes>,
}

/// Determines how a call's response is charged and sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Shape {
    /// Small messages, which are covered by the call's charge until they are charged themselves.
    Small,
    /// A single message, which holds a large-response slot until its size is known.
    Large,
    /// Any number of messages of any size.
    Stream,
}

/// The properties of a plain HTTP request that determine how it is charged and served.
#[derive(Clone, Copy, Debug)]
pub(super) struct HttpRequest {
    shape: Shape,
    head_bytes: usize,
    /// True for a `HEAD` request. Clients reset the stream if the response to one has a body.
    is_head: bool,
}

impl HttpRequest {
    pub(super) fn of(parts: &Parts) -> Self {
        let path = parts.uri.path();
        let shape = if ingress::gateway::has_path(path.strip_prefix("/ui/api").unwrap_or(path)) {
            Shape::Stream
        } else {
            shape(path, "unary")
        };
        Self { shape, head_bytes: head_bytes(parts), is_head: parts.method == http::Method::HEAD }
    }
}

impl Relay {
    /// Serves a gRPC call until it completes or is cancelled, and returns its status code. `kind`
    /// is the method type, or `None` for an unknown method.
    pub(super) async fn call(
        mut self,
        call: Call,
        kind: Option<&str>,
        request: Request<RecvStream>,
        valve: Valve,
    ) -> i32 {
        let outcome = self.read_and_serve(call, kind, request, valve).await;
        outcome.unwrap_or_else(|why| {
            // The client may have disconnected.
            let _ = self.respond.send_response(trailers::rejection(&why), true);
            why.code as i32
        })
    }

    /// Sends the response to a plain HTTP request. If `may_wait` is true, the request is charged as
    /// a stream.
    pub(super) async fn http(
        mut self,
        request: HttpRequest,
        may_wait: bool,
        mut response: BoxFuture<'static, Response<ResponseBody>>,
    ) {
        if request.is_head {
            response = Box::pin(async { response.await.map(|_| whole(Bytes::new())) });
        }
        let outcome = async {
            let _charge = charge(&self.share, may_wait, request.head_bytes)?;
            self.respond(response.as_mut(), request.shape, None, pin!(pending())).await
        };
        if let Err(why) = outcome.await {
            let rejection = trailers::not_grpc(http::StatusCode::TOO_MANY_REQUESTS, &why);
            let _ = self.respond.send_response(rejection, true);
        }
    }

    /// Reads the request and serves the call. If this returns an error, the caller must send it to
    /// the client.
    async fn read_and_serve(
        &mut self,
        call: Call,
        kind: Option<&str>,
        request: Request<RecvStream>,
        valve: Valve,
    ) -> Result<i32, Status> {
        let (parts, body) = request.into_parts();
        let path = parts.uri.path();
        let deadline = deadline::deadline(&parts.headers)?;
        let kind = kind.ok_or_else(|| unknown(path))?;
        let mut rules = MessageRules::of(&parts.headers, self.share.message_bytes_max)?;
        if path == keep_alive::PATH {
            rules.0.bytes_max = keep_alive::MESSAGE_BYTES_MAX;
        }
        let shape = shape(path, kind);
        let is_stream = kind != "unary" || WAITING.contains(&path);
        let (_charge, input) = match path {
            // Leases must not expire because watches or calls have exhausted their budgets.
            keep_alive::PATH => {
                let leases = &self.share.leases;
                (leases.try_charge(KEEP_ALIVE_STREAM_BYTES + head_bytes(&parts))?, leases)
            }
            _ => {
                let input = match (path, is_stream) {
                    (watch::PATH, _) => &self.share.events,
                    (_, true) => &self.share.streams,
                    (_, false) => &self.share.calls,
                };
                (charge(&self.share, is_stream, head_bytes(&parts))?, input)
            }
        };
        let mut input = input.nothing();
        let call = match path {
            watch::PATH => call.in_shard(&parts.headers)?,
            kv::COMPACT_PATH => call.numbered(&parts.headers)?,
            _ => call,
        };
        // Do not pass the deadline on for streams. They do not time out, and a lock must be able to
        // leave its queue even after the deadline.
        let call = call.until(deadline.filter(|_| !is_stream));
        let demands = CallRequirements::of(&parts, call.keyspace, is_stream, deadline);
        let dispatcher = Arc::clone(&self.dispatcher);
        if kind == "bidi_stream" {
            let inflow = Inflow::new(body, valve);
            let requests = MessageStream::new(inflow.clone(), rules, input.pool().nothing());
            let share = Arc::clone(&self.share);
            let converters = Arc::clone(&self.converters);
            let response = pin!(async {
                // Watch and keep-alive are the only calls that stream their requests.
                match demands.watches {
                    true => watch::serve(&dispatcher, converters, call, &share, requests),
                    false => keep_alive::serve(dispatcher, call, share, requests),
                }
            });
            let served = pin!(self.serve(response, shape, demands));
            let charge = |bytes| charge_unread(&mut input, bytes).is_ok();
            return inflow.fill_during(served, charge).await;
        }
        let reader = MessageReader::new(body, rules, 0);
        let Some(message) = reader.read(&mut input, &self.share, deadline).await else {
            return Ok(Code::Canceled as i32);
        };
        if let (Err(why), Some(from)) = (&message, call.address()) {
            dispatcher.gate.audit_unauthenticated(path, from, why);
        }
        let message = message?;
        lists::check(path, &message)?;
        self.serve(pin!(routes::serve(&dispatcher, &call, path, message)), shape, demands).await
    }

    /// Waits for a leader if the call requires one, and then sends `response`.
    async fn serve(
        &mut self,
        response: Responding<'_>,
        shape: Shape,
        CallRequirements { deadline, needs_leader_of, watches, is_endless, survives_leader_loss }: CallRequirements,
    ) -> Result<i32, Status> {
        let dispatcher = Arc::clone(&self.dispatcher);
        // Start a watch even without a leader, so that it does not miss writes made right after the
        // election.
        if let Some(keyspace) = needs_leader_of.filter(|_| !watches) {
            tokio::select! {
                known = leader::wait(&dispatcher, keyspace, deadline) => known?,
                _ = poll_fn(|context| self.respond.poll_reset(context)) => return Ok(Code::Canceled as i32),
            }
        }
        let needs_leader_of = needs_leader_of.filter(|_| !survives_leader_loss);
        let cut_off = pin!(cut_off(&dispatcher, needs_leader_of, shape, watches, is_endless));
        self.respond(response, shape, deadline, cut_off).await
    }

    /// Sends the response with flow control until it ends or `cut_off` completes.
    async fn respond(
        &mut self,
        response: Responding<'_>,
        mut shape: Shape,
        deadline: Option<Instant>,
        mut cut_off: Pin<&mut (dyn Future<Output = Status> + Send + '_)>,
    ) -> Result<i32, Status> {
        let share = &*self.share;
        let response = async {
            let slot = match shape {
                Shape::Large => Some(take_in_time(&share.large, 1, deadline).await?),
                Shape::Small | Shape::Stream => None,
            };
            Ok::<_, Status>((response.await, slot))
        };
        let (response, mut slot) = tokio::select! {
            biased;
            // The lane also enforces the call's deadline, and may detect the expiry first.
            response = response => {
                let response = response?;
                if deadline::has_passed(deadline) {
                    return Err(deadline::exceeded());
                }
                response
            }
            _ = poll_fn(|context| self.respond.poll_reset(context)) => return Ok(Code::Canceled as i32),
            () = deadline::until(deadline) => return Err(deadline::exceeded()),
            why = &mut cut_off => return Err(why),
        };
        let send_timeout =
            if shape == Shape::Stream { SendTimeout::UntilScarce } else { SendTimeout::Limited };
        let sent = async {
            // A handler error is sent as a trailers-only response.
            let (parts, mut body) = response.into_parts();
            let ends = body.is_end_stream();
            let code = trailers::code(&parts.headers);
            let mut stream = self.respond.send_response(Response::from_parts(parts, ()), ends)?;
            if ends {
                return Ok(code);
            }
            loop {
                let frame = tokio::select! {
                    frame = next_frame(&mut body, share, shape) => frame,
                    reset = poll_fn(|context| stream.poll_reset(context)) => return Err(reset?.into()),
                    why = &mut cut_off => {
                        return stream.send_trailers(trailers::failed(&why)).map(|()| why.code as i32);
                    }
                };
                match frame.map(|frame| frame.map(Frame::into_data)) {
                    Some(Ok(Ok(data))) => {
                        // A large message is always the last one, so its slot can be released.
                        if slot.take().is_some() {
                            shape = Shape::Small;
                        }
                        send::send(&mut stream, data, share, send_timeout).await?;
                    }
                    Some(Ok(Err(other))) => {
                        let trailers = other.into_trailers().unwrap_or_default();
                        let code = trailers::code(&trailers);
                        return stream.send_trailers(trailers).map(|()| code);
                    }
                    Some(Err(_)) => {
                        stream.send_reset(Reason::INTERNAL_ERROR);
                        return Ok(Code::Internal as i32);
                    }
                    None => return stream.send_data(Bytes::new(), true).map(|()| code),
                }
            }
        };
        Ok(sent.await.unwrap_or(Code::Canceled as i32))
    }
}

/// The requirements of a call, derived from its path and headers.
#[derive(Clone, Copy, Debug)]
struct CallRequirements {
    deadline: Option<Instant>,
    /// The keyspace that must have a leader, or `None` if the call does not require a leader.
    needs_leader_of: Option<KeyspaceId>,
    watches: bool,
    /// True if the call only ends when the client ends it. A shutdown must not wait for such a
    /// call.
    is_endless: bool,
    /// True if the call continues after the leader is lost. A unary call may be a write, and a
    /// write that has started must not be reported as having had no effect.
    survives_leader_loss: bool,
}

impl CallRequirements {
    fn of(parts: &Parts, keyspace: KeyspaceId, is_stream: bool, deadline: Option<Instant>) -> Self {
        let path = parts.uri.path();
        let is_of_metadata = METADATA_SERVICES.iter().any(|it| path.starts_with(it));
        let keyspace = if is_of_metadata { KeyspaceId::METADATA } else { keyspace };
        let needs_leader_of = leader::is_wanted(&parts.headers).then_some(keyspace);
        let watches = path == watch::PATH;
        let is_endless = watches || path == keep_alive::PATH;
        Self { deadline, needs_leader_of, watches, is_endless, survives_leader_loss: !is_stream }
    }
}

fn shape(path: &str, kind: &str) -> Shape {
    match kind {
        "unary" if LARGE.contains(&path) => Shape::Large,
        "unary" => Shape::Small,
        _ if path == keep_alive::PATH => Shape::Small,
        _ => Shape::Stream,
    }
}

/// Charges a call and its headers to the caller's budget.
fn charge(share: &Share, is_stream: bool, head_bytes: usize) -> Result<Charge, Status> {
    match is_stream {
        true => share.streams.try_charge(STREAM_BYTES + head_bytes),
        false => share.calls.try_charge(CALL_BYTES + head_bytes),
    }
}

/// Returns the memory used by a request's path and headers. With header compression, this can be
/// much more than their size on the wire.
fn head_bytes(parts: &Parts) -> usize {
    let headers = parts.headers.iter();
    let headers = headers.map(|(name, value)| HEADER_BYTES + name.as_str().len() + value.len());
    headers.sum::<usize>() + parts.uri.path_and_query().map_or(0, |path| path.as_str().len())
}

/// Returns the next frame of a response and charges its memory. A frame's size is unknown until it
/// is built, so a potentially large frame is only built while the caller has budget left.
async fn next_frame(
    body: &mut ResponseBody,
    share: &Share,
    shape: Shape,
) -> Option<Result<Frame<Bytes>, Status>> {
    let memory = &share.output.account;
    let late = || Some(Err(Status::TIMED_OUT));
    let wait_for = |bytes: usize| async move {
        match shape {
            Shape::Stream => memory.take(bytes).await.is_some(),
            Shape::Small | Shape::Large => {
                timeout(TRANSFER_TIMEOUT, memory.take(bytes)).await.is_ok()
            }
        }
    };
    let frame = loop {
        let polled = poll_fn(|context| match shape != Shape::Small && memory.is_full() {
            true => Poll::Ready(None),
            false => Pin::new(&mut *body).poll_frame(context).map(Some),
        });
        match polled.await {
            Some(Some(Ok(frame))) => break frame,
            Some(None) => return None,
            None if wait_for(1).await => {}
            None => return late(),
        }
    };
    let bytes = frame.data_ref().map_or(0, Bytes::len).min(memory.item_max());
    let mut charge = share.output.nothing();
    if shape != Shape::Small {
        charge.resize(bytes);
    }
    while charge.try_resize(bytes).is_err() {
        if !wait_for(bytes).await {
            return late();
        }
    }
    Some(Ok(frame.map_data(|data| guarded(data, charge))))
}

/// Completes when a call must be aborted, either because it requires a leader and the leaderless
/// timeout has expired, or because it is endless and the server is shutting down.
async fn cut_off(
    dispatcher: &Dispatcher,
    needs_leader_of: Option<KeyspaceId>,
    shape: Shape,
    watches: bool,
    is_endless: bool,
) -> Status {
    let leader_lost =
        needs_leader_of.map(|it| dispatcher.leaders.leader_lost(it, watches.then(Instant::now)));
    // `default` has only one shard.
    let streamed =
        needs_leader_of.filter(|it| shape == Shape::Stream && *it != KeyspaceId::DEFAULT);
    // Box the future, because it is large and most calls do not need it.
    let isolated = streamed.map(|it| Box::pin(isolated_from_shards(dispatcher, it)));
    tokio::select! {
        Some(()) = OptionFuture::from(leader_lost) => Status::NO_LEADER,
        Some(()) = OptionFuture::from(isolated) => Status::NO_LEADER,
        () = dispatcher.closing(), if is_endless => Status::STOPPED,
        else => pending().await,
    }
}

/// Completes when the metadata group has lost its leader, unless the keyspace is known to have only
/// one shard.
///
/// A minority partition can still hold the quorum of one shard. The keyspace then appears to have a
/// leader, while streams on its other shards receive nothing.
async fn isolated_from_shards(dispatcher: &Dispatcher, keyspace: KeyspaceId) {
    dispatcher.leaders.leader_lost(KeyspaceId::METADATA, Some(Instant::now())).await;
    if (Probe { dispatcher: dispatcher.clone(), keyspace }).has_one_shard().await {
        pending::<()>().await;
    }
}

/// Returns etcd's error for an unknown method.
pub(super) fn unknown(path: &str) -> Status {
    let (service, method) = path.trim_start_matches('/').rsplit_once('/').unwrap_or((path, ""));
    let why = format!("unknown method {method} for service {service}");
    Status::new(Code::Unimplemented, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_requires_the_leader_of_the_state_that_serves_it() {
        let own = KeyspaceId::named("own");
        for (path, keyspace) in [
            ("/etcdserverpb.Auth/Authenticate", KeyspaceId::METADATA),
            ("/etcdserverpb.Cluster/MemberList", KeyspaceId::METADATA),
            ("/trimaranpb.Keyspaces/List", KeyspaceId::METADATA),
            (watch::PATH, own),
            (keep_alive::PATH, own),
        ] {
            let request = Request::post(path).header("hasleader", "true").body(()).unwrap();
            let demands = CallRequirements::of(&request.into_parts().0, own, false, None);
            assert_eq!(demands.needs_leader_of, Some(keyspace), "{path}");
        }
    }
}
