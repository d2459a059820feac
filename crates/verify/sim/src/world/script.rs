//! Represents faults and requests as data: recorded from a run, hand-written, or produced by shrinking.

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
        /// What is left of what it wrote.
        crash: Crash,
        moment: Moment,
    },
    /// A node starts; with a limit it crashes again after so many disk operations.
    Start {
        node: usize,
        /// After how many operations.
        limit: Option<u64>,
    },
    /// A process stops for a while.
    Pause { node: usize, span: Duration },
    /// A clock jumps ahead.
    Jump { node: usize, span: Duration },
    /// A disk is slow or hangs for a while.
    DegradeDisk { node: usize, disk_fault: DiskFault, span: Duration },
    /// A read fails when a node starts the next time.
    Misread {
        node: usize,
        /// After how many successful reads.
        after: u64,
    },
    /// The network is cut.
    Cut {
        name: u64,
        /// What does not come through.
        cut: Cut,
    },
    /// A cut ends.
    Mend { name: u64 },
    /// Connections between two nodes end.
    HangUp {
        one: usize,
        other: usize,
        /// Those of one class, or all.
        class: Option<Class>,
        /// Which ends are notified.
        notified: NotifiedEnds,
    },
    /// A disk is full, up to so many bytes.
    Fill {
        node: usize,
        /// How many bytes are left.
        rest: u64,
    },
    /// A disk has free space again.
    Free { node: usize },
    /// A disk is gone, and all that it held.
    Lose { node: usize },
    /// A disk is copied.
    CopyDisk { node: usize },
    /// A node is killed, and its disk goes back to that copy.
    RollBack { node: usize },
    /// A checkpoint goes bad on the disk of a node that is down.
    Corruption {
        node: usize,
        /// Which checkpoint.
        corruption: Corruption,
    },
    /// A node shuts down gracefully.
    Leave { node: usize },
    /// A node is asked to hand leadership to another one.
    Move {
        /// Which node is asked.
        node: usize,
        /// The new leader.
        to: usize,
    },
    /// Ends the fault phase. A run heals at the last event before its time is over. That may be a client's timer,
    /// and those differ under a script.
    Heal,
    /// A backup is taken.
    Backup { node: usize },
}

/// An intervention or a client request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScriptAction {
    /// An intervention.
    Intervention(Intervention),
    /// A request.
    Call {
        /// Which client.
        client: usize,
        /// At which node.
        node: usize,
        /// What is asked.
        what: Operation,
    },
    /// The write with which the next node is probed after the healing.
    Probe(Operation),
}

/// An action and its time.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Step {
    pub at: Time,
    /// Its position in the script, which orders simultaneous steps.
    pub place: usize,
    pub act: ScriptAction,
}

/// Steps that belong together, like a cut and its end.
pub type Unit = Vec<Step>;

/// Pairs each crash, cut and full disk with the step that ends it.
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

/// Whether the second act ends what the first began.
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
        (Intervention::Cut { name, .. }, Intervention::Mend { name: again }) => name == again,
        _ => false,
    }
}

