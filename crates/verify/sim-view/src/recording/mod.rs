//! Converts a run into the JSON that the playground page plays back.
//!
//! The page knows nothing about the protocols. Everything that it shows about a run, including the
//! captions, is derived here from what the production code did. Times are in microseconds, and
//! nodes are identified by their zero-based index.

mod captions;
mod fields;

use crate::words;
use base::{GroupId, Time};
use consensus::kind::ProtocolKind;
use serde_json::{Value, json};
use sim::hardware::net::Cut;
use sim::record::Violation;
use sim::record::calls::{CallOutcome, ClientRequest, ScenarioCall};
use sim::record::replicas::{ReplicaRole, ReplicaSnapshot, describe_entry};
use sim::record::timeline::{EventKind, TimelineEvent, term_word};
use sim::run::report::Report;
use sim::world::script::{Intervention, ScriptAction, Step};

/// The maximum number of messages in a recording. More would make the page slow to open.
const MESSAGES_MAX: usize = 20_000;

/// Converts a run that was captured with [`sim::world::Capture::PLAYGROUND`].
#[must_use]
pub fn recording(report: &Report) -> Value {
    let params = &report.params;
    let protocol = params.protocol;
    let Selection { messages, end, omitted } = select(report, MESSAGES_MAX);
    let events = report.timeline.iter().filter(|it| it.at <= end);
    let spans = |kind| Vec::from_iter(events.clone().filter(|it| it.kind == kind).map(span));
    let calls: Vec<Value> = if params.is_manual {
        report.scenario_calls.iter().map(scenario_call).collect()
    } else {
        events.clone().filter(|it| it.kind == EventKind::Call).map(random_call).collect()
    };
    let captions = captions::all(report).into_iter().filter(|it| it.at <= end);
    let snapshots = report.replicas.iter().filter(|it| it.at <= end);
    json!({
        "protocol": protocol.name(),
        "title": words::title(protocol),
        "term": term_word(protocol),
        "paper": words::paper(protocol),
        "nodes": params.nodes,
        "end": micros(end),
        "latency": (params.net.delay_min + params.net.delay_max).as_micros() as u64 / 2,
        "omitted": omitted,
        "trace": format!("{:016x}", report.trace),
        "violation": report.violations.first().map(|it| violation(it, report.failed_at)),
        "snapshots": Vec::from_iter(snapshots.map(snapshot)),
        "messages": Vec::from_iter(messages.into_iter().map(|it| message(it, protocol))),
        "syncs": spans(EventKind::Sync),
        "pauses": spans(EventKind::Pause),
        "links": link_faults(&report.steps, params.nodes),
        "calls": calls,
        "captions": Vec::from_iter(captions.map(|it| it.json())),
    })
}

pub(crate) const fn micros(time: Time) -> u64 {
    time.0 / 1_000
}

/// The part of a run that fits into a recording.
struct Selection<'a> {
    messages: Vec<&'a TimelineEvent>,
    end: Time,
    /// A sentence that tells the user what is missing, if anything.
    omitted: Option<String>,
}

fn select(report: &Report, messages_max: usize) -> Selection<'_> {
    // The recovery phase of a manual scenario is checked, but would only confuse a viewer.
    let mut end = match report.timeline.last() {
        Some(last) if !report.params.is_manual => last.at,
        _ => Time::ZERO + report.params.fault_time,
    };
    let mut messages: Vec<_> =
        report.timeline.iter().filter(|it| it.at <= end && is_shown_message(it)).collect();
    let mut omitted = Vec::new();
    if messages.len() > messages_max {
        messages.retain(|it| it.kind != EventKind::Heartbeat);
        omitted.push("heartbeats".to_owned());
    }
    if let Some(first_omitted) = messages.get(messages_max) {
        end = first_omitted.at;
        omitted.push(format!("everything after {end}"));
        messages.truncate(messages_max);
    }
    let sentence =
        || format!("This run is too long to show in full. Omitted: {}.", omitted.join(", "));
    Selection { messages, end, omitted: (!omitted.is_empty()).then(sentence) }
}

/// Returns true for the messages of the default keyspace, and for the heartbeats between nodes,
/// which all groups share.
fn is_shown_message(event: &TimelineEvent) -> bool {
    let is_consensus = event.message.is_some();
    let is_default = event.group == Some(GroupId::DEFAULT);
    match event.kind {
        EventKind::Heartbeat => is_default || !is_consensus,
        EventKind::Append | EventKind::Vote | EventKind::Read => is_default,
        EventKind::Forward | EventKind::Transfer => is_default,
        EventKind::Other => is_default && is_consensus,
        _ => false,
    }
}

