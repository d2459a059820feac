"""Installs the archive and the deb on a temporary overlay of this machine's file system."""

import json
import os
import pwd
import re
import shlex
from pathlib import Path

from harness import Lab, Process, check, run, step, wait_for

UNIT = Path("/usr/lib/systemd/system/trimaran.service")
SETTINGS, DATA = Path("/etc/trimaran/trimaran.yaml"), Path("/var/lib/trimaran")
ENABLED = Path("/etc/systemd/system/multi-user.target.wants/trimaran.service")
PROGRAM = Path("/usr/bin/trimaran")


def overlay_system() -> None:
    for directory in ("/etc", "/usr", "/var/lib", "/var/log", "/var/cache"):
        upper, work = Path(f"/run/upper{directory}"), Path(f"/run/overlay{directory}")
        upper.mkdir(parents=True)
        work.mkdir(parents=True)
        run(
            "mount",
            "-t",
            "overlay",
            "-o",
            f"lowerdir={directory},upperdir={upper},workdir={work}",
            "overlay",
            directory,
        )


def completions(line: str) -> list[str]:
    script = "source /usr/local/share/bash-completion/completions/trimaran; "
    script += 'COMP_WORDS=("$@") COMP_CWORD=$(($# - 1)); _trimaran "$1"; echo "${COMPREPLY[@]}"'
    return run("bash", "-c", script, "-", *f"/usr/local/bin/trimaran {line}".split(" ")).split()


def archive(_: Lab, packages: Path) -> None:
    with step("the checksums are correct and cover every file"):
        checked = run("sha256sum", "--check", "SHA256SUMS", cwd=packages).splitlines()
        check(len(checked) == len(list(packages.iterdir())) - 1, f"only these are covered: {checked}")
    with step("the SBOM lists the binary's crates with their licences, and no test-only crates"):
        (bom,) = packages.glob("*.cdx.json")
        licences = {it["name"]: it["licenses"][0]["expression"] for it in json.loads(bom.read_text())["components"]}
        check({"rustls", "tikv-jemallocator"} <= licences.keys(), str(licences))
        check("proptest" not in licences and all(licences.values()), str(licences))
    with step("the archive installs the program, man pages and completions under /usr/local"):
        run(
            "tar",
            "-xf",
            *packages.glob("*.tar.gz"),
            "-C",
            "/usr/local",
            "--strip-components=1",
            "--keep-directory-symlink",
        )
        page = Path("/usr/local/share/man/man1/trimaran-member-add.1").read_text()
        check("\ntrimaran-member-add \\- Add a member" in page and "learner" in page, page)
        for line, expected in {"mem": ["member"], "--hex member re": ["remove"], "server --jo": ["--join"]}.items():
            check(completions(line) == expected, f"`{line}` is completed to {completions(line)}")
        main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
        version = run("/usr/local/lib/trimaran/bin/java", "--version", main)
        check("trimaran" in version, f"the java wrapper does not run the binary: {version}")
        run("rm", "-r", "/usr/local/bin/trimaran", *Path("/usr/local/lib/systemd/system").glob("trimaran*"))


class Dpkg:
    """Runs dpkg as if systemd were running, and records the package's `systemctl` calls."""

    def __init__(self, lab: Lab) -> None:
        self.calls, self.path = lab.directory / "systemctl.calls", f"{lab.directory}:{os.environ['PATH']}"
        (lab.directory / "systemctl").write_text(f'#!/bin/sh\necho "$*" >> {self.calls}\n')
        (lab.directory / "systemctl").chmod(0o755)
        Path("/run/systemd/system").mkdir(parents=True, exist_ok=True)
        Path("/usr/sbin/policy-rc.d").unlink(missing_ok=True)

    def run(self, *words: str | Path) -> tuple[str, str]:
        """Runs dpkg, and returns its output and the `systemctl` calls that were made."""
        self.calls.write_text("")
        return run("dpkg", "--no-triggers", *words, env={"PATH": self.path}), self.calls.read_text()


