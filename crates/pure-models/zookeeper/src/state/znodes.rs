//! The tree of znodes, and its indexes of those that are deleted without a request.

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

/// A znode as ZooKeeper stores it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredZnode {
    /// `None` is null.
    pub data: Option<Bytes>,
    /// Its access control list.
    pub acls: Acls,
    /// What deletes it.
    pub mode: Mode,
    /// Here `cversion` counts only the children that were created. `data_length`, `num_children` and `ephemeral_owner`
    /// are ignored.
    pub stat: Stat,
}

/// The accounted memory of a znode beside its path, data and ACL.
pub(crate) const ZNODE_COST: usize = 256;

/// The weight of a znode counts it in the high bits and its data in the low ones, so that one lookup gives both for a
/// subtree.
const COUNT_SHIFT: u32 = 36;
const _: () = assert!(base::limits::STATE_BYTES_MAX < 1 << COUNT_SHIFT);

/// One znode. Its bytes are its own: they keep no log entry alive.
#[derive(Clone, Debug)]
pub(crate) struct Znode {
    pub(super) path: Path,
    pub(super) data: Option<Bytes>,
    pub(super) acls: Acls,
    pub(super) mode: Mode,
    pub(super) stat: Stat,
    /// How many children it has ever had. It names the next sequential one.
    pub(super) created: i32,
    /// The log time after which a container or a znode with a TTL is deleted, if it has no children.
    pub(super) due: u64,
    /// A hash of `path`, `data` and `acls`, so that a change of a child does not read them.
    pub(super) content: u64,
}

record!(Znode { path, data, acls, mode, stat, created, due, content });

/// A znode in the tree, which copies its leaves.
#[derive(Clone, Debug)]
struct Shared(Arc<Znode>);

/// An entry of an index: a session or a log time, and a path.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Indexed((i64, Path));

/// How to take back one write.
#[derive(Clone, Debug)]
enum Undo {
    Restore(Arc<Znode>),
    Remove(Path),
}

/// All znodes. A clone is cheap.
#[derive(Clone, Default, Debug)]
pub(crate) struct Znodes {
    tree: Tree<Shared>,
    ephemerals: Tree<Indexed>,
    expiring: Tree<Indexed>,
    pub(super) digest: u64,
    /// The accounted memory.
    pub(super) bytes: u64,
    /// How many have an ACL that denies something.
    pub(super) protected: u64,
    /// Whether [`QUOTAS`] has children. Every write asks for it.
    pub(super) has_quotas: bool,
    /// One item for each write since [`Znodes::begin`]. Versions of a znode share what a request does not replace, so the
    /// size of the request bounds its memory.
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
    /// A znode without data. `like` is an ACL that it shares if the two are equal.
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

    /// A copy for [`Znode::with_data`]. A clone would allocate a reference count for the data that is then replaced.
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

    /// What the history keeps of an event of this znode.
    pub(super) fn change(&self, zxid: Revision, event: Event) -> Change {
        let is_watched = !matches!(event, Event::Other | Event::Detached { .. });
        let acls = if is_watched { self.acls.clone() } else { Acls::default() };
        Change { zxid, event, path: self.path.clone(), acls }
    }

    pub(super) fn length(&self) -> usize {
        self.data.as_ref().map_or(0, Bytes::len)
    }

    /// The list of members is read-only from the start.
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

/// A list that keeps no larger buffer alive.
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

    /// Adds a znode, or replaces the one at its path.
    pub(super) fn insert(&mut self, new: impl Into<Arc<Znode>>) {
        let new = new.into();
        _ = self.alter(&new.path.clone(), |_| Ok(Some(new)));
    }

    /// Searches for `path` once, and puts there what `edit` returns. If that fails, nothing changes.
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

    /// Begins a transaction of so many operations. A clone would make each write copy the nodes on its path.
    pub(super) fn begin(&mut self, ops: usize) {
        // An operation that fails has changed nothing.
        self.undo = (ops > 1).then(|| Vec::with_capacity(ops));
    }

    /// Ends the transaction and keeps its writes.
    pub(super) fn commit(&mut self) {
        self.undo = None;
    }

    /// Ends the transaction and takes back its writes.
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

    /// The znodes from this path on, in the order of [`Path`].
    pub(super) fn iter_from(&self, path: &Path) -> impl Iterator<Item = &Znode> + use<'_> {
        self.tree.iter_from(path).map(|it| &*it.0)
    }

    pub(super) fn children(&self, path: &Path) -> impl Iterator<Item = &Znode> + use<'_> {
        let (start, _) = path.descendants();
        let all = self.iter_from(&start).skip_while(|it| it.path.is_root());
        all.take_while(move |it| it.path.parts().0 == start.parts().0)
    }

    /// The number of descendants, and the bytes of their data.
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

    /// Stops the process unless the totals and the indexes match the znodes.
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

    /// The childless znode that is due first, and that log time.
    pub(super) fn next_due(&self) -> Option<(u64, &Path)> {
        self.expiring.first().map(|Indexed((due, path))| (due.cast_unsigned(), path))
    }
}
