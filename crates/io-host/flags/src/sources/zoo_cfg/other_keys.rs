//! Sorts the keys that become no flag into harmless ones and refused ones.

use super::ZooCfg;
use super::properties::Keys;

/// The keys that tune a mechanism which this server does not have, or ask for what it always does. `*` ends a prefix.
/// docs/zookeeper/configuration.md has the same list.
pub(super) const HARMLESS: &str = "\
    initLimit syncLimit syncEnabled peerType version electionAlg electionPortBindRetry cnxTimeout quorumCnxnTimeoutMs \
    quorum.cnxn.threads.size connectToLearnerMasterLimit leaderServes leaderConnectDelayDuringRetryMs fastleader.* leader.* \
    learner.* follower.* observer.* observerMaster* forward_learner_* multiAddress.* portUnification \
    autopurge.* snapCount snapSizeLimitInKb snapshot* preAllocSize txnLogSizeLimitInKb commitLogCount forceSync \
    forceSnapshotSync fsync.warningthresholdms flushDelay maxBatchSize maxWriteQueuePollTime digest.enabled \
    closeSessionTxn.enabled serializeLastProcessedZxid.enabled \
    maxClientCnxns maxCnxns globalOutstandingLimit clientPortListenBacklog connection_throttle_* request_* \
    throttled_op_wait_time largeRequest* commitProcessor.* nio.* netty.* serverCnxnFactory tcpKeepAlive clientTcpKeepAlive \
    maxResponseCacheSize maxGetChildrenResponseCacheSize intBufferStartingSizeBytes jute.maxbuffer.extrasize watchManagerName \
    watcherClean* maxInProcessingDeadWatchers bitHashCacheSize enableEagerACLCheck localSessions* \
    extendedTypesEnabled enforceQuota znode.container.* sslQuorumReloadCertFiles client.certReload fips-mode \
    jaasLoginRenew allowSaslFailedClients clientCnxnSocket client.secure sasl.client* request.timeout \
    log.* root.logger jmx.* pathStats.* messageTracker.* metricsProvider.exportJvmInfo metricsProvider.numWorkerThreads \
    metricsProvider.maxQueueSize metricsProvider.workerShutdownTimeoutMs";

/// Keys that are harmless with a value that ends like one of these.
const HARMLESS_VALUES: [(&str, &[&str]); 6] = [
    ("authProvider.*", &[".auth.SASLAuthenticationProvider", ".auth.X509AuthenticationProvider"]),
    ("metricsProvider.className", &[".DefaultMetricsProvider", ".NullMetricsProvider"]),
    ("DigestAuthenticationProvider.enabled", &["true"]),
    ("DigestAuthenticationProvider.digestAlg", &["SHA1", "SHA-1"]),
    ("db.autocreate", &["true"]),
    ("sasl.serverconfig", &["Server"]),
];

const PEER_TLS: &str = "nodes authenticate each other with --peer-cert-file, --peer-key-file and --peer-trusted-ca-file";
const USERS: &str = "require authentication with Trimaran's users (--root-password-file)";
const QUORUMS: &str = "quorums are set with --protocol paxos, --quorums and --votes";

/// Keys that promise something unless they are `false`, and why the node cannot keep the promise.
const REFUSED: [(&str, &str); 13] = [
    ("quorum.auth*", PEER_TLS),
    ("client.portUnification", "a port serves either TLS or plain text; use secureClientPort"),
    ("group.*", QUORUMS),
    ("weight.*", QUORUMS),
    ("oraclePath", QUORUMS),
    ("enforce.auth.*", USERS),
    ("sessionRequireClientSASLAuth", USERS),
    ("requireClientAuthScheme", USERS),
    ("kerberos*", "Kerberos is not supported"),
    ("DigestAuthenticationProvider.digestAlg", "digest identities always use SHA-1"),
    ("authProvider.*", "Java plugins cannot be loaded"),
    (
        "metricsProvider.*",
        "metrics are served in Prometheus's format; TLS needs an https:// URL in --listen-metrics-urls",
    ),
    ("emulate353TTLNodes", "the TTL nodes of version 3.5.3 are not supported"),
];

const UNKNOWN: &str = "this server does not know it, and cannot tell what it promises; remove it if nothing depends on it";

fn matches(pattern: &str, key: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == key, |prefix| key.starts_with(prefix))
}

fn is_harmless(key: &str, value: &str) -> bool {
    let has_value = |(pattern, ends): &(&str, &[&str])| {
        matches(pattern, key) && ends.iter().any(|it| value.ends_with(it))
    };
    HARMLESS.split_whitespace().any(|pattern| matches(pattern, key))
        || HARMLESS_VALUES.iter().any(has_value)
}

impl ZooCfg {
    /// Notes the keys that have no effect, and returns a line for each of the others.
    pub(super) fn sort_out(&mut self, keys: Keys) -> Vec<String> {
        let is_off = |value: &String| value.eq_ignore_ascii_case("false");
        let has_admin_server = !keys.get("admin.enableServer").is_some_and(is_off);
        let mut refusals = Vec::new();
        for (key, value) in keys {
            let reason =
                REFUSED.iter().find(|(pattern, _)| matches(pattern, &key)).map(|(_, why)| *why);
            if key.starts_with("admin.") {
                if has_admin_server { &mut self.of_admin_server } else { &mut self.ignored }
                    .push(key);
            } else if is_harmless(&key, &value) || reason.is_some() && is_off(&value) {
                self.ignored.push(key);
            } else {
                refusals.push(format!("{key} is refused: {}", reason.unwrap_or(UNKNOWN)));
            }
        }
        refusals
    }
}
