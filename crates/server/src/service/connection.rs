//! One HTTP/2 connection, served by one task: it takes calls in, passes the frequent ones to the
//! lane together, and sends answers as they come.

use super::about::About;
use super::budget::Budget;
use super::client::Client;
use super::content;
use super::count::{Count, WATCH};
use super::deadline;
use super::dispatcher::Dispatcher;
use super::keepalives::Keepalives;
use super::kv::leases;
use super::leader;
use super::lease::{At, stray};
use super::line::Line;
use super::relay::relay;
use super::reply::{Reply, in_time};
use super::trailers;
use super::unary::{Call, Method, Read, Reading};
use crate::config::Keepalive;
use crate::event_loop::Hand;
use crate::item::Item;
use crate::replies::{Answered, Replies};
use api::etcd::error::{Code, Status};
use base::RequestId;
use bytes::{Bytes, BytesMut};
use futures_util::stream::{FuturesUnordered, Stream};
use h2::RecvStream;
use h2::server::SendResponse;
use http::{HeaderMap, Request};
use node::event::Caller;
use std::collections::HashMap;
use std::future::{poll_fn, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::unconstrained;
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};
use tonic::service::Routes;

/// How often a connection with calls under way looks for clients that gave one
/// up. Deadlines have their own time.
const SWEEP: Duration = Duration::from_millis(100);

/// Memory for answers, cut into them.
const ROOM_BYTES: usize = 16 << 10;

/// What is larger is sent no faster than the client takes it.
const SMALL_BYTES: usize = 4 << 10;

/// Calls that need no authentication.
const FOR_ALL: [&str; 2] = ["/etcdserverpb.Auth/Authenticate", "/grpc.health.v1.Health/"];

/// What all connections share.
#[derive(Clone, Debug)]
pub(super) struct House {
    pub(super) dispatcher: Dispatcher,
    pub(super) routes: Routes,
    pub(super) count: Count,
    /// What answers may take that wait for their clients.
    pub(super) budget: Budget,
    /// Where connections with watches are.
    pub(super) watch_runtime: Handle,
    pub(super) keepalive: Keepalive,
}

/// What needs more than one turn and no lane.
enum Slow {
    /// A call was read, or its client has gone.
    Read(Call, Read),
    /// There is room for the answer to a call, which may be large; or there is none.
    Admitted(Call, Result<(Box<node::event::Request>, usize), Status>),
    /// An answer that was not small was sent to its end, or to the client's.
    Answered(Method, Code),
    /// A call was served by the routes.
    Relayed,
    /// All that came before these has begun.
    Next(Vec<Item>),
}

type Slowly = Pin<Box<dyn Future<Output = Slow> + Send>>;

/// A connection.
pub(super) struct Connection {
    house: House,
    /// Who is at the other end.
    client: Client,
    line: h2::server::Connection<Line, Bytes>,
    keepalives: Keepalives,
    /// Whether any calls are under way.
    calls: Arc<AtomicBool>,
    slow: FuturesUnordered<Slowly>,
    /// Asks of this turn, which go to the lane together.
    asks: Vec<Item>,
    waiting: HashMap<RequestId, Call>,
    replies: Arc<Replies>,
    /// Answers of this turn; kept for its memory.
    answered: Vec<(RequestId, Answered)>,
    room: BytesMut,
    sweep: Pin<Box<Sleep>>,
    swept: bool,
    watches: Watches,
}

/// Whether there are watches on a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Watches {
    /// None so far.
    None,
    /// The first came just now: the connection is to move.
    Came,
    /// There are, and it has moved.
    Served,
}

/// How serving ends, here.
enum Ending {
    Over,
    Moves,
}

impl Connection {
    /// Notes in `calls` whether any are under way.
    pub(super) fn new(
        house: House,
        client: Client,
        mut line: h2::server::Connection<Line, Bytes>,
        calls: Arc<AtomicBool>,
    ) -> Self {
        let waiting = house.dispatcher.metrics().counted.replies.clone();
        let budget = house.budget.of_connection();
        Self {
            keepalives: Keepalives::new(line.ping_pong(), house.keepalive),
            house: House { budget, ..house },
            client,
            calls,
            line,
            slow: FuturesUnordered::new(),
            asks: Vec::new(),
            waiting: HashMap::new(),
            replies: Arc::new(Replies::counted(waiting)),
            answered: Vec::new(),
            room: BytesMut::new(),
            sweep: Box::pin(sleep_until(Instant::now())),
            swept: true,
            watches: Watches::None,
        }
    }

