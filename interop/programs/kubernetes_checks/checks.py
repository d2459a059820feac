"""Tests a cluster that kubeadm sets up on Trimaran, and a cluster that migrates from etcd and back."""

import itertools
import json
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from pathlib import Path
from typing import Any

from harness import DEADLINE_SECONDS, Lab, check, run, step, wait_for

from .api import Api, Informer, config_maps
from .cluster import WITH_ETCDCTL_VARIABLES, ControlPlane, configure_first, etcdutl_restore
from .node import DATA, Node

BUMP = ["--bump-revision", "1000000000", "--mark-compacted"]


def operate(lab: Lab, tools: Path) -> None:
    """Tests the commands in docs/migrate/kubernetes.md."""
    plane, backup = ControlPlane(lab, lab.bin, tools), lab.directory / "backup.db"
    with step("kubeadm init: the manifest's command starts Trimaran, and the API server is ready"):
        plane.init()
        check_program(plane, lab.trimaran)
    for node in plane.nodes[1:]:
        with step(f"kubeadm join: {node.name} becomes a voter"):
            plane.join(node)
            check(node.name in plane.voters(), f"{node.name} does not vote")
    with step("kubeadm's preflight accepts the cluster as an external etcd"):
        preflight(plane)
    with step("writes, a watch and the controllers keep working when the leader is killed"):
        work_through_kill(plane, plane.nodes[1])
    with step("they keep working when the leader is the API server's own member and is restarted"):
        work_through_kill(plane, plane.first)
    with step("etcdctl saves a snapshot and etcdutl verifies it, using both our tools and etcd's"):
        saved = save(plane, backup)
    with step("restoring three members undoes later writes, and forces old watches to relist"):
        restore_all(plane, backup, saved)
    with step("a restore of one member needs only --data-dir"):
        restore_one(plane, backup, saved)
    lab.kill_all()


def check_program(plane: ControlPlane, expected: Path) -> None:
    for node in plane.running():
        program = Path(f"/proc/{node.pods['etcd'].child.pid}/exe")
        check(program.samefile(expected), f"{node.name} runs {program.resolve()}")


def preflight(plane: ControlPlane) -> None:
    """Checks that no preflight warning concerns etcd. Errors are downgraded because some checks need a kubelet."""
    node, pki = Node(plane.lab, 4), plane.first.etc / "pki"
    external = {
        "endpoints": [member.client_url for member in plane.nodes],
        "caFile": f"{pki}/etcd/ca.crt",
        "certFile": f"{pki}/apiserver-etcd-client.crt",
        "keyFile": f"{pki}/apiserver-etcd-client.key",
    }
    configure_first(node, etcd={"external": external})
    command = node.kubeadm("init phase preflight --dry-run --ignore-preflight-errors=all --v=1")
    kubeadm = plane.lab.start("n4-kubeadm", command, {"KUBEADM_INIT_DRYRUN_DIR": str(node.etc)})
    check(kubeadm.child.wait(DEADLINE_SECONDS) == 0, "the preflight failed")
    check("validating the external etcd version" in kubeadm.output(), "the preflight did not query the store")
    check("ExternalEtcd" not in kubeadm.output(), "the preflight reported a problem with the store")


def work_through_kill(plane: ControlPlane, victim: Node) -> None:
    namespace, written, done = f"kill-{victim.name}", dict[str, str](), threading.Event()

    def write() -> None:
        api = Api(plane.first)
        for number in itertools.takewhile(lambda _: not done.wait(0.02), itertools.count()):
            api.write(namespace, f"item-{number}", str(number))
            written[f"item-{number}"] = str(number)

    def wait_for_writes() -> None:
        count = len(written) + 50
        wait_for("more writes", lambda: writer.result() if writer.done() else len(written) >= count)

    plane.api.create_namespace(namespace)
    plane.make_leader(victim)
    informer = Informer(plane.first, namespace)
    writer = ThreadPoolExecutor().submit(write)
    try:
        wait_for_writes()
        plane.api.deploy(namespace, "before", 20)
        victim.pods["etcd"].kill()
        if victim is plane.first:
            plane.start_members([victim])
        wait_for_writes()
        plane.api.deploy(namespace, "after", 20)
        plane.api.wait_for_pods(namespace, 40)
    finally:
        done.set()
    writer.result()
    check(plane.api.values(namespace)[0] == written, "the list differs from the acknowledged writes")
    informer.stop_at(written)
    plane.start_members([node for node in plane.nodes if not node.is_running("etcd")])


