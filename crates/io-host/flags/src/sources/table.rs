//! Declares the flags of `server` that have an effect, with their help. Their values stay text until `resolve` reads
//! them by name, because a variable or a file may supply each of them too.

use super::removed::REMOVED;
use Takes::{Bare, Repeated, Signed, Switch, Value};
use clap::{Arg, ArgAction};

/// What follows a flag. The text names its value in the help.
#[derive(Clone, Copy)]
pub(super) enum Takes {
    Value(&'static str),
    /// A value that may be negative.
    Signed(&'static str),
    /// A list, to which each occurrence of the flag adds.
    Repeated(&'static str),
    /// Nothing, `=true` or `=false`.
    Switch,
    /// Nothing.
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

/// All flags, in the order of the help.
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

/// Whether this table or [`KeyArgs`](crate::KeyArgs) has a flag of this name.
pub(super) fn is_declared(name: &str) -> bool {
    let mut flags = SECTIONS.iter().flat_map(|it| it.flags);
    flags.any(|it| it.name == name)
        || REMOVED.iter().any(|it| it.name == name)
        || matches!(name, "encryption-key-file" | "encryption-key-command")
}

/// The flag that `name` is, or of which it is probably a misspelling. A short name may differ in fewer letters.
pub(super) fn nearest<'a>(name: &str, flags: &[&'a str]) -> Option<&'a str> {
    let distance = |flag: &&str| strsim::osa_distance(flag, name);
    flags.iter().copied().min_by_key(distance).filter(|it| distance(it) <= (it.len() / 4).min(2))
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
        "IP address or DNS name at which others reach this member. It sets the default client and peer URLs, on the ports 2379 \
         and 2380, with https if there are certificates"),
    flag("zone", Value("NAME"),
        "Failure domain of this node, such as a rack or an availability zone; replicas and votes are spread over zones"),
    flag("weight", Value("NUMBER"), "This node's share of the shards relative to other nodes, 1 to 10000 [default: 1]"),
    flag("insecure", Bare,
        "Declare the network trusted, which allows unprotected listeners beyond loopback; it grants no rights"),
    flag("config-file", Value("FILE"), "YAML file with these settings; as in etcd, it replaces etcd's flags and variables"),
];

#[rustfmt::skip]
const MEMBERSHIP: &[ServerFlag] = &[
    flag("initial-cluster", Value("NAME=URL,…"), "Members of a new cluster [default: only this node]"),
    flag("join", Value("HOST:PORT,…"),
        "Join the cluster at these client addresses; a node with data only seeks its peers there"),
    flag("initial-cluster-state", Value("STATE"),
        "`new`, or `existing` for a node that `member add` has added [default: new]"),
    flag("initial-cluster-token", Value("TEXT"),
        "Token that distinguishes clusters with the same members [default: etcd-cluster]"),
    flag("discovery-srv", Value("DOMAIN"),
        "Domain whose SRV records _etcd-server and _etcd-server-ssl list the members, in place of --initial-cluster"),
    flag("discovery-srv-name", Value("NAME"), "Suffix of those service names, for several clusters in one domain"),
    flag("bootstrap-signal", Value("HOST"),
        "With --join and --initial-cluster: a listed node creates the cluster if it cannot join while this DNS name resolves"),
    flag("protocol", Value("NAME"),
        "Consensus protocol: raft, paxos or zab; fixed when the data directory is created [default: raft]"),
];

