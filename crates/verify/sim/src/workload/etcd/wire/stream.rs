//! Simulates the client of an etcd watch stream.

use super::codec::Codec;
use super::read::{self, Read, head};
use super::{requests, response_header};
use crate::record::describe;
use crate::record::history::{Batch, WatchHistory};
use crate::workload::etcd::wire::KEYSPACE;
use api::etcd::watch::encoded_events::{EncodedEvents, Response};
use api::etcd::watch::{self, StreamOut, WatchStream, end_of_stream};
use base::{NodeId, Revision, WatchKey};
use etcd::store::pair::{Fields, Pair};
use etcd::{Change, Changes};
use node::event::{Caller, Events, Filter, WatchEvent, WatchOpen};
use prost::Message;
use proto::etcdserverpb as wire;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::mvccpb;
use proto::mvccpb::event::EventType;
use std::sync::Arc;

/// A watch stream with a single watch, and the client's state for it.
#[derive(Debug)]
pub(crate) struct WatchClient {
    /// The server's end of the stream.
    served: WatchStream,
    node: NodeId,
    /// The watch ID, once the client has received it.
    id: Option<i64>,
}

/// A decoded watch response.
#[derive(Debug)]
pub(crate) enum WatchMessage {
    /// The watch was created at this revision.
    Created(Revision),
    /// The events of one or more complete revisions.
    Events(Vec<Batch>),
    /// A progress notification: all events up to this revision have been delivered.
    Bookmark(Revision),
    /// The requested revision has been compacted. The value is the oldest available revision.
    Compacted(Revision),
    /// The watch has ended, or could not be opened.
    Ended,
}

impl WatchClient {
    /// Creates a watch that resumes `watch_history`. Also returns the request for the lane.
    pub(crate) fn open(
        codec: &mut Codec,
        watch_history: &WatchHistory,
        node: NodeId,
        key: WatchKey,
        credit: u32,
    ) -> Read<(Self, WatchOpen)> {
        let mut stream = Self { served: WatchStream::new(), node, id: None };
        let requested =
            stream.send_request(codec, RequestUnion::CreateRequest(create(watch_history)), key);
        match <[StreamOut; 1]>::try_from(requested) {
            Ok([StreamOut::Open { filter, from, .. }]) => {
                let keyspace = KEYSPACE;
                let open = WatchOpen {
                    caller: Caller::Anonymous,
                    keyspace,
                    shard: None,
                    filter: Filter::Etcd(filter),
                    from,
                    credit,
                };
                Ok((stream, open))
            }
            other => {
                let outputs = other.map_or_else(|all| all, Vec::from);
                let outputs = describe::list(outputs.iter().map(describe_output));
                Err(format!("a valid watch request did not open a watch\n    result: {outputs}"))
            }
        }
    }

    /// Sends a progress request, and returns the watches whose progress the lane must report.
    pub(crate) fn request_progress(&mut self, codec: &mut Codec, key: WatchKey) -> Vec<WatchKey> {
        let requested = RequestUnion::ProgressRequest(wire::WatchProgressRequest {});
        let progress = |out| match out {
            StreamOut::Progress { keys } => keys,
            _ => Vec::new(),
        };
        self.send_request(codec, requested, key).into_iter().flat_map(progress).collect()
    }

    /// Cancels the watch, and returns the watches that the lane must close. A client that has no
    /// watch ID yet closes the whole stream.
    pub(crate) fn close(mut self, codec: &mut Codec, key: WatchKey) -> Vec<WatchKey> {
        let Some(watch_id) = self.id else { return self.served.keys().collect() };
        let cancel = RequestUnion::CancelRequest(wire::WatchCancelRequest { watch_id });
        let closed = |out| match out {
            StreamOut::Close { key } => Some(key),
            _ => None,
        };
        self.send_request(codec, cancel, key).into_iter().filter_map(closed).collect()
    }

    fn send_request(
        &mut self,
        codec: &mut Codec,
        request: RequestUnion,
        key: WatchKey,
    ) -> Vec<StreamOut> {
        let request = codec.transmit(wire::WatchRequest { request_union: Some(request) });
        self.served.on_request(request, response_header(self.node), || key)
    }

    /// Translates a watch event from the lane into the messages that the client receives.
    pub(crate) fn translate_response(
        &mut self,
        codec: &mut Codec,
        key: WatchKey,
        event: WatchEvent,
    ) -> Read<Vec<WatchMessage>> {
        let mut whole: Arc<[Changes]> = Arc::default();
        let event = match event {
            WatchEvent::Opened { revision } => watch::WatchEvent::Opened { revision },
            WatchEvent::Changes { revision, changes: Events::Etcd(batches) } => {
                let encoded = Arc::new(EncodedEvents::new(&batches));
                whole = batches;
                watch::WatchEvent::Changes { revision, encoded }
            }
            WatchEvent::Changes {
                changes: Events::Counter(_) | Events::ZooKeeper(_) | Events::Consul(_),
                ..
            } => {
                return Err("an etcd watch received events from another data model".into());
            }
            WatchEvent::Progress { revision, all } => watch::WatchEvent::Progress { revision, all },
            WatchEvent::Moved { revision } => watch::WatchEvent::Moved { revision },
            WatchEvent::NotRetained { oldest } => watch::WatchEvent::Compacted { oldest },
            WatchEvent::Error(why) if end_of_stream(why).is_some() => {
                return Ok(vec![WatchMessage::Ended]);
            }
            WatchEvent::Error(why) => watch::WatchEvent::Ended(why.into()),
        };
        let responses = self.served.on_event(key, event, response_header(self.node));
        let kept = whole.iter().flat_map(|it| it.changes.iter());
        self.read(codec, responses, kept)
    }

