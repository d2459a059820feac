//! Defines log destinations and log rotation.

use std::path::PathBuf;
use std::time::Duration;

/// A log destination.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogOutput {
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// A file that log lines are appended to.
    File {
        /// The path of the active log file.
        path: PathBuf,
        /// The rotation settings. If set, the file's parent directory is also created if necessary.
        rotation: Option<Rotation>,
    },
    /// The local syslog daemon.
    Syslog {
        /// The syslog facility code.
        facility: u8,
    },
}

/// Log rotation settings. A rotated file is renamed to `NAME-NANOSECONDS.EXTENSION`. For each
/// field, `None` means no limit.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Rotation {
    /// The size in bytes at which the active file is rotated.
    pub bytes_max: Option<u64>,
    /// The age at which the active file is rotated.
    pub age_max: Option<Duration>,
    /// The maximum number of rotated files to keep.
    pub files_kept: Option<usize>,
    /// How long to keep rotated files.
    pub kept_for: Option<Duration>,
}

impl LogOutput {
    /// Parses the values of `--log-outputs`, dropping duplicates.
    #[must_use]
    pub fn list(names: &[String], rotation: Option<Rotation>) -> Vec<Self> {
        let mut outputs = Vec::new();
        for name in names {
            let output = match name.as_str() {
                "default" | "stderr" | "systemd/journal" => Self::Stderr,
                "stdout" => Self::Stdout,
                path => Self::File { path: path.into(), rotation },
            };
            if !outputs.contains(&output) {
                outputs.push(output);
            }
        }
        outputs
    }
}
