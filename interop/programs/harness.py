"""Shared helpers for testing third-party software against Trimaran: installation, processes, polling and clusters.

A test is a function that takes a `Lab`. Its script should end with `harness.main("NAME", function)`.
"""

import base64
import contextlib
import http.client
import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import traceback
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

ROOT = Path(__file__).resolve().parents[2]
INSTALLED = ROOT / "target" / "interop"
DEADLINE_SECONDS = 300
LOG_LINES_SHOWN = 25

T = TypeVar("T")
Command = Sequence[str | Path]
Variables = Mapping[str, str]


class Failure(Exception):
    """Raised when a check or a command fails."""


def check(holds: object, message: str) -> None:
    """Raises `Failure` with `message` if the condition is false."""
    if not holds:
        raise Failure(message)


def run(*command: str | Path, env: Variables | None = None, timeout: float = 1800, **options: Any) -> str:
    """Runs a command to completion and returns its standard output. `options` are passed to `subprocess.run`."""
    words = [str(word) for word in command]
    environment = {**os.environ, **(env or {})}
    done = subprocess.run(words, env=environment, timeout=timeout, capture_output=True, text=True, **options)
    output = (done.stdout + done.stderr)[-4000:]
    check(done.returncode == 0, f"`{shlex.join(words)}` exited with {done.returncode}:\n{output}")
    return done.stdout


def wait_for(what: str, probe: Callable[[], T | None], seconds: float = DEADLINE_SECONDS) -> T:
    """Polls `probe` and returns its first truthy value. Failed checks, commands and connections are retried."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            last: object = (value := probe())
            if value:
                return value
        except (Failure, OSError, http.client.HTTPException, subprocess.TimeoutExpired) as error:
            last = error
        check(time.monotonic() < deadline, f"timed out after {seconds:.0f} s waiting for {what}; last result: {last}")
        time.sleep(0.5)


def fetch(url: str, body: object = None) -> str:
    """Sends a GET request, or a POST request with `body` as JSON, and returns the response body."""
    data = None if body is None else json.dumps(body).encode()
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with direct.open(url, data, timeout=30) as response:
            return str(response.read().decode())
    except urllib.error.HTTPError as error:
        raise Failure(f"{url}: {error.code} {error.read().decode()}") from None


def encoded(text: str) -> str:
    """Base64-encodes a key or value for the JSON gateway."""
    return base64.b64encode(text.encode()).decode()


# Stay below the kernel's ephemeral port range, so that outgoing connections cannot take a stopped process's port.
_ports = iter(range(20000 + os.getpid() % 100 * 100, 32768))


def free_port() -> int:
    """Returns a free loopback port that has not been returned before."""
    for port in _ports:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port
    raise Failure("no free port available")


def apt_install(packages: Mapping[str, str]) -> None:
    """Installs the packages whose command is missing. `packages` maps package names to commands."""
    missing = [package for package, program in packages.items() if not shutil.which(program)]
    if missing:
        print(f"installing {' '.join(missing)}", flush=True)
        run("apt-get", "update")
        install = ["apt-get", "install", "--yes", "--no-install-recommends", *missing]
        run(*install, env={"DEBIAN_FRONTEND": "noninteractive"})
    # Debian automatically starts the service of a newly installed package, so stop it again.
    for package in missing if Path("/run/systemd/system").exists() else []:
        if Path(f"/lib/systemd/system/{package}.service").exists():
            run("systemctl", "disable", "--now", package)


def real_etcd() -> Path:
    """Builds etcd, etcdctl and etcdutl at the version in `interop/etcd/go.mod`, and returns their directory."""
    directory, module = INSTALLED / "etcd", ROOT / "interop" / "etcd"
    for name, package in {"etcd": "server", "etcdctl": "etcdctl", "etcdutl": "etcdutl"}.items():
        program = directory / name
        if not program.exists() or program.stat().st_mtime < (module / "go.mod").stat().st_mtime:
            print(f"building {name}", flush=True)
            run("go", "build", "-o", program, f"go.etcd.io/etcd/{package}/v3", cwd=module)
            program.touch()
    return directory


class Process:
    """A background process that runs in its own process group and appends its output to a log file."""

    def __init__(self, log: Path, command: Command, env: Variables | None = None, **options: Any) -> None:
        self.log = log
        with log.open("ab") as output:
            self._log_start = output.tell()
            self.child = subprocess.Popen(
                [str(word) for word in command],
                env={**os.environ, **(env or {})},
                stdin=options.pop("stdin", subprocess.DEVNULL),
                stdout=output,
                stderr=output,
                start_new_session=True,
                **options,
            )

    def is_running(self) -> bool:
        return self.child.poll() is None

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def own_output(self) -> str:
        """Returns this process's output, excluding that of earlier processes with the same log file."""
        return self.log.read_bytes()[self._log_start :].decode(errors="replace")

    def signal(self, number: int) -> None:
        """Sends a signal to the process and all of its descendants, including those in other process groups."""
        for pid in [self.child.pid, *_descendants(self.child.pid)] if self.is_running() else []:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def kill(self) -> None:
        """Kills the process and its descendants with SIGKILL, and waits for it to exit."""
        if self.is_running():
            self.signal(signal.SIGKILL)
            self.child.wait()

    def stop(self) -> int:
        """Sends SIGTERM and returns the exit status."""
        self.child.terminate()
        return self.child.wait(DEADLINE_SECONDS)


