//! The Watch service: each stream is the body of its own answer, between its client and the lane.

use super::body::Incoming;
use super::dispatcher::Dispatcher;
use super::frame::MESSAGE_BYTES_MAX;
use super::keyspace;
use super::outgoing::Outgoing;
use super::trailers;
use crate::audit::Record;
use crate::clock;
use crate::item::{News, WatchUpdate};
use api::etcd::error::{Code, Status};
use api::etcd::encoded_events::{Response, EncodedEvents};
use api::etcd::watch::{StreamOut, WatchEvent, WatchStream, end_of_stream};
use api::etcd::wire::etcdserverpb::WatchRequest;
use base::{KeyspaceId, WatchKey};
use bytes::Bytes;
use futures_util::Stream;
use http::{HeaderValue, Request};
use http_body::{Body as HttpBody, Frame};
use kv::watch::WatchFilter;
use node::event::{self, Caller, Filter, WatchChanges, WatchOpen};
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::mem;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use tonic::Streaming;
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic_prost::ProstDecoder;

/// Pages that a watch may be told before the first of them has left here.
const CREDIT: u32 = 2;

/// What a client asks is not taken while so many responses wait for it.
const RESPONSES_WAITING: usize = 16;

/// Between two questions of one stream how far its watches are.
const PROGRESS_PAUSE: Duration = Duration::from_millis(10);

/// The answer to a call of Watch, whose body goes on for as long as its stream.
pub(super) fn serve(dispatcher: &Dispatcher, request: Request<Incoming>) -> http::Response<Body> {
    let encoding = match encoding(&request) {
        Ok(encoding) => encoding,
        Err(why) => return trailers::refusal(&why).map(|()| Body::empty()),
    };
    let (events, told) = mpsc::unbounded_channel();
    let caller = request.extensions().get().cloned().unwrap_or(Caller::Anonymous);
    let from = request.extensions().get().copied();
    let keyspace = keyspace::of(request.headers());
    let decoder = ProstDecoder::<WatchRequest>::default();
    let body = request.into_body();
    let requests = Streaming::new_request(decoder, body, encoding, Some(MESSAGE_BYTES_MAX));
    dispatcher.metrics().counted.streams.inc();
    let watch_body = WatchBody {
        dispatcher: dispatcher.clone(),
        caller,
        from,
        opening: BTreeMap::new(),
        keyspace,
        stream: WatchStream::new(),
        requests: Some(requests),
        events,
        told,
        ticks: ticks(dispatcher.notice_interval()),
        responses: VecDeque::new(),
        outgoing: Outgoing::default(),
        taken: Vec::new(),
        asked_progress: None,
    };
    trailers::head().map(|()| Body::new(watch_body))
}

/// How the requests may be compressed.
fn encoding(request: &Request<Incoming>) -> Result<Option<CompressionEncoding>, Status> {
    match request.headers().get("grpc-encoding").map(HeaderValue::as_bytes) {
        None | Some(b"identity") => Ok(None),
        Some(b"gzip") => Ok(Some(CompressionEncoding::Gzip)),
        Some(other) => {
            let other = String::from_utf8_lossy(other);
            let why = format!("Content is compressed with `{other}` which isn't supported");
            Err(Status { code: Code::Unimplemented, text: why.into() })
        }
    }
}

/// One stream: what it has open, and both its ends. It has no task of its own: what its client asks is done by the
/// task of the connection, before that takes anything that was sent later.
struct WatchBody {
    dispatcher: Dispatcher,
    caller: Caller,
    from: Option<IpAddr>,
    /// For the audit log: what is about to be opened.
    opening: BTreeMap<WatchKey, Box<Record>>,
    keyspace: KeyspaceId,
    stream: WatchStream,
    /// None once the client has said everything: it may go on to listen.
    requests: Option<Streaming<WatchRequest>>,
    events: mpsc::UnboundedSender<WatchUpdate>,
    told: mpsc::UnboundedReceiver<WatchUpdate>,
    ticks: Interval,
    /// What `outgoing` has no room for yet.
    responses: VecDeque<Response>,
    outgoing: Outgoing,
    /// Watches that have room for one more page each.
    taken: Vec<WatchKey>,
    /// When the lane was asked last how far the watches are.
    asked_progress: Option<Instant>,
}

impl HttpBody for WatchBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let this = self.get_mut();
        this.poll_requests(context);
        while this.ticks.poll_tick(context).is_ready() {
            let due = this.stream.notify_due();
            due.into_iter().for_each(|key| this.dispatcher.progress(vec![key]));
        }
        this.poll_told(context);
        this.outgoing.next_frame()
    }
}

impl WatchBody {
    fn poll_requests(&mut self, context: &mut Context<'_>) {
        while self.responses.len() < RESPONSES_WAITING
            && let Some(requests) = &mut self.requests
            && let Poll::Ready(request) = Pin::new(requests).poll_next(context)
        {
            match request {
                Some(Ok(request)) => self.on_request(request),
                None => self.requests = None,
                Some(Err(_)) => {
                    self.requests = None;
                    self.outgoing.end(trailers::ok());
                }
            }
        }
    }

