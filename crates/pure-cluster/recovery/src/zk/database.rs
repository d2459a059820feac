//! Holds a ZooKeeper data tree while its files are being read, and converts it to Trimaran's state.

use super::error::ZkError;
use super::jute::RawAcl;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
use zookeeper::{Acl, Acls, Data, Identity, Mode, Path, PathSample, Scheme, Stat, StoredZnode};

/// The `ephemeralOwner` value that marks a container znode.
pub(super) const CONTAINER: i64 = i64::MIN;
/// The high bits of `ephemeralOwner` that mark a TTL znode. The low bits hold the TTL in
/// milliseconds.
pub(super) const TTL: i64 = 0xff << 56;
const TTL_BITS: i64 = (1 << 40) - 1;

/// The mask for the low bits of a zxid, which count the transactions within an epoch.
pub(super) const COUNTER_BITS: i64 = (1 << 32) - 1;

/// The ACL schemes that Trimaran supports.
pub(super) const SCHEMES: [(&str, Scheme); 5] = [
    ("world", Scheme::World),
    ("digest", Scheme::Digest),
    ("ip", Scheme::Ip),
    ("sasl", Scheme::Sasl),
    ("x509", Scheme::X509),
];

/// A znode with its `Stat` as stored by ZooKeeper. The stored `cversion` counts only child
/// creations.
#[derive(Debug)]
pub(super) struct Znode {
    pub(super) data: Option<Bytes>,
    /// The znode's ACL. This is `None` if the ACL was first used while the snapshot was being
    /// written, in which case it is only in the log.
    pub(super) acl: Option<RawAcl>,
    pub(super) stat: Stat,
}

/// The contents of a ZooKeeper database. Create it with [`Self::initial`] or
/// [`Self::read_snapshot`], then apply the transaction logs with [`Self::replay`].
#[derive(Debug, Default)]
pub struct ZooKeeperDatabase {
    /// The zxid of the last applied transaction.
    pub zxid: i64,
    /// Whether a log ended in the middle of a record, as it may after a crash. ZooKeeper also
    /// ignores such a record.
    pub has_torn_record: bool,
    pub(super) znodes: BTreeMap<Path, Znode>,
    pub(super) sessions: BTreeSet<i64>,
    /// The paths of the ephemeral znodes that each session has created.
    pub(super) owned: BTreeMap<i64, Vec<Path>>,
    /// The tree digest that was logged with the last transaction. ZooKeeper has logged digests
    /// since version 3.6.
    pub(super) digest: Option<u64>,
}

impl ZooKeeperDatabase {
    /// Returns the state of a ZooKeeper server before its first transaction.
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

    /// Returns the number of servers in the ensemble, or 0 for a standalone server.
    pub fn members(&self) -> usize {
        let text = self.znodes.get(&zookeeper::CONFIG.into()).and_then(|it| it.data.as_deref());
        let lines = text.unwrap_or_default().split(|byte| *byte == b'\n');
        lines.filter(|line| line.starts_with(b"server.")).count()
    }

    /// Returns the number of open sessions.
    pub fn sessions(&self) -> usize {
        self.sessions.len()
    }

    /// Returns the number of ephemeral znodes.
    pub fn ephemerals(&self) -> usize {
        self.znodes.values().filter(|it| self.mode(it) == Mode::Ephemeral).count()
    }

    /// Verifies the tree against the digest that ZooKeeper logged. Returns false if no digest was
    /// logged. The digest covers everything except ACLs and the znodes under `/zookeeper`.
    ///
    /// # Errors
    /// Returns [`ZkError::Digest`] if the digest does not match.
    pub fn check_digest(&self) -> Result<bool, ZkError> {
        let Some(logged) = self.digest else { return Ok(false) };
        let covered = self.znodes.iter().filter(|it| !it.0.bytes().starts_with(b"/zookeeper/"));
        let sum = covered.map(|(path, znode)| digest(path, znode)).fold(0, u64::wrapping_add);
        if sum == logged { Ok(true) } else { Err(ZkError::Digest) }
    }

    /// Converts the tree to Trimaran's state, dropping sessions and ephemeral znodes. The zxid
    /// advances to the start of the next epoch.
    ///
    /// # Errors
    /// Fails if the snapshot is ahead of the logs, or if some znodes cannot be imported.
    pub fn into_data(self) -> Result<Data, ZkError> {
        let zxid = Revision((self.zxid | COUNTER_BITS).cast_unsigned().saturating_add(1));
        self.into_data_at(zxid)
    }

    pub(super) fn into_data_at(mut self, zxid: Revision) -> Result<Data, ZkError> {
        let mut znodes = Vec::with_capacity(self.znodes.len());
        let mut converted = BTreeMap::<RawAcl, Result<Acls, String>>::new();
        let mut rejected = BTreeMap::<String, PathSample>::new();
        while let Some((path, znode)) = self.znodes.pop_first() {
            let mode = self.mode(&znode);
            let Znode { data, acl, stat } = znode;
            // The config znode is exempt, because a server updates it on every election without
            // logging a transaction.
            if stat.mzxid.max(stat.pzxid) > self.zxid && path.bytes() != zookeeper::CONFIG {
                return Err(ZkError::Gap(self.zxid));
            }
            let acls = match acl {
                // Ephemeral znodes are dropped, so their ACLs do not matter.
                _ if mode == Mode::Ephemeral => Ok(Acls::default()),
                Some(raw) => converted.entry(raw).or_insert_with_key(convert).clone(),
                None => Err("is missing its ACL".into()),
            };
            let stored = acls.map(|acls| StoredZnode { data, acls, mode, stat });
            match stored.and_then(|it| it.check(&path).map(|()| it).map_err(String::from)) {
                Ok(stored) => znodes.push((path, stored)),
                Err(why) => rejected.entry(why).or_default().add(&path),
            }
        }
        if rejected.is_empty() { import(zxid, znodes) } else { Err(ZkError::Znodes(rejected)) }
    }
}

/// Calls [`Data::import`] and converts its error to a [`ZkError`].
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

/// Computes the digest of a znode, using version 2 of ZooKeeper's algorithm.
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
    // In ZooKeeper, an empty ACL allows everything.
    if raw.is_empty() {
        return Ok([Acl::world(zookeeper::permission::ALL)].into());
    }
    let entry = |(permissions, scheme, id): &(i32, Bytes, Bytes)| {
        let known = SCHEMES.into_iter().find(|it| scheme == it.0).map(|it| it.1);
        let Some(scheme) = known.filter(|it| *it != Scheme::World || id == "anyone") else {
            let scheme = String::from_utf8_lossy(scheme);
            return Err(format!(
                "has an ACL entry with scheme {scheme:?} that Trimaran cannot enforce; change \
                 the ACL in ZooKeeper"
            ));
        };
        Ok(Acl { permissions: *permissions, identity: Identity { scheme, id: id.clone() } })
    };
    raw.iter().map(entry).collect()
}
