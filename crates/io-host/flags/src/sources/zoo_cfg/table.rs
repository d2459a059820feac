//! Says what becomes of each of ZooKeeper's settings. The first rule that matches a key holds.

use treatment::Treatment::{self, Ignored, Obeyed, Refused, Warned};

struct Rule {
    /// Keys of `zoo.cfg`, and options of Java with their dash. `*` ends a prefix.
    keys: &'static str,
    /// The values for which the rule holds, or nothing for all. A class needs no package.
    values: &'static str,
    treatment: Treatment,
}

const fn rule(keys: &'static str, treatment: Treatment) -> Rule {
    Rule { keys, values: "", treatment }
}

const fn when(keys: &'static str, values: &'static str, treatment: Treatment) -> Rule {
    Rule { keys, values, treatment }
}

/// The key for Java options that come from a file.
pub(super) const OPTIONS_FILE: &str = "@FILE";

/// The keys that select the level and the file of the log.
pub(super) const OF_LOG: &str = "root.logger console.threshold log.threshold log.dir log.file";

/// These have no effect on a standalone server.
pub(super) const OF_ENSEMBLE: &str = "quorum.auth.* group.* weight.* oraclePath";

pub(super) const UNUSED: Treatment = Ignored("it concerns a feature that is switched off");
const ALWAYS: Treatment = Ignored("it asks for what this server always does");

pub(super) const NO_EFFECT: Treatment = Warned {
    why: "ZooKeeper 3.9 reads no such setting in this place, so it has no effect there or here",
    remedy: "check its spelling and its place, or remove it",
};

