//! Maps concepts to each protocol's terminology, for a diagram's legends, tables and glossary. docs/reference/glossary.md has
//! the terms that are not messages.

use consensus::kind::ProtocolKind;
use sim::record::timeline::EventKind;

/// Its name in titles.
#[must_use]
pub const fn title(protocol: ProtocolKind) -> &'static str {
    match protocol {
        ProtocolKind::Raft => "Raft",
        ProtocolKind::Paxos => "Multi-Paxos",
        ProtocolKind::Zab => "Zab",
    }
}

/// A note on which terms come from the protocol's paper and which are ours.
#[must_use]
pub const fn paper(protocol: ProtocolKind) -> &'static str {
    match protocol {
        ProtocolKind::Raft => {
            "The words of the paper (Ongaro and Ousterhout, “In Search of an Understandable Consensus Algorithm”) \
             are used where it has one. PreVote asks whether an election would be won, and changes nothing; \
             ReadIndex makes a read safe without writing to the log (both are in Ongaro's dissertation, 9.6 and 6.4)."
        }
        ProtocolKind::Paxos => {
            "Multi-Paxos has the words of Lamport's “Paxos Made Simple”: prepare and promise, accept and \
             accepted. A canvass asks whether a prepare would be promised, and changes nothing; it is ours. \
             Learn says what is chosen, and that the proposer is there."
        }
        ProtocolKind::Zab => {
            "Zab has the words of its paper (Junqueira, Reed and Serafini, “Zab: High-performance broadcast for \
             primary-backup systems”). Claim asks who would follow, and changes nothing; with Pull a new leader \
             fetches the best history; both are ours."
        }
    }
}

/// The protocol's name for an event kind, or a neutral name if `protocol` is `None`.
#[must_use]
pub const fn kind(kind: EventKind, protocol: Option<ProtocolKind>) -> &'static str {
    match (kind, protocol) {
        (_, Some(ProtocolKind::Raft)) => kind.word(),
        (EventKind::Append, Some(ProtocolKind::Paxos)) => "accept",
        (EventKind::Append, Some(ProtocolKind::Zab)) => "PROPOSAL",
        (EventKind::Append, None) => "replication",
        (EventKind::Heartbeat, Some(ProtocolKind::Paxos)) => "learn",
        (EventKind::Heartbeat, Some(ProtocolKind::Zab)) => "PING",
        (EventKind::Vote, Some(ProtocolKind::Paxos)) => "prepare",
        (EventKind::Vote, Some(ProtocolKind::Zab)) => "NEWEPOCH",
        (EventKind::Vote, None) => "claims",
        (EventKind::Transfer, _) => "checkpoints sent",
        _ => kind.word(),
    }
}

/// One concept and its name in each protocol.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// What it is.
    pub what: &'static str,
    /// How its messages begin, for each of [`ProtocolKind::ALL`].
    pub messages: [&'static [&'static str]; 3],
    /// A remark in place of, or in addition to, the message names.
    pub beside: [&'static str; 3],
}

impl Row {
    const fn new(
        what: &'static str,
        messages: [&'static [&'static str]; 3],
        beside: [&'static str; 3],
    ) -> Self {
        Self { what, messages, beside }
    }

    /// What a protocol says for it.
    #[must_use]
    pub fn of(&self, protocol: ProtocolKind) -> (&'static [&'static str], &'static str) {
        let at = ProtocolKind::ALL.iter().position(|kind| *kind == protocol).unwrap_or(0);
        let messages = self.messages.get(at).copied().unwrap_or_default();
        (messages, self.beside.get(at).copied().unwrap_or_default())
    }
}

/// The same thing in three papers, from the first suspicion to the commit.
pub const GLOSSARY: &[Row] = &[
    Row::new("number of a leadership", [&[], &[], &[]], ["term", "ballot", "epoch"]),
    Row::new("who decides the order", [&[], &[], &[]], ["leader", "proposer", "leader, primary"]),
    Row::new(
        "would I win? changes nothing",
        [&["PreVote"], &["canvass"], &["Claim"]],
        ["", "(ours)", "(ours)"],
    ),
    Row::new(
        "its answer",
        [&["PreVote reply"], &["canvass reply"], &["CEPOCH"]],
        ["", "(ours)", ""],
    ),
    Row::new("claim", [&["RequestVote"], &["prepare"], &["NEWEPOCH"]], ["", "", ""]),
    Row::new(
        "promise: nothing lower from now on",
        [&["RequestVote reply"], &["promise"], &["ACKEPOCH"]],
        ["the vote", "with what was accepted", "with where the log ends"],
    ),
    Row::new(
        "the new leader learns what it lacks",
        [&["Pull", "Pull reply"], &[], &["Pull", "Pull reply"]],
        ["(ours)", "in the promises", "(ours)"],
    ),
    Row::new(
        "the others' logs are made like the leader's",
        [&[], &[], &["DIFF", "NEWLEADER", "ACK of NEWLEADER"]],
        ["by AppendEntries", "by accept, under the new ballot", ""],
    ),
    Row::new(
        "take this entry",
        [&["AppendEntries"], &["accept"], &["PROPOSAL", "INFORM"]],
        ["", "", ""],
    ),
    Row::new("it is on my disk", [&["AppendEntries reply"], &["accepted"], &["ACK"]], ["", "", ""]),
    Row::new(
        "it is chosen",
        [&[], &[], &["COMMIT"]],
        ["in the next AppendEntries", "in the next accept or learn", ""],
    ),
    Row::new("I still lead", [&["heartbeat"], &["learn"], &["PING", "UPTODATE"]], ["", "", ""]),
    Row::new(
        "I still follow",
        [&["heartbeat reply"], &["learn reply"], &["PING reply"]],
        ["", "", ""],
    ),
    Row::new("your time is over", [&["TermOver"], &["nack"], &["EpochOver"]], ["", "", "(ours)"]),
];

/// The word that a message's text begins with.
#[must_use]
pub fn first(content: &str) -> &str {
    content.split([':', '(']).next().unwrap_or_default().trim_end()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn glossary_lists_each_message_name_once_per_protocol() {
        for protocol in ProtocolKind::ALL {
            let mut seen: Vec<&str> = Vec::new();
            for word in GLOSSARY.iter().flat_map(|row| row.of(*protocol).0) {
                assert!(!seen.contains(word), "{word}");
                assert_eq!(first(word), *word);
                seen.push(word);
            }
        }
    }
}
