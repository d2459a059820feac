"""Applies the chart with hooks that were rendered without lookups, as Argo CD and `helm rollback` do."""

import json
import secrets
from typing import Any

from harness import check, step, wait_for

from .kubernetes import Kubernetes
from .release import CHART, NAME, OPEN, SMALL, Release, rejects

BROKEN = "extraArgs={--no-such-flag}"


def repair(cluster: Kubernetes) -> None:
    """Checks that the scale-down hook needs a quorum when the cluster shrinks, and not for a repair."""
    release = Release(cluster, "synced")
    password = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "password"},
        "stringData": {"password": secrets.token_hex()},
    }
    _apply(release, [password])
    first = ["tls.enabled=false", "auth.existingSecret=password"]
    later = [*first, "bootstrap=never"]
    _sync(release, *first)
    release.wait_until_healthy(3)
    members = release.members()

    with step("a sync repairs a cluster that is down, even if the hook's Secret is missing"):
        _sync(release, *later, BROKEN)
        release.delete_pods(0, 1, 2)
        release.kubectl("delete", "secret", "password")
        _sync(release, *later)
        _apply(release, [password])
        release.delete_pods(0, 1, 2)
        release.wait_until_healthy(3)
        check(release.members() == members, "the members changed")
    with step("a sync does not shrink a cluster that is down"):
        release.kubectl("scale", f"statefulset/{NAME}", "--replicas=0")
        wait_for("the pods to stop", lambda: not release.pods())
        rejects(lambda: _sync(release, *later, "replicas=1"), "scale-down failed")
        _sync(release, *later)
        release.wait_until_healthy(3)
    with step("a sync removes members before it scales down, even if the record of the size is lost"):
        _sync(release, *later, "replicas=2")
        release.wait_until_healthy(2)
        release.kubectl("delete", f"configmap/{NAME}-cluster")
        _sync(release, *later, "replicas=1")
        release.wait_until_healthy(1)
    release.kubectl("delete", f"statefulset/{NAME}")

    release = Release(cluster, "rollback")
    release.install(*OPEN, "replicas=1")
    release.wait_until_healthy(1)
    with step("a rollback repairs a cluster that is down"):
        release.upgrade(BROKEN)
        release.delete_pods(0)
        release.helm("rollback", NAME, "1")
        release.delete_pods(0)
        release.wait_until_healthy(1)
    release.uninstall()


def _sync(release: Release, *values: str) -> None:
    """Renders the chart, runs both its install and its upgrade hooks by weight, and then applies the rest."""
    rendered = release.helm("template", NAME, str(CHART), *(f"--set={it}" for it in [*SMALL, *values]))
    json_lines = "--output=jsonpath={@}{'\\n'}"
    listed = release.kubectl("create", "--dry-run=client", json_lines, "--filename=-", input=rendered)
    objects = [json.loads(line) for line in listed.splitlines()]
    hooks = [it for it in objects if {"pre-install", "pre-upgrade"} & set(_annotation(it, "hook").split(","))]
    for hook in sorted(hooks, key=lambda it: int(_annotation(it, "hook-weight") or 0)):
        _run_hook(release, hook)
    _apply(release, [it for it in objects if not _annotation(it, "hook")])


def _run_hook(release: Release, hook: dict[str, Any]) -> None:
    name = f"{hook['kind']}/{hook['metadata']['name']}"
    release.kubectl("delete", name, "--ignore-not-found")
    _apply(release, [hook])
    if hook["kind"] == "Job":
        wait_for(f"{name} to end", lambda: release.get(name)["status"].get("conditions"), seconds=120)
        check(release.get(name)["status"].get("succeeded"), f"{name} failed")


def _annotation(manifest: dict[str, Any], name: str) -> str:
    return str(manifest["metadata"].get("annotations", {}).get(f"helm.sh/{name}", ""))


def _apply(release: Release, objects: list[dict[str, Any]]) -> None:
    release.kubectl("apply", "--filename=-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
