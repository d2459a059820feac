//! Encrypts and decrypts backups in the age format (docs/design/security.md). Plaintext is never
//! written to disk.

use super::reading::{Backup, BackupFault, fault, unfit};
use ::age::armor::ArmoredReader;
use ::age::cli_common::{ReadError, StdinGuard, read_identities, read_recipients};
use ::age::stream::StreamWriter;
use ::age::{Decryptor, Encryptor};
use std::fs::File;
use std::io::{self, PipeWriter, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread::{self, JoinHandle};

/// The magic bytes of the binary and ASCII-armored formats.
const MAGICS: [&[u8]; 2] = [b"age-encryption.org/", b"-----BEGIN AGE ENCRYPTED FILE"];

/// Returns true if the file starts with an age header.
pub(super) fn is_encrypted(path: &Path) -> bool {
    let mut start = [0; 32];
    let read = File::open(path).and_then(|file| file.read_exact_at(&mut start, 0));
    read.is_ok() && MAGICS.iter().any(|it| start.starts_with(it))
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
    // The library's error would repeat the argument, which may be the key itself.
    if !identity.exists() {
        return Err(unfit(
            path,
            "--identity must be the path of an existing file that contains the private key",
        ));
    }
    let files = vec![identity.to_string_lossy().into_owned()];
    let keys = read_identities(files, None, &mut StdinGuard::new(false))
        .map_err(|why| unfit(identity, describe(&why, [identity])))?;
    let plain = Decryptor::new_buffered(ArmoredReader::new(file))
        .and_then(|it| it.decrypt(keys.iter().map(AsRef::as_ref)));
    Ok(Box::new(plain.map_err(|why| unfit(path, format!("cannot decrypt the backup: {why}")))?))
}

/// Describes why the library could not read keys, which may be in one of `files`.
fn describe<'a>(why: &ReadError, files: impl IntoIterator<Item = &'a Path>) -> String {
    let has_mark = |path: &Path| {
        let mut start = [0; 3];
        let read = File::open(path).and_then(|file| file.read_exact_at(&mut start, 0));
        read.is_ok() && base::codec::text::without_mark(&start).is_empty()
    };
    if files.into_iter().any(has_mark) {
        return "the file starts with a byte order mark, which age does not allow; remove it"
            .into();
    }
    // The library puts bidirectional isolates around the arguments of a message.
    why.to_string().replace(['\u{2068}', '\u{2069}'], "")
}

/// Creates an encryptor for public keys, or for files that list them.
fn encryptor(recipients: &[String]) -> io::Result<Encryptor> {
    // The library's error would repeat the key.
    if recipients.iter().any(|it| it.to_ascii_uppercase().contains("AGE-SECRET-KEY")) {
        return Err(io::Error::other(
            "--encrypt-to expects a public key, but was given a private key",
        ));
    }
    let (files, keys) = recipients.iter().cloned().partition(|it| Path::new(it).is_file());
    let invalid =
        |why| format!("--encrypt-to: {}", describe(&why, recipients.iter().map(Path::new)));
    let recipients = read_recipients(keys, files, Vec::new(), None, &mut StdinGuard::new(false))
        .map_err(|why| io::Error::other(invalid(why)))?;
    Encryptor::with_recipients(recipients.iter().map(|it| it.as_ref() as _))
        .map_err(|why| io::Error::other(format!("--encrypt-to: {why}")))
}

/// A function that verifies a backup, given its path and its plaintext.
type Verify = fn(&Path, Box<dyn Read>) -> Result<Backup, BackupFault>;

/// Writes an encrypted backup. The writer has no private key to read the file back, so the
/// plaintext is verified as it is written.
#[expect(missing_debug_implementations, reason = "it holds the file's key")]
pub struct EncryptingWriter {
    output: StreamWriter<File>,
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
        let output = encryptor(recipients)?.wrap_output(file.try_clone()?)?;
        let (plain, copy) = io::pipe()?;
        let name = path.to_owned();
        let verifier = thread::spawn(move || {
            let verdict = verify(&name, Box::new(plain.try_clone().map_err(fault(&name))?));
            // Drain the pipe so that the writer doesn't fail early. Verification errors are
            // reported when it finishes.
            io::copy(&mut &plain, &mut io::sink()).map_err(fault(&name))?;
            verdict
        });
        Ok(Self { output, copy, verifier })
    }

    /// Appends data to the backup.
    pub fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.output.write_all(bytes)?;
        self.copy.write_all(bytes)
    }

    /// Finishes the file and returns a summary of its contents. Does not sync the file.
    pub fn finish(self) -> io::Result<Backup> {
        let Self { output, copy, verifier } = self;
        drop(copy);
        output.finish()?;
        verifier
            .join()
            .map_err(|_| io::Error::other("failed to verify the backup"))?
            .map_err(io::Error::other)
    }
}
