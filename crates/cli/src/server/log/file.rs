//! A log file that can be opened again after it was rotated.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub(super) struct LogFile {
    path: String,
    file: File,
    /// Is set by whoever wants it reopened.
    is_stale: Arc<AtomicBool>,
}

impl LogFile {
    pub(super) fn open(path: &str, is_stale: Arc<AtomicBool>) -> io::Result<Self> {
        Ok(Self { path: path.into(), file: append_to(path)?, is_stale })
    }
}

fn append_to(path: &str) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).open(path)
}

impl Write for LogFile {
    /// If the file cannot be reopened, the line goes to the old one, and the next line tries again.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.is_stale.swap(false, Ordering::Relaxed) {
            append_to(&self.path).map_or_else(
                |_| self.is_stale.store(true, Ordering::Relaxed),
                |file| self.file = file,
            );
        }
        self.file.write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
