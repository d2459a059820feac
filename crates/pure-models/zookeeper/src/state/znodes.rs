//! The znode tree, along with indexes of the znodes that are deleted automatically.

use crate::acl::{self, Acl, Acls, Scheme, permission};
use crate::path::{CONFIG, Path, QUOTAS};
use crate::request::Mode;
use crate::response::{Change, Code, Event, Stat};
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::Codec;
use base::{Revision, invariant, record};
use bytes::Bytes;
use core::ops::Bound::Excluded;
use model::digest::digest;
use model::tree::{Edit, Item, KeyBytes, Tree};

/// A znode in the form that ZooKeeper stores it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredZnode {
    /// The znode's data, or `None` for null.
    pub data: Option<Bytes>,
    /// The znode's access control list.
    pub acls: Acls,
    /// The znode's lifetime.
    pub mode: Mode,
    /// The znode's metadata. Here, `cversion` only counts child creations. `data_length`,
    /// `num_children` and `ephemeral_owner` are ignored.
    pub stat: Stat,
}

/// The accounted memory of a znode in bytes, excluding its path, data and ACL.
pub(crate) const ZNODE_COST: usize = 256;

/// A znode's tree weight holds a count of one in the high bits and its data size in the low bits,
/// so that a single lookup returns both totals for a subtree.
const COUNT_SHIFT: u32 = 36;
const _: () = assert!(base::limits::STATE_BYTES_MAX < 1 << COUNT_SHIFT);

/// A znode. It owns its bytes, so it never keeps a log entry alive.
#[derive(Clone, Debug)]
pub(crate) struct Znode {
    pub(super) path: Path,
    pub(super) data: Option<Bytes>,
    pub(super) acls: Acls,
    pub(super) mode: Mode,
    pub(super) stat: Stat,
    /// The number of children ever created, which is used to name the next sequential child.
    pub(super) created: i32,
    /// The log time after which a container or TTL znode is deleted, provided that it has no
    /// children.
    pub(super) due: u64,
    /// A cached hash of `path`, `data` and `acls`, so that they do not have to be rehashed when a
    /// child changes.
    pub(super) content: u64,
}

record!(Znode { path, data, acls, mode, stat, created, due, content });

/// A reference-counted znode, which is cheap to clone when the tree copies a leaf.
#[derive(Clone, Debug)]
struct Shared(Arc<Znode>);

/// An index entry, consisting of a session ID or log time and a path.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Indexed((i64, Path));

/// An undo record for a single write.
#[derive(Clone, Debug)]
enum Undo {
    Restore(Arc<Znode>),
    Remove(Path),
}

/// The set of all znodes. Cloning is cheap.
#[derive(Clone, Default, Debug)]
pub(crate) struct Znodes {
    tree: Tree<Shared>,
    ephemerals: Tree<Indexed>,
    expiring: Tree<Indexed>,
    pub(super) digest: u64,
    /// The accounted memory in bytes.
    pub(super) bytes: u64,
    /// The number of znodes with a restrictive ACL.
    pub(super) protected: u64,
    /// Whether [`QUOTAS`] has any children. This is cached because every write checks it.
    pub(super) has_quotas: bool,
    /// One undo record for each write since [`Znodes::begin`]. Old and new versions of a znode
    /// share all fields that the request did not replace, so the memory used is bounded by the size
    /// of the request.
    undo: Option<Vec<Undo>>,
}

impl Item for Shared {
    type Key = Path;
    type Fence = Path;

    #[inline]
    fn key(&self) -> &Path {
        &self.0.path
    }

    #[inline]
    fn key_bytes(key: &Path) -> Option<KeyBytes<'_>> {
        Some(KeyBytes::in_directory(key.bytes(), key.parts().0.len()))
    }

    fn fence(&self) -> Path {
        self.0.path.clone()
    }

    fn weight(&self) -> u64 {
        (1 << COUNT_SHIFT) + self.0.length() as u64
    }
}

impl Item for Indexed {
    type Key = (i64, Path);
    type Fence = (i64, Path);

    fn key(&self) -> &(i64, Path) {
        &self.0
    }

    fn fence(&self) -> (i64, Path) {
        self.0.clone()
    }
}

impl Znode {
    /// Creates a znode without data. If `like` is equal to `acls`, it is shared instead of copied.
    pub(super) fn new(path: &Path, acls: &[Acl], like: Option<&Acls>) -> Self {
        let path = path.detached();
        let acls = own_acls(acls, like);
        let stat = Stat::default();
        Self {
            path,
            data: None,
            acls,
            mode: Mode::Persistent,
            stat,
            created: 0,
            due: 0,
            content: 0,
        }
    }

    /// Copies everything but the data, in preparation for [`Znode::with_data`]. A full clone would
    /// allocate a reference count for data that is about to be replaced.
    pub(super) fn without_data(&self) -> Self {
        Self { path: self.path.clone(), data: None, acls: self.acls.clone(), ..*self }
    }