def save(plane: ControlPlane, file: Path) -> dict[str, str]:
    """Writes to the `default` namespace, saves a snapshot, and returns the values that it contains."""
    plane.api.write("default", "saved", "before the backup")
    values, version = plane.api.values("default")
    both = (plane.lab.bin, plane.tools)
    for programs in both:
        etcdctl = [*WITH_ETCDCTL_VARIABLES, programs / "etcdctl"]
        check(plane.first.run(*etcdctl, "member", "list").count(", started, ") == 3, "a member is missing")
        plane.first.run(*etcdctl, "snapshot", "save", file)
        ours, status = (json.loads(run(it / "etcdutl", "snapshot", "status", file, "--write-out=json")) for it in both)
        check(status["revision"] >= int(version) and status["totalKey"] > 100, f"the snapshot is missing data: {status}")
        check(all(ours[it] == status[it] for it in ("hash", "revision", "totalKey")), f"{ours} is not {status}")
    return values


def restore_all(plane: ControlPlane, file: Path, saved: dict[str, str]) -> None:
    for number in range(100):
        plane.api.write("default", f"lost-{number}", "after the backup")
    seen = plane.api.values("default")[1]
    plane.stop_kubernetes()
    plane.stop_members()
    plane.replace_data(*etcdutl_restore(plane.lab.bin, file), *BUMP)
    plane.start_members(plane.nodes)
    watch = plane.etcdctl_command("watch", "--prefix", "/registry/", f"--rev={seen}")
    stderr = subprocess.run(watch, capture_output=True, text=True, timeout=DEADLINE_SECONDS).stderr
    check("required revision has been compacted" in stderr, f"unexpected error for an old watch: {stderr}")
    plane.start_kubernetes()
    event = next(Api(plane.first).watch(config_maps("default"), seen, seconds=60), {})
    check(event.get("object", {}).get("code") == HTTPStatus.GONE, f"unexpected event for an old watch: {event}")
    check(plane.api.values("default")[0] == saved, "the values do not match the backup")
    check(sorted(plane.voters()) == ["n1", "n2", "n3"], "a member is missing")
    check_controllers(plane, "restored")


def restore_one(plane: ControlPlane, file: Path, saved: dict[str, str]) -> None:
    """Restores without member flags. The restore then names the member `default`, while the manifest names it n1."""
    plane.stop_kubernetes()
    plane.stop_members()
    shutil.rmtree(plane.first.data)
    plane.first.run(*etcdutl_restore(plane.lab.bin, file), *BUMP)
    plane.start_members([plane.first])
    plane.start_kubernetes()
    check(plane.api.values("default")[0] == saved, "the values do not match the backup")
    plane.api.write("default", "alone", "after the restore")


def check_controllers(plane: ControlPlane, namespace: str) -> None:
    plane.api.create_namespace(namespace)
    plane.api.deploy(namespace, "web", 5)
    plane.api.wait_for_pods(namespace, 5)


