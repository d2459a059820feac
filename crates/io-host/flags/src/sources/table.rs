//! Declares the supported `trimaran server` flags and their help text.
//!
//! Values are kept as strings until `resolve` looks them up by name, because each one may also come
//! from an environment variable or a configuration file.

use super::removed::REMOVED;
use Takes::{Bare, Repeated, Signed, Switch, Value};
use clap::{Arg, ArgAction};

/// The kind of value that a flag takes. The string is the placeholder shown in the help.
#[derive(Clone, Copy)]
pub(super) enum Takes {
    Value(&'static str),
    /// A value that may be negative.
    Signed(&'static str),
    /// A list. Each occurrence of the flag appends to it.
    Repeated(&'static str),
    /// A boolean, optionally followed by `=true` or `=false`.
    Switch,
    /// A boolean that takes no value.
    Bare,
}

impl Takes {
    pub(super) fn arg(self, name: String) -> Arg {
        let arg = Arg::new(&name).long(name);
        match self {
            Value(value) => arg.value_name(value),
            Signed(value) => arg.value_name(value).allow_hyphen_values(true),
            Repeated(value) => arg.value_name(value).action(ArgAction::Append),
            Switch => arg
                .value_name("BOOL")
                .num_args(0..=1)
                .require_equals(true)
                .default_missing_value("true"),
            Bare => arg.action(ArgAction::SetTrue),
        }
    }
}

struct ServerFlag {
    name: &'static str,
    takes: Takes,
    help: &'static str,
}

const fn flag(name: &'static str, takes: Takes, help: &'static str) -> ServerFlag {
    ServerFlag { name, takes, help }
}

struct Section {
    heading: &'static str,
    flags: &'static [ServerFlag],
}

/// Returns all flags, in the order in which they appear in the help.
pub(super) fn args() -> Vec<Arg> {
    let mut args = Vec::new();
    for Section { heading, flags } in SECTIONS {
        for flag in flags {
            args.push(flag.takes.arg(flag.name.into()).help(flag.help).help_heading(heading));
        }
    }
    for flag in REMOVED {
        let takes = flag.value_name.map_or(Takes::Switch, Takes::Value);
        args.push(takes.arg(flag.name.into()).hide(true));
    }
    args
}

/// Returns true if a flag with this name is declared in this table or in
/// [`KeyArgs`](crate::KeyArgs).
pub(super) fn is_declared(name: &str) -> bool {
    let mut flags = SECTIONS.iter().flat_map(|it| it.flags);
    flags.any(|it| it.name == name)
        || REMOVED.iter().any(|it| it.name == name)
        || matches!(name, "encryption-key-file" | "encryption-key-command")
}

/// Returns the flag that equals `name` or that `name` is most likely a misspelling of. Shorter
/// names must match more closely.
pub(super) fn nearest<'a>(name: &str, flags: &[&'a str]) -> Option<&'a str> {
    let distance = |flag: &&str| strsim::osa_distance(flag, name);
    flags.iter().copied().min_by_key(distance).filter(|it| distance(it) <= (it.len() / 4).min(2))
}

/// Returns true if the name of a setting mentions the root password or the master key. Ignoring such a
/// setting would leave a cluster open or unencrypted.
pub(crate) fn is_about_a_secret(name: &str) -> bool {
    let name = name.to_lowercase().replace('_', "-");
    name.contains("root-password") || name.contains("encryption-key")
}

const SECTIONS: [Section; 11] = [
    Section { heading: "Member options", flags: MEMBER },
    Section { heading: "Creating or joining a cluster", flags: MEMBERSHIP },
    Section { heading: "TLS options (for https:// URLs)", flags: TLS },
    Section { heading: "Authentication and audit options", flags: USERS },
    Section { heading: "Listener options (to override --address)", flags: LISTENERS },
    Section { heading: "Failover options", flags: FAILOVER },
    Section {
        heading: "Storage and memory options (a SIZE may have a unit, such as 2GiB)",
        flags: STORAGE,
    },
    Section { heading: "Client limits", flags: CLIENTS },
    Section { heading: "Logging options", flags: LOGGING },
    Section { heading: "ZooKeeper options", flags: ZOOKEEPER },
    Section { heading: "Consul options", flags: CONSUL },
];

