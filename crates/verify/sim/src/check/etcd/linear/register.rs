//! Checks linearizability of a boolean register using only the client history.
//!
//! This is the search algorithm of Wing and Gong ("Testing and verifying concurrent objects",
//! 1993), specialized to one bit. Following Lowe ("Testing for linearizability", 2017), it
//! processes calls in completion order and tracks the set of states that are possible at each
//! point.

use crate::record::history::Timestamp;
use std::collections::BTreeSet;

/// The number of states above which the search gives up.
const STATES_MAX: usize = 20_000;

/// An operation on the register.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RegisterOp {
    /// A read that returned this value.
    Read(bool),
    /// A write that inverted the value.
    Toggle {
        /// The previous value.
        from: bool,
    },
    /// An unconditional write. If its outcome is unknown, it may never take effect.
    MaybeWrite {
        /// The new value.
        to: bool,
    },
}

/// An operation with its real-time interval.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RegisterCall {
    /// The call's index in the history.
    pub place: usize,
    /// The operation on the register.
    pub act: RegisterOp,
    /// The time when the call started.
    pub begin: Timestamp,
    /// The time when the call completed, or `None` if its outcome is unknown.
    pub end: Option<Timestamp>,
}

/// The register's value, and the pending calls that are already linearized.
type State = (bool, SlotSet);

/// A bit set of the slots of pending calls.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
struct SlotSet([u64; SLOTS_MAX / 64]);

/// The number of concurrent calls above which the search gives up. Each call can double the number
/// of states, so the state limit is reached much earlier.
const SLOTS_MAX: usize = 256;

impl SlotSet {
    fn has(&self, slot: usize) -> bool {
        self.0.get(slot / 64).is_some_and(|word| word >> (slot % 64) & 1 == 1)
    }

    fn with(mut self, slot: usize) -> Self {
        if let Some(word) = self.0.get_mut(slot / 64) {
            *word |= 1 << (slot % 64);
        }
        self
    }

    fn without(mut self, slot: usize) -> Self {
        if let Some(word) = self.0.get_mut(slot / 64) {
            *word &= !(1 << (slot % 64));
        }
        self
    }
}

/// Returns the first call that cannot be linearized. The register starts as `false`, and may change
/// to `drift` spontaneously at any time.
#[must_use]
pub fn first_non_linearizable(calls: &[RegisterCall], drift: bool) -> Option<RegisterCall> {
    let begins = calls.iter().enumerate().map(|(it, call)| (call.begin, false, it));
    let ends = calls.iter().enumerate().filter_map(|(it, call)| Some((call.end?, true, it)));
    let mut moments: Vec<(Timestamp, bool, usize)> = begins.chain(ends).collect();
    moments.sort_unstable();
    // Each pending call occupies a slot, which is reused when the call ends.
    let mut pending: [Option<usize>; SLOTS_MAX] = [None; SLOTS_MAX];
    let mut states: BTreeSet<State> = BTreeSet::from([(false, SlotSet::default())]);
    for (_, ends, it) in moments {
        let wanted = ends.then_some(it);
        let slot = pending.iter().position(|call| *call == wanted)?;
        if ends {
            states = ending(calls, slot, &pending, states, drift)?;
            if states.is_empty() {
                return calls.get(it).copied();
            }
        }
        let call = (!ends).then_some(it);
        pending.iter_mut().skip(slot).take(1).for_each(|here| *here = call);
    }
    None
}

/// Returns the states that are possible after the call in slot `ending` completes, or `None` if
/// there are too many.
fn ending(
    calls: &[RegisterCall],
    ending: usize,
    pending: &[Option<usize>],
    states: BTreeSet<State>,
    drift: bool,
) -> Option<BTreeSet<State>> {
    let acts = pending.iter().enumerate().filter_map(|(slot, it)| {
        let call = calls.get((*it)?)?;
        Some((slot, call.act))
    });
    let acts: Vec<(usize, RegisterOp)> = acts.collect();
    let mut todo: Vec<State> = states.iter().copied().collect();
    let mut after = BTreeSet::new();
    let mut seen = states;
    while let Some((there, taken)) = todo.pop() {
        if taken.has(ending) {
            after.insert((there, taken.without(ending)));
            continue;
        }
        for (slot, act) in acts.iter().filter(|(slot, _)| !taken.has(*slot)) {
            for now in [there, drift].into_iter().filter_map(|before| apply_op(*act, before)) {
                let next = (now, taken.with(*slot));
                if seen.insert(next) {
                    todo.push(next);
                }
            }
        }
        if seen.len() > STATES_MAX {
            return None;
        }
    }
    Some(after)
}

fn apply_op(act: RegisterOp, there: bool) -> Option<bool> {
    match act {
        RegisterOp::Read(seen) => (seen == there).then_some(there),
        RegisterOp::Toggle { from } => (from == there).then_some(!there),
        RegisterOp::MaybeWrite { to } => Some(to),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::etcd::fixtures::at;
    use RegisterOp::{MaybeWrite, Read, Toggle};

    fn call(act: RegisterOp, begin: u64, end: u64) -> RegisterCall {
        let end = (end > 0).then(|| at(end));
        RegisterCall { place: 0, act, begin: at(begin), end }
    }

    fn good(calls: &[RegisterCall]) -> bool {
        first_non_linearizable(calls, false).is_none()
    }

    #[test]
    fn a_set_register_stays_set_until_it_is_cleared() {
        let came = call(Toggle { from: false }, 1, 2);
        assert!(good(&[came, call(Read(true), 3, 4), call(Read(false), 5, 6)]));
        assert!(!good(&[call(Read(true), 1, 2)]), "the register was never set");
        assert!(
            !good(&[came, call(Read(false), 3, 4), call(Read(true), 5, 6)]),
            "the register was set again without a write"
        );
        assert!(
            !good(&[call(Read(true), 3, 4), call(Toggle { from: false }, 5, 6)]),
            "the write started after the read"
        );
    }

    #[test]
    fn concurrent_calls_may_linearize_in_any_order() {
        let came = call(Toggle { from: false }, 1, 9);
        assert!(good(&[came, call(Read(false), 2, 3), call(Read(true), 4, 5)]));
        assert!(!good(&[
            came,
            call(Read(true), 2, 3),
            call(Read(false), 4, 5),
            call(Read(true), 6, 7)
        ]));
        let gone = call(Toggle { from: true }, 10, 20);
        assert!(good(&[came, gone, call(Read(true), 11, 30), call(Read(false), 12, 13)]));
    }

    #[test]
    fn a_call_with_unknown_outcome_may_take_effect_late_or_never() {
        let came = call(MaybeWrite { to: true }, 1, 0);
        assert!(good(&[came, call(Read(false), 5, 6), call(Read(true), 7, 8)]));
        assert!(good(&[came, call(Read(false), 5, 6)]));
        assert!(!good(&[
            came,
            call(Read(true), 5, 6),
            call(Read(false), 7, 8),
            call(Read(true), 9, 10)
        ]));
    }

    #[test]
    fn a_register_that_sets_itself_can_be_cleared() {
        let alarm = |calls: &[RegisterCall]| first_non_linearizable(calls, true).is_none();
        let gone = call(Toggle { from: true }, 3, 4);
        assert!(alarm(&[call(Read(true), 1, 2), gone, call(Read(false), 5, 6)]));
        assert!(!alarm(&[call(Read(true), 1, 2), call(Read(false), 5, 6)]));
    }
}
