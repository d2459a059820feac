"""Runs the same Kubernetes workload on etcd and on Trimaran, and prints the store's resource usage.

Both stores receive the same writes at the same rate. Before each kill, leadership is transferred to n2 or n3, because
the API server only knows the member on n1 and would have to wait for it to restart. The longest stall may therefore be
caused by a leadership transfer. CPU time is the total for all three members during the workload, including restarts.
"""

import os
import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import Lab, check, run, step, wait_for

from .api import Api, Informer
from .cluster import ControlPlane
from .node import Node

WRITERS = 8
WRITES_PER_SECOND = 200
WRITES_PER_OBJECT = 3
VALUE_BYTES = 2048
WATCHES_PER_WRITER = 2
OBJECTS_PER_DEPLOYMENT = 100
REPLICAS = 10
KILLS = 3


class Usage:
    """Tracks the total CPU time of the members across restarts, and the peak resident memory of any member."""

    def __init__(self, nodes: list[Node]) -> None:
        self.cpu_seconds = -sum(map(self._cpu_seconds, nodes))
        self.peak_kib = 0

    def add(self, node: Node) -> None:
        """Records a process's usage. Must be called exactly once for each process, just before it exits."""
        self.cpu_seconds += self._cpu_seconds(node)
        self.peak_kib = max(self.peak_kib, int(re.findall(r"VmHWM:\s*(\d+)", self._read(node, "status"))[0]))

    def _cpu_seconds(self, node: Node) -> float:
        user, system = self._read(node, "stat").rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    @staticmethod
    def _read(node: Node, file: str) -> str:
        return Path(f"/proc/{node.pods['etcd'].child.pid}/{file}").read_text()


class Workload:
    """Each writer creates and updates ConfigMaps in its own namespace, while Deployments are created concurrently."""

    def __init__(self, plane: ControlPlane, objects: int) -> None:
        self.plane, self.objects = plane, objects
        self.namespaces = [f"writer-{number}" for number in range(WRITERS)]
        self.deployments = max(1, objects // OBJECTS_PER_DEPLOYMENT)
        self.seconds = objects * WRITES_PER_OBJECT / WRITES_PER_SECOND
        for namespace in [*self.namespaces, "apps"]:
            plane.api.create_namespace(namespace)
        wait_for("the controllers", lambda: plane.api.call("GET", "/api/v1/namespaces/apps/serviceaccounts/default"))
        self.informers = {
            name: [Informer(plane.first, name) for _ in range(WATCHES_PER_WRITER)] for name in self.namespaces
        }
        self.usage, self.began = Usage(plane.nodes), time.monotonic()

    def run(self) -> str:
        """Runs the workload and returns the cells of its table row."""
        with ThreadPoolExecutor(WRITERS + 1) as threads:
            deployer = threads.submit(self._deploy)
            stalls = threads.map(self._write, self.namespaces)
            self._kill_leaders()
            stall = max(stalls)
            deployer.result()
        for node in self.plane.nodes:
            self.usage.add(node)
        took = time.monotonic() - self.began
        return f"{self.usage.cpu_seconds:.1f} s | {self.usage.peak_kib / 1024:.0f} MiB | {stall:.2f} s | {took:.0f} s"

    def _pace(self, fraction: float) -> None:
        time.sleep(max(0, self.began + fraction * self.seconds - time.monotonic()))

    def _write(self, namespace: str) -> float:
        """Runs one writer and returns the duration of its slowest write, including retries."""
        api, written, longest = Api(self.plane.first), dict[str, str](), 0.0
        names = [f"item-{number}" for number in range(self.objects // WRITERS)] * WRITES_PER_OBJECT
        for number, name in enumerate(names):
            self._pace(number / len(names))
            value, sent = os.urandom(VALUE_BYTES // 2).hex(), time.monotonic()
            api.write(namespace, name, value, is_new=name not in written)
            written[name], longest = value, max(longest, time.monotonic() - sent)
        check(api.values(namespace)[0] == written, "the list differs from the acknowledged writes")
        for informer in self.informers[namespace]:
            informer.stop_at(written)
        return longest

    def _deploy(self) -> None:
        api = Api(self.plane.first)
        for number in range(self.deployments):
            self._pace(number / self.deployments)
            api.deploy("apps", f"app-{number}", REPLICAS)
        api.wait_for_pods("apps", self.deployments * REPLICAS)

    def _kill_leaders(self) -> None:
        for number in range(KILLS):
            self._pace((number + 0.25) / KILLS)
            victim = self.plane.nodes[1 + number % 2]
            self.plane.make_leader(victim)
            self._pace((number + 0.4) / KILLS)
            self.usage.add(victim)
            victim.pods["etcd"].kill()
            self.plane.leader()
            self.plane.start_members([victim])


def measure(lab: Lab, tools: Path, objects: int) -> None:
    version = run(tools / "etcd", "--version").split()[2]
    rows = []
    for name, store in {f"etcd {version}": tools, "Trimaran": lab.bin}.items():
        with step(f"the workload on {name}"):
            plane = ControlPlane(lab, store, tools)
            plane.init()
            for node in plane.nodes[1:]:
                plane.join(node)
            workload = Workload(plane, objects)
            rows.append(f"| {name} | {workload.run()} |")
            lab.kill_all()
    print(
        f"\n{objects} ConfigMaps of {VALUE_BYTES} bytes, each written {WRITES_PER_OBJECT} times, "
        f"at {WRITES_PER_SECOND} writes/s; {workload.deployments} Deployments of {REPLICAS} Pods; "
        f"{WRITERS * WATCHES_PER_WRITER} watches; {KILLS} killed leaders.\n",
        "| store | CPU of three members | peak memory of a member | longest stall of a write | duration |",
        "|---|---:|---:|---:|---:|",
        *rows,
        sep="\n",
    )