#[rustfmt::skip]
const MEMBER: &[ServerFlag] = &[
    flag("name", Value("NAME"), "Name of this member in the cluster [default: default]"),
    flag("data-dir", Value("DIR"), "Data directory [default: NAME.trimaran]"),
    flag("address", Value("HOST"),
        "IP address or DNS name that clients and other members use to reach this member. Sets \
         the default client URL (port 2379) and peer URL (port 2380), using https if \
         certificates are configured"),
    flag("zone", Value("NAME"),
        "Failure domain of this member, such as a rack or an availability zone; replicas and \
         voters are spread across zones"),
    flag("weight", Value("NUMBER"), "Relative weight of this member for shard placement, from 1 to 10000 [default: 1]"),
    flag("insecure", Bare,
        "Treat the network as trusted, which allows unauthenticated listeners on non-loopback \
         addresses; does not grant any permissions"),
    flag("config-file", Value("FILE"),
        "Path to a YAML configuration file; as in etcd, etcd flags and environment variables \
         are ignored if this is set"),
];

#[rustfmt::skip]
const MEMBERSHIP: &[ServerFlag] = &[
    flag("initial-cluster", Value("NAME=URL,…"),
        "Initial members for bootstrapping a new cluster [default: only this member]"),
    flag("join", Value("HOST:PORT,…"),
        "Client addresses of an existing cluster to join; a member that already has data only \
         uses them to find its peers"),
    flag("initial-cluster-state", Value("STATE"),
        "Initial cluster state: `new`, or `existing` for a member that was added with `member \
         add` [default: new]"),
    flag("initial-cluster-token", Value("TEXT"),
        "Token that distinguishes clusters with the same initial members [default: etcd-cluster]"),
    flag("discovery-srv", Value("DOMAIN"),
        "Domain whose _etcd-server and _etcd-server-ssl SRV records list the initial members; \
         an alternative to --initial-cluster"),
    flag("discovery-srv-name", Value("NAME"),
        "Suffix for the SRV service names, to run multiple clusters in one domain"),
    flag("bootstrap-signal", Value("HOST"),
        "DNS name that permits bootstrapping: while it resolves, a member listed in \
         --initial-cluster creates the cluster if it cannot join one. Requires --join and \
         --initial-cluster"),
    flag("desired-members", Value("NAME,…"),
        "Members that an orchestrator wants in the cluster. A removed member moves its data aside, \
         and a member without data only starts if it is listed, so a volume can be reused after \
         scaling down"),
    flag("protocol", Value("NAME"),
        "Consensus protocol: raft, paxos or zab; cannot be changed after the data directory is \
         created [default: raft]"),
    flag("allow-plaintext", Bare,
        "Join without an encryption key, even if all members encrypt their data at rest"),
    flag("migrate-data", Bare,
        "Migrate a cluster that is too old for a rolling upgrade; cannot be undone"),
];

#[rustfmt::skip]
const LISTENERS: &[ServerFlag] = &[
    flag("listen-client-urls", Value("URL,…"),
        "URLs to listen on for client traffic; the scheme is http or https, or unix or unixs \
         for Unix sockets [default: http://localhost:2379]"),
    flag("advertise-client-urls", Value("URL,…"), "Client URLs to advertise [default: the listen URLs]"),
    flag("listen-peer-urls", Value("URL,…"), "URLs to listen on for peer traffic [default: http://localhost:2380]"),
    flag("initial-advertise-peer-urls", Value("URL,…"), "Peer URLs to advertise [default: the listen URLs]"),
    flag("listen-metrics-urls", Value("URL,…"),
        "Additional URLs that serve only the metrics and health endpoints, without requiring \
         client certificates"),
    flag("listen-client-http-urls", Value("URL,…"),
        "URLs to listen on for HTTP-only client traffic; if set, the JSON gateway is served \
         only on these URLs"),
    flag("listen-keyspace-urls", Repeated("KEYSPACE=URL,…"),
        "URLs dedicated to a single keyspace, so that clients do not have to specify it in \
         their requests; may be repeated"),
    flag("advertise-keyspace-urls", Repeated("KEYSPACE=URL,…"),
        "Keyspace URLs to advertise; may be repeated [default: the listen URLs]"),
    flag("enable-grpc-gateway", Switch, "Serve the JSON gateway under /v3/ [default: true]"),
    flag("cors", Value("ORIGIN,…"),
        "Origins allowed to make cross-origin requests to the JSON gateway and the Consul API, \
         or `*` [default: none]"),
    flag("host-whitelist", Value("HOST,…"),
        "Hostnames accepted in requests to the JSON gateway and the Consul API [default: any, \
         but browsers without TLS must use an IP address, localhost or an advertised name]"),
    flag("ui", Value("MODE"), "Dashboard mode: on, read-only or off. The dashboard is served at /ui alongside the \
         JSON gateway [default: on]"),
];

