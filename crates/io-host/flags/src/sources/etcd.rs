//! Lists every server flag of etcd 3.5 to 3.7, and what becomes of it here.
//!
//! `experimental-NAME` is the older spelling of `NAME`, and is treated alike.

use super::table::Takes;
pub(crate) use crate::value::boolean;
use clap::Arg;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

/// What becomes of a flag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Treatment {
    /// It works as in etcd, but for this remark.
    Done(&'static str),
    /// It tunes something that does not exist here, for this reason. The log says so.
    Ignored(&'static str),
    /// The node does not start unless the flag is off, because ignoring it would break a promise.
    Refused(&'static str),
}

use Treatment::{Done, Ignored, Refused};

pub(crate) const EXPERIMENTAL: &str = "experimental-";

/// Names, separated by spaces, and their treatment. A name that ends in `?` is a boolean, which needs no value.
pub(crate) const FLAGS: &[(&str, Treatment)] = &[
    (
        "name data-dir listen-client-urls listen-peer-urls listen-metrics-urls advertise-client-urls",
        Done(""),
    ),
    (
        "initial-advertise-peer-urls initial-cluster initial-cluster-state initial-cluster-token",
        Done(""),
    ),
    ("discovery-srv discovery-srv-name heartbeat-interval election-timeout config-file", Done("")),
    (
        "cert-file key-file trusted-ca-file client-cert-auth? client-crl-file auto-tls? self-signed-cert-validity",
        Done(""),
    ),
    (
        "peer-cert-file peer-key-file peer-trusted-ca-file peer-crl-file peer-cert-allowed-cn peer-cert-allowed-hostname",
        Done(""),
    ),
    (
        "tls-min-version tls-max-version cipher-suites auth-token auth-token-ttl bcrypt-cost",
        Done(""),
    ),
    (
        "grpc-keepalive-min-time grpc-keepalive-interval grpc-keepalive-timeout watch-progress-notify-interval",
        Done(""),
    ),
    (
        "listen-client-http-urls enable-grpc-gateway? host-whitelist log-level log-format auto-compaction-mode",
        Done(""),
    ),
    ("warning-unary-request-duration", Done("")),
    ("warning-apply-duration", Done("the limit for one turn of the event loop")),
    ("auto-compaction-retention", Done("the default is 1h, unless the program is called `etcd`")),
    ("quota-backend-bytes", Done("the limit for each keyspace")),
    ("max-request-bytes", Done("more than 10 MiB is lowered to that, with a warning")),
    ("max-txn-ops", Done("more than 65,536 is lowered to that, with a warning")),
    ("cors", Done("no origin is allowed by default")),
    (
        "log-outputs",
        Done("`systemd/journal` is standard error, which systemd passes to the journal"),
    ),
    (
        "peer-client-cert-auth?",
        Done("peers always present certificates, unless --peer-auto-tls is set"),
    ),
    (
        "peer-client-cert-file peer-client-key-file",
        Done("a client-only certificate needs an allowed name, or a CA that signs no clients"),
    ),
    ("peer-auto-tls?", Done("it authenticates nobody, so beyond loopback it needs --insecure")),
    (
        "feature-gates",
        Ignored("etcd's gates tune parts that work differently here; an unknown gate is refused"),
    ),
    (
        "snapshot-count snapshot-catchup-entries max-snapshots max-wals",
        Ignored("checkpoints and the log are bounded in bytes; see --checkpoint-bytes"),
    ),
    (
        "backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bootstrap-defrag-threshold-megabytes \
         memory-mlock? txn-mode-write-with-shared-buffer? stop-grpc-service-on-defrag?",
        Ignored("there is no bbolt database"),
    ),
    (
        "compaction-batch-limit compaction-sleep-interval",
        Ignored("compaction works in small steps by itself"),
    ),
    (
        "initial-corrupt-check? corrupt-check-time compact-hash-check-enabled? compact-hash-check-time",
        Ignored(
            "every start verifies the checksums of all data; `endpoint hashkv --cluster` compares members",
        ),
    ),
    (
        "enable-lease-checkpoint? enable-lease-checkpoint-persist?",
        Ignored("changes of leader never keep a lease alive for ever"),
    ),
    ("unsafe-no-fsync?", Ignored("writes are always synced")),
    ("pre-vote? initial-election-tick-advance?", Ignored("elections always begin with a pre-vote")),
    (
        "strict-reconfig-check?",
        Done(
            "learners, standbys and nodes with --join are always admitted; removals are always checked",
        ),
    ),
    ("max-learners", Ignored("up to 16 members may be learners")),
    (
        "max-concurrent-streams",
        Ignored("streams are bounded by the memory of each caller; see docs/reference/bounds.md"),
    ),
    ("raft-read-timeout raft-write-timeout", Ignored("peer connections have their own heartbeats")),
    (
        "socket-reuse-address? socket-reuse-port?",
        Ignored("SO_REUSEADDR is always set, and SO_REUSEPORT never"),
    ),
    ("client-cert-file client-key-file", Ignored("the JSON gateway does not dial its own server")),
    (
        "peer-skip-client-san-verification?",
        Ignored(
            "a certificate is checked against the member's URL, never against its source address",
        ),
    ),
    (
        "logger log-package-levels log-rotation-config-json debug?",
        Ignored("there is one logger; see --log-level"),
    ),
    ("metrics", Ignored("all metrics are always served")),
    ("enable-pprof?", Ignored("this is no Go program; profile it with perf")),
    (
        "enable-distributed-tracing? distributed-tracing-address distributed-tracing-instance-id \
         distributed-tracing-sampling-rate distributed-tracing-service-name",
        Ignored("no traces are exported; slow requests are logged with their stages"),
    ),
    ("downgrade-check-time v2-deprecation", Ignored("there are no older storage versions")),
    (
        "proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval proxy-write-timeout",
        Ignored("there is no v2 proxy"),
    ),
    (
        "discovery-fallback discovery-proxy discovery-cacert discovery-cert discovery-key discovery-user \
         discovery-password discovery-dial-timeout discovery-request-timeout discovery-keepalive-time \
         discovery-keepalive-timeout discovery-insecure-transport? discovery-insecure-skip-tls-verify?",
        Ignored("no discovery service is used"),
    ),
    (
        "discovery discovery-endpoints discovery-token",
        Refused(
            "without the discovery service each node would start a cluster of its own; use --initial-cluster, --discovery-srv or --join",
        ),
    ),
    ("wal-dir", Refused("the log is always in the data directory; put --data-dir on that disk")),
    (
        "force-new-cluster?",
        Refused("it can lose acknowledged writes without a word; use `trimaran unsafe-recover`"),
    ),
    ("enable-v2? enable-v2v3", Refused("the v2 API is not served")),
    ("proxy", Refused("this node would become a member and not a proxy; use `trimaran proxy`")),
    (
        "client-cert-allowed-hostname",
        Refused(
            "every client of the CA would be admitted; use --client-cert-auth with users, or a CA for these clients",
        ),
    ),
    (
        "enable-log-rotation?",
        Refused("the log file would grow without limit; rotate it with logrotate and SIGHUP"),
    ),
];

/// The feature gates of etcd 3.6 and 3.7. None changes what a client may rely on.
const GATES: &str = "AllAlpha AllBeta CompactHashCheck FastLeaseKeepAlive InitialCorruptCheck LeaseCheckpoint \
    LeaseCheckpointPersist PriorityRequest SetMemberLocalAddr StopGRPCServiceOnDefrag TxnModeWriteWithSharedBuffer";

/// A flag of etcd.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flag {
    pub(crate) name: &'static str,
    pub(crate) is_boolean: bool,
    pub(crate) treatment: Treatment,
}

impl Flag {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        FLAGS.iter().flat_map(|&(names, treatment)| {
            let flag = move |it: &'static str| Self {
                name: it.trim_end_matches('?'),
                is_boolean: it.ends_with('?'),
                treatment,
            };
            names.split_whitespace().map(flag)
        })
    }

    /// By either spelling.
    pub(crate) fn named(name: &str) -> Option<Self> {
        let name = name.strip_prefix(EXPERIMENTAL).unwrap_or(name);
        Self::all().find(|flag| flag.name == name)
    }

    /// What becomes of it with this value, and why.
    pub(crate) fn with(self, value: &str) -> Treatment {
        let is_gate = |pair: &str| {
            let known = |(name, on): (&str, &str)| {
                GATES.split_whitespace().any(|it| it == name) && boolean(on).is_some()
            };
            pair.trim().split_once('=').is_some_and(known)
        };
        match self.treatment {
            Refused(_)
                if self.is_boolean && boolean(value) == Some(false)
                    || self.name == "proxy" && value == "off" =>
            {
                Ignored("it is off")
            }
            Ignored(_) if self.name == "feature-gates" && !value.split(',').all(is_gate) => {
                Refused(
                    "expected GATE=true or GATE=false with a gate of etcd 3.6 or 3.7; another may promise something",
                )
            }
            treatment => treatment,
        }
    }
}