fn span(event: &TimelineEvent) -> Value {
    json!({ "node": event.node, "at": micros(event.at), "end": event.end.map(micros) })
}

fn message(event: &TimelineEvent, protocol: ProtocolKind) -> Value {
    let kind = match event.kind {
        EventKind::Heartbeat => "heartbeat",
        EventKind::Append | EventKind::Transfer => "replication",
        EventKind::Vote => "election",
        _ => "other",
    };
    let name = words::first(&event.content).split([',', ';']).next().unwrap_or_default();
    let name = name.split(" up to ").next().unwrap_or(name);
    let row = words::GLOSSARY.iter().find(|row| row.of(protocol).contains(&name));
    let entries = event.message.as_deref().map(fields::entries).unwrap_or_default();
    json!({
        "at": micros(event.at),
        "end": event.end.map(micros),
        "from": event.node,
        "to": event.to,
        "isLost": event.lost,
        "kind": kind,
        "name": name,
        "text": event.content,
        "purpose": row.filter(|_| event.message.is_some()).map(|it| it.what),
        "fields": event.message.as_deref().map(fields::of).unwrap_or_default(),
        "entryTerm": entries.last().map(|it| it.ballot.round),
    })
}

fn snapshot(snapshot: &ReplicaSnapshot) -> Value {
    let state = &snapshot.state;
    let role = match state.role {
        ReplicaRole::Down => "down",
        ReplicaRole::NonVoting => "non-voting",
        ReplicaRole::Follower => "follower",
        ReplicaRole::Candidate => "candidate",
        ReplicaRole::Leader => "leader",
    };
    let slots = snapshot.slots.iter().map(|(index, slot)| {
        let Some(slot) = slot else { return json!({ "index": index.0 }) };
        let (label, text) = describe_entry(&slot.entry);
        json!({
            "index": index.0,
            "term": slot.entry.ballot.round,
            "accepted": slot.accepted.round,
            "isDurable": slot.is_durable,
            "label": label,
            "text": text,
        })
    });
    json!({
        "at": micros(snapshot.at),
        "node": snapshot.node,
        "role": role,
        "term": state.term,
        "leader": state.leader,
        "commit": state.commit.0,
        "applied": state.applied.0,
        "checkpoint": state.checkpoint.0,
        "heardAt": state.heartbeat.map(|(at, _)| micros(at)),
        "timeout": state.heartbeat.map(|(_, timeout)| timeout.as_micros() as u64),
        "slots": Vec::from_iter(slots),
    })
}

/// Returns one item for each direction of each link that a fault affected.
fn link_faults(steps: &[Step], nodes: usize) -> Vec<Value> {
    let mut faults = Vec::new();
    for (position, step) in steps.iter().enumerate() {
        let ScriptAction::Intervention(Intervention::Cut { name, cut }) = step.act else {
            continue;
        };
        let heals =
            [Intervention::HealOne { name }, Intervention::Heal].map(ScriptAction::Intervention);
        let end = steps.iter().skip(position).find(|it| heals.contains(&it.act));
        let links: Vec<(usize, usize)> = match cut {
            Cut::Isolate(node) => (0..nodes)
                .filter(|it| *it != node)
                .flat_map(|it| [(node, it), (it, node)])
                .collect(),
            Cut::OneWay(from, to) => vec![(from, to)],
            Cut::Links(links) => links.all().collect(),
            Cut::Flap(one, other, _) | Cut::Slow(one, other, _) => vec![(one, other), (other, one)],
        };
        let kind = match cut {
            Cut::Slow(..) => "slow",
            Cut::Flap(..) => "flapping",
            _ => "cut",
        };
        let at = micros(step.at);
        let end = end.map(|it| micros(it.at));
        let fault =
            |(from, to)| json!({ "from": from, "to": to, "kind": kind, "at": at, "end": end });
        faults.extend(links.into_iter().map(fault));
    }
    faults
}

/// Returns the class of an outcome, and the text that the client sees.
fn describe_outcome(outcome: &CallOutcome) -> (&'static str, String) {
    match outcome {
        CallOutcome::Ok(text) => ("ok", text.clone()),
        CallOutcome::Read(Some(value)) => ("ok", value.clone()),
        CallOutcome::Read(None) => ("ok", "not found".into()),
        CallOutcome::Failed(why) => ("failed", format!("failed: {why}")),
        CallOutcome::Unknown(why) => ("unknown", format!("outcome unknown: {why}")),
    }
}

