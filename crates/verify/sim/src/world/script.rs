//! Represents faults and requests as data, so that a run can be recorded, replayed and shrunk.

use crate::hardware::corruption::Corruption;
use crate::hardware::disk::{Crash, DiskFault, Moment};
use crate::hardware::net::Cut;
use crate::hardware::tcp::NotifiedEnds;
use crate::record::history::Operation;
use crate::record::name;
use base::Time;
use core::fmt;
use core::time::Duration;
use node::event::Class;

/// A fault, the end of a fault, or an operator action.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Intervention {
    /// A node crashes.
    Crash {
        node: usize,
        /// The kind of crash, which determines whether unsynced writes survive.
        crash: Crash,
        moment: Moment,
    },
    /// A node starts.
    Start {
        node: usize,
        /// If set, the node crashes again after this many disk operations during startup.
        limit: Option<u64>,
    },
    /// A process is paused for `span`.
    Pause { node: usize, span: Duration },
    /// A node's clock jumps forward by `span`.
    Jump { node: usize, span: Duration },
    /// A disk is slow or hangs for `span`.
    DegradeDisk { node: usize, disk_fault: DiskFault, span: Duration },
    /// A disk read fails during the node's next startup.
    Misread {
        node: usize,
        /// The number of reads that succeed before the failure.
        after: u64,
    },
    /// A network fault starts. `name` identifies it.
    Cut {
        name: u64,
        /// The affected links.
        cut: Cut,
    },
    /// The network fault identified by `name` ends.
    HealOne { name: u64 },
    /// The connections between two nodes break.
    HangUp {
        one: usize,
        other: usize,
        /// The traffic class whose connections break, or `None` for all classes.
        class: Option<Class>,
        /// The ends that notice the break.
        notified: NotifiedEnds,
    },
    /// A disk fills up.
    Fill {
        node: usize,
        /// The number of bytes that remain free.
        rest: u64,
    },
    /// A disk has free space again.
    Free { node: usize },
    /// A disk is lost with all its data.
    Lose { node: usize },
    /// A snapshot of a disk is taken, for a later rollback.
    CopyDisk { node: usize },
    /// A node is killed, and its disk is rolled back to the snapshot.
    RollBack { node: usize },
    /// Data is corrupted on the disk of a node that is down.
    Corruption {
        node: usize,
        /// The data to corrupt.
        corruption: Corruption,
    },
    /// A node shuts down gracefully.
    Leave { node: usize },
    /// A leadership transfer is requested.
    Move {
        /// The node that receives the request.
        node: usize,
        /// The transferee.
        to: usize,
    },
    /// The fault phase ends. This is recorded as a step because the phase ends at the last event
    /// before its deadline. That event may be a client timer, and client timers differ during
    /// replay.
    Heal,
    /// A backup is taken.
    Backup { node: usize },
}

/// An intervention or a client request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScriptAction {
    /// A fault or an operator action.
    Intervention(Intervention),
    /// A client request.
    Call {
        /// The client that sends the request.
        client: usize,
        /// The node that receives the request.
        node: usize,
        /// The requested operation.
        what: Operation,
    },
    /// The write used to probe the next node after the faults have ended.
    Probe(Operation),
}

/// An action and the time at which it happens.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Step {
    pub at: Time,
    /// The step's position in the script, which orders simultaneous steps.
    pub place: usize,
    pub act: ScriptAction,
}

/// Steps that the shrinker keeps or removes together, such as the start and end of a partition.
pub type Unit = Vec<Step>;

/// Groups steps into units by pairing each crash, partition and full disk with the step that ends
/// it.
#[must_use]
pub fn units(steps: Vec<Step>) -> Vec<Unit> {
    let mut units: Vec<Unit> = Vec::new();
    for step in steps {
        let open = units.iter_mut().rev().find(|unit| {
            unit.len() == 1 && unit.first().is_some_and(|first| ends(&first.act, &step.act))
        });
        match open {
            Some(unit) => unit.push(step),
            None => units.push(vec![step]),
        }
    }
    units
}

/// Returns true if `second` ends the fault that `first` started.
fn ends(first: &ScriptAction, second: &ScriptAction) -> bool {
    let (ScriptAction::Intervention(first), ScriptAction::Intervention(second)) = (first, second)
    else {
        return false;
    };
    match (first, second) {
        (
            Intervention::Crash { node, .. }
            | Intervention::Lose { node }
            | Intervention::RollBack { node },
            Intervention::Start { node: again, .. },
        )
        | (Intervention::Fill { node, .. }, Intervention::Free { node: again }) => node == again,
        (Intervention::Cut { name, .. }, Intervention::HealOne { name: again }) => name == again,
        _ => false,
    }
}

/// Returns the steps of all units in their original order.
#[must_use]
pub fn steps<'a>(units: impl IntoIterator<Item = &'a Unit>) -> Vec<Step> {
    let mut steps: Vec<Step> = units.into_iter().flatten().cloned().collect();
    steps.sort_by_key(|step| step.place);
    steps
}

