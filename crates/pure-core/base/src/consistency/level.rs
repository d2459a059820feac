//! Consistency levels, preference lists of levels, and their text syntax.
//!
//! ```text
//! consistency  choice { "," choice }
//! choice       level [ "<" time ]
//! level        "linearizable" | "session" | "bounded=" time | "eventual"
//! time         number ( "ms" | "s" | "m" | "h" )
//! ```
//!
//! A list with latency limits corresponds to a consistency-based SLA in Pileus (Terry et al., SOSP
//! 2013, section 3.3). Preference is expressed by the order of the list, instead of by utility
//! values.

use alloc::string::{String, ToString};
use core::fmt;
use core::str::FromStr;
use core::time::Duration;

/// The maximum number of levels in a list.
pub const CHOICES_MAX: usize = 4;

/// A consistency level, which determines the writes that a read is guaranteed to see.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Level {
    /// The read sees every write that was acknowledged before it began.
    Linearizable,
    /// The read sees everything that the same session has written or read.
    Session,
    /// The read sees every write that was acknowledged more than `ms` milliseconds before it began.
    Bounded {
        /// The staleness bound in milliseconds. It is at least 1.
        ms: u32,
    },
    /// The read sees some committed state, which may be arbitrarily stale. etcd calls this
    /// "serializable".
    Eventual,
}

/// A consistency level that a read accepts, and how long the server may spend trying to meet it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Choice {
    /// The consistency level.
    pub level: Level,
    /// The latency limit in milliseconds, or 0 for no limit.
    limit_ms: u32,
}

/// The consistency levels that a read accepts, in order of preference. The list is never empty.
///
/// For example, `linearizable<20ms,eventual` requests a linearizable read, but falls back to an
/// eventual read if that would take longer than 20 ms.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Consistency {
    /// The first `len` elements are valid, and the rest are [`UNUSED`].
    choices: [Choice; CHOICES_MAX],
    len: u8,
}

/// Describes how up to date the data in a response is known to be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Freshness {
    /// True if the data includes every write that was acknowledged before the read began.
    pub linearizable: bool,
    /// True if the data includes everything that the read's session has seen.
    pub session: bool,
    /// An upper bound on staleness: the data includes every write that was acknowledged more than
    /// this many milliseconds before the read began. `None` if no bound is known.
    pub age_ms: Option<u32>,
}

const UNUSED: Choice = Choice { level: Level::Eventual, limit_ms: 0 };

/// An error from parsing or validating a [`Consistency`] or a `SessionToken`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConsistencyError {
    /// The text is not the name of a consistency level.
    UnknownLevel(String),
    /// The text is not a valid duration between 1 ms and 1,000 hours.
    BadTime(String),
    /// The list is empty or has more than [`CHOICES_MAX`] levels.
    Length,
    /// A level has no latency limit, so the levels after it would never be tried.
    NoLimit(Level),
    /// The second level is at least as strong as the first, so it cannot serve as a fallback.
    NotWeaker(Level, Level),
    /// The session token is malformed.
    BadToken,
}

impl Level {
    /// Returns the bounded staleness level for `bound`, which is rounded down to whole milliseconds
    /// with a minimum of 1 ms.
    #[must_use]
    pub fn bounded(bound: Duration) -> Self {
        Self::Bounded { ms: whole_ms(bound) }
    }

    /// Returns a choice that accepts this level only if the server can meet it within `limit`. The
    /// limit is rounded down to whole milliseconds with a minimum of 1 ms.
    #[must_use]
    pub fn within(self, limit: Duration) -> Choice {
        Choice { level: self, limit_ms: whole_ms(limit) }
    }

    /// Returns true if every read at this level also meets `other`. The session and bounded levels
    /// do not imply each other.
    #[must_use]
    pub const fn implies(self, other: Self) -> bool {
        match (self, other) {
            (Self::Linearizable, _) | (_, Self::Eventual) | (Self::Session, Self::Session) => true,
            (Self::Bounded { ms }, Self::Bounded { ms: other }) => ms <= other,
            (Self::Session | Self::Bounded { .. } | Self::Eventual, _) => false,
        }
    }

    /// Returns the level's name, without any staleness bound.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Session => "session",
            Self::Bounded { .. } => "bounded",
            Self::Eventual => "eventual",
        }
    }
}

impl Freshness {
    /// The freshness of data that meets every level.
    pub const LINEARIZABLE: Self = Self { linearizable: true, session: true, age_ms: Some(0) };
    /// The freshness of data that only meets [`Level::Eventual`].
    pub const UNKNOWN: Self = Self { linearizable: false, session: false, age_ms: None };

    /// Returns true if data with this freshness provides the guarantee of `level`.
    #[must_use]
    pub const fn meets(self, level: Level) -> bool {
        match level {
            Level::Linearizable => self.linearizable,
            Level::Session => self.session,
            Level::Bounded { ms } => matches!(self.age_ms, Some(age_ms) if age_ms <= ms),
            Level::Eventual => true,
        }
    }

