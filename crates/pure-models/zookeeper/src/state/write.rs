//! Runs transactions. Each operation makes its checks in ZooKeeper's order, because clients see which one fails first.

use super::znodes::{Znode, own_acls};
use super::{Data, FIXED, TRANSACTION_BYTES_MAX};
use crate::acl::{self, Acls, Identity, permission};
use crate::path::Path;
use crate::request::{Attachment, Mode, Op};
use crate::response::{Code, Event, Outcome};
use alloc::format;
use alloc::vec::Vec;
use base::limits::ENTRY_BYTES_MAX;
use base::{invariant, mutant, sometimes};
use bytes::Bytes;
use model::Meter;

/// How long an empty container stays, so that a lock which is taken again and again keeps its parent.
pub(super) const CONTAINER_GRACE_MS: u64 = 10_000;

/// Who writes, and when.
pub(super) struct Context<'a> {
    pub(super) session: Attachment,
    pub(super) credentials: &'a [Identity],
    pub(super) time_ms: i64,
    pub(super) log_time: u64,
}

impl Data {
    /// Runs all operations or none.
    pub(super) fn transact(
        &mut self,
        context: &Context<'_>,
        ops: &[Op],
        meter: &mut Meter,
    ) -> Vec<Outcome> {
        if let Err(code) = self.check_session(context.session) {
            return Vec::from([code.into()]);
        }
        // An operation that fails has changed nothing.
        let before = (ops.len() > 1).then(|| self.znodes.clone());
        let digest = self.znodes.digest;
        let mut outcomes = Vec::with_capacity(ops.len());
        let end = self.history.bytes() + TRANSACTION_BYTES_MAX;
        for op in ops {
            let is_over = self.history.bytes() > end || meter.check().is_err();
            let has_room = refuse_if(is_over, Code::MarshallingError);
            meter.charge(self.work_of(op, context.credentials));
            match has_room.and_then(|()| self.run(context, op)) {
                Ok(outcome) => outcomes.push(outcome),
                Err(code) => {
                    if let Some(znodes) = before {
                        sometimes!(MultiUndone);
                        self.znodes = mutant!(FailedMultiNotUndone, znodes, self.znodes.clone());
                        self.history.undo(self.zxid);
                    }
                    invariant!(
                        I188,
                        self.znodes.digest == digest && self.history.newest() <= self.zxid
                    );
                    outcomes.fill(Outcome::Done);
                    outcomes.push(code.into());
                    outcomes.resize(ops.len(), Code::RuntimeInconsistency.into());
                    break;
                }
            }
        }
        outcomes
    }

    /// The bytes that an operation can add.
    pub(crate) fn growth_of(&self, op: &Op) -> usize {
        let replaced = |path, bytes: fn(&Znode) -> usize| {
            op.stored_bytes().saturating_sub(self.znodes.get(path).map_or(0, bytes))
        };
        match op {
            Op::Create { .. } => super::ZNODE_COST + op.stored_bytes(),
            Op::SetData { path, .. } => replaced(path, Znode::length),
            Op::SetAcl { path, .. } => replaced(path, |it| acl::bytes_of(&it.acls)),
            Op::Delete { .. } | Op::Check { .. } | Op::Fail { .. } => 0,
        }
    }

