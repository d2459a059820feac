//! Keeps the data of a removed member, so that its server can come back under a new id.
//!
//! One rename moves the folder `member`. So after any crash the server has either its member or a former one, and never takes
//! itself for a founder. Only the last former member is kept.

use super::layout::MEMBER;
use crate::error::ServerError;
use node::lane::boot::{IDENTITY_FILE, Origin, origin_in};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;

/// The peer URLs of the other members at the time of the removal, one in a line. They are only hints where to ask.
const PEERS: &str = "peers";

/// What a removed member has left.
pub(crate) struct FormerMember {
    pub(crate) origin: Origin,
    /// Where members of its cluster have been.
    pub(crate) peer_urls: BTreeSet<String>,
}

impl FormerMember {
    pub(crate) fn read(directory: &Path) -> Result<Self, ServerError> {
        let fault = |why| ServerError::Directory { path: directory.into(), why };
        let identity = fs::read(directory.join("snap/db").join(IDENTITY_FILE)).map_err(fault)?;
        let origin =
            origin_in(&identity.into()).ok_or_else(|| fault(io::ErrorKind::InvalidData.into()))?;
        let hints = fs::read_to_string(directory.join(PEERS)).unwrap_or_default();
        let mut peer_urls: BTreeSet<String> = hints.lines().map(String::from).collect();
        for member in origin.members.iter().filter(|it| it.id != origin.node) {
            peer_urls.extend(member.urls.iter().cloned());
        }
        Ok(Self { origin, peer_urls })
    }
}

/// Moves the member of a stopped node to `directory`. The files of its agent stay.
pub(crate) fn set_aside(data_dir: &Path, directory: &Path, peer_urls: &[String]) -> io::Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    let member = data_dir.join(MEMBER);
    // A full disk must not keep the server from coming back.
    _ = fs::write(member.join(PEERS), peer_urls.join("\n"));
    fs::rename(member, directory)?;
    File::open(directory.join(".."))?.sync_all()
}
