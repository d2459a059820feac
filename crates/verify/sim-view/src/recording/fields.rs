//! Lists the fields of a consensus message, using the names from its protocol's paper where the
//! paper has one.

use base::Index;
use consensus::entry::{Entry, Place};
use consensus::message::{ProtocolMessage, paxos, raft, zab};
use sim::record::replicas::describe_entry;

/// The number of entries that are listed individually.
const ENTRIES_MAX: usize = 6;

type Fields = Vec<(&'static str, String)>;

/// Returns the names and values of a message's fields.
pub(super) fn of(message: &ProtocolMessage) -> Fields {
    let (number, mut fields) = match message {
        ProtocolMessage::Raft(it) => (("term", it.term), of_raft(&it.content)),
        ProtocolMessage::Paxos(it) => (("ballot", it.ballot.round), of_paxos(&it.content)),
        ProtocolMessage::Zab(it) => (("epoch", it.ballot.round), of_zab(&it.content)),
    };
    fields.insert(0, (number.0, number.1.to_string()));
    fields
}

/// Returns the entries that a message asks its receiver to store.
pub(super) fn entries(message: &ProtocolMessage) -> &[Entry] {
    match message {
        ProtocolMessage::Raft(it) => match &it.content {
            raft::Content::Append { entries, .. } | raft::Content::Pulled { entries, .. } => {
                entries
            }
            _ => &[],
        },
        ProtocolMessage::Paxos(it) => match &it.content {
            paxos::Content::Accept { entries, .. } => entries,
            _ => &[],
        },
        ProtocolMessage::Zab(it) => match &it.content {
            zab::Content::Pulled { entries, .. }
            | zab::Content::Diff { entries, .. }
            | zab::Content::Proposal { entries, .. }
            | zab::Content::Inform { entries, .. } => entries,
            _ => &[],
        },
    }
}

fn index(name: &'static str, index: &Index) -> (&'static str, String) {
    (name, index.0.to_string())
}

fn list(items: impl ExactSizeIterator<Item = String>) -> String {
    let more = items.len().saturating_sub(ENTRIES_MAX);
    let mut shown: Vec<String> = items.take(ENTRIES_MAX).collect();
    if more > 0 {
        shown.push(format!("{more} more"));
    }
    format!("[{}]", shown.join(", "))
}

fn entry_list(entries: &[Entry]) -> String {
    list(entries.iter().map(|it| format!("{}: {}", it.index.0, describe_entry(it).0)))
}

fn of_raft(content: &raft::Content) -> Fields {
    use raft::Content::*;
    let place = |[index_name, term_name]: [&'static str; 2], place: &Place| {
        vec![index(index_name, &place.index), (term_name, place.ballot.round.to_string())]
    };
    let previous = |prev| place(["prevLogIndex", "prevLogTerm"], prev);
    match content {
        PreVote { last } | Vote { last } | VoteForced { last } => {
            place(["lastLogIndex", "lastLogTerm"], last)
        }
        PreVoteResponse { granted, .. } | VoteResponse { granted, .. } => {
            vec![("voteGranted", granted.to_string())]
        }
        Append { prev, commit, entries } => {
            [previous(prev), vec![("entries", entry_list(entries)), index("leaderCommit", commit)]]
                .concat()
        }
        Pulled { prev, entries, .. } => {
            [previous(prev), vec![("entries", entry_list(entries))]].concat()
        }
        Commit { place } => vec![("entries", "[]".into()), index("leaderCommit", &place.index)],
        Heartbeat { commit, .. } => vec![("entries", "[]".into()), index("leaderCommit", commit)],
        AppendResponse { matched } | HeartbeatResponse { matched, .. } => {
            vec![("success", "true".into()), index("matchIndex", matched)]
        }
        Reject { tried, near } => vec![
            ("success", "false".into()),
            index("rejected index", tried),
            index("retry after", &near.index),
        ],
        ReadResponse { index: at, .. } => vec![index("readIndex", at)],
        Pull { near } => vec![index("after index", &near.index)],
        ReadRequest { .. } | TermOver | TimeoutNow => Vec::new(),
    }
}

fn of_paxos(content: &paxos::Content) -> Fields {
    use paxos::Content::*;
    match content {
        Canvass { commit } | Commit { commit } | Learn { commit, .. } => {
            vec![index("chosen up to slot", commit)]
        }
        CanvassResponse { granted } => vec![("granted", granted.to_string())],
        Prepare { from, .. } => vec![index("first slot", from)],
        Promise { slots, commit, .. } => {
            let slot = |it: &paxos::Accepted| {
                let (label, _) = describe_entry(&it.entry);
                format!("{}: {label} in ballot {}", it.entry.index.0, it.accepted.round)
            };
            vec![
                ("accepted values", list(slots.iter().map(slot))),
                index("chosen up to slot", commit),
            ]
        }
        Accept { commit, entries, .. } => {
            vec![("values", entry_list(entries)), index("chosen up to slot", commit)]
        }
        Accepted { matched, .. } | LearnResponse { matched, .. } => {
            vec![index("accepted up to slot", matched)]
        }
        ReadResponse { index: at, .. } => vec![index("read after slot", at)],
        Nack | ReadRequest { .. } | TakeOver => Vec::new(),
    }
}

fn of_zab(content: &zab::Content) -> Fields {
    use zab::Content::*;
    let zxid = |name, it: &Place| (name, format!("⟨{}, {}⟩", it.ballot.round, it.index.0));
    match content {
        Claim { history } | AckEpoch { history } => {
            vec![
                ("currentEpoch", history.accepted.round.to_string()),
                zxid("lastZxid", &history.last),
            ]
        }
        Pull { near } => vec![zxid("after zxid", near)],
        Pulled { prev, entries, .. } | Diff { prev, entries } => {
            vec![zxid("after zxid", prev), ("transactions", entry_list(entries))]
        }
        NewLeader { history } => vec![zxid("history ends at", history)],
        Proposal { prev, commit, entries } | Inform { prev, commit, entries } => vec![
            zxid("after zxid", prev),
            ("transactions", entry_list(entries)),
            index("committed up to", commit),
        ],
        Commit { commit } | UpToDate { commit, .. } => vec![index("committed up to", commit)],
        AckNewLeader { matched } | Ack { matched } | Pong { matched, .. } => {
            vec![index("durable up to", matched)]
        }
        Reject { tried, near } => vec![index("rejected index", tried), zxid("retry after", near)],
        ReadResponse { index: at, .. } => vec![index("read after index", at)],
        CEpoch | NewEpoch { .. } | Ping | ReadRequest { .. } | TransferLeadership | EpochOver => {
            Vec::new()
        }
    }
}