#[rustfmt::skip]
const FAILOVER: &[ServerFlag] = &[
    flag("heartbeat-interval", Value("MS"), "Time between heartbeats, in milliseconds [default: 100]"),
    flag("election-timeout", Value("MS"),
        "Time without a heartbeat from the leader before followers start an election, in \
         milliseconds [default: 1000]"),
    flag("voters", Value("COUNT"),
        "Number of voting members for the metadata group and the `default` keyspace, from 1 to \
         7; the value is stored in the cluster [default: 7]"),
    flag("replace-after", Value("TIME"),
        "How long a member can be unreachable before its vote and shards are moved to other \
         members, or `off` [default: 10m]"),
    flag("remove-after", Value("TIME"),
        "How long after --replace-after an unreachable member is removed from the cluster, or \
         `off`. Members that are drained or still needed are kept [default: 24h]"),
    flag("strict-reconfig-check", Switch,
        "Reject a `member add` or `member update` if the responsive members would no longer \
         form a quorum [default: true]"),
];

#[rustfmt::skip]
const STORAGE: &[ServerFlag] = &[
    flag("quota-backend-bytes", Signed("SIZE"),
        "Default size limit for each keyspace, including its history. 0 selects the default. A \
         negative value selects the maximum, which is 64 GiB per shard with up to 8 GiB in \
         memory [default: 2GiB]"),
    flag("memory-limit", Value("SIZE"),
        "Maximum memory that this member may use; writes are rejected before its shards outgrow \
         the limit [default: the machine's memory or the cgroup limit]"),
    flag("auto-compaction-mode", Value("MODE"), "Compaction mode: `periodic` or `revision` [default: periodic]"),
    flag("auto-compaction-retention", Value("TIME"),
        "How much history to keep: a number of hours, a duration, or a number of revisions; 0 \
         or `off` keeps all history [default: 1h, or 0 when invoked as `etcd`]"),
    flag("checkpoint-bytes", Value("SIZE"),
        "Write a checkpoint once the log has grown by this amount and by at least half the size \
         of the in-memory data [default: 64MiB]"),
    flag("cache-bytes", Value("SIZE"),
        "Size of the cache for values of 1 KiB or more, which are stored on disk [default: \
         128MiB or 1/16 of the available memory, whichever is less]"),
    flag("segment-bytes", Value("SIZE"), "Size of a log segment, at least 64KiB [default: 64MiB]"),
];

#[rustfmt::skip]
const CLIENTS: &[ServerFlag] = &[
    flag("max-request-bytes", Value("SIZE"), "Maximum size of a write request, up to 10MiB [default: 1.5MiB]"),
    flag("max-txn-ops", Value("COUNT"),
        "Maximum number of comparisons, or of operations per branch, in a transaction, up to \
         65536 [default: 128]"),
    flag("watch-progress-notify-interval", Value("TIME"),
        "Interval between watch progress notifications, at least 100ms; 0 selects the default \
         [default: 10m]"),
    flag("grpc-keepalive-min-time", Value("TIME"),
        "Minimum interval between client pings; clients that ping more often are disconnected. \
         0 selects 5m [default: 5s]"),
    flag("grpc-keepalive-interval", Value("TIME"),
        "Interval between server-to-client pings; 0 disables pings [default: 2h]"),
    flag("grpc-keepalive-timeout", Value("TIME"), "Time to wait for a ping response; 0 disables pings [default: 20s]"),
];

#[rustfmt::skip]
const LOGGING: &[ServerFlag] = &[
    flag("log-level", Value("LEVEL"), "Log level: debug, info, warn, error, panic or fatal [default: info]"),
    flag("log-format", Value("FORMAT"),
        "Log format: `json` or `console` [default: console on a terminal, otherwise json; \
         always json when invoked as `etcd`]"),
    flag("log-outputs", Value("OUTPUT,…"),
        "Log destinations: stderr, stdout or file paths; files can be rotated [default: stderr]"),
    flag("enable-log-rotation", Switch, "Rotate the log files given in --log-outputs"),
    flag("log-rotation-config-json", Value("JSON"),
        "Log rotation settings: `maxsize` is the file size in MiB (default 100), `maxbackups` \
         is the number of rotated files to keep, and `maxage` is their maximum age in days"),
    flag("warning-unary-request-duration", Value("TIME"),
        "Log reads and writes that take longer than this, with a timing breakdown [default: 300ms]"),
    flag("warning-apply-duration", Value("TIME"),
        "Log event loop iterations that take longer than this [default: 100ms]"),
];

