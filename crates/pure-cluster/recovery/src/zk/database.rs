//! The tree of a ZooKeeper while its files are read, and its conversion to our state.

use super::error::ZkError;
use super::jute::RawAcl;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
use zookeeper::{Acl, Acls, Data, Identity, Mode, Path, PathSample, Scheme, Stat, StoredZnode};

/// The owner of a container.
pub(super) const CONTAINER: i64 = i64::MIN;
/// The owner of a znode with a TTL has these high bits, and the TTL in milliseconds in the others.
pub(super) const TTL: i64 = 0xff << 56;
const TTL_BITS: i64 = (1 << 40) - 1;

/// The low bits of a zxid count the transactions of an epoch.
pub(super) const COUNTER_BITS: i64 = (1 << 32) - 1;

/// The schemes that an ACL can have here.
pub(super) const SCHEMES: [(&str, Scheme); 5] = [
    ("world", Scheme::World),
    ("digest", Scheme::Digest),
    ("ip", Scheme::Ip),
    ("sasl", Scheme::Sasl),
    ("x509", Scheme::X509),
];

/// A znode with the `Stat` that ZooKeeper stores, whose `cversion` counts only creations.
#[derive(Debug)]
pub(super) struct Znode {
    pub(super) data: Option<Bytes>,
    /// `None` if the snapshot lacks it, because it was first used while the snapshot was written. The log has it.
    pub(super) acl: Option<RawAcl>,
    pub(super) stat: Stat,
}

/// What a ZooKeeper has stored. It begins with [`Self::initial`] or [`Self::read_snapshot`], and goes on with [`Self::replay`].
#[derive(Debug, Default)]
pub struct ZooKeeperDatabase {
    /// The last transaction.
    pub zxid: i64,
    /// Whether a log ends inside a record, as after a crash. ZooKeeper ignores such a record too.
    pub has_torn_record: bool,
    pub(super) znodes: BTreeMap<Path, Znode>,
    pub(super) sessions: BTreeSet<i64>,
    /// The paths that each owner has had.
    pub(super) owned: BTreeMap<i64, Vec<Path>>,
    /// The digest of the tree that was logged with the last transaction, as ZooKeeper does since 3.6.
    pub(super) digest: Option<u64>,
}

impl ZooKeeperDatabase {
    /// What a ZooKeeper has before its first transaction.
    pub fn initial() -> Self {
        let mut database = Self::default();
        for (path, StoredZnode { data, acls, .. }) in Data::default().znodes() {
            let acl = acls.iter().map(|it| (it.permissions, "world".into(), "anyone".into()));
            database.insert(path, Znode { data, acl: Some(acl.collect()), stat: Stat::default() });
        }
        database
    }

    pub(super) fn insert(&mut self, path: Path, znode: Znode) {
        if self.mode(&znode) == Mode::Ephemeral {
            self.owned.entry(znode.stat.ephemeral_owner).or_default().push(path.clone());
        }
        self.znodes.insert(path, znode);
    }

    fn mode(&self, znode: &Znode) -> Mode {
        match znode.stat.ephemeral_owner {
            0 => Mode::Persistent,
            CONTAINER => Mode::Container,
            owner if owner & !TTL_BITS == TTL && !self.sessions.contains(&owner) => {
                Mode::Ttl { ms: (owner & TTL_BITS).cast_unsigned() }
            }
            _ => Mode::Ephemeral,
        }
    }

    /// How many members the ensemble had; 0 for a standalone server.
    pub fn members(&self) -> usize {
        let text = self.znodes.get(&zookeeper::CONFIG.into()).and_then(|it| it.data.as_deref());
        let lines = text.unwrap_or_default().split(|byte| *byte == b'\n');
        lines.filter(|line| line.starts_with(b"server.")).count()
    }

    /// How many sessions were open.
    pub fn sessions(&self) -> usize {
        self.sessions.len()
    }

    /// How many ephemeral znodes there are.
    pub fn ephemerals(&self) -> usize {
        self.znodes.values().filter(|it| self.mode(it) == Mode::Ephemeral).count()
    }

