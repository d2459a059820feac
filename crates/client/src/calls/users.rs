//! Calls of the Auth service: users, roles and permissions.

use crate::client::Client;
use crate::error::Error;
use proto::client::AuthClient;
use proto::etcdserverpb as wire;
use tonic::Response;

impl Client {
    /// Logs in, and returns the token for calls over HTTP; `None` without a user or without authentication.
    #[doc(hidden)]
    pub async fn auth_token(&self) -> Result<Option<String>, Error> {
        // Every attempt begins with the login.
        self.read(|_| async { Ok(Response::new(())) }).await?;
        Ok(self.context.metadata.token().and_then(|it| Some(it.to_str().ok()?.to_owned())))
    }
}

/// Defines unary calls of the Auth service.
macro_rules! calls {
    ($($(#[$doc:meta])* $how:ident $name:ident($request:ident) -> $response:ident;)+) => {
        impl Client {
            $($(#[$doc])* pub async fn $name(&self, request: wire::$request) -> Result<wire::$response, Error> {
                self.$how(rpc!(AuthClient::$name(request.clone())))
                .await
            })+
        }
    };
}

calls! {
    /// Enables authentication.
    write auth_enable(AuthEnableRequest) -> AuthEnableResponse;
    /// Disables authentication.
    write auth_disable(AuthDisableRequest) -> AuthDisableResponse;
    /// Whether authentication is enabled.
    read auth_status(AuthStatusRequest) -> AuthStatusResponse;
    /// Adds a user.
    write user_add(AuthUserAddRequest) -> AuthUserAddResponse;
    /// The roles of a user.
    read user_get(AuthUserGetRequest) -> AuthUserGetResponse;
    /// All users.
    read user_list(AuthUserListRequest) -> AuthUserListResponse;
    /// Deletes a user.
    write user_delete(AuthUserDeleteRequest) -> AuthUserDeleteResponse;
    /// Changes a user's password.
    write user_change_password(AuthUserChangePasswordRequest) -> AuthUserChangePasswordResponse;
    /// Grants a role to a user.
    write user_grant_role(AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse;
    /// Revokes a role from a user. The revocation is in effect everywhere when this returns.
    write user_revoke_role(AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse;
    /// Adds a role.
    write role_add(AuthRoleAddRequest) -> AuthRoleAddResponse;
    /// What a role permits in this keyspace.
    read role_get(AuthRoleGetRequest) -> AuthRoleGetResponse;
    /// All roles.
    read role_list(AuthRoleListRequest) -> AuthRoleListResponse;
    /// Deletes a role.
    write role_delete(AuthRoleDeleteRequest) -> AuthRoleDeleteResponse;
    /// Grants a role a permission in this keyspace.
    write role_grant_permission(AuthRoleGrantPermissionRequest) -> AuthRoleGrantPermissionResponse;
    /// Revokes a permission from a role.
    write role_revoke_permission(AuthRoleRevokePermissionRequest) -> AuthRoleRevokePermissionResponse;
}