    /// Returns the freshness of a response that combines data from two sources, which is the weaker
    /// of the two in each respect.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            linearizable: self.linearizable && other.linearizable,
            session: self.session && other.session,
            age_ms: self.age_ms.zip(other.age_ms).map(|(one, other)| one.max(other)),
        }
    }
}

fn whole_ms(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX).clamp(1, TIME_MS_MAX)
}

impl Choice {
    /// Returns how long the server may spend trying to meet this level. `None` means until the
    /// call's deadline.
    #[must_use]
    pub fn limit(self) -> Option<Duration> {
        (self.limit_ms != 0).then(|| Duration::from_millis(self.limit_ms.into()))
    }
}

impl From<Level> for Choice {
    fn from(level: Level) -> Self {
        Self { level, limit_ms: 0 }
    }
}

impl Consistency {
    /// Accepts only [`Level::Linearizable`]. This is the default.
    pub const LINEARIZABLE: Self = Self::only(Level::Linearizable);
    /// Accepts only [`Level::Session`].
    pub const SESSION: Self = Self::only(Level::Session);
    /// Accepts only [`Level::Eventual`].
    pub const EVENTUAL: Self = Self::only(Level::Eventual);

    /// Creates a list with a single level and no latency limit.
    #[must_use]
    pub const fn only(level: Level) -> Self {
        Self { choices: [Choice { level, limit_ms: 0 }, UNUSED, UNUSED, UNUSED], len: 1 }
    }

    /// Creates a list from `choices`. Every choice except the last must have a latency limit, and
    /// no level may imply an earlier one.
    pub fn list(choices: &[Choice]) -> Result<Self, ConsistencyError> {
        let mut list = Self { choices: [UNUSED; CHOICES_MAX], len: 0 };
        for choice in choices {
            if let Some(earlier) = list.choices().iter().find(|it| choice.level.implies(it.level)) {
                return Err(ConsistencyError::NotWeaker(earlier.level, choice.level));
            }
            if let Some(last) = list.choices().last().filter(|it| it.limit().is_none()) {
                return Err(ConsistencyError::NoLimit(last.level));
            }
            *list.choices.get_mut(usize::from(list.len)).ok_or(ConsistencyError::Length)? = *choice;
            list.len += 1;
        }
        if list.len == 0 { Err(ConsistencyError::Length) } else { Ok(list) }
    }

    /// Returns the choices in order of preference.
    #[must_use]
    pub fn choices(&self) -> &[Choice] {
        self.choices.get(..usize::from(self.len)).unwrap_or_default()
    }

    /// Returns the most preferred choice.
    #[must_use]
    pub const fn first(&self) -> Choice {
        self.choices[0]
    }

    /// Returns the first level in the list that data with this freshness meets, if any.
    #[must_use]
    pub fn best(&self, freshness: Freshness) -> Option<Level> {
        self.choices().iter().map(|it| it.level).find(|level| freshness.meets(*level))
    }

    /// Returns true if the list accepts any level other than linearizable.
    #[must_use]
    pub const fn is_weak(&self) -> bool {
        self.len > 1 || !matches!(self.first().level, Level::Linearizable)
    }
}

impl Default for Consistency {
    fn default() -> Self {
        Self::LINEARIZABLE
    }
}

impl From<Level> for Consistency {
    fn from(level: Level) -> Self {
        Self::only(level)
    }
}

impl From<Choice> for Consistency {
    fn from(choice: Choice) -> Self {
        Self { choices: [choice, UNUSED, UNUSED, UNUSED], len: 1 }
    }
}

/// The time units and their lengths in milliseconds, from largest to smallest.
const UNITS: [(&str, u32); 4] = [("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

const TIME_MS_MAX: u32 = 1_000 * 3_600_000;

fn parse_ms(text: &str) -> Result<u32, ConsistencyError> {
    let (number, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let unit = UNITS.iter().find(|(name, _)| *name == unit);
    let ms = unit.and_then(|(_, ms)| number.parse::<u32>().ok()?.checked_mul(*ms));
    ms.filter(|ms| (1..=TIME_MS_MAX).contains(ms))
        .ok_or_else(|| ConsistencyError::BadTime(excerpt(text)))
}

fn write_ms(f: &mut fmt::Formatter<'_>, ms: u32) -> fmt::Result {
    let (name, unit) = UNITS.into_iter().find(|it| ms.is_multiple_of(it.1)).unwrap_or(("ms", 1));
    write!(f, "{}{name}", ms / unit)
}

/// Truncates the caller's input for inclusion in an error message.
fn excerpt(text: &str) -> String {
    text.chars().take(32).collect()
}

impl FromStr for Level {
    type Err = ConsistencyError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "linearizable" => Ok(Self::Linearizable),
            "session" => Ok(Self::Session),
            "eventual" => Ok(Self::Eventual),
            _ => match text.strip_prefix("bounded=") {
                Some(bound) => Ok(Self::Bounded { ms: parse_ms(bound)? }),
                None => Err(ConsistencyError::UnknownLevel(excerpt(text))),
            },
        }
    }
}

impl FromStr for Consistency {
    type Err = ConsistencyError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut choices = [UNUSED; CHOICES_MAX];
        let mut len = 0;
        for text in text.split(',') {
            let (level, limit) = text.split_once('<').map_or((text, None), |it| (it.0, Some(it.1)));
            let level = level.trim().parse()?;
            let limit_ms = limit.map_or(Ok(0), |it| parse_ms(it.trim()))?;
            *choices.get_mut(len).ok_or(ConsistencyError::Length)? = Choice { level, limit_ms };
            len += 1;
        }
        Self::list(choices.get(..len).unwrap_or_default())
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        let Self::Bounded { ms } = self else { return Ok(()) };
        f.write_str("=")?;
        write_ms(f, *ms)
    }
}

