//! Executes transactions. Each operation performs its checks in the same order as ZooKeeper,
//! because clients can observe which check fails first.

use super::work::work_of;
use super::znodes::{Znode, own_acls};
use super::{Data, FIXED, TRANSACTION_BYTES_MAX};
use crate::acl::permission::{ADMIN, CREATE, DELETE, READ, WRITE};
use crate::acl::{self, Acls, Identity};
use crate::path::Path;
use crate::request::{Attachment, Mode, Op};
use crate::response::{Code, Event, Outcome, Stat};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::limits::ENTRY_BYTES_MAX;
use base::{invariant, mutant};
use model::Meter;

/// The time for which an empty container is kept, so that a frequently acquired lock does not keep
/// losing its parent znode.
pub(super) const CONTAINER_GRACE_MS: u64 = 10_000;

/// The caller and timestamp of a write.
pub(super) struct Context<'a> {
    pub(super) session: Attachment,
    pub(super) credentials: &'a [Identity],
    pub(super) time_ms: i64,
    pub(super) log_time: u64,
    /// Whether [`Data::authorize_quota_change`] applies.
    pub(super) authorizes_quotas: bool,
    /// Whether [`Data::is_early_quota`] overrides the ACLs of the quota znodes.
    pub(super) lifts_early_quotas: bool,
}

impl Data {
    /// Executes the operations atomically.
    pub(super) fn transact(
        &mut self,
        context: &Context<'_>,
        ops: &[Op],
        meter: &mut Meter,
    ) -> Vec<Outcome> {
        if let Err(code) = self.check_session(context.session) {
            return Vec::from([code.into()]);
        }
        self.znodes.begin(ops.len());
        let digest = self.znodes.digest;
        let mut outcomes = Vec::with_capacity(ops.len());
        let end = self.history.bytes() + TRANSACTION_BYTES_MAX;
        for op in ops {
            let is_over = self.history.bytes() > end || meter.check().is_err();
            let has_quotas = self.znodes.has_quotas;
            let authorized = if context.authorizes_quotas && !is_over {
                self.authorize_quota_change(op, context.credentials, meter)
            } else {
                Ok(())
            };
            let charge = |guard: Option<&Znode>| {
                meter.charge(work_of(op, guard, context.credentials, has_quotas));
                reject_if(is_over, Code::MarshallingError).and(authorized)
            };
            let superuser = [Identity { scheme: crate::Scheme::Super, id: Default::default() }];
            let lifts = context.lifts_early_quotas && self.is_early_quota(op, context.credentials);
            let credentials = if lifts { &superuser } else { context.credentials };
            match self.run(&Context { credentials, ..*context }, op, charge) {
                Ok(outcome) => outcomes.push(outcome),
                Err(code) => {
                    mutant!(FailedMultiNotUndone, self.znodes.roll_back(), self.znodes.commit());
                    self.history.undo(self.zxid);
                    invariant!(
                        I188,
                        self.znodes.digest == digest && self.history.newest() <= self.zxid
                    );
                    outcomes.fill(Outcome::Done);
                    outcomes.push(code.into());
                    outcomes.resize(ops.len(), Code::RuntimeInconsistency.into());
                    return outcomes;
                }
            }
        }
        self.znodes.commit();
        outcomes
    }

    /// Returns the number of bytes that an operation can add.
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

