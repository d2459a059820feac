//! The Watch service. Each stream is implemented as a response body that connects its client to the
//! lane.

use super::watch_output::WatchOutput;
use crate::auth::audit::PendingAudit;
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::frontend::converters::Converters;
use crate::frontend::grpc::body::MessageStream;
use crate::frontend::grpc::frame::decoded;
use crate::frontend::grpc::lists;
use crate::frontend::grpc::trailers;
use crate::lane::watch_pacer::PacedWaker;
use crate::lane::watch_queue::{WatchPayload, WatchQueue, WatchUpdate, WatchUpdates};
use crate::os::clock;
use crate::transport::budget::pool::Charge;
use crate::transport::budget::share::Share;
use api::etcd::error::{Code, Status};
use api::etcd::watch::encoded_events::{EncodedEvents, Response};
use api::etcd::watch::{StreamOut, WatchEvent, WatchStream, end_of_stream, watch_bytes};
use base::WatchKey;
use bytes::Bytes;
use futures_util::Stream;
use futures_util::future::BoxFuture;
use ingress::gateway::ResponseBody;
use model::UnknownOutcome;
use node::event::{self, Events, Filter, RequestError};
use proto::etcdserverpb::WatchRequest;
use proto::etcdserverpb::watch_request::RequestUnion;
use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

/// The gRPC path of the call.
pub(crate) const PATH: &str = "/etcdserverpb.Watch/Watch";

/// Maximum number of event batches in flight per watch.
const CREDIT: u32 = 2;

/// The stream stops reading requests while this many responses are queued.
const RESPONSES_WAITING: usize = 16;

/// The minimum interval between progress requests of one stream.
const PROGRESS_PAUSE: Duration = Duration::from_millis(10);

/// Builds the response to a Watch call. Its body lives as long as the stream.
pub(in crate::frontend) fn serve(
    dispatcher: &Dispatcher,
    converters: Arc<Converters>,
    call: Call,
    share: &Share,
    requests: MessageStream,
) -> http::Response<ResponseBody> {
    let (events, updates) = WatchQueue::new(Some(Arc::clone(&share.events)));
    dispatcher.metrics().counted.streams.inc();
    trailers::response(WatchBody {
        dispatcher: dispatcher.clone(),
        call,
        converters,
        conversion: None,
        opening: BTreeMap::new(),
        released: VecDeque::new(),
        stream: WatchStream::new(),
        requests: Some(requests),
        charge: share.watches.nothing(),
        events,
        updates,
        paced_waker: dispatcher.watch_pacer.waker(),
        ticks: ticks(dispatcher.settings.notice_interval),
        responses: VecDeque::new(),
        outgoing: WatchOutput::default(),
        taken: Vec::new(),
        progress_requested_at: None,
    })
}

/// A watch stream. It runs on the connection's task instead of its own, so its requests are handled
/// before anything that the client sent later.
struct WatchBody {
    dispatcher: Dispatcher,
    call: Call,
    /// The watches whose create response has not been sent yet, oldest first.
    opening: BTreeMap<WatchKey, Opening>,
    /// The updates that were held back for a watch that has now been created.
    released: VecDeque<WatchUpdate>,
    converters: Arc<Converters>,
    /// A large batch that is being encoded. All later updates wait for it.
    conversion: Option<BoxFuture<'static, Option<ConvertedUpdate>>>,
    stream: WatchStream,
    /// The request stream, or `None` once the client has closed its side. The client can still
    /// receive events.
    requests: Option<MessageStream>,
    /// The memory charged for the stream's watches.
    charge: Charge,
    events: Arc<WatchQueue>,
    updates: WatchUpdates,
    paced_waker: PacedWaker,
    ticks: Interval,
    /// Responses that do not fit in `outgoing` yet.
    responses: VecDeque<Response>,
    outgoing: WatchOutput,
    /// Watches whose batch was consumed. Each is owed credit for one batch.
    taken: Vec<WatchKey>,
    progress_requested_at: Option<Instant>,
}

/// A watch that is being opened. Clients match create responses to requests by order, but the lane
/// may open a relayed watch after a local watch that was requested later, so the order is restored
/// here.
struct Opening {
    record: Option<PendingAudit>,
    /// Updates held back until all earlier watches have been created. The watch's credit bounds
    /// their number.
    held: Vec<WatchUpdate>,
}

