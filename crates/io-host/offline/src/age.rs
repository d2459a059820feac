//! Encrypts and decrypts backups through the program `age` (docs/decisions/0087-encrypted-backups.md). No plaintext reaches a disk.

use super::reading::{Backup, BackupFault, fault, unfit};
use std::fs::File;
use std::io::{self, PipeWriter, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::{self, JoinHandle};

/// How the binary and the armored format begin.
const MAGICS: [&[u8]; 2] = [b"age-encryption.org/", b"-----BEGIN AGE ENCRYPTED FILE"];

/// Whether this file begins like one of age.
pub(super) fn is_encrypted(path: &Path) -> bool {
    let mut start = [0; 32];
    let read = File::open(path).and_then(|file| file.read_exact_at(&mut start, 0));
    read.is_ok() && MAGICS.iter().any(|it| start.starts_with(it))
}

/// A running `age`. It is killed when this is dropped.
#[derive(Debug)]
struct AgeProcess(Child);

impl AgeProcess {
    fn spawn(command: &mut Command) -> io::Result<Self> {
        let why = |why| {
            format!(
                "cannot run the program age, which encrypted backups need: {why}\n  try: install the package age"
            )
        };
        command.stderr(Stdio::piped()).spawn().map(Self).map_err(|it| io::Error::other(why(it)))
    }

    /// Ends its input, and waits for it. The error has the first line of its message.
    fn finish(&mut self) -> io::Result<()> {
        drop(self.0.stdin.take());
        let mut message = Vec::new();
        self.0.stderr.as_mut().map(|it| it.read_to_end(&mut message)).transpose()?;
        let status = self.0.wait()?;
        if status.success() {
            return Ok(());
        }
        let first = String::from_utf8_lossy(&message).lines().next().map(str::to_owned);
        Err(io::Error::other(first.unwrap_or_else(|| format!("age has failed: {status}"))))
    }
}

impl Drop for AgeProcess {
    fn drop(&mut self) {
        // It has usually ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The end of the plaintext comes only if age has authenticated all of it.
impl Read for AgeProcess {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.stdout.as_mut().map_or(Ok(0), |it| it.read(buffer))? {
            0 if !buffer.is_empty() => self.finish().map(|()| 0),
            read => Ok(read),
        }
    }
}

/// The bytes of a backup, decrypted with the `identity` file if it is encrypted.
pub(super) fn open(path: &Path, identity: Option<&Path>) -> Result<Box<dyn Read>, BackupFault> {
    let file = File::open(path).map_err(fault(path))?;
    if !is_encrypted(path) {
        return Ok(Box::new(file));
    }
    let identity = identity.ok_or_else(|| unfit(path, "it is encrypted\n  try: the private key of one of its recipients, with --identity FILE or `age --decrypt`"))?;
    // age would repeat the name in its error.
    if !identity.exists() {
        return Err(unfit(
            path,
            "--identity must name a file that exists, which holds the private key",
        ));
    }
    let mut command = Command::new("age");
    command.args(["--decrypt", "--identity"]).arg(identity).stdin(file).stdout(Stdio::piped());
    Ok(Box::new(AgeProcess::spawn(&mut command).map_err(fault(path))?))
}

/// Reads the plain bytes of the backup with this path.
type Verify = fn(&Path, Box<dyn Read>) -> Result<Backup, BackupFault>;

/// Writes an encrypted backup. Its writer has no key to read it again, so it is verified on the way.
#[derive(Debug)]
pub struct EncryptingWriter {
    age: AgeProcess,
    /// The file that age writes.
    path: PathBuf,
    plain_bytes: u64,
    copy: PipeWriter,
    verifier: JoinHandle<Result<Backup, BackupFault>>,
}

impl EncryptingWriter {
    pub(super) fn new(
        file: &File,
        path: &Path,
        recipients: &[String],
        verify: Verify,
    ) -> io::Result<Self> {
        let mut command = Command::new("age");
        command.arg("--encrypt").stdin(Stdio::piped()).stdout(file.try_clone()?);
        for recipient in recipients {
            // age would repeat it in its error.
            if recipient.to_ascii_uppercase().contains("AGE-SECRET-KEY") {
                return Err(io::Error::other(
                    "--encrypt-to takes a public key, and this is a private one",
                ));
            }
            command
                .arg(if Path::new(recipient).is_file() {
                    "--recipients-file"
                } else {
                    "--recipient"
                })
                .arg(recipient);
        }
        let age = AgeProcess::spawn(&mut command)?;
        let (plain, copy) = io::pipe()?;
        let name = path.to_owned();
        let verifier = thread::spawn(move || {
            let verdict = verify(&name, Box::new(plain.try_clone().map_err(fault(&name))?));
            // The writer learns of damage at its end.
            io::copy(&mut &plain, &mut io::sink()).map_err(fault(&name))?;
            verdict
        });
        Ok(Self { age, path: path.to_owned(), plain_bytes: 0, copy, verifier })
    }

    /// Appends bytes of the backup.
    pub fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some(Err(why)) = self.age.0.stdin.as_mut().map(|it| it.write_all(bytes)) {
            return self.age.finish().and(Err(why));
        }
        self.plain_bytes += bytes.len() as u64;
        self.copy.write_all(bytes)
    }

    /// Completes the file, without a sync, and returns what it holds.
    pub fn finish(self) -> io::Result<Backup> {
        let Self { mut age, path, plain_bytes, copy, verifier } = self;
        drop(copy);
        age.finish()?;
        // Without a private key, only the form of the file can be checked. age does not compress.
        if !is_encrypted(&path) || path.metadata()?.len() <= plain_bytes {
            return Err(io::Error::other(
                "the program age has reported success, but has not written a whole encrypted file\n  try: age --version",
            ));
        }
        verifier
            .join()
            .map_err(|_| io::Error::other("it could not be verified"))?
            .map_err(io::Error::other)
    }
}
