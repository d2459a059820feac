//! Traces all events of a run as a running hash and, optionally, as text.

use base::Time;
use base::checksum::hash64;

/// The maximum number of values hashed per event, including its time, its kind and the previous
/// hash.
const NUMBERS_MAX: usize = 8;

/// The kind of a traced event. The discriminant is part of the hash.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Traced {
    Request = 1,
    Start,
    CrashInRecovery,
    Pause,
    Cut,
    Heal,
    Turn,
    Response,
    Watch,
    LossySend,
    Note,
    LogDiskDone,
    Crash,
    Halt,
    JobDiskDone,
    FillDisk,
    FreeDiskOrLeave,
    LoseDisk,
    Corrupt,
    BadChecksum,
    ClockJump,
    DegradeDisk,
    ReadErrorAtStart,
    NoSpaceAtStart,
    Wipe,
    Join,
    HangUp,
    TcpSend,
    CopyDisk = 40,
    RollBack,
    ClientInput,
    ClientOutput,
    Startup,
}

/// The trace of a run. Identical runs have the same hash.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    hash: u64,
    lines: Option<Vec<String>>,
}

impl Trace {
    /// Creates a trace. It stores the text of each event only if `kept` is true.
    #[must_use]
    pub fn new(kept: bool) -> Self {
        Self { hash: 0, lines: kept.then(Vec::new) }
    }

    /// Adds an event's numbers to the hash, and stores its description if text is enabled.
    pub(crate) fn add(
        &mut self,
        now: Time,
        kind: Traced,
        numbers: &[u64],
        describe: impl FnOnce() -> String,
    ) {
        let mut bytes = [0; 8 * NUMBERS_MAX];
        assert!(numbers.len() + 3 <= NUMBERS_MAX, "too many numbers to hash for one event");
        let all = [self.hash, now.0, kind as u64].into_iter().chain(numbers.iter().copied());
        let mut used = 0;
        for (place, number) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(all) {
            place.copy_from_slice(&number.to_le_bytes());
            used += 8;
        }
        self.hash = hash64(bytes.get(..used).unwrap_or_default());
        if let Some(lines) = &mut self.lines {
            lines.push(format!("{now} {}", printable(&brief(&describe()))));
        }
    }

    /// Returns the hash of all events so far.
    #[must_use]
    pub const fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the stored lines, which are empty unless text was enabled.
    #[must_use]
    pub fn into_lines(self) -> Vec<String> {
        self.lines.unwrap_or_default()
    }
}

/// Escapes control characters, because keys and values can contain arbitrary bytes.
fn printable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() && character != '\n' {
            escaped.extend(character.escape_debug());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Shortens long runs of a repeated character, because simulated values consist mostly of padding.
/// Digits are left alone, so that numbers stay correct.
#[must_use]
pub fn brief(text: &str) -> String {
    let mut short = String::with_capacity(text.len().min(1 << 10));
    let mut last = '\0';
    let mut run = 0;
    for character in text.chars() {
        run = if character == last { run + 1 } else { 0 };
        last = character;
        if run < 4 || character.is_ascii_digit() {
            short.push(character);
        }
    }
    short
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brief_shortens_value_padding() {
        assert_eq!(brief("v1........., aabb"), "v1...., aabb");
        assert_eq!(brief("1000000 bytes"), "1000000 bytes");
    }

    #[test]
    fn trace_hash_is_deterministic_and_order_sensitive() {
        let tell = |numbers: &[u64]| {
            let mut trace = Trace::new(false);
            numbers.iter().for_each(|it| trace.add(Time(1), Traced::Note, &[*it], String::new));
            trace.hash()
        };
        assert_eq!(tell(&[1, 2]), tell(&[1, 2]));
        assert_ne!(tell(&[1, 2]), tell(&[2, 1]));
    }
}
