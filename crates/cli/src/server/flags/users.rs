//! Defines the authentication and audit flags of `server`.

use clap::Args;

/// Of users and their rights.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Users")]
pub(crate) struct UsersArgs {
    /// The password of the user root. A cluster that never had users gets this user, and enables authentication; a
    /// node needs it to join a cluster that has users
    #[arg(long, value_name = "FILE")]
    pub(crate) root_password_file: Option<String>,
    /// What a client gets that has logged in: `simple`, or
    /// `jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=10m` [default: simple]
    #[arg(long, value_name = "KIND")]
    pub(crate) auth_token: Option<String>,
    /// For so many seconds after its last use a simple token holds [default: 300]
    #[arg(long, value_name = "SECONDS")]
    pub(crate) auth_token_ttl: Option<String>,
    /// How much work it is to check a password, 4 to 31: each step doubles it [default: 10]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) bcrypt_cost: Option<String>,
    /// Write down logins, administration and what is refused, a line of JSON each: to this file, or `-` for standard
    /// error
    #[arg(long, value_name = "FILE")]
    pub(crate) audit_log: Option<String>,
    /// Write down these too: reads, writes
    #[arg(long, value_name = "KIND,…")]
    pub(crate) audit_also: Option<String>,
    /// Of these only what is about keys that begin so
    #[arg(long, value_name = "PREFIX")]
    pub(crate) audit_prefix: Option<String>,
    /// Of these only what these users do
    #[arg(long, value_name = "NAME,…")]
    pub(crate) audit_users: Option<String>,
}
