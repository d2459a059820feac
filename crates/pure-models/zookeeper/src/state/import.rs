//! Builds a state from the znodes of a ZooKeeper ensemble, and lists znodes for export to
//! ZooKeeper.

use super::snapshot::ZXID_MAX;
use super::write::CONTAINER_GRACE_MS;
use super::znodes::{StoredZnode, Znode};
use super::{Data, FIXED};
use crate::acl;
use crate::path::{CONFIG, Path, QUOTAS};
use crate::request::Mode;
use crate::response::Stat;
use alloc::vec::Vec;
use base::Revision;
use base::limits::{ENTRY_BYTES_MAX, STATE_BYTES_MAX};
use bytes::Bytes;

impl StoredZnode {
    /// Validates this znode in isolation from the rest of the tree.
    ///
    /// # Errors
    /// Returns the reason why the znode cannot be stored, phrased to follow its path in a sentence.
    pub fn check(&self, path: &Path) -> Result<(), &'static str> {
        let data_bytes = self.data.as_ref().map_or(0, Bytes::len);
        if !path.is_legal() {
            Err("has an invalid path")
        } else if path.bytes().len() + data_bytes + acl::bytes_of(&self.acls) > ENTRY_BYTES_MAX {
            Err("exceeds the maximum log entry size")
        } else {
            Ok(())
        }
    }
}

impl Data {
    /// Iterates over all znodes in the form that [`Self::import`] accepts, with parents before
    /// their children.
    pub fn znodes(&self) -> impl Iterator<Item = (Path, StoredZnode)> {
        self.znodes.iter_from(&"".into()).map(|znode| {
            let stored = StoredZnode {
                data: znode.data.clone(),
                acls: znode.acls.clone(),
                mode: znode.mode,
                stat: Stat { cversion: znode.created, ..znode.stat },
            };
            (znode.path.clone(), stored)
        })
    }

    /// Builds a state at `zxid` from the given znodes, with no sessions. Parents must come before
    /// their children.
    ///
    /// Ephemeral znodes are treated as deleted at `zxid`, and all TTLs are restarted. For
    /// `/zookeeper/config`, only the ACL is imported.
    ///
    /// # Errors
    /// Returns the path of a znode that cannot be stored, along with the reason.
    pub fn import(
        zxid: Revision,
        znodes: impl IntoIterator<Item = (Path, StoredZnode)>,
    ) -> Result<Self, (Path, &'static str)> {
        if zxid > ZXID_MAX {
            return Err(("/".into(), "has a zxid that is too high"));
        }
        let mut data = Self { znodes: Self::default().znodes, ..Self::empty(zxid) };
        let mut of_quotas = Vec::new();
        for (path, mut znode) in znodes {
            if path.bytes() == CONFIG {
                // ZooKeeper servers write this znode outside of the log, and the new cluster will
                // list its own members in it.
                znode.data = Some(Bytes::new());
                znode.mode = Mode::Persistent;
                znode.stat = Stat { cversion: znode.stat.cversion, ..Stat::default() };
            }
            data.import_znode(&path, &znode).map_err(|why| (path.clone(), why))?;
            of_quotas.extend(path.bytes().starts_with(QUOTAS.as_bytes()).then_some(path));
        }
        // ZooKeeper does not log quota usage, so the stored values differ between servers'
        // snapshots. Recompute them.
        for path in of_quotas {
            if let Some((text, old)) = data.usage_text(&path).zip(data.znodes.get(&path).cloned()) {
                data.znodes.insert(old.with_data(Some(&text)));
            }
        }
        match data.find_invalid_znode() {
            Some(znode) => Err((
                znode.path.clone(),
                "has a stat that is inconsistent with the tree or its zxid",
            )),
            None => Ok(data),
        }
    }

    fn import_znode(&mut self, path: &Path, stored: &StoredZnode) -> Result<(), &'static str> {
        let StoredZnode { data, acls, mode, stat } = stored;
        let mode = if path.is_root() { &Mode::Persistent } else { mode };
        stored.check(path)?;
        if self.znodes.bytes > STATE_BYTES_MAX {
            return Err("does not fit because the tree exceeds the maximum shard size");
        }
        let mut parent = self.znodes.get(&path.parent()).ok_or("has no parent")?.clone();
        if *mode == Mode::Ephemeral {
            parent.stat.pzxid = self.zxid.0.cast_signed();
            self.set_imported(parent);
            return Ok(());
        }
        let mut new = Znode::new(path, acls, Some(&parent.acls));
        let num_children = self.znodes.get(path).map_or(0, |fixed| fixed.stat.num_children);
        new.mode = *mode;
        new.created = stat.cversion;
        new.stat = Stat { num_children, ephemeral_owner: 0, ..*stat };
        new.restart_ttl(0);
        if *mode == Mode::Container && new.created > 0 {
            new.due = CONTAINER_GRACE_MS;
        }
        if !FIXED.iter().any(|it| path.bytes() == it) {
            parent.stat.num_children += 1;
            self.set_imported(parent);
        }
        self.set_imported(new.with_data(data.as_deref()));
        Ok(())
    }

    /// Stores an imported znode. The client-visible `cversion` counts both creations and deletions,
    /// and every child that was created but no longer exists must have been deleted.
    fn set_imported(&mut self, mut znode: Znode) {
        znode.stat.cversion = znode.created.wrapping_mul(2).wrapping_sub(znode.stat.num_children);
        self.znodes.insert(znode);
    }
}