/// All steps of the units, in their order.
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
                    Crash::Power => "loses its power",
                };
                let when = match moment {
                    Moment::Now => "",
                    Moment::InTurn => " in the middle of its next turn",
                    Moment::InSync => " during its next disk operation",
                    Moment::InCheckpointSwitch => " as its next checkpoint becomes current",
                };
                write!(f, "{} {how}{when}", name(*node))
            }
            Self::Start { node, limit: None } => write!(f, "{} starts", name(*node)),
            Self::Start { node, limit: Some(_) } => {
                write!(f, "{} starts, and may crash while it reads its log", name(*node))
            }
            Self::Pause { node, span } => write!(f, "{} is paused for {span:.1?}", name(*node)),
            Self::Jump { node, span } => {
                write!(f, "the clock of {} jumps ahead by {span:.1?}", name(*node))
            }
            Self::DegradeDisk { node, disk_fault: DiskFault::Slow, span } => {
                write!(f, "the disk of {} is slow for {span:.1?}", name(*node))
            }
            Self::DegradeDisk { node, disk_fault: DiskFault::Hung, span } => {
                write!(f, "the disk of {} hangs for {span:.1?}", name(*node))
            }
            Self::Misread { node, .. } => {
                write!(f, "a read fails when {} starts the next time", name(*node))
            }
            Self::Cut { cut, .. } => cut.fmt(f),
            Self::Heal => f.write_str("the faults end"),
            Self::Mend { .. } => f.write_str("a cut is mended"),
            Self::HangUp { one, other, class, notified } => {
                let which = class.map_or("all".into(), |class| format!("{class:?}"));
                let one = name(*one);
                let other = name(*other);
                write!(f, "connections of {one} and {other} end ({which}), noticed by {notified:?}")
            }
            Self::Fill { node, .. } => write!(f, "the disk of {} is full", name(*node)),
            Self::Free { node } => write!(f, "the disk of {} has free space again", name(*node)),
            Self::Lose { node } => write!(f, "the disk of {} is lost", name(*node)),
            Self::CopyDisk { node } => write!(f, "the disk of {} is copied", name(*node)),
            Self::RollBack { node } => {
                write!(f, "the disk of {} goes back to its copy", name(*node))
            }
            Self::Corruption { node, corruption } => {
                let which = match corruption {
                    Corruption::Newest => "the newest checkpoint",
                    Corruption::Older => "the older checkpoint",
                    Corruption::Both => "both checkpoints",
                    Corruption::WithoutFallback => "a checkpoint without a fallback",
                    Corruption::ShardsMissing => "some shards, whose checkpoint files vanish,",
                    Corruption::Shards => "all checkpoints of some shards",
                    Corruption::Log => "some of the log",
                    Corruption::Tail => "the last records of the log",
                };
                write!(f, "corruption hits {which} on the disk of {}", name(*node))
            }
            Self::Leave { node } => write!(f, "{} shuts down gracefully", name(*node)),
            Self::Move { node, to } => {
                write!(f, "{} is asked to let {} lead", name(*node), name(*to))
            }
            Self::Backup { node } => write!(f, "a backup is taken at {}", name(*node)),
        }
    }
}

impl fmt::Display for Cut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Isolate(node) => write!(f, "{} is cut off", name(node)),
            Self::OneWay(from, to) => {
                write!(f, "nothing gets from {} to {}", name(from), name(to))
            }
            Self::Links(links) => {
                let text: Vec<String> = links
                    .all()
                    .map(|(from, to)| format!("{} to {}", name(from), name(to)))
                    .collect();
                write!(f, "nothing gets from {}", text.join(", "))
            }
            Self::Flap(one, other, turn) => {
                write!(f, "the link of {} and {} flaps every {turn:.1?}", name(one), name(other))
            }
            Self::Slow(one, other, late) => {
                write!(f, "the link of {} and {} is late by {late:.1?}", name(one), name(other))
            }
        }
    }
}

impl fmt::Display for ScriptAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Intervention(intervention) => intervention.fmt(f),
            Self::Probe(what) => write!(f, "a node is probed after the healing: {what}"),
            Self::Call { client, node, what } => {
                let who = match *client {
                    usize::MAX => "a probe".into(),
                    client => format!("client {}", client + 1),
                };
                write!(f, "{who} asks {}: {what}", name(*node))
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
            step(5, Intervention::Mend { name: 7 }),
            step(6, start(0)),
        ]);
        let units = units(all.clone());
        let times: Vec<Vec<u64>> =
            units.iter().map(|unit| unit.iter().map(|it| it.at.0).collect()).collect();
        assert_eq!(times, [vec![1, 3], vec![2, 5], vec![4, 6]]);
        assert_eq!(steps(&units), all);
    }
    /// A read that was to fail in a start failed in the next one, because its own unit
    /// began later than that of the start: what was recorded did not fail again.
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
