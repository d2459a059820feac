//! Checks for unnecessary retransmissions. A live connection delivers every message, so resending
//! an entry only wastes bandwidth and delays new entries on a slow link.

use crate::record::{Link, Violation, name};
use base::{GroupId, Index};
use bytes::Bytes;
use consensus::entry::Entry;
use consensus::message::{ProtocolMessage, paxos, raft, zab};
use node::event::Class;
use node::peer::summary::{What, frame_summary};
use std::collections::{BTreeMap, BTreeSet};

/// The allowed retransmitted bytes, as a percentage of the bytes sent for the first time.
const AGAIN_PERCENT_MAX: u64 = 20;
/// A fixed allowance for an initial message that the follower rejects because its log diverges at
/// an earlier index.
const AGAIN_BYTES_FREE: u64 = 64 << 10;
/// The encoding overhead per entry, in bytes.
const ENTRY_BYTES: u64 = 16;

/// The group, whether the entries were pulled, and the term.
type Purpose = (GroupId, bool, u64);

/// The entries sent from one node to another since their connection last lost messages.
#[derive(Debug, Default)]
struct LinkTraffic {
    seen: BTreeSet<(Purpose, Index)>,
    once: u64,
    again: u64,
    largest: u64,
}

/// Counts the entry bytes sent between each pair of nodes.
#[derive(Debug, Default)]
pub struct RetransmissionChecker {
    accounts: BTreeMap<Link, LinkTraffic>,
    /// The first violation. The run continues, so that other checkers can see its consequences.
    pub found: Option<Violation>,
}

impl RetransmissionChecker {
    /// Resets the counts after a reconnect or a queue overflow, either of which may have lost
    /// messages.
    pub fn on_lost(&mut self, route: Link) {
        self.accounts.remove(&route);
    }

    /// Records the entries in an outgoing frame.
    pub fn on_sent(&mut self, route: Link, class: Class, frame: &Bytes) {
        if class != Class::Bulk || self.found.is_some() {
            return;
        }
        self.found = frame_summary(frame).into_iter().find_map(|seen| {
            let What::ProtocolMessage(message) = seen.what else { return None };
            let (fetched, round, entries) = entries(&message)?;
            self.on_entries(route, (seen.group, fetched, round), entries)
        });
    }

    fn on_entries(
        &mut self,
        route: Link,
        purpose: Purpose,
        entries: &[Entry],
    ) -> Option<Violation> {
        let account = self.accounts.entry(route).or_default();
        let mut message = 0;
        for entry in entries {
            let bytes = entry.body.len() as u64 + ENTRY_BYTES;
            message += bytes;
            let new = account.seen.insert((purpose, entry.index));
            *(if new { &mut account.once } else { &mut account.again }) += bytes;
        }
        account.largest = account.largest.max(message);
        let LinkTraffic { once, again, largest, .. } = *account;
        let free = AGAIN_BYTES_FREE + largest + once * AGAIN_PERCENT_MAX / 100;
        (again > free).then(|| {
            let from = name(route.from);
            let to = name(route.to);
            let what = format!(
                "{from} sent {to} {again} bytes of entries that were already delivered or in \
                 flight, compared to {once} bytes of new entries"
            );
            Violation::new("economy", what)
        })
    }
}

/// Returns whether the entries were pulled, the term, and the entries of a message.
fn entries(message: &ProtocolMessage) -> Option<(bool, u64, &[Entry])> {
    match message {
        ProtocolMessage::Raft(it) => match &it.content {
            raft::Content::Append { entries, .. } => Some((false, it.term, entries)),
            raft::Content::Pulled { entries, .. } => Some((true, it.term, entries)),
            _ => None,
        },
        ProtocolMessage::Paxos(it) => match &it.content {
            paxos::Content::Accept { entries, .. } => Some((false, it.ballot.round, entries)),
            _ => None,
        },
        ProtocolMessage::Zab(it) => match &it.content {
            zab::Content::Diff { entries, .. }
            | zab::Content::Proposal { entries, .. }
            | zab::Content::Inform { entries, .. } => Some((false, it.ballot.round, entries)),
            zab::Content::Pulled { entries, .. } => Some((true, it.ballot.round, entries)),
            _ => None,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Ballot;
    use consensus::entry::EntryKind;

    fn sent(
        retransmission: &mut RetransmissionChecker,
        indexes: core::ops::Range<u64>,
    ) -> Option<Violation> {
        let entry = |index| Entry {
            index: Index(index),
            ballot: Ballot::default(),
            kind: EntryKind::Command,
            log_time: 0,
            body: Bytes::from(vec![0; 10_000]),
        };
        let entries: Vec<Entry> = indexes.map(entry).collect();
        entries.chunks(2).find_map(|some| {
            retransmission.on_entries(Link { from: 0, to: 1 }, (GroupId::DEFAULT, false, 3), some)
        })
    }

    #[test]
    fn excess_retransmission_on_one_connection_is_detected() {
        let mut retransmission = RetransmissionChecker::default();
        assert_eq!(sent(&mut retransmission, 0..100), None);
        assert_eq!(sent(&mut retransmission, 90..110), None, "a tenth is within the allowance");
        let found = sent(&mut retransmission, 50..110).expect("half exceeds the allowance");
        assert!(found.what.contains("n1 sent n2"), "{found}");
        let mut retransmission = RetransmissionChecker::default();
        assert_eq!(sent(&mut retransmission, 0..100), None);
        retransmission.on_lost(Link { from: 0, to: 1 });
        assert_eq!(sent(&mut retransmission, 0..100), None, "the connection was replaced");
    }
}