def _descendants(pid: int) -> list[int]:
    parents = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError, IndexError):
            parents[int(stat.parent.name)] = int(stat.read_text().rpartition(")")[2].split()[1])
    found = [pid]
    for parent in found:
        found.extend(child for child in parents if parents[child] == parent)
    return found[1:]


class Lab:
    """The environment of a test run: a temporary directory, the binary and its symlinks in `bin`, and all processes."""

    def __init__(self, name: str, trimaran: Path) -> None:
        self.installed = INSTALLED / name
        self.directory = Path(tempfile.mkdtemp(prefix=f"{name}."))
        self.bin, self.logs = self.directory / "bin", self.directory / "logs"
        self.trimaran = self.bin / "trimaran"
        self._processes: list[Process] = []
        self.directory.chmod(0o755)
        for directory in (self.installed, self.bin, self.logs):
            directory.mkdir(parents=True, exist_ok=True)
        shutil.copy(trimaran, self.trimaran)
        for link in ("etcd", "etcdctl", "etcdutl"):
            (self.bin / link).symlink_to("trimaran")

    def start(self, name: str, command: Command, env: Variables | None = None, **options: Any) -> Process:
        """Starts a process that logs to `logs/NAME.log`. `options` are passed to `subprocess.Popen`."""
        self._processes.append(Process(self.logs / f"{name}.log", command, env, **options))
        return self._processes[-1]

    def kill_all(self) -> None:
        for process in reversed(self._processes):
            process.kill()

    def show_logs(self) -> None:
        for log in sorted(self.logs.iterdir()):
            lines = log.read_text(errors="replace").splitlines()[-LOG_LINES_SHOWN:]
            print(f"--- {log}", *(line[:400] for line in lines), sep="\n", file=sys.stderr)


class Member:
    """A member that listens on loopback and is started with etcd flags."""

    def __init__(self, lab: Lab, name: str) -> None:
        self.lab, self.name, self.data = lab, name, lab.directory / name
        self.address = f"127.0.0.1:{free_port()}"
        self.url, self.peer_url = f"http://{self.address}", f"http://127.0.0.1:{free_port()}"
        self.flags: list[str] = []
        # A prefix for the member's command line.
        self.enter: Command = ()
        self.process: Process | None = None

    def command(self) -> list[str | Path]:
        return [
            self.lab.bin / "etcd",
            f"--name={self.name}",
            f"--data-dir={self.data}",
            f"--listen-client-urls={self.url}",
            f"--advertise-client-urls={self.url}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            *self.flags,
        ]

    def start(self) -> None:
        self.process = self.lab.start(self.name, [*self.enter, *self.command()])

    def kill(self) -> None:
        if self.process:
            self.process.kill()

    def is_running(self) -> bool:
        return bool(self.process and self.process.is_running())

    def call(self, path: str, **request: object) -> Any:
        """Calls the JSON gateway, for example `call("kv/put", key=encoded("a"))`."""
        return json.loads(fetch(f"{self.url}/v3/{path}", request))

    def is_healthy(self) -> bool:
        return bool(json.loads(fetch(f"{self.url}/health"))["health"] == "true")

    def is_leader(self) -> bool:
        return "\netcd_server_is_leader 1\n" in fetch(f"{self.url}/metrics")


class Cluster:
    """A three-member cluster on loopback."""

    def __init__(self, lab: Lab, *flags: str) -> None:
        self.lab = lab
        self.members = [Member(lab, f"n{number}") for number in (1, 2, 3)]
        peers = ",".join(f"{member.name}={member.peer_url}" for member in self.members)
        for member in self.members:
            member.flags = [f"--initial-cluster={peers}", *flags]

    def running(self) -> list[Member]:
        return [member for member in self.members if member.is_running()]

    def start(self) -> None:
        """Starts any members that are not running, and waits until all are healthy."""
        for member in self.members:
            if not member.is_running():
                member.start()
        for member in self.members:
            wait_for(f"{member.name} to be healthy", member.is_healthy)

    def leader(self) -> Member:
        return wait_for("a leader", lambda: next(filter(Member.is_leader, self.running()), None))

    def kill_leader(self) -> Member:
        """Kills the leader with SIGKILL and returns it, without waiting for a new leader."""
        leader = self.leader()
        leader.kill()
        return leader

    def endpoints(self) -> str:
        return ",".join(member.url for member in self.running())


@contextlib.contextmanager
def step(claim: str) -> Iterator[None]:
    """Runs a block as a test step, and prints a line that shows whether it passed."""
    began = time.monotonic()
    try:
        yield
    except BaseException:
        print(f"FAILED  {claim}", flush=True)
        raise
    print(f"ok      {claim} ({time.monotonic() - began:.0f} s)", flush=True)


def main(name: str, test: Callable[[Lab], None]) -> None:
    """Runs a test against the binary given as the first argument. The test directory is kept if the test fails."""
    if len(sys.argv) < 2:
        sys.exit(f"usage: {sys.argv[0]} TRIMARAN_BINARY")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    lab = Lab(name, Path(sys.argv[1]))
    try:
        test(lab)
    except (Exception, KeyboardInterrupt):
        lab.show_logs()
        traceback.print_exc()
        sys.exit(f"{name} failed; its files are in {lab.directory}")
    finally:
        lab.kill_all()
    shutil.rmtree(lab.directory)
