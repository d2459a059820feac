//! A watch stream that multiplexes many watchers, as the etcd client does.

use super::connection::{Link, WATCH, dial, route};
use super::counts::EventCounts;
use crate::load::error::CallError;
use crate::load::plan::{Plan, STAMP, share};
use crate::load::request::template::{FRAME, PREFIX, framed};
use crate::load::stats::recorder::{Kind, Recorder, Success};
use bytes::{Buf, Bytes, BytesMut};
use client::wire::watch_request::RequestUnion;
use client::wire::{WatchCreateRequest, WatchRequest, WatchResponse};
use h2::{RecvStream, SendStream};
use prost::Message;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};
use xtask::Result;

pub(crate) struct WatchStream {
    stream: RecvStream,
    buffer: BytesMut,
    /// The last revision seen by each watcher.
    revisions: BTreeMap<i64, i64>,
    /// Kept alive because dropping them would close the stream.
    _requests: SendStream<Bytes>,
    _link: Link,
}

/// Creates the plan's watchers, if any, using one stream per connection.
pub(crate) async fn open_all(plan: &Plan, endpoints: &[String]) -> Result<Vec<WatchStream>> {
    let count = if plan.has_watchers() { plan.conns().min(plan.watchers) } else { 0 };
    let mut streams = Vec::new();
    for (index, endpoint) in endpoints.iter().cycle().take(count).enumerate() {
        let watchers = share(plan.watchers, count, index);
        let stream = WatchStream::open(endpoint, plan.keyspace.as_deref(), watchers).await;
        streams
            .push(stream.map_err(|error| format!("{endpoint}: failed to create watch: {error}"))?);
    }
    Ok(streams)
}

impl WatchStream {
    /// Creates the watchers and waits until they are confirmed.
    async fn open(
        endpoint: &str,
        keyspace: Option<&str>,
        watchers: usize,
    ) -> Result<Self, CallError> {
        let mut stream = Self::create(endpoint, keyspace, vec![prefix(PREFIX); watchers]).await?;
        while stream.revisions.len() < watchers {
            let response = stream.next().await?;
            if response.canceled || !response.created {
                return Err(CallError::Watch);
            }
            let revision = response.header.map_or(0, |header| header.revision);
            let _ = stream.revisions.insert(response.watch_id, revision);
        }
        Ok(stream)
    }

    /// Opens a stream and sends the given watch requests, without waiting for confirmation.
    pub(crate) async fn create(
        endpoint: &str,
        keyspace: Option<&str>,
        watches: Vec<WatchCreateRequest>,
    ) -> Result<Self, CallError> {
        let (mut link, driver) = dial(endpoint, keyspace).await?;
        // Connection errors can be ignored here, since they also surface on the streams.
        tokio::task::spawn_local(async move { drop(driver.await) });
        std::future::poll_fn(|cx| link.sender.poll_ready(cx)).await?;
        let (response, mut requests) = link.open(&route(endpoint, WATCH)?)?;
        for create in watches {
            let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
            requests.send_data(framed(&request), false)?;
        }
        let stream = response.await?.into_body();
        let buffer = BytesMut::new();
        let revisions = BTreeMap::new();
        Ok(Self { stream, buffer, revisions, _requests: requests, _link: link })
    }

