//! Forwards `Range`, `Put`, `DeleteRange` and `Txn`. Reads get the proxy's default consistency, and
//! writes get a sequence number.

use super::context::Client;
use super::writers::{self, Write};
use crate::grpc::message::Messages;
use crate::grpc::peek::Access;
use crate::upstream::exchange::Reply;
use crate::upstream::head::{Head, KEYSPACE};
use bytes::Bytes;
use client::{Consistency, Level};
use client_core::{CallPlan, Placement, Repeat};
use http::{HeaderName, HeaderValue};
use proto::cause::Cause;
use proto::metadata;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

const CONSISTENCY: HeaderName = HeaderName::from_static(metadata::CONSISTENCY);
const SESSION: HeaderName = HeaderName::from_static(metadata::SESSION);

/// How long a write waits for earlier watches on the same connection to be created.
const ORDER_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn call(
    client: &Client,
    mut head: Head,
    requests: Messages,
    peek: fn(&[u8]) -> Option<Access<'_>>,
) -> Result<Reply, Status> {
    let mut request = requests.only().await?;
    let message = request.message()?;
    request.charge.try_grow(message.len().saturating_sub(request.bytes.len()))?;
    let shared = &client.shared;
    let bytes = request.bytes.clone();
    let default = default_levels(client, &head);
    let keeps_session = default.is_some_and(has_session);
    if keeps_session {
        head.headers.insert(SESSION, HeaderValue::from_static(""));
    }
    let mut reply = match peek(&message) {
        Some(Access::Read { key, serializable }) => {
            if let Some(levels) = default.filter(|_| !serializable) {
                let token = client.session.token().filter(|_| keeps_session);
                head.headers.extend(token.and_then(|it| Some((SESSION, value(&it)?))));
                head.headers.extend(value(&levels).map(|levels| (CONSISTENCY, levels)));
            }
            let plan = read_plan(&head, key, serializable);
            match shared.cluster.unary(&head, plan, bytes.clone()).await {
                Err(why) if keeps_session && Cause::of(&why) == Cause::SessionObsolete => {
                    Box::pin(repair_session(client, &mut head, key, bytes)).await?
                }
                reply => reply?,
            }
        }
        Some(Access::Write { key }) => {
            if client.order.try_write().is_err() {
                let _ = Box::pin(timeout(ORDER_TIMEOUT, client.order.write())).await;
            }
            let write = Write::Etcd(bytes);
            writers::write(&shared.cluster, &shared.writers, &mut head, key, &write).await?
        }
        // The request is malformed. Forward it anyway, so that the member reports the error.
        None => {
            let plan = CallPlan::new(Placement::Strong, Repeat::IfDeclined);
            Box::pin(shared.cluster.unary(&head, plan, bytes)).await?
        }
    };
    if keeps_session
        && let Some(token) = reply.headers.remove(SESSION)
        && let Some(token) = token.to_str().ok().and_then(|it| it.parse().ok())
    {
        client.session.merge(token);
    }
    shared.cluster.maybe_refresh(&head);
    Ok(reply)
}

/// Retries a read as a linearizable read, and resets the session to the positions that it returns.
async fn repair_session(
    client: &Client,
    head: &mut Head,
    key: &[u8],
    request: Bytes,
) -> Result<Reply, Status> {
    let repair = client.session.begin_repair();
    head.headers.remove(CONSISTENCY);
    head.headers.insert(SESSION, HeaderValue::from_static(""));
    let reply = client.shared.cluster.unary(head, read_plan(head, key, false), request).await?;
    let token = reply.headers.get(SESSION).and_then(|it| it.to_str().ok());
    if let Some((repair, Ok(token))) = repair.zip(token.map(str::parse)) {
        repair.finish(token);
    }
    Ok(reply)
}

/// Returns the consistency levels that the proxy applies to this call, or `None` if the client
/// manages consistency itself.
///
/// A connection only has a session in the proxy's keyspace, so reads in other keyspaces stay
/// linearizable if the levels would require a session.
fn default_levels(client: &Client, head: &Head) -> Option<Consistency> {
    let shared = &client.shared;
    let headers = &head.headers;
    let has_token = || {
        headers.get(KEYSPACE) == shared.keyspace.as_ref() && !client.has_left_session.load(Relaxed)
    };
    let applies = shared.consistency != Consistency::LINEARIZABLE
        && !headers.contains_key(CONSISTENCY)
        && !headers.contains_key(SESSION)
        && (has_token() || !has_session(shared.consistency));
    applies.then_some(shared.consistency)
}

fn has_session(levels: Consistency) -> bool {
    levels.choices().iter().any(|choice| choice.level == Level::Session)
}

fn value(text: &impl ToString) -> Option<HeaderValue> {
    text.to_string().try_into().ok()
}

/// Plans a read. If its consistency levels cannot be parsed, it is sent to the leader, which
/// rejects it.
fn read_plan<'a>(head: &Head, key: &'a [u8], serializable: bool) -> CallPlan<'a> {
    let levels = match head.headers.get(CONSISTENCY) {
        Some(text) => text.to_str().ok().and_then(|it| it.parse().ok()).unwrap_or_default(),
        None if serializable => Consistency::EVENTUAL,
        None => Consistency::LINEARIZABLE,
    };
    CallPlan::read(levels).on_key(key)
}
