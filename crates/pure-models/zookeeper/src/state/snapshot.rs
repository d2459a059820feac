//! Serializes the state into chunks and restores it from them. Sessions come first, ordered by ID,
//! followed by znodes ordered by path, with parents before their children. Rebuilds copy them in
//! the same order.

use super::znodes::{Znode, own_acls};
use super::{Data, FIXED, NO_OWNER, Session};
use crate::acl::Acls;
use crate::path::Path;
use crate::request::Mode;
use crate::response::Event;
use alloc::vec::Vec;
use base::Revision;
use base::checksum::hash64;
use base::codec::{Codec, Reader, decode};
use bytes::Bytes;
use model::chunk::{self, FIRST_KIND, SnapshotError, reject_if};
use model::contract::{Checkpoint, Transfer};
use model::history::History;
use model::session::SessionTime;
use model::transfer::{Fingerprint, ItemHome, PageBuilder, TransferCursor, TransferItem};

const SESSIONS: u8 = FIRST_KIND;
const ZNODES: u8 = FIRST_KIND + 1;

/// The highest zxid accepted from external input. This leaves headroom for later transactions.
pub(super) const ZXID_MAX: Revision = Revision(i64::MAX as u64 / 4 * 3);

/// The position at which the next chunk starts.
#[derive(Clone, Debug)]
pub struct Cursor {
    session: Option<i64>,
    path: Option<Path>,
}

impl Default for Cursor {
    fn default() -> Self {
        Self { session: Some(i64::MIN), path: Some("".into()) }
    }
}

/// A partially restored state, along with the path and ACL of the last restored znode.
#[derive(Debug)]
pub struct Partial(Data, Option<(Path, Acls)>);

impl Checkpoint for Data {
    type Cursor = Cursor;
    type Partial = Partial;

    fn freeze(&self) -> Self {
        let znodes = self.znodes.clone();
        let timers = self.timers.clone();
        let sessions = self.sessions.clone();
        Self {
            znodes,
            timers,
            sessions,
            sessions_digest: self.sessions_digest,
            ..Self::empty(self.zxid)
        }
    }

    fn put_head(&self, out: &mut Vec<u8>) {
        self.zxid.put(out);
    }

    fn next_chunk(&mut self, cursor: &mut Cursor) -> Option<Bytes> {
        if let Some(from) = cursor.session {
            let all = self.sessions.iter_from(&from).zip(self.timers.times_from(from));
            let (chunk, next) = chunk::fill(SESSIONS, all, |out, (session, time), _| {
                session.put(out);
                time.put(out);
                hash64(&session.id.to_le_bytes())
            });
            cursor.session = next.map(|(session, _)| session.id);
            if chunk.is_some() {
                return chunk;
            }
        }
        let all = self.znodes.iter_from(cursor.path.as_ref()?);
        let (chunk, next) = chunk::fill(ZNODES, all, |out, znode, _| {
            znode.put(out);
            hash64(znode.path.bytes())
        });
        cursor.path = next.map(|znode| znode.path.clone());
        chunk
    }

    fn take_head(head: &mut Reader, _: u64) -> Result<Partial, SnapshotError> {
        let zxid = Revision::take(head)?;
        reject_if(zxid > ZXID_MAX, "the zxid is too high")?;
        Ok(Partial(Self::empty(zxid), None))
    }

    fn add_chunk(partial: &mut Partial, kind: u8, mut items: Reader) -> Result<(), SnapshotError> {
        while items.left() > 0 {
            match kind {
                SESSIONS => partial
                    .0
                    .add_session(Session::take(&mut items)?, SessionTime::take(&mut items)?)?,
                ZNODES => partial.add_znode(&Znode::take(&mut items)?)?,
                got => return Err(SnapshotError::Kind { got }),
            }
        }
        Ok(())
    }

    fn finish(Partial(data, _): Partial) -> Result<Self, SnapshotError> {
        let is_missing = |path: &'static str| data.znodes.get(&path.into()).is_none();
        reject_if(FIXED.into_iter().any(is_missing), "a built-in znode is missing")?;

        reject_if(
            !data.znodes.get(&"/".into()).is_some_and(is_persistent),
            "the root znode is not persistent",
        )?;
        Ok(data)
    }
}

impl Transfer for Data {
    fn export_sessions(&self, from: i64, page: &mut PageBuilder) -> bool {
        self.sessions.iter_from(&from).zip(self.timers.times_from(from)).all(|(session, time)| {
            let item =
                |_: &mut _| TransferItem::of(ItemHome::Session(time.id), &(session.clone(), time));
            page.add(session.secret.len() as u64, || TransferCursor::Session(time.id), item)
        })
    }

