//! Traces all events of a run as a hash and, optionally, as text.

use base::Time;
use base::checksum::hash64;

/// The most numbers hashed per event, including its time, its kind and the previous hash.
const NUMBERS_MAX: usize = 8;

/// The kind of a traced event. Its number is part of the hash.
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
    /// Creates a trace, which stores text only if `kept`.
    #[must_use]
    pub fn new(kept: bool) -> Self {
        Self { hash: 0, lines: kept.then(Vec::new) }
    }

    /// Hashes the numbers of an event, and stores its description if text is kept.
    pub(crate) fn add(
        &mut self,
        now: Time,
        kind: Traced,
        numbers: &[u64],
        describe: impl FnOnce() -> String,
    ) {
        let mut bytes = [0; 8 * NUMBERS_MAX];
        assert!(numbers.len() + 3 <= NUMBERS_MAX, "what does not fit is not in the hash");
        let all = [self.hash, now.0, kind as u64].into_iter().chain(numbers.iter().copied());
        let mut used = 0;
        for (place, number) in bytes.chunks_exact_mut(8).zip(all) {
            place.copy_from_slice(&number.to_le_bytes());
            used += 8;
        }
        self.hash = hash64(bytes.get(..used).unwrap_or_default());
        if let Some(lines) = &mut self.lines {
            lines.push(format!("{now} {}", brief(&describe())));
        }
    }

    /// The hash of all events so far.
    #[must_use]
    pub const fn hash(&self) -> u64 {
        self.hash
    }

    /// The lines, if they were kept.
    #[must_use]
    pub fn into_lines(self) -> Vec<String> {
        self.lines.unwrap_or_default()
    }
}

/// The text with every long run of one character made short: most of a value is filler.
#[must_use]
pub fn brief(text: &str) -> String {
    let mut short = String::with_capacity(text.len().min(1 << 10));
    let mut last = '\0';
    let mut run = 0;
    for character in text.chars() {
        run = if character == last { run + 1 } else { 0 };
        last = character;
        if run < 4 {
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
