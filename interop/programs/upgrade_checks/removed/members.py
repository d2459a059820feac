"""Small clusters without a workload, and a helper for commands that are expected to fail."""

import contextlib
import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

from harness import Lab, Process, Variables, check, free_port, run, wait_for

from ..cluster import Release


def attempt(*command: str | Path, env: Variables | None = None) -> tuple[int, str]:
    """Runs a command that may fail, and returns its exit code and all of its output."""
    options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run(command, env={**os.environ, **(env or {})}, timeout=120, text=True, **options)
    return done.returncode, done.stdout


def wait_until_ready(process: Process, url: str) -> None:
    probe = ["curl", "-fsS", "--noproxy", "*", "-m10", f"{url}/readyz"]
    wait_for(f"{url} to be ready", lambda: not process.is_running() or run(*probe))
    check(process.is_running(), f"{process.log.stem} exited:\n{process.own_output()[-2000:]}")


class Member:
    """A member on the loopback interface. `flags` may be changed between starts."""

    def __init__(self, lab: Lab, name: str, host: str) -> None:
        self.lab = lab
        self.name = name
        self.data = lab.directory / name
        self.url = f"http://127.0.0.1:{free_port()}"
        self.peer_url = f"http://{host}:{free_port()}"
        self.zookeeper_port = free_port()
        self.flags: list[str] = []
        self.process: Process

    def identity(self, peers: str) -> list[str]:
        own = [f"--name={self.name}", f"--data-dir={self.data}", f"--initial-advertise-peer-urls={self.peer_url}"]
        return [*own, f"--initial-cluster={peers}"]

    def zookeeper_flag(self) -> str:
        return f"--listen-zookeeper-urls=tcp://127.0.0.1:{self.zookeeper_port}"


class Members:
    """A small cluster without clients, whose flags change between releases."""

    def __init__(self, lab: Lab, name: str, count: int, host: str = "127.0.0.1") -> None:
        self.all = [Member(lab, f"{name}{number}", host) for number in range(1, count + 1)]
        self.peers = ",".join(f"{it.name}={it.peer_url}" for it in self.all)
        self.endpoints = "--endpoints=" + ",".join(it.url for it in self.all)

    def line(self, member: Member) -> list[str]:
        listeners = [f"--listen-client-urls={member.url}", f"--listen-peer-urls={member.peer_url}"]
        return ["server", *member.identity(self.peers), *listeners, "--segment-bytes=1048576", *member.flags]

    def command(self, release: Release, words: str) -> str:
        return run(release.trimaran, self.endpoints, "--dial-timeout=10s", "--command-timeout=60s", *words.split())

    def start(self, member: Member, release: Release) -> None:
        member.process = member.lab.start(member.name, [release.trimaran, *self.line(member)])

    def wait_until_ready(self) -> None:
        for member in self.all:
            wait_until_ready(member.process, member.url)

    @contextlib.contextmanager
    def running(self, release: Release, flags: Callable[[Member], list[str]] = lambda _: []) -> Iterator[None]:
        for member in self.all:
            member.flags = flags(member)
            self.start(member, release)
        self.wait_until_ready()
        yield
        for member in self.all:
            member.process.stop()