/// The flags that are accepted and left out of the help: those without effect, and the older spelling of all.
pub(super) fn hidden_args() -> Vec<Arg> {
    let mut args = Vec::new();
    for flag in Flag::all() {
        let takes = if flag.is_boolean { Takes::Switch } else { Takes::Value("VALUE") };
        if !matches!(flag.treatment, Done(_)) {
            args.push(takes.arg(flag.name.into()).hide(true));
        }
        args.push(takes.arg(format!("{EXPERIMENTAL}{}", flag.name)).hide(true));
    }
    args
}

/// Normalizes flags to two dashes, because etcd also accepts one.
pub fn with_two_dashes(words: &[OsString]) -> Vec<OsString> {
    let two_dashes = |word: &OsString| match word.as_bytes() {
        [b'-', letter, _, ..] if letter.is_ascii_lowercase() => {
            [OsStr::new("-"), word].join(OsStr::new(""))
        }
        _ => word.clone(),
    };
    words.iter().map(two_dashes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sources::table::is_declared;
    use std::collections::BTreeMap;

    const REFERENCE: &str =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/etcd-flags.md");
    const INTRODUCTION: &str = "# etcd's flags

What becomes of each server flag of etcd 3.5 to 3.7, of its variable (`--data-dir` is `ETCD_DATA_DIR`) and of its key in
`--config-file`. `--experimental-NAME` is treated like `--NAME`.

- **done**: it works as in etcd.
- **ignored**: it tunes something that does not exist here. The node starts, and logs one line for it.
- **refused**: ignoring it would break a promise, so the node does not start unless it is `false` or `off`. One start names
  all refusals.

This page is generated by `cargo xtask fix`.

| flag | treatment | remark |
|---|---|---|
";

    #[test]
    fn the_reference_lists_every_flag_once() {
        let flags: BTreeMap<_, _> = Flag::all().map(|flag| (flag.name, flag.treatment)).collect();
        assert_eq!(flags.len(), Flag::all().count());
        let row = |(name, treatment): (&str, Treatment)| match treatment {
            Done(remark) => format!("| `--{name}` | done | {remark} |\n"),
            Ignored(why) => format!("| `--{name}` | ignored | {why} |\n"),
            Refused(why) => format!("| `--{name}` | **refused** | {why} |\n"),
        };
        let page = INTRODUCTION.to_owned() + &flags.into_iter().map(row).collect::<String>();
        if std::env::var_os("UPDATE_REFERENCE").is_some() {
            std::fs::write(REFERENCE, &page).unwrap();
        }
        assert!(
            page == std::fs::read_to_string(REFERENCE).unwrap(),
            "run this test with UPDATE_REFERENCE=1"
        );
    }

    #[test]
    fn the_table_declares_exactly_the_flags_that_are_done() {
        for flag in Flag::all() {
            assert_eq!(is_declared(flag.name), matches!(flag.treatment, Done(_)), "{}", flag.name);
        }
    }

    #[test]
    fn unsupported_flag_is_accepted_if_its_value_disables_it() {
        let is_refused = |name, value| matches!(Flag::named(name).unwrap().with(value), Refused(_));
        for (name, off, on) in [
            ("enable-v2", "False", "true"),
            ("proxy", "off", "readonly"),
            (
                "feature-gates",
                "InitialCorruptCheck=true, LeaseCheckpoint=false",
                "InitialCorruptCheck=true,Other=true",
            ),
        ] {
            assert!(!is_refused(name, off) && is_refused(name, on), "{name}");
        }
        assert!(is_refused("wal-dir", "false") && is_refused("force-new-cluster", "maybe"));
    }
}
