//! Disks that are slow or hang, for real processes of any make: `slowsync.c` says how.
//!
//! ```ignore
//! let disk = SlowDisk::new(&directory.join("n1.delay"));
//! let [slowsync, delay] = disk.words();
//! Command::new(slowsync).args([delay, "trimaran", "server"]).spawn();   // this process is the server itself
//! disk.delay(Duration::from_millis(500));           // each sync from now on, and those that wait already
//! ```

use super::text;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The disk of one process.
pub(crate) struct SlowDisk {
    /// Holds the delay in milliseconds.
    delay: PathBuf,
    program: PathBuf,
}

impl SlowDisk {
    /// One that is as fast as it really is, until the file `delay` says otherwise.
    pub(crate) fn new(delay: &Path) -> Self {
        let program = delay.with_extension("slowsync");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/suite/harness/slowsync.c");
        let built = Command::new("cc").args(["-O1", "-o", text(&program), source]).status();
        assert!(built.expect("there is a C compiler").success(), "{source} does not compile");
        let disk = Self { delay: delay.to_owned(), program };
        disk.delay(Duration::ZERO);
        disk
    }

    /// What stands before a command whose files are on it.
    pub(crate) fn words(&self) -> [&str; 2] {
        [text(&self.program), text(&self.delay)]
    }

    /// So much longer takes every sync.
    pub(crate) fn delay(&self, delay: Duration) {
        // In one step: a sync that looks meanwhile must not find an empty file.
        let next = self.delay.with_extension("next");
        std::fs::write(&next, delay.as_millis().to_string()).expect("a small file can be written");
        std::fs::rename(&next, &self.delay).expect("a file can be replaced");
    }
}
