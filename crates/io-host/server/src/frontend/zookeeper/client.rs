//! Relays frames between one ZooKeeper client and the lane. All buffered data is charged to the
//! client's budgets.

use super::service::Service;
use crate::auth::call::Call;
use crate::auth::ordered::OrderedConnection;
use crate::auth::service::zookeeper::{Reconfigured, log_in, reconfigure};
use crate::metrics::zookeeper::ClientMeter;
use crate::os::clock;
use crate::peer::question::running_participants;
use crate::transport::admission::Admission;
use crate::transport::budget::Reservation;
use crate::transport::budget::budgets::Callers;
use crate::transport::budget::pool::Charge;
use crate::transport::budget::share::{Share, Shares};
use crate::transport::identity::Origin;
use crate::transport::traffic::Traffic;
use api::zookeeper::{ClientReply, Connection, Disconnect, Login, Peer, Proof, Step};
use base::codec::Codec;
use bytes::{Buf, BytesMut};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use node::event::{
    BadRequest, Body, Change, ClientOutput, CloseReason, Consistency, ServiceResponse,
};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tls::Stream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

/// Limits on the number and total size of outstanding requests. The socket is not read while either
/// limit is reached.
const REQUESTS_MAX: usize = 1000;
const REQUEST_BYTES_MAX: usize = 4 << 20;

/// The fixed overhead charged per request, in addition to its content.
const REQUEST_COST: usize = 512;

/// How far decoded requests may exceed their charge. Beyond this, they must fit in the budget
/// before the next frame is processed. If a single frame expands by more than this and does not
/// fit, the connection is closed.
const EXPANSION_BYTES_MAX: usize = 128 << 10;
/// The next part of a `setWatches` request is held back while this many bytes of requests are
/// outstanding.
const PARTS_BYTES_MAX: usize = 128 << 10;
/// The buffer size of an idle connection.
const BUFFER_BYTES: usize = 2 << 10;
/// The read size for a client that pipelines its requests. All requests from one read are handled
/// in the same turn of the lane.
const PIPELINED_READ_BYTES: usize = 8 << 10;
/// Replies that use more memory than this are encoded and freed on a converter thread.
const INLINE_BYTES_MAX: usize = 256 << 10;
/// The task yields after writing this many bytes. A fast client's socket never fills up, so a large
/// reply would otherwise monopolize the thread.
const WRITE_BYTES_MAX: usize = 256 << 10;

/// Timeouts for establishing a session, and for sending the final replies before closing.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a removed server waits for the response to a `reconfig` that the lane has already sent.
const REMOVAL_TIMEOUT: Duration = Duration::from_millis(100);

const BROKEN: Disconnect = Disconnect("the socket was closed");
const OVER_BUDGET: Disconnect = Disconnect("the client exceeded its memory budget");
const REMOVED: Disconnect = Disconnect(describe(CloseReason::Removed));

struct Client<'a> {
    service: &'a Service,
    origin: &'a Origin,
    admission: &'a Admission,
    call: Call,
    reads: Consistency,
    protocol: Connection,
    lane: OrderedConnection,
    input: BytesMut,
    output: Vec<u8>,
    /// The number of bytes of `output` that have been written.
    written: usize,
    /// A reply that is being encoded and will follow `output`. To preserve the order, no output is
    /// taken from the lane until it is done.
    encoding: Option<BoxFuture<'a, Option<Encoded>>>,
    /// The running `reconfig`, if any.
    reconfig: Option<BoxFuture<'a, Reconfigured>>,
    /// The result of a `reconfig` that removed this server, until the lane closes the connection.
    final_config: Option<String>,
    /// The cost of each outstanding request. `request_bytes` is their sum.
    requests: VecDeque<usize>,
    request_bytes: usize,
    pings: Pings,
    shares: Shares,
    share: Arc<Share>,
    charges: [Charge; 2],
    meter: ClientMeter<'a>,
}

/// Tracks the pings that the lane has not responded to yet.
///
/// Any bytes from the server extend the client's trust in its session, so the lane only produces
/// output while the session is confirmed (docs/design/apis.md). Encoding a reply on a converter
/// thread can take arbitrarily long, by which time the confirmation may be stale. Output that was
/// delayed this way is therefore held until the lane responds to a new ping.
#[derive(Default, Debug)]
struct Pings {
    unanswered: usize,
    /// The number of outstanding pings that the server added itself.
    own: usize,
    /// The number of pongs that must arrive before anything is written.
    awaited: usize,
}

