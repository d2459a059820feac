//! Encrypts and decrypts backups by piping them through the `age` tool
//! (docs/design/security.md). Plaintext is never written to disk.

use super::reading::{Backup, BackupFault, fault, unfit};
use std::fs::File;
use std::io::{self, PipeWriter, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::{self, JoinHandle};

/// The magic bytes of the binary and ASCII-armored formats.
const MAGICS: [&[u8]; 2] = [b"age-encryption.org/", b"-----BEGIN AGE ENCRYPTED FILE"];

/// Returns true if the file starts with an age header.
pub(super) fn is_encrypted(path: &Path) -> bool {
    let mut start = [0; 32];
    let read = File::open(path).and_then(|file| file.read_exact_at(&mut start, 0));
    read.is_ok() && MAGICS.iter().any(|it| start.starts_with(it))
}

/// A running `age` process, which is killed on drop.
#[derive(Debug)]
struct AgeProcess(Child);

impl AgeProcess {
    fn spawn(command: &mut Command) -> io::Result<Self> {
        let why = |why| {
            format!(
                "failed to run `age`, which is required for encrypted backups: {why}\n  \
                 try: install the age package"
            )
        };
        command.stderr(Stdio::piped()).spawn().map(Self).map_err(|it| io::Error::other(why(it)))
    }

    /// Closes the process's stdin and waits for it to exit. On failure, returns the first line of
    /// its stderr as the error.
    fn finish(&mut self) -> io::Result<()> {
        drop(self.0.stdin.take());
        let mut message = Vec::new();
        self.0.stderr.as_mut().map(|it| it.read_to_end(&mut message)).transpose()?;
        let status = self.0.wait()?;
        if status.success() {
            return Ok(());
        }
        let first = String::from_utf8_lossy(&message).lines().next().map(str::to_owned);
        Err(io::Error::other(first.unwrap_or_else(|| format!("age failed with {status}"))))
    }
}

impl Drop for AgeProcess {
    fn drop(&mut self) {
        // Ignore errors, since the process has usually exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Reads the plaintext. End of file is only returned once age has authenticated the entire input.
impl Read for AgeProcess {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.stdout.as_mut().map_or(Ok(0), |it| it.read(buffer))? {
            0 if !buffer.is_empty() => self.finish().map(|()| 0),
            read => Ok(read),
        }
    }
}

/// Opens a backup for reading. If it is encrypted, it is decrypted with the `identity` file.
pub(super) fn open(path: &Path, identity: Option<&Path>) -> Result<Box<dyn Read>, BackupFault> {
    let file = File::open(path).map_err(fault(path))?;
    if !is_encrypted(path) {
        return Ok(Box::new(file));
    }
    let identity = identity.ok_or_else(|| {
        unfit(
            path,
            "the backup is encrypted\n  \
         try: pass a recipient's private key with --identity FILE, or decrypt it with `age \
         --decrypt`",
        )
    })?;
    // Check this here, because age would echo the argument in its error message.
    if !identity.exists() {
        return Err(unfit(
            path,
            "--identity must be the path of an existing file that contains the private key",
        ));
    }
    let mut command = Command::new("age");
    command.args(["--decrypt", "--identity"]).arg(identity).stdin(file).stdout(Stdio::piped());
    Ok(Box::new(AgeProcess::spawn(&mut command).map_err(fault(path))?))
}

/// A function that verifies a backup, given its path and its plaintext.
type Verify = fn(&Path, Box<dyn Read>) -> Result<Backup, BackupFault>;

/// Writes an encrypted backup. The writer has no private key to read the file back, so the
/// plaintext is verified as it is written.
#[derive(Debug)]
pub struct EncryptingWriter {
    age: AgeProcess,
    /// The path of the output file.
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
            // Check this here, because age would leak the private key in its error message.
            if recipient.to_ascii_uppercase().contains("AGE-SECRET-KEY") {
                return Err(io::Error::other(
                    "--encrypt-to expects a public key, but was given a private key",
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
            // Drain the pipe so that the writer doesn't fail early. Verification errors are
            // reported when it finishes.
            io::copy(&mut &plain, &mut io::sink()).map_err(fault(&name))?;
            verdict
        });
        Ok(Self { age, path: path.to_owned(), plain_bytes: 0, copy, verifier })
    }

    /// Appends data to the backup.
    pub fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some(Err(why)) = self.age.0.stdin.as_mut().map(|it| it.write_all(bytes)) {
            return self.age.finish().and(Err(why));
        }
        self.plain_bytes += bytes.len() as u64;
        self.copy.write_all(bytes)
    }

    /// Finishes the file and returns a summary of its contents. Does not sync the file.
    pub fn finish(self) -> io::Result<Backup> {
        let Self { mut age, path, plain_bytes, copy, verifier } = self;
        drop(copy);
        age.finish()?;
        // Without a private key, only the header and size can be checked. age does not compress, so
        // the output must be larger than the input.
        if !is_encrypted(&path) || path.metadata()?.len() <= plain_bytes {
            return Err(io::Error::other(
                "age exited successfully, but did not write a complete encrypted file\n  \
                 try: check the installation with `age --version`",
            ));
        }
        verifier
            .join()
            .map_err(|_| io::Error::other("failed to verify the backup"))?
            .map_err(io::Error::other)
    }
}
