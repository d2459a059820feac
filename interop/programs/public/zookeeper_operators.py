"""The ensembles from the Strimzi and Pravega operators, which change membership with `reconfig`."""

import time
from pathlib import Path

from harness import check, fetch, run, step

from .ensemble import (
    check_acls_are_skipped,
    connected,
    install_kafka_script,
    install_zk_server,
    properties,
    roll,
    word,
    write_id,
)
from .hosts import INSECURE_OPT_IN, NO_OPT_IN, Host, Mistake, Network, soon, start_all

STRIMZI_FILE = "/tmp/zookeeper.properties"
STRIMZI_SERVICE = "my-zookeeper-nodes.kafka.svc"
STORE_PASSWORD = "made-at_the-start"
STRIMZI = """
    dataDir=/var/lib/zookeeper/data secureClientPort=2181 sslQuorum=true tickTime=2000 initLimit=5 syncLimit=2
    reconfigEnabled=true standaloneEnabled=false 4lw.commands.whitelist=* autopurge.purgeInterval=1
    admin.enableServer=false serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
"""
PRAVEGA_MEMBERS = "/data/zoo.cfg.dynamic"
PRAVEGA_WORDS = "4lw.commands.whitelist=cons, envi, conf, crst, srvr, stat, mntr, ruok"
PRAVEGA = """
    dataDir=/data reconfigEnabled=true standaloneEnabled=false skipACL=yes tickTime=2000 initLimit=10 syncLimit=2
    minSessionTimeout=4000 maxSessionTimeout=40000 maxCnxns=0 maxClientCnxns=60 globalOutstandingLimit=1000
    preAllocSize=65536 snapCount=10000 commitLogCount=500 snapSizeLimitInKb=4194304 autopurge.purgeInterval=1
    autopurge.snapRetainCount=3 quorumListenOnAllIPs=false admin.serverPort=8080
    metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
    metricsProvider.httpPort=7000 metricsProvider.exportJvmInfo=true
"""


def issue(directory: Path, name: str, common_name: str, *dns_names: str) -> None:
    """Creates `NAME.crt` and `NAME.key`. The name `ca` creates the issuing certificate."""
    command = f"openssl req -x509 -newkey rsa:2048 -nodes -sha512 -keyout {name}.key -out {name}.crt"
    if name != "ca":
        command += " -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:false"
    if dns_names:
        command += " -addext subjectAltName=" + ",".join(f"DNS:{it}" for it in dns_names)
    run(*command.split(), "-subj", f"/O=io.strimzi/CN={common_name}", cwd=directory)


def strimzi_line(host: Host, name: str) -> str:
    return f"server.{host.number}={name}:2888:3888:participant;127.0.0.1:12181"


def prepare_strimzi(host: Host, hosts: list[Host]) -> None:
    directory = host.lab.directory
    issue(directory, host.name, "my-zookeeper", *host.names[:2], f"*.{STRIMZI_SERVICE}", "my-zookeeper-client")
    export = f"""openssl pkcs12 -export -out key.p12 -name {host.name} -in {host.name}.crt -inkey {host.name}.key -chain
        -CAfile ca.crt -password pass:{STORE_PASSWORD} -keypbe aes-128-cbc -certpbe aes-128-cbc -macalg sha256"""
    run(*export.split(), cwd=directory)
    lines = ["ssl.clientAuth=need", "ssl.quorum.clientAuth=need"]
    for kind in ("key", "trust"):
        location = f"/tmp/zookeeper/cluster.{kind}store.p12"
        host.copy(directory / f"{kind}.p12", location)
        for store in (f"ssl.{kind}Store", f"ssl.quorum.{kind}Store"):
            lines += [f"{store}.location={location}", f"{store}.password={STORE_PASSWORD}", f"{store}.type=PKCS12"]
    lines += [strimzi_line(it, "0.0.0.0" if it is host else it.names[1]) for it in hosts]
    host.write(STRIMZI_FILE, properties(STRIMZI, *lines))
    write_id(host, "/var/lib/zookeeper/data")
    host.mkdir("/var/lib/zookeeper")
    install_kafka_script(host, "/opt/kafka/bin/zookeeper-server-start.sh")
    host.env |= {
        "LOG_DIR": "/var/lib/zookeeper/logs",
        "KAFKA_HEAP_OPTS": "-Xms128M",
        "KAFKA_LOG4J_OPTS": "-Dlog4j.configuration=file:/opt/kafka/custom-config/log4j.properties",
        "KAFKA_OPTS": " -Dzookeeper.skipACL=yes -Dzookeeper.electionPortBindRetry=0",
    }
    host.line = f"/opt/kafka/bin/zookeeper-server-start.sh {STRIMZI_FILE}"
    host.probes = ['test "$(echo ruok | nc 127.0.0.1 12181)" = imok']


