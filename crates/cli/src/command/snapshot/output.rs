//! Writes a backup file, optionally encrypted.

use offline::backup::{self, Backup, EncryptingWriter};
use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};
use std::path::Path;

pub(super) struct BackupOutput<'a> {
    pub(super) file: File,
    path: &'a Path,
    recipients: &'a [String],
    encrypting: Option<EncryptingWriter>,
    /// Number of plaintext bytes written so far.
    pub(super) length: u64,
}

impl<'a> BackupOutput<'a> {
    /// Creates the output. It is encrypted if `recipients` is not empty.
    pub(super) fn new(file: File, path: &'a Path, recipients: &'a [String]) -> Self {
        Self { file, path, recipients, encrypting: None, length: 0 }
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.length == 0 && !self.recipients.is_empty() {
            self.encrypting = Some(backup::encrypt(&self.file, self.path, self.recipients)?);
        }
        self.length += bytes.len() as u64;
        match &mut self.encrypting {
            Some(writer) => writer.write_all(bytes),
            None => self.file.write_all(bytes),
        }
    }

    /// Returns true if the output can be truncated to `length` bytes. An encrypted file can only be
    /// restarted from the beginning.
    pub(super) const fn can_truncate(&self, length: u64) -> bool {
        self.encrypting.is_none() || length == 0 || length == self.length
    }

    pub(super) fn truncate(&mut self, length: u64) -> io::Result<()> {
        if length == self.length {
            return Ok(());
        }
        self.encrypting = None;
        self.length = length;
        self.file.set_len(length)?;
        self.file.seek(SeekFrom::Start(length)).map(drop)
    }

    /// Syncs the file. If it is encrypted, returns a summary of its contents.
    pub(super) fn finish(&mut self) -> io::Result<Option<Backup>> {
        let contents = self.encrypting.take().map(EncryptingWriter::finish).transpose()?;
        self.file.sync_all().map(|()| contents)
    }
}