    /// Returns the ID and last seen revision of each watcher.
    pub(crate) fn watchers(&self) -> impl Iterator<Item = (i64, i64)> + '_ {
        self.revisions.iter().map(|(id, revision)| (*id, *revision))
    }

    /// Counts events until the stream ends.
    pub(crate) async fn count(mut self, counts: Rc<RefCell<EventCounts>>) {
        loop {
            while let Some(message) = take(&mut self.buffer) {
                if counts.borrow_mut().add(&message).is_err() {
                    return;
                }
            }
            let Some(Ok(piece)) = self.stream.data().await else { return };
            if self.stream.flow_control().release_capacity(piece.len()).is_err() {
                return;
            }
            self.buffer.extend_from_slice(&piece);
            std::thread::yield_now();
        }
    }

    /// Records the latency of events until the stream ends.
    pub(crate) async fn record(mut self, recorder: Rc<RefCell<Recorder>>, origin: Instant) {
        loop {
            let Ok(response) = self.next().await else {
                recorder.borrow_mut().failed(CallError::Watch, Instant::now());
                return;
            };
            self.record_events(&response, &recorder, origin);
        }
    }

    fn record_events(
        &mut self,
        response: &WatchResponse,
        recorder: &RefCell<Recorder>,
        origin: Instant,
    ) {
        let now = Instant::now();
        let mut recorder = recorder.borrow_mut();
        if response.canceled {
            recorder.failed(CallError::Watch, now);
        }
        let last = self.revisions.entry(response.watch_id).or_default();
        for pair in response.events.iter().filter_map(|event| event.kv.as_ref()) {
            let Some(due) = stamped(&pair.value, origin) else { continue };
            let in_order = pair.mod_revision >= *last;
            let result = if in_order { Ok(Success::Done) } else { Err(CallError::Watch) };
            *last = pair.mod_revision;
            recorder.ended(Kind::Event, due, now, result);
        }
    }

    pub(crate) async fn next(&mut self) -> Result<WatchResponse, CallError> {
        loop {
            if let Some(message) = take(&mut self.buffer) {
                return WatchResponse::decode(message).map_err(|_| CallError::BadResponse);
            }
            let piece = self.stream.data().await.ok_or(CallError::Watch)??;
            self.stream.flow_control().release_capacity(piece.len())?;
            self.buffer.extend_from_slice(&piece);
        }
    }
}

/// Removes and returns the first message in the buffer, or `None` if it is incomplete.
fn take(buffer: &mut BytesMut) -> Option<Bytes> {
    let length = buffer.get(1..FRAME)?.try_into().ok().map(u32::from_be_bytes)?;
    let length = usize::try_from(length).ok()?;
    if buffer.len() - FRAME < length {
        return None;
    }
    buffer.advance(FRAME);
    Some(buffer.split_to(length).freeze())
}

/// Decodes the scheduled send time from the start of a value.
fn stamped(value: &Bytes, origin: Instant) -> Option<Instant> {
    let nanos = value.get(..STAMP)?.try_into().ok().map(u64::from_be_bytes)?;
    origin.checked_add(Duration::from_nanos(nanos))
}

/// Builds a watch request for all keys under `prefix`. The last byte of the prefix must be less
/// than 255.
pub(crate) fn prefix(prefix: &[u8]) -> WatchCreateRequest {
    let mut end = prefix.to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    let key = Bytes::copy_from_slice(prefix);
    WatchCreateRequest { key, range_end: end.into(), ..WatchCreateRequest::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn take_returns_a_message_only_when_its_frame_is_complete() {
        let message = WatchResponse { watch_id: 300, ..WatchResponse::default() };
        let frame = framed(&message);
        let mut buffer = BytesMut::new();
        for byte in frame.iter().chain(frame.iter()).take(2 * frame.len() - 1) {
            assert!(buffer.len() < frame.len());
            buffer.extend_from_slice(&[*byte]);
            if let Some(taken) = take(&mut buffer) {
                assert_eq!(WatchResponse::decode(taken), Ok(message.clone()));
                assert!(buffer.is_empty());
            }
        }
        assert_eq!(buffer.len(), frame.len() - 1);
    }

    #[test]
    fn send_time_is_decoded_from_the_value_prefix() {
        let origin = Instant::now();
        let value = Bytes::copy_from_slice(&[&7u64.to_be_bytes()[..], b"rest"].concat());
        assert_eq!(stamped(&value, origin), Some(origin + Duration::from_nanos(7)));
        assert_eq!(stamped(&value.slice(..7), origin), None);
    }
}