    fn run(&mut self, context: &Context<'_>, op: &Op) -> Result<Outcome, Code> {
        let caller = context.credentials;
        match op {
            Op::Create { path, data, acls, mode, is_sequential } => {
                self.create(context, path, *is_sequential, data.as_deref(), acls, *mode)
            }
            Op::Delete { path, version } => {
                refuse_if(
                    !path.bytes().contains(&b'/') || FIXED.iter().any(|it| path.bytes() == it),
                    Code::BadArguments,
                )?;
                self.find(&path.parent(), caller, permission::DELETE)?;
                let znode = self.znodes.get(path).ok_or(Code::NoNode)?;
                next_version(znode.stat.version, *version)?;
                refuse_if(znode.stat.num_children > 0, Code::NotEmpty)?;
                self.remove(path, context.log_time);
                Ok(Outcome::Done)
            }
            Op::SetData { path, data, version } => {
                refuse_if(!path.is_legal(), Code::BadArguments)?;
                let old = self.find(path, caller, permission::WRITE)?;
                self.check_quota(
                    path,
                    0,
                    data.as_ref().map_or(0, Bytes::len).saturating_sub(old.length()),
                )?;
                let version = next_version(old.stat.version, *version)?;
                let mut new = old.clone().with_data(data.as_deref());
                new.stat.version = version;
                new.stat.mzxid = self.next_zxid();
                new.stat.mtime = context.time_ms;
                new.restart_ttl(context.log_time);
                new.check_size()?;
                Ok(self.update(new, Event::Data))
            }
            Op::SetAcl { path, acls, version } => {
                refuse_if(!path.is_legal(), Code::BadArguments)?;
                let old = self.find(path, caller, permission::ADMIN)?;
                let mut new = Znode { acls: own_acls(acls, None), ..old.clone() }
                    .with_data(old.data.as_deref());
                new.stat.aversion = next_version(old.stat.aversion, *version)?;
                new.check_size()?;
                Ok(self.update(new, Event::Other))
            }
            Op::Check { path, version } => {
                refuse_if(!path.is_legal(), Code::BadArguments)?;
                next_version(self.find(path, caller, permission::READ)?.stat.version, *version)?;
                Ok(Outcome::Done)
            }
            Op::Fail { code } => Err(*code),
        }
    }

    /// A znode on which the caller has one of the `wanted` permissions.
    pub(super) fn find(
        &self,
        path: &Path,
        caller: &[Identity],
        wanted: i32,
    ) -> Result<&Znode, Code> {
        permitted(self.znodes.get(path), caller, wanted)
    }

    fn create(
        &mut self,
        context: &Context<'_>,
        path: &Path,
        is_sequential: bool,
        data: Option<&[u8]>,
        acls: &Acls,
        mode: Mode,
    ) -> Result<Outcome, Code> {
        let mut parent =
            self.find(&path.parent(), context.credentials, permission::CREATE)?.clone();
        let path = if is_sequential {
            // ZooKeeper goes on with negative numbers, which sort first and break every lock.
            refuse_if(parent.created == i32::MAX, Code::BadArguments)?;
            &Path::from([path.bytes(), format!("{:010}", parent.created).as_bytes()].concat())
        } else {
            path
        };
        refuse_if(!path.is_legal(), Code::BadArguments)?;
        refuse_if(self.znodes.get(path).is_some(), Code::NodeExists)?;
        refuse_if(parent.mode == Mode::Ephemeral, Code::NoChildrenForEphemerals)?;
        self.check_quota(path, 1, data.map_or(0, <[u8]>::len))?;

        let mut new = Znode { mode, ..Znode::new(path, acls, Some(&parent.acls)) }.with_data(data);
        let zxid = self.next_zxid();
        let stat = &mut new.stat;
        stat.czxid = zxid;
        stat.mzxid = zxid;
        stat.pzxid = zxid;
        stat.ctime = context.time_ms;
        stat.mtime = context.time_ms;
        stat.ephemeral_owner = if mode == Mode::Ephemeral { context.session.id } else { 0 };
        new.restart_ttl(context.log_time);
        let created = Outcome::Created { path: new.path.bytes().clone(), stat: new.stat };
        self.update(new, Event::Created);
        parent.created = mutant!(SequenceNumberReused, parent.created, parent.stat.num_children)
            .saturating_add(1);
        self.count_child(parent, 1);
        Ok(created)
    }

    /// Deletes a znode that has no children.
    pub(super) fn remove(&mut self, path: &Path, log_time: u64) {
        self.record(Event::Deleted, path);
        self.znodes.set(path, None);
        if let Some(mut parent) = self.znodes.get(&path.parent()).cloned() {
            if parent.mode == Mode::Container {
                parent.due = log_time.saturating_add(CONTAINER_GRACE_MS);
            }
            self.count_child(parent, -1);
        }
    }

    fn count_child(&mut self, mut parent: Znode, added: i32) {
        parent.stat.num_children = parent.stat.num_children.saturating_add(added);
        parent.stat.cversion =
            parent.stat.cversion.wrapping_add(mutant!(DeletionLowersChildVersion, 1, added));
        parent.stat.pzxid = self.next_zxid();
        self.update(parent, Event::Children);
    }

