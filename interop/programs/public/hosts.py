"""Hosts with their own network, hostname and root directory, so that a setup can use its original paths and ports."""

import os
import shutil
import subprocess
import textwrap
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from consul_checks import machines
from harness import ROOT, Lab, Process, check, run, step, wait_for

T = TypeVar("T")

HOSTS_MAX = 6
GATEWAY = "10.0.0.254"
UNPRIVILEGED = 1001
WAIT_SECONDS = 60
# Kubernetes kills a pod that takes longer than this to stop.
GRACE_SECONDS = 30
# The only environment variable that a setup may add, apart from `JAVA_HOME`.
INSECURE_OPT_IN = {"TRIMARAN_INSECURE": "true"}
# The `JAVA_HOME` for the `java` wrapper when the packages are installed under /opt.
WRAPPER_HOME = "/opt/lib/trimaran"

# The mounts only exist in this script's namespace, so deleting the lab directory cannot delete their contents.
BOOT = """
hostname "$1"
for shared in /usr /etc/alternatives /etc/ssl /etc/java-*; do
    mkdir -p .$shared; mount --bind -o ro $shared .$shared
done
for shared in dev proc sys; do mkdir $shared; mount --rbind /$shared $shared; done
for merged in bin sbin lib lib64; do ln -s usr/$merged $merged; done
mkdir -m 1777 tmp
exec chroot . sh -c 'echo booted; exec sleep infinity'
"""


def soon(what: str, probe: Callable[[], T | None]) -> T:
    return wait_for(what, probe, WAIT_SECONDS)


@dataclass
class Mistake:
    """A deliberate configuration error, and a word (`named`) that the resulting error message must contain.

    `old` is replaced with `new` in `place`, which is a file, a variable (`$NAME`) or the command line (`line`).
    """

    place: str
    old: str
    new: str
    named: str


NO_OPT_IN = Mistake("$TRIMARAN_INSECURE", "true", "false", "insecure")


