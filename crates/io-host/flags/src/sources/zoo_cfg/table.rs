//! Defines how each ZooKeeper setting is handled. The first rule that matches a key applies.

use treatment::Treatment::{self, Ignored, Obeyed, Rejected, Warned};

struct Rule {
    /// Space-separated `zoo.cfg` keys, and Java options including their leading dash. A trailing
    /// `*` matches any suffix.
    keys: &'static str,
    /// The values that the rule applies to, or empty for all values. Class names omit the package.
    values: &'static str,
    treatment: Treatment,
}

const fn rule(keys: &'static str, treatment: Treatment) -> Rule {
    Rule { keys, values: "", treatment }
}

const fn when(keys: &'static str, values: &'static str, treatment: Treatment) -> Rule {
    Rule { keys, values, treatment }
}

/// The pseudo-key that represents a Java options file.
pub(super) const OPTIONS_FILE: &str = "@FILE";

/// The keys that select the log level and the log file.
pub(super) const LOG_KEYS: &str = "root.logger console.threshold log.threshold log.dir log.file";

/// The keys that have no effect on a standalone server.
pub(super) const ENSEMBLE_KEYS: &str = "quorum.auth.* group.* weight.* oraclePath";

pub(super) const UNUSED: Treatment = Ignored("it configures a feature that is disabled");
const ALWAYS: Treatment = Ignored("it matches what this server always does");

pub(super) const NO_EFFECT: Treatment = Warned {
    why: "ZooKeeper 3.9 does not recognize this setting here, so it has no effect in ZooKeeper \
         or in Trimaran",
    hint: "check its spelling and where it is set, or remove it",
};

