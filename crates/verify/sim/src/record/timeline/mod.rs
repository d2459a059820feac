//! Records the events of a run that diagrams show.

mod paxos;
mod raft;
mod zab;

use crate::record::Link;
use crate::record::history::{History, Outcome};
use crate::record::{history, name};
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
            /// Every kind, in order.
            pub const ALL: &[Self] = &[$(Self::$name,)+];

            /// Its name in legends and tables.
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
    /// Replicated entries and their responses.
    Append "AppendEntries",
    /// AppendEntries without entries, and the answer.
    Heartbeat "heartbeats",
    /// Election requests and votes.
    Vote "RequestVote",
    /// From which index on a read may be served.
    Read "reads",
    /// A client's command on its way to the leader.
    Forward "forwards",
    /// A checkpoint transfer to a lagging replica.
    Transfer "InstallSnapshot",
    /// Any other message.
    Other "other messages",
    /// A node leads.
    Lead "leaderships",
    /// A node follows, or knows no leader.
    Follow "followers",
    /// A node has applied committed entries.
    Commit "commits",
    /// A disk operation of the log.
    Sync "disk syncs",
    /// A checkpoint was made or taken over.
    Checkpoint "checkpoints",
    /// What a client asked.
    Call "client calls",
    /// A process is killed.
    Crash "crashes",
    /// The power goes.
    Power "power losses",
    /// A process starts.
    Start "starts",
    /// A process is paused.
    Pause "pauses",
    /// A network fault.
    Cut "partitions",
    /// Something is wrong with a disk.
    Disk "disk faults",
    /// An informational note or error.
    Note "notes",
}

/// One recorded event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TimelineEvent {
    /// What it is.
    pub kind: EventKind,
    /// When it was or began.
    pub at: Time,
    /// When it ended or arrived; `None`: at once, or never.
    pub end: Option<Time>,
    /// It did not arrive, or did not go well.
    pub lost: bool,
    /// At which node.
    pub node: Option<usize>,
    /// For which node.
    pub to: Option<usize>,
    /// Of which group.
    pub group: Option<GroupId>,
    /// In which term; 0 is none.
    pub term: u64,
    /// The bytes of a message.
    pub bytes: usize,
    /// A client's change that was acknowledged.
    pub wrote: bool,
    /// Its description.
    pub content: String,
}

impl TimelineEvent {
    /// Something at a node.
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
        }
    }

    /// Whether it is of the keyspace, or of no group.
    #[must_use]
    pub fn is_of_default_group(&self) -> bool {
        self.group.is_none_or(|group| group == GroupId::DEFAULT)
    }
}

/// A stretch in which a node leads the keyspace, as far as it knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leadership {
    /// Which node.
    pub node: usize,
    /// In which term.
    pub term: u64,
    /// When it began to lead.
    pub from: Time,
    /// When it led no more; `None`: to the end.
    pub to: Option<Time>,
}

/// The keyspace's leaderships, ordered by start time.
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

/// A protocol's word for the number of a leadership.
#[must_use]
pub const fn term_word(protocol: ProtocolKind) -> &'static str {
    match protocol {
        ProtocolKind::Raft => "term",
        ProtocolKind::Paxos => "ballot",
        ProtocolKind::Zab => "epoch",
    }
}

/// The range of events recorded for one frame, used to mark them as lost.
#[derive(Clone, Copy, Debug, Default)]
pub struct FrameEvents {
    from: usize,
    to: usize,
}

/// The recording of a run, if one is made.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    events: Option<Vec<TimelineEvent>>,
    protocol: ProtocolKind,
}

impl Timeline {
    /// Creates a recording, which stores events only if `enabled`.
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

    /// Records a note of the node with this id. `nodes` maps ids to nodes.
    pub fn note(
        &mut self,
        now: Time,
        node: usize,
        id: NodeId,
        note: &Note,
        nodes: &BTreeMap<NodeId, usize>,
    ) {
        let word = term_word(self.protocol);
        let known = |id: &NodeId| nodes.get(id).copied();
        // The timeline shows its steps.
        if matches!(note, Note::Failover(_)) {
            return;
        }
        self.add(|| {
            let at = |kind, content: String| TimelineEvent::new(kind, now, Some(node), content);
            match note {
                Note::Lead { group, term, leader } => {
                    let (kind, content) = match leader {
                        Some(leader) if *leader == id => {
                            (EventKind::Lead, format!("leads {word} {term}"))
                        }
                        Some(leader) => {
                            let leader = known(leader).map(name);
                            let leader = leader.unwrap_or_default();
                            (EventKind::Follow, format!("follows {leader} in {word} {term}"))
                        }
                        None => (EventKind::Follow, format!("knows no leader in {word} {term}")),
                    };
                    TimelineEvent { group: Some(*group), term: *term, ..at(kind, content) }
                }
                Note::Checkpoint { group, index, bytes, .. } => {
                    let content = format!("has a checkpoint of index {}, {bytes} bytes", index.0);
                    TimelineEvent { group: Some(*group), ..at(EventKind::Checkpoint, content) }
                }
                Note::Installed { group, index, .. } => {
                    let content = format!("has installed a checkpoint of index {}", index.0);
                    TimelineEvent { group: Some(*group), ..at(EventKind::Checkpoint, content) }
                }
                Note::Dropped { from, why } => {
                    let from = known(from).map(name).unwrap_or_default();
                    at(EventKind::Note, format!("drops a message of {from}: {why}"))
                }
                Note::Ready => {
                    at(EventKind::Note, "every group has a leader: clients are served".into())
                }
                note => at(EventKind::Note, format!("{note:?}")),
            }
        });
    }

