//! Checks linearizability of a boolean register from the client history alone.
//!
//! This is the search of Wing and Gong ("Testing and verifying concurrent
//! objects", 1993) for one bit, done as Lowe does it ("Testing for
//! linearizability", 2017): call by call as they end, with all the states that
//! are possible then.

use crate::history::At;
use std::collections::BTreeSet;

/// The search gives up above this many states.
const STATES_MAX: usize = 20_000;

/// An operation on the register.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Act {
    /// Read this value.
    See(bool),
    /// Inverted the value.
    Turn {
        /// The previous value.
        from: bool,
    },
    /// Wrote a value unconditionally. If its outcome is unknown, it may never take effect.
    Perhaps {
        /// The new value.
        to: bool,
    },
}

/// An operation with its real-time interval.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Call {
    /// Its index in the history.
    pub place: usize,
    /// The operation.
    pub act: Act,
    /// When it began.
    pub begin: At,
    /// When it was answered, if it was.
    pub end: Option<At>,
}

/// The register's value, and the pending calls that are already linearized.
type State = (bool, Taken);

/// A bit set of the slots of pending calls.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
struct Taken([u64; PLACES_MAX / 64]);

/// The search gives up above this many concurrent calls. Each can double the states, so the state limit is reached
/// long before.
const PLACES_MAX: usize = 256;

impl Taken {
    fn has(&self, place: usize) -> bool {
        self.0.get(place / 64).is_some_and(|word| word >> (place % 64) & 1 == 1)
    }

    fn with(mut self, place: usize) -> Self {
        if let Some(word) = self.0.get_mut(place / 64) {
            *word |= 1 << (place % 64);
        }
        self
    }

    fn without(mut self, place: usize) -> Self {
        if let Some(word) = self.0.get_mut(place / 64) {
            *word &= !(1 << (place % 64));
        }
        self
    }
}

/// Returns the first call that cannot be linearized. The register starts as `false`, and may change to `drift`
/// spontaneously at any time.
#[must_use]
pub fn misfit(calls: &[Call], drift: bool) -> Option<Call> {
    let begins = calls.iter().enumerate().map(|(it, call)| (call.begin, false, it));
    let ends = calls.iter().enumerate().filter_map(|(it, call)| Some((call.end?, true, it)));
    let mut moments: Vec<(At, bool, usize)> = begins.chain(ends).collect();
    moments.sort_unstable();
    // Each pending call occupies a slot, which is reused when the call ends.
    let mut under_way: [Option<usize>; PLACES_MAX] = [None; PLACES_MAX];
    let mut states: BTreeSet<State> = BTreeSet::from([(false, Taken::default())]);
    for (_, ends, it) in moments {
        let wanted = ends.then_some(it);
        let place = under_way.iter().position(|call| *call == wanted)?;
        if ends {
            states = ending(calls, place, &under_way, states, drift)?;
            if states.is_empty() {
                return calls.get(it).copied();
            }
        }
        let call = (!ends).then_some(it);
        under_way.iter_mut().skip(place).take(1).for_each(|here| *here = call);
    }
    None
}

/// The possible states after the call in slot `ending` returns; `None` if there are too many.
fn ending(
    calls: &[Call],
    ending: usize,
    under_way: &[Option<usize>],
    states: BTreeSet<State>,
    drift: bool,
) -> Option<BTreeSet<State>> {
    let acts = under_way.iter().enumerate().filter_map(|(place, it)| {
        let call = calls.get((*it)?)?;
        Some((place, call.act))
    });
    let acts: Vec<(usize, Act)> = acts.collect();
    let mut todo: Vec<State> = states.iter().copied().collect();
    let (mut after, mut seen) = (BTreeSet::new(), states);
    while let Some((there, taken)) = todo.pop() {
        if taken.has(ending) {
            after.insert((there, taken.without(ending)));
            continue;
        }
        for (place, act) in acts.iter().filter(|(place, _)| !taken.has(*place)) {
            for now in [there, drift].into_iter().filter_map(|before| does(*act, before)) {
                let next = (now, taken.with(*place));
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

fn does(act: Act, there: bool) -> Option<bool> {
    match act {
        Act::See(seen) => (seen == there).then_some(there),
        Act::Turn { from } => (from == there).then_some(!there),
        Act::Perhaps { to } => Some(to),
    }
}

#[cfg(test)]
mod tests {
    use super::super::made::at;
    use super::*;
    use Act::{Perhaps, See, Turn};

    fn call(act: Act, begin: u64, end: u64) -> Call {
        let end = (end > 0).then(|| at(end));
        Call { place: 0, act, begin: at(begin), end }
    }

    fn good(calls: &[Call]) -> bool {
        misfit(calls, false).is_none()
    }

    #[test]
    fn what_came_is_there_until_it_goes() {
        let came = call(Turn { from: false }, 1, 2);
        assert!(good(&[came, call(See(true), 3, 4), call(See(false), 5, 6)]));
        assert!(!good(&[call(See(true), 1, 2)]), "nothing came");
        assert!(!good(&[came, call(See(false), 3, 4), call(See(true), 5, 6)]), "it came back");
        assert!(!good(&[call(See(true), 3, 4), call(Turn { from: false }, 5, 6)]), "too late");
    }

    #[test]
    fn what_overlaps_may_be_in_any_order() {
        let came = call(Turn { from: false }, 1, 9);
        assert!(good(&[came, call(See(false), 2, 3), call(See(true), 4, 5)]));
        assert!(!good(&[
            came,
            call(See(true), 2, 3),
            call(See(false), 4, 5),
            call(See(true), 6, 7)
        ]));
        let gone = call(Turn { from: true }, 10, 20);
        assert!(good(&[came, gone, call(See(true), 11, 30), call(See(false), 12, 13)]));
    }

    #[test]
    fn what_nobody_knows_the_end_of_may_happen_late_or_never() {
        let came = call(Perhaps { to: true }, 1, 0);
        assert!(good(&[came, call(See(false), 5, 6), call(See(true), 7, 8)]));
        assert!(good(&[came, call(See(false), 5, 6)]));
        assert!(!good(&[
            came,
            call(See(true), 5, 6),
            call(See(false), 7, 8),
            call(See(true), 9, 10)
        ]));
    }

    #[test]
    fn what_comes_by_itself_goes_when_it_is_sent_away() {
        let alarm = |calls: &[Call]| misfit(calls, true).is_none();
        let gone = call(Turn { from: true }, 3, 4);
        assert!(alarm(&[call(See(true), 1, 2), gone, call(See(false), 5, 6)]));
        assert!(!alarm(&[call(See(true), 1, 2), call(See(false), 5, 6)]));
    }
}
