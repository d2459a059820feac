//! The tree of znodes, and its indexes of those that are deleted without a request.

use crate::acl::{self, Acl, Acls, Scheme, permission};
use crate::path::{CONFIG, Path};
use crate::request::Mode;
use crate::response::Stat;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::Codec;
use base::{invariant, record};
use bytes::Bytes;
use core::ops::Bound::Excluded;
use model::digest::digest;
use model::tree::{Item, Tree};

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
#[derive(Clone, Debug)]
struct Indexed((i64, Path));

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
}

impl Item for Shared {
    type Key = Path;
    type Fence = Path;

    #[inline]
    fn key(&self) -> &Path {
        &self.0.path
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

    /// Sets the data. Must also follow a change of the ACL.
    pub(super) fn with_data(mut self, data: Option<&[u8]>) -> Self {
        self.data = data.map(Bytes::copy_from_slice);
        self.stat.data_length = i32::try_from(self.length()).unwrap_or(i32::MAX);
        let mut acls = Vec::with_capacity(64);
        self.acls.put(&mut acls);
        self.content = digest(&[hash64(self.path.bytes()), data.map_or(0, hash64), hash64(&acls)]);
        self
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

impl Znodes {
    pub(super) fn get(&self, path: &Path) -> Option<&Znode> {
        self.tree.get(path).map(|it| &*it.0)
    }

    /// Replaces the znode at `path`, or removes it.
    pub(super) fn set(&mut self, path: &Path, new: Option<Znode>) {
        use model::tree::Edit;
        let new = new.map(Arc::new);
        let edit = new.clone().map_or(Edit::Remove, |it| Edit::Set(Shared(it)));
        let old = self.tree.alter(path, |old| (edit, old.map(|it| Arc::clone(&it.0))));
        if let Some(old) = old {
            self.digest = self.digest.wrapping_sub(old.digest());
            self.bytes -= old.cost();
            self.protected -= u64::from(old.is_protected());
            old.as_ephemeral().map(|it| self.ephemerals.remove(&it.0));
            old.as_expiring().map(|it| self.expiring.remove(&it.0));
        }
        if let Some(new) = new {
            self.digest = self.digest.wrapping_add(new.digest());
            self.bytes += new.cost();
            self.protected += u64::from(new.is_protected());
            new.as_ephemeral().into_iter().for_each(|it| self.ephemerals.insert(it));
            new.as_expiring().into_iter().for_each(|it| self.expiring.insert(it));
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
        for znode in all() {
            let content = znode.clone().with_data(znode.data.as_deref()).content;
            invariant!(I187, znode.content == content, "{znode:?}");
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
