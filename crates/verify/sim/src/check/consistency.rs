//! Judges each read by the definition of the level that it was told it got (docs/reference/consistency.md).
//!
//! It uses only what clients saw: the version of each key, which rises with every write. Log indexes and tokens are
//! what is being tested, so they play no part. Times are the world's, whatever the nodes' clocks show.

use crate::record::history::Timestamp;
use crate::record::{Violation, name};
use base::consistency::{Consistency, Level};
use core::time::Duration;
use std::collections::BTreeMap;

/// One call of a session. A session makes one call at a time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SessionCall {
    /// Its session.
    pub session: usize,
    /// The node that was called.
    pub node: usize,
    /// When it was sent.
    pub began: Timestamp,
    /// When its response arrived, if one did.
    pub ended: Option<Timestamp>,
    /// What it did.
    pub access: Access,
    /// The keys that it wrote or read; none unless it succeeded.
    pub seen: Vec<KeyState>,
}

/// A write or a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// A write of this key. Its value is the call's place in the history.
    Write(u64),
    /// A read.
    Read {
        /// The levels that it accepts.
        asked: Consistency,
        /// The level and the age in milliseconds that the response named.
        served: Option<(Level, Option<u32>)>,
    },
}

/// A key as a call saw it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyState {
    /// The key.
    pub key: u64,
    /// How often it had been written; 0 if it did not exist.
    pub version: u64,
    /// The place in the history of the write whose value it had.
    pub writer: Option<usize>,
}

/// For each key, the moments at which any client first learned of a newer version.
#[derive(Debug)]
pub struct Knowledge(BTreeMap<u64, Vec<(u64, Timestamp)>>);

impl Knowledge {
    /// What the clients of this history knew.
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

    /// For how long before it began a client had known of a write that this read lacks; `None` if it lacks none.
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

/// The first read that breaks its promise. `history` is in the order in which the calls began.
#[must_use]
pub fn check(history: &[SessionCall]) -> Option<Violation> {
    let knowledge = Knowledge::of(history);
    let mut sessions = BTreeMap::<(usize, u64), u64>::new();
    history.iter().find_map(|call| {
        let mut went_back = false;
        for state in &call.seen {
            let newest = sessions.entry((call.session, state.key)).or_default();
            went_back |= state.version < *newest;
            *newest = state.version.max(*newest);
        }
        let Access::Read { asked, served: Some((level, age_ms)) } = call.access else { return None };
        let staleness = knowledge.staleness(call);
        let is_older = |ms: u32| staleness > Some(Duration::from_millis(ms.into()));
        let what = match level {
            _ if asked.choices().iter().all(|it| it.level != level) => "a level that it did not accept",
            _ if !call.seen.iter().all(|it| was_written(history, call, it)) => "a state that never was",
            Level::Linearizable if staleness.is_some() => "less than was known when it began",
            Level::Linearizable | Level::Session if went_back => "less than its session had seen",
            Level::Bounded { ms } if is_older(ms) => "data older than its bound",
            _ if age_ms.is_some_and(is_older) => "data older than the age that it was told",
            _ => return None,
        };
        let node = name(call.node);
        let at = call.began.time;
        let seen = &call.seen;
        let what = format!(
            "a read ({asked}) at {node} at {at} got {what}: {level}, age {age_ms:?} ms, {staleness:?} behind, {seen:?}"
        );
        Some(Violation::new("consistency", what))
    })
}

/// Whether a write that began before the read ended can have left the key in this state.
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

    /// Session 0 has versions 1 and 2 acknowledged at 1 ms and 101 ms.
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

    fn read(asked: &str, level: &str, age_ms: Option<u32>) -> Access {
        Access::Read {
            asked: asked.parse().unwrap(),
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
            (vec![call(1, 102, only("linearizable"), OLD)], "less than was known"),
            (vec![call(0, 200, only("session"), OLD)], "less than its session had seen"),
            (after_new(only("session")), "less than its session had seen"),
            (vec![call(1, 152, only("bounded=50ms"), OLD)], "older than its bound"),
            (vec![call(1, 60, only("bounded=50ms"), key_at(0, None))], "older than its bound"),
            (vec![call(1, 200, read("eventual", "eventual", Some(98)), OLD)], "the age that"),
            (vec![call(1, 200, read("session", "eventual", None), NEW)], "did not accept"),
            (vec![call(1, 200, only("eventual"), key_at(2, Some(0)))], "never was"),
            (vec![call(1, 200, only("eventual"), key_at(3, None))], "never was"),
            (vec![call(1, 50, only("eventual"), NEW)], "never was"),
        ] {
            let found = judge(&reads);
            assert!(
                found.as_ref().is_some_and(|it| it.contains(complaint)),
                "{complaint}: {found:?}"
            );
        }
    }
}