/// An update in the form of the etcd API. An error ends the stream.
struct ConvertedUpdate {
    key: WatchKey,
    term: u64,
    event: Result<WatchEvent, Status>,
}

impl Stream for WatchBody {
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        this.poll_requests(context);
        while this.ticks.poll_tick(context).is_ready() {
            let due = this.stream.notify_due();
            due.into_iter().for_each(|key| this.dispatcher.progress(vec![key]));
        }
        this.poll_updates(context);
        this.charge.resize(this.stream.bytes());
        this.outgoing.next_frame().map(Some)
    }
}

impl WatchBody {
    fn poll_requests(&mut self, context: &mut Context<'_>) {
        while self.responses.len() < RESPONSES_WAITING
            && let Some(requests) = &mut self.requests
            && let Poll::Ready(request) = requests.poll_message(context)
        {
            match request.map(|message| message.and_then(decode)) {
                Some(Ok(request)) => self.on_request(request),
                None => self.requests = None,
                Some(Err(why)) => {
                    self.requests = None;
                    self.outgoing.end(why);
                }
            }
        }
    }

    fn on_request(&mut self, request: WatchRequest) {
        let dispatcher = &self.dispatcher;
        let header = self.call.header(dispatcher.header());
        let outs = match &request.request_union {
            Some(RequestUnion::CreateRequest(create))
                if self.charge.try_resize(self.stream.bytes() + watch_bytes(create)).is_err() =>
            {
                self.stream.reject(&Status::TOO_MANY_REQUESTS.text, header)
            }
            // Rate limit progress requests, because their cost grows with the number of watches.
            // Clients retry if they get no response.
            Some(RequestUnion::ProgressRequest(_))
                if self.progress_requested_at.is_some_and(|at| at.elapsed() < PROGRESS_PAUSE) =>
            {
                return;
            }
            _ => self.stream.on_request(request, header, || dispatcher.watch_key()),
        };
        for out in outs {
            match out {
                StreamOut::Open { key, filter, from } => {
                    let open = self.call.watch(Filter::Etcd(filter), from, CREDIT);
                    let audit = self.dispatcher.gate.audit();
                    let record =
                        audit.and_then(|audit| audit.record_watch(&open, self.call.address()));
                    self.opening.insert(key, Opening { record, held: Vec::new() });
                    self.dispatcher.open(key, open, self.events.clone());
                }
                StreamOut::Close { key } => {
                    self.opening.remove(&key);
                    self.dispatcher.close(key);
                }
                StreamOut::Progress { keys } => self.request_progress(keys),
                StreamOut::Send(response) => self.responses.push_back(response.into()),
            }
        }
    }

    fn request_progress(&mut self, keys: Vec<WatchKey>) {
        self.progress_requested_at = Some(Instant::now());
        self.dispatcher.progress(keys);
    }

    /// Receives updates from the lane until the output is full.
    ///
    /// Credit is returned for all watches at once, after every update has been consumed. A slow
    /// client therefore blocks nothing and buffers little, and its watches advance together and
    /// keep sharing batches.
    fn poll_updates(&mut self, context: &mut Context<'_>) {
        loop {
            while self.outgoing.has_capacity()
                && let Some(response) = self.responses.pop_front()
            {
                self.outgoing.put(response);
            }
            if !self.outgoing.has_capacity() {
                return;
            }
            if let Some(conversion) = &mut self.conversion {
                let Poll::Ready(converted) = conversion.as_mut().poll(context) else { return };
                self.conversion = None;
                match converted {
                    Some(converted) => self.on_converted(converted),
                    None => self.outgoing.end(RequestError::from(UnknownOutcome::Stopped).into()),
                }
                continue;
            }
            if let Some(update) = self.released.pop_front() {
                self.on_update(update);
                continue;
            }
            if let Some(oldest) = self.opening.first_entry().filter(|it| !it.get().held.is_empty())
            {
                let opening = oldest.remove();
                self.on_opened(opening);
                continue;
            }
            match self.updates.poll_recv(&mut self.paced_waker.context(context)) {
                Poll::Ready(Some(update)) => match self.opening.get_mut(&update.key) {
                    Some(opening) => opening.held.push(update),
                    None => self.on_update(update),
                },
                // The channel cannot close: `self` holds a sender.
                Poll::Ready(None) | Poll::Pending => break,
            }
        }
        if self.opening.is_empty() {
            // Both are empty. Free them, because most streams never create another watch.
            (self.opening, self.released) = Default::default();
        }
        self.dispatcher.credit(mem::take(&mut self.taken));
    }

