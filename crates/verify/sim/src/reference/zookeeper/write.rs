//! Executes transactions. Each operation performs its checks in the same order as ZooKeeper.

use super::rules::{Usage, parent_of, require_legal, text};
use super::state::{FIXED, Znode, ZooKeeperModel};
use bytes::Bytes;
use zookeeper::permission::{ADMIN, CREATE, DELETE, READ, WRITE};
use zookeeper::{Attachment, Code, Event, Identity, Mode, Op, Outcome, Stat};

/// The sender of a transaction, and its Unix timestamp.
pub(super) struct Writer<'a> {
    pub(super) session: Attachment,
    pub(super) credentials: &'a [Identity],
    pub(super) time_ms: i64,
    pub(super) authorizes_quotas: bool,
    pub(super) lifts_early_quotas: bool,
}

/// Returns the subtree that a znode under `/zookeeper/quota` refers to.
fn quota_subtree(path: &str) -> Option<String> {
    let names = path.strip_prefix("/zookeeper/quota/")?.split('/');
    let names = names.take_while(|it| !["zookeeper_limits", "zookeeper_stats"].contains(it));
    Some(format!("/{}", Vec::from_iter(names).join("/")))
}

fn require_version(current: i32, expected: i32) -> Result<(), Code> {
    [-1, current].contains(&expected).then_some(()).ok_or(Code::BadVersion)
}

/// Returns the expiry time of a TTL znode that was just written. It expires once more than its TTL
/// has passed since the write.
const fn due_after_write(mode: Mode, log_time: u64) -> Option<u64> {
    if let Mode::Ttl { ms } = mode { Some(log_time + ms + 1) } else { None }
}

impl ZooKeeperModel {
    pub(super) fn transact(&mut self, writer: &Writer<'_>, ops: &[Op]) -> Vec<Outcome> {
        if let Err(code) = self.require_session(writer.session) {
            return vec![Outcome::Failed { code }];
        }
        // Each operation validates before it writes, so a single operation needs no copy for
        // rollback.
        let before = (ops.len() > 1).then(|| self.znodes.clone());
        let changes = self.changes.len();
        let mut outcomes = Vec::new();
        for op in ops {
            match self.run(writer, op) {
                Ok(outcome) => outcomes.push(outcome),
                Err(code) => {
                    before.into_iter().for_each(|znodes| self.znodes = znodes);
                    self.changes.truncate(changes);
                    let result = |place: usize| match place.cmp(&outcomes.len()) {
                        core::cmp::Ordering::Less => Outcome::Done,
                        core::cmp::Ordering::Equal => Outcome::Failed { code },
                        core::cmp::Ordering::Greater => {
                            Outcome::Failed { code: Code::RuntimeInconsistency }
                        }
                    };
                    return (0..ops.len()).map(result).collect();
                }
            }
        }
        outcomes
    }

    /// Returns true if `op` changes a quota znode that any client could create before its subtree
    /// existed.
    fn is_early_quota(&self, caller: &[Identity], op: &Op) -> bool {
        let (Op::SetData { path, .. } | Op::Delete { path, .. } | Op::SetAcl { path, .. }) = op
        else {
            return false;
        };
        let path = text(path);
        let created = |path: &str| self.znodes.get(path).map(|it| it.stat.czxid);
        let Some((top, quota)) = quota_subtree(&path).zip(created(&path)) else { return false };
        let mut authority = top.as_str();
        while created(authority) > Some(quota) {
            authority = parent_of(authority);
        }
        let admins = |path: &str| {
            let acls = self.znodes.get(path).into_iter().flat_map(|it| it.acls.iter());
            Vec::from_iter(acls.filter(|it| it.permissions & ADMIN != 0).map(|it| &it.identity))
        };
        let is_backed = admins(&path).iter().any(|it| admins(authority).contains(it));
        authority != top && (!is_backed || self.open(authority, caller, ADMIN).is_ok())
    }

