"""The ensembles from the Pulsar chart, the ClickHouse guide, and the Confluent and Bitnami images."""

import socket
import struct

from harness import check, fetch, step
from zookeeper_checks.kazoo_client import raises

from .ensemble import (
    MAIN,
    acl,
    check_large_value,
    connected,
    install_kafka_script,
    install_zk_server,
    login,
    properties,
    roll,
    server_lines,
    word,
    write_id,
)
from .hosts import INSECURE_OPT_IN, NO_OPT_IN, WAIT_SECONDS, Host, Mistake, Network, soon, start_all

SASL_PROVIDER = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
DIGEST_MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule"
SESSION_CLOSED_REQUIRE_SASL = -124

PULSAR = """
    dataDir=/pulsar/data/zookeeper clientPort=2181 tickTime=2000 initLimit=10 syncLimit=5 forceSync=yes
    admin.enableServer=true admin.serverPort=9990 autopurge.purgeInterval=1 autopurge.snapRetainCount=3
    sslQuorum=false portUnification=false serverCnxnFactory=org.apache.zookeeper.server.NIOServerCnxnFactory
    metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
    metricsProvider.httpPort=8000 metricsProvider.exportJvmInfo=true
"""
PULSAR_OPTIONS = """
    -cp /pulsar/conf:/pulsar/lib/* -Xms64m -Xmx128m -XX:+UseG1GC -Djute.maxbuffer=10485760
    -Djava.net.preferIPv4Stack=true -Dio.netty.tryReflectionSetAccessible=true -Dlog4j.configurationFile=log4j2.yaml
    -Dlog4j2.formatMsgNoLookups=true -Dpulsar.log.dir=/pulsar/logs -Dpulsar.log.level=info
    -Dpulsar.log.appender=RoutingAppender -Dpulsar.routing.appender.default=Console -Dcom.sun.management.jmxremote
"""
CLICKHOUSE = """
    dataDir=/opt/zookeeper/main/data dataLogDir=/opt/zookeeper/main/logs tickTime=2000 initLimit=300 syncLimit=10
    maxClientCnxns=2000 maxSessionTimeout=60000000 autopurge.purgeInterval=1 autopurge.snapRetainCount=10
    preAllocSize=131072 snapCount=3000000 leaderServes=yes standaloneEnabled=false
    dynamicConfigFile=/etc/zookeeper-main/conf/zoo.cfg.dynamic
"""
CLICKHOUSE_ENVIRONMENT = r"""
    NAME=zookeeper-main
    ZOOCFGDIR=/etc/$NAME/conf
    ZOOCFG="$ZOOCFGDIR/zoo.cfg"
    CLASSPATH="$ZOOCFGDIR:/usr/share/zookeeper/lib/zookeeper.jar"
    ZOO_LOG_DIR=/var/log/$NAME
    ZOO_LOG4J_PROP="INFO,ROLLINGFILE"
    JAVA_OPTS="-Xms128M -Xmx1G -XX:+UseG1GC \
        -Xlog:gc*=info:file=$ZOO_LOG_DIR/gc.log:time:filecount=16,filesize=16M
        -verbose:gc \
        -Djute.maxbuffer=8388608 \
        -XX:MaxGCPauseMillis=50"
"""
CONFLUENT = f"""
    dataDir=/var/lib/zookeeper/data dataLogDir=/var/lib/zookeeper/log clientPort=2181 tickTime=2000 initLimit=5
    syncLimit=2 authProvider.sasl={SASL_PROVIDER}
"""
BITNAMI = f"""
    dataDir=/bitnami/zookeeper/data clientPort=2181 tickTime=2000 initLimit=10 syncLimit=5 maxSessionTimeout=40000
    maxCnxns=0 maxClientCnxns=60 preAllocSize=65536 snapCount=100000 autopurge.purgeInterval=0
    autopurge.snapRetainCount=3 reconfigEnabled=false quorumListenOnAllIPs=false admin.enableServer=false
    admin.serverPort=8080 authProvider.1={SASL_PROVIDER} requireClientAuthScheme=sasl
"""
BITNAMI_USERS = f"""
    Client {{
        {DIGEST_MODULE} required
        username="app"
        password="first";
    }};
    Server {{
        {DIGEST_MODULE} required
        user_app="first"
        user_admin="second";
    }};
"""