#[rustfmt::skip]
const TLS: &[ServerFlag] = &[
    flag("certs-dir", Value("DIR"),
        "Directory containing ca.crt, crl.pem, NAME.crt and NAME.key, as created by `trimaran \
         certs`. Enables mutual TLS for both clients and peers, as a shorthand for the flags \
         below"),
    flag("cert-file", Value("FILE"),
        "Server certificate for client connections, in PEM format; all TLS files are reloaded \
         when they change"),
    flag("key-file", Value("FILE"), "Private key for --cert-file"),
    flag("trusted-ca-file", Value("FILE"),
        "CA certificates used to verify clients; if set, clients must present a certificate"),
    flag("client-cert-auth", Switch, "Authenticate clients by the common name in their certificate"),
    flag("trusted-proxy", Value("NAME,…"),
        "Proxies that are trusted to forward the identity of their clients, given by \
         certificate common name. A proxy given by IP address is only trusted to forward client \
         addresses"),
    flag("client-crl-file", Value("FILE"),
        "Certificate revocation list (CRL) for clients; open connections are closed when their \
         certificate is revoked"),
    flag("auto-tls", Switch, "Generate a self-signed certificate for client connections"),
    flag("self-signed-cert-validity", Value("YEARS"),
        "Validity period of generated certificates, in years [default: 1]"),
    flag("peer-cert-file", Value("FILE"),
        "Certificate for peer connections; must be valid for the host in the peer URL"),
    flag("peer-key-file", Value("FILE"), "Private key for --peer-cert-file"),
    flag("peer-client-cert-file", Value("FILE"),
        "Client certificate for outgoing peer connections [default: --peer-cert-file]"),
    flag("peer-client-key-file", Value("FILE"), "Private key for --peer-client-cert-file"),
    flag("peer-trusted-ca-file", Value("FILE"), "CA certificates used to verify peers"),
    flag("peer-client-cert-auth", Switch, "Accepted for compatibility; peer TLS always requires certificates"),
    flag("peer-cert-allowed-cn", Value("NAME,…"),
        "Common names allowed in peer certificates [default: any, as long as the certificate is \
         valid for the member's host]"),
    flag("peer-cert-allowed-hostname", Value("HOST,…"),
        "Hostnames allowed in peer certificates [default: the member's host]"),
    flag("peer-crl-file", Value("FILE"), "Certificate revocation list (CRL) for peers"),
    flag("peer-auto-tls", Switch,
        "Generate a self-signed peer certificate; peers are not authenticated, so a \
         non-loopback address requires --insecure"),
    flag("tls-min-version", Value("VERSION"), "Minimum TLS version: TLS1.2 or TLS1.3 [default: TLS1.2]"),
    flag("tls-max-version", Value("VERSION"), "Maximum TLS version: TLS1.2 or TLS1.3 [default: TLS1.3]"),
    flag("cipher-suites", Value("NAME,…"), "Allowed TLS 1.2 cipher suites [default: all secure suites]"),
];

#[rustfmt::skip]
const USERS: &[ServerFlag] = &[
    flag("root-password-file", Value("FILE"),
        "File containing the password for the `root` user. If the cluster has never had users \
         or roles, this creates the user and enables authentication. Otherwise, the member \
         refuses to start unless authentication is enabled. A changed file changes the password, \
         if the previous one held the current password. Required to join a cluster that has \
         authentication enabled"),
    flag("open", Switch,
        "Allow unauthenticated administration even if the ZooKeeper API or Consul ACLs are \
         enabled. Unless the cluster has users, any client can then administer it and bypass \
         ZooKeeper and Consul ACLs. Has no effect once the cluster requires authentication"),
    flag("auth-token", Value("KIND"),
        "Token type: `simple` or `jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=10m` [default: simple]"),
    flag("auth-token-ttl", Value("SECONDS"),
        "Time after its last use until a simple token expires, in seconds [default: 300]"),
    flag("bcrypt-cost", Value("NUMBER"), "bcrypt cost for hashing passwords, from 4 to 31 [default: 10]"),
    flag("audit-log", Value("FILE"),
        "Write an audit log of logins, administrative actions and denied requests to this file \
         as JSON lines; use `-` for stderr"),
    flag("audit-also", Value("KIND,…"), "Additional request types to audit: `reads`, `writes` or both"),
    flag("audit-prefix", Value("PREFIX"), "Limit --audit-also to keys with this prefix"),
];