#[rustfmt::skip]
const LISTENERS: &[ServerFlag] = &[
    flag("listen-client-urls", Value("URL,…"),
        "URLs to listen on for clients: http, https, or unix and unixs for Unix sockets [default: http://localhost:2379]"),
    flag("advertise-client-urls", Value("URL,…"), "Client URLs to advertise [default: the listen URLs]"),
    flag("listen-peer-urls", Value("URL,…"), "URLs to listen on for other nodes [default: http://localhost:2380]"),
    flag("initial-advertise-peer-urls", Value("URL,…"), "Peer URLs to advertise [default: the listen URLs]"),
    flag("listen-metrics-urls", Value("URL,…"),
        "Additional URLs that serve only metrics and health, without client certificates"),
    flag("listen-client-http-urls", Value("URL,…"), "URLs that serve only HTTP; the JSON gateway is then only here"),
    flag("listen-keyspace-urls", Repeated("KEYSPACE=URL,…"),
        "Listen for clients of this one keyspace, who then need no metadata; may be repeated"),
    flag("advertise-keyspace-urls", Repeated("KEYSPACE=URL,…"),
        "URLs to advertise to those clients; may be repeated [default: the listen URLs]"),
    flag("enable-grpc-gateway", Switch, "Serve the JSON gateway under /v3/ [default: true]"),
    flag("cors", Value("ORIGIN,…"),
        "Origins of the web pages that may call the JSON gateway and Consul's API, or `*` [default: none]"),
    flag("host-whitelist", Value("HOST,…"),
        "Host names by which the JSON gateway and Consul's API may be called [default: any; for browsers without TLS, IP \
         addresses, localhost and the advertised names]"),
    flag("ui", Value("MODE"), "The dashboard at /ui, beside the JSON gateway: on, read-only or off [default: on]"),
];

#[rustfmt::skip]
const FAILOVER: &[ServerFlag] = &[
    flag("heartbeat-interval", Value("MS"), "Time between heartbeats, in milliseconds [default: 100]"),
    flag("election-timeout", Value("MS"),
        "Longest silence of a leader before followers start an election, in milliseconds [default: 1000]"),
    flag("voters", Value("COUNT"),
        "Number of members that vote on the metadata and on `default`, 1 to 7; the cluster remembers it [default: 7]"),
    flag("replace-after", Value("TIME"),
        "Time after which the vote and the shards of an unreachable node move to other nodes, or `off` [default: 10m]"),
    flag("remove-after", Value("TIME"),
        "Further time after which such a node is removed, unless it is drained or still needed, or `off` [default: 24h]"),
    flag("strict-reconfig-check", Switch,
        "Refuse a `member add` or `member update` after which the members that answer would be no quorum [default: true]"),
];

#[rustfmt::skip]
const STORAGE: &[ServerFlag] = &[
    flag("quota-backend-bytes", Signed("SIZE"),
        "Size limit for the data and history of each keyspace that has no quota of its own; 0 means the default, a negative \
         number the maximum of 64 GiB for each shard, of which 8 GiB may be in memory [default: 2GiB]"),
    flag("memory-limit", Value("SIZE"),
        "Memory that the node may use; its shards refuse to grow before they need more [default: that of the machine, or the \
         limit of the control group]"),
    flag("auto-compaction-mode", Value("MODE"), "Compaction mode: `periodic` or `revision` [default: periodic]"),
    flag("auto-compaction-retention", Value("TIME"),
        "History to keep: hours, a duration, or a number of revisions; 0 or `off` keeps all [default: 1h; as `etcd`, 0]"),
    flag("checkpoint-bytes", Value("SIZE"),
        "Write a checkpoint when the log has grown by this much and by half the data in memory [default: 64MiB]"),
    flag("cache-bytes", Value("SIZE"),
        "Memory for recently used values of 1 KiB or more, which stay on disk [default: 128MiB, or a sixteenth of a \
         smaller memory]"),
    flag("segment-bytes", Value("SIZE"), "Size of a log segment, at least 64KiB [default: 64MiB]"),
];

#[rustfmt::skip]
const CLIENTS: &[ServerFlag] = &[
    flag("max-request-bytes", Value("SIZE"), "Size limit for a write, at most 10MiB [default: 1.5MiB]"),
    flag("max-txn-ops", Value("COUNT"), "Limit for each list of a transaction, at most 65536 [default: 128]"),
    flag("watch-progress-notify-interval", Value("TIME"),
        "Time between progress notifications of watches, at least 100ms; 0 means the default [default: 10m]"),
    flag("grpc-keepalive-min-time", Value("TIME"),
        "Minimum time between the pings of a client; a client that pings more often is disconnected; 0 means 5m [default: 5s]"),
    flag("grpc-keepalive-interval", Value("TIME"), "Time between pings to a client; 0 disables them [default: 2h]"),
    flag("grpc-keepalive-timeout", Value("TIME"), "Time to wait for the response to a ping; 0 disables pings [default: 20s]"),
];

