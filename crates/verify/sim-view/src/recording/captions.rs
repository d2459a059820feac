//! Explains a run in plain sentences.
//!
//! A caption states what a node did, and not whether it was right to do so. The same captions must
//! stay true when a mutant breaks the protocol.

use super::{describe_outcome, micros};
use base::{Index, Time};
use consensus::kind::ProtocolKind;
use core::time::Duration;
use serde_json::{Value, json};
use sim::hardware::net::Cut;
use sim::record::calls::{CallOutcome, ClientRequest, ScenarioCall};
use sim::record::name;
use sim::record::replicas::{ReplicaRole, ReplicaSnapshot, ReplicaState, Slot, describe_entry};
use sim::record::timeline::{EventKind, TimelineEvent, term_word};
use sim::run::report::Report;
use sim::world::script::{Intervention, ScriptAction, Step};
use std::collections::BTreeMap;

/// The beginnings of the notes that are worth a caption.
const NOTES: [&str; 4] = ["suspects", "stops suspecting", "cannot vote", "cannot be wiped"];

/// With some mutants, a node alternates between these two states for the rest of the run. Each is
/// only reported again after [`REPEAT_GAP`] without it.
const REPEATING: [&str; 2] = [STOPS_VOTING, "becomes a voter"];
const STOPS_VOTING: &str = "finds that its log is not what it acknowledged, and stops voting";
const REPEAT_GAP: Duration = Duration::from_secs(1);

/// How a caption is emphasised. The names are CSS classes.
#[derive(Clone, Copy)]
enum Tone {
    Plain,
    Info,
    Good,
    Warn,
    Bad,
}

pub(super) struct Caption {
    pub(super) at: Time,
    tone: Tone,
    text: String,
}

impl Caption {
    pub(super) fn json(&self) -> Value {
        let tone = match self.tone {
            Tone::Plain => "plain",
            Tone::Info => "info",
            Tone::Good => "good",
            Tone::Warn => "warn",
            Tone::Bad => "bad",
        };
        json!({ "at": micros(self.at), "tone": tone, "text": self.text })
    }
}

/// Returns the captions of a run in time order. Among simultaneous ones, causes come first.
pub(super) fn all(report: &Report) -> Vec<Caption> {
    let mut captions = interventions(&report.steps);
    captions.extend(report.timeline.iter().filter_map(event));
    captions.extend(report.scenario_calls.iter().map(request));
    let mut replicas: BTreeMap<usize, Replica> = BTreeMap::new();
    for snapshot in &report.replicas {
        let replica = replicas.entry(snapshot.node).or_default();
        let sentences = replica.advance(snapshot, report.params.protocol);
        let caption = |(tone, text): (Tone, String)| Caption {
            at: snapshot.at,
            tone,
            text: format!("{} {text}.", name(snapshot.node)),
        };
        captions.extend(sentences.into_iter().map(caption));
    }
    captions.extend(report.scenario_calls.iter().filter_map(response));
    captions.sort_by_key(|it| it.at);
    captions.dedup_by(|one, other| one.at == other.at && one.text == other.text);
    let mut last_seen = BTreeMap::new();
    captions.retain(|it| {
        if !REPEATING.iter().any(|text| it.text.contains(text)) {
            return true;
        }
        last_seen.insert(it.text.clone(), it.at).is_none_or(|at| at + REPEAT_GAP < it.at)
    });
    captions
}

fn interventions(steps: &[Step]) -> Vec<Caption> {
    let has_cut = |at: Time, wanted: Cut| {
        steps.iter().any(|it| {
            it.at == at
                && matches!(it.act, ScriptAction::Intervention(Intervention::Cut { cut, .. }) if cut == wanted)
        })
    };
    let mut captions = Vec::new();
    for step in steps {
        let ScriptAction::Intervention(intervention) = &step.act else { continue };
        let (tone, text) = match *intervention {
            Intervention::Cut { cut: Cut::Isolate(node), .. } => {
                (Tone::Warn, format!("{} is cut off from the other nodes.", name(node)))
            }
            Intervention::Cut { cut: Cut::OneWay(from, to), .. }
                if has_cut(step.at, Cut::OneWay(to, from)) =>
            {
                let one = name(from.min(to));
                let other = name(from.max(to));
                (Tone::Warn, format!("The link between {one} and {other} is cut."))
            }
            Intervention::Cut { cut, .. } => (Tone::Warn, format!("Network fault: {cut}.")),
            Intervention::Move { .. } => (Tone::Info, format!("{intervention}.")),
            Intervention::HealOne { .. } => (Tone::Info, "A network fault heals.".into()),
            _ => continue,
        };
        captions.push(Caption { at: step.at, tone, text });
    }
    captions
}

