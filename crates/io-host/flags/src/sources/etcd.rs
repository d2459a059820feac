//! Lists every server flag of etcd 3.5 to 3.7, and what becomes of it here.
//!
//! `experimental-NAME` is the older spelling of `NAME`, and is treated alike.

use super::table::Takes;
pub(crate) use crate::value::boolean;
use clap::Arg;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use treatment::Notices;
use treatment::Treatment::{self, Ignored, Obeyed, Refused, Warned};

pub(crate) const EXPERIMENTAL: &str = "experimental-";

/// Names, separated by spaces, and their treatment. A name that ends in `?` is a boolean, which needs no value.
pub(crate) const FLAGS: &[(&str, Treatment)] = &[
    (
        "name data-dir listen-client-urls listen-peer-urls listen-metrics-urls advertise-client-urls",
        Obeyed(""),
    ),
    (
        "initial-advertise-peer-urls initial-cluster initial-cluster-state initial-cluster-token",
        Obeyed(""),
    ),
    (
        "discovery-srv discovery-srv-name heartbeat-interval election-timeout config-file",
        Obeyed(""),
    ),
    (
        "cert-file key-file trusted-ca-file client-cert-auth? client-crl-file auto-tls? self-signed-cert-validity",
        Obeyed(""),
    ),
    (
        "peer-cert-file peer-key-file peer-trusted-ca-file peer-crl-file peer-cert-allowed-cn peer-cert-allowed-hostname",
        Obeyed(""),
    ),
    (
        "tls-min-version tls-max-version cipher-suites auth-token auth-token-ttl bcrypt-cost",
        Obeyed(""),
    ),
    (
        "grpc-keepalive-min-time grpc-keepalive-interval grpc-keepalive-timeout watch-progress-notify-interval",
        Obeyed(""),
    ),
    (
        "listen-client-http-urls enable-grpc-gateway? host-whitelist log-level log-format auto-compaction-mode",
        Obeyed(""),
    ),
    ("warning-unary-request-duration", Obeyed("")),
    ("warning-apply-duration", Obeyed("the limit for one turn of the event loop")),
    ("auto-compaction-retention", Obeyed("the default is 1h, unless the program is called `etcd`")),
    ("quota-backend-bytes", Obeyed("the limit for each keyspace")),
    ("max-request-bytes", Obeyed("more than 10 MiB is lowered to that, with a warning")),
    ("max-txn-ops", Obeyed("more than 65,536 is lowered to that, with a warning")),
    ("cors", Obeyed("no origin is allowed by default")),
    (
        "log-outputs",
        Obeyed("`systemd/journal` is standard error, which systemd passes to the journal"),
    ),
    (
        "peer-client-cert-auth?",
        Obeyed("peers always present certificates, unless --peer-auto-tls is set"),
    ),
    (
        "peer-client-cert-file peer-client-key-file",
        Obeyed("a client-only certificate needs an allowed name, or a CA that signs no clients"),
    ),
    ("peer-auto-tls?", Obeyed("it authenticates nobody, so beyond loopback it needs --insecure")),
    (
        "feature-gates",
        Ignored("each gate has a row of its own; as in etcd, an unknown one is refused"),
    ),
    (
        "snapshot-count snapshot-catchup-entries max-snapshots max-wals",
        Ignored("checkpoints and the log are bounded in bytes; see --checkpoint-bytes"),
    ),
    (
        "backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bootstrap-defrag-threshold-megabytes \
         txn-mode-write-with-shared-buffer? stop-grpc-service-on-defrag?",
        NO_BBOLT,
    ),
    (
        "compaction-batch-limit compaction-sleep-interval",
        Ignored("compaction works in small steps by itself"),
    ),
    ("initial-corrupt-check?", CHECK_AT_START),
    ("corrupt-check-time compact-hash-check-enabled?", PERIODIC_CHECK),
    ("compact-hash-check-time", Ignored("it only tunes a check that is warned of")),
    ("enable-lease-checkpoint? enable-lease-checkpoint-persist?", LEASE_CHECKPOINT),
    (
        "memory-mlock?",
        Warned {
            why: "the data is not locked in memory, and may be swapped out",
            remedy: "run without swap, or set MemorySwapMax=0 in the unit",
        },
    ),
    ("unsafe-no-fsync?", Ignored("writes are always synced")),
    ("pre-vote? initial-election-tick-advance?", Ignored("elections always begin with a pre-vote")),
    (
        "strict-reconfig-check?",
        Obeyed(
            "learners, standbys and nodes with --join are always admitted; removals are always checked",
        ),
    ),
    ("max-learners", Ignored("up to 16 members may be learners, and none counts towards a quorum")),
    (
        "max-concurrent-streams",
        Ignored("streams are bounded by the memory of each caller; see docs/reference/bounds.md"),
    ),
    ("raft-read-timeout raft-write-timeout", Ignored("peer connections have their own heartbeats")),
    (
        "socket-reuse-address? socket-reuse-port?",
        Ignored("SO_REUSEADDR is always set, so a restarted node gets its ports at once"),
    ),
    ("client-cert-file client-key-file", Ignored("the JSON gateway does not dial its own server")),
    (
        "peer-skip-client-san-verification?",
        Ignored(
            "a certificate is checked against the member's URL, never against its source address",
        ),
    ),
    (
        "enable-log-rotation? log-rotation-config-json",
        Obeyed("old files have the Unix time in their names; `compress` is warned of"),
    ),
    (
        "logger log-package-levels log-output debug?",
        Warned {
            why: "the logger of etcd 3.4 does not exist",
            remedy: "use --log-level, --log-format and --log-outputs",
        },
    ),
    (
        "cluster-active-size? cluster-remove-delay? cluster-sync-interval? force? max-result-buffer? \
         max-retry-attempts? peer-election-timeout? peer-heartbeat-interval? retry-interval? snapshot? v? vv?",
        Ignored("etcd ignores it too"),
    ),
    ("config?", Warned { why: "as in etcd, its file is not read", remedy: "use --config-file" }),
    ("metrics", Ignored("all metrics are always served")),
    ("enable-pprof?", Ignored("this is no Go program; profile it with perf")),
    (
        "enable-distributed-tracing?",
        Warned {
            why: "no traces are exported",
            remedy: "use --warning-unary-request-duration, which logs slow requests with their stages",
        },
    ),
    (
        "distributed-tracing-address distributed-tracing-instance-id \
         distributed-tracing-sampling-rate distributed-tracing-service-name",
        Ignored("it only tunes --enable-distributed-tracing, which is warned of"),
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
    ("discovery discovery-endpoints discovery-token", DISCOVERY),
    (
        "wal-dir",
        Refused {
            why: "the log is always in the data directory",
            remedy: "put --data-dir on that disk",
        },
    ),
    (
        "force-new-cluster?",
        Refused {
            why: "it can lose acknowledged writes without a word",
            remedy: "use `trimaran recover quorum`",
        },
    ),
    (
        "enable-v2? enable-v2v3",
        Refused { why: "the v2 API is not served", remedy: "remove it if all clients use v3" },
    ),
    (
        "proxy",
        Refused {
            why: "this node would become a member and not a proxy",
            remedy: "use `trimaran proxy`",
        },
    ),
    (
        "client-cert-allowed-hostname",
        Refused {
            why: "every client of the CA would be admitted",
            remedy: "use --client-cert-auth with users, or a CA for these clients",
        },
    ),
];

/// The feature gates of etcd 3.6 and 3.7.
pub(super) const GATES: &[(&str, Treatment)] = &[
    ("StopGRPCServiceOnDefrag TxnModeWriteWithSharedBuffer", NO_BBOLT),
    ("InitialCorruptCheck", CHECK_AT_START),
    ("CompactHashCheck AllAlpha", PERIODIC_CHECK),
    ("LeaseCheckpoint LeaseCheckpointPersist", LEASE_CHECKPOINT),
    (
        "FastLeaseKeepAlive PriorityRequest AllBeta",
        Ignored("it tunes etcd's queue of entries to apply"),
    ),
    (
        "SetMemberLocalAddr",
        Warned {
            why: "the kernel chooses the source address of connections to peers",
            remedy: "allow that address in firewalls, or set `src` in the route",
        },
    ),
];

/// The commands of the program `etcd`, with all their flags.
pub(super) const COMMANDS: &[(&str, Treatment)] = &[(
    "grpc-proxy gateway",
    Refused {
        why: "it is not implemented",
        remedy: "`trimaran proxy`, with --listen for --listen-addr; --endpoints and the flags for certificates \
                 have the same names. It has no --namespace and no cache",
    },
)];

const NO_BBOLT: Treatment = Ignored("there is no bbolt database");
const CHECK_AT_START: Treatment =
    Ignored("every start verifies the checksums of the log and of the checkpoint that it loads");
const PERIODIC_CHECK: Treatment = Warned {
    why: "members verify their own checksums, but do not compare their data periodically",
    remedy: "run `trimaran doctor` from a timer, which compares it",
};
const LEASE_CHECKPOINT: Treatment = Ignored("changes of leader never keep a lease alive for ever");
pub(super) const DISCOVERY: Treatment = Refused {
    why: "without the discovery service each node would start a cluster of its own",
    remedy: "use --initial-cluster, --discovery-srv or --join",
};
const ASKS_NOTHING: Treatment = Ignored("this value asks for nothing");

fn find(table: &[(&str, Treatment)], name: &str) -> Option<Treatment> {
    let has_name = |names: &str| names.split_whitespace().any(|it| it == name);
    table.iter().find_map(|(names, treatment)| has_name(names).then_some(*treatment))
}

/// Fails if the words after `etcd` start something else than a server.
pub fn refuse_etcd_command(words: &[OsString]) -> Result<(), String> {
    let name = words.first().and_then(|it| it.to_str()).unwrap_or_default();
    let mut notices = Notices::default();
    if let Some(treatment) = find(COMMANDS, name) {
        notices.add(format!("`etcd {name}`"), treatment);
    }
    notices.check()
}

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

    /// Notes what becomes of it with this value. `origin` says how it was given.
    pub(crate) fn note(self, origin: &str, value: &str, has_data: bool, notices: &mut Notices) {
        if self.name == "feature-gates" {
            return note_gates(origin, value, notices);
        }
        let asks_nothing = match self.name {
            "proxy" => value == "off",
            "logger" => value == "zap",
            "log-output" => ["default", "stderr"].contains(&value),
            "corrupt-check-time" => !value.contains(|it| ('1'..='9').contains(&it)),
            _ => self.is_boolean && boolean(value) == Some(false),
        };
        let treatment = match self.treatment {
            Refused { .. } | Warned { .. } if asks_nothing => ASKS_NOTHING,
            DISCOVERY if has_data => Ignored("as in etcd, a member with data discovers nothing"),
            treatment => treatment,
        };
        notices.add(origin, treatment);
    }
}

