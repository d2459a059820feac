//! Evaluates queries.

use super::write::permitted;
use super::znodes::Znode;
use super::{Data, NO_OWNER};
use crate::acl::permission::{ADMIN, READ, WRITE};
use crate::acl::{self, Acl, Identity, Scheme};
use crate::names::Names;
use crate::request::{Attachment, Query, Read, WatchKind};
use crate::response::{Code, Event, OUTCOME_COST, Outcome, Response};
use alloc::vec::Vec;
use model::{Exceeded, Meter};

impl From<Exceeded> for Code {
    fn from(_: Exceeded) -> Self {
        Self::MarshallingError
    }
}

impl Data {
    pub(crate) fn respond(&self, query: &Query, meter: &mut Meter) -> Response {
        let outcomes = match query {
            Query::Read { session, credentials, reads } => {
                self.read_all(*session, credentials, reads, meter)
            }
            // This query is served by the leader's timers.
            Query::Renew { .. } => Vec::from([Code::Unimplemented.into()]),
            Query::Sessions { from, sessions_max, paths_max, credentials } => {
                let sessions = self.sessions.weight().min(*sessions_max);
                let paths = self.znodes.ephemeral_count().min(*paths_max);
                meter.charge(Meter::VISIT * (sessions + paths));
                if meter.is_interrupted() {
                    return Response::of(self.zxid, Vec::new());
                }
                let page = self.session_page(*from, *sessions_max, *paths_max, credentials);
                meter.charge(page.bytes() as u64);
                Vec::from([page])
            }
            Query::Statistics => Vec::from([Outcome::Statistics {
                znodes: self.znodes.count(),
                ephemerals: self.znodes.ephemeral_count(),
                sessions: self.sessions.weight(),
                bytes: self.znodes.below(&"/".into()).1,
            }]),
        };
        Response::of(self.zxid, outcomes)
    }

    fn read_all(
        &self,
        session: Option<Attachment>,
        caller: &[Identity],
        reads: &[Read],
        meter: &mut Meter,
    ) -> Vec<Outcome> {
        if let Some(session) = session
            && let Err(code) = self.check_session(session)
            && self.sessions.get(&session.id).is_none_or(|it| it.owner != NO_OWNER)
        {
            return Vec::from([code.into()]);
        }
        let session = session.map_or(0, |it| it.id);
        let mut read = |read| {
            meter.check()?;
            let outcome = self.read(session, caller, read, meter).unwrap_or_else(Outcome::from);
            // The names in a list have already been charged individually.
            let is_list = matches!(outcome, Outcome::Children { .. } | Outcome::Paths { .. });
            meter.respond(if is_list { OUTCOME_COST } else { outcome.bytes() } as u64)?;
            Ok::<_, Code>(outcome)
        };
        reads.iter().map(|it| read(it).unwrap_or_else(Outcome::from)).collect()
    }

    fn read(
        &self,
        session: i64,
        caller: &[Identity],
        read: &Read,
        meter: &mut Meter,
    ) -> Result<Outcome, Code> {
        let found = self.look_up(read, caller, meter);
        let znode = |wanted| permitted(found, caller, wanted);
        Ok(match read {
            Read::Exists { .. } => Outcome::Stat { stat: znode(READ)?.stat },
            Read::Data { path, .. } => {
                let Znode { data, stat, .. } = znode(READ)?;
                Outcome::Data { data: self.usage_text(path).or_else(|| data.clone()), stat: *stat }
            }
            Read::Children { path, .. } => {
                let stat = znode(READ)?.stat;
                let names = self.znodes.children(path).map(|it| it.path.parts().1);
                Outcome::Children { names: list(names, b"", meter)?, stat }
            }
            Read::ChildPage { path, from } => self.child_page(path, from, caller, meter)?,
            Read::Acl { .. } => {
                let Znode { acls, stat, .. } = znode(READ | ADMIN)?;
                let is_admin = acl::allows(acls, caller, ADMIN);
                let acls =
                    if is_admin { acls.clone() } else { acls.iter().map(without_digest).collect() };
                Outcome::Acl { acls, stat: *stat }
            }
            Read::Descendants { path } => {
                znode(READ)?;
                Outcome::Count { count: self.znodes.below(path).0 }
            }
            Read::Ephemerals { prefix } => {
                let all = self.znodes.ephemerals_of(session).map(|it| it.bytes().as_ref());
                Outcome::Paths { paths: list(all, prefix, meter)? }
            }
            Read::Watch { path, kind, since } => match missed(znode(READ), *kind, *since) {
                Some(event) => Outcome::Missed { path: path.clone(), event },
                None => Outcome::Done,
            },
            // This is handled by the node that holds the connection.
            Read::FindWatch { .. } => Outcome::Done,
            Read::Configuration => {
                let Znode { data, stat, .. } = znode(WRITE)?;
                Outcome::Data { data: data.clone(), stat: *stat }
            }
            Read::Denied => return Err(Code::NoAuth),
        })
    }
}

/// Returns the event that would have triggered a one-shot watch since zxid `since`, if any.
fn missed(znode: Result<&Znode, Code>, kind: WatchKind, since: i64) -> Option<Event> {
    match (kind, znode) {
        (WatchKind::Data | WatchKind::Children, Err(Code::NoNode)) => Some(Event::Deleted),
        (WatchKind::Data, Ok(znode)) if znode.stat.mzxid > since => Some(Event::Data),
        (WatchKind::Children, Ok(znode)) if znode.stat.pzxid > since => Some(Event::Children),
        (WatchKind::Exists, Ok(_)) => Some(Event::Created),
        _ => None,
    }
}

/// Collects the names with the given prefix. Fails if they exceed the response size limit.
fn list<'a>(
    names: impl Iterator<Item = &'a [u8]>,
    prefix: &[u8],
    meter: &mut Meter,
) -> Result<Names, Exceeded> {
    let mut listed = Names::default();
    for name in names {
        meter.visit(name.len());
        if meter.is_interrupted() {
            break;
        }
        // Comparing with an empty slice is very slow on some processors, because its address is invalid.
        if prefix.is_empty() || name.starts_with(prefix) {
            meter.respond(4 + name.len() as u64)?;
            listed.push(name);
        }
    }
    Ok(listed)
}

/// Redacts the password hash, which could otherwise be brute-forced offline.
fn without_digest(acl: &Acl) -> Acl {
    let mut acl = acl.clone();
    if acl.identity.scheme == Scheme::Digest {
        let user = acl.identity.id.split(|byte| *byte == b':').next().unwrap_or_default();
        acl.identity.id = [user, b":x"].concat().into();
    }
    acl
}
