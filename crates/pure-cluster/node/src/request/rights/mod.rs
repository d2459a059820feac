//! Checks requests and watches against the caller's permissions.
//!
//! A permission can be revoked between the time a request is checked and the time it executes. To
//! close this gap, a successful check returns the *auth revision* that it was based on, which is
//! the version of the users and roles. A shard compares that revision with its *fence*, the minimum
//! auth revision that it still accepts. The metadata group stores the users itself, so it simply
//! rechecks the caller when it applies a change or serves a read.
//!
//! Effective permissions are cached, and the cache is cleared whenever the auth revision changes.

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
use metadata::users::grants::Grant;
use metadata::users::{Access as Allowed, Caller, ROOT, Scope, User, Users, UsersQuery};
use model::contract::{Command as _, Filter, Operation};
use model::digest::digest;
use model::session::has_mark;
use model::{Access, Forbidden, KeyRange, Need, RequestError};

/// The capacity of the permission cache.
const CACHE_MAX: usize = 1024;

/// The number of grants after which a user's sessions are no longer recognized as its own.
const EARLIER_RIGHTS_MAX: usize = 16;

/// The result of a successful check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Granted {
    /// The auth revision that the check was based on.
    pub(crate) revision: u64,
    /// The sessions whose keys still have to be checked, and the access required for each.
    pub(crate) sessions: Vec<(i64, Access)>,
    /// See [`Request::write_rights`].
    pub(crate) write_rights: Option<u64>,
}

impl Granted {
    /// Skips the checks for renewing a session or attaching keys to it, if the session was created
    /// with the caller's current permissions. This is used in sharded keyspaces, where those checks
    /// would involve every shard even though the request itself touches only one or two.
    ///
    /// `earlier` has the fingerprints of further permissions to accept, each of which must be a
    /// subset of the current ones.
    pub(crate) fn skip_own_sessions(&mut self, body: &Body, earlier: &[u64]) {
        let Some(rights) = self.write_rights.filter(|_| !body.ends_session()) else { return };
        let is_own = |id| earlier.iter().chain([&rights]).any(|it| has_mark(id, *it));
        self.sessions.retain(|(id, access)| access.read || !is_own(*id));
    }
}

/// The permitted key ranges in one keyspace.
#[derive(Debug, Default)]
struct PermittedSpans {
    /// The spans in sorted order. No two spans overlap or touch.
    all: Vec<(Bytes, SpanEnd)>,
    /// The index of the most recently used span. Most callers hit the same span repeatedly.
    last: usize,
}

/// The exclusive upper bound of a key span, which may be unbounded.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum SpanEnd {
    Before(Bytes),
    Unbounded,
}