fn scenario_call(call: &ScenarioCall) -> Value {
    let request = match &call.request {
        ClientRequest::Put { key, value } => json!({ "op": "put", "key": key, "value": value }),
        ClientRequest::Get { key, level } => {
            json!({ "op": "get", "key": key, "level": level.name() })
        }
        ClientRequest::Lock { client } => json!({ "op": "lock", "client": client }),
        ClientRequest::Stall { client } => json!({ "op": "stall", "client": client }),
        ClientRequest::Store { client, is_fenced, .. } => {
            json!({ "op": "store", "client": client, "isFenced": is_fenced })
        }
    };
    let outcome = call.end.as_ref().map(|(_, outcome)| describe_outcome(outcome));
    json!({
        "at": micros(call.at),
        "end": call.end.as_ref().map(|(at, _)| micros(*at)),
        "node": call.node,
        "text": call.request.to_string(),
        "outcome": outcome.as_ref().map(|(class, _)| class),
        "result": outcome.as_ref().map(|(_, text)| text),
        "request": request,
    })
}

fn random_call(event: &TimelineEvent) -> Value {
    let (text, result) = event.content.rsplit_once(" → ").unwrap_or((&event.content, ""));
    let outcome = match (event.end, event.lost) {
        (None, _) => "unknown",
        (_, true) => "failed",
        (_, false) => "ok",
    };
    json!({
        "at": micros(event.at),
        "end": micros(event.end.unwrap_or(event.at)),
        "node": event.node,
        "text": text,
        "outcome": outcome,
        "result": result,
    })
}

/// Describes a violation, including the rule that its checker enforces.
#[must_use]
pub fn violation(violation: &Violation, at: Option<Time>) -> Value {
    let rule = match violation.checker {
        "applied" => "All nodes must apply the same entry at each log index.",
        "agree" => "Nodes must agree on the leader of each term, and on the state at each index.",
        "linear" => {
            "Every request must appear to take effect once, between its call and its response."
        }
        "invariant" => "The server asserts its own invariants, and stops if one is broken.",
        "live" => "Once all faults end, the cluster must serve requests again.",
        "corruption" => "A node must not lose anything that it has acknowledged.",
        _ => "",
    };
    json!({ "checker": violation.checker, "rule": rule, "text": violation.what, "at": at.map(micros) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;
    use sim::faults::scenario::Scenario;
    use sim::run::{Options, run};
    use sim::world::Capture;

    fn random_run(protocol: ProtocolKind, keep: Capture) -> Report {
        let time = Some(Duration::from_millis(600));
        run(Options { seed: 7, time, protocol, keep, ..Options::default() })
    }

    #[test]
    fn recording_does_not_change_a_run() {
        for protocol in ProtocolKind::ALL {
            let [plain, recorded] =
                [Capture::default(), Capture::PLAYGROUND].map(|keep| random_run(*protocol, keep));
            assert_eq!(plain.trace, recorded.trace);
        }
    }

    /// The page replays the whole scenario after each action, so the past must not change.
    #[test]
    fn appending_a_command_leaves_the_past_unchanged() {
        let past = |commands: &str| {
            let text = format!("manual\nat 2s put n2 x 1\n{commands}");
            let scenario = Some(Scenario::parse(&text).expect("a valid scenario"));
            let report = run(Options { scenario, keep: Capture::PLAYGROUND, ..Options::default() });
            let is_past = |it: &ReplicaSnapshot| it.at < Time::ZERO + Duration::from_secs(3);
            Vec::from_iter(report.replicas.into_iter().filter(is_past))
        };
        assert_eq!(past("time 4s"), past("time 9s\nat 3s kill n1\nat 3s put n2 x 2"));
    }

    #[test]
    fn glossary_names_match_the_recorded_messages() {
        for (protocol, names) in ProtocolKind::ALL.iter().zip([
            ["PreVote reply", "RequestVote", "AppendEntries reply", "heartbeat"],
            ["canvass reply", "prepare", "accepted", "learn"],
            ["CEPOCH", "NEWEPOCH", "ACK", "UPTODATE"],
        ]) {
            let report = random_run(*protocol, Capture::PLAYGROUND);
            let messages = select(&report, MESSAGES_MAX).messages;
            let messages = Vec::from_iter(messages.into_iter().map(|it| message(it, *protocol)));
            for name in names {
                let matches = |it: &Value| it["name"] == name && it["purpose"].is_string();
                assert!(messages.iter().any(matches), "{name}");
            }
        }
    }

    #[test]
    fn omitted_messages_are_announced() {
        let report = random_run(ProtocolKind::Raft, Capture::PLAYGROUND);
        let all = select(&report, MESSAGES_MAX);
        assert_eq!(all.omitted, None);
        let fewer = select(&report, all.messages.len() - 1);
        assert!(fewer.end == all.end && fewer.omitted.unwrap().ends_with("Omitted: heartbeats."));
        let few = select(&report, 10);
        assert!(few.end < all.end && few.omitted.unwrap().contains("everything after"));
    }
}
