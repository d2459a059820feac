//! The Auth service: users, roles and login.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::{mismatch, refusal};
use crate::auth::users::{login, secret};
use crate::frontend::grpc::call_of;
use api::etcd::error;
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
use tonic::{Request, Response, Status};

pub(crate) struct AuthService {
    pub(crate) dispatcher: Dispatcher,
}

/// The bcrypt costs of a hash that a client supplies. All logins wait for one check, and cost 14 takes a second.
const HASH_COSTS: RangeInclusive<u32> = 4..=14;

type Done<T> = Result<Response<T>, Status>;

/// Builds a response that has only a header.
macro_rules! done {
    ($name:ident, $header:expr) => {
        Ok(Response::new(wire::$name { header: Some($header.wire()) }))
    };
}

impl AuthService {
    pub(crate) async fn auth_enable(
        &self,
        request: Request<wire::AuthEnableRequest>,
    ) -> Done<wire::AuthEnableResponse> {
        let change = UsersChange::Enable { secret: secret().map_err(refusal)? };
        done!(AuthEnableResponse, self.change(&request, change).await?)
    }

    pub(crate) async fn auth_disable(
        &self,
        request: Request<wire::AuthDisableRequest>,
    ) -> Done<wire::AuthDisableResponse> {
        done!(AuthDisableResponse, self.change(&request, UsersChange::Disable).await?)
    }

    pub(crate) async fn auth_status(
        &self,
        _: Request<wire::AuthStatusRequest>,
    ) -> Done<wire::AuthStatusResponse> {
        let (response, header) = crate::auth::users::status(&self.dispatcher).await?;
        let UsersResponse::Status { enabled, revision: auth_revision } = response else {
            return Err(mismatch());
        };
        let header = Some(header.wire());
        Ok(Response::new(wire::AuthStatusResponse { header, enabled, auth_revision }))
    }

    pub(crate) async fn authenticate(
        &self,
        request: Request<wire::AuthenticateRequest>,
    ) -> Done<wire::AuthenticateResponse> {
        let call = call_of(&request)?;
        let wire::AuthenticateRequest { name, password } = request.into_inner();
        let token = login(&self.dispatcher, &call, &name, password).await?;
        let header = self.dispatcher.header();
        Ok(Response::new(wire::AuthenticateResponse { header: Some(header.wire()), token }))
    }

    pub(crate) async fn user_add(
        &self,
        request: Request<wire::AuthUserAddRequest>,
    ) -> Done<wire::AuthUserAddResponse> {
        // Authorize first, because hashing is expensive.
        self.dispatcher
            .permit(&call_of(&request)?, Need::Root, "AddUser", &request.get_ref().name)
            .await?;
        let wire::AuthUserAddRequest { name, password, options, hashed_password } =
            request.get_ref().clone();
        let has_password = !options.is_some_and(|options| options.no_password);
        let password = match has_password && !name.is_empty() {
            true => Some(self.new_hash(password, &hashed_password).await?),
            false => None,
        };
        let change = UsersChange::AddUser { name: name.into(), password };
        done!(AuthUserAddResponse, self.change(&request, change).await?)
    }

    pub(crate) async fn user_get(
        &self,
        request: Request<wire::AuthUserGetRequest>,
    ) -> Done<wire::AuthUserGetResponse> {
        let name = request.get_ref().name.clone().into();
        let (roles, header) = self.names(&request, UsersQuery::User(name)).await?;
        Ok(Response::new(wire::AuthUserGetResponse { header: Some(header.wire()), roles }))
    }

    pub(crate) async fn user_list(
        &self,
        request: Request<wire::AuthUserListRequest>,
    ) -> Done<wire::AuthUserListResponse> {
        let (users, header) = self.names(&request, UsersQuery::Users).await?;
        Ok(Response::new(wire::AuthUserListResponse { header: Some(header.wire()), users }))
    }

    pub(crate) async fn user_delete(
        &self,
        request: Request<wire::AuthUserDeleteRequest>,
    ) -> Done<wire::AuthUserDeleteResponse> {
        let change = UsersChange::DeleteUser(request.get_ref().name.clone().into());
        done!(AuthUserDeleteResponse, self.change(&request, change).await?)
    }

    pub(crate) async fn user_change_password(
        &self,
        request: Request<wire::AuthUserChangePasswordRequest>,
    ) -> Done<wire::AuthUserChangePasswordResponse> {
        self.dispatcher
            .permit(&call_of(&request)?, Need::Root, "ChangePassword", &request.get_ref().name)
            .await?;
        let wire::AuthUserChangePasswordRequest { name, password, hashed_password } =
            request.get_ref().clone();
        let password = self.new_hash(password, &hashed_password).await?;
        let change = UsersChange::ChangePassword { name: name.into(), password };
        done!(AuthUserChangePasswordResponse, self.change(&request, change).await?)
    }

    pub(crate) async fn user_grant_role(
        &self,
        request: Request<wire::AuthUserGrantRoleRequest>,
    ) -> Done<wire::AuthUserGrantRoleResponse> {
        let wire::AuthUserGrantRoleRequest { user, role } = request.get_ref().clone();
        let change = UsersChange::GrantRole { user: user.into(), role: role.into() };
        done!(AuthUserGrantRoleResponse, self.change(&request, change).await?)
    }