/// A user's effective permissions in one keyspace.
#[derive(Debug, Default)]
struct UserRights {
    /// Tokens issued before this auth revision are invalid.
    since: u64,
    /// Whether the user has the root role, which allows everything.
    is_root: bool,
    read: PermittedSpans,
    write: PermittedSpans,
    /// The fingerprint of `write`.
    write_fingerprint: u64,
    /// See [`Rights::earlier_write_rights`]. Computed on first use.
    earlier_fingerprints: Option<Vec<u64>>,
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
    /// The caller may do anything.
    Root,
    /// The caller is not authenticated.
    Unauthenticated,
    /// The caller presented a token, and the data model decides which keys it may access.
    Token,
    User(&'a mut UserRights),
}

impl Rights {
    /// Checks whether the caller is allowed to make a request.
    pub(crate) fn of_request(
        &mut self,
        users: &Users,
        request: &Request,
    ) -> Result<Granted, RequestError> {
        let Request { caller, keyspace, body, .. } = request;
        reject_foreign_token(caller, request.service())?;
        self.check(users, caller, *keyspace, |need| match body {
            Body::Write(command) => {
                // Even a write that touches no keys consumes a log entry and a sequence number.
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

    /// Checks whether a watch may be opened or stay open.
    pub(crate) fn of_watch(
        &mut self,
        users: &Users,
        open: &WatchOpen,
    ) -> Result<Granted, RequestError> {
        reject_foreign_token(&open.caller, Some(open.filter.service()))?;
        let granted = self.check(users, &open.caller, open.keyspace, |need| {
            need(Need::User);
            open.filter.each_need(need);
        })?;
        // A session's keys can change while a watch is open, so a watch cannot be authorized
        // against them.
        if granted.sessions.is_empty() { Ok(granted) } else { Err(Forbidden::Denied.into()) }
    }

    /// Checks a single permission that does not depend on a session's keys.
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
        let mut rejected = None;
        each(&mut |need| {
            let allowed = match (need, &mut who) {
                (Need::Node, _) => false,
                (_, Principal::Root) => true,
                (_, Principal::Unauthenticated) | (Need::Root, _) => false,
                (Need::User, _) | (Need::Keys(..), Principal::Token) => true,
                (Need::Keys(range, access), Principal::User(rights)) => {
                    rights.allows(&range, access)
                }
                // This user may write every key, so there is no need to fetch the session's keys.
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
                let nobody = matches!(who, Principal::Unauthenticated);
                let why = if nobody { Forbidden::Unauthenticated } else { Forbidden::Denied };
                rejected = Some(why.into());
            }
        });
        rejected.map_or(Ok(granted), Err)
    }

    /// Returns the fingerprints that a user's write permissions had before its latest grants.
    pub(crate) fn earlier_write_rights(&mut self, users: &Users, request: &Request) -> &[u64] {
        let Request { caller, keyspace, .. } = request;
        match (caller, self.who(users, caller, *keyspace)) {
            (Caller::User { name, .. }, Ok(Principal::User(rights))) => rights
                .earlier_fingerprints
                .get_or_insert_with(|| earlier_fingerprints(users, name, *keyspace)),
            _ => &[],
        }
    }

    /// Limits the indirect effects of a user's request to the keys that the user may write.
    pub(crate) fn confine(&mut self, users: &Users, request: &mut Request) {
        let Request { caller, keyspace, body, .. } = request;
        let mut writable = || match self.who(users, caller, *keyspace) {
            Ok(Principal::User(rights)) => rights.write.ranges(),
            _ => Vec::new(),
        };
        match body {
            Body::Write(command) => command.confine(&mut writable),
            Body::Read(StateQuery::Service(query)) => {
                model::contract::Query::confine(query, &mut writable);
            }
            _ => {}
        }
    }

    /// Returns true if the caller has the given access to all of `keys`.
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
            Caller::Anonymous | Caller::Node => return Ok(Principal::Unauthenticated),
        };
        if self.revision != users.revision() || self.cache.len() >= CACHE_MAX {
            self.revision = users.revision();
            self.cache.clear();
        }
        let rights = match self.cache.entry((name.clone(), keyspace)) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => match users.users.get(name) {
                Some(user) => entry.insert(UserRights::of(users, user, keyspace)),
                // A certificate can name a user that never existed, whereas a token means that the
                // user has since been deleted.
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

/// Rejects a token unless the target data model validates tokens itself.
fn reject_foreign_token(caller: &Caller, service: Option<ServiceKind>) -> Result<(), Forbidden> {
    let is_foreign =
        matches!(caller, Caller::Token { .. }) && !service.is_some_and(ServiceKind::has_tokens);
    if is_foreign { Err(Forbidden::Denied) } else { Ok(()) }
}

/// Checks the caller of a metadata change at apply time. The result must be the same on all
/// replicas.
pub(crate) fn check_change(users: &Users, caller: &Caller) -> Result<(), RequestError> {
    closed::check_again(users, caller, RequestPurpose::Administration)?;
    check_again(users, caller, |need| need(Need::Root))
}

/// Checks the caller of a metadata read against the same state that serves the read.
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

/// Returns the permission that a query requires. Every user may look up their own account and
/// roles.
fn of_query(users: &Users, caller: &Caller, query: &UsersQuery) -> Need<'static> {
    use UsersQuery::{Login, Password, Right, Role, User};
    let of_itself = match (caller, query) {
        (Caller::User { name, .. }, User(requested)) => name == requested,
        (Caller::User { name, .. }, Role(role, _)) => {
            users.users.get(name).is_some_and(|user| user.roles.contains(role))
        }
        _ => false,
    };
    match query {
        Right(need) => need.clone(),
        Login(_) | Password(_) => Need::Node,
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
            earlier_fingerprints: None,
            write,
        }
    }

    fn allows(&mut self, range: &KeyRange, access: Access) -> bool {
        (!access.read || self.read.covers(range)) && (!access.write || self.write.covers(range))
    }
}

/// Undoes a user's latest grants one by one, and returns the fingerprint of the write permissions
/// that remain after each.
fn earlier_fingerprints(users: &Users, name: &Bytes, keyspace: KeyspaceId) -> Vec<u64> {
    let positions = users.recent_grants.positions();
    let mut spans = Vec::new();
    for role in users.users.get(name).into_iter().flat_map(|it| &it.roles) {
        let of_role = positions.get(&Grant::of_role(name, role));
        for (scope, access) in users.roles.get(role).into_iter().flatten() {
            if scope.keyspace == keyspace && *access != Allowed::Read {
                let granted = of_role.max(positions.get(&scope.grant_to(role)));
                spans.push((granted, span_of(scope)));
            }
        }
    }
    spans.sort_unstable();
    let mut fingerprints = Vec::new();
    while let Some(&(Some(latest), _)) = spans.last()
        && fingerprints.len() < EARLIER_RIGHTS_MAX
    {
        spans.retain(|(granted, _)| *granted < Some(latest));
        let remaining = spans.iter().map(|(_, span)| span.clone()).collect();
        fingerprints.push(PermittedSpans::merged(remaining).fingerprint());
    }
    fingerprints
}

fn span_of(scope: &Scope) -> (Bytes, SpanEnd) {
    let end = match &*scope.range_end {
        [] => SpanEnd::Before(successor(&scope.key)),
        [0] => SpanEnd::Unbounded,
        _ => SpanEnd::Before(scope.range_end.clone()),
    };
    (scope.key.clone(), end)
}

/// Returns the smallest key that is greater than `key`.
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

    fn ranges(&self) -> Vec<KeyRange> {
        let range = |(start, end): (Bytes, SpanEnd)| match end {
            SpanEnd::Before(end) => KeyRange::Span { start, end },
            SpanEnd::Unbounded => KeyRange::From(start),
        };
        self.all.iter().cloned().map(range).collect()
    }

    /// Returns a hash of the permitted key ranges. It does not depend on which roles grant them.
    fn fingerprint(&self) -> u64 {
        self.all.iter().fold(0, |sum, (start, end)| match end {
            SpanEnd::Before(end) => digest(&[sum, hash64(start), hash64(end)]),
            SpanEnd::Unbounded => digest(&[sum, hash64(start)]),
        })
    }

    /// Returns true if the spans cover every key. Keys are never empty, so a span may also start at
    /// `\0`.
    fn is_everything(&self) -> bool {
        matches!(&self.all[..], [(start, SpanEnd::Unbounded)] if matches!(start[..], [] | [0]))
    }

    /// Returns true if the range is permitted. Adjacent spans are merged, so a permitted range
    /// always lies within a single span.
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
    /// Returns true if `range` lies entirely below this bound.
    fn is_behind(&self, range: &KeyRange) -> bool {
        match (self, range) {
            (Self::Unbounded, _) => true,
            (_, KeyRange::From(_)) => false,
            (Self::Before(end), KeyRange::One(key)) => key < end,
            // An empty range is checked like its start key.
            (Self::Before(end), KeyRange::Span { start, end: last }) => last <= end && start < end,
        }
    }

    /// Returns true if a span with this upper bound overlaps or touches a span that begins at
    /// `start`.
    fn reaches(&self, start: &Bytes) -> bool {
        match self {
            Self::Before(end) => start <= end,
            Self::Unbounded => true,
        }
    }
}

#[cfg(test)]
mod tests;