#[rustfmt::skip]
const LOGGING: &[ServerFlag] = &[
    flag("log-level", Value("LEVEL"), "Log level: debug, info, warn, error, panic or fatal [default: info]"),
    flag("log-format", Value("FORMAT"),
        "`json` or `console` [default: console on a terminal, otherwise json; as `etcd`, json]"),
    flag("log-outputs", Value("OUTPUT,…"), "Where to log: stderr, stdout or files, which may be rotated [default: stderr]"),
    flag("enable-log-rotation", Switch, "Rotate the files of --log-outputs"),
    flag("log-rotation-config-json", Value("JSON"),
        "`maxsize` of a file in MiB [default: 100]; `maxbackups` and `maxage` in days limit the old files"),
    flag("warning-unary-request-duration", Value("TIME"),
        "Log a read or write that takes longer, with where its time went [default: 300ms]"),
    flag("warning-apply-duration", Value("TIME"), "Log a turn of the event loop that takes longer [default: 100ms]"),
];

#[rustfmt::skip]
const TLS: &[ServerFlag] = &[
    flag("certs-dir", Value("DIR"),
        "Directory with ca.crt, crl.pem, NAME.crt and NAME.key, as `trimaran certs` writes them. It enables TLS and requires \
         certificates of both clients and peers, in place of the flags below"),
    flag("cert-file", Value("FILE"), "Server certificate for clients, in PEM; all TLS files are reloaded when they change"),
    flag("key-file", Value("FILE"), "Private key of --cert-file"),
    flag("trusted-ca-file", Value("FILE"), "CA certificates that verify clients; if set, clients must present a certificate"),
    flag("client-cert-auth", Switch, "Authenticate clients by the common name of their certificate"),
    flag("trusted-proxy", Value("NAME,…"),
        "Proxies that may name their callers: by the common name of the proxy's certificate, or by its IP address if it may \
         name only their addresses"),
    flag("client-crl-file", Value("FILE"),
        "Revocation list for client certificates; connections with a revoked one are closed"),
    flag("auto-tls", Switch, "Generate a self-signed server certificate for clients"),
    flag("self-signed-cert-validity", Value("YEARS"), "Validity of the generated certificates [default: 1]"),
    flag("peer-cert-file", Value("FILE"), "Certificate for other nodes; must be valid for the host of the peer URL"),
    flag("peer-key-file", Value("FILE"), "Private key of --peer-cert-file"),
    flag("peer-client-cert-file", Value("FILE"), "Certificate for dialling other nodes [default: --peer-cert-file]"),
    flag("peer-client-key-file", Value("FILE"), "Private key of --peer-client-cert-file"),
    flag("peer-trusted-ca-file", Value("FILE"), "CA certificates that verify other nodes"),
    flag("peer-client-cert-auth", Switch, "Accepted for compatibility; peer TLS always requires certificates"),
    flag("peer-cert-allowed-cn", Value("NAME,…"),
        "Common names allowed in peer certificates [default: any, if valid for the member's host]"),
    flag("peer-cert-allowed-hostname", Value("HOST,…"), "Hosts allowed in peer certificates [default: the member's host]"),
    flag("peer-crl-file", Value("FILE"), "Revocation list for peer certificates"),
    flag("peer-auto-tls", Switch,
        "Generate a self-signed peer certificate; it authenticates nobody, so beyond loopback it needs --insecure"),
    flag("tls-min-version", Value("VERSION"), "Minimum TLS version: TLS1.2 or TLS1.3 [default: TLS1.2]"),
    flag("tls-max-version", Value("VERSION"), "Maximum TLS version: TLS1.2 or TLS1.3 [default: TLS1.3]"),
    flag("cipher-suites", Value("NAME,…"), "Allowed TLS 1.2 cipher suites [default: all secure ones]"),
];

