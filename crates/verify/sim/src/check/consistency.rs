//! Checks each read against the definition of the consistency level that its response reported
//! (docs/reference/guarantees.md).
//!
//! The checker uses only what clients observed, namely the version of each key, which increases
//! with every write. It ignores log indexes and session tokens, because they are the mechanism
//! under test. All times are simulated time, not the time on a node's clock.

use crate::record::describe;
use crate::record::history::Timestamp;
use crate::record::{Violation, name};
use base::consistency::{Consistency, Level};
use core::time::Duration;
use std::collections::BTreeMap;

/// One call made by a session. A session has at most one call in flight.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SessionCall {
    /// The session that made the call.
    pub session: usize,
    /// The node that received the call.
    pub node: usize,
    /// The time when the call was sent.
    pub began: Timestamp,
    /// The time when the response arrived, or `None` if it never did.
    pub ended: Option<Timestamp>,
    /// The kind of call.
    pub access: Access,
    /// The keys that the call wrote or read. Empty unless the call succeeded.
    pub seen: Vec<KeyState>,
}

/// A write or a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// A write to this key. The value written is the call's index in the history.
    Write(u64),
    /// A read.
    Read {
        /// The consistency levels that the client accepts.
        requested: Consistency,
        /// The level reported in the response, and the reported age of the data in milliseconds.
        served: Option<(Level, Option<u32>)>,
    },
}

/// The state of a key, as observed by a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyState {
    /// The number that identifies the key.
    pub key: u64,
    /// The number of writes to the key so far, or 0 if the key did not exist.
    pub version: u64,
    /// The history index of the write that produced the observed value.
    pub writer: Option<usize>,
}

/// For each key, the times at which any client first observed each newer version.
#[derive(Debug)]
pub struct ObservedVersions(BTreeMap<u64, Vec<(u64, Timestamp)>>);

impl ObservedVersions {
    /// Collects the versions that clients observed in `history`.
    #[must_use]
    pub fn of(history: &[SessionCall]) -> Self {
        let mut seen: Vec<_> =
            history.iter().filter_map(|it| Some((it.ended?, &it.seen))).collect();
        seen.sort_by_key(|(ended, _)| *ended);
        let mut known = BTreeMap::<_, Vec<_>>::new();
        for (ended, state) in
            seen.into_iter().flat_map(|(at, all)| all.iter().map(move |it| (at, it)))
        {
            let versions = known.entry(state.key).or_default();
            if versions.last().is_none_or(|(newest, _)| *newest < state.version) {
                versions.push((state.version, ended));
            }
        }
        Self(known)
    }

    /// Returns the staleness of a read: how long before the read started some client had observed a
    /// write that the read missed. Returns `None` if the read missed no such write.
    #[must_use]
    pub fn staleness(&self, read: &SessionCall) -> Option<Duration> {
        let missed = |state: &KeyState| {
            let versions = self.0.get(&state.key)?;
            let (_, since) = versions.get(versions.partition_point(|it| it.0 <= state.version))?;
            (*since < read.began).then(|| read.began.time.since(since.time))
        };
        read.seen.iter().filter_map(missed).max()
    }
}

/// Returns a violation for the first read that does not satisfy its consistency level. `history`
/// must be ordered by start time.
#[must_use]
pub fn check(history: &[SessionCall]) -> Option<Violation> {
    let knowledge = ObservedVersions::of(history);
    let mut sessions = BTreeMap::<(usize, u64), u64>::new();
    history.iter().find_map(|call| {
        let mut went_back = false;
        for state in &call.seen {
            let newest = sessions.entry((call.session, state.key)).or_default();
            went_back |= state.version < *newest;
            *newest = state.version.max(*newest);
        }
        let Access::Read { requested, served: Some((level, age_ms)) } = call.access else {
            return None;
        };
        let staleness = knowledge.staleness(call);
        let is_older = |ms: u32| staleness > Some(Duration::from_millis(ms.into()));
        let what = match level {
            _ if requested.choices().iter().all(|it| it.level != level) => {
                "a consistency level that the client did not request"
            }
            _ if !call.seen.iter().all(|it| was_written(history, call, it)) => {
                "a value that was never written"
            }
            Level::Linearizable if staleness.is_some() => {
                "older data than another call had already observed"
            }
            Level::Linearizable | Level::Session if went_back => {
                "older data than its session had already observed"
            }
            Level::Bounded { ms } if is_older(ms) => "data older than its staleness bound",
            _ if age_ms.is_some_and(is_older) => "data older than the reported age",
            _ => return None,
        };
        let node = name(call.node);
        let at = call.began.time;
        let seen = describe::list(
            call.seen.iter().map(|it| format!("{} at version {}", it.key, it.version)),
        );
        let age = describe::optional(age_ms.map(|ms| format!("{ms}ms")));
        let staleness = describe::optional(staleness.map(|it| format!("{it:.1?}")));
        let what = format!(
            "a read at {node} at {at} (requested {requested}, served {level}) returned {what}; \
             reported age: {age}, actual staleness: {staleness}, keys: {seen}"
        );
        Some(Violation::new("consistency", what))
    })
}

