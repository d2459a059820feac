"""Installs and runs Consul and its client applications. HAProxy comes from Debian, and the rest from conda-forge."""

import os
import re
import shutil
import subprocess
from pathlib import Path

from harness import Command, Lab, Process, apt_install, check, run

# Debian does not package Consul, and builds Prometheus without Consul service discovery.
PACKAGES = {
    "consul": "consul=1.7.3",
    "prometheus": "prometheus=2.34.0",
    "traefik": "traefik=3.7.1",
    "tofu": "opentofu=1.11.5",
}
HAPROXY = "/usr/sbin/haproxy"


def program(lab: Lab, name: str) -> Path:
    """Returns the path to a binary in `PACKAGES`, installing it first if necessary."""
    prefix = lab.installed / PACKAGES[name].replace("=", "-")
    if not (prefix / "bin" / name).exists():
        check(shutil.which("micromamba"), f"micromamba is missing; it installs {name}")
        print(f"installing {name}", flush=True)
        run("micromamba", "create", "--yes", "--prefix", prefix, "--channel=conda-forge", PACKAGES[name])
    return prefix / "bin" / name


class Consul:
    """Runs the `consul` command against the agent at `address`. `enter` is a prefix for the command."""

    def __init__(self, lab: Lab, address: str, enter: Command = (), token: str = "") -> None:
        self.lab, self.address, self.enter = lab, address, enter
        self.command = [*enter, program(lab, "consul")]
        self.env = {"CONSUL_HTTP_ADDR": address, "CONSUL_HTTP_TOKEN": token}

    def with_token(self, secret: str) -> Consul:
        return Consul(self.lab, self.address, self.enter, secret)

    def __call__(self, words: str, *more: str, **options: str) -> str:
        return run(*self.command, *words.split(), *more, env=self.env, timeout=120, **options).strip()

    def prints(self, words: str, expected: str) -> None:
        output = self(words)
        check(re.search(expected, output), f"`consul {words}` did not print `{expected}`:\n{output}")

    def fails(self, words: str, expected: str) -> None:
        command, env = [*self.command, *words.split()], {**os.environ, **self.env}
        done = subprocess.run(command, env=env, timeout=120, capture_output=True, text=True)
        check(done.returncode and expected in done.stderr, f"`consul {words}` did not fail with `{expected}`: {done}")

    def start(self, name: str, words: str, *more: str) -> Process:
        return self.lab.start(name, [*self.command, *words.split(), *more], self.env, cwd=self.lab.directory)


def start_haproxy(lab: Lab, name: str, settings: str) -> Process:
    """Starts HAProxy as a single process, installing it first if necessary."""
    apt_install({"haproxy": HAPROXY})
    configuration = lab.directory / f"{name}.cfg"
    configuration.write_text(settings)
    return lab.start(name, [HAPROXY, "-db", "-f", configuration])