    pub(crate) async fn user_revoke_role(
        &self,
        request: Request<wire::AuthUserRevokeRoleRequest>,
    ) -> Done<wire::AuthUserRevokeRoleResponse> {
        let wire::AuthUserRevokeRoleRequest { name, role } = request.get_ref().clone();
        let change = UsersChange::RevokeRole { user: name.into(), role: role.into() };
        done!(AuthUserRevokeRoleResponse, self.change(&request, change).await?)
    }

    pub(crate) async fn role_add(
        &self,
        request: Request<wire::AuthRoleAddRequest>,
    ) -> Done<wire::AuthRoleAddResponse> {
        let change = UsersChange::AddRole(request.get_ref().name.clone().into());
        done!(AuthRoleAddResponse, self.change(&request, change).await?)
    }

    pub(crate) async fn role_get(
        &self,
        request: Request<wire::AuthRoleGetRequest>,
    ) -> Done<wire::AuthRoleGetResponse> {
        let call = call_of(&request)?;
        let query = UsersQuery::Role(request.get_ref().role.clone().into(), call.keyspace);
        let (UsersResponse::Permissions(all), header) = self.ask(&call, query).await? else {
            return Err(mismatch());
        };
        let perm = all.into_iter().map(to_wire).collect();
        Ok(Response::new(wire::AuthRoleGetResponse { header: Some(header.wire()), perm }))
    }

    pub(crate) async fn role_list(
        &self,
        request: Request<wire::AuthRoleListRequest>,
    ) -> Done<wire::AuthRoleListResponse> {
        let (roles, header) = self.names(&request, UsersQuery::Roles).await?;
        Ok(Response::new(wire::AuthRoleListResponse { header: Some(header.wire()), roles }))
    }

    pub(crate) async fn role_delete(
        &self,
        request: Request<wire::AuthRoleDeleteRequest>,
    ) -> Done<wire::AuthRoleDeleteResponse> {
        let change = UsersChange::DeleteRole(request.get_ref().role.clone().into());
        done!(AuthRoleDeleteResponse, self.change(&request, change).await?)
    }

    pub(crate) async fn role_grant_permission(
        &self,
        request: Request<wire::AuthRoleGrantPermissionRequest>,
    ) -> Done<wire::AuthRoleGrantPermissionResponse> {
        let wire::AuthRoleGrantPermissionRequest { name, perm } = request.get_ref().clone();
        let permission = perm.ok_or_else(|| refusal(error::Status::PERMISSION_NOT_GIVEN))?;
        let permission = from_wire(call_of(&request)?.keyspace, permission);
        let permission =
            permission.ok_or_else(|| refusal(error::Status::INVALID_AUTH_MANAGEMENT))?;
        let change = UsersChange::GrantPermission { role: name.into(), permission };
        done!(AuthRoleGrantPermissionResponse, self.change(&request, change).await?)
    }

    pub(crate) async fn role_revoke_permission(
        &self,
        request: Request<wire::AuthRoleRevokePermissionRequest>,
    ) -> Done<wire::AuthRoleRevokePermissionResponse> {
        let wire::AuthRoleRevokePermissionRequest { role, key, range_end } =
            request.get_ref().clone();
        let keyspace = call_of(&request)?.keyspace;
        let scope = Scope { keyspace, key, range_end };
        let change = UsersChange::RevokePermission { role: role.into(), scope };
        done!(AuthRoleRevokePermissionResponse, self.change(&request, change).await?)
    }

    /// The hash to store: that of `password`, or without one the bcrypt hash that `hashed` holds in base 64.
    async fn new_hash(&self, password: String, hashed: &str) -> Result<Bytes, Status> {
        if !password.is_empty() || hashed.is_empty() {
            return self.dispatcher.gate.logins().hash(password).await.map_err(refusal);
        }
        let is_usable = |hash: &String| {
            hash.parse::<bcrypt::HashParts>().is_ok_and(|it| HASH_COSTS.contains(&it.get_cost()))
        };
        let hash = BASE64_STANDARD.decode(hashed).ok().and_then(|it| String::from_utf8(it).ok());
        let hash = hash.filter(is_usable).map(Bytes::from);
        hash.ok_or_else(|| refusal(error::Status::BAD_PASSWORD_HASH))
    }

    async fn change<T>(&self, request: &Request<T>, change: UsersChange) -> Result<Header, Status> {
        let request = call_of(request)?.request(Body::ChangeUsers(change));
        self.dispatcher.users(request).await.map(|(_, header)| header)
    }

    async fn names<T>(
        &self,
        request: &Request<T>,
        query: UsersQuery,
    ) -> Result<(Vec<String>, Header), Status> {
        match self.ask(&call_of(request)?, query).await? {
            (UsersResponse::Names(names), header) => {
                let text = |name: Bytes| String::from_utf8_lossy(&name).into_owned();
                Ok((names.into_iter().map(text).collect(), header))
            }
            _ => Err(mismatch()),
        }
    }

    async fn ask(&self, call: &Call, query: UsersQuery) -> Result<(UsersResponse, Header), Status> {
        self.dispatcher.users(call.read(StateQuery::Users(query))).await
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
