"""Checks the units in `deploy/systemd`, runs their commands, and receives the server's notifications like systemd.

The test runs in namespaces that have the addresses and paths from `docs/deploy/systemd.md`. It does not run systemd.
"""

import contextlib
import os
import re
import shlex
import socket
import sys
from pathlib import Path

import harness
from harness import ROOT, Failure, Lab, check, run, step, wait_for

UNITS, GUIDE = ROOT / "deploy/systemd", ROOT / "docs/deploy/systemd.md"
CERTS = Path("/var/lib/trimaran-certs")
BACKUPS = Path("/var/lib/trimaran-backups")
BACKUPS_KEPT = 48


def command_of(unit: str, key: str) -> list[str]:
    (line,) = re.findall(rf"^{key}=(.*)$", (UNITS / unit).read_text(), re.MULTILINE)
    return shlex.split(line)


def on(machine: str, *command: str | Path) -> list[str | Path]:
    """Wraps a command so that it runs on a machine from `tests/machines.sh`."""
    return ["nsenter", f"--net=/run/netns/{machine}", *command]


class Service:
    """`trimaran.service` on one machine, with the settings from the guide."""

    def __init__(self, lab: Lab, number: int) -> None:
        self.name, self.settings = f"n{number}", lab.directory / f"n{number}.yaml"
        self.settings.write_text(self.settings_of(number))
        self.messages: list[str] = []
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(str(lab.directory / f"{self.name}.notify"))
        self.socket.setblocking(False)
        *command, _ = command_of("trimaran.service", "ExecStart")
        variables = {"NOTIFY_SOCKET": self.socket.getsockname(), "WATCHDOG_USEC": "4000000"}
        # `exec` preserves the process ID.
        shell = ["sh", "-c", 'WATCHDOG_PID=$$ exec "$@"', "-"]
        self.process = lab.start(self.name, on(self.name, *shell, *command, self.settings), variables)

    @staticmethod
    def settings_of(number: int) -> str:
        (text,) = re.findall(r"```yaml\n(.*?)```", GUIDE.read_text(), re.DOTALL)
        text = text.replace("name: n1", f"name: n{number}").replace("address: 10.0.0.1", f"address: 10.0.0.{number}")
        text = text.replace("urls: http://10.0.0.1", f"urls: http://10.0.0.{number}")
        return text.replace("data-dir: /var/lib/trimaran", f"data-dir: /var/lib/n{number}")

    def count(self, message: str) -> int:
        with contextlib.suppress(BlockingIOError):
            while True:
                self.messages += self.socket.recv(4096).decode().splitlines()
        return self.messages.count(message)

    def wait_for(self, message: str, count: int = 1) -> None:
        wait_for(f"{message} from {self.name}", lambda: self.count(message) >= count)

    def reload(self, old: str, new: str, logged: str) -> None:
        ready = self.count("READY=1")
        self.settings.write_text(self.settings.read_text().replace(old, new))
        pid = str(self.process.child.pid)
        run(*(word.replace("$MAINPID", pid) for word in command_of("trimaran.service", "ExecReload")))
        self.wait_for("READY=1", ready + 1)
        wait_for(f"{logged} in the log", lambda: logged in self.process.output())


def verify_units() -> None:
    # Unknown keys only produce warnings, so they do not affect the exit status.
    verify = shlex.join(["systemd-analyze", "verify", *map(str, UNITS.iterdir())])
    warnings = run("sh", "-c", f"{verify} 2>&1")
    check("trimaran" not in warnings, warnings)
    for unit in UNITS.glob("*.service"):
        run("systemd-analyze", "security", "--offline=true", "--threshold=20", unit)


def create_credentials(lab: Lab) -> None:
    """Creates the certificates and the root password, in one directory that all machines share."""
    nodes = [f"node n{number} 10.0.0.{number}" for number in (1, 2, 3)]
    for line in ["init", "client root", *nodes]:
        run(lab.trimaran, "certs", "--dir", CERTS, *line.split())
    (CERTS / "root.password").write_text("secret")


def back_up() -> list[str]:
    """Runs the backup service and returns the names of all backups."""
    run(*on("n1", *command_of("trimaran-backup.service", "ExecStart")))
    return backups()


def backups() -> list[str]:
    return sorted(path.name for path in BACKUPS.glob("backup-*"))


def check_retention() -> None:
    BACKUPS.mkdir()
    old = [f"backup-20000101T0000{second:02}Z.snap" for second in range(BACKUPS_KEPT)]
    for name in old:
        (BACKUPS / name).touch()
    *kept, new = back_up()
    check(kept == old[1:], f"these backups are left: {kept}")
    run("/usr/local/bin/trimaran", "snapshot", "status", BACKUPS / new)


def check_failed_backup() -> None:
    before = backups()
    try:
        back_up()
    except Failure:
        check(backups() == before, f"these backups are left: {backups()}")
    else:
        raise Failure("the backup unexpectedly succeeded")


def test(lab: Lab) -> None:
    run("mount", "--bind", lab.bin, "/usr/local/bin")
    run("mount", "-t", "tmpfs", "tmpfs", "/var/lib")
    create_credentials(lab)
    with step("systemd-analyze accepts the units, and rates their exposure at 2.0 or less"):
        verify_units()
    with step("a member without a quorum feeds the watchdog, but is not ready"):
        first = Service(lab, 1)
        first.wait_for("STATUS=waiting for a quorum")
        first.wait_for("WATCHDOG=1", 3)
        check(not first.count("READY=1"), "the member reported ready without a quorum")
    with step("once the other two members start, it becomes ready and serves requests"):
        others = [Service(lab, 2), Service(lab, 3)]
        first.wait_for("READY=1")
        run(*on("n1", lab.trimaran, "--certs-dir", CERTS, "put", "greeting", "hello"))
    with step("a reload applies the log level, and survives an invalid configuration"):
        first.reload("log-level: info", "log-level: debug", logged='"log_level":"debug"')
        first.reload("log-level: debug", "log-level: loud", logged="failed to reload the log level")
        first.wait_for("RELOADING=1", 2)
    with step("the backup service saves a backup and deletes the oldest"):
        check_retention()
    with step("SIGTERM: STOPPING=1, and exit status 0"):
        for service in others:
            check(service.process.stop() == 0, f"{service.name} failed")
            service.wait_for("STOPPING=1")
    with step("without a quorum the watchdog is fed, and a backup fails and deletes nothing"):
        check_failed_backup()
        first.wait_for("WATCHDOG=1", first.count("WATCHDOG=1") + 3)


if __name__ == "__main__":
    if "MACHINES" not in os.environ:
        harness.apt_install({"systemd": "systemd-analyze"})
        os.execv(ROOT / "tests/machines.sh", [str(ROOT / "tests/machines.sh"), sys.executable, "-B", *sys.argv])
    harness.main("systemd", test)
