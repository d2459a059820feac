"""Moves a Kafka cluster from three real ZooKeepers to this server, by the steps of docs/zookeeper/move.md."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from harness import Lab, Member, check, free_port, run, step, wait_for

from . import kafka
from .generate import OPEN
from .servers import SUPER_USER, Ensemble, digest, mode, report
from .tools import java
from .wire import Frame, Names, Session

# Small logs and frequent snapshots, which are then written while Kafka writes. ZooKeeper deletes nothing by itself.
SETTINGS = f"""tickTime=2000
initLimit=30
syncLimit=15
admin.enableServer=false
snapCount=40
preAllocSize=64
extendedTypesEnabled=true
authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
DigestAuthenticationProvider.superDigest={digest(SUPER_USER)}
"""
NO_CLEANING = "-Dznode.container.checkIntervalMs=86400000"
# What Kafka does not use.
REQUESTS = [
    ("create", "/other", None, OPEN, 0),
    ("create", "/other/s-", "", OPEN, 2),
    ("create", "/other/s-", "", [(3, "ip", "10.0.0.0/8"), (31, "digest", digest("user:password"))], 2),
    ("delete", "/other/s-0000000000", -1),
    ("setACL", "/other", [(31, "world", "anyone"), (1, "sasl", "reader")], -1),
    ("create", "/zookeeper/quota/other", "", OPEN, 0),
    ("create", "/zookeeper/quota/other/zookeeper_limits", "count=100,bytes=-1", OPEN, 0),
    ("create", "/zookeeper/quota/other/zookeeper_stats", "count=0,bytes=0", OPEN, 0),
    ("create", "/expiring", "", OPEN, 0),
    ("createTTL", "/expiring/ttl", "", OPEN, 5, 1000),
    ("createContainer", "/expiring/container", "", OPEN, 4),
    ("createContainer", "/expiring/unused", "", OPEN, 4),
    ("multi", [("create", "/expiring/container/child", "", OPEN, 0), ("delete", "/expiring/container/child", -1)]),
]


class Machine(Member):
    """Runs ZooKeeper from a `zoo.cfg`, and after the import Trimaran from the same file."""

    def __init__(self, lab: Lab, number: int) -> None:
        super().__init__(lab, f"zk{number}")
        self.port, self.is_imported = free_port(), False
        self.line = f"server.{number}=127.0.0.1:{free_port()}:{free_port()};127.0.0.1:{self.port}\n"
        self.configuration = self.data / "zoo.cfg"
        (self.data / "data").mkdir(parents=True)
        (self.data / "data" / "myid").write_text(str(number))

    def command(self) -> list[str | Path]:
        users = self.lab.directory / "users.jaas"
        if self.is_imported:
            flags = [f"--zookeeper-sasl-users={users}", f"--listen-client-urls={self.url}"]
            return [self.lab.trimaran, "server", "--zookeeper-config", self.configuration, "--insecure", *flags]
        main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
        login = f"-Djava.security.auth.login.config={users}"
        return java(self.lab, "zookeeper", login, NO_CLEANING, main, self.configuration)

    def is_healthy(self) -> bool:
        return bool(mode(self.port))

    def import_data(self) -> str:
        """Returns the id of the new cluster."""
        output = run(self.lab.trimaran, "import", "--zookeeper-config", self.configuration)
        self.is_imported = True
        return output.split()[-1]


class ExactFrame(Frame):
    def stat(self) -> Any:
        return self.unpack("4q3iq2iq")


class Administrator(Session):
    """A session of the super user, whose responses have every field of a `Stat` as it was sent."""

    def __init__(self, port: int) -> None:
        super().__init__(port, Names())
        self.call("auth", 0, "digest", SUPER_USER)
        self.call("sync", "/")

    def receive(self) -> Frame:
        return ExactFrame(super().receive().getvalue(), self.names)

    def tree(self) -> dict[str, Any]:
        """The data, ACL and `Stat` of each znode. Closes the session."""
        znodes, paths = {}, ["/"]
        for path in paths:
            znodes[path] = self.call("getData", path, False) | self.call("getACL", path)
            check(znodes[path]["error"] == 0, f"cannot read {path}")
            children = (f"{path.rstrip('/')}/{name}" for name in self.call("getChildren", path, False)["names"])
            paths.extend(it for it in children if it not in ("/expiring", "/zookeeper/config"))
        self.call("close")
        return znodes


def real_ensemble(lab: Lab) -> tuple[Ensemble, list[Machine]]:
    ensemble, machines = Ensemble(lab), [Machine(lab, number) for number in (1, 2, 3)]
    for machine in machines:
        directories = f"dataDir={machine.data}/data\ndataLogDir={machine.data}/logs\n"
        machine.configuration.write_text(SETTINGS + directories + "".join(it.line for it in machines))
    ensemble.cluster.members = list(machines)
    ensemble.ports = {machine: machine.port for machine in machines}
    ensemble.hosts = ",".join(map(ensemble.address, machines))
    return ensemble, machines


def move(ensemble: Ensemble, machines: list[Machine], cluster: kafka.Kafka) -> None:
    with step("move: the brokers stop"):
        while cluster.brokers:
            cluster.brokers.popitem()[1].stop()
        source = Administrator(machines[0].port)
        for request in REQUESTS:
            check(source.call(*request)["error"] == 0, f"{request} has failed")
        before = source.tree()
        wait_for("equal zxids", lambda: len({report(it.port, "Zxid") for it in machines}) == 1)
    with step("move: ZooKeeper stops, each member is imported, and Trimaran starts from the same zoo.cfg"):
        for machine in machines:
            check(machine.process and machine.process.stop(), "ZooKeeper did not end by its signal")
        clusters = {machine.import_data() for machine in machines}
        check(len(clusters) == 1, f"the imports have made the clusters {clusters}")
        ensemble.start()
    with step(f"move: each member has the data, ACL and Stat of all {len(before)} znodes, and higher zxids"):
        for machine in machines:
            target = Administrator(machine.port)
            after = target.tree()
            paths = sorted(path for path in before | after if before.get(path) != after.get(path))
            check(not paths, "\n".join(f"{path}: {before.get(path)} became {after.get(path)}" for path in paths))
            check(target.last_zxid > source.last_zxid, f"the zxid {target.last_zxid} is not above the old ones")


def test(ours: Ensemble) -> None:
    ensemble, machines = real_ensemble(ours.lab)
    with step("move: three ZooKeepers start"):
        ensemble.start()
    with kafka.running(ensemble, "kafka-move", uses_sasl=True) as cluster:
        with step("move: ZooKeeper's leader is killed, and Kafka takes more records"), ensemble.leader_killed():
            cluster.produce()
        move(ensemble, machines, cluster)
        with step("move: the brokers start, every record is consumed, and a topic is created"):
            cluster.start()
            cluster.wait_for_replicas()
            cluster.consume()
            cluster.topics("--create --topic second --partitions 2 --replication-factor 3")
        with step("move, controller killed: another broker takes over, and new records are consumed"):
            old = wait_for("a controller", cluster.controller)
            cluster.brokers.pop(old).kill()
            wait_for("another controller", lambda: cluster.controller() not in (None, old))
            cluster.wait_for_replicas()
            cluster.produce()
            cluster.consume()
    with step("move: the container and the znode with a TTL are deleted in time"):
        session = Administrator(machines[0].port)
        wait_for("the deletions", lambda: session.call("getChildren", "/expiring", False)["names"] == ["unused"])
    for machine in machines:
        machine.kill()
