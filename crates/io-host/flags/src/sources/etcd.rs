//! Lists every server flag in etcd 3.5 to 3.7, along with how Trimaran handles it.
//!
//! `experimental-NAME` is the older spelling of `NAME`, and is handled the same way.

use super::table::Takes;
pub(crate) use crate::value::boolean;
use clap::Arg;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::sync::LazyLock;
use treatment::Notices;
use treatment::Treatment::{self, Ignored, Obeyed, Rejected, Warned};

pub(crate) const EXPERIMENTAL: &str = "experimental-";

/// Space-separated flag names and how they are handled. A trailing `?` marks a boolean flag, which
/// takes no value.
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
    ("warning-apply-duration", Obeyed("applies to one iteration of the event loop")),
    ("auto-compaction-retention", Obeyed("defaults to 1h, unless the binary is invoked as `etcd`")),
    ("quota-backend-bytes", Obeyed("applies to each keyspace separately")),
    ("max-request-bytes", Obeyed("capped at 10 MiB, with a warning")),
    ("max-txn-ops", Obeyed("capped at 65,536, with a warning")),
    ("cors", Obeyed("no origins are allowed by default")),
    (
        "log-outputs",
        Obeyed("`systemd/journal` logs to standard error, which systemd forwards to the journal"),
    ),
    (
        "peer-client-cert-auth?",
        Obeyed("peers always present certificates, unless --peer-auto-tls is set"),
    ),
    (
        "peer-client-cert-file peer-client-key-file",
        Obeyed(
            "a client-only certificate must have an allowed name, or come from a CA that is not \
             used for clients",
        ),
    ),
    (
        "peer-auto-tls?",
        Obeyed("peers are not authenticated, so a non-loopback address requires --insecure"),
    ),
    (
        "feature-gates",
        Ignored("each gate is listed separately; as in etcd, an unknown gate is an error"),
    ),
    (
        "snapshot-count snapshot-catchup-entries max-snapshots max-wals",
        Ignored("checkpoints and the log are limited by size instead; see --checkpoint-bytes"),
    ),
    (
        "backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bootstrap-defrag-threshold-megabytes \
         txn-mode-write-with-shared-buffer? stop-grpc-service-on-defrag?",
        NO_BBOLT,
    ),
    (
        "compaction-batch-limit compaction-sleep-interval",
        Ignored("compaction is always performed in small increments"),
    ),
    ("initial-corrupt-check?", CHECK_AT_START),
    ("corrupt-check-time compact-hash-check-enabled?", PERIODIC_CHECK),
    (
        "compact-hash-check-time",
        Ignored("it only tunes the compaction hash check, which is not implemented"),
    ),
    ("enable-lease-checkpoint? enable-lease-checkpoint-persist?", LEASE_CHECKPOINT),
    (
        "memory-mlock?",
        Warned {
            why: "data is not locked in memory, so it may be swapped out",
            hint: "disable swap, or set MemorySwapMax=0 in the systemd unit",
        },
    ),
    ("unsafe-no-fsync?", Ignored("writes are always synced to disk")),
    ("pre-vote? initial-election-tick-advance?", Ignored("pre-vote is always enabled")),
    (
        "strict-reconfig-check?",
        Obeyed(
            "learners, standbys and servers that use --join are always admitted; removals are \
             always checked",
        ),
    ),
    (
        "max-learners",
        Ignored("a cluster can have up to 16 learners, which do not count toward the quorum"),
    ),
    (
        "max-concurrent-streams",
        Ignored(
            "streams are limited by a per-client memory budget instead; see \
             docs/reference/limits.md",
        ),
    ),
    (
        "raft-read-timeout raft-write-timeout",
        Ignored("peer connections use heartbeats to detect failures"),
    ),
    (
        "socket-reuse-address? socket-reuse-port?",
        Ignored("SO_REUSEADDR is always set, so a restarted member can bind its ports immediately"),
    ),
    (
        "client-cert-file client-key-file",
        Ignored("the JSON gateway does not open a connection to its own server"),
    ),
    (
        "peer-skip-client-san-verification?",
        Ignored(
            "peer certificates are checked against the member's URL, never against the source \
             address",
        ),
    ),
    (
        "enable-log-rotation? log-rotation-config-json",
        Obeyed(
            "rotated files have a Unix timestamp in their names; `compress` is ignored with a \
             warning",
        ),
    ),
    (
        "logger log-package-levels log-output debug?",
        Warned {
            why: "the etcd 3.4 logging options are not implemented",
            hint: "use --log-level, --log-format and --log-outputs",
        },
    ),
    (
        "cluster-active-size? cluster-remove-delay? cluster-sync-interval? force? max-result-buffer? \
         max-retry-attempts? peer-election-timeout? peer-heartbeat-interval? retry-interval? snapshot? v? vv?",
        Ignored("etcd also ignores this flag"),
    ),
    (
        "config?",
        Warned {
            why: "as in etcd, the file given to this flag is not read",
            hint: "use --config-file",
        },
    ),
    ("metrics", Ignored("all metrics are always exported")),
    ("enable-pprof?", Ignored("pprof is specific to Go; use perf for profiling")),
    (
        "enable-distributed-tracing?",
        Warned {
            why: "traces are not exported",
            hint: "use --warning-unary-request-duration to log slow requests with a timing \
                 breakdown",
        },
    ),
    (
        "distributed-tracing-address distributed-tracing-instance-id \
         distributed-tracing-sampling-rate distributed-tracing-service-name",
        Ignored("it only tunes distributed tracing, which is not implemented"),
    ),
    ("downgrade-check-time v2-deprecation", Ignored("there are no older storage versions")),
    (
        "proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval proxy-write-timeout",
        Ignored("the v2 proxy is not implemented"),
    ),
    (
        "discovery-fallback discovery-proxy discovery-cacert discovery-cert discovery-key discovery-user \
         discovery-password discovery-dial-timeout discovery-request-timeout discovery-keepalive-time \
         discovery-keepalive-timeout discovery-insecure-transport? discovery-insecure-skip-tls-verify?",
        Ignored("the discovery service is not used"),
    ),
    ("discovery discovery-endpoints discovery-token", DISCOVERY),
    (
        "wal-dir",
        Rejected {
            why: "the write-ahead log is always stored in the data directory",
            hint: "move the whole --data-dir to that disk",
        },
    ),
    (
        "force-new-cluster?",
        Rejected {
            why: "it can silently lose acknowledged writes",
            hint: "use `trimaran recover quorum`",
        },
    ),
    (
        "enable-v2? enable-v2v3",
        Rejected {
            why: "the etcd v2 API is not implemented",
            hint: "remove the flag if all clients use the v3 API",
        },
    ),
    (
        "proxy",
        Rejected {
            why: "this server would start as a member instead of a proxy",
            hint: "use `trimaran proxy`",
        },
    ),
    (
        "client-cert-allowed-hostname",
        Rejected {
            why: "the hostname would not be checked, so any client certificate from the CA would \
                 be accepted",
            hint: "use --client-cert-auth with users and roles, or a dedicated CA for these \
                 clients",
        },
    ),
];

