"""Upgrades three clusters from the previous release, rolls them back, and upgrades them again under real clients.

Membership changes in mixed-version clusters are tested by `tests/upgrade.sh`.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from pathlib import Path

import harness
from consul_checks import machines
from upgrade_checks import clients, history, scenario
from upgrade_checks.cluster import Release
from upgrade_checks.dialects import ConsulLink, ZooCfg
from upgrade_checks.native import Native

PARTS = {"native": Native, "zookeeper": ZooCfg, "consul": ConsulLink}
PACKAGES = {"iproute2": "/usr/sbin/ip", "bind9-dnsutils": "dig", "curl": "curl", "etcd-client": "etcdctl"}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=Path, help="binary of the previous release; must be the first argument")
    parser.add_argument("new", type=Path, help="binary of this release")
    parser.add_argument("--only", choices=PARTS, help="upgrade one of the clusters")
    return parser.parse_args()


def test(lab: harness.Lab, old: Path, new: Path, only: str | None) -> None:
    # The simulated machines have no internet access, so the outer run installs everything.
    harness.apt_install(PACKAGES)
    clients.install(lab)
    if only and machines.exist():
        scenario.test(PARTS[only](lab, Release(lab, "old", old, version=2), Release(lab, "new", new, version=3)))
        return
    with harness.step("the checkers reject bad histories"):
        history.test()
    failed = []
    for name in [only] if only else PARTS:
        print(name, flush=True)
        again = [harness.ROOT / "tests/machines.sh", sys.executable, "-B", sys.argv[0], old, new, f"--only={name}"]
        if subprocess.run(again).returncode != 0:
            failed.append(name)
    harness.check(not failed, f"these upgrades failed: {', '.join(failed)}")


if __name__ == "__main__":
    arguments = parse_arguments()
    harness.main("upgrade", lambda lab: test(lab, arguments.old, arguments.new, arguments.only))
    # Skip interpreter shutdown, which has crashed in the past because the client threads are still running.
    sys.stdout.flush()
    os._exit(0)