/// Returns true if this key state could have been produced by a write that started before the read
/// ended.
fn was_written(history: &[SessionCall], read: &SessionCall, state: &KeyState) -> bool {
    let Some(writer) = state.writer else { return state.version == 0 };
    history.get(writer).is_some_and(|write| {
        write.access == Access::Write(state.key)
            && Some(write.began) < read.ended
            && write.seen.iter().all(|it| it == state)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Time;

    fn call(session: usize, ms: u64, access: Access, state: KeyState) -> SessionCall {
        let at = |ms| Timestamp { time: Time::ZERO + Duration::from_millis(ms), order: ms };
        let seen = vec![state];
        SessionCall { session, node: 0, began: at(ms), ended: Some(at(ms + 1)), access, seen }
    }

    /// Checks `reads` after session 0 has written versions 1 and 2, acknowledged at 1 ms and 101
    /// ms.
    fn judge(reads: &[SessionCall]) -> Option<String> {
        let write = |ms, state| call(0, ms, Access::Write(7), state);
        let history = [&[write(0, OLD), write(100, NEW)], reads].concat();
        check(&history).map(|it| it.what)
    }

    const fn key_at(version: u64, writer: Option<usize>) -> KeyState {
        KeyState { key: 7, version, writer }
    }

    const OLD: KeyState = key_at(1, Some(0));
    const NEW: KeyState = key_at(2, Some(1));

    fn read(requested: &str, level: &str, age_ms: Option<u32>) -> Access {
        Access::Read {
            requested: requested.parse().unwrap(),
            served: Some((level.parse().unwrap(), age_ms)),
        }
    }

    fn only(level: &str) -> Access {
        read(level, level, None)
    }

    #[test]
    fn valid_reads_pass_at_every_consistency_level() {
        for reads in [
            vec![call(1, 100, only("linearizable"), OLD), call(1, 200, only("linearizable"), NEW)],
            vec![
                call(1, 200, only("session"), key_at(0, None)),
                call(1, 300, only("session"), OLD),
            ],
            vec![call(0, 151, only("bounded=50ms"), OLD)],
            vec![
                call(0, 200, only("eventual"), NEW),
                call(0, 300, only("eventual"), key_at(0, None)),
            ],
            vec![call(0, 200, read("session<1s,eventual", "eventual", Some(99)), OLD)],
        ] {
            assert_eq!(judge(&reads), None, "{reads:?}");
        }
    }

    #[test]
    fn violations_of_every_consistency_level_are_detected() {
        let after_new =
            |access| vec![call(1, 200, only("eventual"), NEW), call(1, 300, access, OLD)];
        for (reads, complaint) in [
            (vec![call(1, 102, only("linearizable"), OLD)], "another call had already observed"),
            (vec![call(0, 200, only("session"), OLD)], "its session had already observed"),
            (after_new(only("session")), "its session had already observed"),
            (vec![call(1, 152, only("bounded=50ms"), OLD)], "older than its staleness bound"),
            (
                vec![call(1, 60, only("bounded=50ms"), key_at(0, None))],
                "older than its staleness bound",
            ),
            (vec![call(1, 200, read("eventual", "eventual", Some(98)), OLD)], "the reported age"),
            (vec![call(1, 200, read("session", "eventual", None), NEW)], "did not request"),
            (vec![call(1, 200, only("eventual"), key_at(2, Some(0)))], "never written"),
            (vec![call(1, 200, only("eventual"), key_at(3, None))], "never written"),
            (vec![call(1, 50, only("eventual"), NEW)], "never written"),
        ] {
            let found = judge(&reads);
            assert!(
                found.as_ref().is_some_and(|it| it.contains(complaint)),
                "{complaint}: {found:?}"
            );
        }
    }
}
