//! Makes individual etcd API calls, for workloads in which each request depends on the previous
//! response.

use crate::load::error::CallError;
use crate::load::request::response::unframed;
use crate::load::request::template::framed;
use crate::load::stats::recorder::Kind;
use crate::load::wire::Connection;
use crate::load::wire::calls::CallInfo;
use crate::load::wire::request::Method;
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    PutRequest, PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_local;
use tokio::time::timeout;

const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// A unary request, with its method and response type.
pub(crate) trait Request: Message {
    const METHOD: Method;
    type Response: Message + Default;
}

macro_rules! requests {
    ($($method:ident: $request:ty => $response:ty,)*) => {$(
        impl Request for $request {
            const METHOD: Method = Method::$method;
            type Response = $response;
        }
    )*};
}

requests! {
    Put: PutRequest => PutResponse,
    Range: RangeRequest => RangeResponse,
    Txn: TxnRequest => TxnResponse,
    Delete: DeleteRangeRequest => DeleteRangeResponse,
    Compact: CompactionRequest => CompactionResponse,
    Grant: LeaseGrantRequest => LeaseGrantResponse,
    KeepAlive: LeaseKeepAliveRequest => LeaseKeepAliveResponse,
    Lock: LockRequest => LockResponse,
    Unlock: UnlockRequest => UnlockResponse,
}

type Responder = oneshot::Sender<Result<Bytes, CallError>>;

/// A connection that can be shared by concurrent calls. It never reconnects or retries.
pub(crate) struct Channel(mpsc::UnboundedSender<(Method, Bytes, Responder)>);

impl Channel {
    pub(crate) async fn dial(endpoint: &str, keyspace: Option<&str>) -> Result<Self, CallError> {
        Ok(Self::over(Connection::dial(endpoint, keyspace).await?))
    }

    pub(crate) fn over(connection: Connection) -> Self {
        let (sender, queue) = mpsc::unbounded_channel();
        let mut driver = Driver { connection, queue, waiting: BTreeMap::new(), next_id: 0 };
        // If the driver fails, it drops the responders, which fails their calls.
        spawn_local(poll_fn(move |cx| driver.poll(cx)));
        Self(sender)
    }

    pub(crate) async fn call<R: Request>(&self, request: &R) -> Result<R::Response, CallError> {
        let (responder, response) = oneshot::channel();
        self.0.send((R::METHOD, framed(request), responder)).map_err(|_| CallError::Connection)?;
        let response = timeout(CALL_TIMEOUT, response).await.map_err(|_| CallError::Unfinished)?;
        let message = response.map_err(|_| CallError::Connection)??;
        R::Response::decode(message).map_err(|_| CallError::BadResponse)
    }

    /// Sends a put and returns its revision.
    pub(crate) async fn put(&self, request: &PutRequest) -> Result<i64, CallError> {
        Ok(self.call(request).await?.header.ok_or(CallError::BadResponse)?.revision)
    }
}

/// The task that performs a channel's I/O.
struct Driver {
    connection: Connection,
    queue: mpsc::UnboundedReceiver<(Method, Bytes, Responder)>,
    /// The calls in flight, keyed by the ID stored in the `key` field of their [`CallInfo`].
    waiting: BTreeMap<u64, Responder>,
    next_id: u64,
}

impl Driver {
    /// Drives the connection. Completes when the channel is dropped or the connection fails.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CallError>> {
        self.connection.receive(cx, |_, info, body| {
            if let Some(responder) = self.waiting.remove(&info.key) {
                let _ = responder.send(body.and_then(unframed).map(Bytes::copy_from_slice));
            }
        })?;
        let due = Instant::now();
        while self.connection.ready() {
            let Poll::Ready(call) = self.queue.poll_recv(cx) else { break };
            let Some((method, body, responder)) = call else { return Poll::Ready(Ok(())) };
            self.next_id += 1;
            self.waiting.insert(self.next_id, responder);
            let info = CallInfo { kind: Kind::Txn, key: self.next_id, due };
            self.connection.begin(method, body, info);
        }
        self.connection.send(cx)?;
        Poll::Pending
    }
}