#[rustfmt::skip]
const RULES: &[Rule] = &[
    rule("dataDir", Obeyed("data is stored in `DATADIR/trimaran`, and the member is named `zkN` after the N in \
         `myid`")),
    rule("server.* dynamicConfigFile quorumListenOnAllIPs reconfigEnabled standaloneEnabled",
        Obeyed("each server has a single address, and the election port is not used for elections")),
    rule("clientPort clientPortAddress secureClientPort secureClientPortAddress datadir.autocreate 4lw.commands.whitelist \
          readonlymode.enabled skipACL", Obeyed("")),
    rule("tickTime minSessionTimeout maxSessionTimeout",
        Obeyed("these only determine the limits for session timeouts")),
    rule("jute.maxbuffer", Obeyed("capped at 10 MiB, with a warning")),
    rule("sessionRequireClientSASLAuth enforce.auth.enabled enforce.auth.schemes allowSaslFailedClients sasl.serverconfig \
          java.security.auth.login.config superUser* SASLAuthenticationProvider.superPassword \
          X509AuthenticationProvider.superUser DigestAuthenticationProvider.superDigest",
        Obeyed("SASL uses DIGEST-MD5; JAAS files that use Kerberos are not supported")),
    rule("sslQuorum ssl.keyStore.* ssl.trustStore.* ssl.clientAuth ssl.protocol ssl.enabledProtocols ssl.ciphersuites \
          ssl.quorum.keyStore.* ssl.quorum.trustStore.* ssl.quorum.clientAuth ssl.quorum.protocol \
          ssl.quorum.enabledProtocols ssl.quorum.ciphersuites", Obeyed("stores must be in PEM or PKCS12 format; `ssl.clientAuth=want` is not supported, \
               and `need` requires `secureClientPort`")),
    rule("audit.enable", Obeyed("the audit log uses Trimaran's format and is written to stderr")),
    rule("metricsProvider.httpHost metricsProvider.httpPort", Obeyed("most metrics have Trimaran's names")),
    when("metricsProvider.className", "PrometheusMetricsProvider", Obeyed("")),
    rule(LOG_KEYS, Obeyed("these select the log level, and a log file if an appender name contains `FILE` or `RFA`")),

    when("authProvider.*", "SASLAuthenticationProvider X509AuthenticationProvider DigestAuthenticationProvider \
          IPAuthenticationProvider", ALWAYS),
    when("serverCnxnFactory", "NIOServerCnxnFactory NettyServerCnxnFactory", ALWAYS),
    when("audit.impl.class", "Slf4jAuditLogger Log4jAuditLogger", ALWAYS),
    when("DigestAuthenticationProvider.digestAlg", "SHA1 SHA-1", ALWAYS),
    when("ssl.authProvider", "x509", ALWAYS),
    when("DigestAuthenticationProvider.enabled db.autocreate enforceQuota ssl.quorum.hostnameVerification \
          ssl.quorum.clientHostnameVerification", "true", ALWAYS),
    when("metricsProvider.className", "DefaultMetricsProvider NullMetricsProvider", UNUSED),
    when("maxClientCnxns maxCnxns", "0", UNUSED),
    when("admin.enableServer quorum.auth.* client.portUnification emulate353TTLNodes fips-mode ssl.crl ssl.ocsp ssl.quorum.crl \
          ssl.quorum.ocsp ssl.clientHostnameVerification", "false", UNUSED),

    rule("dataLogDir", Warned {
        why: "the write-ahead log is stored in dataDir, so it uses the space and I/O of that \
             disk instead",
        hint: "move DATADIR/trimaran to the faster disk, and keep this key for import and export" }),
    rule("maxClientCnxns maxCnxns", Warned {
        why: "per-address limits only apply once seven eighths of the member's connection \
             capacity is in use",
        hint: "if you rely on this limit, enforce it in your firewall; then set it to 0" }),
    rule("admin.*", Warned {
        why: "the ZooKeeper AdminServer is not implemented",
        hint: "use the four-letter words or /metrics, and set admin.enableServer=false" }),
    rule("requireClientAuthScheme -DrequireClientAuthScheme enforce.auth.scheme", Warned {
        why: "as in ZooKeeper, this setting has no effect and does not block anonymous clients",
        hint: "use sessionRequireClientSASLAuth=true to require authentication" }),
    rule("enforceQuota", Warned { why: "hard quotas are always enforced",
        hint: "delete any quotas that should not be enforced" }),
    rule("fips-mode", Warned { why: "FIPS mode is not implemented",
        hint: "remove the setting if you do not require FIPS compliance" }),
    rule("serverCnxnFactory", Warned { why: "Java plugins cannot be loaded",
        hint: "remove the setting if you do not depend on the plugin" }),
    rule("ssl.quorum.hostnameVerification ssl.quorum.clientHostnameVerification", Warned {
        why: "hostname verification is always enabled for peer certificates",
        hint: "issue certificates for the hosts in the server.N lines" }),
    rule("log.* tracelog.* auditlog.*", Warned {
        why: "there is no trace log, and the server log and audit log are configured with flags",
        hint: "use --log-rotation-config-json and --audit-log" }),
    rule("-javaagent -Dcom.sun.management.jmxremote.port", Warned {
        why: "Trimaran does not run on a JVM, so JMX and Java agents are not available",
        hint: "monitor the server with `mntr`, or scrape the metrics on metricsProvider.httpPort" }),
    rule("-Djavax.net.ssl.* -Djdk.tls.* -Dcom.sun.net.ssl.* -Djava.security.properties", Warned {
        why: "the JVM's TLS settings are not read",
        hint: "use the ssl.* and ssl.quorum.* keys" }),

    rule(OPTIONS_FILE, Rejected {
        why: "Java options files are not read, and this one may contain settings that require \
             authentication",
        hint: "pass the options on the command line, or set the properties in zoo.cfg" }),
    rule("quorum.auth.serverRequireSasl quorum.auth.learnerRequireSasl", Rejected {
        why: "members do not authenticate to each other with SASL",
        hint: "use sslQuorum=true with certificates instead" }),
    rule("client.portUnification", Rejected { why: "a port cannot serve both TLS and plaintext",
        hint: "use secureClientPort" }),
    rule("group.* weight.* oraclePath", Rejected {
        why: "a quorum is always a majority of the voters",
        hint: "remove the setting, and list non-voting servers as observers" }),
    rule("DigestAuthenticationProvider.enabled DigestAuthenticationProvider.digestAlg", Rejected {
        why: "digest authentication is always enabled and always uses SHA-1",
        hint: "remove the setting, and use SHA-1 digests in ACLs" }),
    rule("authProvider.* ssl.authProvider ssl.context.supplier.class ssl.quorum.context.supplier.class audit.impl.class \
          metricsProvider.className", Rejected { why: "Java plugins cannot be loaded", hint: "remove the setting if you do not depend on the plugin" }),
    rule("metricsProvider.httpsPort metricsProvider.ssl.*", Rejected {
        why: "the metrics endpoint cannot have a separate certificate",
        hint: "use an https:// URL in --listen-metrics-urls instead" }),
    rule("ssl.crl ssl.ocsp ssl.quorum.crl ssl.quorum.ocsp", Rejected {
        why: "revocation status is not fetched over the network",
        hint: "use --client-crl-file or --peer-crl-file instead" }),
    rule("ssl.clientHostnameVerification", Rejected {
        why: "client certificates are not checked against the client's address",
        hint: "use ACLs with the ip scheme instead" }),
    rule("db.autocreate", Rejected {
        why: "if no server has any data, they always bootstrap a new ensemble",
        hint: "remove the setting, and use --initial-cluster-state existing after the first \
             startup" }),
    rule("ensembleAuthName", Rejected {
        why: "clients cannot verify the ensemble name",
        hint: "remove the setting, and use different certificates or users for each ensemble" }),
    rule("letAnySaslUserDoX", Rejected { why: "a sasl ACL entry always matches exactly one user",
        hint: "list each user in the ACLs" }),
    rule("emulate353TTLNodes", Rejected { why: "TTL nodes in the ZooKeeper 3.5.3 format are not implemented",
        hint: "remove the setting, and recreate the TTL nodes" }),

    rule("peerType", Ignored("as in ZooKeeper, the server.N line determines the server's role")),
    rule("version", Ignored("the cluster tracks the version of its member list")),
    rule("initLimit syncLimit connectToLearnerMasterLimit cnxTimeout quorumCnxnTimeoutMs electionAlg electionPortBindRetry \
          fastleader.* leaderConnectDelayDuringRetryMs tcpKeepAlive",
        Ignored("members detect failures with their own heartbeats (see --election-timeout), and \
             keep retrying until a lagging member has caught up")),
    rule("leader.* learner.* follower.* observer.* observerMaster* forward_learner_* quorum.cnxn.threads.size multiAddress.* \
          portUnification commitLogCount forceSnapshotSync syncEnabled closeSessionTxn.enabled",
        Ignored("it tunes ZooKeeper's server-to-server protocol, which Trimaran does not use")),
    rule("quorum.auth.*", Ignored("it only matters if SASL is required between servers, which is not supported")),
    rule("leaderServes",
        Ignored("every member serves clients, and admission control protects the leader from overload")),
    rule("autopurge.* snapCount snapSizeLimitInKb snapshot* preAllocSize txnLogSizeLimitInKb serializeLastProcessedZxid.enabled \
          digest.enabled", Ignored("members write and verify their own checkpoints and logs, and delete old ones \
               automatically")),
    rule("forceSync flushDelay maxBatchSize maxWriteQueuePollTime",
        Ignored("writes are always synced to disk, and concurrent writes are batched automatically")),
    rule("globalOutstandingLimit clientPortListenBacklog connection_throttle_* request_* throttled_op_wait_time largeRequest* \
          ssl.handshakeDetectionTimeoutMillis ssl.quorum.handshakeDetectionTimeoutMillis clientTcpKeepAlive",
        Ignored("Trimaran applies its own limits to requests, handshakes and idle connections")),
    rule("commitProcessor.* nio.* netty.* maxResponseCacheSize maxGetChildrenResponseCacheSize intBufferStartingSizeBytes \
          jute.maxbuffer.extrasize watchManagerName watcherClean* maxInProcessingDeadWatchers bitHashCacheSize enableEagerACLCheck \
          ssl.sslProvider ssl.quorum.sslProvider metricsProvider.*", Ignored("it tunes threads, caches or libraries that Trimaran does not use")),
    rule("localSessions*", Ignored("all sessions are global, and support everything that local sessions do")),
    rule("extendedTypesEnabled znode.container.* -Dznode.container.*",
        Ignored("container and TTL nodes are always enabled, and each has its own timer")),
    rule("sslQuorumReloadCertFiles client.certReload",
        Ignored("certificates are always reloaded when their files change")),
    rule("kerberos* kinit security.auth_to_local jaasLoginRenew",
        Ignored("it only applies to Kerberos authentication, which is not supported")),
    rule("clientCnxnSocket client.secure sasl.client* request.timeout disableAutoWatchReset ssl.hostnameVerification \
          ssl.allowReverseDnsLookup -Dzookeeper.server.principal -Dzookeeper.server.realm", Ignored("it only applies to ZooKeeper clients")),
    rule("ssl.quorum.allowReverseDnsLookup",
        Ignored("peer certificates are checked against the host in the server.N line")),
    rule("jmx.* jvm.pause.* pathStats.* messageTracker.* fsync.warningthresholdms",
        Ignored("it configures ZooKeeper's internal diagnostics; Trimaran has its own metrics and \
             logs slow operations")),
    rule("-Dzookeeper.*", NO_EFFECT),
    rule("-D*", Ignored("it is a JVM or library property; properties that specify a logging configuration also \
         produce a warning")),
];

