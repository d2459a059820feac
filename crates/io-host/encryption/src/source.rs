//! Loads master keys. Errors and debug output never include a key, the key command, or the
//! command's output.

use crate::aes::Aes;
use base::cipher::{Cipher, KEY_BYTES, Key, MasterKeys};
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use rustix::process::{Pid, Signal, kill_process_group};
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// The timeout for reading the key file or running the key command.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of bytes to read, which is enough for about sixty keys.
const BYTES_MAX: u64 = 4096;

/// A source of master keys. It must provide either 32 raw bytes, or one or more lines of 64
/// hexadecimal digits. The first key is the current key.
#[derive(Clone, PartialEq, Eq)]
pub enum KeySource {
    /// The contents of a file.
    File(PathBuf),
    /// The standard output of a shell command.
    Command(String),
}

/// An error loading master keys from a source.
#[derive(Debug, thiserror::Error)]
#[error("{origin} {problem}")]
pub struct KeyError {
    origin: String,
    problem: Problem,
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("cannot be read: {0}")]
    Unreadable(#[from] io::Error),
    #[error(
        "failed ({0})\n  \
         try: run the command manually; its output is not shown here because it may contain a \
         key"
    )]
    Failed(ExitStatus),
    #[error(
        "returned no data\n  \
         try: if it is a pipe, use a regular file or a command instead, because a pipe can be \
         read only once"
    )]
    Empty,
    #[error("timed out after {0:?}")]
    TimedOut(Duration),
    #[error(
        "did not return a valid key: expected 32 raw bytes or lines of 64 hexadecimal digits\n  \
         try: trimaran encryption keygen FILE"
    )]
    Malformed,
    #[error(
        "returned 32 bytes of text, which is not a random key and may be an error message\n  \
         try: create a key with `trimaran encryption keygen FILE`; if your data is already \
         encrypted with this text, convert it to hexadecimal with: od -An -v -tx1 | tr -d ' \\n'"
    )]
    Text,
}

/// Returns true if a file name contains at least half a key's worth of consecutive hexadecimal
/// digits. The operator may have passed the key itself instead of its path by mistake.
fn may_contain_key(name: &[u8]) -> bool {
    name.split(|it| !it.is_ascii_hexdigit()).any(|digits| digits.len() >= 32)
}

impl fmt::Display for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) if may_contain_key(path.as_os_str().as_encoded_bytes()) => {
                f.write_str("the key file (path hidden because it looks like a key)")
            }
            Self::File(path) => write!(f, "the key file {}", path.display()),
            Self::Command(_) => f.write_str("the key command"),
        }
    }
}

// Not derived, because the path or the command may contain a key.
impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl KeySource {
    /// Loads the keys, blocking for at most 20 seconds.
    ///
    /// # Errors
    /// Fails if the source cannot be read, times out, or does not provide valid keys.
    pub fn load(&self) -> Result<MasterKeys, KeyError> {
        self.load_within(TIMEOUT)
    }

    fn load_within(&self, limit: Duration) -> Result<MasterKeys, KeyError> {
        let bytes = match self {
            Self::File(path) => {
                let path = path.clone();
                within(limit, move || Ok(read(File::open(path)?)?))
            }
            Self::Command(command) => run(command, limit),
        };
        let keys = bytes.and_then(|it| {
            // Only about one in a hundred million random keys is valid UTF-8.
            if it.len() == KEY_BYTES && str::from_utf8(&it).is_ok() {
                return Err(Problem::Text);
            }
            parse(&it).ok_or(if it.is_empty() { Problem::Empty } else { Problem::Malformed })
        });
        keys.map_err(|problem| KeyError { origin: self.to_string(), problem })
    }
}

/// Generates a new key, formatted as a line for a key file.
#[must_use]
pub fn generate() -> String {
    let mut key = [0; KEY_BYTES];
    Aes.random(&mut key);
    to_line(&Key::new(Arc::new(Aes), key))
}

/// Formats a key's secret as a line for a key file.
#[must_use]
pub fn to_line(key: &Key) -> String {
    HEXLOWER.encode(key.expose()) + "\n"
}