/// The feature gates in etcd 3.6 and 3.7.
pub(super) const GATES: &[(&str, Treatment)] = &[
    ("StopGRPCServiceOnDefrag TxnModeWriteWithSharedBuffer", NO_BBOLT),
    ("InitialCorruptCheck", CHECK_AT_START),
    ("CompactHashCheck AllAlpha", PERIODIC_CHECK),
    ("LeaseCheckpoint LeaseCheckpointPersist", LEASE_CHECKPOINT),
    (
        "FastLeaseKeepAlive PriorityRequest AllBeta",
        Ignored("it only tunes etcd's internal apply queue"),
    ),
    (
        "SetMemberLocalAddr",
        Warned {
            why: "the kernel chooses the source address for peer connections",
            hint: "allow that address in your firewall rules, or set `src` on the route",
        },
    ),
];

/// The subcommands of the `etcd` binary. An entry also covers all flags of its subcommands.
pub(super) const COMMANDS: &[(&str, Treatment)] = &[(
    "grpc-proxy gateway",
    Rejected {
        why: "this subcommand is not implemented",
        hint: "use `trimaran proxy`, with --listen instead of --listen-addr; --endpoints and the \
             TLS flags have the same names, but there is no --namespace and no cache",
    },
)];

const NO_BBOLT: Treatment = Ignored("Trimaran does not use bbolt");
const CHECK_AT_START: Treatment =
    Ignored("every startup verifies the checksums of the log and the loaded checkpoint");