/// Returns true if `key` matches any of the space-separated patterns in `keys`.
pub(super) fn matches(keys: &str, key: &str) -> bool {
    keys.split_whitespace()
        .any(|it| it.strip_suffix('*').map_or(it == key, |prefix| key.starts_with(prefix)))
}

pub(super) fn treatment(key: &str, value: &str) -> Treatment {
    // Operators often forget the `zookeeper.` prefix.
    if key.strip_prefix("-D").is_some_and(|it| !it.starts_with('-') && is_binding(it, value)) {
        return NO_EFFECT;
    }
    let class = value.strip_prefix("org.apache.zookeeper.").and_then(|it| it.rsplit('.').next());
    let value = class.unwrap_or(value);
    for rule in RULES.iter().filter(|it| matches(it.keys, key)) {
        let mut values = rule.values.split_whitespace();
        if rule.values.is_empty() || values.any(|it| it.eq_ignore_ascii_case(value)) {
            return rule.treatment;
        }
    }
    NO_EFFECT
}

/// Returns true if the setting affects the node's behavior or prevents it from starting.
pub(super) fn is_binding(key: &str, value: &str) -> bool {
    matches!(treatment(key, value), Obeyed(_) | Rejected { .. })
}

/// Returns the rows for the generated reference page.
#[cfg(test)]
pub(crate) fn rows() -> Vec<treatment::Row> {
    let mut rows = Vec::new();
    for rule in RULES {
        let row = treatment::Row::new(rule.keys.split_whitespace(), rule.treatment);
        let values = Vec::from_iter(rule.values.split_whitespace()).join("` or `");
        rows.push(if values.is_empty() { row } else { row.when(format!("if `{values}`")) });
    }
    let of_ensemble = treatment::Row::new(ENSEMBLE_KEYS.split_whitespace(), UNUSED);
    rows.push(of_ensemble.when("on a standalone server"));
    rows.push(treatment::Row::new(["*"], NO_EFFECT).when("if not listed elsewhere"));
    rows
}
