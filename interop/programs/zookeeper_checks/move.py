"""Migrates Kafka from a real three-server ZooKeeper ensemble to Trimaran and back, following docs/migrate/zookeeper.md."""

from pathlib import Path
from typing import Any

from harness import Failure, Lab, Member, check, free_port, run, step, wait_for

from . import kafka
from .generate import OPEN
from .servers import SUPER_USER, Ensemble, digest, mode, report, start_real_zookeeper
from .tools import java
from .wire import Frame, Names, Request, Session

# Use small logs and frequent snapshots, so that snapshots are taken while Kafka writes. Automatic cleanup is disabled.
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
# Requests for the features that Kafka does not use.
REQUESTS = [
    ("create", "/other", None, OPEN, 0),
    ("create", "/other/s-", "", OPEN, 2),
    ("create", "/other/s-", "", [(3, "ip", "10.0.0.0/8"), (31, "digest", digest("user:password"))], 2),
    ("delete", "/other/s-0000000000", -1),
    ("setACL", "/other", [(31, "world", "anyone"), (1, "sasl", "reader")], -1),
    ("setACL", "/zookeeper/config", [(31, "digest", digest("user:password"))], -1),
    ("create", "/zookeeper/quota/other", "", OPEN, 0),
    ("create", "/zookeeper/quota/other/zookeeper_limits", "count=100,bytes=-1", OPEN, 0),
    ("create", "/zookeeper/quota/other/zookeeper_stats", "count=0,bytes=0", OPEN, 0),
    ("create", "/expiring", "", OPEN, 0),
    ("createTTL", "/expiring/ttl", "", OPEN, 5, 1000),
    ("createContainer", "/expiring/container", "", OPEN, 4),
    ("createContainer", "/expiring/unused", "", OPEN, 4),
    ("multi", [("create", "/expiring/container/child", "", OPEN, 0), ("delete", "/expiring/container/child", -1)]),
]
# Requests sent to Trimaran before migrating back. The TTL is longer than the test.
LATER_REQUESTS = [
    ("create", "/other/s-", "later", [(1, "x509", "CN=reader"), (31, "digest", digest("user:password"))], 2),
    ("setData", "/other", "later", -1),
    ("createTTL", "/other/ttl", "", OPEN, 5, 86_400_000),
    ("createContainer", "/other/container", "", OPEN, 4),
    ("create", "/other/container/child", None, OPEN, 0),
]


class Machine(Member):
    """Runs ZooKeeper from a `zoo.cfg`. Between the import and the export, it runs Trimaran from the same file."""

    def __init__(self, lab: Lab, number: int) -> None:
        super().__init__(lab, f"zk{number}")
        self.port, self.is_imported = free_port(), False
        self.line = f"server.{number}=127.0.0.1:{free_port()}:{free_port()};127.0.0.1:{self.port}\n"
        self.configuration = self.data / "zoo.cfg"
        (self.data / "data").mkdir(parents=True)
        (self.data / "data" / "myid").write_text(str(number))

    def command(self) -> list[str | Path]:
        return self.trimaran() if self.is_imported else self.zookeeper()

    def trimaran(self) -> list[str | Path]:
        flags = [f"--zookeeper-sasl-users={self.lab.directory}/users.jaas", f"--listen-client-urls={self.url}"]
        return [self.lab.trimaran, "server", "--zookeeper-config", self.configuration, "--insecure", *flags]

    def zookeeper(self) -> list[str | Path]:
        main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
        login = f"-Djava.security.auth.login.config={self.lab.directory}/users.jaas"
        return java(self.lab, "zookeeper", login, NO_CLEANING, main, self.configuration)

    def is_healthy(self) -> bool:
        return bool(mode(self.port))

    def import_data(self) -> str:
        """Imports the ZooKeeper data and returns the ID of the new cluster."""
        output = run(self.lab.trimaran, "snapshot", "import", "--zookeeper-config", self.configuration)
        self.is_imported = True
        return output.split("of the new cluster ")[1].split(",")[0]

    def export_data(self) -> str:
        """Exports the data to ZooKeeper and returns the hash of the snapshot."""
        output = run(self.lab.trimaran, "snapshot", "export", "--zookeeper-config", self.configuration)
        self.is_imported = False
        return output.split()[-1]


class ExactFrame(Frame):
    def stat(self) -> Any:
        return self.unpack("4q3iq2iq")


class Administrator(Session):
    """A superuser session whose responses include every `Stat` field unmodified."""

    def __init__(self, port: int, last_zxid: int = 0) -> None:
        super().__init__(port, Names(), last_zxid)
        self.call("auth", 0, "digest", SUPER_USER)
        self.call("sync", "/")

    def receive(self) -> Frame:
        return ExactFrame(super().receive().getvalue(), self.names)

    def tree(self) -> dict[str, Any]:
        """Returns the data, ACL and `Stat` of every znode, and closes the session."""
        znodes, paths = {}, ["/"]
        for path in paths:
            znodes[path] = self.call("getData", path, False) | self.call("getACL", path)
            check(znodes[path]["error"] == 0, f"cannot read {path}")
            children = (f"{path.rstrip('/')}/{name}" for name in self.call("getChildren", path, False)["names"])
            paths.extend(it for it in children if it not in ("/expiring", "/zookeeper/config"))
        # Only the ACL of the membership znode is preserved by a migration.
        znodes["/zookeeper/config"] = self.call("getACL", "/zookeeper/config") | {"stat": None}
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


def check_fails(command: list[str | Path], why: str) -> None:
    try:
        run(*command, timeout=120)
    except Failure as failure:
        check(why in str(failure), f"the command failed for a different reason: {failure}")
    else:
        raise Failure(f"{command} unexpectedly succeeded")


