//! Checks requests and watches against the caller's permissions.
//!
//! A permission can be revoked between the check and the execution. So a successful check returns the revision of the
//! users that it used, which a shard compares with its fence, and the metadata group checks the caller again when it
//! applies or reads. The cache of permissions is valid for one revision only.

pub(crate) mod closed;

use crate::request::{Body, Request, StateQuery, WatchOpen};
use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;
use alloc::vec::Vec;
use any_model::ServiceKind;
use any_model::purpose::RequestPurpose;
use base::KeyspaceId;
use base::checksum::hash64;
use bytes::Bytes;
use metadata::users::{Access as Allowed, Caller, ROOT, Scope, User, Users, UsersQuery};
use model::contract::{Command as _, Filter, Operation};
use model::digest::digest;
use model::session::has_mark;
use model::{Access, Forbidden, KeyRange, Need, RequestError};

/// The capacity of the permission cache.
const CACHE_MAX: usize = 1024;

/// The result of a successful check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Granted {
    /// The auth revision of the check.
    pub(crate) revision: u64,
    /// Remaining checks, which depend on the keys of these sessions.
    pub(crate) sessions: Vec<(i64, Access)>,
    /// [`Request::write_rights`].
    pub(crate) write_rights: Option<u64>,
}

impl Granted {
    /// In a keyspace with several shards, drops the checks for renewing a session and for attaching keys to it, if it was begun
    /// with the caller's present rights. Those checks would need all shards, and the request itself needs one or two.
    pub(crate) fn skip_own_sessions(&mut self, body: &Body) {
        let Some(rights) = self.write_rights.filter(|_| !body.ends_session()) else { return };
        self.sessions.retain(|(id, access)| access.read || !has_mark(*id, rights));
    }
}

/// The permitted key ranges in one keyspace.
#[derive(Debug, Default)]
struct PermittedSpans {
    /// Sorted; neither overlapping nor adjacent.
    all: Vec<(Bytes, SpanEnd)>,
    /// The last span used. Most callers need the same one again.
    last: usize,
}

/// Where a span of keys ends: before a key, or never.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum SpanEnd {
    Before(Bytes),
    Never,
}

/// A user's effective permissions in one keyspace.
#[derive(Debug, Default)]
struct UserRights {
    /// Tokens that were made earlier are void.
    since: u64,
    /// Everything is allowed.
    is_root: bool,
    read: PermittedSpans,
    write: PermittedSpans,
    /// The fingerprint of `write`.
    write_fingerprint: u64,
}

/// A cache of effective permissions, computed from roles on first use.
#[derive(Debug, Default)]
pub(crate) struct Rights {
    /// The auth revision for which the cache is valid.
    revision: u64,
    cache: BTreeMap<(Bytes, KeyspaceId), UserRights>,
}

/// A caller, resolved to its permissions.
enum Principal<'a> {
    /// Everything is allowed.
    Root,
    /// The caller is not authenticated.
    Nobody,
    /// The data model decides which keys it may use.
    Token,
    User(&'a mut UserRights),
}

impl Rights {
    /// Whether a request may be served, or why not.
    pub(crate) fn of_request(
        &mut self,
        users: &Users,
        request: &Request,
    ) -> Result<Granted, RequestError> {
        let Request { caller, keyspace, body, .. } = request;
        refuse_foreign_token(caller, request.service())?;
        self.check(users, caller, *keyspace, |need| match body {
            Body::Write(command) => {
                // Even a write without keys takes a log entry and a sequence number.
                if !command.precedes_login() {
                    need(Need::User);
                }
                command.each_need(need);
            }
            Body::Fence(_) | Body::Rebuild(_) | Body::Poll(_) | Body::Watches { .. } => {
                need(Need::Node)
            }
            Body::Read(query) => each_need_of_read(users, caller, query, need),
            Body::Status | Body::KeyspaceStatus | Body::Shards { .. } | Body::Load => {
                need(Need::User)
            }
            Body::ChangeMembers(_)
            | Body::ChangeKeyspaces(_)
            | Body::ChangeUsers(_)
            | Body::Upload(..)
            | Body::Defragment
            | Body::AllowLocks(_)
            | Body::MoveLeader(_) => need(Need::Root),
        })
    }

    /// Checks whether a watch may be opened or continue.
    pub(crate) fn of_watch(
        &mut self,
        users: &Users,
        open: &WatchOpen,
    ) -> Result<Granted, RequestError> {
        refuse_foreign_token(&open.caller, Some(open.filter.service()))?;
        let granted = self.check(users, &open.caller, open.keyspace, |need| {
            need(Need::User);
            open.filter.each_need(need);
        })?;
        // The keys of a session change while a watch is open, so it cannot be checked against them.
        if granted.sessions.is_empty() { Ok(granted) } else { Err(Forbidden::Denied.into()) }
    }