impl Pings {
    /// Records a ping added by the server, and holds the output until its pong arrives.
    const fn hold_output(&mut self) {
        self.unanswered += 1;
        self.own += 1;
        self.awaited = self.unanswered;
    }

    const fn holds_output(&self) -> bool {
        self.awaited > 0
    }

    /// Records a pong. Returns true if it must be forwarded to the client.
    const fn on_pong(&mut self) -> bool {
        let is_for_client = self.own == 0;
        self.unanswered = self.unanswered.saturating_sub(1);
        self.own = self.own.saturating_sub(1);
        self.awaited = self.awaited.saturating_sub(1);
        is_for_client
    }
}

/// A reply that was encoded on a converter thread.
struct Encoded {
    reply: Vec<u8>,
    /// An error if the connection must close after this reply.
    outcome: Result<(), Disconnect>,
    _reserved: Reservation,
}

/// A connection whose first four bytes have been read.
#[derive(Debug)]
pub(super) struct Accepted {
    pub(super) origin: Origin,
    pub(super) from: SocketAddr,
    pub(super) prefix: [u8; 4],
    /// True if the port serves linearizable reads.
    pub(super) is_linearizable: bool,
    pub(super) traffic: Arc<Traffic>,
    pub(super) admission: Admission,
}

/// Logs why a connection was closed. That is routine if the client closed it.
pub(super) fn log_close(from: SocketAddr, why: &str) {
    if why == BROKEN.0 || why == Disconnect::CLOSED.0 {
        debug!(%from, why, "ZooKeeper connection closed");
    } else {
        info!(%from, why, "closed ZooKeeper connection");
    }
}

/// Serves a connection until it closes, and returns the reason for the log.
pub(super) async fn serve(
    mut stream: Stream,
    accepted: &Accepted,
    service: &Service,
) -> &'static str {
    let origin = &accepted.origin;
    let Ok(call) = service.dispatcher.gate.authenticate(origin, &http::HeaderMap::new()) else {
        return "failed to identify the caller";
    };
    if Box::pin(service.setup.prepare(Some(&call))).await.is_err() {
        return "the ZooKeeper keyspace is unavailable";
    }
    if !service.dispatcher.metrics().zookeeper.has_clients() {
        // Box the future, because it is large and most connections never get here.
        Box::pin(service.setup.catch_up()).await;
    }
    let Some(mut client) = Client::new(service, accepted, call) else {
        return "failed to generate a session password";
    };
    let Err(why) = tokio::select! {
        ended = client.run(&mut stream) => ended,
        () = origin.revoked() => return "the client certificate was revoked",
    };
    if [Disconnect::AUTH_FAILED, Disconnect::LOGIN_REQUIRED].contains(&why) {
        warn!(from = %origin.from, why = why.0, "rejected ZooKeeper client");
        if let Some(audit) = service.dispatcher.gate.audit() {
            audit.unauthenticated("ZooKeeper authentication", origin.from, why.0);
        }
    }
    if why == Disconnect::FRAME_TOO_LARGE {
        warn!(
            from = %origin.from,
            bytes = client.input.first_chunk().copied().map(u32::from_be_bytes),
            bytes_max = service.settings.max_buffer_bytes,
            "closed ZooKeeper connection: the request exceeds jute.maxbuffer \
             (--zookeeper-max-buffer-bytes)"
        );
    }
    if why == Disconnect::TOO_MANY_SESSIONS {
        warn!(from = %origin.from, "rejected ZooKeeper client: too many sessions in total or from this address");
    }
    if why == REMOVED {
        Box::pin(client.on_removed()).await;
    }
    let last = async {
        stream.write_all(client.output.get(client.written..).unwrap_or_default()).await?;
        stream.shutdown().await
    };
    let _ = timeout(CLOSE_TIMEOUT, last).await;
    why.0
}

fn charges_of(share: &Share) -> [Charge; 2] {
    [share.calls.nothing(), share.output.nothing()]
}