    /// Decodes responses and reassembles fragments.
    fn read<'a>(
        &mut self,
        codec: &mut Codec,
        responses: Vec<Response>,
        mut kept: impl Iterator<Item = &'a Change>,
    ) -> Read<Vec<WatchMessage>> {
        let mut messages = Vec::new();
        let mut parts = Vec::new();
        for response in responses {
            let bytes = codec.bytes(&response);
            let mut response = wire::WatchResponse::decode(bytes).map_err(|why| why.to_string())?;
            parts.append(&mut response.events);
            if response.fragment {
                continue;
            }
            let events = core::mem::take(&mut parts);
            messages.push(match events.is_empty() {
                true => self.control_message(&response)?,
                false => self.events(&response, events, &mut kept)?,
            });
        }
        parts
            .is_empty()
            .then_some(messages)
            .ok_or_else(|| "a fragmented watch response is incomplete".into())
    }

    /// Decodes a response that has no events.
    fn control_message(&mut self, response: &wire::WatchResponse) -> Read<WatchMessage> {
        let revision = head(response.header, response_header(self.node))?;
        Ok(match response {
            it if it.canceled && it.compact_revision > 0 => {
                WatchMessage::Compacted(read::revision(it.compact_revision))
            }
            it if it.canceled => WatchMessage::Ended,
            it if it.created => {
                self.id = Some(it.watch_id);
                WatchMessage::Created(revision)
            }
            _ => WatchMessage::Bookmark(revision),
        })
    }

    /// Groups events by revision. No event may be newer than the revision in the header.
    fn events<'a>(
        &self,
        response: &wire::WatchResponse,
        events: Vec<mvccpb::Event>,
        kept: &mut impl Iterator<Item = &'a Change>,
    ) -> Read<WatchMessage> {
        let newest = head(response.header, response_header(self.node))?;
        let mut batches: Vec<Batch> = Vec::new();
        for event in events {
            let change = change(event, kept.next())?;
            let revision = change.kv.modified();
            match batches.last_mut() {
                Some((last, changes)) if *last == revision => changes.push(change),
                _ => batches.push((revision, vec![change])),
            }
        }
        let ours = self.id == Some(response.watch_id);
        let behind = batches.last().is_none_or(|(last, _)| *last <= newest);
        let wrong = || {
            format!(
                "watch {} received a response with the wrong watch ID, or with events newer than \
                 its header\n    response: {}",
                describe::optional(self.id),
                describe_response(response)
            )
        };
        (ours && behind).then_some(WatchMessage::Events(batches)).ok_or_else(wrong)
    }
}

fn create(watch_history: &WatchHistory) -> wire::WatchCreateRequest {
    let (key, range_end) = requests::keys(&watch_history.range);
    let filters = [
        (watch_history.no_put, FilterType::Noput),
        (watch_history.no_delete, FilterType::Nodelete),
    ];
    let filters = filters.iter().filter(|(wanted, _)| *wanted);
    wire::WatchCreateRequest {
        key,
        range_end,
        start_revision: watch_history.resume().map_or(0, |it| it.0.cast_signed()),
        filters: filters.map(|(_, filter)| i32::from(*filter)).collect(),
        prev_kv: watch_history.want_previous,
        // Every second watcher accepts fragmented responses.
        fragment: watch_history.watcher.is_multiple_of(2),
        ..Default::default()
    }
}

/// Decodes an event. If it equals `kept`, the node's own copy of the change, the two share memory.
fn change(event: mvccpb::Event, kept: Option<&Change>) -> Read<Change> {
    let kv = event.kv.ok_or("a watch event has no key-value pair")?;
    let previous = kept.and_then(|it| it.previous.as_ref());
    Ok(Change {
        kv: pair(kv, kept.map(|it| &it.kv)),
        deleted: event.r#type == i32::from(EventType::Delete),
        previous: event.prev_kv.map(|it| pair(it, previous)),
    })
}

fn pair(kv: mvccpb::KeyValue, kept: Option<&Pair>) -> Pair {
    let kv = read::pair(kv);
    let fields = Fields {
        key: &kv.key,
        create: kv.create,
        modified: kv.modified,
        version: kv.version,
        lease: kv.lease,
        value: &kv.value,
        extension: &[],
    };
    match kept.filter(|kept| kept.fields() == fields) {
        Some(kept) => kept.clone(),
        None => kv.into(),
    }
}

fn describe_output(output: &StreamOut) -> String {
    match output {
        StreamOut::Open { key, .. } => format!("open {key}"),
        StreamOut::Close { key } => format!("close {key}"),
        StreamOut::Progress { .. } => "request progress".to_owned(),
        StreamOut::Send(response) => format!("send {}", describe_response(response)),
    }
}

fn describe_response(response: &wire::WatchResponse) -> String {
    let revisions = response.events.iter().filter_map(|it| Some(it.kv.as_ref()?.mod_revision));
    let mut text = format!(
        "watch ID {}, header revision {}, event revisions [{}]",
        response.watch_id,
        describe::optional(response.header.as_ref().map(|it| it.revision)),
        describe::list(revisions)
    );
    if response.canceled {
        text += &format!(", cancelled with reason {:?}", response.cancel_reason);
    }
    text
}