    fn on_request(&mut self, request: WatchRequest) {
        let dispatcher = &self.dispatcher;
        let header = keyspace::header(self.keyspace, dispatcher.header());
        let outs = self.stream.on_request(request, header, || dispatcher.watch_key());
        for out in outs {
            match out {
                StreamOut::Open { key, range, no_put, no_delete, want_previous, from } => {
                    let (keyspace, credit) = (self.keyspace, CREDIT);
                    let open = WatchOpen {
                        caller: self.caller.clone(),
                        keyspace,
                        filter: Filter::Etcd(WatchFilter {
                            range,
                            no_put,
                            no_delete,
                            want_previous,
                        }),
                        from,
                        credit,
                    };
                    let audit = self.dispatcher.audit();
                    let record = audit.and_then(|audit| audit.record_watch(&open, self.from));
                    self.opening.extend(record.map(|record| (key, record)));
                    self.dispatcher.open(key, open, self.events.clone());
                }
                StreamOut::Close { key } => self.dispatcher.close(key),
                StreamOut::Progress { keys } => self.ask_progress(keys),
                StreamOut::Send(response) => self.responses.push_back(response.into()),
            }
        }
    }

    /// Clients ask again if they hear nothing, so what comes in a flood is dropped.
    fn ask_progress(&mut self, keys: Vec<WatchKey>) {
        let now = Instant::now();
        if self.asked_progress.is_none_or(|at| now.duration_since(at) >= PROGRESS_PAUSE) {
            self.asked_progress = Some(now);
            self.dispatcher.progress(keys);
        }
    }

    /// Takes what the lane told, as much as goes out together. The credit goes back
    /// when the client's connection has taken all that was told, for all watches
    /// together: a slow client holds up nobody and holds little, and its watches stay
    /// together, so that they go on sharing pages.
    fn poll_told(&mut self, context: &mut Context<'_>) {
        loop {
            while self.outgoing.has_room()
                && let Some(response) = self.responses.pop_front()
            {
                self.outgoing.put(response);
            }
            if !self.outgoing.has_room() {
                return;
            }
            match self.told.poll_recv(context) {
                Poll::Ready(Some(told)) => self.on_told(told),
                // There is always a sender: one is here.
                Poll::Ready(None) | Poll::Pending => break,
            }
        }
        self.dispatcher.credit(mem::take(&mut self.taken));
    }

    fn on_told(&mut self, WatchUpdate { key, term, news }: WatchUpdate) {
        if let Some(record) = self.opening.remove(&key) {
            let refused = match &news {
                News::Event(event::WatchEvent::Error(why)) => Some(Status::from(*why).text),
                _ => None,
            };
            self.dispatcher.ended(*record, refused.as_deref().map_or(Ok(()), Err));
        }
        let event = match news {
            News::Page(revision, page) => {
                self.taken.push(key);
                WatchEvent::Changes { revision, encoded: page.encoded() }
            }
            News::Event(event) => match to_api(event) {
                Ok(event) => event,
                Err(why) => return self.outgoing.end(trailers::failed(&why)),
            },
        };
        let header = keyspace::header(self.keyspace, self.dispatcher.header_in(term));
        self.responses.extend(self.stream.on_event(key, event, header));
    }
}

impl Drop for WatchBody {
    fn drop(&mut self) {
        self.dispatcher.metrics().counted.streams.dec();
        self.stream.keys().for_each(|key| self.dispatcher.close(key));
    }
}

/// When to think of progress notices: each stream at a time of its own, so that
/// those that were opened together do not all speak together.
fn ticks(interval: Duration) -> Interval {
    let tenth = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX) / 10;
    let period = interval + Duration::from_millis(clock::random().checked_rem(tenth).unwrap_or(0));
    let mut ticks = interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Why a watch ended, as its client reads it: clients find out by the whole text of gRPC whether another token would
/// help.
fn ended(why: Status) -> Status {
    let code = match why.code {
        Code::PermissionDenied => "PermissionDenied",
        Code::Unauthenticated => "Unauthenticated",
        Code::InvalidArgument => "InvalidArgument",
        _ => return why,
    };
    Status { code: why.code, text: format!("rpc error: code = {code} desc = {}", why.text).into() }
}

/// What the lane tells, as etcd's messages.
fn to_api(event: event::WatchEvent) -> Result<WatchEvent, Status> {
    Ok(match event {
        event::WatchEvent::Opened { revision } => WatchEvent::Opened { revision },
        event::WatchEvent::Changes { revision, changes: WatchChanges::Etcd(batches) } => {
            let encoded = Arc::new(EncodedEvents::new(&batches));
            WatchEvent::Changes { revision, encoded }
        }
        // This API opens no watch on another service.
        event::WatchEvent::Changes { changes: WatchChanges::Counter(_), .. } => {
            return Err(Status::WRONG_ANSWER);
        }
        event::WatchEvent::Compacted { oldest } => WatchEvent::Compacted { oldest },
        event::WatchEvent::Error(why) => match end_of_stream(why) {
            Some(why) => return Err(why),
            None => WatchEvent::Ended(ended(why.into())),
        },
        event::WatchEvent::Progress { revision, all } => WatchEvent::Progress { revision, all },
    })
}