impl<'a> Client<'a> {
    fn new(service: &'a Service, accepted: &'a Accepted, call: Call) -> Option<Self> {
        let &Accepted { ref origin, from, prefix, is_linearizable, ref traffic, ref admission } =
            accepted;
        let mut peer = Peer {
            address: origin.from,
            subjects: origin.subjects(),
            random: Default::default(),
            needs_user: service.dispatcher.gate.requires_users(),
        };
        getrandom::fill(peer.random.as_flattened_mut()).ok()?;
        let mut shares = Shares::new(Arc::clone(&service.budgets), Arc::clone(traffic));
        let share = service.dispatcher.gate.share_of(&call, origin, &mut shares);
        Some(Self {
            reads: if is_linearizable { Consistency::LINEARIZABLE } else { Consistency::SESSION },
            protocol: Connection::new(Arc::clone(&service.settings), peer),
            lane: OrderedConnection::open(&service.dispatcher, &call),
            input: BytesMut::from(&prefix[..]),
            output: Vec::new(),
            written: 0,
            encoding: None,
            reconfig: None,
            final_config: None,
            requests: VecDeque::new(),
            request_bytes: 0,
            pings: Pings::default(),
            meter: service.dispatcher.metrics().zookeeper.open(from),
            charges: charges_of(&share),
            share,
            shares,
            service,
            origin,
            admission,
            call,
        })
    }

    /// Moves the connection to the users' budget, if its caller is a user.
    fn admit(&self) -> Result<(), Disconnect> {
        match self.share.callers == Callers::Users && !self.admission.admit(Callers::Users) {
            true => Err(Disconnect("too many connections")),
            false => Ok(()),
        }
    }

    async fn run(&mut self, stream: &mut Stream) -> Result<Infallible, Disconnect> {
        self.admit()?;
        let (mut reader, mut writer) = tokio::io::split(stream);
        let mut connect_timeout = pin!(sleep(CONNECT_TIMEOUT));
        let mut is_flushed = true;
        loop {
            while let Some(login) = self.take_frames()? {
                Box::pin(self.log_in(login, &mut reader)).await?;
            }
            if self.exchange()? && self.output.is_empty() {
                // Yield and loop, because the parts of a `setWatches` produce no reply whose write
                // would wake this task.
                yield_now().await;
                continue;
            }
            if let Some(change) = self.protocol.take_reconfiguration() {
                let Service { dispatcher, setup, .. } = self.service;
                let call = self.call.clone();
                self.reconfig = Some(Box::pin(async move {
                    let running = running_participants(&dispatcher.peer_tls, &change.joining).await;
                    reconfigure(dispatcher, setup, call, change, &running).await
                }));
            }
            let is_reading = self.charge()?;
            let end = if self.pings.holds_output() { self.written } else { self.output.len() };
            let end = end.min(self.written + WRITE_BYTES_MAX);
            let unsent = self.output.get(self.written..end).unwrap_or_default();
            let write = async {
                if unsent.is_empty() {
                    writer.flush().await.map(|()| 0)
                } else {
                    writer.write(unsent).await
                }
            };
            tokio::select! {
                biased;
                written = write, if !unsent.is_empty() || !is_flushed => {
                    let count = written.map_err(|_| BROKEN)?;
                    // There is usually nothing left to flush, so trying now saves a loop iteration.
                    is_flushed = count == 0 || matches!(writer.flush().now_or_never(), Some(Ok(())));
                    self.on_written(count);
                    if count == WRITE_BYTES_MAX {
                        yield_now().await;
                    }
                }
                Some(encoded) = OptionFuture::from(self.encoding.as_mut()) => self.on_encoded(encoded)?,
                output = self.lane.next(), if self.encoding.is_none() => {
                    self.on_output(output.unwrap_or(ClientOutput::Closed(CloseReason::Stopped)))?;
                }
                read = reader.read_buf(&mut self.input), if is_reading => {
                    read.ok().filter(|count| *count > 0).ok_or(BROKEN)?;
                }
                Some(outcome) = OptionFuture::from(self.reconfig.as_mut()) => {
                    self.on_reconfigured(outcome)?;
                }
                () = &mut connect_timeout, if !self.protocol.is_established() => {
                    return Err(Disconnect("timed out waiting for the client to establish a session"));
                }
            }
        }
    }