    /// Checks one permission that does not depend on the keys of a session.
    pub(crate) fn of_need(
        &mut self,
        users: &Users,
        caller: &Caller,
        keyspace: KeyspaceId,
        need: Need,
    ) -> Result<(), RequestError> {
        let granted = self.check(users, caller, keyspace, |check| check(need))?;
        if granted.sessions.is_empty() { Ok(()) } else { Err(Forbidden::Denied.into()) }
    }

    fn check(
        &mut self,
        users: &Users,
        caller: &Caller,
        keyspace: KeyspaceId,
        each: impl FnOnce(&mut dyn FnMut(Need)),
    ) -> Result<Granted, RequestError> {
        let mut who =
            if users.enabled() { self.who(users, caller, keyspace)? } else { Principal::Root };
        let write_rights =
            if let Principal::User(it) = &who { Some(it.write_fingerprint) } else { None };
        let mut granted =
            Granted { revision: users.revision(), sessions: Vec::new(), write_rights };
        let mut refused = None;
        each(&mut |need| {
            let allowed = match (need, &mut who) {
                (Need::Node, _) => false,
                (_, Principal::Root) => true,
                (_, Principal::Nobody) | (Need::Root, _) => false,
                (Need::User, _) | (Need::Keys(..), Principal::Token) => true,
                (Need::Keys(range, access), Principal::User(rights)) => {
                    rights.allows(&range, access)
                }
                // No key of the session can refuse this user, so no shard is asked for them.
                (Need::Session(_, Access::WRITE), Principal::User(rights))
                    if rights.write.is_everything() =>
                {
                    true
                }
                (Need::Session(id, access), _) => {
                    granted.sessions.push((id, access));
                    true
                }
            };
            if !allowed {
                let nobody = matches!(who, Principal::Nobody);
                let why = if nobody { Forbidden::Unauthenticated } else { Forbidden::Denied };
                refused = Some(why.into());
            }
        });
        refused.map_or(Ok(granted), Err)
    }

    /// Whether a user may do this with all of these keys.
    pub(crate) fn allow_keys(
        &mut self,
        users: &Users,
        caller: &Caller,
        keyspace: KeyspaceId,
        keys: &[Bytes],
        access: Access,
    ) -> bool {
        let all = |need: &mut dyn FnMut(Need)| {
            keys.iter()
                .for_each(|key| need(Need::Keys(Cow::Owned(KeyRange::One(key.clone())), access)));
        };
        self.check(users, caller, keyspace, all).is_ok()
    }

    fn who(
        &mut self,
        users: &Users,
        caller: &Caller,
        keyspace: KeyspaceId,
    ) -> Result<Principal<'_>, RequestError> {
        let (name, since) = match caller {
            Caller::User { name, since } => (name, since),
            Caller::Administrator => return Ok(Principal::Root),
            Caller::Token { .. } => return Ok(Principal::Token),
            Caller::Anonymous | Caller::Node => return Ok(Principal::Nobody),
        };
        if self.revision != users.revision() || self.cache.len() >= CACHE_MAX {
            self.revision = users.revision();
            self.cache.clear();
        }
        let rights = match self.cache.entry((name.clone(), keyspace)) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => match users.users.get(name) {
                Some(user) => entry.insert(UserRights::of(users, user, keyspace)),
                // A certificate may name an unknown user. A token was issued to a user that existed.
                None if *since == u64::MAX => return Err(Forbidden::Denied.into()),
                None => return Err(Forbidden::TokenInvalid.into()),
            },
        };
        match rights {
            _ if rights.since > *since => Err(RequestError::Forbidden(Forbidden::TokenInvalid)),
            _ if rights.is_root => Ok(Principal::Root),
            _ => Ok(Principal::User(rights)),
        }
    }
}

/// A token is good only for a data model that checks it.
fn refuse_foreign_token(caller: &Caller, service: Option<ServiceKind>) -> Result<(), Forbidden> {
    let is_foreign =
        matches!(caller, Caller::Token { .. }) && !service.is_some_and(ServiceKind::has_tokens);
    if is_foreign { Err(Forbidden::Denied) } else { Ok(()) }
}

/// Checks the caller of a change of the metadata when it is applied. All replicas must decide alike.
pub(crate) fn check_change(users: &Users, caller: &Caller) -> Result<(), RequestError> {
    closed::check_again(users, caller, RequestPurpose::Administration)?;
    check_again(users, caller, |need| need(Need::Root))
}

/// Checks the caller of a read of the metadata against the state that answers it.
pub(crate) fn check_read(
    users: &Users,
    caller: &Caller,
    query: &StateQuery,
) -> Result<(), RequestError> {
    closed::check_again(users, caller, closed::purpose_of_read(query))?;
    check_again(users, caller, |need| each_need_of_read(users, caller, query, need))
}

fn check_again(
    users: &Users,
    caller: &Caller,
    each: impl FnOnce(&mut dyn FnMut(Need)),
) -> Result<(), RequestError> {
    if *caller == Caller::Node {
        return Ok(());
    }
    Rights::default().check(users, caller, KeyspaceId::DEFAULT, each).map(drop)
}