def strimzi(network: Network) -> None:
    directory = network.lab.directory
    issue(directory, "ca", "cluster-ca v0")
    issue(directory, "operator", "cluster-operator")
    trust = f"keytool -import -noprompt -file ca.crt -keystore trust.p12 -storetype PKCS12 -storepass {STORE_PASSWORD}"
    run(*trust.split(), cwd=directory)
    tls = {
        "use_ssl": True,
        "ca": f"{directory}/ca.crt",
        "certfile": f"{directory}/operator.crt",
        "keyfile": f"{directory}/operator.key",
    }
    hosts = [Host(network, f"my-zookeeper-{index}", STRIMZI_SERVICE) for index in range(3)]
    for host in hosts:
        prepare_strimzi(host, hosts)
    hosts[0].rejects(
        Mistake(STRIMZI_FILE, STORE_PASSWORD, "wrong", "password"),
        Mistake(STRIMZI_FILE, "cluster.truststore", "absent", "absent.p12"),
        Mistake(STRIMZI_FILE, "cluster.keystore", "cluster.truststore", "truststore.p12"),
        Mistake(STRIMZI_FILE, "sslQuorum=true", "sslQuorum=false", "insecure"),
    )
    start_all(hosts)
    with step("clients need a certificate, the plain port is local, and ACLs are skipped"):
        with connected(hosts[0], **tls) as client:
            check_acls_are_skipped(client)
        hosts[1].fails(f"echo ruok | openssl s_client -quiet -connect {hosts[0].address}:2181", "certificate required")
        hosts[1].fails(f"nc -vz {hosts[0].address} 12181", "refused")
        soon("one leader", lambda: sum("Mode: leader" in word(host, "stat", 12181) for host in hosts) == 1)
    roll(hosts, **tls)
    with step("the operator adds a fourth pod with reconfig"):
        hosts.append(Host(network, "my-zookeeper-3", STRIMZI_SERVICE))
        prepare_strimzi(hosts[-1], hosts)
        hosts[-1].start()
        hosts[-1].await_probes()
        with connected(hosts[0], timeout=18, **tls) as client:
            client.reconfig(None, None, ",".join(strimzi_line(host, host.names[1]) for host in hosts))
        with connected(hosts[-1], **tls) as client:
            check(client.exists("/kept/before"), "the new pod is missing the data")


def pravega_line(host: Host, role: str) -> str:
    return f"server.{host.number}={host.names[0]}:2888:3888:{role};2181"


def reconfigure(through: Host, joining: str | None = None, leaving: str | None = None) -> str:
    """Returns the new server lines. Like Pravega's tool, this uses a short timeout and a new session per change."""
    with connected(through, timeout=3) as client:
        lines = client.reconfig(joining, leaving, None)[0].decode().splitlines()
        return "\n".join(line for line in lines if line.startswith("server."))


def set_ready(host: Host, is_ready: bool) -> None:
    """Sets a pod's readiness. Pravega's service only publishes the name of a pod while it is ready."""
    host.is_published = is_ready
    host.network.publish()


def pravega_pod(network: Network, index: int) -> Host:
    host = Host(network, f"zookeeper-{index}", "zookeeper-headless.default.svc")
    set_ready(host, False)
    write_id(host, "/data")
    host.mkdir("/data/conf")
    host.write("/data/conf/zoo.cfg", properties(PRAVEGA, PRAVEGA_WORDS, f"dynamicConfigFile={PRAVEGA_MEMBERS}"))
    install_zk_server(host, "/opt/bin")
    host.env |= INSECURE_OPT_IN | {"ZOOCFGDIR": "/data/conf", "ZOO_LOG_DIR": "/logs"}
    host.mkdir("/logs")
    host.line = "zkServer.sh --config /data/conf start-foreground"
    host.probes = [
        'test "$(echo ruok | socat stdio tcp:localhost:2181)" = imok',
        f"grep server.{host.number}= $(sed -n 's/^dynamicConfigFile=//p' /data/conf/zoo.cfg)",
    ]
    return host


def restart_pravega(host: Host) -> None:
    # The pre-stop hook waits until no other host is connected.
    soon("the clients to leave", lambda: all("/127.0.0.1:" in it for it in word(host, "cons").splitlines()))
    set_ready(host, False)
    host.restart()
    check(is_participant(host), f"the probe would add {host.name} again")
    set_ready(host, True)


def is_participant(host: Host) -> bool:
    return "participant" in host.sh(host.probes[-1])


def pravega(network: Network) -> None:
    hosts = [pravega_pod(network, index) for index in range(3)]
    first = hosts[0]
    first.write(PRAVEGA_MEMBERS, pravega_line(first, "participant"))
    first.rejects(
        NO_OPT_IN,
        Mistake("line", "/data/conf", "/data/absent", "/data/absent"),
        Mistake("/data/conf/zoo.cfg", "minSessionTimeout=4000", "minSessionTimeout=50000", "timeout"),
        Mistake("/data/myid", "1", "one", "myid"),
    )
    with step("the first pod starts alone; each other one joins as an observer, and its probe promotes it"):
        first.start()
        first.await_probes()
        set_ready(first, True)
        for host in hosts[1:]:
            host.write(PRAVEGA_MEMBERS, reconfigure(first, joining=pravega_line(host, "observer")))
            host.start()
            host.await_probes()
            reconfigure(first, leaving=str(host.number))
            # The real probe script also pauses here.
            time.sleep(1)
            reconfigure(first, joining=pravega_line(host, "participant"))
            set_ready(host, True)
            soon(f"{host.name} to be a participant", lambda host=host: is_participant(host))
    with step("ACLs are skipped, and the whitelisted commands and the metrics respond"):
        with connected(hosts[-1]) as client:
            check_acls_are_skipped(client)
        check("zk_server_state" in word(first, "mntr"), "mntr is not allowed")
        check("whitelist" in word(first, "dump"), "dump is allowed")
        check("# TYPE" in fetch(f"http://{first.address}:7000/metrics"), "there are no metrics")
    roll(hosts, restart_pravega)
