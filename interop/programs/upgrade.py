"""Upgrades four clusters from the previous release, rolls them back, and upgrades them again under real clients.

Also checks that the upgrade guide lists everything that this release removes. Membership changes in mixed-version
clusters are tested by `tests/upgrade.sh`.
"""

import argparse
import os
import subprocess
import sys
from pathlib import Path

import harness
from consul_checks import machines
from upgrade_checks import clients, history, removed, scenario
from upgrade_checks.cluster import Release, Releases, files_with_plaintext
from upgrade_checks.dialects import ConsulLink, ZooCfg
from upgrade_checks.native import Native, NativeSinceFirstRelease

CLUSTERS = {"native": Native, "since-0.1": NativeSinceFirstRelease, "zookeeper": ZooCfg, "consul": ConsulLink}
PARTS = ["removed", *CLUSTERS]
PACKAGES = {
    "bind9-dnsutils": "dig",
    "curl": "curl",
    "etcd-client": "etcdctl",
    "iproute2": "/usr/sbin/ip",
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("earlier", type=Path, nargs=2, help="binaries of releases 0.1.0 and 0.2.0; must come first")
    parser.add_argument("old", type=Path, help="binary of the previous release")
    parser.add_argument("new", type=Path, help="binary of this release")
    parser.add_argument("--only", choices=PARTS, help="run one part of the test")
    return parser.parse_args()


def check_plaintext_search(lab: harness.Lab, new: Path) -> None:
    """Runs a member without encryption, since the other tests rely on the search finding nothing."""
    member = harness.Member(lab, "plain")
    lab.start(member.name, [new, "server", *member.command()[1:]])
    value = harness.encoded(history.value_of(2).decode())
    harness.wait_for("a write", lambda: member.call("kv/put", key=harness.encoded("key"), value=value))
    lab.kill_all()
    harness.check(files_with_plaintext(member.data), "the search finds no plaintext in unencrypted files")


def test(lab: harness.Lab, earlier: list[Path], old: Path, new: Path, only: str | None) -> None:
    # The simulated machines have no internet access, so the outer run installs everything.
    harness.apt_install(PACKAGES)
    clients.install(lab)
    if only and machines.exist():
        releases = Releases(
            earlier=[Release(lab, "0.1", earlier[0], 1), Release(lab, "0.2", earlier[1], 2)],
            old=Release(lab, "old", old, 3),
            new=Release(lab, "new", new, 4),
        )
        if only in CLUSTERS:
            scenario.test(CLUSTERS[only](lab, releases))
        else:
            removed.test(lab, releases)
        return
    with harness.step("the checkers reject bad histories"):
        history.test()
        check_plaintext_search(lab, new)
    failed = []
    for name in [only] if only else PARTS:
        print(name, flush=True)
        again = [harness.ROOT / "tests/machines.sh", sys.executable, "-B", sys.argv[0], *earlier, old, new]
        if subprocess.run([*again, f"--only={name}"]).returncode != 0:
            failed.append(name)
    harness.check(not failed, f"these parts failed: {', '.join(failed)}")


if __name__ == "__main__":
    arguments = parse_arguments()
    harness.main("upgrade", lambda lab: test(lab, arguments.earlier, arguments.old, arguments.new, arguments.only))
    # Skip interpreter shutdown, which has crashed in the past because the client threads are still running.
    sys.stdout.flush()
    os._exit(0)
