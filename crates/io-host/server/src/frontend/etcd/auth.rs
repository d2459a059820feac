//! The Auth service: users, roles and login.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::users::{login, secret};
use api::etcd::error::Status;
use api::etcd::header::Header;
use base::KeyspaceId;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use metadata::users::{Access, Permission, Scope, UsersChange, UsersQuery, UsersResponse};
use node::event::{Body, Need, StateQuery};
use proto::authpb;
use proto::authpb::permission::Type;
use proto::etcdserverpb as wire;
use std::ops::RangeInclusive;

/// The accepted bcrypt costs for a client-supplied hash. Passwords are checked one at a time and
/// cost 14 takes a second, so a higher cost would stall all logins.
const HASH_COSTS: RangeInclusive<u32> = 4..=14;

/// Defines handlers that simply convert their request into a change and respond with a header.
macro_rules! changes {
    ($($function:ident($request:ident $fields:tt) -> $response:ident = $change:expr;)+) => {$(
        pub(crate) async fn $function(
            dispatcher: &Dispatcher,
            call: &Call,
            wire::$request $fields: wire::$request,
        ) -> Result<wire::$response, Status> {
            Ok(wire::$response { header: apply(dispatcher, call, $change).await? })
        }
    )+};
}

changes! {
    auth_enable(AuthEnableRequest {}) -> AuthEnableResponse =
        UsersChange::Enable { secret: secret()? };
    auth_disable(AuthDisableRequest {}) -> AuthDisableResponse = UsersChange::Disable;
    user_delete(AuthUserDeleteRequest { name }) -> AuthUserDeleteResponse =
        UsersChange::DeleteUser(name.into());
    user_grant_role(AuthUserGrantRoleRequest { user, role }) -> AuthUserGrantRoleResponse =
        UsersChange::GrantRole { user: user.into(), role: role.into() };
    user_revoke_role(AuthUserRevokeRoleRequest { name, role }) -> AuthUserRevokeRoleResponse =
        UsersChange::RevokeRole { user: name.into(), role: role.into() };
    role_add(AuthRoleAddRequest { name }) -> AuthRoleAddResponse = UsersChange::AddRole(name.into());
    role_delete(AuthRoleDeleteRequest { role }) -> AuthRoleDeleteResponse =
        UsersChange::DeleteRole(role.into());
}

pub(crate) async fn auth_status(
    dispatcher: &Dispatcher,
    _: &Call,
    _: wire::AuthStatusRequest,
) -> Result<wire::AuthStatusResponse, Status> {
    let (response, header) = crate::auth::users::status(dispatcher).await?;
    let UsersResponse::Status { enabled, revision: auth_revision } = response else {
        return Err(Status::WRONG_RESPONSE);
    };
    Ok(wire::AuthStatusResponse { header: Some(header.wire()), enabled, auth_revision })
}

pub(crate) async fn authenticate(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::AuthenticateRequest,
) -> Result<wire::AuthenticateResponse, Status> {
    let wire::AuthenticateRequest { name, password } = request;
    let token = login(dispatcher, call, &name, password).await?;
    let header = dispatcher.header();
    Ok(wire::AuthenticateResponse { header: Some(header.wire()), token })
}

pub(crate) async fn user_add(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::AuthUserAddRequest,
) -> Result<wire::AuthUserAddResponse, Status> {
    // Authorize first, because hashing is expensive.
    dispatcher.permit(call, Need::Root, "AddUser", &request.name).await?;
    let wire::AuthUserAddRequest { name, password, options, hashed_password } = request;
    let has_password = !options.is_some_and(|options| options.no_password);
    let password = match has_password && !name.is_empty() {
        true => Some(new_hash(dispatcher, password, &hashed_password).await?),
        false => None,
    };
    let change = UsersChange::AddUser { name: name.into(), password };
    Ok(wire::AuthUserAddResponse { header: apply(dispatcher, call, change).await? })
}

pub(crate) async fn user_get(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::AuthUserGetRequest,
) -> Result<wire::AuthUserGetResponse, Status> {
    let name = request.name.into();
    let (roles, header) = names(dispatcher, call, UsersQuery::User(name)).await?;
    Ok(wire::AuthUserGetResponse { header: Some(header.wire()), roles })
}

pub(crate) async fn user_list(
    dispatcher: &Dispatcher,
    call: &Call,
    _: wire::AuthUserListRequest,
) -> Result<wire::AuthUserListResponse, Status> {
    let (users, header) = names(dispatcher, call, UsersQuery::Users).await?;
    Ok(wire::AuthUserListResponse { header: Some(header.wire()), users })
}

