//! Performs the I/O for an [`Exchange`], the state machine that handles one Consul request.

use super::service::{ConsulService, EvaluationKey};
use super::shared_reads::ExecutedBy;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::consul::ConsulCaller;
use crate::lane::watch_queue::{WatchPayload, WatchQueue};
use crate::transport::budget::pool::Charge;
use crate::transport::budget::share::Share;
use api::consul::{Contact, Evaluation, Exchange, Reply, Served, Step, Wait, WaitEnd};
use base::WatchKey;
use base::codec::Codec;
use consul::{Action, Command, Read};
use ingress::budget::{Reservation, guarded};
use model::contract::Response as _;
use model::{BadRequest, Consistency, Unavailable, UnknownOutcome};
use node::event::{RequestError, WatchEvent};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Maximum size of data that is converted to or from JSON inline. Larger data is converted on a
/// low-priority thread, because the socket threads also carry the heartbeats between nodes.
pub(super) const INLINE_BYTES_MAX: usize = 32 << 10;

/// The inline limit for a single key-value pair. Its JSON is almost entirely Base64, which is
/// cheaper to encode than switching threads twice.
const INLINE_PAIR_BYTES_MAX: usize = 128 << 10;

/// Replies up to this size are sent even if the budget is exhausted.
pub(super) const SHORT_REPLY_BYTES_MAX: usize = 1 << 10;
/// How long a read waits for memory to hold its result.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(10);

/// Drives one request whose caller has been authenticated.
pub(super) struct Driver<'a> {
    pub(super) service: &'a ConsulService,
    pub(super) caller: &'a ConsulCaller,
    pub(super) share: &'a Share,
    /// The size of the request body, in bytes.
    pub(super) bytes: usize,
    /// The [rendering key](api::consul::rendering_key), if the request is a blocking query.
    pub(super) rendering: Option<String>,
}

/// The result of a finished exchange.
pub(super) struct Ended {
    pub(super) reply: Reply,
    /// True if a write was applied, which consumes the request's sequence number.
    pub(super) has_written: bool,
    /// The memory charged for the reply. `None` for a rejection, which is always short.
    pub(super) charge: Option<Charge>,
}

/// The resources and effects of an exchange in progress.
struct Progress {
    /// The memory charged for the reply.
    charge: Charge,
    /// The size of the last [`Evaluation`]'s body, which is charged once for all queries that share
    /// it.
    shared_bytes: usize,
    written: Option<Written>,
}

/// The kind of write that was applied.
#[derive(Clone, Copy)]
enum Written {
    /// A successful transaction, whose results can be omitted from the reply.
    Transaction,
    Other,
}

/// A watch that is closed on drop.
struct OpenWatch<'a> {
    dispatcher: &'a Dispatcher,
    key: WatchKey,
}

impl Drop for OpenWatch<'_> {
    fn drop(&mut self) {
        self.dispatcher.metrics().counted.consul_blocking.dec();
        self.dispatcher.close(self.key);
    }
}

impl From<Reply> for Ended {
    fn from(reply: Reply) -> Self {
        Self { reply, has_written: false, charge: None }
    }
}

impl Progress {
    /// Charges the reply to the budget, and returns false if it does not fit. The first `covered`
    /// bytes are already reserved.
    fn charge_reply(&mut self, bytes: usize, covered: usize) -> bool {
        let bytes =
            bytes.saturating_sub(self.shared_bytes).min(self.charge.pool().account.item_max());
        // Always allow a short reply. It may be an error, which must not be masked by a budget
        // error.
        if bytes <= covered.max(self.charge.bytes()) + SHORT_REPLY_BYTES_MAX {
            self.charge.resize(bytes);
            return true;
        }
        self.charge.try_resize(bytes).is_ok()
    }

    fn end(self, reply: Reply) -> Ended {
        Ended { reply, has_written: self.written.is_some(), charge: Some(self.charge) }
    }

    /// Ends an exchange whose reply does not fit in the budget. Only reads are rejected, because a
    /// write cannot be undone.
    fn end_without_memory(self) -> Ended {
        let reply = match self.written {
            None => RequestError::from(Unavailable::TooManyRequests).into(),
            Some(Written::Transaction) => Reply::without_results(),
            Some(Written::Other) => RequestError::from(UnknownOutcome::OutcomeLost).into(),
        };
        Ended { has_written: self.written.is_some(), ..reply.into() }
    }
}

/// Returns the memory needed for a result and its JSON, or `None` if the result is small enough to
/// convert inline.
fn memory_to_convert(result: &Result<Served, RequestError>) -> Option<usize> {
    let bytes = result.as_ref().ok()?.response.bytes() as usize;
    // Base64 makes a value a third larger.
    (bytes > INLINE_BYTES_MAX).then_some(bytes + bytes / 2)
}

