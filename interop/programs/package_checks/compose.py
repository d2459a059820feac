"""Parses `deploy/compose/compose.yaml` with Compose, and runs the commands of its services in the image."""

from __future__ import annotations

import json
from pathlib import Path

from harness import ROOT, Lab, check, run, step, wait_for

from .containers import Runtime


def up(runtime: Runtime, *flags: str, join: str = "") -> None:
    """Emulates `docker compose up --wait` by starting the services that do not have a container yet."""
    compose = ["docker-compose", "--file", ROOT / "deploy/compose/compose.yaml", *flags]
    services = json.loads(run(*compose, "config", "--format=json", env={"TRIMARAN_JOIN": join}))["services"]
    image = runtime.image
    for name in sorted(services.keys() - runtime.containers.keys()):
        service = services[name]
        (volume,) = service["volumes"]
        check((service["image"], volume["source"], volume["target"]) == (image.name, name, image.volume), str(service))
        if not runtime.volume(name).exists():
            # Docker initializes a new volume with the ownership of the directory in the image.
            runtime.volume(name).parent.mkdir(exist_ok=True)
            run("cp", "-a", f"{image.root}{image.volume}", runtime.volume(name))
        runtime.start(name, service["command"], service["environment"])
        runtime.publish([(it.address, it.name) for it in runtime.containers.values()])
    for name, service in services.items():
        _, *command = service["healthcheck"]["test"]
        wait_for(f"{name} to be healthy", lambda: runtime.containers[name].exec(*command) is not None)


def test(lab: Lab, packages: Path) -> None:
    runtime = Runtime(lab, packages, "compose", "options ndots:0")
    nodes = runtime.containers
    with step("Compose accepts the file, and its three services form a cluster in the unpacked image"):
        up(runtime)
        nodes["n1"].exec("trimaran", "put", "greeting", "hello")
        runtime.check_cluster()
    with step("the profile `five` adds two nodes, which exit with 0 when they are removed"):
        up(runtime, "--profile=five")
        runtime.check_cluster()
        for name in ("n5", "n4"):
            nodes["n1"].exec("trimaran", "member", "remove", name)
            nodes[name].wait_for_exit(0, "removed from its cluster")
            runtime.remove(name)
        runtime.check_cluster()
    with step("a node that has lost its volume joins as a new member"):
        runtime.lose_volume("n1")
        nodes["n2"].exec("trimaran", "member", "remove", "n1")
        up(runtime, join="n2:2379")
        runtime.check_cluster()
    with step("after `down` and `up` the cluster has its data"):
        for name in list(nodes):
            runtime.remove(name)
        up(runtime)
        runtime.check_cluster()
    runtime.close()