fn event(event: &TimelineEvent) -> Option<Caption> {
    let node = name(event.node?);
    let content = &event.content;
    let (tone, text) = match event.kind {
        EventKind::Crash => (Tone::Warn, format!("{node}'s process ends.")),
        EventKind::Power => (Tone::Warn, format!("{node} loses power.")),
        EventKind::Start => (Tone::Info, format!("{node} starts.")),
        EventKind::Pause => (Tone::Warn, format!("{node} {content}.")),
        EventKind::Disk if content.starts_with("disk") => {
            (Tone::Warn, format!("{node}'s {content}."))
        }
        EventKind::Disk if content.starts_with("halts") => {
            (Tone::Warn, format!("{node} {content}."))
        }
        EventKind::Disk => (Tone::Warn, format!("{node}: {content}.")),
        EventKind::Checkpoint if event.is_of_default_group() => {
            (Tone::Info, format!("{node} {content}."))
        }
        EventKind::Note if content.starts_with("has lost acknowledged") => {
            (Tone::Warn, format!("{node} {STOPS_VOTING}."))
        }
        EventKind::Note if NOTES.iter().any(|it| content.starts_with(it)) => {
            (Tone::Warn, format!("{node} {content}."))
        }
        _ => return None,
    };
    Some(Caption { at: event.at, tone, text })
}

fn request(call: &ScenarioCall) -> Caption {
    let request = &call.request;
    let node = name(call.node);
    let text = match request {
        ClientRequest::Put { .. } | ClientRequest::Get { .. } => {
            format!("The client sends “{request}” to {node}.")
        }
        ClientRequest::Stall { client }
            if matches!(call.end, Some((_, CallOutcome::Failed(_)))) =>
        {
            format!("{client} cannot stall before acquiring the lock.")
        }
        ClientRequest::Stall { client } => {
            format!("{client} stalls, and stops renewing the lease.")
        }
        _ => format!("{request}."),
    };
    Caption { at: call.at, tone: Tone::Info, text }
}

fn response(call: &ScenarioCall) -> Option<Caption> {
    let (at, outcome) = call.end.as_ref()?;
    let (class, result) = describe_outcome(outcome);
    let text = match &call.request {
        ClientRequest::Stall { .. } => return None,
        ClientRequest::Lock { client } | ClientRequest::Store { client, .. } => {
            format!("{client} is told: {result}.")
        }
        request => format!("The result of “{request}” at {} is: {result}.", name(call.node)),
    };
    Some(Caption { at: *at, tone: if class == "ok" { Tone::Good } else { Tone::Bad }, text })
}

/// A replica as of the previous snapshot.
#[derive(Default)]
struct Replica {
    state: ReplicaState,
    slots: BTreeMap<Index, Slot>,
}

/// Phrases whose subject is a node.
type Phrases = Vec<(Tone, String)>;

/// Names a run of entries, such as `entry 3 (x=1)` or `entries 3 to 5`.
fn entries(slots: &[&Slot]) -> Option<String> {
    let first = &slots.first()?.entry;
    let last = &slots.last()?.entry;
    Some(match slots.len() {
        1 => format!("entry {} ({})", first.index.0, describe_entry(first).0),
        2 => format!("entries {} and {}", first.index.0, last.index.0),
        _ => format!("entries {} to {}", first.index.0, last.index.0),
    })
}

impl Replica {
    fn advance(&mut self, snapshot: &ReplicaSnapshot, protocol: ProtocolKind) -> Phrases {
        let mut phrases = Vec::new();
        let is_up = snapshot.state.role != ReplicaRole::Down;
        if is_up {
            phrases.extend(self.role_change(snapshot, protocol));
            phrases.extend(self.log_changes(snapshot));
        }
        for (index, slot) in &snapshot.slots {
            match slot {
                Some(slot) => self.slots.insert(*index, slot.clone()),
                None => self.slots.remove(index),
            };
        }
        if is_up && self.state.role != ReplicaRole::Down {
            phrases.extend(self.commit_change(&snapshot.state, protocol));
        }
        self.state = snapshot.state;
        phrases
    }

