//! Stores a CA's certificate and key, along with the certificates that it has issued.

use crate::failure::Failure;
use crate::os::key_file;
use crate::output::note;
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use tls::Certificate;
use tls::issue::{Authority, Days, Issued, Purpose, is_revoked};

/// Base name of the CA's own files.
const AUTHORITY: &str = "ca";
/// File name of the certificate revocation list.
const REVOKED: &str = "crl.pem";
/// Extension of the file that stores a name's previous certificates, so that they can still be
/// revoked.
const REPLACED: &str = "replaced";
const CERTIFICATE_END: &str = "-----END CERTIFICATE-----";
/// Hosts added to every node certificate, so that local clients can connect.
const HERE: [&str; 2] = ["localhost", "127.0.0.1"];

/// A directory containing a CA and its certificates.
#[derive(Clone, Debug)]
pub(crate) struct CertStore {
    pub(crate) dir: PathBuf,
}

impl CertStore {
    /// Creates a CA and its revocation list. Existing revocations are preserved, because nodes may
    /// still trust the previous CA.
    pub(crate) fn init(&self, name: &str, days: u16, force: bool) -> Result<(), Failure> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.dir)
            .map_err(|why| Failure::file("create", &self.dir, &why))?;
        let issued = Authority::create(name, lasting(days)).map_err(Failure::error)?;
        let _lock = self.lock()?;
        let path = self.dir.join(REVOKED);
        let earlier = path.exists().then(|| read(&path)).transpose()?;
        let list =
            Authority::load(&issued).and_then(|it| it.extend_list(Vec::new(), earlier.as_deref()));
        let list = list.map_err(|why| {
            Failure::error(format!(
                "{}: {why}\n  \
                 try: restore the file from a member, or delete it to undo all revocations",
                path.display()
            ))
        })?;
        self.write(AUTHORITY, &issued, force)?;
        let write = if force { key_file::replace } else { key_file::create };
        write(&path, &list)
    }

    /// Issues a certificate for a node that is reachable at `hosts`.
    pub(crate) fn node(
        &self,
        name: &str,
        mut hosts: Vec<String>,
        days: u16,
        force: bool,
    ) -> Result<(), Failure> {
        hosts.extend(HERE.map(str::to_owned));
        hosts.sort();
        hosts.dedup();
        self.issue(name, Purpose::Node(&hosts), days, force)
    }

    /// Issues a client certificate.
    pub(crate) fn client(&self, name: &str, days: u16, force: bool) -> Result<(), Failure> {
        self.issue(name, Purpose::Client, days, force)
    }

    /// Returns all certificates sorted by name, with the CA first.
    pub(crate) fn all(&self) -> Result<Vec<(String, Certificate)>, Failure> {
        let files = fs::read_dir(&self.dir);
        let files = files.map_err(|why| Failure::file("read", &self.dir, &why))?;
        let paths = files.flatten().map(|entry| entry.path());
        let certificates = paths.filter(|path| path.extension().is_some_and(|end| end == "crt"));
        let read = |path: PathBuf| {
            let name = path.file_stem()?.to_string_lossy().into_owned();
            Some((name, Certificate::read_pem(&fs::read(&path).ok()?).into_iter().next()?))
        };
        let mut all: Vec<_> = certificates.filter_map(read).collect();
        all.sort_by(|(a, _), (b, _)| (a != AUTHORITY, a).cmp(&(b != AUTHORITY, b)));
        Ok(all)
    }

    /// Returns true if the current certificate for `name` is in the revocation list.
    pub(crate) fn is_revoked(&self, name: &str) -> bool {
        let files = self.current(name).ok().zip(read(&self.dir.join(REVOKED)).ok());
        files.is_some_and(|(certificate, list)| is_revoked(&certificate, &list) == Ok(true))
    }

    /// Revokes the replaced certificates for `name`. Also revokes the current one, unless
    /// `keep_current` is set.
    pub(crate) fn revoke(&self, name: &str, keep_current: bool) -> Result<PathBuf, Failure> {
        check_name(name)?;
        let authority = self.authority()?;
        let _lock = self.lock()?;
        let certificates = match keep_current {
            true if !self.file(name, REPLACED).exists() => {
                return Err(Failure::error(format!("{name} has no replaced certificates")));
            }
            true => read(&self.file(name, REPLACED))?,
            false => self.all_issued(name)?,
        };
        let list = self.dir.join(REVOKED);
        if !list.exists() {
            return Err(Failure::error(format!(
                "{} is missing, and creating a new list would undo all earlier revocations\n  \
                 try: restore the file from a member",
                list.display()
            )));
        }
        let revoked = authority.revoke(&certificates, Some(&read(&list)?));
        let revoked = revoked.map_err(Failure::error)?;
        key_file::replace(&list, &revoked)?;
        if is_revoked(&certificates, &revoked) != Ok(true) {
            return Err(Failure::error(format!(
                "a certificate for {name} was not issued by this CA, and remains valid wherever \
                 its own CA is trusted. The certificates issued by this CA were revoked: copy \
                 {} to every member\n  \
                 try: revoke it with --dir set to its CA's directory; if that CA is no longer \
                 trusted, delete the certificate from {name}.{REPLACED} or {name}.crt",
                list.display()
            )));
        }
        Ok(list)
    }

    fn issue(
        &self,
        name: &str,
        purpose: Purpose<'_>,
        days: u16,
        force: bool,
    ) -> Result<(), Failure> {
        check_name(name)?;
        let authority = self.authority()?;
        let _lock = self.lock()?;
        let ends = read(&self.file(AUTHORITY, "crt"))?;
        // The signing CA comes first in the file, and may be followed by previous CAs.
        let ends = Certificate::read_pem(ends.as_bytes()).first().map(Certificate::days_left);
        // A certificate must not outlive its CA.
        let left = u16::try_from(ends.unwrap_or_default().max(1)).unwrap_or(u16::MAX);
        if left < days {
            note!(
                "this certificate is only valid for {left} days, because the CA expires then; \
                 create a new CA by running `trimaran certs init` in another directory"
            );
        }
        let issued =
            authority.issue(name, purpose, lasting(days.min(left))).map_err(Failure::error)?;
        let previous = self.file(name, "crt");
        if force && previous.exists() && read(&previous)?.contains(CERTIFICATE_END) {
            key_file::replace(&self.file(name, REPLACED), &self.all_issued(name)?)?;
            if !self.is_revoked(name) {
                note!(
                    "the previous certificate remains valid until you run: trimaran certs \
                     revoke {name} --replaced"
                );
            }
        }
        self.write(name, &issued, force)
    }

    /// Returns the replaced and current certificates for `name`, in PEM format.
    fn all_issued(&self, name: &str) -> Result<String, Failure> {
        let replaced = self.file(name, REPLACED);
        let replaced = replaced.exists().then(|| read(&replaced)).transpose()?;
        Ok(format!("{}\n{}", replaced.unwrap_or_default().trim_end(), self.current(name)?))
    }

    /// Returns the current certificate for `name` in PEM format, without any CA certificates that
    /// follow it in the file.
    fn current(&self, name: &str) -> Result<String, Failure> {
        let path = self.file(name, "crt");
        let chain = read(&path)?;
        let missing = || Failure::error(format!("{}: no PEM certificate found", path.display()));
        let (first, _) = chain.split_once(CERTIFICATE_END).ok_or_else(missing)?;
        Ok(format!("{first}{CERTIFICATE_END}\n"))
    }

    /// Locks the directory against other commands, waiting if necessary. The lock is held until the
    /// returned file is dropped.
    fn lock(&self) -> Result<File, Failure> {
        let locked = File::open(&self.dir).and_then(|dir| dir.lock().map(|()| dir));
        locked.map_err(|why| Failure::file("lock", &self.dir, &why))
    }

    fn authority(&self) -> Result<Authority, Failure> {
        let certificate = self.file(AUTHORITY, "crt");
        let key = self.file(AUTHORITY, "key");
        if !certificate.exists() {
            return Err(Failure::error(format!(
                "there is no certificate authority in {}\n  \
                 try: create one with `trimaran certs init`, or select its directory with --dir",
                self.dir.display()
            )));
        }
        let issued = Issued { certificate: read(&certificate)?, key: read(&key)? };
        Authority::load(&issued)
            .map_err(|why| Failure::error(format!("{}: {why}", certificate.display())))
    }

    /// Writes the key and then the certificate. A process that reloads between the two writes keeps
    /// using the old pair.
    fn write(&self, name: &str, issued: &Issued, force: bool) -> Result<(), Failure> {
        let write = if force { key_file::replace } else { key_file::create };
        write(&self.file(name, "key"), &issued.key)?;
        write(&self.file(name, "crt"), &issued.certificate)
    }

    fn file(&self, name: &str, end: &str) -> PathBuf {
        self.dir.join(format!("{name}.{end}"))
    }
}

/// Rejects the CA's own name, and names that are not plain file names.
fn check_name(name: &str) -> Result<(), Failure> {
    if name.is_empty() || name == AUTHORITY || name.contains('/') || name.starts_with('.') {
        return Err(Failure::arguments(format!("{name:?} is not a valid certificate name")));
    }
    Ok(())
}

fn lasting(days: u16) -> Days {
    Days { from: 0, until: days.into() }
}

fn read(path: &Path) -> Result<String, Failure> {
    fs::read_to_string(path).map_err(|why| Failure::file("read", path, &why))
}
