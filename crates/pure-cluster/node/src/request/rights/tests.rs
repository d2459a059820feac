//! Tests that users, roles and permissions behave as they do in etcd.

use super::Rights;
use crate::request::response::RequestError;
use crate::request::{Body, Request, StateQuery};
use any_model::request::{Command, KeyRange};
use base::KeyspaceId;
use base::codec::{Codec, Reader};
use base::prng::Prng;
use bytes::Bytes;
use metadata::users::{
    Access, Caller, Permission, Scope, Users, UsersChange, UsersError, UsersQuery, UsersResponse,
};
use model::Forbidden;

const HERE: KeyspaceId = KeyspaceId::DEFAULT;

fn name(name: &'static str) -> Bytes {
    Bytes::from(name)
}

fn scope(key: &'static str, range_end: &'static str) -> Scope {
    Scope { keyspace: HERE, key: name(key), range_end: name(range_end) }
}

fn permit(role: &'static str, access: Access, scope: Scope) -> UsersChange {
    UsersChange::GrantPermission { role: name(role), permission: Permission { scope, access } }
}

fn add_user(user: &'static str) -> UsersChange {
    UsersChange::AddUser { name: name(user), password: Some(name("hash")) }
}

fn grant(user: &'static str, role: &'static str) -> UsersChange {
    UsersChange::GrantRole { user: name(user), role: name(role) }
}

/// Returns a state with authentication enabled and two users: `root`, and `ann`, who may read keys
/// `a` to `f` and write key `c`.
fn users() -> Users {
    let mut users = Users::default();
    for change in [
        add_user("root"),
        grant("root", "root"),
        add_user("ann"),
        UsersChange::AddRole(name("reader")),
        UsersChange::AddRole(name("writer")),
        permit("reader", Access::Read, scope("a", "c")),
        permit("reader", Access::Read, scope("c", "g")),
        permit("writer", Access::Write, scope("c", "")),
        grant("ann", "reader"),
        grant("ann", "writer"),
        UsersChange::Enable { secret: name("secret") },
    ] {
        assert_eq!(users.apply(change), Ok(()));
    }
    users
}

fn ann() -> Caller {
    Caller::User { name: name("ann"), since: 100 }
}

fn may(users: &Users, caller: &Caller, body: Body) -> Result<u64, RequestError> {
    let request = Request::new(caller.clone(), HERE, body);
    Rights::default().of_request(users, &request).map(|granted| granted.revision)
}

fn read(range: KeyRange) -> Body {
    let query = etcd::Query::Range(etcd::RangeQuery::of(range));
    Body::Read(query.into())
}

fn put(key: &'static str, want_previous: bool) -> Body {
    let put = etcd::Put { key: name(key), value: None, lease: None, want_previous };
    Body::Write(Command::Etcd(etcd::Command::Put(put)))
}

fn span(start: &'static str, end: &'static str) -> KeyRange {
    KeyRange::Span { start: name(start), end: name(end) }
}

#[test]
fn a_user_has_the_union_of_the_permissions_of_its_roles() {
    let users = users();
    let denied = Err(RequestError::Forbidden(Forbidden::Denied));
    let revision = Ok(users.revision());
    for (body, wanted) in [
        (read(span("a", "g")), revision),
        (read(span("a", "g\0")), denied),
        (read(KeyRange::One(name("f"))), revision),
        (read(KeyRange::One(name("g"))), denied),
        (read(KeyRange::From(name("a"))), denied),
        (put("c", false), revision),
        (put("c", true), revision),
        (put("d", false), denied),
        (Body::Status, revision),
        (Body::Read(StateQuery::Snapshot { partial: false }), denied),
        (Body::Read(StateQuery::Users(UsersQuery::User(name("ann")))), revision),
        (Body::Read(StateQuery::Users(UsersQuery::User(name("root")))), denied),
        (Body::Read(StateQuery::Users(UsersQuery::Role(name("reader"), HERE))), revision),
        (Body::Read(StateQuery::Users(UsersQuery::Login(name("ann")))), denied),
        (Body::ChangeUsers(UsersChange::Disable), denied),
    ] {
        assert_eq!(may(&users, &ann(), body.clone()), wanted, "{body:?}");
        let root = Caller::User { name: name("root"), since: u64::MAX };
        let login = matches!(body, Body::Read(StateQuery::Users(UsersQuery::Login(_))));
        assert_eq!(may(&users, &root, body.clone()), if login { denied } else { revision });
        assert_eq!(
            may(&users, &Caller::Anonymous, body),
            Err(RequestError::Forbidden(Forbidden::Unauthenticated))
        );
    }
    let elsewhere = Request::new(ann(), KeyspaceId(77), read(KeyRange::One(name("a"))));
    assert_eq!(
        Rights::default().of_request(&users, &elsewhere).err(),
        Some(RequestError::Forbidden(Forbidden::Denied))
    );
}

