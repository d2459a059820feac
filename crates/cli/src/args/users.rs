//! Defines the arguments of `auth`, `user` and `role`, as in etcdctl.

use clap::{Args, Subcommand};
use std::ffi::OsString;

/// `auth`.
#[derive(Subcommand, Debug)]
pub(crate) enum AuthVerb {
    /// Enable authentication; needs a user root with the role root
    Enable,
    /// Disable authentication: everybody may do everything
    Disable,
    /// Show whether authentication is enabled
    Status,
}

/// `user`.
#[derive(Subcommand, Debug)]
pub(crate) enum UserVerb {
    /// Add a user
    Add(UserAddArgs),
    /// Show the roles of a user
    Get(UserGetArgs),
    /// List all users
    List,
    /// Delete a user
    Delete(Name),
    /// Change the password of a user
    Passwd(PasswdArgs),
    /// Grant a role to a user
    GrantRole(UserAndRole),
    /// Revoke a role from a user
    RevokeRole(UserAndRole),
}

/// `role`.
#[derive(Subcommand, Debug)]
pub(crate) enum RoleVerb {
    /// Add a role
    Add(Name),
    /// Show what a role permits
    Get(Name),
    /// List all roles
    List,
    /// Delete a role
    Delete(Name),
    /// Grant a permission to a role
    GrantPermission(GrantPermissionArgs),
    /// Revoke a permission from a role
    RevokePermission(RevokePermissionArgs),
}

/// Words that are counted by the verb itself, in etcdctl's words.
#[derive(Args, Debug)]
pub(crate) struct Name {
    #[arg(value_name = "NAME")]
    pub(crate) words: Vec<String>,
}

/// `user grant-role` and `user revoke-role`.
#[derive(Args, Debug)]
pub(crate) struct UserAndRole {
    #[arg(value_name = "USER ROLE")]
    pub(crate) words: Vec<String>,
}

/// `user add`.
#[derive(Args, Debug)]
pub(crate) struct UserAddArgs {
    /// The name, or the name and a password
    #[arg(value_name = "NAME[:PASSWORD]")]
    pub(crate) words: Vec<String>,
    /// The user is known by the common name in its certificate
    #[arg(long)]
    pub(crate) no_password: bool,
    /// Its password; in a command it can be seen by others on this machine
    #[arg(long, value_name = "PASSWORD", default_value = "")]
    pub(crate) new_user_password: String,
    /// Ask for the password; otherwise it is read from stdin
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value = "true", default_missing_value = "true")]
    pub(crate) interactive: String,
}

/// `user get`.
#[derive(Args, Debug)]
pub(crate) struct UserGetArgs {
    #[arg(value_name = "NAME")]
    pub(crate) words: Vec<String>,
    /// And what its roles permit
    #[arg(long)]
    pub(crate) detail: bool,
}

/// `user passwd`.
#[derive(Args, Debug)]
pub(crate) struct PasswdArgs {
    #[arg(value_name = "NAME")]
    pub(crate) words: Vec<String>,
    /// Ask for the password; otherwise it is read from stdin
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value = "true", default_missing_value = "true")]
    pub(crate) interactive: String,
}

/// `role grant-permission`.
#[derive(Args, Debug)]
pub(crate) struct GrantPermissionArgs {
    /// read, write or readwrite
    #[arg(value_name = "ROLE PERMISSION KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    /// Every key that begins with KEY
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Every key that is KEY or comes after it
    #[arg(long)]
    pub(crate) from_key: bool,
}

/// `role revoke-permission`.
#[derive(Args, Debug)]
pub(crate) struct RevokePermissionArgs {
    #[arg(value_name = "ROLE KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    /// Every key that begins with KEY
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Every key that is KEY or comes after it
    #[arg(long)]
    pub(crate) from_key: bool,
}