    /// Compares the tree with ZooKeeper's digest, and returns whether there is one. It covers all but the ACLs and
    /// what is below `/zookeeper`.
    ///
    /// # Errors
    /// [`ZkError::Digest`] if they differ.
    pub fn check_digest(&self) -> Result<bool, ZkError> {
        let Some(logged) = self.digest else { return Ok(false) };
        let covered = self.znodes.iter().filter(|it| !it.0.bytes().starts_with(b"/zookeeper/"));
        let sum = covered.map(|(path, znode)| digest(path, znode)).fold(0, u64::wrapping_add);
        if sum == logged { Ok(true) } else { Err(ZkError::Digest) }
    }

    /// Our state, without sessions and ephemeral znodes. Its zxid is the start of the next epoch.
    ///
    /// # Errors
    /// The snapshot is ahead of the logs, or znodes cannot be stored here.
    pub fn into_data(self) -> Result<Data, ZkError> {
        let zxid = Revision((self.zxid | COUNTER_BITS).cast_unsigned().saturating_add(1));
        self.into_data_at(zxid)
    }

    pub(super) fn into_data_at(mut self, zxid: Revision) -> Result<Data, ZkError> {
        let mut znodes = Vec::with_capacity(self.znodes.len());
        let mut converted = BTreeMap::<RawAcl, Result<Acls, String>>::new();
        let mut refused = BTreeMap::<String, PathSample>::new();
        while let Some((path, znode)) = self.znodes.pop_first() {
            let mode = self.mode(&znode);
            let Znode { data, acl, stat } = znode;
            // A member writes its configuration at each election, outside the log.
            if stat.mzxid.max(stat.pzxid) > self.zxid && path.bytes() != zookeeper::CONFIG {
                return Err(ZkError::Gap(self.zxid));
            }
            let acls = match acl {
                // It is left out, so its ACL does not matter.
                _ if mode == Mode::Ephemeral => Ok(Acls::default()),
                Some(raw) => converted.entry(raw).or_insert_with_key(convert).clone(),
                None => Err("has lost its ACL".into()),
            };
            let stored = acls.map(|acls| StoredZnode { data, acls, mode, stat });
            match stored.and_then(|it| it.check(&path).map(|()| it).map_err(String::from)) {
                Ok(stored) => znodes.push((path, stored)),
                Err(why) => refused.entry(why).or_default().add(&path),
            }
        }
        if refused.is_empty() { import(zxid, znodes) } else { Err(ZkError::Znodes(refused)) }
    }
}

/// [`Data::import`] with our error.
pub(super) fn import(
    zxid: Revision,
    znodes: impl IntoIterator<Item = (Path, StoredZnode)>,
) -> Result<Data, ZkError> {
    Data::import(zxid, znodes).map_err(|(path, why)| {
        let mut paths = PathSample::default();
        paths.add(&path);
        ZkError::Znodes([(why.into(), paths)].into())
    })
}

/// Version 2 of ZooKeeper's digest of a znode.
fn digest(path: &Path, Znode { data, stat, .. }: &Znode) -> u64 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(if path.bytes() == "/" { b"" } else { path.bytes() });
    crc.update(data.as_deref().unwrap_or_default());
    for number in [stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime] {
        crc.update(&number.to_be_bytes());
    }
    for number in [stat.version, stat.cversion, stat.aversion] {
        crc.update(&number.to_be_bytes());
    }
    crc.update(&stat.ephemeral_owner.to_be_bytes());
    crc.finalize().into()
}

fn convert(raw: &RawAcl) -> Result<Acls, String> {
    // In ZooKeeper an empty list allows everything.
    if raw.is_empty() {
        return Ok([Acl::world(zookeeper::permission::ALL)].into());
    }
    let entry = |(permissions, scheme, id): &(i32, Bytes, Bytes)| {
        let known = SCHEMES.into_iter().find(|it| scheme == it.0).map(|it| it.1);
        let Some(scheme) = known.filter(|it| *it != Scheme::World || id == "anyone") else {
            let scheme = String::from_utf8_lossy(scheme);
            return Err(format!(
                "has an ACL entry of the scheme {scheme:?} that cannot be checked here; change it in ZooKeeper"
            ));
        };
        Ok(Acl { permissions: *permissions, identity: Identity { scheme, id: id.clone() } })
    };
    raw.iter().map(entry).collect()
}
