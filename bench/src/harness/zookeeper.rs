//! Starts a ZooKeeper ensemble that is tuned for a small machine, and finds its leader.

use super::cluster::{Cluster, NODES, Node, Ports, address, free_ports, query};
use super::setup::Setup;
use crate::load::plain::zookeeper::SESSION_TIMEOUT_MS;
use std::fs;
use std::process::Command;
use xtask::{Result, shell};

/// JVM options for speed: a fixed-size heap and the garbage collector with the lowest CPU overhead.
pub(crate) const FOR_SPEED: &str = "-XX:+UseParallelGC -Xms1g -Xmx1g -XX:+AlwaysPreTouch";
/// JVM options for low memory usage. A full collection shrinks the heap to little more than the
/// live objects, and watches are stored as bitsets.
pub(crate) const FOR_MEMORY: &str = "-XX:+UseG1GC -Xms64m -Xmx4g -XX:MinHeapFreeRatio=5 \
    -XX:MaxHeapFreeRatio=10 \
    -Dzookeeper.watchManagerName=org.apache.zookeeper.server.watch.WatchManagerOptimized";

/// ZooKeeper tuning: fewer thread handoffs, no data tree digest, and infrequent snapshots. Every
/// write is still synced to disk.
const PROPERTIES: &str = "-Dzookeeper.nio.numWorkerThreads=0 \
    -Dzookeeper.commitProcessor.numWorkerThreads=0 -Dzookeeper.digest.enabled=false \
    -Dzookeeper.snapCount=1000000";

/// Common server settings. With a tick of 2,000 ms, the timeouts match those in ZooKeeper's
/// `zoo_sample.cfg`.
const SETTINGS: &str = "initLimit=10
syncLimit=5
maxClientCnxns=0
globalOutstandingLimit=20000
clientPortListenBacklog=1024
clientPortAddress=127.0.0.1
admin.enableServer=false
metricsProvider.className=org.apache.zookeeper.metrics.impl.NullMetricsProvider";

/// The logback configuration. ZooKeeper releases include logback, which logs every request unless
/// it is configured.
const LOGBACK: &str = r#"<configuration>
<appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%d %m%n</pattern></encoder></appender>
<root level="ERROR"><appender-ref ref="out"/></root>
</configuration>"#;

/// Starts three servers with the given JVM options, without waiting for them to be ready.
pub(crate) fn start(setup: &Setup, tick_ms: u32, java_options: &str) -> Result<Cluster> {
    let jars = setup.zookeeper()?;
    let mut cluster = Cluster::empty("zookeeper")?;
    let logback = cluster.dir.join("logback.xml");
    fs::write(&logback, LOGBACK)?;
    let ports = free_ports(NODES)?;
    let server = |(id, [_, quorum, election, _]): (usize, &Ports)| {
        format!("server.{id}=127.0.0.1:{quorum}:{election}\n")
    };
    let servers: String = (1..).zip(&ports).map(server).collect();
    for (id, [client, ..]) in (1..).zip(ports) {
        let data = cluster.dir.join(format!("n{id}"));
        fs::create_dir(&data)?;
        fs::write(data.join("myid"), format!("{id}"))?;
        let config = format!(
            "{SETTINGS}\n{servers}tickTime={tick_ms}\nmaxSessionTimeout={SESSION_TIMEOUT_MS}\n\
             clientPort={client}\ndataDir={}\n",
            data.display()
        );
        fs::write(data.join("zoo.cfg"), config)?;
        let mut command = Command::new("java");
        command.args(PROPERTIES.split_whitespace()).args(java_options.split_whitespace());
        command.arg(format!("-Dlogback.configurationFile={}", logback.display()));
        command.arg("-cp").arg(jars.join("*"));
        command.arg("org.apache.zookeeper.server.quorum.QuorumPeerMain").arg(data.join("zoo.cfg"));
        cluster.nodes.push(Node::start(command, address(client), vec![address(client)], data)?);
    }
    Ok(cluster)
}

/// Returns the ZooKeeper version, taken from the name of a jar file.
pub(crate) fn version(setup: &Setup) -> Result<String> {
    let version = |jar: fs::DirEntry| {
        Some(
            jar.file_name().to_str()?.strip_prefix("zookeeper-jute-")?.strip_suffix(".jar")?.into(),
        )
    };
    Ok(fs::read_dir(setup.zookeeper()?)?
        .flatten()
        .find_map(version)
        .ok_or("ZooKeeper jars not found")?)
}

pub(crate) fn leader(cluster: &Cluster) -> Result<&Node> {
    let leads =
        |node: &&Node| query(&node.endpoint, "srvr").is_ok_and(|it| it.contains("Mode: leader"));
    Ok(cluster.nodes.iter().find(leads).ok_or("no leader found")?)
}

/// Triggers a full garbage collection on every server.
pub(crate) fn collect_garbage(cluster: &Cluster) -> Result {
    let collect = |pid| shell::output(&format!("jcmd {pid} GC.run")).map(drop);
    cluster.pids().into_iter().try_for_each(collect)
}