fn is_one_cheap_pair(served: &Served) -> bool {
    matches!(&served.response.rows[..], [row] if row.pair().is_some())
        && served.response.bytes() as usize <= INLINE_PAIR_BYTES_MAX
}

impl Driver<'_> {
    pub(super) async fn run(&self, mut exchange: Exchange, mut step: Step) -> Ended {
        let deadline = Instant::now() + exchange.time_limit().unwrap_or_default();
        let mut progress =
            Progress { charge: self.share.output.nothing(), shared_bytes: 0, written: None };
        loop {
            let next = match step {
                Step::Read { query, level } if exchange.time_limit().is_some() => {
                    let result = Box::pin(self.read_shared(&mut exchange, query.read, level)).await;
                    progress.shared_bytes = result.as_ref().map_or(0, |it| it.body().len());
                    Some(exchange.on_evaluation(result))
                }
                Step::Read { query, level } => {
                    progress.shared_bytes = 0;
                    self.read(&mut exchange, query.read, level, &mut progress).await
                }
                Step::Write(command) => self.write(&mut exchange, *command, &mut progress).await,
                // Box the future, because it is large and most requests never get here.
                Step::Wait(wait) => {
                    let next = exchange.on_wait_ended(Box::pin(self.wait(wait, deadline)).await);
                    if matches!(next, Step::Read { .. })
                        && let Err(reply) = Box::pin(self.service.check_expiry(self.caller)).await
                    {
                        return reply.into();
                    }
                    Some(next)
                }
                Step::DescribeCluster => {
                    Some(exchange.on_cluster(self.service.keyspace.cluster().await))
                }
                Step::RemoveServer(server) => {
                    let removed =
                        Box::pin(self.service.keyspace.remove_server(self.caller, &server));
                    Some(exchange.on_removed(removed.await))
                }
                Step::FindContact => Some(exchange.on_contact(self.contact().await)),
                Step::Reply(reply) => return progress.end(reply),
            };
            match next.filter(|next| progress.charge_reply(exchange.reply_bytes(next), 0)) {
                Some(next) => step = next,
                None => return progress.end_without_memory(),
            }
        }
    }

    /// Performs a read. Returns `None` if it times out waiting for memory for the result.
    async fn read(
        &self,
        exchange: &mut Exchange,
        read: Read,
        level: Consistency,
        progress: &mut Progress,
    ) -> Option<Step> {
        match self.fetch(read, level).await? {
            (result, Some(reserved)) => self.convert(exchange, result, reserved, progress).await,
            (result, None) => Some(exchange.on_result(result)),
        }
    }

    /// Reads from the keyspace, and reserves the memory to convert a large result. Returns `None`
    /// if it times out waiting for that memory.
    async fn fetch(
        &self,
        read: Read,
        level: Consistency,
    ) -> Option<(Result<Served, RequestError>, Option<Reservation>)> {
        let account = &self.share.output.account;
        let fetch =
            async |read| self.observe(self.service.keyspace.read(self.caller, read, level).await);
        let result = fetch(read.clone()).await;
        let Some(bytes) = memory_to_convert(&result) else { return Some((result, None)) };
        if let Some(reserved) = account.try_take(bytes) {
            return Some((result, Some(reserved)));
        }
        // Drop the result and read again later, because no budget would account for it while
        // waiting.
        drop(result);
        let mut reserved = timeout(MEMORY_WAIT_MAX, account.take(bytes)).await.ok()??;
        let result = fetch(read).await;
        let bytes = memory_to_convert(&result).unwrap_or_default();
        reserved.try_resize(bytes.min(account.item_max())).then_some((result, Some(reserved)))
    }

    /// Performs a blocking query's read, together with the identical reads of other requests.
    async fn read_shared(
        &self,
        exchange: &mut Exchange,
        read: Read,
        level: Consistency,
    ) -> Result<Evaluation, RequestError> {
        let mut key = EvaluationKey {
            caller: self.caller.call().caller().clone(),
            secret: self.caller.secret_text().map(Into::into),
            read: Vec::new(),
            rendering: self.rendering.clone().unwrap_or_default(),
        };
        read.put(&mut key.read);
        level.put(&mut key.read);
        let evaluate = self.evaluate(exchange, read.clone(), level);
        let (result, by) = self.service.evaluations.read(key, evaluate).await;
        if by == ExecutedBy::Another {
            let outcome = result.as_ref().map(drop).map_err(|why| *why);
            self.service.keyspace.audit_shared_read(self.caller, read, outcome);
        }
        result
    }

    /// Reads and renders a blocking query's result. Its memory is charged to this caller until the
    /// last request that shares it has sent it.
    async fn evaluate(
        &self,
        exchange: &mut Exchange,
        read: Read,
        level: Consistency,
    ) -> Result<Evaluation, RequestError> {
        const BUSY: Unavailable = Unavailable::TooManyRequests;
        let account = &self.share.output.account;
        let (served, reserved) = self.fetch(read, level).await.ok_or(BUSY)?;
        let served = served?;
        let evaluation = if reserved.is_none() || is_one_cheap_pair(&served) {
            exchange.evaluate(&served)
        } else {
            let moved = std::mem::take(exchange);
            let work = move || (moved.evaluate(&served), moved);
            let (evaluation, moved) = self.service.converters.run(work).await.ok_or(BUSY)?;
            *exchange = moved;
            evaluation
        };
        let evaluation = evaluation.ok_or(BUSY)?;
        let bytes = evaluation.body().len().min(account.item_max());
        if bytes <= SHORT_REPLY_BYTES_MAX {
            return Ok(evaluation);
        }
        let mut reserved = reserved.unwrap_or_else(|| account.nothing());
        reserved.try_resize(bytes).then_some(()).ok_or(BUSY)?;
        Ok(evaluation.guard_body(|body| guarded(body, reserved)))
    }

    /// Performs a write. Returns `None` if there is no memory for the result.
    async fn write(
        &self,
        exchange: &mut Exchange,
        command: Command,
        progress: &mut Progress,
    ) -> Option<Step> {
        let lists_results = matches!(command.action, Action::Txn { wants_rows: true, .. });
        let result =
            self.observe(self.service.keyspace.write(self.caller, command, self.bytes).await);
        progress.written = result.as_ref().ok().map(|it| match it.response.rejection() {
            None if lists_results => Written::Transaction,
            _ => Written::Other,
        });
        let Some(bytes) = memory_to_convert(&result) else {
            return Some(exchange.on_result(result));
        };
        // Do not queue behind reads that are waiting for memory.
        let account = &self.share.output.account;
        let mut reserved = account.nothing();
        reserved.try_resize(bytes.min(account.item_max())).then_some(())?;
        self.convert(exchange, result, reserved, progress).await
    }

    /// Passes a large result to the exchange on a converter thread. The memory reservations bound
    /// the converter queue, and each caller's share of it.
    async fn convert(
        &self,
        exchange: &mut Exchange,
        result: Result<Served, RequestError>,
        reserved: Reservation,
        progress: &mut Progress,
    ) -> Option<Step> {
        let is_cheap = result.as_ref().is_ok_and(is_one_cheap_pair);
        let mut moved = std::mem::take(exchange);
        let work = move || (moved.on_result(result), moved, reserved);
        let (step, moved, reserved) =
            if is_cheap { work() } else { self.service.converters.run(work).await? };
        *exchange = moved;
        progress.charge_reply(exchange.reply_bytes(&step), reserved.amount()).then_some(step)
    }

    /// Detects from a result that the keyspace was deleted, so that the next request creates it
    /// again.
    fn observe(&self, result: Result<Served, RequestError>) -> Result<Served, RequestError> {
        if matches!(result, Err(RequestError::Bad(BadRequest::NoSuchKeyspace))) {
            self.service.setup.on_deleted();
        }
        result
    }

    async fn contact(&self) -> Option<Contact> {
        let status =
            self.service.dispatcher().keyspace_status(self.caller.call().keyspace).await.ok()?;
        Some(Contact { has_leader: status.leader.is_some(), age: status.last_contact })
    }

    async fn wait(&self, wait: Wait, deadline: Instant) -> WaitEnd {
        let dispatcher = self.service.dispatcher();
        let leader_lost =
            dispatcher.leaders.leader_lost(self.caller.call().keyspace, Some(Instant::now()));
        tokio::select! {
            biased;
            () = sleep_until(deadline) => WaitEnd::Deadline,
            end = self.next_change(wait) => end,
            () = leader_lost => WaitEnd::Interrupted,
            () = dispatcher.closing() => WaitEnd::Shutdown,
        }
    }

    async fn next_change(&self, Wait { pause, filter, after }: Wait) -> WaitEnd {
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let dispatcher = self.service.dispatcher();
        let watch = OpenWatch { dispatcher, key: dispatcher.watch_key() };
        let (queue, mut updates) = WatchQueue::new(None);
        dispatcher.metrics().counted.consul_blocking.inc();
        dispatcher.open(
            watch.key,
            self.caller.call().watch(filter.into(), Some(after.next()), 1),
            queue,
        );
        loop {
            match updates.recv().await.map(|it| it.payload) {
                Some(WatchPayload::Event(
                    WatchEvent::Opened { .. }
                    | WatchEvent::Progress { .. }
                    | WatchEvent::Moved { .. },
                )) => {}
                Some(WatchPayload::Event(WatchEvent::Changes { revision, .. })) => {
                    return WaitEnd::Change(revision);
                }
                _ => return WaitEnd::Interrupted,
            }
        }
    }
}
