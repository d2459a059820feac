//! Opens the keys of a data directory, before anything else is read or changed: a wrong key must never pass for damage.
//!
//! A node quarantines a damaged log and repairs it from its peers, so a mistaken key could make it give up good data. A
//! missing or wrong master key, or a missing or unusable key file, is therefore an error that changes nothing.

use crate::directory::{lost, names};
use crate::disk::{Disk, DiskError, DiskOp};
use crate::format::REJOIN;
use crate::format::keyring::{Decoded, FILE, FILE_BYTES, Keyring};
use crate::format::segment::{self, HEAD_BYTES};
use alloc::string::String;
use base::cipher::{KeyId, MasterKeys, UnsealError};

/// Why the keys of a directory cannot be used. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeysError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The master key is missing or wrong.
    #[error("the data directory cannot be opened, and is unchanged: {0}")]
    Locked(UnsealError),
    /// Neither copy in the key file is usable.
    #[error(
        "{FILE}, which has the keys of all other files, cannot be used: {0}; restore that file, or {REJOIN}"
    )]
    Unusable(UnsealError),
    /// The key file is gone.
    #[error(
        "{0} is encrypted, and {FILE}, which has its key, is missing; restore that file, or {REJOIN}"
    )]
    Missing(String),
}

/// The operation that stores these keys. A plain directory needs none.
#[must_use]
pub fn write(keys: &Keyring) -> Option<DiskOp> {
    Some(DiskOp::Replace { file: FILE.into(), content: keys.encode()? })
}

/// Checks that these master keys open the content of a key file.
pub fn check(file: &[u8], master: Option<&MasterKeys>) -> Result<(), KeysError> {
    decode(file, master).map(drop)
}

fn decode(file: &[u8], master: Option<&MasterKeys>) -> Result<Decoded, KeysError> {
    Keyring::decode(file, master).map_err(|why| match why {
        UnsealError::Damaged | UnsealError::Forged => KeysError::Unusable(why),
        UnsealError::NoKey(_) | UnsealError::WrongKey { .. } => KeysError::Locked(why),
    })
}

/// Reads the keys of a directory, and changes nothing. One that is plain stays so.
pub fn read(disk: &mut dyn Disk, master: Option<&MasterKeys>) -> Result<Keyring, KeysError> {
    Ok(find(disk, master)?.map(|it| it.keys).unwrap_or_default())
}

/// Reads the keys of a directory for a node that will write to it. If there is a master key, they are then stored under
/// that one, and a directory that was plain has a data key.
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
        // A full disk must not keep a node from starting. Its status shows the old master key.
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
    for (name, _) in files.into_iter().filter(|(name, _)| lost::is_log(name)) {
        if segment::decode(&disk.read(&name, HEAD_BYTES as u64)?)
            .is_ok_and(|it| it.key != KeyId::PLAIN)
        {
            return Err(KeysError::Missing(name));
        }
    }
    Ok(None)
}
