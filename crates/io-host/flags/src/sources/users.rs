//! Defines the authentication and audit flags of `server`.

use clap::Args;

/// The authentication and audit flags.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Authentication and audit options")]
pub struct UsersArgs {
    /// File with the password of `root`. A cluster that never had users creates this user and enables authentication.
    /// Required to join a cluster with authentication
    #[arg(long, value_name = "FILE")]
    pub root_password_file: Option<String>,
    /// Do not close the cluster for this node's ZooKeeper or Consul settings. Without users, every client may then
    /// administer it and bypass their ACLs
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub open: Option<String>,
    /// Serve etcd's keys without users although the cluster is closed; `false` refuses them even if they are in use, and is
    /// the default with --root-password-file on a node that closes it
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub anonymous_etcd: Option<String>,
    /// Token type: `simple` or `jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=10m` [default: simple]
    #[arg(long, value_name = "KIND")]
    pub auth_token: Option<String>,
    /// Lifetime of a simple token after its last use [default: 300]
    #[arg(long, value_name = "SECONDS")]
    pub auth_token_ttl: Option<String>,
    /// bcrypt cost of password hashes, 4 to 31 [default: 10]
    #[arg(long, value_name = "NUMBER")]
    pub bcrypt_cost: Option<String>,
    /// Log logins, administration and denied requests as JSON lines to this file; `-` means stderr
    #[arg(long, value_name = "FILE")]
    pub audit_log: Option<String>,
    /// Also audit `reads`, `writes` or both
    #[arg(long, value_name = "KIND,…")]
    pub audit_also: Option<String>,
    /// Limit --audit-also to keys with this prefix
    #[arg(long, value_name = "PREFIX")]
    pub audit_prefix: Option<String>,
    /// Limit --audit-also to these users
    #[arg(long, value_name = "NAME,…")]
    pub audit_users: Option<String>,
}