    /// Serves until the client or the library has closed it, or, once it is
    /// `closing`, until what is under way has ended. Comes back when the first
    /// watch came, to be served on in another place.
    pub(super) async fn serve(mut self, closing: impl Future<Output = ()>) -> Option<Self> {
        let revoked = self.client.revoked();
        let ending = tokio::select! {
            biased;
            ending = poll_fn(|context| self.turn(context)) => ending,
            () = revoked => Ending::Over,
            () = closing => {
                self.line.graceful_shutdown();
                poll_fn(|context| self.turn(context)).await
            }
        };
        match ending {
            Ending::Over => None,
            Ending::Moves => {
                self.watches = Watches::Served;
                Some(self)
            }
        }
    }

    /// Everything that can be done now. What is sent after the library was
    /// polled wakes this task again, so nothing is left behind.
    fn turn(&mut self, context: &mut Context<'_>) -> Poll<Ending> {
        self.take_answers(context);
        loop {
            match self.line.poll_accept(context) {
                Poll::Ready(Some(Ok((request, respond)))) => self.begin(request, respond, context),
                Poll::Ready(Some(Err(_)) | None) => return Poll::Ready(Ending::Over),
                Poll::Pending => break,
            }
        }
        self.calls.store(self.line.has_streams(), Ordering::Relaxed);
        self.queue();
        if self.watches == Watches::Came {
            return Poll::Ready(Ending::Moves);
        }
        while let Poll::Ready(Some(done)) = Pin::new(&mut self.slow).poll_next(context) {
            match done {
                Slow::Read(call, read) => self.on_read(call, read),
                Slow::Admitted(call, Ok((ask, bytes))) => self.ask(call, *ask, bytes),
                Slow::Admitted(call, Err(why)) => self.refuse(call, &why),
                Slow::Answered(method, code) => self.house.count.hot(method, code),
                Slow::Relayed => {}
                Slow::Next(asks) => {
                    self.asks.extend(asks);
                    self.hand_in();
                }
            }
        }
        self.hand_in();
        self.poll_sweep(context);
        self.keepalives.poll_gone(context).map(|()| Ending::Over)
    }

    fn begin(
        &mut self,
        request: Request<RecvStream>,
        mut respond: SendResponse<Bytes>,
        context: &mut Context<'_>,
    ) {
        let (parts, body) = request.into_parts();
        if let Err((http, why)) = content::check(&parts) {
            let _ = respond.send_response(trailers::not_grpc(http, &why), true);
            return self.house.count.other("", why.code as i32);
        }
        let common_name = self.client.common_name.as_deref();
        let caller = self.house.dispatcher.callers().caller(&parts.headers, common_name);
        let hot = Method::of(parts.uri.path()).filter(|_| self.is_direct(&parts.headers));
        let Some(method) = hot else {
            return self.relay(caller, Request::from_parts(parts, body), respond);
        };
        match caller
            .and_then(|caller| About::of((caller, Some(self.client.from)), &parts.headers))
            .and_then(|about| Ok((about, deadline::deadline(&parts.headers)?)))
        {
            Err(why) => {
                let about = About::of_node();
                let (deadline, leases, large, record) = (None, Vec::new(), None, None);
                self.refuse_stranger(parts.uri.path(), &why);
                let call = Call { method, about, deadline, respond, leases, large, record };
                self.refuse(call, &why);
            }
            Ok((about, deadline)) => {
                let (leases, large, record) = (Vec::new(), None, None);
                let call = Call { method, about, deadline, respond, leases, large, record };
                self.read(call, Reading::new(body), context);
            }
        }
    }

    /// Whether a hot call goes straight to the lane: one that is compressed, or waits for a leader,
    /// takes the routes.
    fn is_direct(&self, headers: &HeaderMap) -> bool {
        let waits = || leader::is_wanted(headers) && !self.house.dispatcher.is_led();
        !content::is_compressed(headers) && !waits()
    }

