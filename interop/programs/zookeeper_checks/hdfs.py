"""Runs two HDFS NameNodes with automatic failover, while the active NameNode and our leader are killed."""

import json
import shutil
from pathlib import Path

from harness import Process, check, fetch, free_port, run, step, wait_for

from .kafka import LOGGING
from .servers import Ensemble
from .tools import java

NAME_NODE = "org.apache.hadoop.hdfs.server.namenode.NameNode"
CONTROLLER = "org.apache.hadoop.hdfs.tools.DFSZKFailoverController"
PROXY_PROVIDER = "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider"


class Side:
    """A NameNode and its failover controller."""

    def __init__(self, ensemble: Ensemble, name: str) -> None:
        self.lab, self.name, self.home = ensemble.lab, name, ensemble.lab.directory / f"hdfs-{name}"
        self.rpc, self.http = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        self.processes: dict[str, Process] = {}

    def configure(self, shared: dict[str, object]) -> None:
        # The web server does not start without these directories on the class path.
        for directory in ("webapps/hdfs", "webapps/static"):
            (self.home / directory).mkdir(parents=True)
        own = {"dfs.ha.namenode.id": self.name, "dfs.ha.zkfc.port": free_port(), "hadoop.tmp.dir": self.home / "data"}
        entries = (f"<property><name>{key}</name><value>{it}</value></property>" for key, it in (shared | own).items())
        content = f"<configuration>{''.join(entries)}</configuration>"
        for file in ("core-site.xml", "hdfs-site.xml"):
            (self.home / file).write_text(content)
        (self.home / "log4j.properties").write_text(LOGGING)

    def command(self, *arguments: str) -> list[str | Path]:
        return java(self.lab, "hdfs", "--add-opens=java.base/java.lang=ALL-UNNAMED", *arguments, classes=self.home)

    def start(self) -> None:
        """Starts any processes that are not running."""
        for role, main in {"namenode": NAME_NODE, "controller": CONTROLLER}.items():
            if main not in self.processes:
                self.processes[main] = self.lab.start(f"hdfs-{self.name}-{role}", self.command(main))

    def kill(self, *mains: str) -> None:
        for main in mains:
            self.processes.pop(main).kill()

    def state(self) -> str:
        beans = json.loads(fetch(f"http://{self.http}/jmx?qry=Hadoop:service=NameNode,name=NameNodeStatus"))["beans"]
        return str(beans[0]["State"]) if beans else "starting"

    def shell(self, *arguments: str) -> str:
        return run(*self.command("org.apache.hadoop.fs.FsShell", *arguments), timeout=300)


def shared_settings(ensemble: Ensemble, sides: list[Side]) -> dict[str, object]:
    edits = ensemble.lab.directory / "hdfs-edits"
    edits.mkdir()
    return {
        "fs.defaultFS": "hdfs://c",
        "ha.zookeeper.quorum": ensemble.hosts,
        "ha.zookeeper.session-timeout.ms": 10_000,
        "dfs.nameservices": "c",
        "dfs.ha.namenodes.c": ",".join(side.name for side in sides),
        **{f"dfs.namenode.rpc-address.c.{side.name}": side.rpc for side in sides},
        **{f"dfs.namenode.http-address.c.{side.name}": side.http for side in sides},
        "dfs.namenode.shared.edits.dir": f"file://{edits}",
        "dfs.ha.automatic-failover.enabled": "true",
        "dfs.ha.fencing.methods": "shell(/bin/true)",
        "dfs.client.failover.proxy.provider.c": PROXY_PROVIDER,
    }


def start(sides: list[Side]) -> list[Side]:
    """Starts both sides, and returns the active one followed by the standby."""
    for side in sides:
        side.start()
    wait_for("an active name node and a standby", lambda: sorted(map(Side.state, sides)) == ["active", "standby"])
    return sorted(sides, key=Side.state)


def test(ensemble: Ensemble) -> None:
    first, second = sides = [Side(ensemble, name) for name in "ab"]
    with step("hdfs: one of two name nodes becomes active"):
        settings = shared_settings(ensemble, sides)
        for side in sides:
            side.configure(settings)
        run(*first.command(NAME_NODE, "-format", "-nonInteractive"))
        shutil.copytree(first.home / "data", second.home / "data")
        run(*first.command(CONTROLLER, "-formatZK", "-nonInteractive"))
        active, standby = start(sides)
        active.shell("-mkdir", "/one")
    with step("hdfs, leader and active name node killed: the standby takes over"), ensemble.leader_killed():
        active.kill(NAME_NODE)
        wait_for("the failover", lambda: standby.state() == "active")
        standby.shell("-mkdir", "/two")
        active, standby = start(sides)
    with step("hdfs, leader, name node and controller killed: the standby takes over when the session expires"):
        active.kill(CONTROLLER, NAME_NODE)
        with ensemble.leader_killed():
            wait_for("the failover", lambda: standby.state() == "active")
        listing = standby.shell("-ls", "-C", "/").split()
        check(listing == ["/one", "/two"], f"the directories are {listing}")
    standby.kill(CONTROLLER, NAME_NODE)
