//! Defines the flags of `server` for ZooKeeper's clients.

use clap::Args;

/// The flags for ZooKeeper's clients.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "ZooKeeper options")]
pub struct ZooKeeperArgs {
    /// URLs to listen on for ZooKeeper's clients: tcp://HOST:PORT, or tls://HOST:PORT with the certificate of the
    /// client port. Reads are local, as in ZooKeeper [default: none]
    #[arg(long, value_name = "URL,…")]
    pub listen_zookeeper_urls: Option<String>,
    /// The same, with linearizable reads [default: none]
    #[arg(long, value_name = "URL,…")]
    pub listen_zookeeper_linearizable_urls: Option<String>,
    /// A zoo.cfg; with the myid in its dataDir, it supplies the settings that are not given otherwise
    #[arg(long, value_name = "FILE")]
    pub zookeeper_config: Option<String>,
    /// Shortest session timeout that a client gets, at least 200 [default: 4000]
    #[arg(long, value_name = "MS")]
    pub zookeeper_min_session_timeout: Option<String>,
    /// Longest session timeout that a client gets [default: 40000]
    #[arg(long, value_name = "MS")]
    pub zookeeper_max_session_timeout: Option<String>,
    /// Without a leader, serve reads to clients that accept a read-only server
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub zookeeper_read_only_mode: Option<String>,
    /// Largest request of a client, as jute.maxbuffer; at most 10485760 [default: 1048575]
    #[arg(long, value_name = "BYTES")]
    pub zookeeper_max_buffer_bytes: Option<String>,
    /// Let clients that may write /zookeeper/config change the members with `reconfig`
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub zookeeper_reconfig: Option<String>,
    /// Let every client pass every ACL, as skipACL=yes
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub zookeeper_skip_acl: Option<String>,
    /// Digest identity that passes every ACL; HASH is the SHA-1 of USER:PASSWORD in base64
    #[arg(long, value_name = "USER:HASH")]
    pub zookeeper_super_digest: Option<String>,
    /// SASL users and certificate subjects that pass every ACL; separate them with `;` if one has a comma
    #[arg(long, value_name = "NAME,…")]
    pub zookeeper_super_users: Option<String>,
    /// JAAS file whose section Server lists the SASL users as user_NAME="PASSWORD"
    #[arg(long, value_name = "FILE")]
    pub zookeeper_sasl_users: Option<String>,
    /// Four-letter words to answer, or `*` [default: conf,envi,isro,mntr,ruok,srvr,stat,wchs]
    #[arg(long, value_name = "WORD,…")]
    pub zookeeper_words: Option<String>,
}