#[rustfmt::skip]
const ZOOKEEPER: &[ServerFlag] = &[
    flag("listen-zookeeper-urls", Value("URL,…"),
        "URLs to listen on for ZooKeeper clients: tcp://HOST:PORT, or tls://HOST:PORT to use \
         the client port's certificate. As in ZooKeeper, reads are served locally [default: \
         none]"),
    flag("listen-zookeeper-linearizable-urls", Value("URL,…"),
        "Like --listen-zookeeper-urls, but reads are linearizable [default: none]"),
    flag("zookeeper-config", Value("FILE"),
        "Path to a zoo.cfg. This file and the myid file in its dataDir supply any settings that \
         are not set elsewhere"),
    flag("zookeeper-min-session-timeout", Value("MS"),
        "Minimum session timeout granted to clients, in milliseconds, at least 200 [default: 4000]"),
    flag("zookeeper-max-session-timeout", Value("MS"),
        "Maximum session timeout granted to clients, in milliseconds [default: 40000]"),
    flag("zookeeper-max-buffer-bytes", Value("SIZE"),
        "Maximum size of a client request, up to 10MiB; equivalent to jute.maxbuffer [default: \
         1048575]"),
    flag("zookeeper-reconfig", Switch,
        "Allow clients with write access to /zookeeper/config to change the membership with \
         `reconfig`"),
    flag("zookeeper-skip-acl", Switch, "Disable ACL checks for all clients; equivalent to skipACL=yes"),
    flag("zookeeper-super-digest", Value("USER:HASH"),
        "Digest identity of a superuser who bypasses all ACLs; HASH is the base64-encoded SHA-1 \
         of USER:PASSWORD"),
    flag("zookeeper-sasl-users", Value("FILE"),
        "JAAS file whose Server section lists the SASL users as user_NAME=\"PASSWORD\""),
    flag("zookeeper-require-auth", Value("SCHEME,…"),
        "Require clients to authenticate with one of these schemes: sasl, x509, digest (accepts \
         any password) or ip (accepts any client)"),
    flag("zookeeper-words", Value("WORD,…"),
        "Four-letter words to enable, or `*` for all [default: \
         conf,envi,isro,mntr,ruok,srvr,stat,wchs]"),
];

#[rustfmt::skip]
const CONSUL: &[ServerFlag] = &[
    flag("listen-consul-urls", Value("URL,…"),
        "URLs to listen on for Consul clients: http, or https to use the client port's \
         certificate. If set, the client ports also serve /v1/ [default: none]"),
    flag("listen-dns-urls", Value("URL,…"),
        "URLs to listen on for DNS service lookups (UDP and TCP), in the form dns://IP:PORT \
         [default: none]"),
    flag("consul-datacenter", Value("NAME"), "Datacenter name [default: dc1]"),
    flag("consul-domain", Value("DOMAIN"), "DNS domain for service and node lookups [default: consul]"),
    flag("consul-session-ttl-min", Value("TIME"),
        "Minimum session TTL, from 100ms to 24h; a session expires after twice its TTL \
         [default: 10s]"),
    flag("consul-max-value-bytes", Value("SIZE"), "Maximum size of a value, up to 8MiB [default: 512KiB]"),
    flag("consul-acl-default-policy", Value("POLICY"),
        "Default ACL policy: allow or deny. Setting deny also requires ACLs to be bootstrapped, \
         and overrides a stored policy of allow [default: the stored policy, which an ACL \
         bootstrap sets to deny]"),
    flag("consul-config-dir", Value("PATH,…"),
        "Files or directories that define services and checks for this member's agent; reloaded \
         on SIGHUP [default: none]"),
    flag("dns-token-file", Value("FILE"),
        "File containing the ACL token used to authorize DNS queries [default: the default \
         token if set, otherwise the anonymous token]"),
];
