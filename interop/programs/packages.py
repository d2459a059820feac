"""Builds the packages with `cargo xtask dist`, and tests them by following `docs/start/install.md`.

Everything runs in the namespaces created by `tests/machines.sh`, and needs no image registry.
"""

import argparse
import os
import sys
from pathlib import Path

import harness
from harness import Lab, run
from package_checks import compose, files, images

PACKAGES = harness.INSTALLED / "packages" / "out"
PARTS = {"archive": files.archive, "deb": files.deb, "compose": compose.test}


def install() -> None:
    harness.apt_install({"iproute2": "/usr/sbin/ip", "docker.io": "/usr/sbin/dockerd"})
    # Compose 5 builds only through buildx, and rejects conda-forge's build of it, which does not report a version.
    images.install_dist_tools("docker-compose=2.39")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trimaran", type=Path, help="path to the trimaran binary; must be the first argument")
    parser.add_argument("--only", choices=PARTS, help="run only this part of the checks")
    parser.add_argument("--packages", type=Path, help="check the packages in this directory instead of new ones")
    parser.add_argument("--previous", type=Path, help="also install over an earlier release's packages in this directory")
    parser.add_argument(
        "--from-source", action="store_true", help="instead, test the Compose quick start, which compiles the binary"
    )
    parser.add_argument("--keep-binary", type=Path, help="with --from-source, copy the compiled binary to this path")
    arguments = parser.parse_args()
    if "MACHINES" not in os.environ:
        install()
        if arguments.from_source:
            run("cargo", "fetch", "--locked", cwd=harness.ROOT)
        elif not arguments.packages:
            with harness.step("cargo xtask dist packages the binary"):
                images.dist(PACKAGES, "--binary", arguments.trimaran.resolve())
        machines = harness.ROOT / "tests" / "machines.sh"
        os.execv(machines, [machines, sys.executable, "-B", *sys.argv])

    def test(lab: Lab) -> None:
        files.overlay_system()
        if arguments.from_source:
            compose.test_from_source(lab, arguments.keep_binary)
            return
        packages = (arguments.packages or PACKAGES).resolve()
        if arguments.previous:
            files.over_previous(lab, arguments.previous.resolve(), packages)
        for name, part in PARTS.items():
            if arguments.only in (None, name):
                part(lab, packages)

    harness.main("packages", test)


if __name__ == "__main__":
    main()
