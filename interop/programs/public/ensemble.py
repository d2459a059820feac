"""Helpers shared by the ZooKeeper setups: configuration files, a client and the rolling restart."""

import contextlib
import importlib
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from harness import Lab, check, run, step
from zookeeper_checks import kazoo_client

from .hosts import WAIT_SECONDS, Host, soon

MAIN = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
ZK_SERVER = Path("/usr/share/zookeeper/bin/zkServer.sh")
# Debian's zkEnv.sh has hard-coded paths. This version has the parts of the Apache script that the setups need.
ZK_ENV = """
    ZOOCFGDIR=${ZOOCFGDIR:-$ZOOBINDIR/../conf}
    if [ "$1" = --config ]; then ZOOCFGDIR=$2; shift 2; fi
    ZOOCFG=$ZOOCFGDIR/zoo.cfg
    if [ -f "$ZOOCFGDIR/java.env" ]; then . "$ZOOCFGDIR/java.env"; fi
    JAVA=$JAVA_HOME/bin/java
    CLASSPATH=/usr/share/java/zookeeper.jar
"""
# Debian does not package Kafka. This script passes the same variables as Kafka's own start script.
KAFKA_START = f"""
    #!/bin/sh
    exec "$JAVA_HOME/bin/java" $KAFKA_HEAP_OPTS -server $KAFKA_JMX_OPTS $KAFKA_LOG4J_OPTS -cp '/opt/kafka/libs/*' \\
        $KAFKA_OPTS {MAIN} "$@"
"""


def install(lab: Lab) -> None:
    kazoo_client.install(lab)
    if not (lab.installed / "kazoo" / "puresasl").exists():
        run(sys.executable, "-m", "pip", "install", "--target", lab.installed / "kazoo", "pure-sasl==0.6.2")
        importlib.invalidate_caches()


def install_zk_server(host: Host, directory: str) -> None:
    """Installs the real zkServer.sh and our `java` wrapper."""
    host.copy(ZK_SERVER, f"{directory}/zkServer.sh")
    host.write(f"{directory}/zkEnv.sh", ZK_ENV)
    host.install_java_wrapper()


def install_kafka_script(host: Host, path: str) -> None:
    host.write_script(path, KAFKA_START)
    host.install_java_wrapper()


def properties(words: str, *lines: str) -> str:
    """Returns the contents of a properties file, with one line for each word in `words`, followed by `lines`."""
    return "\n".join([*words.split(), *lines])


def server_lines(hosts: list[Host], suffix: str = "") -> list[str]:
    return [f"server.{host.number}={host.names[0]}:2888:3888{suffix}" for host in hosts]


def write_id(host: Host, data: str) -> None:
    host.mkdir(data)
    host.write(f"{data}/myid", str(host.number))


def word(host: Host, letters: str, port: int = 2181) -> str:
    return host.sh(f"echo {letters} | nc 127.0.0.1 {port}")


def acl(scheme: str, name: str) -> Any:
    return importlib.import_module("kazoo.security").make_acl(scheme, name, all=True)


@contextlib.contextmanager
def connected(host: Host, **options: Any) -> Iterator[Any]:
    """Connects a client to one server. `options` are passed to `KazooClient`."""
    retry = {"max_tries": -1, "max_delay": 0.5}
    kazoo = importlib.import_module("kazoo.client")
    client = kazoo.KazooClient(f"{host.address}:2181", connection_retry=retry, **options)
    client.start(WAIT_SECONDS)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def login(user: str, password: str) -> dict[str, Any]:
    """Returns the client options for logging in with SASL."""
    return {"sasl_options": {"mechanism": "DIGEST-MD5", "username": user, "password": password}}


def check_large_value(hosts: list[Host], mebibytes: int) -> None:
    value = bytes(mebibytes << 20)
    with connected(hosts[0], timeout=30) as client:
        client.create("/large", value)
    with connected(hosts[-1], timeout=30) as client:
        client.sync("/large")
        check(client.get("/large")[0] == value, "the large value differs")
        client.delete("/large")


def check_acls_are_skipped(client: Any) -> None:
    client.create("/foreign", b"readable", acl=[acl("ip", "192.0.2.1")])
    check(client.get("/foreign")[0] == b"readable", "the value differs")


def roll(hosts: list[Host], restart: Callable[[Host], None] = Host.restart, **options: Any) -> None:
    """Restarts each server as soon as the previous one has passed its probes and accepted a write."""
    with step("a rolling restart keeps the data"):
        with connected(hosts[0], **options) as client:
            client.create("/kept/before", makepath=True)
        for host in reversed(hosts):
            restart(host)
            with connected(host, **options) as client:
                client.retry(client.ensure_path, f"/kept/{host.name}")
        expected = {"before", *(host.name for host in hosts)}
        for host in hosts:
            with connected(host, **options) as client:
                soon(f"all znodes at {host.name}", lambda: set(client.get_children("/kept")) == expected)