    fn on_reconfigured(&mut self, outcome: Reconfigured) -> Result<(), Disconnect> {
        self.reconfig = None;
        match outcome {
            Reconfigured::Finished(result) => {
                let step = self.protocol.on_reconfigured(result)?;
                self.submit(step, 0);
            }
            Reconfigured::Removed(config) => self.final_config = Some(config),
            Reconfigured::Unknown => {
                return Err(Disconnect("the outcome of a reconfig is unknown"));
            }
        }
        Ok(())
    }

    /// Appends the reply to the `reconfig` that removed this server, if this client sent it. The
    /// lane responds to that request before it closes the connection.
    async fn on_removed(&mut self) {
        if let Some(reconfig) = self.reconfig.take()
            && let Ok(Reconfigured::Removed(config)) = timeout(REMOVAL_TIMEOUT, reconfig).await
        {
            self.final_config = Some(config);
        }
        if let Some(config) = self.final_config.take().filter(|_| !self.pings.holds_output()) {
            _ = self.protocol.on_removed(config.into(), &mut self.output);
        }
    }

    /// Passes the inputs to the lane, which may run inline on this thread, and collects its
    /// outputs. Returns true if there were any outputs.
    fn exchange(&mut self) -> Result<bool, Disconnect> {
        if self.output.is_empty() && self.encoding.is_none() {
            self.lane.on_sent();
        }
        self.lane.flush();
        let mut has_output = false;
        while self.encoding.is_none()
            && let Some(output) = self.lane.try_next()
        {
            self.on_output(output)?;
            has_output = true;
        }
        Ok(has_output)
    }

    fn takes_requests(&self) -> bool {
        (self.protocol.is_reading() || self.protocol.takes_ping(&self.input)) && self.has_capacity()
    }

    fn has_capacity(&self) -> bool {
        self.requests.len() + self.pings.unanswered < REQUESTS_MAX
            && self.request_bytes < REQUEST_BYTES_MAX
            && self.output.len() < REQUEST_BYTES_MAX
    }

    /// Passes complete frames to the lane. Stops after a frame that contains a login, and returns
    /// that login.
    fn take_frames(&mut self) -> Result<Option<Login>, Disconnect> {
        self.take_steps();
        while self.takes_requests()
            && (self.requests.is_empty() || self.charge_expansion())
            && let Some(length) = self
                .protocol
                .next_length(&self.input)?
                .filter(|length| self.input.len() >= 4 + length)
        {
            self.input.advance(4);
            let frame = self.input.split_to(length).freeze();
            self.meter.on_frame(&frame);
            let (step, login) = self.protocol.on_frame(frame, clock::wall_ms().cast_signed())?;
            if self.submit(step, length) > length + EXPANSION_BYTES_MAX && !self.charge_expansion()
            {
                return Err(OVER_BUDGET);
            }
            self.take_steps();
            if login.is_some() {
                return Ok(login);
            }
        }
        Ok(None)
    }

    /// Passes the remaining steps of the last frame to the lane, a few at a time. Each step has a
    /// bounded size.
    fn take_steps(&mut self) {
        while self.has_capacity()
            && self.request_bytes < PARTS_BYTES_MAX
            && let Some(step) = self.protocol.next_step()
        {
            self.submit(step, 0);
        }
    }

    /// Increases the charge if the decoded requests are much larger than their frames. Returns
    /// false if they do not fit in the budget.
    fn charge_expansion(&mut self) -> bool {
        let [requests, _] = &mut self.charges;
        let bytes = self.request_bytes + self.input.len();
        bytes <= requests.bytes() + EXPANSION_BYTES_MAX || requests.try_resize(bytes).is_ok()
    }

    /// Submits a step to the lane, and returns its memory cost. `length` is the size of its frame,
    /// which was charged before reading and can be much smaller than the cost.
    fn submit(&mut self, step: Step, length: usize) -> usize {
        let decoded = match &step {
            Step::Write(command) => command.footprint(),
            Step::Read(query) | Step::Sync(query) => query.footprint(),
            Step::Ping => 0,
        };
        let cost = REQUEST_COST + length.max(decoded);
        let request = match step {
            Step::Write(command) => self.call.request(Body::Write(command.into())),
            Step::Read(query) => self.call.read(query).with(self.reads),
            Step::Sync(query) => self.call.read(query),
            Step::Ping => {
                self.pings.unanswered += 1;
                self.lane.ping();
                return 0;
            }
        };
        self.lane.request(request, cost - REQUEST_COST);
        self.requests.push_back(cost);
        self.request_bytes += cost;
        cost
    }

