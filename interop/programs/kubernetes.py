"""Runs a Kubernetes control plane on Trimaran, set up by kubeadm on the machines from `tests/machines.sh`.

There is no container runtime. Instead, this script acts as the kubelet and runs the commands in kubeadm's manifests.
"""

import argparse
import os
import sys
from pathlib import Path

import harness
from kubernetes_checks import checks, keyspaces, measure, node

PARTS = {"operate": checks.operate, "move": checks.move, "keyspaces": keyspaces.keyspaces}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trimaran", type=Path, help="path to the trimaran binary; must be the first argument")
    parser.add_argument("--only", choices=PARTS, help="run only this part of the checks")
    parser.add_argument("--measure", action="store_true", help="compare the cost of a workload with etcd instead")
    parser.add_argument("--objects", type=int, default=4000, help="size of the workload; the default takes 60 s")
    return parser.parse_args()


def test(lab: harness.Lab, tools: Path, arguments: argparse.Namespace) -> None:
    node.prepare_machines()
    if arguments.measure:
        measure.measure(lab, tools, arguments.objects)
        return
    for name, part in PARTS.items():
        if arguments.only in (None, name):
            part(lab, tools)


def main() -> None:
    arguments = parse_arguments()
    tools = harness.real_etcd()
    if "MACHINES" not in os.environ:
        # Install dependencies first, since the simulated machines have no internet access.
        harness.apt_install({"iproute2": "/usr/sbin/ip", "curl": "curl"})
        node.install()
        machines = harness.ROOT / "tests" / "machines.sh"
        os.execv(machines, [machines, sys.executable, "-B", *sys.argv])
    harness.main("kubernetes", lambda lab: test(lab, tools, arguments))


if __name__ == "__main__":
    main()