#[rustfmt::skip]
const USERS: &[ServerFlag] = &[
    flag("root-password-file", Value("FILE"),
        "File with the password of `root`. In a cluster that never had users or roles, creates this user and enables \
         authentication. In any other, the node refuses to start unless authentication is enabled. Required to join a \
         cluster with authentication"),
    flag("open", Switch,
        "Do not close the cluster for this node's ZooKeeper or Consul settings. Without users, every client may then \
         administer it and bypass their ACLs"),
    flag("auth-token", Value("KIND"),
        "Token type: `simple` or `jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=10m` [default: simple]"),
    flag("auth-token-ttl", Value("SECONDS"), "Lifetime of a simple token after its last use [default: 300]"),
    flag("bcrypt-cost", Value("NUMBER"), "bcrypt cost of password hashes, 4 to 31 [default: 10]"),
    flag("audit-log", Value("FILE"),
        "Log logins, administration and denied requests as JSON lines to this file; `-` means stderr"),
    flag("audit-also", Value("KIND,…"), "Also audit `reads`, `writes` or both"),
    flag("audit-prefix", Value("PREFIX"), "Limit --audit-also to keys with this prefix"),
];

#[rustfmt::skip]
const ZOOKEEPER: &[ServerFlag] = &[
    flag("listen-zookeeper-urls", Value("URL,…"),
        "URLs to listen on for ZooKeeper's clients: tcp://HOST:PORT, or tls://HOST:PORT with the certificate of the client \
         port. Reads are local, as in ZooKeeper [default: none]"),
    flag("listen-zookeeper-linearizable-urls", Value("URL,…"), "The same, with linearizable reads [default: none]"),
    flag("zookeeper-config", Value("FILE"),
        "A zoo.cfg; with the myid in its dataDir, it supplies the settings that are not given otherwise"),
    flag("zookeeper-min-session-timeout", Value("MS"),
        "Shortest session timeout that a client gets, at least 200 [default: 4000]"),
    flag("zookeeper-max-session-timeout", Value("MS"), "Longest session timeout that a client gets [default: 40000]"),
    flag("zookeeper-max-buffer-bytes", Value("SIZE"),
        "Largest request of a client, as jute.maxbuffer; at most 10MiB [default: 1048575]"),
    flag("zookeeper-reconfig", Switch, "Let clients that may write /zookeeper/config change the members with `reconfig`"),
    flag("zookeeper-skip-acl", Switch, "Let every client pass every ACL, as skipACL=yes"),
    flag("zookeeper-super-digest", Value("USER:HASH"),
        "Digest identity that passes every ACL; HASH is the SHA-1 of USER:PASSWORD in base64"),
    flag("zookeeper-sasl-users", Value("FILE"),
        "JAAS file whose section Server lists the SASL users as user_NAME=\"PASSWORD\""),
    flag("zookeeper-require-auth", Value("SCHEME,…"),
        "Serve only clients that have logged in with one of these: sasl, x509, digest (any password passes), ip (all pass)"),
    flag("zookeeper-words", Value("WORD,…"),
        "Four-letter words to answer, or `*` [default: conf,envi,isro,mntr,ruok,srvr,stat,wchs]"),
];

#[rustfmt::skip]
const CONSUL: &[ServerFlag] = &[
    flag("listen-consul-urls", Value("URL,…"),
        "URLs to listen on for Consul's clients: http, or https with the certificate of the client port. The client ports \
         then serve /v1/ too [default: none]"),
    flag("listen-dns-urls", Value("URL,…"),
        "URLs at which to answer DNS queries for services, over UDP and TCP: dns://IP:PORT [default: none]"),
    flag("consul-datacenter", Value("NAME"), "Name of the datacenter [default: dc1]"),
    flag("consul-domain", Value("DOMAIN"), "DNS domain of services and nodes [default: consul]"),
    flag("consul-session-ttl-min", Value("TIME"),
        "Shortest TTL of a session, 100ms to 24h; a session ends after twice its TTL [default: 10s]"),
    flag("consul-max-value-bytes", Value("SIZE"), "Size limit for a value, at most 8MiB [default: 512KiB]"),
    flag("consul-acl-default-policy", Value("POLICY"),
        "Default policy of the ACLs: allow or deny. deny also requires their bootstrap, and replaces a stored allow [default: \
         the stored one; a bootstrap stores deny]"),
    flag("consul-config-dir", Value("PATH,…"),
        "Directories or files with the services and checks of this node's agent; SIGHUP reads them again [default: none]"),
    flag("dns-token-file", Value("FILE"),
        "File with the token whose rights DNS queries have [default: the default token, or else the anonymous one]"),
];
