//! Records the events of a run for diagrams and for `sim replay`.

mod notes;
mod paxos;
mod raft;
mod zab;

use crate::record::Link;
use crate::record::history::{History, Outcome};
use crate::record::{describe, history};
use base::{GroupId, NodeId, Time};
use bytes::Bytes;
use consensus::kind::ProtocolKind;
use consensus::message::ProtocolMessage;
use node::event::{Note, Response, ServiceResponse};
use node::peer::summary::{MessageSummary, What, frame_summary};
use std::collections::BTreeMap;

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident $word:literal,)+) => {
        /// The kind of a recorded event.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum EventKind {
            $($(#[$doc])* $name,)+
        }

        impl EventKind {
            /// All kinds, in declaration order.
            pub const ALL: &[Self] = &[$(Self::$name,)+];

            /// Returns the name used in legends and tables.
            #[must_use]
            pub const fn word(self) -> &'static str {
                match self {
                    $(Self::$name => $word,)+
                }
            }
        }
    };
}

kinds! {
    /// Log replication messages and their responses.
    Append "AppendEntries",
    /// Heartbeats and their responses.
    Heartbeat "heartbeats",
    /// Vote requests and their responses.
    Vote "RequestVote",
    /// Read index requests and their responses.
    Read "reads",
    /// A client command forwarded to the leader.
    Forward "forwards",
    /// A checkpoint transfer to a lagging replica.
    Transfer "InstallSnapshot",
    /// Any other message.
    Other "other messages",
    /// A node becomes the leader.
    Lead "leaderships",
    /// A node starts following a leader, or loses its leader.
    Follow "followers",
    /// A node applies committed entries.
    Commit "commits",
    /// A disk operation on the log.
    Sync "disk syncs",
    /// A node writes or installs a checkpoint.
    Checkpoint "checkpoints",
    /// A client request.
    Call "client calls",
    /// A process is killed.
    Crash "crashes",
    /// A node loses power.
    Power "power losses",
    /// A process starts.
    Start "starts",
    /// A process is paused.
    Pause "pauses",
    /// A network fault.
    Cut "partitions",
    /// A disk fault.
    Disk "disk faults",
    /// An informational note or error.
    Note "notes",
}

/// An event on the timeline.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TimelineEvent {
    /// The kind of event.
    pub kind: EventKind,
    /// The time when the event happened or started.
    pub at: Time,
    /// The time when the event ended or the message arrived. `None` if the event is instantaneous
    /// or never ended.
    pub end: Option<Time>,
    /// Whether the message was lost or the operation failed.
    pub lost: bool,
    /// The node where the event happened, or the sender of a message.
    pub node: Option<usize>,
    /// The receiver of a message.
    pub to: Option<usize>,
    /// The consensus group that the event belongs to, if any.
    pub group: Option<GroupId>,
    /// The term of the event, or 0 if it has none.
    pub term: u64,
    /// The size of a message, in bytes.
    pub bytes: usize,
    /// Whether this is an acknowledged client write.
    pub wrote: bool,
    /// A human-readable description.
    pub content: String,
    /// The consensus message, if the event is one.
    pub message: Option<Box<ProtocolMessage>>,
}

impl TimelineEvent {
    /// Creates an instantaneous event that belongs to no group.
    #[must_use]
    pub const fn new(kind: EventKind, at: Time, node: Option<usize>, content: String) -> Self {
        Self {
            kind,
            at,
            end: None,
            lost: false,
            node,
            to: None,
            group: None,
            term: 0,
            bytes: 0,
            wrote: false,
            content,
            message: None,
        }
    }

    /// Returns true if the event belongs to the default keyspace or to no group.
    #[must_use]
    pub fn is_of_default_group(&self) -> bool {
        self.group.is_none_or(|group| group == GroupId::DEFAULT)
    }
}

/// A period during which a node considers itself the leader of the default keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leadership {
    /// The leader.
    pub node: usize,
    /// The leader's term.
    pub term: u64,
    /// The time when the node became the leader.
    pub from: Time,
    /// The time when the leadership ended, or `None` if it lasted until the end of the run.
    pub to: Option<Time>,
}

/// Returns the leaderships of the default keyspace, ordered by start time.
#[must_use]
pub fn leaderships(timeline: &[TimelineEvent]) -> Vec<Leadership> {
    let ours = timeline
        .iter()
        .enumerate()
        .filter(|(_, it)| it.kind == EventKind::Lead && it.is_of_default_group());
    let led = ours.filter_map(|(at, event)| {
        let ends = |it: &&TimelineEvent| {
            let over = matches!(
                it.kind,
                EventKind::Lead | EventKind::Follow | EventKind::Crash | EventKind::Power
            );
            over && it.node == event.node && it.is_of_default_group()
        };
        let to = timeline.iter().skip(at + 1).find(ends).map(|it| it.at);
        Some(Leadership { node: event.node?, term: event.term, from: event.at, to })
    });
    led.collect()
}