#[rustfmt::skip]
const RULES: &[Rule] = &[
    rule("dataDir", Obeyed("the data directory is `DATADIR/trimaran`, and N in `myid` gives the name `zkN`")),
    rule("server.* dynamicConfigFile quorumListenOnAllIPs reconfigEnabled standaloneEnabled",
        Obeyed("a server has one address, and holds no elections at its election port")),
    rule("clientPort clientPortAddress secureClientPort secureClientPortAddress datadir.autocreate 4lw.commands.whitelist \
          readonlymode.enabled skipACL", Obeyed("")),
    rule("tickTime minSessionTimeout maxSessionTimeout", Obeyed("they bound the timeouts of sessions")),
    rule("jute.maxbuffer", Obeyed("a value above 10 MiB is lowered, with a warning")),
    rule("sessionRequireClientSASLAuth enforce.auth.enabled enforce.auth.schemes allowSaslFailedClients sasl.serverconfig \
          java.security.auth.login.config superUser* SASLAuthenticationProvider.superPassword \
          X509AuthenticationProvider.superUser DigestAuthenticationProvider.superDigest",
        Obeyed("SASL is DIGEST-MD5; a JAAS file with Kerberos is refused")),
    rule("sslQuorum ssl.keyStore.* ssl.trustStore.* ssl.clientAuth ssl.protocol ssl.enabledProtocols ssl.ciphersuites \
          ssl.quorum.keyStore.* ssl.quorum.trustStore.* ssl.quorum.clientAuth ssl.quorum.protocol \
          ssl.quorum.enabledProtocols ssl.quorum.ciphersuites", Obeyed("stores are in PEM or PKCS12; `ssl.clientAuth=want` is refused, and so is `need` without `secureClientPort`")),
    rule("audit.enable", Obeyed("the audit log has our format, and goes to stderr")),
    rule("metricsProvider.httpHost metricsProvider.httpPort", Obeyed("most metrics have our names")),
    when("metricsProvider.className", "PrometheusMetricsProvider", Obeyed("")),
    rule(OF_LOG, Obeyed("they select the level, and a file if the name of an appender contains `FILE` or `RFA`")),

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
        why: "the write-ahead log is in dataDir, so that disk takes its space and its syncs",
        remedy: "put DATADIR/trimaran on the faster disk, and keep this key for import and export" }),
    rule("maxClientCnxns maxCnxns", Warned {
        why: "an address is limited only once seven eighths of the node's connections are in use",
        remedy: "limit connections in the firewall if you rely on it, and set it to 0" }),
    rule("admin.*", Warned {
        why: "ZooKeeper's AdminServer is not served",
        remedy: "use the four-letter words or /metrics, and set admin.enableServer=false" }),
    rule("requireClientAuthScheme -DrequireClientAuthScheme enforce.auth.scheme", Warned {
        why: "it has no effect, as in ZooKeeper, and keeps no anonymous client out",
        remedy: "replace it with sessionRequireClientSASLAuth=true to require a login" }),
    rule("enforceQuota", Warned { why: "hard quotas are always enforced", remedy: "delete the quotas that must not hold" }),
    rule("fips-mode", Warned { why: "this server has no FIPS mode", remedy: "remove it if no rule requires one" }),
    rule("serverCnxnFactory", Warned { why: "Java plugins cannot be loaded", remedy: "remove it if nothing depends on the plugin" }),
    rule("ssl.quorum.hostnameVerification ssl.quorum.clientHostnameVerification", Warned {
        why: "nodes always check that a node's certificate names its host",
        remedy: "issue certificates for the hosts in the server lines" }),
    rule("log.* tracelog.* auditlog.*", Warned {
        why: "there is no trace log, and the other logs have their own settings",
        remedy: "use --log-rotation-config-json and --audit-log" }),
    rule("-javaagent -Dcom.sun.management.jmxremote.port", Warned {
        why: "there is no JVM, and so no JMX and no Java agent",
        remedy: "let monitors read `mntr`, or the metrics at metricsProvider.httpPort" }),
    rule("-Djavax.net.ssl.* -Djdk.tls.* -Dcom.sun.net.ssl.* -Djava.security.properties", Warned {
        why: "Java's own settings for TLS are not read",
        remedy: "use the keys ssl.* and ssl.quorum.*" }),

    rule(OPTIONS_FILE, Refused {
        why: "Java options from a file are not read, and they may require a login",
        remedy: "put those options on the command line, or their properties in zoo.cfg" }),
    rule("quorum.auth.serverRequireSasl quorum.auth.learnerRequireSasl", Refused {
        why: "the nodes of an ensemble do not log in to each other with SASL",
        remedy: "replace it with sslQuorum=true and certificates" }),
    rule("client.portUnification", Refused { why: "a port serves either TLS or plain text", remedy: "use secureClientPort" }),
    rule("group.* weight.* oraclePath", Refused {
        why: "a quorum is always a majority of the voters",
        remedy: "remove it, and list servers that should not vote as observers" }),
    rule("DigestAuthenticationProvider.enabled DigestAuthenticationProvider.digestAlg", Refused {
        why: "digest identities are always accepted, and use SHA-1",
        remedy: "remove it, and write the digests in ACLs with SHA-1" }),
    rule("authProvider.* ssl.authProvider ssl.context.supplier.class ssl.quorum.context.supplier.class audit.impl.class \
          metricsProvider.className", Refused { why: "Java plugins cannot be loaded", remedy: "remove it if nothing depends on the plugin" }),
    rule("metricsProvider.httpsPort metricsProvider.ssl.*", Refused {
        why: "metrics have no certificate of their own",
        remedy: "replace it with an https:// URL in --listen-metrics-urls" }),
    rule("ssl.crl ssl.ocsp ssl.quorum.crl ssl.quorum.ocsp", Refused {
        why: "revocations are not fetched from the network",
        remedy: "replace it with --client-crl-file or --peer-crl-file" }),
    rule("ssl.clientHostnameVerification", Refused {
        why: "a client's certificate is not compared with its address",
        remedy: "replace it with ACLs of the scheme ip" }),
    rule("db.autocreate", Refused {
        why: "servers that are all empty found a new ensemble",
        remedy: "replace it with --initial-cluster-state existing, after the first start" }),
    rule("ensembleAuthName", Refused {
        why: "clients cannot check the name of the ensemble",
        remedy: "remove it, and tell ensembles apart by their certificates or users" }),
    rule("letAnySaslUserDoX", Refused { why: "an ACL of the scheme sasl names one user", remedy: "list the users in the ACLs" }),
    rule("emulate353TTLNodes", Refused { why: "the TTL nodes of version 3.5.3 are not supported", remedy: "create them anew without it" }),

    rule("peerType", Ignored("the server's line decides its role, as in ZooKeeper")),
    rule("version", Ignored("the cluster keeps the version of its list of members")),
    rule("initLimit syncLimit connectToLearnerMasterLimit cnxTimeout quorumCnxnTimeoutMs electionAlg electionPortBindRetry \
          fastleader.* leaderConnectDelayDuringRetryMs tcpKeepAlive",
        Ignored("nodes detect failures by their own heartbeats (--election-timeout), and retry until a member has caught up")),
    rule("leader.* learner.* follower.* observer.* observerMaster* forward_learner_* quorum.cnxn.threads.size multiAddress.* \
          portUnification commitLogCount forceSnapshotSync syncEnabled closeSessionTxn.enabled",
        Ignored("it tunes the protocol between ZooKeeper's servers, which nodes do not speak")),
    rule("quorum.auth.*", Ignored("it protects nothing unless a login between servers is required, which is refused")),
    rule("leaderServes", Ignored("every node serves clients, and admission control protects the leader")),
    rule("autopurge.* snapCount snapSizeLimitInKb snapshot* preAllocSize txnLogSizeLimitInKb serializeLastProcessedZxid.enabled \
          digest.enabled", Ignored("a node writes and verifies its own checkpoints and log, and deletes the old ones by itself")),
    rule("forceSync flushDelay maxBatchSize maxWriteQueuePollTime", Ignored("every write is synced, together with those that arrive meanwhile")),
    rule("globalOutstandingLimit clientPortListenBacklog connection_throttle_* request_* throttled_op_wait_time largeRequest* \
          ssl.handshakeDetectionTimeoutMillis ssl.quorum.handshakeDetectionTimeoutMillis clientTcpKeepAlive",
        Ignored("requests, handshakes and silent connections have their own bounds, which protect the node")),
    rule("commitProcessor.* nio.* netty.* maxResponseCacheSize maxGetChildrenResponseCacheSize intBufferStartingSizeBytes \
          jute.maxbuffer.extrasize watchManagerName watcherClean* maxInProcessingDeadWatchers bitHashCacheSize enableEagerACLCheck \
          ssl.sslProvider ssl.quorum.sslProvider metricsProvider.*", Ignored("it tunes threads, caches or libraries that this server does not have")),
    rule("localSessions*", Ignored("every session is global, and can do all that a local one can")),
    rule("extendedTypesEnabled znode.container.* -Dznode.container.*", Ignored("containers and TTL nodes always work, and each has its own timer")),
    rule("sslQuorumReloadCertFiles client.certReload", Ignored("certificates always follow their files")),
    rule("kerberos* kinit security.auth_to_local jaasLoginRenew", Ignored("it matters only to a login with Kerberos, which is refused")),
    rule("clientCnxnSocket client.secure sasl.client* request.timeout disableAutoWatchReset ssl.hostnameVerification \
          ssl.allowReverseDnsLookup -Dzookeeper.server.principal -Dzookeeper.server.realm", Ignored("only ZooKeeper's clients use it")),
    rule("ssl.quorum.allowReverseDnsLookup", Ignored("a node's certificate is compared with the host in its line")),
    rule("jmx.* jvm.pause.* pathStats.* messageTracker.* fsync.warningthresholdms",
        Ignored("it diagnoses the inside of ZooKeeper; a node has its own metrics, and logs slow work")),
    rule("-Dzookeeper.*", NO_EFFECT),
    rule("-D*", Ignored("it is a property of Java or of a library; one that names a configuration of logging is also warned of")),
];