#[test]
fn deleting_a_keyspace_revokes_the_permissions_on_it() {
    let mut users = users();
    let get = |users: &Users| may(users, &ann(), read(KeyRange::One(name("a"))));
    assert!(get(&users).is_ok());
    let bytes = users.bytes;
    users.forget_keyspace(KeyspaceId(77));
    assert_eq!(users.bytes, bytes, "no role had permissions in that keyspace");
    users.forget_keyspace(HERE);
    assert_eq!(get(&users), Err(RequestError::Forbidden(Forbidden::Denied)));
    assert!(users.bytes < bytes && users.restricted() == users.revision());
}

#[test]
fn a_password_change_or_user_deletion_invalidates_tokens() {
    let mut users = users();
    let status = |users: &Users| match users.query(&UsersQuery::Status) {
        Ok(UsersResponse::Status { revision, .. }) => revision,
        other => panic!("{other:?}"),
    };
    let caller = Caller::User { name: name("ann"), since: status(&users) };
    let read = || read(KeyRange::One(name("a")));
    assert!(may(&users, &caller, read()).is_ok());
    users.apply(UsersChange::AddRole(name("other"))).unwrap();
    assert!(
        may(&users, &caller, read()).is_ok(),
        "an unrelated change must not invalidate the token"
    );
    let password = name("another hash");
    users.apply(UsersChange::ChangePassword { name: name("ann"), password }).unwrap();
    assert_eq!(may(&users, &caller, read()), Err(RequestError::Forbidden(Forbidden::TokenInvalid)));
    let caller = Caller::User { name: name("ann"), since: status(&users) };
    assert!(may(&users, &caller, read()).is_ok());
    users.apply(UsersChange::DeleteUser(name("ann"))).unwrap();
    assert_eq!(may(&users, &caller, read()), Err(RequestError::Forbidden(Forbidden::TokenInvalid)));
    users.apply(add_user("ann")).unwrap();
    assert_eq!(may(&users, &caller, read()), Err(RequestError::Forbidden(Forbidden::TokenInvalid)));
}

/// Checks each rule of the etcd Auth service.
#[test]
fn user_and_role_changes_follow_the_rules_of_etcd() {
    use UsersError as Why;
    let mut users = Users::default();
    let revoke = |user, role| UsersChange::RevokeRole { user: name(user), role: name(role) };
    let enable = || UsersChange::Enable { secret: name("secret") };
    let delete_role = |role| UsersChange::DeleteRole(name(role));
    let revoke_permission = |scope| UsersChange::RevokePermission { role: name("r"), scope };
    for (change, wanted, revision) in [
        (enable(), Err(Why::NoRoot), 1),
        (UsersChange::Disable, Ok(()), 1),
        (add_user(""), Err(Why::UserUnnamed), 1),
        (add_user("root"), Ok(()), 2),
        (add_user("root"), Err(Why::UserExists), 2),
        (enable(), Err(Why::RootWithoutRole), 2),
        (grant("ann", "r"), Err(Why::UserUnknown), 2),
        (grant("root", "r"), Err(Why::RoleUnknown), 2),
        (grant("root", "root"), Ok(()), 3),
        (grant("root", "root"), Ok(()), 3),
        (enable(), Ok(()), 3),
        (enable(), Ok(()), 3),
        (revoke("root", "root"), Err(Why::Invalid), 3),
        (revoke("root", "r"), Err(Why::RoleNotGranted), 3),
        (UsersChange::DeleteUser(name("root")), Err(Why::Invalid), 3),
        (delete_role("root"), Err(Why::Invalid), 3),
        (delete_role("r"), Err(Why::RoleUnknown), 3),
        (UsersChange::AddRole(name("")), Err(Why::RoleUnnamed), 3),
        (permit("r", Access::Read, scope("a", "")), Err(Why::RoleUnknown), 3),
        (UsersChange::AddRole(name("r")), Ok(()), 4),
        (UsersChange::AddRole(name("r")), Err(Why::RoleExists), 4),
        (permit("r", Access::Read, scope("", "")), Err(Why::Invalid), 4),
        (permit("r", Access::Read, scope("b", "a")), Err(Why::Invalid), 4),
        (permit("r", Access::Read, scope("b", "\0")), Ok(()), 5),
        (permit("r", Access::Read, scope("b", "\0")), Ok(()), 5),
        (permit("r", Access::Write, scope("b", "\0")), Ok(()), 6),
        (revoke_permission(scope("b", "c")), Err(Why::PermissionNotGranted), 6),
        (revoke_permission(scope("b", "\0")), Ok(()), 7),
        (grant("root", "r"), Ok(()), 8),
        (delete_role("r"), Ok(()), 9),
        (UsersChange::Disable, Ok(()), 10),
        (UsersChange::DeleteUser(name("root")), Ok(()), 11),
    ] {
        assert_eq!(users.apply(change.clone()), wanted, "{change:?}");
        let status = UsersResponse::Status { enabled: users.enabled(), revision };
        assert_eq!(users.query(&UsersQuery::Status), Ok(status), "after {change:?}");
    }
    assert_eq!(users.bytes, 0, "all storage should be freed");
}

