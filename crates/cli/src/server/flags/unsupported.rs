//! Rejects etcd's unimplemented server flags by name.
//!
//! An operator who sets a flag relies on it, so it must not be ignored. An "unknown flag" error would suggest a
//! spelling mistake.

use super::ServerArgs;
use crate::args::env::{Environment, variable};
use crate::failure::Failure;
use clap::CommandFactory;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

/// Flags of etcd 3.4 to 3.6 that are not implemented, besides `experimental-…`.
const NOT_YET: &[&str] = &[
    "advertise-client-http-urls",
    "backend-batch-interval",
    "backend-batch-limit",
    "backend-bbolt-freelist-type",
    "bootstrap-defrag-threshold-megabytes",
    "client-cert-allowed-hostname",
    "client-cert-file",
    "client-key-file",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "config-file",
    "corrupt-check-time",
    "cors",
    "debug",
    "discovery",
    "discovery-fallback",
    "discovery-proxy",
    "discovery-srv",
    "discovery-srv-name",
    "distributed-tracing-address",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "distributed-tracing-service-name",
    "downgrade-check-time",
    "enable-distributed-tracing",
    "enable-grpc-gateway",
    "enable-log-rotation",
    "enable-pprof",
    "enable-v2",
    "feature-gates",
    "force-new-cluster",
    "host-whitelist",
    "initial-election-tick-advance",
    "listen-client-http-urls",
    "log-format",
    "log-output",
    "log-outputs",
    "log-package-levels",
    "log-rotation-config-json",
    "logger",
    "max-concurrent-streams",
    "max-learners",
    "max-request-bytes",
    "max-snapshots",
    "max-txn-ops",
    "max-wals",
    "memory-mlock",
    "metrics",
    "peer-ca-file",
    "peer-client-cert-file",
    "peer-client-key-file",
    "peer-skip-client-san-verification",
    "pre-vote",
    "proxy",
    "proxy-dial-timeout",
    "proxy-failure-wait",
    "proxy-read-timeout",
    "proxy-refresh-interval",
    "proxy-write-timeout",
    "snapshot-catchup-entries",
    "snapshot-count",
    "socket-reuse-address",
    "socket-reuse-port",
    "strict-reconfig-check",
    "unsafe-no-fsync",
    "v2-deprecation",
    "wal-dir",
    "warning-apply-duration",
    "warning-unary-request-duration",
];

/// The experimental flags of etcd 3.5 that are implemented.
const TRIED: &[&str] = &["experimental-watch-progress-notify-interval"];

/// Whether etcd knows a flag of this name that we do not implement.
fn not_yet(name: &str) -> bool {
    let discovery = name.starts_with("discovery-") && name != "discovery-";
    let experimental = name.starts_with("experimental-") && !TRIED.contains(&name);
    experimental || discovery || NOT_YET.binary_search(&name).is_ok()
}

/// Normalizes flags to two dashes, because etcd also accepts one.
pub(crate) fn with_two_dashes(words: &[OsString]) -> Vec<OsString> {
    words.iter().map(|word| two_dashes(word)).collect()
}

fn two_dashes(word: &OsStr) -> OsString {
    match word.as_bytes() {
        [b'-', letter, _, ..] if letter.is_ascii_lowercase() => {
            let mut longer = OsString::from("-");
            longer.push(word);
            longer
        }
        _ => word.to_owned(),
    }
}

/// Refuses the first flag that is known and not implemented.
pub(crate) fn refuse_flags(words: &[OsString]) -> Result<(), Failure> {
    for word in words {
        let text = word.to_string_lossy();
        if let Some(flag) = text.strip_prefix("--") {
            let name = flag.split('=').next().unwrap_or(flag);
            if not_yet(name) {
                return Err(refusal(&format!("--{name}"), name));
            }
        }
    }
    Ok(())
}

/// The `ETCD_…` variables that match no flag of any version. etcd warns about them too.
pub(crate) fn unknown_variables(environment: &dyn Environment) -> Vec<String> {
    let known = ServerArgs::command();
    let known: Vec<&str> = known.get_arguments().filter_map(clap::Arg::get_long).collect();
    let unknown = |name: &String| {
        let flag = name.strip_prefix("ETCD_").map(|rest| rest.to_lowercase().replace('_', "-"));
        flag.is_some_and(|flag| !known.contains(&flag.as_str()) && !not_yet(&flag))
    };
    let mut names: Vec<String> = environment.names().into_iter().filter(unknown).collect();
    names.sort();
    names
}

/// Refuses the first variable whose flag is known and not implemented.
pub(crate) fn refuse_variables(environment: &dyn Environment) -> Result<(), Failure> {
    let mut names = environment.names();
    names.sort();
    for name in names {
        let Some(rest) = ["TRIMARAN_", "ETCD_"].iter().find_map(|prefix| name.strip_prefix(prefix))
        else {
            continue;
        };
        let flag = rest.to_lowercase().replace('_', "-");
        // Only the canonical spelling is that flag's variable.
        if not_yet(&flag) && name.ends_with(&variable("", &flag)) {
            return Err(refusal(&format!("{name}, which is --{flag},"), &flag));
        }
    }
    Ok(())
}

fn refusal(subject: &str, name: &str) -> Failure {
    Failure::feature(format!(
        "{subject} is a flag of etcd that is not implemented; it is refused because ignoring it could be unsafe\n  \
         try: remove {name}; `trimaran server --help` lists the supported flags"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::env::tests::FakeEnv;

    fn words(of: &[&str]) -> Vec<OsString> {
        of.iter().map(OsString::from).collect()
    }

    #[test]
    fn the_list_is_sorted_so_that_it_can_be_searched() {
        assert!(NOT_YET.is_sorted());
    }

    #[test]
    fn a_known_flag_is_refused_by_name_in_each_spelling() {
        for spelling in [&["--wal-dir=x"][..], &["--wal-dir", "x"], &["-wal-dir", "x"]] {
            let words = with_two_dashes(&words(spelling));
            let subject = refuse_flags(&words).err().map(|failure| failure.words());
            assert!(subject.unwrap_or_default().contains("--wal-dir is a flag of etcd"));
        }
        assert!(refuse_flags(&words(&["--experimental-anything"])).is_err());
        let tried = "--experimental-watch-progress-notify-interval=5s";
        assert!(refuse_flags(&words(&[tried])).is_ok());
        assert!(refuse_flags(&words(&["--name", "wal-dir", "--nonsense"])).is_ok());
    }

    #[test]
    fn an_unsupported_variable_is_refused_with_either_prefix() {
        for name in ["ETCD_CORS", "TRIMARAN_WAL_DIR", "ETCD_EXPERIMENTAL_PEER_X"] {
            let subject = refuse_variables(&FakeEnv::of(&[(name, "x")])).err();
            assert!(subject.is_some_and(|failure| failure.words().contains(name)), "{name}");
        }
        assert!(refuse_variables(&FakeEnv::of(&[("ETCD_NAME", "x"), ("ETCD_XYZ", "y")])).is_ok());
    }

    #[test]
    fn unknown_variables_are_listed() {
        let made = FakeEnv::of(&[("ETCD_NAME", "x"), ("ETCD_XYZ", "y"), ("ETCD_CERT_FILE", "z")]);
        assert_eq!(unknown_variables(&made), ["ETCD_XYZ"]);
    }
}