const PERIODIC_CHECK: Treatment = Warned {
    why: "members verify their own checksums, but do not periodically compare their data with \
         each other",
    hint: "run `trimaran doctor` on a schedule to compare the members' data",
};
const LEASE_CHECKPOINT: Treatment =
    Ignored("leader changes cannot keep a lease alive indefinitely");
pub(super) const DISCOVERY: Treatment = Rejected {
    why: "the discovery service is not implemented, so each member would bootstrap a separate \
         cluster",
    hint: "use --initial-cluster, --discovery-srv or --join",
};
const NO_OP: Treatment = Ignored("this value does not enable anything");

fn find(table: &[(&str, Treatment)], name: &str) -> Option<Treatment> {
    let has_name = |names: &str| names.split_whitespace().any(|it| it == name);
    table.iter().find_map(|(names, treatment)| has_name(names).then_some(*treatment))
}

/// Returns an error if the arguments to `etcd` select a subcommand instead of starting a server.
pub fn reject_etcd_command(words: &[OsString]) -> Result<(), String> {
    let name = words.first().and_then(|it| it.to_str()).unwrap_or_default();
    let mut notices = Notices::default();
    if let Some(treatment) = find(COMMANDS, name) {
        notices.add(format!("`etcd {name}`"), treatment);
    }
    notices.check()
}

/// An etcd flag and how it is handled.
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

    /// Looks up a flag by name, with or without the `experimental-` prefix.
    pub(crate) fn named(name: &str) -> Option<Self> {
        static ALL: LazyLock<Vec<Flag>> = LazyLock::new(|| Flag::all().collect());
        let name = name.strip_prefix(EXPERIMENTAL).unwrap_or(name);
        ALL.iter().copied().find(|flag| flag.name == name)
    }

    /// Records in `notices` how this flag is handled for the given value. `origin` describes where
    /// the flag was set.
    pub(crate) fn note(self, origin: &str, value: &str, has_data: bool, notices: &mut Notices) {
        if self.name == "feature-gates" {
            return note_gates(origin, value, notices);
        }
        let is_noop = match self.name {
            "proxy" => value == "off",
            "logger" => value == "zap",
            "log-output" => ["default", "stderr"].contains(&value),
            "corrupt-check-time" => !value.contains(|it| ('1'..='9').contains(&it)),
            _ => self.is_boolean && boolean(value) == Some(false),
        };
        let treatment = match self.treatment {
            Rejected { .. } | Warned { .. } if is_noop => NO_OP,
            DISCOVERY if has_data => {
                Ignored("as in etcd, a member with existing data skips discovery")
            }
            treatment => treatment,
        };
        notices.add(origin, treatment);
    }
}

fn note_gates(origin: &str, list: &str, notices: &mut Notices) {
    for pair in list.split(',').filter(|it| !it.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let treatment = match (find(GATES, name.trim()), boolean(value.trim())) {
            (Some(Warned { .. }), Some(false)) => NO_OP,
            (Some(treatment), Some(_)) => treatment,
            _ => Rejected {
                why: "unknown feature gate or invalid value",
                hint: "use GATE=true or GATE=false, with a feature gate from etcd 3.6 or 3.7",
            },
        };
        notices.add(format!("{} in {origin}", name.trim()), treatment);
    }
}

/// Returns the flags that are accepted but hidden from the help: the flags that have no effect, and
/// the `experimental-` spelling of every flag.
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

/// Normalizes flags to two leading dashes, because etcd also accepts a single dash.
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
    fn the_table_declares_exactly_the_supported_flags() {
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
    fn a_flag_is_rejected_only_if_it_has_an_effect_in_etcd() {
        let is_rejected = |name, value| notices(name, value, false).check().is_err();
        for [name, off, on] in [
            ["enable-v2", "False", "true"],
            ["proxy", "off", "readonly"],
            ["feature-gates", "InitialCorruptCheck=true, LeaseCheckpoint=false,", "Other=true"],
        ] {
            assert!(!is_rejected(name, off) && is_rejected(name, on), "{name}");
        }
        assert!(is_rejected("wal-dir", "false") && is_rejected("force-new-cluster", "maybe"));
        assert!(is_rejected("discovery", "http://a"));
        assert_eq!(notices("discovery", "http://a", true).check(), Ok(()));
    }

    #[test]
    fn unimplemented_features_produce_a_warning_unless_disabled() {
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