    /// A frame leaves; `arrives` is `None` if it is lost at once.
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
                ..TimelineEvent::new(kind, at, Some(from), content)
            }
        }));
        FrameEvents { from: begin, to: events.len() }
    }

    /// A frame is lost on its way.
    pub fn lost(&mut self, frame_events: FrameEvents) {
        let events =
            self.events.iter_mut().flat_map(|all| all.get_mut(frame_events.from..frame_events.to));
        events.flatten().for_each(|event| event.lost = true);
    }

    /// Records the requests of clients.
    pub fn add_calls(&mut self, history: &History) {
        let Some(events) = &mut self.events else { return };
        events.extend(history.ops.iter().map(|op| {
            let (lost, came) = match &op.outcome {
                Outcome::Ok(Response::Service(ServiceResponse::Etcd(reply))) => match &reply.result
                {
                    Ok(_) => (false, format!("done, revision {}", reply.revision.0)),
                    Err(why) => (true, format!("refused: {why:?}")),
                },
                Outcome::Ok(_) => (false, "answered".into()),
                Outcome::Failed(why) => (true, format!("not done: {why:?}")),
                Outcome::Unknown => (true, "the outcome is unknown".into()),
            };
            let content = match op.client {
                usize::MAX => format!("{} → {came}", op.what),
                client => format!("caller {}: {} → {came}", client + 1, op.what),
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

fn described(frame_summary: &MessageSummary) -> (EventKind, u64, String) {
    match &frame_summary.what {
        What::ProtocolMessage(ProtocolMessage::Raft(message)) => raft::message(message),
        What::ProtocolMessage(ProtocolMessage::Paxos(message)) => paxos::message(message),
        What::ProtocolMessage(ProtocolMessage::Zab(message)) => zab::message(message),
        What::Forward { bytes } => {
            (EventKind::Forward, 0, format!("a client's command for the leader, {bytes} bytes"))
        }
        What::Forwarded(Some(index)) => {
            (EventKind::Forward, 0, format!("the command is at index {}", index.0))
        }
        What::Forwarded(None) => {
            (EventKind::Forward, 0, "this message did not get the command proposed".into())
        }
        What::NotProposed => {
            (EventKind::Forward, 0, "the command is not proposed and never will be".into())
        }
        What::QuiescentRead => (EventKind::Forward, 0, "about quiescent shards".into()),
        What::Lease => (EventKind::Forward, 0, "about a lease".into()),
        What::Offer(index) => {
            (EventKind::Transfer, 0, format!("take my checkpoint of index {}", index.0))
        }
        What::Want => (EventKind::Transfer, 0, "send me a part of the checkpoint".into()),
        What::Part { bytes } => {
            (EventKind::Transfer, 0, format!("a part of the checkpoint, {bytes} bytes"))
        }
        What::Gone => (EventKind::Transfer, 0, "that part is not here any more".into()),
        What::Heartbeat => {
            (EventKind::Heartbeat, 0, "heartbeat: whom I hear, and whom I follow".into())
        }
        What::Healing => (EventKind::Other, 0, "how far are you?".into()),
        What::Eligibility => (EventKind::Other, 0, "whose disk is this?".into()),
        What::RemoteRequest { bytes } => {
            (EventKind::Other, 0, format!("for a client elsewhere, {bytes} bytes"))
        }
        What::Membership => (EventKind::Other, 0, "about who belongs to the cluster".into()),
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
        timeline.add(|| unreachable!("nobody looks"));
        assert!(timeline.into_events().is_empty());
    }

    #[test]
    fn messages_are_labelled_with_their_raft_paper_names() {
        let place = Place { index: Index(7), ..Place::default() };
        let content = |content| message(&Message { term: 3, non_voting: false, content });
        let (kind, term, text) = content(Content::Vote { last: place });
        assert_eq!((kind, term), (EventKind::Vote, 3));
        assert_eq!(text, "RequestVote: my log ends at 7 (term 0)");
        let append = Content::Append { prev: place, commit: Index(6), entries: Vec::new() };
        assert_eq!(content(append).2, "AppendEntries: no entries behind 7 (term 0), commit 6");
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