class Stop:
    """Stops the brokers, sends the final requests, and records the resulting tree."""

    def __init__(self, machines: list[Machine], cluster: kafka.Kafka, requests: list[Request]) -> None:
        while cluster.brokers:
            cluster.brokers.popitem()[1].stop()
        self.session = Administrator(machines[0].port)
        for request in requests:
            check(self.session.call(*request)["error"] == 0, f"{request} failed")
        self.tree = self.session.tree()
        # A known difference: we compute quota usage on read, but do not update the `dataLength` to match.
        usage = self.tree["/zookeeper/quota/other/zookeeper_stats"]
        usage["stat"] = (*usage["stat"][:8], len(usage["data"]), *usage["stat"][9:])
        wait_for("equal zxids", lambda: len({report(it.port, "Zxid") for it in machines}) == 1)

    def compare(self, port: int) -> None:
        """Connects as a client that has seen the last zxid, and compares the trees."""
        target = Administrator(port, self.session.last_zxid)
        before, after = self.tree, target.tree()
        paths = sorted(path for path in before | after if before.get(path) != after.get(path))
        check(not paths, "\n".join(f"{path}: {before.get(path)} became {after.get(path)}" for path in paths))
        check(target.last_zxid > self.session.last_zxid, f"the zxid {target.last_zxid} is not above the old ones")


def move(ensemble: Ensemble, machines: list[Machine], cluster: kafka.Kafka, requests: list[Request]) -> None:
    with step("move: the brokers stop"):
        stop = Stop(machines, cluster, requests)
    with step("move: ZooKeeper stops, each member is imported, and Trimaran starts from the same zoo.cfg"):
        for machine in machines:
            check(machine.process and machine.process.stop(), "ZooKeeper did not exit because of the signal")
        clusters = {machine.import_data() for machine in machines}
        check(len(clusters) == 1, f"the imports created different clusters: {clusters}")
        ensemble.start()
    with step(f"move: each member has the data, ACL and Stat of all {len(stop.tree)} znodes, and higher zxids"):
        for machine in machines:
            stop.compare(machine.port)
    with step("move: only the fence and the notes are left in version-2"):
        left = {file.name for machine in machines for file in machine.data.glob("*/version-2/*")}
        check(left == {"log.7fffffffffffffff", "log.README"}, f"version-2 holds {left}")


def check_standalone(lab: Lab, backup: Path, stop: Stop) -> None:
    run(lab.trimaran, "snapshot", "export", backup, "--into", lab.directory / "exported")
    server, port = start_real_zookeeper(lab, "exported", "-Dznode.container.checkIntervalMs=500")
    stop.compare(port)
    session = Administrator(port)
    created = session.call("create", "/other/s-", "", OPEN, 2)
    check(created.get("path") == "/other/s-0000000005", f"unexpected sequential znode: {created}")
    session.call("delete", "/other/container/child", -1)
    wait_for("the container's deletion", lambda: session.call("exists", "/other/container", False)["error"])
    check(session.call("create", "/other/ttl/child", "", OPEN, 0)["error"] == 0, "the znode with a TTL is lost")
    server.kill()


def move_back(ensemble: Ensemble, machines: list[Machine], cluster: kafka.Kafka) -> None:
    lab, backup = ensemble.lab, ensemble.lab.directory / "backup.snap"
    with step("back: the brokers and Trimaran stop, and ZooKeeper refuses to start"):
        stop = Stop(machines, cluster, LATER_REQUESTS)
        run(lab.trimaran, "--endpoints", machines[0].url, "snapshot", "save", backup)
        for machine in machines:
            check(machine.process and machine.process.stop() == 0, "Trimaran did not stop cleanly")
        # ZooKeeper exits with 3 if it finds a log file among the snapshots, and our README file looks like one. Once
        # that file is removed, it fails on the fence file instead.
        check_fails(machines[0].zookeeper(), "exited with 3")
        (machines[0].data / "data/version-2/log.README").unlink()
        check_fails(machines[0].zookeeper(), "exited with 1")
    with step("back: a standalone ZooKeeper starts from the export of a backup, with the same tree"):
        check_standalone(lab, backup, stop)
    with step(f"back: each member is exported, and ZooKeeper has the data, ACL and Stat of {len(stop.tree)} znodes"):
        hashes = {machine.export_data() for machine in machines}
        check(len(hashes) == 1, f"the exports have the hashes {hashes}")
        ensemble.start()
        for machine in machines:
            stop.compare(machine.port)
    with step("back: the brokers start, take more records, and every record is consumed"):
        cluster.start()
        cluster.wait_for_replicas()
        cluster.produce()
        cluster.consume()
        check("second" in cluster.topics("--list"), "the topic that was created on Trimaran is missing")
    with step("back: Trimaran refuses to start on its outdated directory"):
        with ensemble.leader_killed():
            check_fails(next(it for it in machines if not it.is_running()).trimaran(), "has appeared since")


def test(ours: Ensemble) -> None:
    ensemble, machines = real_ensemble(ours.lab)
    with step("move: three ZooKeepers start"):
        ensemble.start()
    with kafka.running(ensemble, "kafka-move", uses_sasl=True) as cluster:
        with step("move: ZooKeeper's leader is killed, and Kafka takes more records"), ensemble.leader_killed():
            cluster.produce()
        move(ensemble, machines, cluster, REQUESTS)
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
            session.call("close")
        move_back(ensemble, machines, cluster)
        for machine in machines:
            (machine.data / "data" / "trimaran").rename(machine.data / "first-move")
        move(ensemble, machines, cluster, [])
        with step("second move: the brokers start, and every record is consumed"):
            cluster.start()
            cluster.wait_for_replicas()
            cluster.consume()
    for machine in machines:
        machine.kill()
