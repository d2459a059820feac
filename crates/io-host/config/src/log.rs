//! Where a process writes its log.

use std::path::PathBuf;
use std::time::Duration;

/// One destination of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogOutput {
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// A file, to which lines are appended.
    File {
        /// The name of the current file.
        path: PathBuf,
        /// With a rotation, the process also makes the file's directory.
        rotation: Option<Rotation>,
    },
    /// The syslog daemon of this machine.
    Syslog {
        /// The code of the facility.
        facility: u8,
    },
}

/// When a log file is renamed to `NAME-NANOSECONDS.EXTENSION`, and when such old files are deleted. `None` is no limit.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Rotation {
    /// The size of the current file.
    pub bytes_max: Option<u64>,
    /// The age of the current file.
    pub age_max: Option<Duration>,
    /// The number of old files.
    pub files_kept: Option<usize>,
    /// The age of an old file.
    pub kept_for: Option<Duration>,
}

impl LogOutput {
    /// The outputs that etcd's `--log-outputs` names, without duplicates.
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