#[test]
fn users_and_changes_round_trip_and_truncated_input_is_rejected() {
    let users = users();
    let mut bytes = Vec::new();
    users.put(&mut bytes);
    let bytes = Bytes::from(bytes);
    assert_eq!(Users::take(&mut Reader::new(bytes.clone())), Ok(users));
    for cut in 0..bytes.len() {
        assert!(Users::take(&mut Reader::new(bytes.slice(..cut))).is_err(), "cut at {cut}");
    }
    for change in [
        UsersChange::AddUser { name: name("a"), password: None },
        add_user("a"),
        UsersChange::Disable,
        permit("r", Access::ReadWrite, scope("a", "b")),
        UsersChange::RevokePermission { role: name("r"), scope: scope("a", "\0") },
    ] {
        let mut bytes = Vec::new();
        change.put(&mut bytes);
        let bytes = Bytes::from(bytes);
        assert_eq!(UsersChange::take(&mut Reader::new(bytes.clone())), Ok(change));
        for cut in 0..bytes.len() {
            assert!(UsersChange::take(&mut Reader::new(bytes.slice(..cut))).is_err());
        }
    }
}

#[test]
fn user_storage_is_bounded_and_freed_on_deletion() {
    let mut users = Users::default();
    let user = |at: usize| Bytes::from(format!("user-{at}"));
    let add = |at| UsersChange::AddUser { name: user(at), password: Some(vec![0; 60].into()) };
    let fit = (0..).find(|at| users.apply(add(*at)) == Err(UsersError::TooMany)).unwrap();
    assert!(fit > 12_000, "{fit}");
    (0..fit).for_each(|at| users.apply(UsersChange::DeleteUser(user(at))).unwrap());
    assert_eq!(users.bytes, 0);
}

/// Compares merged spans with a naive model that checks each key against each permission.
#[test]
fn merged_permissions_agree_with_a_key_by_key_check() {
    let mut prng = Prng::new(7);
    let key = |prng: &mut Prng| Bytes::from(vec![b'a' + prng.below(6) as u8]);
    for _ in 0..2_000 {
        let mut users = users();
        users.apply(UsersChange::AddRole(name("any"))).unwrap();
        users.apply(add_user("bob")).unwrap();
        users.apply(grant("bob", "any")).unwrap();
        let mut granted: Vec<Scope> = Vec::new();
        for _ in 0..prng.below(4) {
            let range_end = match prng.below(4) {
                0 => Bytes::new(),
                1 => Bytes::from_static(&[0]),
                _ => key(&mut prng),
            };
            let scope = Scope { keyspace: HERE, key: key(&mut prng), range_end };
            let permission = Permission { scope: scope.clone(), access: Access::Read };
            let change = UsersChange::GrantPermission { role: name("any"), permission };
            if users.apply(change).is_ok() {
                granted.push(scope);
            }
        }
        let range = KeyRange::Span { start: key(&mut prng), end: key(&mut prng) };
        let holds = |scope: &Scope, at: &[u8]| match &*scope.range_end {
            [] => *scope.key == *at,
            [0] => *scope.key <= *at,
            end => *scope.key <= *at && at < end,
        };
        // Also test keys just after each letter, which a permission for only that letter must not
        // cover.
        let all = (b'a'..=b'g').flat_map(|it| [vec![it], vec![it, 0], vec![it, 1]]);
        let wanted = match &range {
            KeyRange::Span { start, end } if start < end => all
                .filter(|at| start[..] <= at[..] && at[..] < end[..])
                .all(|at| granted.iter().any(|scope| holds(scope, &at))),
            range => granted.iter().any(|scope| holds(scope, range.start())),
        };
        let bob = Caller::User { name: name("bob"), since: 100 };
        assert_eq!(may(&users, &bob, read(range.clone())).is_ok(), wanted, "{range:?} {granted:?}");
    }
}