/// Runs `work` with a timeout. A pipe or a network file system can block forever, so the work runs
/// on a separate thread that can be abandoned.
fn within(
    limit: Duration,
    work: impl FnOnce() -> Result<Vec<u8>, Problem> + Send + 'static,
) -> Result<Vec<u8>, Problem> {
    let (sender, receiver) = mpsc::channel();
    std::thread::Builder::new().name("keys".into()).spawn(move || sender.send(work()))?;
    receiver.recv_timeout(limit).map_err(|_| Problem::TimedOut(limit))?
}

fn read(source: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(BYTES_MAX + 1).read_to_end(&mut bytes).map(|_| bytes)
}

fn run(command: &str, limit: Duration) -> Result<Vec<u8>, Problem> {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", command]).process_group(0);
    let mut child =
        shell.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let group = Pid::from_child(&child);
    let result = within(limit, move || {
        let bytes = child.stdout.take().map(read).transpose();
        match child.wait()? {
            status if status.success() => Ok(bytes?.unwrap_or_default()),
            status => Err(Problem::Failed(status)),
        }
    });
    if matches!(result, Err(Problem::TimedOut(_))) {
        _ = kill_process_group(group, Signal::KILL);
    }
    result
}

fn parse(bytes: &[u8]) -> Option<MasterKeys> {
    let from_hex = |line: &str| HEXLOWER_PERMISSIVE.decode(line.as_bytes()).ok()?.try_into().ok();
    let secrets: Vec<[u8; KEY_BYTES]> = match bytes.try_into() {
        Ok(raw) => vec![raw],
        Err(_) if bytes.len() as u64 > BYTES_MAX => return None,
        Err(_) => {
            let lines = base::codec::text::decode(bytes).ok()?.lines().map(str::trim_ascii);
            lines.filter(|it| !it.is_empty()).map(from_hex).collect::<Option<_>>()?
        }
    };
    let mut keys = secrets.into_iter().map(|it| Key::new(Arc::new(Aes), it));
    Some(MasterKeys { current: keys.next()?, former: keys.collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_raw_or_hexadecimal_and_the_first_line_is_current() {
        let raw = parse(&[0xab; 32]).unwrap();
        assert_eq!(parse("aB".repeat(32).as_bytes()), Some(raw.clone()));
        let two =
            parse(format!("{} \r\n\n{}\n", generate().trim(), "ab".repeat(32)).as_bytes()).unwrap();
        assert!(two.current != raw.current && two.former == [raw.current]);
        let hex = "ab".repeat(32);
        for bad in [
            "",
            "\n",
            &hex[1..],
            &hex[2..],
            &format!("{hex}00"),
            &format!("{hex}\nx"),
            &format!("+{}", &hex[1..]),
        ] {
            assert_eq!(parse(bad.as_bytes()), None, "{bad:?}");
        }
    }

    #[test]
    fn source_errors_explain_the_failure_without_revealing_the_key() {
        let key = "5e".repeat(32);
        let command = |text: String| KeySource::Command(text);
        assert!(command(format!("echo {key}")).load().is_ok());
        for (source, part) in [
            (command(format!("echo {key}; echo {key} >&2; exit 3")), "exit status: 3"),
            (command(format!("echo {key}0")), "expected 32 raw bytes"),
            (command(format!("yes {key}")), "the key command failed"),
            (KeySource::File("/dev/zero".into()), "expected 32 raw bytes"),
            (KeySource::File("/dev/null".into()), "returned no data"),
            (KeySource::File(key.clone().into()), "looks like a key"),
            (KeySource::File(format!("{key}\n{key}").into()), "looks like a key"),
            (KeySource::File(format!("/etc/0x{key}.key").into()), "looks like a key"),
        ] {
            let error = source.load().unwrap_err();
            let text = format!("{error} {error:?} {source:?}");
            assert!(text.contains(part) && !text.contains(&key), "{text}");
        }
        let late = command(format!("echo {key}; sleep 600")).load_within(Duration::from_millis(50));
        assert!(late.unwrap_err().to_string().contains("timed out after"));
    }
}