/// Returns the protocol's name for a term: term, ballot or epoch.
#[must_use]
pub const fn term_word(protocol: ProtocolKind) -> &'static str {
    match protocol {
        ProtocolKind::Raft => "term",
        ProtocolKind::Paxos => "ballot",
        ProtocolKind::Zab => "epoch",
    }
}

/// The range of timeline events that belong to one frame. It is used to mark them as lost later.
#[derive(Clone, Copy, Debug, Default)]
pub struct FrameEvents {
    from: usize,
    to: usize,
}

/// The timeline of a run. It records nothing unless it is enabled.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    events: Option<Vec<TimelineEvent>>,
    protocol: ProtocolKind,
}

impl Timeline {
    /// Creates a timeline, which stores events only if `enabled` is true.
    #[must_use]
    pub fn new(enabled: bool, protocol: ProtocolKind) -> Self {
        Self { events: enabled.then(Vec::new), protocol }
    }

    /// Records an event.
    pub fn add(&mut self, event: impl FnOnce() -> TimelineEvent) {
        if let Some(events) = &mut self.events {
            events.push(event());
        }
    }

    /// Records a note emitted by the node with ID `id`. `nodes` maps node IDs to node indexes.
    pub fn note(
        &mut self,
        now: Time,
        node: usize,
        id: NodeId,
        note: &Note,
        nodes: &BTreeMap<NodeId, usize>,
    ) {
        let word = term_word(self.protocol);
        // The timeline already shows the individual steps of a failover.
        if matches!(note, Note::Failover(_)) {
            return;
        }
        self.add(|| {
            let (kind, group, term) = match note {
                Note::Lead { group, term, leader } if *leader == Some(id) => {
                    (EventKind::Lead, Some(*group), *term)
                }
                Note::Lead { group, term, .. } => (EventKind::Follow, Some(*group), *term),
                Note::Checkpoint { group, .. } | Note::Installed { group, .. } => {
                    (EventKind::Checkpoint, Some(*group), 0)
                }
                _ => (EventKind::Note, None, 0),
            };
            let content = notes::text(note, id, word, nodes);
            TimelineEvent { group, term, ..TimelineEvent::new(kind, now, Some(node), content) }
        });
    }

    /// Records the messages in a frame that is being sent. `arrives` is `None` if the frame is
    /// dropped immediately.
    pub fn sent(
        &mut self,
        Link { from, to }: Link,
        at: Time,
        arrives: Option<Time>,
        frame: &Bytes,
    ) -> FrameEvents {
        let Some(events) = &mut self.events else { return FrameEvents::default() };
        let begin = events.len();
        events.extend(frame_summary(frame).into_iter().map(|it| {
            let (kind, term, content) = described(&it);
            TimelineEvent {
                end: arrives,
                lost: arrives.is_none(),
                to: Some(to),
                group: Some(it.group),
                term,
                bytes: it.bytes,
                message: match it.what {
                    What::ProtocolMessage(message) => Some(Box::new(message)),
                    _ => None,
                },
                ..TimelineEvent::new(kind, at, Some(from), content)
            }
        }));
        FrameEvents { from: begin, to: events.len() }
    }

    /// Marks the messages of a frame as lost in transit.
    pub fn lost(&mut self, frame_events: FrameEvents) {
        let events =
            self.events.iter_mut().flat_map(|all| all.get_mut(frame_events.from..frame_events.to));
        events.flatten().for_each(|event| event.lost = true);
    }

    /// Adds the client requests from `history`.
    pub fn add_calls(&mut self, history: &History) {
        let Some(events) = &mut self.events else { return };
        events.extend(history.ops.iter().map(|op| {
            let (lost, came) = match &op.outcome {
                Outcome::Ok(Response::Service(ServiceResponse::Etcd(reply))) => match &reply.result
                {
                    Ok(_) => (false, format!("ok, revision {}", reply.revision.0)),
                    Err(why) => (true, format!("rejected: {}", describe::kv_error(*why))),
                },
                Outcome::Ok(_) => (false, "ok".into()),
                Outcome::Failed(why) => {
                    (true, format!("failed: {}", describe::request_error(*why)))
                }
                Outcome::Unknown => (true, "outcome unknown".into()),
            };
            let content = match op.client {
                usize::MAX => format!("{} → {came}", op.what),
                client => format!("client {}: {} → {came}", client + 1, op.what),
            };
            TimelineEvent {
                end: op.complete.map(|at| at.time),
                lost,
                group: Some(GroupId::DEFAULT),
                wrote: !lost && matches!(op.what, history::Operation::Write(..)),
                ..TimelineEvent::new(EventKind::Call, op.invoke.time, Some(op.node), content)
            }
        }));
    }

    /// Returns all events in time order.
    #[must_use]
    pub fn into_events(self) -> Vec<TimelineEvent> {
        let mut events = self.events.unwrap_or_default();
        events.sort_by_key(|event| event.at);
        events
    }
}