impl fmt::Display for Intervention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Crash { node, crash, moment } => {
                let how = match crash {
                    Crash::Kill => "is killed",
                    Crash::Power => "loses power",
                };
                let when = match moment {
                    Moment::Now => "",
                    Moment::InTurn => " in the middle of its next turn",
                    Moment::InSync => " during its next disk operation",
                    Moment::InCheckpointSwitch => {
                        " right after its next checkpoint becomes current"
                    }
                };
                write!(f, "{} {how}{when}", name(*node))
            }
            Self::Start { node, limit: None } => write!(f, "{} starts", name(*node)),
            Self::Start { node, limit: Some(_) } => {
                write!(f, "{} starts, and may crash while reading its log", name(*node))
            }
            Self::Pause { node, span } => write!(f, "{} is paused for {span:.1?}", name(*node)),
            Self::Jump { node, span } => {
                write!(f, "{}'s clock jumps forward by {span:.1?}", name(*node))
            }
            Self::DegradeDisk { node, disk_fault: DiskFault::Slow, span } => {
                write!(f, "{}'s disk is slow for {span:.1?}", name(*node))
            }
            Self::DegradeDisk { node, disk_fault: DiskFault::Hung, span } => {
                write!(f, "{}'s disk hangs for {span:.1?}", name(*node))
            }
            Self::Misread { node, .. } => {
                write!(f, "a disk read will fail during {}'s next startup", name(*node))
            }
            Self::Cut { cut, .. } => cut.fmt(f),
            Self::Heal => f.write_str("all faults end"),
            Self::HealOne { .. } => f.write_str("a network fault ends"),
            Self::HangUp { one, other, class, notified } => {
                let which = match class {
                    None => "all",
                    Some(Class::Urgent) => "the urgent",
                    Some(Class::Bulk) => "the bulk",
                    Some(Class::Checkpoints) => "the checkpoint",
                };
                let one = name(*one);
                let other = name(*other);
                write!(f, "{which} connections between {one} and {other} break, and {notified}")
            }
            Self::Fill { node, .. } => write!(f, "{}'s disk fills up", name(*node)),
            Self::Free { node } => write!(f, "{}'s disk has free space again", name(*node)),
            Self::Lose { node } => write!(f, "{}'s disk is lost", name(*node)),
            Self::CopyDisk { node } => write!(f, "a snapshot of {}'s disk is taken", name(*node)),
            Self::RollBack { node } => {
                write!(f, "{}'s disk is rolled back to the snapshot", name(*node))
            }
            Self::Corruption { node, corruption } => {
                write!(f, "on {}'s disk, {corruption}", name(*node))
            }
            Self::Leave { node } => write!(f, "{} shuts down gracefully", name(*node)),
            Self::Move { node, to } => {
                write!(f, "{} is asked to transfer leadership to {}", name(*node), name(*to))
            }
            Self::Backup { node } => write!(f, "a backup is taken at {}", name(*node)),
        }
    }
}

impl fmt::Display for Cut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Isolate(node) => write!(f, "{} is isolated", name(node)),
            Self::OneWay(from, to) => {
                write!(f, "messages from {} to {} are dropped", name(from), name(to))
            }
            Self::Links(links) => {
                let text: Vec<String> = links
                    .all()
                    .map(|(from, to)| format!("{} to {}", name(from), name(to)))
                    .collect();
                write!(f, "messages are dropped from {}", text.join(", "))
            }
            Self::Flap(one, other, turn) => {
                write!(
                    f,
                    "the link between {} and {} flaps every {turn:.1?}",
                    name(one),
                    name(other)
                )
            }
            Self::Slow(one, other, late) => {
                write!(
                    f,
                    "the link between {} and {} is delayed by up to {late:.1?}",
                    name(one),
                    name(other)
                )
            }
        }
    }
}

impl fmt::Display for ScriptAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Intervention(intervention) => intervention.fmt(f),
            Self::Probe(what) => write!(f, "a node is probed after the faults end: {what}"),
            Self::Call { client, node, what } => {
                let who = match *client {
                    usize::MAX => "a probe".into(),
                    client => format!("client {}", client + 1),
                };
                write!(f, "{who} sends to {}: {what}", name(*node))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(at: u64, intervention: Intervention) -> Step {
        Step { at: Time(at), place: 0, act: ScriptAction::Intervention(intervention) }
    }

    fn number(mut steps: Vec<Step>) -> Vec<Step> {
        steps.iter_mut().enumerate().for_each(|(place, step)| step.place = place);
        steps
    }

    #[test]
    fn a_fault_and_its_end_form_one_unit() {
        let crash = |node| Intervention::Crash { node, crash: Crash::Kill, moment: Moment::Now };
        let start = |node| Intervention::Start { node, limit: None };
        let cut = |name| Intervention::Cut { name, cut: Cut::Isolate(0) };
        let all = number(vec![
            step(1, crash(0)),
            step(2, cut(7)),
            step(3, start(0)),
            step(4, crash(0)),
            step(5, Intervention::HealOne { name: 7 }),
            step(6, start(0)),
        ]);
        let units = units(all.clone());
        let times: Vec<Vec<u64>> =
            units.iter().map(|unit| unit.iter().map(|it| it.at.0).collect()).collect();
        assert_eq!(times, [vec![1, 3], vec![2, 5], vec![4, 6]]);
        assert_eq!(steps(&units), all);
    }
    /// Regression test: a read failure and a start at the same time were swapped, because the start
    /// belonged to an earlier unit. The read then failed during the wrong startup, and the replay
    /// did not reproduce the violation.
    #[test]
    fn simultaneous_steps_keep_their_order() {
        let crash = Intervention::Crash { node: 0, crash: Crash::Kill, moment: Moment::Now };
        let misread = Intervention::Misread { node: 0, after: 3 };
        let start = Intervention::Start { node: 0, limit: None };
        let all = number(vec![step(1, crash), step(2, misread), step(2, start)]);
        let units = units(all.clone());
        assert_eq!(units.len(), 2);
        assert_eq!(steps(&units), all);
    }
}