    /// A ZooKeeper keyspace has only one shard, so items do not need a routing key.
    fn export_keys(&self, from: &Bytes, page: &mut PageBuilder) {
        self.znodes.iter_from(&from.clone().into()).all(|znode| {
            let cursor = || TransferCursor::Key(znode.path.bytes().clone());
            page.add(znode.cost(), cursor, |_| TransferItem::of(ItemHome::Key(Bytes::new()), znode))
        });
    }

    fn advance_to(&mut self, revision: Revision) {
        self.zxid = revision;
        self.history = History::after(revision);
    }

    fn import(&mut self, item: &TransferItem, _: u64) -> Result<(), SnapshotError> {
        if matches!(item.home, ItemHome::Key(_)) {
            let znode: Znode = decode(&item.body)?;
            reject_if(
                znode.path.is_root() && !is_persistent(&znode),
                "the root znode is not persistent",
            )?;
            let parent = self.znodes.get(&znode.path.parent()).map(|it| it.acls.clone());
            return self.add_znode(&znode, parent.as_ref()).map(drop);
        }
        let (session, time): (Session, SessionTime) = decode(&item.body)?;
        if self.timers.holds(time.id) { Ok(()) } else { self.add_session(session, time) }
    }

    fn fingerprint(&self) -> Fingerprint {
        let sum = self.znodes.digest.wrapping_add(self.sessions_digest);
        Fingerprint { items: self.znodes.count(), sum }.and(self.timers.fingerprint())
    }

    fn restart_sessions(&mut self, log_time: u64) {
        self.timers.renew_all(log_time);
        // These events make the nodes close the affected connections, so that clients reattach to
        // their sessions and can write again.
        let detached = self.sessions.iter().filter(|it| it.owner == NO_OWNER);
        for id in detached.map(|it| it.id).collect::<Vec<_>>() {
            self.record(Event::Detached { id }, &"/".into());
        }
        self.commit();
    }

    fn detach_sessions(&mut self) {
        for session in self.sessions.clone().iter() {
            self.set_session(session.id, Some(Session { owner: NO_OWNER, ..session.clone() }));
        }
    }

    fn end_sessions(&mut self, _: u64) {
        self.skip(1);
    }

    fn lock_lifetime_ms(&self) -> u64 {
        self.timers.longest_ttl_ms()
    }
}

fn is_persistent(znode: &Znode) -> bool {
    znode.mode == Mode::Persistent && znode.due == 0
}

impl Partial {
    fn add_znode(&mut self, read: &Znode) -> Result<(), SnapshotError> {
        let Self(data, last) = self;
        reject_if(
            last.as_ref().is_some_and(|(last, _)| *last >= read.path),
            "a znode is out of order",
        )?;
        *last = Some(data.add_znode(read, last.as_ref().map(|(_, acls)| acls))?);
        Ok(())
    }
}

impl Data {
    /// Assigns an owner to every session, as required by cluster version 1. Release 0.1 does not
    /// record an event for ownerless sessions when a shard opens, so its replicas would otherwise
    /// diverge from newer ones.
    pub fn attach_sessions(&mut self) {
        let owner = self.zxid;
        for session in self.sessions.clone().iter().filter(|it| it.owner == NO_OWNER) {
            self.set_session(session.id, Some(Session { owner, ..session.clone() }));
        }
    }

    fn add_session(&mut self, session: Session, time: SessionTime) -> Result<(), SnapshotError> {
        let is_valid = session.id == time.id && time.ttl_ms > 0 && session.id < self.next_zxid();
        reject_if(!is_valid || !self.timers.restore(time), "a session is invalid or duplicated")?;
        let secret = Bytes::copy_from_slice(&session.secret);
        self.set_session(time.id, Some(Session { secret, ..session }));
        Ok(())
    }

    /// Stores a copy of a decoded znode, sharing the ACL `like` if the two are equal. Returns the
    /// stored path and ACL.
    fn add_znode(
        &mut self,
        read: &Znode,
        like: Option<&Acls>,
    ) -> Result<(Path, Acls), SnapshotError> {
        let path = read.path.detached();
        let has_parent = path.is_root() || self.znodes.get(&path.parent()).is_some();
        reject_if(!path.is_legal() || !has_parent, "a znode has an invalid path or no parent")?;
        let acls = own_acls(&read.acls, like);
        if read.mode == Mode::Ephemeral && !self.timers.holds(read.stat.ephemeral_owner) {
            self.ended.insert(read.stat.ephemeral_owner);
        }
        let znode = Znode { path: path.clone(), acls: acls.clone(), ..read.clone() };
        self.znodes.insert(znode.with_data(read.data.as_deref()));
        Ok((path, acls))
    }
}