/// Whether one of the patterns in `keys` matches.
pub(super) fn matches(keys: &str, key: &str) -> bool {
    keys.split_whitespace()
        .any(|it| it.strip_suffix('*').map_or(it == key, |prefix| key.starts_with(prefix)))
}

pub(super) fn treatment(key: &str, value: &str) -> Treatment {
    // The prefix `zookeeper.` is often forgotten.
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

/// Whether the setting changes what the node does, or whether it starts.
pub(super) fn is_binding(key: &str, value: &str) -> bool {
    matches!(treatment(key, value), Obeyed(_) | Refused { .. })
}

/// The rows of the reference.
#[cfg(test)]
pub(crate) fn rows() -> Vec<treatment::Row> {
    let mut rows = Vec::new();
    for rule in RULES {
        let row = treatment::Row::new(rule.keys.split_whitespace(), rule.treatment);
        let values = Vec::from_iter(rule.values.split_whitespace()).join("` or `");
        rows.push(if values.is_empty() { row } else { row.when(format!("if `{values}`")) });
    }
    let of_ensemble = treatment::Row::new(OF_ENSEMBLE.split_whitespace(), UNUSED);
    rows.push(of_ensemble.when("on a standalone server"));
    rows.push(treatment::Row::new(["*"], NO_EFFECT).when("if no other row names it"));
    rows
}
