//! Maps concepts to each protocol's terminology, for use in diagram legends, tables and the
//! glossary. Terms other than message names are in docs/reference/glossary.md.

use consensus::kind::ProtocolKind;
use sim::record::timeline::EventKind;

/// Returns the protocol's display name.
#[must_use]
pub const fn title(protocol: ProtocolKind) -> &'static str {
    match protocol {
        ProtocolKind::Raft => "Raft",
        ProtocolKind::Paxos => "Multi-Paxos",
        ProtocolKind::Zab => "Zab",
    }
}

/// Returns a note that explains which terms come from the protocol's paper and which are specific
/// to Trimaran.
#[must_use]
pub const fn paper(protocol: ProtocolKind) -> &'static str {
    match protocol {
        ProtocolKind::Raft => {
            "Raft messages use the names from the paper (Ongaro and Ousterhout, “In Search of \
             an Understandable Consensus Algorithm”) where possible. PreVote checks whether a \
             node could win an election, without changing any state. ReadIndex makes a read \
             linearizable without writing to the log. Both are described in Ongaro's \
             dissertation, sections 9.6 and 6.4."
        }
        ProtocolKind::Paxos => {
            "Multi-Paxos messages use the names from Lamport's “Paxos Made Simple”: prepare, \
             promise, accept and accepted. Trimaran adds canvass, which checks whether a \
             prepare would succeed, without changing any state. The learn message announces \
             which entries are chosen, and also serves as the leader's heartbeat."
        }
        ProtocolKind::Zab => {
            "Zab messages use the names from the paper (Junqueira, Reed and Serafini, “Zab: \
             High-performance broadcast for primary-backup systems”). Trimaran adds Claim, \
             which checks whether a node could win an election without changing any state, and \
             Pull, with which a new leader fetches the most recent history."
        }
    }
}

/// Returns the protocol's name for an event kind, or a neutral name if `protocol` is `None`.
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
        (EventKind::Vote, None) => "elections",
        (EventKind::Transfer, _) => "checkpoint transfers",
        _ => kind.word(),
    }
}

/// A glossary row, which gives the name of one concept in each protocol.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The concept.
    pub what: &'static str,
    /// The names of the corresponding messages, for each protocol in [`ProtocolKind::ALL`].
    pub messages: [&'static [&'static str]; 3],
}

impl Row {
    const fn new(what: &'static str, messages: [&'static [&'static str]; 3]) -> Self {
        Self { what, messages }
    }

    /// Returns the message names for a protocol.
    #[must_use]
    pub fn of(&self, protocol: ProtocolKind) -> &'static [&'static str] {
        let at = ProtocolKind::ALL.iter().position(|kind| *kind == protocol).unwrap_or(0);
        self.messages.get(at).copied().unwrap_or_default()
    }
}

/// The corresponding terms of the three protocols, in order from the start of an election to the
/// commit.
pub const GLOSSARY: &[Row] = &[
    Row::new("pre-election check", [&["PreVote"], &["canvass"], &["Claim"]]),
    Row::new("pre-election response", [&["PreVote reply"], &["canvass reply"], &["CEPOCH"]]),
    Row::new("election request", [&["RequestVote"], &["prepare"], &["NEWEPOCH"]]),
    Row::new(
        "promise to reject older leaders",
        [&["RequestVote reply"], &["promise"], &["ACKEPOCH"]],
    ),
    Row::new(
        "new leader fetches missing entries",
        [&["Pull", "Pull reply"], &[], &["Pull", "Pull reply"]],
    ),
    Row::new(
        "followers' logs are synchronized",
        [&[], &[], &["DIFF", "NEWLEADER", "ACK of NEWLEADER"]],
    ),
    Row::new("replicate an entry", [&["AppendEntries"], &["accept"], &["PROPOSAL", "INFORM"]]),
    Row::new("acknowledge an entry", [&["AppendEntries reply"], &["accepted"], &["ACK"]]),
    Row::new("announce a commit", [&[], &[], &["COMMIT"]]),
    Row::new("leader heartbeat", [&["heartbeat"], &["learn"], &["PING", "UPTODATE"]]),
    Row::new("heartbeat response", [&["heartbeat reply"], &["learn reply"], &["PING reply"]]),
    Row::new("reject an outdated leader", [&["TermOver"], &["nack"], &["EpochOver"]]),
];

/// Returns the message name at the start of an event's description.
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
            for word in GLOSSARY.iter().flat_map(|row| row.of(*protocol)) {
                assert!(!seen.contains(word), "{word}");
                assert_eq!(first(word), *word);
                seen.push(word);
            }
        }
    }
}
