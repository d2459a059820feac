//! Evaluates queries. The model does not track watches; it only reports the changes that a
//! re-registered watch has missed.

use super::rules::{allows, below, parent_of, text};
use super::state::ZooKeeperModel;
use bytes::Bytes;
use zookeeper::permission::{ADMIN, READ};
use zookeeper::{
    Acl, Child, Code, Event, Identity, Mode, Outcome, Query, Read, Reply, Response, Scheme,
    SessionSummary, WatchKind,
};

const PAGE_CHILDREN: usize = 100;

fn owned(name: &str) -> Bytes {
    name.to_owned().into()
}

impl ZooKeeperModel {
    /// Evaluates a query.
    #[must_use]
    pub fn query(&self, query: &Query) -> Response {
        let outcomes = match query {
            Query::Read { session, credentials, reads } => {
                let id = session.map_or(0, |it| it.id);
                let read = |read| {
                    self.read(id, credentials, read).unwrap_or_else(|code| Outcome::Failed { code })
                };
                match session.map_or(Ok(()), |it| self.require_session(it)) {
                    Ok(()) => reads.iter().map(read).collect(),
                    Err(code) => vec![Outcome::Failed { code }],
                }
            }
            Query::Renew { .. } => vec![Outcome::Failed { code: Code::Unimplemented }],
            Query::Statistics => vec![Outcome::Statistics {
                znodes: self.znodes.len() as u64,
                ephemerals: self.znodes.values().filter(|it| it.mode == Mode::Ephemeral).count()
                    as u64,
                sessions: self.sessions.len() as u64,
                bytes: self.descendants("/").map(|(_, it)| it.length()).sum(),
            }],
            Query::Sessions { from, sessions_max, paths_max, credentials } => {
                vec![self.list_sessions(
                    *from,
                    *sessions_max as usize,
                    *paths_max as usize,
                    credentials,
                )]
            }
        };
        Response { replies: vec![Reply { zxid: self.zxid(), outcomes }] }
    }

    fn read(&self, session: i64, caller: &[Identity], read: &Read) -> Result<Outcome, Code> {
        let readable = |path| self.open(&text(path), caller, READ).map(|_| text(path));
        Ok(match read {
            Read::Exists { path, .. } => Outcome::Stat { stat: self.stat(&readable(path)?) },
            Read::Data { path, .. } => {
                let path = readable(path)?;
                Outcome::Data { data: self.data(&path), stat: self.stat(&path) }
            }
            Read::Children { path, .. } => {
                let path = readable(path)?;
                let names = self.children(&path).into_iter().map(owned).collect();
                Outcome::Children { names, stat: self.stat(&path) }
            }
            Read::Acl { path } => {
                let znode = self.open(&text(path), caller, READ | ADMIN)?;
                let show = |acl: &Acl| {
                    if allows(znode, caller, ADMIN) { acl.clone() } else { hide_digest(acl) }
                };
                Outcome::Acl {
                    acls: znode.acls.iter().map(show).collect(),
                    stat: self.stat(&text(path)),
                }
            }
            Read::ChildPage { path, from } => {
                let path = readable(path)?;
                let mut names =
                    self.children(&path).into_iter().filter(|it| it.as_bytes() >= &from[..]);
                let child = |name: &str| {
                    let path = below(&path) + name;
                    let stat = self.open(&path, caller, READ).ok().map(|_| self.stat(&path));
                    Child { name: owned(name), stat }
                };
                let children = names.by_ref().take(PAGE_CHILDREN).map(child).collect();
                Outcome::ChildPage { children, next: names.next().map(owned) }
            }
            Read::Descendants { path } => {
                Outcome::Count { count: self.descendants(&readable(path)?).count() as u64 }
            }
            Read::Ephemerals { prefix } => {
                let all = self.ephemerals_of(session).into_iter().map(Bytes::from);
                Outcome::Paths { paths: all.filter(|it| it.starts_with(prefix)).collect() }
            }
            Read::Watch { path, kind, since } => {
                let event = match (readable(path).map(|path| self.stat(&path)), kind) {
                    (Ok(_), WatchKind::Exists) => Event::Created,
                    (Ok(stat), WatchKind::Data) if stat.mzxid > *since => Event::Data,
                    (Ok(stat), WatchKind::Children) if stat.pzxid > *since => Event::Children,
                    (Err(Code::NoNode), WatchKind::Data | WatchKind::Children) => Event::Deleted,
                    _ => return Ok(Outcome::Done),
                };
                Outcome::Missed { path: path.clone(), event }
            }
            Read::FindWatch { .. } => Outcome::Done,
            Read::Configuration => {
                self.open(zookeeper::CONFIG, caller, zookeeper::permission::WRITE)?;
                Outcome::Data {
                    data: self.data(zookeeper::CONFIG),
                    stat: self.stat(zookeeper::CONFIG),
                }
            }
            Read::Denied => return Err(Code::NoAuth),
        })
    }

    fn data(&self, path: &str) -> Option<Bytes> {
        match path
            .strip_prefix("/zookeeper/quota")
            .and_then(|it| it.strip_suffix("/zookeeper_stats"))
        {
            Some(top) => {
                let usage = self.usage(top);
                Some(format!("count={},bytes={}", usage.count, usage.bytes).into())
            }
            None => self.znodes.get(path)?.data.clone(),
        }
    }

    fn list_sessions(
        &self,
        from: i64,
        sessions_max: usize,
        mut paths_left: usize,
        caller: &[Identity],
    ) -> Outcome {
        let is_shown = |path: &String| {
            [path, parent_of(path)].iter().all(|it| self.open(it, caller, READ).is_ok())
        };
        let mut rest = self.sessions.range(from..);
        let mut sessions = Vec::new();
        for (id, session) in rest.by_ref().take(sessions_max) {
            let mut paths = self.ephemerals_of(*id);
            let ephemerals = paths.len() as u64;
            paths.truncate(paths_left);
            paths_left -= paths.len();
            let paths = paths.into_iter().filter(is_shown).map(Bytes::from).collect();
            sessions.push(SessionSummary {
                id: *id,
                timeout_ms: session.timeout_ms,
                ephemerals,
                paths,
            });
        }
        Outcome::SessionPage { sessions, next: rest.next().map(|(id, _)| *id) }
    }
}

/// Masks digest identities as `user:x`, for callers without the `ADMIN` permission.
fn hide_digest(acl: &Acl) -> Acl {
    let mut acl = acl.clone();
    let id = String::from_utf8_lossy(&acl.identity.id).into_owned();
    if let (Scheme::Digest, Some((user, _))) = (acl.identity.scheme, id.split_once(':')) {
        acl.identity.id = format!("{user}:x").into();
    }
    acl
}