    /// Executes one operation. It first calls `charge` with the znode whose ACL is checked, so that
    /// metering does not need a separate lookup.
    fn run(
        &mut self,
        context: &Context<'_>,
        op: &Op,
        charge: impl FnOnce(Option<&Znode>) -> Result<(), Code>,
    ) -> Result<Outcome, Code> {
        let caller = context.credentials;
        match op {
            Op::Create { path, data, acls, mode, is_sequential } => {
                let parent = self.znodes.get(&path.parent());
                charge(parent)?;
                let parent = permitted(parent, caller, CREATE)?;
                let new = Znode { mode: *mode, ..parent.child(path, *is_sequential, acls)? };
                self.create(context, parent.mode, new, data.as_deref())
            }
            Op::Delete { path, version } => {
                let parent = self.znodes.get(&path.parent());
                charge(parent)?;
                let is_fixed = FIXED.iter().any(|it| path.bytes() == it);
                reject_if(is_fixed || !path.bytes().contains(&b'/'), Code::BadArguments)?;
                permitted(parent, caller, DELETE)?;
                self.write(path, Event::Deleted, |old| {
                    let stat = old.ok_or(Code::NoNode)?.stat;
                    next_version(stat.version, *version)?;
                    reject_if(stat.num_children > 0, Code::NotEmpty).map(|()| None)
                })?;
                self.count_child(path, -1, context.log_time);
                Ok(Outcome::Done)
            }
            Op::SetData { path, data, version } => {
                // Checking the quotas of a deep path is expensive, so only do it for callers with
                // write permission.
                let old = self.znodes.has_quotas.then(|| self.find(path, caller, WRITE).ok());
                let old = old.flatten();
                let growth = old.map_or(0, |it| op.stored_bytes().saturating_sub(it.length()));
                let quota = self.check_quota(path, 0, growth);
                let zxid = self.next_zxid();
                let stat = self.write(path, Event::Data, |old| {
                    charge(old)?;
                    let mut new = target(path, old, caller, WRITE)?.without_data();
                    quota?;
                    new.stat.version = next_version(new.stat.version, *version)?;
                    new.stat.mzxid = zxid;
                    new.stat.mtime = context.time_ms;
                    new.restart_ttl(context.log_time);
                    new.with_data(data.as_deref()).check_size().map(Some)
                })?;
                Ok(Outcome::Stat { stat })
            }
            Op::SetAcl { path, acls, version } => {
                let stat = self.write(path, Event::Other, |old| {
                    charge(old)?;
                    let mut new = target(path, old, caller, ADMIN)?.clone();
                    new.stat.aversion = next_version(new.stat.aversion, *version)?;
                    new.acls = own_acls(acls, None);
                    new.content = new.hash_content();
                    new.check_size().map(Some)
                })?;
                Ok(Outcome::Stat { stat })
            }
            Op::Check { path, version } => {
                let znode = self.znodes.get(path);
                charge(znode)?;
                next_version(target(path, znode, caller, READ)?.stat.version, *version)?;
                Ok(Outcome::Done)
            }
            Op::Fail { code } => charge(None).and(Err(*code)),
        }
    }

    /// Looks up a znode, and checks that the caller has one of the `wanted` permissions on it.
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
        parent_mode: Mode,
        mut new: Znode,
        data: Option<&[u8]>,
    ) -> Result<Outcome, Code> {
        let zxid = self.next_zxid();
        let stat = &mut new.stat;
        stat.czxid = zxid;
        stat.mzxid = zxid;
        stat.pzxid = zxid;
        stat.ctime = context.time_ms;
        stat.mtime = context.time_ms;
        stat.ephemeral_owner = if new.mode == Mode::Ephemeral { context.session.id } else { 0 };
        new.restart_ttl(context.log_time);
        let path = new.path.clone();
        let quota = self.check_quota(&path, 1, data.map_or(0, <[u8]>::len));
        let stat = self.write(&path, Event::Created, |old| {
            reject_if(old.is_some(), Code::NodeExists)?;
            reject_if(parent_mode == Mode::Ephemeral, Code::NoChildrenForEphemerals)?;
            quota.map(|()| Some(new.with_data(data)))
        })?;
        self.count_child(&path, 1, context.log_time);
        Ok(Outcome::Created { path: path.bytes().clone(), stat })
    }

    /// Deletes a znode, which must not have children.
    pub(super) fn remove(&mut self, path: &Path, log_time: u64) {
        _ = self.write(path, Event::Deleted, |_| Ok(None));
        self.count_child(path, -1, log_time);
    }

    /// Updates the parent of a znode that was created or deleted.
    fn count_child(&mut self, child: &Path, added: i32, log_time: u64) {
        let zxid = self.next_zxid();
        _ = self.write(&child.parent(), Event::Children, |old| {
            let mut parent = old.ok_or(Code::NoNode)?.clone();
            let stat = &mut parent.stat;
            if added > 0 {
                let created = mutant!(SequenceNumberReused, parent.created, stat.num_children);
                parent.created = created.saturating_add(1);
            } else if parent.mode == Mode::Container {
                parent.due = log_time.saturating_add(CONTAINER_GRACE_MS);
            }
            stat.num_children = stat.num_children.saturating_add(added);
            stat.cversion =
                stat.cversion.wrapping_add(mutant!(DeletionLowersChildVersion, 1, added));
            stat.pzxid = zxid;
            Ok(Some(parent))
        });
    }

    /// Replaces the znode at `path` with the result of `edit`, and records the event. Returns the
    /// znode's new stat, or its last stat if it was deleted.
    fn write(
        &mut self,
        path: &Path,
        event: Event,
        edit: impl FnOnce(Option<&Znode>) -> Result<Option<Znode>, Code>,
    ) -> Result<Stat, Code> {
        let mut stat = Stat::default();
        self.znodes.alter(path, |old| {
            let new = edit(old)?.map(Arc::new);
            let znode = new.as_deref().or(old).ok_or(Code::NoNode)?;
            self.history.push(znode.change(self.zxid.next(), event));
            stat = znode.stat;
            Ok(new)
        })?;
        Ok(stat)
    }
}