    pub(super) fn with_data(mut self, data: Option<&[u8]>) -> Self {
        self.data = data.map(Bytes::copy_from_slice);
        self.stat.data_length = i32::try_from(self.length()).unwrap_or(i32::MAX);
        self.content = self.hash_content();
        self
    }

    pub(super) fn hash_content(&self) -> u64 {
        let mut acls = Vec::with_capacity(64);
        self.acls.put(&mut acls);
        digest(&[hash64(self.path.bytes()), self.data.as_deref().map_or(0, hash64), hash64(&acls)])
    }

    /// Builds the history record for an event on this znode.
    pub(super) fn change(&self, zxid: Revision, event: Event) -> Change {
        let is_watched = !matches!(event, Event::Other | Event::Detached { .. });
        let acls = if is_watched { self.acls.clone() } else { Acls::default() };
        Change { zxid, event, path: self.path.clone(), acls }
    }

    pub(super) fn length(&self) -> usize {
        self.data.as_ref().map_or(0, Bytes::len)
    }

    /// Returns true if the ACL restricts access. The config znode is read-only by default, so that
    /// does not count.
    fn is_protected(&self) -> bool {
        let of_world = self.acls.iter().filter(|it| it.identity.scheme == Scheme::World);
        let granted = of_world.fold(0, |all, it| all | it.permissions) & permission::ALL;
        granted != permission::ALL && !(granted == permission::READ && self.path.bytes() == CONFIG)
    }

    pub(super) fn cost(&self) -> u64 {
        (ZNODE_COST + self.path.bytes().len() + self.length() + acl::bytes_of(&self.acls)) as u64
    }

    fn digest(&self) -> u64 {
        let Stat { czxid, mzxid, ctime, mtime, pzxid, ephemeral_owner, .. } = self.stat;
        let Stat { version, cversion, aversion, num_children, .. } = self.stat;
        let [a, b, c, d, e] =
            [version, cversion, aversion, num_children, self.created].map(i64::from);
        let numbers = [czxid, mzxid, ctime, mtime, pzxid, ephemeral_owner, a, b, c, d, e];
        digest(&[self.content, self.due, digest(&numbers.map(i64::cast_unsigned))])
    }

    fn as_ephemeral(&self) -> Option<Indexed> {
        (self.mode == Mode::Ephemeral)
            .then(|| Indexed((self.stat.ephemeral_owner, self.path.clone())))
    }

    fn as_expiring(&self) -> Option<Indexed> {
        let due = i64::try_from(self.due).unwrap_or(i64::MAX);
        (due != 0 && self.stat.num_children == 0).then(|| Indexed((due, self.path.clone())))
    }
}

/// Returns a deep copy of an ACL, which does not keep a larger buffer alive. Shares `like` instead
/// if it is equal.
pub(super) fn own_acls(acls: &[Acl], like: Option<&Acls>) -> Acls {
    let copy = |acl: &Acl| {
        let mut acl = acl.clone();
        acl.identity.id = Bytes::copy_from_slice(&acl.identity.id);
        acl
    };
    like.filter(|it| it[..] == *acls).cloned().unwrap_or_else(|| acls.iter().map(copy).collect())
}

fn update_index(index: &mut Tree<Indexed>, old: Option<Indexed>, new: Option<Indexed>) {
    if old != new {
        old.map(|it| index.remove(&it.0));
        new.into_iter().for_each(|it| index.insert(it));
    }
}

impl Znodes {
    pub(super) fn get(&self, path: &Path) -> Option<&Znode> {
        self.tree.get(path).map(|it| &*it.0)
    }

    /// Inserts a znode, replacing any existing znode at its path.
    pub(super) fn insert(&mut self, new: impl Into<Arc<Znode>>) {
        let new = new.into();
        _ = self.alter(&new.path.clone(), |_| Ok(Some(new)));
    }

    /// Replaces the znode at `path` with the result of `edit`, using a single lookup. If `edit`
    /// fails, nothing is changed.
    pub(super) fn alter(
        &mut self,
        path: &Path,
        edit: impl FnOnce(Option<&Znode>) -> Result<Option<Arc<Znode>>, Code>,
    ) -> Result<(), Code> {
        let [old, new] = self.tree.alter(path, |slot| {
            let old = slot.map(|it| Arc::clone(&it.0));
            match edit(old.as_deref()) {
                Ok(new) => {
                    (new.clone().map(Shared).map_or(Edit::Remove, Edit::Set), Ok([old, new]))
                }
                Err(code) => (Edit::Keep, Err(code)),
            }
        })?;
        self.account(path, old.as_deref(), new.as_deref());
        if let Some(undo) = &mut self.undo {
            undo.push(old.map_or_else(|| Undo::Remove(path.clone()), Undo::Restore));
        }
        Ok(())
    }

