//! Defines the arguments of `auth`, `user` and `role`. They match etcdctl's, except that Trimaran's
//! own command tree uses `remove` instead of `delete`.

use crate::args::kv::key_range::RangeFlags;
use clap::{ArgAction, Args, Subcommand};
use flags::value;
use std::ffi::OsString;

/// Subcommands of `auth`.
#[derive(Subcommand, Debug)]
pub(crate) enum AuthCommand {
    #[command(flatten)]
    Switch(AuthSwitchCommand),
    /// Open a closed cluster, giving every client full access while authentication is disabled
    ///
    /// Any member whose ZooKeeper or Consul settings close the cluster must first be restarted with
    /// --open.
    Open,
    /// Manage users
    #[command(subcommand, mut_subcommand("delete", hidden))]
    User(UserCommand),
    /// Manage roles and their permissions
    #[command(subcommand, mut_subcommand("delete", hidden))]
    Role(RoleCommand),
}

/// Subcommands shared by `auth` and `ctl auth`.
#[derive(Subcommand, Debug)]
pub(crate) enum AuthSwitchCommand {
    /// Enable authentication
    ///
    /// The `root` user must exist. It is granted the `root` role if it does not already have it.
    Enable,
    /// Disable authentication, which gives every client full access unless the cluster is closed
    Disable,
    /// Show whether authentication is enabled, and whether the cluster is closed
    Status,
}

/// Subcommands of `user`.
#[derive(Subcommand, Debug)]
pub(crate) enum UserCommand {
    /// Add a user
    Add(UserAddArgs),
    /// Show the roles of a user
    Get(UserGetArgs),
    /// List all users
    #[command(alias = "ls")]
    List,
    /// Delete a user
    Delete(Name),
    /// Remove a user
    Remove(Name),
    /// Change the password of a user
    Passwd(PasswdArgs),
    /// Grant a role to a user
    GrantRole(UserAndRole),
    /// Revoke a role from a user
    RevokeRole(UserAndRole),
}

/// Subcommands of `role`.
#[derive(Subcommand, Debug)]
pub(crate) enum RoleCommand {
    /// Add a role
    Add(Name),
    /// Show the permissions of a role
    Get(Name),
    /// List all roles
    #[command(alias = "ls")]
    List,
    /// Delete a role
    Delete(Name),
    /// Remove a role
    Remove(Name),
    /// Grant a permission to a role
    ///
    /// PERMISSION is read, write or readwrite.
    GrantPermission(GrantPermissionArgs),
    /// Revoke a permission from a role
    RevokePermission(RevokePermissionArgs),
}

/// The name of a user or role.
#[derive(Args, Debug)]
pub(crate) struct Name {
    #[arg(hide = true, value_name = "NAME")]
    pub(crate) words: Vec<String>,
}

/// Arguments of `user grant-role` and `user revoke-role`.
#[derive(Args, Debug)]
pub(crate) struct UserAndRole {
    #[arg(hide = true, value_name = "USER ROLE")]
    pub(crate) words: Vec<String>,
}

/// Arguments of `user add`.
#[derive(Args, Debug)]
pub(crate) struct UserAddArgs {
    #[arg(hide = true, value_name = "NAME[:PASSWORD]")]
    pub(crate) words: Vec<String>,
    /// Create a user without a password, who authenticates with the common name of a client
    /// certificate
    #[arg(long)]
    pub(crate) no_password: bool,
    /// Password for the new user; note that command lines are visible to other users of this
    /// machine
    #[arg(long, value_name = "PASSWORD", default_value = "", allow_hyphen_values = true)]
    pub(crate) new_user_password: String,
    /// Prompt for the password; if false, read it from stdin
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value = "true", default_missing_value = "true", action = ArgAction::Set, value_parser = value::switch)]
    pub(crate) interactive: bool,
}

/// Arguments of `user get`.
#[derive(Args, Debug)]
pub(crate) struct UserGetArgs {
    #[arg(hide = true, value_name = "NAME")]
    pub(crate) words: Vec<String>,
    /// Also show the permissions of each role
    #[arg(long)]
    pub(crate) detail: bool,
}

/// Arguments of `user passwd`.
#[derive(Args, Debug)]
pub(crate) struct PasswdArgs {
    #[arg(hide = true, value_name = "NAME")]
    pub(crate) words: Vec<String>,
    /// Prompt for the password; if false, read it from stdin
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value = "true", default_missing_value = "true", action = ArgAction::Set, value_parser = value::switch)]
    pub(crate) interactive: bool,
}

/// Arguments of `role grant-permission`.
#[derive(Args, Debug)]
pub(crate) struct GrantPermissionArgs {
    #[arg(hide = true, value_name = "ROLE PERMISSION KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    #[command(flatten)]
    pub(crate) reach: RangeFlags,
}

/// Arguments of `role revoke-permission`.
#[derive(Args, Debug)]
pub(crate) struct RevokePermissionArgs {
    #[arg(hide = true, value_name = "ROLE KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    #[command(flatten)]
    pub(crate) reach: RangeFlags,
}

/// Hides a subcommand that belongs to the other command tree (`auth` or `ctl`).
pub(crate) fn hidden(command: clap::Command) -> clap::Command {
    command.hide(true)
}