impl Znode {
    /// Creates a child znode without data.
    fn child(&self, path: &Path, is_sequential: bool, acls: &Acls) -> Result<Self, Code> {
        let path = if is_sequential {
            // ZooKeeper wraps around to negative numbers here, but those sort first and would break
            // every lock.
            reject_if(self.created == i32::MAX, Code::BadArguments)?;
            &Path::from([path.bytes(), format!("{:010}", self.created).as_bytes()].concat())
        } else {
            path
        };
        reject_if(!path.is_legal(), Code::BadArguments)?;
        Ok(Self::new(path, acls, Some(&self.acls)))
    }

    /// Checks that the znode fits in a chunk. The entry size limit does not guarantee this, since
    /// the data and ACL can come from different entries or from an import.
    fn check_size(self) -> Result<Self, Code> {
        let bytes = self.path.bytes().len() + self.length() + acl::bytes_of(&self.acls);
        reject_if(bytes > ENTRY_BYTES_MAX, Code::MarshallingError).map(|()| self)
    }

    pub(super) const fn restart_ttl(&mut self, log_time: u64) {
        if let Mode::Ttl { ms } = self.mode {
            self.due = log_time.saturating_add(ms).saturating_add(1);
        }
    }
}

/// Returns the znode if it exists and the caller has one of the `wanted` permissions on it.
pub(super) fn permitted<'a>(
    znode: Option<&'a Znode>,
    caller: &[Identity],
    wanted: i32,
) -> Result<&'a Znode, Code> {
    let znode = znode.ok_or(Code::NoNode)?;
    acl::allows(&znode.acls, caller, wanted).then_some(znode).ok_or(Code::NoAuth)
}

/// Like `permitted`, but also validates `path`. That is only necessary if the znode is missing,
/// since existing znodes always have valid paths (I183).
fn target<'a>(
    path: &Path,
    znode: Option<&'a Znode>,
    caller: &[Identity],
    wanted: i32,
) -> Result<&'a Znode, Code> {
    reject_if(znode.is_none() && !path.is_legal(), Code::BadArguments)?;
    permitted(znode, caller, wanted)
}

const fn reject_if(wrong: bool, code: Code) -> Result<(), Code> {
    if wrong { Err(code) } else { Ok(()) }
}

/// Checks the `expected` version and returns the next one. Versions wrap around but skip -1, which
/// matches any version.
const fn next_version(current: i32, expected: i32) -> Result<i32, Code> {
    if expected != -1 && expected != current {
        return Err(Code::BadVersion);
    }
    Ok(if current == -2 { 0 } else { current.wrapping_add(1) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::{Acl, permission};
    use crate::request::Command;
    use base::Revision;
    use bytes::Bytes;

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
        data.znodes.insert(old);
        let acls: Acls = [Acl::world(permission::ALL)].into();
        let create = |is_sequential| {
            let path = "/n".into();
            let acls = acls.clone();
            Op::Create { path, data: None, acls, mode: Mode::Persistent, is_sequential }
        };
        let session = Attachment { id: 1, owner: Revision(1) };
        let context = Context {
            session,
            credentials: &[],
            time_ms: 0,
            log_time: 0,
            authorizes_quotas: false,
            lifts_early_quotas: false,
        };
        let failures = [
            Op::SetData { path: root.clone(), data: None, version: i32::MAX },
            Op::SetAcl { path: root.clone(), acls: acls.clone(), version: -2 },
            create(true),
            create(true),
            create(false),
        ]
        .map(|op| data.run(&context, &op, |_| Ok(())).err());
        assert_eq!(failures, [None, None, None, Some(Code::BadArguments), None]);
        assert!(data.znodes.get(&"/n2147483646".into()).is_some());
        let stat = data.znodes.get(&root).unwrap().stat;
        assert_eq!((stat.version, stat.aversion, stat.cversion), (i32::MIN, 0, i32::MIN + 1));
    }

    /// A znode of this size can only be created by an import.
    #[test]
    fn a_znode_cannot_outgrow_a_chunk() {
        let mut data = Data::default();
        let root = Path::from("/");
        let large = vec![0; ENTRY_BYTES_MAX - 1000];
        let imported = data.znodes.get(&root).unwrap().clone().with_data(Some(&large));
        data.znodes.insert(imported);
        let session = Attachment { id: 1, owner: Revision(1) };
        let context = Context {
            session,
            credentials: &[],
            time_ms: 0,
            log_time: 0,
            authorizes_quotas: false,
            lifts_early_quotas: false,
        };
        let acls = vec![Acl::world(permission::ALL); 128].into();
        let grow = Op::SetAcl { path: root, acls, version: -1 };
        assert_eq!(data.run(&context, &grow, |_| Ok(())).err(), Some(Code::MarshallingError));
    }
}