    /// Authenticates the client as a cluster user. A client that is not a user stays connected, and
    /// keeps its identity for ACL checks.
    async fn log_in(
        &mut self,
        login: Login,
        reader: &mut (impl AsyncRead + Unpin),
    ) -> Result<(), Disconnect> {
        let dispatcher = &self.service.dispatcher;
        // A client only logs in once per connection, so it has to reconnect to try again.
        let gone = async {
            while self.input.len() < 8 * BUFFER_BYTES {
                if !matches!(reader.read_buf(&mut self.input).await, Ok(1..)) {
                    return;
                }
            }
            sleep(CONNECT_TIMEOUT).await;
        };
        let user = tokio::select! {
            biased;
            user = log_in(dispatcher, &self.call, login.clone(), self.origin.from) => user,
            // Abandon the check if the client has disconnected, so that it does not delay other
            // logins.
            () = gone => return Err(BROKEN),
        };
        let user = user.map_err(|_| Disconnect("the login cannot be verified at the moment"))?;
        if let (Some(_), Proof::Password(password)) = (&user, &login.proof)
            && crate::auth::service::zookeeper::knows_user_identities(dispatcher).await
        {
            self.protocol.on_user_password(&login.name, password);
        }
        // A client that is already authenticated keeps its identity.
        if let Some(call) = user.filter(|_| dispatcher.gate.is_unauthenticated(&self.call)) {
            self.share = dispatcher.gate.share_of(&call, self.origin, &mut self.shares);
            self.charges = charges_of(&self.share);
            self.call = call;
            self.admit()?;
        }
        Ok(())
    }

    /// Charges the buffers and reserves capacity for the next frame. Returns true if the socket
    /// should be read.
    fn charge(&mut self) -> Result<bool, Disconnect> {
        let wanted = if self.takes_requests() {
            self.protocol.next_length(&self.input)?.map_or(0, |length| 4 + length)
        } else {
            0
        };
        let [requests, output] = &mut self.charges;
        let unread = self.input.len();
        output.try_resize(self.output.len()).map_err(|_| OVER_BUDGET)?;
        if requests.try_resize(self.request_bytes + wanted.max(unread)).is_err() {
            // Outstanding requests will free up budget when they complete.
            return if self.requests.is_empty() { Err(OVER_BUDGET) } else { Ok(false) };
        }
        reserve_input(&mut self.input, wanted, self.requests.len() > 1);
        // Do not read while a complete frame is buffered. That frame was waiting for a response,
        // whose reply must now be written first.
        Ok(self.takes_requests() && (wanted == 0 || unread < wanted))
    }

    /// Charges a large reply before it is encoded. Until then, it shares its data with the store.
    fn reserve(&mut self, bytes: usize) -> Result<(), Disconnect> {
        if bytes > BUFFER_BYTES {
            let [_, output] = &mut self.charges;
            output.try_resize(self.output.len() + bytes).map_err(|_| OVER_BUDGET)?;
            self.output.reserve(bytes);
        }
        Ok(())
    }

    fn on_output(&mut self, output: ClientOutput) -> Result<(), Disconnect> {
        self.meter.on_output(&output);
        let bytes = output.bytes() as usize;
        match output {
            ClientOutput::Response(response) => {
                let response = response.and_then(|it| match it {
                    ServiceResponse::ZooKeeper(response) => Ok(response),
                    _ => Err(BadRequest::NoSuchKeyspace.into()),
                });
                self.request_bytes -= self.requests.pop_front().unwrap_or(0);
                if let Some(reply) = self.protocol.respond(response, &mut self.output)? {
                    self.encode(reply, bytes)?;
                }
            }
            ClientOutput::Event(Change::ZooKeeper(change)) => {
                self.reserve(bytes)?;
                self.protocol.on_event(&change, &mut self.output);
            }
            ClientOutput::Event(_) => {}
            ClientOutput::Pong => {
                if self.pings.on_pong() {
                    self.protocol.on_pong(&mut self.output);
                }
            }
            ClientOutput::Closed(reason) => {
                // The session was not reconfirmed, so the final write must not send the output that
                // was held for the confirmation.
                if self.pings.holds_output() {
                    self.output.truncate(self.written);
                }
                return Err(Disconnect(describe(reason)));
            }
        }
        Ok(())
    }