def pulsar(network: Network) -> None:
    file = "/pulsar/conf/zookeeper.conf"
    hosts = [Host(network, f"pulsar-zookeeper-{index}", "pulsar-zookeeper.pulsar.svc") for index in range(3)]
    for host in hosts:
        host.write(file, properties(PULSAR, *server_lines(hosts)))
        write_id(host, "/pulsar/data/zookeeper")
        host.env |= INSECURE_OPT_IN | {"OPTS": " ".join(PULSAR_OPTIONS.split())}
        host.prelude = (
            "cd /pulsar; ZK_OPTS='-Dzookeeper.4lw.commands.whitelist=* -Dzookeeper.snapshot.trust.empty=true'"
        )
        host.install_java_wrapper()
        host.line = f"$JAVA_HOME/bin/java $ZK_OPTS $OPTS -Dpulsar.log.file=zookeeper.log {MAIN} {file}"
        host.probes = ["echo ruok | nc 127.0.0.1 2181 | grep imok"]
    hosts[0].rejects(
        NO_OPT_IN,
        Mistake("$OPTS", "10485760", "ten", "jute.maxbuffer"),
        Mistake(file, "sslQuorum=false", "sslQuorum=true", "ssl"),
        Mistake(file, "httpPort=8000", "httpPort=2181", "2181"),
        Mistake("/pulsar/data/zookeeper/myid", "1", "9", "server.9"),
    )
    start_all(hosts)
    with step("a 9 MiB znode works, all four-letter commands and metrics respond, and AdminServer causes a warning"):
        check_large_value(hosts, 9)
        check("zk_server_state" in word(hosts[0], "mntr"), "mntr is not allowed")
        check("# TYPE" in fetch(f"http://{hosts[0].address}:8000/metrics"), "there are no metrics")
        hosts[0].warns_of("admin.")
    roll(hosts)


def clickhouse(network: Network) -> None:
    conf = "/etc/zookeeper-main/conf"
    hosts = [Host(network, f"zoo{number}") for number in (1, 2, 3)]
    for host in hosts:
        host.write(f"{conf}/zoo.cfg", properties(CLICKHOUSE))
        host.write(f"{conf}/zoo.cfg.dynamic", "\n".join(server_lines(hosts, ":participant;2181")))
        host.write(f"{conf}/environment", CLICKHOUSE_ENVIRONMENT)
        write_id(host, "/opt/zookeeper/main/data")
        host.mkdir("/opt/zookeeper/main/logs")
        host.mkdir("/var/log/zookeeper-main")
        host.env |= INSECURE_OPT_IN
        host.prelude = f". {conf}/environment"
        host.line = (
            "trimaran -cp $CLASSPATH $JAVA_OPTS -Dcom.sun.management.jmxremote"
            " -Dcom.sun.management.jmxremote.local.only=false -Dzookeeper.log.dir=$ZOO_LOG_DIR"
            f" -Dzookeeper.root.logger=$ZOO_LOG4J_PROP {MAIN} $ZOOCFG"
        )
        host.probes = ["echo srvr | nc 127.0.0.1 2181 | grep -E 'Mode: (leader|follower)'"]
    hosts[0].rejects(
        NO_OPT_IN,
        Mistake(f"{conf}/zoo.cfg", "zoo.cfg.dynamic", "absent.dynamic", "absent.dynamic"),
        Mistake(f"{conf}/zoo.cfg.dynamic", "participant", "voter", "server.1"),
        Mistake(f"{conf}/environment", "8388608", "8M", "jute.maxbuffer"),
    )
    start_all(hosts)
    with step("a 7 MiB znode works, a session lasts 60,000 s, only srvr responds, and dataLogDir causes a warning"):
        check_large_value(hosts, 7)
        with socket.create_connection((hosts[0].address, 2181), WAIT_SECONDS) as connection:
            check(open_session(connection, 99_000_000) == 60_000_000, "maxSessionTimeout is not enforced")
        check("whitelist" in word(hosts[0], "mntr"), "mntr is allowed")
        hosts[0].warns_of("dataLogDir")
    roll(hosts)
    with step("the log is in the directory of zookeeper.log.dir"):
        hosts[0].sh("grep -r 'ready to serve' /var/log/zookeeper-main")


def exchange(connection: socket.socket, request: bytes) -> bytes:
    """Sends a raw frame and returns the response. kazoo does not expose session timeouts or some error codes."""
    connection.sendall(struct.pack(">i", len(request)) + request)
    with connection.makefile("rb") as responses:
        return responses.read(int.from_bytes(responses.read(4), "big"))


def open_session(connection: socket.socket, timeout_ms: int) -> int:
    """Opens a session and returns the negotiated timeout."""
    response = exchange(connection, struct.pack(">iqiqi16s?", 0, 0, timeout_ms, 0, 16, bytes(16), False))
    return int(struct.unpack_from(">ii", response)[1])


def anonymous_error(host: Host) -> int:
    """Returns the error code for `exists /` in an unauthenticated session."""
    with socket.create_connection((host.address, 2181), WAIT_SECONDS) as connection:
        open_session(connection, 10_000)
        response = exchange(connection, struct.pack(">iii1s?", 1, 3, 1, b"/", False))
        return int(struct.unpack_from(">iqi", response)[2])