fn each_need_of_read(
    users: &Users,
    caller: &Caller,
    query: &StateQuery,
    need: &mut dyn FnMut(Need),
) {
    match query {
        StateQuery::Service(query) => {
            // Even a query without keys reveals the revision, and whether the keyspace exists.
            need(Need::User);
            query.each_need(need);
        }
        StateQuery::Members
        | StateQuery::Keyspaces
        | StateQuery::Drained
        | StateQuery::Rebuild
        | StateQuery::Servers
        | StateQuery::Versions => need(Need::User),
        StateQuery::Users(query) => need(of_query(users, caller, query)),
        StateQuery::Snapshot { .. } => need(Need::Root),
        StateQuery::Export(_) | StateQuery::Acls => need(Need::Node),
    }
}

/// The permission that a query needs. Any user may query itself and its own roles.
fn of_query(users: &Users, caller: &Caller, query: &UsersQuery) -> Need<'static> {
    use UsersQuery::{Login, Right, Role, User};
    let of_itself = match (caller, query) {
        (Caller::User { name, .. }, User(asked)) => name == asked,
        (Caller::User { name, .. }, Role(role, _)) => {
            users.users.get(name).is_some_and(|user| user.roles.contains(role))
        }
        _ => false,
    };
    match query {
        Right(need) => need.clone(),
        Login(_) => Need::Node,
        _ if of_itself => Need::User,
        _ => Need::Root,
    }
}

impl UserRights {
    fn of(users: &Users, user: &User, keyspace: KeyspaceId) -> Self {
        let roles = user.roles.iter().filter_map(|role| users.roles.get(role)).flatten();
        let there = roles.filter(|(scope, _)| scope.keyspace == keyspace);
        let all: Vec<(&Scope, Allowed)> = there.map(|(scope, access)| (scope, *access)).collect();
        let spans = |without: Allowed| {
            let allowed = all.iter().filter(|(_, access)| *access != without);
            PermittedSpans::merged(allowed.map(|(scope, _)| span_of(scope)).collect())
        };
        let write = spans(Allowed::Read);
        Self {
            since: user.since,
            is_root: user.roles.contains(ROOT),
            read: spans(Allowed::Write),
            write_fingerprint: write.fingerprint(),
            write,
        }
    }

    fn allows(&mut self, range: &KeyRange, access: Access) -> bool {
        (!access.read || self.read.covers(range)) && (!access.write || self.write.covers(range))
    }
}

fn span_of(scope: &Scope) -> (Bytes, SpanEnd) {
    let end = match &*scope.range_end {
        [] => SpanEnd::Before(successor(&scope.key)),
        [0] => SpanEnd::Never,
        _ => SpanEnd::Before(scope.range_end.clone()),
    };
    (scope.key.clone(), end)
}

/// The smallest key greater than `key`.
fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

impl PermittedSpans {
    fn merged(mut spans: Vec<(Bytes, SpanEnd)>) -> Self {
        spans.sort_unstable();
        let mut merged: Vec<(Bytes, SpanEnd)> = Vec::new();
        for (start, end) in spans {
            match merged.last_mut() {
                Some((_, last)) if last.reaches(&start) => *last = end.max(last.clone()),
                _ => merged.push((start, end)),
            }
        }
        Self { all: merged, last: 0 }
    }

    /// It depends only on the permitted keys, and not on the roles that permit them.
    fn fingerprint(&self) -> u64 {
        self.all.iter().fold(0, |sum, (start, end)| match end {
            SpanEnd::Before(end) => digest(&[sum, hash64(start), hash64(end)]),
            SpanEnd::Never => digest(&[sum, hash64(start)]),
        })
    }

    /// Whether it has every key. No key is empty.
    fn is_everything(&self) -> bool {
        matches!(&self.all[..], [(start, SpanEnd::Never)] if matches!(start[..], [] | [0]))
    }

    /// Whether one span covers the range. Spans are merged, so no range needs several.
    fn covers(&mut self, range: &KeyRange) -> bool {
        let holds = |span: &(Bytes, SpanEnd)| span.0 <= *range.start() && span.1.is_behind(range);
        if self.all.get(self.last).is_some_and(holds) {
            return true;
        }
        let after = self.all.partition_point(|(first, _)| first <= range.start());
        self.last = after.saturating_sub(1);
        self.all.get(self.last).is_some_and(holds)
    }
}

impl SpanEnd {
    /// Whether a range ends here or before, and begins before.
    fn is_behind(&self, range: &KeyRange) -> bool {
        match (self, range) {
            (Self::Never, _) => true,
            (_, KeyRange::From(_)) => false,
            (Self::Before(end), KeyRange::One(key)) => key < end,
            // An empty range is checked like its start key.
            (Self::Before(end), KeyRange::Span { start, end: last }) => last <= end && start < end,
        }
    }

    /// Whether a span that ends here touches one that begins there.
    fn reaches(&self, start: &Bytes) -> bool {
        match self {
            Self::Before(end) => start <= end,
            Self::Never => true,
        }
    }
}

#[cfg(test)]
mod tests;