    /// Encodes a reply of approximately `bytes` bytes, on a converter thread if it is large.
    ///
    /// If the budget cannot cover the wait for a converter, the reply is encoded inline. The
    /// protocol has no way to reject it, and it uses less memory once encoded.
    fn encode(&mut self, response: ClientReply, bytes: usize) -> Result<(), Disconnect> {
        let memory = bytes + response.list_bytes();
        let account = &self.share.responses;
        if memory > INLINE_BYTES_MAX
            && bytes <= account.item_max()
            && let Some(reserved) = account.try_take(memory)
        {
            self.encoding = Some(Box::pin(self.service.converters.run(move || {
                let mut reply = Vec::with_capacity(bytes);
                Encoded { outcome: response.append_to(&mut reply), reply, _reserved: reserved }
            })));
            return Ok(());
        }
        self.reserve(bytes)?;
        response.append_to(&mut self.output)
    }

    fn on_encoded(&mut self, encoded: Option<Encoded>) -> Result<(), Disconnect> {
        self.encoding = None;
        let encoded = encoded.ok_or(Disconnect(describe(CloseReason::Stopped)))?;
        let [_, output] = &mut self.charges;
        output.try_resize(self.output.len() + encoded.reply.len()).map_err(|_| OVER_BUDGET)?;
        if self.output.is_empty() {
            self.output = encoded.reply;
        } else {
            self.output.extend(encoded.reply);
        }
        self.pings.hold_output();
        self.lane.ping();
        encoded.outcome
    }

    fn on_written(&mut self, count: usize) {
        self.written += count;
        if self.written == self.output.len() {
            self.output.clear();
            self.output.shrink_to(BUFFER_BYTES);
            self.written = 0;
        }
    }
}

/// Reserves capacity in `input` for the next read, and for a frame of `wanted` bytes at its start.
fn reserve_input(input: &mut BytesMut, wanted: usize, is_pipelined: bool) {
    let kept_bytes_max = if is_pipelined { 32 * BUFFER_BYTES } else { 2 * BUFFER_BYTES };
    if input.is_empty() && input.capacity() > kept_bytes_max {
        *input = BytesMut::new();
    }
    let needed = wanted.saturating_sub(input.len()).max(BUFFER_BYTES / 2);
    // Outstanding requests keep their buffer alive, so fill the current buffer before allocating
    // another.
    if input.capacity() - input.len() < needed {
        input.reserve(if is_pipelined { needed.max(PIPELINED_READ_BYTES) } else { needed });
    }
}

const fn describe(reason: CloseReason) -> &'static str {
    match reason {
        CloseReason::Unconfirmed => "the session was not confirmed by a leader in time",
        CloseReason::Detached => "the session expired or moved to another connection",
        CloseReason::OutcomeUnknown => "the outcome of a write is unknown",
        CloseReason::EventsLost => "watch events were lost",
        CloseReason::RightsChanged => "a watch event cannot be authorized",
        CloseReason::LeaderFound => "this member is no longer read-only",
        CloseReason::Stopped => "this member is shutting down",
        CloseReason::Removed => "this member was removed from the cluster",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_pongs_do_not_release_a_converted_reply() {
        let mut pings = Pings { unanswered: 2, ..Pings::default() };
        pings.hold_output();
        pings.hold_output();
        let mut for_client = 0;
        for _ in 0..4 {
            assert!(pings.holds_output());
            for_client += usize::from(pings.on_pong());
        }
        assert!(!pings.holds_output());
        assert_eq!(for_client, 2);
    }

    #[test]
    fn large_read_buffer_is_only_for_pipelining_clients_and_is_filled_first() {
        let mut input = BytesMut::new();
        reserve_input(&mut input, 0, false);
        assert!(input.capacity() <= BUFFER_BYTES);
        let mut frames = Vec::new();
        let mut buffers = 0;
        for _ in 0..100 {
            input.extend([0; 300]);
            frames.push(input.split().freeze());
            let before = input.capacity();
            reserve_input(&mut input, 0, true);
            buffers += usize::from(input.capacity() > before);
        }
        assert_eq!(buffers, 5);
    }
}
