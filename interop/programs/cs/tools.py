"""Installs Consul and the programs that use it from conda-forge, and HAProxy from Debian."""

from __future__ import annotations

import shutil
from pathlib import Path

from harness import Lab, Process, apt_install, check, run

# Debian has no Consul, and its Prometheus is built without Consul's service discovery.
PACKAGES = {
    "consul": "consul=1.7.3",
    "prometheus": "prometheus=2.34.0",
    "traefik": "traefik=3.7.1",
    "tofu": "opentofu=1.11.5",
}
HAPROXY = "/usr/sbin/haproxy"


def program(lab: Lab, name: str) -> Path:
    """Returns the path of a program in `PACKAGES`, after installing it if it does not exist."""
    prefix = lab.installed / PACKAGES[name].replace("=", "-")
    if not (prefix / "bin" / name).exists():
        check(shutil.which("micromamba"), f"micromamba is missing; it installs {name}")
        print(f"installing {name}", flush=True)
        run("micromamba", "create", "--yes", "--prefix", prefix, "--channel=conda-forge", PACKAGES[name])
    return prefix / "bin" / name


def start_haproxy(lab: Lab, name: str, settings: str) -> Process:
    """Starts HAProxy as a single process, after installing it if it does not exist."""
    apt_install({"haproxy": HAPROXY})
    configuration = lab.directory / f"{name}.cfg"
    configuration.write_text(settings)
    return lab.start(name, [HAPROXY, "-db", "-f", configuration])
