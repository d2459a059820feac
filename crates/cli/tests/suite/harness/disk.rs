//! Simulates slow or hung disks for any real process. See `slowsync.c` for the mechanism.
//!
//! ```ignore
//! let disk = SlowDisk::new(&directory.join("n1.delay"));
//! let [slowsync, delay] = disk.words();
//! // The spawned process is the server itself.
//! Command::new(slowsync).args([delay, "trimaran", "server"]).spawn();
//! // This applies to all future syncs, and to those that are already waiting.
//! disk.delay(Duration::from_millis(500));
//! ```

use super::text;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The disk of one process.
pub(crate) struct SlowDisk {
    /// The file that contains the delay in milliseconds.
    delay: PathBuf,
    program: PathBuf,
}

impl SlowDisk {
    /// Creates a disk that adds no delay until the file `delay` specifies one.
    pub(crate) fn new(delay: &Path) -> Self {
        let program = delay.with_extension("slowsync");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/suite/harness/slowsync.c");
        let built = Command::new("cc").args(["-O1", "-o", text(&program), source]).status();
        assert!(built.expect("run C compiler").success(), "{source} does not compile");
        let disk = Self { delay: delay.to_owned(), program };
        disk.delay(Duration::ZERO);
        disk
    }

    /// Returns the command prefix that runs a command on this disk.
    pub(crate) fn words(&self) -> [&str; 2] {
        [text(&self.program), text(&self.delay)]
    }

    /// Sets the delay that is added to every sync.
    pub(crate) fn delay(&self, delay: Duration) {
        // Replace the file atomically, so that a concurrent sync never sees it empty.
        let next = self.delay.with_extension("next");
        std::fs::write(&next, delay.as_millis().to_string()).expect("write file");
        std::fs::rename(&next, &self.delay).expect("a file can be replaced");
    }
}