def start_unit(lab: Lab) -> Process:
    """Starts the server as systemd would, based on the unit's `StateDirectory`, `User` and `ExecStart`."""
    unit = dict(re.findall(r"^(\w+)=(.*)$", UNIT.read_text(), re.MULTILINE))
    user = pwd.getpwnam(unit["User"])
    check(0 < user.pw_uid < 1000 and user.pw_shell.endswith("nologin"), f"the user is {user}")
    run("install", "-d", "-o", user.pw_name, "-m", unit["StateDirectoryMode"], f"/var/lib/{unit['StateDirectory']}")
    command = shlex.split(unit["ExecStart"])
    server = lab.start("unit", command, user=user.pw_uid, group=user.pw_gid, extra_groups=[], cwd="/")
    wait_for("the server", lambda: not server.is_running() or run(PROGRAM, "status"))
    check(server.is_running(), "the server exited")
    return server


def deb(lab: Lab, packages: Path) -> None:
    (package,), dpkg = packages.glob("*.deb"), Dpkg(lab)
    with step("the deb installs, and starts nothing"):
        _, calls = dpkg.run("--install", package)
        check("start" not in calls and not ENABLED.is_symlink(), f"it is enabled or started: {calls}")
        check(not run("dpkg", "--verify", "trimaran"), "its files differ from its checksums")
    with step("the unit's command runs as its user, and listens on loopback only"):
        server = start_unit(lab)
        run(PROGRAM, "put", "greeting", "hello")
        addresses = {line.split()[3] for line in run("ss", "-Hltn").splitlines()}
        check(addresses == {"127.0.0.1:2379", "127.0.0.1:2380"}, f"it listens at {addresses}")
    with step("an upgrade keeps the settings, and restarts a running server without waiting for it"):
        ENABLED.parent.mkdir(parents=True, exist_ok=True)
        ENABLED.symlink_to(UNIT)
        SETTINGS.write_text(f"{SETTINGS.read_text()}name: default\n")
        _, calls = dpkg.run("--install", package)
        check("--no-block try-restart trimaran.service" in calls and "stop" not in calls, calls)
        check(SETTINGS.read_text().endswith("name: default\n"), "the settings were replaced")
    with step("a removal stops the server, and keeps the settings"):
        _, calls = dpkg.run("--remove", "trimaran")
        check(re.search("stop .*trimaran.service", calls), calls)
        check(server.stop() == 0 and SETTINGS.exists() and not PROGRAM.exists(), "wrong files are left")
    with step("a purge disables the unit and deletes the settings, but keeps the data and says so"):
        output, _ = dpkg.run("--purge", "trimaran")
        check(f"{DATA} was not removed" in output, output)
        check(not SETTINGS.parent.exists() and not ENABLED.is_symlink(), "the settings or the symlink were not removed")
        dpkg.run("--install", package)
        server = start_unit(lab)
        check("hello" in run(PROGRAM, "get", "greeting"), "the data was lost")
        server.stop()
        dpkg.run("--purge", "trimaran")


def over_previous(lab: Lab, previous: Path, packages: Path) -> None:
    """Installs the packages on top of those from the previous release."""
    (old,), (new,), dpkg = previous.glob("*.deb"), packages.glob("*.deb"), Dpkg(lab)
    version = run("dpkg-deb", "--field", new, "Version").strip()
    check(version != run("dpkg-deb", "--field", old, "Version").strip(), f"both debs have the version {version}")
    with step("the deb replaces that of the previous release, and keeps the settings and the data"):
        dpkg.run("--install", old)
        SETTINGS.write_text(f"{SETTINGS.read_text()}name: default\n")
        server = start_unit(lab)
        run(PROGRAM, "put", "from", "the previous release")
        _, calls = dpkg.run("--install", new)
        check("--no-block try-restart trimaran.service" in calls and "stop" not in calls, calls)
        check(SETTINGS.read_text().endswith("name: default\n"), "the settings were replaced")
        check(server.stop() == 0, "the previous release did not stop cleanly")
        server = start_unit(lab)
        check(version in run(PROGRAM, "--version"), "the old binary is still installed")
        run(PROGRAM, "upgrade", "finish")
        check("the previous release" in run(PROGRAM, "get", "from"), "the data was lost")
        server.stop()
        dpkg.run("--purge", "trimaran")
        run("rm", "-r", DATA)
    with step("the archive replaces that of the previous release"):
        prefix = lab.directory / "prefix"
        prefix.mkdir()
        for folder in (previous, packages):
            run("tar", "-xf", *folder.glob("*.tar.gz"), "-C", prefix, "--strip-components=1")
        check(version in run(prefix / "bin/trimaran", "--version"), "the old binary is still installed")
