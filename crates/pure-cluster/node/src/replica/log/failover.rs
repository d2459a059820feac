//! Records why a group lost its leader, and how long it took to commit again.

use super::ReplicatedLog;
use crate::event::{Action, Failover, FailoverCause, Note};
use crate::replica::turn::TurnContext;
use base::{Ballot, NodeId, Time};
use consensus::contract::Lead;

/// The period from the loss of a leader until its successor commits an entry. All times are in node
/// time.
#[derive(Clone, Copy, Debug)]
struct Outage {
    leader: NodeId,
    ballot: Ballot,
    cause: FailoverCause,
    /// The last time at which the leader was known to be active.
    began: Time,
    detected: Time,
}

/// Measures leader changes and emits [`Note::Failover`]. It has no effect on the protocol.
#[derive(Debug, Default)]
pub(crate) struct FailoverTimer(Option<Outage>);

impl FailoverTimer {
    /// Records a leader change to `new`. Must be called while `log` still holds the previous
    /// leader.
    pub(in crate::replica) fn on_leader_change(
        &mut self,
        turn: &TurnContext<'_>,
        log: &ReplicatedLog,
        new: Lead,
    ) {
        let Lead { leader: Some(leader), ballot } = log.lead else { return };
        if self.0.is_some() || new == log.lead {
            return;
        }
        let now = turn.now;
        let links = turn.connectivity;
        let is_unresponsive = links.has_missed_heartbeats(now, leader);
        let (cause, began) = match links.heard(leader).filter(|_| leader != log.me) {
            Some(heard) if is_unresponsive || !links.reaches(now, leader) => {
                let is_closed = links.is_up(leader) == Some(false);
                let cause = if is_closed {
                    FailoverCause::Disconnected
                } else {
                    FailoverCause::Unresponsive
                };
                (cause, if is_unresponsive { heard } else { now })
            }
            // The ballot does not change during a pre-vote, and only a leadership transfer skips
            // the pre-vote.
            _ if new.ballot > ballot => (FailoverCause::Transfer, now),
            _ => (FailoverCause::SteppedDown, now),
        };
        self.0 = Some(Outage { leader, ballot, cause, began, detected: now });
    }

    /// Ends the outage once an entry from the current leader has been applied. `applied` is the
    /// ballot of the last applied entry.
    pub(in crate::replica) fn on_progress(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        applied: Ballot,
    ) {
        let Some(Outage { leader: from, ballot, cause, began, detected }) = self.0 else { return };
        let Some(to) = log.leader().filter(|_| applied >= log.lead.ballot) else { return };
        self.0 = None;
        // If the ballot is unchanged, the old leader never failed, so there is nothing to report.
        if log.lead.ballot > ballot {
            let [detected, elected, outage] =
                [detected, log.lead_since, turn.now].map(|at| at.since(began));
            let group = log.sender.group;
            let term = log.term();
            let failover = Failover { group, term, from, to, cause, detected, elected, outage };
            turn.out.push(Action::Note(Note::Failover(failover)));
        }
    }
}