def confluent(network: Network) -> None:
    file = "/etc/kafka/zookeeper.properties"
    users = "/etc/kafka/secrets/zookeeper_jaas.conf"
    jmx = "-Dcom.sun.management.jmxremote"
    hosts = [Host(network, f"zookeeper-{number}") for number in (1, 2, 3)]
    for host in hosts:
        host.write(file, properties(CONFLUENT, *server_lines(hosts)))
        host.write(users, f'Server {{ {DIGEST_MODULE} required user_kafka="secret"; }};')
        write_id(host, "/var/lib/zookeeper/data")
        host.mkdir("/var/lib/zookeeper/log")
        install_kafka_script(host, "/opt/bin/zookeeper-server-start")
        host.env |= INSECURE_OPT_IN | {
            "ZOOKEEPER_SERVER_ID": str(host.number),
            "ZOOKEEPER_CLIENT_PORT": "2181",
            "KAFKA_JMX_OPTS": f"{jmx}=true {jmx}.authenticate=false {jmx}.ssl=false",
            "KAFKA_OPTS": f"-Djava.security.auth.login.config={users} -Dzookeeper.sessionRequireClientSASLAuth=true"
            " -Dzookeeper.4lw.commands.whitelist=ruok,srvr,isro",
        }
        host.line = f"zookeeper-server-start {file}"
        host.probes = ["echo ruok | nc localhost 2181 | grep imok", "echo srvr | nc localhost 2181 | grep Mode"]
    hosts[0].rejects(
        NO_OPT_IN,
        Mistake("$KAFKA_OPTS", "zookeeper_jaas", "absent", "absent.conf"),
        Mistake(users, DIGEST_MODULE, "com.sun.security.auth.module.Krb5LoginModule", "Kerberos"),
        Mistake(file, "syncLimit=2", "group.1=1:2:3", "group.1"),
        Mistake(file, "clientPort=2181", "clientPort=2181\nclientPortAddress=192.0.2.1", "192.0.2.1"),
    )
    start_all(hosts)
    roll(hosts, **login("kafka", "secret"))
    with step("the SASL requirement and command whitelist from KAFKA_OPTS are enforced"):
        for host in hosts:
            check(anonymous_error(host) == SESSION_CLOSED_REQUIRE_SASL, f"{host.name} serves a client without a login")
            check("whitelist" not in word(host, "isro"), "isro is not allowed")
            check("whitelist" in word(host, "dump"), "dump is allowed")


def bitnami(network: Network) -> None:
    home = "/opt/bitnami/zookeeper"
    file = f"{home}/conf/zoo.cfg"
    users = f"{home}/conf/zoo_jaas.conf"
    options = f" -Xmx1024m -Xms1024m -Djava.security.auth.login.config={users} -Dzookeeper.electionPortBindRetry=0"
    hosts = [Host(network, f"zookeeper{number}") for number in (1, 2, 3)]
    for host in hosts:
        host.write(file, properties(BITNAMI, "4lw.commands.whitelist=srvr, mntr, ruok", *server_lines(hosts, ";2181")))
        host.write(users, BITNAMI_USERS)
        host.write(f"{home}/conf/java.env", f'export JVMFLAGS="{options}"')
        write_id(host, "/bitnami/zookeeper/data")
        host.mkdir(f"{home}/logs")
        install_zk_server(host, f"{home}/bin")
        host.env |= INSECURE_OPT_IN | {
            "JVMFLAGS": "",
            "ZOO_LOG_DIR": f"{home}/logs",
            "ZOO_LOG_FILE": f"{home}/logs/zookeeper.out",
        }
        host.env["PATH"] += f":{home}/bin"
        host.line = f"{home}/bin/zkServer.sh start-foreground"
        host.probes = ["echo ruok | nc -w 5 localhost 2181 | grep imok", "zkServer.sh status | grep Mode"]
    first = hosts[0]
    first.rejects(
        NO_OPT_IN,
        Mistake(file, "maxCnxns=0", "quorum.auth.enableSasl=true\nquorum.auth.serverRequireSasl=true", "quorum.auth"),
        Mistake(f"{home}/conf/java.env", "zoo_jaas", "absent", "absent.conf"),
        Mistake(users, '"second"', '"second', "zoo_jaas.conf"),
    )
    with step("the first server starts in the background, gets its ACLs, stops and starts in the foreground"):
        for host in hosts[1:]:
            host.start()
        first.sh("zkServer.sh start > /dev/null")
        soon("the client port", lambda: word(first, "ruok"))
        with connected(first, **login("app", "first")) as client:
            for path in ("/", "/zookeeper", "/zookeeper/quota"):
                client.set_acls(path, [acl("sasl", "app"), acl("sasl", "admin")])
        pid = first.sh("cat /bitnami/zookeeper/data/zookeeper_server.pid")
        first.sh("zkServer.sh stop")
        soon("the node to exit", lambda: not first.sh(f"ls /proc/{pid}/fd 2> /dev/null || true"))
        first.fails("zkServer.sh status", "not running")
        first.start()
        for host in hosts:
            host.await_probes()
    roll(hosts, **login("admin", "second"))
    with step("an unauthenticated client cannot write, and the command whitelist from zoo.cfg is applied"):
        for host in hosts:
            check("whitelist" not in word(host, "mntr"), "mntr is not allowed")
            with connected(host) as client, raises("NoAuthError"):
                client.create("/anonymous")