impl fmt::Display for Consistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, Choice { level, limit_ms }) in self.choices().iter().enumerate() {
            write!(f, "{}{level}", if at == 0 { "" } else { "," })?;
            if *limit_ms != 0 {
                f.write_str("<")?;
                write_ms(f, *limit_ms)?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Consistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.to_string(), f)
    }
}

impl fmt::Display for ConsistencyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownLevel(text) => write!(
                f,
                "unknown consistency level {text:?}: use linearizable, session, bounded=TIME or eventual"
            ),
            Self::BadTime(text) => write!(
                f,
                "invalid time {text:?}: use a whole number followed by ms, s, m or h, between \
                 1ms and 1000h; for less than 1ms of staleness, use linearizable"
            ),
            Self::Length => write!(f, "a consistency list must have 1 to {CHOICES_MAX} levels"),
            Self::NoLimit(level) => write!(
                f,
                "{level} is followed by a fallback, so it needs a latency limit, as in {level}<20ms"
            ),
            Self::NotWeaker(first, second) => write!(
                f,
                "{second} cannot be a fallback for {first}: list the strongest level first"
            ),
            Self::BadToken => f.write_str(
                "invalid session token: send the token from the last response unchanged, or an \
                 empty token to start a new session",
            ),
        }
    }
}

impl core::error::Error for ConsistencyError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_lists_round_trip_through_their_text_form() {
        for text in [
            "linearizable",
            "session<5ms",
            "bounded=1500ms",
            "linearizable<20ms,session<5ms,eventual",
            "bounded=1s<1ms,session<2s,bounded=2m<1h,eventual",
        ] {
            assert_eq!(text.parse::<Consistency>().unwrap().to_string(), text);
        }
        let spaced: Consistency = "bounded=60000ms < 5ms, eventual".parse().unwrap();
        assert_eq!(spaced.to_string(), "bounded=1m<5ms,eventual");
    }

    #[test]
    fn the_first_level_that_all_shards_meet_is_served() {
        let list: Consistency = "linearizable<1s,session<1s,bounded=2s".parse().unwrap();
        let aged = |ms| Freshness { age_ms: Some(ms), ..Freshness::UNKNOWN };
        let session = Freshness { session: true, ..Freshness::UNKNOWN };
        assert_eq!(list.best(Freshness::LINEARIZABLE), Some(Level::Linearizable));
        assert_eq!(list.best(Freshness::LINEARIZABLE.and(session)), Some(Level::Session));
        assert_eq!(list.best(aged(5).and(aged(2000))), Some(Level::Bounded { ms: 2000 }));
        assert_eq!(list.best(aged(5).and(aged(2001))), None);
        assert_eq!(list.best(aged(5).and(session)), None);
    }

    #[test]
    fn unknown_and_contradictory_levels_are_rejected() {
        use ConsistencyError::{BadTime, Length, NoLimit, NotWeaker, UnknownLevel};
        let bounded = |ms| Level::Bounded { ms };
        for (text, error) in [
            ("", UnknownLevel(String::new())),
            ("strong", UnknownLevel("strong".into())),
            ("bounded", UnknownLevel("bounded".into())),
            ("session<1s,", UnknownLevel(String::new())),
            ("bounded=0s", BadTime("0s".into())),
            ("bounded=500us", BadTime("500us".into())),
            ("bounded=-1s", BadTime("-1s".into())),
            ("bounded=1001h", BadTime("1001h".into())),
            ("session<5", BadTime("5".into())),
            ("linearizable,eventual", NoLimit(Level::Linearizable)),
            ("eventual<1s,session", NotWeaker(Level::Eventual, Level::Session)),
            ("session<1s,session", NotWeaker(Level::Session, Level::Session)),
            ("bounded=2s<1s,session<1s,bounded=1s", NotWeaker(bounded(2000), bounded(1000))),
            ("linearizable<1s,session<1s,bounded=1s<1s,bounded=2s<1s,eventual", Length),
        ] {
            assert_eq!(text.parse::<Consistency>(), Err(error), "{text}");
        }
    }
}