    fn role_change(
        &self,
        snapshot: &ReplicaSnapshot,
        protocol: ProtocolKind,
    ) -> Option<(Tone, String)> {
        use ReplicaRole::{Candidate, Follower, Leader, NonVoting};
        let node = snapshot.node;
        let new = &snapshot.state;
        let old = &self.state;
        let term = format!("{} {}", term_word(protocol), new.term);
        let is_same = (old.role, old.term) == (new.role, new.term);
        let text = match (old.role, new.role) {
            // A Zab leader synchronizes its followers before it may lead.
            (_, Candidate) if new.leader == Some(node) && old.leader != new.leader => {
                format!("has won {term}, and synchronizes the other logs with its own")
            }
            (_, Candidate) if !is_same => format!("starts an election for {term}"),
            (_, Leader) if !is_same => {
                return Some((Tone::Good, format!("becomes the leader of {term}")));
            }
            (Leader, Follower) if new.term > old.term => {
                format!("learns of {term}, and steps down")
            }
            (Leader, Follower) => "steps down".into(),
            (NonVoting, Follower) if old.term > 0 && old.leader.is_some() => {
                "becomes a voter".into()
            }
            (_, Follower | NonVoting) if (old.leader, old.term) != (new.leader, new.term) => {
                let text = match new.leader {
                    Some(leader) => format!("follows {} in {term}", name(leader)),
                    None if new.term > old.term && old.role == Follower => {
                        format!("moves to {term}")
                    }
                    None => return None,
                };
                return Some((Tone::Plain, text));
            }
            _ => return None,
        };
        Some((Tone::Info, text))
    }

    fn log_changes(&self, snapshot: &ReplicaSnapshot) -> Phrases {
        let mut removed = vec![];
        let mut added = vec![];
        let mut synced = vec![];
        let mut accepted = vec![];
        for (index, new) in &snapshot.slots {
            match (self.slots.get(index), new) {
                (Some(old), Some(new)) if old.entry == new.entry => {
                    synced.extend((new.is_durable && !old.is_durable).then_some(new));
                    accepted.extend((new.accepted != old.accepted).then_some(new));
                }
                (old, new) => {
                    // An entry that a checkpoint covers has been evicted, and is not lost.
                    removed.extend(old.filter(|_| *index > snapshot.state.checkpoint));
                    added.extend(new);
                }
            }
        }
        if self.state.role == ReplicaRole::Down {
            let lost =
                |it| (Tone::Bad, format!("restarts without {it}, which never reached its disk"));
            return entries(&removed).map(lost).into_iter().collect();
        }
        let verb = if snapshot.state.role == ReplicaRole::Leader { "appends" } else { "receives" };
        let ballot = accepted.first().map_or(0, |it| it.accepted.round);
        let phrases = [
            entries(&removed).map(|it| (Tone::Bad, format!("discards {it}"))),
            entries(&accepted)
                .map(|it| (Tone::Info, format!("accepts {it} again, under ballot {ballot}"))),
            entries(&added).map(|it| (Tone::Plain, format!("{verb} {it}"))),
            entries(&synced).map(|it| (Tone::Plain, format!("has saved {it} to disk"))),
        ];
        phrases.into_iter().flatten().collect()
    }

    fn commit_change(&self, new: &ReplicaState, protocol: ProtocolKind) -> Option<(Tone, String)> {
        let committed = self.slots.range(self.state.commit.next()..);
        let committed = committed.take_while(|(index, _)| **index <= new.commit);
        let entries = entries(&Vec::from_iter(committed.map(|(_, slot)| slot)))?;
        // A new Multi-Paxos leader learns from the promises what was already committed.
        let is_from_promises = protocol == ProtocolKind::Paxos && self.state.role != new.role;
        Some(match new.role {
            ReplicaRole::Leader if !is_from_promises => {
                (Tone::Good, format!("has acknowledgements from a majority, and commits {entries}"))
            }
            _ => (Tone::Plain, format!("learns of the commit of {entries}")),
        })
    }
}