    /// Updates the totals and the indexes after a write.
    fn account(&mut self, path: &Path, old: Option<&Znode>, new: Option<&Znode>) {
        if let Some(old) = old {
            self.digest = self.digest.wrapping_sub(old.digest());
            self.bytes -= old.cost();
            self.protected -= u64::from(old.is_protected());
        }
        if let Some(new) = new {
            self.digest = self.digest.wrapping_add(new.digest());
            self.bytes += new.cost();
            self.protected += u64::from(new.is_protected());
        }
        if path.bytes() == QUOTAS {
            self.has_quotas = new.is_some_and(|it| it.stat.num_children > 0);
        }
        let Self { ephemerals, expiring, .. } = self;
        update_index(
            ephemerals,
            old.and_then(Znode::as_ephemeral),
            new.and_then(Znode::as_ephemeral),
        );
        update_index(expiring, old.and_then(Znode::as_expiring), new.and_then(Znode::as_expiring));
    }

    /// Begins a transaction with the given number of operations. It uses an undo log, because
    /// cloning the tree would force each write to copy the nodes on its path.
    pub(super) fn begin(&mut self, ops: usize) {
        // A single operation does not need an undo log, since it changes nothing if it fails.
        self.undo = (ops > 1).then(|| Vec::with_capacity(ops));
    }

    /// Commits the transaction.
    pub(super) fn commit(&mut self) {
        self.undo = None;
    }

    /// Rolls back the transaction.
    pub(super) fn roll_back(&mut self) {
        let Some(undo) = self.undo.take() else { return };
        base::sometimes!(MultiUndone);
        for write in undo.into_iter().rev() {
            match write {
                Undo::Restore(old) => self.insert(old),
                Undo::Remove(path) => _ = self.alter(&path, |_| Ok(None)),
            }
        }
    }

    /// Iterates over the znodes in [`Path`] order, starting at `path`.
    pub(super) fn iter_from(&self, path: &Path) -> impl Iterator<Item = &Znode> + use<'_> {
        self.tree.iter_from(path).map(|it| &*it.0)
    }

    pub(super) fn children(&self, path: &Path) -> impl Iterator<Item = &Znode> + use<'_> {
        let (start, _) = path.descendants();
        let all = self.iter_from(&start).skip_while(|it| it.path.is_root());
        all.take_while(move |it| it.path.parts().0 == start.parts().0)
    }

    /// Returns the number of descendants of a znode, and the total size of their data.
    pub(super) fn below(&self, path: &Path) -> (u64, u64) {
        let (start, end) = path.descendants();
        let weight = self.tree.weight_of((Excluded(&start), Excluded(&end)));
        (weight >> COUNT_SHIFT, weight % (1 << COUNT_SHIFT))
    }

    pub(super) fn count(&self) -> u64 {
        self.tree.weight() >> COUNT_SHIFT
    }

    pub(super) fn ephemeral_count(&self) -> u64 {
        self.ephemerals.weight()
    }

    pub(super) fn ephemeral_count_of(&self, session: i64) -> u64 {
        let [start, end] = [session, session.saturating_add(1)].map(|id| (id, Path::from("")));
        self.ephemerals.weight_of((Excluded(&start), Excluded(&end)))
    }

    pub(super) fn ephemerals_of(&self, session: i64) -> impl Iterator<Item = &Path> {
        let all = self.ephemerals.iter_from(&(session, Path::from("")));
        all.take_while(move |it| it.0.0 == session).map(|it| &it.0.1)
    }

    /// Asserts that the totals and indexes match the znodes.
    pub(super) fn validate(&self) {
        self.tree.validate();
        let all = || self.tree.iter().map(|it| &*it.0);
        invariant!(I187, self.bytes == all().map(Znode::cost).sum::<u64>());
        invariant!(I187, self.digest == all().map(Znode::digest).fold(0, u64::wrapping_add));
        invariant!(I187, self.protected == all().filter(|it| it.is_protected()).count() as u64);
        invariant!(I187, self.has_quotas == self.children(&QUOTAS.into()).next().is_some());
        for znode in all() {
            invariant!(I187, znode.content == znode.hash_content(), "{znode:?}");
        }
        let compare = |index: &Tree<Indexed>, entry: fn(&Znode) -> Option<Indexed>| {
            index.validate();
            let mut expected: Vec<_> = all().filter_map(entry).map(|it| it.0).collect();
            expected.sort_unstable();
            invariant!(I187, index.iter().map(|it| &it.0).eq(&expected), "{expected:?}");
        };
        compare(&self.ephemerals, Znode::as_ephemeral);
        compare(&self.expiring, Znode::as_expiring);
    }

    /// Returns the expiry time and path of the childless znode that expires first.
    pub(super) fn next_due(&self) -> Option<(u64, &Path)> {
        self.expiring.first().map(|Indexed((due, path))| (due.cast_unsigned(), path))
    }
}