    fn run(&mut self, writer: &Writer<'_>, op: &Op) -> Result<Outcome, Code> {
        let caller = writer.credentials;
        if writer.authorizes_quotas {
            self.require_quota_admin(caller, op)?;
        }
        let superuser = [Identity { scheme: zookeeper::Scheme::Super, id: Default::default() }];
        let lifts = writer.lifts_early_quotas && self.is_early_quota(caller, op);
        let caller = if lifts { &superuser } else { caller };
        match op {
            Op::Create { path, data, acls, mode, is_sequential } => {
                let zxid = self.zxid + 1;
                let stat = Stat {
                    czxid: zxid,
                    mzxid: zxid,
                    pzxid: zxid,
                    ctime: writer.time_ms,
                    mtime: writer.time_ms,
                    ephemeral_owner: if *mode == Mode::Ephemeral { writer.session.id } else { 0 },
                    ..Stat::default()
                };
                let due = due_after_write(*mode, self.log_time);
                let new = Znode {
                    data: data.clone(),
                    acls: acls.clone(),
                    mode: *mode,
                    stat,
                    children_created: 0,
                    due,
                };
                self.create(caller, text(path), *is_sequential, new)
            }
            Op::Delete { path, version } => self.delete(caller, &text(path), *version),
            Op::SetData { path, data, version } => {
                self.set_data(writer, &text(path), data.clone(), *version)
            }
            Op::SetAcl { path, acls, version } => {
                let path = text(path);
                require_legal(&path)?;
                let mut znode = self.open(&path, caller, ADMIN)?.clone();
                require_version(znode.stat.aversion, *version)?;
                znode.acls = acls.clone();
                znode.stat.aversion += 1;
                self.znodes.insert(path.clone(), znode);
                self.notify(Event::Other, &path);
                Ok(Outcome::Stat { stat: self.stat(&path) })
            }
            Op::Check { path, version } => {
                require_legal(&text(path))?;
                require_version(self.open(&text(path), caller, READ)?.stat.version, *version)?;
                Ok(Outcome::Done)
            }
            Op::Fail { code } => Err(*code),
        }
    }

    /// Checks the permissions for a write under `/zookeeper/quota`. It requires `ADMIN` on the root
    /// of the affected subtree, and setting limits requires `ADMIN` on the whole subtree.
    fn require_quota_admin(&self, caller: &[Identity], op: &Op) -> Result<(), Code> {
        let exists = |path: &str| self.znodes.contains_key(path);
        let (path, writes_data) = match op {
            Op::Create { path, is_sequential, .. } if *is_sequential || !exists(&text(path)) => {
                (text(path), true)
            }
            Op::SetData { path, .. } if exists(&text(path)) => (text(path), true),
            Op::Delete { path, .. } | Op::SetAcl { path, .. } if exists(&text(path)) => {
                (text(path), false)
            }
            _ => return Ok(()),
        };
        let Some(top) = quota_subtree(&path).filter(|_| exists(parent_of(&path))) else {
            return Ok(());
        };
        let mut nearest = top.as_str();
        while !exists(nearest) {
            nearest = parent_of(nearest);
        }
        self.open(nearest, caller, ADMIN)?;
        if writes_data && path.ends_with("/zookeeper_limits") {
            for (name, _) in self.descendants(&top) {
                self.open(&format!("{}/{name}", top.trim_end_matches('/')), caller, ADMIN)?;
            }
        }
        Ok(())
    }

    fn create(
        &mut self,
        caller: &[Identity],
        mut path: String,
        is_sequential: bool,
        new: Znode,
    ) -> Result<Outcome, Code> {
        let parent_path = parent_of(&path).to_owned();
        let mut parent = self.open(&parent_path, caller, CREATE)?.clone();
        if is_sequential {
            path = format!("{path}{:010}", parent.children_created);
        }
        require_legal(&path)?;
        if self.znodes.contains_key(&path) {
            return Err(Code::NodeExists);
        }
        if parent.mode == Mode::Ephemeral {
            return Err(Code::NoChildrenForEphemerals);
        }
        self.require_quota(&parent_path, Usage { count: 1, bytes: new.length() })?;
        parent.children_created += 1;
        parent.stat.pzxid = self.zxid + 1;
        self.znodes.insert(parent_path.clone(), parent);
        self.znodes.insert(path.clone(), new);
        self.notify(Event::Created, &path);
        self.notify(Event::Children, &parent_path);
        Ok(Outcome::Created { stat: self.stat(&path), path: path.into() })
    }

    fn delete(&mut self, caller: &[Identity], path: &str, version: i32) -> Result<Outcome, Code> {
        if FIXED.contains(&path) || !path.contains('/') {
            return Err(Code::BadArguments);
        }
        self.open(parent_of(path), caller, DELETE)?;
        require_version(self.znodes.get(path).ok_or(Code::NoNode)?.stat.version, version)?;
        if !self.children(path).is_empty() {
            return Err(Code::NotEmpty);
        }
        self.remove(path);
        Ok(Outcome::Done)
    }

    fn set_data(
        &mut self,
        writer: &Writer<'_>,
        path: &str,
        data: Option<Bytes>,
        version: i32,
    ) -> Result<Outcome, Code> {
        require_legal(path)?;
        let old = self.open(path, writer.credentials, WRITE)?;
        let mut new = Znode { data, ..old.clone() };
        self.require_quota(
            path,
            Usage { count: 0, bytes: new.length().saturating_sub(old.length()) },
        )?;
        require_version(old.stat.version, version)?;
        new.stat.version += 1;
        new.stat.mzxid = self.zxid + 1;
        new.stat.mtime = writer.time_ms;
        new.due = due_after_write(new.mode, self.log_time).or(new.due);
        self.znodes.insert(path.into(), new);
        self.notify(Event::Data, path);
        Ok(Outcome::Stat { stat: self.stat(path) })
    }
}