    fn update(&mut self, new: Znode, event: Event) -> Outcome {
        let path = new.path.clone();
        let stat = new.stat;
        self.znodes.set(&path, Some(new));
        self.record(event, &path);
        Outcome::Stat { stat }
    }
}

impl Znode {
    /// A znode must fit in a chunk. Its data and its ACL come from different entries, or from an import.
    fn check_size(&self) -> Result<(), Code> {
        let bytes = self.path.bytes().len() + self.length() + acl::bytes_of(&self.acls);
        refuse_if(bytes > ENTRY_BYTES_MAX, Code::MarshallingError)
    }

    pub(super) const fn restart_ttl(&mut self, log_time: u64) {
        if let Mode::Ttl { ms } = self.mode {
            self.due = log_time.saturating_add(ms).saturating_add(1);
        }
    }
}

/// The znode, if it exists and the caller has one of the `wanted` permissions on it.
pub(super) fn permitted<'a>(
    znode: Option<&'a Znode>,
    caller: &[Identity],
    wanted: i32,
) -> Result<&'a Znode, Code> {
    let znode = znode.ok_or(Code::NoNode)?;
    acl::allows(&znode.acls, caller, wanted).then_some(znode).ok_or(Code::NoAuth)
}

const fn refuse_if(wrong: bool, code: Code) -> Result<(), Code> {
    if wrong { Err(code) } else { Ok(()) }
}

/// The version after a change that expects `expected`. It wraps around, and skips -1, which matches any.
const fn next_version(current: i32, expected: i32) -> Result<i32, Code> {
    if expected != -1 && expected != current {
        return Err(Code::BadVersion);
    }
    Ok(if current == -2 { 0 } else { current.wrapping_add(1) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::Acl;
    use crate::request::Command;
    use base::Revision;

    #[test]
    fn versions_wrap_around_and_sequence_numbers_fail_on_overflow() {
        let mut data = Data::default();
        let root = Path::from("/");
        let secret = Bytes::new();
        data.execute(
            &Command::Connect { id: 0, secret, timeout_ms: 1, seen: 0, source: 0 },
            0,
            &mut Meter::default(),
        );
        let mut old = data.znodes.get(&root).unwrap().clone();
        old.stat.version = i32::MAX;
        old.stat.aversion = -2;
        old.stat.cversion = i32::MAX;
        old.created = i32::MAX - 1;
        data.znodes.set(&root, Some(old));
        let acls: Acls = [Acl::world(permission::ALL)].into();
        let create = |is_sequential| {
            let path = "/n".into();
            let acls = acls.clone();
            Op::Create { path, data: None, acls, mode: Mode::Persistent, is_sequential }
        };
        let session = Attachment { id: 1, owner: Revision(1) };
        let context = Context { session, credentials: &[], time_ms: 0, log_time: 0 };
        let failures = [
            Op::SetData { path: root.clone(), data: None, version: i32::MAX },
            Op::SetAcl { path: root.clone(), acls: acls.clone(), version: -2 },
            create(true),
            create(true),
            create(false),
        ]
        .map(|op| data.run(&context, &op).err());
        assert_eq!(failures, [None, None, None, Some(Code::BadArguments), None]);
        assert!(data.znodes.get(&"/n2147483646".into()).is_some());
        let stat = data.znodes.get(&root).unwrap().stat;
        assert_eq!((stat.version, stat.aversion, stat.cversion), (i32::MIN, 0, i32::MIN + 1));
    }

    /// Only an import makes a znode of this size.
    #[test]
    fn a_znode_cannot_outgrow_a_chunk() {
        let mut data = Data::default();
        let root = Path::from("/");
        let large = vec![0; ENTRY_BYTES_MAX - 1000];
        let imported = data.znodes.get(&root).unwrap().clone().with_data(Some(&large));
        data.znodes.set(&root, Some(imported));
        let session = Attachment { id: 1, owner: Revision(1) };
        let context = Context { session, credentials: &[], time_ms: 0, log_time: 0 };
        let acls = vec![Acl::world(permission::ALL); 128].into();
        let grow = Op::SetAcl { path: root, acls, version: -1 };
        assert_eq!(data.run(&context, &grow).err(), Some(Code::MarshallingError));
    }
}
