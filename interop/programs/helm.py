"""Tests the Helm chart on a real single-node Kubernetes cluster.

Everything runs in the namespaces created by `tests/machines.sh`, and needs root but no image registry.
"""

import argparse
import contextlib
import os
import sys
from pathlib import Path

import harness
from harness import Lab, step
from helm_checks import kubernetes, reinstall, release, scenarios, settings, sync
from helm_checks.kubernetes import Kubernetes
from package_checks import images

PARTS = {
    "lifecycle": scenarios.lifecycle,
    "options": scenarios.options,
    "templates": scenarios.templates,
    "values": settings.values,
    "storage": settings.storage,
    "repair": sync.repair,
    "failed-install": reinstall.failed_install,
    "used-volumes": reinstall.used_volumes,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trimaran", type=Path, help="path to the trimaran binary; must be the first argument")
    parser.add_argument("--only", choices=PARTS, help="run only this part of the checks")
    arguments = parser.parse_args()
    if "MACHINES" not in os.environ:
        kubernetes.install()
        machines = harness.ROOT / "tests" / "machines.sh"
        os.execv(machines, [machines, sys.executable, "-B", *sys.argv])

    def test(lab: Lab) -> None:
        with contextlib.ExitStack() as stack:
            with step("Kubernetes starts, and imports the Trimaran image"):
                cluster = stack.enter_context(Kubernetes(lab))
                cluster.import_image(images.build(lab.trimaran, release.default_image(), lab.directory))
            for name, part in PARTS.items():
                if arguments.only in (None, name):
                    part(cluster)

    harness.main("helm", test)


if __name__ == "__main__":
    main()