pub(crate) async fn user_change_password(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::AuthUserChangePasswordRequest,
) -> Result<wire::AuthUserChangePasswordResponse, Status> {
    dispatcher.permit(call, Need::Root, "ChangePassword", &request.name).await?;
    let wire::AuthUserChangePasswordRequest { name, password, hashed_password } = request;
    // A new hash of the same password would have another salt, and would invalidate the user's tokens.
    let current = crate::auth::users::password_of(dispatcher, name.as_bytes(), true).await;
    let logins = &dispatcher.gate.logins;
    let password = match current.and_then(|(hash, _)| hash).filter(|_| !password.is_empty()) {
        Some(hash) if logins.is_password(password.clone(), hash.clone()).await => hash,
        _ => new_hash(dispatcher, password, &hashed_password).await?,
    };
    let change = UsersChange::ChangePassword { name: name.into(), password };
    Ok(wire::AuthUserChangePasswordResponse { header: apply(dispatcher, call, change).await? })
}

pub(crate) async fn role_get(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::AuthRoleGetRequest,
) -> Result<wire::AuthRoleGetResponse, Status> {
    let query = StateQuery::Users(UsersQuery::Role(request.role.into(), call.keyspace));
    let (UsersResponse::Permissions(all), header) = dispatcher.users(call.read(query)).await?
    else {
        return Err(Status::WRONG_RESPONSE);
    };
    let perm = all.into_iter().map(to_wire).collect();
    Ok(wire::AuthRoleGetResponse { header: Some(header.wire()), perm })
}

pub(crate) async fn role_list(
    dispatcher: &Dispatcher,
    call: &Call,
    _: wire::AuthRoleListRequest,
) -> Result<wire::AuthRoleListResponse, Status> {
    let (roles, header) = names(dispatcher, call, UsersQuery::Roles).await?;
    Ok(wire::AuthRoleListResponse { header: Some(header.wire()), roles })
}

pub(crate) async fn role_grant_permission(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::AuthRoleGrantPermissionRequest,
) -> Result<wire::AuthRoleGrantPermissionResponse, Status> {
    let wire::AuthRoleGrantPermissionRequest { name, perm } = request;
    let permission = perm.ok_or(Status::PERMISSION_NOT_GIVEN)?;
    let permission = from_wire(call.keyspace, permission);
    let permission = permission.ok_or(Status::INVALID_AUTH_MANAGEMENT)?;
    let change = UsersChange::GrantPermission { role: name.into(), permission };
    Ok(wire::AuthRoleGrantPermissionResponse { header: apply(dispatcher, call, change).await? })
}

pub(crate) async fn role_revoke_permission(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::AuthRoleRevokePermissionRequest,
) -> Result<wire::AuthRoleRevokePermissionResponse, Status> {
    let wire::AuthRoleRevokePermissionRequest { role, key, range_end } = request;
    let scope = Scope { keyspace: call.keyspace, key, range_end };
    let change = UsersChange::RevokePermission { role: role.into(), scope };
    Ok(wire::AuthRoleRevokePermissionResponse { header: apply(dispatcher, call, change).await? })
}

/// Returns the password hash to store. If `password` is empty and `hashed` is set, uses `hashed`,
/// which is a Base64-encoded bcrypt hash.
async fn new_hash(
    dispatcher: &Dispatcher,
    password: String,
    hashed: &str,
) -> Result<Bytes, Status> {
    if !password.is_empty() || hashed.is_empty() {
        return dispatcher.gate.logins.hash(password).await;
    }
    let is_usable = |hash: &String| {
        hash.parse::<bcrypt::HashParts>().is_ok_and(|it| HASH_COSTS.contains(&it.get_cost()))
    };
    let hash = BASE64_STANDARD.decode(hashed).ok().and_then(|it| String::from_utf8(it).ok());
    let hash = hash.filter(is_usable).map(Bytes::from);
    hash.ok_or(Status::BAD_PASSWORD_HASH)
}

async fn apply(
    dispatcher: &Dispatcher,
    call: &Call,
    change: UsersChange,
) -> Result<Option<wire::ResponseHeader>, Status> {
    let request = call.request(Body::ChangeUsers(change));
    dispatcher.users(request).await.map(|(_, header)| Some(header.wire()))
}

async fn names(
    dispatcher: &Dispatcher,
    call: &Call,
    query: UsersQuery,
) -> Result<(Vec<String>, Header), Status> {
    match dispatcher.users(call.read(StateQuery::Users(query))).await? {
        (UsersResponse::Names(names), header) => {
            let text = |name: Bytes| String::from_utf8_lossy(&name).into_owned();
            Ok((names.into_iter().map(text).collect(), header))
        }
        _ => Err(Status::WRONG_RESPONSE),
    }
}

fn from_wire(keyspace: KeyspaceId, permission: authpb::Permission) -> Option<Permission> {
    let access = match permission.perm_type() {
        Type::Read if permission.perm_type != 0 => return None,
        Type::Read => Access::Read,
        Type::Write => Access::Write,
        Type::Readwrite => Access::ReadWrite,
    };
    let authpb::Permission { key, range_end, .. } = permission;
    Some(Permission { scope: Scope { keyspace, key, range_end }, access })
}

fn to_wire(Permission { scope, access }: Permission) -> authpb::Permission {
    let Scope { key, range_end, .. } = scope;
    authpb::Permission { perm_type: access as i32, key, range_end }
}