class Network:
    """The hosts of one setup and their DNS names. This process connects to them from `GATEWAY`."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.hosts: list[Host] = []
        self.spare_addresses = (f"10.0.0.{number}" for number in range(100, 250))
        run("ip", "address", "add", f"{GATEWAY}/24", "dev", "wire")

    def publish(self) -> None:
        for reader in self.hosts:
            lines = ["127.0.0.1 localhost"]
            for host in self.hosts:
                if host.is_published or host is reader:
                    lines.append(" ".join([host.address, *host.names]))
            reader.path("/etc/hosts.new").write_text("\n".join(lines) + "\n")
            reader.path("/etc/hosts.new").replace(reader.path("/etc/hosts"))


class Host:
    """A machine or container that runs one server. If `service` is set, it is a pod in that headless service."""

    def __init__(self, network: Network, name: str, service: str = "", user: int = UNPRIVILEGED) -> None:
        network.hosts.append(self)
        self.network = network
        self.lab = network.lab
        self.name = name
        self.user = user
        self.number = len(network.hosts)
        self.address = f"10.0.0.{self.number}"
        self.is_pod = bool(service)
        self.is_published = True
        self.names = [f"{name}.{service}.cluster.local", f"{name}.{service}", service, name] if service else [name]
        self.env = {"PATH": "/opt/bin:/usr/bin:/usr/sbin", "HOSTNAME": name}
        # Shell commands. Starting the server runs `prelude` and then `line`. `validate` is an additional dry run.
        self.prelude = ""
        self.line = ""
        self.validate = ""
        # The prefix that turns `line` into a dry run.
        self.dry_run = "trimaran doctor --"
        self.probes: list[str] = []
        self.process: Process | None = None
        self._namespaces = self._boot()
        self._ip(f"route add default via {GATEWAY}")
        network.publish()

    def _boot(self) -> int:
        self.path("/opt/bin").mkdir(parents=True)
        self.path("/opt/bin/trimaran").hardlink_to(self.lab.trimaran)
        self.write("/etc/host.conf", "multi on")
        self.write("/etc/nsswitch.conf", "hosts: files")
        command = [*machines.enter(self.number), "unshare", "--mount", "--uts", "sh", "-ec", BOOT, "-", self.name]
        holder = self.lab.start("boot", command, cwd=self.path("/"))
        soon(f"{self.name} to boot", lambda: "booted" in holder.own_output())
        return holder.child.pid

    def _ip(self, words: str) -> None:
        run(*machines.enter(self.number), "ip", *words.split())

    def path(self, inside: str) -> Path:
        return self.lab.directory / self.name / inside.lstrip("/")

    def mkdir(self, inside: str) -> None:
        """Creates a directory owned by the host's user. Any new parent directories are owned by root."""
        self.path(inside).mkdir(parents=True, exist_ok=True)
        os.chown(self.path(inside), self.user, self.user)

    def write(self, inside: str, text: str) -> None:
        self.path(inside).parent.mkdir(parents=True, exist_ok=True)
        self.path(inside).write_text(textwrap.dedent(text).strip() + "\n")
        os.chown(self.path(inside), self.user, self.user)

    def copy(self, source: Path, inside: str) -> None:
        self.write(inside, "")
        shutil.copy(source, self.path(inside))

    def link(self, inside: str) -> None:
        """Replaces the original command with a symlink to the Trimaran binary."""
        self.path(inside).parent.mkdir(parents=True, exist_ok=True)
        self.path(inside).symlink_to("/opt/bin/trimaran")

    def write_script(self, inside: str, text: str) -> None:
        self.write(inside, text)
        self.path(inside).chmod(0o755)

    def install_java_wrapper(self) -> None:
        """Makes ZooKeeper's start scripts run Trimaran."""
        self.copy(ROOT / "deploy/zookeeper/bin/java", f"{WRAPPER_HOME}/bin/java")
        self.env["JAVA_HOME"] = WRAPPER_HOME
        self.dry_run = "TRIMARAN_DOCTOR=true"

    def _command(self, script: str) -> list[str]:
        enter = ["nsenter", f"--target={self._namespaces}", "--mount", "--uts", "--net", "--root", "--wd"]
        variables = [f"{name}={value}" for name, value in self.env.items()]
        return [
            *enter,
            f"--setuid={self.user}",
            f"--setgid={self.user}",
            "env",
            "-i",
            *variables,
            "bash",
            "-ec",
            script,
        ]

    def sh(self, script: str) -> str:
        return run(*self._command(script), timeout=WAIT_SECONDS, stdin=subprocess.DEVNULL).strip()

    def fails(self, script: str, named: str) -> None:
        """Checks that a script fails with a message that contains `named`, ignoring case."""
        done = subprocess.run(self._command(script), timeout=WAIT_SECONDS, capture_output=True, text=True, input="")
        output = done.stdout + done.stderr
        has_failed = done.returncode > 0 and named.lower() in output.lower()
        check(has_failed, f"`{script}` should fail with `{named}`, but exited with {done.returncode}:\n{output}")

    def spawn(self, name: str, script: str) -> Process:
        return self.lab.start(name, self._command(script))

    def _dry_runs(self) -> list[str]:
        doctor = f"{self.prelude}\n{self.dry_run} {self.line}"
        return [doctor, self.validate] if self.validate else [doctor]

    def _files(self) -> set[str]:
        found = set()
        for directory, _, names in os.walk(self.path("/")):
            found.add(directory)
            found.update(f"{directory}/{name} {Path(directory, name).lstat().st_mtime_ns}" for name in names)
        return found

    def start(self) -> None:
        """Starts the server after running its dry runs, which must pass without modifying any files."""
        before = self._files()
        for script in self._dry_runs():
            self.sh(script)
        changed = before ^ self._files()
        check(not changed, f"a dry run modified {changed}")
        self.process = self.spawn(self.name, f"{self.prelude}\nexec {self.line}")

    def await_probes(self) -> None:
        assert self.process
        process = self.process
        soon(f"the probes of {self.name}", lambda: not process.is_running() or [self.sh(it) for it in self.probes])
        check(process.is_running(), f"{self.name} exited even though its dry run passed")

    def stop(self) -> None:
        assert self.process
        check(self.process.is_running(), f"{self.name} exited")
        self.process.child.terminate()
        status = self.process.child.wait(GRACE_SECONDS)
        check(status == 0, f"{self.name} exited with {status} after SIGTERM")

    def restart(self) -> None:
        """Restarts the server and waits for its probes. A pod comes back with a new address."""
        self.stop()
        if self.is_pod:
            self.address = next(self.network.spare_addresses)
            self._ip("-4 address flush dev eth0")
            self._ip(f"address add {self.address}/24 dev eth0")
            self._ip(f"route replace default via {GATEWAY}")
            self.network.publish()
        self.start()
        self.await_probes()

    def warns_of(self, setting: str) -> None:
        """Checks that both the server and its dry run warn about a setting."""
        assert self.process
        warnings = [line for line in self.process.own_output().splitlines() if "warn" in line.lower()]
        check(any(setting in line for line in warnings), f"the server did not warn about {setting}")
        check(setting in self.sh(self._dry_runs()[0]), f"the dry run did not warn about {setting}")

    def _read(self, place: str) -> str:
        if place == "line":
            return self.line
        return self.env[place[1:]] if place.startswith("$") else self.path(place).read_text()

    def _set(self, place: str, text: str) -> None:
        if place == "line":
            self.line = text
        elif place.startswith("$"):
            self.env[place[1:]] = text
        else:
            self.path(place).write_text(text)

    def rejects(self, *mistakes: Mistake) -> None:
        """Applies each mistake in turn, and checks that both the dry runs and the server fail and report it."""
        with step(f"the dry run and the server on {self.name} both reject {len(mistakes)} invalid configurations"):
            for mistake in mistakes:
                correct = self._read(mistake.place)
                check(mistake.old in correct, f"{mistake} changes nothing")
                self._set(mistake.place, correct.replace(mistake.old, mistake.new, 1))
                for script in [*self._dry_runs(), f"{self.prelude}\nexec {self.line}"]:
                    # `consul validate` does not see the command line.
                    if script != self.validate or mistake.place != "line":
                        self.fails(script, mistake.named)
                self._set(mistake.place, correct)


def start_all(hosts: list[Host]) -> None:
    with step(f"{len(hosts)} hosts pass their dry runs, start and pass their probes"):
        for host in hosts:
            host.start()
        for host in hosts:
            host.await_probes()
