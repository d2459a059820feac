//! Writes the state as chunks and reads it back: first the sessions by id, then the znodes by path. A parent sorts
//! before its children.

use super::znodes::{Znode, own_acls};
use super::{Data, FIXED, Session};
use crate::acl::Acls;
use crate::path::Path;
use crate::request::Mode;
use alloc::vec::Vec;
use base::Revision;
use base::checksum::hash64;
use base::codec::Reader;
use bytes::Bytes;
use model::chunk::{self, FIRST_KIND, SnapshotError, refuse_if};
use model::codec::Codec;
use model::contract::Checkpoint;
use model::session::SessionTime;

const SESSIONS: u8 = FIRST_KIND;
const ZNODES: u8 = FIRST_KIND + 1;

/// The highest zxid that is accepted as input. It leaves room for all later transactions.
pub(super) const ZXID_MAX: Revision = Revision(i64::MAX as u64 / 4 * 3);

/// Where the next chunk starts.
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

/// A state that is being restored, and the last znode's path and ACL.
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
        refuse_if(zxid > ZXID_MAX, "the zxid is too high")?;
        Ok(Partial(Self::empty(zxid), None))
    }

    fn add_chunk(partial: &mut Partial, kind: u8, mut items: Reader) -> Result<(), SnapshotError> {
        while items.left() > 0 {
            match kind {
                SESSIONS => partial
                    .add_session(Session::take(&mut items)?, SessionTime::take(&mut items)?)?,
                ZNODES => partial.add_znode(&Znode::take(&mut items)?)?,
                got => return Err(SnapshotError::Kind { got }),
            }
        }
        Ok(())
    }

    fn finish(Partial(data, _): Partial) -> Result<Self, SnapshotError> {
        let is_missing = |path: &'static str| data.znodes.get(&path.into()).is_none();
        refuse_if(FIXED.into_iter().any(is_missing), "a fixed znode is missing")?;
        let is_lasting = |it: &Znode| it.mode == Mode::Persistent && it.due == 0;
        refuse_if(!data.znodes.get(&"/".into()).is_some_and(is_lasting), "the root can expire")?;
        Ok(data)
    }
}

impl Partial {
    fn add_session(&mut self, session: Session, time: SessionTime) -> Result<(), SnapshotError> {
        let is_valid = session.id == time.id && time.ttl_ms > 0 && session.id < self.0.next_zxid();
        refuse_if(!is_valid || !self.0.timers.restore(time), "a session is invalid or repeated")?;
        let secret = Bytes::copy_from_slice(&session.secret);
        self.0.set_session(time.id, Some(Session { secret, ..session }));
        Ok(())
    }

    fn add_znode(&mut self, read: &Znode) -> Result<(), SnapshotError> {
        let Self(data, last) = self;
        let path = read.path.detached();
        refuse_if(last.as_ref().is_some_and(|(last, _)| *last >= path), "a znode is out of order")?;
        let has_parent = path.is_root() || data.znodes.get(&path.parent()).is_some();
        refuse_if(!path.is_legal() || !has_parent, "a znode has an illegal path or no parent")?;
        let acls = own_acls(&read.acls, last.as_ref().map(|(_, acls)| acls));
        *last = Some((path.clone(), acls.clone()));
        if read.mode == Mode::Ephemeral && !data.timers.holds(read.stat.ephemeral_owner) {
            data.ended.insert(read.stat.ephemeral_owner);
        }
        let znode = Znode { path, acls, ..read.clone() }.with_data(read.data.as_deref());
        data.znodes.set(&read.path, Some(znode));
        Ok(())
    }
}