    fn relay(
        &mut self,
        caller: Result<Caller, Status>,
        mut request: Request<RecvStream>,
        mut respond: SendResponse<Bytes>,
    ) {
        match caller {
            Ok(caller) => drop(request.extensions_mut().insert(caller)),
            // Whoever needs another token gets it whatever became of the old one.
            Err(_) if FOR_ALL.iter().any(|path| request.uri().path().starts_with(path)) => {}
            Err(why) => {
                self.refuse_stranger(request.uri().path(), &why);
                let _ = respond.send_response(trailers::refusal(&why), true);
                return self.house.count.other(request.uri().path(), why.code as i32);
            }
        }
        request.extensions_mut().insert(self.client.from);
        if self.watches == Watches::None && request.uri().path() == WATCH {
            self.watches = Watches::Came;
        }
        self.queue();
        let house = self.house.clone();
        self.slow.push(Box::pin(unconstrained(async move {
            let path = request.uri().path().to_owned();
            let code =
                relay(house.routes, &house.dispatcher, &house.budget, request, respond).await;
            house.count.other(&path, code);
            Slow::Relayed
        })));
    }

    /// Nearly always the message has come with the headers.
    fn read(&mut self, call: Call, mut reading: Reading, context: &mut Context<'_>) {
        match reading.poll(context) {
            Poll::Ready(read) => self.on_read(call, read),
            Poll::Pending => self.slow.push(Box::pin(async move {
                let read = read_on(reading, call.deadline).await;
                Slow::Read(call, read)
            })),
        }
    }

    fn on_read(&mut self, call: Call, read: Read) {
        let Some(message) = read else {
            return self.house.count.hot(call.method, Code::Canceled);
        };
        let asked = message.and_then(|message| {
            let bytes = message.len();
            Ok((call.method.ask(&call.about, message)?, bytes))
        });
        match asked {
            Err(why) => self.refuse(call, &why),
            Ok((asked, bytes)) if asked.answers_much() => self.admit(call, asked, bytes),
            Ok((asked, bytes)) => self.ask(call, asked, bytes),
        }
    }

    /// What may be answered with a whole keyspace waits for its turn, if too much of that is
    /// under way.
    fn admit(&mut self, mut call: Call, request: node::event::Request, bytes: usize) {
        let budget = self.house.budget.clone();
        call.large = budget.try_take_large();
        if call.large.is_some() {
            return self.ask(call, request, bytes);
        }
        self.slow.push(Box::pin(async move {
            let room = in_time(budget.take_large(), call.deadline, true).await;
            let admitted = room.map(|room| {
                call.large = Some(room);
                (Box::new(request), bytes)
            });
            Slow::Admitted(call, admitted)
        }));
    }

    fn ask(&mut self, mut call: Call, request: node::event::Request, bytes: usize) {
        call.leases = leases(&request);
        call.record = self.house.dispatcher.audit().and_then(|audit| audit.record(&request));
        let (id, item) = self.house.dispatcher.prepare(request, bytes, &self.replies);
        self.asks.push(item);
        self.wait(id, call);
    }

    /// What a client sends in order begins in order: a put sees to it that a watch which was asked for
    /// before is told of it. What is slow begins in the order in which it was woken, so asks stand in
    /// the same queue behind it.
    fn queue(&mut self) {
        if self.slow.is_empty() {
            self.hand_in();
        } else if !self.asks.is_empty() {
            let asks = std::mem::take(&mut self.asks);
            self.slow.push(Box::pin(ready(Slow::Next(asks))));
        }
    }

    /// All asks of the turn at once, so that the lane wakes once.
    fn hand_in(&mut self) {
        if self.asks.is_empty() {
            return;
        }
        // Threads of connections with watches have a lower rank than the lane.
        let hand = if self.watches == Watches::Served { Hand::Busy } else { Hand::Free };
        self.house.dispatcher.hand_in(hand, &mut self.asks);
        for refused in std::mem::take(&mut self.asks) {
            if let Item::Request { id, .. } = refused
                && let Some(call) = self.waiting.remove(&id)
            {
                self.refuse(call, &Status::TOO_MANY_REQUESTS);
            }
        }
    }

    fn take_answers(&mut self, context: &mut Context<'_>) {
        let mut answered = std::mem::take(&mut self.answered);
        self.replies.take(&mut answered, context.waker());
        for (id, answered) in answered.drain(..) {
            // Nobody waits for what was forgotten.
            if let Some(call) = self.waiting.remove(&id) {
                self.answer(call, answered);
            }
        }
        self.answered = answered;
    }