fn note_gates(origin: &str, list: &str, notices: &mut Notices) {
    for pair in list.split(',').filter(|it| !it.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let treatment = match (find(GATES, name.trim()), boolean(value.trim())) {
            (Some(Warned { .. }), Some(false)) => ASKS_NOTHING,
            (Some(treatment), Some(_)) => treatment,
            _ => Refused {
                why: "the gate or its value is unknown",
                remedy: "GATE=true or GATE=false, with a gate of etcd 3.6 or 3.7",
            },
        };
        notices.add(format!("{} in {origin}", name.trim()), treatment);
    }
}

/// The flags that are accepted and left out of the help: those without effect, and the older spelling of all.
pub(super) fn hidden_args() -> Vec<Arg> {
    let mut args = Vec::new();
    for flag in Flag::all() {
        let takes = if flag.is_boolean { Takes::Switch } else { Takes::Value("VALUE") };
        if !matches!(flag.treatment, Obeyed(_)) {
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
    use std::collections::BTreeSet;

    #[test]
    fn the_table_lists_every_flag_once() {
        let names: BTreeSet<_> = Flag::all().map(|flag| flag.name).collect();
        assert_eq!(names.len(), Flag::all().count());
    }

    #[test]
    fn the_table_declares_exactly_the_flags_that_are_obeyed() {
        for flag in Flag::all() {
            assert_eq!(
                is_declared(flag.name),
                matches!(flag.treatment, Obeyed(_)),
                "{}",
                flag.name
            );
        }
    }

    fn notices(name: &str, value: &str, has_data: bool) -> Notices {
        let mut notices = Notices::default();
        Flag::named(name).unwrap().note(name, value, has_data, &mut notices);
        notices
    }

    #[test]
    fn a_flag_is_refused_only_where_it_has_an_effect_in_etcd() {
        let is_refused = |name, value| notices(name, value, false).check().is_err();
        for [name, off, on] in [
            ["enable-v2", "False", "true"],
            ["proxy", "off", "readonly"],
            ["feature-gates", "InitialCorruptCheck=true, LeaseCheckpoint=false,", "Other=true"],
        ] {
            assert!(!is_refused(name, off) && is_refused(name, on), "{name}");
        }
        assert!(is_refused("wal-dir", "false") && is_refused("force-new-cluster", "maybe"));
        assert!(is_refused("discovery", "http://a"));
        assert_eq!(notices("discovery", "http://a", true).check(), Ok(()));
    }

    #[test]
    fn a_flag_on_which_its_owner_may_rely_is_warned_of_unless_it_is_off() {
        for [name, off, on] in [
            ["experimental-corrupt-check-time", "0s", "240m"],
            ["memory-mlock", "false", "true"],
            ["enable-distributed-tracing", "false", "true"],
            ["logger", "zap", "capnslog"],
            ["feature-gates", "CompactHashCheck=false", "CompactHashCheck=true"],
        ] {
            assert_eq!(
                [off, on].map(|it| notices(name, it, false).warnings.len()),
                [0, 1],
                "{name}"
            );
        }
    }
}