def move(lab: Lab, tools: Path) -> None:
    """Tests the commands in docs/migrate/etcd.md."""
    plane = ControlPlane(lab, tools, tools)
    with step("kubeadm sets up three members of etcd"):
        plane.init()
        for node in plane.nodes[1:]:
            plane.join(node)
        check_controllers(plane, "on-etcd")
    with step("import of a stopped data directory keeps keys, history and leases"):
        contents, old = Contents(plane), lab.directory / "etcd-data"
        plane.stop_members()
        shutil.copytree(max((node.data for node in plane.nodes), key=lambda data: revision_of(lab, data)), old)
        plane.replace_data(lab.trimaran, "snapshot", "import", old, "--data-dir", DATA)
        contents.check_on(lab.bin)
    with step("Kubernetes keeps working on Trimaran, even when the leader is killed"):
        plane.start_kubernetes()
        plane.api.wait_for_pods("on-etcd", 5)
        work_through_kill(plane, plane.nodes[2])
    with step("etcd's etcdutl restores our snapshot, with keys, history and leases"):
        move_by_snapshot(plane, tools, *etcdutl_restore(tools, lab.directory / "move.db"))
    with step("Kubernetes keeps working on etcd"):
        plane.start_kubernetes()
        plane.api.wait_for_pods("kill-n3", 40)
        check_controllers(plane, "back-on-etcd")
    with step("import of etcd's snapshot keeps keys, history and leases"):
        move_by_snapshot(plane, lab.bin, lab.trimaran, "snapshot", "import", lab.directory / "move.db", "--data-dir", DATA)
    lab.kill_all()


def revision_of(lab: Lab, data: Path) -> int:
    return int(json.loads(run(lab.trimaran, "snapshot", "status", data, "--write-out=json"))["revision"])


def move_by_snapshot(plane: ControlPlane, store: Path, *restore: str | Path) -> None:
    contents = Contents(plane)
    plane.etcdctl("snapshot", "save", plane.lab.directory / "move.db")
    plane.stop_members()
    plane.replace_data(*restore)
    contents.check_on(store)


class Contents:
    """Stops Kubernetes and records the store's contents, for comparison after a migration."""

    def __init__(self, plane: ControlPlane) -> None:
        self.plane = plane
        wait_for("the API server's key", self._has_api_server_key)
        plane.stop_kubernetes()
        self.marker = plane.query("lease", "grant", "3600")["ID"]
        earlier = plane.query("put", "/marker", "earlier")["header"]["revision"]
        last = plane.query("put", "/marker", "leased", f"--lease={self.marker:x}")["header"]["revision"]
        self.pairs = {revision: self._pairs(revision, plane.first) for revision in (earlier, last)}
        self.event_leases = {pair["lease"] for pair in plane.query("get", "--prefix", "/registry/events/")["kvs"]}
        self.leases = self._leases()

    def _has_api_server_key(self) -> bool:
        """Returns true if the API server's address key exists. The key is attached to a 15-second lease."""
        return bool(self.plane.etcdctl("get", "--prefix", "--keys-only", "/registry/masterleases/"))

    def _pairs(self, revision: int, node: Node) -> Any:
        """Returns all keys at a revision, each with its value, revisions, version and lease."""
        return self.plane.query("get", "--prefix", "", f"--rev={revision}", node=node)["kvs"]

    def _leases(self) -> dict[int, tuple[int, list[str]]]:
        """Returns the granted TTL and the keys of each lease that outlasts the test."""
        leases = {}
        for lease in [self.marker, *self.event_leases]:
            found = self.plane.query("lease", "timetolive", "--keys", f"{lease:x}")
            check(found["ttl"] > 0, f"the lease {lease:x} expired")
            leases[lease] = (found["granted-ttl"], sorted(found["keys"]))
        return leases

    def check_on(self, store: Path) -> None:
        """Starts the members with the binary in `store`, and compares their contents with the recording."""
        plane = self.plane
        plane.store = store
        plane.start_members(plane.nodes)
        check_program(plane, store / "etcd")
        for node, (revision, pairs) in itertools.product(plane.nodes, self.pairs.items()):
            check(self._pairs(revision, node) == pairs, f"{node.name} has different keys at revision {revision}")
        check(self._leases() == self.leases, "the leases differ")
        plane.etcdctl("lease", "revoke", f"{self.marker:x}")
        check(not plane.etcdctl("get", "/marker"), "a key outlived its lease")
        wait_for("the API server's key to expire", lambda: not self._has_api_server_key())