/// Describes a note for the trace. Unlike a diagram, the trace mixes all groups, so the text always
/// names the group.
pub(crate) fn note_text(
    note: &Note,
    id: NodeId,
    protocol: ProtocolKind,
    nodes: &BTreeMap<NodeId, usize>,
) -> String {
    let text = notes::text(note, id, term_word(protocol), nodes);
    match note {
        Note::Lead { group, .. }
        | Note::Checkpoint { group, .. }
        | Note::Installed { group, .. } => format!("{text} ({group})"),
        _ => text,
    }
}

/// Describes the messages in a frame for the trace.
pub(crate) fn frame_text(frame: &Bytes) -> String {
    let text = |summary: &MessageSummary| {
        let (_, term, content) = described(summary);
        let protocol = match &summary.what {
            What::ProtocolMessage(ProtocolMessage::Raft(_)) => ProtocolKind::Raft,
            What::ProtocolMessage(ProtocolMessage::Paxos(_)) => ProtocolKind::Paxos,
            What::ProtocolMessage(ProtocolMessage::Zab(_)) => ProtocolKind::Zab,
            _ => return format!("{} {content}", summary.group),
        };
        format!("{} {}={term} {content}", summary.group, term_word(protocol))
    };
    frame_summary(frame).iter().map(text).collect::<Vec<_>>().join("; ")
}

fn described(frame_summary: &MessageSummary) -> (EventKind, u64, String) {
    match &frame_summary.what {
        What::ProtocolMessage(ProtocolMessage::Raft(message)) => raft::message(message),
        What::ProtocolMessage(ProtocolMessage::Paxos(message)) => paxos::message(message),
        What::ProtocolMessage(ProtocolMessage::Zab(message)) => zab::message(message),
        What::Forward { bytes } => {
            (EventKind::Forward, 0, format!("forwarded command, {bytes} bytes"))
        }
        What::Forwarded(Some(index)) => {
            (EventKind::Forward, 0, format!("forward reply: appended at index {}", index.0))
        }
        What::Forwarded(None) => {
            (EventKind::Forward, 0, "forward reply: not proposed by this attempt".into())
        }
        What::NotProposed => {
            (EventKind::Forward, 0, "forward reply: will never be proposed".into())
        }
        What::QuiescentRead => (EventKind::Forward, 0, "quiescence check".into()),
        What::Lease => (EventKind::Forward, 0, "lease request or response".into()),
        What::Offer(index) => {
            (EventKind::Transfer, 0, format!("checkpoint offer: index {}", index.0))
        }
        What::Want => (EventKind::Transfer, 0, "checkpoint part request".into()),
        What::Part { bytes } => (EventKind::Transfer, 0, format!("checkpoint part: {bytes} bytes")),
        What::Gone => (EventKind::Transfer, 0, "checkpoint part no longer available".into()),
        What::Heartbeat => {
            (EventKind::Heartbeat, 0, "heartbeat: reachable peers and known leaders".into())
        }
        What::Repairing => {
            (EventKind::Other, 0, "log position query or response, for a repair".into())
        }
        What::Eligibility => (EventKind::Other, 0, "incarnation query or response".into()),
        What::RemoteRequest { bytes } => {
            (EventKind::Other, 0, format!("remote request or response, {bytes} bytes"))
        }
        What::Membership => (EventKind::Other, 0, "membership notice".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::raft::message;
    use super::*;
    use base::Index;
    use consensus::entry::Place;
    use consensus::message::raft::{Content, Message};

    #[test]
    fn a_disabled_timeline_records_nothing() {
        let mut timeline = Timeline::default();
        timeline.add(|| unreachable!("a disabled timeline must not build events"));
        assert!(timeline.into_events().is_empty());
    }

    #[test]
    fn messages_are_labelled_with_their_raft_paper_names() {
        let place = Place { index: Index(7), ..Place::default() };
        let content = |content| message(&Message { term: 3, non_voting: false, content });
        let (kind, term, text) = content(Content::Vote { last: place });
        assert_eq!((kind, term), (EventKind::Vote, 3));
        assert_eq!(text, "RequestVote: last index 7 (term 0)");
        let append = Content::Append { prev: place, commit: Index(6), entries: Vec::new() };
        assert_eq!(content(append).2, "AppendEntries: no entries after index 7 (term 0), commit 6");
    }

    #[test]
    fn events_of_a_lost_frame_are_marked_as_lost() {
        let mut timeline = Timeline::new(true, ProtocolKind::Raft);
        let event =
            |content: &str| TimelineEvent::new(EventKind::Note, Time(1), Some(0), content.into());
        timeline.add(|| event("a"));
        timeline.add(|| event("b"));
        timeline.lost(FrameEvents { from: 1, to: 2 });
        let lost: Vec<bool> = timeline.into_events().iter().map(|event| event.lost).collect();
        assert_eq!(lost, [false, true]);
    }
}
