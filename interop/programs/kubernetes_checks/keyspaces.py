"""Tests a single cluster whose keyspaces replace several etcd clusters in `--etcd-servers-overrides`."""

import itertools
import json
import shutil
from http import HTTPStatus
from pathlib import Path

from harness import Lab, check, run, step, wait_for

from .api import Api
from .checks import BUMP, check_controllers
from .cluster import WITH_ETCDCTL_VARIABLES, ControlPlane, configure_first
from .node import DATA

# The Kubernetes resource and port for each keyspace.
KEYSPACES = {"events": ("/events", 2479), "leases": ("coordination.k8s.io/leases", 2579), "pods": ("/pods", 2679)}
EVENTS_QUOTA = 2_000_000
PODS = "/api/v1/namespaces/flooded/pods"


def keyspaces(lab: Lab, tools: Path) -> None:
    """Tests the commands in docs/migrate/kubernetes.md, with a single member."""
    plane, backup = ControlPlane(lab, lab.bin, tools), lab.directory / "all.snap"
    with step("the API server stores events, leases and pods in separate keyspaces"):
        start(plane)
        check_controllers(plane, "flooded")
        for name in KEYSPACES:
            wait_for(f"keys in {name}", lambda: f"/registry/{name}/" in keys(plane, name))
            check(f"/registry/{name}/" not in keys(plane, "default"), f"{name} are in default too")
    with step("a flood of events exhausts their quota, without affecting pods or the API server's health"):
        flood(plane.api)
        check_controllers(plane, "beside-the-flood")
        check(plane.api.request("GET", "/readyz") == (HTTPStatus.OK, b"ok"), "the API server is not ready")
    with step("etcdctl saves the keyspace of its port, which is restored under the running API server"):
        restore_pods(plane, lab.directory / "pods.db")
    with step("a single backup restores all keyspaces"):
        trimaran(plane, "snapshot", "save", backup)
        restore_all(plane, backup)
    lab.kill_all()


def trimaran(plane: ControlPlane, *words: str | Path) -> str:
    return plane.first.run(*WITH_ETCDCTL_VARIABLES, plane.lab.trimaran, *words)


def keys(plane: ControlPlane, keyspace: str) -> str:
    return trimaran(plane, "--keyspace", keyspace, "get", "/registry/", "--prefix", "--keys-only")


def start(plane: ControlPlane) -> None:
    urls = {name: f"https://127.0.0.1:{port}" for name, (_, port) in KEYSPACES.items()}
    listeners = [{"name": "listen-keyspace-urls", "value": f"{name}={url}"} for name, url in urls.items()]
    overrides = ",".join(f"{resource}#{urls[name]}" for name, (resource, _) in KEYSPACES.items())
    api_server = {"extraArgs": [{"name": "etcd-servers-overrides", "value": overrides}]}
    configure_first(plane.first, etcd={"local": {"extraArgs": listeners}}, apiServer=api_server)
    for phase in ("certs all", "kubeconfig all", "etcd local", "control-plane all"):
        run(*plane.first.kubeadm(f"init phase {phase}"))
    plane.start_members([plane.first])
    for name in KEYSPACES:
        trimaran(plane, "keyspace", "create", name, *([f"--quota={EVENTS_QUOTA}"] if name == "events" else []))
    plane.start_kubernetes()


def flood(api: Api) -> None:
    for number in itertools.count():
        about = {"kind": "Pod", "namespace": "flooded", "name": "web"}
        event = {"metadata": {"name": f"flood-{number}"}, "involvedObject": about, "message": "m" * 20_000}
        status, text = api.request("POST", "/api/v1/namespaces/flooded/events", event)
        if b"database space exceeded" in text:
            return
        check(status == HTTPStatus.CREATED and number * 20_000 < 2 * EVENTS_QUOTA, f"event {number}: {status} {text[:200]!r}")


def pod_names(api: Api) -> list[str]:
    return sorted(item["metadata"]["name"] for item in api.call("GET", PODS)["items"])


def restore_pods(plane: ControlPlane, file: Path) -> None:
    saved = pod_names(plane.api)
    port = f"ETCDCTL_ENDPOINTS=https://127.0.0.1:{KEYSPACES['pods'][1]}"
    plane.first.run(*WITH_ETCDCTL_VARIABLES, port, plane.tools / "etcdctl", "snapshot", "save", file)
    status = json.loads(run(plane.tools / "etcdutl", "snapshot", "status", file, "--write-out=json"))
    check(status["totalKey"] == 10, f"the snapshot should only contain the pods: {status}")
    plane.api.call("POST", PODS, {"metadata": {"name": "mistake"}, "spec": {"containers": [{"name": "a", "image": "a"}]}})
    trimaran(plane, "recover", "keyspace", "pods", "--from", file, "--yes")
    wait_for("the pods of the snapshot", lambda: pod_names(plane.api) == saved)
    check_controllers(plane, "after-the-restore")


def restore_all(plane: ControlPlane, file: Path) -> None:
    saved = pod_names(plane.api)
    plane.stop_kubernetes()
    plane.stop_members()
    shutil.rmtree(plane.first.data)
    plane.first.run(plane.lab.trimaran, "recover", "cluster", file, "--data-dir", DATA, *BUMP)
    plane.start_members([plane.first])
    plane.start_kubernetes()
    check(pod_names(plane.api) == saved, "the pods do not match the backup")
    check(plane.api.call("GET", "/api/v1/namespaces/flooded/events/flood-0"), "the events are missing")
    check("/registry/leases/" in keys(plane, "leases"), "the leases are missing")