    fn on_opened(&mut self, Opening { record, held }: Opening) {
        let rejected = match held.first().map(|it| &it.payload) {
            Some(WatchPayload::Event(event::WatchEvent::Error(why))) => Some(Status::from(*why)),
            _ => None,
        };
        if let Some(mut record) = record {
            record.end(rejected.as_ref().map_or(Ok(()), Err));
        }
        self.released.extend(held);
    }

    fn on_update(&mut self, update: WatchUpdate) {
        if matches!(&update.payload, WatchPayload::Changes(_, batch) if batch.is_large) {
            let converters = Arc::clone(&self.converters);
            self.conversion =
                Some(Box::pin(async move { converters.run(|| convert(update)).await }));
        } else {
            self.on_converted(convert(update));
        }
    }

    fn on_converted(&mut self, ConvertedUpdate { key, term, event }: ConvertedUpdate) {
        let event = match event {
            Ok(event) => event,
            Err(why) => return self.outgoing.end(why),
        };
        if matches!(event, WatchEvent::Changes { .. }) {
            self.taken.push(key);
        }
        let header = self.call.header(self.dispatcher.header_in(term));
        self.responses.extend(self.stream.on_event(key, event, header));
    }
}

impl Drop for WatchBody {
    fn drop(&mut self) {
        self.dispatcher.metrics().counted.streams.dec();
        self.stream.keys().for_each(|key| self.dispatcher.close(key));
    }
}

fn decode(message: Bytes) -> Result<WatchRequest, Status> {
    lists::check(PATH, &message)?;
    decoded(message)
}

/// Creates the timer for progress notifications. Jitter prevents streams that were opened together
/// from firing at the same time.
fn ticks(interval: Duration) -> Interval {
    let tenth = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX) / 10;
    let period = interval + Duration::from_millis(clock::random().checked_rem(tenth).unwrap_or(0));
    let mut ticks = interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Formats a watch's cancel reason. Clients match the full gRPC error text to decide whether to get
/// a new token.
fn ended(why: Status) -> Status {
    let code = match why.code {
        Code::PermissionDenied => "PermissionDenied",
        Code::Unauthenticated => "Unauthenticated",
        Code::InvalidArgument => "InvalidArgument",
        _ => return why,
    };
    Status { text: format!("rpc error: code = {code} desc = {}", why.text).into(), ..why }
}

fn convert(WatchUpdate { key, term, payload, .. }: WatchUpdate) -> ConvertedUpdate {
    let event = match payload {
        WatchPayload::Changes(revision, batch) => {
            Ok(WatchEvent::Changes { revision, encoded: batch.encoded() })
        }
        WatchPayload::Overflow => Err(Status::WATCH_OVERFLOW),
        WatchPayload::Event(event) => to_api(event),
    };
    ConvertedUpdate { key, term, event }
}

/// Converts a watch event from the lane into an etcd API event.
fn to_api(event: event::WatchEvent) -> Result<WatchEvent, Status> {
    Ok(match event {
        event::WatchEvent::Opened { revision } => WatchEvent::Opened { revision },
        event::WatchEvent::Changes { revision, changes: Events::Etcd(batches) } => {
            let encoded = Arc::new(EncodedEvents::new(&batches));
            WatchEvent::Changes { revision, encoded }
        }
        // The etcd API never opens a watch on another data model.
        event::WatchEvent::Changes {
            changes: Events::Counter(_) | Events::ZooKeeper(_) | Events::Consul(_),
            ..
        } => {
            return Err(Status::WRONG_RESPONSE);
        }
        event::WatchEvent::Moved { revision } => WatchEvent::Moved { revision },
        event::WatchEvent::NotRetained { oldest } => WatchEvent::Compacted { oldest },
        event::WatchEvent::Error(why) => match end_of_stream(why) {
            Some(why) => return Err(why),
            None => WatchEvent::Ended(ended(why.into())),
        },
        event::WatchEvent::Progress { revision, all } => WatchEvent::Progress { revision, all },
    })
}