    fn answer(&mut self, mut call: Call, answered: Answered) {
        let Answered { term, answer } = answered;
        let header = self.house.dispatcher.header_in(term);
        if self.room.capacity() == 0 {
            self.room.reserve(ROOM_BYTES);
        }
        let reply = match Reply::new(call.method, answer, header) {
            Ok(reply) if reply.bytes() > SMALL_BYTES => {
                let (method, budget) = (call.method, self.house.budget.clone());
                let sent = async move { Slow::Answered(method, reply.deliver(call, budget).await) };
                return self.slow.push(Box::pin(sent));
            }
            reply => reply,
        };
        match reply.and_then(|reply| reply.frame(&mut self.room)) {
            Ok(frame) => {
                self.house.count.hot(call.method, Code::Ok);
                if let Some(record) = call.record.take() {
                    self.house.dispatcher.ended(*record, Ok(()));
                }
                call.reply(frame);
            }
            Err(why) if why == Status::LEASE_NOT_FOUND => self.look_for_leases(call),
            Err(why) => self.refuse(call, &why),
        }
    }

    /// A write names a lease that is not there: another keyspace may have it.
    fn look_for_leases(&mut self, call: Call) {
        let at = At { dispatcher: self.house.dispatcher.clone(), about: call.about.clone() };
        self.slow.push(Box::pin(async move {
            let why = stray(&at, &call.leases).await.unwrap_or(Status::LEASE_NOT_FOUND);
            let answered = Slow::Answered(call.method, why.code);
            call.refuse(&why);
            answered
        }));
    }

    /// Somebody shows a token that does not hold.
    fn refuse_stranger(&self, path: &str, why: &Status) {
        if let Some(audit) = self.house.dispatcher.audit().filter(|_| *why == Status::INVALID_TOKEN)
        {
            audit.unauthenticated(path, self.client.from, &why.text);
        }
    }

    fn refuse(&self, mut call: Call, why: &Status) {
        if let Some(record) = call.record.take() {
            self.house.dispatcher.ended(*record, Err(&why.text));
        }
        self.house.count.hot(call.method, why.code);
        call.refuse(why);
    }

    fn wait(&mut self, id: RequestId, call: Call) {
        let now = self.swept.then(Instant::now);
        let due = now.map_or_else(|| self.sweep.deadline(), |now| now + SWEEP);
        let earlier = call.deadline.filter(|deadline| *deadline < due);
        if now.is_some() || earlier.is_some() {
            self.sweep.as_mut().reset(earlier.unwrap_or(due));
            self.swept = false;
        }
        self.waiting.insert(id, call);
    }

    /// Looks for clients that gave up, now and then while any wait.
    fn poll_sweep(&mut self, context: &mut Context<'_>) {
        while !self.swept && self.sweep.as_mut().poll(context).is_ready() {
            self.swept = true;
            let now = Instant::now();
            let ended = self.waiting.extract_if(|_, call| call.ended(now, context));
            let ended: Vec<_> = ended.collect();
            for (id, call) in ended {
                self.house.dispatcher.forget(id);
                self.give_up(call, now);
            }
            self.rearm(now);
        }
    }

    fn give_up(&self, call: Call, now: Instant) {
        if call.deadline.is_some_and(|deadline| deadline <= now) {
            self.refuse(call, &deadline::exceeded());
        } else {
            self.house.count.hot(call.method, Code::Canceled);
        }
    }

    fn rearm(&mut self, now: Instant) {
        if !self.waiting.is_empty() {
            let deadlines = self.waiting.values().filter_map(|call| call.deadline);
            let next = deadlines.min().unwrap_or(now + SWEEP).min(now + SWEEP);
            self.sweep.as_mut().reset(next);
            self.swept = false;
        }
    }
}

async fn read_on(mut reading: Reading, deadline: Option<Instant>) -> Read {
    let read = poll_fn(|context| reading.poll(context));
    match deadline {
        None => read.await,
        Some(deadline) => match timeout_at(deadline, read).await {
            Ok(read) => read,
            Err(_) => Some(Err(deadline::exceeded())),
        },
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.waiting.keys().for_each(|id| self.house.dispatcher.forget(*id));
    }
}
