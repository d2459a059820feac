"""Builds the packages with `cargo xtask dist`, and tests them by following `docs/start/install.md`.

Everything runs in the namespaces created by `tests/machines.sh`, without systemd, a container runtime or a kubelet.
"""

from __future__ import annotations

import argparse
import os
import shutil
import sys
from pathlib import Path

import harness
from harness import Lab, run
from kubernetes_checks import node
from package_checks import compose, files, statefulset

PACKAGES = harness.INSTALLED / "packages" / "out"
TOOLS = harness.INSTALLED / "packages" / "env" / "bin"
PARTS = {"archive": files.archive, "deb": files.deb, "compose": compose.test, "kubernetes": statefulset.test}


def install() -> None:
    harness.apt_install(
        {"iproute2": "/usr/sbin/ip", "dnsmasq-base": "/usr/sbin/dnsmasq", "help2man": "help2man", "umoci": "umoci"}
    )
    node.install()
    if not (TOOLS / "syft").exists():
        harness.check(shutil.which("micromamba"), "micromamba is missing; it installs syft and docker-compose")
        print("installing syft and docker-compose", flush=True)
        run(
            "micromamba", "create", "--yes", "--prefix", TOOLS.parent, "--channel=conda-forge", "syft", "docker-compose"
        )
    os.environ["PATH"] += f":{TOOLS}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trimaran", type=Path, help="path to the trimaran binary; must be the first argument")
    parser.add_argument("--only", choices=PARTS, help="run only this part of the checks")
    parser.add_argument("--packages", type=Path, help="check the packages in this directory instead of new ones")
    parser.add_argument("--previous", type=Path, help="also install over an earlier release's packages in this directory")
    arguments = parser.parse_args()
    if "MACHINES" not in os.environ:
        install()
        if not arguments.packages:
            shutil.rmtree(PACKAGES, ignore_errors=True)
            with harness.step("cargo xtask dist packages the program"):
                run("cargo", "xtask", "dist", "--binary", arguments.trimaran, "--out", PACKAGES, cwd=harness.ROOT)
        machines = harness.ROOT / "tests" / "machines.sh"
        os.execv(machines, [machines, sys.executable, "-B", *sys.argv])

    def test(lab: Lab) -> None:
        files.overlay_system()
        packages = (arguments.packages or PACKAGES).resolve()
        if arguments.previous:
            files.over_previous(lab, arguments.previous.resolve(), packages)
        for name, part in PARTS.items():
            if arguments.only in (None, name):
                part(lab, packages)

    harness.main("packages", test)


if __name__ == "__main__":
    main()
