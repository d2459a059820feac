//! Loads the encryption keys of a data directory. This happens before any other file is read or
//! modified.
//!
//! A wrong key must never be mistaken for damage. A node quarantines a damaged log and repairs it
//! from its peers, so a misconfigured key could otherwise make it discard intact data. If the
//! master key is missing or wrong, or the key file is missing or unusable, loading fails and the
//! directory is left unchanged.

use crate::directory::{names, quarantine};
use crate::disk::{Disk, DiskError, DiskOp};
use crate::format::REJOIN;
use crate::format::keyring::{Decoded, FILE, FILE_BYTES, Keyring};
use crate::format::segment::{self, HEAD_BYTES};
use alloc::string::String;
use base::cipher::{KeyId, MasterKeys, UnsealError};

/// An error from loading the keys. The data directory is left unchanged.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeysError {
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The master key is missing or wrong.
    #[error("cannot open the data directory (no files were changed): {0}")]
    Locked(UnsealError),
    /// Neither copy in the key file is usable.
    #[error("cannot load the data keys from {FILE}: {0}; restore that file, or {REJOIN}")]
    Unusable(UnsealError),
    /// The log is encrypted, but the key file is missing.
    #[error(
        "{0} is encrypted, but {FILE}, which contains its data key, is missing; restore that \
         file, or {REJOIN}"
    )]
    Missing(String),
}

/// Returns the operation that writes the key file, or `None` if the directory is not encrypted.
#[must_use]
pub fn write(keys: &Keyring) -> Option<DiskOp> {
    Some(DiskOp::Replace { file: FILE.into(), content: keys.encode()? })
}

/// Checks that the contents of a key file can be decrypted with the given master keys.
pub fn check(file: &[u8], master: Option<&MasterKeys>) -> Result<(), KeysError> {
    decode(file, master).map(drop)
}

fn decode(file: &[u8], master: Option<&MasterKeys>) -> Result<Decoded, KeysError> {
    Keyring::decode(file, master).map_err(|why| match why {
        UnsealError::Damaged | UnsealError::Forged => KeysError::Unusable(why),
        UnsealError::NoKey(_) | UnsealError::WrongKey { .. } => KeysError::Locked(why),
    })
}

/// Reads the keys of a directory without modifying it. An unencrypted directory stays unencrypted.
pub fn read(disk: &mut dyn Disk, master: Option<&MasterKeys>) -> Result<Keyring, KeysError> {
    Ok(find(disk, master)?.map(|it| it.keys).unwrap_or_default())
}

/// Loads the keys for a node that is going to write to the directory.
///
/// If a master key is given, the key file is re-encrypted with it where necessary, and a directory
/// that was unencrypted gets its first data key.
pub fn open(disk: &mut dyn Disk, master: Option<&MasterKeys>) -> Result<Keyring, KeysError> {
    let found = find(disk, master)?;
    let Some(MasterKeys { current: master, .. }) = master else { return Ok(Keyring::default()) };
    let wanted = match &found {
        Some(Decoded { keys, is_whole: true }) if keys.master() == Some(master.id()) => {
            return Ok(keys.clone());
        }
        Some(Decoded { keys, .. }) => keys.with_master(master),
        None if disk.list()?.iter().any(|(name, _)| names::has_data(name)) => {
            Keyring::default().with_master(master).rotated()
        }
        None => Keyring::new(master),
    };
    match (write(&wanted).map(|op| disk.sync(op)), found) {
        // A full disk must not prevent the node from starting. It keeps using the old master key,
        // which its status will show.
        (Some(Err(why)), Some(found)) if why.full => Ok(found.keys),
        (Some(Err(why)), _) => Err(why.into()),
        _ => Ok(wanted),
    }
}

fn find(disk: &mut dyn Disk, master: Option<&MasterKeys>) -> Result<Option<Decoded>, KeysError> {
    let files = disk.list()?;
    if files.iter().any(|(name, _)| name == FILE) {
        return decode(&disk.read(FILE, FILE_BYTES as u64)?, master).map(Some);
    }
    for (name, _) in files.into_iter().filter(|(name, _)| quarantine::is_log(name)) {
        if segment::decode(&disk.read(&name, HEAD_BYTES as u64)?)
            .is_ok_and(|it| it.key != KeyId::PLAIN)
        {
            return Err(KeysError::Missing(name));
        }
    }
    Ok(None)
}
